"""Configuration files of distributions, charts, roles and users start the server unchanged, with the paths that they
contain."""
import glob
import os
import re
import subprocess

import pytest

import harness
from box import Box, is_possible, places

HERE = os.path.join(harness.SYSTEM, 'configs')
FOREIGN = sorted(glob.glob(os.path.join(HERE, 'found', '*.conf'))) + ['/etc/redis/redis.conf']

pytestmark = [pytest.mark.skipif(not is_possible(), reason='needs root, for a machine of its own'),
              pytest.mark.skipif(harness.is_stand_in(), reason='the stand-in has its own files')]


def start(lab, path, **more):
    """The server with this file; it may go to the background, so its box stays until the test ends."""
    with open(path, 'rb') as file:
        content = file.read()
    text = content.decode('utf-8-sig')
    command = 'redis-server /etc/redis/under-test.conf || exit 1; sleep 60'
    return Box(lab, command, ['/data', *places(text)], {'/etc/redis/under-test.conf': content, **more})


def port_of(text):
    found = re.findall(r'(?im)^[ \t]*port[ \t]+(\d+)', text)
    return int(found[-1]) if found else 6379


@pytest.mark.parametrize('path', FOREIGN, ids=os.path.basename)
@pytest.mark.real_kernel('network and pid namespaces')
def test_a_real_file_starts_the_server(lab, path):
    if not os.path.exists(path):
        pytest.skip('%s is absent' % path)
    with open(path, errors='replace') as file:
        text = file.read()
    with start(lab, path) as box:
        box.wait_ready(port_of(text))


EXPECTED = {
    'after-sentinel.conf': {'masterauth': 's3cret', 'replica-announce-ip': '10.0.0.7', 'save': '3600 1 300 100 60 10000'},
    'ansible-role.conf': {'dbfilename': 'cache.rdb', 'save': '900 1 300 10 60 10000', 'syslog-ident': 'cache',
                          'unixsocketperm': '770', 'timeout': '300', 'hash-max-listpack-entries': '512'},
    'docker-hub.conf': {'appendonly': 'yes', 'maxmemory': '536870912', 'loglevel': 'warning'},
    'empty-values.conf': {'save': '', 'latency-tracking-info-percentiles': '', 'maxmemory': '104857600',
                          'client-output-buffer-limit': 'normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60'},
    'keydb.conf': {'io-threads': '2', 'server-threads': '2', 'save': '', 'maxmemory-policy': 'allkeys-lfu'},
    'one-line-quotes.conf': {'dir': '/data', 'bind': '127.0.0.1 ::1', 'save': '900 1 300 10', 'notify-keyspace-events': 'xE',
                             'client-output-buffer-limit': 'normal 0 0 0 slave 67108864 16777216 30 pubsub 33554432 8388608 60'},
    'operator-cluster.conf': {'appendonly': 'yes', 'cluster-enabled': 'yes', 'shutdown-on-sigterm': 'save', 'bind': '0.0.0.0 ::'},
    'rhel.conf': {'dir': '/var/lib/redis', 'logfile': '/var/log/redis/redis.log', 'supervised': 'auto'},
    'valkey-chart.conf': {'primaryuser': 'replicator', 'masteruser': 'replicator', 'availability-zone': 'eu-west-1a',
                          'log-format': 'logfmt', 'repl-diskless-load': 'flush-before-load', 'rdb-version-check': 'relaxed'},
    'windows-editor.conf': {'bind': '0.0.0.0', 'maxmemory': '268435456', 'dir': '/data', 'save': '900 1 300 10'},
}


@pytest.mark.parametrize('name', sorted(EXPECTED))
@pytest.mark.real_kernel('network and pid namespaces')
def test_each_line_counts(lab, name):
    path = os.path.join(HERE, name)
    with open(path, encoding='utf-8-sig') as file:
        port = port_of(file.read())
    password = {'after-sentinel.conf': 's3cret', 'docker-hub.conf': 'changeme', 'windows-editor.conf': 'p@ss word',
                'one-line-quotes.conf': 'tab\there A "quoted"'}.get(name, '')
    with start(lab, path) as box:
        box.wait_ready(port)
        found = {option: box.get(option, port=port, REDISCLI_AUTH=password) for option in EXPECTED[name]}
        assert found == EXPECTED[name]


@pytest.mark.real_kernel('network and pid namespaces')
def test_a_server_with_a_socket_alone(lab):
    with start(lab, os.path.join(HERE, 'gitlab.conf')) as box:
        harness.wait_for(lambda: 'Ready to accept connections unix' in box.log(), 'the server is ready')
        assert 'connections tcp' not in box.log()


@pytest.mark.real_kernel('network and pid namespaces')
def test_included_files_are_found_by_patterns(lab):
    more = {'/etc/redis/defaults.conf': b'maxmemory 10mb\nhz 20\n', '/etc/redis/conf.d/10-a.conf': b'hz 30\r\ntimeout 5\r\n',
            '/etc/redis/conf.d/20-b.conf': b'timeout 6\n', '/etc/redis/conf.d/notes.txt': b'no configuration\n'}
    with start(lab, os.path.join(HERE, 'with-includes.conf'), **more) as box:
        box.wait_ready()
        assert [box.get(name) for name in ('maxmemory', 'hz', 'timeout')] == ['20971520', '30', '6']


def test_all_refused_lines_are_told_at_once(tmp_path):
    """Each with its number, its file and its reason."""
    (tmp_path / 'more.conf').write_text('hz 10\nloadmodule /usr/lib/redis/modules/redisgraph.so\n')
    path = tmp_path / 'redis.conf'
    path.write_text('port 99999\nhz 10\ninclude %s/more.conf\nmaxmemory lots\nno-such-option 1\ntimeout "5\n' % tmp_path)
    done = subprocess.run([harness.DUNLIN_SERVER, str(path)], capture_output=True, text=True, timeout=10)
    assert done.returncode == 1
    assert re.findall(r'at line (\d+)', done.stderr) == ['1', '2', '4', '5', '6'], done.stderr
    for word in 'more.conf', 'port 99999', 'redisgraph.so', 'memory value', 'no-such-option', 'Unbalanced quotes':
        assert word in done.stderr
