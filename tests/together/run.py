#!/usr/bin/python3
"""usage: tests/together/run.py [--seconds N] [--limit-mb N] [--workers N] [--offload-all] [--all-coincidences] [--simulate]
                             [SEED...]

Tests all features at once. Each seed is one round: it draws a layout, options from the server's registry and commands
from its command table, while an operator saves, rewrites, synchronises, moves slots, backs up and restarts.
Failovers and slot moves also happen beside slow reads, slow scripts and hanging disks. A round fails if it misses such a
coincidence that its layout allows.
Without seeds, fresh ones are drawn for so many seconds.
A seed repeats the choices, and with --simulate also the order of threads.
With --limit-mb, each round runs commands on large values in a real control group of that size; as root.
VALKEY_SERVER and REDIS88_SERVER name further peers beside redis-server 7.0.
"""
import argparse
import collections
import functools
import itertools
import pathlib
import random
import sys
import time
import traceback

sys.path += [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ('system', 'random', 'memory')]

import at_the_limit  # noqa: E402
import harness  # noqa: E402
import slow_work  # noqa: E402
from actions import Operator  # noqa: E402
from checks import Checks  # noqa: E402
from commands import Table  # noqa: E402
from deployment import Deployment  # noqa: E402
from load import Load  # noqa: E402
from plan import Plan  # noqa: E402
from registry import Registry  # noqa: E402
from world import native, simulation  # noqa: E402

PHASES = 3  # Later writes can cover a difference, so the copies are compared several times.


def run_round(lab, plan, registry, table):
    disk = slow_work.prepare_disks(lab.folder)
    deployment = Deployment(lab, plan)
    checks, load, operator = Checks(deployment), Load(deployment, table), Operator(deployment, registry, disk)
    actions = operator.actions()
    try:
        for phase in range(PHASES):
            with load.running(phase):
                for action in actions[phase::PHASES]:
                    time.sleep(0.1)
                    checks.keep_dumps()
                    operator.carry_out(action)
                time.sleep(0.1)
            checks.keep_dumps()
            checks.check_all(load.acknowledged, is_last=phase == PHASES - 1)
    except Exception as error:
        error.add_note('after ' + ', '.join(operator.history))
        deployment.assert_running()
        raise
    return load.counts + checks.counts + operator.coincidences


def attempt(seed, play):
    """Returns the counts of `play(lab)`, or None if it has failed."""
    lab, counts = harness.Lab(harness.Ports(), f'together-{seed}'), None
    try:
        counts = play(lab)
    except Exception:
        print(f'{traceback.format_exc()}FAILED with seed {seed}; options, logs and files are in {lab.folder}', flush=True)
    lab.close(counts is None)
    return counts


def simulate(seed, play):
    outcome = simulation.run(functools.partial(attempt, seed, play), seed, keeps_files=lambda counts: counts is None)
    if outcome.files:
        print(f'{outcome.error}\n{simulation.FOLDER} of that simulation is kept as {outcome.files}', flush=True)
    return outcome.value


def fresh_seeds(seconds):
    end = time.monotonic() + seconds
    return itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(random.randrange(10 ** 9)))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--seconds', type=int, default=60)
    parser.add_argument('--limit-mb', type=int)
    parser.add_argument('--workers', type=int, help='worker-threads, instead of a drawn number; not with --limit-mb')
    parser.add_argument('--offload-all', action='store_true', help='run every command on data on the pool; not with --limit-mb')
    parser.add_argument('--all-coincidences', action='store_true', help='fail unless the layouts allow every coincidence')
    parser.add_argument('--simulate', action='store_true', help='run each round in a simulation; not with --limit-mb')
    parser.add_argument('seeds', type=int, nargs='*')
    arguments = parser.parse_args()
    if (arguments.workers or arguments.offload_all or arguments.simulate) and arguments.limit_mb:
        parser.error('a round with --limit-mb draws its own options, and needs the real kernel')
    if arguments.simulate:
        native.restart_preloaded()
    sys.setswitchinterval(0.0005)  # The operator's many short requests would each wait for the busy clients.
    registry = Registry()
    if arguments.offload_all:
        registry.values['offload-threshold'] = [0]
    if arguments.simulate:
        registry.values['io-uring'] = ['auto', 'no']
    lab = harness.Lab(harness.Ports(), 'together')
    with lab.node().connect() as connection:
        table = Table(connection)
    lab.close(False)

    counts, failed = collections.Counter(), []
    for seed in arguments.seeds or fresh_seeds(arguments.seconds):
        plan = at_the_limit.Round(seed, arguments.limit_mb << 20) if arguments.limit_mb else Plan(seed, registry)
        if arguments.workers:
            plan.options['worker-threads'] = arguments.workers
        if arguments.offload_all:
            plan.options['offload-threshold'] = 0
        print(time.strftime('%T'), plan, flush=True)
        play = (functools.partial(plan.run, table=table) if arguments.limit_mb
                else functools.partial(run_round, plan=plan, registry=registry, table=table))
        found = (simulate if arguments.simulate else attempt)(seed, play)
        if found is None:
            failed.append(seed)
        else:
            counts.update(found, rounds=1)
    print('passed:', ', '.join(f'{count} {name}' for name, count in sorted(counts.items()) if name not in slow_work.COINCIDENCES))
    missing = [] if arguments.limit_mb else slow_work.report(counts)
    if missing and arguments.all_coincidences:
        print('never occurred:', ', '.join(missing))
    if failed:
        print('failed seeds:', *failed)
    return 1 if failed or (missing and arguments.all_coincidences) else 0


if __name__ == '__main__':
    sys.exit(main())
