"""While replies wait for replicas, a planned failover delays the reads at the old primary, and fails none."""
import functools

import pytest

from forwarding import forwarding_cluster, forwarding_node, join, plain
from harness import wait_for
from in_sync import wait_in_sync
from keyless_reads import LOCAL_READS, failures, reading
from resp import ReplyError, encode, slot_of

KEY = '3560'  # Its slot is 0.
OPTIONS = {'confirm-writes': 'yes', 'cluster-node-timeout': 60000, 'cluster-ping-interval': 200,
           'cluster-manual-failover-timeout': 60000}
SEARCH = ('FT.SEARCH', 'index', '*', 'NOCONTENT')
QUERIES = [[SEARCH], [('FT.AGGREGATE', 'index', '*')], [('TS.MGET', 'FILTER', 'a=b')], [('KEYS', '*')], [('FT._LIST',)]]


def confirming_cluster(lab, primaries=3):
    if primaries == 1:  # Its queries take the path without a fan-out.
        cluster = join([forwarding_node(lab, OPTIONS) for _ in range(2)], [(0, 16383)])
        wait_for(lambda: cluster.nodes[1].call('CLUSTER', 'REPLICATE', cluster.nodes[0].id), 'the replica knows its primary')
        cluster.wait_links()
    else:
        cluster = forwarding_cluster(lab, primaries, 1, OPTIONS)
    wait_in_sync(cluster)
    primary = cluster.owner_of(0)
    primary.call('FT.CREATE', 'index', 'SCHEMA', 'n', 'NUMERIC')
    primary.call('HSET', KEY, 'n', 1)
    return cluster, primary, cluster.replica_of(primary)


@pytest.mark.parametrize('primaries', [1, 3])
def test_cluster_failover_fails_no_read(lab, primaries):
    cluster, old, new = confirming_cluster(lab, primaries)
    for _ in range(2):
        with (reading(old.connect, LOCAL_READS + QUERIES) as direct,
              reading(functools.partial(plain, old), [[('DBSIZE',)], [('SCAN', 0)], [SEARCH]]) as forwarded):
            new.call('CLUSTER', 'FAILOVER')
            wait_for(lambda old=old, new=new: (old.role(), new.role()) == ('slave', 'master'), 'the roles have changed')
        assert failures(direct + forwarded) == []
        cluster.wait_links()
        wait_in_sync(cluster)
        old, new = new, old


def test_a_hand_over_at_shutdown_fails_no_read(lab):
    _, old, new = confirming_cluster(lab)
    with reading(old.connect, LOCAL_READS + QUERIES) as readers:
        assert old.stop() == 0
    assert 'A replica has taken over the slots of this node' in old.log_text()
    wait_for(lambda: new.role() == 'master', 'the successor has stored its role')
    # The connections end with the process.
    assert [reader.failure for reader in readers if isinstance(reader.failure, ReplyError)] == []


def test_a_read_after_the_lease_has_ended_waits_for_the_demotion(stuck_disk, lab):
    """The old primary can't store its new role, so its successor takes over when the lease runs out."""
    _, old, new = confirming_cluster(lab)
    with old.connect() as searcher, old.connect() as counter, old.connect() as getter:
        counter.send_raw(encode('MULTI') + encode('DBSIZE'))
        assert [counter.read(), counter.read()] == [b'OK', b'QUEUED']
        stuck_disk.hold('sync', f'{old.folder}/*nodes.conf*')
        new.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: new.role() == 'master', 'the replica has taken over')
        assert old.role() == 'master'
        searcher.send(*SEARCH)
        counter.send('EXEC')
        getter.send('HGET', KEY, 'n')
        assert getter.read().code == 'MOVED'  # It has a key, so the node knows where it belongs.
        assert searcher.is_silent() and counter.is_silent(0.01)
        stuck_disk.release()
        assert searcher.read() == [1, KEY.encode()]
        assert counter.read() == [1]
        assert searcher.call('PING') == counter.call('PING') == getter.call('PING') == b'PONG'


@pytest.mark.deep  # The replica must resume within two seconds.
@pytest.mark.parametrize('primaries', [1, 3])
def test_queries_in_transactions_and_scripts_are_sent_to_the_new_primary(lab, primaries):
    cluster, _, _ = confirming_cluster(lab, primaries)
    old = cluster.owner_of(slot_of('a'))  # Of three shards, it is not the first.
    new = cluster.replica_of(old)
    old.call('FT.CREATE', 'tagged', 'PREFIX', 1, '{a}', 'SCHEMA', 'n', 'NUMERIC')
    old.call('HSET', '{a}1', 'n', 1)
    query = ('FT.SEARCH', 'tagged', '*', 'NOCONTENT')
    script = 'return redis.call(unpack(ARGV))'
    requests = [[('MULTI',), query, ('EXEC',)], [('MULTI',), ('HGET', '{a}1', 'n'), query, ('EXEC',)],
                [('EVAL', script, 0, *query)], [('EVAL_RO', script, 1, '{a}1', *query)]]
    with old.connect() as client, new.connect() as successor:
        client.call('READONLY')
        answers = [client.call_all(request) for request in requests]
        assert answers[0][-1] == [[1, b'{a}1']]
        new.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: (old.role(), new.role()) == ('slave', 'master'), 'the roles have changed')
        cluster.wait_links()
        for request, answer in zip(requests, answers):
            client.send_raw(b''.join(encode(*command) for command in request))
            refusal = [client.read() for _ in request][-1]
            assert refusal.code == 'MOVED' and str(refusal).endswith(f':{new.port}')
            assert successor.call_all(request) == answer
        assert client.call('PING') == b'PONG'


def test_failover_waits_for_all_replicas_that_a_reply_needs(lab):
    options = {'min-replicas-to-ack': 2, 'repl-diskless-sync-delay': 0}
    old, new, slow = (lab.node(options) for _ in range(3))
    new.follow(old)
    slow.follow(old)
    wait_for(lambda: old.call('SET', 'a', 1), 'the primary takes writes')
    with reading(old.connect, LOCAL_READS) as readers, old.connect() as writer:
        slow.pause()
        writer.send('SET', 'a', 2)
        wait_for(lambda: new.call('GET', 'a') == b'2', 'the successor has the write')
        old.call('FAILOVER', 'TO', '127.0.0.1', new.port)
        assert writer.is_silent(0.25)
        slow.resume()
        assert writer.read() == b'OK'
        wait_for(lambda: (old.role(), new.role()) == ('slave', 'master'), 'the roles have changed')
    assert failures(readers) == []


@pytest.mark.parametrize('change', [('repl-compression', 'yes'), ('cluster-previous-secret', '')], ids=lambda change: change[0])
def test_cluster_failover_after_a_change_that_renews_links(lab, change):
    cluster = lab.cluster(3, 1, {**OPTIONS, 'cluster-secret': 'o' * 32})
    wait_in_sync(cluster)
    for node in cluster.nodes:  # The links keep the old secret until it is revoked.
        node.call('CONFIG', 'SET', 'cluster-secret', 'n' * 32, 'cluster-previous-secret', 'o' * 32)
    old = cluster.owner_of(0)
    new = cluster.replica_of(old)
    with reading(old.connect, LOCAL_READS) as readers, old.connect() as writer:
        for node in new, old:
            node.call('CONFIG', 'SET', *change)
        assert writer.call_all([('SET', KEY, 1), ('WAIT', 1, 0)]) == [b'OK', 1]
        wait_for(lambda: new.call('CLUSTER', 'FAILOVER'), 'the replica is linked to its primary', every=0.001)
        wait_for(lambda: (old.role(), new.role()) == ('slave', 'master'), 'the roles have changed')
    assert failures(readers) == [] and new.call('GET', KEY) == b'1'
