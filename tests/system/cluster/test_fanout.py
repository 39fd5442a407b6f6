"""Queries on all shards, by the example of time series: any node gives one server's answer, or an error."""
import pytest

import tls_files
from forwarding import error_of, forwarding_cluster, join, pipeline, plain
from harness import wait_for
from resp import ClusterClient, ReplyError, slot_of
from series_cluster import (FILTER, KEYS, QUERIES, TAGGED, TAGGED_SLOT, answers, fill, filled_server, finish_move, migrate,
                            open_slot)

HALVES = [(0, 8191), (8192, 16383)]
UNSHARDED = 2
MGET = ('TS.MGET', 'FILTER', FILTER)


@pytest.fixture(scope='module')
def model(module_lab):
    return filled_server(module_lab)


@pytest.fixture(scope='module')
def nodes(module_lab):
    return forwarding_cluster(module_lab, 3, 1, {'cluster-databases': 3, 'cluster-unsharded-databases': UNSHARDED}, workers=2)


@pytest.fixture
def cluster(nodes):
    with plain(nodes.nodes[0]) as client:
        client.call('FLUSHALL')
        fill(client)
    return nodes


def filled_pair(nodes):
    client = ClusterClient(join(nodes, HALVES).ports)
    fill(client)
    client.close()
    return nodes


def source_and_target(cluster):
    source = cluster.owner_of(TAGGED_SLOT)
    return source, next(node for node in cluster.primaries() if node is not source)


@pytest.mark.parametrize('protocol', [2, 3])
def test_every_node_answers_as_one_server_on_both_ports(cluster, model, protocol):
    def answers_of(client):
        with client:
            client.call('HELLO', protocol)
            return answers(client)

    wanted = answers_of(model.connect())
    for node in cluster.nodes:
        assert answers_of(node.connect()) == wanted
        assert answers_of(plain(node)) == wanted


def test_a_pipeline_reads_its_writes_and_keeps_its_order(cluster, model):
    commands = [words for key in KEYS for words in (('TS.MADD', key, 200, 1, KEYS[0], 10, 'x'), MGET, ('DEL', key), ('PING',))]
    with plain(cluster.nodes[4]) as client, model.connect() as expected:
        expected.call('SELECT', 1)
        fill(expected)
        assert repr(pipeline(client, commands)) == repr(pipeline(expected, commands))
        client.send('CLIENT', 'REPLY', 'SKIP')
        client.send(*MGET)
        assert client.call('PING') == b'PONG'


def test_an_open_slot_counts_each_key_once(cluster, model):
    source, target = source_and_target(cluster)
    open_slot(source, target, TAGGED_SLOT)
    migrate(source, target, TAGGED[0])
    migrate(source, target, TAGGED[1], 'COPY')
    with target.connect() as client:  # Of a key on both nodes, the source's counts.
        client.call_all([('ASKING',), ('TS.ADD', TAGGED[1], 500, 1)])
    for node in cluster.nodes:
        assert answers(node) == answers(model)
    finish_move(source, target, TAGGED_SLOT)
    assert answers(source) == answers(model)
    cluster.wait_ok()


def test_an_open_slot_with_too_many_names_makes_a_query_wait(cluster, model):
    source, target = source_and_target(cluster)
    long_name = '{tag}' + 'x' * (8 << 20)
    source.call('TS.CREATE', long_name)
    open_slot(source, target, TAGGED_SLOT)
    with target.connect() as client:
        client.send(*MGET)
        assert client.is_silent(0.1)
        source.call('DEL', long_name)
        assert client.read() == model.call(*MGET)
    finish_move(source, target, TAGGED_SLOT)
    cluster.wait_ok()


def test_a_transaction_or_script_needs_all_keys_on_one_node(cluster, model):
    script = ('EVAL', "return redis.call('TS.QUERYINDEX', ARGV[1])", 0, FILTER)
    with cluster.nodes[0].connect() as client:
        assert pipeline(client, [('MULTI',), MGET, ('EXEC',)])[-1][0].code == 'CROSSSLOT'
        assert 'CROSSSLOT' in error_of(client, *script)
    for node in cluster.nodes[:3]:
        with plain(node) as client:
            assert pipeline(client, [('MULTI',), MGET, ('DISCARD',)])[1].code == 'CROSSSLOT'
            client.call_all([('SELECT', UNSHARDED), ('FLUSHDB',)])
            fill(client)
            assert answers(client) == answers(model)
            assert client.call(*script) == model.call(*script)
            queued = [('TS.CREATE', 'new', 'LABELS', 'a', 'b'), ('TS.QUERYINDEX', 'a=b')]
            assert pipeline(client, [('MULTI',), *queued, ('EXEC',)])[-1] == [b'OK', [b'new']]


def test_traffic_grows_with_the_rows_and_a_long_reply_arrives_whole(cluster):
    count = 60_000
    owner = cluster.owner_of(slot_of('long'))
    entry = next(node for node in cluster.primaries() if node is not owner)
    samples = [[time, b'%d' % (time ** 3 % 999_999_999_989)] for time in range(1, count + 1)]
    owner.call('TS.CREATE', 'long', 'LABELS', 'kind', 'long')
    owner.call('TS.MADD', *[word for sample in samples for word in ('long', *sample)])

    def sent():
        lines = owner.call('CLIENT', 'LIST').decode().splitlines()
        return sum(int(line.split('tot-net-out=')[1].split()[0]) for line in lines if 'cmd=fanout' in line)

    before = sent()
    rows = entry.call('TS.MRANGE', '-', '+', 'AGGREGATION', 'count', 2 * count, 'FILTER', 'kind=long')[0][2]
    assert rows == [[0, b'%d' % count]]
    assert 0 < sent() - before < 1000
    rows = entry.call('TS.MRANGE', '-', '+', 'FILTER', 'kind=long')[0][2]
    assert [(time, float(value)) for time, value in rows] == [(time, float(value)) for time, value in samples]


def test_a_query_is_one_entry_of_the_slow_log(model):
    with model.connect() as client:
        client.call_all([('CONFIG', 'SET', 'slowlog-log-slower-than', 0), ('SLOWLOG', 'RESET'), MGET])
        assert [entry[3][0] for entry in client.call('SLOWLOG', 'GET')] == [b'TS.MGET', b'SLOWLOG']


# -- shards that can't answer --

@pytest.mark.parametrize('fault', ['kill', 'pause'])
def test_a_lost_shard_gives_an_error_and_no_smaller_answer(lab, fault):
    entry, lost = filled_pair([lab.cluster_node({'cluster-require-full-coverage': 'no'}) for _ in HALVES])
    assert len(entry.call(*MGET)) == len(KEYS)
    entry.call('CONFIG', 'SET', 'cluster-forwarding-timeout', 300)
    getattr(lost, fault)()
    with pytest.raises(ReplyError, match='CLUSTERDOWN No node has served slot'):
        entry.call(*MGET)
    assert int(entry.info('stats')['fanout_timeouts']) == 1
    entry.call('CONFIG', 'SET', 'cluster-forwarding-timeout', 0)
    with entry.connect() as client:
        client.send(*MGET)
        assert client.is_silent(0.1)
        assert entry.stop() == 0


def test_a_slot_without_an_owner_gives_an_error(lab):
    node = lab.cluster_node({'cluster-require-full-coverage': 'no'})
    for first, last in HALVES:
        with pytest.raises(ReplyError, match='CLUSTERDOWN Hash slot not served'):
            node.call(*MGET)
        node.call('CLUSTER', 'ADDSLOTSRANGE', first, last)
    assert node.call(*MGET) == []


def test_a_node_of_another_server_is_named(lab):
    ours, other = join([lab.cluster_node(), lab.redis({'cluster-enabled': 'yes'})], HALVES).nodes
    with pytest.raises(ReplyError, match="Node %s can't take part" % other.id):
        ours.call(*MGET)


def test_a_part_waits_until_its_writes_are_confirmed(cluster):
    owner, entry = source_and_target(cluster)
    replica = cluster.replica_of(owner)
    owner.call('CONFIG', 'SET', 'min-replicas-to-ack', 1)
    owner.call('TS.ADD', TAGGED[0], 400, 1)
    with owner.connect() as writer, owner.connect() as near, entry.connect() as far:
        replica.pause()
        writer.send('TS.CREATE', '{tag}new', 'LABELS', 'a', 'b')
        wait_for(lambda: b'cmd=ts.create' in owner.call('CLIENT', 'LIST'), 'the write has run', every=0.005)
        for reader in (near, far):
            reader.send('TS.QUERYINDEX', 'a=b')
        are_held = near.is_silent(0.1) and far.is_silent(0.1)
        replica.resume()
        assert are_held and near.read() == far.read() == [b'{tag}new']
    owner.call('CONFIG', 'SET', 'min-replicas-to-ack', 0)


# -- users --

@pytest.fixture
def secured(lab):
    """An administrator's connection to each of two nodes that have only what replication needs. The default user is off."""
    options = {'tls-replication': 'yes', 'masteruser': 'replication', 'masterauth': 'secret', **tls_files.server_options(),
               'user': ['replication on >secret +psync +replconf +ping', 'admin on >secret ~* &* +@all',
                        'app on >secret ~s:* +@read']}
    pair = filled_pair([lab.cluster_node({'tls-port': lab.ports.take(), **options}) for _ in HALVES])
    with pair[0].connect() as first, pair[1].connect() as second:
        for node, admin in zip(pair, (first, second)):
            admin.node, admin.id = node, node.id
            admin.call_all([('AUTH', 'admin', 'secret'), ('ACL', 'SETUSER', 'default', 'off')])
        yield first, second


def test_the_settings_of_replication_are_enough(secured, model):
    entry, shard = secured
    assert answers(entry) == answers(model)
    assert b'laddr=127.0.0.1:%d ' % shard.node.options['tls-port'] in shard.call('CLIENT', 'LIST', 'USER', 'replication')
    shard.call('CONFIG', 'SET', 'masterauth', 'wrong')
    assert 'Node %s refuses this node with NOAUTH' % entry.id in error_of(shard, *MGET)
    shard.call('ACL', 'SETUSER', 'replication', '-psync')
    assert 'refuses this node with NOPERM' in error_of(entry, *MGET)


def test_the_rights_of_the_user_hold_at_both_ends(secured, model):
    entry, shard = secured if TAGGED_SLOT >= HALVES[1][0] else reversed(secured)
    with entry.node.connect() as client:
        client.call('AUTH', 'app', 'secret')
        assert error_of(client, 'FANOUT', 1, 0).startswith('NOPERM')
        for at_entry, at_shard in (('~s:*', '~*'), ('~*', '~s:*'), ('~*', '%W~*')):
            entry.call('ACL', 'SETUSER', 'app', 'resetkeys', at_entry)
            shard.call('ACL', 'SETUSER', 'app', 'resetkeys', at_shard)
            assert all('NOPERM' in error_of(client, *query) for query in QUERIES[1:])
        shard.call('ACL', 'SETUSER', 'app', '%R~s:*', '(~{tag}* +@timeseries)')
        assert answers(client) == answers(model)
        shard.call('ACL', 'SETUSER', 'app', 'clearselectors', '-ts.mget')
        assert error_of(client, *MGET).startswith('NOPERM On node %s the user has no permissions' % shard.id)
        shard.call('ACL', 'DELUSER', 'app')
        assert error_of(client, *MGET).startswith('NOPERM On node %s the user does not exist' % shard.id)


# -- the command between nodes --

ANSWERED, FAILED, DECLINED, UNSUPPORTED = range(4)
TASKS_MAX = 4096


def task(node_id, service, entry_id='', token=''):
    """A task_request of server/fanout/core/message.h, without slots and without a client."""
    def string(text):
        return bytes([len(text)]) + text.encode()
    work = string(node_id) + b'\x80\x02\0\0' + string(service) + b'\0\0\0'
    return work + string(entry_id) + string(token) + b'\0\0\0\0\0\x02\0'


def status_of(link, message):
    assert link.call('FANOUT', 1, 7, message) == b'OK'
    number, answer = link.read()
    assert number == 7
    return answer[0]


def test_a_bad_task_is_refused(cluster):
    node = cluster.nodes[0]
    with node.connect() as link:
        assert 'version' in error_of(link, 'FANOUT', 2, 0)
        message = task(node.id, 'unknown')
        assert all('malformed' in error_of(link, 'FANOUT', 1, 7, message[:length]) for length in range(len(message)))
        assert status_of(link, message) == UNSUPPORTED
        assert status_of(link, task(cluster.nodes[1].id, 'origin')) == DECLINED


def test_the_password_of_replication_is_not_enough_to_write(secured):
    entry, shard = secured
    assert entry.call('FT.CREATE', 'index', 'SCHEMA', 'name', 'TAG') == b'OK'
    assert shard.call('FT._LIST') == [b'index']
    with shard.node.connect() as link:
        link.call('AUTH', 'replication', 'secret')
        assert status_of(link, task(shard.id, 'catalog-write', 'a' * 40, 'x' * 16)) == DECLINED
        assert status_of(link, task(shard.id, 'catalog-write', entry.id, 'x' * 16)) == FAILED
        assert link.read()[1].startswith(b'NOPERM The write does not come from')


def test_a_flood_of_tasks_is_declined(lab):
    node = lab.cluster_node()
    count = 2 * TASKS_MAX
    with node.connect() as link:
        # Behind the pause all requests arrive before the first task runs.
        replies = pipeline(link, [('CLIENT', 'PAUSE', 500)] + [('FANOUT', 1, 7, task('', 'unknown'))] * count)
        replies += [link.read() for _ in range(count)]
        assert {reply[1][0] for reply in replies if reply != b'OK'} == {UNSUPPORTED, DECLINED}
        assert status_of(link, task('', 'unknown')) == UNSUPPORTED
