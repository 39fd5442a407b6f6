"""With appendfsync always, a first base that fails or hangs ends the wait of the replies with an error (adr/0270)."""
import os

import pytest

from harness import is_stand_in, wait_for
from resp import Closed, ReplyError

pytestmark = pytest.mark.skipif(is_stand_in(), reason='a real server acknowledges writes without a base')

OPTIONS = {'appendfsync': 'always', 'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}
BASE = 'temp-rewriteaof*'


def fail(node, operation='write', name=BASE):
    node.call('DEBUG', 'DISK-FAULT', 'ENOSPC', operation, 1, name)


def repair(node):
    node.call('DEBUG', 'DISK-FAULT', 'OFF')


def hold_base(stuck_disk, node):
    stuck_disk.hold('sync', os.path.join(node.folder, 'appendonlydir', BASE))


def switch_on_and_hold(stuck_disk, node):
    hold_base(stuck_disk, node)
    node.call('CONFIG', 'SET', 'appendonly', 'yes')
    wait_for(lambda: stuck_disk.count > 0, 'the base hangs')


def wait_until_held(node, count):
    wait_for(lambda: int(node.info('persistence')['aof_current_size']) > 0, 'a write is logged')
    wait_for(lambda: int(node.info('clients')['clients_awaiting_durability']) == count, 'the replies wait')


def expect_refusal(node):
    with pytest.raises(ReplyError, match='MISCONF'):
        node.call('SET', 'refused', 1, timeout=10.0)
    assert node.call('EXISTS', 'refused') == 0
    assert node.info('persistence')['aof_last_write_status'] == 'err'


def expect_recovery(node):
    wait_for(lambda: node.call('SET', 'after', 'durable') == b'OK', 'writes are taken again')
    assert node.info('persistence')['aof_last_write_status'] == 'ok'
    node.kill()
    node.options['appendonly'] = 'yes'
    node.write_conf()
    assert node.start().call('GET', 'after') == b'durable'


def start_replica_without_base(lab, primary):
    replica = lab.node({**OPTIONS, 'appendonly': 'yes'})
    fail(replica)
    replica.follow(primary)
    wait_for(lambda: replica.info('persistence')['aof_last_bgrewrite_status'] == 'err', 'the base fails')
    return replica


def test_a_failed_base_ends_the_held_replies(stuck_disk, lab, workers):
    node = lab.node(OPTIONS, workers=workers)
    switch_on_and_hold(stuck_disk, node)
    with node.connect(timeout=10.0) as writer, node.connect(timeout=10.0) as pipeline, node.connect(timeout=10.0) as reader:
        writer.call('PING')
        writer.send('SET', 'held', 'in memory')
        pipeline.send_raw(b'SET first 1\r\nSET second 2\r\n')
        wait_until_held(node, 2)
        reader.send('GET', 'held')
        wait_until_held(node, 3)
        fail(node, 'rename', '*.base.rdb')
        stuck_disk.release()
        assert str(writer.read()).startswith('MISCONF')
        assert reader.read() == b'in memory'
        assert writer.call('DBSIZE') == 3
        assert writer.call('WAITAOF', 1, 0, 50) == [0, 0]
        assert str(pipeline.read()).startswith('MISCONF')
        with pytest.raises(Closed):  # One error stands for both replies.
            pipeline.read()
        expect_refusal(node)
        writer.send('WAITAOF', 1, 0, 0)
        repair(node)
        assert writer.read() == [1, 0]
    expect_recovery(node)


@pytest.mark.parametrize('request_words', [['FLUSHALL'], ['EVAL', "return redis.call('SET', 'key', 1)", 0],
                                           ['FT.CREATE', 'index', 'SCHEMA', 'name', 'TAG']], ids=lambda words: words[0])
def test_no_kind_of_write_is_acknowledged_by_a_failure(stuck_disk, lab, request_words):
    node = lab.node({**OPTIONS, 'save': '3600 1'})
    switch_on_and_hold(stuck_disk, node)
    with node.connect(timeout=10.0) as writer:
        writer.send(*request_words)
        wait_until_held(node, 1)
        fail(node, 'rename', '*.base.rdb')
        stuck_disk.release()
        assert str(writer.read()).startswith('MISCONF')


def test_a_base_that_hangs_ends_the_held_replies(stuck_disk, lab):
    node = lab.node(OPTIONS)
    switch_on_and_hold(stuck_disk, node)
    stuck_disk.hold_all_syncs(node.folder)
    with pytest.raises(ReplyError, match='MISCONF'):
        node.call('SET', 'held', 'in memory', timeout=15.0)
    assert node.call('GET', 'held') == b'in memory'
    expect_refusal(node)
    stuck_disk.release()
    expect_recovery(node)


@pytest.mark.parametrize('operation', ['write', 'sync'])
def test_a_failure_of_the_first_increment_does_not_end_the_process(stuck_disk, lab, operation):
    node = lab.node(OPTIONS)
    switch_on_and_hold(stuck_disk, node)
    fail(node, operation, 'temp-*.incr')
    with node.connect(timeout=10.0) as writer:
        writer.send('SET', 'held', 1)
        wait_for(lambda: node.info('persistence')['aof_last_write_status'] == 'err', 'the increment fails')
        stuck_disk.release()
        assert str(writer.read()).startswith('MISCONF')
    repair(node)
    expect_recovery(node)


def test_a_read_that_finds_an_expired_key_is_served(lab):
    node = lab.node(OPTIONS)
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    node.call('SET', 'brief', 1, 'PX', 300)
    fail(node)
    node.call('CONFIG', 'SET', 'appendonly', 'yes')
    wait_for(lambda: node.info('persistence')['aof_last_bgrewrite_status'] == 'err', 'the base fails')
    with node.connect(timeout=10.0) as reader:
        assert reader.is_silent(0.3)
        assert reader.call('GET', 'brief') is None


def test_everysec_serves_meanwhile_and_repeated_failures_delay_no_attempt(lab):
    node = lab.node({**OPTIONS, 'appendfsync': 'everysec'})
    fail(node)
    node.call('CONFIG', 'SET', 'appendonly', 'yes')

    def has_failed_often():
        info = node.info('persistence')
        if info['aof_rewrite_in_progress'] == '0' and int(info['aof_rewrites_consecutive_failures']) < 3:
            node.call('BGREWRITEAOF')
        return int(info['aof_rewrites_consecutive_failures']) >= 3
    wait_for(has_failed_often, 'three attempts fail')
    with node.connect() as writer:
        assert writer.call('SET', 'key', 1) == b'OK'
        node.call('CONFIG', 'SET', 'appendfsync', 'always')
        expect_refusal(node)
        node.call('CONFIG', 'SET', 'appendfsync', 'everysec')
        assert writer.call('SET', 'key', 2) == b'OK'
        repair(node)
        assert writer.call('WAITAOF', 1, 0, 15000) == [1, 0]


def test_a_replica_without_a_base_says_so_and_refuses_writes_once_promoted(lab):
    primary = lab.node(OPTIONS)
    replica = start_replica_without_base(lab, primary)
    primary.call('SET', 'old', 'kept')
    primary.wait_replicated(replica)
    assert replica.call('PING') == b'PONG'
    assert replica.info('persistence')['aof_last_write_status'] == 'err'
    replica.call('REPLICAOF', 'NO', 'ONE')
    expect_refusal(replica)
    assert replica.call('GET', 'old') == b'kept'
    repair(replica)
    expect_recovery(replica)


def test_a_failover_does_not_wait_without_end_for_a_base(lab):
    primary = lab.node(OPTIONS)
    replica = start_replica_without_base(lab, primary)
    wait_for(lambda: primary.call('FAILOVER', 'TO', '127.0.0.1', replica.port), 'the replica is online')
    assert primary.call('SET', 'paused', 1, timeout=15.0) == b'OK'
    assert [primary.role(), replica.role()] == ['master', 'slave']


@pytest.mark.parametrize('log, ending', [('no', 'kill'), ('yes', 'kill'), ('no', 'terminate')])
def test_a_replica_without_a_base_ranks_behind_one_that_can_serve(lab, log, ending):
    cluster = lab.cluster(3, 2, {**OPTIONS, 'cluster-metadata-log': log, 'shutdown-timeout': 3600})
    primary = cluster.owner_of(0)
    broken, sound = (node for node in cluster.nodes if node.info('replication').get('master_port') == str(primary.port))
    sound.call('CONFIG', 'SET', 'cluster-replica-priority', 100)
    fail(broken)
    broken.call('CONFIG', 'SET', 'appendonly', 'yes')
    wait_for(lambda: broken.info('persistence')['aof_last_write_status'] == 'err', 'the base fails')
    primary.call('CONFIG', 'SET', 'repl-ping-replica-period', 3600)  # A ping that reaches only one of them would decide.
    primary.call('SET', '3560', 'kept')  # Its slot is 0.
    for replica in broken, sound:
        primary.wait_replicated(replica)
    getattr(primary.process, ending)()
    wait_for(lambda: 'master' in (broken.role(), sound.role()), 'a replica takes over', 60)
    assert wait_for(lambda: sound.call('GETSET', '3560', 'new'), 'it serves') == b'kept'
