"""Limits of scripts: memory, statistics, settings of the interpreter, the number of cached scripts."""
import hashlib
import random
import time

import pytest

from harness import wait_for
from resp import ReplyError as Error

LIMIT = 40 << 20
GREEDY = [
    "local t = {} while true do t[#t + 1] = string.rep('x', 100000) .. #t end",
    "local s = 'x' while true do s = s .. s end",
    "local t = {} for i = 1, 1e9 do t[i] = i end",
    "return #cjson.encode(string.rep('\\1', 20000000))",
    "return #cmsgpack.pack(string.rep('x', 30000000))",
    "return #struct.pack('s', string.rep('x', 30000000))",
    "return string.rep('x', 2^31 - 1)",
    "return assert(loadstring('return {' .. string.rep('{},', 3000000) .. '}'))",
    "local t = {} for i = 1, 9 do t[i] = t end return t",
    "return string.find(string.rep('a', 300000), string.rep('a-', 300000) .. 'b')",
]


def sha1(text):
    return hashlib.sha1(text.encode()).hexdigest()


@pytest.mark.parametrize('script', GREEDY)
def test_a_greedy_script_fails_alone(lab, script):
    node = lab.node({'script-memory-limit': LIMIT})
    before = node.used_memory()
    library = "#!lua name=greedy\nredis.register_function('f', function(keys, args) %s end)" % script
    node.call('FUNCTION', 'LOAD', library)
    for words in (('EVAL', script, 0), ('FCALL', 'f', 0)):
        with pytest.raises(Error):
            node.call(*words, timeout=60)
        assert node.call('EVAL', "return redis.call('PING')['ok']", 0) == b'PONG'
    with pytest.raises(Error, match='not enough memory'):  # It may catch the error, and goes on.
        node.call('EVAL', "local ok, e = pcall(string.rep, 'x', 1e8) redis.call('SET', 'k', tostring(ok)) error(e)", 0)
    assert node.call('GET', 'k') == b'false'
    wait_for(lambda: node.used_memory() < before + (8 << 20), 'what it took was given back')


def test_a_greedy_text_is_refused(lab):
    node = lab.node({'script-memory-limit': 10 << 20})
    text = 'return {%s}' % ('{},' * 3000000)
    for words in (('SCRIPT', 'LOAD', text), ('EVAL', text, 0), ('FUNCTION', 'LOAD', '#!lua name=a\n' + text),
                  ('FUNCTION', 'LOAD', "#!lua name=a\nlocal s = 'x' while true do s = s .. s end")):
        with pytest.raises(Error, match='not enough memory'):
            node.call(*words, timeout=60)
    assert node.call('EVAL', 'return 1', 0) == 1


def test_a_reply_to_a_script_has_its_limit(lab):
    node = lab.node({'script-memory-limit': LIMIT})
    with node.connect() as connection:
        for _ in range(50):
            connection.call('RPUSH', 'list', b'x' * (1 << 20))
        with pytest.raises(Error, match='too large'):
            connection.call('EVAL', "return #redis.call('LRANGE', 'list', 0, -1)", 1, 'list')
        assert connection.call('EVAL', "return #redis.call('LRANGE', 'list', 0, 9)", 1, 'list') == 10


def test_garbage_makes_room(lab):
    """What a script needs at a time counts, not what it has thrown away."""
    node = lab.node({'script-memory-limit': LIMIT})
    script = "local n = 0 for i = 1, 20 do local s = string.rep('x', 4000000) .. i n = n + #s end return n"
    assert node.call('EVAL', script, 0, timeout=60) == 80000031


def test_kept_memory_leaves_room(lab):
    """Scripts that are kept don't count for those that run."""
    node = lab.node({'script-memory-limit': 10 << 20})
    for i in range(12):
        node.call('SCRIPT', 'LOAD', "return #'%s%d'" % ('x' * 1000000, i), timeout=60)
    assert node.call('EVAL', "return #string.rep('x', 4000000)", 0, timeout=60) == 4000000


def test_texts_of_eval_are_kept_for_a_while(lab):
    node = lab.node({})
    loaded = node.call('SCRIPT', 'LOAD', "return 'loaded'").decode()
    texts = ['return %d' % i for i in range(520)]
    with node.connect() as connection:
        for i, text in enumerate(texts):
            assert connection.call('EVAL', text, 0) == i
            if i == 400:
                assert connection.call('EVALSHA', sha1(texts[0]), 0) == 0
            if i == 300:
                connection.call('SCRIPT', 'LOAD', texts[1])
    kept = node.call('SCRIPT', 'EXISTS', loaded, *(sha1(texts[i]) for i in (0, 1, 2, 519)))
    assert kept == [1, 1, 1, 0, 1]
    assert node.info('memory')['number_of_cached_scripts'] == '502'
    assert node.info('stats')['evicted_scripts'] == '19'
    with pytest.raises(Error, match='NOSCRIPT'):
        node.call('EVALSHA', sha1(texts[2]), 0)


def test_large_texts_of_eval_are_kept_for_a_shorter_while(lab):
    node = lab.node({})
    with node.connect() as connection:
        for i in range(50):
            connection.call('EVAL', "local t = '%s' return %d" % ('x' * 1000000, i), 0)
    assert int(node.info('memory')['number_of_cached_scripts']) < 40


def test_settings_end_with_the_script(lab):
    node = lab.node({})
    for script in ("collectgarbage('stop')", "collectgarbage('setpause', 1e6)", "collectgarbage('setstepmul', 1)",
                   "collectgarbage('setpause', -1)"):
        node.call('EVAL', script, 0)
        with node.connect() as connection:
            for i in range(60):
                connection.call('EVAL', "for i = 1, 10 do local s = string.rep(ARGV[1] .. i, 20000) end", 0, 'x%d' % i)
        assert node.used_memory() < 20 << 20, script
    node.call('EVAL', 'cjson.encode_max_depth(1) cjson.encode_invalid_numbers(true) cjson.decode_max_depth(1)', 0)
    assert node.call('EVAL', "return cjson.encode(cjson.decode('[[[1]]]'))", 0) == b'[[[1]]]'


def test_words_that_are_numbers(lab):
    """The first call of an interpreter, beside keys of every length."""
    node = lab.node({})
    with node.connect() as connection:
        for size in list(range(1, 200, 3)) + [97]:
            key = 'k' * size
            connection.call('SCRIPT', 'FLUSH')
            connection.call('EVAL', "return redis.call('HSET', KEYS[1], 111, 222, 0.5, -0, 2^53, 1e17)", 1, key)
            assert connection.call('HGETALL', key) == [b'111', b'222', b'0.5', b'0', b'9007199254740992', b'100000000000000000']


def test_functions_pass_as_many_words_as_scripts(lab):
    node = lab.node({})
    body = "local t = {} for i = 1, %d do t[i] = 'x' end return redis.call('RPUSH', unpack(t))"
    node.call('FUNCTION', 'LOAD', "#!lua name=a\nredis.register_function('f', function() %s end)" % (body % 7999))
    assert node.call('EVAL', body % 7999, 0) == 7998
    assert node.call('FCALL', 'f', 0) == 15996
    with pytest.raises(Error, match='too many results to unpack'):
        node.call('EVAL', body % 8000, 0)
    for range_ in ('-2, 2^31 - 1', '-2^31, 2^31 - 1', '2^31 - 2, -2', '0, 0/0', '1, 1e300'):
        try:
            node.call('EVAL', 'return {unpack({1, 2, 3}, %s)}' % range_, 0)
        except Error as error:
            assert 'too many results to unpack' in str(error)
    assert node.is_running()


ERRORS = [  # What ends a script, and the reply without the place.
    ('error({err = 12345678901})', '12345678901 '), ("error({err = 'CODE a\\r\\nb'})", 'CODE a  b '),
    ('error({err = {}})', 'ERR unknown error '), ('error({})', 'ERR unknown error '), ('error(redis)', 'ERR unknown error '),
    ('error(KEYS)', 'ERR unknown error '), ('error()', 'ERR nil '), ('error({err = 5, source = {}, line = {}})', '5 '),
    ("error({err = string.rep('x', 1e6)})", 'x' * 1000000 + ' '),
]


def test_errors_are_any_value(lab):
    node = lab.node({})
    for script, text in ERRORS:
        with pytest.raises(Error) as caught:
            node.call('EVAL', script, 0)
        assert str(caught.value) == text + 'script: %s, on @user_script:1.' % sha1(script)
    names = "local t = {} for k in pairs(redis) do t[#t + 1] = k end return table.concat(t, ' ')"
    assert not {'source', 'line', 'err'} & set(node.call('EVAL', names, 0).decode().split())


COUNTED = [  # Scripts, and the codes that INFO errorstats counts then; redis-server says the same.
    ("return redis.call('LPUSH', 's', 1)", {'WRONGTYPE': 1}), ("redis.pcall('LPUSH', 's', 1) return 1", {'WRONGTYPE': 1}),
    ("error(redis.pcall('LPUSH', 's', 1))", {'WRONGTYPE': 1}), ("redis.pcall('GET') return 1", {'ERR': 1}),
    ("return redis.call('GET')", {'ERR': 1}), ("return redis.pcall('NONE')", {'ERR': 1}),
    ("return {{err = 'A x'}, {err = 'B y'}}", {'A': 1, 'B': 1}), ("return redis.error_reply('MINE x')", {'MINE': 1}),
    ("error('x')", {'ERR': 1}), ('syntax (', {'ERR': 1}),
]


def error_counts(connection):
    lines = connection.call('INFO', 'errorstats').decode().split('\r\n')
    return {line.split(':')[0][10:]: int(line.split('count=')[1]) for line in lines if line.startswith('errorstat_')}


def test_errors_of_scripts_are_counted_once(lab):
    for node in (lab.node({}), lab.redis()):
        with node.connect() as connection:
            connection.call('SET', 's', 1)
            for script, counts in COUNTED:
                connection.call('CONFIG', 'RESETSTAT')
                connection.send('EVAL', script, 0)
                connection.read()
                assert error_counts(connection) == counts, script


def test_scripts_do_not_fill_the_codes(lab):
    node = lab.node({})
    with node.connect() as connection:
        for i in range(200):
            for text in ('%d left', 'CODE%d x', 'a\\r\\nb%d:5 x', 'word%d x'):
                connection.send('EVAL', "return redis.error_reply('%s')" % (text % i), 0)
                connection.read()
        for words in (['GET'], ['EVALSHA', 'x', 0], ['XGROUP', 'CREATE', 'none', 'g', '0']):
            connection.send(*words)
            connection.read()
        counts = error_counts(connection)
    assert counts['ERR'] >= 600 and counts['NOSCRIPT'] == 1
    assert all(code == code.upper() and ' ' not in code for code in counts) and sum(counts.values()) == 803


def test_refused_scripts_are_shown_to_monitors(lab):
    """In front of what they call, as redis-server does."""
    seen = []
    calls = [('EVAL', 'return 1', 'x'), ('EVAL', 'syntax (', 0), ('EVALSHA', 'none', 0), ('FCALL', 'none', 0),
             ('EVAL_RO', '#!lua\nreturn 1', 0), ('EVAL', "return redis.call('GET', 'k')", 0), ('EVAL', 'return 1', 5),
             ('EVAL', '#!lua flags=none\nreturn 1', 0)]
    for node in (lab.node({}), lab.redis()):
        with node.connect() as monitor, node.connect() as connection:
            monitor.call('MONITOR')
            for words in calls:
                connection.send(*words)
                connection.read()
            connection.call('ECHO', 'end')
            lines = []
            while not lines or '"end"' not in lines[-1]:
                lines.append(monitor.read().decode().split(']', 1)[1])
            seen.append(lines)
    assert seen[0] == seen[1] and len(seen[0]) == len(calls) + 2


def test_a_pattern_may_take_quadratic_time(lab):
    assert lab.node({}).call('EVAL', "return string.find(string.rep('a', 12000), '.*b')", 0, timeout=60) is None


def test_a_limit_below_the_interpreter_is_an_error(lab):
    node = lab.node({})
    node.call('FUNCTION', 'LOAD', "#!lua name=l\nredis.register_function('f', function() return 5 end)")
    dump = node.call('FUNCTION', 'DUMP')
    node.call('CONFIG', 'SET', 'script-memory-limit', 1000)
    for words in (['FUNCTION', 'RESTORE', dump, 'REPLACE'], ['EVAL', 'return 1', 0], ['EVAL', b'\x1bLua', 0], ['FCALL', 'f', 0]):
        with pytest.raises(Error):
            node.call(*words)
    node.call('CONFIG', 'SET', 'script-memory-limit', '16mb')
    assert node.call('FCALL', 'f', 0) == 5 and node.call('EVAL', 'return 1', 0) == 1


SLOW = [  # Few instructions, each of which takes long; and a handler that would go on for ever.
    "while true do pcall(string.find, string.rep('a', 3000), string.rep('a?', 3000) .. 'b') end",
    'local t = {} for i = 1, 400000 do t[i] = i end while true do table.insert(t, 1, 1) t[#t] = nil end',
    "while true do local x = string.rep('x', 1e8) end",
    "local s = '[' .. string.rep('1,', 1e6) .. '1]' while true do cjson.decode(s) end",
    'while true do xpcall(function() while true do end end, function() while true do end end) end',
    'local t = {} for i = 1, 1e6 do t[i] = i % 7 end while true do table.sort(t) end',  # No instruction in C functions.
    "local t = {} for i = 1, 1e6 do t[i] = '' end while true do table.concat(t) end",
    "local s = string.rep('x', 2e7) while true do string.lower(s) string.find(s, 'xy', 1, true) end",
    'local t = {} for i = 1, 1e6 do t[i] = i end while true do collectgarbage() end',
    'local t = {} for i = 1, 300 do t = {t, t} end return t',  # The reply has no end.
]


@pytest.mark.real_kernel("Lua's C functions take no virtual time")
@pytest.mark.parametrize('script', SLOW)
def test_a_slow_script_can_be_killed(lab, script):
    node = lab.node({'busy-reply-threshold': 50})
    with node.connect(timeout=60) as connection:
        connection.send('EVAL', script, 0)

        def killed():
            time.sleep(0.05)
            try:
                return node.call('SCRIPT', 'KILL') == b'OK'
            except Error:
                return False
        wait_for(killed, 'it can be killed')
        with pytest.raises(Error, match='killed'):
            raise connection.read()


VALUES = ['nil', 'true', '0', '-1', '1', '3', '0/0', '1/0', '-1/0', '2^31', '-2^63', '2^53 + 1', '1e300', "''", "'x'", "'\\0'", "'a\\r\\nb'", "'-'",
          "'GET'", "'SET'", "'k'", "'EX'", "'EVAL'", "'MULTI'", "'*'", "'SCAN'", "'SORT'", "'LRANGE'", 'string.rep("x", 1e6)', '{}', 't', '{err = t}',
          "{err = 'X\\0y'}", "{ok = '\\r\\n'}", '{double = 0/0}', '{map = t}', '{map = {[{}] = 1}}', '{set = {[0/1] = t}}', "{big_number = '\\r\\n'}",
          "{verbatim_string = {format = 'a\\0b', string = 'x'}}", 'redis', 'redis.call', 'unpack({1, 2, 3})', 'coroutine.running()',
          "setmetatable({}, {__index = function() error('x') end})"]
NAMES = ['call', 'pcall', 'acl_check_cmd', 'status_reply', 'error_reply', 'sha1hex', 'log', 'setresp', 'set_repl', 'replicate_commands',
         'breakpoint', 'debug']


def count_replies(raw):
    """How many replies these bytes are, however deeply they are nested."""
    at, count, missing = 0, 0, []
    while at < len(raw):
        end = raw.index(b'\r\n', at)
        kind, line = raw[at:at + 1], raw[at + 1:end]
        at = end + 2
        assert kind in b'+-:$*_#,(=%~' and b'\r' not in line and b'\n' not in line, raw[:200]
        if kind in b'$=' and int(line) >= 0:
            at += int(line) + 2
            assert raw[at - 2:at] == b'\r\n'
        elif kind in b'*~%' and int(line) > 0:
            missing.append(int(line) * (2 if kind == b'%' else 1))
            continue
        while missing and missing[-1] == 1:
            missing.pop()
        if missing:
            missing[-1] -= 1
        else:
            count += 1
    return count


@pytest.mark.parametrize('resp', [2, 3])
def test_any_call_of_the_server_keeps_replies_in_step(lab, resp):
    """Whatever is called with whatever, and returned or raised: one reply comes, and the next one is right."""
    node = lab.node({'busy-reply-threshold': 0})
    rng = random.Random(resp)
    with node.connect(timeout=60) as connection:
        connection.call('HELLO', resp)
        for i in range(1500):
            call = 'redis.%s(%s)' % (rng.choice(NAMES), ', '.join(rng.choice(VALUES) for _ in range(rng.randrange(5))))
            form = rng.choice(['return %s', 'return {%s}', 'error(%s)', 'return {pcall(function() return %s end)}', 'redis.setresp(3) return %s',
                               'return coroutine.wrap(function() return %s end)()'])
            script = 'local t = {} t[1] = t t.x = t ' + form % call
            connection.send('EVAL', script, 0)
            connection.send('ECHO', 'mark %d' % i)
            mark = b'$%d\r\nmark %d\r\n' % (len('mark %d' % i), i)
            raw = b''
            while not raw.endswith(mark):  # Some are nested too deeply to be read as a reply.
                got = connection.socket.recv(1 << 20)
                assert got, script
                raw += got
            assert count_replies(raw) == 2, script
    assert node.is_running()
