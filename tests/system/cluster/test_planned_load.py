"""Real libraries on the forwarding port, through 20 planned failovers, 20 slot moves and a rolling restart.

`scripts/check-deep forwarding` installs BullMQ and runs this. With -s it prints the longest waits. DUNLIN_CLIENT_PYTHON names
a Python with another redis-py.
"""
import contextlib
import json
import os
import subprocess
import sys
import time

import pytest

import tls_mode
from forwarding import forwarding_cluster, move_slots
from harness import SYSTEM, die_with_parent, wait_for
from in_sync import wait_in_sync

SLOT = 13225  # Of database 1.
PROGRAMS = [([os.environ.get('DUNLIN_CLIENT_PYTHON', sys.executable), SYSTEM + '/programs/steady_client.py'], 1),
            (['node', SYSTEM + '/programs/queues/steady_clients.js'], 3)]


@pytest.mark.deep
@pytest.mark.parametrize('confirms', ['no', 'yes'])
def test_libraries_notice_no_planned_change(lab, confirms):
    def settle(step):
        cluster.wait_ok()
        cluster.wait_links()
        if confirms == 'yes':
            wait_in_sync(cluster)
        steps.append((time.time(), step))

    cluster = forwarding_cluster(lab, 3, 1, {**tls_mode.PLAIN, 'confirm-writes': confirms, 'cluster-metadata-log': confirms,
                                             'appendonly': 'yes', 'cluster-node-timeout': 15000, 'cluster-databases': 2,
                                             'cluster-unsharded-databases': 1}, workers=2)
    entry, steps, clients = cluster.owner_of(8000), [], []
    settle('start')
    with contextlib.ExitStack() as stack:
        for words, count in PROGRAMS:
            clients.append(stack.enter_context(subprocess.Popen([*words, str(entry.forwarding_port)], stdin=subprocess.PIPE,
                                                                stdout=subprocess.PIPE, preexec_fn=die_with_parent)))
            stack.callback(clients[-1].kill)
            assert [clients[-1].stdout.readline() for _ in range(count)] == [b'ready\n'] * count
        settle('start')
        for number in range(20):
            move_slots(cluster, cluster.owner_of(SLOT), cluster.owner_of(number % 3 * 8000), SLOT, SLOT)
            settle('move')
            successor = cluster.replica_of(cluster.owner_of(SLOT))
            successor.call('CLUSTER', 'FAILOVER')
            wait_for(lambda: cluster.owner_of(SLOT) is successor, 'the replica has taken over')
            settle('failover')
        move_slots(cluster, cluster.owner_of(SLOT), cluster.owner_of(0), SLOT, SLOT)
        for node in cluster.nodes:
            if node is not entry:
                step = 'restart of a ' + node.role()
                node.stop()
                node.start()
                settle(step)
        reports = [report for client in clients for report in json.loads(client.communicate(timeout=60)[0])]
    for report in reports:
        report['slow'] = [(next((step for end, step in steps if at <= end), 'end'), ms) for at, ms in report['slow']]
        print('confirm-writes', confirms, {**report, 'errors': report['errors'][:5]})
    assert all(report['rounds'] > 40 and not report['errors'] for report in reports)
