"""A promotion or a restart costs no full synchronisation where the history can be continued."""
import time

from harness import wait_for

QUIET = {'repl-diskless-sync-delay': 0, 'repl-ping-replica-period': 600, 'repl-timeout': 900}


def syncs(node):
    stats = node.info('stats')
    return int(stats['sync_full']), int(stats['sync_partial_ok'])


def replica_of(lab, primary, options):
    replica = lab.node({**QUIET, **options, 'replicaof': '127.0.0.1 %d' % primary.port})
    wait_linked(replica)
    return replica


def wait_linked(replica):
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the link is up')


def test_the_backlog_of_a_promoted_replica_lives_from_the_promotion_on(lab):
    ttl_s = 3
    primary = lab.node(QUIET)
    heir = replica_of(lab, primary, {'repl-backlog-ttl': ttl_s})
    wait_for(lambda: int(heir.info('server')['uptime_in_seconds']) > ttl_s, 'it has run for longer than that')
    promoted = time.monotonic()
    heir.call('REPLICAOF', 'NO', 'ONE')
    wait_for(lambda: heir.info('replication')['repl_backlog_active'] == '0', 'the backlog is freed in the end')
    assert time.monotonic() - promoted >= ttl_s


def test_a_replica_that_is_promoted_right_after_its_restart_is_continued(lab):
    primary = lab.node(QUIET)
    heir, sibling = (replica_of(lab, primary, {'save': '3600 1'}) for _ in range(2))
    primary.call('SET', 'key', 1)
    primary.wait_replicated(heir, sibling)
    primary.kill()
    heir.stop()
    heir.start().call('REPLICAOF', 'NO', 'ONE')
    heir.call('INCR', 'key')
    sibling.follow(heir)
    heir.wait_replicated(sibling)
    assert syncs(heir) == (0, 1) and sibling.call('GET', 'key') == b'2'


def test_a_dump_that_is_saved_without_a_link_keeps_the_selected_database(lab):
    primary = lab.node(QUIET)
    replica = replica_of(lab, primary, {'save': '3600 1'})
    with primary.connect() as writer:
        writer.call('SELECT', 3)
        writer.call('SET', 'key', 1)
        primary.wait_replicated(replica)
        replica.stop()
        primary.pause()
        replica.start().stop()
        primary.resume()
        writer.call('INCR', 'key')
    wait_linked(replica.start())
    primary.wait_replicated(replica)
    with replica.connect() as reader:
        reader.call('SELECT', 3)
        assert reader.call('GET', 'key') == b'2'
