"""Clients without cluster support on cluster-forwarding-port: real libraries under faults, and the recorded replies."""
import collections
import json
import os
import pathlib
import re
import subprocess
import threading
import time

import pytest
import redis

import tls_mode
from compat_corpus import write_corpus
from forwarding import forwarding_cluster, forwarding_node, join, keys_in, plain
from harness import DUNLIN_CLI, REDIS_BENCHMARK, REDIS_CLI, SYSTEM, die_with_parent, run, wait_for
from list_history import ACKNOWLEDGED, REFUSED, UNKNOWN, Append, Read, anomalies
from test_replay import brief, replay

APPENDER = os.path.join(SYSTEM, 'programs', 'ioredis_appender.js')


def outcome_of(error):
    """Only a refusal for lack of an owner says that a write has not run."""
    if error is None:
        return ACKNOWLEDGED
    return REFUSED if 'It has not run' in error else UNKNOWN


class Appender(threading.Thread):
    """Pipelines of redis-py with two appends to each list, and a read of one."""

    def __init__(self, port, keys):
        super().__init__(daemon=True)
        self.client, self.keys = redis.Redis('127.0.0.1', port, socket_timeout=120), keys
        self.history = collections.defaultdict(list)
        self.errors, self.rounds = [], 0
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(0.02):
            appends = [(key, b'py-%d-%d' % (self.rounds, i)) for i in range(2) for key in self.keys]
            read = self.keys[self.rounds % len(self.keys)]
            batch = self.client.pipeline(transaction=False)
            for key, value in appends:
                batch.rpush(key, value)
            began = time.monotonic()
            replies = batch.lrange(read, 0, -1).execute(raise_on_error=False)
            ended = time.monotonic()
            for (key, value), reply in zip(appends, replies):
                error = str(reply) if isinstance(reply, Exception) else None
                self.history[key].append(Append(began, ended, value, outcome_of(error)))
            if isinstance(replies[-1], list):
                self.history[read].append(Read(began, ended, replies[-1]))
            self.errors += [str(reply) for reply in replies if isinstance(reply, Exception)]
            self.rounds += 1

    def goes_on(self):
        rounds = self.rounds
        wait_for(lambda: self.rounds > rounds + 10, 'the client goes on', 90)


def benchmark(port, *words):
    return subprocess.Popen([REDIS_BENCHMARK, '-p', str(port), '-q', '-c', '2', '-P', '4', '-r', '1000', '-l', *words],
                            stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, preexec_fn=die_with_parent)


@pytest.mark.deep
@pytest.mark.real_kernel("runs another language's client")
def test_libraries_lose_and_double_nothing_through_a_reshard_and_a_crash(lab, tmp_path):
    cluster = forwarding_cluster(lab, 3, 1, {'confirm-writes': 'yes', 'cluster-forwarding-timeout': 60000, **tls_mode.PLAIN,
                                             'cluster-forwarding-uncertain': 'error'}, workers=2)
    entry, source, victim = (cluster.owner_of(slot) for slot in (0, 5461, 16383))
    wait_for(lambda: victim.cluster_info()['cluster_shard_in_sync'] == '2', 'the replica is in sync')
    keys = keys_in((0, 5460), 2) + keys_in((5461, 5490), 3) + keys_in((5491, 5520), 3) + keys_in((11000, 16383), 2)
    python = Appender(entry.forwarding_port, keys)
    with open(tmp_path / 'ioredis', 'w') as lines:
        ioredis = subprocess.Popen(['node', APPENDER, str(entry.forwarding_port), *keys], stdin=subprocess.PIPE, stdout=lines,
                                   preexec_fn=die_with_parent)
    # redis-benchmark ends at its first error. A write that is under way in a crash gets one, so it only reads then.
    writing, reading = benchmark(entry.forwarding_port, '-t', 'set,incr,mset'), benchmark(entry.forwarding_port, '-t', 'get')
    try:
        python.start()
        wait_for(lambda: os.path.getsize(tmp_path / 'ioredis') > 0, 'ioredis has begun', 60)
        for cli in DUNLIN_CLI, REDIS_CLI:  # Slots as a whole, and key by key.
            run(cli, '--cluster', 'reshard', source.address, '--cluster-from', source.id, '--cluster-to',
                (victim if cli == DUNLIN_CLI else entry).id, '--cluster-slots', 30, '--cluster-yes', timeout=150)
            cluster.wait_ok()
            python.goes_on()
        assert python.errors == [] and writing.poll() is None, writing.poll() and writing.stderr.read()
        writing.kill()
        victim.kill()
        python.goes_on()
        assert reading.poll() is None, reading.stderr.read()
    finally:
        python.stopping.set()
        ioredis.stdin.close()
        for process in writing, reading:
            process.kill()
            process.communicate()
    python.join(120)
    assert ioredis.wait(120) == 0 and not python.is_alive()
    history, errors = python.history, python.errors
    for line in (tmp_path / 'ioredis').read_text().splitlines():
        key, began, ended, value, error = json.loads(line)
        history[key].append(Append(began, ended, value.encode(), outcome_of(error)))
        errors += [error] if error else []
    assert all('ended' in error for error in errors) and len(errors) <= 3 * len(keys) + 1, errors
    with plain(entry) as client:
        for key in keys:
            final = client.call('LRANGE', key, 0, -1)
            assert list(anomalies(history[key], final)) == []
            own = [tuple(map(int, value.split(b'-')[1:])) for value in final if value.startswith(b'py')]
            assert own == sorted(own), 'the appends of one pipeline keep their order'
    print('%d operations, %d errors' % (sum(map(len, history.values())), len(errors)))


def needs_one_server(case):
    """It uses what no cluster has, or expects the node that the client talks to to have the keys."""
    for step in case['steps']:
        line = ' '.join(str(word).upper() for word in step.get('cmd', []))
        if re.search(r'SWAPDB|NO-CLUSTER|"CLUSTER"|^CLUSTER |^CLIENT TRACKING|^FUNCTION STATS|^SORT.* (BY|GET) \S*\*', line):
            return True
    return any('gather' in step for step in case['steps']) or re.search('"config", "set"', json.dumps(case), re.I) is not None


@pytest.mark.parametrize('families', [
    'transactions',
    *[pytest.param(families, marks=pytest.mark.deep) for families in (
        'string,hash,list,set,zset,stream,bitmap,hll,geo,sort,generic,expire,scan,blocking,crosskey,encoding,scripting,functions',
        'hash-ttl,hash-ex,msetex,string-newest,scan-newest,stream-newest,geo-polygon', 'stream-8,array,string-8')]])
def test_recorded_replies_pass_through_a_node_without_slots(lab, families, tmp_path):
    """The owner has all slots, so the cases with several keys pass as well."""
    options = {'cluster-databases': 16, 'cluster-node-timeout': 60000, 'enable-debug-command': 'yes'}
    owner, entry = (forwarding_node(lab, options) for _ in range(2))
    join([owner, entry], [(0, 16383)])
    corpus = str(tmp_path / 'corpus')
    write_corpus(owner, families.split(','), corpus)
    for path in pathlib.Path(corpus).glob('*.jsonl'):
        cases = path.read_text(encoding='utf-8').split('\n')
        path.write_text('\n'.join(case for case in cases if case and not needs_one_server(json.loads(case))), encoding='utf-8')
    report = replay(entry.forwarding_port, corpus)
    print(report['total'])
    assert report['total']['steps_passed'] > 100 and not report['differences'], \
        '\n'.join(brief(each) for each in report['differences'][:20])


def cpu_seconds(*nodes):
    paths = [path for node in nodes for path in pathlib.Path('/proc/%d/task' % node.process.pid).glob('*/schedstat')]
    return sum(int(path.read_text().split()[0]) for path in paths) / 1e9


@pytest.mark.deep
def test_a_forwarded_get_costs_at_most_two_and_a_half_local_ones(lab):
    """Processor time of both nodes against that of the owner alone: 50 clients with pipelines of 16, in three turns each."""
    owner, entry = (forwarding_node(lab, {'cluster-node-timeout': 60000, **tls_mode.PLAIN}) for _ in range(2))
    join([owner, entry], [(0, 16383)])
    count = 200000

    def cost(port, nodes, command='get'):
        before = cpu_seconds(*nodes)
        run(REDIS_BENCHMARK, '-p', port, '-q', '-c', 50, '-P', 16, '-r', 100000, '-n', count, '-t', command, timeout=200)
        return (cpu_seconds(*nodes) - before) / count * 1e6

    cost(owner.port, [owner], 'set')
    runs = [(cost(owner.port, [owner]), cost(entry.forwarding_port, [owner, entry])) for _ in range(3)]
    local, forwarded = (sum(costs) / len(costs) for costs in zip(*runs))
    print('a local GET: %.2f us, a forwarded one: %.2f us, %.2f times as much' % (local, forwarded, forwarded / local))
    assert forwarded <= 2.5 * local
