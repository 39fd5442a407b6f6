"""CONFIG REWRITE and ACL SAVE on a disk that hangs or fails: only the caller waits, and OK means that the file is durable."""
import contextlib
import pathlib
import signal
import socket

import pytest

from forwarding import forwarding_cluster, plain
from harness import is_stand_in, wait_for
from resp import Closed, ReplyError, encode
from test_audit_log import expect, lines_of

pytestmark = pytest.mark.skipif(is_stand_in(), reason='other servers sync these files on their main thread')
REWRITE, SAVE = ('CONFIG', 'REWRITE'), ('ACL', 'SAVE')
FILES = {REWRITE: 'node.conf', SAVE: 'users.acl'}
ERRORS = {REWRITE: 'ERR Rewriting config file: Input/output error',
          SAVE: 'ERR There was an error trying to save the ACLs. Please check the server logs for more information'}
both_commands = pytest.mark.parametrize('command', FILES, ids='-'.join)


def start(lab, options=None, workers=1):
    node = lab.node({'aclfile': 'users.acl', 'enable-debug-command': 'yes', **(options or {})}, workers=workers, start=False)
    pathlib.Path(node.folder, 'users.acl').write_text('')
    return node.start()


def change(node, command, number):
    """Returns the line that the command's file has after the next save."""
    if command == REWRITE:
        node.call('CONFIG', 'SET', 'hz', number)
        return f'hz {number}'
    node.call('ACL', 'SETUSER', f'u{number}')
    return f'user u{number} '


def text_of(node, command):
    return pathlib.Path(node.folder, FILES[command]).read_text()


def send_all(connection, *commands):
    connection.send_raw(b''.join(encode(*words) for words in commands))


def wait_blocked(node, count):
    wait_for(lambda: node.info('clients')['blocked_clients'] == str(count), f'{count} clients are blocked')


@contextlib.contextmanager
def waiting(node, stuck_disk, *commands):
    """Yields a connection whose save hangs in its first fsync."""
    stuck_disk.hold('sync', f'{node.folder}/*.tmp-*')
    with node.connect() as connection:
        send_all(connection, *commands)
        wait_for(lambda: stuck_disk.count == 1, 'the save has begun')
        yield connection


@both_commands
def test_only_the_caller_waits(stuck_disk, lab, command, workers):
    node = start(lab, workers=workers)
    line = change(node, command, 11)
    with waiting(node, stuck_disk, command, ['ECHO', 'next']) as caller:
        for _ in range(2 * workers):
            assert node.call('SET', 'key', 'value') == b'OK'
        later = change(node, command, 12)  # It stops the world.
        assert caller.is_silent() and line not in text_of(node, command)
        stuck_disk.release()
        assert [caller.read(), caller.read()] == [b'OK', b'next']
    assert line in text_of(node, command) and later not in text_of(node, command)


@both_commands
def test_the_reply_waits_for_the_sync_of_the_folder(stuck_disk, lab, command):
    node = start(lab)
    stuck_disk.hold('sync', node.folder)
    with node.connect() as caller:
        caller.send(*command)
        wait_for(lambda: stuck_disk.count == 1, 'the folder is being synced')
        assert caller.is_silent()
        stuck_disk.release()
        assert caller.read() == b'OK'


@both_commands
def test_waiting_saves_share_one_write_and_the_newest_wins(stuck_disk, lab, command):
    node = start(lab)
    with waiting(node, stuck_disk, command) as first, contextlib.ExitStack() as stack:
        callers = [stack.enter_context(node.connect()) for _ in range(5)]
        for index, caller in enumerate(callers):
            line = change(node, command, 20 + index)
            caller.send(*command)
            wait_blocked(node, 2 + index)
        stuck_disk.release(1)
        assert first.read() == b'OK' and callers[0].is_silent()
        stuck_disk.release()
        assert [caller.read() for caller in callers] == [b'OK'] * 5
    assert line in text_of(node, command) and stuck_disk.count == 2


def test_a_rewrite_does_not_read_a_file_that_is_being_overwritten(stuck_disk, lab):
    node = start(lab)
    with open(node.conf_path, 'a') as file:
        file.write('# a comment\n')
    node.call('DEBUG', 'DISK-FAULT', 'EBUSY', 'rename', 1, 'node.conf')  # As for a mounted file, which is written in place.
    stuck_disk.hold('write', node.conf_path)
    with node.connect() as first, node.connect() as second:
        first.send(*REWRITE)
        wait_for(lambda: stuck_disk.count == 1, 'the file has been truncated')
        second.send(*REWRITE)
        wait_blocked(node, 2)
        stuck_disk.release()
        assert [first.read(), second.read()] == [b'OK', b'OK']
    assert '# a comment' in text_of(node, REWRITE)


def test_the_transaction_of_a_sentinel(stuck_disk, lab):
    node, primary = start(lab), lab.node()
    commands = [['REPLICAOF', '127.0.0.1', primary.port], REWRITE, ['CLIENT', 'KILL', 'TYPE', 'normal']]
    with node.connect() as bystander:
        bystander.call('PING')
        with waiting(node, stuck_disk, ['MULTI'], *commands, ['EXEC'], ['PING']) as sentinel:
            with pytest.raises((Closed, ConnectionError)):
                bystander.read()
            wait_for(lambda: node.info('replication').get('master_link_status') == 'up', 'it replicates meanwhile')
            assert sentinel.is_silent()
            stuck_disk.release()
            *_, results, pong = [sentinel.read() for _ in range(6)]
    assert results[:2] == [b'OK', b'OK'] and results[2] >= 1 and pong == b'PONG'
    assert f'replicaof 127.0.0.1 {primary.port}' in text_of(node, REWRITE)


@both_commands
@pytest.mark.parametrize('operation', ['write', 'sync', 'rename', 'sync-folder'])
def test_a_failure_is_reported(lab, command, operation):
    node = start(lab)
    node.call('DEBUG', 'DISK-FAULT', 'EIO', operation, 1, '*')
    with pytest.raises(ReplyError, match=ERRORS[command]):
        node.call(*command)
    assert 'failed_calls=1' in node.info('commandstats')['cmdstat_' + '|'.join(command).lower()]
    assert 'could not write' in node.log_text() and not list(pathlib.Path(node.folder).glob('*.tmp-*'))


@both_commands
def test_a_transaction_reports_each_failure_in_its_place(lab, command):
    node, value = start(lab, {'audit-log-file': 'audit.log'}), bytes(range(250)) * 400  # It is sent without a copy.
    other, = set(FILES) - {command}
    node.call('SET', 'long', value)
    node.call('DEBUG', 'DISK-FAULT', 'EIO', 'sync', 1, FILES[command] + '*')
    commands = [['GET', 'long'], command, ['GET', 'long'], other, ['INCR', 'long'], command, ['SET', 'a', 1], ['GET', 'long']]
    with node.connect() as connection:
        results = connection.call_all([['MULTI'], *commands, ['EXEC']])[-1]
        assert connection.call('PING') == b'PONG'
    assert [str(result) if isinstance(result, ReplyError) else result for result in results] == [
        value, ERRORS[command], value, b'OK', 'ERR value is not an integer or out of range', ERRORS[command], b'OK', value]
    assert 'failed_calls=0' in node.info('commandstats')['cmdstat_exec']
    assert 'failed_calls=0' not in node.info('commandstats')['cmdstat_' + '|'.join(command).lower()]
    expect(node, command='|'.join(other).lower(), outcome='success')
    wait_for(lambda: len(lines_of(node, command='|'.join(command).lower(), outcome='failure')) == 2, 'both failures are audited')


def test_a_failure_with_replies_turned_off(lab):
    node = start(lab)
    node.call('DEBUG', 'DISK-FAULT', 'EIO', 'sync', 1, '*')
    with node.connect() as connection:
        send_all(connection, ['CLIENT', 'REPLY', 'OFF'], REWRITE, ['MULTI'], REWRITE, ['EXEC'])
        send_all(connection, ['CLIENT', 'REPLY', 'ON'], ['PING'])
        assert [connection.read(), connection.read()] == [b'OK', b'PONG']


@pytest.mark.parametrize('succeeds', [True, False])
def test_acl_load_gets_the_users_of_a_pending_save(stuck_disk, lab, succeeds):
    node = start(lab)
    node.call('ACL', 'SETUSER', 'saved')
    with waiting(node, stuck_disk, SAVE) as caller:
        node.call('ACL', 'SETUSER', 'later')
        assert node.call('ACL', 'LOAD') == b'OK' and node.call('ACL', 'USERS') == [b'default', b'saved']
        assert node.info()['acl_unsaved_changes'] == '1'
        if not succeeds:
            node.call('DEBUG', 'DISK-FAULT', 'EIO', 'rename', 1, '*')
        stuck_disk.release()
        assert (caller.read() == b'OK') == succeeds
    assert node.info()['acl_unsaved_changes'] == ('0' if succeeds else '1')


def test_a_change_during_a_save_stays_unsaved(stuck_disk, lab):
    node = start(lab)
    with waiting(node, stuck_disk, SAVE) as caller:
        node.call('ACL', 'SETUSER', 'later')
        stuck_disk.release()
        assert caller.read() == b'OK'
    assert node.info()['acl_unsaved_changes'] == '1'


@both_commands
@pytest.mark.parametrize('in_transaction', [False, True])
@pytest.mark.parametrize('end', ['close', 'half-close', 'kill', 'shutdown'])
def test_a_save_outlives_its_caller(stuck_disk, lab, command, in_transaction, end):
    node = start(lab)
    line = change(node, command, 11)
    with waiting(node, stuck_disk, *([['MULTI'], command, ['EXEC']] if in_transaction else [command])) as caller:
        if end == 'close':
            caller.close()
        elif end == 'half-close':
            caller.socket.shutdown(socket.SHUT_WR)
        elif end == 'kill':
            assert node.call('CLIENT', 'KILL', 'TYPE', 'normal') >= 1
        else:
            node.process.send_signal(signal.SIGTERM)
        if end in ('kill', 'shutdown'):
            with pytest.raises((Closed, ConnectionError)):
                caller.read()
        stuck_disk.release()
        if end == 'half-close':
            assert [caller.read() for _ in range(3 if in_transaction else 1)][-1] == ([b'OK'] if in_transaction else b'OK')
    wait_for(lambda: line in text_of(node, command), 'the file is replaced')
    if end == 'shutdown':
        assert node.process.wait(30) == 0
    else:
        wait_blocked(node, 0)


def test_saves_through_the_forwarding_port(lab):
    path = pathlib.Path(lab.folder, 'users.acl')
    path.write_text('')
    cluster = forwarding_cluster(lab, 3, 0, {'aclfile': path, 'enable-debug-command': 'yes'})
    node = cluster.nodes[0]
    with plain(node) as connection:
        assert connection.call_all([['SET', 'a', 1], SAVE, REWRITE, ['GET', 'a']]) == [b'OK', b'OK', b'OK', b'1']
        node.call('DEBUG', 'DISK-FAULT', 'EIO', 'sync', 1, '*.tmp-*')
        send_all(connection, ['GET', 'a'], SAVE, ['GET', 'a'], ['MULTI'], REWRITE, ['EXEC'], ['GET', 'a'])
        replies = [connection.read() for _ in range(7)]
    assert replies[0] == replies[2] == replies[6] == b'1'
    assert ERRORS[SAVE] in str(replies[1]) and str(replies[5][0]) == ERRORS[REWRITE]
