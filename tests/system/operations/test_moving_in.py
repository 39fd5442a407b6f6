"""Configuration files of other servers: options without effect are kept and logged, options whose silence would harm
are refused."""
import json
import os
import re
import socket
import subprocess

import pytest

import tls_mode
from harness import is_stand_in, wait_for
from recorded import table

pytestmark = pytest.mark.skipif(is_stand_in(), reason='promises of Dunlin')

# Lines as packages and charts bring them, with what CONFIG GET answers where it is not the same.
KEPT = {
    'activerehashing': 'yes', 'dynamic-hz': 'yes', 'disable-thp': 'no',
    'always-show-logo': 'no', 'crash-memcheck-enabled': 'no', 'ignore-warnings': 'ARM64-COW-BUG',
    'io-threads-do-reads': 'yes', 'repl-disable-tcp-nodelay': 'no', 'replica-lazy-flush': 'no',
    'active-defrag-max-scan-fields': '2000', 'active-defrag-ignore-bytes': '200mb', 'sanitize-dump-payload': 'clients',
    'rdma-port': '0', 'tls-port': '0', 'tls-cert-file': '/etc/ssl/server.crt', 'tls-session-caching': 'no',
    'activedefrag': 'yes', 'commandlog-reply-larger-than': '-1', 'dual-channel-replication-enabled': 'yes',
    'bgsave-cpulist': '1,10-11', 'latency-tracking': 'no',
}
SHOWN = {'active-defrag-ignore-bytes': '209715200'}


def get(node, name):
    pairs = node.call('CONFIG', 'GET', name)
    return pairs[1].decode() if pairs else None


def log_of(node):
    with open(node.log_path) as log:
        return log.read()


def test_options_that_need_nothing_are_kept_and_named_once(lab):
    node = lab.node(KEPT)
    expected = {**KEPT, **SHOWN}
    assert {name: get(node, name) for name in KEPT} == expected
    lines = [line for line in log_of(node).splitlines() if 'activerehashing' in line]
    assert len(lines) == 1, lines
    named = set(lines[0].rpartition(': ')[2].split(', '))
    works = {'disable-thp', 'tls-port', 'tls-cert-file', 'tls-session-caching', 'activedefrag', 'active-defrag-ignore-bytes', 'latency-tracking', 'commandlog-reply-larger-than',
             'repl-disable-tcp-nodelay', 'bgsave-cpulist', 'dual-channel-replication-enabled'}
    assert named == set(KEPT) - works, 'what works is not among them'
    assert node.call('CONFIG', 'SET', 'activerehashing', 'no', 'rdma-port', '0') == b'OK'
    assert node.call('CONFIG', 'REWRITE') == b'OK'
    node.stop()
    node.start()
    assert {name: get(node, name) for name in KEPT} == {**expected, 'activerehashing': 'no'}


def test_nothing_is_named_when_nothing_was_set(lab):
    assert 'options are ignored' not in log_of(lab.node())


def test_all_refused_lines_are_reported_together(lab):
    node = lab.node(start=False)
    with open(node.conf_path) as conf:
        first = len(conf.readlines()) + 1
    refused = ['rdma-port 6380', 'rename-command NOSUCH ""', 'nosuchoption 1', 'maxclients many',
               'active-replica yes', 'loadmodule /usr/lib/search.so']
    with open(node.conf_path, 'a') as conf:
        conf.write('\n'.join(refused) + '\nactiverehashing yes\n')
    done = subprocess.run([node.binary, node.conf_path], cwd=node.folder, capture_output=True, text=True, timeout=10)
    assert done.returncode == 1
    said = done.stdout + done.stderr
    assert [int(n) for n in re.findall(r'at line (\d+)', said)] == list(range(first, first + len(refused))), said
    assert re.findall(r">>> '(.*)'", said) == refused
    assert 'does not speak RDMA' in said and 'activerehashing' not in said, said


def test_a_live_change_that_would_mislead_is_refused(lab):
    node = lab.node()
    with pytest.raises(Exception, match='does not speak RDMA'):
        node.call('CONFIG', 'SET', 'rdma-port', '6380')
    assert get(node, 'rdma-port') == '0'


def test_threads_have_the_names_of_other_servers(lab):
    for name in ('io-threads', 'server-threads'):
        node = lab.node({name: 3})
        assert get(node, 'worker-threads') == get(node, 'io-threads') == '3'
        assert node.info('server')['worker_threads'] == '3'
    assert lab.node({'io-threads': 128}).info('server')['worker_threads'] == '64'


class Manager:
    """What systemd would hear of a server that runs under it."""

    def __init__(self, node, path=None, **environment):
        self.path = path or os.path.join(node.folder, 'notify')
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(re.sub('^@', '\0', self.path))
        self.socket.settimeout(60)
        # WATCHDOG_PID would have to be the server's: without it the watchdog is for whoever reads that.
        node.spawn(node.conf_path, '--daemonize', 'yes', env={**os.environ, **environment, 'NOTIFY_SOCKET': self.path})

    def hear(self, word):
        """The lines up to the message with this line, or one that begins so."""
        lines = []
        while not any(line.startswith(word) for line in lines):
            lines += self.socket.recv(4000).decode().splitlines()
        return lines


@pytest.mark.parametrize('who', ['systemd', 'auto'])
def test_systemd_hears_of_the_start_and_the_end(lab, who):
    node = lab.node({'supervised': who}, start=False)
    manager = Manager(node)
    assert manager.hear('READY=1')[0].startswith('STATUS=Loading')
    assert node.is_running(), 'it stays in the foreground'
    assert node.info('server')['process_supervised'] == 'systemd'
    assert node.stop() == 0
    manager.hear('STOPPING=1')


def start_slowly(node):
    """Starts it again under systemd, with data that take seconds to load."""
    node.call('DEBUG', 'POPULATE', '2000')
    node.call('SAVE')
    node.stop()
    node.options.update({'supervised': 'systemd', 'key-load-delay': 1500})
    node.write_conf()
    return Manager(node)


def test_systemd_hears_how_far_a_long_start_is(lab):
    node = lab.node({'enable-debug-command': 'yes'})
    manager = start_slowly(node)
    said = manager.hear('READY=1')
    assert any(re.match(r'STATUS=Loading: \d+\.\d%', line) for line in said), said
    assert any(line.startswith('EXTEND_TIMEOUT_USEC=') for line in said), said


def test_the_watchdog_is_fed_while_everything_stands_still(lab):
    node = lab.node({'supervised': 'systemd'}, start=False)
    manager = Manager(node, WATCHDOG_USEC='600000')
    manager.hear('READY=1')
    manager.hear('WATCHDOG=1')
    with node.connect() as connection:
        connection.send('EVAL', 'local sum = 0 for i = 1, 1e9 do sum = sum + i end', '0')
        for _ in range(3):
            manager.hear('WATCHDOG=1')


def test_systemd_may_listen_on_an_abstract_name_and_watch_another_process(lab):
    node = lab.node({'supervised': 'systemd'}, start=False)
    manager = Manager(node, '@' + os.path.basename(lab.folder), WATCHDOG_USEC='3000', WATCHDOG_PID='1')
    said = manager.hear('READY=1')
    assert node.stop() == 0
    assert 'WATCHDOG=1' not in said + manager.hear('STOPPING=1')


@pytest.mark.parametrize('name', ['/' + 'x' * 200, 'relative', '/no/such/socket'], ids=['long', 'relative', 'missing'])
def test_the_server_runs_when_systemd_cannot_be_reached(lab, name):
    node = lab.node({'supervised': 'systemd'}, start=False)
    node.spawn(node.conf_path, env={**os.environ, 'NOTIFY_SOCKET': name})
    node.wait_ready()
    assert "Can't report the state to systemd" in node.log_text()


def test_an_end_that_fails_is_taken_back(lab, tmp_path):
    node = lab.node({'supervised': 'systemd', 'save': '3600 100', 'enable-debug-command': 'yes'}, start=False)
    manager = Manager(node)
    manager.hear('READY=1')
    node.call('SET', 'a', '1')
    node.call('DEBUG', 'DISK-FAULT', 'EIO', 'write', '1', '*.rdb')
    with pytest.raises(Exception, match='Errors trying to SHUTDOWN'):
        node.call('SHUTDOWN')
    said = manager.hear('STATUS=Ready')
    assert 'STOPPING=1' not in said and any('Ending' in line for line in said), said


def test_without_a_supervisor_there_is_nobody_to_tell(lab):
    assert lab.node({'supervised': 'systemd'}).info('server')['process_supervised'] == 'no'


@pytest.mark.real_kernel('processor affinity')
def test_the_process_runs_on_the_processors_it_is_given(lab):
    one = min(os.sched_getaffinity(0))
    node = lab.node({'server_cpulist': one, 'io-threads': 2})
    threads = os.listdir('/proc/%d/task' % node.process.pid)
    assert len(threads) > 2 and all(os.sched_getaffinity(int(thread)) == {one} for thread in threads)
    assert 'is not a list' in log_of(lab.node({'server-cpulist': 'all'}))


def test_the_title_tells_where_the_server_listens(lab):
    def title(node):
        with open('/proc/%d/cmdline' % node.process.pid, 'rb') as text:
            return text.read().rstrip(b'\0').decode()

    node = lab.node({'bind': '127.0.0.1'})
    assert title(node) == '%s 127.0.0.1:%d' % (node.binary, node.port)
    assert node.call('CONFIG', 'SET', 'proc-title-template', 'mine {%s}' % tls_mode.PORT_OPTION) == b'OK'
    assert title(node) == 'mine %d' % node.port
    plain = lab.node({'set-proc-title': 'no'})
    assert plain.conf_path in title(plain)


def test_the_log_is_written_as_json(lab):
    node = lab.node({'log-format': 'json', 'log-timestamp-format': 'iso8601'})
    lines = [json.loads(line) for line in log_of(node).splitlines()]
    assert lines and all(line['pid'] == node.process.pid and line['role'] == 'primary' for line in lines)
    assert re.match(r'\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}[+-]\d\d:\d\d$', lines[0]['timestamp'])


def test_clients_are_told_the_zone(lab):
    node = lab.node({'availability-zone': 'eu-1b'})
    assert node.call('HELLO')[-2:] == [b'availability_zone', b'eu-1b']
    assert node.info('server')['availability_zone'] == 'eu-1b'
    assert node.call('CONFIG', 'SET', 'availability-zone', '') == b'OK'
    assert b'availability_zone' not in node.call('HELLO')


OWN_DEFAULTS = {'activedefrag': 'yes', 'active-defrag-ignore-bytes': '4194304', 'active-defrag-cycle-min': '10', 'rdbcompression': 'auto',
                'rdb-version-check': 'relaxed', 'propagation-error-behavior': 'resync', 'replica-ignore-disk-write-errors': 'yes',
                'tls-auto-reload-interval': '10'}


def known_names():
    """Every option in the tables, and the defaults that one of the servers has, unless Dunlin's differs on purpose."""
    names = {}
    for row in table('options.tsv'):
        names.setdefault(row['name'], set()).update([row['default_redis_7_0_15'], row['default_valkey_8']])
    for row in table('options-newest.tsv'):
        names.setdefault(row['option'], set()).update([row['valkey 9.1.2 default'], row['redis 8.0.6 default']])
    return {**names, **{name: {value} for name, value in OWN_DEFAULTS.items()}}


def test_every_known_name_has_its_default(lab):
    node = lab.node(start=False)
    own = set(tls_mode.options(node.options)) | {'dir', 'syslog-ident', 'rename-command'}
    node.start()
    wrong = {}
    for name, defaults in known_names().items():
        value = get(node, name)
        if name not in own and (value is None or value not in {text.strip('"') for text in defaults}):
            wrong[name] = (value, defaults)
    assert not wrong


def called(lab, name, *words):
    """The server's binary under another name, as packages and scripts call it."""
    folder = lab.folder
    path = os.path.join(folder, name)
    if not os.path.exists(path):
        os.symlink(os.path.abspath(lab.node(start=False).binary), path)
    return subprocess.run([path, *words], cwd=folder, capture_output=True, text=True, timeout=10)


@pytest.mark.parametrize('name, said', [
    ('redis-server', r'Redis server v=7\.2\.4 sha=\S+ malloc=\S+ bits=64 build=\S+'),
    ('valkey-server', r'Valkey server v=7\.2\.4 sha=\S+ malloc=\S+ bits=64 build=\S+'),
    ('redis-check-rdb', r'redis-check-rdb .*'), ('valkey-check-aof', r'\S+-check-aof .*')])
def test_the_program_is_what_it_is_called(lab, name, said):
    done = called(lab, name, '--version')
    assert done.returncode == 0 and re.fullmatch(said + '\n', done.stdout), done


def test_systemd_hears_of_no_readiness_when_a_start_is_not_to_end(lab):
    """A SHUTDOWN that is refused while data is being loaded leaves the server where it was: loading."""
    node = lab.node({'enable-debug-command': 'yes', 'cluster-enabled': 'yes'})
    node.call('CLUSTER', 'ADDSLOTSRANGE', '0', '16383')
    wait_for(lambda: node.call('SET', 'k', '1') == b'OK', 'the cluster is up')
    manager = start_slowly(node)
    manager.hear('STATUS=Loading: ')
    with node.connect() as connection:
        with pytest.raises(Exception, match='Errors trying to SHUTDOWN'):
            connection.call('SHUTDOWN', 'SAFE')
        manager.hear('READY=1')
        assert connection.call('DBSIZE') == 2001
