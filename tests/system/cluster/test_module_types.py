"""JSON and the sketches in a cluster: forwarding, slot moves, the tools and redis-py."""
import itertools
import os

import pytest
from redis.cluster import RedisCluster

from forwarding import error_of, forwarding_cluster, keys_in, plain
from harness import DUNLIN_CLI, run, wait_for
from module_types import changes, fill, payloads
from resp import slot_of
from tls_mode import PLAIN

LOW, HIGH = keys_in((0, 5000), 3), keys_in((11000, 16383), 3)
MIXED = [key for pair in zip(LOW, HIGH) for key in pair]
LARGE = 600_000


@pytest.fixture(scope='module')
def cluster(module_lab):
    return forwarding_cluster(module_lab, 3, 0, PLAIN)


@pytest.fixture
def client(cluster):
    with plain(cluster.nodes[1]) as connection:
        connection.call('FLUSHALL')
        yield connection


def triples(keys, path, value):
    return [word for key in keys for word in (key, path, value(key))]


def test_documents_of_several_shards_are_read_and_written_at_once(client):
    assert client.call('JSON.MSET', *triples(MIXED, '$', lambda key: '{"name":"%s"}' % key)) == b'OK'
    assert client.call('JSON.MGET', *MIXED, 'none', '$.name') == [b'["%s"]' % key.encode() for key in MIXED] + [None]
    assert client.call('JSON.MGET', HIGH[0], '.name') == [b'"%s"' % HIGH[0].encode()]


def test_a_part_that_fails_keeps_the_others_from_running(client):
    client.call('SET', HIGH[1], 'text')
    for part in ((HIGH[0], '$', '{'), (HIGH[0], '$.a', 1), (HIGH[1], '$', 1)):
        assert error_of(client, 'JSON.MSET', LOW[0], '$', 1, *part) == error_of(client, 'JSON.MSET', *part)
    assert "'json.mset'" in error_of(client, 'JSON.MSET', LOW[0], '$', 1, HIGH[0], '$').lower()
    assert client.call('DBSIZE') == 1


@pytest.mark.parametrize('creation', [('CMS.INITBYDIM', 10, 2), ('TDIGEST.CREATE',)])
def test_a_merge_needs_its_keys_on_one_node(client, creation):
    merge = creation[0].split('.')[0] + '.MERGE'
    for key in MIXED:
        client.call(creation[0], key, *creation[1:])
    assert client.call(merge, LOW[0], 2, *LOW[1:]) == b'OK'
    assert error_of(client, merge, LOW[0], 2, LOW[1], HIGH[0]).startswith('CROSSSLOT')


def test_a_script_that_needs_another_node_is_undone(client):
    prefix = '{%s}' % LOW[0]
    fill(client, prefix)
    before = payloads(client, prefix)
    for name, key, *rest in changes(prefix, 2):
        error_of(client, 'EVAL', "redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2)) redis.call('GET', '%s')" % HIGH[0], 1, key,
                 name, *rest)
    assert payloads(client, prefix) == before


def test_large_values_move_with_their_slot_while_they_change(lab, cluster, client):
    key, neighbour = keys_in((6000, 10000), 2)
    prefix, slot, model = '{%s}' % key, slot_of(key), lab.node()
    source, target = cluster.owner_of(slot), cluster.owner_of(0)
    numbers = itertools.count(2)
    for each in (client, model):
        fill(each, prefix, LARGE)

    def change():
        number = next(numbers)
        for words in (*changes(prefix, number), ('JSON.MSET', neighbour, '$', 1, prefix + 'doc', '$.m%d' % number, 1)):
            assert client.call(*words) == model.call(*words)
        return cluster.owner_of(slot) is target

    source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', slot, slot, 'NODE', target.id)
    wait_for(change, 'the slot has moved', timeout=60, every=0.005)
    cluster.wait_ok()
    assert payloads(client, prefix) == payloads(model, prefix)


def test_import_backup_and_restore(lab, cluster, client, tmp_path):
    def tool(verb, *words):
        run(DUNLIN_CLI, '--cluster', verb, cluster.nodes[0].address, *words)

    source = lab.node(PLAIN)
    fill(source, size=LARGE)
    wanted = payloads(source)
    source.call('CONFIG', 'SET', 'rdbcompression', 'no')
    source.call('SAVE')
    tool('import', '--cluster-from', source.address)
    tool('import', '--cluster-from', os.path.join(source.folder, 'dump.rdb'))  # Equal values are no conflict.
    assert payloads(client) == wanted
    tool('backup', tmp_path)
    client.call('FLUSHALL')
    tool('restore', tmp_path)
    assert payloads(client) == wanted


@pytest.fixture(params=['server', 'cluster'])
def library(request, lab, cluster, client):
    with (lab.node(PLAIN).client(decode_responses=True) if request.param == 'server'
          else RedisCluster('127.0.0.1', cluster.ports[0], decode_responses=True)) as made:
        yield made


def test_the_json_interface_of_redis_py(library):
    documents = library.json()
    assert documents.set('{u}1', '$', {'name': 'Zoë', 'tags': ['a'], 'age': 30, 'on': True})
    assert documents.set('{u}1', '$', {}, nx=True) is None
    assert documents.arrappend('{u}1', '$.tags', 'b', 'c') == [3]
    assert documents.arrinsert('{u}1', '.tags', 0, 'z') == 4
    assert documents.arrindex('{u}1', '.tags', 'b') == 2
    assert documents.arrpop('{u}1', '.tags') == 'c'
    assert documents.arrtrim('{u}1', '.tags', 1, -1) == documents.arrlen('{u}1', '.tags') == 2
    assert documents.numincrby('{u}1', '$.age', 0.5) == [30.5]
    assert documents.strappend('{u}1', '!', '.name') == documents.strlen('{u}1', '.name') == 5
    assert documents.toggle('{u}1', '.on') is False
    assert documents.objkeys('{u}1') == ['name', 'tags', 'age', 'on'] and documents.type('{u}1') == 'object'
    assert documents.mget(['{u}1', '{u}2'], '$.tags') == [[['a', 'b']], None]
    assert documents.clear('{u}1', '$.tags') == documents.delete('{u}1', '$.on') == 1
    assert documents.debug('MEMORY', '{u}1') > 0
    assert documents.get('{u}1') == {'name': 'Zoë!', 'tags': [], 'age': 30.5}


def test_the_bloom_interfaces_of_redis_py(library):
    bloom, cuckoo, counts, top, digest = library.bf(), library.cf(), library.cms(), library.topk(), library.tdigest()
    assert bloom.create('b', 0.001, 1000) and bloom.madd('b', 'x', 'y') == [1, 1]
    assert bloom.mexists('b', 'x', 'z') == [1, 0] and bloom.info('b').insertedNum == 2
    assert cuckoo.create('c', 1000) and cuckoo.insert('c', ['x', 'x']) == [1, 1]
    assert cuckoo.delete('c', 'x') == cuckoo.count('c', 'x') == cuckoo.info('c').deletedNum == 1
    assert counts.initbydim('{s}1', 100, 3) and counts.initbydim('{s}2', 100, 3) and counts.incrby('{s}1', ['x'], [4]) == [4]
    assert counts.merge('{s}2', 1, ['{s}1'], [2]) and counts.query('{s}2', 'x') == [8] and counts.info('{s}2').count == 8
    assert top.reserve('t', 2, 100, 3, 0.9) and top.incrby('t', ['x', 'y'], [1, 5]) == [None, None]
    assert top.list('t') == ['y', 'x'] and top.info('t').k == 2
    # Debian's redis-py sends these two in a form from before the release of t-digests.
    assert library.execute_command('TDIGEST.CREATE', 'd') and library.execute_command('TDIGEST.ADD', 'd', 1, 2, 3)
    assert (digest.min('d'), digest.max('d')) == (1, 3)
