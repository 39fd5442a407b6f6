"""A standby whose source has a clock that steps, or gains and loses shards."""
import os
import time

import pytest

import harness
from harness import DUNLIN_CLI, wait_for
from resp import slot_of
from standby_pair import Pair, call_all, make_cluster, move_slot, picture
from stepped_clock import give_each_node_a_clock
from test_standby import PATIENT, make_pair, write
from test_standby_halt import expect_halt

HOUR = 3600


def wait_copied(pair):
    """Pair.assert_equal relies on the lag, which a clock that is behind makes too high."""
    wait_for(lambda: 'has all slots' in pair.log.read_text() and picture(pair.standby) == picture(pair.source),
             'the standby has the keys of the source', 60)


def lag_of(pair):
    return max(float(node.info('replication')['standby_lag_seconds']) for node in pair.standby.primaries())


@pytest.mark.parametrize('files, follower, step', [
    ('none', 'is down', -HOUR), *(pytest.param(*case, marks=pytest.mark.deep) for case in [
        ('none', 'runs', -HOUR), ('dump', 'runs', -HOUR), ('dump', 'is down', -HOUR), ('none', 'runs', HOUR)])])
def test_a_restart_that_loses_data_halts_the_link_whatever_the_clock_says(lab, files, follower, step):
    clocks = give_each_node_a_clock(lab)
    with make_pair(lab) as pair:
        [node] = pair.source.nodes
        pair.follow()
        pair.assert_equal()
        if files == 'dump':
            node.call('SAVE')
        call_all(pair.source, [['SET', 'late', 1]])
        pair.assert_equal()
        kept = picture(pair.standby)
        if follower == 'is down':
            pair.kill()
        node.kill()
        clocks[node].set(step)
        node.start()
        if follower == 'is down':
            pair.follow()
        expect_halt(pair, kept)


@pytest.mark.parametrize('follower', ['runs', pytest.param('is down', marks=pytest.mark.deep)])
def test_an_election_that_loses_writes_halts_nothing_whatever_the_clocks_say(lab, follower):
    clocks = give_each_node_a_clock(lab)
    with make_pair(lab, (1, 1), options={'repl-backlog-size': '16kb'}) as pair:
        [primary] = pair.source.primaries()
        replica = pair.source.replica_of(primary)
        clocks[primary].set(-HOUR)
        pair.follow()
        wait_copied(pair)
        replica.pause()
        primary.call('CLIENT', 'KILL', 'TYPE', 'replica')
        primary.call('SET', 'lost', 1)
        wait_for(lambda: ('db0', b'lost') in picture(pair.standby), 'the standby has the write')
        if follower == 'is down':
            pair.kill()
        primary.kill()
        replica.resume()
        replica.call('CLUSTER', 'FAILOVER', 'TAKEOVER')
        wait_for(lambda: replica.call('SET', 'large', bytes(1 << 20)), 'the replica takes writes')
        if follower == 'is down':
            pair.follow()
        wait_copied(pair)
        assert ('db0', b'lost') not in picture(pair.standby) and pair.followers[-1].poll() is None


def test_the_lag_and_a_switchover_are_right_although_a_clock_is_ahead(lab):
    clocks = give_each_node_a_clock(lab)
    with make_pair(lab, (2, 0)) as pair:
        clocks[pair.source.nodes[0]].set(HOUR)
        clocks[pair.source.nodes[1]].set(2 * HOUR)
        pair.follow()
        pair.assert_equal()
        pair.kill()
        time.sleep(1)
        assert lag_of(pair) >= 1
        clocks[pair.source.nodes[1]].set(-HOUR)
        pair.follow()
        wait_for(lambda: lag_of(pair) >= HOUR, 'the positions of an idle shard have its new time')
        pair.switch_over()


def test_a_source_of_one_node_gets_a_second(lab):
    with Pair(lab, make_cluster(lab, 1, 0, PATIENT), make_cluster(lab, 1, 0, PATIENT)) as pair:
        follower, [first], second = pair.follow(), pair.source.nodes, lab.cluster_node(PATIENT)
        pair.assert_equal()
        second.pause()
        first.call('CLUSTER', 'MEET', '127.0.0.1', second.port)
        pair.wait_current()  # The follower has seen the handshake.
        second.resume()
        wait_for(lambda: second.id.encode() in first.call('CLUSTER', 'NODES'), 'the handshake has ended')
        write(pair.source)
        pair.assert_equal()
        assert follower.poll() is None


@pytest.mark.deep
@pytest.mark.parametrize('is_atomic', [True, False], ids=['atomic', 'by-key'])
def test_the_follower_releases_the_reader_of_a_removed_shard(lab, is_atomic):
    with make_pair(lab) as pair:
        follower, [home] = pair.follow(), pair.source.nodes
        pair.assert_equal()

        def count_threads_and_files():
            return [len(os.listdir(f'/proc/{follower.pid}/{name}')) for name in ('task', 'fd')]

        wait_for(lambda: 'has all slots' in pair.log.read_text(), 'the copy has ended')
        threads, files = count_threads_and_files()
        pair.source.primaries = pair.source.running  # Also one without slots.
        for count in 1, 2:
            extra = lab.cluster_node({**PATIENT, 'cluster-allow-replica-migration': 'no'})
            harness.run(DUNLIN_CLI, '--cluster', 'add-node', extra.address, home.address)
            pair.source.nodes.append(extra)
            pair.source.wait_ok()
            for _ in range(2):
                move_slot(pair.source, slot_of('a'), is_atomic)
                call_all(pair.source, [['INCR', '{a}count']])
                pair.assert_equal()
            harness.run(DUNLIN_CLI, '--cluster', 'del-node', home.address, extra.id)
            pair.source.nodes.pop().kill()
            wait_for(lambda: pair.log.read_text().count('has left the source') == count, 'the reader is released', 60)
        wait_for(lambda: all(now <= before for now, before in zip(count_threads_and_files(), (threads, files))),
                 'no thread or file is left')
        write(pair.source)
        pair.assert_equal()
