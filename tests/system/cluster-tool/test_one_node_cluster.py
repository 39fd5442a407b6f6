"""A cluster of one node, which never learns its own address from another."""
import os

import pytest

from harness import DUNLIN_CLI, run


@pytest.mark.parametrize('verb', ['create', 'ensure'])
def test_one_node_becomes_a_cluster_and_grows(lab, verb):
    node, second = lab.cluster_node(), lab.cluster_node()
    for _ in range(2):
        run(DUNLIN_CLI, '--cluster', verb, node.address, '--cluster-allow-few-masters', '--cluster-yes', timeout=30)
    assert node.call('SET', 'key', 'v') == b'OK'
    folder = os.path.join(lab.folder, 'backup')
    os.mkdir(folder)
    for words in (('check', node.address), ('backup', node.address, folder), ('restore', node.address, folder),
                  ('add-node', second.address, node.address)):
        run(DUNLIN_CLI, '--cluster', *words, timeout=30)
