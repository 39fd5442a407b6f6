"""The audit log: which events it has and who caused them, what it leaves out, and a file that is slow, full or rotated."""
import json
import os
import pathlib
import re
import signal
import socket
import ssl
import stat
import subprocess

import pytest

import tls_files
from forwarding import error_of, forwarding_cluster, pipeline, plain
from harness import DYING_WITH_PARENT, StartFailed, wait_for
from json_lines import TIME
from resp import Closed, ReplyError
from test_sentinel import add_sentinel
from test_shared_state import SHARED, form
from test_tls import Encrypted, secure_node

AUDITED = {'audit-log-file': 'audit.log'}
ANN = {'user': 'ann on >pw ~* &* +@all'}
LIBRARY = '#!lua name=tools\nredis.register_function("f", function() return "hunter2" end)'


def parse(data):
    lines = [json.loads(line.decode('utf-8')) for line in data[:data.rfind(b'\n') + 1].split(b'\n')[:-1]]
    for line in lines:
        assert TIME.match(line['time']) and all(isinstance(line[name], str) for name in ('event', 'user', 'address', 'outcome'))
    return lines


def lines_of(node, name='audit.log', /, **fields):
    lines = parse(pathlib.Path(node.folder, name).read_bytes())
    return [line for line in lines if all(line.get(field) == value for field, value in fields.items())]


def expect(node, name='audit.log', /, **fields):
    return wait_for(lambda: lines_of(node, name, **fields), 'the audit log of %s has %r' % (node.name, fields))[-1]


def address_of(connection):
    return '%s:%d' % connection.socket.getsockname()


def as_ann(connection):
    assert connection.call('AUTH', 'ann', 'pw') == b'OK'
    return connection


def metric(node, name):
    return node.info('stats')['audit_log_' + name]


def change_users(node, count, first=0):
    """Each change is a line of about 2 KB."""
    rules = ['~%d%s' % (i, 'x' * 200) for i in range(10)]
    with node.connect() as connection:
        for start in range(first, first + count, 100):
            connection.call_all([('ACL', 'SETUSER', 'u', 'reset', '~n%d' % i, *rules) for i in range(start, start + 100)])


def test_each_change_names_its_client(lab):
    node = lab.node({**AUDITED, **ANN, 'enable-debug-command': 'yes'})
    changes = [
        ('user', ['ACL', 'SETUSER', 'bob', 'on', '>x', '~b:*'], 'acl|setuser', ['bob', 'on', '>(redacted)', '~b:*']),
        ('user', ['ACL', 'DELUSER', 'bob'], 'acl|deluser', ['bob']),
        ('option', ['CONFIG', 'SET', 'maxmemory', '1gb', 'TIMEOUT', 500], 'config|set', ['maxmemory', 'timeout']),
        ('option', ['CONFIG', 'REWRITE'], 'config|rewrite', None),
        ('option', ['FT.CONFIG', 'SET', 'TIMEOUT', 500], 'ft.config|set', ['TIMEOUT']),
        ('function', ['FUNCTION', 'LOAD', 'REPLACE', LIBRARY], 'function|load', ['tools']),
        ('function', ['FUNCTION', 'DELETE', 'tools'], 'function|delete', ['tools']),
        ('index', ['FT.CREATE', 'i', 'SCHEMA', 't', 'TEXT'], 'ft.create', ['i']),
        ('index', ['FT.DROPINDEX', 'i', 'DD'], 'ft.dropindex', ['i', 'DD']),
        ('flush', ['FLUSHALL', 'ASYNC'], 'flushall', ['ASYNC']),
        ('cluster', ['REPLICAOF', 'NO', 'ONE'], 'replicaof', ['NO', 'ONE']),
        ('admin', ['SAVE'], 'save', None),
        ('admin', ['ACL', 'LOG', 'RESET'], 'acl|log', ['RESET']),
        ('user', ['ACL', 'DELUSER', 'ann'], 'acl|deluser', ['ann']),
    ]
    with as_ann(node.connect()) as ann:
        address = address_of(ann)
        for _, words, _, _ in changes:
            ann.call_all([('SET', 'k', 'v'), ('GET', 'k'), ('CONFIG', 'GET', 'hz'), ('ACL', 'LOG'), ('PING',)])
            ann.call(*words)
    assert node.stop() == 0
    login, *lines, end = lines_of(node)
    assert (login['event'], login['command']) == ('login', 'auth')
    assert [(line['event'], line['command'], line.get('arguments')) for line in lines] == [(c[0], c[2], c[3]) for c in changes]
    assert {(line['user'], line['address'], line['outcome']) for line in (login, *lines)} == {('ann', address, 'success')}
    assert (end['event'], end['reason'], end['outcome']) == ('shutdown', 'SIGTERM', 'success')
    assert stat.S_IMODE(os.stat(os.path.join(node.folder, 'audit.log')).st_mode) == 0o600


# Commands of @admin that change nothing that outlasts them, or that nodes and tools send all the time.
NOT_RECORDED = '''acl|dryrun acl|getuser acl|list acl|users client|list client|no-evict client|unblock
cluster|count-failure-reports
cluster|getslotmigrations cluster|notebackup cluster|replicas cluster|saveconfig cluster|slaves cluster|syncslots commandlog|.*
config|get fanout forwardlink hotkeys|.* lastsave latency|.* memory|.* module|list pfdebug pfselftest replconf role slowlog|.*
standby|(?!epoch).*'''.replace('|', r'\|').split()


def test_no_administrative_command_is_forgotten(lab):
    node = lab.node(AUDITED)
    names = [name.decode() for name in node.call('ACL', 'CAT', 'admin')]
    rules = pathlib.Path(__file__).parents[3].joinpath('server/audit/audit_rules.c').read_text()
    patterns = [re.escape(pattern).replace(r'\*', '.*') for pattern in re.findall(r'\{"([^"]+)", AUDIT_', rules)]
    assert [name for name in names if not any(re.fullmatch(pattern, name) for pattern in patterns + NOT_RECORDED)] == []


def test_logins_and_refusals(lab):
    node = lab.node({**AUDITED, 'requirepass': 'pw', 'user': ['bob on >pw ~b:* +get +eval +multi +exec', 'eve off >pw']})
    with node.connect() as client:
        address = address_of(client)
        pipeline(client, [('GET', 'k'), ('AUTH', 'wrong'), ('AUTH', 'eve', 'pw'), ('HELLO', 2, 'AUTH', 'bob', 'wrong'),
                          ('HELLO', 2, 'AUTH', 'bob', 'pw'), ('GET', 'a:1'), ('FLUSHALL',), ('MULTI',), ('GET', 'a:2'), ('EXEC',),
                          ('EVAL', 'return redis.call("GET", "a:3")', 0)])
    expect(node, object='a:3')
    fields = 'event', 'user', 'outcome', 'command', 'reason', 'object', 'context'
    assert [tuple(line[field] for field in fields if field in line) for line in lines_of(node, address=address)] == [
        ('refusal', '(unknown)', 'denied', 'get', 'not-logged-in'),
        ('failed-login', 'default', 'failure', 'auth', 'wrong-password'),
        ('failed-login', 'eve', 'failure', 'auth', 'disabled-user'),
        ('failed-login', 'bob', 'failure', 'hello', 'wrong-password'),
        ('login', 'bob', 'success', 'hello'),
        ('refusal', 'bob', 'denied', 'get', 'key', 'a:1'),
        ('refusal', 'bob', 'denied', 'flushall', 'command'),
        ('refusal', 'bob', 'denied', 'get', 'key', 'a:2', 'multi'),
        ('refusal', 'bob', 'denied', 'get', 'key', 'a:3', 'lua')]


def test_a_login_of_a_removed_user_names_it(lab):
    node = lab.node({**AUDITED, **ANN})
    node.call('ACL', 'DELUSER', 'ann')
    names = ['ann', 'x"}\n{"event":"login"}', *['guess%d' % i for i in range(98)]]
    with node.connect() as client:
        pipeline(client, [('AUTH', name, 'pw') for name in names])
    node.stop()
    lines = lines_of(node, event='failed-login', reason='unknown-user')
    assert [line['user'] for line in lines[:20]] == names[:20]
    assert {line['user'] for line in lines[20:]} == {'(unknown)'} and sum(line['count'] for line in lines[20:]) == 80


def test_a_connection_that_never_logs_in(lab):
    node = lab.node({**AUDITED, 'requirepass': 'pw', 'login-timeout': 1})
    with node.connect() as silent:
        expect(node, event='failed-login', reason='timeout', address=address_of(silent))


def test_certificates(lab):
    node = secure_node(lab, **AUDITED, **{'tls-auth-clients-user': 'CN'})
    for event in 'failed-login', 'login':
        with Encrypted(node.tls_port) as client:
            client.call('PING')
            expect(node, event=event, user='client', reason='certificate', address=address_of(client))
        node.call('ACL', 'SETUSER', 'client', 'on', '+@all')
    node.process.send_signal(signal.SIGHUP)
    expect(node, event='option', reason='certificates-reloaded', outcome='success')
    socket.create_connection(('127.0.0.1', node.tls_port), 10).close()  # A probe of the port is no login.
    with pytest.raises((Closed, OSError)):
        stranger = ssl.create_default_context(cafile=tls_files.path('ca.crt'))
        with stranger.wrap_socket(socket.create_connection(('127.0.0.1', node.tls_port), 10), server_hostname='localhost') as raw:
            raw.sendall(b'PING\r\n')
            if not raw.recv(1):
                raise Closed()
    expect(node, event='failed-login', reason='tls-handshake')
    assert len(lines_of(node, reason='tls-handshake')) == 1
    with socket.create_connection(('127.0.0.1', node.tls_port), 10) as unencrypted:
        unencrypted.sendall(b'AUTH ann hunter2\r\n')
        expect(node, event='failed-login', reason='tls-handshake', address='%s:%d' % unencrypted.getsockname())


def test_refusals_on_the_thread_pool(lab):
    node = lab.node({**AUDITED, 'offload-threshold': 0, 'user': 'ann on >pw ~a:* +@all'})
    with as_ann(node.connect()) as ann:
        script = 'EVAL', 'return redis.call("GET", ARGV[1])', 1, 'a:1'
        pipeline(ann, [(*script, 'b:1'), ('MULTI',), ('SET', 'a:1', 1), (*script, 'b:2'), ('EXEC',)])
        expect(node, object='b:2')
        assert [(line['user'], line['address'], line['object'], line['context']) for line in lines_of(node, event='refusal')] == [
            ('ann', address_of(ann), key, 'lua') for key in ('b:1', 'b:2')]
    assert int(node.info('stats')['offloaded_requests']) >= 2 and len(node.call('ACL', 'LOG')) == 2


@pytest.mark.parametrize('threshold', [-1, 0], ids=['worker', 'pool'])
def test_transactions_and_scripts(lab, threshold):
    node = lab.node({**AUDITED, **ANN, 'offload-threshold': threshold})
    with as_ann(node.connect()) as ann:
        ann.call_all([('MULTI',), ('FLUSHALL',), ('DISCARD',), ('MULTI',), ('SELECT', 3), ('FLUSHDB',), ('EXEC',)])
        ann.call('EVAL', 'redis.call("SET", KEYS[1], 1); redis.call("FLUSHDB")', 1, 'k')
        expect(node, context='lua')
        assert [(line['command'], line['context'], line['db'], line['user'], line['address'])
                for line in lines_of(node, event='flush')] == [
            ('flushdb', context, 3, 'ann', address_of(ann)) for context in ('multi', 'lua')]


def test_no_password_and_no_value(lab):
    node = lab.cluster_node({**AUDITED, 'user': 'bob on >hunter2 ~b:* +set'})
    commands = [line.split() for line in '''AUTH hunter2
        AUTH hunter2 bob
        AUTH hunter2 nobody
        AUTH hunter2x bob
        AUTH bob hunter2x
        HELLO 2 AUTH hunter2 bob
        ACL SETUSER eve on >hunter2 <hunter2
        ACL SETUSER eve hunter2
        ACL SETUSER eve on (>hunter2)
        ACL SETUSER hunter2 eve
        ACL SETUSER >hunter2 on
        ACL DELUSER >hunter2 hunter2
        CONFIG SET masterauth hunter2 primaryuser hunter2 dbfilename hunter2
        CONFIG SET masterauth hunter2
        CONFIG SET hunter2 masterauth
        CONFIG SET maxmemory hunter2
        CONFIG SET cluster-secret hunter2-hunter2-hunter2
        CLUSTER CONFIG SET requirepass hunter2
        CLUSTER MIGRATESLOTS SLOTSRANGE 1 2 NODE x AUTH hunter2
        CLUSTER MEET hunter2 hunter2
        FLUSHALL hunter2
        FUNCTION RESTORE hunter2
        DEBUG hunter2
        hunter2
        AUTH bob hunter2
        SET a:1 hunter2
        CONFIG SET requirepass hunter2'''.splitlines()]
    digest = 'f52fbd32b2b3b86ff88ef6c490628285f482af15ddcb29541f94bcf526a3f6c7'
    with node.connect() as client:
        pipeline(client, [('FUNCTION', 'LOAD', LIBRARY), ('FUNCTION', 'LOAD', 'hunter2'), ('ACL', 'SETUSER', 'eve', '#' + digest),
                          *commands])
    expect(node, event='refusal', command='config|set')
    text = pathlib.Path(node.folder, 'audit.log').read_text()
    assert 'hunter2' not in text and digest not in text
    expect(node, event='failed-login', user='(unknown)', reason='unknown-user')
    expect(node, command='acl|setuser', outcome='failure', error='ERR', arguments=['eve'])


def test_any_bytes_stay_text(lab):
    node = lab.node(AUDITED)
    name = b'a"\\\x1b[2J\xff\xe2\x80\xa8\xc3\xa9'
    keys = [b'x"}\n{"event":"login","user":"admin"}\r\n', bytes(range(128)), bytes(range(128, 256)), b'\\' * 5000]
    node.call('ACL', 'SETUSER', name, 'on', 'nopass', '+get', *['~%d%s' % (i, '"' * 300) for i in range(100)])
    with node.connect() as client:
        pipeline(client, [('AUTH', name, ''), *[('GET', key) for key in keys]])
    wait_for(lambda: len(lines_of(node)) == 2 + len(keys), 'each event has one line')
    created, login, forged, *others = lines_of(node)
    assert login['user'] == 'a"\\\x1b[2J\\xff\\xe2\\x80\\xa8é' and forged['object'] == keys[0].decode()
    assert created['truncated'] and others[-1]['truncated'] and 'truncated' not in forged
    assert max(map(len, pathlib.Path(node.folder, 'audit.log').read_bytes().split(b'\n'))) < 4096


def test_an_option_chooses_the_kinds(lab):
    node = lab.node({**AUDITED, **ANN, 'audit-log-events': 'flush failed-login'})
    events = [('AUTH', 'ann', 'no'), ('AUTH', 'ann', 'pw'), ('FLUSHDB',), ('CONFIG', 'SET', 'hz', 11), ('ACL', 'SETUSER', 'x')]
    with node.connect() as client:
        pipeline(client, [*events, ('CONFIG', 'SET', 'audit-log-events', 'user'), *events])
        assert 'must be one of' in error_of(client, 'CONFIG', 'SET', 'audit-log-events', 'everything')
    node.stop()
    assert [line['event'] for line in lines_of(node)] == ['failed-login', 'flush', 'option', 'user', 'option']


def test_the_file_changes_only_where_protected_options_may(lab):
    with pytest.raises(ReplyError, match='protected'):
        lab.node(AUDITED).call('CONFIG', 'SET', 'audit-log-file', '')
    with pytest.raises(StartFailed, match="Can't open the audit log.*No such file"):
        lab.node({'audit-log-file': 'no/folder'})
    with pytest.raises(StartFailed, match='no standard output'):
        lab.node({'audit-log-file': 'stdout', 'daemonize': 'yes'})
    node = lab.node({'enable-protected-configs': 'yes'})
    for path in 'first', 'second', '':
        with pytest.raises(ReplyError, match='No such file'):
            node.call('CONFIG', 'SET', 'audit-log-file', 'no/folder')
        node.call('CONFIG', 'SET', 'audit-log-file', path)
        node.call('FLUSHALL')
    assert metric(node, 'enabled') == '0'
    node.stop()
    for path in 'first', 'second':
        assert [(line['command'], line['outcome']) for line in lines_of(node, path)] == [
            ('flushall', 'success'), ('config|set', 'failure'), ('config|set', 'success')]


def test_a_flood_is_summarised_and_hides_no_change(lab):
    node = lab.node({**AUDITED, **ANN})
    for round_number in range(30):
        with node.connect() as client:
            pipeline(client, [('AUTH', 'ann', 'guess%d' % i) for i in range(100)] + [('ACL', 'SETUSER', 'u%d' % round_number)])
    wait_for(lambda: sum(line.get('count', 1) for line in lines_of(node, event='failed-login')) == 3000, 'all are counted')
    assert len([line for line in lines_of(node, event='failed-login') if 'count' not in line]) == 20
    assert {(line['user'], line['address']) for line in lines_of(node) if 'count' in line} == {('ann', '127.0.0.1')}
    assert len(lines_of(node, event='user')) == 30
    assert (metric(node, 'summarized_events'), metric(node, 'lost_lines')) == ('2980', '0')


def test_a_flood_of_different_events_is_bounded(lab):
    node = lab.node({**AUDITED, 'user': ['u%d on nopass' % i for i in range(1100)]})
    with node.connect() as client:
        client.call_all([('AUTH', 'u%d' % i, '') for i in range(1100)])
    node.stop()
    assert sum(line['count'] for line in lines_of(node, user='(various)')) == 1100 - 1024


def test_a_stuck_disk_stalls_nothing(stuck_disk, lab):
    node = lab.node(AUDITED)
    stuck_disk.hold('write', os.path.join(os.path.realpath(node.folder), 'audit.log'))
    node.call('FLUSHALL')
    wait_for(lambda: stuck_disk.count == 1, 'the write hangs')
    change_users(node, 1200)
    lost = int(metric(node, 'lost_lines'))
    assert lost > 0 and metric(node, 'last_write_status') == 'err'
    stuck_disk.release()
    # A report that was queued while lines were still being lost covers only a part of them.
    wait_for(lambda: sum(line['count'] for line in lines_of(node, event='lost')) == lost, 'all losses are reported')
    assert len(lines_of(node, event='user')) + lost == 1200
    wait_for(lambda: int(metric(node, 'written_lines')) == len(lines_of(node)), 'the written lines are counted')


def test_each_line_reaches_its_file_although_the_file_changes_faster_than_the_disk(stuck_disk, lab):
    node = lab.node({**AUDITED, 'enable-protected-configs': 'yes'})
    stuck_disk.hold('write', os.path.join(os.path.realpath(node.folder), 'audit.log'))
    node.call('FLUSHALL')
    wait_for(lambda: stuck_disk.count == 1, 'the write hangs')
    for path, command in ('first', 'FLUSHDB'), ('', 'FLUSHALL'), ('second', 'FLUSHALL'), ('first', 'FLUSHDB'), ('', 'FLUSHALL'):
        node.call('CONFIG', 'SET', 'audit-log-file', path)
        node.call(command)
    stuck_disk.release()
    node.stop()
    assert {path: [line['command'] for line in lines_of(node, path)] for path in ('audit.log', 'first', 'second')} == {
        'audit.log': ['flushall', 'config|set'], 'first': ['flushdb', 'config|set'] * 2, 'second': ['flushall', 'config|set']}


def test_a_full_disk_leaves_no_broken_line(lab):
    node = lab.node({**AUDITED, 'enable-debug-command': 'yes', 'audit-log-events': 'flush'})
    node.call('DEBUG', 'DISK-FAULT', 'ENOSPC', 'write', 1, 'audit.log')
    for count in '123':  # The fault writes half of the bytes, which of several lines would be a whole one.
        node.call('FLUSHALL')
        wait_for(lambda: metric(node, 'lost_lines') == count, 'the line is counted')
    wait_for(lambda: "Can't write the audit log" in node.log_text(), 'the log says so')
    node.call('DEBUG', 'DISK-FAULT', 'off')
    assert expect(node, event='lost')['count'] == 3  # Without a further event.
    node.call('FLUSHDB')
    expect(node, event='flush')
    assert [line['event'] for line in lines_of(node)] == ['lost', 'flush']
    assert (metric(node, 'lost_lines'), metric(node, 'last_write_status')) == ('3', 'ok')


def test_a_pipe_without_a_reader_stalls_nothing(lab):
    path = os.path.join(lab.folder, 'pipe')
    os.mkfifo(path)
    node = lab.node({'audit-log-file': path})
    node.call('FLUSHALL')
    wait_for(lambda: metric(node, 'lost_lines') == '1', 'the line is counted')
    reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        assert parse(wait_for(lambda: os.read(reader, 8192), 'the pipe has the report'))[0]['event'] == 'lost'
        change_users(node, 100)
        assert parse(wait_for(lambda: os.read(reader, 8192), 'the pipe has lines'))[0]['event'] == 'user'
        assert node.stop() == 0
    finally:
        os.close(reader)


def test_standard_output_leaves_room_for_the_servers_log(lab):
    node = lab.node({'audit-log-file': 'stdout'}, start=False)
    node.process = subprocess.Popen([*DYING_WITH_PARENT, node.binary, node.conf_path], stdout=subprocess.PIPE)
    node.wait_ready()
    change_users(node, 100)
    node.call('SAVE')  # It writes to the server's log, while nobody reads.
    node.process.terminate()
    lines = node.process.communicate(timeout=30)[0].splitlines(keepends=True)
    assert len(parse(b''.join(line for line in lines if line.startswith(b'{')))) == 102


def test_a_socket_as_standard_output_keeps_space_for_the_servers_log(lab):
    """As under journald."""
    node = lab.node({'audit-log-file': 'stdout'}, start=False)
    reader, writer = socket.socketpair()
    with reader, writer:
        writer.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
        node.process = subprocess.Popen([*DYING_WITH_PARENT, node.binary, node.conf_path], stdout=writer)
        writer.close()
        node.wait_ready()
        change_users(node, 100)
        node.call('SAVE', timeout=10)  # It writes to the server's log, while nobody reads.
        node.process.terminate()
        reader.settimeout(30)
        with reader.makefile('rb') as lines:
            assert len(parse(b''.join(line for line in lines if line.startswith(b'{')))) == 102


def test_rotation_loses_nothing(lab):
    node = lab.node(AUDITED)
    path = os.path.join(node.folder, 'audit.log')
    for number in range(3):
        change_users(node, 100, 100 * number)
        os.rename(path, '%s.%d' % (path, number))
        wait_for(lambda: os.path.exists(path), 'there is a new file')
    node.stop()
    names = ['audit.log.0', 'audit.log.1', 'audit.log.2', 'audit.log']
    found = [line['arguments'][2] for name in names for line in lines_of(node, name, event='user')]
    assert found == ['~n%d' % i for i in range(300)]


@pytest.mark.parametrize('is_busy', [False, True], ids=['idle', 'busy'])
def test_a_shutdown_is_the_last_line(lab, is_busy):
    node = lab.node({**AUDITED, **ANN, 'busy-reply-threshold': 10})
    with as_ann(node.connect()) as ann, node.connect() as other:
        if is_busy:
            other.send('EVAL', 'while true do end', 0)
            wait_for(lambda: 'BUSY' in str(pipeline(ann, [('PING',)])), 'the script runs')
        with pytest.raises((Closed, OSError)):
            ann.call('SHUTDOWN', 'NOSAVE')
        assert node.process.wait(30) == 0
        last = lines_of(node)[-1]
        assert (last['event'], last['user'], last['address'], last['outcome']) == ('shutdown', 'ann', address_of(ann), 'success')


def test_a_replica_records_its_role_but_not_its_primarys_commands(lab):
    primary, replica = lab.node({**AUDITED, 'repl-diskless-sync-delay': 0}), lab.node(AUDITED)
    replica.follow(primary)
    primary.call('FLUSHALL')
    primary.wait_replicated(replica)
    replica.stop()
    assert [line.get('command') or line['reason'] for line in lines_of(replica)] == ['became-replica', 'replicaof', 'SIGTERM']
    expect(primary, event='admin', command='psync')


def test_a_forwarded_change_names_its_client(lab):
    nodes = forwarding_cluster(lab, 3, 0, {**AUDITED, **ANN}).nodes
    expect(nodes[1], event='cluster', outcome='success')
    with as_ann(plain(nodes[2])) as ann:
        who = {'user': 'ann', 'address': address_of(ann), 'outcome': 'success'}
        ann.call_all([('FLUSHALL',), ('ACL', 'SETUSER', 'bob'), ('FUNCTION', 'LOAD', LIBRARY)])
        ann.call('FT.CREATE', 'i', 'SCHEMA', 't', 'TAG')
        error_of(ann, 'FT.CREATE', 'i', 'SCHEMA', 't', 'TAG')
    for node in nodes:
        for event in 'flush', 'user', 'function':
            expect(node, event=event, forwarded=True, **who)
    expect(nodes[0], event='index', arguments=['i'], **who)
    expect(nodes[0], event='index', **{**who, 'outcome': 'failure'})

    nodes[2].call('ACL', 'SETUSER', 'local', 'on', '>pw', '~*', '+@all')
    with plain(nodes[2]) as client:
        client.call('AUTH', 'local', 'pw')
        error_of(client, 'GET', 'b')
        expect(nodes[0], event='failed-login', user='local', address=address_of(client), reason='user-differs')


def test_a_shared_change_names_its_client_on_every_node(lab):
    silent, *others = nodes = form(lab, 3, {**SHARED, **AUDITED, **ANN, 'enable-protected-configs': 'yes'})
    silent.call('CONFIG', 'SET', 'audit-log-file', '')
    with as_ann(others[0].connect()) as ann, as_ann(silent.connect()) as far:
        ann.call_all([('ACL', 'SETUSER', 'bob', '>hunter2'), ('CLUSTER', 'CONFIG', 'SET', 'timeout', 600)])
        error_of(ann, 'ACL', 'SETUSER', 'bob', 'hunter2')
        far.call('FUNCTION', 'LOAD', LIBRARY)
        for node in others:
            expect(node, event='function', user='ann', address=address_of(far), node=silent.address, arguments=['tools'])
            expect(node, user='ann', address=address_of(ann), arguments=['SET', 'timeout'])
            expect(node, user='ann', address=address_of(ann), arguments=['bob', '>(redacted)'], outcome='success')
        expect(others[0], event='user', outcome='failure')
        assert len(lines_of(others[1], event='user')) == 1

        # A client whose connection ends does not escape the log.
        for node in nodes[::2]:
            node.pause()
        ann.send('ACL', 'SETUSER', 'backdoor', 'on')
        wait_for(lambda: others[0].info('clients')['blocked_clients'] == '1', 'the change waits')
        others[0].call('CLIENT', 'KILL', 'USER', 'ann')
        expect(others[0], event='user', outcome='unknown')
        for node in nodes[::2]:
            node.resume()
        for node in others:
            expect(node, user='ann', arguments=['backdoor', 'on'], outcome='success')


def test_a_shared_change_of_the_events_is_recorded_by_every_node(lab):
    *present, absent = nodes = form(lab, 3, {**SHARED, **AUDITED, **ANN})
    with as_ann(nodes[0].connect()) as ann:
        ann.call('CLUSTER', 'CONFIG', 'SET', 'timeout', 600, 'audit-log-events', 'failed-login')
        for node in nodes:
            expect(node, user='ann', arguments=['SET', 'timeout', 'audit-log-events'])
        ann.call('CLUSTER', 'CONFIG', 'RESET', 'audit-log-events')
        for node in nodes:
            expect(node, user='ann', arguments=['RESET', 'audit-log-events'])
            wait_for(lambda: len(lines_of(node, reason='shared-state')) == 2, 'both changes are in force')
        absent.stop()  # After a crash it may start from an earlier state, and record that change again.
        wait_for(lambda: ann.call('CLUSTER', 'CONFIG', 'SET', 'audit-log-events', 'flush'), 'the change is made')
    absent.start()
    wait_for(lambda: len(lines_of(absent, user='(server)', arguments=['audit-log-events'])) == 3, 'it records what it has missed')
    present[0].call('CONFIG', 'SET', 'slowlog-max-len', 5)
    assert not lines_of(present[0], arguments=['slowlog-max-len'])


def test_a_sentinel_has_an_audit_log(lab):
    sentinel = add_sentinel(lab, **AUDITED).start()
    with sentinel.connect() as client:
        pipeline(client, [('SENTINEL', *words.split()) for words in (
            'MONITOR shop 127.0.0.1 1 1', 'SET shop auth-pass hunter2 quorum 2', 'SET shop hunter2 auth-pass', 'MASTERS',
            'CONFIG GET *', 'CONFIG SET sentinel-pass hunter2', 'REMOVE shop')])
        expect(sentinel, command='sentinel|remove')
        lines = lines_of(sentinel, address=address_of(client))
        assert [(line['event'], line['outcome'], line.get('arguments')) for line in lines] == [
            ('cluster', 'success', ['shop', '127.0.0.1', '1', '1']), ('option', 'success', ['shop', 'auth-pass', 'quorum']),
            ('option', 'failure', None), ('option', 'success', ['SET', 'sentinel-pass']), ('cluster', 'success', ['shop'])]
