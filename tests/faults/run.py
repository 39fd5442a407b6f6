#!/usr/bin/python3
"""Breaks a cluster of real processes round after round, and checks what its clients were told. Needs root.

Each node has a network namespace and a disk of its own. In a round one fault lasts for up to three node timeouts; then it is
repaired, and the cluster must recover by itself. A fault that the cluster should survive may last until every list takes writes.
Meanwhile clients append to lists and read them, and slots move.
With an odd seed the cluster confirms writes, and one metadata log must last. With an even seed it runs by gossip, and no
log may start. A failover may then lose the latest writes, but no key that all replicas had before the fault ("vanished").
Further rounds fail over and move slots beside a slow read, a slow script or a hanging disk, until each pair has coincided.
There a replaced primary that hears the other nodes must not go on acknowledging writes, in either mode ("late").
The status is 0 if each of these coincidences has occurred, the history has no other anomaly, no server has ended by itself,
and the cluster has always recovered. Otherwise the logs stay. A seed repeats the order of the faults, not the timing of the processes.
SIGUSR1 ends the run after the current round, with the usual check.
"""
import argparse
import collections
import itertools
import os
import random
import shutil
import signal
import sys
import tempfile
import time

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'system'))
os.environ.pop('DUNLIN_TLS', None)

import harness  # noqa: E402
import slow_work  # noqa: E402
from burdened import ATTEMPTS, LATE_S, BurdenedRound  # noqa: E402
from faults import FAULTS, LOST_AOF_BYTES, SURVIVABLE  # noqa: E402
from list_history import ACKNOWLEDGED, ANOMALIES, ASYNCHRONOUS, Read, anomalies  # noqa: E402
from load import MOVING_TAGS, TAGS, Client, Mover, Route, say  # noqa: E402
from machines import Machines  # noqa: E402

NODE_TIMEOUT_S = 1
FAULT_TIMEOUTS = (0.1, 0.3, 0.7, 1.2, 1.6, 3)  # How long a fault may last, in node timeouts.
RECOVERY_S = 90
USUAL_RECOVERY_S = 4  # After this the output says what is missing.
SURVIVAL_S = 20
WAYS_TO_MOVE = {'both': ('whole', 'keys'), 'whole': ('whole',), 'keys': ('keys',), 'none': ()}
CLIENT_TIMEOUTS_S = (0.5, 5)  # One client of each list looks for the new primary while the other waits for the old one.
# A slot of each shard that never moves, and those that move only as a whole. For its target, a key of MIGRATE is a new write.
KEPT_TAGS = 'jkeab'
OPTIONS = {'cluster-enabled': 'yes', 'cluster-node-timeout': NODE_TIMEOUT_S * 1000, 'cluster-require-full-coverage': 'no',
           'cluster-migration-barrier': 9, 'appendonly': 'yes', 'auto-aof-rewrite-min-size': '1mb', 'save': '""',
           'repl-diskless-sync-delay': 0, 'protected-mode': 'no', 'loglevel': 'verbose'}


def names(nodes):
    return ' '.join(node.name for node in nodes)


class Trial:
    def __init__(self, cluster, options, is_dunlin, disk):
        self.cluster, self.options = cluster, options
        self.random = random.Random(options.seed)
        self.must_survive = is_dunlin and options.confirm == 'yes' and options.acks < options.replicas
        self.allowed = ASYNCHRONOUS if is_dunlin and not cluster.has_log else ()
        self.replicated = []  # (round, key)
        waits_for = 0 if is_dunlin else options.acks
        self.clients = [Client(cluster, tag, timeout_s, waits_for) for tag in TAGS for timeout_s in CLIENT_TIMEOUTS_S]
        self.movers = [Mover(cluster, way) for way in WAYS_TO_MOVE[options.moves]]
        self.kinds = []  # The fault of each round.
        while len(self.kinds) < options.rounds:
            self.kinds += self.random.sample(options.faults, len(options.faults))
        self.counts = collections.defaultdict(collections.Counter)  # By fault.
        self.lost_by_tag = collections.Counter()
        self.disk, self.coincidences = disk, collections.Counter()
        self.replaced = {}  # By round: the address of a primary that was not cut off, and when it had a successor.
        self.is_stopping = False
        signal.signal(signal.SIGUSR1, lambda *_: setattr(self, 'is_stopping', True))

    def assert_served_since(self, began):
        unserved = set(TAGS) - {client.tag for client in self.clients if client.served_at > began}
        assert not unserved, 'no writes to %s' % unserved
        return True

    def outlast(self, counts):
        """Waits, without a repair, until every list takes writes."""
        began = time.monotonic()
        try:
            harness.wait_for(lambda: self.assert_served_since(began), 'the fault is survived', SURVIVAL_S)
            say('served after %.1f s' % (time.monotonic() - began))
            counts['survived'] += 1
        except AssertionError as error:
            say(error)
            self.cluster.print_views()
            counts['outages'] += 1

    def close_open_slots(self):
        for mover in self.movers:
            mover.fix()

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
            # A target that had lost its replicas leaves a move key by key half open, as on Valkey.
            if time.monotonic() - began > USUAL_RECOVERY_S and self.cluster.has_half_open_slot():
                self.close_open_slots()
            self.assert_served_since(began)
            if self.cluster.nodes[0].cluster_info().get('cluster_log_off_reason') == 'slots-are-moving':
                self.close_open_slots()  # A new metadata log waits for that.
            shards = self.cluster.shards_when_well()
            self.close_open_slots()
            return shards
        try:
            shards = harness.wait_for(recovered, 'the cluster has recovered', USUAL_RECOVERY_S, 0.15)
        except AssertionError as error:
            say(error)
            shards = harness.wait_for(recovered, 'the cluster has recovered', RECOVERY_S, 0.15)
        say('well after %.1f s' % (time.monotonic() - began))
        return shards

    def write_to_all_replicas(self, number):
        """By gossip a primary that restarts goes by its append-only file, so padding keeps each key away from the end of that."""
        route = Route(self.cluster, 5)
        for key in ('{%s}kept%d' % (tag, number) for tag in KEPT_TAGS):
            harness.wait_for(lambda each=key: route.call('SET', each, 'kept') and
                             route.call('SET', each + 'padding', bytes(LOST_AOF_BYTES)) and
                             route.call('WAIT', self.options.replicas, 1000) == self.options.replicas,
                             'all replicas have a key', RECOVERY_S)
            self.replicated.append((number, key))
        route.close()

    def run_round(self, number, shards):
        kind, timeouts = self.kinds[number], self.random.choice(FAULT_TIMEOUTS)
        for client in self.clients:
            client.round = number
        self.write_to_all_replicas(number)
        self.random.shuffle(shards)
        victims = FAULTS[kind](self.cluster.switch, shards, self.random)
        say('round %d: %s of %s for %.1f s; shards: %s' % (number, kind, names(victims), timeouts * NODE_TIMEOUT_S,
                                                           ', '.join(map(names, shards))))
        is_survivable = self.must_survive and kind in SURVIVABLE and len(victims) <= len(self.cluster.nodes) // 3
        is_survivable &= any(shard[0] not in victims for shard in shards)  # All primaries together hold the majority.
        if is_survivable and timeouts > 1:
            self.outlast(self.counts[kind])
            time.sleep(0.3)
        else:
            time.sleep(timeouts * NODE_TIMEOUT_S)
        after = self.recover(self.counts[kind])
        self.counts[kind].update(rounds=1, failovers=len({shard[0] for shard in after} - {shard[0] for shard in shards}))
        return after

    def wanted_coincidences(self):
        changes = [change for change in slow_work.CHANGES if (self.movers if change == 'slot move' else self.options.replicas)]
        return list(itertools.product(changes, slow_work.BURDENS)) if self.options.coincidences else []

    def missed_coincidences(self):
        return [(change, burden) for change, burden in self.wanted_coincidences()
                if self.coincidences['%s beside a %s' % (change, burden)] < self.options.coincidences]

    def run_burdened_round(self, change, burden, shards):
        number, kind = len(self.kinds), burden.replace(' ', '-')
        self.kinds.append(kind)
        for client in self.clients:
            client.round = number
        self.write_to_all_replicas(number)
        self.random.shuffle(shards)
        say('round %d: %s beside a %s; shards: %s' % (number, change, burden, ', '.join(map(names, shards))))
        burdened = BurdenedRound(self.cluster, shards[0], burden, self.disk, self.random)
        has_coincided = burdened.fail_over() if change == 'failover' else burdened.move_slots(self.movers)
        self.coincidences['%s beside a %s' % (change, burden)] += has_coincided
        if burdened.replaced_at:
            self.replaced[number] = shards[0][0].host.address, burdened.replaced_at
        after = self.recover(self.counts[kind])
        self.counts[kind].update(rounds=1, failovers=len({shard[0] for shard in after} - {shard[0] for shard in shards}))
        return after if self.cluster.is_even(after) else self.restore_layout(self.counts[kind])

    def restore_layout(self, counts):
        """By gossip, a primary that is replaced while it imports a slot keeps that slot, and later follows it to another shard."""
        def restored():
            shards = sorted(self.recover(counts), key=len)
            if len(shards[-1]) > 1 + self.options.replicas:
                say('%s returns to the shard of %s' % (shards[-1][-1].name, shards[0][0].name))
                shards[-1][-1].call('CLUSTER', 'REPLICATE', shards[0][0].id)
            return self.cluster.is_even(shards) and shards

        assert not self.cluster.has_log, 'a node has left its shard'
        return harness.wait_for(restored, 'each shard has its replicas', RECOVERY_S, 1)

    def run(self):
        for worker in (*self.clients, *self.movers):
            worker.start()
        shards = self.recover(self.counts[self.kinds[0]] if self.kinds else collections.Counter())
        for number in range(self.options.rounds):
            shards = self.run_round(number, shards)
            if self.is_stopping:
                break
        del self.kinds[self.options.rounds:]
        for _ in range(ATTEMPTS * self.options.coincidences):
            for change, burden in self.missed_coincidences():
                if not self.is_stopping:
                    shards = self.run_burdened_round(change, burden, shards)
        for mover in self.movers:
            mover.finish()
        self.recover(self.counts[self.kinds[self.clients[0].round]])
        harness.wait_for(self.cluster.agree_on_slots, 'all nodes agree on the slots', RECOVERY_S)
        for client in self.clients:
            client.finish()

    def is_late(self, number, append):
        if number not in self.replaced:
            return False
        address, replaced_at = self.replaced[number]
        return append.began > replaced_at + LATE_S and any(client.acknowledged_by.get(append.value) == address
                                                           for client in self.clients)

    def check(self):
        histories, route = collections.defaultdict(list), Route(self.cluster, 5)
        for client in self.clients:
            for place, history in client.histories.items():
                histories[place] += history
        for (number, key), history in sorted(histories.items()):
            final, = harness.wait_for(lambda each=key: [route.call('LRANGE', each, 0, -1)], 'a list is read', RECOVERY_S)
            pairs = list(anomalies(history, final))
            pairs += [('late', what) for kind, what in pairs if kind == 'lost' and self.is_late(number, what)]
            found = collections.Counter(kind for kind, _ in pairs)
            self.lost_by_tag[key[1]] += found['lost']
            pairs = [pair for pair in pairs if pair[0] not in self.allowed]
            if pairs:
                print('round %d, key %s with %d values: %s' % (number, key, len(final), dict(found)))
            for kind, what in pairs[:3]:
                say('%s: %s' % (kind, what), getattr(what, 'began', None))
            counts = self.counts[self.kinds[number]]
            counts.update(found)
            counts.update('reads' if isinstance(each, Read) else each.outcome for each in history)
        for number, key in self.replicated:
            if harness.wait_for(lambda each=key: [route.call('GET', each)], 'a key is read', RECOVERY_S) != [b'kept']:
                print('round %d: key %s has vanished' % (number, key))
                self.counts[self.kinds[number]]['vanished'] += 1

    def report(self):
        """Prints a table, and returns whether all was well."""
        bad = (*ANOMALIES, 'late', 'vanished', 'exits', 'outages')
        columns = ('rounds', 'failovers', ACKNOWLEDGED, 'reads', 'survived', *bad)
        total = sum(self.counts.values(), collections.Counter())
        print('%-15s %s' % ('fault', '  '.join(columns)))
        for kind, counts in (*sorted(self.counts.items()), ('all', total)):
            print('%-15s %s' % (kind, '  '.join('%*d' % (len(column), counts[column]) for column in columns)))
        for mover in self.movers:
            print('%d moves of slots were begun (%s); lost in its lists: %s' % (
                mover.count, mover.way, {tag: self.lost_by_tag[tag] for tag in MOVING_TAGS[mover.way]}))
        if len(self.cluster.generations) > 1:
            print('the metadata log was founded %d times' % len(self.cluster.generations))
        if self.options.coincidences:
            slow_work.report(self.coincidences)
        if self.missed_coincidences() and not self.is_stopping:
            print('occurred too rarely:', ', '.join('%s beside a %s' % pair for pair in self.missed_coincidences()))
            return False
        return not any(total[column] for column in bad if column not in self.allowed) and len(self.cluster.generations) <= 1


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog='anomalies:\n' + '\n'.join('  %-12s%s' % pair for pair in ANOMALIES.items()))
    parser.add_argument('--server', default=harness.DUNLIN_SERVER, help='also redis-server or valkey-server')
    parser.add_argument('--rounds', type=int, default=30)
    parser.add_argument('--seed', type=int, default=random.randrange(1 << 20))
    parser.add_argument('--replicas', type=int, default=2, help='of each of the three primaries (2)')
    parser.add_argument('--confirm', choices=('yes', 'no'), help='confirm-writes (yes with an odd seed)')
    parser.add_argument('--workers', type=int, default=2, help='worker-threads of each node (2)')
    parser.add_argument('--acks', type=int, default=0, help='min-replicas-to-ack (0); other servers get a WAIT after each write')
    parser.add_argument('--moves', choices=WAYS_TO_MOVE, default='both', help='whole by MIGRATESLOTS, keys by MIGRATE (both)')
    parser.add_argument('--faults', nargs='+', choices=FAULTS)
    parser.add_argument('--coincidences', type=int, help='how often each must occur (1; with --faults or another server 0)')
    parser.add_argument('--keep-logs', action='store_true', help='also if all is well')
    parser.add_argument('--inside', action='store_true', help=argparse.SUPPRESS)
    options = parser.parse_args()
    options.confirm = options.confirm or ('yes' if options.seed % 2 else 'no')
    return options


def main():
    options = parse_arguments()
    if not options.inside:
        os.execvp('unshare', ['unshare', '--net', '--mount', sys.executable, *sys.argv, '--inside'])
    is_dunlin = not harness.is_stand_in(shutil.which(options.server))
    if options.coincidences is None:
        options.coincidences = int(is_dunlin and not options.faults)
    options.faults = options.faults or list(FAULTS)
    own_options = {'worker-threads': options.workers, 'confirm-writes': options.confirm, 'min-replicas-to-ack': options.acks}
    drawn = {'repl-compression': random.Random(options.seed).choice(['no', 'yes'])}
    lines = {**OPTIONS, **drawn, **own_options} if is_dunlin else OPTIONS
    folder = tempfile.mkdtemp(prefix='dunlin-faults-')
    random.seed(options.seed)
    has_log = is_dunlin and (options.confirm == 'yes' or options.acks > 0)
    say('seed %d, %s, logs in %s' % (options.seed, 'with the metadata log' if has_log else 'by gossip', folder))
    disk = slow_work.prepare_disks(folder) if options.coincidences else None
    cluster = Machines(folder, options.server, lines, options.replicas, has_log)
    try:
        cluster.form()
        say('ids: ' + ', '.join('%s %.6s' % (node.name, node_id) for node_id, node in cluster.by_id.items()))
        trial = Trial(cluster, options, is_dunlin, disk)
        trial.run()
        trial.check()
    except AssertionError:
        cluster.print_views()
        raise
    finally:
        cluster.close()
    if not trial.report():
        return 1
    if not options.keep_logs:
        shutil.rmtree(folder)
    return 0


if __name__ == '__main__':
    sys.exit(main())
