"""rename-command: clients must use the new name, ACL rules and statistics the original one; files and streams may
contain both."""
import pytest

from harness import is_stand_in, wait_for
from resp import ReplyError

NAMES = '''rename-command FLUSHALL ""
rename-command CONFIG a-long-name-0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
rename-command SET mySET
rename-command DEL ""
rename-command UNLINK ""
rename-command EXEC ""
rename-command RPUSH push
rename-command INCRBYFLOAT add
'''
CONFIG = NAMES.split()[5]


@pytest.fixture
def names(tmp_path):
    path = tmp_path / 'names.conf'
    path.write_text(NAMES)
    return str(path)


def refused(node, *words):
    with pytest.raises(ReplyError) as error:
        node.call(*words)
    return str(error.value)


def test_clients_call_a_command_by_its_new_name_alone(lab, names):
    node = lab.node({'include': names})
    assert node.call('MYset', 'k', '1') == node.call('myset', 'l', '1') == b'OK'
    for word in 'SET', 'FLUSHALL', 'CONFIG':
        assert "unknown command '%s'" % word in refused(node, word, 'k', '1')
    assert "'set' command" in refused(node, 'myset', 'k')
    assert 'Try %s HELP.' % CONFIG.upper() in refused(node, CONFIG, 'nosuch')
    assert refused(node, 'EVAL', "return redis.call('SET', 'x', '1')", '0')
    assert node.call('EVAL', "return redis.call('mySET', 'x', '1')", '0') == b'OK'
    assert node.call('COMMAND', 'INFO', 'SET', 'FLUSHALL') == [None, None]
    assert node.call('COMMAND', 'INFO', 'MYSET')[0][0] == b'set'
    listed = node.call('COMMAND', 'LIST')
    assert b'set' in listed and b'flushall' not in listed and b'flushdb' in listed
    assert node.call('COMMAND', 'COUNT') == len(node.call('COMMAND'))
    assert 'calls=3,' in node.info('commandstats')['cmdstat_set']


def test_rules_are_about_the_commands_themselves(lab, names):
    node = lab.node({'include': names})
    node.call('ACL', 'SETUSER', 'bob', 'on', '>x', '~*', '+@all', '-set', '-flushall')
    assert refused(node, 'ACL', 'SETUSER', 'eve', '+mySET')
    assert b"'set' command" in node.call('ACL', 'DRYRUN', 'bob', 'mySET', 'k', '1')
    assert 'not found' in refused(node, 'ACL', 'DRYRUN', 'bob', 'SET', 'k', '1')


def test_a_rewrite_leaves_the_lines_alone(lab, names):
    node = lab.node({'include': names})
    with open(node.conf_path, 'a') as conf:
        conf.write('rename-command GET fetch\n')
    node.restart()
    assert node.call(CONFIG, 'SET', 'maxmemory-samples', '7') == b'OK'
    assert node.call(CONFIG, 'REWRITE') == b'OK'
    with open(node.conf_path) as conf:
        text = conf.read()
    assert text.count('rename-command') == 1 and 'rename-command GET fetch' in text, text
    node.restart()
    assert node.call('fetch', 'k') is None


def write_everything(node):
    """What is written as it came, as its effect, by time, and together."""
    node.call('mySET', 'plain', '1')
    node.call('mySET', 'gone', '1', 'PX', '1')
    node.call('mySET', 'later', '1', 'EX', '1000')
    node.call('add', 'sum', '1.5')
    node.call('push', 'list', 'a', 'b')
    node.call('EVAL', "redis.call('mySET', 'm', '1') redis.call('push', 'n', '1')", '0')
    node.call('LPOP', 'list', '2')
    wait_for(lambda: node.call('EXISTS', 'gone') == 0, 'it expires')
    return {b'plain', b'later', b'sum', b'm', b'n'}


@pytest.mark.parametrize('preamble', ['yes', 'no'])
def test_the_log_is_read_again(lab, workers, names, preamble):
    node = lab.node({'include': names, 'appendonly': 'yes', 'aof-use-rdb-preamble': preamble}, workers=workers)
    keys = write_everything(node)
    node.restart()
    assert set(node.call('KEYS', '*')) == keys
    node.call('BGREWRITEAOF')
    wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the log is rewritten')
    node.restart()
    assert set(node.call('KEYS', '*')) == keys and node.call('GET', 'sum') == b'1.5'


@pytest.mark.parametrize('other', ['dunlin', 'redis'])
def test_replicas_with_the_same_names_follow(lab, workers, names, other):
    options = {'include': names, 'repl-diskless-sync-delay': 0}
    primary = lab.node(options, workers=workers)
    # What has no name left is written under its own, which redis-server would not know there.
    if other == 'redis' or is_stand_in():
        path = names + '.redis'
        with open(path, 'w') as file:
            file.write(''.join(line for line in open(names) if '""' not in line))
        replica = lab.redis({**options, 'include': path})
    else:
        replica = lab.node(options, workers=workers)
    replica.follow(primary)
    keys = write_everything(primary)
    wait_for(lambda: set(replica.call('KEYS', '*')) == keys, 'the replica has the same keys')
    assert replica.call('GET', 'sum') == b'1.5'


def test_a_replica_understands_a_primary_that_renames_nothing(lab, workers, names):
    primary = lab.redis({'repl-diskless-sync-delay': 0})
    replica = lab.node({'include': names}, workers=workers)
    replica.follow(primary)
    for words in [('SET', 'a', '1'), ('SET', 'b', '1'), ('DEL', 'b'), ('MULTI',), ('RPUSH', 'c', '1')]:
        primary.call(*words)
    with primary.connect() as connection:
        for words in [('MULTI',), ('SET', 'd', '1'), ('SET', 'e', '1'), ('EXEC',)]:
            connection.call(*words)
    wait_for(lambda: set(replica.call('KEYS', '*')) == {b'a', b'c', b'd', b'e'}, 'the replica has the same keys')


@pytest.mark.parametrize('line, reason', [
    ('rename-command nosuch x', 'No such command in rename-command'),
    ('rename-command get set', 'Target command name already exists'),
    ('rename-command get', 'Bad directive or wrong number of arguments'),
    ('rename-command get ""\nrename-command get x', 'No such command in rename-command')])
def test_lines_that_can_not_be_followed_are_refused(lab, line, reason):
    node = lab.node(start=False)
    with open(node.conf_path, 'a') as conf:
        conf.write(line + '\n')
    process = node.spawn(node.conf_path)
    assert process.wait(60) == 1
    assert reason in node.log_text()
