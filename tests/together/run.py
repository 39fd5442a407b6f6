#!/usr/bin/python3
"""usage: tests/together/run.py [--seconds N] [--limit-mb N] [--workers N] [--offload-all] [--all-coincidences] [SEED...]

Tests all features at once. Each seed is one round: it draws a layout, options from the server's registry and commands
from its command table, while an operator saves, rewrites, synchronises, moves slots, backs up and restarts.
Failovers and slot moves also happen beside slow reads, slow scripts and hanging disks. A round fails if it misses such a
coincidence that its layout allows.
Without seeds, fresh ones are drawn for so many seconds. A seed repeats the choices, though not the order of threads.
With --limit-mb, each round runs commands on large values in a real control group of that size; as root.
VALKEY_SERVER and REDIS88_SERVER name further peers beside redis-server 7.0.
"""
import argparse
import collections
import itertools
import pathlib
import random
import sys
import tempfile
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

PHASES = 3  # Later writes can cover a difference, so the copies are compared several times.


def run_round(lab, plan, registry, table, disk):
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
    parser.add_argument('seeds', type=int, nargs='*')
    arguments = parser.parse_args()
    if (arguments.workers or arguments.offload_all) and arguments.limit_mb:
        parser.error('a round with --limit-mb draws its own options')
    sys.setswitchinterval(0.0005)  # The operator's many short requests would each wait for the busy clients.
    ports, registry = harness.Ports(), Registry()
    if arguments.offload_all:
        registry.values['offload-threshold'] = [0]
    lab = harness.Lab(ports, 'together')
    with lab.node().connect() as connection:
        table = Table(connection)
    lab.close(False)

    folder = tempfile.TemporaryDirectory(prefix='dunlin-preload-')  # It is removed at the exit.
    disk = None if arguments.limit_mb else slow_work.prepare_disks(folder.name)
    counts, failed = collections.Counter(), []
    for seed in arguments.seeds or fresh_seeds(arguments.seconds):
        plan = at_the_limit.Round(seed, arguments.limit_mb << 20) if arguments.limit_mb else Plan(seed, registry)
        if arguments.workers:
            plan.options['worker-threads'] = arguments.workers
        if arguments.offload_all:
            plan.options['offload-threshold'] = 0
        lab = harness.Lab(ports, f'together-{seed}')
        print(time.strftime('%T'), plan, flush=True)
        try:
            counts.update(plan.run(lab, table) if arguments.limit_mb else run_round(lab, plan, registry, table, disk), rounds=1)
        except Exception:
            failed.append(seed)
            print(f'{traceback.format_exc()}FAILED with seed {seed}; options, logs and files are in {lab.folder}', flush=True)
        lab.close(seed in failed)
    print('passed:', ', '.join(f'{count} {name}' for name, count in sorted(counts.items()) if name not in slow_work.COINCIDENCES))
    missing = [] if arguments.limit_mb else slow_work.report(counts)
    if missing and arguments.all_coincidences:
        print('never occurred:', ', '.join(missing))
    if failed:
        print('failed seeds:', *failed)
    return 1 if failed or (missing and arguments.all_coincidences) else 0


if __name__ == '__main__':
    sys.exit(main())
