"""Published faults of embedded Lua in servers of this kind since 2014, by number.

Each row has a sentence on the fault, written from its public description, a script that asks for it, and what this
server answers: a value, or words of an error. Scripts run by EVAL and as a function. Run it with the address sanitizer
as well (DUNLIN_BUILD=build-asan); the stage `sanitize` of scripts/check-deep does.
"""
import contextlib
import re

import pytest

from harness import Cluster, wait_for
from resp import ReplyError as Error


class Fails(str):
    """An error whose text matches this expression."""


class Holds(str):
    """A text in which this expression is found."""


MISSING = Fails('nonexistent global')
READONLY = Fails('readonly table')
NO_MEMORY = Fails('not enough memory')
WRONG_MODE = b'attempt to load chunk with wrong mode'
UNFINISHED = Holds('unfinished long string|invalid long string delimiter')
DEEP = "local t = {} for i = 1, %d do t = {t} end "
FAULTS = [
    ('CVE-2014-5461', 'a function with many fixed parameters, called with few arguments, wrote beyond the stack',
     "local names = {} for i = 1, 190 do names[i] = 'p' .. i end local source = 'return function(' .. "
     "table.concat(names, ', ') .. ', ...) return select(\"#\", ...) end' return loadstring(source)()(1)", 0),
    ('CVE-2015-4335', 'byte code was loaded, which the virtual machine believes',
     "return (select(2, loadstring('\\27Lua' .. string.rep('\\0', 99))))", WRONG_MODE),
    ('CVE-2015-4335', 'byte code was loaded piece by piece',
     "local p = {'', '\\27', 'Lua'} return (select(2, load(function() return table.remove(p, 1) end)))", WRONG_MODE),
    ('CVE-2015-4335', 'byte code was made of a function of the script', 'return (select(2, loadstring(string.dump(function() end))))',
     WRONG_MODE),
    ('CVE-2015-8080', 'a size in a format of struct overflowed', "return struct.pack('>I2147483648', 10)", Fails('integral size|too large')),
    ('CVE-2018-11218', 'cmsgpack pushed any number of values on a stack without room',
     "local t = {} for i = 1, 7900 do t[i] = i end return #cmsgpack.pack(unpack(t))", 23318),
    ('CVE-2018-11218', 'cmsgpack unpacked more values than the stack takes',
     "return select('#', cmsgpack.unpack(string.rep('\\1', 1000000)))", Fails('too many|stack')),
    ('CVE-2018-11219', 'a bounds check of struct overflowed: reads behind the string',
     "return struct.unpack('c2147483647', 'x')", Fails('too short')),
    ('CVE-2018-11219', 'the same by the position', "return struct.unpack('i', 'xxxx', 2147483647)", Fails('too short')),
    ('CVE-2018-11219', 'the same by a length in the data',
     "return struct.unpack('I4c0', '\\255\\255\\255\\127x')", Fails('too short')),
    ('CVE-2020-14147', 'the first of these faults came back', "return struct.unpack('I2147483647', 'x')", Fails('integral size|too large')),
    ('CVE-2020-14147', 'the same by the alignment', "return struct.pack('!2147483648i', 1)", Fails('overflow|power of 2')),
    ('CVE-2021-32626', 'values nested deeply overflowed the stack: a reply', DEEP % 300 + 'return #t', 1),
    ('CVE-2021-32626', 'the same by cjson', DEEP % 100000 + 'return cjson.encode(t)', Fails('nesting')),
    ('CVE-2021-32626', 'the same by cjson, backwards', "return cjson.decode(string.rep('[', 100000))", Fails('nested')),
    ('CVE-2021-32626', 'the same by cmsgpack', "return {cmsgpack.unpack(string.rep('\\145', 100000) .. '\\1')}", Fails('nest|deep|stack|Bad data')),
    ('CVE-2021-32626', 'the same by the words of a call',
     "local t = {} for i = 1, 7999 do t[i] = 'x' end return #redis.pcall('RPUSH', unpack(t)) ", Fails('')),
    ('CVE-2021-43519', 'coroutines that resume each other overflowed the stack of the thread',
     'local function f() return coroutine.wrap(f)() end return f()', Fails('stack overflow')),
    ('CVE-2021-43519', 'the same by pcall', 'local function f() return pcall(f) end return f() and 1 or 1', 1),
    ('CVE-2021-43519', 'the same by metatables', "local t = setmetatable({}, {}) getmetatable(t).__index = function(_, k) return t[k] end return t.x",
     Fails('stack overflow')),
    ('CVE-2022-0543', "the package of one distribution left Lua's loader in the sandbox", 'return package', MISSING),
    *[('CVE-2022-0543', 'and other ways out', 'return ' + name, MISSING)
      for name in ('io', 'debug', 'require', 'module', 'dofile', 'loadfile', 'print', 'getfenv', 'setfenv', 'newproxy', 'gcinfo')],
    ('CVE-2022-0543', 'os has only the clock', "local all = '' for name in pairs(os) do all = all .. name end return all", b'clock'),
    *[('CVE-2022-24735', 'a script changed what the scripts of other users see', script, READONLY)
      for script in ("_G.x = 1", "string.rep = 1", "redis.call = 1", "rawset(redis, 'call', 1)", "rawset(_G, 'x', 1)", "cjson.encode = 1",
                     "cmsgpack.x = 1", "struct.x = 1", "bit.x = 1", "math.x = 1", "table.x = 1", "coroutine.x = 1", "setmetatable(_G, {})",
                     "setmetatable(redis, nil)", "table.insert(redis, 1)", "table.sort(redis)  redis[1] = 2")],
    ('CVE-2022-24735', 'the same through what functions see', "getmetatable(_G).__index = nil", Fails('index')),
    ('CVE-2022-24834', 'cjson overflowed with a string whose escapes are longer than 2 GB',
     "return #cjson.encode(string.rep('\\0', 200000000))", NO_MEMORY),
    ('CVE-2022-24834', 'cmsgpack did, too',
     "local s = string.rep('x', 100000000) return #cmsgpack.pack({s, s, s, s, s, s, s, s, s, s, s, s})", NO_MEMORY),
    ('CVE-2024-31449', 'bit.tohex took the smallest number for a length', 'return bit.tohex(65535, -2147483648)', b'0000FFFF'),
    ('CVE-2025-26269', 'the same in another server', 'return bit.tohex(-1, -2147483649)', b'ffffffff'),
    ('CVE-2024-46981', 'a finalizer ran when the interpreter was given back',
     "local t = setmetatable({}, {__gc = function() error('x') end}) t = nil collectgarbage() return 1", 1),
    *[('CVE-2025-46817', 'the count of unpack overflowed', 'return {unpack({1, 2, 3}, %s)}' % numbers, Fails('too many results'))
      for numbers in ('-2, 2147483647', '0, 2147483647', '-2147483648, 2147483647', '1, 2147483646')],
    *[('CVE-2025-46818', 'a script gave methods to the basic types, which ran in the scripts of others', script, Fails('index'))
      for script in ("getmetatable('').__index = {}", "getmetatable('').__add = error", "getmetatable(1).__index = {}",
                     "getmetatable(nil).__index = {}", "getmetatable(true).__call = error", "getmetatable(error).__index = {}")],
    ('CVE-2025-46818', 'the same by the table behind the methods', "('').rep.x = 1", Fails('index')),
    ('CVE-2025-46819', 'the compiler read beyond a long bracket that is none',
     "return (select(2, loadstring('return [' .. string.rep('=', 1000000))))", UNFINISHED),
    ('CVE-2025-46819', 'the same with an end that differs', "return (select(2, loadstring('return [==[ ]=] ]===] ]=')))", UNFINISHED),
    ('CVE-2025-46819', 'the same piece by piece',
     "local n = 0 return (select(2, load(function() n = n + 1 return n < 30 and '[' .. string.rep('=', 1000) or nil end)))", UNFINISHED),
    ('CVE-2025-49844', "the compiler used a chunk's name that the collector had freed",
     "collectgarbage('setpause', 1) collectgarbage('setstepmul', 100000) local n = 0 for i = 1, 300 do local f, e = loadstring("
     "'local a = {' .. string.rep('\"x' .. i .. '\", ', 100) .. '} return #a' .. (i % 3 == 0 and ' (' or ''), 'name ' .. i) "
     "if f then n = n + f() elseif not e:find('name ' .. i) then n = -1e9 end end return n", 20000),
    ('CVE-2025-49844', 'the same piece by piece',
     "local n = 0 for i = 1, 100 do local p = {} for k = 1, 20 do p[k] = 'local x' .. k .. ' = \"' .. i .. k .. '\" ' end p[21] = 'error(1)' "
     "local f = load(function() collectgarbage() return table.remove(p, 1) end, 'name' .. i) local _, e = pcall(f) "
     "n = n + (e:find('name' .. i) and 1 or 0) end return n", 100),
    ('CVE-2025-67733', 'a zero in the text of an error ended it too early: replies were made up',
     "return redis.error_reply('X a\\0\\r\\n+made up')", Fails('^X a')),
    ('CVE-2026-47206', 'so did a line end', "return redis.error_reply('X a\\r\\n+made up')", Fails('^X a  ?\\+made up$')),
    ('CVE-2026-47206', 'the same by a status, and by fields', "return {ok = 'a\\r\\n+made up'}", b'a  +made up'),
    ('CVE-2026-47206', 'the same by what is raised', "error({err = 'X a\\r\\n+made up'})", Fails('^X a  ?\\+made up')),
]

ENDS_ITSELF = [  # Commands that give back the interpreter in which the caller still runs, or what it runs on.
    'FUNCTION FLUSH', 'FUNCTION DELETE faults', 'FUNCTION RESTORE x FLUSH', 'FUNCTION LOAD x', 'FUNCTION KILL', 'SCRIPT FLUSH', 'SCRIPT LOAD x',
    'SCRIPT KILL', 'DEBUG RELOAD', 'DEBUG LOADAOF', 'CLUSTER RESET', 'CLUSTER REPLICATE NO ONE', 'CLUSTER REPLICATE x', 'CLUSTER FAILOVER',
    'REPLICAOF NO ONE', 'REPLICAOF 127.0.0.1 1', 'SLAVEOF NO ONE', 'FAILOVER', 'SHUTDOWN NOSAVE', 'EVAL x 0', 'FCALL x 0', 'MULTI', 'EXEC',
    'RESET', 'QUIT', 'HELLO 3', 'AUTH x', 'CLIENT KILL TYPE normal', 'MONITOR', 'SUBSCRIBE x', 'PSYNC ? -1', 'SYNC', 'BGREWRITEAOF', 'SAVE',
]


def answer(connection, *words):
    try:
        return connection.call(*words)
    except Error as error:
        return error


def agrees(got, expected):
    if isinstance(expected, Fails):
        return isinstance(got, Error) and re.search(expected, str(got)) is not None
    if isinstance(expected, Holds):
        return isinstance(got, bytes) and re.search(expected, got.decode()) is not None
    return got == expected


@pytest.mark.parametrize('form', ['EVAL', 'FCALL'])
def test_scripts_of_these_kinds_do_no_harm(lab, form):
    """All on one server: what one leaves behind would spoil the next, or a plain script of another user."""
    node = lab.node({'script-memory-limit': '256mb'})
    node.call('ACL', 'SETUSER', 'other', 'on', 'nopass', '~*', '+@all')
    with node.connect(timeout=60) as connection, node.connect() as other:
        other.call('AUTH', 'other', '')
        for number, fault, script, expected in FAULTS:
            words = ['EVAL', script, 0]
            if form == 'FCALL':
                library = "#!lua name=faults\nredis.register_function('fault', function(keys, args) %s end)" % script
                connection.call('FUNCTION', 'LOAD', 'REPLACE', library)
                words = ['FCALL', 'fault', 0]
            got = answer(connection, *words)
            assert agrees(got, expected), (number, fault, script, got)
            assert connection.call('ECHO', number) == number.encode()
            assert other.call('EVAL', "return ('x'):rep(2) .. #cjson.encode({1}) .. redis.call('ECHO', 'a'):upper()", 0) == b'xx3A', fault


def test_deep_replies_end_with_an_error(lab):
    """CVE-2021-32626, as far as the reply goes: it is longer than the client of the tests can read."""
    node = lab.node({})
    with node.connect(timeout=60) as connection:
        connection.send('EVAL', DEEP % 100000 + 'return t', 0)
        connection.send('ECHO', 'behind it')
        raw = b''
        while not raw.endswith(b'behind it\r\n'):
            got = connection.socket.recv(1 << 20)
            assert got
            raw += got
    assert b'-ERR reached lua stack limit\r\n$9' in raw


TEXTS = [  # CVE-2022-24736: a text that ended the function around it left nothing to be called, which was called.
    'end', 'return 1 end', 'end end', 'end function f()', 'return 1 end return 2', ') return 1', "]] return 1", '--[[', 'return [[', '\0', '', '#!lua',
    '#!lua\n', '#!lua name=x\n', '\x1bLua', 'goto x', 'local', 'return return', 'function', 'for', '=', '"', "'\\", 'return 1 -- end', '\xff\xfe',
]


def test_texts_that_are_no_scripts_are_refused(lab):
    node = lab.node({})
    with node.connect() as connection:
        for text in TEXTS:
            for words in (['SCRIPT', 'LOAD', text], ['EVAL', text, 0], ['FUNCTION', 'LOAD', text], ['FUNCTION', 'LOAD', '#!lua name=x\n' + text]):
                answer(connection, *words)
        assert connection.call('EVAL', 'return 1', 0) == 1 and connection.call('FUNCTION', 'LIST') == []


COMMANDS = [
    ('CVE-2024-31228', 'a long pattern overflowed the stack', 'FUNCTION LIST LIBRARYNAME ' + '*a' * 200000, []),
    ('CVE-2024-31228', 'the same in a rule for users', 'ACL SETUSER x %R~' + '*a' * 100000, b'OK'),
    ('CVE-2022-36021', 'a pattern took exponential time', 'FUNCTION LIST LIBRARYNAME ' + 'a*' * 60 + 'b', []),
    *[('CVE-2024-51741', 'a selector that is none ended the server', 'ACL SETUSER x ' + rule, Fails(''))
      for rule in ('(', ')', '(%', '(%~)', '(%R', '(%RW~* (+get))', '%', '%R', '%~x', '(+@all))', '((+@all)')],
]


def test_commands_of_these_kinds_do_no_harm(lab):
    node = lab.node({})
    node.call('FUNCTION', 'LOAD', "#!lua name=%s\nredis.register_function('f', function() end)" % ('a' * 100))
    with node.connect(timeout=20) as connection:
        for number, fault, command, expected in COMMANDS:
            got = answer(connection, *command.split())
            assert agrees(got, expected), (number, fault, command[:100], got)
            assert connection.call('ECHO', number) == number.encode()


NO_REQUESTS = [b'*1\r\n$100000\r\nx', b'*1\r\n$2147483647\r\nx', b'*1\r\n$-5\r\nx\r\n', b'*100000\r\n$1\r\ns\r\n', b'*-1\r\n', b'*0\r\n',
               b'*1\r\n$1\r\n', b'*1\r\ns\r\n', b'$1\r\ns\r\n', b'*\r\n', b'*1', b'\0' * 100, b'x' * 100000]


def debug(connection, mode, script):
    assert connection.call('SCRIPT', 'DEBUG', mode) == b'OK'
    connection.send('EVAL', script, 0)
    return connection.read()


@pytest.mark.parametrize('mode', ['YES', 'SYNC'])
def test_the_debugger_reads_no_more_than_it_was_sent(lab, mode):
    """CVE-2021-32672"""
    node = lab.node({})
    for request in NO_REQUESTS:
        with node.connect() as connection:
            debug(connection, mode, 'return 1')
            with contextlib.suppress(OSError):  # The server may close the connection before it has all.
                connection.socket.sendall(request)
        wait_for(lambda: node.call('PING') == b'PONG', 'the server serves others')
    assert node.is_running()


def test_the_debugger_keeps_its_interpreter(lab):
    """CVE-2026-136155: it used one that SCRIPT FLUSH had given back."""
    node = lab.node({})
    with node.connect() as connection, node.connect() as other:
        debug(connection, 'YES', 'local a = {1}\nlocal b = #a\nreturn b')
        for words in (['SCRIPT', 'FLUSH', 'SYNC'], ['FUNCTION', 'FLUSH', 'SYNC'], ['EVAL', 'collectgarbage() return 1', 0]):
            answer(other, *words)
        connection.send('s')
        connection.read()
        connection.send('c')
        assert connection.read() == [b'<endsession>'] and connection.read() == 1
    with node.connect() as connection:  # By the debugger itself.
        debug(connection, 'SYNC', 'local a = {1}\nreturn #a')
        connection.send('r', 'SCRIPT', 'FLUSH', 'SYNC')
        connection.read()
        connection.send('c')
        assert connection.read() == [b'<endsession>'] and connection.read() == 1
    assert node.call('EVAL', 'return 2', 0) == 2


ENDS_ITSELF = [  # CVE-2026-125947: a function called a command that gave back the interpreter in which it ran.
    'FUNCTION FLUSH', 'FUNCTION DELETE ends', 'FUNCTION RESTORE x FLUSH', 'FUNCTION LOAD x', 'SCRIPT FLUSH', 'SCRIPT LOAD x', 'DEBUG RELOAD',
    'DEBUG LOADAOF', 'CLUSTER RESET', 'REPLICAOF NO ONE', 'REPLICAOF 127.0.0.1 1', 'SLAVEOF NO ONE', 'FAILOVER', 'SHUTDOWN NOSAVE', 'EVAL x 0',
    'FCALL x 0', 'MULTI', 'EXEC', 'RESET', 'QUIT', 'HELLO 3', 'AUTH x', 'CLIENT KILL TYPE normal', 'MONITOR', 'PSYNC ? -1', 'SYNC', 'SAVE',
]


def test_no_script_takes_away_what_it_runs_on(lab):
    node = lab.node({'enable-debug-command': 'yes'})
    node.call('FUNCTION', 'LOAD', "#!lua name=ends\nredis.register_function('f', function(_, words) return redis.call(unpack(words)) end)")
    with node.connect() as connection:
        for command in ENDS_ITSELF:
            for words in (['EVAL', 'return redis.call(unpack(ARGV))', 0], ['FCALL', 'f', 0]):
                assert 'not allowed from script' in str(answer(connection, *words, *command.split())), command


@pytest.mark.parametrize('command', [['REPLICATE'], ['REPLICATE', 'NO', 'ONE'], ['FAILOVER', 'TAKEOVER']])
def test_a_function_that_changes_its_nodes_role(lab, command):
    """CVE-2026-125947 in a cluster: the function ends as if nothing had happened."""
    nodes = [lab.node({'cluster-enabled': 'yes'}) for _ in range(2)]
    nodes[0].call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    nodes[1].call('CLUSTER', 'MEET', '127.0.0.1', nodes[0].port)
    Cluster(nodes).wait_applied()
    body = "redis.pcall('CLUSTER', unpack(words)) collectgarbage() local t = {} for i = 1, 1e5 do t[i % 100] = 'x' .. i end return #t"
    nodes[1].call('FUNCTION', 'LOAD', "#!lua name=l\nredis.register_function{function_name='f', flags={'no-writes', 'allow-stale'}, "
                  "callback=function(_, words) %s end}" % body)
    words = command + ([nodes[0].id] if command == ['REPLICATE'] else [])
    assert nodes[1].call('FCALL', 'f', 0, *words, timeout=30) == 99
    assert nodes[1].call('PING') == b'PONG'


def test_a_function_runs_while_its_replica_is_filled(lab):
    """CVE-2026-23631: on a writable replica a synchronisation gave back the interpreter of a function that ran."""
    primary = lab.node({'repl-diskless-sync-delay': 0})
    primary.call('FUNCTION', 'LOAD', "#!lua name=new\nredis.register_function('g', function() return 2 end)")
    replica = lab.node({'replica-read-only': 'no', 'busy-reply-threshold': 20})
    slow = "local began, n = os.clock(), 0 repeat n = n + 1 local t = {n .. 'x'} redis.call('TIME') until os.clock() > began + 1 return 1"
    replica.call('FUNCTION', 'LOAD', "#!lua name=old\nredis.register_function('f', function() %s end)" % slow)
    with replica.connect(timeout=60) as connection:
        primary.pause()  # The function must begin before the load.
        replica.call('REPLICAOF', '127.0.0.1', primary.port)
        connection.send('FCALL', 'f', 0)
        wait_for(lambda: 'Slow script detected' in replica.log_text(), 'the function runs', every=0.005)
        primary.resume()
        assert connection.read() == 1
    wait_for(lambda: answer(replica, 'FCALL', 'g', 0) == 2, 'the libraries of the primary are there')
