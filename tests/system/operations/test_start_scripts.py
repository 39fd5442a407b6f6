"""How start scripts start a server, and what they read to check whether it runs."""
import os
import re
import signal
import subprocess

import pytest

import harness
from box import Box, is_possible

pytestmark = pytest.mark.skipif(harness.is_stand_in(), reason='the stand-in is what these scripts were written for')
in_a_box = pytest.mark.skipif(not is_possible(), reason='needs root, for a machine of its own')

# The entry point of an image: gives the folder to the server's user, goes on as that, and adds options when the first word is one.
IMAGE = r'''
set -e
if [ "${1#-}" != "$1" ] || [ "${1%.conf}" != "$1" ]; then set -- redis-server "$@"; fi
if [ "$1" = redis-server ] && [ "$(id -u)" = 0 ]; then
    cd /data
    find . ! -user nobody -exec chown nobody {} +
    exec setpriv --reuid=nobody --regid=nogroup --clear-groups "$@"
fi
exec "$@"
'''

# An image that is told everything by its environment, and writes that into the file that it was built with.
BY_ENVIRONMENT = r'''
set -eu
conf=/opt/app/etc/redis.conf
conf_set() {
    value=$(printf %s "$2" | sed -e 's/[&|\\]/\\&/g')
    if [ "$2" = "" ]; then value='""'; fi
    if grep -q "^#* *$1 .*" "$conf"; then sed -i "s|^#* *$1 .*|$1 $value|" "$conf"; else printf '\n%s %s\n' "$1" "$value" >>"$conf"; fi
}
conf_unset() { sed -i "s|^\s*$1 .*||" "$conf"; }
conf_set port "$REDIS_PORT_NUMBER"
conf_set dir /data
conf_set logfile ""
conf_set pidfile /run/redis.pid
conf_set daemonize yes
conf_set bind 0.0.0.0
if [ -n "$REDIS_PASSWORD" ]; then conf_set requirepass "$REDIS_PASSWORD"; else conf_set protected-mode no; fi
for name in $(printf %s "$REDIS_DISABLE_COMMANDS" | tr , ' '); do echo "rename-command $name ''" >>"$conf"; done
if [ "$REDIS_AOF_ENABLED" = yes ]; then conf_set appendonly yes; else conf_set appendonly no; fi
conf_unset save
set -- "$conf" --daemonize no
if [ -n "$REDIS_EXTRA_FLAGS" ]; then set -- "$@" $REDIS_EXTRA_FLAGS; fi
exec redis-server "$@"
'''
SHIPPED = b'''# Settings of the image
port 6379
# bind 127.0.0.1 -::1
protected-mode yes
daemonize no
pidfile /var/run/redis_6379.pid
# requirepass foobared
save 900 1
appendonly no
dir ./
logfile ""
'''


@in_a_box
@pytest.mark.parametrize('words, expected', [
    ('', {}),
    ('redis-server', {'port': '6379'}),
    ('--save "" --appendonly no', {'save': '', 'appendonly': 'no'}),
    ('--save 60 1 --loglevel warning', {'save': '60 1', 'loglevel': 'warning'}),
    ('--save 900 1 --save 300 10', {'save': '900 1 300 10'}),
    ('redis-server --requirepass "" --maxmemory 100mb --maxmemory-policy allkeys-lru', {'maxmemory': '104857600'}),
    ('redis-server "--appendonly yes"', {'appendonly': 'yes'}),
    ('/etc/redis.conf --appendonly yes', {'appendonly': 'yes', 'timeout': '17'}),
    ('redis-server /etc/redis.conf --port 6379 --bind 0.0.0.0 ::', {'bind': '0.0.0.0 ::'}),
    ('redis-server /etc/redis.conf --client-output-buffer-limit replica 1gb 512mb 60 --hz 20', {'hz': '20'}),
])
@pytest.mark.real_kernel('network and pid namespaces')
def test_an_image_starts_by_its_entry_point(lab, words, expected):
    files = {'/entrypoint.sh': IMAGE.encode(), '/etc/redis.conf': b'timeout 17\n'}
    with Box(lab, 'cd /data; exec sh /entrypoint.sh %s' % (words or 'redis-server'), ['/data'], files) as box:
        box.wait_ready()
        assert {name: box.get(name) for name in expected} == expected
        assert box.get('dir') == '/data'
        box.cli('SET', 'key', 'value')
        assert box.cli('SAVE') == 'OK'


@in_a_box
@pytest.mark.real_kernel('network and pid namespaces')
def test_a_file_standard_input_and_words_are_read_in_this_order(lab):
    files = {'/etc/redis.conf': b'hz 15\ntimeout 3\ntcp-keepalive 77\n', '/more': b'hz 30\ntimeout 9'}
    with Box(lab, 'redis-server /etc/redis.conf --hz 20 - </more', files=files) as box:
        box.wait_ready()
        assert [box.get(name) for name in ('hz', 'timeout', 'tcp-keepalive')] == ['20', '9', '77']


@in_a_box
@pytest.mark.real_kernel('network and pid namespaces')
def test_an_image_is_told_everything_by_its_environment(lab):
    environment = {'REDIS_PORT_NUMBER': '6390', 'REDIS_PASSWORD': 'a&b|c', 'REDIS_DISABLE_COMMANDS': 'FLUSHDB,FLUSHALL',
                   'REDIS_AOF_ENABLED': 'yes', 'REDIS_EXTRA_FLAGS': '--maxmemory-policy allkeys-lfu --maxmemory 50mb'}
    files = {'/run.sh': BY_ENVIRONMENT.encode(), '/opt/app/etc/redis.conf': SHIPPED}
    with Box(lab, 'sh /run.sh', ['/data'], files, environment) as box:
        box.wait_ready(6390)
        how = {'port': 6390, 'REDISCLI_AUTH': 'a&b|c'}
        expected = {'appendonly': 'yes', 'maxmemory': '52428800', 'maxmemory-policy': 'allkeys-lfu', 'bind': '0.0.0.0', 'dir': '/data',
                    'daemonize': 'no', 'save': '3600 1 300 100 60 10000'}
        assert {name: box.get(name, **how) for name in expected} == expected
        assert 'unknown command' in box.cli('FLUSHALL', **how)
        assert box.cli('CONFIG', 'REWRITE', **how) == 'OK'
        text = box.read('/opt/app/etc/redis.conf')
        assert '# Settings of the image' in text and re.search('^maxmemory 50mb$', text, re.M), text


@in_a_box
@pytest.mark.real_kernel('network and pid namespaces')
def test_a_daemon_leaves_its_pid_where_its_kind_does(lab):
    with Box(lab, 'redis-server --daemonize yes && sleep 60') as box:
        box.wait_ready()
        assert int(box.read('/run/redis.pid')) > 1
        assert box.get('syslog-ident') == 'redis'


def test_the_log_says_when_clients_may_come(lab):
    node = lab.node()
    ready = r'^\d+:M \d\d \w+ \d{4} \d\d:\d\d:\d\d\.\d{3} \* Ready to accept connections (tcp|tls)$'
    harness.wait_for(lambda: re.search(ready, node.log_text(), re.M), 'the log says so')
    assert re.search(r' \* Running mode=standalone, port=%d\.$' % node.port, node.log_text(), re.M)
    node.process.send_signal(signal.SIGTERM)
    assert node.process.wait(15) == 0


@pytest.mark.parametrize('name, first', [('redis-server', 'Redis server v=7.'), ('valkey-server', 'Valkey server v='),
                                         ('dunlin-server', 'Dunlin server v=')])
def test_scripts_read_the_version(tmp_path, name, first):
    program = tmp_path / name
    program.symlink_to(os.path.abspath(harness.DUNLIN_SERVER))
    for words in ['-v'], ['--version'], ['--version', 'more']:
        done = subprocess.run([program, *words], capture_output=True, text=True, timeout=10)
        assert done.returncode == 0 and done.stdout.startswith(first) and done.stderr == ''
        assert re.search(r' sha=[0-9a-f]{8}:\d malloc=\S+ bits=\d+ build=\S+\n$', done.stdout), done.stdout


def answer(*words):
    done = subprocess.run([harness.DUNLIN_SERVER, *words], capture_output=True, text=True, timeout=60, stdin=subprocess.DEVNULL)
    return done.returncode, done.stdout, done.stderr


def test_programs_that_need_no_server():
    status, said, _ = answer('--check-system')
    assert re.findall(r'^\[(.*)\]\.\.\.(?:OK|WARNING:)$', said, re.M) == ['slow-clocksource', 'xen-clocksource', 'overcommit', 'THP']
    assert status == ('WARNING' in said)
    status, said, _ = answer('--test-memory', '1')
    assert status == 0 and 'Your memory passed this test.' in said
    for words in ['--test-memory'], ['--test-memory', 'x'], ['--test-memory', '0']:
        status, _, said = answer(*words)
        assert status == 1 and 'amount of memory to test in megabytes' in said
    status, said, _ = answer('--help')
    assert status == 0 and '--test-memory' in said
