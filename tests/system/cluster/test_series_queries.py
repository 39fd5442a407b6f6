"""The time series of client libraries on three primaries and three replicas, while the cluster changes."""
import contextlib
import itertools
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

from forwarding import forwarding_cluster, forwarding_node, move_slots, plain
from harness import ROOT, wait_for
from resp import slot_of
from series_cluster import FILTER, KEYS, TAGGED, TAGGED_SLOT, fill, filled_server, finish_move, migrate, open_slot
from tls_mode import PLAIN

OPTIONS = {**PLAIN, 'enable-debug-command': 'yes'}
RAW, COMPACTED = '{tag}raw', '{tag}sums'


@pytest.fixture
def model(lab):
    return filled_server(lab, PLAIN)


@pytest.fixture
def cluster(lab):
    made = forwarding_cluster(lab, 3, 1, OPTIONS, workers=2)
    with plain(made.nodes[0]) as client:
        fill(client)
    for primary in made.primaries():
        primary.wait_replicated(made.replica_of(primary))
    yield made
    made.wait_links()
    assert all(node.call('DEBUG', 'VERIFY-INDEXES') == b'OK' for node in made.running())


def series_at(port):
    return redis.Redis('127.0.0.1', port, socket_timeout=60).ts()


def answers(series):
    return [series.queryindex([FILTER]), series.mget([FILTER], with_labels=True),
            series.mrevrange('-', '+', [FILTER], aggregation_type='max', bucket_size_msec=30),
            series.mrange('-', '+', [FILTER], groupby='room', reduce='sum')]


@contextlib.contextmanager
def repeating(action):
    """Calls it before the block, all through it on another thread, and after it."""
    is_over = threading.Event()

    def repeat():
        while not is_over.wait(0.005):
            action()

    action()
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            yield
        finally:
            is_over.set()
        running.result()
    action()


def querying(model, nodes):
    wanted = answers(series_at(model.port))
    clients = itertools.cycle([series_at(port) for node in nodes for port in (node.port, node.forwarding_port)])

    def query():
        assert answers(next(clients)) == wanted

    return repeating(query)


@contextlib.contextmanager
def compacting(model, node):
    both = series_at(model.port), series_at(node.forwarding_port)
    times = itertools.count(1)
    for series in both:
        series.create(RAW)
        series.create(COMPACTED)
        series.createrule(RAW, COMPACTED, 'sum', 7)

    def write():
        time = next(times)
        assert [series.add(RAW, time, time % 11) for series in both] == [time, time]

    with repeating(write):
        yield
    wanted, got = (series.execute_command('TS.RANGE', COMPACTED, '-', '+', 'LATEST') for series in both)
    assert got == wanted and wanted


@contextlib.contextmanager
def node_clients(model, node):
    words = ['node', os.path.join(ROOT, 'tests/system/programs/series_queries.js'), 'cluster', str(model.port), str(node.port)]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        assert program.stdout.readline() == 'running\n'
        yield
        assert program.communicate(timeout=60)[0] == 'ok\n'


def fail_over(cluster, primary):
    replica = cluster.replica_of(primary)
    replica.call('CLUSTER', 'FAILOVER')
    wait_for(lambda: replica in cluster.primaries() and primary not in cluster.primaries(), 'the replica has taken over')
    cluster.wait_ok()
    cluster.wait_links()
    return replica


@pytest.mark.real_kernel("runs another language's client")
def test_planned_changes_only_delay_queries(lab, cluster, model):
    entry = cluster.nodes[0]
    with querying(model, cluster.nodes), compacting(model, entry), node_clients(model, entry):
        first = fail_over(cluster, cluster.owner_of(TAGGED_SLOT))
        added = forwarding_node(lab, OPTIONS)
        added.call('CLUSTER', 'MEET', '127.0.0.1', entry.port)
        cluster.nodes.append(added)
        cluster.wait_ok()
        with querying(model, [added]):
            for slot in sorted({slot_of(key) for key in KEYS[-12:]}):
                source = cluster.owner_of(slot)
                open_slot(source, added, slot)
                finish_move(source, added, slot)
            cluster.wait_ok()
            move_slots(cluster, added, first, TAGGED_SLOT, TAGGED_SLOT)
            move_slots(cluster, first, added, TAGGED_SLOT, TAGGED_SLOT)


def test_both_ends_of_an_open_slot_fail_over(cluster, model):
    source = cluster.owner_of(TAGGED_SLOT)
    target = next(node for node in cluster.primaries() if node is not source)
    with querying(model, cluster.nodes):
        open_slot(source, target, TAGGED_SLOT)
        migrate(source, target, TAGGED[0])
        finish_move(fail_over(cluster, source), fail_over(cluster, target), TAGGED_SLOT)


@pytest.mark.deep_variants('pause')
@pytest.mark.parametrize('fault', ['kill', 'pause'])
def test_queries_wait_for_the_successor_of_a_failed_primary(cluster, model, fault):
    victim = cluster.owner_of(TAGGED_SLOT)
    successor = cluster.replica_of(victim)
    for node in cluster.nodes:
        node.call('CONFIG', 'SET', 'cluster-forwarding-timeout', 50000)
    with querying(model, [node for node in cluster.nodes if node is not victim]):
        getattr(victim, fault)()
        wait_for(lambda: successor in cluster.primaries(), 'the replica has taken over', timeout=40)
        (victim.start if fault == 'kill' else victim.resume)()
        cluster.wait_ok()
        cluster.wait_links()
        assert answers(series_at(victim.port)) == answers(series_at(model.port))
