"""No verb of --cluster fails without saying why."""
import os

import pytest

from harness import DUNLIN_CLI, run
from resp import slot_of


@pytest.fixture
def tool(lab):
    """Runs a verb under the name valkey-cli; returns its status and all its output."""
    path = os.path.join(lab.folder, 'valkey-cli')
    os.symlink(DUNLIN_CLI, path)

    def call(*words, options=()):
        done = run(path, *options, '--cluster-yes', '--cluster-state-dir', 'none', '--cluster', *words, check=False, stdin='')
        assert 'unknown reason' not in done.stdout, (words, done.stdout)
        return done.returncode, done.stdout + done.stderr
    return call


def test_a_move_that_never_begins_does_not_hide_the_failure_of_a_later_one(lab, tool):
    cluster = lab.cluster(4, 0)
    a, b, c, d = (cluster.owner_of(slot) for slot in range(2000, 16384, 4096))
    late = slot_of('k3{d}')
    assert c.call('SET', 'k3{d}', 1) == b'OK'
    # The moves from a run one after another, and the one from c at the same time as the first.
    for slot, source, target in [(slot, a, b) for slot in range(40)] + [(late, c, d)]:
        target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
        source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id)
    c.call('ACL', 'SETUSER', 'default', '-migrate')
    status, said = tool('fix', a.address)
    assert status == 1 and 'NOPERM' in said, said


def test_verbs_say_why_they_fail(lab, tool):
    cluster = lab.cluster(3, 0)
    a, b = cluster.nodes[:2]
    for verb in ('call', 'del-node', 'drain', 'failover'):
        status, said = tool(verb, '127.0.0.1', a.port)
        assert status == 1 and 'Wrong number of arguments' in said
    verbs = [('check',), ('info',), ('fix',), ('nodes',), ('slots',), ('diff',), ('map',), ('failover', b.id), ('del-node', b.id),
             ('config', 'get', 'port'), ('config', 'set', 'hz', 10), ('set-timeout', 5000), ('call', 'DBSIZE')]
    for denied in ('-config', '-dbsize', '-info', '-cluster|info', '-cluster|nodes'):
        a.call('ACL', 'SETUSER', 'default', '+@all', denied)
        for verb, *words in verbs:
            tool(verb, a.address, *words)
            tool(verb, a.address, *words, options=('--json', '-e'))
