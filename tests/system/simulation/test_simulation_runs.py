"""Whole simulations: they replay from their seed, and report why they can't go on."""
import functools
import os
import shutil
import subprocess
import threading
import time

import pytest

import harness
import tls_files
from harness import wait_for
from simulated import LIMIT_S, needs_simulation
from world import simulation

pytestmark = [needs_simulation, pytest.mark.real_kernel('it starts simulations of its own')]


def simulate(function, seed=1, limit_s=120):
    outcome = simulation.run(function, seed, limit_s)
    if outcome.files:
        shutil.rmtree(outcome.files)
    return outcome


# -- replay --

def fail_over(options):
    """Returns the node ids, the logs and the time, which all depend on the seed."""
    lab = harness.Lab(harness.Ports(), 'replay')
    nodes = [lab.cluster_node(options(lab), workers=2) for _ in range(4)]
    first, replica = nodes[0], nodes[-1]
    port = replica.options.get('tls-port', replica.port)
    for node, slots in zip(nodes, [(0, 16381), (16382, 16382), (16383, 16383)]):
        node.call('CLUSTER', 'ADDSLOTSRANGE', *slots)
        node.call('CLUSTER', 'MEET', '127.0.0.1', port, port + harness.BUS_OFFSET)
    harness.Cluster(nodes).wait_ok()
    replica.call('CLUSTER', 'REPLICATE', first.id)
    first.fill(100, 'value')
    first.wait_replicated(replica)
    harness.Cluster(nodes).wait_ok()
    first.kill()
    assert wait_for(lambda: replica.call('GET', 'key:99'), 'the replica takes over') == b'value'
    found = replica.id, [node.log_text() for node in nodes], time.time()
    lab.close(False)
    return found


def plain(lab):
    return {'appendonly': 'yes'}


def encrypted(lab):
    """Between the nodes. The test itself uses the plain port."""
    return {**plain(lab), **tls_files.server_options(), 'tls-port': lab.ports.take(), 'tls-cluster': 'yes',
            'tls-replication': 'yes'}


@pytest.mark.parametrize('options', [plain, encrypted])
def test_a_failover_replays_from_its_seed(options):
    tls_files.folder()  # Otherwise the first run could have to make the certificates.
    first, second, other = (simulate(functools.partial(fail_over, options), seed) for seed in (7, 7, 8))
    assert not first.error and not other.error, first.error or other.error
    assert (first.digest, first.virtual_s, first.value) == (second.digest, second.virtual_s, second.value)
    assert first.digest != other.digest and all(one != another for one, another in zip(first.value, other.value))


def race():
    """The order in which three processes write."""
    return subprocess.run(['sh', '-c', 'for name in a b c; do (echo $name; echo $name) & done; wait'], capture_output=True,
                          timeout=LIMIT_S).stdout


def test_seeds_choose_different_schedules():
    outcomes = simulation.run_each([(race, seed) for seed in range(12)])
    assert all(sorted(outcome.value.split()) == [b'a', b'a', b'b', b'b', b'c', b'c'] for outcome in outcomes)
    assert len({outcome.value for outcome in outcomes}) > 2


def serve():
    lab = harness.Lab(harness.Ports(), 'replay')
    node = lab.node({'appendonly': 'yes'}, workers=2)
    node.fill(10, 'value')
    found = node.info('server')['run_id'], node.stop(), node.log_text()
    lab.close(False)
    return found


def test_a_run_does_not_depend_on_those_that_shared_its_driver():
    alone, after_others = simulate(serve, 7), simulation.run_each([(race, 1), (serve, 8), (serve, 7)])[-1]
    assert not alone.error and (alone.digest, alone.value) == (after_others.digest, after_others.value)


# -- simulations that can't go on --

def wait_for_ever():
    threading.Event().wait()


def wait_for_ever_after_a_child():
    subprocess.Popen(['sleep', '1'])
    wait_for_ever()


@pytest.mark.parametrize('function', [wait_for_ever, wait_for_ever_after_a_child])
def test_a_deadlock_is_reported_with_the_stack_of_the_driver(function):
    error = simulate(function).error
    assert error.startswith('deadlock: every thread waits without a deadline') and f' in {function.__name__}' in error


def test_a_call_that_is_not_simulated_and_blocks_is_reported():
    def open_fifo():
        os.mkfifo(f'{simulation.FOLDER}/fifo')
        subprocess.run(['cat', f'{simulation.FOLDER}/fifo'], timeout=LIMIT_S)
    error = simulate(open_fifo).error
    assert error.startswith('a thread blocks in a call that is not simulated') and '(cat)' in error
    openat = {'x86_64': 257}.get(os.uname().machine, 56)
    assert f'its system call and arguments: {openat} ' in error and ' in open_fifo' in error


def test_a_computation_without_end_meets_the_limit_of_real_time():
    error = simulate(lambda: subprocess.run(['sh', '-c', 'while :; do :; done'], timeout=LIMIT_S), limit_s=1).error
    assert error.startswith('the simulation has exceeded its limit of real time')


def test_an_exception_is_returned_with_the_files():
    def fail():
        with open(f'{simulation.FOLDER}/evidence', 'w') as file:
            file.write('kept')
        raise LookupError('on purpose')
    outcome = simulation.run(fail, 1)
    with open(f'{outcome.files}/evidence') as file:
        assert file.read() == 'kept' and outcome.error.endswith('LookupError: on purpose\n')
    shutil.rmtree(outcome.files)


def test_a_crash_of_the_driver_fails_only_its_own_run():
    outcomes = simulation.run_each([(lambda: 1, 1), (lambda: os._exit(3), 1), (lambda: 2, 1)])
    shutil.rmtree(outcomes[1].files)
    assert [(outcome.value, outcome.error) for outcome in outcomes] == [
        (1, ''), (None, 'the driver of the simulation has ended'), (2, '')]
