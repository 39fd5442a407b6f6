"""The commands of docs/guides/replacing-a-server.md work as described, with a real redis-server as the old server."""
import os
import re
import signal
import subprocess

import pytest

from harness import (DUNLIN_CLI, DUNLIN_SERVER, NODE_TIMEOUT_MS, REDIS_CLI, REDIS_SERVER, ROOT, Cluster, built, is_stand_in,
                     wait_for)
from resp import ClusterClient, Connection
from tls_mode import PLAIN

LIMIT_S = 60
KEYS = {'k%d' % i: 'v%d' % i for i in range(200)}

pytestmark = pytest.mark.skipif(is_stand_in(), reason='the guide leads to Dunlin')


def read_guide():
    """{title of a section: its blocks of commands}, without those for systemd."""
    with open(os.path.join(ROOT, 'docs', 'guides', 'replacing-a-server.md')) as guide:
        sections = re.split('^## ', guide.read(), flags=re.M)
    return {section.split('\n')[0]: re.findall('^```sh\n(.*?)^```', section, re.M | re.S) for section in sections}


GUIDE = read_guide()
SETTINGS, HELPERS = GUIDE['# Replacing a server in place']


class Operator:
    """Has the programs in the PATH and the guide's names set, and pastes its blocks into a shell."""

    def __init__(self, lab):
        self.lab = lab
        self.programs = os.path.join(lab.folder, 'bin')
        os.mkdir(self.programs)
        for program in (DUNLIN_SERVER, DUNLIN_CLI, built('tools/check/dunlin-check-rdb'), REDIS_SERVER, REDIS_CLI):
            os.symlink(os.path.abspath(program), os.path.join(self.programs, os.path.basename(program)))
        self.values = {}
        for which in 'old', 'new':
            folder = os.path.join(lab.folder, which)
            os.mkdir(folder)
            self.values[which + '_dir'] = folder
            self.values[which + '_port'] = lab.ports.take()
            self.values[which + '_conf'] = os.path.join(folder, 'server.conf')
            with open(self.values[which + '_conf'], 'w') as conf:
                conf.write('port %d\nbind 127.0.0.1\ndir %s\nlogfile %s/log\nrepl-diskless-sync-delay 0\n' % (
                    self.values[which + '_port'], folder, folder))
        assert set(self.values) | {'old', 'new'} == set(re.findall(r'^(\w+)(?:=|\(\))', SETTINGS, re.M))
        self.started = [self.old_port, self.new_port]

    def settings(self):
        """The guide's own settings, for these places; and what a service manager would do, done by hand."""
        service = '''
            %s() {
                [ "$1" = start ] || { redis-cli -p "$%s_port" SHUTDOWN || true; } 2>/dev/null
                [ "$1" = stop ] || %s-server "$%s_conf" --dir "$%s_dir" --daemonize yes
            }
            '''
        return ''.join("%s='%s'\n" % pair for pair in self.values.items()) + \
            service % ('old', 'old', 'redis', 'old', 'old') + service % ('new', 'new', 'dunlin', 'new', 'new')

    @property
    def old_port(self):
        return self.values['old_port']

    @property
    def new_port(self):
        return self.values['new_port']

    def paste(self, block):
        path = self.programs + ':' + os.environ['PATH']
        with open(os.path.join(self.lab.folder, 'output'), 'w+') as output:
            process = subprocess.Popen(['bash', '-eu', '-o', 'pipefail', '-c', self.settings() + HELPERS + block], stdout=output,
                                       stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL, start_new_session=True,
                                       env={**os.environ, 'PATH': path})
            try:
                status = process.wait(LIMIT_S)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                status = 'no end after %d s' % LIMIT_S
            output.seek(0)
            text = output.read()
        assert status == 0, '%s\n%s\n-> %s\n%s' % (block, text, status, self.logs())
        return text

    def logs(self):
        texts = []
        for which in 'old', 'new':
            path = self.values[which + '_dir'] + '/log'
            if os.path.exists(path):
                with open(path, errors='replace') as log:
                    texts.append('%s:\n%s' % (path, ''.join(log.readlines()[-20:])))
        return '\n'.join(texts)

    def start_old(self):
        self.paste('old start\nready "$old_port"\n')

    def end(self):
        for port in self.started:
            try:
                with Connection(port, timeout=30) as connection:
                    connection.send('SHUTDOWN', 'NOSAVE', 'NOW', 'FORCE')
                    connection.read()
            except Exception:  # It is gone, or goes.
                pass


@pytest.fixture
def operator(lab):
    operator = Operator(lab)
    yield operator
    operator.end()


def fill(port):
    with Connection(port) as connection:
        for key, value in KEYS.items():
            connection.call('SET', key, value)
        connection.call('HSET', 'hash', 'f', '1')


def check(port, is_dunlin, extra=0):
    with Connection(port) as connection:
        assert (b'dunlin_version' in connection.call('INFO', 'server')) == is_dunlin
        assert connection.call('DBSIZE') == len(KEYS) + 1 + extra
        assert all(connection.call('GET', key) == value.encode() for key, value in KEYS.items())
        assert connection.call('HGET', 'hash', 'f') == b'1'
        assert connection.call('SET', 'written-%d' % extra, 'here') == b'OK'


def test_the_binary_is_swapped(operator):
    operator.start_old()
    fill(operator.old_port)
    assert operator.paste(GUIDE['Before you start'][0]) == ''
    there, back = GUIDE['1. Swap the binary']
    operator.paste(there)
    check(operator.old_port, True)
    operator.paste(back)
    check(operator.old_port, False, 1)


def test_the_servers_change_places(operator):
    operator.start_old()
    fill(operator.old_port)
    follow, switch, back = GUIDE['2. Replicate and switch']
    operator.paste(follow)
    operator.paste(switch)
    check(operator.new_port, True)
    operator.paste(back)
    check(operator.old_port, False, 1)


def test_the_files_are_loaded(operator):
    operator.start_old()
    fill(operator.old_port)
    there, back = GUIDE['3. Load the files']
    assert operator.paste(there).endswith('%d\n' % (len(KEYS) + 1))
    check(operator.new_port, True)
    operator.paste(back)
    check(operator.old_port, False, 1)


def test_a_cluster_changes_node_by_node(lab):
    """One of three primaries; clients of the cluster go on."""
    options = {'cluster-enabled': 'yes', 'cluster-node-timeout': NODE_TIMEOUT_MS, **PLAIN}
    cluster = Cluster([lab.redis(options) for _ in range(3)]).create(0)
    operator = Operator(lab)
    operator.values['old_port'] = cluster.nodes[0].port
    operator.started = [operator.new_port]
    client = ClusterClient([cluster.nodes[1].port])
    try:
        for key, value in KEYS.items():
            assert client.call('SET', key, value) == b'OK'
        ask, there, back, leave = GUIDE['4. A cluster']
        for block in there, back:
            operator.paste(ask + block)
            assert all(client.call('GET', key) == value.encode() for key, value in KEYS.items())
        # As in the guide, a node takes over when it follows. For a moment it may still take itself for the primary.
        follows = 'until dunlin-cli -p "$new_port" INFO replication | grep -q master_link_status:up; do sleep 0.1; done\n'
        operator.paste(ask + follows + 'take_over "$new_port"\n')
        ports = {operator.new_port, *(node.port for node in cluster.nodes[1:])}
        wait_for(lambda: all(owners(port) == ports for port in ports), 'all know that Dunlin has the slots')
        assert all(client.call('SET', key, 'new') == b'OK' for key in KEYS)  # It learns where they are.
        operator.paste(leave)
        assert all(client.call('GET', key) == b'new' for key in KEYS)
    finally:
        client.close()
        operator.end()


def owners(port):
    with Connection(port) as connection:
        return {primary[1] for _, _, primary, *_ in connection.call('CLUSTER', 'SLOTS')}
