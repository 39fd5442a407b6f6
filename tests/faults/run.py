#!/usr/bin/python3
"""Breaks a cluster of real processes round after round, and checks what its clients were told. Needs root.

Each node has a network namespace and a disk of its own. In a round one fault lasts for up to three node timeouts; then it is
repaired, and the cluster must recover by itself. Meanwhile clients append to lists and read them, and slots move.
The status is 0 if the history has no anomaly but dirty reads, no server has ended by itself, and the cluster has always
recovered. Otherwise the logs stay. A seed repeats the order of the faults, not the timing of the processes.
"""
import argparse
import collections
import os
import random
import shutil
import sys
import tempfile
import time

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'system'))
os.environ.pop('DUNLIN_TLS', None)

import harness  # noqa: E402
from faults import FAULTS  # noqa: E402
from list_history import ACKNOWLEDGED, ANOMALIES, Read, anomalies  # noqa: E402
from load import TAGS, Client, Mover, Route  # noqa: E402
from machines import Machines  # noqa: E402

NODE_TIMEOUT_S = 1
FAULT_TIMEOUTS = (0.2, 1.2, 2, 3, 3)  # How long a fault may last, in node timeouts.
RECOVERY_S = 90
CLIENT_TIMEOUTS_S = (0.5, 5)  # One client of each list looks for the new primary while the other waits for the old one.
OPTIONS = {'cluster-enabled': 'yes', 'cluster-node-timeout': NODE_TIMEOUT_S * 1000, 'cluster-require-full-coverage': 'no',
           'cluster-migration-barrier': 9, 'appendonly': 'yes', 'auto-aof-rewrite-min-size': '1mb', 'save': '""',
           'repl-diskless-sync-delay': 0, 'protected-mode': 'no'}


def say(text):
    """With the time as the servers' logs have it."""
    now = time.time()
    print('%s.%03d %s' % (time.strftime('%H:%M:%S', time.localtime(now)), now % 1 * 1000, text), flush=True)


def names(nodes):
    return ' '.join(node.name for node in nodes)


class Trial:
    def __init__(self, cluster, options, waits_for):
        self.cluster, self.options = cluster, options
        self.random = random.Random(options.seed)
        self.clients = [Client(cluster, tag, timeout_s, waits_for) for tag in TAGS for timeout_s in CLIENT_TIMEOUTS_S]
        self.mover = Mover(cluster, options.moves)
        self.kinds = []  # The fault of each round.
        while len(self.kinds) < options.rounds:
            self.kinds += self.random.sample(options.faults, len(options.faults))
        self.counts = collections.defaultdict(collections.Counter)  # By fault.

    def recover(self, counts):
        """Repairs everything, and returns the shards when every list takes writes again."""
        self.cluster.switch.set_paths({})
        began = time.monotonic()

        def recovered():
            for node in self.cluster.nodes:
                if node.has_ended_by_itself():
                    say('%s has ended by itself:\n%s' % (node.name, node.log_tail(3)))
                    counts['exits'] += 1
                node.repair()
            shards = self.cluster.shards_when_well()
            self.mover.fix()
            unserved = set(TAGS) - {client.tag for client in self.clients if client.served_at > began}
            assert not unserved, 'no writes to %s' % unserved
            return shards
        return harness.wait_for(recovered, 'the cluster has recovered', RECOVERY_S, 0.2)

    def run_round(self, number, shards):
        kind, timeouts = self.kinds[number], self.random.choice(FAULT_TIMEOUTS)
        for client in self.clients:
            client.round = number
        self.random.shuffle(shards)
        victims = FAULTS[kind](self.cluster.switch, shards, self.random)
        say('round %d: %s of %s for %.1f s; shards: %s' % (number, kind, names(victims), timeouts * NODE_TIMEOUT_S,
                                                           ', '.join(map(names, shards))))
        time.sleep(timeouts * NODE_TIMEOUT_S)
        after = self.recover(self.counts[kind])
        self.counts[kind].update(rounds=1, failovers=len({shard[0] for shard in after} - {shard[0] for shard in shards}))
        return after

    def run(self):
        for worker in (*self.clients, self.mover):
            worker.start()
        shards = self.recover(self.counts[self.kinds[0]])
        for number in range(self.options.rounds):
            shards = self.run_round(number, shards)
        self.mover.finish()
        self.recover(self.counts[self.kinds[self.options.rounds - 1]])
        for client in self.clients:
            client.finish()

    def check(self):
        histories, route = collections.defaultdict(list), Route(self.cluster, 5)
        for client in self.clients:
            for place, history in client.histories.items():
                histories[place] += history
        for (number, key), history in sorted(histories.items()):
            final, = harness.wait_for(lambda each=key: [route.call('LRANGE', each, 0, -1)], 'a list is read', RECOVERY_S)
            found = collections.Counter(kind for kind, _ in anomalies(history, final))
            if found:
                print('round %d, key %s with %d values: %s' % (number, key, len(final), dict(found)))
            counts = self.counts[self.kinds[number]]
            counts.update(found)
            counts.update('reads' if isinstance(each, Read) else each.outcome for each in history)

    def report(self):
        """Prints a table, and returns whether all was well."""
        bad = (*ANOMALIES, 'exits')
        columns = ('rounds', 'failovers', ACKNOWLEDGED, 'reads', *bad)
        total = sum(self.counts.values(), collections.Counter())
        print('%-12s %s' % ('fault', '  '.join(columns)))
        for kind, counts in (*sorted(self.counts.items()), ('all', total)):
            print('%-12s %s' % (kind, '  '.join('%*d' % (len(column), counts[column]) for column in columns)))
        print('%d moves of slots were begun' % self.mover.count)
        # A primary without replicas lets clients read writes that nobody has acknowledged (docs/internals/adr/0041).
        return not any(total[column] for column in bad if column != 'dirty read')


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog='anomalies:\n' + '\n'.join('  %-12s%s' % pair for pair in ANOMALIES.items()))
    parser.add_argument('--server', default=harness.DUNLIN_SERVER, help='also redis-server or valkey-server')
    parser.add_argument('--rounds', type=int, default=30)
    parser.add_argument('--seed', type=int, default=random.randrange(1 << 20))
    parser.add_argument('--replicas', type=int, default=2, help='of each of the three primaries (2)')
    parser.add_argument('--acks', type=int, default=1, help='min-replicas-to-ack (1); other servers get a WAIT after each write')
    parser.add_argument('--moves', choices=('whole', 'keys', 'none'), default='whole', help='by MIGRATESLOTS, by MIGRATE, or not')
    parser.add_argument('--faults', nargs='+', choices=FAULTS, default=list(FAULTS))
    parser.add_argument('--inside', action='store_true', help=argparse.SUPPRESS)
    return parser.parse_args()


def main():
    options = parse_arguments()
    if not options.inside:
        os.execvp('unshare', ['unshare', '--net', '--mount', sys.executable, *sys.argv, '--inside'])
    is_dunlin = not harness.is_stand_in(shutil.which(options.server))
    lines = {**OPTIONS, 'worker-threads': 2, 'min-replicas-to-ack': options.acks} if is_dunlin else OPTIONS
    folder = tempfile.mkdtemp(prefix='dunlin-faults-')
    say('seed %d, logs in %s' % (options.seed, folder))
    cluster = Machines(folder, options.server, lines, options.replicas)
    try:
        cluster.form()
        say('ids: ' + ', '.join('%s %.6s' % (node.name, node_id) for node_id, node in cluster.by_id.items()))
        trial = Trial(cluster, options, 0 if is_dunlin else options.acks)
        trial.run()
        trial.check()
    except AssertionError:
        cluster.print_views()
        raise
    finally:
        cluster.close()
    if not trial.report():
        return 1
    shutil.rmtree(folder)
    return 0


if __name__ == '__main__':
    sys.exit(main())
