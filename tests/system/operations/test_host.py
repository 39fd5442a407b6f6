"""What the server shows to its host and needs from it: its name, its addresses, its control groups."""
import os
import pathlib
import shutil

import pytest

from harness import ROOT, is_stand_in, run, wait_for

pytestmark = pytest.mark.skipif(is_stand_in(), reason='promises of Dunlin')
ABSENT = '192.0.2.1'  # Reserved for documentation, so no machine has it.
EX_TEMPFAIL = 75


def test_the_process_has_the_name_of_its_program(lab):
    node = lab.node()
    assert pathlib.Path('/proc/%d/comm' % node.process.pid).read_text() == 'dunlin-server\n'


@pytest.mark.parametrize('listener', ['clients', 'bus', 'metrics'])
def test_systemd_is_told_to_try_again_while_an_address_is_missing(lab, listener):
    options = {'clients': {'bind': '127.0.0.1 ' + ABSENT}, 'bus': {'bind': ABSENT, 'cluster-enabled': 'yes'},
               'metrics': {'metrics-port': lab.ports.take(), 'metrics-bind': ABSENT}}[listener]
    node = lab.node({**options, 'supervised': 'auto'}, start=False)
    assert node.spawn(node.conf_path, env={**os.environ, 'NOTIFY_SOCKET': '/no/such/socket'}).wait(30) == EX_TEMPFAIL
    assert node.spawn(node.conf_path).wait(30) == 1
    assert f'\nRestartForceExitStatus={EX_TEMPFAIL}\n' in pathlib.Path(ROOT, 'scripts/install/service.common').read_text()


def test_systemd_is_not_told_to_wait_for_a_port_that_is_taken(lab):
    """The server would take the port over as soon as its owner stops, and serve other data there."""
    first, second = lab.node(), lab.node({'supervised': 'systemd'}, start=False)
    environment = {**os.environ, 'NOTIFY_SOCKET': '/no/such/socket'}
    assert second.spawn(second.conf_path, '--port', str(first.port), env=environment).wait(30) == 1


@pytest.mark.skipif(os.geteuid() != 0 or not os.path.isdir('/sys/fs/cgroup'), reason='needs root and control groups')
@pytest.mark.real_kernel('cgroups')
def test_limits_that_cannot_be_read_are_logged(lab):
    node = lab.node(start=False)
    binary, node.binary = node.binary, 'unshare'
    node.spawn('--mount', 'sh', '-ec', 'umount --lazy /sys/fs/cgroup; exec "$@"', 'sh', binary, node.conf_path)
    node.wait_ready()
    wait_for(lambda: 'Ready to accept' in node.log_text(), 'it has started')
    assert node.log_text().count("Can't read the memory limit") == 1 and "Can't read the CPU quota" in node.log_text()


@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which('systemd-tmpfiles'), reason='needs root and systemd-tmpfiles')
def test_tmpfiles_gives_the_configuration_to_the_server(tmp_path):
    install, conf = pathlib.Path(ROOT, 'scripts/install'), tmp_path / 'etc/dunlin/dunlin.conf'
    conf.parent.mkdir(parents=True)
    conf.write_text('')
    (tmp_path / 'tmpfiles.conf').write_text((install / 'tmpfiles.conf.in').read_text().replace('@CONFDIR@', '/etc/dunlin'))
    run('systemd-sysusers', '--root', tmp_path, install / 'sysusers.conf')
    for _ in 'installation', 'boot':
        run('systemd-tmpfiles', '--root', tmp_path, '--create', tmp_path / 'tmpfiles.conf')
        assert conf.stat().st_uid != 0 and conf.stat().st_mode & 0o777 == 0o640
