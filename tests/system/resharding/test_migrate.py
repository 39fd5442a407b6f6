"""MIGRATE when the other server refuses something: no key may be lost, here or there."""
import pytest

from harness import REDIS_SERVER, wait_for
from resp import ReplyError


def migrate(source, target, *words):
    return source.call('MIGRATE', '127.0.0.1', target.port, *words)


@pytest.mark.parametrize('words, said', [
    (('k', 9, 1000, 'REPLACE'), 'DB index is out of range'), (('k', 0, 1000, 'REPLACE', 'AUTH', 'wrong'), 'AUTH|WRONGPASS'),
    (('k', 9, 1000, 'REPLACE', 'AUTH2', 'nobody', 'wrong'), 'WRONGPASS'), (('', 9, 1000, 'REPLACE', 'KEYS', 'k', 'l'), 'DB index'),
], ids=['database', 'password', 'both', 'several-keys'])
def test_values_are_sent_only_to_where_they_shall_go(lab, words, said):
    source, target = lab.node(), lab.node({'databases': 4}, binary=REDIS_SERVER)
    source.call('MSET', 'k', 'ours', 'l', 'ours')
    target.call('SET', 'k', 'theirs')
    for _ in range(2):
        with pytest.raises(ReplyError, match='ERR Target instance replied with error: .*(%s)' % said):
            migrate(source, target, *words)
    assert source.call('MGET', 'k', 'l') == [b'ours', b'ours']
    assert target.call('MGET', 'k', 'l') == [b'theirs', None]
    assert migrate(source, target, '', 3, 1000, 'KEYS', 'k', 'l') == b'OK'
    assert source.call('DBSIZE') == 0


def test_a_password_counts_for_its_own_command_only(lab):
    source, target = lab.node(), lab.node({'requirepass': 'secret'})
    source.call('MSET', 'k', '1', 'l', '1')
    assert migrate(source, target, 'k', 0, 1000, 'AUTH', 'secret') == b'OK'
    with pytest.raises(ReplyError, match='NOAUTH'):
        migrate(source, target, 'l', 0, 1000)
    assert migrate(source, target, 'l', 0, 1000, 'AUTH2', 'default', 'secret') == b'OK'


@pytest.mark.parametrize('commands', [
    [('EVAL', "return redis.call('SET', KEYS[1], 'new')", 1, 'key')],
    [('EVAL', "return redis.call('SET', 'key', 'new')", 0)],
    [('SELECT', 1), ('MULTI',), ('SELECT', 0), ('SET', 'key', 'new'), ('EXEC',)],
    [('SELECT', 1), ('SET', 'key', 'new'), ('COPY', 'key', 'key', 'DB', 0, 'REPLACE')],
    [('SELECT', 1), ('SET', 'key', 'new'), ('SWAPDB', 0, 1)],
], ids=['script', 'undeclared', 'queued-select', 'copy', 'swapdb'])
def test_indirect_writes_to_a_key_on_its_way_are_kept(lab, commands):
    source, target = lab.node(workers=4), lab.node()
    source.call('SET', 'key', 'old')
    target.pause()
    with source.connect() as mover, source.connect() as writer:
        mover.send('MIGRATE', '127.0.0.1', target.port, 'key', 0, 60000)
        wait_for(lambda: source.info('clients')['blocked_clients'] == '1', 'MIGRATE waits')
        for words in commands:
            writer.send(*words)
        wait_for(lambda: source.info('clients')['blocked_clients'] == '2', 'the write waits')
        target.resume()
        assert mover.read() == b'OK'
        for _ in commands:
            writer.read()
    assert source.call('GET', 'key') == b'new'


@pytest.mark.parametrize('in_transaction', [False, True])
def test_a_script_waits_for_a_key_on_its_way_in_a_slot_that_it_does_not_declare(lab, in_transaction):
    source, target = lab.cluster_node(workers=4), lab.node()
    source.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: source.call('SET', 'credit', 5), 'the node serves')
    script = ('EVAL', "redis.call('DECR', KEYS[1]) return redis.call('INCR', ARGV[1])", 1, 'debit', 'credit')
    local = ('EVAL', "return redis.call('INCR', KEYS[1])", 1, 'other')
    source.call(*local)
    commands = [('MULTI',), script, ('EXEC',)] if in_transaction else [script]
    target.pause()
    with source.connect() as mover, source.connect() as writer:
        mover.send('MIGRATE', '127.0.0.1', target.port, 'credit', 0, 60000, 'COPY')
        wait_for(lambda: source.info('clients')['blocked_clients'] == '1', 'MIGRATE waits')
        for words in commands:
            writer.send(*words)
        wait_for(lambda: source.info('clients')['blocked_clients'] == '2', 'the script waits')
        assert source.call('GET', 'debit') is None
        assert source.call(*local) == 2, 'a script that keeps to its slot goes on'
        target.resume()
        assert mover.read() == b'OK'
        assert [writer.read() for _ in commands][-1] == ([6] if in_transaction else 6)
    assert source.call('GET', 'debit') == b'-1'


def test_big_values_are_encoded_in_steps_into_one_payload(lab):
    debug = {'enable-debug-command': 'yes'}
    source, target = lab.node(debug), lab.node(debug, binary=REDIS_SERVER)
    keys = ('hash', 'small', 'set', 'zset', 'list', 'stream')
    source.call('EVAL', """for i = 1, 4000 do local text = string.rep(redis.sha1hex(i), 2)
        redis.call('HSET', 'hash', i, text) redis.call('SADD', 'set', text) redis.call('ZADD', 'zset', i, text)
        redis.call('RPUSH', 'list', text) redis.call('XADD', 'stream', '*', 'f', text) end""", 0)
    source.call('SET', 'small', 'v')
    digests = source.call('DEBUG', 'DIGEST-VALUE', *keys)
    assert migrate(source, target, '', 0, 30000, 'KEYS', *keys) == b'OK'
    assert target.call('DEBUG', 'DIGEST-VALUE', *keys) == digests and source.call('DBSIZE') == 0


def test_a_key_stays_if_the_source_was_a_replica_meanwhile(lab):
    source, target, other = (lab.node() for _ in range(3))
    source.call('SET', 'key', 'old')
    other.call('SET', 'key', 'new')
    target.call('CLIENT', 'PAUSE', 60000, 'WRITE')
    with source.connect() as mover:
        mover.send('MIGRATE', '127.0.0.1', target.port, 'key', 0, 60000)
        wait_for(lambda: target.info('clients')['blocked_clients'] == '1', 'the old value has been sent')
        source.call('REPLICAOF', '127.0.0.1', other.port)
        wait_for(lambda: source.info('replication')['master_link_status'] == 'up', 'the source has the new value')
        source.call('REPLICAOF', 'NO', 'ONE')
        target.call('CLIENT', 'UNPAUSE')
        assert 'became a replica' in str(mover.read())
    assert source.call('GET', 'key') == b'new'
