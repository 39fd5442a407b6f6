"""Nodes that are slow rather than dead, and what the operator is told. tests/sim/ has the faults of the network."""
import contextlib
import itertools
import os
import re
import shutil
import threading
import time

import pytest

from harness import DUNLIN_CLI, run, wait_for
from in_sync import standings, wait_in_sync
from resp import Closed, ReplyError
from test_cluster_check import ask, of_type
from test_stalls import KEY, start_shard

OPTIONS = {'cluster-node-timeout': 3000, 'enable-debug-command': 'yes'}
PAUSE_S = 1  # Far from the node timeout, so the failure detector never fires.
PATIENCE_S = 90


@contextlib.contextmanager
def repeatedly(action):
    is_done = threading.Event()

    def repeat():
        while not is_done.wait(0.05):
            with contextlib.suppress(ReplyError, Closed, OSError):
                action()
    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join(PATIENCE_S)


def slowed(node):
    """The node runs just long enough to answer a request, and is then suspended again."""
    def suspend_once():
        node.pause()
        time.sleep(PAUSE_S)
        node.resume()
        with node.connect() as client:
            client.call('PING')
    return repeatedly(suspend_once)


def writing(node, acknowledged):
    numbers = itertools.count()

    def write():
        number = b'%d' % next(numbers)
        with node.connect() as client:
            client.call('SADD', '{%s}set' % KEY, number)
        acknowledged.add(number)
    return repeatedly(write)


def problems(node):
    return {problem['code']: problem for problem in of_type(ask('check', node), 'problem')}


@pytest.mark.deep_variants('yes')
@pytest.mark.parametrize('log', ['no', 'yes'])
def test_a_slow_primary_hands_over_without_losing_a_write(lab, log):
    primary, replica = start_shard(lab, common={**OPTIONS, 'cluster-metadata-log': log})
    acknowledged = set()
    with writing(primary, acknowledged):
        wait_for(lambda: acknowledged, 'a write is acknowledged')
        with slowed(primary):
            wait_for(lambda: replica.role() == 'master', 'the replica takes over', PATIENCE_S)
    assert re.search('Primary %s.* is impaired' % primary.id, replica.log_text())
    assert acknowledged <= set(wait_for(lambda: replica.call('SMEMBERS', '{%s}set' % KEY), 'it serves'))


def keep_slow_until_doubted(primary, replica):
    """Returns two node timeouts after the replica has found the primary often late, which is time enough for a handover."""
    with slowed(primary):
        wait_for(lambda: re.search('Node %s.* often answers late' % primary.id, replica.log_text()), 'it is late', PATIENCE_S)
        time.sleep(2 * OPTIONS['cluster-node-timeout'] / 1000)


@pytest.mark.parametrize('side', [0, 1], ids=['primary', 'replica'])
def test_a_slow_primary_stays_if_the_handover_is_switched_off(lab, side):
    primary, replica = shard = start_shard(lab, common=OPTIONS)
    shard[side].call('CONFIG', 'SET', 'cluster-lateness-handover', 'no')
    keep_slow_until_doubted(primary, replica)
    assert primary.role() == 'master' and 'is impaired' not in replica.log_text()


@pytest.mark.parametrize('command', [('GET', KEY), ('ECHO', 'x' * 500000)], ids=['replies', 'requests'])
def test_a_slow_primary_stays_while_it_has_traffic(lab, command):
    primary, replica = start_shard(lab, common=OPTIONS)
    primary.call('SET', KEY, 'x' * 500000)

    def send():
        with primary.connect() as client:
            client.call(*command)
    with repeatedly(send):
        keep_slow_until_doubted(primary, replica)
    assert primary.role() == 'master' and 'is impaired' not in replica.log_text()


def test_a_replica_that_runs_one_command_for_longer_than_the_node_timeout_stays_in_sync(slow_processor, lab):
    timeout_s = OPTIONS['cluster-node-timeout'] / 1000
    primary, replica = start_shard(lab, common={**OPTIONS, 'confirm-writes': 'yes'})
    wait_for(lambda: standings(primary)[replica.port] == 'in-sync', 'the replica is in sync', PATIENCE_S)
    source, union = '{%s}source' % KEY, '{%s}union' % KEY
    primary.call('ZADD', source, *itertools.chain.from_iterable((number, number) for number in range(20000)))

    def replica_seconds():
        line = replica.info('commandstats').get('cmdstat_zunionstore', 'usec=0')
        return int(re.search(r'usec=(\d+)', line)[1]) / 1e6
    count, seconds = 200, 0
    with primary.connect(timeout=PATIENCE_S) as client:
        client.call('CLIENT', 'DURABILITY', 0)
        while seconds < 1.2 * timeout_s:
            before = replica_seconds()
            client.call('ZUNIONSTORE', union, count, *[source] * count)
            assert client.call('WAIT', 1, 0) == 1
            seconds = replica_seconds() - before
            count = int(count * min(1.5 * timeout_s / seconds, 100))
    assert 'has left the in-sync set' not in primary.log_text()


def test_a_primary_that_long_commands_keep_late_is_not_replaced(lab):
    primary, replica = start_shard(lab, common=OPTIONS)
    with primary.connect() as client:
        for _ in range(9):  # Three node timeouts.
            client.call('SET', KEY, 0)
            client.call('DEBUG', 'SLEEP', PAUSE_S)
    assert primary.role() == 'master' and 'is impaired' not in replica.log_text()


@pytest.mark.deep
@pytest.mark.parametrize('mode', [{}, {'cluster-metadata-log': 'yes'}, {'confirm-writes': 'yes'}],
                         ids=['gossip', 'log', 'confirmed'])
def test_a_primary_that_saves_under_overload_is_not_replaced(lab, mode):
    primary, replica = start_shard(lab, {'appendonly': 'yes', 'rdb-key-save-delay': 20}, {**OPTIONS, **mode})
    if mode:
        wait_for(lambda: standings(primary)[replica.port] == 'in-sync', 'the replica is in sync', PATIENCE_S)
    primary.call('DEBUG', 'POPULATE', 20000, '{%s}' % KEY, 1000)
    primary.call('RPUSH', '{%s}list' % KEY, *range(50000))
    term = primary.cluster_info()['cluster_my_epoch']

    def sort_and_write():
        with primary.connect() as client:
            for number in range(20):
                client.call('SORT_RO', '{%s}list' % KEY, 'ALPHA', 'LIMIT', 0, 1)
                client.call('SET', '{%s}:%d' % (KEY, number), 'x' * 100000)

    def is_saving():
        info = primary.info('persistence')
        return any(int(info[name]) for name in ('rdb_bgsave_in_progress', 'aof_rewrite_in_progress', 'aof_rewrite_scheduled'))
    with contextlib.ExitStack() as stack:
        for _ in range(16):
            stack.enter_context(repeatedly(sort_and_write))
        for command in ['BGSAVE', 'BGREWRITEAOF'] * 3:
            wait_for(lambda: primary.call(command), 'the save begins', PATIENCE_S)
            wait_for(lambda: not is_saving(), 'the save ends', PATIENCE_S)
    assert primary.info('persistence')['rdb_last_bgsave_status'] == 'ok'
    assert (primary.role(), primary.cluster_info()['cluster_my_epoch']) == ('master', term)
    assert 'is impaired' not in replica.log_text()


def test_a_slow_replica_leaves_the_in_sync_set_and_is_named(lab):
    cluster = lab.cluster(3, 2, {**OPTIONS, 'confirm-writes': 'yes'})
    wait_in_sync(cluster)
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(primary)
    replica_id = replica.id
    with writing(primary, set()), slowed(replica):
        removal = 'Replica %s.* has left the in-sync set: it delays confirmations' % replica_id
        wait_for(lambda: re.search(removal, primary.log_text()), 'the replica is removed', PATIENCE_S)
        wait_for(lambda: 'delays_confirmations=1' in primary.cluster_info()['cluster_peer_' + replica_id], 'a metric names it')
        problem = wait_for(lambda: problems(primary)['slow-replica'], 'check names it')
        assert problem['nodes'] == [replica.address, primary.address]
    wait_for(lambda: standings(primary)[replica.port] == 'in-sync', 'the replica returns', PATIENCE_S)


def test_check_names_a_failed_node_that_still_accepts_connections(lab):
    cluster = lab.cluster(3, 1, OPTIONS)
    entry = cluster.owner_of(0)
    replica = cluster.replica_of(entry)
    flagged = re.compile(r'^%s \S+ slave,fail ' % replica.id, re.M)
    warning = 'Node %s is marked as failed, but accepts connections' % replica.address
    replica.pause()
    wait_for(lambda: flagged.search(entry.call('CLUSTER', 'NODES').decode()), 'the replica fails', PATIENCE_S)
    assert warning in run(DUNLIN_CLI, '--cluster', 'check', entry.address, check=False).stdout
    replica.kill()
    assert warning not in run(DUNLIN_CLI, '--cluster', 'check', entry.address, check=False).stdout


def test_check_names_a_process_that_runs_from_a_copied_directory(lab):
    cluster = lab.cluster(3, 1, OPTIONS)
    primary = cluster.owner_of(0)
    original = cluster.replica_of(primary)
    copy = lab.cluster_node(OPTIONS, start=False)
    original.call('CLUSTER', 'SAVECONFIG')
    shutil.copy(os.path.join(original.folder, 'nodes.conf'), copy.folder)
    attempts = itertools.count()

    def finding():
        """The tool learns the second address only while the members disagree about it. How long that lasts depends on the phase
        between the pings of the two processes, which a restart changes."""
        if next(attempts) % 30 == 0:
            copy.restart()
        done = run(DUNLIN_CLI, '--cluster', 'check', primary.address, check=False)
        return done.returncode == 1 and re.search('Node (\\S+) has the same ID as the process at (\\S+)\\. ', done.stdout)
    assert set(wait_for(finding, 'check names the copy', PATIENCE_S).groups()) == {original.address, copy.address}


def test_check_fails_until_the_copy_that_has_ended_the_log_is_stopped(lab):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 60000, 'cluster-ping-interval': 300, 'cluster-metadata-log': 'yes'})
    wait_in_sync(cluster)
    entry, primary = cluster.primaries()[:2]
    original = cluster.replica_of(primary)
    original_id = original.id
    copy = lab.cluster_node({'cluster-node-timeout': 60000, 'cluster-metadata-log': 'no'}, start=False)
    original.call('CLUSTER', 'SAVECONFIG')
    shutil.copy(os.path.join(original.folder, 'nodes.conf'), copy.folder)
    copy.start()
    wait_for(lambda: 'The metadata log has ended' in entry.log_text(), 'the copy ends the log', PATIENCE_S)
    wait_for(lambda: 'Two processes use the ID of node ' + original_id in entry.log_text(), 'the log names the ID', PATIENCE_S)
    wait_for(lambda: 'duplicated=1' in entry.cluster_info()['cluster_peer_' + original_id], 'a metric names it', PATIENCE_S)
    for _ in range(3):
        done = run(DUNLIN_CLI, '--cluster', 'check', entry.address, '--cluster-wait', '1', check=False)
        assert done.returncode == 1 and 'has the same ID as' in done.stdout, done.stdout
    copy.kill()
    wait_for(lambda: entry.cluster_info()['cluster_log_state'] == 'on', 'a new log starts', PATIENCE_S)
    wait_for(lambda: run(DUNLIN_CLI, '--cluster', 'check', entry.address, check=False).returncode == 0, 'check passes',
             PATIENCE_S, every=1)


def test_fix_and_check_name_the_remedy_when_no_election_is_possible(lab):
    cluster = lab.cluster(3, 1, {'cluster-node-timeout': 60000, 'cluster-ping-interval': 300})
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(primary)
    primary.call('SET', KEY, 'kept')
    primary.wait_replicated(replica)
    for node in cluster.nodes:
        if node is not replica:
            node.kill()
    primary.start()
    wait_for(lambda: 'A replica has newer data' in primary.log_text(), 'the primary yields')
    remedy = 'send %s CLUSTER FAILOVER TAKEOVER' % replica.address
    for verb in 'check', 'fix':
        done = run(DUNLIN_CLI, '--cluster', verb, primary.address, check=False)
        assert done.returncode == 1 and remedy in done.stdout + done.stderr
