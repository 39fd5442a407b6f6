"""The workers' clock on a machine whose cores' time stamp counters differ. tests/world/library/counter.c emulates RDTSC."""
import platform
import time

import pytest

from harness import wait_for

pytestmark = [pytest.mark.skipif(platform.machine() != 'x86_64', reason='other processors do not use the counter'),
              pytest.mark.real_kernel("a simulation hides the processor's counter")]

SECOND_NS = 10 ** 9
GIVEN_UP = "no longer uses the processor's time stamp counter"


@pytest.fixture
def start(machine, lab, monkeypatch):
    def start_node(source, ghz, jump_after_ns, jump_ns):
        monkeypatch.setenv('ASAN_OPTIONS', 'handle_segv=0', prepend=':')
        machine.state.is_counter_unstable = source != 'tsc'
        machine.emulate_counter(ghz, jump_after_ns, jump_ns)
        return lab.node({'enable-debug-command': 'yes'})
    return start_node


def assert_time_is_right(node):
    with node.connect() as client:
        for _ in range(5):
            before_ms = time.time_ns() // 10 ** 6
            client.call('SET', 'lock', 1, 'PX', 100000)
            assert before_ms - 1 <= client.call('PEXPIRETIME', 'lock') - 100000 <= time.time() * 1000
            time.sleep(0.03)
        began = time.monotonic()
        client.call('DEBUG', 'SLEEP', 0.05)
        elapsed_us = (time.monotonic() - began) * 1e6
        assert 48000 <= client.call('SLOWLOG', 'GET', 1)[0][2] <= elapsed_us * 1.02


@pytest.mark.parametrize('source, ghz, jump_after_ns, jump_ns', [
    ('hpet', 3, 20000000, -SECOND_NS), ('tsc', 3, 500000, -SECOND_NS), ('tsc', 3, 500000, SECOND_NS), ('tsc', 3, 500000, 500000),
    ('tsc', 0, 0, 0), ('tsc', 1000, 0, 0),
], ids=['not-the-kernels', 'back', 'ahead', 'slightly-ahead', 'standing', 'racing'])
def test_times_and_durations_stay_right(start, machine, source, ghz, jump_after_ns, jump_ns):
    assert_time_is_right(start(source, ghz, jump_after_ns, jump_ns))
    assert machine.state.counter_reads > 0 or source != 'tsc'


def test_the_counter_is_given_up_with_the_kernel(start, machine):
    node = start('tsc', 3, 0, 0)
    assert_time_is_right(node)
    assert GIVEN_UP not in node.log_text()
    machine.state.is_counter_unstable = True
    wait_for(lambda: GIVEN_UP in node.log_text(), 'the server has noticed')
    assert_time_is_right(node)
