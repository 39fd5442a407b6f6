"""A replica takes the stream while it gets and loads the snapshot, so a full synchronisation ends under any writes."""
import os
import re

import pytest

import tls_mode
from harness import Cluster, wait_for
from relay import VALUE_BYTES, Relay, fill
from resp import ReplyError
from test_memory_limit import Container

MB = 1 << 20
OPTIONS = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}
TIGHT = {**OPTIONS, 'repl-backlog-size': '1mb', 'client-output-buffer-limit': 'replica 2mb 0 0'}


def wait_same(primary, replica):
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the link is up', timeout=40)
    primary.wait_replicated(replica)
    assert replica.call('DEBUG', 'DIGEST') == primary.call('DEBUG', 'DIGEST')


@pytest.mark.parametrize('options', [
    {},
    {'repl-diskless-sync': 'no', 'repl-rdb-channel': 'no', 'repl-diskless-load': 'swapdb'},
], ids=['default', 'other'])
def test_more_is_written_than_either_side_may_buffer(lab, workers, options):
    primary, replica = (lab.node({**TIGHT, **options}, workers=workers) for _ in range(2))
    primary.call('ACL', 'SETUSER', 'copier', 'on', '>secret', '+psync', '+replconf', '+ping')
    replica.call('CONFIG', 'SET', 'masteruser', 'copier', 'masterauth', 'secret')
    fill(primary)
    with Relay(lab, primary) as relay, primary.connect() as writer:
        relay.hold_snapshot_of(replica)
        relay.write(40)
        wait_for(lambda: int(replica.info('replication')['replicas_repl_buffer_on_disk']) > 7 * MB, 'the rest is in a file')
        assert int(replica.info('replication')['replicas_repl_buffer_peak']) <= 2 * MB
        assert primary.info('replication')['connected_slaves'] == '1'
        writer.call('SET', 'last', 1)
        assert writer.call('WAIT', 1, 200) == 0, 'what is only buffered is not acknowledged'
        relay.released.set()
        relay.write(10)
        assert writer.call('WAIT', 1, 20000) == 1
        wait_same(primary, replica)
    assert (primary.info('stats')['sync_full'], primary.info('stats')['sync_partial_ok']) == ('1', '0')
    assert replica.info('replication')['replicas_repl_buffer_size'] == '0'
    assert not [name for name in os.listdir(replica.folder) if name.startswith('temp')]


def test_without_a_file_the_stream_waits_at_the_primary(lab):
    primary, replica = lab.node(OPTIONS), lab.node({**OPTIONS, 'replica-full-sync-buffer-limit': '1mb'})
    replica.call('DEBUG', 'DISK-FAULT', 'ENOSPC', 'write', 1, 'temp-*(deleted)')
    fill(primary)
    with Relay(lab, primary) as relay:
        relay.hold_snapshot_of(replica)
        primary.fill(20, b'x' * VALUE_BYTES, first=100)
        wait_for(lambda: 'the rest waits at the primary' in replica.log_text(), 'the file fails')
        relay.released.set()
        wait_same(primary, replica)
    assert int(replica.info('replication')['replicas_repl_buffer_peak']) < 2 * MB
    assert primary.info('stats')['sync_full'] == '1'


def test_a_replica_of_a_replica_gets_the_stream_in_its_database(lab):
    first, middle, last = (lab.node(TIGHT) for _ in range(3))
    fill(first)
    middle.follow(first)
    with first.connect() as connection:
        connection.call('SELECT', 3)  # The stream will not say that again.
        connection.call('SET', 'a', 1)
    first.wait_replicated(middle)
    with Relay(lab, middle) as relay:
        relay.hold_snapshot_of(last)
        relay.write(12, first)
        relay.released.set()
        wait_same(first, last)
    assert middle.info('stats')['sync_full'] == '1'


@pytest.mark.parametrize('step', [b'RDBCHANNELSYNC', b'main-ch-client-id', b'FULLRESYNC', b'$EOF:', b'INCR', b'ACK'])
def test_a_connection_breaks_at_each_step(lab, step):
    primary, replica = (lab.node({**OPTIONS, **tls_mode.PLAIN}) for _ in range(2))
    fill(primary)
    steps = [step]
    with Relay(lab, primary, lambda _, data: step in data and steps and steps.pop()) as relay:
        if step == b'INCR':
            relay.hold_snapshot_of(replica)
        else:
            replica.call('REPLICAOF', '127.0.0.1', relay.port)
        wait_for(lambda: primary.call('INCR', 'count') and not steps, 'it is cut')
        relay.released.set()
        wait_same(primary, replica)
        wait_for(lambda: primary.call('CLIENT', 'LIST', 'TYPE', 'replica').count(b'\n') == 1, 'one link is left')


def test_one_connection_does_where_a_second_one_is_refused(lab):
    primary, replica = (lab.node({**OPTIONS, **tls_mode.PLAIN}) for _ in range(2))
    fill(primary)
    with Relay(lab, primary, lambda _, data: b'main-ch-client-id' in data) as relay:
        replica.call('REPLICAOF', '127.0.0.1', relay.port)
        wait_same(primary, replica)
    assert primary.info('stats')['sync_full'] == '1'


def test_what_was_buffered_is_applied_when_the_primary_is_gone(lab):
    primary, replica = lab.node(TIGHT), lab.node({**TIGHT, 'key-load-delay': 1000000})
    fill(primary)
    with Relay(lab, primary) as relay:
        replica.call('REPLICAOF', '127.0.0.1', relay.port)
        wait_for(lambda: replica.info('persistence')['loading'] == '1', 'the replica loads')
        relay.write(40)
        primary.kill()
        wait_for(lambda: 'Connection with master lost' in replica.log_text(), 'the replica notices')
    replica.call('CONFIG', 'SET', 'key-load-delay', 0)
    wait_for(lambda: 'Caching the disconnected master' in replica.log_text(), 'the stream has ended')
    with replica.connect() as connection:
        connection.call('SELECT', 3)
        assert connection.call('GET', 'writes') in (b'38', b'39', b'40'), 'the last writes may not have left the primary'


def test_the_dual_channel_of_valkey(lab):
    """The main link asks for the stream late: after the end of the snapshot, and of the backlog."""
    primary = lab.node({**OPTIONS, 'dual-channel-replication-enabled': 'yes', 'repl-backlog-size': '16kb'})
    with primary.connect() as main, primary.connect() as channel:
        main.call('REPLCONF', 'listening-port', 1234, 'capa', 'eof', 'capa', 'psync2', 'capa', 'dual-channel')
        assert main.call('PSYNC', '?', -1) == b'DUALCHANNELSYNC'
        channel.call('REPLCONF', 'capa', 'eof', 'rdb-only', 1, 'rdb-channel', 1, 'listening-port', 1234)
        channel.send('SYNC')
        received = b''.join(iter(lambda: channel.socket.recv(65536), b''))
        offset, history, number = re.match(rb'\n*\$ENDOFF:(\d+) (\w{40}) 0 (\d+)\r\n\$EOF:', received).groups()
        primary.fill(4, b'x' * VALUE_BYTES)
        assert main.call('REPLCONF', 'set-rdb-client-id', number) == b'OK'
        assert main.call('PSYNC', history, int(offset) + 1) == b'CONTINUE ' + history
        assert [b'SELECT', b'0'] in (main.read(), main.read())
        assert primary.info('replication')['connected_slaves'] == '1'
        with primary.connect() as client:
            assert client.call('WAIT', 1, 50) == 0, 'this PSYNC is no acknowledgement'


@pytest.mark.parametrize('words', [('main-ch-client-id', 1), ('set-rdb-client-id', 1), ('rdb-channel', 2)])
def test_a_channel_that_nobody_waits_for_is_refused(lab, words):
    with lab.node().connect() as connection:
        with pytest.raises(ReplyError):
            connection.call('REPLCONF', *words)
        connection.call('REPLCONF', 'rdb-channel', 1)
        with pytest.raises(ReplyError, match='No replica waits'):
            connection.call('SYNC')


def test_a_shard_does_not_wait_for_replicas_that_it_does_not_have(lab):
    primary, replica = (lab.cluster_node({'repl-diskless-sync-delay': 600}) for _ in range(2))
    primary.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    primary.call('CLUSTER', 'MEET', '127.0.0.1', replica.port)
    Cluster([primary, replica]).wait_applied()
    replica.call('CLUSTER', 'REPLICATE', primary.id)
    wait_for(lambda: replica.info('replication').get('master_link_status') == 'up', 'the link is up')


def test_info_shows_what_a_replica_lacks(lab):
    primary = lab.node({**OPTIONS, 'repl-backlog-size': '1mb'})
    with primary.connect() as replica:
        replica.call('REPLCONF', 'capa', 'eof')
        replica.send('PSYNC', '?', -1)  # Its stream waits for an acknowledgement.
        wait_for(lambda: 'state=online' in primary.info('replication').get('slave0', ''), 'the snapshot is sent')
        primary.fill(10, b'x' * MB)
        memory = {name: int(value) / MB for name, value in primary.info('memory').items() if value.isdigit()}
        assert 1 <= memory['mem_replication_backlog'] < 1.2 and 8.8 < memory['mem_clients_slaves'] < 9.2
        assert 10 < memory['mem_total_replication_buffers'] < 10.2
        assert 10 < int(re.search(rb'omem=(\d+)', primary.call('CLIENT', 'LIST', 'TYPE', 'replica')).group(1)) / MB < 10.2


def test_the_old_data_is_freed_before_the_new_is_loaded(lab):
    primary, replica = (lab.node({**OPTIONS, 'lost-found-limit': 0}) for _ in range(2))
    primary.call('DEBUG', 'POPULATE', 25000, 'new', 4000)
    replica.call('DEBUG', 'POPULATE', 25000, 'old', 4000)
    before = replica.peak_rss_bytes()
    replica.follow(primary)
    assert replica.peak_rss_bytes() - before < 40 * MB


@pytest.mark.parametrize('keys, fits', [(1000, True), (20000, False)])
def test_a_replica_holds_two_data_sets_only_if_they_fit(lab, keys, fits):
    options = {**OPTIONS, 'repl-diskless-load': 'swapdb', 'lost-found-limit': 0}
    primary, replica = lab.node(options), Container(lab).node(128 * MB, options)
    primary.call('DEBUG', 'POPULATE', keys, 'new', 4000)
    replica.call('DEBUG', 'POPULATE', keys, 'old', 4000)
    replica.follow(primary)
    assert replica.peak_rss_bytes() < 128 * MB and replica.call('DBSIZE') == keys
    assert ('deleting the old data now' not in replica.log_text()) == fits


def test_neither_data_set_evicts_the_other(lab):
    primary = lab.node({**OPTIONS, 'repl-backlog-size': '16kb'})
    replica = lab.node({**OPTIONS, 'repl-diskless-load': 'swapdb', 'maxmemory': '32mb', 'maxmemory-policy': 'allkeys-lru',
                        'replica-ignore-maxmemory': 'no'})
    primary.call('DEBUG', 'POPULATE', 5000, 'key', 4000)
    replica.follow(primary)
    replica.call('CONFIG', 'SET', 'key-load-delay', 100)
    replica.pause()
    primary.call('CLIENT', 'KILL', 'TYPE', 'replica')
    primary.fill(3, b'x' * VALUE_BYTES, first=10000)
    replica.resume()
    wait_for(lambda: replica.call('GET', 'key:1') and replica.call('DBSIZE') == primary.call('DBSIZE'), 'it has the new keys')
    assert primary.info('stats')['sync_full'] == '2' and replica.info('stats')['evicted_keys'] == '0'


def test_the_memory_limit_drops_a_replica_that_has_no_limit_of_its_own(lab):
    primary = Container(lab).node(128 * MB, {**OPTIONS, 'maxmemory': '75%', 'client-output-buffer-limit': 'replica 0 0 0'})
    with primary.connect() as replica, primary.connect() as writer:
        replica.call('REPLCONF', 'capa', 'eof')
        replica.send('PSYNC', '?', -1)
        wait_for(lambda: 'state=online' in primary.info('replication').get('slave0', ''), 'the snapshot is sent')
        for _ in range(150):
            writer.call('SET', 'key', b'x' * MB)
        assert primary.info('replication')['connected_slaves'] == '0' and primary.peak_rss_bytes() < 128 * MB
        assert primary.info('stats')['client_output_buffer_limit_disconnections'] == '1'
