"""A shard that joins a cluster with the metadata log gets its replica into the in-sync set."""
from harness import Cluster, wait_for
from test_shared_state import CALM, form

OPTIONS = {**CALM, 'cluster-metadata-log': 'yes', 'confirm-writes': 'yes'}


def test_the_epoch_of_a_new_node_is_no_term_of_its_shard(lab):
    """New nodes raise their epochs when they collide, also above the term that the log then gives them."""
    nodes = form(lab, 2, OPTIONS, primaries=2)
    primary, replica = lab.cluster_node(OPTIONS), lab.cluster_node(OPTIONS)
    primary.call('CLUSTER', 'SET-CONFIG-EPOCH', 100)
    for node in primary, replica:
        node.call('CLUSTER', 'MEET', '127.0.0.1', nodes[0].port)
    cluster = Cluster([*nodes, primary, replica])
    cluster.wait_ok()
    replica.call('CLUSTER', 'REPLICATE', primary.id)
    wait_for(lambda: primary.cluster_info()['cluster_shard_in_sync'] == '2', 'the replica is in sync', 60)
