"""Messages, invalidations and replies reach a client in the order of their causes, whichever workers are involved.

Most tests keep one worker busy with a slow command, so that pushes wait for it. What they assert holds for any timing."""
import threading
import time

import pytest

from harness import Cluster, wait_for
from resp import encode

SLOW = encode('LCS', '{slow}a', '{slow}b', 'LEN')
SLOW_REPLY = 1500
SYNC_AT_ONCE = {'repl-diskless-sync-delay': 0}


@pytest.fixture
def node(lab):
    node = lab.node(workers=3)
    node.call('MSET', '{slow}a', 'a' * SLOW_REPLY, '{slow}b', 'a' * SLOW_REPLY)
    return node


def connect_apart(node, count):
    """Connections with RESP3. Workers get connections in turn, so each has another worker."""
    connections = []
    for _ in range(count):
        connections.append(node.connect())
        connections[-1].call('HELLO', 3)
    return connections


def read_until(connection, is_last):
    """What comes before the last one, without the reply to SLOW."""
    items = []
    while not is_last(item := connection.read()):
        items.append(item)
    return [item for item in items if item != SLOW_REPLY]


@pytest.mark.parametrize('subscribe, publish, leave', [
    ('SUBSCRIBE', 'PUBLISH', ['UNSUBSCRIBE news']),
    ('SUBSCRIBE', 'PUBLISH', ['UNSUBSCRIBE']),
    ('PSUBSCRIBE', 'PUBLISH', ['PUNSUBSCRIBE']),
    ('SSUBSCRIBE', 'SPUBLISH', ['SUNSUBSCRIBE news']),
    ('SUBSCRIBE', 'PUBLISH', ['RESET']),
    ('SUBSCRIBE', 'PUBLISH', ['QUIT']),
    ('SUBSCRIBE', 'PUBLISH', ['MULTI', 'UNSUBSCRIBE', 'EXEC']),
], ids=lambda value: value if isinstance(value, str) else '-'.join(value))
def test_a_counted_message_comes_before_the_confirmation(node, subscribe, publish, leave):
    subscriber, publisher = connect_apart(node, 2)
    subscriber.call(subscribe, 'news')
    counted = publisher.call(publish, 'news', 0)
    subscriber.send_raw(SLOW + b''.join(encode(*command.split()) for command in leave))
    end = time.monotonic() + 30
    while publisher.call(publish, 'news', counted) == 1:
        counted += 1
        assert time.monotonic() < end
    messages, replies = [], 0
    while replies < 1 + len(leave):
        item = subscriber.read()
        if isinstance(item, list) and item[0] in (b'message', b'pmessage', b'smessage'):
            messages.append(int(item[-1]))
        else:
            replies += 1
    assert messages == list(range(counted))


@pytest.mark.parametrize('mode', [[], ['BCAST']], ids=['keys', 'broadcast'])
def test_a_read_follows_the_invalidations_of_the_writes_that_it_sees(node, mode):
    reader, writer = connect_apart(node, 2)
    for _ in range(3):
        writer.call('SET', 'k', 'old')
        reader.call('CLIENT', 'TRACKING', 'ON', *mode)
        assert reader.call('GET', 'k') == b'old'
        reader.send_raw(SLOW + encode('GET', 'k'))
        time.sleep(0.005)  # Only makes the interesting order likely.
        writer.call('SET', 'k', 'new')
        reader.send('CLIENT', 'TRACKING', 'OFF')
        invalidation = [b'invalidate', [b'k']]
        assert read_until(reader, lambda item: item == b'OK') in ([invalidation, b'new'], [b'old', invalidation])


@pytest.mark.parametrize('mode', [[], ['BCAST']], ids=['keys', 'broadcast'])
def test_a_redirected_invalidation_comes_before_a_later_message(node, mode):
    reader, target, writer = connect_apart(node, 3)
    reader.call('CLIENT', 'TRACKING', 'ON', 'REDIRECT', target.call('CLIENT', 'ID'), *mode)
    target.call('SUBSCRIBE', 'news')
    reader.call('GET', 'k')
    reader.send_raw(SLOW)
    writer.send_raw(encode('SET', 'k', 1) + encode('PUBLISH', 'news', 'changed'))
    assert [target.read(), target.read()] == [[b'invalidate', [b'k']], [b'message', b'news', b'changed']]


def test_the_pushes_of_a_transaction_keep_the_order_of_its_commands(node):
    reader, writer = connect_apart(node, 2)
    reader.call('CLIENT', 'TRACKING', 'ON')
    reader.call('MGET', 'a', 'b')
    reader.call('SUBSCRIBE', 'news')
    writer.send_raw(b'MULTI\r\nSET a 1\r\nPUBLISH news between\r\nSET b 1\r\nEXEC\r\n')
    assert [reader.read()[-1] for _ in range(3)] == [[b'a'], b'between', [b'b']]


def test_the_reply_of_a_blocked_command_keeps_its_place_among_messages(node):
    waiter, writer = connect_apart(node, 2)
    waiter.call('SUBSCRIBE', 'news')
    waiter.send('BLPOP', 'list', 0)
    wait_for(lambda: node.info('clients')['blocked_clients'] == '1', 'it waits')
    writer.send_raw(b'PUBLISH news before\r\nRPUSH list element\r\nPUBLISH news after\r\n')
    assert [waiter.read()[-1] for _ in range(3)] == [b'before', b'element', b'after']
    assert node.info('clients')['blocked_clients'] == '0'


def run_from_all_workers(node, commands, rounds):
    connections = connect_apart(node, 3)

    def run(connection):
        for _ in range(rounds):
            connection.send_raw(b''.join(commands))
            for _ in commands:
                assert not isinstance(connection.read(), Exception)
    threads = [threading.Thread(target=run, args=(connection,)) for connection in connections]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    return len(connections) * rounds * len(commands)


@pytest.mark.parametrize('other', ['replica', 'cluster'])
def test_numbered_messages_arrive_in_order_here_and_on_other_nodes(lab, other):
    if other == 'replica':
        nodes = [lab.node(SYNC_AT_ONCE, workers=3), lab.node(workers=2)]
        nodes[1].follow(nodes[0])
        source = nodes[0]
    else:
        nodes = [lab.cluster_node(workers=3) for _ in range(3)]
        cluster = Cluster(nodes).create(0)
        cluster.wait_bus_links()
        source = cluster.owner_of(nodes[0].call('CLUSTER', 'KEYSLOT', 'number'))
    subscribers = [connect_apart(node, 1)[0] for node in nodes]
    for subscriber in subscribers:
        subscriber.call('PSUBSCRIBE', 'news*')
    script = "local n = redis.call('INCR', KEYS[1]) redis.call('PUBLISH', 'news' .. n % 3, n)"
    count = run_from_all_workers(source, [encode('EVAL', script, 1, 'number')] * 10, 20)
    for subscriber in subscribers:
        assert [int(subscriber.read()[-1]) for _ in range(count)] == list(range(1, count + 1))


def test_all_subscribers_see_concurrent_messages_in_one_order(lab):
    primary, replica = lab.node(SYNC_AT_ONCE, workers=3), lab.node(workers=2)
    replica.follow(primary)
    subscribers = connect_apart(primary, 3) + connect_apart(replica, 1)
    for subscriber in subscribers:
        subscriber.call('PSUBSCRIBE', '*')
    count = run_from_all_workers(primary, [encode('PUBLISH', number, 'x') for number in range(20)], 20)
    orders = [[subscriber.read()[2] for _ in range(count)] for subscriber in subscribers]
    assert all(order == orders[0] for order in orders)


def test_the_events_of_a_key_arrive_in_the_order_of_its_changes(node):
    node.call('CONFIG', 'SET', 'notify-keyspace-events', 'Kg$')
    subscriber, = connect_apart(node, 1)
    subscriber.call('SUBSCRIBE', '__keyspace@0__:lock')
    run_from_all_workers(node, [encode('SETNX', 'lock', 1), encode('DEL', 'lock')] * 10, 30)
    subscriber.send('PING')
    events = [item[-1] for item in read_until(subscriber, lambda item: item == b'PONG')]
    assert events and events == [b'set', b'del'] * (len(events) // 2)


@pytest.mark.parametrize('by_itself', [True, False], ids=['itself', 'another'])
def test_keys_that_leave_a_full_table_are_invalidated_despite_noloop(node, by_itself):
    reader, other = connect_apart(node, 2)
    reader.call('CLIENT', 'TRACKING', 'ON', 'NOLOOP')
    reader.call('MGET', *range(10))
    assert (reader if by_itself else other).call('CONFIG', 'SET', 'tracking-table-max-keys', 1) == b'OK'
    assert len({reader.read()[1][0] for _ in range(9)}) == 9


def test_noloop_does_not_hide_an_expiry_that_the_client_notices_itself(lab):
    node = lab.node({'enable-debug-command': 'yes'})
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    reader, = connect_apart(node, 1)
    reader.call('CLIENT', 'TRACKING', 'ON', 'NOLOOP')
    reader.send_raw(b'MULTI\r\nSET k v PX 1\r\nGET k\r\nEXEC\r\n')
    assert [reader.read() for _ in range(4)][-1] == [b'OK', b'v']
    wait_for(lambda: reader.call('EXISTS', 'k') == 0, 'it has expired')
    assert reader.read() == [b'invalidate', [b'k']]
