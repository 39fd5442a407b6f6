"""--cluster compare names the keys that differ between two deployments of any shape, and only those."""
import contextlib
import json
import threading
import time

import pytest

import values
from harness import DUNLIN_CLI, run, wait_for
from json_lines import read_lines
from resp import slot_of
from standby_pair import call_all, make_cluster, move_slot
from test_sentinel import add_sentinel
from test_standby import PATIENT, make_pair

LATER_MS = 4102444800000
LARGE_ENCODINGS = {'hash-max-listpack-entries': 0, 'zset-max-listpack-entries': 0, 'set-max-intset-entries': 0,
                   'list-max-listpack-size': 2, 'stream-node-max-entries': 2, 'hll-sparse-max-bytes': 0, 'rdbcompression': 'no'}


def compare(target, source, *more, **kwargs):
    """({(database, key): verdict}, the result)"""
    done = run(DUNLIN_CLI, '--cluster', 'compare', target.address, '--cluster-from', source.address, '--json', *more, check=False,
               **kwargs)
    objects = read_lines(done.stdout)
    keys = [each for each in objects if each['type'] == 'key']
    assert objects[-1]['status'] == done.returncode and 'keys' in objects[-1], done.stdout + done.stderr
    verdicts = {(each['db'], each['key']): each['verdict'] for each in keys}
    assert len(verdicts) == len(keys) and done.returncode == int(bool(set(verdicts.values()) - {'busy'}))
    return verdicts, objects[-1]


def send(node, *commands):
    with node.connect() as connection:
        connection.call_all([words.split() if isinstance(words, str) else words for words in commands])


def test_encodings_are_no_difference_and_each_change_is_one(lab):
    source, target = lab.redis(), make_cluster(lab, 1, 0, {**LARGE_ENCODINGS, 'cluster-databases': 10}).nodes[0]
    values.fill(source)
    send(source, 'SET deadline 1', f'PEXPIREAT deadline {LATER_MS}', 'ZADD scores 0.1 a 1e22 b -0 c', 'PFCOUNT hll:small')
    with source.connect() as ours, target.connect() as theirs:
        for db in values.DATABASES:
            ours.call('SELECT', db)
            keys = ours.call('KEYS', '*')
            deadlines, dumps = (ours.call_all((name, key) for key in keys) for name in ('PEXPIRETIME', 'DUMP'))
            theirs.call_all([['SELECT', db], *(['RESTORE', key, max(at, 0), dump, 'ABSTTL']
                                               for key, at, dump in zip(keys, deadlines, dumps))])
    send(target, 'DEL hll:small', 'PFADD hll:small c b a', 'DEL scores', 'ZADD scores 0 c 1e22 b 0.1 a', 'DEL set:small',
         'SADD set:small 3 b a', 'XREADGROUP GROUP readers one STREAMS stream 0')
    send(source, 'XGROUP CREATECONSUMER stream readers idle')
    verdicts, result = compare(target, source)
    assert not verdicts and result['keys'] == source.call('DBSIZE') + 100

    send(target, 'APPEND huge x', 'HSET hash:small 1 4 2 1', 'LMOVE list:big list:big LEFT RIGHT', 'SREM set:numbers 5',
         'ZINCRBY zset:big 1e-9 a', 'PFADD hll:small d', 'XACK stream readers 1-1', 'SET empty x', 'DEL k:1', 'PERSIST ttl:1',
         f'PEXPIREAT deadline {LATER_MS + 2000}', 'DEL int:12', 'RPUSH int:12 12', 'SELECT 9', 'SET nine:1 2',
         'SELECT 3', 'SET new 1')
    send(source, 'SELECT 12', 'SET far 1')
    changed = 'huge', 'hash:small', 'list:big', 'set:numbers', 'zset:big', 'hll:small', 'stream', 'empty', 'int:12'
    assert compare(target, source)[0] == {
        **{(0, key): 'value' for key in changed}, (0, 'k:1'): 'missing', (0, 'ttl:1'): 'deadline', (0, 'deadline'): 'deadline',
        (9, 'nine:1'): 'value', (3, 'new'): 'extra', (12, 'far'): 'missing'}


def test_the_types_that_redis_7_lacks(lab):
    source, target = lab.node(), lab.node(LARGE_ENCODINGS)
    for node, order in (source, 1), (target, -1):
        send(node, *[f'VADD vectors VALUES 2 {n} 1 e{n}' for n in range(50)[::order]], 'ARSET array 5 a b',
             f'VADD floats VALUES 2 {1 + order * 1e-7} 3 a NOQUANT', 'VADD bytes VALUES 2 1 3 a',
             'VADD long VALUES 2 1 3 a BIN',
             'BF.ADD bloom a', *[f'TS.ADD series {n} {n}' for n in range(99)[::order]],
             'CF.ADD cuckoo a', 'CMS.INITBYDIM cms 99 2', 'TOPK.RESERVE topk 3', 'TDIGEST.CREATE digest',
             'TDIGEST.ADD digest 1 2', 'HSET hash a 1 b 2', f'HPEXPIREAT hash {LATER_MS} FIELDS 1 a', 'JSON.SET number $ 1',
             ['JSON.SET', 'json', '$', json.dumps(dict([('a', [1, 2.5, None]), ('b', {'c': 'ä'})][::order]))])
    send(source, 'TDIGEST.QUANTILE digest 0.5')
    assert not compare(target, source)[0]
    send(target, 'VSETATTR vectors e1 {}', 'ARSET array 9 c', 'BF.ADD bloom b', 'CF.ADD cuckoo b', 'CMS.INCRBY cms a 1',
         'TOPK.ADD topk a', 'TS.DEL series 5 5',
         'TDIGEST.ADD digest 3', 'HPERSIST hash FIELDS 1 a', 'JSON.SET number $ 2', 'JSON.SET json $.a [2.5,1,null]')
    send(target, 'VADD floats VALUES 2 1.01 3 a NOQUANT', 'VADD bytes VALUES 2 3 1 a', 'VADD long VALUES 2 2 6 a BIN')
    assert compare(target, source)[0] == {(0, key.decode()): 'value' for key in source.call('KEYS', '*')}


def test_sentinels_passwords_an_unsharded_database_and_a_slot_that_moves(lab):
    primary = lab.node({'requirepass': 'secret'})
    sentinel = add_sentinel(lab, [f'monitor {name} 127.0.0.1 {primary.port} 1' for name in ('one', 'two')]).start()
    cluster = make_cluster(lab, 2, 0, {**PATIENT, 'cluster-databases': 2, 'cluster-unsharded-databases': 1})
    writes = [['SET', key, n] for n in range(20) for key in (f'{{a}}{n}', f'k{n}')]
    call_all(cluster, writes)
    send(cluster.owner_of(13225), 'SELECT 1', *writes)
    with primary.connect() as connection:
        connection.call_all([['AUTH', 'secret'], *writes, ['SELECT', 1], *writes])
    results = []
    move_slot(cluster, slot_of('a'), False, lambda: results.append(
        compare(cluster.nodes[0], sentinel, '--cluster-from-master', 'two', env={'DUNLINCLI_FROM_AUTH': 'secret'})))
    results.append(compare(sentinel, cluster.nodes[1], '--cluster-master-name', 'one', '-a', 'secret'))
    assert [(verdicts, result['keys']) for verdicts, result in results] == [({}, 80)] * 2
    done = run(DUNLIN_CLI, '--cluster', 'compare', cluster.nodes[0].address, '--cluster-from', primary.address, check=False,
               timeout=20)
    assert done.returncode == 1 and "Can't read the source" in done.stdout and 'NOAUTH' in done.stdout


@pytest.mark.deep
def test_writes_that_are_on_their_way_are_no_difference(lab):
    def write():
        with pair.source.nodes[0].connect() as connection:
            for n in range(99999):
                connection.call_all([['INCR', 'hot'], ['SET', f'new{n}', n, 'PX', 2000], ['DEL', f'new{n - 9}'],
                                     ['INCR', f'n{n % 999}']])
                if is_over.wait(0.005):
                    break

    with make_pair(lab, standby=(2, 0)) as pair, contextlib.ExitStack() as ends:
        for line in pair.lines:
            line.delay = 0.1
        pair.follow()
        pair.wait_current()
        is_over = threading.Event()
        ends.callback(is_over.set)
        threading.Thread(target=write, daemon=True).start()
        wait_for(lambda: call_all(pair.standby, [['GET', 'n300']])[0], 'the writes arrive')
        assert compare(pair.standby.nodes[0], pair.source.nodes[0])[0] == {(0, 'hot'): 'busy'}
        pair.kill()
        assert compare(pair.standby.nodes[0], pair.source.nodes[0], '--cluster-match', 'hot')[0] == {(0, 'hot'): 'value'}


def test_the_rate_is_kept_and_odd_keys_are_printed_safely(lab):
    source, target = lab.node(), lab.node()
    for node in source, target:
        send(node, *[['SET', f'k{n}', n] for n in range(300)])
    began = time.monotonic()
    assert not compare(target, source, '--cluster-rate', 400)[0] and time.monotonic() - began > 1.2
    source.call('SET', b'a\n\x1b[2J\xff"', 1)
    done = run(DUNLIN_CLI, '--cluster', 'compare', target.address, '--cluster-from', source.address, check=False)
    assert done.returncode == 1
    assert done.stdout == 'db 0 "a\\n\\x1b[2J\\xff\\"" is missing at the target\n[ERR] 1 keys differ. The source has 301.\n'


def test_a_cluster_is_not_compared_with_itself(lab):
    one, other = make_cluster(lab, 2, 0, PATIENT).nodes
    done = run(DUNLIN_CLI, '--cluster', 'compare', one.address, '--cluster-from', other.address, check=False)
    assert done.returncode == 1 and 'the same servers' in done.stdout
