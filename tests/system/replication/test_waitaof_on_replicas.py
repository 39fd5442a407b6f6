"""WAITAOF returns when a replica has the write on its disk, however it got there, and not before."""
import pytest

from harness import wait_for
from resp import ReplyError

QUIET = {'repl-diskless-sync-delay': 0, 'repl-ping-replica-period': 600, 'repl-timeout': 900}
LOGGED = {**QUIET, 'appendonly': 'yes'}
ALWAYS = {**LOGGED, 'appendfsync': 'always'}


def primary_with_offsets(lab):
    primary, replica = lab.node(LOGGED), lab.node(QUIET)
    replica.follow(primary)
    return primary, replica


@pytest.mark.parametrize('policy', ['always', 'everysec'])
def test_a_write_that_came_in_the_snapshot_counts(lab, policy):
    primary, _ = primary_with_offsets(lab)
    with primary.connect() as writer:
        writer.call('SET', 'key', 1)
        writer.send('WAITAOF', 0, 3, 0)
        for _ in range(3):
            lab.node({**LOGGED, 'appendfsync': policy}).follow(primary)
        assert writer.read()[1] == 3


def test_a_log_that_is_switched_on_later_counts_from_then_on(lab):
    primary, replica = lab.node(LOGGED), lab.node({**ALWAYS, 'appendonly': 'no'})
    with primary.connect() as writer:
        writer.call('SET', 'before the first replica', 1)
        replica.follow(primary)
        assert writer.call('WAIT', 1, 0) == 1
        assert writer.call('WAITAOF', 0, 1, 100)[1] == 0
        writer.call('SET', 'key', 1)
        writer.send('WAITAOF', 0, 1, 0)
        primary.wait_replicated(replica)
        replica.call('CONFIG', 'SET', 'appendonly', 'yes')
        assert writer.read()[1] == 1


def test_what_changes_no_data_needs_no_fsync_also_after_a_promotion(lab):
    primary, heir, sibling = (lab.node(ALWAYS) for _ in range(3))
    heir.follow(primary)
    sibling.follow(heir)
    with heir.connect() as writer:
        heir.call('REPLICAOF', 'NO', 'ONE')
        writer.call('SET', 'key', 1)
        assert writer.call('WAITAOF', 1, 1, 0) == [1, 1]
        writer.call('PUBLISH', 'channel', 'message')
        assert writer.call('WAITAOF', 1, 1, 0) == [1, 1]
    assert heir.info('stats')['sync_full'] == '1'


def test_the_wait_for_the_own_disk_ends_when_the_log_is_switched_off(lab):
    node = lab.node({**LOGGED, 'appendfsync': 'no'})
    with node.connect() as writer:
        writer.call('SET', 'key', 1)
        writer.send('WAITAOF', 1, 0, 0)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1', 'it waits')
        node.call('CONFIG', 'SET', 'appendonly', 'no')
        reply = writer.read()
        assert isinstance(reply, ReplyError) and 'appendonly is disabled' in str(reply)


def test_a_script_counts_only_replicas_with_the_clients_writes(lab):
    primary, replica = lab.node(), lab.node({'appendonly': 'yes', 'appendfsync': 'always'})
    replica.follow(primary)
    script = "return {redis.call('WAIT', 1, 0), redis.call('WAITAOF', 0, 1, 0)[2]}"
    with primary.connect() as client:
        client.call('SET', 'k', 1)
        assert client.call('WAITAOF', 0, 1, 0) == [0, 1]
        assert client.call('EVAL', script, 0) == [1, 1]
        replica.pause()
        client.call('SET', 'k', 2)
        assert client.call('EVAL', script, 0) == [0, 0]
    replica.resume()
