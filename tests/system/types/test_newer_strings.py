"""String commands that Valkey has since 8.1: several keys with one deadline, conditional writes and deletions."""
import pytest

from harness import wait_for
from resp import ReplyError

FAR_S = 4000000000


@pytest.fixture
def node(lab, workers):
    return lab.node({'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes', 'notify-keyspace-events': 'EA'}, workers=workers)


def refused(node, *words):
    with pytest.raises(ReplyError) as error:
        node.call(*words)
    return str(error.value)


# -- MSETEX --

@pytest.mark.parametrize('option, deadline_ms', [
    ([], -1), (['EX', 100], None), (['PX', 100000], None), (['EXAT', FAR_S], FAR_S * 1000), (['PXAT', FAR_S * 1000 + 7], FAR_S * 1000 + 7),
    (['KEEPTTL'], FAR_S * 1000 + 1)])
def test_several_keys_get_one_deadline(clock, node, option, deadline_ms):
    for key in 'ab':
        node.call('SET', key, 'old', 'PXAT', FAR_S * 1000 + 1)
    with clock.stopped():
        assert node.call('MSETEX', 2, 'a', 1, 'b', 2, *option) == 1
        assert node.call('MGET', 'a', 'b') == [b'1', b'2']
        found = {node.call('PEXPIRETIME', key) for key in 'ab'}
        assert len(found) == 1  # One moment for all, also where it is reckoned from now.
        if deadline_ms is None:
            assert node.call('PTTL', 'a') == 100000
        else:
            assert found == {deadline_ms}


def test_all_keys_are_written_or_none(node):
    node.call('SET', 'b', 'old')
    assert node.call('MSETEX', 2, 'a', 1, 'b', 2, 'NX') == 0 and node.call('MGET', 'a', 'b') == [None, b'old']
    assert node.call('MSETEX', 2, 'a', 1, 'b', 2, 'XX') == 0 and node.call('MGET', 'a', 'b') == [None, b'old']
    assert node.call('MSETEX', 1, 'b', 2, 'XX') == 1 and node.call('MSETEX', 1, 'a', 1, 'NX', 'EX', 10) == 1
    assert node.call('MGET', 'a', 'b') == [b'1', b'2']


def test_the_last_of_equal_keys_counts(node):
    assert node.call('MSETEX', 3, 'a', 1, 'b', 2, 'a', 3) == 1
    assert node.call('MGET', 'a', 'b') == [b'3', b'2']


@pytest.mark.parametrize('words, text', [
    (['2', 'a', '1'], 'syntax error'), (['0', 'a', '1'], 'invalid numkeys value'), (['-1', 'a', '1'], 'invalid numkeys value'),
    (['x', 'a', '1'], 'invalid numkeys value'), (['1', 'a', '1', 'EX', '0'], "invalid expire time in 'msetex' command"),
    (['1', 'a', '1', 'NX', 'XX'], 'syntax error'), (['1', 'a', '1', 'EX', '1', 'PX', '1'], 'syntax error'),
    (['1', 'a', '1', 'EX'], 'syntax error'), (['9223372036854775807', 'a', '1'], 'invalid numkeys value')])
def test_a_wrong_msetex_changes_nothing(node, words, text):
    assert text in refused(node, 'MSETEX', *words)
    assert node.call('DBSIZE') == 0


def test_a_past_deadline_deletes(node):
    node.call('SET', 'a', 1)
    assert node.call('MSETEX', 2, 'a', 1, 'b', 2, 'PXAT', 1) == 1
    assert node.call('EXISTS', 'a', 'b') == 0


def test_others_hear_of_each_key(node):
    with node.connect() as listener, node.connect() as watcher:
        listener.call('PSUBSCRIBE', '__keyevent@0__:*')
        watcher.call('WATCH', 'b')
        node.call('MSETEX', 2, 'a', 1, 'b', 2, 'EX', 100)
        events = [(listener.read()[2].decode().split(':')[1], key) for key in 'aabb']
        assert events == [('set', 'a'), ('expire', 'a'), ('set', 'b'), ('expire', 'b')]
        watcher.call('MULTI')
        watcher.call('PING')
        assert watcher.call('EXEC') is None


# -- IFEQ and DELIFEQ --

def test_a_value_is_replaced_if_it_is_the_expected_one(clock, node):
    assert node.call('SET', 'k', 'new', 'IFEQ', 'old') is None and node.call('EXISTS', 'k') == 0
    node.call('SET', 'k', 'old')
    assert node.call('SET', 'k', 'new', 'IFEQ', 'ol') is None and node.call('GET', 'k') == b'old'
    with clock.stopped():
        assert node.call('SET', 'k', 'new', 'IFEQ', 'old', 'EX', 100) == b'OK' and node.call('TTL', 'k') == 100
    assert node.call('SET', 'k', 'newer', 'GET', 'IFEQ', 'other') == b'new' and node.call('GET', 'k') == b'new'
    assert node.call('SET', 'k', 'newer', 'IFEQ', 'new', 'GET') == b'new' and node.call('GET', 'k') == b'newer'


@pytest.mark.parametrize('value', [b'12', b'-7', b'short', b'x' * 30000, b'\0\r\n\xff', b''])
def test_every_form_of_a_value_is_compared_as_text(node, value):
    node.call('SET', 'k', value)
    assert node.call('DELIFEQ', 'k', value + b'0') == 0 and node.call('DELIFEQ', 'k', b'0' + value) == 0
    assert node.call('SET', 'k', value, 'IFEQ', value) == b'OK'
    assert node.call('DELIFEQ', 'k', value) == 1 and node.call('EXISTS', 'k') == 0


def test_what_changes_nothing_is_no_change(node):
    node.call('SET', 'k', 'v')
    with node.connect() as watcher:
        watcher.call('WATCH', 'k')
        assert node.call('DELIFEQ', 'k', 'w') == 0 and node.call('SET', 'k', 'x', 'IFEQ', 'w') is None
        assert node.call('MSETEX', 2, 'k', 1, 'other', 2, 'XX') == 0
        watcher.call('MULTI')
        watcher.call('PING')
        assert watcher.call('EXEC') == [b'PONG']
        watcher.call('WATCH', 'k')
        assert node.call('DELIFEQ', 'k', 'v') == 1
        watcher.call('MULTI')
        watcher.call('PING')
        assert watcher.call('EXEC') is None


def test_a_huge_value_is_deleted_while_it_is_saved(node):
    value = b'x' * (20 << 20)
    node.call('SET', 'k', value)
    node.call('BGSAVE')
    assert node.call('DELIFEQ', 'k', 'other') == 0 and node.call('DELIFEQ', 'k', value) == 1 and node.call('EXISTS', 'k') == 0
    wait_for(lambda: node.info('persistence')['rdb_bgsave_in_progress'] == '0', 'it is saved')
    assert node.info('persistence')['rdb_last_bgsave_status'] == 'ok'


def test_what_is_no_string_is_refused(node):
    node.call('RPUSH', 'k', 'a')
    assert refused(node, 'DELIFEQ', 'k', 'a').startswith('WRONGTYPE')
    assert refused(node, 'SET', 'k', 'b', 'IFEQ', 'a').startswith('WRONGTYPE')
    for more in ('NX', 'XX'):
        assert 'syntax error' in refused(node, 'SET', 'k', 'b', 'IFEQ', 'a', more)
    assert node.call('DELIFEQ', 'nokey', 'a') == 0


def test_a_lock_goes_with_its_owner_alone(node):
    """What both are for: nobody frees or extends a lock that is another's by now."""
    node.call('SET', 'lock', 'one', 'NX', 'PX', 30)
    wait_for(lambda: node.call('SET', 'lock', 'two', 'NX', 'EX', 100), 'the lock is free')
    assert node.call('SET', 'lock', 'one', 'IFEQ', 'one', 'EX', 500) is None
    assert node.call('DELIFEQ', 'lock', 'one') == 0
    assert node.call('GET', 'lock') == b'two' and node.call('DELIFEQ', 'lock', 'two') == 1


def test_replicas_and_the_log_follow(lab, node, workers):
    """A server of another family need not know these commands: what goes out are writes that all know."""
    replica, older = lab.node({'replicaof': '127.0.0.1 %d' % node.port}, workers=workers), lab.redis()
    older.call('REPLICAOF', '127.0.0.1', node.port)
    node.call('CONFIG', 'SET', 'appendonly', 'yes')
    for each in (replica, older):
        wait_for(lambda each=each: each.info('replication')['master_link_status'] == 'up', 'the link is up')
    node.call('MSETEX', 3, 'a', 1, 'b', 2, 'c', 3, 'PXAT', FAR_S * 1000 + 7)
    node.call('MSETEX', 1, 'a', 4, 'KEEPTTL')
    node.call('SET', 'b', 'new', 'IFEQ', '2', 'KEEPTTL')
    node.call('DELIFEQ', 'c', '3')
    node.wait_replicated(replica, older)
    expected = [[b'4', b'new', None], [FAR_S * 1000 + 7, FAR_S * 1000 + 7, -2]]

    def state(each):
        return [each.call('MGET', 'a', 'b', 'c'), [each.call('PEXPIRETIME', key) for key in 'abc']]
    assert state(node) == state(replica) == state(older) == expected
    wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the first log is written')
    node.call('DEBUG', 'LOADAOF')
    assert state(node) == expected


# -- DIGEST --

def test_a_digest_tells_equal_strings(node):
    """Whatever form they have in memory; the first one is the example of the command's documentation."""
    node.call('MSET', 'a', 'Hello world', 'b', 17)
    node.call('APPEND', 'c', '1')
    node.call('APPEND', 'c', '7')
    assert node.call('DIGEST', 'a') == b'b6acb9d84a38ff74'
    assert node.call('DIGEST', 'b') == node.call('DIGEST', 'c') != node.call('DIGEST', 'a')
    assert node.call('DIGEST', 'none') is None
    node.call('RPUSH', 'list', 1)
    assert refused(node, 'DIGEST', 'list').startswith('WRONGTYPE')
