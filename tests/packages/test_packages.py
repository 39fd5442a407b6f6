"""The Debian packages on a fresh Debian 12, from `apt install` to `apt purge`: one machine, whose story the tests tell in
turn. scripts/package makes the packages; DUNLIN_PACKAGES is their folder."""
import glob
import os
import re
import shutil

import pytest

from machine import Machine, make_debian, run, why_not

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
FOLDER = os.environ.get('DUNLIN_PACKAGES', os.path.join(ROOT, 'build-packages'))
PACKAGES = glob.glob(FOLDER + '/dunlin-server_*.deb') + glob.glob(FOLDER + '/dunlin-tools_*.deb')
WAIT = 'for i in $(seq 100); do dunlin-cli -p %d PING 2>&1 | grep -q PONG && break; sleep 0.1; done; dunlin-cli -p %d PING'


@pytest.fixture(scope='module')
def machine():
    if why_not():
        pytest.skip(why_not())
    if len(PACKAGES) != 2:
        pytest.skip('no packages in %s (scripts/package)' % FOLDER)
    base = os.path.join(FOLDER, 'debian-12')
    make_debian(base)
    root = os.path.join(FOLDER, 'machine')
    shutil.rmtree(root, ignore_errors=True)
    run(['cp', '-a', base, root])  # With its devices.
    machine = Machine(root)
    for package in PACKAGES:
        shutil.copy(package, root + '/root')
    machine.download(*('/root/' + os.path.basename(package) for package in PACKAGES), 'redis-server', 'logrotate')
    machine.start()
    yield machine
    machine.stop()
    shutil.rmtree(root, ignore_errors=True)


def test_the_server_runs_after_its_installation(machine):
    machine.sh('cd /root && apt install -y ./dunlin-server_*.deb')
    assert machine.sh('systemctl is-active dunlin; systemctl is-enabled dunlin') == 'active\nenabled'
    machine.sh('cd /root && apt install -y ./dunlin-tools_*.deb logrotate')
    assert machine.sh(WAIT % (6379, 6379)) == 'PONG'
    assert machine.sh('dunlin-cli CONFIG GET dir').split() == ['dir', '/var/lib/dunlin']
    assert machine.sh('stat -c %U /proc/$(systemctl show -P MainPID dunlin)') == 'dunlin'
    assert 'Ready to accept connections' in machine.sh('cat /var/log/dunlin/dunlin-server.log')
    assert machine.sh('dunlin-cli CONFIG SET oom-score-adj yes; cat /proc/$(systemctl show -P MainPID dunlin)/oom_score_adj') == \
        'OK\n0', 'what the unit forbids does not keep an option from working'
    machine.sh('systemd-analyze verify --man=no dunlin.service dunlin@x.service dunlin-sentinel.service dunlin-archive@x.service')


def test_needrestart_leaves_the_nodes_running(machine):
    assert 'needrestart/conf.d/dunlin.conf' in machine.sh('dpkg-query -W -f \'${Conffiles}\' dunlin-server')
    assert 'override_rc' in machine.sh('cat /etc/needrestart/conf.d/dunlin.conf')


def test_the_options_are_rewritten_in_place(machine):
    machine.sh('dunlin-cli CONFIG SET maxmemory 64mb && dunlin-cli CONFIG REWRITE')
    assert machine.sh('grep ^maxmemory /etc/dunlin/dunlin.conf') == 'maxmemory 64mb'
    assert machine.sh('stat -c "%U %a" /etc/dunlin/dunlin.conf') == 'dunlin 640'


def test_a_rotated_log_is_followed(machine):
    machine.sh('logrotate --force /etc/logrotate.d/dunlin-server')
    machine.sh('dunlin-cli BGSAVE; for i in $(seq 100); do [ -s /var/log/dunlin/dunlin-server.log ] && exit; sleep 0.1; done; exit 1')


def test_an_upgrade_keeps_options_and_data(machine):
    machine.sh('dunlin-cli SET kept yes && dpkg -i /root/dunlin-server_*.deb')
    assert machine.sh(WAIT % (6379, 6379)) == 'PONG'
    assert machine.sh('dunlin-cli GET kept; grep ^maxmemory /etc/dunlin/dunlin.conf') == 'yes\nmaxmemory 64mb'


def test_a_node_needs_two_lines(machine):
    machine.sh('printf "port 7001\\ncluster-enabled yes\\n" >/etc/dunlin/a.conf && systemctl start dunlin@a')
    assert 'cluster_known_nodes:1' in machine.sh('dunlin-cli -p 7001 CLUSTER INFO')
    assert machine.sh('stat -c %U /var/lib/dunlin/a/nodes.conf') == 'dunlin'
    machine.sh('journalctl -u dunlin@a | grep -q Ready && systemctl stop dunlin@a')


def test_a_sentinel_needs_one_line(machine):
    machine.sh('cd /etc/dunlin && echo "sentinel monitor main 127.0.0.1 6379 1" >sentinel.conf && chown dunlin sentinel.conf')
    assert 'name=main' in machine.sh('systemctl start dunlin-sentinel && dunlin-cli -p 26379 INFO sentinel')
    machine.sh('systemctl stop dunlin-sentinel')


def test_an_archiver_needs_one_line(machine):
    """The block of docs/guides/point-in-time.md, with this machine's server as the source."""
    with open(os.path.join(ROOT, 'docs', 'guides', 'point-in-time.md')) as guide:
        block, = re.findall('test_packages.py -->\n```sh\n(.*?)^```', guide.read(), re.M | re.S)
    machine.sh(block.replace('10.0.0.1', '127.0.0.1'))
    machine.sh('for i in $(seq 60); do journalctl -u dunlin-archive@shop | grep "is restorable" && exit; sleep 1; done; exit 1')
    machine.sh('dunlin-cli -n 9 SET lost yes && dunlin-cli -n 9 FLUSHDB && systemctl stop dunlin-archive@shop')
    assert machine.sh('systemctl show -P Result dunlin-archive@shop') == 'success'
    assert 'FLUSHDB' in machine.sh('dunlin-cli --cluster history /var/lib/dunlin-archive/shop')
    machine.sh('rm -r /var/lib/dunlin-archive')  # A purge of the package leaves archives alone.


def test_a_crash_is_followed_by_a_start(machine):
    machine.sh('dunlin-cli SAVE; systemctl kill -s SEGV dunlin')
    machine.sh('for i in $(seq 200); do dunlin-cli GET kept 2>&1 | grep -q yes && exit; sleep 0.1; done; exit 1')


WORK = """
until_info() { for i in $(seq 300); do redis-cli -p $1 INFO | grep "^$2" >/dev/null && return; sleep 0.1; done; echo "no $2"; exit 1; }
ok() { test "$(redis-cli "$@")" = OK; }
keys=/etc/redis/tls
chown -R redis: $keys
ok CONFIG SET tls-cert-file $keys/server.crt tls-key-file $keys/server.key tls-ca-cert-file $keys/ca.crt tls-port 6391
test "$(redis-cli -p 6391 --tls --cacert $keys/ca.crt --cert $keys/client.crt --key $keys/client.key GET from)" = redis

redis-cli BGSAVE; until_info 6379 rdb_bgsave_in_progress:0; until_info 6379 rdb_last_bgsave_status:ok
redis-cli BGREWRITEAOF; until_info 6379 aof_rewrite_in_progress:0; until_info 6379 aof_last_bgrewrite_status:ok
redis-benchmark -q -c 200 -n 4000 -t ping

ok CONFIG SET repl-diskless-sync-delay 0 tls-replication yes
redis-server --port 6390 --dir "$(mktemp -d)" --daemonize yes --repl-diskless-sync-delay 0 --replicaof 127.0.0.1 6379 \\
    --tls-port 6392 --tls-cert-file $keys/server.crt --tls-key-file $keys/server.key --tls-ca-cert-file $keys/ca.crt
until_info 6390 master_link_status:up
ok -p 6390 REPLICAOF NO ONE
ok SET diverged yes
ok REPLICAOF 127.0.0.1 6392; until_info 6379 master_link_status:up
ok REPLICAOF NO ONE
redis-cli -p 6390 SHUTDOWN NOSAVE
"""


def work_under_the_unit_of_redis(machine):
    """That unit kills its process at a system call that it forbids, and starts it again without a word."""
    run(['/usr/bin/python3', os.path.join(ROOT, 'tests', 'system', 'tls_files.py'), machine.root + '/etc/redis/tls'])
    pid = machine.sh('systemctl show -P MainPID redis-server')
    machine.sh(WORK)
    assert machine.sh('systemctl show -P MainPID redis-server; redis-cli GET from') == pid + '\nredis'
    assert 'forbids setpriority' in machine.sh('cat /var/log/redis/redis-server.log'), 'the filter is in force'


def test_the_guide_leads_from_redis_and_back(machine):
    """docs/guides/replacing-a-server.md, word for word; its cluster needs more servers (tests/system/operations/test_moving_guide.py)."""
    with open(os.path.join(ROOT, 'docs', 'guides', 'replacing-a-server.md')) as guide:
        sections = [re.findall('^```(sh|sh systemd)\n(.*?)^```', text, re.M | re.S) for text in re.split('^## ', guide.read(), flags=re.M)]
    settings, before, swap, replicate, load = sections[:5]
    names = ''.join(text for _, text in settings)
    machine.sh('systemctl stop dunlin && apt-get install -y --no-install-recommends redis-server')
    machine.sh('redis-cli SET from redis')
    machine.sh('dpkg -i /root/dunlin-server_*.deb')  # It can't start: the port is taken. That is no reason to fail.

    def paste(block, port, is_dunlin):
        """After the block the server at the port has what was written before it."""
        machine.sh(names + block[1])
        said = machine.sh('redis-cli -p %d GET from; redis-cli -p %d INFO server | grep -c dunlin_version || true' % (port, port))
        assert said == 'redis\n%d' % is_dunlin

    paste(before[0], 6379, False)
    there, back, link, unlink = [block for block in swap if block[0] == 'sh systemd']
    paste(there, 6379, True)
    assert machine.sh('systemctl is-enabled dunlin || true') == 'disabled', 'it would compete for the port at the next boot'
    work_under_the_unit_of_redis(machine)
    paste(back, 6379, False)
    machine.sh(link[1])
    assert 'build=dunlin' in machine.sh('redis-server --version')
    assert machine.sh('readlink -f "$(command -v redis-cli)"; redis-cli GET from') == '/usr/bin/dunlin-cli\nredis'
    machine.sh(unlink[1])
    follow, switch, back = replicate
    paste(follow, 6380, True)
    paste(switch, 6380, True)
    assert machine.sh('redis-cli -p 6380 SET to dunlin') == 'OK'
    paste(back, 6379, False)
    assert machine.sh('redis-cli GET to') == 'dunlin'
    there, back = load
    paste(there, 6380, True)
    assert machine.sh('redis-cli -p 6380 SET to again') == 'OK'
    paste(back, 6379, False)
    assert machine.sh('redis-cli GET to') == 'again'


def test_a_purge_leaves_nothing(machine):
    machine.sh('systemctl enable --now dunlin@a dunlin-sentinel')
    machine.sh('apt-get purge -y dunlin-server dunlin-tools')
    machine.sh('! systemctl is-active dunlin@a dunlin-sentinel')
    assert machine.sh('find /etc /usr /var /run -xdev -name "*dunlin*" ! -path "/var/cache/apt/*"; getent passwd dunlin || true') == ''
