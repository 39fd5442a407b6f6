#!/usr/bin/python3
"""usage: scripts/benchmarks/bench_defrag.py [--keys N] [--rounds N] [--seconds N] [--rate N]

What active defragmentation gains, and what clients feel of it. A heap is made in which seven in ten blocks are holes; then
clients ask for some 20,000 keys a second while it is cleaned up. How long they wait is compared with rounds without
defragmentation, one after the other, so that a busy machine disturbs both: while it cleans up, and in the worst case, in
which every value moves all the time (DEBUG MOVE-VALUES) with as much of a processor as it may ever take.

DUNLIN_BUILD names the build folder; a release build is meant.
"""
import argparse
import json
import os
import random
import re
import select
import socket
import statistics
import subprocess
import sys
import time

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'tests', 'system')]

import fragments  # noqa: E402
import harness  # noqa: E402
from resp import encode  # noqa: E402

CONNECTIONS = 20
SIZES = (10, 40, 70, 150, 260, 500, 900)


def before_others(thread=0):
    """Ahead of what else the machine does, where that is allowed: its queues are not what is measured."""
    try:
        os.sched_setscheduler(thread, os.SCHED_FIFO, os.sched_param(1))
    except OSError:
        pass


def run_clients(port, keys, rate, seconds):
    """The process of the clients: at each tick every connection asks once. Prints how long they waited, in us, from the
    tick on: a late answer makes nobody ask less. The p99 is the median of those of each tenth of a second: what holds the
    machine up now and then does not count, what the server does all the time does."""
    before_others()
    connections = [socket.create_connection(('127.0.0.1', port), 30) for _ in range(CONNECTIONS)]
    poll = select.epoll()
    for connection in connections:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        poll.register(connection.fileno(), select.EPOLLIN)
    by_number = {connection.fileno(): connection for connection in connections}
    lines = [encode('GET', 'b%d:%d' % (SIZES[i % len(SIZES)], random.randrange(keys))) for i in range(20000)]
    waits = []
    tick = time.perf_counter()
    end = tick + seconds
    at = 0
    while tick < end:
        tick += CONNECTIONS / rate
        while time.perf_counter() < tick:
            time.sleep(max(0, tick - time.perf_counter() - 0.00005))
        for connection in connections:
            connection.send(lines[at % 20000])
            at += 1
        left = CONNECTIONS
        while left > 0:
            for number, _ in poll.poll():
                by_number[number].recv(4096)
                waits.append(time.perf_counter() - tick)
                left -= 1
    window = rate // 10
    windows = [sorted(waits[at:at + window]) for at in range(0, len(waits) - window + 1, window)]
    print(json.dumps({'p50': sorted(waits)[len(waits) // 2] * 1e6,
                      'p99': statistics.median(some[len(some) * 99 // 100] for some in windows) * 1e6}))


def ask(node, options):
    done = subprocess.run([sys.executable, os.path.abspath(__file__), '--clients', str(node.port), '--keys', str(options.keys),
                           '--rate', str(options.rate), '--seconds', str(options.seconds)], capture_output=True, timeout=120, check=True)
    return json.loads(done.stdout)


def fill(node, keys, seed):
    """Strings of several sizes, and some of every other type; seven in ten go."""
    with node.connect(timeout=120.0) as connection:
        for size in SIZES:
            connection.call('DEBUG', 'POPULATE', keys, 'b%d' % size, size)
        connection.call('DEL', 'large:stream')
        fragments.fragment(connection, 20000, 20000, seed)
        chance = random.Random(seed)
        names = ['b%d:%d' % (size, i) for i in range(keys) for size in SIZES]
        gone = [name for name in names if chance.random() < fragments.GOES]
        fragments.run_all(connection, (('DEL', *some) for some in fragments.pieces(gone, 500)), batch=20)


def memory(node):
    figures = node.info('memory')
    active, allocated = int(figures['allocator_active']), int(figures['allocator_allocated'])
    return active / allocated, active / 1e6


class Pairs:
    """Rounds without and with, in turn."""

    def __init__(self, name):
        self.name = name
        self.quiet, self.busy = [], []

    def add(self, node, options, switch_on):
        quiet = ask(node, options)
        switch_on()
        busy = ask(node, options)
        self.quiet.append(quiet['p99'])
        self.busy.append(busy['p99'])
        print('%s: p50 %.0f us, p99 %.0f us; without: %.0f, %.0f' % (
            self.name, busy['p50'], busy['p99'], quiet['p50'], quiet['p99']), flush=True)

    def sum_up(self):
        """The best round of each is the one that the machine disturbed least."""
        print('%s: p99 is %.2f times that without by medians, %.2f by the best rounds, of %d' % (
            self.name, statistics.median(self.busy) / statistics.median(self.quiet), min(self.busy) / min(self.quiet),
            len(self.busy)), flush=True)


def main(options):
    lab = harness.Lab(harness.Ports(), 'bench-defrag')
    try:
        node = lab.node({'enable-debug-command': 'yes', 'active-defrag-ignore-bytes': '1mb'}, workers=1)
        for thread in os.listdir('/proc/%d/task' % node.process.pid):
            before_others(int(thread))
        cleaning = Pairs('cleaning up')
        for seed in range(options.rounds):
            fill(node, options.keys, seed)
            print('pages to blocks: %.2f (%.0f MB)' % memory(node), flush=True)
            cleaning.add(node, options, lambda: node.call('CONFIG', 'SET', 'activedefrag', 'yes'))
            harness.wait_for(lambda: memory(node)[0] < 1.1, 'it is cleaned up', timeout=60)
            node.call('CONFIG', 'SET', 'activedefrag', 'no')
            print('then: %.2f (%.0f MB)' % memory(node), flush=True)
        cleaning.sum_up()
        moving = Pairs('everything moves')
        for _ in range(options.rounds):
            moving.add(node, options, lambda: node.call('DEBUG', 'MOVE-VALUES', 1))
            node.call('DEBUG', 'MOVE-VALUES', 0)
        moving.sum_up()
    finally:
        lab.close(False)


if __name__ == '__main__':
    parser = argparse.ArgumentParser(usage=re.sub('^usage: ', '', __doc__))
    parser.add_argument('--keys', type=int, default=150000)
    parser.add_argument('--rounds', type=int, default=5)
    parser.add_argument('--seconds', type=float, default=3)
    parser.add_argument('--rate', type=int, default=20000)
    parser.add_argument('--clients', type=int, metavar='PORT', help=argparse.SUPPRESS)
    chosen = parser.parse_args()
    if chosen.clients:
        run_clients(chosen.clients, chosen.keys, chosen.rate, chosen.seconds)
    else:
        main(chosen)
