"""dunlin-cli's modes for monitoring, bulk data and scripts, compared with redis-cli where that has them."""
import contextlib
import itertools
import os
import pathlib
import re
import signal
import socket
import subprocess
import threading
import time

import pytest

from harness import DUNLIN_CLI, REDIS_CLI, run, wait_for
from terminal import Terminal

ENVIRONMENT = {'PATH': os.environ['PATH'], 'TERM': 'xterm', 'HOME': '/dev/null', 'LC_ALL': 'C'}
TIMEOUT_S = 60


@pytest.fixture(scope='module')
def as_redis(tmp_path_factory):
    """The tool under the name whose texts it then has."""
    link = str(tmp_path_factory.mktemp('bin') / 'redis-cli')
    os.symlink(os.path.abspath(DUNLIN_CLI), link)
    return link


def tool(node, *words, binary=DUNLIN_CLI, stdin=b'', timeout=TIMEOUT_S, folder=None):
    """Status, output and errors."""
    done = subprocess.run([binary, '-p', str(node.port), *words], input=stdin, capture_output=True, env=ENVIRONMENT,
                          timeout=timeout, cwd=folder)
    return done.returncode, done.stdout.decode('latin-1'), done.stderr.decode('latin-1')


class Running:
    """The tool in a mode that does not end by itself. Its lines are read as they come."""

    def __init__(self, node, *words, binary=DUNLIN_CLI):
        self.process = subprocess.Popen([binary, '-p', str(node.port), *words], env=ENVIRONMENT, text=True,
                                        stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()

    def lines(self, count):
        return [self.process.stdout.readline() for _ in range(count)]


# ---- watching ----

def test_stat_has_the_columns_of_redis_cli(lab, as_redis):
    node = lab.redis()
    node.client().mset({'a': 1, 'b': 2})
    with Running(node, '--stat', '-i', '0.05', binary=as_redis) as ours:
        lines = ours.lines(23)
    assert lines[0] == '------- data ------ --------------------- load -------------------- - child -\n'
    assert lines[1] == 'keys       mem      clients blocked requests            connections          \n'
    row = r'2          \d+\.\d\d[KM] +\d+ +0 +\d+ \(\+%s\) +\d+ +\n'
    assert re.fullmatch(row % 0, lines[2]) and re.fullmatch(row % 1, lines[3]), lines
    assert len(lines[2]) == len(lines[1]) - 9
    assert lines[22] == lines[0], 'the header comes again after 20 rows'


def test_stat_survives_a_restart_of_the_server(lab):
    node = lab.node()
    node.client().mset({'a': 1, 'b': 2})
    with Running(node, '--stat', '-i', '0.05') as ours:
        assert ours.lines(3)[2].startswith('2 ')
        node.stop()
        node.start()
        wait_for(lambda: ours.lines(1)[0].startswith('0 '), 'figures of the new server')


def test_refused_questions_end_the_modes(lab):
    node = lab.node({'requirepass': 'x'})
    assert tool(node, '--stat') == (1, '', 'ERROR: NOAUTH Authentication required.\n')
    assert tool(node, '--lru-test', '10') == (1, '', 'ERROR: NOAUTH Authentication required.\n')


@pytest.mark.parametrize('style, form', [
    ('--raw', r'\d+ \d+ \d+\.\d\d \d+\n'),
    ('--csv', r'\d+,\d+,\d+\.\d\d,\d+\n'),
    ('--json', r'\{"min": \d+, "max": \d+, "avg": \d+\.\d\d, "count": \d+\}\n')])
def test_latency_is_one_line_for_programs(lab, style, form):
    node = lab.node()
    status, out, err = tool(node, style, '--latency', '-i', '0.1')
    assert (status, err) == (0, '') and re.fullmatch(form, out), out
    with Running(node, style, '--latency-history', '-i', '0.05') as ours:
        for line in ours.lines(3):
            assert re.fullmatch(form, line), line


@pytest.mark.real_kernel('a controlling terminal')
def test_latency_at_a_terminal(lab):
    node = lab.node()
    figures = rb'\x1b\[0G\x1b\[2Kmin: \d+, max: \d+, avg: \d+\.\d\d \(%s samples\)'
    with Terminal([DUNLIN_CLI, '-p', str(node.port), '--latency'], ENVIRONMENT) as terminal:
        terminal.expect(b'(3 samples)')
        assert re.match(figures % b'1' + figures % b'2' + figures % b'3', terminal.seen), terminal.seen
    with Terminal([DUNLIN_CLI, '-p', str(node.port), '--latency-history', '-i', '0.05'], ENVIRONMENT) as terminal:
        terminal.expect(b' seconds range\r\n\x1b[0G\x1b[2Kmin: ')
        assert re.search(rb' samples\) -- 0\.\d\d seconds range\r\n', terminal.seen)


def spectrum(node, binary, *words):
    """The legend, and the first row without its colours."""
    with Terminal([binary, '-p', str(node.port), '--latency-dist', '-i', '0.2', *words], ENVIRONMENT) as terminal:
        terminal.expect(b'?\x1b[0m')
    legend, row = re.match(rb'(.*\x1b\[0m\r\n-+\r\n)(.*\?\x1b\[0m)', terminal.seen, re.DOTALL).groups()
    return legend, re.sub(rb'48;5;\d+m', b'', row)


@pytest.mark.real_kernel('a controlling terminal')
def test_the_spectrum_of_latencies_is_that_of_redis_cli(lab):
    node = lab.redis()
    assert spectrum(node, DUNLIN_CLI) == spectrum(node, REDIS_CLI)
    assert spectrum(node, DUNLIN_CLI, '--mono') == spectrum(node, REDIS_CLI, '--mono')


def test_intrinsic_latency_needs_no_server_and_can_be_interrupted():
    process = subprocess.Popen([DUNLIN_CLI, '-p', '1', '--intrinsic-latency', '100'], env=ENVIRONMENT, text=True,
                               stdout=subprocess.PIPE)
    first = process.stdout.readline()
    process.send_signal(signal.SIGINT)
    rest = process.communicate(timeout=TIMEOUT_S)[0]
    assert re.fullmatch(r'Max latency so far: \d+ microseconds\.\n', first)
    assert process.returncode == 0
    assert re.search(r'\n\n\d+ total runs \(avg latency: [\d.]+ microseconds / [\d.]+ nanoseconds per run\)\.\n'
                     r'Worst run took \d+x longer than the average latency\.\n$', '\n' + rest), rest


def test_the_cache_test_counts_hits_and_misses(lab):
    node = lab.node()
    with Running(node, '--lru-test', '100') as ours:
        lines = ours.lines(2)
    for line in lines:
        form = r'(\d+) Gets/sec \| Hits: (\d+) \((\d+\.\d\d)%\) \| Misses: (\d+) \(\d+\.\d\d%\)\n'
        gets, hits, share, misses = re.fullmatch(form, line).groups()
        assert int(gets) == int(hits) + int(misses) and float(share) > 90
    assert 0 < node.client().dbsize() <= 100


# ---- snapshots and the replication stream ----

@pytest.mark.parametrize('diskless', ['yes', 'no'])
@pytest.mark.parametrize('kind', ['node', 'redis'])
def test_a_snapshot_is_fetched_whole(lab, as_redis, tmp_path, kind, diskless):
    node = getattr(lab, kind)({'repl-diskless-sync': diskless, 'repl-diskless-sync-delay': 0})
    node.client().mset({'key:%d' % i: 'v' * i for i in range(2000)})
    path = tmp_path / 'dump.rdb'
    path.write_bytes(b'older and longer' * 1000000)
    status, out, err = tool(node, '--rdb', str(path), binary=as_redis)
    assert (status, out) == (0, ''), err
    steps = (r'sending REPLCONF capa eof\nsending REPLCONF rdb-only 1\nSYNC sent to master, writing '
             r"(%d bytes|bytes of bulk transfer until EOF marker) to '.*/dump.rdb'\n"
             r'Transfer finished with success( after %d bytes|\.)\n')
    assert re.fullmatch(steps % (path.stat().st_size, path.stat().st_size), err), err
    assert os.listdir(tmp_path) == ['dump.rdb']
    loaded = lab.node({'dbfilename': 'dump.rdb', 'save': '3600 1'}, start=False)
    os.replace(path, os.path.join(loaded.folder, 'dump.rdb'))
    assert loaded.start().client().dbsize() == 2000

    done = subprocess.run([as_redis, '-p', str(node.port), '--rdb', '-'], capture_output=True, env=ENVIRONMENT,
                          timeout=TIMEOUT_S)
    assert done.returncode == 0 and done.stdout.startswith(b'REDIS') and b'key:1999' in done.stdout
    status, _, err = tool(node, '--functions-rdb', str(path), binary=as_redis)
    assert status == 0 and 'sending REPLCONF rdb-filter-only functions\n' in err
    assert b'key:1999' not in path.read_bytes()


def test_a_snapshot_that_cannot_be_had_leaves_no_file(lab, as_redis, tmp_path):
    replica = lab.node({'replicaof': '127.0.0.1 1'})
    path = tmp_path / 'dump.rdb'
    path.write_bytes(b'old')
    for words, text in ((['--rdb', str(path)], 'SYNC with master failed: -NOMASTERLINK '),
                        (['--rdb', '/dev/null/x'], "Error opening '/dev/null/x': Not a directory\n")):
        status, out, err = tool(replica, *words, binary=as_redis)
        assert (status, out) == (1, '') and text in err, err
    assert path.read_bytes() == b'old' and os.listdir(tmp_path) == ['dump.rdb']


@pytest.mark.parametrize('kind', ['node', 'redis'])
@pytest.mark.parametrize('words', [['--replica'], ['--slave'], ['SYNC'], ['psync', '?', '-1']])
def test_the_replication_stream_is_shown(lab, kind, words):
    node = getattr(lab, kind)({'repl-diskless-sync-delay': 0})
    client = node.client()
    with Running(node, *words) as ours:
        wait_for(lambda: node.info('replication').get('slave0', '').find('state=online') > 0, 'a replica')
        client.set('a key', 'b\n')
        lines = []
        for line in itertools.islice(ours.process.stdout, 20):
            lines += [] if '"ping"' in line.lower() else [line]
            if 'a key' in line:
                break
    assert lines[-2:] == ['"SELECT","0"\n', lines[-1]], lines
    assert lines[-1].lower() == '"set","a key","b\\n"\n'


@pytest.mark.parametrize('kind', ['node', 'redis'])
def test_the_stream_goes_on_where_a_replica_left(lab, kind):
    node = getattr(lab, kind)({'repl-diskless-sync-delay': 0})
    with Running(node, 'SYNC'):  # From now on there is a backlog.
        wait_for(lambda: node.info('replication').get('slave0', '').find('state=online') > 0, 'a replica')
        info = node.info('replication')
        node.call('SET', 'a', 'b')
        node.call('SET', 'c', 'd')  # Otherwise the third line is a ping, ten seconds later.
    offset = str(int(info['master_repl_offset']) + 1)
    with Running(node, 'PSYNC', info['master_replid'], offset) as ours:
        assert ours.lines(1) == ['Entering replica output mode...  (press Ctrl-C to quit)\n']
        lines = [line.lower() for line in ours.lines(3)]
        assert '"set","a","b"\n' in lines, lines
        assert ours.process.stderr.readline().startswith('PSYNC replied +CONTINUE')
        assert ours.process.stderr.readline() == 'Partial resync with master...\n'


def test_an_interrupted_snapshot_leaves_no_file(lab, tmp_path):
    node = lab.redis({'rdb-key-save-delay': 1000})  # Microseconds a key: ten seconds in all.
    node.client().mset({'key:%d' % i: 'v' * 1000 for i in range(10000)})
    process = subprocess.Popen([DUNLIN_CLI, '-p', str(node.port), '--rdb', str(tmp_path / 'dump.rdb')], env=ENVIRONMENT,
                               stderr=subprocess.PIPE)
    part = tmp_path / 'dump.rdb.part'
    wait_for(lambda: part.exists() and part.stat().st_size > 0, 'a part of the file')
    process.send_signal(signal.SIGINT)
    assert process.communicate(timeout=TIMEOUT_S)[1].endswith(b'Interrupted\n') and process.returncode == 130
    assert not os.listdir(tmp_path)


@pytest.mark.real_kernel('a controlling terminal')
def test_the_progress_of_a_snapshot_is_shown_at_a_terminal(lab, tmp_path):
    node = lab.redis({'rdb-key-save-delay': 200})
    node.client().mset({'key:%d' % i: 'v' * 1000 for i in range(5000)})
    with Terminal([DUNLIN_CLI, '-p', str(node.port), '--rdb', str(tmp_path / 'dump.rdb')], ENVIRONMENT) as terminal:
        terminal.expect(b'Transfer finished with success')
        assert re.search(rb'\r\x1b\[0K[\d.]+[KM]', terminal.seen), terminal.seen


@pytest.mark.real_kernel('a controlling terminal')
def test_the_stream_at_a_terminal_ends_with_ctrl_c(lab):
    node = lab.node({'repl-diskless-sync-delay': 0})
    prompt = b'127.0.0.1:%d> ' % node.port
    with Terminal([DUNLIN_CLI, '-p', str(node.port)], ENVIRONMENT) as terminal:
        terminal.expect(prompt)
        terminal.type(b'sync\r', b'Entering replica output mode...  (press Ctrl-C to quit)\r\n')
        terminal.expect(b'Logging commands from master.\r\n')
        terminal.type(b'\x03', prompt)
        terminal.type(b'ping\r', b'PONG\r\n')


# ---- commands in bulk ----

PIPED = [
    b'SET a 1\r\nGET a\r\n',
    b'*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n*2\r\n$4\r\nINCR\r\n$1\r\na\r\n',
    b'*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n*1\r\n$3\r\nfoo\r\n',
    b'*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1',
    b'',
]


@pytest.mark.parametrize('stdin', PIPED)
def test_pipe_counts_like_redis_cli(lab, as_redis, stdin):
    node = lab.redis()
    assert tool(node, '--pipe', binary=as_redis, stdin=stdin) == tool(node, '--pipe', binary=REDIS_CLI, stdin=stdin)


def test_pipe_tells_of_silence_bad_lines_and_a_lost_server(lab):
    node = lab.node()
    half = b'*3\r\n$3\r\nSET\r\n$1\r\na\r\n$100\r\n1'
    assert tool(node, '--pipe', '--pipe-timeout', '1', stdin=half) == (
        1, 'All data transferred. Waiting for the last reply...\nerrors: 1, replies: 0\n',
        'No replies for 1 seconds: exiting.\n')
    status, out, err = tool(node, '--pipe', stdin=b'SET a "x\nSET b "y z"\nGET b\n')
    assert (status, err) == (1, 'Invalid argument(s) in line 1\n') and out.endswith('errors: 1, replies: 2\n')
    status, out, err = tool(node, '--pipe', stdin=b'SET a 1\nSHUTDOWN NOSAVE\n')
    assert status == 1 and err.startswith('Error reading replies from server: ') and out.endswith('replies: 1\n')


def protocol(*words):
    return b'*%d\r\n' % len(words) + b''.join(b'$%d\r\n%s\r\n' % (len(word), word) for word in words)


def test_pipe_keeps_the_pace_of_large_inputs(lab):
    node = lab.node()
    stdin = b''.join(protocol(b'SET', b'key:%d' % i, b'v' * 100) for i in range(100000))
    status, out, err = tool(node, '--pipe', '--pipe-progress', stdin=stdin)
    assert status == 0 and out.endswith('errors: 0, replies: 100000\n')
    assert all(re.fullmatch(r'[\d.]+\w sent \(.*/s\), \d+ replies \(\d+/s\), 0 errors', line) for line in err.splitlines())
    assert node.client().dbsize() == 100000


def test_pipe_into_a_cluster_while_slots_move(lab):
    """Each command reaches the node that has its key, in order, also when that node changes on the way."""
    cluster = lab.cluster(primaries=3, replicas=0)
    first, second = cluster.primaries()[:2]
    process = subprocess.Popen([DUNLIN_CLI, '-c', '-p', str(first.port), '--pipe'], env=ENVIRONMENT, text=False,
                               stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    mover = subprocess.Popen(
        [DUNLIN_CLI, '--cluster', 'reshard', first.address, '--cluster-from', first.call('CLUSTER', 'MYID').decode(),
         '--cluster-to', second.call('CLUSTER', 'MYID').decode(), '--cluster-slots', '200', '--cluster-yes'],
        stdout=subprocess.DEVNULL, env=ENVIRONMENT)
    rounds = 0
    while mover.poll() is None or rounds < 20:
        for i in range(500):
            process.stdin.write(protocol(b'RPUSH', b'list:%d' % i, b'%d' % rounds))
        rounds += 1
    process.stdin.write(protocol(b'EVAL', b'return redis.call("set", KEYS[1], ARGV[1])', b'1', b'by script', b'x'))
    process.stdin.write(protocol(b'PING') + protocol(b'MULTI'))
    out, err = process.communicate(timeout=TIMEOUT_S)
    assert mover.returncode == 0
    assert err == b'MULTI cannot be piped into a cluster: its commands may go to many nodes\n'
    assert out.endswith(b'errors: 1, replies: %d\n' % (rounds * 500 + 2)), out
    wanted = ''.join('%d\n' % i for i in range(rounds))
    for i in range(0, 500, 50):
        assert run(DUNLIN_CLI, '-c', '-p', first.port, 'lrange', 'list:%d' % i, 0, -1).stdout == wanted
    assert run(DUNLIN_CLI, '-c', '-p', second.port, 'get', 'by script').stdout == 'x\n'


@pytest.mark.parametrize('coverage', ['yes', 'no'])
def test_pipe_stops_when_a_node_is_gone(lab, coverage):
    """Soon, and not once for each of its keys."""
    cluster = lab.cluster(primaries=3, replicas=0, options={'cluster-require-full-coverage': coverage})
    node, gone = cluster.nodes[:2]
    gone.kill()
    stdin = b''.join(protocol(b'SET', b'key:%d' % i, b'v') for i in range(50000))
    status, out, err = tool(node, '-c', '--pipe', stdin=stdin)
    assert status == 1 and 'Last reply' not in out and re.search(r'errors: \d+, replies: \d+\n$', out)
    assert '; no more is sent.\n' in err and len(err.splitlines()) < 10, err[-1000:]


# ---- scripts ----

def test_eval_is_that_of_redis_cli(lab, as_redis, tmp_path):
    node = lab.redis()
    (tmp_path / 'lists.lua').write_text('return {KEYS, ARGV}')
    (tmp_path / 'error.lua').write_text('return redis.error_reply("ERR no")')
    (tmp_path / 'broken.lua').write_text('syntax(')
    for words in (['lists.lua', 'k1', 'k2', ',', 'a1', 'a2'], ['lists.lua', 'k'], ['lists.lua', ',', 'a'], ['lists.lua'],
                  ['lists.lua', 'k,', 'a'], ['error.lua'], ['broken.lua'], ['absent.lua'], []):
        for before in ([], ['-e'], ['--csv'], ['-r', '2']):
            arguments = [*before, '--eval', *words]
            assert tool(node, *arguments, binary=as_redis, folder=tmp_path) == tool(
                node, *arguments, binary=REDIS_CLI, folder=tmp_path), arguments


@pytest.mark.real_kernel('opening a FIFO blocks')
def test_a_script_may_come_through_a_pipe(lab, tmp_path):
    node = lab.node()
    assert tool(node, '--eval', '/dev/stdin', 'k', ',', 'a', stdin=b'return KEYS[1] .. ARGV[1]') == (0, 'ka\n', '')
    fifo = str(tmp_path / 'fifo')
    os.mkfifo(fifo)
    writer = subprocess.Popen(['sh', '-c', 'echo "return 7" > "$0"', fifo])
    assert tool(node, '--eval', fifo) == (0, '7\n', '')
    assert writer.wait(TIMEOUT_S) == 0


def without_colours(text):
    return re.sub(r'\x1b\[[\d;]*m', '', text)


@pytest.mark.parametrize('mode', ['--ldb', '--ldb-sync-mode'])
def test_the_lua_debugger(lab, as_redis, tmp_path, mode):
    node = lab.node()
    (tmp_path / 'set.lua').write_text('local a = 1\nredis.call("set", KEYS[1], ARGV[1])\nreturn {a, "b"}\n')
    keys = b's\np a\ne return "x y", 2\nnonsense here\nc\nexists k\n'
    arguments = [mode, '--eval', 'set.lua', 'k', ',', 'v']
    ours = tool(node, *arguments, binary=as_redis, stdin=keys, folder=tmp_path)
    node.client().flushall()
    theirs = tool(node, *arguments, binary=REDIS_CLI, stdin=keys, folder=tmp_path)
    assert ours == (theirs[0], without_colours(theirs[1]), theirs[2])


@pytest.mark.real_kernel('a controlling terminal')
def test_the_lua_debugger_at_a_terminal(lab, tmp_path):
    node = lab.node()
    script = tmp_path / 'one.lua'
    script.write_text('return 1')
    with Terminal([DUNLIN_CLI, '-p', str(node.port), '--ldb', '--eval', str(script)], ENVIRONMENT) as terminal:
        terminal.expect(b'lua debugger> ')
        assert b'\x1b[0;33;49m-> 1   return 1\x1b[0m\r\n' in terminal.seen
        terminal.type(b'c\r', b'(integer) 1\r\n\r\n(Lua debugging session ended -- dataset changes rolled back)\r\n')
        terminal.expect(b'127.0.0.1:%d> ' % node.port)
        script.write_text('return 2')
        terminal.type(b'restart\r', b'lua debugger> ')
        terminal.type(b'c\r', b'(integer) 2\r\n')
        terminal.type(b'quit\r', b'quit')
        assert terminal.end() == 0


# ---- servers that answer nonsense ----

class Parrot:
    """Answers whatever it is sent with the same bytes."""

    def __init__(self, answer):
        self.answer = answer
        self.listener = socket.create_server(('127.0.0.1', 0), backlog=64)
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):  # Closed: the test is over.
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, connection):
        with contextlib.suppress(OSError), connection:
            while connection.recv(65536):
                connection.sendall(self.answer)


ENDLESS_S = 1.0


@pytest.mark.parametrize('answer', [
    b'*0\r\n', b'*2\r\n*1\r\n$-1\r\n:5\r\n', b'$-1\r\n', b':7\r\n', b'$0\r\n\r\n', b'*1\r\n+<endsession>\r\n', b'$5\r\nREDIS',
    b'%1\r\n+a\r\n*0\r\n', b'-MOVED 99999 :0\r\n', b'-ASK 1 127.0.0.1:1\r\n', b'+FULLRESYNC\r\n', b'$EOF:x\r\n',
    b'\x15\x03\x01\x00\x02\x02\x28', b'>2\r\n+message\r\n+a\r\n', b'\xff' * 100], ids=lambda answer: repr(answer)[2:16])
def test_no_answer_crashes_a_mode(tmp_path, answer):
    parrot = Parrot(answer)
    (tmp_path / 'one.lua').write_text('return 1')
    modes = [['--stat', '-i', '0.1'], ['--latency', '-i', '0.1'], ['--latency-dist', '-i', '0.1'], ['--lru-test', '10'],
             ['--rdb', 'dump'], ['--functions-rdb', 'functions'], ['--replica'], ['PSYNC', '?', '-1'], ['--pipe'],
             ['-c', '--pipe'], ['--eval', 'one.lua'], ['--ldb', '--eval', 'one.lua'], ['-c', 'GET', 'a'], ['subscribe', 'a']]
    (tmp_path / 'stdin').write_text('SET a 1\ns\n')
    processes = []
    for mode in modes:
        with open(tmp_path / 'stdin') as stdin:
            processes.append(subprocess.Popen([DUNLIN_CLI, '-p', str(parrot.port), *mode], env=ENVIRONMENT, cwd=tmp_path,
                                              stdin=stdin, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE))
    time.sleep(ENDLESS_S)  # Some of them go on for ever, and rightly.
    for mode, process in zip(modes, processes):
        process.terminate()
        err = process.communicate(timeout=TIMEOUT_S)[1]
        assert process.returncode in (0, 1, -signal.SIGTERM, 128 + signal.SIGTERM), (mode, err[-2000:])
        assert b'runtime error' not in err and b'Sanitizer' not in err, (mode, err[-2000:])
    parrot.listener.close()
    assert not [name for name in os.listdir(tmp_path) if name not in ('one.lua', 'stdin')]


@pytest.mark.parametrize('name', ['dunlin-cli', 'redis-cli'])
def test_no_mode_ignores_an_option_silently(lab, tmp_path, name):
    node = lab.node()
    node.call('SET', 'key', 1)
    (program := tmp_path / name).symlink_to(os.path.abspath(DUNLIN_CLI))

    def attempt(line):
        return run(program, '-p', node.port, *line.split(), check=False, stdin='FLUSHALL\r\n')

    for line in ('--plan FLUSHALL', '--cluster-simulate FLUSHALL', '--cluster-simulate', '--dry-run --pipe', '--type hash FLUSHALL',
                 '--pipe-progress FLUSHALL', '--percentiles --stat', '--tls-check-name FLUSHALL'):
        done = attempt(line)
        assert done.returncode == 1 and f'Option {line.split()[0]} ' in done.stderr and node.call('DBSIZE') == 1, line
    for line, output in (('--pattern other GET key', '1'), ('--cluster-yes GET key', '1'), ('-r 2 --scan', 'key'),
                         ('--cacert absent.pem GET key', '1'), ('--scan --bigkeys', 'Sampled 1 keys')):
        done = attempt(line)
        assert done.returncode == 0 and output in done.stdout and f'option {line.split()[0]} is ignored' in done.stderr, line
    assert "the arguments from 'other*' on are ignored" in attempt('--scan other*').stderr


def test_pipe_replays_an_append_only_file(lab):
    source, target = lab.node({'appendonly': 'yes', 'appendfsync': 'always', 'aof-timestamp-enabled': 'yes'}), lab.node()
    values = {'short': b'1', 'long': b'x' * 200000, 'tricky': b'a\r\n#DURABLE:1:2\r\nb'}
    for key, value in values.items():
        source.call('SET', key, value)
    source.stop()
    (path,) = pathlib.Path(source.folder).glob('appendonlydir/*.incr.aof')
    done = subprocess.run([DUNLIN_CLI, '-p', str(target.port), '--pipe'], input=path.read_bytes(), capture_output=True, timeout=60)
    assert done.returncode == 0, done.stderr
    assert target.call('MGET', *values) == list(values.values())
