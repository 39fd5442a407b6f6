"""Clusters whose nodes have a forwarding port, for the tests of forwarding."""
import tls_mode
from harness import Cluster, wait_for
from resp import Connection, ReplyError, encode, slot_of


def forwarding_node(lab, options=None, **kwargs):
    """A node of a cluster with the attribute `forwarding_port`."""
    port = lab.ports.take()
    if (options or {}).get('tls-port') != 0:
        tls_mode.mark(port)
    node = lab.cluster_node({'cluster-forwarding-port': port, **(options or {})}, **kwargs)
    node.forwarding_port = port
    return node


def forwarding_cluster(lab, primaries, replicas, options=None, **kwargs):
    return Cluster([forwarding_node(lab, options, **kwargs) for _ in range(primaries * (1 + replicas))]).create(replicas)


def join(nodes, ranges):
    """A cluster of primaries in which the first nodes have these ranges of slots, and the others have none."""
    for node, (first, last) in zip(nodes, ranges):
        node.call('CLUSTER', 'ADDSLOTSRANGE', first, last)
    for node in nodes[1:]:
        node.call('CLUSTER', 'MEET', '127.0.0.1', nodes[0].port)
    cluster = Cluster(nodes)
    cluster.wait_ok()
    return cluster


def plain(node, **kwargs):
    """A connection to its forwarding port."""
    return Connection(node.forwarding_port, **kwargs)


def pipeline(connection, commands):
    """The replies, with errors as ReplyError."""
    connection.send_raw(b''.join(encode(*command) for command in commands))
    return [connection.read() for _ in commands]


def error_of(connection, *words):
    connection.send(*words)
    reply = connection.read()
    assert isinstance(reply, ReplyError), reply
    return str(reply)


def keys_in(slots, count, prefix='k'):
    """Keys of different slots of this range."""
    found = {}
    for number in range(100000):
        key = '%s%d' % (prefix, number)
        if slots[0] <= slot_of(key) <= slots[1]:
            found.setdefault(slot_of(key), key)
        if len(found) == count:
            return list(found.values())
    raise AssertionError('too few keys')


def wait_blocked(node, count):
    wait_for(lambda: int(node.info('clients')['blocked_clients']) == count, '%d clients are blocked' % count, every=0.01)


def move_slots(cluster, source, target, first, last):
    assert source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', first, last, 'NODE', target.id) == b'OK'
    wait_for(lambda: cluster.owner_of(first) is target, 'the slots have moved')
    cluster.wait_ok()
