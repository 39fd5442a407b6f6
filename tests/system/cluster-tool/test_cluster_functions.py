"""A primary has the cluster's libraries of functions when it gets its first slots, and import brings those of its source."""
import pytest

from harness import DUNLIN_CLI, run, wait_for
from test_slot_moves import begin, wait_for_end

KEY = '3560'  # Its slot is 0.


def library(result):
    return "#!lua name=app\nredis.register_function('answer', function() return %d end)" % result


def tool(*words, **kwargs):
    return run(DUNLIN_CLI, '--cluster', *words, '--cluster-yes', '--cluster-state-dir', 'none', **kwargs)


def answer(node):
    return node.call('FCALL', 'answer', 0)


@pytest.mark.parametrize('way', ['ensure', 'rebalance', 'reshard by keys', 'fix', 'MIGRATESLOTS'])
def test_first_slots_come_with_the_functions(lab, way):
    cluster = lab.cluster(3, 0)
    first = cluster.owner_of(0)
    for node in cluster.nodes:
        node.call('FUNCTION', 'LOAD', library(2))
    new = lab.cluster_node()
    cluster.nodes.append(new)
    if way == 'ensure':
        tool('ensure', *[node.address for node in cluster.nodes], '--cluster-masters', 4)
        assert answer(new) == 2
        return
    new.call('FUNCTION', 'LOAD', library(1))  # Outdated.
    if way == 'fix':
        new.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
        wait_for(lambda: new.call('SET', KEY, 'v'), 'it has the only key of a slot')
        new.call('CLUSTER', 'DELSLOTSRANGE', 0, 16383)
    new.call('CLUSTER', 'MEET', '127.0.0.1', first.port)
    cluster.wait_ok()
    if way == 'rebalance':
        tool('rebalance', first.address, '--cluster-use-empty-masters')
    elif way == 'reshard by keys':
        tool('reshard', first.address, '--cluster-from', first.id, '--cluster-to', new.id, '--cluster-slots', 1,
             '--cluster-legacy-slot-migration')
    elif way == 'fix':
        for node in cluster.nodes:
            node.call('CLUSTER', 'DELSLOTS', 0)
        tool('fix', first.address, stdin='yes\n' * 3)
        assert cluster.owner_of(0) is new
    else:
        begin(first, new, 0, 0)
        wait_for_end(first)
    assert answer(new) == 2


def test_import_brings_the_functions(lab):
    cluster = lab.cluster(3, 0)
    source = lab.redis()
    source.call('FUNCTION', 'LOAD', library(1))
    source.call('SET', KEY, 'v')
    words = ('import', cluster.nodes[0].address, '--cluster-from', source.address)
    assert 'libraries of functions loaded' in tool(*words, '--cluster-copy').stdout
    assert [answer(node) for node in cluster.nodes] == [1, 1, 1]
    source.call('FUNCTION', 'LOAD', 'REPLACE', library(2))
    done = tool(*words, check=False)
    assert done.returncode == 1 and 'already exists' in done.stdout and source.call('DBSIZE') == 1
    tool(*words, '--cluster-replace')
    assert [answer(node) for node in cluster.nodes] == [2, 2, 2]
    source.call('ACL', 'SETUSER', 'default', '-function')
    assert 'are not copied: NOPERM' in tool(*words).stderr


def test_a_file_brings_its_functions_when_all_keys_are_there(lab):
    cluster = lab.cluster(3, 0)
    source = lab.node()
    source.call('FUNCTION', 'LOAD', library(1))
    for node in (source, cluster.owner_of(0)):
        node.call('SET', KEY, 'v')
    source.call('SAVE')
    tool('import', cluster.nodes[0].address, '--cluster-from', source.folder + '/dump.rdb')
    assert [answer(node) for node in cluster.nodes] == [1, 1, 1]
