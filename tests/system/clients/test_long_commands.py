"""A long request runs on the pool, and delays only the clients that need its keys.

A script that runs until the test releases it stands for a long command, so no test depends on how fast the machine is."""
import contextlib
import random
import re
import time

import pytest

from forwarding import forwarding_cluster, keys_in, pipeline, plain
from harness import wait_for
from resp import Closed, encode, slot_of
from resp import ReplyError as Error

# With a fixed seed, the keys of these tests lie in different slots.
OPTIONS = {'hash-seed': 'long', 'busy-reply-threshold': 600000}
EVERYTHING = {**OPTIONS, 'offload-threshold': 0}
SPIN = """redis.call('EXISTS', KEYS[1])
repeat for _ = 1, 1e6 do end until redis.call('PUBSUB', 'NUMSUB', 'hold')[2] == 0"""
WRITE_SLOWLY = """redis.call('SET', 'first', 1) redis.log(redis.LOG_WARNING, 'begun')
for _ = 1, 2e7 do end return redis.call('SET', 'last', 1)"""
SLOW_ROUNDS = 5 * 10 ** 6
COUNT = 30000


def stat(node, name):
    return int(node.info('stats')[name])


def usec_of(node, line):
    return int(re.search(rf'^{line}:.*?usec=(\d+)', node.call('INFO', 'all').decode(), re.M)[1])


@contextlib.contextmanager
def long_command(node, key='held', connection=None, is_last=True, command='EVAL'):
    """Holds the key's slot on the pool until the block ends. The first run shows the server that the script is slow."""
    with contextlib.ExitStack() as stack:
        slow = connection or stack.enter_context(node.connect())
        slow.call(command, SPIN, 1, key)
        holder = stack.enter_context(node.connect())
        holder.call('SUBSCRIBE', 'hold')
        logged = node.log_text().count('still running')
        slow.send(command, SPIN, 1, key)
        wait_for(lambda: node.log_text().count('still running') > logged, 'the script is logged')
        assert stat(node, 'offloaded_requests_running') == 1
        yield slow
        holder.call('UNSUBSCRIBE')
        if is_last:
            wait_for(lambda: stat(node, 'offloaded_requests_running') == 0, 'the script has ended')


def client_line(node, client_id):
    return dict(field.split('=', 1) for field in node.call('CLIENT', 'LIST', 'ID', client_id).decode().split())


@pytest.mark.parametrize('worker_count', [1, 4])
def test_only_the_clients_of_its_slot_wait(lab, worker_count):
    node = lab.node(OPTIONS, workers=worker_count)
    node.call('MSET', 'held', 1, 'free', 0)
    with node.connect() as waiter, node.connect() as stopper:
        with long_command(node):
            waiter.send('INCR', 'held')
            stopper.send('CONFIG', 'SET', 'hz', 20)
            for count in range(1, 9):
                with node.connect() as other:
                    assert other.call('INCR', 'free') == count
                    assert other.call('MSET', *[word for i in range(100) for word in (f'free{i}', i)]) == b'OK'
            assert node.call('EXISTS', *['free'] * COUNT) == COUNT  # This one is offloaded, too.
            assert waiter.is_silent(0.05) and stopper.is_silent(0.01)
        assert (waiter.read(), stopper.read()) == (2, b'OK')
    assert stat(node, 'suspended_requests') >= 2


@pytest.fixture(scope='module')
def filled(module_lab):
    node = module_lab.node(OPTIONS, workers=2)
    numbers = range(COUNT)
    node.call('SADD', 'set', *numbers, 'text')
    node.call('RPUSH', 'list', *numbers)
    node.call('ZADD', 'zset', *[word for i in numbers for word in (i, i)])
    node.call('MSET', 'a', 'abc' * 500, 'b', 'cba' * 500)
    return node


@pytest.mark.parametrize('commands', [
    ['SINTERCARD 2 set set'], ['SORT list LIMIT 0 5 DESC'], ['ZUNIONSTORE union 2 zset set'], ['LCS a b LEN'], ['DUMP zset'],
    ['COPY zset copy REPLACE'], ['MULTI', 'GET a', 'SORT list LIMIT 0 1', 'SELECT 0', 'EXEC'],
    ['MULTI', *['EXISTS a'] * 6000, 'EXEC'], ['EXISTS' + ' a' * COUNT],
], ids=lambda commands: ' '.join(commands)[:30])
def test_a_long_request_is_offloaded_and_has_the_same_reply(filled, commands):
    replies = []
    for threshold, expected in ((-1, 0), (1000, 1)):
        filled.call('CONFIG', 'SET', 'offload-threshold', threshold)
        filled.call('CONFIG', 'RESETSTAT')
        with filled.connect() as connection:
            replies.append(connection.call_all([['PING'], *[text.split() for text in commands], ['GET', 'b']]))
        assert stat(filled, 'offloaded_requests') == expected
    assert replies[0] == replies[1]


@pytest.mark.parametrize('call', [('EVAL', 'for _ = 1, tonumber(ARGV[1]) do end return 1'), ('FCALL', 'spin')],
                         ids=lambda call: call[0])
def test_a_script_is_offloaded_while_its_recent_runs_were_long(lab, call):
    node = lab.node(OPTIONS, workers=2)
    node.call('FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('spin', function(_, args) "
                                  'for _ = 1, tonumber(args[1]) do end return 1 end)')
    for expected in (0, 1, 2):
        assert node.call(*call, 0, SLOW_ROUNDS) == 1
        assert stat(node, 'offloaded_requests') == expected

    def is_back_on_its_worker():
        before = stat(node, 'offloaded_requests')
        for _ in range(20):
            node.call(*call, 0, 1)
        return stat(node, 'offloaded_requests') == before
    wait_for(is_back_on_its_worker, 'short runs have lowered the estimate')


def test_it_is_logged_and_listed_while_it_runs_and_its_client_can_be_killed(lab):
    node = lab.node(OPTIONS, workers=2)
    node.call('ACL', 'SETUSER', 'careless', 'on', '>secret', '~*', '+@all')
    with node.connect() as slow:
        slow.call('AUTH', 'careless', 'secret')
        client_id = slow.call('CLIENT', 'ID')
        with long_command(node, connection=slow):
            line = client_line(node, client_id)
            assert (line['cmd'], line['user'], line['wait']) == ('eval', 'careless', 'pool')
            assert re.search(rf'still running after \d+ ms: cmd=eval .*id={client_id} addr={line["addr"]} user=careless',
                             node.log_text())
            assert int(line['tot-usec']) >= 500_000
            assert node.call('CLIENT', 'KILL', 'ID', client_id) == 1
            with pytest.raises(Closed):
                slow.read()
    assert node.call('GET', 'held') is None
    assert usec_of(node, 'userstat_careless') >= 500_000


def test_reports_have_its_key_and_count_its_time_once(lab):
    node = lab.node(OPTIONS, workers=2)
    node.call('ACL', 'SETUSER', 'careless', 'on', '>secret', '~*', '+@all')
    node.call('MSET', 'held', 'x' * 1000, 'other', 'x')
    with node.connect() as slow:
        slow.call('AUTH', 'careless', 'secret')
        with long_command(node, connection=slow):
            for words in ('TOP', 'PATTERNS', 'TOP'):
                assert [entry[1] for entry in node.call('MEMORY', words)] == [b'held', b'other']
        slow.read()
    assert usec_of(node, 'userstat_careless') == pytest.approx(usec_of(node, 'cmdstat_eval'), rel=0.4)
    held = dict(zip(*[iter(node.call('MEMORY', 'PATTERNS')[0])] * 2))
    assert held[b'pattern'] == b'held' and float(held[b'time_share']) > 0.5


@pytest.mark.parametrize('ending', ['kill', 'delete user', 'revoke'])
def test_a_queued_request_obeys_what_happens_to_its_client(lab, ending):
    node = lab.node(OPTIONS, workers=2)
    node.call('ACL', 'SETUSER', 'careless', 'on', '>secret', '~*', '+@all')
    with node.connect() as queued, node.connect() as operator:
        queued.call('AUTH', 'careless', 'secret')
        client_id, operator_id = queued.call('CLIENT', 'ID'), operator.call('CLIENT', 'ID')
        with long_command(node):
            queued.send('MSET', *['held'] * COUNT)
            wait_for(lambda: stat(node, 'offloaded_requests_waiting') == 1, 'it is in the queue')
            operator.send(*{'kill': ('CLIENT', 'KILL', 'ID', client_id), 'delete user': ('ACL', 'DELUSER', 'careless'),
                            'revoke': ('ACL', 'SETUSER', 'careless', '-mset')}[ending])
            wait_for(lambda: not operator.is_silent(0.01) or 'wait' in client_line(node, operator_id), 'it has run or waits')
        assert operator.read() in (1, b'OK')
        if ending == 'revoke':
            assert queued.read().code == 'NOPERM'
    wait_for(lambda: stat(node, 'offloaded_requests_waiting') == 0, 'the queue is empty')
    assert node.call('EXISTS', 'held') == 0


def test_the_write_of_a_client_that_has_left_is_replicated_whole(lab):
    primary, replica = lab.node({**EVERYTHING, 'repl-diskless-sync-delay': 0}, workers=2), lab.node(EVERYTHING)
    replica.follow(primary)
    with primary.connect() as leaver:
        leaver.send('EVAL', WRITE_SLOWLY, 0)
        wait_for(lambda: 'begun' in primary.log_text(), 'the script runs')
    assert primary.call('MGET', 'first', 'last') == [b'1', b'1']
    primary.wait_replicated(replica)
    assert replica.call('MGET', 'first', 'last') == [b'1', b'1']
    assert stat(replica, 'offloaded_requests') == 1


@pytest.mark.parametrize('words', [('CLIENT', 'PAUSE', 600000, 'WRITE'), ('SAVE',), ('SHUTDOWN', 'SAVE')],
                         ids=lambda words: words[0])
def test_a_pause_a_snapshot_and_a_shutdown_come_after_the_whole_write(lab, words):
    node = lab.node(EVERYTHING, workers=2)
    with node.connect() as slow, node.connect() as operator:
        slow.send('EVAL', WRITE_SLOWLY, 0)
        wait_for(lambda: 'begun' in node.log_text(), 'the script runs')
        with contextlib.suppress(Closed):
            operator.call(*words)
        assert slow.read() == b'OK'
    if words[0] != 'CLIENT':
        node.kill()
        node.start()
    assert node.call('MGET', 'first', 'last') == [b'1', b'1']


def test_overlapping_long_commands_do_not_starve_a_synchronisation(lab):
    primary, replica = lab.node({**EVERYTHING, 'repl-diskless-sync-delay': 0}, workers=2), lab.node()
    with contextlib.ExitStack() as stack:
        for key in 'abc':
            stack.enter_context(primary.connect()).send_raw(encode('EVAL', 'for _ = 1, 3e6 do end', 1, key) * 5000)
        replica.follow(primary)
        assert stat(primary, 'offloaded_requests') < 15000
    primary.kill()


def test_background_work_skips_its_slot(lab):
    node = lab.node({**OPTIONS, 'maxmemory': '20mb', 'maxmemory-policy': 'allkeys-random'}, workers=1)
    node.call('SET', '{held}short', 1, 'PX', 400)
    with long_command(node), node.connect() as other:
        other.call_all(('SET', f'{{a}}{i}', 1, 'PX', 10) for i in range(100))
        wait_for(lambda: stat(node, 'expired_keys') >= 100, 'keys of other slots expire')
        other.call_all((('SET', f'{{{"abc"[i % 3]}}}{i}', 'x' * 50000) for i in range(600)), batch=10)
        assert stat(node, 'evicted_keys') > 0


def test_a_write_that_wakes_a_client_of_its_slot_holds_up_nobody_else(lab):
    node = lab.node(OPTIONS, workers=1)
    with node.connect() as blocked, node.connect() as pusher:
        blocked.send('BLMOVE', 'source', 'held', 'LEFT', 'LEFT', 0)
        wait_for(lambda: int(node.info('clients')['blocked_clients']) == 1, 'it is blocked')
        with long_command(node):
            pusher.send('RPUSH', 'source', 'job')
            assert blocked.is_silent(0.1) and node.call('INCR', 'free') == 1
        assert (pusher.read(), blocked.read()) == (1, b'job')
    assert node.call('LRANGE', 'held', 0, -1) == [b'job']


def serves_for(node, seconds):
    """A worker that waits for the long command can't end it either, so it would never answer."""
    end = time.monotonic() + seconds
    with node.connect() as connection:
        while time.monotonic() < end:
            assert connection.call('INCR', 'free') > 0
            time.sleep(0.01)


def test_the_start_of_a_synchronisation_holds_up_no_worker(lab):
    primary, replica = lab.node({**OPTIONS, 'repl-diskless-sync-delay': 1}, workers=1), lab.node()
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: primary.info('replication')['connected_slaves'] == '1', 'the replica has asked')
    with long_command(primary):
        serves_for(primary, 1)
    primary.wait_replicated(replica)
    assert replica.call('GET', 'free') == primary.call('GET', 'free')


def test_the_creation_of_an_index_holds_up_no_worker(lab):
    node = lab.node(OPTIONS, workers=1)
    with node.connect() as creator:
        with long_command(node):
            creator.send('FT.CREATE', 'index', 'SCHEMA', 'title', 'TEXT')
            serves_for(node, 0.2)
        assert creator.read() == b'OK'


@pytest.mark.parametrize('is_sent', [False, True], ids=['sending', 'deleting'])
def test_migrate_waits_for_a_long_reader_without_its_worker(lab, is_sent):
    source, target = lab.node(OPTIONS, workers=1), lab.node()
    source.call('MSET', 'held', 1, 'first', 1)
    if is_sent:  # On a connection that it has used before, MIGRATE sends the value without awaiting SELECT.
        source.call('MIGRATE', '127.0.0.1', target.port, 'first', 0, 60000)
    target.pause()
    with source.connect() as mover:
        mover.send('MIGRATE', '127.0.0.1', target.port, 'held', 0, 60000)
        assert mover.is_silent(0.1)
        with long_command(source, command='EVAL_RO'):
            target.resume()
            serves_for(source, 0.2)
        assert mover.read() == b'OK'
    assert (source.call('GET', 'held'), target.call('GET', 'held')) == (None, b'1')


def test_a_forwarded_client_that_is_woken_into_a_held_slot_holds_up_no_worker(lab):
    cluster = forwarding_cluster(lab, 3, 0, {**OPTIONS, 'cluster-node-timeout': 60000}, workers=1)
    owner = cluster.owner_of(slot_of('free'))
    entry = next(node for node in cluster.nodes if node is not owner)
    queue, = keys_in(range(slot_of('free') + 1, slot_of('free') + 50), 1)
    with plain(entry) as blocked:
        blocked.send('BLPOP', queue, 0)
        wait_for(lambda: int(owner.info('clients')['blocked_clients']) == 1, 'it is blocked')
        entry.pause()  # So it confirms only later that its client is still there.
        owner.call('RPUSH', queue, 'job')
        with long_command(owner, key=queue):
            entry.resume()
            serves_for(owner, 0.2)
        assert blocked.read()[1] == b'job'


@pytest.fixture
def whole_cluster(lab):
    node = lab.cluster_node(OPTIONS, workers=1)
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'the cluster is up')
    return node


def test_in_a_cluster_sort_with_patterns_needs_only_its_slot(whole_cluster):
    node = whole_cluster
    node.call('RPUSH', '{s}', *range(COUNT))
    node.call('MSET', '{s}weight7', 5, '{s}name7', 'seven')
    sort = 'SORT {s} BY {s}weight* DESC LIMIT 0 1 GET {s}name*'.split()
    with long_command(node), node.connect() as connection:
        before = stat(node, 'offloaded_requests')
        assert connection.call(*sort) == [b'seven']
        assert connection.call_all([['MULTI'], sort, ['EXEC']])[-1] == [[b'seven']]
        assert stat(node, 'offloaded_requests') == before + 2
        with pytest.raises(Error, match='denied'):
            connection.call('SORT', '{s}', 'BY', 'weight*')


def test_a_request_that_meets_keys_in_its_slot_waits_only_for_that_slot(whole_cluster):
    node = whole_cluster
    assert slot_of('b') < slot_of('a')
    node.call('MSET', *[word for i in range(COUNT) for word in (f'{{b}}{i}', i)])
    with node.connect() as lister, node.connect() as other:
        with long_command(node, key='a'):  # KEYS can't get past this slot.
            lister.send('KEYS', '*none*')
            end = time.monotonic() + 0.5
            while time.monotonic() < end:
                assert other.call('GET', '{b}1') == b'1'
        assert lister.read() == []


def test_long_commands_starve_nobody_and_take_turns(lab):
    node = lab.node(EVERYTHING, workers=1)
    script = "for _ = 1, 1e6 do end return redis.call('INCR', KEYS[1])"
    rounds = 40
    with contextlib.ExitStack() as stack:
        slow = [stack.enter_context(node.connect()) for _ in range(3)]
        with long_command(node, is_last=False):
            for count, connection in enumerate(slow, 1):
                connection.send_raw(encode('EVAL', script, 1, 'held') * rounds)
                wait_for(lambda: node.call('CLIENT', 'LIST').count(b'wait=script') == count, 'it is suspended')
        with node.connect() as other:
            assert int(other.call_all([('CONFIG', 'SET', 'hz', 20), ('GET', 'held')])[1] or 0) < len(slow) * rounds
        assert max(connection.read() for connection in slow) < rounds
        assert max(connection.read() for connection in slow for _ in range(rounds - 1)) == len(slow) * rounds


@pytest.mark.parametrize('words', [('BLPOP', 'held', 0.4), ('BLPOP', 'other', 'held', 0.4),
                                   ('TS.READ', 'held', '$', 'BLOCK', 400, 1)], ids=['list', 'two slots', 'series'])
def test_long_commands_do_not_starve_the_timeout_of_a_blocked_client(lab, words):
    node = lab.node(EVERYTHING, workers=1)
    rounds = 6
    with node.connect() as blocked, node.connect() as first, node.connect() as second:
        blocked.send_raw(encode(*words) + encode('GET', 'count'))
        arrived = f'cmd=({words[0].lower()}|get) '  # On a stalled machine the timeout may already have passed.
        wait_for(lambda: re.search(arrived, node.call('CLIENT', 'LIST').decode()), 'it has arrived')
        with long_command(node, is_last=False):
            for count, connection in enumerate((first, second), 1):
                script = "for _ = 1, 1e7 do end redis.call('INCR', KEYS[2])"
                connection.send_raw(encode('EVAL', script, 2, 'held', 'count') * rounds)
                wait_for(lambda: node.call('CLIENT', 'LIST').count(b'wait=script') >= count, 'it is suspended')
        assert not blocked.read()
        assert int(blocked.read() or 0) < rounds
    node.kill()


def test_overlapping_long_commands_do_not_starve_the_cleanup_of_a_blocked_client(lab):
    node = lab.node(EVERYTHING, workers=4)
    script = "for _ = 1, tonumber(ARGV[1]) do end return redis.call('EXISTS', KEYS[1])"
    rounds = 20
    node.call('EVAL_RO', script, 1, 'first', 1)  # A script is serial until it has been compiled.
    with node.connect() as blocked, node.connect() as first, node.connect() as second:
        blocked.send('BLPOP', 'held', 'other', 0)
        wait_for(lambda: int(node.info('clients')['total_blocking_keys']) == 2, 'it is blocked')
        first.send_raw(encode('EVAL_RO', script, 1, 'held', 3 * 10 ** 7) * rounds)
        second.send_raw(encode('EVAL_RO', script, 1, 'other', 47 * 10 ** 6) * rounds)
        wait_for(lambda: stat(node, 'offloaded_requests_running') == 2, 'both slots are held')
        time.sleep(0.1)  # A command counts as long only after a millisecond.
        blocked.close()
        wait_for(lambda: int(node.info('clients')['total_blocking_keys']) == 0, 'it is freed')
        assert stat(node, 'offloaded_requests') < rounds
    node.kill()


def test_a_deep_pipeline_yields_and_keeps_its_order(lab):
    node = lab.node({'offload-threshold': -1})
    node.call('RPUSH', 'list', *range(2000))
    with node.connect() as connection:
        replies = connection.call_all([('SORT', 'list', 'LIMIT', 0, 1), ('INCR', 'n')] * 100)
    assert replies[1::2] == list(range(1, 101))
    assert stat(node, 'pipeline_yields') > 0


def test_a_short_pipeline_yields_only_for_costly_commands(lab):
    node = lab.node({'offload-threshold': -1})
    node.call('RPUSH', 'list', *range(10000))
    with node.connect() as connection:
        for _ in range(50):
            connection.call_all([('SET', 'a', 1), ('DEL', 'a'), ('MULTI',), ('INCR', 'n'), ('EXEC',)] * 25)
        assert stat(node, 'pipeline_yields') == 0
        connection.call_all([('SORT', 'list', 'LIMIT', 0, 1)] * 20)
    assert stat(node, 'pipeline_yields') > 0


def test_a_short_pipeline_with_long_replies_yields(lab):
    node = lab.node()
    node.call('ZADD', 'zset', *[word for i in range(1000) for word in (i / 7, i)])
    with node.connect() as connection:
        node.call('CONFIG', 'RESETSTAT')
        replies = connection.call_all([('ZRANGE', 'zset', 0, -1, 'WITHSCORES')] * 60)
    assert [len(reply) for reply in replies] == [2000] * 60
    assert stat(node, 'pipeline_yields') > 0


@pytest.mark.parametrize('fault', [None, (b'$8\r\nlast-one', b'#8\r\nlast-one'), (b'last-one\r\n', b'last-one??')])
def test_a_request_with_many_arguments_may_arrive_in_any_pieces(lab, fault):
    node = lab.node()
    members = [b'x' * random.choice([0, 1, 20, 1200]) + b'%d' % i for i in range(4000)]
    request = encode('SADD', 'set', *members, 'last-one', *members[:50])
    data = request.replace(*fault) if fault else (request + encode('PING')) * 2
    with node.connect() as connection:
        at = 0
        with contextlib.suppress(ConnectionError):
            while at < len(data):
                size = random.choice([1, 2, 5, 3000, 40000])
                connection.send_raw(data[at:at + size])
                at += size
                node.call('PING')
        if fault:
            wait_for(lambda: int(node.info('clients')['connected_clients']) == 1, 'the client is closed')
        else:
            assert [connection.read() for _ in range(4)] == [4001, b'PONG', 0, b'PONG']
    assert node.call('SCARD', 'set') == (0 if fault else 4001)


def test_an_invalidation_follows_the_reply_that_it_outdates(lab):
    node = lab.node(EVERYTHING, workers=2)
    with node.connect() as reader:
        reader.call_all([('HELLO', 3), ('CLIENT', 'TRACKING', 'ON')])
        reader.send('EVAL_RO', "local value = redis.call('GET', KEYS[1]) redis.log(redis.LOG_WARNING, 'begun') "
                               'for _ = 1, 1e7 do end return value', 1, 'key')
        wait_for(lambda: 'begun' in node.log_text(), 'the script runs')
        node.call('SET', 'key', 1)
        assert [reader.read(), reader.read()] == [None, [b'invalidate', [b'key']]]


def test_an_offloaded_transaction_keeps_its_watches_and_its_database(lab):
    node = lab.node(EVERYTHING, workers=2)
    with node.connect() as connection:
        for is_changed, expected in ((True, None), (False, [b'OK', 1])):
            connection.call('WATCH', 'key')
            if is_changed:
                node.call('SET', 'key', 1)
            assert connection.call_all([('MULTI',), ('SELECT', 1), ('INCR', 'n'), ('EXEC',)])[-1] == expected
        assert connection.call('GET', 'n') == b'1'
        with pytest.raises(Error, match='without MULTI'):
            connection.call('EXEC')


def test_an_offloaded_transaction_may_change_the_read_mode(whole_cluster):
    whole_cluster.call('CONFIG', 'SET', 'offload-threshold', 0)
    with whole_cluster.connect() as connection:
        client_id = connection.call('CLIENT', 'ID')
        for command, flags in (('READONLY', 'r'), ('READWRITE', 'N')):
            assert connection.call_all([('MULTI',), (command,), ('GET', 'key'), ('EXEC',)])[-1] == [b'OK', None]
            assert client_line(whole_cluster, client_id)['flags'] == flags
    assert stat(whole_cluster, 'offloaded_requests') == 2


def test_its_reply_never_follows_an_error_that_has_replaced_several_replies(lab):
    primary, replica = lab.node({**EVERYTHING, 'repl-diskless-sync-delay': 0}, workers=2), lab.node()
    replica.follow(primary)
    primary.call('CONFIG', 'SET', 'min-replicas-to-ack', 1, 'min-replicas-to-ack-timeout', 1000, 'min-replicas-max-lag', 600)
    wait_for(lambda: primary.call('SET', 'first', 1) == b'OK', 'the replica counts')
    with primary.connect() as writer, primary.connect() as holder:
        holder.call('SUBSCRIBE', 'hold')
        replica.pause()
        writer.send_raw(encode('INCR', 'a') + encode('INCR', 'b') + encode('EVAL_RO', SPIN, 1, 'held'))
        wait_for(lambda: stat(primary, 'replies_refused_unacknowledged') > 0, 'the replies are refused')
        replica.resume()
        holder.call('UNSUBSCRIBE')
        with pytest.raises(Closed):
            for _ in range(3):
                assert writer.read().code == 'NOREPLICAS'


def test_a_forwarded_request_is_offloaded_on_its_owner(lab):
    cluster = forwarding_cluster(lab, 3, 0, {'offload-threshold': 0}, workers=2)
    entry, owner = cluster.owner_of(0), cluster.owner_of(16383)
    key, = keys_in(range(16000, 16384), 1)
    with plain(entry) as connection:
        assert pipeline(connection, [('INCR', key)] * 50) == list(range(1, 51))
    assert (stat(entry, 'offloaded_requests'), stat(owner, 'offloaded_requests')) == (0, 50)


def test_info_shows_the_load_of_the_workers(lab):
    node = lab.node({'offload-threshold': -1}, workers=2)
    with node.connect() as connection:
        def is_busy():
            connection.call('EVAL', 'for _ = 1, 2e7 do end', 0)
            return float(node.info('stats')['worker_utilization_max']) > 0.2
        wait_for(is_busy, 'a worker is busy')
    stats = node.info('stats')
    assert 0 < float(stats['worker_utilization_avg']) <= float(stats['worker_utilization_max']) <= 1
    assert int(stats['request_waits']) > 0 and int(stats['request_wait_usec']) > 0
