#!/usr/bin/python3
"""Puts a cluster of Valkey and one of Dunlin through the same faults and operator's actions. Needs root and nft.

After each step Dunlin must serve every slot and have every write that Valkey does. A sequence that fails prints its steps and
keeps its logs; `--seed ITS_SEED --sequences 1` repeats the layout and the steps, not the timing of the processes.
"""
import argparse
import collections
import concurrent.futures
import json
import os
import pathlib
import random
import shutil
import subprocess
import sys
import tempfile
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / 'system'))
os.environ.pop('DUNLIN_TLS', None)

import actions  # noqa: E402
import harness  # noqa: E402
from cluster import Cluster, Node  # noqa: E402
from judge import Incomparable, Judge, holds_within  # noqa: E402
from layout import Layout  # noqa: E402
from steps import Step, draw  # noqa: E402

VALKEY_TIMEOUT_S, DUNLIN_TIMEOUT_S, SEQUENCE_TIMEOUT_S = 20, 60, 1800


def play(judge, procedures):
    def take(step):
        print('%s %2d. %s' % (time.strftime('%T'), judge.counts['steps'] + 1, step), flush=True)
        judge.take(step)
    take(Step(actions.create))
    for before, steps, after in procedures:
        judge.check_mode()
        judge.begin_procedure()
        for number in before:  # A busy machine may have caused an election.
            judge.on_both(actions.fail_over, number)
        for step in steps:
            if step.needs_service and not holds_within(0, judge.common_values):
                break
            take(step)
        take(Step(actions.bring_all_back))
        take(Step(actions.arrange, after))


def run_inside(options):
    """One sequence, in a network namespace of its own."""
    choices = random.Random(options.seed)
    layout = Layout(choices)
    print(layout, flush=True)
    harness.run('ip', 'link', 'set', 'lo', 'up')

    def cluster(name, subnet, binary, own_options, timeout_s):
        nodes = [Node(str(options.inside / f'{name}-{node}'), f'{subnet}.{10 + layout.machine_of[node]}', 7000 + node, binary,
                      {**layout.options_of(node), **own_options}) for node in layout.nodes]
        return Cluster(name, layout, nodes, timeout_s)
    own_options = dict(option.split(None, 1) for option in options.option)
    valkey = cluster('valkey', '127.0.1', options.valkey, {}, VALKEY_TIMEOUT_S)
    dunlin = cluster('dunlin', '127.0.2', harness.DUNLIN_SERVER, {'worker-threads': 2, **own_options}, DUNLIN_TIMEOUT_S)
    has_log = {'yes': True, 'no': False, 'auto': len(layout.shards) < 3 <= len(layout.nodes)}
    judge = Judge(valkey, dunlin, has_log[own_options.get('cluster-metadata-log', 'auto')])
    try:
        play(judge, draw(layout, choices, options.steps))
        judge.counts['sequences completed'] += 1
    except Incomparable as reason:
        print('%s: %s' % (reason, reason.__cause__))
        judge.counts[str(reason)] += 1
    except AssertionError as error:
        sys.exit(str(error))
    finally:
        (options.inside / 'counts.json').write_text(json.dumps(judge.counts))
        for each in (valkey, dunlin):
            each.save_views()
            actions.kill(each, layout.nodes)


def run_sequence(seed, keeps_logs):
    folder = pathlib.Path(tempfile.mkdtemp(prefix='dunlin-operations-%d-' % seed))
    words = [*harness.DYING_WITH_PARENT, 'unshare', '--net', sys.executable, *sys.argv, '--seed', str(seed), '--inside', folder]
    with open(folder / 'steps.txt', 'w') as output:
        try:
            has_failed = subprocess.run(words, stdout=output, stderr=output, timeout=SEQUENCE_TIMEOUT_S).returncode != 0
        except subprocess.TimeoutExpired:
            has_failed = True
    counts = collections.Counter({'sequences failed': int(has_failed)})
    if (folder / 'counts.json').exists():
        counts.update(json.loads((folder / 'counts.json').read_text()))
    steps = (folder / 'steps.txt').read_text()
    if has_failed:
        print('seed %d FAILED, logs in %s\n%s' % (seed, folder, steps), flush=True)
        return counts
    print('seed %d: %s' % (seed, 'ok' if counts['sequences completed'] else steps.splitlines()[-1]), flush=True)
    if not keeps_logs:
        shutil.rmtree(folder)
    return counts


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('valkey', help='the path of valkey-server')
    parser.add_argument('--sequences', type=int, default=100)
    parser.add_argument('--steps', type=int, default=9, help='of a sequence, at least (9)')
    parser.add_argument('--jobs', type=int, default=12, help='sequences at a time (12)')
    parser.add_argument('--seed', type=int, default=random.randrange(1 << 20), help='of the first sequence; the others count up')
    parser.add_argument('--option', action='append', default=[], metavar='"NAME VALUE"', help='for Dunlin only')
    parser.add_argument('--keep-logs', action='store_true', help='also of sequences that pass')
    parser.add_argument('--inside', type=pathlib.Path, help=argparse.SUPPRESS)
    return parser.parse_args()


def main():
    options = parse_arguments()
    if options.inside:
        return run_inside(options)
    total = collections.Counter()
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        for counts in pool.map(lambda index: run_sequence(options.seed + index, options.keep_logs), range(options.sequences)):
            total.update(counts)
    for name, count in sorted(total.items()):
        print('%6d  %s' % (count, name))
    if total['sequences failed']:
        return 1
    return 'too few sequences were completed' if total['sequences completed'] < 0.75 * options.sequences else 0


if __name__ == '__main__':
    sys.exit(main())
