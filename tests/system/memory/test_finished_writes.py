"""Only the operator's limits and the end of memory stop a script or transaction that has written, or drop what it has popped."""
import contextlib
import pathlib
import threading
from collections.abc import Iterator

import pytest

from harness import Lab, Node, StartFailed, wait_for
from resp import Closed, Connection, ReplyError, encode
from test_account_bounds import bound, closed_count, connect_slow_reader, start
from test_memory_accounts import MB
from test_memory_limit import Container

JOB = b'j' * 10000
JOBS = 2400  # More than any account but that of data may hold beside them.
POP = f"redis.call('LPOP', 'jobs', {JOBS})"
GREEDY = "local t = {} for i = 1, 800 do t[i] = i .. string.rep('x', 100000) end return #t"  # Above 64 MB.
WRITE = "redis.call('SET', 'k', 1) "


def with_jobs(lab: Lab, options: dict[str, str] | None = None) -> Node:
    node = start(lab, {'maxmemory-policy': 'noeviction', **(options or {})}, workers=2)
    for _ in range(JOBS // 100):
        node.call('RPUSH', 'jobs', *[JOB] * 100)
    wait_for(lambda: bound(node, 'clients') < JOBS * len(JOB), 'the bounds follow the data')
    return node


def transact(connection: Connection, *commands: list[str | int]) -> list:
    connection.call('MULTI')
    for words in commands:
        connection.call(*words)
    return connection.call('EXEC')


@contextlib.contextmanager
def queueing(connection: Connection) -> Iterator[list[bytes]]:
    """Keeps adding to an open transaction, and yields what it has echoed. A client that is silent in a transaction for a
    second is slow, and may be closed for its memory. On a busy machine the block can take that long."""
    queued, is_over = [], threading.Event()

    def send() -> None:
        while not is_over.wait(0.1):
            queued.append(b'p' * 600)
            connection.send('ECHO', queued[-1])
    sender = threading.Thread(target=send)
    sender.start()
    try:
        yield queued
    finally:
        is_over.set()
        sender.join()


def test_a_script_moves_all_its_jobs(lab: Lab) -> None:
    node = with_jobs(lab)
    assert node.call('EVAL', f"for _, job in ipairs({POP}) do redis.call('RPUSH', 'running', job) end return 1", 0) == 1
    assert node.call('LLEN', 'running') == JOBS


def test_only_a_write_lifts_the_bound_of_scripts(lab: Lab) -> None:
    node = Container(lab).node(160 * MB, {'maxmemory': '75%', 'maxmemory-policy': 'volatile-lru'})
    node.call('FUNCTION', 'LOAD', f"#!lua name=l\nredis.register_function('f', function() {WRITE}{GREEDY} end)")
    with node.connect() as connection:
        connection.call_all(['EVAL', "redis.call('SET', KEYS[1], string.rep('x', 1e6), 'EX', 9999)", 1, n] for n in range(90))
        with pytest.raises(ReplyError, match='not enough memory'):
            connection.call('EVAL', GREEDY, 0)
        assert 'not enough memory' in str(transact(connection, ['EVAL', GREEDY, 0])[0])
        assert connection.call('EVAL', WRITE + GREEDY, 0) == 800
        assert connection.call('FCALL', 'f', 0) == 800
        assert transact(connection, ['SET', 'k', 1], ['EVAL', GREEDY, 0]) == [b'OK', 800]
        connection.call('FLUSHALL')
    wait_for(lambda: node.used_memory() < 16 * MB, 'the memory is given back')


def test_a_script_may_use_the_headroom_before_it_writes(lab: Lab) -> None:
    node = start(lab)
    count = bound(node, 'scripts') // 1000000 + 1
    assert node.call('EVAL', f"local t = {{}} for i = 1, {count} do t[i] = i .. string.rep('x', 1e6) end return #t", 0) == count


def test_a_limit_of_the_operator_also_ends_a_script_that_has_written(lab: Lab) -> None:
    node = lab.node()
    huge = WRITE + "return #string.rep('x', 280 * 2^20)"  # It is there twice for a moment.
    assert node.call('EVAL', huge, 0) == 280 * MB
    node.call('CONFIG', 'SET', 'script-memory-limit', '512mb')
    with pytest.raises(ReplyError, match='not enough memory'):
        node.call('EVAL', huge, 0)
    for value in ('512mb', 'auto'):
        node.call('CONFIG', 'SET', 'script-memory-limit', value)
        node.call('CONFIG', 'REWRITE')
        assert f'script-memory-limit {value}\n' in pathlib.Path(node.conf_path).read_text(encoding='utf-8')


@pytest.mark.parametrize('commands', [
    [['EVAL', 'return ' + POP, 0]],
    [['LPOP', 'jobs', JOBS]],
    [['MULTI'], ['LPOP', 'jobs', JOBS], ['EXEC']],
    [['MULTI'], ['LRANGE', 'jobs', 0, -1], ['DEL', 'jobs'], ['EXEC']],
    [['MULTI'], ['LRANGE', 'jobs', 0, -1], ['EVAL', "return redis.call('DEL', 'jobs')", 0], ['EXEC']],
])
def test_popped_jobs_reach_a_client_that_reads_late(lab: Lab, commands: list[list[str | int]]) -> None:
    node = with_jobs(lab)
    with node.connect() as connection, node.connect() as other:
        other.call('MULTI')
        other.call('ECHO', JOB)
        with queueing(other) as queued:
            connection.send_raw(b''.join(encode(*words) for words in commands))
            wait_for(lambda: node.call('EXISTS', 'jobs') == 0, 'the jobs are popped')
        connection.send('PING')
        other.send('EXEC')
        assert [other.read() for _ in queued] == [b'QUEUED'] * len(queued)
        assert other.read() == [JOB, *queued]
        replies = [connection.read() for _ in commands]
        assert (replies[-1][0] if len(commands) > 1 else replies[0]) == [JOB] * JOBS
        assert connection.read() == b'PONG'
    assert closed_count(node) == 0


def test_popped_jobs_reach_a_client_that_has_waited(lab: Lab) -> None:
    node = with_jobs(lab)
    with node.connect() as connection:
        connection.send('BLMPOP', 20, 1, 'ready', 'LEFT', 'COUNT', JOBS)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1', 'the client waits')
        node.call('RENAME', 'jobs', 'ready')
        assert connection.read() == [b'ready', [JOB] * JOBS]


@pytest.mark.parametrize('option', [{'client-output-buffer-limit': 'normal 4mb 0 0'}, {'maxmemory-clients': '4mb'}])
def test_a_limit_of_the_operator_also_closes_a_client_that_has_popped(lab: Lab, option: dict[str, str]) -> None:
    node = with_jobs(lab, option)
    with connect_slow_reader(node) as connection:
        connection.send('EVAL', 'return ' + POP, 0)
        wait_for(lambda: closed_count(node) == 1, 'the client is closed')


@pytest.mark.deep
def test_a_client_that_never_reads_its_results_can_not_fill_the_process(lab: Lab) -> None:
    node = start(lab)
    request = encode('EVAL', WRITE + "return string.rep(ARGV[1], 2)", 0, JOB * 10)
    with connect_slow_reader(node) as connection, contextlib.suppress(Closed, OSError):
        for _ in range(2000):
            connection.send_raw(request)
    wait_for(lambda: closed_count(node) == 1, 'the client is closed')


def test_picks_and_patterns_have_no_bound_after_a_write(lab: Lab) -> None:
    node = lab.node()
    node.call('SADD', 'set', JOB)
    assert node.call('EVAL', WRITE + "return #redis.call('SRANDMEMBER', 'set', -4000)", 0) == 4000
    with node.connect() as connection:
        assert len(transact(connection, ['SRANDMEMBER', 'set', -4000], ['DEL', 'set'])[0]) == 4000
    search = "return string.find(string.rep('a', 8000), '.*b' .. string.rep('c', 1000))"
    with pytest.raises(ReplyError, match='too complex'):
        node.call('EVAL', search, 0)
    assert node.call('EVAL', WRITE + search, 0) is None


def test_a_transaction_that_has_written_loads_its_script(lab: Lab) -> None:
    node = start(lab)
    with node.connect() as connection:
        with pytest.raises(ReplyError, match='used up'):
            for number in range(300):
                connection.call('SCRIPT', 'LOAD', f'return "{number:0200000d}"')
        assert len(transact(connection, ['SET', 'k', 1], ['SCRIPT', 'LOAD', f'return "{1000:0400000d}"'])[1]) == 40


def test_a_replayed_script_has_no_derived_bound(lab: Lab) -> None:
    folder = pathlib.Path(lab.folder, 'data')
    folder.mkdir()
    script = f"redis.call('SET', 'k', (function() {GREEDY} end)())"
    (folder / 'appendonly.aof').write_bytes(encode('EVAL', script, 0))
    container, options = Container(lab), {'maxmemory': '75%', 'appendonly': 'yes'}
    with pytest.raises(StartFailed, match='memory'):
        container.node(64 * MB, options, folder=str(folder))
    assert container.node(128 * MB, options, folder=str(folder)).call('GET', 'k') == b'800'
