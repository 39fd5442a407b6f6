#!/usr/bin/python3
"""usage: scripts/benchmarks/bench_reshard.py [--runs N] [--slots N] [--keys N] [--replicas N] [--server PATH ...]

How long `redis-cli --cluster reshard` takes in a cluster of three shards: on the build (DUNLIN_BUILD) by gossip and with the
metadata log, and on each --server. The clusters take turns, so that a busy machine hits all of them. --keys is the number of
keys of 100 bytes in each slot that moves. The nodes' files are in TMPDIR. Prints the median and each run, in seconds.
"""
import argparse
import os
import statistics
import sys
import time

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'tests', 'system')]

from harness import REDIS_CLI, Cluster, Lab, Ports, run  # type: ignore[import]  # noqa: E402
from resp import slot_of  # type: ignore[import]  # noqa: E402


def fill(cluster: Cluster, slots: int, keys: int) -> None:
    tags = {slot_of(str(tag)): tag for tag in range(200000)}
    with cluster.owner_of(0).connect() as connection:
        for slot in range(slots if keys > 0 else 0):
            connection.call('MSET', *(word for i in range(keys) for word in (f'{{{tags[slot]}}}{i}', 'x' * 100)))


def reshard(cluster: Cluster, slots: int) -> float:
    """Moves the lowest slots to another shard."""
    cluster.wait_ok()
    source = cluster.owner_of(0)
    target = next(node for node in cluster.primaries() if node is not source)
    words = ['--cluster-from', source.id, '--cluster-to', target.id, '--cluster-slots', slots, '--cluster-yes']
    start = time.monotonic()
    run(REDIS_CLI, '--cluster', 'reshard', source.address, *words)
    return time.monotonic() - start


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in (('runs', 5), ('slots', 500), ('keys', 20), ('replicas', 1)):
        parser.add_argument('--' + name, type=int, default=default)
    parser.add_argument('--server', action='append', default=[])
    options = parser.parse_args()
    lab = Lab(Ports(), 'bench-reshard')
    common = {'cluster-node-timeout': '15000'}
    try:
        clusters = {name: lab.cluster(3, options.replicas, {**common, 'cluster-metadata-log': mode})
                    for name, mode in (('gossip', 'no'), ('log', 'yes'))}
        clusters |= {path: lab.cluster(3, options.replicas, common, binary=path) for path in options.server}
        for cluster in clusters.values():
            fill(cluster, options.slots, options.keys)
        runs = [[reshard(cluster, options.slots) for cluster in clusters.values()] for _ in range(options.runs)]
    finally:
        lab.close(False)
    for name, seconds in zip(clusters, zip(*runs)):
        print(f'{name:24} {statistics.median(seconds):6.2f}  ', *(f'{one:.2f}' for one in seconds))


if __name__ == '__main__':
    main()
