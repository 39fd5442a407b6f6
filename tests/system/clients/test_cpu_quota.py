"""Long jobs stay within the CPU quota. The kernel does not enforce the quota of these tests, so the server must do that.

The CPU time has only an upper bound, which a busy machine can't violate."""
import contextlib
import os
import time

import pytest

from harness import is_stand_in, wait_for
from test_forwarding_clients import cpu_seconds
from test_memory_limit import Container

pytestmark = [pytest.mark.real_kernel('real CPU time and cgroup files'),
              pytest.mark.skipif(os.geteuid() != 0 or is_stand_in(), reason='needs root and Dunlin')]
QUOTA, PERIOD_US = 0.25, 100000
CLIENTS = 3
SPIN = "redis.call('EXISTS', KEYS[1]) for _ = 1, 2e7 do end return 1"
QUERY = '|'.join(f'(-@g:{{x{number}}} "common common")' for number in range(60))


def set_quota(container):
    quota_us = int(QUOTA * PERIOD_US)
    for name, text in ('cpu.max', f'{quota_us} {PERIOD_US}'), ('cpu.cfs_quota_us', quota_us), ('cpu.cfs_period_us', PERIOD_US):
        (container.folder / name).write_text(f'{text}\n')


def commands(node):
    for index in range(CLIENTS):
        node.call('MSET', f'a{index}', 'abc' * 2000, f'b{index}', 'acbd' * 1500)
    return [['LCS', f'a{index}', f'b{index}', 'LEN'] for index in range(CLIENTS)]


def scripts(node):
    node.call('EVAL', SPIN, 1, 'key')  # The first run is not offloaded.
    return [['EVAL', SPIN, 1, index] for index in range(CLIENTS)]


def queries(node):
    node.call('FT.CREATE', 'i', 'SCHEMA', 't', 'TEXT', 'g', 'TAG')
    node.call('HSET', 'long', 't', 'common other ' * 100000)
    return [['FT.SEARCH', 'i', QUERY, 'LIMIT', 0, 0, 'TIMEOUT', 0, 'DIALECT', 2]] * CLIENTS


def keeps_quota(node, requests):
    began, cpu_before = time.monotonic(), cpu_seconds(node)
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(node.connect(timeout=300)) for _ in requests]
        while cpu_seconds(node) - cpu_before < 0.3:
            for connection, words in zip(connections, requests):
                connection.send(*words)
            assert not any(isinstance(connection.read(), Exception) for connection in connections)
    # The margin covers the server's other threads, and the start of each query, which is not charged.
    return cpu_seconds(node) - cpu_before < 1.5 * QUOTA * (time.monotonic() - began) + 0.03


@pytest.mark.parametrize('prepare', [commands, scripts, queries])
def test_long_jobs_keep_the_quota(lab, prepare):
    container = Container(lab)
    set_quota(container)
    node = container.node('max', {'busy-reply-threshold': 600000, 'search-max-foreground-timeout-limit': 0})
    assert keeps_quota(node, prepare(node))


def test_a_new_quota_applies_without_a_restart(lab):
    container = Container(lab)
    node = container.node('max')
    requests = commands(node)
    set_quota(container)
    wait_for(lambda: keeps_quota(node, requests), 'the server follows the quota', timeout=120)
