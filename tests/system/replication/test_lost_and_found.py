"""What only a demoted primary had goes to lost+found/, and can be loaded from there."""
import os
import shutil
import subprocess
import threading

import pytest

from harness import DUNLIN_CLI, wait_for
from resp import Closed, ReplyError

OPTIONS = {'repl-diskless-sync-delay': 0, 'databases': 16, 'save': '3600 1'}


def files_of(node):
    folder = os.path.join(node.folder, 'lost+found')
    return [os.path.join(folder, name) for name in sorted(os.listdir(folder))] if os.path.isdir(folder) else []


def replace(primary, replica):
    """The replica takes over while the primary goes on, as after a cut; then the old one follows."""
    replica.call('REPLICAOF', 'NO', 'ONE')
    with primary.connect() as client:
        client.call('SET', 'lost', 'only here')
        client.call('INCRBY', 'sum', 5)
        client.call('SELECT', 3)
        client.call('MSET', 'third', 1, 'fourth', 'x' * 200_000)
        client.call('PUBLISH', 'channel', 'no data')
    replica.call('SET', 'kept', 'by the new primary')
    primary.follow(replica)


@pytest.mark.parametrize('successor', ['dunlin', 'redis'])
def test_the_writes_that_only_it_had_can_be_loaded_again(lab, successor):
    primary = lab.node(OPTIONS, workers=4)
    replica = lab.redis(OPTIONS) if successor == 'redis' else lab.node(OPTIONS)
    replica.follow(primary)
    primary.call('SET', 'sum', 37)
    primary.wait_replicated(replica)
    replace(primary, replica)
    assert primary.call('GET', 'lost') is None and primary.call('GET', 'kept') == b'by the new primary'
    [path] = files_of(primary)
    stats = primary.info('stats')
    assert (stats['lost_found_files'], stats['lost_found_commands'], stats['lost_found_failures']) == ('1', '3', '0')
    assert 'had 3 commands that the new primary does not have' in primary.log_text()
    with open(path, 'rb') as file:
        subprocess.run([DUNLIN_CLI, '-p', str(replica.port), '--pipe'], stdin=file, check=True, timeout=20, capture_output=True)
    assert replica.call('GET', 'lost') == b'only here' and replica.call('GET', 'sum') == b'42'
    with replica.connect() as client:
        client.call('SELECT', 3)
        assert client.call('STRLEN', 'fourth') == 200_000


def test_nothing_is_saved_where_nothing_is_lost_or_nothing_may_be_kept(lab):
    primary, replica, third = (lab.node({**OPTIONS, 'lost-found-limit': limit}) for limit in (0, '1gb', '1gb'))
    replica.follow(primary)
    primary.call('SET', 'key', 'value')
    primary.wait_replicated(replica)
    replace(primary, replica)
    assert files_of(primary) == []
    assert primary.info('stats')['lost_found_failures'] == '1'
    wait_for(lambda: 'offset=%s,' % replica.info('replication')['master_repl_offset'] in replica.info('replication')['slave0'],
             'all is acknowledged')
    third.follow(replica)
    third.call('REPLICAOF', 'NO', 'ONE')
    third.call('SET', 'later', 1)
    replica.follow(third)
    assert files_of(replica) == [] and replica.info('stats')['lost_found_failures'] == '0'


def saved_value(lab, node, key, has_failed=False):
    """The value in the one snapshot of the node's lost+found/."""
    [path] = files_of(node)
    stats = node.info('stats')
    assert (stats['lost_found_files'], stats['lost_found_snapshots']) == ('1', '1')
    assert (stats['lost_found_failures'] != '0') == has_failed
    assert os.path.basename(path) in node.log_text()
    reader = lab.node(start=False)
    shutil.copy(path, os.path.join(reader.folder, 'dump.rdb'))
    return reader.start().call('GET', key)


def start_pair(lab, options):
    primary, replica = (lab.node({**OPTIONS, 'repl-ping-replica-period': 600, **options}) for _ in range(2))
    replica.follow(primary)
    primary.call('SET', 'shared', 1)
    primary.wait_replicated(replica)
    return primary, replica


def rejoin(old, new, way):
    if way == 'command':
        old.start().follow(new)
        return
    old.options['replicaof'] = '127.0.0.1 %d' % new.port
    old.write_conf()
    old.start()
    wait_for(lambda: old.info('replication')['master_link_status'] == 'up', 'the old primary follows')


FILES = {'log': {'appendonly': 'yes'}, 'rewritten log': {'appendonly': 'yes'}, 'dump': {'save': '3600 1'}}


@pytest.mark.parametrize('way', ['command', 'configuration'])
@pytest.mark.parametrize('files', FILES)
def test_what_only_the_disk_of_a_killed_primary_had_is_saved(lab, files, way):
    primary, replica = start_pair(lab, FILES[files])
    replica.call('REPLICAOF', 'NO', 'ONE')
    primary.call('SET', 'lost', 'only here')
    if files == 'dump':
        primary.call('SAVE')
    if files == 'rewritten log':
        primary.call('BGREWRITEAOF')
        wait_for(lambda: primary.info('persistence')['aof_rewrite_in_progress'] == '0', 'the log is rewritten')
    primary.kill()
    rejoin(primary, replica, way)
    assert primary.call('GET', 'lost') is None
    assert saved_value(lab, primary, 'lost') == b'only here'


def ends_with_a_position(node):
    folder = os.path.join(node.folder, 'appendonlydir')
    [name] = [name for name in os.listdir(folder) if name.endswith('.incr.aof')]
    with open(os.path.join(folder, name), 'rb') as file:
        return file.read().splitlines()[-1].startswith(b'#HISTORY:primary:')


@pytest.mark.parametrize('way', ['command', 'configuration'])
@pytest.mark.parametrize('files, end', [('log', 'stop'), ('log', 'kill'), ('dump', 'stop')])
def test_nothing_is_saved_when_the_successor_has_all_that_the_disk_had(lab, files, end, way):
    primary, replica = start_pair(lab, FILES[files])
    if end == 'kill':
        wait_for(lambda: ends_with_a_position(primary), 'the idle primary has noted its offset')
    getattr(primary, end)()
    replica.call('REPLICAOF', 'NO', 'ONE')
    replica.call('SET', 'later', 1)
    rejoin(primary, replica, way)
    assert files_of(primary) == [] and primary.info('stats')['lost_found_failures'] == '0'


def test_a_replica_that_was_killed_saves_nothing(lab):
    primary, replica = start_pair(lab, FILES['log'])
    wait_for(lambda: replica.info('persistence')['aof_rewrite_in_progress'] == '0', 'its log has a base')
    primary.call('SET', 'last', 1)
    primary.wait_replicated(replica)
    replica.kill()
    primary.restart()
    rejoin(replica, primary, 'configuration')
    assert files_of(replica) == []


def test_writes_after_the_restart_are_saved(lab):
    primary, replica = start_pair(lab, FILES['log'])
    primary.stop()
    replica.call('REPLICAOF', 'NO', 'ONE')
    primary.start().call('SET', 'lost', 'only here')
    primary.follow(replica)
    assert saved_value(lab, primary, 'lost') == b'only here'


@pytest.mark.parametrize('limit', ['1gb', '10kb'])
def test_a_backlog_that_is_too_short_gives_a_snapshot_within_the_limit(lab, limit):
    primary, replica = start_pair(lab, {'repl-backlog-size': '16kb', 'lost-found-limit': limit, 'repl-diskless-load': 'swapdb'})
    replica.call('REPLICAOF', 'NO', 'ONE')
    wait_for(lambda: primary.info('replication')['connected_slaves'] == '0', 'no replica holds the backlog')
    primary.call('SET', 'lost', 'only here')
    primary.fill(4000, 'x' * 1000)
    primary.call('REPLICAOF', '127.0.0.1', replica.port)
    if limit == '10kb':
        wait_for(lambda: 'lost-found-limit is too small' in primary.log_text(), 'the synchronization is postponed')
        assert files_of(primary) == [] and primary.call('GET', 'lost') == b'only here'
        primary.call('CONFIG', 'SET', 'lost-found-limit', '1gb')
    wait_for(lambda: primary.info('replication')['master_link_status'] == 'up', 'the old primary follows')
    assert saved_value(lab, primary, 'lost', has_failed=limit == '10kb') == b'only here'


def test_a_primary_of_a_cluster_that_was_replaced_while_it_was_down_saves_its_data(lab):
    cluster = lab.cluster(options={'appendonly': 'yes', 'cluster-node-timeout': 1000})
    cluster.wait_ok()
    cluster.wait_links()
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(primary)
    replica.call('CONFIG', 'SET', 'masterauth', 'wrong', 'masteruser', 'nobody')  # So it can't connect again.
    primary.call('CLIENT', 'KILL', 'TYPE', 'replica')
    primary.call('SET', '{3560}', 'only here')
    primary.kill()
    wait_for(lambda: replica.role() == 'master', 'the replica takes over')
    primary.start()
    wait_for(lambda: primary.info('replication').get('master_link_status') == 'up', 'the old primary follows')
    assert saved_value(lab, primary, '{3560}') == b'only here'


class Appender(threading.Thread):
    """Appends numbers to a list at any node that takes them, and remembers what was confirmed."""

    def __init__(self, name, nodes):
        super().__init__(daemon=True)
        self.name, self.nodes = name, nodes
        self.confirmed, self.is_over = [], False

    def run(self):
        number, at, client = 0, 0, None
        while not self.is_over:
            number += 1
            try:
                client = client or self.nodes[at % len(self.nodes)].connect(timeout=3)
                client.call('RPUSH', self.name, number)
                self.confirmed.append(number)
            except (Closed, ReplyError, OSError) as error:
                if client is not None and not str(error).startswith('NOREPLICAS Not'):
                    client.close()
                    client = None
                at += 1

    def stop(self):
        self.is_over = True
        self.join(20)
        assert not self.is_alive()


def check(appenders, cluster):
    """Nothing that was confirmed is missing, and all is in the order in which it was confirmed."""
    for appender in appenders:
        assert appender.confirmed, 'it could write'
        owner = cluster.owner_of(0)
        # A new primary serves reads only when it has a lease (adr/0041).
        kept = list(map(int, wait_for(lambda: owner.call('LRANGE', appender.name, 0, -1), 'the owner serves the list')))
        missing = set(appender.confirmed) - set(kept)
        assert not missing, '%d of %d confirmed writes are lost' % (len(missing), len(appender.confirmed))
        assert [number for number in kept if number in set(appender.confirmed)] == appender.confirmed


def test_no_confirmed_write_is_lost_when_primaries_die_or_stand_still(lab):
    options = {'cluster-node-timeout': 1000, 'min-replicas-to-ack': 1, 'min-replicas-to-ack-timeout': 1500,
               'repl-diskless-sync-delay': 0, 'min-replicas-max-lag': 3}
    cluster = lab.cluster(primaries=3, replicas=2, options=options)
    cluster.wait_ok()
    cluster.wait_links()
    shard = [node for node in cluster.nodes if serves_first_slot(node, cluster)]
    assert len(shard) == 3
    appenders = [Appender('list:%d{%s}' % (i, FIRST_SLOT_TAG), shard) for i in range(4)]
    for appender in appenders:
        appender.start()
    for disturb in 'kill', 'pause', 'order':
        before = [len(appender.confirmed) for appender in appenders]
        wait_for(lambda: all(len(a.confirmed) > n + 100 for a, n in zip(appenders, before)), 'all write')
        old = cluster.owner_of(0)
        if disturb == 'order':
            next(node for node in shard if node is not old).call('CLUSTER', 'FAILOVER')
        else:
            getattr(old, disturb)()
        wait_for(lambda: new_owner(shard, old), 'another one has taken over')
        if disturb == 'kill':
            old.start()
        old.resume()
        wait_for(lambda: old.info('replication').get('master_link_status') == 'up', 'the old primary follows', 40)
    for appender in appenders:
        appender.stop()
    cluster.wait_ok()
    check(appenders, cluster)


FIRST_SLOT_TAG = '3560'  # Its slot is 0.


def serves_first_slot(node, cluster):
    owner = cluster.owner_of(0)
    return node is owner or node.info('replication').get('master_port') == str(owner.port)


def new_owner(shard, old):
    for node in shard:
        if node is not old and node.is_running() and node.role() == 'master':
            return node
    return None
