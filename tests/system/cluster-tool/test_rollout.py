"""prepare, reshape and set-access: what the chart's Jobs and pods run, without Kubernetes."""
import contextlib
import os
import pathlib
import signal
import subprocess

import pytest

from harness import DUNLIN_CLI, DUNLIN_SERVER, REDIS_SERVER, run, wait_for
from resp import ReplyError
from test_cluster_secret import NEW, OLD
from test_shared_state import CALM, SHARED, form

ENV = {'PATH': os.path.dirname(os.path.abspath(DUNLIN_SERVER)) + ':' + os.environ['PATH'], 'TMPDIR': '/tmp'}


def prepare(lab, nodes, options, *more, shards=1, status=0):
    trial = lab.cluster_node({**CALM, **options}, start=False)
    done = run(DUNLIN_CLI, '-t', 60, '--cluster', 'prepare', *(node.address for node in nodes), '--cluster-masters', shards,
               '--cluster-replicas', len(nodes) // shards - 1, '--cluster-config', trial.conf_path, *more, env=ENV, check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_a_change_is_checked_before_nodes_are_removed(lab):
    first, second = nodes = form(lab, 2, CALM, primaries=2)
    first.call('SETRANGE', 'b', 20 << 20, 'x')
    second.call('SETRANGE', 'a', 20 << 20, 'x')
    for options, reason in [({'maxmemory-polcy': 'noeviction'}, 'maxmemory-polcy'), ({'aclfile': 'missing'}, 'does not start'),
                            ({'requirepass': 'a', 'masterauth': 'b'}, 'could not log in'),
                            ({'appenddirname': 'other'}, 'one node at a time'), ({'maxmemory': '1%'}, 'memory limit leaves'),
                            ({'maxmemory': '35mb'}, 'too little memory')]:
        assert reason in prepare(lab, [first], options, '--cluster-memory-limit', 1 << 30, status=1)
    prepare(lab, nodes, {'hz': 20}, shards=2)
    prepare(lab, [first], {}, '--plan')
    assert [node.call('DBSIZE') for node in nodes] == [1, 1]
    second.call('SET', 'a', 'small')
    prepare(lab, [first], {})
    assert first.call('GET', 'a') == b'small' and first.cluster_info()['cluster_known_nodes'] == '1'


def test_a_last_copy_is_not_restarted_but_repairs_pass(lab):
    primary, replica = form(lab, 2, {**CALM, 'cluster-node-timeout': 3600000, 'cluster-announce-deployment': 'first'}, replicas=1)
    replica.kill()
    assert 'last copy' in prepare(lab, [replica, primary], {}, '--cluster-revision', 'second', status=1)
    prepare(lab, [replica, primary], {}, '--cluster-force')
    prepare(lab, [replica, primary], {}, '--cluster-revision', 'first')
    primary.call('CONFIG', 'SET', 'cluster-announce-deployment', 'third')
    prepare(lab, [replica, primary], {}, '--cluster-revision', 'third')
    prepare(lab, [replica, primary], {'aof-load-corrupt-tail-max-size': 100})
    prepare(lab, [replica, primary], {}, '--cluster-runtime', 'second')
    assert 'could not synchronise' in prepare(lab, [primary, replica], {'user': 'default on nopass +@all -psync'}, status=1)
    prepare(lab, [primary, replica], {})
    primary.kill()
    prepare(lab, [replica, primary], {}, '--cluster-deployed', 2)
    assert "can't be emptied" in prepare(lab, [replica], {}, '--cluster-deployed', 2, status=1)


def test_nodes_that_wait_for_too_many_get_the_new_shape(lab):
    options = {**CALM, 'cluster-bootstrap-expect': 6}
    first, second, leaving = nodes = [lab.cluster_node(options) for _ in range(3)]
    for node in second, leaving:
        node.call('CLUSTER', 'MEET', '127.0.0.1', first.port)
    wait_for(lambda: all(node.call('CLUSTER', 'NODES').count(b'master') == 3 for node in nodes), 'they know each other', 60)
    prepare(lab, [first, second], {}, '--cluster-deployed', 6, shards=2)
    wait_for(lambda: first.cluster_info()['cluster_size'] == '2', 'they form a cluster', 60)
    assert leaving.id.encode() not in first.call('CLUSTER', 'NODES')


@contextlib.contextmanager
def reshaping(*nodes):
    words = [DUNLIN_CLI, '-t', '60', '--cluster', 'reshape', *(node.address for node in nodes), '--cluster-masters', '1',
             '--cluster-replicas', str(len(nodes) - 1), '--cluster-wait', '600']
    with subprocess.Popen(words) as process:
        try:
            yield process
        finally:
            process.kill()


def test_a_reshape_outlasts_restarts_and_ends_for_a_newer_one_or_a_signal(lab):
    node, absent = lab.cluster_node(CALM), lab.cluster_node(CALM, start=False)
    with reshaping(node, absent) as older:
        wait_for(lambda: node.call('PUBSUB', 'CHANNELS'), 'it holds the lock', 60)
        node.restart()
        wait_for(lambda: node.call('PUBSUB', 'CHANNELS'), 'it holds the lock again', 60)
        with reshaping(node, absent) as newer:
            assert older.wait(120) == 128 + signal.SIGTERM
            newer.terminate()
            assert newer.wait(120) == 128 + signal.SIGTERM
    assert node.cluster_info()['cluster_slots_assigned'] == '0', 'forming a cluster is left to the nodes'
    with reshaping(node) as last:
        node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
        assert last.wait(120) == 0


def test_a_new_run_outranks_an_older_one_whose_clock_is_ahead(lab):
    node = lab.cluster_node(CALM)
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    older = b'__dunlin__:reshape:009000000000000:00000000'
    with node.connect() as client:
        client.call('SUBSCRIBE', older)
        with reshaping(node) as newer:
            wait_for(lambda: max(node.call('PUBSUB', 'CHANNELS')) > older, 'the new run has the higher number', 60)
            client.call('UNSUBSCRIBE')
            assert newer.wait(120) == 0


def accepts(node, user, password):
    try:
        return bool(node.call('AUTH', user, password))
    except ReplyError as error:
        if 'WRONGPASS' not in str(error):
            raise
        return False


@pytest.mark.parametrize('options', [CALM, pytest.param(SHARED, marks=pytest.mark.deep)], ids=['local', 'shared'])
def test_passwords_users_and_the_secret_follow_a_file(lab, options):
    nodes = form(lab, 2, options, replicas=1)
    for node in nodes:
        node.call('ACL', 'SETUSER', 'manual', 'on', '>m')
    first, second = pathlib.Path(lab.folder, 'first'), pathlib.Path(lab.folder, 'second')
    first.write_text(f"# It's the first.\nrequirepass one\nmasterauth one\nuser old on >o\ncluster-secret {OLD}\n")
    second.write_text(f'requirepass "t w o"\nmasterauth "t w o"\nuser fresh on >f\ncluster-secret {NEW}\n')

    def set_access(wanted, former, *more):
        return run(DUNLIN_CLI, '-t', 60, '--cluster', 'set-access', *(node.address for node in nodes), *more,
                   '--cluster-config', wanted, '--cluster-former-config', former, check=False)

    def option(node, name):
        with node.connect() as connection:
            connection.call('AUTH', 't w o')
            return connection.call('CONFIG', 'GET', name)[1].decode()

    assert set_access(first, os.devnull).returncode == 0
    assert set_access(second, first, '127.0.0.1:%d' % lab.ports.take()).returncode == 1
    for node in nodes:
        assert accepts(node, 'fresh', 'f') and accepts(node, 'manual', 'm')
        assert not accepts(node, 'old', 'o') and not accepts(node, 'default', 'one')
        assert option(node, 'cluster-previous-secret') == OLD, 'the missing node may need it'
    assert set_access(second, first).returncode == 0
    assert 'outdated' in set_access(first, first, '-a', 't w o').stdout
    for node in nodes:
        assert [option(node, name) for name in ('masterauth', 'cluster-secret', 'cluster-previous-secret')] == ['t w o', NEW, '']


def test_set_access_reads_a_file_as_the_server_does(lab, tmp_path):
    passwords, user = 'requirepass word\nmasterauth word\n', 'user app on >pw +@all\n'
    (tmp_path / 'users').write_text(user)
    (tmp_path / 'former').write_text(passwords + user)
    node = lab.cluster_node()

    def set_access(text):
        (tmp_path / 'wanted').write_bytes(text.encode())
        return run(DUNLIN_CLI, '--cluster', 'set-access', node.address, '--cluster-config', tmp_path / 'wanted',
                   '--cluster-former-config', tmp_path / 'former', check=False)

    for text in (passwords + user, '\ufeff' + user + passwords, (passwords + user).replace('\n', '\r'),
                 f'{passwords}dir {tmp_path}\ninclude use*\nhz 10\nrename-command KEYS ""\n'):
        done = set_access(text)
        assert done.returncode == 0 and accepts(node, 'app', 'pw'), done.stdout
    for text, reason in (('usr app on >pw\n', "option 'usr'"), ('include /no/such/file\n', "Can't read"), (user * 2, 'twice'),
                         ('user app on ">pw\n', 'Unbalanced quotes')):
        done = set_access(passwords + text)
        assert done.returncode == 1 and reason in done.stdout and '>pw' not in done.stdout and accepts(node, 'app', 'pw')
    # The overrides of CONFIG REWRITE replace an included user.
    writer = lab.node({'requirepass': 'word', 'masterauth': 'word', 'include': tmp_path / 'users'})
    writer.connect().call_all([('AUTH', 'word'), ('ACL', 'DELUSER', 'app'), ('ACL', 'SETUSER', 'next', 'on', '>pw'),
                               ('CONFIG', 'REWRITE')])
    done = set_access(pathlib.Path(writer.conf_path).read_text())
    assert done.returncode == 0 and accepts(node, 'next', 'pw') and not accepts(node, 'app', 'pw'), done.stdout


def test_no_node_gets_a_secret_that_a_redis_member_cannot_have(lab):
    dunlin, redis = lab.cluster_node(), lab.cluster_node(binary=REDIS_SERVER)
    path = pathlib.Path(lab.folder, 'wanted')
    path.write_text(f'requirepass one\nmasterauth one\ncluster-secret {NEW}\n')
    done = run(DUNLIN_CLI, '--cluster', 'set-access', dunlin.address, redis.address, '--cluster-config', path, check=False)
    assert done.returncode == 1 and f'{redis.address}: This server has no cluster-secret' in done.stdout
    assert dunlin.call('CONFIG', 'GET', 'cluster-secret')[1] == b''


@pytest.mark.parametrize('options', [CALM, pytest.param(SHARED, marks=pytest.mark.deep)], ids=['local', 'shared'])
def test_the_login_of_the_nodes_follows_a_file(lab, options):
    primary, replica = nodes = form(lab, 2, options, replicas=1)
    former, wanted = pathlib.Path(lab.folder, 'former'), pathlib.Path(lab.folder, 'wanted')
    former.write_text('')

    def ask(node, *words):
        with node.connect() as connection:
            connection.call('AUTH', 'default', 'word')
            return connection.call(*words)

    def set_access(lines, status=0):
        wanted.write_text(f'requirepass word\ncluster-secret {OLD}\n{lines}\n')
        done = run(DUNLIN_CLI, '-t', 60, '--cluster', 'set-access', *(node.address for node in nodes),
                   '--cluster-config', wanted, '--cluster-former-config', former, check=False)
        assert done.returncode == status, done.stdout + done.stderr
        if status == 0:
            former.write_text(wanted.read_text())
        return done.stdout

    def expect_login(user):
        assert [ask(node, 'CONFIG', 'GET', 'masteruser')[1] for node in nodes] == [user, user]
        assert ask(primary, 'CLIENT', 'KILL', 'TYPE', 'replica') <= 1
        ask(primary, 'INCR', 'step')
        wait_for(lambda: ask(replica, 'INFO', 'replication').count(b'master_link_status:up')
                 and ask(primary, 'CLIENT', 'LIST', 'TYPE', 'replica').count(b' user=%s ' % (user or b'default')),
                 'the replica logs in again')

    set_access('masterauth word')
    set_access('user copier on >one ~* &* +@all\nmasteruser copier\nmasterauth one')
    expect_login(b'copier')
    set_access('user copier reset on >two ~* &* +@all\nprimaryuser copier\nprimaryauth two')
    assert not accepts(primary, 'copier', 'one')
    assert 'Nothing was changed' in set_access('user copier on >two +@all\nmasteruser copier\nmasterauth typo', status=1)
    assert 'Nothing was changed' in set_access('masteruser copier\nmasterauth two', status=1)
    assert 'Replicas could not connect' in set_access('user weak on >w +get\nmasteruser weak\nmasterauth w', status=1)
    expect_login(b'copier')
    set_access('masterauth word')
    expect_login(b'')
