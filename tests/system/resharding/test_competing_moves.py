"""A slot moves as a whole while SETSLOT, `fix` or a failover changes it, too. Some tests play the source."""
import concurrent.futures
import contextlib
import pathlib
import re
import time

import pytest

from harness import DUNLIN_CLI, WITH_LOG, run, wait_for
from in_sync import wait_in_sync
from resp import ReplyError
from test_slot_moves import begin, moves, wait_for_end

KEY = '3560'  # Its slot is 0.
STALE = '{3560}deleted'
NAME = 'a' * 40
OPTIONS = {'cluster-node-timeout': 20000, 'cluster-manual-failover-timeout': 60000}


@contextlib.contextmanager
def pending(cluster, node, *command):
    """The command waits for the metadata log until the block ends."""
    others = [other for other in cluster.nodes if other is not node]
    with node.connect() as client:
        for other in others:
            other.pause()
        client.send(*command)
        wait_for(lambda: b'cmd=cluster|setslot' in node.call('CLIENT', 'LIST'), 'the command has begun')
        yield
        for other in others:
            other.resume()
        assert client.read() == b'OK'


def ask(node, *command):
    with node.connect() as client:
        client.call('ASKING')
        return client.call(*command)


def saved_labels(node):
    node.call('SAVE')
    return re.findall(rb'dunlin-slots.([a-z]+ [\d-]+)', pathlib.Path(node.folder, 'dump.rdb').read_bytes(), re.S)


def begin_import(stream):
    source_id = min(stream.call('CLUSTER', 'SLOTS'))[2][2]
    stream.call('CLUSTER', 'SYNCSLOTS', 'BEGIN', NAME, source_id, 0, 0)


@pytest.mark.parametrize('then', ['nothing', 'failover', 'restart', 'dump'])
def test_a_mark_that_commits_during_an_import_ends_it(lab, then):
    logged = {'appendonly': 'yes'} if then == 'restart' else {}
    cluster = lab.cluster(3, int(then == 'failover'), {**OPTIONS, **WITH_LOG, **logged})
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    source.call('SET', KEY, 'data')
    if then == 'dump':
        target.call('SAVE')
    with target.connect() as stream:
        with pending(cluster, target, 'CLUSTER', 'SETSLOT', 0, 'IMPORTING', source.id):
            begin_import(stream)
            stream.call('MSET', KEY, 'copy', STALE, 'copy')
        source.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', target.id)
        wait_for(lambda: source.call('MIGRATE', '127.0.0.1', target.port, KEY, 0, 30000, 'REPLACE'), 'the key moves')
    message = wait_for_end(target, 'failed')['message']
    if then == 'failover':
        target = cluster.replica_of(target)
        target.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: target.role() == 'master', 'the replica takes over')
    if then == 'restart':
        target.kill()
        target.start()
    wait_for(lambda: target.call('CLUSTER', 'SETSLOT', 0, 'NODE', target.id), 'the move ends')
    assert wait_for(lambda: target.call('MGET', KEY, STALE), 'it serves') == [b'data', None]
    assert b'other means' in message


def test_a_copy_is_neither_read_nor_written_through_a_mark(lab):
    cluster = lab.cluster(3, 0, {**OPTIONS, **WITH_LOG})
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    with target.connect() as stream, pending(cluster, target, 'CLUSTER', 'SETSLOT', 0, 'IMPORTING', source.id):
        begin_import(stream)
        stream.call('MSET', KEY, 'copy', STALE, 'copy')
        target.call('CLIENT', 'PAUSE', 60000, 'WRITE')  # The copy is not deleted meanwhile.
    with pytest.raises(ReplyError, match='TRYAGAIN'):
        ask(target, 'GET', KEY)
    target.call('CLIENT', 'UNPAUSE')
    wait_for(lambda: ask(target, 'SET', KEY, 'data'), 'the slot takes writes')
    assert target.call('CLUSTER', 'GETKEYSINSLOT', 0, 10) == [KEY.encode()]


def test_an_import_does_not_write_to_a_slot_that_the_target_has_been_given(lab):
    cluster = lab.cluster(3, 0, {**OPTIONS, **WITH_LOG})
    target = cluster.owner_of(16383)
    with target.connect() as stream:
        with pending(cluster, target, 'CLUSTER', 'SETSLOT', 0, 'NODE', target.id):
            begin_import(stream)
        assert moves(target)[0]['state'] == b'failed'
        wait_for(lambda: b'syncslots' not in target.call('CLIENT', 'LIST'), 'the source is disconnected')


def test_a_slot_is_no_copy_on_the_disk_when_its_keys_may_come_back(lab):
    cluster = lab.cluster(3, 0, {'cluster-metadata-log': 'no', 'appendonly': 'yes'})
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    source.call('SET', STALE, 'copy')
    source.call('SAVE')
    begin(source, target, 0, 0)
    wait_for_end(source)
    wait_for(lambda: source.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', target.id), 'the slot may come back')
    ask(source, 'SET', KEY, 'data')
    source.kill()
    source.start()
    cluster.wait_ok()
    assert source.call('CLUSTER', 'GETKEYSINSLOT', 0, 10) == [KEY.encode()]


@pytest.mark.parametrize('sync', ['full', 'partial'])
def test_a_replica_that_has_missed_the_end_of_an_import_keeps_later_keys(lab, sync):
    cluster = lab.cluster(3, 2, OPTIONS)
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    replica, other = [node for node in cluster.nodes if node.info('replication').get('master_port') == str(target.port)]
    source.call('SET', KEY, 'data')
    with target.connect() as stream:
        begin_import(stream)
        wait_for(lambda: saved_labels(replica) == [b'importing 0-0'], 'the replica knows of the import')
        replica.kill()
    wait_for(lambda: target.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', source.id), 'the import has ended')
    source.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', target.id)
    source.call('MIGRATE', '127.0.0.1', target.port, KEY, 0, 30000)
    wait_for(lambda: other.call('CLUSTER', 'COUNTKEYSINSLOT', 0) == 1, 'the other replica is told')
    if sync == 'full':
        pathlib.Path(replica.folder, 'dump.rdb').unlink()
    replica.start()
    wait_for(lambda: replica.call('CLUSTER', 'COUNTKEYSINSLOT', 0) == 1, 'the key is data on the replica', 30)


@pytest.mark.parametrize('log', ['yes', 'no'])
def test_keys_that_come_back_beside_a_foreign_replica_survive_a_failover(lab, log):
    cluster = lab.cluster(3, 1, {**OPTIONS, 'cluster-metadata-log': log})
    home, away = cluster.owner_of(0), cluster.owner_of(16383)
    replica = cluster.replica_of(home)
    home.call('SET', KEY, 'data')
    home.call('SAVE')
    begin(home, away, 0, 0)
    wait_for_end(home)
    home.wait_replicated(replica)
    with home.connect() as foreign:
        foreign.send('PSYNC', '?', -1)
        wait_for(lambda: home.info('replication')['connected_slaves'] == '2', 'the foreign replica is attached')
        wait_for(lambda: home.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', away.id), 'the slot may come back')
        away.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', home.id)
        away.call('MIGRATE', '127.0.0.1', home.port, KEY, 0, 30000)
        replica.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: replica.role() == 'master', 'the replica takes over')
    wait_for(lambda: replica.call('CLUSTER', 'SETSLOT', 0, 'NODE', replica.id), 'the move ends')
    assert wait_for(lambda: replica.call('MGET', KEY), 'it serves') == [b'data']


@pytest.mark.parametrize('fate', ['resume', 'kill'])
def test_a_confirming_source_hands_over_when_its_in_sync_set_knows_of_the_move(lab, fate):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 600000, 'confirm-writes': 'yes'})
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    replica = cluster.replica_of(source)
    wait_in_sync(cluster)
    source.call('SET', KEY, 'data')
    replica.pause()
    with source.connect() as client:
        client.send('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', 0, 0, 'NODE', target.id)
        wait_for(lambda: moves(target), 'the move begins')
        time.sleep(1)
        assert moves(target)[0]['state'] == b'snapshotting'
        getattr(replica, fate)()
        if fate == 'kill':  # Only now may the replica leave the set.
            for node in cluster.running():
                node.call('CONFIG', 'SET', 'cluster-node-timeout', 10000)
        assert client.read() == b'OK'
    wait_for_end(source)
    assert target.call('GET', KEY) == b'data'


def test_fix_does_not_take_back_a_slot_that_has_moved_since_its_plan(lab):
    cluster = lab.cluster(4, 0, OPTIONS)
    source, slow, holder, target = (cluster.owner_of(slot) for slot in (0, 5000, 10000, 16383))
    slot, tag = 3300, '{b}'
    source.call('SET', KEY, 'v')
    source.call('MSET', tag + '1', 'data', tag + '2', 'data')
    holder.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
    ask(holder, 'SET', tag + 'stray', 'v')
    # `fix` first finishes the move of slot 0, and waits there for the pause.
    slow.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', slow.id)
    slow.call('CLIENT', 'PAUSE', 600000, 'WRITE')
    with concurrent.futures.ThreadPoolExecutor() as pool:
        fix = pool.submit(run, DUNLIN_CLI, '--cluster', 'fix', source.address, '--cluster-yes', check=False)
        wait_for(lambda: slow.info('clients')['blocked_clients'] != '0', 'the plan is running')
        holder.call('CLUSTER', 'SETSLOT', slot, 'STABLE')
        cluster.wait_applied()
        begin(source, target, slot, slot)
        wait_for_end(source)
        slow.call('CLIENT', 'UNPAUSE')
        done = fix.result()
    assert target.call('GET', tag + '1') == b'data'
    assert 'Run fix again' in done.stdout + done.stderr
