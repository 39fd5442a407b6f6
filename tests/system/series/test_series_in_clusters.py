"""Compaction rules in a cluster. cluster/test_series_queries.py has the queries by labels."""
import pytest

from forwarding import error_of, forwarding_cluster, keys_in, move_slots, plain
from resp import slot_of
from time_series import add_all, info, send, with_rule
from tls_mode import PLAIN

LOW, HIGH = keys_in((0, 5000), 4), keys_in((11000, 16383), 1)


@pytest.fixture(scope='module')
def cluster(module_lab):
    return forwarding_cluster(module_lab, 3, 0, PLAIN)


@pytest.fixture
def client(cluster):
    with plain(cluster.nodes[1]) as connection:
        connection.call('FLUSHALL')
        yield connection


def test_a_rule_stays_in_one_slot(client):
    source, _ = with_rule(client, LOW[0])
    send(client, f'TS.CREATE {LOW[1]}')
    assert error_of(client, 'TS.CREATERULE', source, LOW[1], 'AGGREGATION', 'sum', 1).startswith('CROSSSLOT')
    assert error_of(client, 'RENAME', source, LOW[1]).startswith('CROSSSLOT') and client.call('DBSIZE') == 3


def test_the_log_tells_why_the_policy_skips_a_rule(cluster, client):
    owner = cluster.owner_of(slot_of('p'))
    send(owner, 'CONFIG SET ts-compaction-policy max:1s:0', 'TS.ADD p 1 1', 'TS.ADD {p}q 1 1')
    owner.call('CONFIG', 'SET', 'ts-compaction-policy', '')
    assert sorted(client.call('KEYS', '*')) == [b'p', b'{p}q', b'{p}q_MAX_1000'] and 'hash tag' in owner.log_text()


def test_an_undone_script_leaves_both_ends_as_they_were(client):
    source, sums = with_rule(client, LOW[0])
    before = client.call('DUMP', source), client.call('DUMP', sums)
    for call in "'TS.ADD', KEYS[1], 20, 1", f"'RENAME', KEYS[1], '{sums}2'":
        error_of(client, 'EVAL', f"redis.call({call}) redis.call('GET', '{HIGH[0]}')", 1, source)
        assert (client.call('DUMP', source), client.call('DUMP', sums)) == before


def test_a_write_waits_while_migrate_separates_the_ends(cluster, client):
    source, sums = with_rule(client, LOW[2])
    slot = slot_of(source)
    old, new = cluster.owner_of(slot), cluster.owner_of(16383)
    new.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', old.id)
    old.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', new.id)
    old.call('MIGRATE', '127.0.0.1', new.port, sums, 0, 30000)
    with old.connect() as direct:
        assert error_of(direct, 'TS.ADD', source, 10, 1).startswith('TRYAGAIN')
        send(direct, 'MULTI', f'TS.ADD {source} 10 1')
        assert error_of(direct, 'EXEC').startswith('TRYAGAIN')
        assert 'on its way' in error_of(direct, 'EVAL', "redis.call('TS.ADD', KEYS[1], 10, 1)", 1, source)
        assert len(info(direct, source)['rules']) == 1
    client.send('TS.MADD', source, 10, 1, LOW[0], 1, 1, HIGH[0], 1, 1)
    assert client.is_silent(0.1)
    old.call('MIGRATE', '127.0.0.1', new.port, source, 0, 30000)
    assert client.read()[0] == 10 and send(client, f'TS.RANGE {sums} - + LATEST') == [[0, b'5'], [10, b'1']]
    for node in new, old:
        node.call('CLUSTER', 'SETSLOT', slot, 'NODE', new.id)
    cluster.wait_ok()


def test_a_long_series_moves_in_pieces_with_its_open_bucket(cluster, client):
    source, sums = with_rule(client, LOW[3])
    slot, target = slot_of(source), cluster.owner_of(16383)
    add_all(client, source, ((n, n % 7) for n in range(2, 9005)))
    before = send(client, f'TS.RANGE {source} - +'), send(client, f'TS.RANGE {sums} - + LATEST')
    move_slots(cluster, cluster.owner_of(slot), target, slot, slot)
    assert 'cmdstat_ts.loadchunk' in target.info('commandstats')
    assert (send(client, f'TS.RANGE {source} - +'), send(client, f'TS.RANGE {sums} - + LATEST')) == before
