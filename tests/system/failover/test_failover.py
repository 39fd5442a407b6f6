"""When a primary crashes or hangs, its replica takes over with every write that it has acknowledged."""
import threading
import time

import pytest

from harness import NODE_TIMEOUT_MS, Cluster, wait_for
from resp import Closed, ClusterClient, Connection, ReplyError, slot_of
from tls_mode import PLAIN

WRITER_COUNT = 3
FAILOVER_LIMIT_S = 60


class Writer(threading.Thread):
    """Writes to one primary and notes what WAIT 1 has confirmed. A write whose connection broke is unknown."""

    def __init__(self, index, port, keys):
        super().__init__(daemon=True)
        self.index, self.port, self.keys = index, port, keys
        self.acknowledged = {}
        self.unknown = {}
        self.stopping = threading.Event()

    def run(self):
        connection = Connection(self.port, timeout=3)
        i = 0
        try:
            while not self.stopping.wait(0.001):
                key, value = self.keys[i % len(self.keys)], b'%d:%d' % (self.index, i)
                self.unknown.setdefault(key, []).append(value)
                connection.send('SET', key, value)
                connection.send('WAIT', 1, 1000)
                reply, replicas = connection.read(), connection.read()
                if reply == b'OK' and replicas == 1:
                    self.acknowledged[key] = value
                    self.unknown[key] = []
                i += 1
        except (OSError, Closed):
            pass
        finally:
            connection.close()


def keys_on(cluster, primary, count):
    owner = {}
    for first, last, node, *_ in primary.call('CLUSTER', 'SLOTS'):
        owner.update(dict.fromkeys(range(first, last + 1), node[1]))
    found, i = [], 0
    while len(found) < count:
        key = 'k%d' % i
        if owner.get(slot_of(key)) == primary.port:
            found.append(key)
        i += 1
    return found


def write_until(cluster, primary, strike):
    """Runs writers against `primary`, strikes it in the middle, and returns (acknowledged, unknown)."""
    keys = keys_on(cluster, primary, 60)
    share = len(keys) // WRITER_COUNT
    writers = [Writer(i, primary.port, keys[i * share:(i + 1) * share]) for i in range(WRITER_COUNT)]
    for writer in writers:
        writer.start()
    wait_for(lambda: all(len(w.acknowledged) == share for w in writers), 'writes are acknowledged')
    wait_for(lambda: all(int(value.split(b':')[1]) > 100 for w in writers for value in list(w.acknowledged.values())),
             'each key has been overwritten')
    strike()
    for writer in writers:
        writer.stopping.set()
        writer.join(60)
        assert not writer.is_alive()
    acknowledged, unknown = {}, {}
    for writer in writers:
        acknowledged.update(writer.acknowledged)
        unknown.update(writer.unknown)
    return acknowledged, unknown


def check_values(node, acknowledged, unknown):
    with node.connect() as connection:
        for key, value in acknowledged.items():
            got = connection.call('GET', key)
            assert got == value or got in unknown[key], \
                '%s: %r was acknowledged, %s has %r' % (key, value, node.name, got)


@pytest.mark.parametrize('how', ['kill', 'pause'])
def test_a_replica_takes_over_with_every_acknowledged_write(lab, workers, how):
    cluster = lab.cluster(primaries=3, replicas=1, workers=workers)
    old = cluster.primaries()[0]
    new = cluster.replica_of(old)
    slots = [r for r in old.call('CLUSTER', 'SLOTS') if r[2][1] == old.port]
    epoch = int(new.cluster_info()['cluster_current_epoch'])
    acknowledged, unknown = write_until(cluster, old, old.kill if how == 'kill' else old.pause)

    struck = time.monotonic()
    wait_for(lambda: new.role() == 'master', 'the replica is promoted', FAILOVER_LIMIT_S)
    cluster.wait_ok(known=6)
    print('failover took %.1f s' % (time.monotonic() - struck))
    assert int(new.cluster_info()['cluster_current_epoch']) > epoch
    mine = [r[:2] for r in new.call('CLUSTER', 'SLOTS') if r[2][1] == new.port]
    assert mine == [r[:2] for r in slots]
    check_values(new, acknowledged, unknown)
    client = ClusterClient([new.port])
    for key in acknowledged:
        assert client.call('SET', key, 'after') == b'OK'

    if how == 'kill':
        old.start()
    else:
        old.resume()
    wait_for(lambda: old.role() == 'slave', 'the old primary comes back as a replica', 20)
    cluster.wait_ok()
    cluster.wait_links()
    assert cluster.replica_of(new) is old
    with new.connect() as connection:
        connection.call('SET', next(iter(acknowledged)), 'last')
        assert connection.call('WAIT', 1, 0) == 1
    with old.connect() as connection:
        connection.call('READONLY')
        assert connection.call('GET', next(iter(acknowledged))) == b'last'
        for key in list(acknowledged)[1:]:
            assert connection.call('GET', key) == b'after'
    with pytest.raises(ReplyError, match='^MOVED'):
        old.call('SET', next(iter(acknowledged)), 'x')
    client.close()


def test_a_manual_failover_loses_nothing(lab, workers):
    cluster = lab.cluster(primaries=3, replicas=1, workers=workers)
    old = cluster.primaries()[0]
    new = cluster.replica_of(old)
    keys = keys_on(cluster, old, 30)
    errors, stopping, written = [], threading.Event(), {}

    def write():
        client = ClusterClient(cluster.ports)
        i = 0
        try:
            while not stopping.is_set():
                key = keys[i % len(keys)]
                assert client.call('SET', key, str(i)) == b'OK'
                written[key] = str(i).encode()
                i += 1
        except BaseException as error:
            errors.append(error)
        finally:
            client.close()

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    wait_for(lambda: len(written) == len(keys), 'writes are under way')
    assert new.call('CLUSTER', 'FAILOVER') == b'OK'
    wait_for(lambda: new.role() == 'master' and old.role() == 'slave', 'the two have changed places', FAILOVER_LIMIT_S)
    before = dict(written)
    wait_for(lambda: errors or all(written[key] != before[key] for key in keys), 'the new primary has taken writes')
    stopping.set()
    writer.join(15)
    assert not writer.is_alive() and not errors, errors
    cluster.wait_ok()
    with new.connect() as connection:
        for key, value in written.items():
            assert connection.call('GET', key) == value


def wait_until_offsets_are_known(cluster, timeout=30):
    """All have heard how much the others have: in a cluster that has just begun somebody may not have."""
    def are_known():
        shards = [shard for node in cluster.nodes for shard in node.call('CLUSTER', 'SHARDS')]
        members = [dict(zip(member[::2], member[1::2])) for shard in shards for member in shard[3]]
        return all(member[b'replication-offset'] > 0 for member in members)
    for primary in cluster.primaries():  # Otherwise its offset is 0 until it pings its replica.
        primary.call('SET', keys_on(cluster, primary, 1)[0], 'v')
    wait_for(are_known, 'the nodes have heard each other', timeout, 0.1)


@pytest.mark.deep_variants('1')
@pytest.mark.parametrize('dead', [1, 2])
def test_a_process_that_has_ended_is_replaced_at_once(lab, dead):
    """Long before the node timeout, which is for those that are silent."""
    cluster = lab.cluster(5, 1, {'cluster-node-timeout': 3600000, 'cluster-ping-interval': 1000, 'cluster-fast-failover': 'yes'})
    primaries = cluster.primaries()[:dead]
    heirs = [cluster.replica_of(primary) for primary in primaries]
    for primary, heir in zip(primaries, heirs):
        primary.call('SET', keys_on(cluster, primary, 1)[0], 'v')
        primary.wait_replicated(heir)
    wait_until_offsets_are_known(cluster)
    for primary in primaries:
        primary.kill()
    wait_for(lambda: all(heir.role() == 'master' and heir.cluster_info()['cluster_state'] == 'ok' for heir in heirs),
             'the replicas serve', 60)
    assert [heir.cluster_info()['cluster_takeovers'] for heir in heirs] == ['1'] * dead
    for primary in primaries:
        primary.start()
    wait_for(lambda: all(primary.role() == 'slave' for primary in primaries), 'the old ones follow')


def test_an_operator_may_restart_a_primary_in_place(lab):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 30000, 'appendonly': 'yes'})
    primary = cluster.primaries()[0]
    wait_until_offsets_are_known(cluster)
    primary.kill()
    time.sleep(1)  # As a service manager waits. Its address refuses connections meanwhile.
    primary.start()
    cluster.wait_ok()
    assert primary in cluster.primaries()


def test_a_cluster_without_majority_refuses_and_recovers(lab):
    cluster = lab.cluster(primaries=3, replicas=0)
    survivor = cluster.nodes[0]
    key = keys_on(cluster, survivor, 1)[0]
    assert survivor.call('SET', key, '1') == b'OK'
    for node in cluster.nodes[1:]:
        node.pause()

    def refused():
        try:
            survivor.call('GET', key)
        except ReplyError as error:
            return error.code == 'CLUSTERDOWN'
    wait_for(refused, 'a node without majority refuses', FAILOVER_LIMIT_S)
    assert survivor.call('CONFIG', 'SET', 'cluster-allow-reads-when-down', 'yes') == b'OK'
    assert survivor.call('GET', key) == b'1'
    with pytest.raises(ReplyError, match='only accepts read commands'):
        survivor.call('SET', key, '2')
    for node in cluster.nodes[1:]:
        node.resume()
    cluster.wait_ok()
    wait_for(lambda: survivor.call('GET', key) == b'1', 'it serves again')


def test_a_restarted_cluster_finds_itself_again(lab, workers):
    cluster = lab.cluster(primaries=3, replicas=1, options={'appendonly': 'no', 'save': '3600 1000000'},
                          workers=workers)
    client = ClusterClient(cluster.ports)
    for i in range(300):
        client.call('SET', 'k%d' % i, 'v%d' % i)
    client.close()
    for node in cluster.nodes:
        assert node.stop() == 0, node.log_tail()
    for node in cluster.nodes:
        node.start()
    cluster.wait_ok()
    cluster.wait_links()
    client = ClusterClient(cluster.ports)
    for i in range(300):
        assert client.call('GET', 'k%d' % i) == b'v%d' % i
    client.close()


@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('kind', ['own', 'redis'])
def test_the_target_of_a_reshard_dies_for_good(lab, kind):
    """Its replica serves every slot that has arrived, also the last one."""
    options = {'cluster-enabled': 'yes', 'cluster-node-timeout': NODE_TIMEOUT_MS, **PLAIN}
    target = lab.redis(options) if kind == 'redis' else lab.cluster_node(options)
    source, third, heir = (lab.cluster_node(options) for _ in range(3))
    cluster = Cluster([source, third, target]).create(0)
    heir.call('CLUSTER', 'MEET', '127.0.0.1', target.port)
    wait_for(lambda: heir.call('CLUSTER', 'REPLICATE', target.id), 'the replica knows its primary')
    cluster.nodes.append(heir)
    cluster.wait_ok()
    cluster.wait_links()
    source_id, target_id = source.id, target.id
    last = 20
    for slot in range(last + 1):
        target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source_id)
        source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target_id)
        target.call('CLUSTER', 'SETSLOT', slot, 'NODE', target_id)
        if slot == last:
            if kind == 'redis':  # It answers before it tells its replica, and without the log nobody else does.
                wait_for(lambda: Cluster([heir, source, third, target]).owner_of(last) is target, 'the replica knows of it')
            target.kill()
        for node in source, third:
            node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target_id)
    wait_for(lambda: heir.role() == 'master', 'the replica takes over')
    cluster.wait_ok()
    assert cluster.owner_of(last) is heir
