"""Thirty rounds of tests/faults, and proof that its checker finds each anomaly."""
import os
import re
import sys

import pytest

import box
from harness import ROOT, is_stand_in, run
from list_history import ACKNOWLEDGED, REFUSED, UNKNOWN, Append, Read, anomalies
from slow_work import COINCIDENCES

A, B = Append(0, 1, 'a', ACKNOWLEDGED), Append(2, 3, 'b', ACKNOWLEDGED)


@pytest.mark.parametrize('history, final, expected', [
    ([A, B, Read(2, 3, ['a']), Read(4, 5, ['a', 'b'])], 'ab', []),
    ([A._replace(ended=3), B], 'ba', []),
    ([A._replace(outcome=UNKNOWN), B], 'ba', []),
    ([A._replace(outcome=UNKNOWN), B], 'b', []),
    ([A, B], 'a', ['lost']),
    ([A], 'aa', ['doubled']),
    ([A._replace(outcome=REFUSED)], 'a', ['phantom']),
    ([A, B], 'ba', ['reordered']),
    ([A, Read(2, 3, [])], 'a', ['stale read']),
    ([A._replace(outcome=UNKNOWN), Read(2, 3, ['a']), Read(4, 5, [])], 'a', ['stale read']),
    ([A._replace(outcome=UNKNOWN), Read(2, 3, ['a'])], '', ['dirty read']),
])
def test_the_checker_names_what_is_wrong(history, final, expected):
    assert [kind for kind, _ in anomalies(history, list(final))] == expected


@pytest.mark.deep
@pytest.mark.skipif(not box.is_possible() or not os.path.exists('/dev/net/tun') or is_stand_in(), reason='needs root, TUN and Dunlin')
@pytest.mark.parametrize('seed', [1, 2], ids=['log', 'gossip'])
def test_a_cluster_keeps_its_promises_in_thirty_rounds_of_faults(seed):
    done = run(sys.executable, os.path.join(ROOT, 'tests', 'faults', 'run.py'), '--rounds', 30, '--seed', seed, timeout=900,
               check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    rounds, failovers, acknowledged = map(int, re.search(r'^all +(\d+) +(\d+) +(\d+)', done.stdout, re.M).groups())
    assert rounds >= 30 + len(COINCIDENCES)
    assert failovers > 3 and acknowledged > 500 and '\n0 moves' not in done.stdout
