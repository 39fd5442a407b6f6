"""cluster-forwarding-port while slots move and nodes fail: commands wait and keep their order, and no write runs twice."""
import contextlib
import random
import threading

import pytest

import tls_files
import tls_mode
from forwarding import error_of, forwarding_cluster, forwarding_node, join, keys_in, move_slots, pipeline, plain, wait_blocked
from harness import Lab, Ports, wait_for
from resp import Closed, ReplyError, encode, slot_of

LOW, HIGH = (0, 8191), (8192, 16383)
A, A2 = keys_in(LOW, 2)
B, B2, C, D, D2 = keys_in(HIGH, 5)
PATIENT = {'cluster-node-timeout': 60000, 'cluster-forwarding-uncertain': 'error'}


def codes(replies):
    return [reply.code if isinstance(reply, ReplyError) else reply for reply in replies]


@pytest.fixture
def pair(lab):
    return join([forwarding_node(lab, PATIENT) for _ in range(2)], [LOW, HIGH])


@pytest.fixture(scope='module')
def lasting_pair():
    lab = Lab(Ports(), 'forwarding-faults')
    try:
        yield join([forwarding_node(lab, PATIENT) for _ in range(2)], [LOW, HIGH])
    finally:
        lab.close(False)


@pytest.fixture
def empty_pair(lasting_pair):
    """For tests that end no node. Each moves other slots: that of C, or that of D."""
    for node in lasting_pair.nodes:
        node.call('FLUSHALL')
        node.call('CONFIG', 'RESETSTAT')
        wait_blocked(node, 0)
    return lasting_pair


def test_pipelines_follow_a_slot_that_moves_key_by_key(empty_pair):
    low, high = empty_pair.nodes
    slot, stays, moves, new = slot_of(C), C, '{%s}moves' % C, '{%s}new' % C
    with plain(low) as client:
        client.call('MSET', stays, 0, moves, 0)
        low.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', high.id)
        high.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', low.id)
        high.call('MIGRATE', '127.0.0.1', low.port, moves, 0, 30000)
        keys = [stays, moves, B2, new, A]
        assert pipeline(client, [('INCR', key) for key in keys] * 20) == [count for count in range(1, 21) for _ in keys]
        assert pipeline(client, [('WATCH', moves), ('GET', moves), ('MULTI',), ('INCR', moves), ('EXEC',)])[-1] == [21]
        waiting = [plain(low) for _ in range(3)]  # Their keys are on two nodes until the move ends.
        cases = [([moves], stays), (['{%s}missing' % C], stays), ([moves, stays], moves)]
        for connection, (watched, read) in zip(waiting, cases):
            watches = [('WATCH', key) for key in watched]
            connection.send_raw(b''.join(encode(*words) for words in [*watches, ('MULTI',), ('EXISTS', read), ('EXEC',)]))
        assert pipeline(client, [('MULTI',), ('INCR', new), ('INCR', new), ('EXEC',)])[-1] == [21, 22]
        assert client.call('EVAL', 'return redis.call("INCR", KEYS[1])', 1, new) == 23
        found, cursor = set(), None
        for _ in range(10):
            cursor, page = client.call('SCAN', cursor or 0)
            found.update(page)
            if cursor == b'0':
                break
        assert found == {key.encode() for key in keys}

        # One key is here and the other there. The INCR behind the MGET must not overtake it.
        client.send_raw(encode('MGET', stays, moves) + encode('INCR', stays))
        wait_for(lambda: 'cmdstat_mget' in high.info(), 'the source has declined it')
        high.call('MIGRATE', '127.0.0.1', low.port, stays, 0, 30000)
        for node in low, high:
            node.call('CLUSTER', 'SETSLOT', slot, 'NODE', low.id)
        assert [client.read(), client.read()] == [[b'20', b'21'], 21]
    for connection, count, results in zip(waiting, [4, 4, 5], [[[1]], [[1]], [[1], None]]):  # The INCR races with the last one.
        with connection:
            assert [connection.read() for _ in range(count)][-1] in results
    empty_pair.wait_ok()


def test_blocked_and_watching_clients_when_their_slot_moves(empty_pair):
    low, high = empty_pair.nodes
    with plain(low) as blocked, plain(low) as on_two, plain(low) as watching, plain(low) as watching_other:
        blocked.send('BLPOP', D, 0)
        on_two.send('BLMOVE', D2, D, 'LEFT', 'LEFT', 0)
        wait_blocked(high, 2)
        for client in watching, watching_other:
            client.call('WATCH', '{%s}w' % D)
        move_slots(empty_pair, high, low, slot_of(D), slot_of(D))
        assert on_two.read().code == 'CROSSSLOT'
        low.call('RPUSH', D, 'x')
        assert blocked.read() == [D.encode(), b'x']
        assert pipeline(watching, [('MULTI',), ('SET', D, 1), ('EXEC',)])[-1] == [b'OK']
        assert pipeline(watching_other, [('MULTI',), ('PING',), ('EXEC',)])[-1] == [b'PONG']


def test_a_script_is_sent_again_to_an_owner_that_has_lost_it(empty_pair):
    low, high = empty_pair.nodes
    with plain(low) as client:
        digest = client.call('SCRIPT', 'LOAD', 'return 7')
        assert client.call('EVALSHA', digest, 1, B) == 7
        high.call('SCRIPT', 'FLUSH')
        assert error_of(client, 'EVALSHA', digest, 1, B).startswith('NOSCRIPT')
        assert client.call('EVALSHA', digest, 1, B) == 7


def test_a_write_without_its_reply_is_not_sent_again(empty_pair):
    low, high = empty_pair.nodes

    def cut_link():
        [link] = [line for line in high.call('CLIENT', 'LIST').split(b'\n') if b'cmd=forwardlink' in line]
        high.call('CLIENT', 'KILL', 'ID', link.split()[0][3:])

    with plain(low) as client, plain(low) as watching, plain(low) as reading, plain(low) as popping:
        assert watching.call('WATCH', B2) == b'OK' and client.call('INCR', B) == 1
        popping.send('BLPOP', '{%s}q' % B, 0)
        wait_blocked(high, 1)
        high.call('CLIENT', 'PAUSE', 60000, 'WRITE')
        client.send_raw(b''.join(encode(*words) for words in [('INCR', B), ('GET', B), ('INCR', A), ('INCR', B), ('GET', B2)]))
        reading.send('XREAD', 'BLOCK', 0, 'STREAMS', '{%s}s' % B, 0)
        wait_blocked(high, 3)
        wait_for(lambda: low.call('GET', A) == b'1', 'the other shard has run its part')
        cut_link()
        assert codes(client.read() for _ in range(5)) == ['UNCERTAIN', 'TRYAGAIN', 1, 'UNCERTAIN', None]
        pytest.raises(Closed, popping.read)
        high.call('CLIENT', 'UNPAUSE')
        assert error_of(client, 'WAIT', 0, 0).startswith('UNCERTAIN')
        assert pipeline(watching, [('MULTI',), ('SET', B2, 1), ('EXEC',)])[-1].code == 'EXECABORT'
        client.call('XADD', '{%s}s' % B, '1-1', 'f', 'v')
        assert reading.read()[0][1] == [[b'1-1', [b'f', b'v']]]
        assert client.call('GET', B) == b'1' and low.info()['forwarded_uncertain_writes'] == '3'


def test_the_parts_of_a_split_reply_count_against_the_output_limit(empty_pair):
    """The part of the second node does not come, so only the limit can end the command."""
    low, high = empty_pair.nodes
    keys = keys_in(LOW, 8)
    for key in keys:
        low.call('SETRANGE', key, 1 << 20, 'x')
    before = low.call('CONFIG', 'GET', 'client-output-buffer-limit')
    high.pause()
    try:
        with plain(low) as client:
            client.call('PING')
            low.call('CONFIG', 'SET', 'client-output-buffer-limit', 'normal 4mb 0 0', 'cluster-forwarding-uncertain', 'close')
            client.send('MGET', *keys, B)
            pytest.raises(Closed, client.read)
    finally:
        high.resume()
        low.call('CONFIG', 'SET', *before, 'cluster-forwarding-uncertain', 'error')


@pytest.mark.deep
def test_a_dead_owner_holds_up_only_its_own_commands_and_those_within_the_limit(pair):
    low, high = pair.nodes
    with plain(low) as client, plain(low) as other:
        client.call('SET', B, 1)
        high.pause()
        client.send('INCR', B)
        assert pipeline(other, [('INCR', A)] * 3) == [1, 2, 3] and client.is_silent(0.05)
        low.call('CONFIG', 'SET', 'cluster-forwarding-timeout', 100)
        assert client.read().code == 'UNCERTAIN'
        high.kill()
        assert codes(pipeline(client, [('INCR', B), ('INCR', A)] * 3)) == ['CLUSTERDOWN', 4, 'CLUSTERDOWN', 5, 'CLUSTERDOWN', 6]
        assert error_of(client, 'MSET', A, 1, B, 1).startswith('CLUSTERDOWN') and client.call('GET', A) == b'6'
        assert error_of(client, 'DBSIZE').startswith('CLUSTERDOWN')
        low.call('CONFIG', 'SET', 'cluster-forwarding-timeout', 60000)
        client.send('INCR', B2)
        high.start()
        assert client.read() == 1


@pytest.mark.deep
def test_a_reply_that_breaks_off_closes_its_client(pair):
    low, high = pair.nodes
    high.call('SETRANGE', B, 64 << 20, 'x')
    with plain(low) as client:
        client.send('GET', B)
        assert not client.is_silent(30)
        high.kill()
        pytest.raises(Closed, client.read)


@pytest.mark.deep
def test_an_owner_of_another_kind_is_named(lab):
    nodes = [forwarding_node(lab), lab.redis({'cluster-enabled': 'yes'})]
    join(nodes, [LOW, HIGH])
    with plain(nodes[0]) as client:
        assert 'takes no forwarded commands' in error_of(client, 'GET', B) and client.call('INCR', A) == 1


@pytest.mark.deep
def test_the_port_and_the_links_are_encrypted(lab):
    nodes = []
    for _ in range(2):
        port = lab.ports.take()
        nodes.append(forwarding_node(lab, {**PATIENT, 'tls-port': port, 'tls-cluster': 'yes', **tls_files.server_options()}))
        nodes[-1].tls_port = port
    for node, (first, last) in zip(nodes, [LOW, HIGH]):
        node.call('CLUSTER', 'ADDSLOTSRANGE', first, last)
    nodes[0].call('CLUSTER', 'MEET', '127.0.0.1', nodes[1].tls_port)
    with plain(nodes[0]) as client:
        if not tls_mode.IS_ON:
            client.socket = tls_mode.client_context().wrap_socket(client.socket, server_hostname='127.0.0.1')
        assert pipeline(client, [('SET', B, b'x' * 1000000), ('STRLEN', B), ('GET', B)])[1:] == [1000000, b'x' * 1000000]
    assert b':%d ' % nodes[1].tls_port in next(
        line for line in nodes[1].call('CLIENT', 'LIST').split(b'\n') if b'cmd=forwardlink' in line)


@pytest.mark.deep
def test_a_flood_stays_within_the_memory_for_clients(lab):
    """The clients write and never read. They are closed or wait, and the others are served."""
    low, high = join([forwarding_node(lab, {**PATIENT, 'maxmemory-clients': '32mb'}) for _ in range(2)], [LOW, HIGH]).nodes
    high.call('SETRANGE', B, 10000, 'x')

    def flood():
        with plain(low, timeout=5) as connection:
            try:
                for _ in range(100):
                    connection.send_raw(encode('GET', B) * 10000)
            except OSError:
                pass

    threads = [threading.Thread(target=flood) for _ in range(4)]
    with plain(low) as client:
        for thread in threads:
            thread.start()
        for count in range(1, 100000):
            assert client.call('INCR', B2) == count
            if not any(thread.is_alive() for thread in threads):
                break
    for thread in threads:
        thread.join(60)
    assert max(low.peak_rss_bytes(), high.peak_rss_bytes()) < 160 << 20


@pytest.mark.deep
@pytest.mark.parametrize('fault', ['kill', 'pause', 'manual'])
def test_a_failover_is_waited_out(lab, fault):
    cluster = forwarding_cluster(lab, 3, 1, {'confirm-writes': 'yes', 'cluster-forwarding-timeout': 60000})
    owner = cluster.owner_of(slot_of(B))
    replica = cluster.replica_of(owner)
    entry = next(node for node in cluster.nodes if node not in (owner, replica))
    wait_for(lambda: owner.cluster_info()['cluster_shard_in_sync'] == '2', 'the replica is in sync')
    with plain(entry, timeout=90) as client, plain(replica, timeout=90) as blocked:
        digest = client.call('SCRIPT', 'LOAD', 'return redis.call("INCR", KEYS[1])')
        assert client.call('INCR', B) == 1
        blocked.send(*(('BLPOP', '{%s}q' % B, 0) if fault == 'manual' else ('XREAD', 'BLOCK', 0, 'STREAMS', '{%s}q' % B, 0)))
        wait_blocked(owner, 1)
        if fault == 'manual':
            replica.call('CLUSTER', 'FAILOVER')
        else:
            getattr(owner, fault)()
        assert client.call('GET', B) == b'1'
        assert pipeline(client, [('EVALSHA', digest, 1, B)] * 2000) == list(range(2, 2002))
        wait_for(lambda: replica.role() == 'master', 'the replica has taken over')
        client.call(*(('RPUSH', '{%s}q' % B, 1) if fault == 'manual' else ('XADD', '{%s}q' % B, '*', 'f', 1)))
        assert isinstance(blocked.read(), list) and client.call('DBSIZE') == (1 if fault == 'manual' else 2)


@pytest.mark.deep
def test_reads_see_no_error_in_planned_failovers(lab):
    cluster = forwarding_cluster(lab, 3, 1, {**PATIENT, 'confirm-writes': 'yes'})
    owner = cluster.owner_of(slot_of(B))
    replica = cluster.replica_of(owner)
    with plain(cluster.owner_of(0), timeout=90) as client:
        client.call('SET', B, 1)
        for _ in range(4):
            wait_for(lambda: owner.cluster_info()['cluster_shard_in_sync'] == '2', 'the replica is in sync')
            replica.call('CLUSTER', 'FAILOVER')
            for _ in range(100000):
                assert pipeline(client, [('DBSIZE',), ('GET', B)] * 20) == [1, b'1'] * 20
                if owner.role() == 'slave':
                    break
            cluster.wait_ok()
            cluster.wait_links()
            owner, replica = replica, owner


class Counter(threading.Thread):
    """Random pipelines on counters of its own. It knows the lowest and the highest value that each can have."""

    def __init__(self, index, node):
        super().__init__(daemon=True)
        self.node, self.random = node, random.Random(index)
        self.bounds = {'{%s}%d' % (tag, index): [0, 0] for tag in (A, A2, B, B2)}
        self.unanswered = dict.fromkeys(self.bounds, 0)
        self.stopping = threading.Event()
        self.rounds, self.error = 0, None

    def note(self, key, reply, step):
        bounds = self.bounds[key]
        if isinstance(reply, ReplyError):
            assert reply.code in ('UNCERTAIN', 'TRYAGAIN'), reply
            bounds[1] += step if reply.code == 'UNCERTAIN' else 0
            return
        value = int(reply or 0)
        assert bounds[0] + step <= value <= bounds[1] + step, (key, value, bounds)
        bounds[:] = value, bounds[1] + step  # An uncertain write may still be on its way.

    def one_round(self, connection):
        keys = list(self.bounds)
        steps = [(self.random.choices(['INCR', 'GET', 'MGET', 'EXEC', 'SETRANGE', 'BLPOP'], [40, 20, 5, 2, 1, 1])[0],
                  self.random.choice(keys)) for _ in range(self.random.choice([1, 10, 200]))]
        for name, key in steps:
            self.unanswered[key] += name in ('INCR', 'EXEC')
            connection.send_raw({'MGET': encode('MGET', *keys), 'EXEC': encode('MULTI') + encode('INCR', key) + encode('EXEC'),
                                 'SETRANGE': encode('SETRANGE', key + 's', 0, 'x' * 400000) if name == 'SETRANGE' else b'',
                                 'BLPOP': encode('BLPOP', key + 'l', 0.001)}.get(name) or encode(name, key))
        for name, key in steps:
            reply = [connection.read() for _ in range(3 if name == 'EXEC' else 1)][-1]
            self.unanswered[key] -= name in ('INCR', 'EXEC')
            if name == 'MGET' and isinstance(reply, list):
                for each, value in zip(keys, reply):
                    self.note(each, value, 0)
            elif name in ('INCR', 'GET', 'EXEC'):
                self.note(key, reply[0] if isinstance(reply, list) else reply, name != 'GET')

    def run(self):
        try:
            while not self.stopping.wait(0.01):
                with plain(self.node) as connection, contextlib.suppress(Closed, ConnectionError):  # In a BLPOP.
                    for _ in range(5):
                        self.one_round(connection)
                    key = self.random.choice(list(self.bounds))  # It leaves with replies on their way.
                    connection.send_raw(encode('GET', key + 's') * 5 + encode('WATCH', key) + encode('BLPOP', key + 'l', 0))
                for key, count in self.unanswered.items():
                    self.bounds[key][1] += count
                    self.unanswered[key] = 0
                self.rounds += 1
        except Exception as error:
            self.error = error


@pytest.mark.deep
def test_random_pipelines_under_moves_and_cut_links_leave_nothing_behind(lab):
    cluster = join([forwarding_node(lab, PATIENT, workers=2) for _ in range(2)], [LOW, HIGH])
    before = [int(node.info()['mem_account_clients']) for node in cluster.nodes]
    counters = [Counter(index, cluster.nodes[index % 2]) for index in range(6)]
    for counter in counters:
        counter.start()
    try:
        for turn in range(24):
            slot = slot_of((A, B, B2)[turn % 3])
            source = cluster.owner_of(slot)
            move_slots(cluster, source, next(node for node in cluster.nodes if node is not source), slot, slot)
            for line in source.call('CLIENT', 'LIST').split(b'\n') if turn >= 12 else []:
                if b'cmd=forwardlink' in line:
                    source.call('CLIENT', 'KILL', 'ID', line.split()[0][3:])
            if turn == 11:
                assert [node.info()['forwarded_uncertain_writes'] for node in cluster.nodes] == ['0', '0']
    finally:
        for counter in counters:
            counter.stopping.set()
    for counter in counters:
        counter.join(60)
    assert [(counter.error, counter.rounds > 0) for counter in counters] == [(None, True)] * len(counters)
    for node, bytes_before in zip(cluster.nodes, before):
        wait_for(lambda: node.info()['blocked_clients'] == node.info()['watching_clients'] == '0', 'no stream is left')
        wait_for(lambda: int(node.info()['mem_account_clients']) < bytes_before + (1 << 20), 'only the links have buffers')
    assert [node.stop() for node in cluster.nodes] == [0, 0]
