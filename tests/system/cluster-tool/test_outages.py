"""`--cluster check` and `fix` on a cluster that is down, or that the loss of a machine or a zone would stop."""
import pytest

from harness import DUNLIN_CLI, NODE_TIMEOUT_MS, REDIS_SERVER, run, wait_for
from test_cluster_check import ask, of_type

CALM = {'cluster-node-timeout': 60000, 'cluster-ping-interval': 300}
IMPATIENT = ('--cluster-wait', 1)
COVER = ('--cluster-fix-with-unreachable-masters', '--cluster-fix-coverage', '--cluster-yes')


def errors_of(objects):
    return {each['code'] for each in of_type(objects, 'problem') if each['severity'] == 'error'}


def set_node_timeout(cluster, milliseconds):
    for node in cluster.running():
        node.call('CONFIG', 'SET', 'cluster-node-timeout', milliseconds)


def test_primaries_that_agree_but_do_not_serve_fail_check_and_fix(lab):
    cluster = lab.cluster(3, 0, {'cluster-node-timeout': 60000, 'enable-debug-command': 'yes'}, binary=REDIS_SERVER)
    entry = cluster.nodes[0]
    for node in cluster.nodes:
        node.call('DEBUG', 'DROP-CLUSTER-PACKET-FILTER', 0)  # Pings.
    set_node_timeout(cluster, NODE_TIMEOUT_MS)
    wait_for(lambda: entry.cluster_info()['cluster_state'] == 'fail', 'the cluster is down')
    assert errors_of(ask('fix', entry, *IMPATIENT, status=1)) == {'not-serving'}
    done = run(DUNLIN_CLI, '--cluster', 'check', entry.address, *IMPATIENT, check=False)
    assert done.returncode == 1 and '[ERR] The cluster is down (CLUSTERDOWN) on ' + entry.address in done.stdout


def test_a_log_without_a_leader_fails_the_check(lab):
    cluster = lab.cluster(3, 0, {**CALM, 'cluster-metadata-log': 'yes'})
    entry = cluster.nodes[0]
    wait_for(lambda: entry.cluster_info()['cluster_log_voters'] == '3', 'all nodes vote')
    for node in cluster.nodes[1:]:
        node.kill()
    set_node_timeout(cluster, NODE_TIMEOUT_MS)
    wait_for(lambda: entry.cluster_info()['cluster_log_has_leader'] == '0', 'there is no leader')
    assert errors_of(ask('check', entry, status=1)) == {'uncovered', 'no-leader'}
    ask('fix', entry, *COVER)
    assert entry.call('SET', 'key', 'value') == b'OK'


def test_check_waits_for_a_primary_that_has_just_started(lab):
    node = lab.cluster_node(binary=REDIS_SERVER)  # It is down for its first two seconds.
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    ask('check', node)
    assert node.cluster_info()['cluster_state'] == 'ok'


@pytest.mark.deep_variants('forgotten')
@pytest.mark.parametrize('primary', ['known', 'forgotten'])
@pytest.mark.parametrize('log', ['no', 'yes'])
def test_fix_replaces_a_dead_shard(lab, log, primary):
    cluster = lab.cluster(3, 1, {**CALM, 'cluster-metadata-log': log})
    dead, entry = cluster.owner_of(0), cluster.owner_of(16383)
    dead_id = dead.id
    wait_for(lambda: log == 'no' or int(entry.cluster_info()['cluster_log_voters']) == 6, 'the log can lose two voters')
    cluster.replica_of(dead).kill()
    dead.kill()
    set_node_timeout(cluster, NODE_TIMEOUT_MS)
    wait_for(lambda: all(node.cluster_info()['cluster_nodes_fail'] == '2' for node in cluster.running()), 'both have failed', 60)
    set_node_timeout(cluster, CALM['cluster-node-timeout'])
    if primary == 'forgotten':
        run(DUNLIN_CLI, '--cluster', 'call', entry.address, 'CLUSTER', 'FORGET', dead_id, check=False)
    ask('fix', entry, *COVER)
    assert run(DUNLIN_CLI, '-c', '-p', entry.port, 'SET', '3560', 'of slot 0').stdout == 'OK\n'


def test_check_warns_of_each_place_that_the_cluster_depends_on(lab):
    cluster = lab.cluster(3, 1, {**CALM, 'cluster-metadata-log': 'no'})
    primaries = cluster.primaries()
    nodes = primaries + [cluster.replica_of(primary) for primary in primaries]

    def warnings(machines, *words):
        for node, machine in zip(nodes, machines):
            node.call('CONFIG', 'SET', 'cluster-announce-machine', machine)
        return {(each.get('machine'), each.get('zone')): len(each['nodes'])
                for each in of_type(ask('check', nodes[0], *words), 'problem') if each['code'] == 'single-point-of-failure'}
    assert warnings('abcbca') == {}
    assert warnings('abcbca', '--cluster-zone', '127.0.0.1=east') == {(None, 'east'): 6}
    assert warnings('aacbbc') == {('a', None): 2, ('c', None): 2}
    text = run(DUNLIN_CLI, '--cluster', 'check', nodes[0].address).stdout
    assert 'WARNING: The loss of machine a would stop the cluster: no majority of the primaries would be left.\n' in text
    assert 'WARNING: The loss of machine c would stop the cluster: a shard would have no node left.\n' in text
    assert text.endswith('[OK] All 16384 slots covered.\n')
    for node in nodes:
        node.call('ACL', 'SETUSER', 'default', '-config|get')
    assert warnings('aacbbc') == {('a', None): 2, ('c', None): 2}
