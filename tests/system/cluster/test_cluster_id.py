"""Two clusters never merge: their nodes turn each other away, and other servers' nodes ignore the id."""
import socket

import pytest

from harness import NODE_TIMEOUT_MS, Cluster, wait_for
from resp import ReplyError

OPTIONS = {'cluster-enabled': 'yes', 'cluster-node-timeout': NODE_TIMEOUT_MS}


def id_of(node):
    return int(node.cluster_info()['cluster_id'])


def make_small_cluster(lab):
    """A primary with all slots, and a replica."""
    nodes = [lab.cluster_node() for _ in range(2)]
    nodes[0].call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    assert nodes[1].call('CLUSTER', 'MEET', '127.0.0.1', nodes[0].port) == b'OK'
    wait_for(lambda: nodes[1].call('CLUSTER', 'REPLICATE', nodes[0].id) == b'OK', 'it replicates')
    cluster = Cluster(nodes)
    cluster.wait_ok()
    wait_for(lambda: id_of(nodes[0]) and id_of(nodes[0]) == id_of(nodes[1]), 'they agree on an id')
    return cluster


def test_nodes_of_two_clusters_do_not_meet(lab):
    ours, theirs = make_small_cluster(lab), make_small_cluster(lab)
    assert id_of(ours.nodes[0]) != id_of(theirs.nodes[0])
    for asking in ours.nodes:
        for asked in theirs.nodes:
            with pytest.raises(ReplyError, match='ERR The node at 127.0.0.1:%d belongs to another cluster' % asked.port):
                asking.call('CLUSTER', 'MEET', '127.0.0.1', asked.port)
            assert 'turned away: it belongs to another cluster' in asking.log_text()
            assert 'turned away: it belongs to another cluster' in asked.log_text()

    # After a reset it is nobody's, and its old mates forget it.
    guest = theirs.nodes[1]
    assert guest.call('CLUSTER', 'RESET') == b'OK'
    assert guest.call('CLUSTER', 'MEET', '127.0.0.1', ours.nodes[0].port) == b'OK'
    ours.nodes.append(guest)
    theirs.nodes.remove(guest)
    ours.wait_ok()
    theirs.wait_ok()
    before = id_of(guest)
    assert before == id_of(ours.nodes[0])
    guest.restart()
    assert id_of(guest) == before


def test_a_meeting_with_nobody_is_answered_soon(lab):
    node = lab.cluster_node({'cluster-node-timeout': 3600000})  # So long a handshake may take.
    assert node.call('CLUSTER', 'MEET', '127.0.0.1', lab.ports.take()) == b'OK'
    with socket.create_server(('127.0.0.1', 0)) as silent:
        assert node.call('CLUSTER', 'MEET', '127.0.0.1', lab.ports.take(), silent.getsockname()[1]) == b'OK'


def test_a_node_takes_the_address_of_another_cluster(lab):
    """A new pod gets the address of one that is gone (redis/redis#6174)."""
    ours, theirs = make_small_cluster(lab), make_small_cluster(lab)
    lost, guest = ours.nodes.pop(), theirs.nodes[1]
    lost.kill()
    guest.kill()
    guest.port = guest.options['port'] = lost.port
    guest.write_conf()
    guest.start()
    theirs.wait_ok()
    wait_for(lambda: b'noaddr' in ours.nodes[0].call('CLUSTER', 'NODES'), 'our primary sees that somebody else is there')
    for cluster in (ours, theirs):
        assert cluster.nodes[0].cluster_info()['cluster_known_nodes'] == '2'


def test_other_servers_ignore_the_id(lab):
    """They are members beside nodes with ids and load their nodes.conf, but a cluster of theirs is not joined."""
    nodes = [lab.cluster_node(), lab.cluster_node(), lab.redis(OPTIONS)]
    cluster = Cluster(nodes).create(0)
    wait_for(lambda: id_of(nodes[0]) and id_of(nodes[0]) == id_of(nodes[1]), 'those who know ids agree')

    stranger = lab.redis(OPTIONS)
    stranger.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    assert stranger.call('CLUSTER', 'MEET', '127.0.0.1', nodes[0].port) == b'OK'
    wait_for(lambda: 'turned away: it and this cluster own the same slots' in nodes[0].log_text(), 'its MEET is refused')
    with pytest.raises(ReplyError, match='own the same slots'):
        nodes[1].call('CLUSTER', 'MEET', '127.0.0.1', stranger.port)
    wait_for(lambda: stranger.cluster_info()['cluster_known_nodes'] == '1', 'it gives up')
    cluster.wait_ok()

    name = nodes[0].id
    nodes[0].call('CLUSTER', 'SAVECONFIG')
    nodes[0].kill()
    heir = lab.redis({**OPTIONS, 'cluster-config-file': '%s/nodes.conf' % nodes[0].folder}, port=nodes[0].port)
    assert heir.id == name
