"""What clients and exporters send all day stops no worker, and counts keys exactly. `scripts/check-deep tsan` runs this file."""
import contextlib
import re
import time

import pytest

import tls_mode
from forwarding import forwarding_node, join, pipeline, plain
from harness import wait_for
from resp import ReplyError
from test_http import ask
from test_isolation import WORKERS, apart, repeating

POLLS = [line.split() for line in (
    'HELLO 2', 'AUTH default any', 'CLIENT SETINFO LIB-NAME test', 'CLIENT SETNAME poller', 'CLIENT ID', 'CLIENT INFO',
    'CLIENT TRACKING ON', 'CLIENT TRACKING OFF', 'CLIENT NO-EVICT ON', 'SELECT 0', 'PING', 'TIME', 'COMMAND COUNT',
    'COMMAND INFO get', 'COMMAND DOCS get', 'ROLE', 'INFO', 'INFO everything', 'INFO openmetrics', 'DBSIZE', 'CONFIG GET *',
    'SCRIPT LOAD return(1)', 'SCRIPT EXISTS 0', 'SLOWLOG GET', 'SLOWLOG LEN', 'LATENCY LATEST', 'LATENCY HISTOGRAM',
    'MODULE LIST', 'MEMORY STATS', 'LASTSAVE', 'ACL WHOAMI', 'PUBSUB NUMPAT', 'FT._LIST')]
CLUSTER_POLLS = [['READONLY'], *(['CLUSTER', word] for word in ('SLOTS', 'SHARDS', 'NODES', 'INFO', 'MYID', 'LINKS'))]
APPLICATION = [words for n in range(10) for key in ['{%d}' % n] for words in (
    ('SET', key, 1, 'PX', 5), ('GET', key), ('HSET', key + 'hash', 'f', 1), ('PUBLISH', 'news', n),
    ('MULTI',), ('RPUSH', key + 'list', 1), ('DEL', key + 'hash'), ('EXEC',), ('BLPOP', key + 'list', 1),
    ('EVAL', "return redis.call('INCR', KEYS[1])", 1, key + 'count'))]
# Long enough for every task of each second, and for the note in the append-only file that follows a pause of writes.
HOUSEKEEPING_S = 2.2


def options(lab):
    return {'metrics-port': lab.ports.take(), 'appendonly': 'yes', 'maxmemory': '1gb', 'repl-diskless-sync-delay': 0,
            **tls_mode.PLAIN}


def stops(nodes):
    return [int(node.info('server')['exclusive_sections']) for node in nodes]


def settled_stops(nodes):
    """Forming a cluster and a replica's first rewrite do stop the world."""
    def is_settled():
        before = stops(nodes)
        time.sleep(1.2)
        return stops(nodes) == before
    wait_for(is_settled, 'the set-up has ended', 60)
    return stops(nodes)


def poll(connect, connect_listener, commands):
    with connect() as connection, connect_listener() as listener:
        commands = [*commands, ['CLIENT', 'TRACKING', 'ON', 'REDIRECT', listener.call('CLIENT', 'ID')]]
        assert [pair for pair in zip(commands, pipeline(connection, commands)) if isinstance(pair[1], ReplyError)] == []


def check_no_stops(nodes, writer, poll_node):
    before = settled_stops(nodes)
    with writer, repeating(writer, APPLICATION):
        for node in nodes * 5:
            poll_node(node)
            assert [ask(node.options['metrics-port'], path)[0] for path in ('/metrics', '/livez', '/readyz')] == [200] * 3
    time.sleep(HOUSEKEEPING_S)
    assert stops(nodes) == before


def test_nothing_routine_stops_a_primary_or_its_replica(lab, workers):
    primary, replica = nodes = [lab.node(options(lab), workers=workers) for _ in range(2)]
    replica.follow(primary)
    check_no_stops(nodes, primary.connect(), lambda node: poll(node.connect, node.connect, POLLS))


def test_nothing_routine_stops_a_cluster(lab, workers):
    nodes = [forwarding_node(lab, {**options(lab), 'cluster-node-timeout': 15000}, workers=workers) for _ in range(3)]
    cluster = join(nodes, [(0, 8191), (8192, 16383)])
    nodes[2].call('CLUSTER', 'REPLICATE', nodes[0].id)
    cluster.wait_links()
    # A node shows a replica in CLUSTER SLOTS once it has heard of its offset.
    with plain(nodes[0]) as connection:
        pipeline(connection, APPLICATION)
    wait_for(lambda: all(sum(map(len, node.call('CLUSTER', 'SLOTS'))) == 7 for node in nodes), 'all know the replica', 60)

    def poll_node(node):
        poll(node.connect, node.connect, POLLS + CLUSTER_POLLS)
        poll(lambda: plain(node), lambda: plain(nodes[1]), POLLS)
    check_no_stops(nodes, plain(nodes[0]), poll_node)


def test_clients_of_a_replica_describe_themselves_while_its_link_comes_and_goes(lab):
    """Every worker reads the table of sessions without a client, which worker 0 changes at each connection to the primary."""
    primary, replica = [lab.node(options(lab), workers=WORKERS) for _ in range(2)]
    replica.follow(primary)
    with apart(replica, WORKERS) as connections:
        def is_resumed(count):
            for connection in connections:
                assert b' flags=N ' in connection.call('CLIENT', 'INFO')
            return int(primary.info('stats')['sync_partial_ok']) >= count

        for _ in range(3):
            count = int(primary.info('stats')['sync_partial_ok']) + 1
            assert primary.call('CLIENT', 'KILL', 'TYPE', 'replica') == 1
            wait_for(lambda: is_resumed(count), 'the replica has resumed', 60, every=0.01)


def test_stops_and_their_time_are_counted(lab):
    node = lab.node({**options(lab), 'appendonly': 'no', 'enable-debug-command': 'yes'})
    before = node.info()
    node.call('DEBUG', 'SLEEP', 0.05)
    after = node.info()
    assert int(after['exclusive_sections']) > int(before['exclusive_sections'])
    assert int(after['exclusive_time_us']) >= int(before['exclusive_time_us']) + 50000
    assert int(after['exclusive_time_us_max']) >= 50000
    # A slow server answers its first scrape before it has gathered the metrics.
    sample = re.compile(r'^dunlin_exclusive_time_seconds_total (\S+)', re.M)
    found = wait_for(lambda: sample.search(ask(node.options['metrics-port'], '/metrics')[1]), 'a scrape has the metrics')
    assert float(found[1]) >= 0.05


def test_all_databases_are_counted_at_one_moment(lab):
    """Three workers pass one key from database to database."""
    node = lab.node(workers=WORKERS)
    node.call('SET', 'k', 1, 'EX', 100000)
    with apart(node, 4) as (reader, *writers), contextlib.ExitStack() as stack:
        for db, writer in enumerate(writers):
            writer.call('SELECT', db)
            stack.enter_context(repeating(writer, [('MOVE', 'k', (db + 1) % 3)] * 20))
        for text in pipeline(reader, [('INFO', 'keyspace')] * 2000):
            [(keys, expires, ttl_ms)] = re.findall(rb'keys=(\d+),expires=(\d+),avg_ttl=(\d+)', text)
            assert (keys, expires) == (b'1', b'1') and 99_000_000 < int(ttl_ms) <= 100_000_001


def test_dbsize_sees_acknowledged_writes_of_all_workers(lab):
    with apart(lab.node(workers=WORKERS), WORKERS) as connections:
        for count in range(1, 200):
            connections[count % WORKERS].call('SET', count, 1)
            assert connections[(count + 1) % WORKERS].call('DBSIZE') == count


@pytest.mark.parametrize('key', ['KEYS[1]', 'ARGV[1]'], ids=['parallel', 'serial'])
def test_dbsize_sees_a_write_whose_event_has_arrived(lab, key):
    node = lab.node({'notify-keyspace-events': 'E$'}, workers=WORKERS)
    script = "redis.call('SET', %s, 1) for i = 1, 3e6 do end" % key
    with apart(node, 3) as (writer, listener, reader):
        listener.call('SUBSCRIBE', '__keyevent@0__:set')
        for count in (1, 2):  # A script is serial until it has been compiled.
            writer.send('EVAL', script, 1, count, count)
            listener.read()
            assert reader.call('DBSIZE') == count
            writer.read()
