#!/usr/bin/python3
"""usage: scripts/benchmarks/bench_slot_moves.py [--runs N] [--server PATH ...] [--rate WRITES]

How fast 1,000 slots with 73,000 keys of 100 bytes move to another node, and how long their clients wait meanwhile. Each run has
a new cluster of each server, one after the other, so that a busy machine hits all of them:

  moved         CLUSTER MIGRATESLOTS, nobody writes to the slots
  two writers   the same while two clients write to them, one command at a time: the longest wait for a reply, and the longest
                while no slots move
  WRITES/s      the same while a client writes to them at this rate (30,000); each wait counts from the planned time
  key by key    the classic way, by the tool of the build

The build folder is DUNLIN_BUILD; other servers, such as valkey-server, are named with --server. Prints the median, and the best in
brackets.
"""
import argparse
import multiprocessing
import os
import statistics
import sys
import time

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'tests', 'system')]

from harness import DUNLIN_CLI, DUNLIN_SERVER, Lab, Ports, run, wait_for  # noqa: E402
from resp import Connection, encode  # noqa: E402
from test_slot_moves import MOVED, moves, names  # noqa: E402

KEYS = 73000
VALUE = 'x' * 100
IDLE, MOVING, OVER = range(3)
LOAD_S = 2.0  # The load runs for so long before and after a move.
BATCH = 150  # Commands that are sent at once.


def fill(source, keys):
    with source.connect() as connection:
        for first in range(0, len(keys), 1000):
            part = keys[first:first + 1000]
            for key in part:
                connection.send('SET', key, VALUE)
            for _ in part:
                assert connection.read() == b'OK'


def move(source, target):
    """Returns how long it took."""
    target_id = target.id
    began = time.monotonic()
    assert source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', *MOVED, 'NODE', target_id) == b'OK'
    wait_for(lambda: moves(source)[0]['state'] in (b'success', b'failed', b'cancelled'), 'the move ends', 120, every=0.005)
    took = time.monotonic() - began
    assert moves(source)[0]['state'] == b'success', moves(source)[0]
    return took


class Owner:
    """Connections to both nodes, and which of them has the slots."""

    def __init__(self, ports):
        self.connections = [Connection(port) for port in ports]

    def write(self, requests, count):
        """Sends `count` requests at once, to the other node if they are redirected. Returns when all have been done."""
        while True:
            connection = self.connections[0].socket
            connection.sendall(requests)
            replies = b''
            while replies.count(b'\r\n') < count:
                replies += connection.recv(1 << 20)
            if replies == b'+OK\r\n' * count:
                return
            assert b'-MOVED' in replies, replies[:200]
            self.connections.reverse()


def write(ports, batches, count, rate, phase, longest):
    """One client, until the phase is OVER. `rate`: batches a second, 0: one after the other. Puts the longest wait of each phase
    into `longest`, from the planned time on."""
    owner = Owner(ports)
    planned, i = time.monotonic(), 0
    while phase.value != OVER:
        if rate == 0:
            planned = time.monotonic()
        else:
            planned += 1 / rate
            time.sleep(max(0, planned - time.monotonic()))
        began_in = phase.value
        owner.write(batches[i % len(batches)], count)
        longest[began_in] = max(longest[began_in], time.monotonic() - planned)
        i += 1


def move_under_load(source, target, keys, clients, count, rate):
    """Each of the clients writes `count` keys at once, `rate` times a second. Returns how long the move took, and the longest waits
    while there was none and meanwhile."""
    phase = multiprocessing.Value('i', IDLE)
    waits = [multiprocessing.Array('d', [0.0] * 3) for _ in range(clients)]
    writers = []
    for i, wait in enumerate(waits):
        own = keys[i::clients]
        batches = [b''.join(encode('SET', key, VALUE) for key in own[first:first + count])
                   for first in range(0, min(len(own) - count, 20000), count)]
        writers.append(multiprocessing.Process(target=write, args=([source.port, target.port], batches, count, rate, phase, wait),
                                               daemon=True))
    for writer in writers:
        writer.start()
    time.sleep(LOAD_S)
    phase.value = MOVING
    took = move(source, target)
    time.sleep(0.1)
    phase.value = IDLE
    time.sleep(LOAD_S)
    phase.value = OVER
    for writer in writers:
        writer.join(60)
        assert writer.exitcode == 0
    return took, max(wait[IDLE] for wait in waits), max(wait[MOVING] for wait in waits)


def add_load(figures, name, result):
    took, idle, moving = result
    figures['moved, %s' % name] = took
    figures['longest wait, %s' % name] = moving
    figures['without a move, %s' % name] = idle


def one_run(binary, options):
    lab = Lab(Ports(), 'bench')
    figures = {}
    try:
        cluster = lab.cluster(3, 0, {'cluster-node-timeout': 15000}, binary=binary, workers=None)
        source, target = cluster.primaries()[:2]
        keys = names(*MOVED, KEYS)
        fill(source, keys)
        figures['moved'] = move(source, target)
        source, target = target, source
        wait_for(lambda: target.call('DBSIZE') == 0, 'the old copy is gone', 60)
        add_load(figures, 'two writers', move_under_load(source, target, keys, 2, 1, 0))
        source, target = target, source
        wait_for(lambda: target.call('DBSIZE') == 0, 'the old copy is gone', 60)
        add_load(figures, '%d writes/s' % options.rate, move_under_load(source, target, keys, 1, BATCH, options.rate / BATCH))
        source, target = target, source
        wait_for(lambda: target.call('DBSIZE') == 0, 'the old copy is gone', 60)
        began = time.monotonic()
        run(DUNLIN_CLI, '--cluster', 'reshard', source.address, '--cluster-from', source.id, '--cluster-to', target.id,
            '--cluster-slots', MOVED[1] + 1, '--cluster-yes', '--cluster-legacy-slot-migration', timeout=300)
        figures['moved key by key'] = time.monotonic() - began
    finally:
        lab.close(failed=False)
    return figures


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--runs', type=int, default=5)
    parser.add_argument('--rate', type=int, default=30000)
    parser.add_argument('--server', action='append', default=[])
    options = parser.parse_args()
    servers = [DUNLIN_SERVER, *options.server]
    results = {server: [] for server in servers}
    for _ in range(options.runs):
        for server in servers:
            results[server].append(one_run(server, options))
            print('%s: %s' % (os.path.basename(server), ', '.join('%s %.3f' % pair for pair in results[server][-1].items())), flush=True)
    print('\n| seconds: median (best) | %s |' % ' | '.join(os.path.basename(server) for server in servers))
    print('|---' * (len(servers) + 1) + '|')
    for name in results[servers[0]][0]:
        columns = [[figures[name] for figures in results[server]] for server in servers]
        print('| %s | %s |' % (name, ' | '.join('%.3f (%.3f)' % (statistics.median(column), min(column)) for column in columns)))


if __name__ == '__main__':
    main()
