"""The default number of worker threads, and that idle threads use no processor time."""
import contextlib
import os
import pathlib
import re
import time

import pytest

from harness import is_stand_in, wait_for
from tls_mode import PLAIN

pytestmark = pytest.mark.skipif(is_stand_in(), reason='an option of ours')
NAMES = ('worker-threads', 'io-threads', 'server-threads')
USABLE = len(os.sched_getaffinity(0))


def shown(node):
    counts = {node.call('CONFIG', 'GET', name)[1] for name in NAMES}
    assert len(counts) == 1
    count = int(counts.pop())
    assert node.info('server')['worker_threads'] == str(count)
    return count


def wakeups(node):
    """How often each worker but the first has been scheduled."""
    tasks = sorted(pathlib.Path('/proc/%d/task' % node.process.pid).iterdir())
    return [int((task / 'schedstat').read_text().split()[2]) for task in tasks
            if re.match('worker-[1-9]', (task / 'comm').read_text())]


def test_one_for_each_processor(lab):
    count = shown(lab.node(workers=None))
    assert 1 <= count <= min(8, USABLE)  # Fewer where a control group limits its time.
    assert shown(lab.node({'io-threads': 'auto'}, workers=None)) == count


@pytest.mark.real_kernel('processor affinity')
def test_one_on_one_processor(lab):
    assert shown(lab.node({'server-cpulist': min(os.sched_getaffinity(0))}, workers=None)) == 1


def test_a_rewritten_file_moves_to_another_machine(lab):
    node = lab.node(workers=None)
    node.call('CONFIG', 'REWRITE')
    with open(node.conf_path) as conf:
        assert 'threads' not in conf.read()
    node = lab.node({'io-threads': 3}, workers=None)
    node.call('CONFIG', 'REWRITE')
    with open(node.conf_path) as conf:
        assert '-threads 3\n' in conf.read()


def test_eight_that_rest(lab):
    """Idle workers sleep. scripts/benchmarks/bench_worst_cases.py measures the processor time."""
    node = lab.node(PLAIN, workers=8)

    def rest():
        before = wakeups(node)
        time.sleep(0.5)
        return len(before) == 7 and wakeups(node) == before
    wait_for(rest, 'the start is over, and no worker wakes up')
    # How much of the program's own file is resident depends on the page cache, and varies by more than a megabyte.
    assert node.anonymous_bytes() <= 4800 << 10


def test_lasting_connections_are_spread_while_others_come_and_go(lab):
    node = lab.node(workers=4)
    ids, counts = [], [0] * 4
    with contextlib.ExitStack() as stack:
        for _ in range(80):
            ids += [node.call('CLIENT', 'ID') for _ in range(8)]
            ids.append(stack.enter_context(node.connect()).call('CLIENT', 'ID'))
            counts[ids[-1] % 4] += 1
    assert ids == sorted(set(ids))
    assert max(counts) <= 40 and min(counts) >= 5, counts
