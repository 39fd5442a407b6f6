"""repl-compression between a primary and its replicas."""
import random
import time
import urllib.request

import pytest

import tls_files
import tls_mode
from compressed_links import DamagingRelay, compression_stats, orders
from harness import has_io_uring, wait_for
from relay import Relay
from resp import ReplyError

PLAIN = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0, 'repl-ping-replica-period': 3600, 'repl-timeout': 7200}
ON = {**PLAIN, 'repl-compression': 'yes'}


def write(node, count=2000, seed=0):
    with node.connect() as connection:
        connection.call_all(orders(count, seed))


def assert_same(primary, *replicas):
    for replica in replicas:
        wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the link is up', timeout=40)
        primary.wait_replicated(replica)
        assert replica.call('DEBUG', 'DIGEST') == primary.call('DEBUG', 'DIGEST')


def syncs(node):
    stats = node.info('stats')
    return int(stats['sync_full']), int(stats['sync_partial_ok'])


@pytest.mark.parametrize('options, has_channel', [
    ({'repl-compression': 'zstd', 'repl-diskless-load': 'swapdb'}, True),
    ({'repl-compression': 22, 'repl-diskless-sync': 'no'}, True),
    pytest.param({'repl-compression': 'lz4', 'io-uring': 'yes' if has_io_uring() else 'no'}, False,
                 marks=pytest.mark.real_kernel('io_uring')),
], ids=['diskless', 'from-disk', 'one-connection'])
def test_snapshot_and_stream_take_fewer_bytes(lab, options, has_channel):
    primary, replica = (lab.node({**ON, **tls_mode.PLAIN, **options}, workers=2) for _ in range(2))
    write(primary)
    with Relay(lab, primary, lambda _, data: not has_channel and b'main-ch-client-id' in data) as relay:
        replica.follow(relay, timeout=40)
        assert sum(relay.delivered) < int(primary.info('stats')['total_net_repl_output_bytes']) / 2
        write(primary, seed=1)
        assert_same(primary, replica)
        sent, received = compression_stats(primary), compression_stats(replica)
        wait_for(lambda: 0 < sum(relay.delivered) - sent['output_wire_bytes'] < 1000, 'the counter lacks only handshakes')
    assert received['input_wire_bytes'] == sent['output_wire_bytes'] < sent['output_plain_bytes'] / 3
    assert received['input_plain_bytes'] == sent['output_plain_bytes']
    assert ('over one connection' in replica.log_text()) != has_channel


@pytest.mark.real_kernel('io_uring')
def test_a_chain_over_tls_passes_on_each_write_at_once(lab):
    secure = {**ON, **tls_files.server_options(), 'tls-replication': 'yes', 'io-uring': 'yes' if has_io_uring() else 'no'}
    first, second, third = nodes = [lab.node({**secure, 'tls-port': lab.ports.take()}) for _ in range(3)]
    write(first)
    for primary, replica in zip(nodes, nodes[1:]):
        replica.call('REPLICAOF', '127.0.0.1', primary.options['tls-port'])
        assert_same(first, replica)
    with first.connect() as connection:
        for size in 1, 200, 65536, 3 << 20:
            for value in b'x' * size, random.Random(size).randbytes(size):
                connection.call('SET', 'value', value)
                assert_same(first, second, third)
        assert connection.call('WAIT', 1, 20000) == 1
    assert [compression_stats(node)['links'] for node in nodes] == [1, 2, 1]


def test_a_full_socket_loses_nothing(lab):
    primary, replica = lab.node(ON), lab.node(ON)
    replica.follow(primary)
    replica.pause()
    for number in range(12):
        primary.call('SET', number, random.Random(number).randbytes(1 << 20))
        write(primary, 100, number)
    replica.resume()
    assert_same(primary, replica)
    assert syncs(primary) == (1, 0)


def test_other_servers_get_plain_bytes_in_both_roles(lab):
    first, middle, last = lab.redis(), lab.node(ON), lab.redis()
    write(first, 100)
    middle.follow(first)
    last.follow(middle)
    middle.call('CONFIG', 'SET', 'repl-compression', 'no')
    with first.connect() as connection:
        connection.call('SET', 'last', 1)
        assert connection.call('WAIT', 1, 20000) == 1
    assert_same(first, last)
    assert not any(compression_stats(middle).values())
    assert syncs(first) == (1, 0) and 'is not compressed' in middle.log_text()


def test_config_set_on_either_side_continues_from_the_backlog(lab):
    primary, replica = lab.node(PLAIN), lab.node(PLAIN)
    replica.follow(primary)
    steps = [(primary, 'yes', 0, 0), (replica, 'YES', 1, 1), (primary, 3, 1, 2), (replica, 5, 1, 2), (primary, 0, 0, 3),
             (primary, 'zstd', 1, 4), (replica, 'no', 0, 5)]
    for seed, (node, value, links, reconnects) in enumerate(steps):
        node.call('CONFIG', 'SET', 'repl-compression', value)
        with primary.connect() as connection:
            connection.call_all([*orders(20, seed), ('WAIT', 1, 20000)])
        wait_for(lambda: syncs(primary) == (1, reconnects), f'{reconnects} partial synchronisations')
        assert_same(primary, replica)
        assert compression_stats(replica)['links'] == links


def test_no_write_is_refused_while_a_needed_replica_reconnects(lab):
    primary, replica = lab.node({**PLAIN, **tls_mode.PLAIN}), lab.node({**ON, **tls_mode.PLAIN})
    with Relay(lab, primary) as relay, primary.connect() as connection:
        replica.follow(relay)
        assert connection.call_all([('INCR', 'writes'), ('WAIT', 1, 20000)]) == [1, 1]
        relay.cuts = lambda _, data: b'PSYNC' in data and time.sleep(0.5)
        connection.call('CONFIG', 'SET', 'min-replicas-to-ack', 1, 'min-replicas-to-write', 1, 'repl-compression', 'yes')
        wait_for(lambda: 'with the new repl-compression' in primary.log_text(), 'the link is closed')
        time.sleep(0.2)  # The primary counts its replicas ten times a second.
        assert connection.call('INCR', 'writes') == 2
        assert syncs(primary) == (1, 1)


@pytest.mark.parametrize('part, expected_syncs', [('snapshot', (2, 0)), ('stream', (1, 1))])
def test_a_damaged_frame_ends_the_link_and_is_not_applied(lab, part, expected_syncs):
    primary, replica = (lab.node({**ON, **tls_mode.PLAIN, 'metrics-port': lab.ports.take()}) for _ in range(2))
    write(primary)
    primary.call('SET', 'noise', random.Random(0).randbytes(200_000))  # The relay damages only long pieces.
    with DamagingRelay(lab, primary) as relay:
        if part == 'snapshot':
            relay.damage_once()
        replica.follow(relay)
        if part == 'stream':
            relay.damage_once()
        primary.call('SET', 'noise', random.Random(1).randbytes(50000))
        assert_same(primary, replica)
    assert f'Closing the link with 127.0.0.1:{relay.port}: a compressed frame is damaged' in replica.log_text()
    assert syncs(primary) == expected_syncs
    with urllib.request.urlopen(f'http://127.0.0.1:{replica.options["metrics-port"]}/metrics', timeout=30) as page:
        assert b'\ndunlin_repl_compression_damaged_frames_total 1\n' in page.read()
    wait_for(lambda: compression_stats(replica)['links'] == 0, 'the link is closed')
    replica.call('CONFIG', 'RESETSTAT')
    assert not any(compression_stats(replica).values())


def test_only_frames_may_follow_the_handshake(lab):
    node, offer = lab.node({**ON, 'user': 'app on nopass +@all -@admin'}), ('REPLCONF', 'capa', 'dunlin-zstd')
    with node.connect() as connection:
        assert connection.call_all([('MULTI',), offer, ('EXEC',)])[-1] == [b'OK']
        assert connection.call('REPLCONF', 'capa', 'lz4', 'capa', 'zstd') == b'OK'
        connection.call('AUTH', 'app', 'any')
        with pytest.raises(ReplyError, match='NOPERM'):
            connection.call(*offer)
    with node.connect() as connection:
        assert connection.call(*offer) == b'dunlin-zstd 1'
        connection.send('SET', 'key', 1)
        wait_for(lambda: compression_stats(node)['links'] == 0, 'the connection is closed')
    wait_for(lambda: 'damaged (invalid header)' in node.log_text(), 'the reason is logged')
    assert node.call('DBSIZE') == 0
