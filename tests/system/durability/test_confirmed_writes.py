"""confirm-writes: three primaries with a replica each lose nothing at a single fault, and stay writable."""
import contextlib
import os
import pathlib
import shutil
import threading

import pytest

import harness
from harness import Cluster, StartFailed, wait_for
from in_sync import standings, wait_held, wait_in_sync
from resp import Closed, ReplyError, encode, slot_of

CALM_MS = 60000  # A node timeout that a busy machine does not reach, so that roles change only by the test's fault.
OPTIONS = {'confirm-writes': 'yes', 'cluster-node-timeout': CALM_MS, 'cluster-ping-interval': 300,
           'cluster-allow-replica-migration': 'no', 'repl-ping-replica-period': 3600}
TAG = '{3560}'  # Its slot is 0.
KEY = TAG + 'key'


@pytest.fixture(scope='module')
def shared():
    lab = harness.Lab(harness.Ports(), 'confirmed-writes')
    try:
        yield lab, Cluster([lab.cluster_node(OPTIONS, workers=2) for _ in range(6)]).create(1)
    finally:
        lab.close(False)


def configure(cluster, *words):
    for node in cluster.running():
        node.call('CONFIG', 'SET', *words)


@pytest.fixture
def cluster(shared, request):
    """Whole and calm, whatever the last test has left."""
    request.node.lab, cluster = shared
    for node in cluster.nodes:
        node.resume()
        if not node.is_running():
            node.start()
    configure(cluster, 'cluster-node-timeout', CALM_MS, 'confirm-writes', 'yes', 'min-replicas-to-ack', 0, 'masterauth', '',
              'masteruser', '', 'min-replicas-to-ack-timeout', 10000)
    cluster.wait_ok()
    cluster.wait_links()
    try:
        wait_in_sync(cluster, timeout=10)
    except AssertionError:
        # A primary that was replaced as impaired stays outside for two node timeouts, but only while writes are confirmed.
        configure(cluster, 'confirm-writes', 'no')
        wait_in_sync(cluster)
        configure(cluster, 'confirm-writes', 'yes')
    configure(cluster, 'appendonly', 'no')  # Refused while a replica loads.
    for node in cluster.primaries():
        node.call('FLUSHALL')
    return cluster


def shard_of(cluster, slot=0):
    primary = cluster.owner_of(slot)
    return primary, cluster.replica_of(primary)


def served(nodes, *words):
    """The reply of the node that serves the command, in a list; None if none does."""
    for node in nodes:
        with contextlib.suppress(ReplyError, Closed, OSError):
            if not node.paused:
                return [node.call(*words)]
    return None


def reply_to(node, *words):
    with node.connect() as connection:
        connection.send(*words)
        return connection.read()


def read(nodes, *words):
    return wait_for(lambda: served(nodes, *words), 'a node serves the shard', 60)[0]


def cut_stream(replica):
    replica.call('CONFIG', 'SET', 'masterauth', 'wrong', 'masteruser', 'nobody')
    replica.call('CLIENT', 'KILL', 'TYPE', 'master')
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'down', 'it has lost its primary', every=0.005)


class Writer(threading.Thread):
    """Adds numbers to a set through one connection, until that fails or the writer is stopped."""

    def __init__(self, node, first):
        super().__init__(daemon=True)
        self.connection, self.first = node.connect(timeout=90), first
        self.confirmed, self.error, self.is_stopped = [], None, False
        self.start()

    def run(self):
        try:
            for number in range(self.first, self.first + 1_000_000):
                self.connection.call('SADD', KEY, number)
                self.confirmed.append(b'%d' % number)
                if self.is_stopped:
                    return
        except (ReplyError, Closed, OSError) as error:
            self.error = error


@contextlib.contextmanager
def writing(node):
    writers = [Writer(node, number * 1_000_000) for number in range(3)]
    try:
        wait_for(lambda: all(len(writer.confirmed) > 10 for writer in writers), 'writes are confirmed', every=0.005)
        yield writers
    finally:
        for writer in writers:
            writer.is_stopped = True


def assert_kept(writers, nodes):
    for writer in writers:
        writer.join(90)
        assert not writer.is_alive()
    assert {number for writer in writers for number in writer.confirmed} <= set(read(nodes, 'SMEMBERS', KEY))


def test_it_is_refused_outside_a_cluster(lab):
    with pytest.raises(StartFailed, match='confirm-writes: only a cluster has in-sync sets'):
        lab.node({'confirm-writes': 'yes'})
    node = lab.node()
    for words in ('CONFIG', 'SET', 'confirm-writes', 'yes'), ('CLIENT', 'DURABILITY', 'IN-SYNC'):
        with pytest.raises(ReplyError, match='nly a cluster has in-sync sets'):
            node.call(*words)
    assert node.call('CONFIG', 'GET', 'confirm-writes')[1] == b'no'


def test_a_single_node_confirms_by_itself(lab):
    node = lab.cluster_node({'confirm-writes': 'yes'})
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.call('SET', KEY, 'alone'), 'it takes writes')
    assert node.call('GET', KEY) == b'alone'


@pytest.mark.parametrize('fault', ['kill', 'pause'])
def test_the_loss_of_a_primary_loses_no_write(cluster, fault):
    primary, replica = shard_of(cluster)
    with writing(primary) as writers:
        getattr(primary, fault)()
    if fault == 'pause':  # A death needs no timeout.
        configure(cluster, 'cluster-node-timeout', harness.NODE_TIMEOUT_MS)
    wait_for(lambda: replica.call('SET', TAG + 'next', 1), 'the replica takes writes without a replica of its own', 40)
    configure(cluster, 'cluster-node-timeout', CALM_MS)
    primary.resume()
    assert_kept(writers, [replica, primary])


@pytest.mark.parametrize('fault', ['kill', 'pause'])
def test_the_loss_of_a_replica_only_delays_writes(cluster, fault):
    primary, replica = shard_of(cluster)
    primary.call('CONFIG', 'SET', 'min-replicas-to-ack-timeout', 1)  # The removal of a replica is waited for all the same.
    with writing(primary) as writers:
        getattr(replica, fault)()
        if fault == 'pause':
            wait_held(primary, len(writers))
            primary.call('CONFIG', 'SET', 'cluster-node-timeout', 4000)
        wait_for(lambda: standings(primary)[replica.port] == 'outside', 'the replica has left the set', 40)
        primary.call('CONFIG', 'SET', 'cluster-node-timeout', CALM_MS)
        counts = [len(writer.confirmed) for writer in writers]
        wait_for(lambda: all(len(writer.confirmed) > count or writer.error for writer, count in zip(writers, counts)),
                 'writes go on', every=0.005)
        replica.resume() if fault == 'pause' else replica.start()
        wait_in_sync(cluster)  # It joins under writes.
        assert [writer.error for writer in writers] == [None] * len(writers)
        primary.kill()
    assert_kept(writers, [replica])


READS = [('GET', KEY), ('GET', TAG + 'missing'), ('SETNX', KEY, 'unchanged'), ('DEL', TAG + 'missing'), ('KEYS', '*'),
         ('EVAL', 'return redis.call("get", KEYS[1])', 1, KEY), ('BLPOP', TAG + 'missing', 0.01)]


def test_reads_wait_for_the_lease_and_other_commands_do_not(cluster):
    primary, replica = shard_of(cluster)
    primary.call('SET', KEY, 'value')
    replica.pause()
    probe = primary.connect()
    wait_for(lambda: probe.send('GET', KEY) or probe.is_silent() or probe.read() is None, 'the lease runs out')
    readers = [primary.connect() for _ in READS]
    for reader, words in zip(readers, READS):
        reader.send(*words)
    wait_held(primary, len(readers) + 1)
    assert primary.call('PING') == b'PONG' and primary.call('CLUSTER', 'NODES')
    with primary.connect() as careless:
        careless.call('CLIENT', 'DURABILITY', 0)
        assert careless.call('GET', KEY) == b'value' and careless.call('SET', 'b', 1) == b'OK'
    replica.resume()
    assert [reader.read() for reader in readers][:4] == [b'value', None, 0, 0]


def test_a_paused_and_replaced_primary_gives_no_stale_read(cluster):
    old, new = shard_of(cluster)
    old.call('SET', KEY, 'old')
    readers = [old.connect() for _ in READS]
    for reader in readers:
        assert reader.call('GET', KEY) == b'old'
    old.pause()  # Its node timeout is far away, so only the lease tells it that it may have been replaced.
    new.call('CLUSTER', 'FAILOVER', 'FORCE')
    configure(cluster, 'cluster-node-timeout', harness.NODE_TIMEOUT_MS)
    wait_for(lambda: new.call('MSET', KEY, 'new', TAG + 'missing', 'new'), 'the replica has taken over', 40)
    configure(cluster, 'cluster-node-timeout', CALM_MS)
    for reader, words in zip(readers, READS):
        reader.send(*words)
    old.resume()
    for reader, words in zip(readers, READS):
        reply = reader.read()
        is_keyless_on_replica = words[0] == 'KEYS' and old.role() == 'slave'
        assert isinstance(reply, ReplyError) or is_keyless_on_replica, words


def test_a_number_of_replicas_refuses_writes_but_not_reads(cluster):
    primary, replica = shard_of(cluster)
    primary.call('CONFIG', 'SET', 'min-replicas-to-ack', 1)
    primary.call('SET', KEY, 'value')
    replica.kill()
    primary.call('CONFIG', 'SET', 'min-replicas-to-ack-timeout', 100)  # For a write that comes before the news.
    wait_for(lambda: 'Not enough good replicas' in str(reply_to(primary, 'SET', 'b', 1)), 'writes are refused')
    assert primary.call('GET', KEY) == b'value'  # Long before the node timeout.


def test_a_primary_without_a_majority_tells_its_clients_that_their_writes_are_in_doubt(cluster):
    primary, _ = shard_of(cluster)
    single, pipelining = primary.connect(), primary.connect()
    primary.call('CONFIG', 'SET', 'min-replicas-to-ack-timeout', 10 * CALM_MS)
    for node in cluster.nodes:
        if node is not primary:
            node.pause()
    single.send('INCR', KEY)
    pipelining.send_raw(2 * encode('INCR', KEY))
    wait_held(primary, 2)
    primary.call('CONFIG', 'SET', 'cluster-node-timeout', 1000)
    for connection in single, pipelining:
        assert str(connection.read()).startswith('NOREPLICAS This primary no longer hears the majority')
    assert single.call('PING') == b'PONG'
    with pytest.raises(Closed):
        pipelining.read()


def test_a_planned_failover_sends_clients_to_a_node_that_serves_them(cluster):
    old, new = shard_of(cluster)
    new.call('CONFIG', 'SET', 'cluster-manual-failover-timeout', CALM_MS)
    with writing(old) as writers, new.connect() as redirected:
        old.call('SCARD', KEY)  # The new primary has to wait for the end of this lease.
        new.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: all(writer.error for writer in writers), 'the writers are sent away', every=0.001)
        redirected.call('SADD', KEY, 'redirected')
    assert {writer.error.code for writer in writers} <= {'MOVED', 'UNBLOCKED'}  # The latter if an acknowledgement is late.
    assert_kept(writers, [new])


def test_a_write_of_a_client_with_its_own_durability_is_protected(cluster):
    primary, replica = shard_of(cluster)
    configure(cluster, 'confirm-writes', 'no')
    with primary.connect() as careful:
        careful.call('CLIENT', 'DURABILITY', 'IN-SYNC')
        assert b'durability=in-sync' in careful.call('CLIENT', 'INFO')
        cut_stream(replica)
        configure(cluster, 'cluster-node-timeout', harness.NODE_TIMEOUT_MS)  # The last replica stays for so long.
        careful.call('SET', KEY, 'confirmed')
    assert standings(primary)[replica.port] == 'outside', 'the reply has waited for that'
    primary.call('SAVE')
    primary.kill()
    wait_for(lambda: 'fail' in replica.call('CLUSTER', 'NODES').decode().replace('fail?', ''), 'the primary has failed', 40)
    configure(cluster, 'cluster-node-timeout', CALM_MS)
    primary.start()
    assert read([replica, primary], 'GET', KEY) == b'confirmed'


def remove_files(node):
    shutil.rmtree(os.path.join(node.folder, 'appendonlydir'), ignore_errors=True)
    with contextlib.suppress(FileNotFoundError):
        os.unlink(os.path.join(node.folder, 'dump.rdb'))


def has_log(node):
    info = node.info('persistence')
    return (info['aof_rewrite_in_progress'], info['aof_rewrite_scheduled']) == ('0', '0')


def start_from(node, file):
    node.spawn(node.conf_path, '--appendonly', 'yes' if file == 'log' else 'no')
    node.wait_ready()


@pytest.mark.parametrize('of_primary, of_replica', [
    ('nothing', 'memory'), ('old dump', 'memory'), ('old dump', 'dump'), ('dump', 'old dump'), ('nothing', 'log'),
    ('log', 'old dump')])
def test_after_restarts_the_most_advanced_file_wins(cluster, of_primary, of_replica):
    shard = dict(zip(shard_of(cluster), (of_primary, of_replica)))
    primary = next(iter(shard))
    primary.call('SET', KEY, 'old')
    for node, file in shard.items():
        remove_files(node)
        if file == 'old dump':
            node.call('SAVE')
        elif file == 'log':
            node.call('CONFIG', 'SET', 'appendonly', 'yes', 'appendfsync', 'always')
            wait_for(lambda each=node: has_log(each), 'its append-only file is complete')
    primary.call('SET', KEY, 'new')
    for node, file in shard.items():
        if file == 'dump':
            node.call('SAVE')
        elif file == 'log':
            with node.connect() as connection:  # A replica's reply waits for its disk, too.
                connection.call('READONLY')
                connection.call('GET', KEY)
    restarted = [node for node, file in shard.items() if file != 'memory']
    for node in restarted:
        node.pause()  # So that neither outlives the other.
    for node in restarted:
        node.kill()
    for node in restarted:
        start_from(node, shard[node])
    assert read(shard, 'GET', KEY) == b'new'


def test_redis_loads_a_dump_that_tells_its_term(cluster, lab):
    primary, _ = shard_of(cluster)
    primary.call('SET', KEY, 'value')
    primary.call('SAVE')
    dump = pathlib.Path(primary.folder, 'dump.rdb')
    assert b'dunlin-term' in dump.read_bytes()
    redis = lab.redis(start=False)
    shutil.copy(dump, redis.folder)
    assert redis.start().call('GET', KEY) == b'value'


def test_a_moved_key_is_deleted_only_when_the_target_has_confirmed_it(cluster):
    (source, source_replica), (target, target_replica) = shard_of(cluster), shard_of(cluster, 16000)
    target.call('CONFIG', 'SET', 'confirm-writes', 'no')
    source.call('SET', KEY, 'value')
    target.call('CLUSTER', 'SETSLOT', slot_of(KEY), 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', slot_of(KEY), 'MIGRATING', target.id)
    try:
        target_replica.pause()
        mover, asked = source.connect(), source.connect()
        mover.send('MIGRATE', '127.0.0.1', target.port, KEY, 0, 60000)
        wait_held(target, 1)
        assert source.call('EXISTS', KEY) == 1
        source_replica.pause()
        target_replica.resume()
        wait_held(source, 1)
        asked.send('GET', KEY)
        wait_held(source, 2)  # A failover would bring the key back.
        source_replica.resume()
        assert mover.read() == b'OK' and asked.read().code == 'ASK'
        assert target_replica.call('CLUSTER', 'COUNTKEYSINSLOT', slot_of(KEY)) == 1
    finally:
        source_replica.resume()
        target_replica.resume()
        target.call('FLUSHALL')
        for node in source, target:
            node.call('CLUSTER', 'SETSLOT', slot_of(KEY), 'STABLE')
