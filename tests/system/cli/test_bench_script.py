"""scripts/bench runs from end to end, and notices a server that fails. No figure is judged."""
import importlib
import json
import os
import runpy
import sys
import types
from xml.etree import ElementTree

import pytest

from harness import DUNLIN_SERVER, REDIS_SERVER, ROOT, Ports, run


def bench(*words, check=True):
    return run(sys.executable, os.path.join(ROOT, 'scripts', 'bench'), '--quick', '--json', '--server', DUNLIN_SERVER,
               '--against', REDIS_SERVER, '--port', Ports().first, '--workers', 1, *words, timeout=300, check=check)


def test_a_workload_is_measured_on_each_server():
    report = json.loads(bench('--only', 'workloads', '--workload', 'application', '--plain', '--keys', 64, '--rate', 1000,
                              '--seconds', 0.2).stdout)
    assert len(report['figures']['p99 ms']['application']) == 2 and not report['failures']


def evaluate(*words):
    return run(sys.executable, os.path.join(ROOT, 'scripts', 'bench'), '--evaluate', '--server', DUNLIN_SERVER,
               '--against', REDIS_SERVER, '--port', Ports().first, *words, timeout=300, check=False)


def test_the_evaluation_names_a_part_that_has_failed():
    done = evaluate('--only', 'budgets', '--option', 'no-such-option 1')
    assert 'scripts/bench --only budgets --repeats 1 --keys ' in done.stdout
    assert done.returncode == 1 and 'these parts have failed: budgets' in done.stderr


@pytest.mark.parametrize('words, complaint', [(('--keys', 10), 'takes no --keys'), (('--only', 'json'), 'has the parts')])
def test_the_evaluation_refuses_other_settings(words, complaint):
    done = evaluate(*words)
    assert done.returncode == 2 and complaint in done.stderr


def test_a_server_that_loses_keys_fails_the_run():
    done = bench('--only', 'memory', '--keys', 20000, '--option', 'maxmemory 1', '--option', 'maxmemory-policy allkeys-lru',
                 check=False)
    assert done.returncode == 1 and 'bench: Dunlin' in done.stderr


@pytest.mark.real_kernel('measures real CPU time')
def test_the_sweep_leaves_out_a_peer_that_lacks_a_command():
    rows = json.loads(bench('--only', 'sweep', '--command', 'incr', '--command', 'script show').stdout)['sweep']
    servers = {row['request'].split()[0]: len(row['costs_us']['1000']) for row in rows}
    assert (servers['INCR'], servers['SCRIPT']) == (2, 1)


@pytest.mark.deep
@pytest.mark.parametrize('part, title, rows', [('floor', 'wake-ups a request', 4), ('large', 'seconds for 1,000 keys', 6),
                                               ('loads', 'CPU µs a request', 15), ('threads', 'gain of a second thread', 3),
                                               ('cores', "% of a write's CPU time under the lock", 6),
                                               ('queues', "CPU µs a call of a queue's script", 4),
                                               ('collections', 'RESTORE: CPU ns an element', 18),
                                               ('neighbours', 'p99 of the GETs, ms', 20),
                                               ('offloading', 'Dunlin, 300 clients', 8),
                                               ('budgets', 'runaway', 4),
                                               ('defaults', 'CPU µs a request, 3 primaries', 20),
                                               ('archive', "archiver's peak MB", 2),
                                               ('repl-compression', 'bytes to the replica for a write', 12),
                                               ('standby', "source's CPU µs a request", 2)])
def test_further_parts_give_their_figures(part, title, rows):
    assert len(json.loads(bench('--only', part, '--keys', 1000, '--seconds', 0.6).stdout)['figures'][title]) == rows


@pytest.mark.deep
def test_a_flood_is_measured_with_and_without_fair_shares():
    figures = json.loads(bench('--only', 'floods', '--kind', 'short scripts', '--transport', 'tls', '--transport', 'forwarding',
                               '--seconds', 0.3).stdout)['figures']
    assert len(figures) == 4
    for rows in figures.values():
        assert (len(rows['tls: short scripts']), len(rows['forwarding: short scripts'])) == (3, 2)


@pytest.mark.deep
def test_the_patterns_of_the_usage_part_are_found():
    figures = json.loads(bench('--only', 'usage', '--quick', '--keys', 20000).stdout)['figures']
    assert len(figures['largest error in 10 reports, % (20,000 keys)']) == 7


def test_servers_alternate_and_only_quiet_turns_count(monkeypatch):
    monkeypatch.syspath_prepend(os.path.join(ROOT, 'scripts', 'benchmarks'))
    turns = importlib.import_module('bench_turns')
    order, stolen, noted = [], [], []
    monkeypatch.setattr(turns, 'steal_ms', lambda: sum(stolen))

    def steps(name, quiet_count):
        def measure():
            order.append(name)
            stolen.append(0 if order.count(name) <= quiet_count else 10 ** 9)
            return {name: order.count(name)}
        return turns.take_turns(types.SimpleNamespace(is_quick=False), name, measure, lambda *pair: noted.append(pair))

    assert turns.alternate({'a': steps('a', 5), 'b': steps('b', 4)}) == []
    assert [pair for pair in noted if pair[0] in ('a', 'b')] == [('a', i) for i in range(1, 6)]
    assert ''.join(order[:6]) == 'baabba'


def test_only_a_quiet_run_is_drawn(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(os.path.join(ROOT, 'scripts'))
    script = runpy.run_path(os.path.join(ROOT, 'scripts', 'bench'))
    tables, chart = script['Tables'](['A & B', 'Dunlin']), tmp_path / 'chart.svg'
    for title in script['bench_chart'].TITLES:
        for product, figure in ('A & B', 3.25), ('Dunlin', 1), ('Dunlin', 1.75), ('Dunlin', 9):
            tables.add(title, 'counters', product, figure)
    assert script['write_chart'](chart, tables, 1000 * os.cpu_count(), 10) and not chart.exists()
    assert script['write_chart'](chart, tables, 0, 10) == []
    assert {'A & B', 'counters', '3.25', '1.75'} <= set(ElementTree.parse(chart).getroot().itertext())


@pytest.mark.parametrize('name', ['bench_defrag.py', 'bench_failover.py', 'bench_slot_moves.py'])
def test_the_paths_of_the_released_manual_work(name):
    assert 'usage:' in run(os.path.join(ROOT, 'scripts', name), '--help').stdout
