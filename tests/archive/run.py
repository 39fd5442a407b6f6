#!/usr/bin/python3
"""Archives a cluster of 3 + 3 nodes through faults and under writes, and restores drawn moments into two shards.

Each shard must come back in a state that it had within 10 ms of the moment, with whole transactions. A moment in a gap must be
refused. The run ends with the share of its time that lies in gaps. A seed repeats the faults, but not their timing.
Two of the faults set the clocks of a shard and of the archiver ahead or back for a while. All other moments must still be right.
"""
import argparse
import collections
import contextlib
import datetime
import pathlib
import random
import re
import subprocess
import sys
import time

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path += [str(TESTS), str(TESTS / 'system')]

import harness  # noqa: E402
from archiving import Archive  # noqa: E402
from harness import wait_for  # noqa: E402
from resp import slot_of  # noqa: E402
from standby.run import CLOCK_STEP_S, CLUSTER_OPTIONS, TAGS, NodeFaults, add_shard  # noqa: E402
from standby_pair import make_cluster, move_slot  # noqa: E402
from stepped_clock import SteppedClock, give_each_node_a_clock  # noqa: E402
from writes import Writer, check_moment, read_logs  # noqa: E402

CALM_S = 1
WRONG_CLOCK_S = 10
REFUSALS_MAX = 10
Round = collections.namedtuple('Round', 'fault began ended')


class Archiver(Archive):
    def start(self):
        """Does not wait for it, so the next fault may find it starting."""
        with self.log.open('a') as log:
            self.process = subprocess.Popen([*harness.DYING_WITH_PARENT, *self.words], stdout=log, stderr=log, env=self.env)

    def kill(self):
        self.process.kill()
        self.process.wait(30)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log.read_text()[-2000:]

    def ranges(self):
        """The first and the last moment of each restorable range, in Unix seconds."""
        return [(one['from_ms'] / 1000, one['to_ms'] / 1000) for one in self.history('range')]


def seconds_in_gaps(ranges, began, ended):
    return ended - began - sum(max(0, min(last, ended) - max(first, began)) for first, last in ranges)


class Trial(NodeFaults):
    def __init__(self, lab, rng):
        self.lab, self.rng, self.rounds = lab, rng, []
        self.clocks, self.archiver_clock = give_each_node_a_clock(lab), SteppedClock(lab)
        self.source = make_cluster(lab, 3, 1, {**CLUSTER_OPTIONS, 'repl-compression': rng.choice(['no', 'yes'])}, workers=2)
        self.writer, self.archiver = Writer(self.source), Archiver(lab, self.source.nodes[0], env=self.archiver_clock.env)

    def wait_current(self):
        began = time.monotonic()

        def is_current():
            elapsed, info = time.monotonic() - began, self.source.nodes[0].info('replication')
            return float(info.get('archive_lag_seconds', 'inf')) < elapsed - CALM_S / 10
        wait_for(is_current, 'the archive has reached the present', 120, 0.5)

    def move_atomically(self, cluster):
        move_slot(cluster, slot_of(self.rng.choice(TAGS)), True)

    def move_by_key(self, cluster):
        move_slot(cluster, slot_of(self.rng.choice(TAGS)), False, lambda: time.sleep(0.2))

    def add_shard(self, cluster):
        add_shard(self.lab, cluster)

    def kill_archiver(self, cluster):
        self.archiver.kill()
        time.sleep(self.rng.random())
        self.archiver.start()

    def restart_archiver(self, cluster):
        self.archiver.stop()
        self.archiver.start()

    def miss_change(self, cluster):
        """The cluster changes while no archiver runs."""
        self.archiver.kill()
        self.rng.choice([self.fail_over, self.move_atomically])(cluster)
        self.archiver.start()

    def step_clock(self, cluster, step):
        """The time ends with a correction, or with a failover to a replica whose clock is right."""
        primary = self.rng.choice(cluster.primaries())
        clocks = [self.clocks[primary], *[self.archiver_clock] * self.rng.randrange(2)]
        self.wait_current()
        for clock in clocks:
            clock.set(step)
        time.sleep(WRONG_CLOCK_S)
        self.wait_current()
        if self.rng.random() < 0.5:
            replica = cluster.replica_of(primary)
            replica.call('CLUSTER', 'FAILOVER')
            wait_for(lambda: primary.role() != 'master', 'the replica has taken over')
        for clock in clocks:
            clock.set(0)
        self.wait_current()

    def set_clock_ahead(self, cluster):
        self.step_clock(cluster, CLOCK_STEP_S)

    def set_clock_back(self, cluster):
        self.step_clock(cluster, -CLOCK_STEP_S)

    def has_right_clocks(self, moment):
        """Whether this is a time of the run, at which all clocks were right."""
        return (abs(moment - self.rounds[0].began) < CLOCK_STEP_S / 2
                and not any(fault.startswith('set_clock') and began < moment < ended for fault, began, ended in self.rounds))

    def draw_faults(self, count):
        """Each kind occurs before any repeats, and one shard is added."""
        kinds = [self.fail_over, self.kill_primary, self.move_atomically, self.move_by_key, self.kill_archiver, self.restart,
                 self.restart_archiver, self.miss_change, self.set_clock_ahead, self.set_clock_back]
        return self.rng.sample([self.add_shard, *kinds * count][:count], count)

    def record(self, faults):
        with self.writer.running():
            self.wait_current()
            for fault in faults:
                began = time.time()
                print(f'{time.strftime("%T")} {began:.3f} {fault.__name__}', flush=True)
                fault(self.source)
                self.rounds.append(Round(fault.__name__, began, time.time()))
                self.source.wait_ok()
                self.source.wait_links()
                time.sleep(CALM_S)
                assert self.archiver.process.poll() is None, self.archiver.log.read_text()[-2000:]
            self.wait_current()
        time.sleep(0.1)
        self.archiver.stop()

    def draw_moment(self, ranges):
        """Any moment, one during a fault, or the edge of a gap."""
        _, began, ended = self.rng.choice(self.rounds)
        moments = (self.rng.uniform(self.rounds[0].began - CALM_S, self.rounds[-1].ended + CALM_S),
                   self.rng.uniform(began - 0.05, ended + 0.05), self.rng.choice(self.rng.choice(ranges)))
        return round(self.rng.choices(moments, (4, 5, 1))[0], 3)

    def restore(self, target, moment, status=0):
        for node in target.nodes:
            node.call('FLUSHALL')
        at = moment if moment == 'latest' else f'{moment:.3f}'
        return self.archiver.restore(target.nodes[0], '--at', at, '--cluster-yes', status=status)

    def compare(self, ranges, count):
        final_logs, target = read_logs(self.source), make_cluster(self.lab, 2, 0, {'cluster-node-timeout': 60000})
        for node in self.source.nodes:
            node.kill()
        self.restore(target, 'latest')
        assert read_logs(target) == final_logs, 'the latest moment lacks the last writes'
        drawn = dict.fromkeys(filter(self.has_right_clocks, (self.draw_moment(ranges) for _ in range(20 * count))))
        good = [moment for moment in drawn if any(first <= moment <= last for first, last in ranges)]
        assert len(good) >= count, 'nearly all moments lie in gaps'
        for moment in [moment for moment in drawn if moment not in good][:REFUSALS_MAX]:
            assert 'nearest restorable' in self.restore(target, moment, status=1)
            assert not any(node.call('DBSIZE') for node in target.nodes), f'the refusal of {moment} has left keys'
        failures = []
        for moment in sorted(good[:count]):
            is_near_crash = any(name == 'kill_primary' and began - CALM_S < moment < ended for name, began, ended in self.rounds)
            try:
                self.restore(target, moment)
                check_moment(self.writer.writes, final_logs, read_logs(target), moment, is_near_crash)
            except AssertionError as error:
                failures.append(f'--at {moment:.3f}: {error}')
        assert not failures, f'{len(failures)} moments are wrong:\n' + '\n'.join(failures[:20])

    def report_gaps(self, ranges):
        """A gap counts for the last fault before it."""
        ends = [one.began for one in self.rounds[1:]] + [self.rounds[-1].ended + CALM_S]
        gaps = collections.Counter()
        log = self.archiver.log.read_text()
        logged = {datetime.datetime.fromisoformat(end).timestamp() for end in re.findall(r'no moment from \S+ to (\S+)', log)}
        logged, listed = (list(filter(self.has_right_clocks, times)) for times in (logged, [first for first, _ in ranges[1:]]))
        assert len(logged) == len(listed), f'the archiver has logged gaps until {logged}, but the ranges are {ranges}'
        for (fault, began, _), ended in zip(self.rounds, ends):
            gaps[fault] += seconds_in_gaps(ranges, began, ended)
        seconds = ends[-1] - self.rounds[0].began
        print(f'in gaps: {gaps.total() / seconds:.1%} of {seconds:.0f} s',
              *(f'{fault} {gap:.2f} s' for fault, gap in gaps.most_common() if gap > 0.001), sep='; ', flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--rounds', type=int, default=25)
    parser.add_argument('--moments', type=int, default=100)
    parser.add_argument('--seed', type=int, default=random.randrange(1 << 20))
    parser.add_argument('--faults', nargs='+', metavar='NAME', help='these in this order, instead of drawn ones')
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        lab = harness.Lab(harness.Ports(), 'archive')
        stack.push(lambda failure, *_: lab.close(failure is not None))
        print(f'seed {arguments.seed}, logs and archive in {lab.folder}')
        trial = Trial(lab, random.Random(arguments.seed))
        trial.archiver.start()
        stack.callback(trial.archiver.kill)
        trial.record([getattr(trial, name) for name in arguments.faults or ()] or trial.draw_faults(arguments.rounds))
        trial.archiver.verb('verify-backup', trial.archiver.folder)
        ranges = trial.archiver.ranges()
        trial.report_gaps(ranges)
        trial.compare(ranges, arguments.moments)
        print(f'passed: {len(trial.rounds)} faults, {len(trial.writer.writes)} writes, {arguments.moments} moments')


if __name__ == '__main__':
    main()
