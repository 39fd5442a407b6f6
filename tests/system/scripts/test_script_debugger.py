"""SCRIPT DEBUG: a client runs its script line by line. The lines of the debugger are those of redis-server."""
import os
import signal

import pytest

from harness import is_stand_in, wait_for
from resp import Closed
from resp import ReplyError as Error
from tls_mode import PLAIN

NESTED = """local function inner(y)
  local half = y / 2
  redis.breakpoint()
  return half
end
local function outer(z)
  local q = inner(z * 2)
  return q
end
local w = outer(5)
return {w, 'x'}"""

VALUES = """local text = string.rep('ab', 300)
local list, mixed, empty = {1, 'b', {3}}, {1, 2, x = true}, {}
local deep = {} deep[1] = deep
redis.debug('seen', list, nil, 1.5)
redis.call('SET', KEYS[1], 'v') redis.pcall('LPUSH', KEYS[1], 1) redis.pcall('NONSENSE')
redis.call('RPUSH', 'list', 1, 'two')
return redis.call('LRANGE', 'list', 0, -1)"""

SESSIONS = [
    (NESTED, 's', 'w', 'l', 'l 3', 'l 3 1', 'l 99', 'b', 'b 8 4', 'b 8', 'b 99', 'b -99', 'b x', 'b', 'c', 't', 'p', 'p q', 'p z',
     'p w', 'p KEYS', 'p ARGV', 'c', 'b -8', 'b 0', 'c'),
    (VALUES, 'p', 'n', 'step', 'p text', 'p list', 'p mixed', 'p empty', 'p list mixed', 'maxlen 100', 'm', 'p text', 's', 'S', 'p deep',
     'm 5', 'm 0', 'p text', 's', 's', 'r GET k', 'r HSET h a b', 'r HGETALL h', 'redis GET', 'redis', 'nonsense', 's'),
    ('return 1', 'e', 'e 1+1', 'e return 7', 'e x = 5', 'e a b', 'eval error("no")', 'eval return redis.call("GET", "k")', 'a'),
    ("error('bad')", 'c'), ('this is no script',), ('#!lua flags=no-writes\nlocal a = 1\nreturn a', 's', 'w', 'c'),
    ("for i = 1, 2 do\n  redis.call('INCR', 'n')\nend\nreturn redis.call('GET', 'n')", 'b 2', 'c', 'c', 'c')]


def say(connection, line):
    """One command; `e` and `eval` take the rest of the line as it is."""
    name, _, rest = line.partition(' ')
    connection.send(name, *([rest] if name in ('e', 'eval') and rest else rest.split()))
    return connection.read()


def begin(connection, mode, script, *words):
    assert connection.call('SCRIPT', 'DEBUG', mode) == b'OK'
    connection.send('EVAL', script, *(words or (1, 'k', 'argument')))
    return connection.read()


def play(node, mode, script, *lines):
    """All that the debugger says, and what EVAL answers."""
    with node.connect() as connection:
        heard = [begin(connection, mode, script)]
        for line in lines:
            heard.append((line, say(connection, line)))
        assert b'<endsession>' in (heard[-1][1] if lines else heard[0])
        heard.append(str(connection.read()))
        with pytest.raises((Closed, OSError)):
            connection.call('PING')
    return heard


@pytest.mark.parametrize('mode', ['YES', 'SYNC'])
def test_a_session_is_that_of_redis_server(lab, mode):
    node, model = lab.node(), lab.redis(PLAIN)  # An encrypted session of the latter ends at once.
    for session in SESSIONS:
        assert play(node, mode, *session) == play(model, mode, *session), session[0]
    assert set(node.call('KEYS', '*')) == set(model.call('KEYS', '*'))


def test_a_copy_leaves_the_others_and_their_data_alone(lab, workers):
    node = lab.node(workers=workers)
    node.call('SET', 'k', 'before')
    with node.connect() as connection:
        begin(connection, 'YES', "redis.call('SET', KEYS[1], 'after')\nreturn redis.call('GET', KEYS[1])")
        say(connection, 's')
        node.call('SET', 'other', 1)
        assert say(connection, 'r GET k')[1] == b'<reply> "after"' and say(connection, 'r EXISTS other')[1] == b'<reply> 0'
        assert node.call('GET', 'k') == b'before'
        assert say(connection, 'c') == [b'<endsession>'] and connection.read() == b'after'
    assert node.call('GET', 'k') == b'before'


def test_in_place_others_wait_and_may_end_it(lab, workers):
    if is_stand_in():
        pytest.skip('redis-server does not answer meanwhile')
    node = lab.node(workers=workers)
    with node.connect() as connection:
        begin(connection, 'SYNC', "redis.call('SET', KEYS[1], 'after')\nreturn 1")
        with pytest.raises(Error, match='BUSY'):
            node.call('GET', 'k')
        say(connection, 's')
        assert say(connection, 'c') == [b'<endsession>'] and connection.read() == 1
    assert node.call('GET', 'k') == b'after'
    with node.connect() as connection:
        begin(connection, 'SYNC', 'return 1')
        assert node.call('SCRIPT', 'KILL') == b'OK'
        wait_for(lambda: node.call('PING') == b'PONG', 'the server serves again')


def test_a_client_that_leaves_stops_nothing(lab):
    node = lab.node()
    for mode in ('YES', 'SYNC'):
        with node.connect() as connection:
            begin(connection, mode, "redis.call('INCR', 'n')\nredis.call('INCR', 'n')\nreturn 1")
    wait_for(lambda: node.call('GET', 'n') == b'2', 'the script in place runs to its end')


def test_what_does_not_end_can_be_stopped(lab):
    node = lab.node({'busy-reply-threshold': 100})
    with node.connect() as connection:
        begin(connection, 'YES', 'while true do end')
        assert say(connection, 'c')[0] == b'* Stopped at 1, stop reason = timeout reached, infinite loop?'
        if not is_stand_in():
            assert b'takes too long' in say(connection, 'e while true do end')[0]
        assert say(connection, 'a') == [b'<endsession>']
        assert 'aborted' in str(connection.read())


def test_copies_end_with_their_server(lab):
    if is_stand_in():
        pytest.skip('about processes of this server')
    node = lab.node()
    with node.connect() as connection:
        begin(connection, 'YES', 'return 1')
        found = [name for name in os.listdir('/proc') if name.isdigit() and parent_of(name) == node.process.pid]
        assert len(found) == 1
        node.process.send_signal(signal.SIGTERM)
        node.process.wait(20)
        wait_for(lambda: not os.path.exists('/proc/' + found[0]), 'the copy has ended')


def test_the_debugger_has_bounds(lab):
    if is_stand_in():
        pytest.skip('redis-server has others')
    node = lab.node({'busy-reply-threshold': 60000})
    with node.connect(timeout=60) as connection:
        begin(connection, 'YES', "local s = string.rep('x', 2^24)\nfor i = 1, 9 do redis.debug(s) end\nreturn 1")
        copy, = (name for name in os.listdir('/proc') if name.isdigit() and parent_of(name) == node.process.pid)
        say(connection, 'm 0')
        assert say(connection, 'c')[-2:] == [b'<hint> Lines were left out here.', b'<endsession>']
    wait_for(lambda: has_ended(copy), 'the first copy no longer counts')
    connections = [node.connect() for _ in range(17)]
    for connection in connections[:16]:
        begin(connection, 'YES', 'return 1')
    assert 'Too many scripts' in str(begin(connections[16], 'YES', 'return 1'))
    for connection in connections:
        connection.close()


def has_ended(pid):
    try:
        with open('/proc/%s/stat' % pid) as file:
            return file.read().rsplit(')', 1)[1].split()[0] == 'Z'
    except OSError:
        return True


def parent_of(pid):
    try:
        with open('/proc/%s/stat' % pid) as file:
            return int(file.read().rsplit(')', 1)[1].split()[1])
    except OSError:
        return 0


def test_only_an_eval_by_itself_is_debugged(lab):
    with lab.node().connect() as connection:
        connection.call('MULTI')
        connection.call('SCRIPT', 'DEBUG', 'YES')
        connection.call('EVAL', 'return 1', 0)
        refused, answer = connection.call('EXEC')
        assert 'outside a pipeline' in str(refused) and answer == 1
        connection.call('SCRIPT', 'DEBUG', 'YES')
        with pytest.raises(Error, match='Please use EVAL instead of EVALSHA'):
            connection.call('EVALSHA', 'e0e1f9fabfc9d4800c877a703b823ac0578ff8db', 0)
        connection.call('SCRIPT', 'DEBUG', 'NO')
        assert connection.call('EVAL', 'return 1', 0) == 1
        connection.call('SCRIPT', 'DEBUG', 'YES')
        connection.call('RESET')
        assert connection.call('EVAL', 'return 1', 0) == 1
