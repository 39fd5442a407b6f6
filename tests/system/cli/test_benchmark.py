"""dunlin-benchmark: the same reports as redis-benchmark, correct latencies at a planned rate, checked values."""
import contextlib
import csv
import io
import json
import os
import re
import signal
import socket
import subprocess
import threading
import time
import xml.etree.ElementTree

import pytest

import tls_mode
from harness import REDIS_BENCHMARK, built, is_stand_in, run, wait_for

BENCHMARK = tls_mode.program(os.environ.get('DUNLIN_BENCHMARK') or built('tools/benchmark/dunlin-benchmark'))
WRONG_VALUES = 2


def bench(node, *words, **kwargs):
    return run(BENCHMARK, '-p', node.port, *words, **kwargs)


def as_named(lab, name):
    """The program by the name of another."""
    link = os.path.join(lab.folder, name)
    if not os.path.exists(link):
        os.symlink(os.path.abspath(BENCHMARK), link)
    return link


def outcome(binary, node, words):
    """Status and shape of both outputs. As bytes: carriage returns are kept."""
    done = subprocess.run([binary, '-p', str(node.port), *words], capture_output=True, timeout=60)
    return done.returncode, shape(done.stdout.decode()), shape(done.stderr.decode())


def shape(text):
    """A report without its figures, the lines that showed progress, and the rows of its tables."""
    lines = [line.rsplit('\r', 1)[-1].rstrip() for line in text.split('\n')]
    # Older ones have no XADD among the tests that run without -t.
    lines = [line for line in lines if not re.match(r'XADD: |[\d.]+% <= [\d.]+ milliseconds \(cumulative count \d+\)$', line)]
    return [re.sub(r' +', ' ', re.sub(r'\d+(\.\d+)?', '#', line)) for line in lines]


def json_of(lab, node, *words, **kwargs):
    path = os.path.join(lab.folder, 'result.json')
    bench(node, '-q', '--json', path, *words, **kwargs)
    with open(path) as text:
        return json.load(text)


@pytest.mark.skipif(not os.path.exists(REDIS_BENCHMARK), reason='no redis-benchmark')
@pytest.mark.parametrize('words', [
    ['-n', '500', '-t', 'set,lrange_100'],
    ['-n', '500', '-t', 'SET', '-c', '7', '-d', '20', '-k', '0', '--threads', '2'],
    ['-n', '300', '-q'],
    ['-n', '300', '-q', '-P', '7', '-r', '100', '-t', 'get,zadd'],
    ['-n', '300', '--csv', '-t', 'ping,mset'],
    ['-n', '300', '-q', 'set', 'key:__rand_int__', 'a b'],
    ['-n', '300', '-q', 'no-such-command'],
    ['-q', '-t', 'nothing'],
], ids=' '.join)
def test_it_reports_like_redis_benchmark(lab, words):
    node = lab.node()
    assert outcome(as_named(lab, 'redis-benchmark'), node, words) == outcome(REDIS_BENCHMARK, node, words)


def test_an_unknown_option_shows_the_usage():
    done = run(BENCHMARK, '--zzz', check=False)
    assert done.returncode == 1
    assert done.stdout.startswith('Invalid option "--zzz" or option argument missing\n\nUsage: dunlin-benchmark ')


@pytest.mark.parametrize('words', [
    '--key-dist zipf:1.1 -t set', '--ttl 60 SET __key__ v', '--key-prefix a: SET k v', '--data-size 10-20 PING', '--arrival poisson',
    '--max-backlog 5', '--sweep 10,20 --find-max p99<1ms', '--assert rps>1 --preload-only --keys 5', '--svg chart.svg -I',
    '--report full -q', '--tls-check-name'])
def test_an_option_that_the_run_would_not_obey_is_refused(lab, words):
    node = lab.node()
    done = bench(node, *words.split(), check=False)
    assert done.returncode == 1 and done.stdout.startswith(f'Option {words.split()[0]} ')
    assert node.call('DBSIZE') == 0


def test_an_option_that_redis_benchmark_ignores_causes_a_warning(lab):
    node = lab.node()
    done = bench(node, '-q', '-n', 3, '-c', 1, '-t', 'get', '--cacert', 'absent.pem', 'INCR', 'count')
    assert 'option -t is ignored' in done.stderr and 'option --cacert is ignored' in done.stderr
    assert node.call('GET', 'count') == b'3'


def test_nobody_there():
    done = run(BENCHMARK, '-p', 1, '-n', 10, check=False)
    assert done.returncode == 1 and done.stderr == 'Could not connect to server at 127.0.0.1:1: Connection refused\n'


def test_requests_arrive_as_asked_for(lab):
    node = lab.node()
    bench(node, '-q', '-n', 1000, '-P', 10, '-r', 50, '--sequential', '-d', 20, '-t', 'set')
    assert node.call('DBSIZE') == 50
    assert len(node.call('GET', 'key:%012d' % 49)) == 20
    bench(node, '-q', '-n', 40, '-c', 4, '--', 'INCR', 'one', ';', '3', 'INCR', 'three')
    assert (node.call('GET', 'one'), node.call('GET', 'three')) == (b'40', b'120')
    bench(node, '-q', '-n', 1, '-c', 1, '-x', 'SET', 'text', stdin='from\nstdin')
    assert node.call('GET', 'text') == b'from\nstdin'
    bench(node, '-q', '-n', 40, '-r', 40, '--sequential', '-t', 'zadd')
    assert node.call('ZCARD', 'myzset') == 40
    done = run(as_named(lab, 'valkey-benchmark'), '-p', node.port, '-c', 1, '-n', 101, '--', '2', 'INCR', 'a', ';', 'INCR', 'b')
    assert node.call('MGET', 'a', 'b') == [b'68', b'34'] and '102 requests completed' in done.stdout


def test_idle_connections_that_the_server_refuses_end_it(lab):
    done = bench(lab.node({'maxclients': 3}), '-c', 8, '-I', check=False)
    assert done.returncode == 1 and re.search('max number of clients|closed the connection|Could not open', done.stderr)


@pytest.mark.parametrize('protocol', [[], ['-3']], ids=['resp2', 'resp3'])
def test_it_logs_in_and_selects(lab, protocol):
    node = lab.node({'requirepass': 'secret'})
    refused = bench(node, '-q', '-n', 10, '-t', 'set', check=False)
    assert refused.returncode == 1 and 'NOAUTH' in refused.stderr
    bench(node, '-a', 'secret', '--dbnum', 3, *protocol, '-q', '-n', 100, '-t', 'set,hset')
    with node.client(password='secret', db=3) as client:
        assert client.dbsize() == 2


class Impostor(threading.Thread):
    """A server that answers every request with the same bytes; None: it closes the connection."""

    def __init__(self, answer):
        super().__init__(daemon=True)
        self.answer = answer
        self.listener = socket.create_server(('127.0.0.1', 0))
        self.port = self.listener.getsockname()[1]
        self.start()

    def run(self):
        while True:
            try:
                connection, _ = self.listener.accept()
            except OSError:
                return
            threading.Thread(target=self.serve, args=[connection], daemon=True).start()

    def serve(self, connection):
        with connection, contextlib.suppress(OSError):
            while request := connection.recv(65536):
                if b'INFO' in request or b'CONFIG' in request:
                    connection.sendall(b'-ERR unknown command\r\n')
                elif self.answer is None:
                    return
                else:
                    connection.sendall(self.answer)


@pytest.mark.parametrize('answer, status, words', [
    (None, 1, 'All clients disconnected... aborting.'),
    (b'HTTP/1.1 400 Bad Request\r\n\r\n', 1, 'The server sent something that is no reply'),
    (b'+OK\r\n+OK\r\n', 1, 'The server sent a reply without a request'),
    (b'*1000000000\r\n*1000000000\r\n', 2, '5 requests got no reply'),
    (b'$1000000000\r\nabc', 2, '5 requests got no reply'),
], ids=['closes', 'garbage', 'too many', 'endless', 'torn'])
def test_a_server_may_answer_anything(answer, status, words):
    impostor = Impostor(answer)
    try:
        done = run(BENCHMARK, '-p', impostor.port, '-q', '-c', 5, '--duration', 0.3, '-t', 'get', check=False, timeout=20)
        assert done.returncode == status and words in done.stderr
    finally:
        impostor.listener.close()


class SlowToSelect(Impostor):
    """Answers one SELECT a second."""
    turn = threading.Lock()

    def serve(self, connection):
        if b'SELECT' in connection.recv(65536, socket.MSG_PEEK):
            with self.turn:
                time.sleep(1)
        super().serve(connection)


@pytest.mark.deep  # It must outlast the ten seconds that the tool waits without progress.
def test_connections_may_open_slowly():
    impostor = SlowToSelect(b'+OK\r\n')
    with impostor.listener:
        run(BENCHMARK, '-p', impostor.port, '-q', '-c', 12, '-n', 12, '--dbnum', 1, '-t', 'set')


def test_idle_connections_stay(lab):
    node = lab.node()
    process = subprocess.Popen([BENCHMARK, '-p', str(node.port), '-I', '-c', '20'], stdout=subprocess.DEVNULL)
    try:
        wait_for(lambda: int(node.info('clients')['connected_clients']) > 20, 'all are connected')
    finally:
        process.kill()
        process.wait(60)


@pytest.mark.deep  # It compares measured latencies.
def test_a_planned_rate_does_not_spare_a_server_that_stands_still(lab):
    """1000 requests a second for 3 seconds; for half a second nobody answers."""
    node = lab.node()
    path = os.path.join(lab.folder, 'result.json')
    process = subprocess.Popen([BENCHMARK, '-p', str(node.port), '-q', '-t', 'get', '-c', '10', '--rps', '1000',
                                '--duration', '3', '--max-backlog', '30', '--json', path], stdout=subprocess.DEVNULL)
    try:
        wait_for(lambda: int(node.info('stats')['total_commands_processed']) > 500, 'it runs')
        node.pause()
        time.sleep(0.5)
        node.resume()
        assert process.wait(20) == 0
    finally:
        process.kill()
        process.wait(60)
    with open(path) as text:
        test = json.load(text)['tests'][0]
    assert test['requests'] == 3000 and test['dropped'] == 0
    response, service = test['latency_us'], test['service_us']
    assert response['max'] > 480000 and response['p99'] > 400000 and response['p95'] > 250000
    assert response['p95'] > 2 * service['p95'], 'only the ten requests that were under way had to wait'


def test_a_long_backlog_is_dropped(lab):
    node = lab.node()
    path = os.path.join(lab.folder, 'result.json')
    process = subprocess.Popen([BENCHMARK, '-p', str(node.port), '-q', '-t', 'get', '-c', '4', '--rps', '400', '--duration', '2',
                                '--max-backlog', '0.1', '--json', path], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    wait_for(lambda: 'cmdstat_get' in node.info('commandstats'), 'it runs')
    node.pause()
    time.sleep(0.6)
    node.resume()
    _, errors = process.communicate(timeout=20)
    with open(path) as text:
        test = json.load(text)['tests'][0]
    assert test['dropped'] > 100 and test['requests'] + test['dropped'] == 800
    assert '%d requests were not sent' % test['dropped'] in errors


def test_a_warm_up_is_not_counted(lab):
    node, began = lab.node(), time.monotonic()
    test = json_of(lab, node, '-t', 'get', '--rps', 500, '--warmup', 0.5, '--duration', 1, '--max-backlog', 60)['tests'][0]
    assert 450 <= test['requests'] <= 550 and test['seconds'] > 0.9
    assert time.monotonic() - began > test['seconds'] + 0.45


@pytest.mark.parametrize('words', [[], ['--rps', '3', '-c', '3']], ids=['closed', 'planned'])
def test_an_interrupted_run_shows_what_it_has(lab, words):
    node = lab.node()
    process = subprocess.Popen([BENCHMARK, '-p', str(node.port), '-q', '-t', 'set,get', '--duration', '60', *words],
                               stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    wait_for(lambda: 'cmdstat_set' in node.info('commandstats'), 'it runs')
    process.send_signal(signal.SIGINT)
    output, errors = process.communicate(timeout=10)
    assert process.returncode == 128 + signal.SIGINT and errors == ''
    assert re.fullmatch(r'SET: [\d.]+ requests per second, p50=[\d.]+ msec\n', output)


def test_it_ends_when_its_output_is_closed(lab):
    node = lab.node()
    done = run('bash', '-c', '"$0" -p "$1" -q --duration 0.3 | head -1; exit ${PIPESTATUS[0]}', BENCHMARK, node.port,
               check=False)
    assert done.returncode == 128 + signal.SIGPIPE and done.stdout.startswith('PING_INLINE: ')
    assert 'cmdstat_mset' not in node.info('commandstats'), 'it went on to its last tests'


def test_a_mix_is_counted_by_command(lab):
    node = lab.node()
    test = json_of(lab, node, '-n', 5000, '--keys', 100, '--key-dist', 'zipf:1.2', '--data-size', '40-80', '--preload',
                   '--mix', '80%GET __key__, 20%SET __key__ __data__ EX __ttl__', '--ttl', '50-60')['tests'][0]
    reads, writes = test['commands']
    assert reads['title'].startswith('GET') and reads['requests'] + writes['requests'] == test['requests'] == 5000
    assert 0.15 < writes['requests'] / 5000 < 0.25 and test['nulls'] == 0
    assert node.call('DBSIZE') == 100 and 40 <= len(node.call('GET', 'key:%012d' % 7)) <= 80


def test_wrong_values_are_found(lab):
    node = lab.node()
    words = ['-q', '-n', 4000, '--keys', 50, '--data-size', '40-200', '--verify', '--mix', 'GET __key__, SET __key__ __data__']
    assert bench(node, '--preload', *words).stderr == ''
    key = 'key:%012d' % 7
    node.call('SETRANGE', key, 35, '!')
    own = [*words[:-2], '--', 'SET', '__key__', '__data__', ';', 'GET', '__key__']
    assert bench(node, *own, check=False).stderr == '--verify needs requests of one command\n'
    assert bench(node, *words[:-1], 'MSET __key__ __data__ __key__ __data__, SET __key__ __data__ EX __ttl__').stderr == ''
    assert bench(node, *words[:-1], 'EVAL "return 0" 2 __key__ __key__ __data__ __key__').stderr == ''
    node.call('SETRANGE', key, 35, '!')
    done = bench(node, *words[:-1], 'GET __key__', check=False)
    assert done.returncode == WRONG_VALUES and 'values were not what was written' in done.stderr


def test_errors_can_be_counted(lab):
    done = bench(lab.node(), '-q', '-n', 100, '--on-error', 'count', '--mix', 'PING, LPOP', check=False)
    assert done.returncode == 2
    assert re.search(r"\d+ error replies, the first: ERR wrong number of arguments for 'lpop' command", done.stderr)


def test_files_are_what_they_are_called(lab):
    node = lab.node()
    picture, series = (os.path.join(lab.folder, name) for name in ('latency.svg', 'series.csv'))
    done = bench(node, '-t', 'set,get', '--duration', 0.6, '--json', '-', '--svg', picture, '--series', series,
                 '--hdr-file-prefix', os.path.join(lab.folder, 'hdr'))
    tests = json.loads(done.stdout)['tests']
    assert [test['title'] for test in tests] == ['SET', 'GET']
    assert tests[0]['latency_us']['min'] <= tests[0]['latency_us']['p50'] <= tests[0]['latency_us']['max']
    assert sum(round(point['rps']) for point in tests[0]['series']) > 0
    with open(os.path.join(lab.folder, 'hdr_SET.hgrm')) as text:
        rows = [line.split() for line in text if re.match(r' +[\d.]+ [\d.]+ +\d+', line)]
    assert int(rows[-1][2]) == tests[0]['requests'] and float(rows[-1][1]) == 1
    root = xml.etree.ElementTree.parse(picture).getroot()
    assert root.tag.endswith('svg') and len(root.findall('{*}g')) == 2
    with open(series) as text:
        rows = list(csv.DictReader(text))
    answered = [row for row in rows if float(row['rps']) > 0]  # An interval without a reply has no latency.
    assert {row['test'] for row in rows} == {'SET', 'GET'} and float(answered[0]['p50_ms']) > 0
    table = list(csv.DictReader(io.StringIO(bench(node, '--csv', '-n', 100, '-t', 'set').stdout)))
    assert table[0]['test'] == 'SET' and float(table[0]['rps']) > 0


def test_runs_are_compared(lab):
    node = lab.node()
    path = os.path.join(lab.folder, 'before.json')
    done = bench(node, '-q', '-n', 200, '-t', 'get', '--runs', 3, '--json', path)
    assert done.stdout.count('GET: ') == 3 and 'GET, median of 3 runs: ' in done.stdout
    done = bench(node, '-q', '-n', 200, '-t', 'get,set', '--compare', path)
    assert re.search(r'Compared with .*\n.*rps before.*\n +\d+ +\d+ +[+-][\d.]+%.* GET', done.stdout)
    assert bench(node, '-q', '-n', 10, '-t', 'get', '--compare', __file__, check=False).returncode == 1


@pytest.mark.skipif(is_stand_in(), reason='a cluster of Dunlin')
def test_a_cluster_gets_keys_on_every_node(lab):
    cluster = lab.cluster(3, 0)
    first = cluster.nodes[0]
    done = bench(first, '--cluster', '-q', '-n', 3000, '-r', 1000, '-t', 'set,mset,lpush')
    assert done.stdout.startswith('Cluster has 3 master nodes:\n\nMaster 0: ') and done.stderr == ''
    assert all(node.call('DBSIZE') > 500 for node in cluster.nodes)
    for node in cluster.nodes:
        node.call('FLUSHALL')
    bench(first, '--cluster', '-q', '--keys', 2000, '--threads', 2, '-d', 40, '--verify', '--preload', '-n', 2000,
          '--mix', 'GET __key__')
    assert sum(node.call('DBSIZE') for node in cluster.nodes) == 2000
    few = bench(first, '--cluster', '-c', 2, check=False)
    assert few.returncode == 1
    redirected = bench(first, '-q', '-r', 1000, '-t', 'set', check=False)
    assert redirected.returncode == 1 and 'MOVED' in redirected.stderr and 'add --cluster' in redirected.stderr


def test_a_primary_with_the_flag_nofailover_gets_its_share(lab):
    first, *_, last = lab.cluster(3, 0).nodes
    last.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes')
    wait_for(lambda: b'nofailover' in first.call('CLUSTER', 'NODES'), 'the flag is announced')
    bench(first, '--cluster', '-q', '-n', 600, '-r', 1000, '-t', 'set')
    assert last.call('DBSIZE') > 0


@pytest.mark.skipif(is_stand_in(), reason='a cluster of Dunlin')
def test_load_follows_a_slot_that_moves(lab):
    source, target, other = lab.cluster(3, 0).nodes
    process = subprocess.Popen([BENCHMARK, '-p', str(source.port), '--cluster', '-q', '-t', 'ping_mbulk,get', '--duration', '2',
                                '--rps', '2000', '--max-backlog', '60'],
                               stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    for slot in range(100):
        for node in (target, source, other):
            node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id)
    output, errors = process.communicate(timeout=30)
    assert process.returncode == 0 and output.count('requests per second') == 2, errors


def test_load_outlives_a_restart(lab):
    node = lab.node()
    process = subprocess.Popen([BENCHMARK, '-p', str(node.port), '-q', '-t', 'set', '--rps', '500', '-c', '5', '--duration', '3',
                                '--reconnect-on-error', '--max-backlog', '10', '--json', os.path.join(lab.folder, 'result.json')],
                               stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    wait_for(lambda: int(node.info('stats')['total_commands_processed']) > 200, 'it runs')
    node.restart()
    _, errors = process.communicate(timeout=30)
    with open(os.path.join(lab.folder, 'result.json')) as text:
        test = json.load(text)['tests'][0]
    lost = test['errors']['lost']
    assert process.returncode == (2 if lost else 0), errors
    assert lost <= 5 and test['requests'] + lost == 1500 and test['dropped'] == 0
    assert test['latency_us']['max'] > 50000


@pytest.mark.skipif(is_stand_in(), reason='a cluster of Dunlin')
def test_load_follows_a_failover(lab):
    cluster = lab.cluster(3, 1)
    replicas = [cluster.replica_of(primary) for primary in cluster.primaries()]
    for mode, nodes in ('yes', replicas), ('all', cluster.nodes):
        for node in cluster.nodes:
            node.call('CONFIG', 'RESETSTAT')
        bench(cluster.nodes[0], '--cluster', '--rfr', mode, '-q', '-n', 1000, '-t', 'get')
        assert [node for node in cluster.nodes if 'cmdstat_get' in node.info('commandstats')] == \
            [node for node in cluster.nodes if node in nodes]

    first, dying = cluster.primaries()[:2]
    process = subprocess.Popen([BENCHMARK, '-p', str(first.port), '--cluster', '-q', '--keys', '1000', '-c', '9', '--rps', '300',
                                '--duration', '60', '--mix', 'SET __key__ __data__'],
                               stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    replica = cluster.replica_of(dying)
    wait_for(lambda: 'cmdstat_set' in dying.info('commandstats'), 'it runs')
    dying.kill()
    wait_for(lambda: replica.role() == 'master', 'the replica takes over', 20)
    before = int(replica.info('stats')['total_commands_processed'])
    wait_for(lambda: int(replica.info('stats')['total_commands_processed']) > before + 50, 'it gets the load')
    process.send_signal(signal.SIGINT)
    output, errors = process.communicate(timeout=30)
    assert process.returncode == 128 + signal.SIGINT and 'requests per second' in output, errors


def counted(node, *words, **kwargs):
    """The report of each command of a mix."""
    done = bench(node, '--keys', 20, '-d', 64, '--data', 'distinct', '-c', 2, '--json', '-', *words, **kwargs)
    return json.loads(done.stdout)['tests'][0]['commands']


@pytest.mark.parametrize('pace', [['-P', 4], ['--rps', 5000, '--max-backlog', 60]], ids=['closed', 'open'])
def test_a_follow_up_depends_on_the_reply_and_has_its_key(lab, pace):
    node = lab.node()
    gets, sets = counted(node, *pace, '-n', 600, '--verify', '--mix', 'GET __key__ __else__ SET __key__ __data__')
    assert gets['requests'] == 600 and gets['nulls'] == sets['requests'] >= node.call('DBSIZE') == 20
    assert len({node.call('GETRANGE', key, 32, -1) for key in node.call('KEYS', '*')}) == 20
    gets, sets = counted(node, *pace, '-n', 200, '--verify', '--mix', 'GET __key__ __then__ SET __key__ __data__ IFEQ __reply__')
    assert gets['requests'] == sets['requests'] > sets['nulls']


def test_a_write_that_its_condition_refuses_makes_no_read_stale(lab):
    gets, sets = counted(lab.node(), '-n', 600, '--preload', '--verify', '--mix', 'GET __key__, SET __key__ __data__ NX')
    assert sets['nulls'] == sets['requests'] and gets['errors']['stale'] == 0


def test_the_contents_of_collections_are_verified(lab):
    node = lab.node()
    each_key = ['--key-dist', 'seq', '-n', 20, '--verify-contents', '--mix']
    counted(node, *each_key, 'HSET __key__ a __data__ b __data__ __and__ SADD done x')
    assert node.call('DBSIZE') == 21
    node.call('HSET', 'key:000000000003', 'a', node.call('HGET', 'key:000000000004', 'a'))
    node.call('DEL', 'key:000000000005')
    [reads] = counted(node, *each_key, 'HGETALL __key__', check=False)
    assert (reads['errors']['damaged'], reads['nulls']) == (1, 1)
