"""Dumps of Valkey 9.1 and Redis 8.0, which number value types differently, and replicas that read one of them or neither."""
import os

import pytest

from harness import REDIS_SERVER, is_stand_in, wait_for

pytestmark = pytest.mark.skipif(is_stand_in(), reason='about what redis-server 7.0 does not know')

FAR_MS = 4102444800000
FIELDS = {b'f1': (b'v1', -1), b'f2': (b'v2', FAR_MS), b'f3': (b'v3', FAR_MS + 5000)}
LONG = b'v' * 70

# What DUMP answered there: {name: (payload, value)}.
STRINGS = {
    'valkey': '000568656c6c6f5000ac5816e7fb6647fe',
    'redis': '000568656c6c6f0c00a804ebb69f1ebe43',
}
SETS = {
    'valkey': '140d0d0000000200816102816202ff5000ac197e562a6e5829',
    'redis': '140d0d0000000200816102816202ff0c00a84583074e16a194',
}
HASHES = {
    'valkey': ('1603026631027631ffffffffffffffff02663202763200d8c32cbb03000002663302763388ebc32cbb0300005000711c545fc0128308',
               FIELDS),
    'valkey, long values': (
        '1603026630c3094046017676e03900017676ffffffffffffffff026631c3094046017676e03900017676ffffffffffffffff026632c309404601'
        '7676e0390001767600d8c32cbb0300005000d6b5c7816c16c475',
        {b'f0': (LONG, -1), b'f1': (LONG, -1), b'f2': (LONG, FAR_MS)}),
    'redis': ('1900d8c32cbb030000353500000009008266320382763203f400d8c32cbb030000098266330382763303f488ebc32cbb0300000982663103827631'
              '030001ff0c00e46f160a645aa83c', FIELDS),
    'redis, long values': (
        '1800d8c32cbb0300000300026630c3094046017676e0390001767601026632c3094046017676e0390001767600026631c3094046017676e0390001'
        '76760c0018a975135978347a', {b'f0': (LONG, -1), b'f1': (LONG, -1), b'f2': (LONG, FAR_MS)}),
    'redis, after HPERSIST': ('19d7dd2386a20100000e0e000000030081610201010001ff0c00fa2a7f83a905fa85', {b'a': (b'1', -1)}),
}
TIMED = HASHES['valkey'][0]


def restore(node, key, payload):
    assert node.call('RESTORE', key, 0, bytes.fromhex(payload)) == b'OK'


def fields_of(node, key):
    flat = node.call('HGETALL', key)
    names = flat[::2]
    times = node.call('HPEXPIRETIME', key, 'FIELDS', len(names), *names)
    return {name: (value, time) for name, value, time in zip(names, flat[1::2], times)}


@pytest.mark.parametrize('name', HASHES)
def test_hashes_of_others_are_restored_dumped_and_loaded(lab, name):
    payload, expected = HASHES[name]
    node = lab.node({'appendonly': 'yes'})
    restore(node, 'h', payload)
    assert fields_of(node, 'h') == expected
    is_timed = any(time > 0 for _, time in expected.values())
    for dialect, header, version in (('valkey', b'VALKEY080', 80), ('redis', b'REDIS0012', 12)):
        node.call('CONFIG', 'SET', 'rdb-dialect', dialect)
        dump = node.call('DUMP', 'h')
        assert dump[-10] == (version if is_timed else 10)
        assert node.call('RESTORE', 'copy', 0, dump, 'REPLACE') == b'OK'
        assert fields_of(node, 'copy') == expected
        node.call('SAVE')
        with open(os.path.join(node.folder, 'dump.rdb'), 'rb') as file:
            assert file.read(9) == (header if is_timed else b'REDIS0010')
    node.restart()
    assert fields_of(node, 'h') == fields_of(node, 'copy') == expected, 'the log has the deadlines, too'


@pytest.mark.parametrize('dialect', ['valkey', 'redis'])
@pytest.mark.parametrize('preamble', ['yes', 'no'])
def test_dumps_and_bases_of_logs_are_loaded(lab, dialect, preamble):
    options = {'rdb-dialect': dialect, 'appendonly': 'yes', 'aof-use-rdb-preamble': preamble}
    node = lab.node(options)
    restore(node, 'h', TIMED)
    node.call('BGREWRITEAOF')
    wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the log is rewritten')
    node.restart()
    assert fields_of(node, 'h') == FIELDS
    node.call('SAVE')
    other = lab.node(start=False)
    os.link(os.path.join(node.folder, 'dump.rdb'), os.path.join(other.folder, 'dump.rdb'))
    other.start()
    assert fields_of(other, 'h') == FIELDS


@pytest.fixture
def old(lab):
    """A replica that knows neither."""
    if not os.path.exists(REDIS_SERVER):
        pytest.skip('needs redis-server 7.0')
    return lab.redis()


def follow(replica, primary):
    replica.call('REPLICAOF', '127.0.0.1', primary.port)


def link(replica):
    return replica.info('replication')['master_link_status']


def test_payloads_that_an_old_replica_cannot_read_reach_it_all_the_same(lab, old):
    node = lab.node({'repl-diskless-sync-delay': 0})
    follow(old, node)
    wait_for(lambda: link(old) == 'up', 'the link is up')
    for name in STRINGS:
        restore(node, 'string of ' + name, STRINGS[name])
        restore(node, 'set of ' + name, SETS[name])
    node.wait_replicated(old)
    for name in STRINGS:
        assert old.call('GET', 'string of ' + name) == b'hello'
        assert sorted(old.call('SMEMBERS', 'set of ' + name)) == [b'a', b'b']


def test_a_replica_without_deadlines_of_fields_is_refused_in_both_logs(lab, old):
    node = lab.node({'repl-diskless-sync-delay': 0})
    old.call('SET', 'own', 'data')
    follow(old, node)
    wait_for(lambda: link(old) == 'up', 'nothing is in the way yet')
    node.call('SET', 'before', 1)
    node.wait_replicated(old)
    restore(node, 'h', TIMED)
    wait_for(lambda: link(old) == 'down', 'the link ends')
    wait_for(lambda: 'which this replica does not know' in old.log_text(), 'the replica has the reason')
    assert 'which this replica does not know' in node.log_text()
    assert old.call('GET', 'before') == b'1' and old.call('EXISTS', 'h') == 0, 'it keeps what it had'
    node.call('DEL', 'h')
    node.call('SET', 'after', 1)
    wait_for(lambda: link(old) == 'up' and old.call('GET', 'after') == b'1', 'the link is back')


@pytest.mark.parametrize('diskless', ['yes', 'no'])
def test_each_replica_gets_what_it_says_it_reads(lab, diskless):
    node = lab.node({'repl-diskless-sync': diskless, 'repl-diskless-sync-delay': 0, 'rdb-dialect': 'redis'})
    restore(node, 'h', TIMED)
    for words, header in ((('capa', 'eof', 'version', '9.1.2'), b'VALKEY080'),
                          (('capa', 'eof', 'capa', 'rdb-channel-repl'), b'REDIS0012')):
        with node.connect() as replica:
            assert replica.call('REPLCONF', *words) == b'OK'
            replica.send('PSYNC', '?', '-1')
            heard = b''
            while b'S0012' not in heard and b'Y080' not in heard:
                heard += replica.socket.recv(4096)
            assert header in heard
