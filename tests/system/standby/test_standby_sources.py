"""One server and a group under sentinels as sources, chains of standbys, and a start without the given node."""
import contextlib
import re
import time
from datetime import datetime

import pytest

from harness import REDIS_SERVER, run, wait_for
from resp import Closed, ReplyError, slot_of
from standby_pair import Pair, make_cluster
from standby_sources import GROUP, Group, Server
from test_standby import PATIENT, make_pair, write
from test_standby_stream import ACROSS_SLOTS

DATABASES = {**PATIENT, 'cluster-databases': 4}


@pytest.mark.parametrize('binary, unsharded', [(REDIS_SERVER, {}), (None, {}), pytest.param(
    REDIS_SERVER, {'cluster-unsharded-databases': 1}, marks=pytest.mark.deep)], ids=['redis', 'dunlin', 'unsharded'])
def test_one_server_is_followed_with_its_databases_and_its_commands_across_slots(lab, binary, unsharded):
    with Pair(lab, Server(lab, binary=binary), make_cluster(lab, 2, 0, {**DATABASES, **unsharded})) as pair:
        source = pair.source.nodes[0]
        with source.connect() as client:
            client.call_all([['SELECT', 1], ['MSET', 'one', 1, 'two', 2]])
            pair.follow()
            pair.assert_equal()
            for db in 0, 1:
                client.call_all([['SELECT', db], *ACROSS_SLOTS, ['RPUSH', 'ids', 2, 1], ['MSET', 'w1', 'x', 'w2', 'y'],
                                 ['SORT', 'ids', 'GET', 'w*', 'STORE', '{ids}sorted'], ['MOVE', 'w1', 2 + db],
                                 ['COPY', 'w2', 'w3', 'DB', 2 + db], ['APPEND', 'w2', 'z']])
                pair.assert_equal()
            client.call_all([['FLUSHDB'], ['SELECT', 9], ['FLUSHDB']])
            pair.assert_equal()
            assert pair.copied_slots() == 16384
            client.call('SWAPDB', 2, 3)
        pair.assert_equal()
        assert 'the stream has SWAPDB' in pair.log.read_text()


def test_a_queue_that_never_rests_is_followed_without_snapshots(lab):
    with Pair(lab, Server(lab, binary=REDIS_SERVER), make_cluster(lab, 2, 0, PATIENT)) as pair:
        pair.follow()
        pair.wait_current()
        began, count = time.monotonic(), 0
        with pair.source.nodes[0].connect() as client:
            while time.monotonic() < began + 2:
                count += 1
                client.call_all([['LPUSH', 'jobs', count], ['RPOPLPUSH', 'jobs', 'working'], ['LTRIM', 'working', 0, 9],
                                 ['SET', f'draft{count}', count], ['RENAME', f'draft{count}', f'page{count % 50}']])
                time.sleep(0.002)
        pair.assert_equal()
        assert pair.copied_slots() == 16384


def test_a_server_that_can_not_be_followed_is_refused_with_the_reason(lab):
    with Pair(lab, Server(lab), make_cluster(lab, 1, 0, DATABASES)) as pair:
        first, other = pair.source, Server(lab)
        with first.nodes[0].connect() as client:
            client.call_all([['SET', 'a', 1], ['SELECT', 4], ['SET', 'a', 1]])
            assert pair.follow().wait(30) == 1 and 'cluster-databases than the source, which needs 5' in pair.log.read_text()
            client.call('FLUSHDB')
        pair.follow()
        pair.assert_equal()
        pair.source = other
        assert pair.follow().wait(30) == 1 and 'standby of another' in pair.log.read_text()
        other.nodes[0].follow(first.nodes[0])
        assert pair.follow().wait(30) == 1 and 'it is a replica' in pair.log.read_text()


@pytest.mark.parametrize('binary', [None, pytest.param(REDIS_SERVER, marks=pytest.mark.deep)], ids=['dunlin', 'redis'])
def test_a_group_is_followed_through_its_failover(lab, binary):
    group = Group(lab, binary=binary, sentinel_count=1, sentinel_options={'requirepass': 'watchword'})
    with Pair(lab, group, make_cluster(lab, 1, 0, PATIENT)) as pair:
        login = '--cluster-from-sentinel-pass', 'watchword'
        assert pair.follow().wait(30) == 1 and 'NOAUTH' in pair.log.read_text()
        assert pair.follow(*login, '--cluster-from-master', 'other').wait(30) == 1 and f'groups: {GROUP}' in pair.log.read_text()
        pair.follow(*login)
        old = group.primaries()[0]
        old.call('INCR', 'n')
        pair.assert_equal()
        group.fail_over()
        with contextlib.suppress(ReplyError, Closed, OSError):  # The sentinel may have demoted it already.
            old.call('SET', 'deposed', 1)
        wait_for(lambda: 'The sentinels name' in pair.log.read_text(), 'the follower has heard of it')
        group.primaries()[0].call('INCR', 'n')
        pair.assert_equal()
        assert pair.standby.nodes[0].call('GET', 'n') == b'2' and pair.copied_slots() <= 16385


@pytest.mark.deep
def test_a_group_is_found_while_its_given_sentinel_is_down_and_halts_the_link_when_it_is_empty(lab):
    with Pair(lab, Group(lab), make_cluster(lab, 1, 0, PATIENT)) as pair:
        group, seed = pair.source, pair.seed()
        group.primaries()[0].call('INCR', 'n')
        pair.follow()
        wait_for(lambda: 'has all slots' in pair.log.read_text(), 'the first copy has ended')
        pair.kill()
        group.sentinels[0].kill()
        follower = pair.start(pair.words('follow', '--cluster-from', seed))
        group.primaries()[0].call('INCR', 'n')
        pair.assert_equal()
        for node in group.nodes:
            node.kill()
        for node in group.nodes:
            node.start()
        assert follower.wait(60) == 1 and pair.standby.nodes[0].call('GET', 'n') == b'2'


def test_a_follower_starts_while_the_given_nodes_are_down(lab):
    with make_pair(lab, (1, 1), (1, 1)) as pair:
        for cluster in pair.source, pair.standby:
            cluster.nodes.sort(key=lambda node: node.role() == 'master')
        words = pair.words('follow', '--cluster-from', pair.seed())
        pair.follow()
        wait_for(lambda: 'has all slots' in pair.log.read_text(), 'the first copy has ended')
        pair.kill()
        for cluster in pair.source, pair.standby:
            cluster.nodes[0].kill()
        write(pair.source)
        pair.start(words)
        pair.assert_equal()
        assert re.match(r'\d{4}-\d\d-\d\dT[\d:.]{12}Z >>> Copying 16384 slots from \S+ \(first copy', pair.log.read_text())


def test_a_follower_waits_for_a_source_that_it_has_followed(lab):
    with make_pair(lab, options={'save': '3600 1'}) as pair:
        words = pair.words('follow', '--cluster-from', pair.seed())
        pair.follow()
        pair.assert_equal()
        pair.kill()
        pair.source.nodes[0].stop()
        pair.start(words)
        wait_for(lambda: "Can't use the source" in pair.log.read_text(), 'the follower has tried')
        pair.source.nodes[0].start()
        pair.source.wait_ok()
        write(pair.source)
        pair.assert_equal()


def test_the_lag_is_true_through_a_chain(lab):
    with make_pair(lab) as first, Pair(lab, first.standby, make_cluster(lab, 1, 0, PATIENT)) as second:
        first.follow()
        first.wait_current()
        second.follow()
        write(first.source)
        first.source.nodes[0].call('FLUSHDB')
        write(first.source)
        second.assert_equal()
        first.kill()
        stopped = time.time()
        wait_for(lambda: time.time() > stopped + 1.5, 'some heartbeats have passed')
        assert float(second.standby.nodes[0].info('replication')['standby_lag_seconds']) > 1.4
        first.follow()
        second.wait_current()


def test_a_shutdown_of_redis_does_not_wait_for_the_follower(lab):
    server = Server(lab, {'shutdown-timeout': 600}, REDIS_SERVER)
    with Pair(lab, server, make_cluster(lab, 1, 0, PATIENT)) as pair:
        pair.follow()
        pair.wait_current()
        server.nodes[0].call('SET', 'last', 1)
        with pytest.raises((Closed, ConnectionError)):
            server.nodes[0].call('SHUTDOWN')
        wait_for(lambda: pair.standby.nodes[0].call('GET', 'last'), 'the standby has the last write')


@pytest.mark.deep
def test_a_frozen_primary_does_not_hold_up_the_other_shards(lab):
    with make_pair(lab, (2, 0)) as pair:
        frozen, healthy = pair.source.owner_of(0), pair.source.owner_of(slot_of('a'))
        for node in frozen, healthy:
            node.call('ACL', 'SETUSER', 'follower', 'on', '>secret', '+@all', '~*')
        pair.follow('--cluster-from-user', 'follower', '--cluster-from-pass', 'secret')
        pair.wait_current()
        frozen.pause()
        # The follower asks that node for its functions once a second.
        for count in range(1, 30):
            healthy.call('INCR', 'a')
            wait_for(lambda: pair.standby.nodes[0].call('GET', 'a') == b'%d' % count, 'the write has arrived', 8)
        frozen.resume()


@pytest.mark.deep
def test_a_copy_that_the_standby_refuses_is_repeated_less_and_less_often(lab):
    with Pair(lab, Server(lab, binary=REDIS_SERVER), make_cluster(lab, 1, 0, DATABASES)) as pair:
        pair.follow()
        pair.wait_current()
        with pair.source.nodes[0].connect() as client:
            client.call_all([['SET', 'a', 1], ['SELECT', 9], ['SET', 'a', 1]])
            wait_for(lambda: 'begins in 8 seconds' in pair.log.read_text(), 'the third copy has failed', 60)
            client.call('FLUSHDB')
        pair.assert_equal()
        times = [datetime.fromisoformat(text) for text in re.findall(r'(\S+)Z >>> Copying', pair.log.read_text())]
        assert (times[-1] - times[-2]).total_seconds() >= 8


def test_a_source_without_psync_is_refused_before_the_target_changes(lab):
    with Pair(lab, Server(lab, {'rename-command': 'PSYNC hidden'}, REDIS_SERVER), make_cluster(lab, 1, 0, PATIENT)) as pair:
        assert pair.follow().wait(30) == 1 and 'has no PSYNC' in pair.log.read_text()
        assert pair.standby.nodes[0].call('INCR', 'a') == 1


@pytest.mark.parametrize('kind', [Server, Group, lambda lab: make_cluster(lab, 1, 0, PATIENT)],
                         ids=['server', 'group', 'cluster'])
def test_a_follower_of_another_source_is_refused_before_and_after_the_first_copy(lab, kind):
    ours, theirs = Server(lab, {'rdb-key-save-delay': 10 ** 6}, REDIS_SERVER), kind(lab)
    with Pair(lab, ours, make_cluster(lab, 2, 0, PATIENT)) as pair:
        ours.nodes[0].fill(1000, 'ours')
        theirs.primaries()[0].call('SET', 'theirs', 1)

        def expect_refusal():
            done = pair.run('follow', '--cluster-from', getattr(theirs, 'sentinels', theirs.nodes)[0].address, check=False)
            assert done.returncode == 1 and 'standby of another cluster or server' in done.stdout + done.stderr

        first = pair.follow()
        wait_for(lambda: 'Copying' in pair.log.read_text(), 'the first copy has begun')
        expect_refusal()
        assert first.poll() is None
        pair.kill()
        expect_refusal()
        ours.nodes[0].options['rdb-key-save-delay'] = 0
        ours.nodes[0].write_conf()
        ours.nodes[0].restart().fill(1000, 'ours')
        follower = pair.follow()
        pair.assert_equal()
        expect_refusal()
        ours.nodes[0].call('SET', 'later', 1)
        pair.assert_equal()
        assert follower.poll() is None


def test_of_two_followers_that_start_together_with_different_sources_one_is_refused(lab):
    sources = [Server(lab), Server(lab)]
    with Pair(lab, sources[0], make_cluster(lab, 2, 0, PATIENT), delay=0.01) as pair:
        for number, source in enumerate(sources):
            source.nodes[0].fill(20, number, first=100 * number)
        followers = [pair.start(pair.words('follow', '--cluster-from', source.nodes[0].address)) for source in sources]
        wait_for(lambda: any(follower.poll() == 1 for follower in followers), 'one is refused', 60)
        pair.source, = (source for source, follower in zip(sources, followers) if follower.poll() is None)
        pair.assert_equal()


@pytest.mark.parametrize('side, cause', [('source', 'The source has an open move'), ('standby', 'The standby has an open move')])
def test_the_follower_names_a_slot_that_stays_open(lab, side, cause):
    with Pair(lab, make_cluster(lab, 2, 0, PATIENT), make_cluster(lab, 2, 0, PATIENT)) as pair:
        pair.follow()
        pair.wait_current()
        owner, other = getattr(pair, side).nodes
        owner.call('CLUSTER', 'SETSLOT', 7, 'MIGRATING', other.id)
        wait_for(lambda: re.search(cause + '.* 1 slots: 7\\.', pair.log.read_text()), 'the log names the slot', 60)
        owner.call('CLUSTER', 'SETSLOT', 7, 'STABLE')
        pair.wait_current()


def test_an_unusable_scratch_folder_is_refused_before_the_target_changes(lab):
    with Pair(lab, Server(lab), make_cluster(lab, 1, 0, PATIENT)) as pair:
        done = run(*pair.words('follow', '--cluster-from', pair.seed()), env={'TMPDIR': lab.folder + '/missing'}, check=False)
        assert done.returncode == 1 and pair.standby.nodes[0].call('INCR', 'a') == 1
