"""cluster-metadata-log auto: what starts the log, and what does not."""
import pytest

from harness import Cluster, wait_for

AUTO = {'cluster-metadata-log': 'auto', 'cluster-node-timeout': 60000, 'cluster-ping-interval': 200}


def assert_no_log_is_wanted(nodes):
    assert {node.cluster_info()['cluster_log_off_reason'] for node in nodes} == {'switched-off'}


def meet(nodes):
    for node in nodes[1:]:
        node.call('CLUSTER', 'MEET', '127.0.0.1', nodes[0].port)
    cluster = Cluster(nodes)
    cluster.wait_applied(cluster_known_nodes=len(nodes))
    return cluster


def test_auto_is_the_default(lab):
    assert lab.node().call('CONFIG', 'GET', 'cluster-metadata-log')[1] == b'auto'


@pytest.mark.parametrize('command', ['CONFIG SET confirm-writes yes', 'CONFIG SET min-replicas-to-ack 1', 'CLIENT DURABILITY 1',
                                     'CLIENT DURABILITY IN-SYNC', 'CONFIG SET cluster-shared-state yes'])
def test_a_command_that_needs_the_log_is_answered_when_it_is_on(lab, command):
    cluster = lab.cluster(3, 0, {**AUTO, 'cluster-secret': 'the-secret-of-this-test-cluster-0123'})
    node = cluster.nodes[1]
    node.call('CLIENT', 'DURABILITY', 0)
    assert_no_log_is_wanted(cluster.nodes)
    assert node.call(*command.split()) == b'OK'
    assert node.cluster_info()['cluster_log_state'] == 'on'
    cluster.wait_applied(cluster_log_state='on')


def test_all_clients_that_wait_for_the_log_are_answered(lab):
    node, slow, _ = lab.cluster(3, 0, AUTO).nodes
    slow.pause()
    with node.connect() as first, node.connect() as second:
        for client in (first, second):
            client.send('CLIENT', 'DURABILITY', 'IN-SYNC')
        wait_for(lambda: node.call('CLIENT', 'LIST').count(b'cmd=client|durability') == 2, 'both commands have run')
        assert first.is_silent()
        slow.resume()
        assert (first.read(), second.read()) == (b'OK', b'OK')


def test_no_on_one_node_outranks_a_need(lab):
    node, other, _ = lab.cluster(3, 0, AUTO).nodes
    other.call('CONFIG', 'SET', 'cluster-metadata-log', 'no')
    assert node.call('CONFIG', 'SET', 'confirm-writes', 'yes') == b'OK'
    assert node.cluster_info()['cluster_log_off_reason'] == 'a-member-does-not-speak-it'


def test_yes_on_one_node_starts_a_log_that_the_cluster_keeps(lab):
    cluster = lab.cluster(3, 0, AUTO)
    cluster.nodes[0].call('CONFIG', 'SET', 'cluster-metadata-log', 'yes')
    cluster.wait_applied(cluster_log_state='on')

    def restart_with_auto():
        for node in cluster.nodes:
            node.stop()
        for node in cluster.nodes:
            node.start()
    generation = cluster.nodes[0].cluster_info()['cluster_log_generation']
    restart_with_auto()
    cluster.wait_applied(cluster_log_state='on', cluster_log_generation=generation)
    cluster.nodes[0].call('CONFIG', 'SET', 'cluster-metadata-log', 'no')
    cluster.wait_applied(cluster_log_state='off')
    restart_with_auto()
    cluster.wait_applied(cluster_log_state='on')


def test_one_shard_of_three_nodes_gets_a_log(lab):
    primary, *replicas = nodes = [lab.cluster_node(AUTO) for _ in range(3)]
    primary.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    cluster = meet(nodes)
    assert_no_log_is_wanted(nodes)  # These could still become three shards.
    for node in replicas:
        node.call('CLUSTER', 'REPLICATE', primary.id)
    cluster.wait_applied(cluster_log_state='on')


def test_a_cluster_that_is_created_shard_by_shard_gets_no_log(lab):
    nodes = []
    for slots in ((0, 5000), (5001, 10000), (10001, 16383)):
        primary, replica = lab.cluster_node(AUTO), lab.cluster_node(AUTO)
        nodes += [primary, replica]
        cluster = meet(nodes)
        primary.call('CLUSTER', 'ADDSLOTSRANGE', *slots)
        replica.call('CLUSTER', 'REPLICATE', primary.id)
        cluster.wait_applied()
        assert_no_log_is_wanted(nodes)
