"""Servers and sentinels that restart together, and other servers that get their addresses."""
import glob
import os
import shutil
import time

import pytest

from harness import DUNLIN_SERVER, REDIS_SERVER, wait_for
from test_sentinel import AT_ONCE, NAME, add_sentinel, wait_switched, watch
from test_sentinel_scenarios import heard, stays


def is_linked(replica):
    return replica.info('replication').get('master_link_status') == 'up'


def start_watched(lab, options=None, count=1, binary=DUNLIN_SERVER):
    """A primary with 100 keys, its replica, and sentinels that know both."""
    options = {**AT_ONCE, **(options or {})}
    primary = lab.node(options, binary=binary)
    replica = lab.node({**options, 'replicaof': '127.0.0.1 %d' % primary.port}, binary=binary)
    wait_for(lambda: is_linked(replica), 'the replica is linked')
    primary.fill(100, 'x')
    primary.wait_replicated(replica)
    sentinels = [add_sentinel(lab, watch(primary, count // 2 + 1)).start() for _ in range(count)]
    for each in sentinels:
        wait_for(lambda: each.info('sentinel')['master0'].endswith('slaves=1,sentinels=%d' % count), 'it knows all')
        wait_for(lambda: each.ask('CANDIDATES', NAME)[0][1] == b'ok', 'it has asked the replica')
        assert each.ask('FLUSHCONFIG') == b'OK'
    return primary, replica, sentinels


def kill(*processes):
    for each in processes:
        each.kill()


def start(*processes):
    for each in processes:
        each.start()


def delay_synchronization(primary):
    primary.options['repl-diskless-sync-delay'] = 60
    primary.write_conf()


@pytest.mark.parametrize('has_fresh_files', [False, True], ids=['own-files', 'fresh-files'])
def test_sentinels_that_restart_with_an_empty_primary_promote_the_replica(lab, has_fresh_files):
    primary, replica, sentinels = start_watched(lab, count=3)
    kill(primary, *sentinels)
    for each in sentinels if has_fresh_files else []:
        each.write_conf()
    delay_synchronization(primary)
    primary.start()
    primary.fill(30, 'new')
    start(*sentinels)
    assert wait_switched(sentinels, primary) == replica.port
    wait_for(lambda: is_linked(primary), 'the former primary follows', 40)
    assert primary.call('DBSIZE') == replica.call('DBSIZE') == 100


@pytest.mark.parametrize('has_dump', [False, True], ids=['empty', 'older-dump'])
def test_a_replica_waits_for_sentinels_that_start_after_the_primary(lab, has_dump):
    primary, replica, (sentinel,) = start_watched(lab)
    primary.call('SET', 'key', 'old')
    if has_dump:
        primary.call('SAVE')
    primary.call('SET', 'key', 'new')
    primary.wait_replicated(replica)
    acknowledged = int(replica.info('replication')['master_repl_offset'])
    wait_for(lambda: int(replica.info('replication')['master_repl_offset']) > acknowledged + 600, 'the replica is watched')
    kill(sentinel, primary)
    sentinel.write_conf()
    primary.start()
    wait_for(lambda: 'so that sentinels can promote' in replica.log_text(), 'the replica has the snapshot')
    sentinel.start()
    assert wait_switched([sentinel], primary) == replica.port
    assert replica.call('GET', 'key') == b'new'


@pytest.mark.parametrize('has_dump, new_count, delay_s', [(False, 300, 0), (False, 30, 15), (True, 1, 0), (True, 1000, 15)],
                         ids=['empty-refilled', 'empty-late', 'dump-one-write', 'dump-late'])
def test_a_rescue_does_not_cost_more_than_it_saves(lab, has_dump, new_count, delay_s):
    primary, replica, (sentinel,) = start_watched(lab, {'save': '3600 1'})
    if has_dump:
        primary.call('SAVE')
    primary.call('SET', 'last', 1)
    primary.wait_replicated(replica)
    kill(sentinel, primary)
    replica.stop()
    primary.start()
    for i in range(new_count):
        primary.call('SET', 'new' if has_dump else 'new:%d' % i, i)
    primary.call('SAVE')
    assert primary.info('replication')['changes_since_start'] == str(new_count)
    time.sleep(delay_s)
    start(replica, sentinel)
    wait_for(lambda: is_linked(replica), 'the replica follows', 60)
    assert 'would discard the writes' in sentinel.log_text() and '+sdown master' not in sentinel.log_text()
    assert replica.call('DBSIZE') == (101 if has_dump else new_count)
    assert os.listdir(os.path.join(replica.folder, 'lost+found'))


def test_a_replica_that_restarts_from_its_dump_waits_for_the_sentinels(lab):
    primary, replica, (sentinel,) = start_watched(lab)
    replica.call('SAVE')
    kill(sentinel, primary, replica)
    start(primary, sentinel, replica)
    assert wait_switched([sentinel], primary) == replica.port
    assert replica.call('DBSIZE') == 100


def test_a_replica_does_not_wait_for_ever_for_sentinels(lab):
    primary, replica, (sentinel,) = start_watched(lab)
    kill(sentinel, primary)
    primary.start()
    wait_for(lambda: is_linked(replica) and replica.call('DBSIZE') == 0, 'it synchronizes', 60)


@pytest.mark.parametrize('appendonly', ['no', 'yes'])
def test_a_primary_that_restarts_from_older_files_is_replaced(lab, appendonly):
    primary, replica, (sentinel,) = start_watched(lab, {'appendonly': appendonly, 'save': '3600 1'})
    sentinel.ask('SET', NAME, 'down-after-milliseconds', 30000)
    primary.call('SET', 'key', 'old')
    primary.stop()
    sizes = {path: os.path.getsize(path) for path in glob.glob(os.path.join(primary.folder, 'appendonlydir', '*.incr.aof'))}
    primary.start()
    wait_for(lambda: is_linked(replica), 'the replica is linked again', 30)
    primary.call('SAVE')
    primary.call('SET', 'key', 'new')
    primary.call('SET', 'another', 'new')
    primary.wait_replicated(replica)
    assert '+sdown' not in heard(sentinel)
    kill(primary, sentinel)
    for path, size in sizes.items():  # As a power cut does. A copied file would be a restore.
        os.truncate(path, size)
    delay_synchronization(primary)
    start(primary, sentinel)
    assert wait_switched([sentinel], primary) == replica.port
    wait_for(lambda: primary.call('GET', 'key') == b'new', 'the former primary gets the newest data', 40)


@pytest.mark.parametrize('order', ['prs', 'psr', 'spr', 'srp', 'rsp', 'rps'])
def test_a_restored_primary_wins_in_any_order_of_starts(lab, order):
    primary, replica, (sentinel,) = start_watched(lab, {'save': '3600 1'})
    sentinel.ask('SET', NAME, 'down-after-milliseconds', 30000)
    dump = os.path.join(primary.folder, 'dump.rdb')
    primary.call('SAVE')
    shutil.copy(dump, dump + '.backup')
    primary.fill(500, 'unwanted')
    primary.wait_replicated(replica)
    for each in sentinel, replica, primary:
        each.stop()
    shutil.copy(dump + '.backup', dump)
    for letter in order:
        {'p': primary, 'r': replica, 's': sentinel}[letter].start()
        time.sleep(4)
    wait_for(lambda: is_linked(replica), 'the replica follows', 5)
    assert (primary.role(), primary.call('DBSIZE'), replica.call('DBSIZE')) == ('master', 100, 100)
    assert 'so that sentinels can promote' not in replica.log_text() and '+sdown master' not in sentinel.log_text()


def test_a_restored_redis_primary_wins(lab):
    primary, replica, (sentinel,) = start_watched(lab, {'save': '3600 1'}, binary=REDIS_SERVER)
    dump = os.path.join(primary.folder, 'dump.rdb')
    primary.call('SAVE')
    shutil.copy(dump, dump + '.backup')
    primary.fill(500, 'unwanted')
    primary.wait_replicated(replica)
    for each in sentinel, replica, primary:
        each.stop()
    shutil.copy(dump + '.backup', dump)
    delay_synchronization(primary)
    start(primary, replica, sentinel)
    stays(lambda: '+sdown' not in heard(sentinel), 12, 'the primary counts as down')


def test_a_replica_that_has_missed_a_restore_does_not_undo_it_after_a_crash(lab):
    primary, replica, (sentinel,) = start_watched(lab, {'save': '3600 1'})
    late = lab.node({**AT_ONCE, 'save': '3600 1', 'replicaof': '127.0.0.1 %d' % primary.port})
    wait_for(lambda: sentinel.info('sentinel')['master0'].endswith('slaves=2,sentinels=1'), 'it knows both replicas')
    dump = os.path.join(primary.folder, 'dump.rdb')
    primary.call('SAVE')
    shutil.copy(dump, dump + '.backup')
    primary.fill(500, 'unwanted')
    primary.wait_replicated(replica, late)
    for each in sentinel, replica, late, primary:
        each.stop()
    shutil.copy(dump + '.backup', dump)
    start(primary, replica)
    wait_for(lambda: is_linked(replica), 'one replica has the restored data')
    time.sleep(2)
    primary.kill()
    delay_synchronization(primary)
    start(primary, late, sentinel)
    assert primary.info('replication')['restored_data'] == '0'
    stays(lambda: '+sdown master' not in heard(sentinel), 12, 'the primary counts as down')


@pytest.mark.parametrize('appendonly', ['no', 'yes'])
def test_flushall_and_a_clean_restart_cause_no_failover(lab, appendonly):
    primary, replica, (sentinel,) = start_watched(lab, {'appendonly': appendonly, 'save': '3600 1'})
    replica.stop()
    primary.call('FLUSHALL')
    primary.stop()
    sentinel.stop()
    delay_synchronization(primary)
    start(primary, replica)
    assert replica.call('DBSIZE') == 100
    sentinel.start()
    stays(lambda: '+sdown' not in heard(sentinel), 5, 'the primary counts as down')


@pytest.mark.parametrize('appendonly', ['no', 'yes'])
def test_a_replica_that_is_detached_after_a_clean_restart_causes_no_failover(lab, appendonly):
    primary, replica, (sentinel,) = start_watched(lab, {'appendonly': appendonly, 'save': '3600 1'})
    sentinel.ask('SET', NAME, 'down-after-milliseconds', 30000)
    primary.stop()
    primary.start()
    wait_for(lambda: is_linked(replica) and '+reboot' in heard(sentinel), 'the restart is over', 30)
    primary.call('SET', 'replicated', 'new')
    primary.wait_replicated(replica)
    replica.call('REPLICAOF', 'NO', 'ONE')
    replica.call('CLIENT', 'KILL', 'TYPE', 'normal')  # The sentinel asks for INFO when it reconnects.
    primary.call('SET', 'last', 'new')
    wait_for(lambda: '+convert-to-slave' in heard(sentinel), 'a server is demoted', 40)
    assert (sentinel.address_of_primary()[1], primary.call('GET', 'last')) == (primary.port, b'new')


def test_hello_messages_are_no_writes(lab):
    primary, replica, _ = start_watched(lab)
    primary.call('SET', 'key', 'last')
    end = int(primary.info('replication')['master_repl_offset'])
    wait_for(lambda: int(replica.info('replication')['master_repl_offset']) > end + 300, 'hello messages arrive')
    assert int(replica.info('replication')['repl_last_write_offset']) in range(1, end + 1)


def test_a_new_server_at_the_address_of_the_primary_is_demoted_and_saves_its_data(lab):
    primary, replica, (sentinel,) = start_watched(lab)
    kill(primary, sentinel)
    recreated = lab.node({'save': '3600 1', 'repl-diskless-sync-delay': 60}, port=primary.port, name='recreated')
    recreated.fill(50, 'new')
    sentinel.start()
    wait_for(lambda: is_linked(recreated), 'the new server follows', 40)
    assert (recreated.call('DBSIZE'), sentinel.address_of_primary()[1]) == (100, replica.port)
    assert os.listdir(os.path.join(recreated.folder, 'lost+found'))


@pytest.mark.parametrize('lost', ['replica', 'former-primary'])
def test_an_unrelated_server_at_a_lost_address_keeps_its_data(lab, lost):
    primary, replica, (sentinel,) = start_watched(lab)
    gone, left = (replica, primary) if lost == 'replica' else (primary, replica)
    gone.kill()
    if gone is primary:
        wait_for(lambda: '+switch-master' in heard(sentinel), 'the failover ends')
        assert sentinel.ask('FLUSHCONFIG') == b'OK'
    sentinel.kill()
    unrelated = lab.node({'repl-diskless-sync-delay': 60}, port=gone.port, name='unrelated')
    unrelated.fill(500, 'other')
    sentinel.start()
    wait_for(lambda: '+forget-replica' in heard(sentinel), 'the address is given up', 40)
    assert (unrelated.role(), unrelated.call('DBSIZE')) == ('master', 500)
    assert (left.role(), left.call('DBSIZE'), sentinel.address_of_primary()[1]) == ('master', 100, left.port)


@pytest.mark.parametrize('binary', [DUNLIN_SERVER, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_a_former_primary_is_taken_back_after_everything_has_restarted(lab, binary):
    primary, replica, (sentinel,) = start_watched(lab, {'appendonly': 'yes'}, binary=binary)
    primary.stop()
    wait_for(lambda: '+switch-master' in heard(sentinel), 'the failover ends')
    replica.call('FLUSHALL')
    replica.call('SET', 'key', 'new')
    sentinel.stop()
    replica.stop()
    start(primary, replica, sentinel)
    wait_for(lambda: is_linked(primary), 'the former primary follows', 40)
    assert primary.call('KEYS', '*') == [b'key']
