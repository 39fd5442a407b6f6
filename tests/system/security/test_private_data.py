"""Other users of the machine can't read the data, and no output shows a password."""
import os
import pathlib

from forwarding import pipeline
from harness import DUNLIN_CLI, run, wait_for


def test_other_users_cannot_read_files_with_data(lab, tmp_path):
    before = os.umask(0)
    try:
        node = lab.node({'appendonly': 'yes'})
        node.connect().call_all([('SET', 'k', 'v'), ('SAVE',)])
        run(DUNLIN_CLI, '-p', node.port, '--rdb', tmp_path / 'copy.rdb')
    finally:
        os.umask(before)
    folder = pathlib.Path(node.folder)
    wait_for(lambda: list(folder.glob('appendonlydir/*.base.rdb')), 'the base is written')
    paths = [folder / 'dump.rdb', tmp_path / 'copy.rdb', *folder.glob('appendonlydir/appendonly.aof.*')]
    assert [path for path in paths if path.stat().st_mode & 0o007] == []


def test_a_script_cannot_forge_a_line_of_the_log(lab):
    node = lab.node()
    node.call('EVAL', 'redis.log(redis.LOG_WARNING, ARGV[1])', 0, 'first\n1:M 01 Jan 2027 00:00:00.000 # second')
    wait_for(lambda: 'second' in node.log_text(), 'the message is logged')
    assert 'first\\x0a1:M' in node.log_text()


def test_the_acl_log_shows_no_password_that_was_sent_as_a_name(lab):
    node = lab.node()
    node.call('ACL', 'SETUSER', 'app', 'on', '>Hidden')
    pipeline(node.connect(), [('AUTH', 'Hidden', 'other'), ('HELLO', 2, 'AUTH', 'Hidden too', 'app'), ('AUTH', 'ap', 'Hidden')])
    assert [entry[9] for entry in node.call('ACL', 'LOG')] == [b'ap', b'(unknown)', b'(unknown)']


def test_call_does_not_echo_a_password(lab):
    node = lab.cluster_node()
    for line in 'CONFIG SET hz 10 masterauth Hidden', 'ACL SETUSER app on >Hidden', 'AUTH app Hidden', 'HELLO 2 AUTH app Hidden':
        done = run(DUNLIN_CLI, '--cluster', 'call', node.address, *line.split())
        assert '(redacted)' in done.stdout and 'Hidden' not in done.stdout + done.stderr
    assert node.call('CONFIG', 'GET', 'masterauth')[1] == b'Hidden'
