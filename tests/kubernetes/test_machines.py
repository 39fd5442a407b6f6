"""Three machines are drained and lose their power. The runbooks are followed, under the checking writer."""
import json
import os

import pytest

from lab import CHART, wait_for
from runbooks import RUNBOOKS, follow
from test_changes import has_series, start, watch

pytestmark = pytest.mark.xdist_group('machines')
MACHINES = 'node1', 'node2', 'node3'
DRAIN, UNCORDON, VERIFY = RUNBOOKS['Maintenance of a machine']
TAINT, DROP_VOLUMES, WAIT, UNTAINT = RUNBOOKS['A machine is gone']
ALERT = 'ALERTS{alertname="DunlinSinglePointOfFailure"}'


@pytest.fixture
def space(lab, spaces):
    lab.run('kubectl', 'wait', 'nodes', '--all', '--for=condition=Ready', '--timeout=180s')
    wait_for(lambda: 'taints' not in lab.run('kubectl', 'get', 'nodes', '-o', 'json'), 'all machines take pods')
    yield spaces('machines-' + os.urandom(2).hex(), machines='three')
    for machine in MACHINES:
        if machine not in lab.run('ip', 'netns'):
            lab.switch(machine, 'on')
    lab.run('kubectl', 'uncordon', *MACHINES)
    lab.run('kubectl', 'taint', 'node', *MACHINES, 'node.kubernetes.io/out-of-service-', check=False)


def machines(space):
    """By the pod's number."""
    return [pod['spec'].get('nodeName') for pod in space.pods()]


def suspend_spread(space, is_suspended):
    space.kubectl('patch', 'cronjob', 'dunlin-spread', '-p', json.dumps({'spec': {'suspend': is_suspended}}))


def wait_safe(space):
    def is_safe():
        if space.has_active_job():
            return False
        output = space.cli('--cluster', 'check', 'dunlin:6379', check=False)
        return 'All 16384 slots covered' in output and 'The loss of' not in output
    wait_for(is_safe, 'no machine is a single point of failure')
    space.wait_shape(3, 1)


def cut_power(space):
    """Of the machine with most primaries, which it returns."""
    places, primaries = machines(space), space.primaries()
    victim = max(MACHINES, key=[places[pod] for pod in primaries].count)
    space.lab.switch(victim, 'off')
    space.expect_no_loss('a machine has lost its power')
    space.expect_no_loss('writes go on without it')
    return victim


def test_drains_and_then_the_loss_of_a_machine(space, tmp_path):
    start(space, 3, 1, 'spread.schedule=* * * * *')
    suspend_spread(space, True)  # So that the state after the drains can be seen.
    for machine in MACHINES:
        follow(space, DRAIN, machine)
        wait_for(lambda: len(places := machines(space)) == 6 and all(places), 'the pods have other machines')
        follow(space, UNCORDON, machine)
    space.wait_shape(3, 1)
    space.expect_no_loss('each machine drained in turn')
    assert 'node3' not in machines(space)
    with watch(space, tmp_path, 9091):
        output = space.helm('test', 'dunlin', '--logs', check=False)
        assert 'Failed' in output and 'It takes pods on three machines' in output, output
        wait_for(lambda: has_series(space, ALERT, 9091), 'the alert is raised', 120)
        suspend_spread(space, False)
        wait_safe(space)
        wait_for(lambda: not has_series(space, ALERT, 9091), 'the alert has ended', 120)
    follow(space, VERIFY)
    space.expect_no_loss('the pods have spread again')

    victim = cut_power(space)
    space.lab.run('kubectl', 'wait', 'node', victim, '--for=condition=Ready=Unknown', '--timeout=180s')
    space.helm('upgrade', 'dunlin', CHART, '--reuse-values', '--set', 'config=hz 20')
    follow(space, TAINT + WAIT, victim)
    assert {space.cli('CONFIG', 'GET', 'hz', pod=pod) for pod in range(6)} == {'hz\n20'}
    space.expect_no_loss('an upgrade without the machine, and its pods elsewhere')


def test_local_volumes(space):
    space.lab.add_volumes(4, MACHINES)
    start(space, 3, 1, 'persistence.storageClass=local', 'spread.schedule=* * * * *')
    places = machines(space)
    assert sorted(places) == sorted(2 * MACHINES)

    follow(space, DRAIN, 'node2')
    refused = [pod for pod in range(6) if not space.may_evict(pod)]
    alone = [pod for pod in range(6) if places[pod] != 'node2' and
             {'role:master', 'connected_slaves:0'} <= set(space.cli('INFO', 'replication', pod=pod).split())]
    assert refused == alone and len(alone) == 2, 'the budgets hold exactly the last copies'
    follow(space, UNCORDON, 'node2')
    space.wait_shape(3, 1)
    space.expect_no_loss('a machine with two local volumes drained')

    # No pod can move, so only new pairs can part the copies of a shard.
    suspend_spread(space, True)
    shards = {pod: space.cli('CLUSTER', 'MYSHARDID', pod=pod) for pod in range(6)}
    first, second = (pod for pod in range(6) if places[pod] == 'node2')
    partners = [next(pod for pod in shards if pod != one and shards[pod] == shards[one]) for one in (first, second)]
    space.cli('CLUSTER', 'FAILOVER', pod=first)
    wait_for(lambda: first in space.primaries(), 'it has taken over')
    for replica, primary in (second, first), partners:
        primary_id = space.cli('CLUSTER', 'MYID', pod=primary)
        wait_for(lambda: space.cli('CLUSTER', 'REPLICATE', primary_id, pod=replica) == 'OK', 'it follows')
    space.wait_shape(3, 1)
    assert 'machine node2 would stop' in space.cli('--cluster', 'check', 'dunlin:6379')
    before = space.identities()
    suspend_spread(space, False)
    wait_safe(space)
    assert space.identities() == before
    space.expect_no_loss('the copies of a shard were on one machine')

    victim = cut_power(space)
    follow(space, TAINT + DROP_VOLUMES + WAIT, victim)
    space.wait_shape(3, 1)
    space.expect_no_loss('its local volumes are replaced')
    space.lab.switch(victim, 'on')
    follow(space, UNTAINT, victim)


def test_two_machines_and_then_a_third(space):
    """CONFIG is renamed, as many operators do."""
    space.lab.run('kubectl', 'label', 'node', 'node1', 'node2', 'pool=' + space.name, '--overwrite')
    start(space, 2, 1, 'nodeSelector.pool=' + space.name, 'config=rename-command CONFIG hidden')
    assert 'Warning: The loss of machine node' in space.helm('test', 'dunlin', '--logs')

    space.lab.run('kubectl', 'cordon', 'node3')
    space.lab.run('kubectl', 'label', 'node', 'node3', 'pool=' + space.name, '--overwrite')
    assert 'It takes pods on three machines' in space.helm('test', 'dunlin', '--logs', check=False)
    before = space.identities(), {row[0]: row[3] for row in space.members()}
    space.run_job('spread')
    assert (space.identities(), {row[0]: row[3] for row in space.members()}) == before, 'nothing moves in vain'

    space.lab.run('kubectl', 'uncordon', 'node3')
    space.run_job('spread')
    assert 'Warning' not in space.helm('test', 'dunlin', '--logs')
    space.expect_no_loss('from two machines to three')
