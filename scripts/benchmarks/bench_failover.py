#!/usr/bin/python3
"""usage: scripts/benchmarks/bench_failover.py [--rounds N] [--timeout MS] [--fast] [--confirmed] [--replica] [--server PATH]...
                                 [--log] [--replicas N] [--frozen | --half PRIMARIES | --idle NODES]

How long a shard of a cluster takes no writes when its primary fails: from kill -9 until its replica has taken a write.
Each round has a new cluster of three primaries with a replica each, and the node timeout MS.

  --fast             Dunlin has cluster-fast-failover yes.
  --confirmed        Dunlin has confirm-writes yes. On other servers a write counts after WAIT 1, while the shard has a replica.
  --log              Dunlin has cluster-metadata-log yes.
  --replica          The replica fails instead: the time until its primary has taken a write.
  --replicas N       Each primary has so many replicas.
  --frozen           The node is stopped (SIGSTOP) instead of killed. What is printed is the time beyond the node timeout.
  --half PRIMARIES   Half of so many primaries are killed at once: the time until all slots take writes again.
  --idle NODES       No failure: the CPU time of a node in such a cluster, half of them replicas, in percent of a core,
                     and what it sends on the bus. Needs ss.
  --server PATH      Another server to compare with. The servers take turns.

DUNLIN_BUILD names the build folder.
"""
import argparse
import ctypes
import os
import re
import shutil
import statistics
import subprocess
import sys
import time

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'tests', 'system')]

from harness import DUNLIN_SERVER, Lab, Ports, is_stand_in  # noqa: E402
from in_sync import wait_in_sync  # noqa: E402
from resp import Closed, ReplyError  # noqa: E402
from test_failover import keys_on  # noqa: E402

LIMIT_S = 120
IDLE_S = 20
SETTLE_S = 30  # New nodes hurry their pings for a node timeout.


def takes(node, key, waits):
    try:
        with node.connect(timeout=LIMIT_S) as client:
            client.call('SET', key, 'v')
            return not waits or client.call('WAIT', 1, 10) == 1 or b'connected_slaves:0' in client.call('INFO', 'replication')
    except (ReplyError, Closed, OSError):
        return False


def settings(options, server):
    lines = {'cluster-node-timeout': options.timeout}
    if options.fast and not is_stand_in(server):
        lines['cluster-fast-failover'] = 'yes'
    if options.confirmed and not is_stand_in(server):
        lines['confirm-writes'] = 'yes'
    if options.log and not is_stand_in(server):
        lines['cluster-metadata-log'] = 'yes'
    return lines


def replicas_of(cluster, primary):
    return [node for node in cluster.nodes if node.info('replication').get('master_port') == str(primary.port)]


def time_without_writes(lab, options, server):
    """Of the slowest of the shards that lose a node at the same moment."""
    count = options.half or 3
    cluster = lab.cluster(count, options.replicas, settings(options, server), binary=server)
    if options.confirmed and not is_stand_in(server):
        wait_in_sync(cluster)
    primaries = cluster.primaries()
    keys = {primary: keys_on(cluster, primary, 1)[0] for primary in primaries}
    victims, waiting = [], []
    for primary, key in keys.items():
        replicas = replicas_of(cluster, primary)
        primary.call('SET', key, 'v')
        for replica in replicas:
            primary.wait_replicated(replica)
        if len(victims) < count // 2:
            victims.append(replicas[0] if options.replica else primary)
            waiting.append(([primary] if options.replica else replicas, key))
    time.sleep(options.timeout / 2000 + 1)  # A round of heartbeats.
    for primary, key in keys.items():
        primary.call('GET', key)  # With confirmed writes, a winner has to wait for the end of this read's lease.
    began = time.monotonic()
    for victim in victims:
        if options.frozen:
            victim.pause()
        else:
            victim.process.kill()
    while waiting:
        if time.monotonic() - began > LIMIT_S:
            sys.exit('not all slots take writes after %d s' % LIMIT_S)
        waits = options.confirmed and is_stand_in(server)
        waiting = [(nodes, key) for nodes, key in waiting if not any(takes(node, key, waits) for node in nodes)]
        time.sleep(0.001)
    return time.monotonic() - began - (options.timeout / 1000 if options.frozen else 0)


def cpu_seconds(node):
    """Of all threads, exactly: /proc/PID/stat counts hundredths of a second."""
    clock = ctypes.c_int()
    assert ctypes.CDLL(None).clock_getcpuclockid(node.process.pid, ctypes.byref(clock)) == 0
    return time.clock_gettime(clock.value)


def bus_bytes(cluster):
    """What has been sent on the open connections of the bus, without TCP's headers. The kernel counts alike for all servers."""
    ports = set(re.findall(r'@(\d+)', cluster.nodes[0].call('CLUSTER', 'NODES').decode()))
    sockets = subprocess.run(['ss', '--tcp', '--info', '--numeric', '--oneline'], check=True, capture_output=True, text=True)
    ends = re.findall(r':(\d+) +\S+:(\d+) .* bytes_sent:(\d+)', sockets.stdout)
    return sum(int(sent) for own, other, sent in ends if own in ports or other in ports)


def idle_costs(lab, options, server):
    """The means over the nodes, while nobody uses the cluster."""
    cluster = lab.cluster(options.idle // 2, 1, settings(options, server), binary=server, workers=None)
    time.sleep(SETTLE_S)
    sent = -bus_bytes(cluster)
    began, used = time.monotonic(), -sum(map(cpu_seconds, cluster.nodes))
    time.sleep(IDLE_S)
    used += sum(map(cpu_seconds, cluster.nodes))
    node_seconds = (time.monotonic() - began) * len(cluster.nodes)
    sent += bus_bytes(cluster)
    return 100 * used / node_seconds, sent / 1000 / node_seconds


def measure_round(options, server):
    return in_lab(idle_costs, options, server) if options.idle else (in_lab(time_without_writes, options, server),)


def in_lab(measure, *arguments):
    lab = Lab(Ports(), 'failover')
    try:
        return measure(lab, *arguments)
    finally:
        lab.close(False)


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument('--rounds', type=int, default=9)
    arguments.add_argument('--timeout', type=int, default=15000, metavar='MS', help='cluster-node-timeout')
    arguments.add_argument('--server', action='append', default=[], metavar='PATH')
    arguments.add_argument('--fast', action='store_true')
    arguments.add_argument('--confirmed', action='store_true')
    arguments.add_argument('--log', action='store_true')
    arguments.add_argument('--replicas', type=int, default=1)
    arguments.add_argument('--replica', action='store_true')
    what = arguments.add_mutually_exclusive_group()
    what.add_argument('--frozen', action='store_true')
    what.add_argument('--half', type=int, default=0, metavar='PRIMARIES')
    what.add_argument('--idle', type=int, default=0, metavar='NODES')
    options = arguments.parse_args()
    servers = [DUNLIN_SERVER, *(shutil.which(server) or server for server in options.server)]
    units = ('%', 'kB/s') if options.idle else ('s',)
    rounds = []
    for _ in range(options.rounds):
        rounds.append([measure_round(options, server) for server in servers])
        print('  '.join('%.3f %s' % pair for figures in rounds[-1] for pair in zip(figures, units)), flush=True)
    for server, figures in zip(servers, zip(*rounds)):
        for results, unit in zip(zip(*figures), units):
            print('%s: median %.3f %s, highest %.3f %s' % (server, statistics.median(results), unit, max(results), unit))


if __name__ == '__main__':
    main()
