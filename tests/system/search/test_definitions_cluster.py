"""FT.CREATE is sent once: definitions reach every node, backup and standby, and a dropped index stays dropped."""
import concurrent.futures

import pytest

from forwarding import forwarding_cluster, join, plain
from harness import DUNLIN_CLI, REDIS_SERVER, run, wait_for
from index_definitions import CHANGES, CREATE, ITEMS, create, define, found, outcome, table
from recorded import data_path
from resp import slot_of
from standby_pair import Pair, call_all, make_cluster, move_slot
from standby_sources import Server
from tls_mode import PLAIN

CALM = {**PLAIN, 'cluster-node-timeout': 30000, 'repl-diskless-sync-delay': 0}
UNSHARDED = {'cluster-databases': 3, 'cluster-unsharded-databases': 1}


@pytest.fixture(scope='module')
def six_nodes(module_lab):
    return forwarding_cluster(module_lab, 3, 1, {**CALM, **UNSHARDED})


@pytest.fixture
def cluster(six_nodes):
    with plain(six_nodes.nodes[0]) as client:
        client.call('FLUSHALL')
        client.call_all(ITEMS)
    return six_nodes


def wait_same(cluster):
    wait_for(lambda: len({table(node) for node in cluster.running()}) == 1, 'all nodes have the same definitions')


def tool(verb, node, *words, check=True):
    return run(DUNLIN_CLI, '--cluster', verb, node.address, *words, check=check)


def test_any_node_takes_a_change_for_all(cluster):
    before = cluster.nodes[0].cluster_info()
    for node, words in zip(reversed(cluster.nodes), (CREATE, *CHANGES)):
        with plain(node) as client:
            assert client.call(*words) == b'OK'
    assert [found(node) for node in cluster.nodes] == [len(ITEMS)] * 6
    wait_same(cluster)
    after = cluster.nodes[0].cluster_info()
    assert all(after[name] == before[name] for name in after if 'log' in name or 'epoch' in name)
    call_all(cluster, [('SET', 'item:text', 1), ('HSET', 'other', 'name', 'sofa')])
    assert cluster.nodes[1].call('FT.DROPINDEX', 'shop', 'DD') == b'OK'
    assert sorted(key for node in cluster.primaries() for key in node.keys()) == [b'item:text', b'other']
    assert [outcome(node, 'FT.INFO', 'goods') for node in cluster.nodes] == ['Unknown index name'] * 6


def test_a_replica_that_is_loading_or_stale_redirects_changes_and_queries(lab):
    cluster = lab.cluster(3, 1, CALM)
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(cluster.owner_of(16383))
    call_all(cluster, [('SET', f'{{b}}{number}', number) for number in range(1000)])

    def check(code):
        with replica.connect() as client:
            wait_for(lambda: str(outcome(client, 'DBSIZE')).startswith(code), f'the replica answers {code}')
            assert {outcome(client, *words) for words in (CREATE, *CHANGES)} == {f'ASK 0 {primary.address}'}
            client.call('CLIENT', 'SETINFO', 'LIB-NAME', 'jedis')
            for words in CREATE, ('FT.SEARCH', 'shop', '*'), ('FT.AGGREGATE', 'shop', '*'), ('TS.QUERYINDEX', 'room=1'):
                assert outcome(client, *words) == f'MOVED 0 {primary.address}'

    replica.call('CONFIG', 'SET', 'replica-serve-stale-data', 'no', 'key-load-delay', 50000)
    replica.call('CLUSTER', 'REPLICATE', primary.id)
    check('MASTERDOWN')
    replica.call('CONFIG', 'SET', 'replica-serve-stale-data', 'yes')
    check('LOADING')
    replica.kill()


def test_rival_changes_take_turns(cluster):
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        created = list(pool.map(lambda number: outcome(cluster.nodes[number % 3], *CREATE), range(12)))
        list(pool.map(lambda number: cluster.nodes[number % 3].call('FT.SYNUPDATE', 'goods', 'group', number), range(36)))
    assert created.count(b'OK') == 1 and created.count('Index already exists') == 11
    assert len(cluster.nodes[0].call('FT.SYNDUMP', 'goods')) == 2 * 36


def test_a_flush_drops_the_indexes_of_the_databases_that_its_node_serves(cluster):
    owner = cluster.owner_of(13225)  # The slot of database 1.
    other = next(node for node in cluster.primaries() if node is not owner)
    define(owner)
    with plain(other) as client:
        client.call('SELECT', 1)
        define(client)
        client.call_all(ITEMS[:3])
        other.call('FLUSHALL')
        assert owner.call('FT._LIST') == [] and found(client) == 3
        wait_same(cluster)
        client.call('FLUSHDB')
        assert client.call('FT._LIST') == []


def test_a_transaction_can_not_change_definitions(cluster):
    assert 'must ask other nodes' in outcome(cluster.nodes[0], 'EVAL', 'return redis.call(unpack(ARGV))', 0, *CREATE)
    assert cluster.nodes[0].call('FT._LIST') == []


def test_backups_and_imports_bring_their_indexes(lab, cluster, tmp_path):
    node = cluster.nodes[0]
    define(node)
    tool('backup', node, tmp_path)
    node.call('FT.DROPINDEX', 'goods', 'DD')
    create(node, 'goods')
    refused = tool('restore', node, tmp_path, check=False)
    assert refused.returncode == 1 and 'search index goods' in refused.stdout + refused.stderr and not node.keys()
    tool('restore', node, tmp_path, '--cluster-restore-on-conflict', 'replace')
    tool('restore', node, tmp_path)
    assert found(cluster.nodes[2]) == len(ITEMS)
    source = lab.node(PLAIN)
    create(source, 'live')
    tool('import', node, '--cluster-from', source.address)
    imported = tool('import', node, '--cluster-from', data_path('search', 'rare.rdb'))
    assert "search index 'rare'" in imported.stderr and node.call('FT._LIST') == [b'goods', b'i', b'j', b'live']


@pytest.mark.parametrize('fault', ['kill', pytest.param('pause', marks=pytest.mark.deep)])
def test_a_shard_that_was_away_never_answers_from_old_definitions(lab, fault):
    cluster = lab.cluster(3, 0, {**CALM, 'appendonly': 'yes', 'appendfsync': 'always'})
    away, first, second = cluster.nodes
    call_all(cluster, ITEMS)
    create(away, 'dropped')
    away.call(*CREATE)
    getattr(away, fault)()
    for words in (*CHANGES, ('FT.DROPINDEX', 'dropped')):
        assert first.call(*words) == b'OK'
    assert isinstance(outcome(first, 'FT.SEARCH', 'goods', '*', 'TIMEOUT', 200), str)
    first.kill()
    second.kill()
    away.start() if fault == 'kill' else away.resume()
    assert outcome(away, 'FT.INFO', 'shop').startswith('CLUSTERDOWN')
    first.start()
    assert away.call('FT._LIST') == [b'goods']
    second.start()
    cluster.wait_ok()
    assert found(away) == len(ITEMS) and outcome(away, 'FT.INFO', 'dropped') == 'Unknown index name'
    wait_same(cluster)


def test_a_new_node_learns_the_definitions_and_forgets_them_when_it_leaves(lab):
    cluster = make_cluster(lab, 1, 0, CALM)
    old, new = cluster.nodes[0], lab.cluster_node({**CALM, 'appendonly': 'yes', 'cluster-allow-replica-migration': 'no'})
    nothing = table(new)
    define(old)
    call_all(cluster, ITEMS)
    tool('add-node', new, old.address)
    cluster.nodes.append(new)
    cluster.wait_ok()
    assert found(new) == len(ITEMS)
    new.call('FLUSHALL')
    slot = slot_of('item:1')
    for source, target in (old, new), (new, old):
        source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', slot, slot, 'NODE', target.id)
        wait_for(lambda: cluster.owner_of(slot) is target and source.call('CLUSTER', 'COUNTKEYSINSLOT', slot) == 0,
                 'the slot has moved')
        for _ in range(2 * (target is new)):
            move_slot(cluster, slot_of('item:2'), is_atomic=False)
            assert found(old) == found(new) == len(ITEMS)
    tool('del-node', old, new.id)
    new.restart()
    assert table(new) == nothing and found(old) == len(ITEMS)


def test_a_promoted_replica_goes_on(lab):
    cluster = make_cluster(lab, 1, 1, CALM)
    primary, replica = cluster.nodes
    with primary.connect() as client:
        client.call_all(ITEMS)
        define(client)
        assert client.call('WAIT', 1, 20000) == 1 and table(replica) == table(primary)
    replica.call('CLUSTER', 'FAILOVER')
    wait_for(lambda: cluster.owner_of(0) is replica, 'the replica has taken over')
    assert found(replica) == len(ITEMS) and replica.call('FT.DROPINDEX', 'goods') == b'OK'
    wait_same(cluster)


def test_nodes_that_can_not_search_are_named(lab):
    ours, theirs = join([lab.cluster_node(CALM), lab.cluster_node(CALM, binary=REDIS_SERVER)], [(0, 16383)]).nodes
    refusal = outcome(ours, *CREATE)
    assert theirs.address in refusal and theirs.id in refusal and ours.call('FT._LIST') == []


def test_a_standby_follows_the_definitions_and_takes_over(lab):
    with Pair(lab, make_cluster(lab, 2, 0, CALM), make_cluster(lab, 2, 0, CALM)) as pair:
        source, standby = pair.source.nodes[1], pair.standby.nodes[1]
        source.call(*CREATE)
        create(source, 'dropped')
        call_all(pair.source, ITEMS)
        pair.follow()
        pair.wait_current()
        for words in (*CHANGES, ('FT.DROPINDEX', 'dropped')):
            source.call(*words)
        pair.wait_current()
        assert found(standby) == len(ITEMS) and standby.call('FT._LIST') == [b'goods']
        assert outcome(standby, 'FT.DROPINDEX', 'goods').startswith('READONLY')
        pair.switch_over()
        assert standby.call('FT.DROPINDEX', 'shop', 'DD') == b'OK'
        pair.assert_equal()
        assert source.call('FT._LIST') == [] and pair.copied_slots() == 16384


def test_a_standby_answers_no_query_before_its_first_copy(lab):
    follows_in_link_1 = (1 << 42) + 1
    node, = make_cluster(lab, 1, 0, {**CALM, 'cluster-forwarding-timeout': 200}).nodes
    node.call(*CREATE)
    node.call('STANDBY', 'EPOCH', 0, follows_in_link_1)
    assert outcome(node, 'FT.SEARCH', 'goods', '*').startswith('CLUSTERDOWN')
    assert outcome(node, 'TS.QUERYINDEX', 'a=b').startswith('CLUSTERDOWN')


def test_indexes_that_the_source_has_lost_are_copied_back(lab):
    with Pair(lab, Server(lab, PLAIN), make_cluster(lab, 1, 0, CALM)) as pair:
        source = pair.source.nodes[0]
        define(source)
        source.call(*ITEMS[0])
        follower = pair.follow()
        pair.wait_current()
        source.kill()
        source.start()
        assert follower.wait(30) == 1 and found(pair.standby.nodes[0]) == 1
        pair.run('copy-back', '--cluster-from', pair.seed())
        assert found(source) == 1


def test_a_standby_follows_the_commands_of_redis(lab):
    # Redis replicates a command under the name that it was sent with, so a list command stands in for the module's.
    source = Server(lab, {**PLAIN, 'rename-command': ['RPUSH _FT._CREATEIFNX']}, binary=REDIS_SERVER)
    with Pair(lab, source, make_cluster(lab, 2, 0, CALM)) as pair:
        pair.follow()
        pair.wait_current()
        for words, names in (('_FT._CREATEIFNX', *CREATE[1:]), [b'goods']), (('FLUSHDB',), []):
            source.nodes[0].call(*words)
            pair.wait_current()
            assert pair.standby.nodes[1].call('FT._LIST') == names
        assert pair.copied_slots() == 16384


def test_tenants_create_and_drop_at_once_beside_many_tombstones(lab):
    """With that many tombstones, nodes whose tables differ send each other only the differences."""
    cluster = lab.cluster(3, 0, CALM)
    away = cluster.nodes[2]
    create(away, 'old')

    def churn(tenant):
        with cluster.nodes[tenant % 2].connect() as client:
            for number in range(30):
                name = f'{tenant}-{number}'.encode()
                assert create(client, name) == b'OK' and name in client.call('FT._LIST')
                assert client.call('FT.DROPINDEX', name) == b'OK' and name not in client.call('FT._LIST')
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(churn, range(4)))
    wait_same(cluster)
    away.call('SAVE')
    away.stop()
    assert cluster.nodes[0].call('FT.DROPINDEX', 'old') == create(cluster.nodes[1], 'new') == b'OK'
    away.start()
    assert away.call('FT._LIST') == [b'new']
    wait_same(cluster)
