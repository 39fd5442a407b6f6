"""Options, and a process from start to end: configuration files, stdin, rewriting, signals, sockets, limits."""
import grp
import os
import re
import signal
import socket
import stat
import subprocess
import time

import pytest

import tls_mode
from harness import is_stand_in, run, wait_for, DUNLIN_CLI
from resp import Closed, Connection, ReplyError


def read(path):
    with open(path) as text:
        return text.read()


def config(node, name):
    return dict(zip(*[iter(node.call('CONFIG', 'GET', name))] * 2)).get(name.encode())


def test_options_come_from_file_include_and_command_line(lab):
    node = lab.node({'maxclients': 200, 'timeout': 33}, start=False)
    included = os.path.join(node.folder, 'more.conf')
    with open(included, 'w') as conf:
        conf.write('# a comment\n\nTIMEOUT 44\nproto-max-bulk-len 100mb\n')
    with open(node.conf_path, 'a') as conf:
        conf.write('include %s\n' % included)
    node.spawn(node.conf_path, '--maxclients', '300', '--loglevel', 'verbose')
    node.wait_ready()
    assert config(node, 'timeout') == b'44'
    assert config(node, 'proto-max-bulk-len') == b'104857600'
    assert config(node, 'maxclients') == b'300'
    assert config(node, 'loglevel') == b'verbose'
    assert node.info('server')['config_file'] == node.conf_path


def test_a_dash_reads_the_configuration_from_stdin(lab):
    node = lab.node(start=False)
    source, sink = os.pipe()
    node.spawn('-', stdin=source)
    os.close(source)
    with os.fdopen(sink, 'w') as conf:
        conf.write(read(node.conf_path) + 'timeout 55\n')
    node.wait_ready()
    assert config(node, 'timeout') == b'55'


@pytest.mark.parametrize('lines, points', [
    ('include more\nsave 5 5', '5 5'), ('include more\nsave 5 5\nsave 6 6', '6 6'), ('save 5 5\nsave 6 6\ninclude more', '5 5 6 6 1 1 2 2'),
    ('include more\ninclude more', '1 1 2 2 1 1 2 2'),
])
def test_save_points_behind_an_include_replace_those_before(lab, lines, points):
    node = lab.node(start=False)
    more = os.path.join(node.folder, 'more')
    with open(more, 'w') as conf:
        conf.write('save 1 1\nsave 2 2\n')
    text = read(node.conf_path).replace('save ""\n', '')
    with open(node.conf_path, 'w') as conf:
        conf.write(text + lines.replace('more', more) + '\n')
    node.start()
    assert config(node, 'save') == points.encode()
    assert node.call('CONFIG', 'SET', 'save', '7 7 8 8') == node.call('CONFIG', 'REWRITE') == b'OK'
    node.restart()
    assert config(node, 'save') == b'7 7 8 8'


def test_rewrite_keeps_comments_and_survives_a_restart(lab):
    node = lab.node({'maxclients': 200}, start=False)
    with open(node.conf_path, 'a') as conf:
        conf.write('# my own comment\n')
    node.start()
    assert node.call('CONFIG', 'SET', 'maxclients', 250, 'timeout', 77, 'proto-max-bulk-len', '50mb') == b'OK'
    assert node.call('CONFIG', 'SET', 'save', '900 1 300 10') == b'OK'
    assert node.call('CONFIG', 'REWRITE') == b'OK'
    text = read(node.conf_path)
    assert '# my own comment' in text
    assert re.search(r'^maxclients 250$', text, re.M) and re.search(r'^timeout 77$', text, re.M), text
    assert text.count('maxclients') == 1
    node.stop()
    node.start()
    assert config(node, 'maxclients') == b'250'
    assert config(node, 'timeout') == b'77'
    assert config(node, 'proto-max-bulk-len') == b'52428800'
    assert config(node, 'save') == b'900 1 300 10'
    assert node.call('CONFIG', 'REWRITE') == b'OK'
    assert read(node.conf_path).count('maxclients') == 1


def test_a_refused_set_changes_nothing(lab):
    node = lab.node({'timeout': 11})
    with pytest.raises(ReplyError, match='CONFIG SET failed'):
        node.call('CONFIG', 'SET', 'timeout', 22, 'maxclients', 'many')
    assert config(node, 'timeout') == b'11'
    with pytest.raises(ReplyError, match="can't set immutable config"):
        node.call('CONFIG', 'SET', 'databases', 5)


@pytest.mark.parametrize('number', [signal.SIGTERM, signal.SIGINT])
def test_a_signal_saves_and_ends_with_status_0(lab, workers, number):
    node = lab.node({'save': '3600 1'}, workers=workers)
    node.call('SET', 'k', 'v')
    node.call('SET', 'k2', 'v', 'EX', 1000)
    node.call('HSET', 'h', 'f', 'v')
    node.process.send_signal(number)
    assert node.process.wait(15) == 0
    node.start()
    assert node.call('GET', 'k') == b'v' and node.call('HGET', 'h', 'f') == b'v'
    assert 900 < node.call('TTL', 'k2') <= 1000


def test_a_signal_right_after_the_first_write_saves_it(lab):
    for _ in range(5):
        node = lab.node({'save': '3600 1'}, start=False)
        node.spawn(node.conf_path)
        end = time.monotonic() + 15
        while True:  # No pause: the first client there is.
            try:
                with Connection(node.port) as first:
                    assert first.call('SET', 'k', 'v') == b'OK'
                break
            except OSError:
                assert time.monotonic() < end
        assert node.stop() == 0
        assert node.start().call('GET', 'k') == b'v'
        node.kill()


def test_shutdown_with_and_without_saving(lab):
    node = lab.node({'save': '3600 1'})
    node.call('SET', 'k', 'saved')
    with pytest.raises(Closed):
        node.call('SHUTDOWN', 'SAVE')
    assert node.process.wait(15) == 0
    node.start()
    node.call('SET', 'k', 'lost')
    with pytest.raises(Closed):
        node.call('SHUTDOWN', 'NOSAVE')
    assert node.process.wait(15) == 0
    node.start()
    assert node.call('GET', 'k') == b'saved'


def test_a_signal_ends_a_busy_server_too(lab, workers):
    node = lab.node(workers=workers)
    connections = [node.connect() for _ in range(50)]
    for i, connection in enumerate(connections):
        for j in range(200):
            connection.send('SET', 'k%d:%d' % (i, j), 'v' * 1000)
    assert node.stop() == 0


def test_the_pid_file_is_written_and_removed(lab):
    node = lab.node(start=False)
    path = os.path.join(node.folder, 'server.pid')
    node.options['pidfile'] = path
    node.write_conf()
    node.start()
    assert int(read(path)) == node.process.pid
    assert node.stop() == 0
    assert not os.path.exists(path)


def test_daemonize_leaves_the_terminal_and_logs_to_a_file(lab):
    node = lab.node(start=False)
    pid_path, log_path = os.path.join(node.folder, 'server.pid'), os.path.join(node.folder, 'server.log')
    node.options.update({'daemonize': 'yes', 'pidfile': pid_path, 'logfile': log_path})
    node.write_conf()
    done = subprocess.run([node.binary, node.conf_path], cwd=node.folder, timeout=10, stdin=subprocess.DEVNULL,
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    assert done.returncode == 0
    pid = wait_for(lambda: os.path.exists(pid_path) and int(read(pid_path) or 0), 'the pid file is written')
    try:
        wait_for(lambda: node.call('PING') == b'PONG', 'the daemon answers')
        assert os.getsid(pid) != os.getsid(0)
        assert read(log_path)
    finally:
        os.kill(pid, signal.SIGTERM)
    wait_for(lambda: not os.path.exists('/proc/%d' % pid) or
             read('/proc/%d/stat' % pid).rsplit(')', 1)[1].split()[0] == 'Z', 'the daemon has ended')
    assert not os.path.exists(pid_path)


@pytest.mark.parametrize('lines', [{'logfile': '/absent/log'}, {'dir': '/absent'}])
def test_a_start_script_hears_that_a_daemon_has_no_folder(lab, lines):
    node = lab.node({'daemonize': 'yes', **lines}, start=False)
    done = run(node.binary, node.conf_path, check=False)
    assert done.returncode == 1 and 'No such file or directory' in done.stderr


def test_relative_files_lie_in_the_data_folder(lab, tmp_path):
    (tmp_path / 'more.conf').write_text('timeout 44\n')
    node = lab.node({'dir': tmp_path, 'logfile': 'server.log', 'pidfile': 'server.pid', 'include': 'more.conf'})
    assert {'server.log', 'server.pid'} <= set(os.listdir(tmp_path))
    assert config(node, 'timeout') == b'44'
    assert config(node, 'logfile') == b'server.log'


def test_a_unix_socket_serves_with_its_permissions(lab):
    node = lab.node(start=False)
    path = os.path.join(node.folder, 's')
    node.options.update({'unixsocket': path, 'unixsocketperm': '700'})
    node.write_conf()
    node.start()
    assert stat.S_IMODE(os.stat(path).st_mode) == 0o700
    with Connection(0, path=path) as connection:
        assert connection.call('SET', 'k', 'v') == b'OK'
        assert connection.call('GET', 'k') == b'v'
    assert run(DUNLIN_CLI, '-s', path, 'GET', 'k').stdout.strip() == 'v'
    node.restart()  # A socket file that a killed server left does not stand in the way.
    with Connection(0, path=path) as connection:
        assert connection.call('PING') == b'PONG'


@pytest.mark.skipif(is_stand_in(), reason='redis-server 7.0 has no such option')
def test_a_unix_socket_belongs_to_its_group(lab):
    mine = {os.getegid(), *os.getgroups()}
    group = next(each for each in reversed(grp.getgrall()) if os.geteuid() == 0 or each.gr_gid in mine)
    node = lab.node(start=False)
    path = os.path.join(node.folder, 'server.sock')
    node.options.update({'unixsocket': path, 'unixsocketperm': 770, 'unixsocketgroup': group.gr_name})
    node.write_conf()
    node.start()
    assert os.stat(path).st_gid == group.gr_gid and stat.S_IMODE(os.stat(path).st_mode) == 0o770


def test_port_0_listens_on_the_unix_socket_alone(lab):
    node = lab.node(start=False)
    path = os.path.join(node.folder, 's')
    node.options.update({'port': 0, 'unixsocket': path})
    node.write_conf()
    node.spawn(node.conf_path)

    def answers():
        with Connection(0, path=path) as connection:
            return connection.call('PING') == b'PONG'
    wait_for(answers, 'the socket answers')
    with pytest.raises(ConnectionRefusedError):
        node.connect()


@pytest.mark.parametrize('files, at_first', [(1024, 500), (100, 50)])
def test_maxclients_is_no_more_than_the_system_allows(lab, files, at_first):
    node = lab.node({'maxclients': 500}, start=False)
    with_few_files = os.path.join(node.folder, 'few')
    with open(with_few_files, 'w') as script:
        script.write('#!/bin/sh\nulimit -n %d\nexec %s "$@"\n' % (files, os.path.abspath(node.binary)))
    os.chmod(with_few_files, 0o755)
    node.binary = with_few_files
    node.start()
    with pytest.raises(ReplyError, match='not able to handle the specified number of clients, try with [1-9]'):
        node.call('CONFIG', 'SET', 'maxclients', 5000)
    assert config(node, 'maxclients') == b'%d' % at_first
    assert node.call('CONFIG', 'SET', 'maxclients', at_first - 10) == b'OK'
    assert node.call('CONFIG', 'SET', 'maxclients', at_first) == b'OK'


def test_clients_beyond_maxclients_are_told_so(lab, workers):
    node = lab.node({'maxclients': 20}, workers=workers)
    clients = []
    try:
        for _ in range(20):
            client = node.connect()
            client.call('PING')
            clients.append(client)
        if tls_mode.IS_ON:  # Without a handshake nobody could read why.
            with pytest.raises(OSError):
                node.connect()
        else:
            with node.connect() as extra:
                assert str(extra.read()) == 'ERR max number of clients reached'
                with pytest.raises(Closed):
                    extra.read()
        assert clients[0].call('PING') == b'PONG'
        clients.pop().close()
        wait_for(lambda: node.call('PING') == b'PONG', 'a place is free again')
        assert clients[0].call('INFO', 'stats').count(b'rejected_connections:') == 1
    finally:
        for client in clients:
            client.close()


@pytest.mark.deep  # A pause of the test looks like an idle client.
def test_idle_clients_are_closed_after_timeout(lab, workers):
    node = lab.node({'timeout': 1}, workers=workers)
    with node.connect() as idle, node.connect() as busy:
        idle.call('PING')
        deadline = time.monotonic() + 60
        with pytest.raises(Closed):
            idle.socket.settimeout(0.3)
            while time.monotonic() < deadline:
                busy.call('PING')
                try:
                    idle.read()
                except socket.timeout:
                    pass
        assert busy.call('PING') == b'PONG'


def test_who_listens_may_be_silent_beyond_the_timeout(lab, workers):
    node = lab.node({'timeout': 1}, workers=workers)
    listeners = [['SUBSCRIBE', 'ch'], ['PSUBSCRIBE', 'c*'], ['SSUBSCRIBE', 'ch'], ['MONITOR']]
    connections = [node.connect() for _ in listeners]
    with node.connect() as idle:
        for connection, words in zip(connections, listeners):
            connection.call(*words)
        idle.call('PING')
        with pytest.raises(Closed):
            idle.read()  # What was silent for no longer than they were.
    for connection in connections:
        connection.call('PING')
        connection.close()


def test_a_password_is_required(lab, workers):
    node = lab.node({'requirepass': 'secret word'.replace(' ', '-')}, workers=workers)
    with node.connect() as connection:
        with pytest.raises(ReplyError, match='^NOAUTH Authentication required.'):
            connection.call('GET', 'k')
        with pytest.raises(ReplyError, match='^WRONGPASS invalid username-password pair or user is disabled.'):
            connection.call('AUTH', 'wrong')
        assert connection.call('AUTH', 'secret-word') == b'OK'
        assert connection.call('SET', 'k', 'v') == b'OK'
    with node.connect() as connection:
        assert connection.call('AUTH', 'default', 'secret-word') == b'OK'
    assert run(DUNLIN_CLI, '-p', node.port, 'GET', 'k', env={'REDISCLI_AUTH': 'secret-word'}).stdout.strip() == 'v'


def test_maxmemory_refuses_writes_and_evicts(lab, workers):
    node = lab.node(workers=workers)
    if config(node, 'maxmemory') is None:
        pytest.skip('the server has no maxmemory')
    assert node.call('CONFIG', 'SET', 'maxmemory', '20mb', 'maxmemory-policy', 'noeviction') == b'OK'
    with node.connect() as connection:
        with pytest.raises(ReplyError, match="^OOM command not allowed when used memory > 'maxmemory'."):
            connection.call_all(('SET', 'k%d' % i, 'v' * 1000) for i in range(40000))
        assert connection.call('GET', 'k0') == b'v' * 1000
        connection.call('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lru')
        assert set(connection.call_all((('SET', 'k%d' % i, 'v' * 1000) for i in range(40000, 60000)), 50)) == {b'OK'}
    assert int(node.info('stats')['evicted_keys']) > 0
    wait_for(lambda: node.used_memory() < 21 << 20, 'the report of key patterns for the log has freed its memory')


def test_a_saved_file_is_loaded_by_redis_and_the_other_way_round(lab, workers):
    node = lab.node({'save': '3600 1'}, workers=workers)
    other = lab.redis({'save': '3600 1'}, start=False)
    with node.connect() as connection:
        for i in range(3000):
            connection.call('SET', 'k%d' % i, 'v%d' % i)
        connection.call('HSET', 'big', *[str(i) for i in range(2000)])
        connection.call('SET', 'soon', 'v', 'EX', 5000)
        connection.call('SELECT', 3)
        connection.call('SET', 'three', 'x' * 30000)
        assert connection.call('SAVE') == b'OK'
    os.rename(os.path.join(node.folder, 'dump.rdb'), os.path.join(other.folder, 'dump.rdb'))
    other.start()
    assert other.call('DBSIZE') == 3002 and other.call('HLEN', 'big') == 1000
    assert other.call('GET', 'k77') == b'v77' and 4000 < other.call('TTL', 'soon') <= 5000
    other.call('SET', 'from', 'redis')
    other.stop()
    node.kill()
    os.rename(os.path.join(other.folder, 'dump.rdb'), os.path.join(node.folder, 'dump.rdb'))
    node.start()
    assert node.call('DBSIZE') == 3003 and node.call('GET', 'from') == b'redis'
    assert node.client(db=3).get('three') == b'x' * 30000


def test_bgsave_writes_the_state_of_its_beginning_while_writes_go_on(lab, workers):
    node = lab.node(workers=workers)
    with node.connect() as connection:
        connection.call_all(('SET', 'k%d' % i, 'before') for i in range(50000))
        saved = connection.call('LASTSAVE')
        time.sleep(1.1)
        assert connection.call('BGSAVE') == b'Background saving started'
        connection.call_all(('DEL', 'k%d' % i) if i % 3 else ('SET', 'k%d' % i, 'after')
                            for i in range(50000) if i % 3 == 0 or i % 9 == 1)
        wait_for(lambda: node.info('persistence')['rdb_bgsave_in_progress'] == '0' and
                 node.call('LASTSAVE') > saved, 'the save has ended')
    assert node.info('persistence')['rdb_last_bgsave_status'] == 'ok'
    dump = os.path.join(node.folder, 'dump.rdb')
    reader = lab.redis(start=False)
    os.link(dump, os.path.join(reader.folder, 'dump.rdb'))
    reader.start()
    assert reader.call('DBSIZE') == 50000
    with reader.connect() as connection:
        assert set(connection.call('MGET', *['k%d' % i for i in range(49998)])) == {b'before'}


def test_the_data_folder_changes_at_run_time(lab, tmp_path):
    node = lab.node({'enable-protected-configs': 'yes'})
    node.call('SET', 'key', 'value')
    assert node.call('CONFIG', 'SET', 'dir', str(tmp_path)) == b'OK'
    node.call('SAVE')
    saved = tmp_path / 'dump.rdb'
    assert saved.exists()
    with pytest.raises(ReplyError, match='No such file or directory'):
        node.call('CONFIG', 'SET', 'dir', '/no such folder')
    saved.unlink()
    node.call('SAVE')
    assert saved.exists()


def test_setting_a_path_opens_it_again(lab, tmp_path):
    folder = tmp_path / 'data'
    folder.mkdir()
    node = lab.node({'enable-protected-configs': 'yes', 'dir': folder, 'audit-log-file': 'audit.log'})
    folder.rename(tmp_path / 'former')
    folder.mkdir()
    node.call('CONFIG', 'SET', 'dir', str(folder), 'audit-log-file', 'audit.log')
    node.call('SAVE')
    node.call('FLUSHDB')
    assert (folder / 'dump.rdb').exists()
    wait_for(lambda: 'flushdb' in (folder / 'audit.log').read_text(), 'the audit log is in the new directory')


def include_files(tmp_path):
    """Two files that a pattern names, of which one includes a third."""
    (tmp_path / 'a.conf').write_text('user bob on >secret ~b* +get\nuser ann on nopass ~* +@all\nsave 900 1\nsave 300 10\nmaxmemory 90mb\n')
    (tmp_path / 'b.conf').write_text('include %s/deeper\nclient-output-buffer-limit pubsub 64mb 16mb 90\n' % tmp_path)
    (tmp_path / 'deeper').write_text('user eve on nopass ~e* +get\nmaxclients 500\nappendonly no\n')
    return '%s/?.conf' % tmp_path


def state_of(node):
    names = ('save', 'maxmemory', 'maxclients', 'client-output-buffer-limit', 'timeout', 'appendonly')
    return sorted(node.call('ACL', 'LIST')), [node.call('CONFIG', 'GET', name) for name in names]


def test_what_included_files_say_survives_a_rewrite(lab, tmp_path):
    """Once as it is, once changed, and a rewrite after each start: nothing doubles, and what was taken away stays away."""
    node = lab.node({'include': include_files(tmp_path), 'timeout': 7})
    changes = [[], [['ACL', 'DELUSER', 'bob'], ['ACL', 'SETUSER', 'ann', 'off'], ['CONFIG', 'SET', 'save', '60 5'],
                    ['CONFIG', 'SET', 'maxmemory', '0'], ['CONFIG', 'SET', 'maxclients', '600']],
               [], [['CONFIG', 'SET', 'save', '']], []]
    has_changes = False
    for commands in changes:
        for words in commands:
            node.call(*words)
        before = state_of(node)
        assert node.call('CONFIG', 'REWRITE') == b'OK'
        text = open(node.conf_path).read()
        has_changes = has_changes or bool(commands)
        assert text.count('\nuser ann ') == text.count('replace those of included files') == has_changes
        node.stop()
        node.start()
        assert state_of(node) == before


@pytest.mark.parametrize('name, given, shown', [('maxmemory-samples', 100, b'64'), ('hz', 1000, b'500'), ('hz', 0, b'1'),
                                                ('repl-backlog-size', 1, b'16384')])
def test_what_is_beyond_use_is_brought_into_range(lab, name, given, shown):
    """Files have it, and other versions take it."""
    node = lab.node({name: given})
    assert config(node, name) == shown
    assert node.call('CONFIG', 'SET', name, given) == b'OK' and config(node, name) == shown


def test_the_data_folder_is_shown_by_its_whole_path(lab):
    """Whoever asks looks for the dump there, and stands somewhere else."""
    node = lab.node({'dir': './', 'enable-protected-configs': 'yes'})
    assert config(node, 'dir') == node.folder.encode()
    os.mkdir(os.path.join(node.folder, 'sub'))
    assert node.call('CONFIG', 'SET', 'dir', 'sub') == b'OK'
    assert config(node, 'dir') == os.path.join(node.folder, 'sub').encode()
    with pytest.raises(ReplyError):
        node.call('CONFIG', 'SET', 'dir', 'absent')
    assert config(node, 'dir') == os.path.join(node.folder, 'sub').encode()
    assert node.call('CONFIG', 'REWRITE') == b'OK'
    assert 'dir "%s/sub"' % node.folder in read(node.conf_path)
