"""18.7c of docs/internals/spec/sentinel.md: what operators and charts of Kubernetes say to sentinels, and read in their answers."""
import hashlib
import os
import re

from harness import REDIS_CLI, ROOT, run, wait_for
from test_sentinel import AT_ONCE, NAME, add_sentinel, read


def cli(sentinel, *words):
    return run(REDIS_CLI, '-p', sentinel.port, *words).stdout.strip()


def start_pair(lab):
    primary = lab.node(AT_ONCE)
    replica = lab.node({'replicaof': '127.0.0.1 %d' % primary.port})
    return primary, replica


def test_an_operator_names_the_primary_later(lab):
    """Spotahome's: a placeholder in the file, then REMOVE and MONITOR, and regular expressions on INFO."""
    primary, replica = start_pair(lab)
    sentinel = add_sentinel(lab, ['monitor %s 127.0.0.1 1 2' % NAME, 'down-after-milliseconds %s 1000' % NAME]).start()
    assert cli(sentinel, 'SENTINEL', 'REMOVE', NAME) == 'OK'
    assert cli(sentinel, 'SENTINEL', 'MONITOR', NAME, '127.0.0.1', primary.port, '1') == 'OK'
    for option, value in ('down-after-milliseconds', 5000), ('failover-timeout', 10000), ('parallel-syncs', 2):
        assert cli(sentinel, 'SENTINEL', 'SET', NAME, option, value) == 'OK'
    wait_for(lambda: re.search(r'slaves=([0-9]+)', cli(sentinel, 'INFO', 'sentinel')).group(1) == '1', 'the replica is found')
    info = cli(sentinel, 'INFO', 'sentinel')
    assert re.search(r'sentinels=([0-9]+)', info).group(1) == '1' and re.search(r'status=([a-z]+)', info).group(1) == 'ok'
    line = next(each for each in info.splitlines() if each.startswith('master0:'))
    assert line.strip().split(',')[2] == 'address=127.0.0.1:%d' % primary.port
    assert cli(sentinel, 'SENTINEL', 'MASTER', NAME).splitlines()[3:6:2] == ['127.0.0.1', str(primary.port)]
    assert cli(sentinel, 'SENTINEL', 'RESET', '*') == '1'
    assert cli(sentinel, 'SENTINEL', 'CKQUORUM', NAME).split()[0] == 'OK'
    wait_for(lambda: 'slaves=1' in cli(sentinel, 'INFO', 'sentinel'), 'a reset forgets nobody for long')


def test_a_chart_writes_the_file_with_names(lab):
    """Bitnami's: ids from the pods' names, all nodes listed, names instead of addresses, the options last."""
    primary, replica = start_pair(lab)
    identity = hashlib.sha1(b'redis-node-0').hexdigest()
    lines = ['myid %s' % identity, 'known-replica %s localhost %d' % (NAME, replica.port),
             'known-replica %s localhost %d' % (NAME, primary.port), 'monitor %s localhost %d 1' % (NAME, primary.port),
             'down-after-milliseconds %s 1000' % NAME, 'resolve-hostnames yes', 'announce-hostnames yes', 'announce-ip localhost']
    sentinel = add_sentinel(lab, lines).start()
    assert cli(sentinel, 'SENTINEL', 'MYID') == identity
    assert cli(sentinel, 'SENTINEL', 'get-master-addr-by-name', NAME).split() == ['localhost', str(primary.port)]
    wait_for(lambda: 's_down' not in cli(sentinel, 'SENTINEL', 'MASTER', NAME), 'it is well')
    wait_for(lambda: b'ok' in dict(map(tuple, sentinel.ask('CANDIDATES', NAME))).values(), 'the replica could take over')
    primary.kill()
    wait_for(lambda: cli(sentinel, 'SENTINEL', 'get-master-addr-by-name', NAME).split() == ['localhost', str(replica.port)],
             'the new one is named')
    wait_for(lambda: 'sentinel monitor %s localhost %d 1\n' % (NAME, replica.port) in read(sentinel.conf_path), 'it is saved')
    assert read(sentinel.conf_path).count('known-replica') == 1
    sentinel.stop()
    sentinel.start()
    assert cli(sentinel, 'SENTINEL', 'get-master-addr-by-name', NAME).split() == ['localhost', str(replica.port)]


def test_the_guide_shows_what_works(lab):
    """Each command of docs/guides/sentinel.md, as it stands there."""
    primary, replica = start_pair(lab)
    sentinel = add_sentinel(lab, ['monitor mymaster 127.0.0.1 %d 1' % primary.port]).start()
    wait_for(lambda: dict(map(tuple, sentinel.ask('CANDIDATES', NAME))) == {replica.address.encode(): b'ok'}, 'the replica could take over')
    with open(os.path.join(ROOT, 'docs', 'guides', 'sentinel.md')) as file:
        lines = set(re.findall(r'`(SENTINEL [^`]+)`', file.read())) - {'SENTINEL CANDIDATES'}  # Named there without its word.
    assert len(lines) > 20
    for line in sorted(lines):
        reply = cli(sentinel, *line.split())
        assert not reply.startswith('ERR'), (line, reply)
