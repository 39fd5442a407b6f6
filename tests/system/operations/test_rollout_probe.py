"""/readyz?mode=rollout: a healthy node passes while others are missing, and a node that is cut off does not."""
import time

import pytest

from harness import NODE_TIMEOUT_MS, wait_for
from test_http import ask

PROBE = '/readyz?mode=rollout'
MODES = [pytest.param('yes', id='log'), pytest.param('no', id='gossip')]


def open_probes(lab, cluster):
    for node in cluster.nodes:
        node.probe_port = node.options['metrics-port'] = lab.ports.take()
        node.call('CONFIG', 'SET', 'metrics-port', node.probe_port)
    for node in cluster.nodes:
        wait_for_status(node, '/readyz', 200)


def wait_for_status(node, path, status, reason=''):
    def is_so():
        got, text, _ = ask(node.probe_port, path)
        return got == status and reason in text
    wait_for(is_so, f'{path} of {node.name} answers {status} {reason}', 40)


def expect_spared(nodes, reason):
    """Each node fails /readyz for this reason, and passes the rollout's probe until all its peers' failures are known."""
    for node in nodes:
        wait_for_status(node, '/readyz', 503, reason)
        wait_for_status(node, PROBE, 200)
    end = time.monotonic() + 1.5 * NODE_TIMEOUT_MS / 1000
    while time.monotonic() < end:
        assert [ask(node.probe_port, PROBE)[:2] for node in nodes] == [(200, 'ok\n')] * len(nodes)
        time.sleep(0.1)


def test_a_primary_passes_while_its_replica_is_missing(lab):
    cluster = lab.cluster(3, 1, {'cluster-metadata-log': 'yes', 'min-replicas-to-ack': 1})
    open_probes(lab, cluster)
    primary = cluster.owner_of(0)
    cluster.replica_of(primary).stop()
    expect_spared([primary], 'NOREPLICAS')


@pytest.mark.parametrize('mode', MODES)
def test_nodes_pass_while_most_others_have_exited(lab, mode):
    cluster = lab.cluster(3, 0, {'cluster-metadata-log': mode})
    open_probes(lab, cluster)
    survivor, stopped, killed = cluster.nodes
    stopped.stop()
    expect_spared([survivor, killed], 'cluster is down')
    killed.kill()
    expect_spared([survivor], 'cluster is down')

    stopped.write_conf()
    stopped.start()
    assert ask(stopped.probe_port, PROBE)[0] == 503, 'a restarted node holds up the rollout until it is ready'


@pytest.mark.parametrize('mode', MODES)
def test_only_the_side_that_is_cut_off_fails(lab, mode):
    cluster = lab.cluster(3, 0, {'cluster-metadata-log': mode})
    open_probes(lab, cluster)
    if mode == 'yes':
        cluster.wait_applied()
    watched, *others = cluster.nodes
    others[0].pause()
    expect_spared([watched], 'cluster is down')
    others[1].pause()
    wait_for_status(watched, PROBE, 503, 'cluster is down')
    for node in others:
        node.resume()
    wait_for_status(watched, '/readyz', 200)


def test_a_replica_passes_only_while_it_may_be_the_last_copy(lab):
    cluster = lab.cluster(3, 1, {'cluster-replica-no-failover': 'yes'})
    open_probes(lab, cluster)
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(primary)
    replica.call('CONFIG', 'SET', 'masterauth', 'wrong', 'masteruser', 'nobody')
    replica.call('CLIENT', 'KILL', 'TYPE', 'master')
    primary.call('SET', '{06S}', 'only on the primary')
    wait_for_status(replica, PROBE, 503, 'not in sync')
    primary.kill()
    expect_spared([replica], 'not in sync')


def test_an_unknown_mode_is_refused(lab):
    port = lab.ports.take()
    lab.node({'metrics-port': port})
    assert ask(port, PROBE)[0] == ask(port, '/readyz?verbose')[0] == 200
    assert ask(port, '/readyz?mode=other')[:2] == (400, 'The only mode is rollout.\n')
