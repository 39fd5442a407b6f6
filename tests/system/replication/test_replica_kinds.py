"""A replica of another kind gets only what it can run. tests/peers/kinds.py does the same with more kinds."""
import pathlib

import pytest

from fake_primary import FakePrimary
from harness import wait_for
from resp import encode
from values import picture, stream_state, use_newer_writes

OPTIONS = {'repl-diskless-sync-delay': 0}


def is_linked(node):
    return node.info('replication')['master_link_status'] == 'up'


@pytest.mark.parametrize('when', ['before', 'after'])
def test_newer_writes_reach_an_old_replica_and_lose_nothing_on_a_new_one(lab, when):
    node, old, new = lab.node(OPTIONS), lab.redis(), lab.node()
    new.follow(node)
    if when == 'before':
        old.follow(node)
    use_newer_writes(node)
    if when == 'after':
        old.follow(node)
    node.wait_replicated(old, new)
    assert picture(old) == picture(node) == picture(new)
    with node.connect() as source, new.connect() as target:
        assert stream_state(source, 'restored') == stream_state(target, 'restored') == stream_state(target, 's')
    assert node.info('stats')['sync_full'] == '2'
    assert old.info('stats')['unexpected_error_replies'] == '0'


def test_an_old_replica_gets_a_snapshot_instead_of_a_command_that_is_passed_on(lab):
    primary = FakePrimary(b'REDIS0010\xff' + bytes(8), encode('SELECT', 0))
    node, old = lab.node(OPTIONS), lab.redis()
    node.follow(primary)
    old.follow(node)
    primary.send('MSETEX', 1, 'k', 'v', 'EX', 1000)
    wait_for(lambda: is_linked(old) and b'k' in old.call('KEYS', '*'), 'the write arrives')
    primary.close()
    assert old.info('stats')['unexpected_error_replies'] == '0'


@pytest.mark.parametrize('words, name', [(('ARSET', 'k', 0, 'v'), 'arrays'),
                                         (('VADD', 'k', 'VALUES', 2, 1, 2, 'e'), 'vector sets')])
def test_an_old_replica_is_refused_for_a_type_that_it_lacks(lab, words, name):
    node, old = lab.node(OPTIONS), lab.redis()
    old.follow(node)
    node.call(*words)
    wait_for(lambda: 'there are %s here' % name in old.log_text(), 'the replica is told why')
    assert not is_linked(old) and old.info('stats')['unexpected_error_replies'] == '0'


def test_a_trim_by_whole_nodes_that_leaves_nothing_reaches_replicas(lab):
    node, replica = lab.node(OPTIONS), lab.node()
    replica.follow(node)
    node.call('XADD', 's', '1-1', 'f', 'v')
    assert node.call('XTRIM', 's', 'MINID', '~', 5) == 1
    node.wait_replicated(replica)
    assert replica.call('XLEN', 's') == 0


def test_vector_sets_are_logged_in_a_form_that_redis_can_run(lab):
    node, old = lab.node({**OPTIONS, 'appendonly': 'yes', 'appendfsync': 'always'}), lab.redis()
    old.follow(node)
    with node.connect() as connection:
        connection.call('MULTI')
        connection.call('VADD', 'v', 'VALUES', 2, 1, 2, 'CAS', 'CAS', 'SETATTR', 'CAS', 'CAS')
        connection.call('PEXPIREAT', 'v', 9000000000000)
        connection.call('COPY', 'v', 'copy', 'DB', 3)
        connection.call('EXEC')
    log = b''.join(path.read_bytes() for path in pathlib.Path(node.folder).glob('appendonlydir/*.incr.aof'))
    assert encode('VADD', 'v', 'VALUES', 2, 1, 2, 'CAS', 'SETATTR', 'CAS') in log and b'COPY' not in log
    node.restart()
    with node.connect() as connection:
        assert connection.call('KEYS', '*') == [b'v']
        connection.call('SELECT', 3)
        assert connection.call('VGETATTR', 'copy', 'CAS') == b'CAS'
        assert connection.call('PEXPIRETIME', 'copy') == 9000000000000
