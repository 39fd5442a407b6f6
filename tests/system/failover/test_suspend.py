"""While a machine is suspended, CLOCK_MONOTONIC stands still. The other nodes' clocks do not."""
import pathlib
import time

from harness import wait_for
from resp import ReplyError
from test_stalls import KEY, start_shard, wait_for_takeover, wait_until_linked
from world.machine import Machine


def start_on(machine, node):
    node.spawn(node.conf_path, env=machine.environment)
    node.wait_ready()


def test_a_primary_that_was_replaced_during_a_suspend_accepts_no_write(lab):
    primary, replica = start_shard(lab, {'appendonly': 'yes'})
    replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes')
    primary.kill()
    machine = Machine(lab.folder)
    start_on(machine, primary)
    wait_for(lambda: primary.info('replication')['connected_slaves'] == '1', 'the replica is back')
    wait_until_linked(primary, replica)
    replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'no')
    with primary.connect() as client:
        client.call('PING')
        primary.pause()
        began_ns = time.monotonic_ns()
        wait_for_takeover(replica)
        for node in lab.nodes:  # No news may reach it.
            if node.is_running() and not node.paused:
                node.pause()
        client.send('SET', KEY, 'late')
        machine.state.monotonic_offset_ns = began_ns - time.monotonic_ns()
        primary.resume()
        assert isinstance(client.read(), ReplyError)


def test_timed_waits_end_in_time_on_a_machine_that_was_suspended_for_a_day(lab):
    node = lab.cluster_node({'appendonly': 'yes'}, start=False)
    machine = Machine(lab.folder)
    machine.state.boot_offset_ns = 86400 * 10 ** 9
    start_on(machine, node)
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: '0-16383' in pathlib.Path(node.folder, 'nodes.conf').read_text(), 'nodes.conf is written')
    wait_for(lambda: node.call('SET', KEY, 0), 'it takes writes')
    with node.connect() as client:
        client.call('SET', KEY, 1)
        assert client.call('WAITAOF', 1, 0, 15000) == [1, 0]
