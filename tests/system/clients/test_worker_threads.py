"""The default number of worker threads, and that idle threads use no processor time."""
import os
import time

import pytest

from harness import is_stand_in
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


def cpu_seconds(node):
    """Of all its threads, to the nanosecond."""
    tasks = '/proc/%d/task' % node.process.pid
    total = 0
    for task in os.listdir(tasks):
        with open('%s/%s/schedstat' % (tasks, task)) as stat:
            total += int(stat.read().split()[0])
    return total / 1e9


def test_one_for_each_processor(lab):
    count = shown(lab.node(workers=None))
    assert 1 <= count <= min(8, USABLE)  # Fewer where a control group limits its time.
    assert shown(lab.node({'io-threads': 'auto'}, workers=None)) == count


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
    """No more processor time than one, but for what the clocks of this machine can't tell apart; 12 MB at the most."""
    nodes = [lab.node(PLAIN, workers=count) for count in (1, 8)]
    time.sleep(0.5)  # The start is over.
    before = [cpu_seconds(node) for node in nodes]
    time.sleep(3)
    used = [cpu_seconds(node) - start for node, start in zip(nodes, before)]
    assert used[1] < used[0] * 1.5 + 0.003
    assert nodes[1].rss_bytes() <= 12 << 20
