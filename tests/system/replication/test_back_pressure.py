"""A primary slows its writers for a replica that works but is far behind, and not for a stalled one."""
import socket

import pytest

from harness import wait_for

MB = 1 << 20


def fall_behind(primary, link):
    link.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    link.send('PSYNC', '?', -1)
    wait_for(lambda: 'state=online' in primary.info('replication').get('slave0', ''), 'the replica is online')
    for _ in range(56):
        primary.call('SET', 'big', bytes(MB))


def acknowledge(primary, link, offset):
    link.send('REPLCONF', 'ACK', offset)
    wait_for(lambda: f'offset={offset},' in primary.info('replication')['slave0'], 'the offset has arrived', every=0.001)


@pytest.fixture
def lagging(lab):
    """A primary, and the link of a replica that has stopped reading and lacks over half of what it may."""
    primary = lab.node({'client-output-buffer-limit': 'replica 64mb 0 0', 'repl-diskless-sync': 'no', 'repl-timeout': 3600},
                       workers=2)
    with primary.connect() as link:
        fall_behind(primary, link)
        yield primary, link


def test_writers_wait_in_turns_while_the_replica_advances(lagging):
    primary, link = lagging
    with primary.connect() as writer, primary.connect() as reader:
        count = 0

        def is_write_delayed():
            nonlocal count
            count += 1
            link.send('REPLCONF', 'ACK', count)
            writer.send('INCR', 'n')
            has_waited = b'\nblocked_clients:1' in reader.call('INFO', 'clients')
            has_waited &= b' wait=brake' in reader.call('CLIENT', 'LIST')
            assert writer.read() == count
            return has_waited

        wait_for(is_write_delayed, 'a write waits', timeout=60, every=0.003)
    assert 'Slowing writes' in primary.log_text() and primary.info('replication')['connected_slaves'] == '1'


def test_an_option_turns_the_slowing_off(lagging):
    primary, link = lagging
    primary.call('CONFIG', 'SET', 'repl-throttling-enabled', 'no')
    acknowledge(primary, link, 1)
    acknowledge(primary, link, 2)
    assert primary.info('memory')['mem_write_rate'] == '100' and 'Slowing writes' not in primary.log_text()


def test_a_stalled_replica_slows_nobody(lagging):
    primary, link = lagging
    link.send('REPLCONF', 'ACK', 0)
    for _ in range(40):
        primary.call('SET', 'big', bytes(MB))
    wait_for(lambda: primary.info('replication')['connected_slaves'] == '0', 'it is dropped')
    assert 'Slowing writes' not in primary.log_text()


def test_slowing_that_was_in_vain_is_not_repeated(lagging):
    primary, link = lagging
    acknowledge(primary, link, 1)
    for _ in range(40):
        primary.call('SET', 'big', bytes(MB))
    wait_for(lambda: primary.info('replication')['connected_slaves'] == '0', 'it is dropped')
    primary.call('DEL', 'big')
    with primary.connect() as second:
        fall_behind(primary, second)
        acknowledge(primary, second, 1)
        acknowledge(primary, second, 2)
    assert primary.log_text().count('Slowing writes') == 1


def test_a_blocking_pop_is_not_delayed(lagging):
    primary, link = lagging
    for count in range(1, 21):
        acknowledge(primary, link, count)
        with primary.connect() as consumer:
            consumer.send('BLPOP', f'jobs{count}', 0)
            wait_for(lambda: primary.info('clients')['blocked_clients'] == '1', 'the consumer waits', every=0)
            # A pop that is put aside instead would run even after its client has left.
            assert primary.info('clients')['total_blocking_keys'] != '0'
        wait_for(lambda: primary.info('clients')['blocked_clients'] == '0', 'the consumer has left', every=0.001)
