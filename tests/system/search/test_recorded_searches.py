"""One server and a whole cluster give the replies that RediSearch 8.8.0 gave on one server."""
import json
import os
import sys

import pytest

import tls_mode
from forwarding import forwarding_cluster
from harness import SYSTEM, run
from recorded import data_path

CORPUS = data_path('replies', 'search-8.8.0')
FAMILIES = sorted(name.split('.')[0] for name in os.listdir(CORPUS))
# These rename keys across slots, or search inside a transaction.
ON_ONE_SHARD = {('writes', 'keys')}


def differences(port, families):
    done = run(sys.executable, os.path.join(SYSTEM, 'replay.py'), '--port', port, '--corpus', CORPUS, '--json',
               '--family', ','.join(families), check=False, env=tls_mode.environment())
    assert done.returncode in (0, 1), done.stderr[-2000:]
    report = json.loads(done.stdout)
    assert report['total']['steps_passed'] > 500 and not report['total']['cases_skipped']
    return report['differences']


def test_one_server(lab, workers):
    assert differences(lab.node(workers=workers).port, FAMILIES) == []


@pytest.mark.parametrize('is_generated', [False, pytest.param(True, marks=pytest.mark.deep)])
def test_three_shards(lab, is_generated):
    port = forwarding_cluster(lab, 3, 0, {'cluster-node-timeout': 15000}).nodes[1].forwarding_port
    wrong = differences(port, [name for name in FAMILIES if name.endswith('-generated') == is_generated])
    unexpected = [each for each in wrong if (each['family'], each['case']) not in ON_ONE_SHARD]
    assert not unexpected, '\n'.join(map(str, unexpected[:10]))
