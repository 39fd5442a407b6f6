#!/usr/bin/python3
"""usage: tests/peers/miss_ratio.py [--keys N] [--value-bytes N] [--requests N] [--policy NAME]... OTHER_SERVER

Compares miss ratios under each eviction policy. Both servers get the same reads at the same time, from a Zipf distribution,
and a key that is missed is written. The other server's maxmemory is a tenth of the data. During the warm-up Dunlin's
maxmemory is adjusted until both processes have the same resident memory.
"""
import argparse
import itertools
import os
import random
import sys

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'system')]

import harness  # noqa: E402
from resp import encode  # noqa: E402

POLICIES = ('allkeys-lru', 'allkeys-lfu', 'allkeys-random', 'volatile-lru', 'volatile-lfu', 'volatile-random', 'volatile-ttl')
ZIPF_EXPONENT = 0.9
BATCH = 200
ADJUSTMENTS = (0.25, 0.3, 0.35, 0.4)  # When, as parts of the trace. Its second half is measured.


def count_misses(connection, keys, reads, value):
    connection.send_raw(reads)
    missed = [key for key in keys if connection.read() == 0]
    connection.send_raw(b''.join(encode(b'SET', key, value, b'EX', b'100000') for key in missed))
    assert all(connection.read() == b'OK' for _ in missed)
    return len(missed)


def compare(lab, other_binary, policy, batches, arguments):
    limit = arguments.keys * arguments.value_bytes // 10
    options = {'maxmemory': limit, 'maxmemory-policy': policy}
    nodes = dunlin, other = lab.node(options, workers=None), lab.node(options, binary=other_binary)
    value, misses, measured = b'v' * arguments.value_bytes, [0, 0], 0
    with dunlin.connect() as first, other.connect() as second:
        for number, (keys, reads) in enumerate(batches):
            if number in (int(part * len(batches)) for part in ADJUSTMENTS):
                limit += other.rss_bytes() - dunlin.rss_bytes()
                dunlin.call('CONFIG', 'SET', 'maxmemory', limit)
                dunlin.call('MEMORY', 'PURGE')
                other.call('MEMORY', 'PURGE')
            counts = [count_misses(connection, keys, reads, value) for connection in (first, second)]
            if number >= len(batches) // 2:
                misses, measured = [sum(pair) for pair in zip(misses, counts)], measured + len(keys)
    print('%-16s' % policy, ' | '.join('%.4f missed, %5.1f MB resident, %6d keys' % (
        missed / measured, node.rss_bytes() / (1 << 20), node.call('DBSIZE')) for node, missed in zip(nodes, misses)), flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--keys', type=int, default=400000)
    parser.add_argument('--value-bytes', type=int, default=900)
    parser.add_argument('--requests', type=int, default=600000)
    parser.add_argument('--policy', action='append')
    parser.add_argument('other_server')
    arguments = parser.parse_args()
    weights = list(itertools.accumulate(rank ** -ZIPF_EXPONENT for rank in range(1, arguments.keys + 1)))
    ranks = random.Random(1).choices(range(arguments.keys), cum_weights=weights, k=arguments.requests)
    trace = [b'key:%d' % rank for rank in ranks]
    batches = [(keys, b''.join(encode(b'STRLEN', key) for key in keys))
               for keys in (trace[first:first + BATCH] for first in range(0, len(trace), BATCH))]
    print('%-16s Dunlin | %s' % ('', arguments.other_server))
    for policy in arguments.policy or POLICIES:
        lab = harness.Lab(harness.Ports(), policy)
        try:
            compare(lab, arguments.other_server, policy, batches, arguments)
        finally:
            lab.close(failed=False)


if __name__ == '__main__':
    main()
