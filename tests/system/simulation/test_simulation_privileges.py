"""The tests need no root, and use the real clock where no simulation can run. Each test starts pytest on a sample."""
import os
import pathlib
import subprocess
import sys
import tempfile

import pytest

from harness import SYSTEM, die_with_parent
from simulated import needs_simulation
from test_restricted_process import EPERM, seccomp

pytestmark = [needs_simulation, pytest.mark.real_kernel('it starts simulations of its own')]

NOBODY = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups']
SAMPLE = '''
import os
from world import native

def test_sample(lab):
    assert lab.node().call('PING') == b'PONG'
    assert (native.is_simulated(), os.geteuid()) == %r
'''


def run_sample(lab, is_simulated, user, prefix=(), prepare=die_with_parent):
    """Returns the output. The sample is not in /dev/shm, where a simulation would hide it."""
    port = lab.ports.take()
    with tempfile.TemporaryDirectory(dir='/tmp') as folder:
        os.chmod(folder, 0o777)
        pathlib.Path(folder, 'test_sample.py').write_text(SAMPLE % ((is_simulated, user),))
        environment = {name: value for name, value in os.environ.items() if not name.startswith('PYTEST_')}
        environment.update(PYTHONPATH=SYSTEM, PYTEST_DISABLE_PLUGIN_AUTOLOAD='1', TMPDIR=folder, HOME=folder,
                           DUNLIN_PORTS=f'{port}-{port}', DUNLIN_TLS_FILES=folder)  # The account may not write into the project.
        done = subprocess.run([*prefix, sys.executable, '-m', 'pytest', '-q', '-p', 'conftest', '-p', 'no:cacheprovider'],
                              cwd=folder, env=environment, preexec_fn=prepare, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0 and '1 passed' in done.stdout, done.stdout + done.stderr
    return done.stdout


def test_a_user_without_root_gets_a_simulation(lab):
    prefix = NOBODY if os.geteuid() == 0 else []
    if subprocess.run([*prefix, 'unshare', '--user', 'test', '-r', __file__], timeout=60).returncode != 0:
        pytest.skip('an unprivileged account has no user namespaces here, or no access to the project')
    assert 'not simulated' not in run_sample(lab, True, os.geteuid() or 65534, prefix)


@pytest.mark.parametrize('call', ['unshare', 'mount'])
def test_a_container_that_forbids_namespaces_gets_the_real_clock(lab, call):
    output = run_sample(lab, False, os.geteuid(), prepare=seccomp({call: EPERM}))
    assert f'not simulated, so the tests use the real clock: {call}: Operation not permitted' in output
