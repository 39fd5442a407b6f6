"""A node that the tool has removed sends its clients to the cluster."""
import pytest

from harness import DUNLIN_CLI, Cluster, run
from resp import ReplyError


@pytest.mark.parametrize('role, next_use', [(('--cluster-slave',), ('RESET',)), ((), ('ADDSLOTS', 0))])
def test_a_removed_node_redirects_and_forwards_until_it_has_another_use(lab, role, next_use):
    options, port = {'cluster-node-timeout': 60000, 'repl-diskless-sync-delay': 0}, lab.ports.take()
    cluster = lab.cluster(3, 0, options)
    node, owner = lab.cluster_node({**options, 'cluster-forwarding-port': port}), cluster.owner_of(15495)
    run(DUNLIN_CLI, '--cluster', 'add-node', node.address, owner.address, *role)
    Cluster([*cluster.nodes, node]).wait_ok()
    run(DUNLIN_CLI, '--cluster', 'del-node', owner.address, node.id)
    node.call('CLUSTER', 'RESET', 'REDIRECT')  # As a run does that was interrupted.

    assert len(node.call('CLUSTER', 'NODES').splitlines()) == 1 and len(node.call('CLUSTER', 'SLOTS')) == 3
    with pytest.raises(ReplyError, match='MOVED 15495 ' + owner.address):
        node.call('GET', 'a')
    assert run(DUNLIN_CLI, '-p', port, 'SET', 'a', 1).stdout == 'OK\n' and owner.call('GET', 'a') == b'1'

    node.call('CLUSTER', *next_use)
    with pytest.raises(ReplyError, match='not served'):
        node.call('GET', 'a')
