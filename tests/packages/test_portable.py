"""The packages of `scripts/package --portable`, on the oldest C library that they promise and on Debian 13.
Needs root and Debian 12. DUNLIN_PORTABLE and DUNLIN_PORTABLE_ARM name their folders."""
import contextlib
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import time

import pytest

from machine import Machine, make_debian, run
from roots import ROOT, ROOTS, lend_program, make_oldest_system, namespaces

FOLDER = pathlib.Path(os.environ.get('DUNLIN_PORTABLE', ROOT / 'build-packages-portable'))
ARM_FOLDER = pathlib.Path(os.environ.get('DUNLIN_PORTABLE_ARM', ROOT / 'build-packages-portable-arm64'))
MACHINE = platform.machine()
ARCH = {'x86_64': 'amd64', 'aarch64': 'arm64'}[MACHINE]
HOST = pathlib.Path('/')
NOBODY = '65534:65534'
PORTS = range(7001, 7007)
DOCUMENTS = 60
WAIT_LIMIT_S = 120


def package(ending, folder=FOLDER):
    found, = folder.glob(f'dunlin*{ending}')
    return str(found)


def wait_for(claim, what):
    deadline = time.monotonic() + WAIT_LIMIT_S
    while not claim():
        assert time.monotonic() < deadline, what
        time.sleep(0.3)


class Cluster:
    """Six nodes that speak only TLS. `programs` and `data` are folders within the system `root`."""

    def __init__(self, enter, root, user, programs, data, emulator=()):
        self.enter, self.programs, self.data, self.processes = enter, programs, data, {}
        self.prefix = [*enter, 'chroot', f'--userspec={user}', str(root), *emulator]
        self.outside = pathlib.Path(f'{root}{data}')
        for port in PORTS:
            (self.outside / str(port)).mkdir(parents=True)
        run([sys.executable, str(ROOT / 'tests/system/tls_files.py'), str(self.outside / 'tls')])
        run(['chown', '-R', user, str(self.outside)])
        self.tls = ['--tls', '--cacert', f'{data}/tls/ca.crt', '--cert', f'{data}/tls/client.crt',
                    '--key', f'{data}/tls/client.key']

    def command(self, program, *words):
        return [*self.prefix, f'{self.programs}/dunlin-{program}', *map(str, words)]

    def call(self, port, *words, lines=''):
        return subprocess.run(self.command('cli', *self.tls, '-c', '-h', 'localhost', '-p', port, *words), input=lines, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=WAIT_LIMIT_S).stdout.strip()

    def manage(self, verb, *words):
        return run(self.command('cli', *self.tls, '--cluster', verb, f'127.0.0.1:{PORTS[0]}', *words), 600)

    def start(self, port):
        options = {'port': 0, 'tls-port': port, 'metrics-port': port + 100, 'dir': f'{self.data}/{port}', 'appendonly': 'yes',
                   'cluster-enabled': 'yes', 'cluster-node-timeout': 5000, 'tls-cluster': 'yes', 'tls-replication': 'yes',
                   'tls-cert-file': f'{self.data}/tls/server.crt', 'tls-key-file': f'{self.data}/tls/server.key',
                   'tls-ca-cert-file': f'{self.data}/tls/ca.crt', 'repl-diskless-sync-delay': 0}
        self.processes[port] = subprocess.Popen(
            self.command('server', *(word for name, value in options.items() for word in (f'--{name}', value))))
        wait_for(lambda: self.call(port, 'PING') == 'PONG', f'{port} answers')

    def stop(self, port):
        self.call(port, 'SHUTDOWN', 'SAVE')
        assert self.processes.pop(port).wait(WAIT_LIMIT_S) == 0

    def info(self, port, field):
        return ''.join(re.findall(f'^{field}:(.*)', self.call(port, 'INFO'), re.M))

    def wait_until_whole(self):
        """Every running node finds every document by its stem, and every replica has its link."""
        for port in self.processes:
            wait_for(lambda: self.call(port, 'FT.SEARCH', 'birds', 'dive', 'LIMIT', 0, 0) == str(DOCUMENTS), f'{port} finds all')
            wait_for(lambda: self.info(port, 'master_link_status') != 'down', f'{port} has its link')

    def form(self):
        for port in PORTS:
            self.start(port)
        self.manage('create', *(f'127.0.0.1:{port}' for port in PORTS[1:]), '--cluster-replicas', 1, '--cluster-yes')
        self.manage('wait')
        assert self.call(PORTS[0], 'FT.CREATE', 'birds', 'SCHEMA', 'text', 'TEXT') == 'OK'
        self.call(PORTS[0], lines=''.join(f'HSET bird:{i} text diving\n' for i in range(DOCUMENTS)))
        self.wait_until_whole()

    def reshard(self):
        source, target = (self.call(port, 'CLUSTER', 'MYID') for port in PORTS[:2])
        before = int(self.call(PORTS[1], 'DBSIZE'))
        self.manage('reshard', '--cluster-from', source, '--cluster-to', target, '--cluster-slots', 1000, '--cluster-yes')
        assert int(self.call(PORTS[1], 'DBSIZE')) > before
        self.wait_until_whole()

    def fail_over(self):
        primary = PORTS[2]
        replica, = (port for port in PORTS if self.info(port, 'master_port') == str(primary))
        run([*self.enter, 'kill', '-KILL', self.info(primary, 'process_id')])
        self.processes.pop(primary).wait(WAIT_LIMIT_S)
        wait_for(lambda: self.info(replica, 'role') == 'master', 'the replica takes over')
        self.wait_until_whole()
        self.start(primary)
        self.wait_until_whole()

    def do_main_job(self):
        self.form()
        assert self.info(PORTS[0], 'search_stemmer') == 'snowball-2.2'
        assert self.call(PORTS[0], 'EVAL', 'return cjson.encode({1})', 0) == '[1]'
        scrape = [*self.enter, 'curl', '-fsS', '--noproxy', '*', f'http://127.0.0.1:{PORTS[0] + 100}/metrics']
        # A slow node answers with its readiness alone.
        wait_for(lambda: '\ndunlin_search_number_of_indexes 1\n' in run(scrape), 'a whole scrape')
        self.reshard()
        self.fail_over()
        self.manage('check')
        benchmark = self.command('benchmark', *self.tls, '-p', PORTS[0], '-c', 2, '-n', 100, '-q', 'PING')
        assert 'requests per second' in run(benchmark)

    def end(self):
        for port in PORTS:
            self.stop(port)
        run(self.command('check-rdb', f'{self.data}/{PORTS[0]}/dump.rdb'))
        run(self.command('check-aof', f'{self.data}/{PORTS[0]}/appendonlydir/appendonly.aof.manifest'))


@pytest.fixture(scope='module')
def next_rpm(tmp_path_factory):
    """A later version, whose dunlin.conf differs."""
    folder = tmp_path_factory.mktemp('next')
    run(['dpkg-deb', '--raw-extract', package(f'{ARCH}.deb'), f'{folder}/tree'])
    with open(folder / 'tree/etc/dunlin/dunlin.conf', 'a') as conf:
        conf.write('# A new option.\n')
    run(['sed', '-i', 's/^Version:.*/Version: 999/', f'{folder}/tree/DEBIAN/control'])
    run(['dpkg-deb', '-Znone', '--build', f'{folder}/tree', f'{folder}/next.deb'])
    run([str(ROOT / 'scripts/portable/repack'), f'{folder}/next.deb', str(folder)], 600)
    return package('.rpm', folder)


def test_the_packages_have_checksums_and_licences():
    checked = run(['env', '-C', str(FOLDER), 'sha256sum', '-c', 'SHA256SUMS'])
    for *lister, ending in ('tar', '-tf', f'{MACHINE}.tar.gz'), ('rpm', '-qlp', f'{MACHINE}.rpm'), ('dpkg', '-c', f'{ARCH}.deb'):
        assert f'{ending}: OK' in checked
        assert ('/etc/needrestart/conf.d/dunlin.conf' in run([*lister, package(ending)])) == (lister[0] != 'tar')
        assert set(re.findall(r'/copyright\.(.*)', run([*lister, package(ending)]))) == {
            'ev', 'jemalloc', 'json-c', 'lua', 'microhttpd', 'stemmer', 'uring', 'utf8proc', 'xxhash', 'zstd'}
    needed = run(['dpkg-deb', '--field', package(f'{ARCH}.deb'), 'Depends'])
    assert re.fullmatch(r'libc6 \(>= 2\.34\), libgcc-s1 \(.*\), libssl3 \(>= 3\.0\.0\), passwd\n', needed)


def test_the_rpm_from_installation_to_removal_under_glibc_2_34(tmp_path, next_rpm):
    make_oldest_system(tmp_path, MACHINE, HOST)
    provided = run(['sh', '-c', 'chmod +x "$0"/*; /usr/lib/rpm/elfdeps --provides "$0"/*', f'{tmp_path}/usr/lib64']).splitlines()
    required = run(['rpm', '-qp', '--requires', package(f'{MACHINE}.rpm')]).splitlines()
    assert 'libc.so.6(GLIBC_2.34)(64bit)' in required
    assert {name for name in required if name not in provided and not name.startswith(('rpmlib(', 'config(', 'rtld('))} == {
        '/bin/sh', '/usr/sbin/useradd'}
    for program in '/bin/sh', '/usr/bin/id', '/bin/mv', '/usr/sbin/useradd', '/usr/sbin/groupadd':  # For the scriptlets.
        lend_program(tmp_path, program)
    conf = tmp_path / 'etc/dunlin/dunlin.conf'
    with namespaces(tmp_path) as enter:
        def rpm(*words):  # The libraries are in no database, so the requirements are compared above.
            assert 'scriptlet' not in run([*enter, 'rpm', '--root', str(tmp_path), '--nodeps', *words])

        rpm('-i', package(f'{MACHINE}.rpm'))
        user, = re.findall(r'^dunlin:[^:]*:(\d+:\d+):', (tmp_path / 'etc/passwd').read_text(), re.M)
        assert run(['stat', '-c', '%u:%g/%a', str(conf), f'{tmp_path}/var/lib/dunlin']).split() == [f'{user}/640', f'{user}/750']
        cluster = Cluster(enter, tmp_path, user, '/usr/bin', '/var/lib/dunlin')
        cluster.do_main_job()

        conf.write_text('maxmemory 64mb\n')
        rpm('-U', next_rpm)
        assert conf.read_text() == 'maxmemory 64mb\n'
        for port in PORTS:
            cluster.stop(port)
            cluster.start(port)
            cluster.wait_until_whole()
        cluster.end()
        rpm('-e', 'dunlin')
    assert list((tmp_path / 'usr').rglob('*dunlin*')) == []
    assert conf.read_text() == 'maxmemory 64mb\n' and len(list(cluster.outside.glob('*/dump.rdb'))) == len(PORTS)


def use_tarball(root, tarball, emulator=()):
    with tempfile.TemporaryDirectory(prefix='any folder', dir=root / 'tmp') as folder, namespaces(root) as enter:
        os.chmod(folder, 0o755)
        run(['tar', '-xf', tarball, '-C', folder, '--strip-components=1'])
        inside = f'/tmp/{os.path.basename(folder)}'
        cluster = Cluster(enter, root, NOBODY, f'{inside}/bin', f'{inside}/data', emulator)
        cluster.do_main_job()
        cluster.end()


def test_the_tarball_on_debian_13():
    run([str(ROOT / 'scripts/in-debian'), 'trixie', 'true'], 1200)
    use_tarball(ROOTS / 'trixie', package(f'{MACHINE}.tar.gz'))


def test_the_tarball_for_aarch64_under_glibc_2_34(tmp_path):
    make_oldest_system(tmp_path, 'aarch64', HOST if MACHINE == 'aarch64' else ROOTS / 'bookworm')
    emulator = [] if MACHINE == 'aarch64' else ['/usr/bin/qemu-aarch64']
    for program in emulator:
        lend_program(tmp_path, program, has_own_glibc=True)
    use_tarball(tmp_path, package('aarch64.tar.gz', ARM_FOLDER), emulator)


@pytest.mark.parametrize('ending, install, upgrade, remove', [
    pytest.param(f'{MACHINE}.rpm', 'rpm -i --nodeps /root/first', 'rpm -U --nodeps /root/next.rpm', 'rpm -e dunlin', id='rpm'),
    pytest.param(f'{ARCH}.deb', 'dpkg -i /root/first', 'dpkg -i /root/first', 'dpkg -r dunlin-server', id='deb')])
def test_the_units_under_systemd(tmp_path, next_rpm, ending, install, upgrade, remove):
    make_debian(str(ROOTS / 'systemd'))
    machine = Machine(str(tmp_path / 'machine'))
    with contextlib.ExitStack() as stack:
        run(['cp', '-a', str(ROOTS / 'systemd'), machine.root])
        stack.callback(shutil.rmtree, machine.root)
        shutil.copy(package(ending), machine.root + '/root/first')
        shutil.copy(next_rpm, machine.root + '/root/next.rpm')
        machine.download('rpm')
        stack.callback(machine.stop)
        machine.start()
        if ending.endswith('.rpm'):
            machine.sh('apt-get install -y --no-install-recommends rpm')
        machine.sh(install)
        assert machine.sh('systemctl is-active dunlin; systemctl is-enabled dunlin') == 'active\nenabled'
        machine.sh('dunlin-cli SET kept yes; dunlin-cli CONFIG SET maxmemory 64mb; dunlin-cli CONFIG REWRITE')
        machine.sh('printf "port 7001\\ncluster-enabled yes\\n" >/etc/dunlin/a.conf; systemctl enable --now dunlin@a')
        pids, state = 'systemctl show -P MainPID dunlin dunlin@a', 'dunlin-cli GET kept; dunlin-cli CONFIG GET maxmemory'
        server, node = machine.sh(pids).split()
        assert machine.sh(f'stat -c %U /proc/{server}') == 'dunlin'

        machine.sh(upgrade)
        assert machine.sh(pids).split()[0] != server and machine.sh(pids).split()[1] == node
        assert machine.sh(state).split() == ['yes', 'maxmemory', str(64 << 20)]
        machine.sh(remove)
        assert machine.sh(pids).split() == ['0', '0']
        machine.sh(install)
        assert machine.sh(state).split() == ['yes', 'maxmemory', str(64 << 20)]
