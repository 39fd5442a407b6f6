"""scripts/bench runs from end to end, and notices a server that fails. No figure is judged."""
import json
import os
import runpy
import sys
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


def test_a_server_that_loses_keys_fails_the_run():
    done = bench('--only', 'memory', '--keys', 20000, '--option', 'maxmemory 1', '--option', 'maxmemory-policy allkeys-lru',
                 check=False)
    assert done.returncode == 1 and 'bench: Dunlin' in done.stderr


def test_the_sweep_leaves_out_a_peer_that_lacks_a_command():
    rows = json.loads(bench('--only', 'sweep', '--command', 'incr', '--command', 'script show').stdout)['sweep']
    servers = {row['request'].split()[0]: len(row['costs_us']['1000']) for row in rows}
    assert (servers['INCR'], servers['SCRIPT']) == (2, 1)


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
