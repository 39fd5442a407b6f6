"""Reads that share their slot (docs/internals/adr/0057), series of writes (adr/0059) and stretches (adr/0065) behave like all other commands."""
import random

import pytest

from harness import wait_for
from resp import Closed, encode


def pipeline(connection, *lines):
    connection.send_raw(b''.join(encode(*line.split()) for line in lines))
    return [connection.read() for _ in lines]


def open_slot(connection, key):
    pipeline(connection, *[f'GET {key}'] * 100)


def test_a_read_in_an_open_slot_deletes_an_expired_key(lab):
    node = lab.node({'enable-debug-command': 'yes'}, workers=2)
    with node.connect() as client:
        pipeline(client, 'DEBUG SET-ACTIVE-EXPIRE 0', 'SET k v PX 200')
        open_slot(client, 'k')
        wait_for(lambda: client.call('GET', 'k') is None, 'the key expires')
        assert client.call('DBSIZE') == 0


def test_a_read_in_an_open_slot_is_counted(lab):
    node = lab.node({'maxmemory-policy': 'allkeys-lfu', 'lfu-log-factor': 0, 'lfu-decay-time': 0}, workers=2)
    with node.connect() as client:
        client.call('SET', 'k', 'v')
        open_slot(client, 'k')
        assert int(node.info('stats')['keyspace_hits']) == 100
        assert pipeline(client, 'SELECT 5', 'GET k', 'SELECT 0')[1] is None
        assert client.call('OBJECT', 'FREQ', 'k') == 105


def test_wait_covers_a_series_and_the_replica_gets_its_order(lab):
    options = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}
    primary, replica = lab.node(options, workers=2), lab.node(options)
    replica.follow(primary)
    with primary.connect() as client, primary.connect() as waiter:
        assert pipeline(client, 'SET a 0', 'WAIT 1 20000')[1] == 1
        replica.pause()
        assert pipeline(client, 'INCR a', 'INCR b', 'INCR a', 'WAIT 1 50') == [1, 1, 2, 0]
        replica.resume()
        waiter.send('BLMOVE', 'list', 'other', 'LEFT', 'LEFT', 0)
        wait_for(lambda: int(primary.info('clients')['blocked_clients']) == 1, 'the client waits')
        replies = pipeline(client, 'LPUSH other 0', 'LPUSH list 1', 'LPUSH other 2', 'SET a 7 PXAT 1', 'INCR a', 'WAIT 1 20000')
        assert replies[2] == 3 and replies[4:] == [1, 1]
    assert primary.call('DEBUG', 'DIGEST') == replica.call('DEBUG', 'DIGEST')


def warm_node(lab, options=None):
    """A new worker samples each command for hot keys, which leaves no room for stretches."""
    node = lab.node(options)
    with node.connect() as client:
        for _ in range(20):
            pipeline(client, *['EXISTS nothing'] * 1000)
    return node


MAKERS = ['DEL k', 'SET k 5', 'SET k text EX 1000', 'RPUSH k a b c', 'HSET k 0 a 1 b', 'SADD k 0 1', 'ZADD k 1 0 2 1', 'XADD k 1-1 a b']
REPEATED = ['GET k', 'SET k {text}', 'SET k {n} PXAT {time}', 'SETNX k {n}', 'SETEX k 1000 {text}', 'GETSET k {text}', 'GETDEL k',
            'GETEX k PXAT {time}', 'APPEND k {text}', 'SETRANGE k {n}0 {text}', 'INCRBY k {n}', 'DELIFEQ k {n}', 'EXPIRE k {seconds}',
            'PEXPIRE k {seconds}000', 'EXPIREAT k {time}', 'PERSIST k', 'MOVE k {n}', 'LPUSH k {text}', 'RPUSHX k {n}', 'LPOP k',
            'RPOP k {n}', 'HSET k {n} {text}', 'HDEL k {n}', 'HGET k {n}', 'HINCRBY k {n} 1', 'HEXPIRE k {seconds} FIELDS 1 {n}',
            'HGETDEL k FIELDS 1 {n}', 'SADD k {n}', 'SREM k {n}', 'SPOP k 9', 'ZADD k {n} {n}', 'ZREM k {n}', 'ZPOPMIN k',
            'XADD k {n}-* a b', 'XDEL k 1-{n}', 'PFADD k {n}']


def test_a_stretch_does_what_its_commands_do_one_by_one(lab):
    """Among them are commands that delete, create and move their key's record."""
    def answer(connection):
        reply = connection.read()
        return sorted(map(repr, reply)) if isinstance(reply, list) else repr(reply)

    chance = random.Random(1)
    nodes = warm_node(lab), lab.node({'slowlog-log-slower-than': 0})  # The second one has no stretches.
    with nodes[0].connect() as together, nodes[1].connect() as singly:
        for form in REPEATED:
            lines = ['FLUSHALL']
            for maker in MAKERS * 3:
                lines += ['DEL k', maker] + [
                    form.format(n=chance.randrange(3), text='x' * chance.choice([1, 20, 100]), seconds=chance.choice([-1, 0, 1000]),
                                time=chance.choice([1, 4000000000000])) for _ in range(6)] + ['TYPE k']
            for connection in (together, singly):
                connection.send_raw(b''.join(encode(*line.split()) for line in lines))
            assert [answer(together) for _ in lines] == [answer(singly) for _ in lines], form


def test_each_command_of_a_stretch_is_counted(lab):
    node = warm_node(lab)
    node.call('CONFIG', 'RESETSTAT')
    with node.connect() as client:
        assert pipeline(client, *['INCR counter'] * 50) == list(range(1, 51))
        assert pipeline(client, *['GET counter'] * 70, 'GET xounter', 'get counter') == [b'50'] * 70 + [None, b'50']
    assert node.info('commandstats')['cmdstat_incr'].startswith('calls=50,')
    assert node.info('stats')['keyspace_hits'] == '71'
    name, (_, calls, _, buckets) = node.call('LATENCY', 'HISTOGRAM', 'get')
    assert (name, calls, buckets[-1]) == (b'get', 72, 72)


def test_the_slow_log_can_have_each_command_of_a_pipeline(lab):
    node = warm_node(lab, {'slowlog-log-slower-than': 0})
    lines = [f'LPUSH list {number}' for number in range(40)]
    with node.connect() as client:
        *_, entries = pipeline(client, *lines, 'SLOWLOG GET 40')
    assert [b' '.join(entry[3]).decode() for entry in reversed(entries)] == lines


def test_a_stretch_serves_waiting_clients_after_each_push(lab):
    node = warm_node(lab)
    with node.connect() as client, node.connect() as waiter:
        waiter.send('BLPOP', 'list', 0)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1', 'the client waits')
        assert pipeline(client, 'LPUSH list a', 'LPUSH list b', 'LPUSH list c') == [1, 1, 2]
        assert waiter.read() == [b'list', b'a']


def test_a_pipeline_ends_at_the_output_limit(lab):
    node = warm_node(lab, {'client-output-buffer-limit': 'normal 100000 0 0'})
    node.call('RPUSH', 'list', *['x' * 15000] * 16)
    with node.connect() as client, pytest.raises((Closed, ConnectionError)):
        pipeline(client, *['LPOP list'] * 16)
    assert node.call('LLEN', 'list') == 9
