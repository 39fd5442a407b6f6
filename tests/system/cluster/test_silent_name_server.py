"""A name server that does not answer delays only those who need the name."""
import glob
import time

import pytest

from harness import Cluster, wait_for
from resp import ReplyError, encode
from test_sentinel import AT_ONCE, NAME, add_sentinel
from world.machine import Machine


class NameServer:
    """Names that end in .silent are 127.0.0.1. While it is silent, their lookups hang, and then fail."""

    def __init__(self, folder):
        self.machine = Machine(folder)
        self.machine.set_names({'*.silent': ['127.0.0.1']})
        self.environment = self.machine.environment

    def start(self, node):
        node.spawn(node.conf_path, env=self.environment)
        node.wait_ready()
        return node

    def fall_silent(self):
        self.machine.silence_resolver()


@pytest.fixture
def names(lab):
    return NameServer(lab.folder)


def keep_asking(node, seconds, *words):
    """A lookup hangs for as long as the name server is silent, so a node that waited for one would never answer."""
    with node.connect() as connection:
        for _ in range(round(seconds / 0.05)):
            connection.call(*words)
            time.sleep(0.05)


@pytest.mark.deep  # No node may pause for a node timeout.
def test_a_node_whose_name_is_not_found_brings_nobody_down(lab, names):
    """One of four pods is gone with its name; then another one restarts."""
    nodes = []
    for i in range(4):
        node = lab.cluster_node({'cluster-announce-ip': 'pod-%d.silent' % i, 'enable-debug-command': 'yes'}, start=False)
        nodes.append(names.start(node))
    for i, node in enumerate(nodes):
        node.call('CLUSTER', 'SET-CONFIG-EPOCH', i + 1)
        node.call('CLUSTER', 'MEET', '127.0.0.1', nodes[0].port)
    for node, first, last in zip(nodes, (0, 5000, 10000), (4999, 9999, 16383)):
        node.call('CLUSTER', 'ADDSLOTSRANGE', first, last)
    cluster = Cluster(nodes)
    cluster.wait_ok()
    names.fall_silent()
    nodes.pop().kill()
    for _ in range(20):
        keep_asking(nodes[0], 0.2, 'PING')
        assert [node.cluster_info()['cluster_state'] for node in nodes] == ['ok'] * 3
    nodes[1].kill()
    names.start(nodes[1])
    wait_for(lambda: sum(line.split()[7] == 'connected' for line in
                         nodes[0].call('CLUSTER', 'NODES').decode().splitlines()) == 3, 'it is dialled where it was')
    wait_for(lambda: all(node.cluster_info()['cluster_state'] == 'ok' for node in nodes), 'all serve')
    time.sleep(3)
    assert [node.cluster_info()['cluster_state'] for node in nodes] == ['ok'] * 3


def test_migrate_to_a_name_that_is_not_found_fails_alone(lab, names):
    node = names.start(lab.node({'worker-threads': 1}, start=False))
    node.call('SET', 'key', 'value')
    names.fall_silent()
    with node.connect() as connection:
        connection.send('MIGRATE', 'other.silent', node.port, 'key', 0, 1000)
        keep_asking(node, 0.8, 'GET', 'key')
        with pytest.raises(ReplyError, match='IOERR'):
            raise connection.read()
    assert node.call('GET', 'key') == b'value'


def test_a_primary_is_found_by_its_name_when_the_name_server_is_back(lab, names):
    primary = lab.node()
    primary.call('SET', 'key', 'value')
    replica = names.start(lab.node({'worker-threads': 1}, start=False))
    names.fall_silent()
    replica.call('REPLICAOF', 'primary.silent', primary.port)
    keep_asking(replica, 1.5, 'PING')
    names.machine.silence_resolver(False)
    wait_for(lambda: replica.call('GET', 'key') == b'value', 'it follows')


def test_a_sentinel_needs_no_name_server_for_a_failover(lab, names):
    primary = lab.node(AT_ONCE)
    replica = lab.node({'replicaof': '127.0.0.1 %d' % primary.port, 'replica-announce-ip': 'replica.silent'})
    lines = ['monitor %s primary.silent %d 1' % (NAME, primary.port), 'down-after-milliseconds %s 1000' % NAME,
             'resolve-hostnames yes', 'announce-hostnames yes']
    sentinel = add_sentinel(lab, lines)
    sentinel.spawn(sentinel.conf_path, '--sentinel', env=names.environment)
    sentinel.wait_ready()
    wait_for(lambda: sentinel.ask('CANDIDATES', NAME) == [[b'replica.silent:%d' % replica.port, b'ok']], 'it could take over')
    names.fall_silent()
    replica.call('CLIENT', 'KILL', 'TYPE', 'normal')
    keep_asking(sentinel, 1.0, 'SENTINEL', 'MASTERS')
    primary.kill()
    wait_for(lambda: replica.role() == 'master', 'it is dialled where it was', 30)
    wait_for(lambda: sentinel.ask('GET-MASTER-ADDR-BY-NAME', NAME) == [b'replica.silent', b'%d' % replica.port],
             'the sentinel has seen the promotion')


def own_threads(node):
    """How many threads the server has, without those that the allocator begins when it needs them."""
    count = 0
    for path in glob.glob('/proc/%d/task/*/comm' % node.process.pid):
        with open(path) as name:
            count += not name.read().startswith('jemalloc')
    return count


def test_so_many_names_are_asked_for_at_a_time(lab, names):
    """1024 of a thread, with 16 threads that wait for the answers. Further ones are refused at once."""
    node = names.start(lab.node({'worker-threads': 1}, start=False))
    names.fall_silent()
    before = own_threads(node)
    clients = [node.connect() for _ in range(1030)]
    for i, client in enumerate(clients):
        # In one packet, so that the OK shows that the MIGRATE has been read.
        client.send_raw(encode('SET', i, i) + encode('MIGRATE', 'other-%d.silent' % i, node.port, i, 0, 3600000))
        assert client.read() == b'OK'
    for client in clients[-6:]:
        assert str(client.read()).startswith('IOERR')
    assert own_threads(node) <= before + 16
    assert node.call('PING') == b'PONG'
    for client in clients:
        client.close()
