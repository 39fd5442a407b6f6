"""A node whose clock was ahead for a while finds all documents again when the clock is right."""
import pytest

from harness import wait_for
from searching import DEBUG, count, info, metric, vector, verify

HOUR = 3600
VECTOR = ('VECTOR', 'HNSW', 6, 'TYPE', 'FLOAT32', 'DIM', 2, 'DISTANCE_METRIC', 'L2')
HASHES = ('PREFIX', 1, 'h', 'SCHEMA', 't', 'TEXT', 'g', 'TAG', 'n', 'NUMERIC', 'v', *VECTOR)
JSON = ('ON', 'JSON', 'SCHEMA', '$.t', 'AS', 't', 'TEXT', '$.g', 'AS', 'g', 'TAG', '$.n', 'AS', 'n', 'NUMERIC', '$.v', 'AS',
        'v', *VECTOR)
QUERIES = ('sofa', '@g:{soft}', '@n:[0 inf]', '*=>[KNN 10000 @v $v]')


def counts(node, index):
    return [count(node, query, 'PARAMS', 2, 'v', vector(0, 0), 'DIALECT', 2, index=index) for query in QUERIES]


def write_hashes(node, total, expire):
    """`expire` is the command that gives each hash an expiry time, without its key."""
    with node.connect() as client:
        client.call_all(('HSET', f'h{i}', 't', 'sofa ' * 20, 'g', 'soft', 'n', i, 'v', vector(i, 1), 'other', 1)
                        for i in range(total))
        client.call_all((expire[0], f'h{i}', *expire[1:]) for i in range(total))


@pytest.fixture
def pair(machine, lab, monkeypatch):
    """A primary, and its replica. Only the replica has the clock that the test moves."""
    replica = lab.node(DEBUG)
    monkeypatch.delenv('DUNLIN_WORLD_MACHINE')
    primary = lab.node({'repl-diskless-sync-delay': 0})
    return primary, replica


@pytest.mark.parametrize('total', [3, 600])
@pytest.mark.parametrize('expire', [
    ('EXPIRE', HOUR), ('HEXPIRE', HOUR, 'FIELDS', 4, *'tgnv'), ('HEXPIRE', HOUR, 'FIELDS', 5, *'tgnv', 'other')],
    ids=['key', 'some-fields', 'all-fields'])
def test_a_promoted_replica_has_all_its_documents(machine, pair, total, expire):
    primary, replica = pair
    primary.call('FT.CREATE', 'before', *HASHES)
    write_hashes(primary, total, expire)
    replica.follow(primary)
    assert counts(replica, 'before') == [total] * 4
    machine.set_wall_clock(2 * HOUR)
    primary.call('FT.CREATE', 'meanwhile', *HASHES)
    primary.call('FT.CREATE', 'filtered', 'FILTER', 'exists(@n)', *HASHES)
    primary.wait_replicated(replica)
    names = 'before', 'meanwhile', 'filtered'
    assert [counts(replica, name) for name in names] == [[0] * 4] * 3
    primary.call('DEL', 'h0')
    primary.wait_replicated(replica)
    machine.set_wall_clock(0)
    replica.call('REPLICAOF', 'NO', 'ONE')
    assert [info(replica, name)['num_docs'] for name in names] == [total - 1] * 3
    assert [counts(replica, name) for name in names] == [[total - 1] * 4] * 3
    verify(replica)


def test_a_replica_only_hides_the_keys_that_it_loads_with_a_wrong_clock(machine, pair):
    primary, replica = pair
    primary.call('FT.CREATE', 'i', *JSON)
    with primary.connect() as client:
        for i in range(3):
            client.call_all([('JSON.SET', f'j{i}', '$', '{"t":"sofa","g":"soft","n":1,"v":[1,2]}'), ('EXPIRE', f'j{i}', HOUR),
                             ('TS.CREATE', f's{i}', 'LABELS', 'kind', 'sofa'), ('EXPIRE', f's{i}', HOUR)])
    machine.set_wall_clock(2 * HOUR)
    replica.follow(primary)
    assert counts(replica, 'i') == [0] * 4 and replica.call('TS.QUERYINDEX', 'kind=sofa') == []
    assert info(replica)['num_docs'] == 0 and info(replica)['num_terms'] == 1
    machine.set_wall_clock(0)
    assert counts(replica, 'i') == [3] * 4 and len(replica.call('TS.QUERYINDEX', 'kind=sofa')) == 3
    verify(replica)


@pytest.mark.parametrize('total', [3, 600])
def test_a_primary_finds_the_keys_that_it_had_not_deleted_yet(machine, lab, total):
    node = lab.node(DEBUG)
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    node.call('FT.CREATE', 'i', *HASHES)
    write_hashes(node, total, ('EXPIRE', HOUR))
    full_bytes = metric(node, 'used_memory_indexes')
    machine.set_wall_clock(2 * HOUR)
    assert counts(node, 'i') == [0] * 4
    wait_for(lambda: info(node)['num_terms'] == 0, 'the documents are removed')
    assert metric(node, 'used_memory_indexes') < full_bytes and node.call('EXISTS', 'h0') == 0
    machine.set_wall_clock(0)
    assert counts(node, 'i') == [total - 1] * 4
    verify(node)
