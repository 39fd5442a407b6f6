#!/usr/bin/python3
"""Puts a deployment of Valkey and one of Dunlin through the same faults and operator's actions. Needs root and nft.

After each step a cluster must serve every slot and have every write that Valkey does, revive no value and drop no only copy.
A group (one server, or a primary with replicas and perhaps sentinels) must have one primary and no fewer writes than Valkey.
A sequence that fails prints its steps and keeps its logs. Its seed repeats options, layout and steps, but not the timing.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import multiprocessing
import os
import pathlib
import random
import shutil
import sys
import tempfile
import time
import traceback

sys.path += [str(pathlib.Path(__file__).resolve().parents[2] / folder) for folder in ('system', 'together')]
os.environ.pop('DUNLIN_TLS', None)

import actions  # noqa: E402
import group_steps  # noqa: E402
import harness  # noqa: E402
import namespaces  # noqa: E402
from cluster import Cluster, Node, wait_for  # noqa: E402
from group import Group, GroupLayout, machine_names  # noqa: E402
from group_judge import GroupJudge  # noqa: E402
from judge import SLOW_RESTART, Incomparable, Judge  # noqa: E402
from layout import Layout  # noqa: E402
from options import common_values, draw_options  # noqa: E402
from steps import Step, draw, first_steps  # noqa: E402

VALKEY_TIMEOUT_S, DUNLIN_TIMEOUT_S = 20, 45
GROUP_TIMEOUT_S = 70  # Sentinels look at a healthy server every ten seconds, and pause for thirty after a stall.
# In memory, because an fsync on a busy disk can outlast the node timeout.
TEMPORARY = os.environ.get('TMPDIR', '/dev/shm')


def option_values(valkey):
    namespaces.enter_new()
    with tempfile.TemporaryDirectory() as folder:
        node = Node(pathlib.Path(folder), '127.0.0.1', 7000, valkey, {})
        try:
            node.boot()
            wait_for(node.has_loaded, 'Valkey has started', VALKEY_TIMEOUT_S)
            return common_values(node)
        finally:
            node.kill()


def cluster_steps(judge, choices, step_count):
    yield from first_steps(judge.layout, choices)
    for before, steps, after in draw(judge.layout, choices, step_count):
        judge.begin_procedure(before)
        for step in steps:
            if not judge.can_take(step, before):
                break
            yield step
        if judge.dunlin.side('here') != judge.dunlin.nodes:
            yield Step(actions.bring_all_back)
        yield Step(actions.arrange, after)


def dunlin_options(options):
    return {'worker-threads': 2, **dict(option.split(None, 1) for option in options.option)}


def new_group_judge(options, layout, folder, cleanup):
    name, binary, own_options = ('twin', options.valkey, {}) if options.against_itself else (
        'dunlin', harness.DUNLIN_SERVER, dunlin_options(options))
    hosts_file = namespaces.HostsFile(cleanup, folder / 'hosts', machine_names('valkey') + machine_names(name))
    return GroupJudge(Group('valkey', layout, folder, '127.0.1', options.valkey, {}, GROUP_TIMEOUT_S, hosts_file, cleanup),
                      Group(name, layout, folder, '127.0.2', binary, own_options, GROUP_TIMEOUT_S, hosts_file, cleanup),
                      not options.against_itself)


def new_cluster_judge(options, layout, folder):
    def cluster(name, subnet, binary, own_options, tool, timeout_s):
        nodes = [Node(folder / f'{name}-{node}', f'{subnet}.{10 + layout.machine_of[node]}', 7000 + node, binary,
                      {**layout.options_of(node), **own_options}) for node in layout.nodes]
        return Cluster(name, layout, nodes, tool, timeout_s)
    # Dunlin's default is this choice of Valkey. A drawn value applies to both.
    hands_over = {'shutdown-on-sigterm': layout.options.get('shutdown-on-sigterm', 'failover')}
    valkey = cluster('valkey', '127.0.1', options.valkey, hands_over, harness.REDIS_CLI, VALKEY_TIMEOUT_S)
    if options.against_itself:
        twin = cluster('twin', '127.0.2', options.valkey, hands_over, harness.REDIS_CLI, DUNLIN_TIMEOUT_S)
        return Judge(valkey, twin, 'no', False)
    # The limit makes a node without persistence keep last copies too, which the judge relies on.
    own_options = {'lost-found-limit': '1gb', **dunlin_options(options)}
    tool = harness.DUNLIN_CLI if layout.tool == 'dunlin-cli' else harness.REDIS_CLI
    dunlin = cluster('dunlin', '127.0.2', harness.DUNLIN_SERVER, own_options, tool, DUNLIN_TIMEOUT_S)
    return Judge(valkey, dunlin, own_options.get('cluster-metadata-log', 'auto'), True)


def judge_sequence(options, values, seed, folder, cleanup):
    choices, drawn = random.Random(seed), draw_options(seed, values)
    if options.groups:
        judge = new_group_judge(options, GroupLayout(choices, drawn), folder, cleanup)
        steps = group_steps.draw(judge.layout, choices, options.steps)
    else:
        judge = new_cluster_judge(options, Layout(choices, drawn), folder)
        steps = cluster_steps(judge, choices, options.steps)
    print(judge.layout)
    try:
        for step in steps:
            print('%s %2d. %s' % (time.strftime('%T'), judge.counts['steps'] + 1, step), flush=True)
            judge.take(step)
        judge.counts['sequences completed'] += 1
        print('ok')
    except Incomparable as reason:
        print('%s: %s' % (reason, reason.__cause__))
        judge.counts[str(reason)] += 1
    except Exception as error:
        print(error if isinstance(error, AssertionError) else traceback.format_exc())
        judge.counts['sequences failed'] += 1
    finally:
        judge.valkey_thread.submit(lambda: None).result()  # Valkey may still be settling.
        for cluster in (judge.valkey, judge.dunlin):
            cluster.save_views()
            for node in cluster.nodes:
                node.kill()
                node.disconnect()
        judge.valkey_thread.shutdown()
    return judge.counts


def run_sequence(options, values, seed):
    """Runs in a worker process. Returns the counts and the text to print."""
    namespaces.enter_new()
    folder = pathlib.Path(tempfile.mkdtemp(prefix='dunlin-operations-%d-' % seed, dir=TEMPORARY))
    with open(folder / 'steps.txt', 'w') as output, contextlib.redirect_stdout(output), contextlib.ExitStack() as cleanup:
        counts = judge_sequence(options, values, seed, folder, cleanup)
    steps = (folder / 'steps.txt').read_text()
    if counts['sequences failed']:
        return counts, 'seed %d FAILED, logs in %s\n%s' % (seed, folder, steps)
    if not options.keep_logs:
        shutil.rmtree(folder)
    return counts, 'seed %d: %s' % (seed, steps.splitlines()[-1])


def start_worker(jobs):
    harness.die_with_parent()
    time.sleep(random.uniform(0, jobs / 4))  # Spreads the starts of the first clusters.


def run_side_by_side(options, values, seeds, jobs):
    """Returns the counts by seed."""
    jobs, counts = max(min(jobs, len(seeds)), 1), {}
    with concurrent.futures.ProcessPoolExecutor(jobs, multiprocessing.get_context('fork'), start_worker, [jobs]) as pool:
        seed_of = {pool.submit(run_sequence, options, values, seed): seed for seed in seeds}
        for done in concurrent.futures.as_completed(seed_of):
            counts[seed_of[done]], text = done.result()
            print(text, flush=True)
    return counts


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('valkey', help='the path of valkey-server')
    parser.add_argument('seeds', type=int, nargs='*', help='run only these sequences')
    parser.add_argument('--groups', action='store_true', help='single servers, replicas and sentinels instead of clusters')
    parser.add_argument('--sequences', type=int, default=100)
    parser.add_argument('--steps', type=int, default=9, help='of a sequence, at least (9)')
    parser.add_argument('--jobs', type=int, default=24, help='sequences at a time (24)')
    parser.add_argument('--seed', type=int, default=random.randrange(1 << 20), help='of the first sequence; the others count up')
    parser.add_argument('--option', action='append', default=[], metavar='"NAME VALUE"', help='for Dunlin only')
    parser.add_argument('--keep-logs', action='store_true', help='also of sequences that pass')
    parser.add_argument('--against-itself', action='store_true', help="checks the judge: Valkey takes Dunlin's place")
    return parser.parse_intermixed_args()


def main():
    options = parse_arguments()
    values = option_values(options.valkey)
    seeds = options.seeds or range(options.seed, options.seed + options.sequences)
    counts = run_side_by_side(options, values, seeds, options.jobs)
    # A slow restart may have hidden a fault, so these sequences run again under less load.
    counts |= run_side_by_side(options, values, [seed for seed in seeds if counts[seed][SLOW_RESTART]], options.jobs // 2)
    total = sum(counts.values(), collections.Counter())
    for name, count in sorted(total.items()):
        print('%6d  %s' % (count, name))
    if total['sequences failed']:
        return 1
    return 'too few sequences were completed' if total['sequences completed'] < 0.75 * len(seeds) else 0


if __name__ == '__main__':
    sys.exit(main())
