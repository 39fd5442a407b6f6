"""cluster-unsharded-databases: all keys of such a database have one slot."""
import os
import random

import pytest

from forwarding import error_of, forwarding_node, join, move_slots, pipeline, plain, wait_blocked
from harness import DUNLIN_CLI, StartFailed, run, wait_for
from resp import encode, slot_of

OPTION = 'cluster-unsharded-databases'
OPTIONS = {'cluster-databases': 4, OPTION: '1 2', 'cluster-node-timeout': 60000, 'enable-debug-command': 'yes'}
SLOTS = [3100, 13225, 6966]  # By database.
HALVES = [(0, 8191), (8192, 16383)]  # The key b lies in the first, a in the second.
KEYS = [b'key%d' % i for i in range(100)]


def cluster_of(lab, ranges, options=None, spare=0):
    return join([forwarding_node(lab, {**OPTIONS, **(options or {})}, workers=2) for _ in range(len(ranges) + spare)], ranges)


def select(connection, db):
    connection.call('SELECT', db)
    return connection


def call(node, db, *words):
    with select(node.connect(), db) as connection:
        return connection.call(*words)


def fill(node, db):
    call(node, db, 'MSET', *[word for key in KEYS for word in (key, key)])


def restart(node, databases):
    node.stop()
    node.options[OPTION] = databases
    node.write_conf()
    node.start()


def tool(verb, node, *words, check=True):
    done = run(DUNLIN_CLI, '--cluster', verb, node.address, *words, '--cluster-yes', check=check)
    return done.stdout + done.stderr


@pytest.fixture(scope='module')
def two_shards(module_lab):
    return cluster_of(module_lab, HALVES).nodes


@pytest.fixture
def nodes(two_shards):
    """The owners of databases 2 and 1."""
    for node in two_shards:
        node.call('FLUSHALL')
    return two_shards


@pytest.mark.parametrize('options, reason', [
    ({OPTION: '1 x'}, 'between 0 and 255'), ({OPTION: 4}, 'cluster-databases 5'), ({'cluster-enabled': 'no'}, 'cluster-enabled')])
def test_a_list_that_cannot_work_is_refused(lab, options, reason):
    with pytest.raises(StartFailed, match=reason):
        lab.cluster_node({**OPTIONS, **options})


def test_the_ordinary_port_redirects_by_the_slot_of_the_database(nodes):
    assert [call(nodes[0], db, 'CLUSTER', 'KEYSLOT', 'b') for db in range(4)] == [slot_of('b'), *SLOTS[1:], slot_of('b')]
    with select(nodes[0].connect(), 1) as client:
        for words in ('GET', 'b'), ('MGET', 'a', 'b'), ('EVAL', 'return 1', 0):
            assert error_of(client, *words) == 'MOVED %d %s' % (SLOTS[1], nodes[1].address)
        assert client.call('SPUBLISH', 'b', 'channels have no database') == 0


def test_select_counts_in_pipelines_transactions_and_scripts(nodes):
    with nodes[1].connect() as client:
        assert pipeline(client, [('SET', 'a', 0), ('SELECT', 1), ('SET', 'a', 1), ('RESET',), ('GET', 'a')])[-1] == b'0'
        replies = pipeline(client, [('MULTI',), ('SELECT', 1), ('INCR', 'b'), ('MGET', 'a', 'b'), ('EXEC',), ('GET', 'b')])
        assert replies[-2:] == [[b'OK', 1, [b'1', b'1']], b'1']
        assert client.call('EVAL', "redis.call('SELECT', 0) return redis.call('GET', KEYS[1])", 1, 'a') == b'0'
        assert client.call('CLUSTER', 'COUNTKEYSINSLOT', SLOTS[1]) == 2


def test_commands_after_a_failed_select_do_not_run(nodes):
    nodes[1].call('ACL', 'SETUSER', 'app', 'on', 'nopass', '~*', '+@all')
    with nodes[1].connect() as client:
        client.call_all([('AUTH', 'app', 'any'), ('MULTI',), ('SELECT', 1), ('SET', 'b', 1)])
        nodes[1].call('ACL', 'SETUSER', 'app', '-select')
        assert [reply.code for reply in client.call('EXEC')] == ['NOPERM', 'ERR']


def test_unrelated_keys_work_together_through_another_node(nodes):
    with select(plain(nodes[0]), 1) as client, select(plain(nodes[0]), 1) as worker:
        worker.send('BRPOP', 'a', 'b', 0)
        wait_blocked(nodes[1], 1)
        assert client.call('EVAL', "redis.call('SET', '{w}1', 'one') return redis.call('RPUSH', 'b', 1, 2)", 0) == 2
        assert worker.read() == [b'b', b'2']
        assert pipeline(client, [('WATCH', 'c'), ('MULTI',), ('RENAME', 'b', 'a'), ('EXEC',)])[-1] == [b'OK']
        assert client.call('SORT', 'a', 'BY', 'weight*', 'GET', '{w}*') == [b'one']
        assert client.call('KEYS', '{w}*') == [b'{w}1']
        assert run(DUNLIN_CLI, '-p', nodes[0].forwarding_port, '-n', 1, '--scan', '--pattern', '{w}*').stdout == '{w}1\n'
        assert pipeline(client, [('MULTI',), ('DBSIZE',), ('FLUSHDB',), ('RANDOMKEY',), ('EXEC',)])[-1] == [2, b'OK', None]
        assert OPTION in error_of(select(client, 0), 'RENAME', 'a', 'b')


def test_keys_expire_and_are_invalidated(nodes):
    with select(nodes[1].connect(), 1) as client:
        client.call_all([('SET', 'b', 1), ('HELLO', 3), ('CLIENT', 'TRACKING', 'ON'), ('GET', 'b')])
        call(nodes[1], 1, 'PEXPIRE', 'b', 1)
        assert client.read() == [b'invalidate', [b'b']]
        wait_for(lambda: client.call('DBSIZE') == 0, 'the key has expired')


def test_what_would_split_a_database_is_refused(nodes):
    with nodes[0].connect() as target, nodes[1].connect() as source:
        assert OPTION in error_of(target, 'CLUSTER', 'SETSLOT', SLOTS[1], 'IMPORTING', nodes[1].id)
        assert OPTION in error_of(source, 'CLUSTER', 'SETSLOT', SLOTS[1], 'MIGRATING', nodes[0].id)
        source.call('SET', 'a', 1)
        assert OPTION in error_of(source, 'MOVE', 'a', 1)
        select(source, 1).call('SET', 'a', 1)
        assert OPTION in error_of(source, 'COPY', 'a', 'b', 'DB', 0)
        assert source.call('COPY', 'a', 'b', 'DB', 1) == 1
    assert OPTION in tool('reshard', nodes[0], '--cluster-from', nodes[1].id, '--cluster-to', nodes[0].id,
                          '--cluster-slots', 6000, '--cluster-legacy-slot-migration', check=False)
    tool('check', nodes[0])


def test_the_tools_find_the_slots_of_keys(nodes, lab):
    run(DUNLIN_CLI, '-c', '-p', nodes[0].port, '-n', 1, '--pipe', stdin=''.join(encode('SET', key, key).decode() for key in KEYS))
    source = lab.node()
    fill(source, 2)
    tool('import', nodes[0], '--cluster-from', source.address)
    folder = os.path.join(lab.folder, 'backup')
    os.mkdir(folder)
    tool('backup', nodes[0], folder)
    other = cluster_of(lab, HALVES, {OPTION: 2}).nodes[0]
    assert '200 keys restored' in tool('restore', other, folder)
    for db in 1, 2:
        with select(plain(other), db) as client:
            assert client.call('MGET', *KEYS) == KEYS


def test_a_database_moves_as_a_unit_with_its_writes_and_waiters(lab):
    cluster = cluster_of(lab, HALVES, {OPTION: 0})
    source, target = cluster.nodes
    fill(source, 0)
    with plain(source) as worker, plain(target) as client:
        worker.send('BLPOP', 'a', 'b', 0)
        wait_blocked(source, 1)
        client.send_raw(encode('INCR', 'count') * 5000)
        move_slots(cluster, source, target, SLOTS[0], SLOTS[0])
        assert [client.read() for _ in range(5000)] == list(range(1, 5001))
        client.call('RPUSH', 'b', 'job')
        assert worker.read() == [b'b', b'job']
    assert target.call('MGET', 'count', *KEYS) == [b'5000', *KEYS]
    wait_for(lambda: source.call('DBSIZE') == 0, 'the source has dropped its copy')


@pytest.mark.parametrize('files', [
    {'save': '3600 1'}, {'appendonly': 'yes'}, {'appendonly': 'yes', 'aof-use-rdb-preamble': 'no'}], ids=['rdb', 'aof', 'text'])
def test_the_list_changes_only_for_empty_databases(lab, files):
    cluster = cluster_of(lab, [(0, 16383)], {OPTION: '', **files})
    node = cluster.nodes[0]
    node.call('SET', 'a', 1)
    node.call('COPY', 'a', 'a', 'DB', 1)  # The new list would not allow to replay this.
    call(node, 1, 'FLUSHDB')
    restart(node, '1')
    cluster.wait_ok()
    fill(node, 1)
    for databases, db in ('""', 1), ('0 1', 0):
        with pytest.raises(StartFailed, match="can't change for database %d, which has keys" % db):
            restart(node, databases)
        restart(node, '1 2')
        node.call('BGREWRITEAOF')
        wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the rewrite has ended')
    node.call('CONFIG', 'REWRITE')
    node.restart()
    cluster.wait_ok()
    assert node.call('CONFIG', 'GET', OPTION)[1] == b'1 2'
    node.call('DEBUG', 'LOADAOF' if 'appendonly' in files else 'RELOAD')
    assert call(node, 1, 'MGET', *KEYS) == KEYS and node.call('GET', 'a') == b'1'


def test_a_node_with_another_list_cannot_join(nodes, lab):
    for stranger in lab.cluster_node({**OPTIONS, OPTION: 1}), lab.redis({'cluster-enabled': 'yes'}):
        with stranger.connect() as client:
            reply, = pipeline(client, [('CLUSTER', 'MEET', '127.0.0.1', nodes[0].port)])
        assert reply == b'OK' or OPTION in str(reply)  # MEET waits for the answer for a second only.
        line = ':%d is turned away: it has another list of %s' % (stranger.port, OPTION)
        wait_for(lambda: line in nodes[0].log_text(), 'the log has the reason')
        assert nodes[0].cluster_info()['cluster_known_nodes'] == '2'


def test_a_member_with_another_list_stays_out_until_it_is_put_right(lab):
    cluster = cluster_of(lab, [(0, 16383)], spare=1)
    primary, replica = cluster.nodes
    replica.call('CLUSTER', 'REPLICATE', primary.id)
    cluster.wait_links()
    restart(replica, '2')
    fill(primary, 1)
    wait_for(lambda: 'this replica has another list' in replica.log_text(), 'the primary refuses the replica')
    wait_for(lambda: 'is turned away: it has another list' in primary.log_text(), 'the bus refuses it')
    assert call(replica, 1, 'DBSIZE') == 0
    restart(replica, '2 1')
    cluster.wait_links()
    with primary.connect() as client:
        client.call_all([('MULTI',), ('SELECT', 2), ('SET', 'a', 1), ('SET', 'b', 1), ('EXEC',)])
    primary.wait_replicated(replica)
    assert [call(replica, db, 'CLUSTER', 'COUNTKEYSINSLOT', SLOTS[db]) for db in (1, 2)] == [len(KEYS), 2]


def test_a_primary_with_another_list_does_not_serve_until_the_node_timeout(lab):
    node = cluster_of(lab, HALVES, {'cluster-node-timeout': 3600000, 'cluster-ping-interval': 100}).nodes[0]
    restart(node, '2')
    wait_for(lambda: node.cluster_info()['cluster_slots_ok'] == '8192', 'the other primary counts as unreachable')
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'fail', 'the node serves nothing')


def test_the_tool_warns_before_it_parts_keys_that_are_used_together(lab):
    first, second = cluster_of(lab, [(0, 16383)], spare=1).nodes
    plan = ('--cluster-use-empty-masters', '--cluster-simulate')
    together = [('SUNION', 'a', 'b'), ('EVAL', "return redis.call('GET', 'b')", 1, 'a'),
                ('WATCH', 'a'), ('MULTI',), ('GET', 'b'), ('EXEC',)]
    with plain(second) as client:
        client.call_all([('MGET', 'a', 'b'), ('SELECT', 1), *together, ('SELECT', 0)])
        assert OPTION not in tool('rebalance', first, *plan)
        client.call_all(together)
    assert 'WARNING: 3 command(s)' in tool('rebalance', first, *plan)
    assert OPTION in tool('add-node', lab.cluster_node(OPTIONS), first.address)


def test_rebalance_gives_the_owner_of_a_large_database_fewer_slots(lab):
    cluster = cluster_of(lab, HALVES)
    first, second = cluster.nodes
    call(second, 1, 'SET', 'b', random.randbytes(100000))
    tool('rebalance', first)
    cluster.wait_ok()
    assert [cluster.owner_of(slot) for slot in (8500, 10000, SLOTS[1])] == [first, second, second]
    assert 'No rebalancing needed' in tool('rebalance', first)


@pytest.mark.deep
def test_ensure_weighs_a_database_when_it_adds_a_shard(lab):
    cluster = cluster_of(lab, HALVES, spare=1)
    first, second, third = cluster.nodes
    call(second, 1, 'SET', 'b', random.randbytes(200000))
    words = second.address, third.address, '--cluster-replicas', 0
    tool('ensure', first, *words)
    cluster.wait_ok()
    assert cluster.owner_of(SLOTS[1]) is second and 'No rebalancing needed' in tool('rebalance', first)
    assert 'nothing to do' in tool('ensure', first, *words)
