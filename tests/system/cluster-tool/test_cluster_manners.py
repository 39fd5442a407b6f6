"""A node's behaviour towards others in unusual states: while it loads, with invalid numbers, when others have
forgotten it."""
import pathlib
import time

import pytest

from harness import Cluster, wait_for
from resp import Closed, Connection, ReplyError
from tls_mode import PLAIN


def ask(port, *words):
    """A reply, or an error, or None while nobody listens."""
    try:
        with Connection(port, timeout=30) as connection:
            connection.send(*words)
            return connection.read()
    except (OSError, Closed):
        return None


def alone(lab, options=None, **kwargs):
    """A node that serves all slots by itself."""
    node = lab.cluster_node(options, **kwargs)
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'the node serves')
    return node


def test_a_node_that_loads_tells_what_the_cluster_looks_like(lab, workers):
    node = alone(lab, {'enable-debug-command': 'yes', 'key-load-delay': 2000}, workers=workers)
    node.call('DEBUG', 'POPULATE', 30000, 'key', 50, timeout=60)
    node.call('SAVE', timeout=60)
    my_id = node.id
    node.kill()
    node.spawn(node.conf_path)
    answered = 0
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with_keys = ask(node.port, 'CLUSTER', 'COUNTKEYSINSLOT', 0)
        if isinstance(with_keys, int):
            break
        if isinstance(with_keys, ReplyError) and with_keys.code == 'LOADING':
            replies = {word: ask(node.port, 'CLUSTER', word) for word in ('SLOTS', 'SHARDS', 'NODES', 'INFO', 'MYID')}
            assert not [word for word, reply in replies.items() if isinstance(reply, ReplyError)], replies
            assert replies['MYID'].decode() == my_id
            assert my_id in replies['NODES'].decode()
            assert replies['SLOTS'][0][:2] == [0, 16383]
            answered += 1
            node.call('CONFIG', 'SET', 'key-load-delay', 0)
    assert answered, 'it was loaded before anybody could ask'


@pytest.mark.parametrize('words', [
    ('127.0.0.1', 2**63 - 1), ('127.0.0.1', 2**63 - 9000), ('127.0.0.1', -2**63), ('127.0.0.1', 65536 + 7000),
    ('127.0.0.1', 60000), ('127.0.0.1', 7000, 2**63 - 1), ('127.0.0.1', 7000, 65536 + 17000), ('127.0.0.1', 7000, 0)])
def test_a_port_that_is_none_is_refused(lab, words):
    node = lab.cluster_node()
    with pytest.raises(ReplyError, match='Invalid node address specified'):
        node.call('CLUSTER', 'MEET', *words)
    assert node.cluster_info()['cluster_known_nodes'] == '1'


def marks(nodes):
    """Who is suspected or taken for dead by one of these."""
    return [line for node in nodes for line in node.call('CLUSTER', 'NODES').decode().splitlines()
            if 'fail' in line.split()[2]]


def received(node):
    return int(node.cluster_info().get('cluster_stats_messages_publish_received', 0))


@pytest.mark.parametrize('size,count', [(2 << 20, 60), (100, 30000)])
def test_messages_leave_room_for_heartbeats(lab, workers, size, count):
    cluster = lab.cluster(3, 0, workers=workers)
    publisher, *others = cluster.nodes
    before = [received(node) for node in others]
    memory = publisher.used_memory()
    at_once = max(20, count // 300)
    with publisher.connect(timeout=60) as connection:
        for _ in range(count // at_once):
            for _ in range(at_once):
                connection.send('PUBLISH', 'channel', 'x' * size)
            for _ in range(at_once):
                connection.read()
            assert marks(cluster.nodes) == []
            assert publisher.used_memory() - memory < 80 << 20
    wait_for(lambda: [received(node) - first for node, first in zip(others, before)] == [count] * 2, 'all arrive')
    assert marks(cluster.nodes) == []
    assert publisher.cluster_info()['total_cluster_links_messages_dropped'] == '0'


def test_a_transaction_may_publish_much_at_once(lab, workers):
    """It can't wait until the other nodes have taken what it has said so far."""
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 15000}, workers=workers)
    publisher, *others = cluster.nodes
    before = [received(node) for node in others]
    with publisher.connect(timeout=60) as connection:
        connection.call('MULTI')
        for _ in range(120):
            connection.call('PUBLISH', 'channel', 'x' * (1 << 20))
        assert connection.call('EXEC') == [0] * 120
    wait_for(lambda: [received(node) - first for node, first in zip(others, before)] == [120] * 2, 'all arrive')
    assert publisher.cluster_info()['total_cluster_links_messages_dropped'] == '0'


def test_a_peer_that_pauses_misses_nothing_of_a_transaction(lab):
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 240000})
    publisher, _, slow = cluster.nodes
    before = received(slow)
    slow.pause()
    with publisher.connect(timeout=60) as connection:
        for _ in range(30):  # The last of these wait until the node has given up waiting for the peer.
            connection.call('PUBLISH', 'channel', 'x' * (1 << 20))
        connection.call('MULTI')
        for _ in range(50):
            connection.call('PUBLISH', 'channel', 'x' * (1 << 20))
        assert connection.call('EXEC') == [0] * 50
    slow.resume()
    assert publisher.cluster_info()['total_cluster_links_messages_dropped'] == '0'
    wait_for(lambda: received(slow) - before == 80, 'all arrive', timeout=60)


def queued(node):
    """Bytes that wait for each other node."""
    links = [dict(zip(link[::2], link[1::2])) for link in node.call('CLUSTER', 'LINKS')]
    return {link[b'node'].decode(): link[b'send-buffer-used'] for link in links if link[b'direction'] == b'to'}


def test_a_peer_that_takes_nothing_holds_nobody_up_for_long(lab):
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 3600000})
    publisher, reader, stuck = cluster.nodes
    stuck_id, before = stuck.id, received(reader)
    stuck.pause()
    with publisher.connect(timeout=60) as connection:
        for _ in range(100):
            connection.call('PUBLISH', 'channel', 'x' * (1 << 20))
    wait_for(lambda: received(reader) - before == 100, 'the others hear everything')
    assert 32 << 20 < queued(publisher)[stuck_id] < 70 << 20
    info = publisher.cluster_info()
    assert int(info['total_cluster_links_messages_dropped']) > 0 and info['cluster_state'] == 'ok'
    stuck.resume()
    wait_for(lambda: queued(publisher)[stuck_id] == 0, 'it takes the rest')
    assert publisher.call('PUBLISH', 'channel', 'x') == 0


def test_a_link_over_its_limit_is_closed_and_made_anew(lab):
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 15000, 'cluster-link-sendbuf-limit': '1mb'})
    publisher, _, stuck = cluster.nodes
    stuck.pause()
    with publisher.connect(timeout=60) as connection:
        for _ in range(12):
            connection.call('PUBLISH', 'channel', 'x' * (1 << 20))
    wait_for(lambda: int(publisher.cluster_info()['total_cluster_links_buffer_limit_exceeded']) > 0, 'it is closed')
    stuck.resume()
    before = received(stuck)
    wait_for(lambda: publisher.call('PUBLISH', 'channel', 'x') == 0 and received(stuck) > before, 'it hears again')


def test_what_a_reset_has_thrown_away_does_not_come_back(lab):
    """The log of the replica had all of its primary's keys, and a restart brought them."""
    options = {'appendonly': 'yes', 'appendfsync': 'always'}
    primary, replica = alone(lab, options), lab.cluster_node(options)
    replica.call('CLUSTER', 'MEET', '127.0.0.1', primary.port)
    wait_for(lambda: replica.cluster_info()['cluster_slots_ok'] == '16384', 'they have met')
    primary.call('SET', 'a', '1')
    replica.call('CLUSTER', 'REPLICATE', primary.id)
    wait_for(lambda: replica.call('DBSIZE') == 1, 'the replica has the key')

    def log_is_whole():
        info = replica.info('persistence')
        return info['aof_rewrite_in_progress'] == '0' and info['aof_rewrite_scheduled'] == '0'

    wait_for(log_is_whole, 'the log has it, too')
    assert replica.call('CLUSTER', 'RESET') == b'OK'
    wait_for(log_is_whole, 'the log has begun anew')
    replica.restart()
    assert replica.call('DBSIZE') == 0


def test_clients_are_told_a_port_of_their_own(lab):
    """Behind a load balancer: cluster-announce-client-port, which the other nodes hear of and keep."""
    nodes = [lab.cluster_node({'cluster-announce-client-port': 7777, 'cluster-announce-client-tls-port': 7443,
                               'cluster-announce-client-ipv4': '10.1.2.3', **PLAIN}), lab.cluster_node(PLAIN)]
    cluster = Cluster(nodes)
    nodes[0].call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    nodes[0].call('CLUSTER', 'MEET', '127.0.0.1', nodes[1].port)
    cluster.wait_ok(known=2)

    def told(node):
        first = node.call('CLUSTER', 'SLOTS')[0][2]
        line = next(line for line in node.call('CLUSTER', 'NODES').decode().splitlines() if nodes[0].id in line)
        return first[0].decode(), first[1], line.split()[1].split('@')[0]

    for node in nodes:
        wait_for(lambda each=node: told(each) == ('10.1.2.3', 7777, '10.1.2.3:7777'), 'both tell it')
        shard = next(shard for shard in node.call('CLUSTER', 'SHARDS') if shard[1])
        assert shard[3][0][2:6] == [b'port', 7777, b'tls-port', 7443]
    with pytest.raises(ReplyError, match=r'^MOVED \d+ 10\.1\.2\.3:7777$'):
        nodes[1].call('GET', 'key')
    wait_for(lambda: 'client-tcp-port=7777' in pathlib.Path(nodes[1].folder, 'nodes.conf').read_text(), 'the port is saved')
    nodes[1].restart()
    assert told(nodes[1])[1] == 7777
    nodes[0].call('CONFIG', 'SET', 'cluster-announce-client-port', 0)
    wait_for(lambda: told(nodes[1])[1] == nodes[0].port, 'the other node hears that it is over')
