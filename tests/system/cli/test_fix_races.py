"""`--cluster fix` while the cluster changes."""
import subprocess

import tls_mode
from harness import DUNLIN_CLI, die_with_parent, wait_for

KEY = '3560'  # Its slot is 0.


def test_a_slot_that_gets_an_owner_meanwhile_is_left_alone(lab, tmp_path):
    cluster = lab.cluster(3, 0, {**tls_mode.PLAIN, 'cluster-metadata-log': 'no', 'cluster-node-timeout': 60000})
    owner, output = cluster.owner_of(0), tmp_path / 'output'
    owner.call('CLUSTER', 'DELSLOTS', 0)
    with output.open('wb') as file, subprocess.Popen([DUNLIN_CLI, '--cluster', 'fix', owner.address], stdin=subprocess.PIPE,
                                                     stdout=file, stderr=file, preexec_fn=die_with_parent) as fix:
        wait_for(lambda: 'Fix these slots' in output.read_text(), 'the tool asks', 60)
        owner.call('CLUSTER', 'ADDSLOTS', 0)
        wait_for(lambda: owner.call('SET', KEY, 'kept'), 'the slot is served')
        fix.communicate(b'yes\n', timeout=60)
    assert 'this repair is left out' in output.read_text()
    assert owner.call('GET', KEY) == b'kept'
