"""Indexes while nodes are removed, reused, or started from older files."""
import pathlib

import pytest

from forwarding import forwarding_node, plain
from harness import DUNLIN_CLI, run, wait_for
from index_definitions import CHANGES, CREATE, ITEMS, create, define, found, outcome, table
from standby_pair import call_all, make_cluster
from test_definitions_cluster import CALM, tool, wait_same


def test_a_replica_takes_changes_and_every_node_logs_their_origin(lab):
    cluster = make_cluster(lab, 1, 1, CALM)
    primary, replica = cluster.nodes
    call_all(cluster, ITEMS)
    define(replica)
    assert found(replica) == found(primary) == len(ITEMS)
    assert outcome(replica, 'FT.SUGADD', 'words', 'sofa', 1).startswith('MOVED')
    assert 'READONLY' in outcome(replica, 'EVAL', 'return redis.call(unpack(ARGV))', 0, 'FT.DROPINDEX', 'goods')
    assert replica.call('FT.DROPINDEX', 'shop', 'DD') == b'OK' and primary.keys() == set()
    wait_same(cluster)
    for event, command in ('created', 'ft.create'), ('dropped', 'ft.dropindex'):
        assert f"'goods' of database 0 {event}: {command} at node {replica.id} ({replica.address})" in primary.log_text()
        assert f"'goods' of database 0 {event}: " in replica.log_text()
        assert f'{command} from client 127.0.0.1:' in replica.log_text()


def delay_synchronisation(primary, absent):
    """A primary skips the delay when all replicas of its shard are connected, so one of them stays away."""
    absent.call('CONFIG', 'SET', 'masteruser', 'nobody', 'masterauth', 'wrong')
    absent.call('CLIENT', 'KILL', 'TYPE', 'master')
    wait_for(lambda: primary.info('replication')['connected_slaves'] == '1', 'one replica is left')
    primary.call('CONFIG', 'SET', 'repl-diskless-sync', 'yes', 'repl-diskless-sync-delay', 3600)
    primary.call('CONFIG', 'SET', 'repl-diskless-sync-max-replicas', 0)


def test_a_replica_answers_queries_while_it_waits_for_its_copy(lab):
    cluster = make_cluster(lab, 1, 2, CALM)
    primary, replica, absent = cluster.nodes
    call_all(cluster, ITEMS)
    primary.call(*CREATE)
    delay_synchronisation(primary, absent)
    replica.stop()
    pathlib.Path(replica.folder, 'dump.rdb').unlink(missing_ok=True)
    replica.start()
    query = 'FT.SEARCH', 'goods', 'sofa', 'LIMIT', 0, 0
    wait_for(lambda: replica.cluster_info()['cluster_state'] == 'ok', 'it has found its cluster')
    wait_for(lambda: primary.info('replication')['connected_slaves'] == '1', 'it has asked for its copy')
    assert replica.call(*query) == [len(ITEMS)] and replica.call('DBSIZE') == 0
    assert replica.call('FT.INFO', 'goods')[:2] == [b'index_name', b'goods']
    assert outcome(replica, 'FT.AGGREGATE', 'goods', '*', 'WITHCURSOR', 'COUNT', 1).startswith('TRYAGAIN')
    primary.call('FT.DROPINDEX', 'goods')
    assert 'no such index' in outcome(replica, *query)


def test_a_replica_without_a_link_opens_cursors_while_other_indexes_change(lab):
    """After a planned failover, the old primary is in this state for a moment."""
    cluster = make_cluster(lab, 1, 2, CALM)
    primary, replica, absent = cluster.nodes
    call_all(cluster, ITEMS)
    primary.call(*CREATE)
    wait_same(cluster)
    delay_synchronisation(primary, absent)
    primary.call('CONFIG', 'SET', 'repl-backlog-size', 16384)
    with primary.connect() as client:  # The write overflows the backlog, so the replica waits for a full synchronisation.
        replies = client.call_all([('MULTI',), ('CLIENT', 'KILL', 'TYPE', 'replica'), ('SET', 'gap', 'x' * 2 ** 22), ('EXEC',)])
    assert replies[-1] == [1, b'OK']
    wait_for(lambda: b'master_link_status:down' in replica.call('INFO', 'replication'), 'the link is down')
    primary.call('FT.CREATE', 'other', 'SCHEMA', 'n', 'NUMERIC')
    _, cursor = replica.call('FT.AGGREGATE', 'goods', '*', 'WITHCURSOR', 'COUNT', 1)
    assert len(replica.call('FT.CURSOR', 'READ', 'goods', cursor, 'COUNT', len(ITEMS))[0][1:]) == len(ITEMS) - 1


def test_a_read_of_definitions_waits_while_the_only_shard_changes_its_primary(lab):
    cluster = make_cluster(lab, 1, 1, {**CALM, 'cluster-metadata-log': 'no'})
    primary, replica = cluster.nodes
    primary.call(*CREATE)
    wait_same(cluster)
    primary.kill()
    with replica.connect() as client, replica.connect() as operator:
        client.send('FT._LIST')
        assert client.is_silent(0.1)
        operator.call('CLUSTER', 'FAILOVER', 'TAKEOVER')
        assert client.read() == [b'goods']


def test_a_replica_outside_a_cluster_and_one_of_a_standby_refuse(lab):
    follows_in_link_1 = (1 << 42) + 1
    plain_replica = lab.node({'replicaof': f'127.0.0.1 {lab.ports.take()}'})
    primary, replica = make_cluster(lab, 1, 1, CALM).nodes
    primary.call('STANDBY', 'EPOCH', 0, follows_in_link_1)
    assert outcome(plain_replica, *CREATE).startswith('READONLY')
    wait_for(lambda: outcome(replica, *CREATE).startswith('READONLY'), 'the replica refuses')
    assert primary.call('FT._LIST') == []


def test_a_removed_node_answers_or_redirects_and_takes_no_index_along(lab):
    cluster = make_cluster(lab, 1, 1, CALM)
    primary, replica = cluster.nodes
    removed = forwarding_node(lab, CALM)
    tool('add-node', removed, primary.address, '--cluster-slave')
    call_all(cluster, ITEMS)
    primary.call(*CREATE)
    tool('del-node', primary, removed.id)
    assert removed.call('FT.SEARCH', 'goods', 'sofa', 'LIMIT', 0, 0) == [len(ITEMS)]
    assert outcome(removed, *CHANGES[0]) == f'ASK 0 {primary.address}'
    with plain(removed) as client:
        client.call_all(CHANGES)
        assert found(client) == found(removed) == len(ITEMS) and removed.call('FT._LIST') == [b'goods']
    assert outcome(removed, 'FT.INFO', 'other') == 'Unknown index name' and removed.call('TS.QUERYINDEX', 'a=b') == []
    tool('failover', primary, replica.address)
    wait_for(lambda: primary.role() == 'slave', 'the primary has stepped down')
    for words in ('FT.SEARCH', 'goods', '*'), ('TS.QUERYINDEX', 'a=b'):
        assert outcome(removed, *words) == f'MOVED 0 {primary.address}'
    with removed.connect() as client:
        client.call('CLIENT', 'SETINFO', 'lib-name', 'redis-py')
        assert outcome(client, 'FT.SEARCH', 'goods', '*') == f'ASK 0 {primary.address}'
    other, = make_cluster(lab, 1, 0, CALM).nodes
    nothing = table(other)
    tool('add-node', removed, other.address)
    wait_for(lambda: removed.call('FT._LIST') == [], 'it has joined without an index')
    assert table(removed) == table(other) == nothing


@pytest.mark.parametrize('files', [{'save': '3600 1'}, {'appendonly': 'yes'}], ids=['dump', 'aof'])
def test_a_reused_node_neither_drops_nor_replaces_an_index(lab, files):
    ours, theirs = make_cluster(lab, 1, 0, CALM), make_cluster(lab, 2, 0, {**CALM, **files})
    member, spare = ours.nodes[0], theirs.nodes[0]
    define(member)
    create(member, 'second')
    before = table(member)
    define(spare)
    spare.call('FLUSHALL')
    create(spare, 'second', 'PREFIX', 1, 'theirs:')
    theirs.nodes[1].kill()
    spare.stop()
    for path in pathlib.Path(spare.folder).glob('nodes.conf*'):
        path.unlink()
    ours.nodes.append(spare.start())
    tool('add-node', spare, member.address)
    wait_same(ours)
    wait_for(lambda: 'appendonly' in files or spare.info()['rdb_saves'] != '0', 'the dump was renewed')
    spare.restart()
    wait_same(ours)
    assert table(member) == before


def test_a_dump_that_is_put_back_undoes_a_flush_but_no_drop(lab):
    cluster = make_cluster(lab, 2, 0, CALM)
    flushed, other = cluster.nodes
    call_all(cluster, ITEMS)
    define(flushed)
    create(flushed, 'dropped')
    flushed.call('SAVE')
    dump = pathlib.Path(flushed.folder, 'dump.rdb')
    backup = dump.read_bytes()
    other.call('FT.DROPINDEX', 'dropped')
    for stop in lambda: run(DUNLIN_CLI, '-p', flushed.port, 'SHUTDOWN', 'SAVE'), flushed.kill, flushed.stop:
        flushed.call('FLUSHALL')
        wait_same(cluster)
        assert other.call('FT._LIST') == [] and "'goods' of database 0 dropped by a flush" in other.log_text()
        stop()
        flushed.process.wait(30)
        dump.write_bytes(backup)
        flushed.start()
        cluster.wait_ok()
        wait_same(cluster)
        assert found(other) == len(ITEMS) and other.call('FT._LIST') == [b'goods']
    other.call('FLUSHALL')
    wait_same(cluster)
    assert flushed.call('FT._LIST') == []
