"""`appendonly yes` in a folder that has a dump and no append-only file."""
import os

import pytest

from harness import StartFailed, is_stand_in, wait_for
from resp import ReplyError

pytestmark = pytest.mark.skipif(is_stand_in(), reason='redis-server ignores the dump')

OPTIONS = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}


def switch_on(node, **options):
    node.kill()
    node.options.update(appendonly='yes', **options)
    node.write_conf()
    return node


def dumped(lab, **options):
    node = lab.node(OPTIONS)
    node.call('MSET', 'a', 1, 'b', 2)
    node.call('SAVE')
    return switch_on(node, **options)


def spawn_with_fault(node, fault):
    node.spawn(node.conf_path, env={**os.environ, 'DUNLIN_DISK_FAULT': fault})


@pytest.mark.parametrize('preamble, left', [('yes', None), ('no', 'folder'), ('yes', 'manifest')])
def test_the_dump_is_loaded_and_in_the_file_before_the_first_reply(lab, preamble, left):
    node = dumped(lab, **{'aof-use-rdb-preamble': preamble})
    if left:
        os.mkdir(node.folder + '/appendonlydir')
    if left == 'manifest':
        with open(node.folder + '/appendonlydir/appendonly.aof.manifest', 'w') as manifest:
            manifest.write('# no files yet\n')
    node.start().call('SET', 'c', 3)
    node.kill()
    os.unlink(node.folder + '/dump.rdb')
    assert node.start().call('MGET', 'a', 'b', 'c') == [b'1', b'2', b'3']


def test_a_crash_at_any_step_loses_nothing(lab):
    for step in range(1, 60):
        node = dumped(lab)
        spawn_with_fault(node, 'power-off-after any %d *' % step)
        try:
            node.wait_ready()
            break
        except StartFailed:
            assert node.start().call('MGET', 'a', 'b') == [b'1', b'2']
            node.kill()
    assert step > 8 and node.call('DBSIZE') == 2


def test_writes_are_refused_while_the_disk_takes_no_base(lab):
    node = dumped(lab)
    spawn_with_fault(node, 'ENOSPC write 1 temp-rewriteaof*')
    wait_for(lambda: 'Ready to accept' in node.log_text().split('loading the dump')[-1] and 'loading the dump' in node.log_text(),
             'it has started')
    assert node.call('GET', 'a') == b'1'
    with pytest.raises(ReplyError, match='MISCONF'):
        node.call('SET', 'c', 3)
    node.call('DEBUG', 'DISK-FAULT', 'OFF')
    wait_for(lambda: node.info('persistence')['aof_last_write_status'] == 'ok', 'the base is written')
    node.call('SET', 'c', 3)
    assert node.restart().call('DBSIZE') == 3


def test_an_emptied_file_does_not_bring_the_dump_back(lab):
    node = dumped(lab, **{'aof-use-rdb-preamble': 'no'}).start()
    assert node.call('DEL', 'a', 'b') == 2
    node.call('BGREWRITEAOF')
    wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the rewrite ends')
    assert node.restart().call('DBSIZE') == 0


def test_a_replica_goes_on_where_its_dump_ends(lab):
    primary, replica = lab.node(OPTIONS), lab.node(OPTIONS)
    replica.follow(primary)
    primary.call('SET', 'a', 1)
    primary.wait_replicated(replica)
    replica.call('SAVE')
    switch_on(replica, replicaof='127.0.0.1 %d' % primary.port)
    primary.call('SET', 'b', 2)
    replica.start()
    wait_for(lambda: replica.call('GET', 'b') == b'2', 'the replica has caught up')
    assert primary.info('stats')['sync_full'] == '1'
    primary.kill()
    assert replica.restart().call('MGET', 'a', 'b') == [b'1', b'2']


def test_a_primary_with_an_old_dump_yields_to_its_replica_also_after_a_second_start(lab):
    cluster = lab.cluster(3, 1)
    primary = cluster.owner_of(15495)  # The slot of the key a.
    replica = cluster.replica_of(primary)
    primary.call('SET', 'a', 'old')
    primary.call('SAVE')
    primary.call('SET', 'a', 'new')
    primary.wait_replicated(replica)
    others = [node for node in cluster.nodes if node is not primary]
    for node in others:
        node.pause()
    switch_on(primary).start().restart()
    for node in others:
        node.resume()
    wait_for(lambda: replica.info('replication')['role'] == 'master' and replica.cluster_info()['cluster_state'] == 'ok',
             'the replica has taken over', 40)
    assert replica.call('GET', 'a') == b'new'
