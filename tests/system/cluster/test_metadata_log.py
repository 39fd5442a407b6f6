"""The metadata log in real processes: when it is on, its file, commands that wait for it, and what it shows."""
import json
import os
import pathlib
import random
import shutil
import socket

import pytest

from harness import DUNLIN_CLI, REDIS_SERVER, WITH_LOG, Cluster, StartFailed, run, wait_for
from in_sync import wait_in_sync
from resp import ReplyError, encode

KEY = '3560'  # Its slot is 0.
PATIENT = {'cluster-node-timeout': 60000, 'cluster-ping-interval': 200}  # No node is suspected on a busy machine.
CALM = {**PATIENT, **WITH_LOG}
# A dead primary is replaced at once, and a slow one never.
CONFIRMED = {**PATIENT, 'confirm-writes': 'yes'}


def fields(reply):
    return {name.decode(): value.decode() if isinstance(value, bytes) else value for name, value in zip(reply[::2], reply[1::2])}


def members(node):
    """{id: what CLUSTER SHARDS says of that node}"""
    return {entry['id']: entry for shard in node.call('CLUSTER', 'SHARDS') for entry in map(fields, fields(shard)['nodes'])}


def wait_for_voters(cluster, count):
    def have_settled():
        infos = [node.cluster_info() for node in cluster.running()]
        return all(info['cluster_log_voters'] == info['cluster_log_voters_reachable'] == str(count) for info in infos) and \
            sum(info['cluster_log_is_voter'] == '1' for info in infos) == count
    wait_for(have_settled, '%d voters answer' % count, timeout=40)


def wait_for_state(nodes, state):
    for node in nodes:
        wait_for(lambda: node.cluster_info()['cluster_log_state'] == state, 'the log is %s on %s' % (state, node.name))


def test_the_log_comes_on_by_itself_and_shows_itself(lab):
    cluster = lab.cluster(3, 1, CONFIRMED)
    wait_for_voters(cluster, 6)
    first = cluster.nodes[0]

    def is_shown():
        info, seen = first.cluster_info(), members(first)
        assert (info['cluster_guarantees'], info['cluster_log_off_reason']) == ('agreed', 'none')
        assert (info['cluster_shard_in_sync'], info['cluster_shard_confirming']) == ('2', '1')
        assert info['cluster_shards_not_served'] == '0'
        assert sorted(entry['log-role'] for entry in seen.values()) == ['leader'] + ['voter'] * 5
        assert {entry['standing'] for entry in seen.values()} == {'in-sync'}
        assert seen[info['cluster_log_leader']]['log-role'] == 'leader'
        leader = '127.0.0.1:%d' % seen[info['cluster_log_leader']]['port']
        check = run(DUNLIN_CLI, '--cluster', 'check', first.address).stdout
        top = run(DUNLIN_CLI, '--cluster', 'top', first.address, '--cluster-top-count', 1).stdout
        assert all('Metadata log: on, leader %s, 6 of 6 voters answer.' % leader in text for text in (check, top))
        assert 'confirms writes; in sync: %s, %s\n' % (first.address, cluster.replica_of(first).address) in check
        assert top.count(' in-sync') == 6 and top.count(' voter ') == 5
        log = json.loads(run(DUNLIN_CLI, '--json', '--cluster', 'check', first.address).stdout.splitlines()[-1])['log']
        return len(log['voters']) == 6 and [len(shard['in_sync']) for shard in log['shards']] == [2, 2, 2]
    wait_for(is_shown, 'commands and tools show the log')
    assert b'dunlin_cluster_log_state_info{value="on"} 1' in first.call('INFO', 'prometheus')


def test_the_log_ends_while_a_member_does_not_speak_it(lab):
    cluster = lab.cluster(3, 0, CALM)
    first = cluster.nodes[0]
    generation = int(first.cluster_info()['cluster_log_generation'])
    guest = lab.cluster_node({'cluster-node-timeout': 60000}, binary=REDIS_SERVER)
    first.call('CLUSTER', 'MEET', '127.0.0.1', guest.port)
    Cluster([*cluster.nodes, guest]).wait_ok()
    wait_for_state(cluster.nodes, 'off')
    info = first.cluster_info()
    assert info['cluster_guarantees'] == 'redis' and info['cluster_log_off_reason'] != 'none'
    assert "The cluster has Redis's guarantees." in run(DUNLIN_CLI, '--cluster', 'check', guest.address).stdout
    run(DUNLIN_CLI, '--cluster', 'del-node', first.address, guest.id)
    wait_for_state(cluster.nodes, 'on')
    assert int(first.cluster_info()['cluster_log_generation']) > generation

    cluster.nodes[1].call('CONFIG', 'SET', 'cluster-metadata-log', 'no')
    wait_for_state(cluster.nodes, 'off')
    cluster.nodes[1].call('CONFIG', 'SET', 'cluster-metadata-log', 'yes')
    wait_for_state(cluster.nodes, 'on')


def test_a_lost_or_damaged_file_is_fetched_again(lab):
    cluster = lab.cluster(3, 0, {**CALM, 'appendonly': 'yes'})
    node = cluster.owner_of(0)
    path = pathlib.Path(node.folder, 'nodes.conf.raft')
    node.call('SET', KEY, 'kept')
    for damage in (path.unlink, lambda: path.write_bytes(path.read_bytes()[:20] + random.randbytes(500))):
        wait_for_voters(cluster, 3)
        node.kill()
        damage()
        node.start()
        assert wait_for(lambda: node.call('GET', KEY), 'the node serves again') == b'kept'
    wait_for_voters(cluster, 3)
    assert path.read_bytes().startswith(b'DUNLRAFT')


@pytest.mark.parametrize('replica_restarts', [False, True])
def test_a_leader_with_an_old_file_leads_to_a_new_log(lab, replica_restarts):
    cluster = one_shard(lab, 2, CALM)
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(primary)
    path = pathlib.Path(primary.folder, 'nodes.conf.raft')

    def is_whole(generation):
        infos = [node.cluster_info() for node in cluster.nodes]
        return len({info['cluster_log_applied_index'] for info in infos}) == 1 and all(
            (info['cluster_log_state'], info.get('cluster_shard_in_sync')) == ('on', '2')
            and int(info['cluster_log_generation']) >= generation for info in infos)
    wait_for(lambda: primary.cluster_info()['cluster_log_vote_weight'] == '3', 'the primary is a majority')
    generation = int(primary.cluster_info()['cluster_log_generation'])
    replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes')
    primary.kill()
    old = path.read_bytes()
    primary.start()
    wait_for(lambda: primary.call('SET', KEY, 'new'), 'the primary serves')
    replica.call('CONFIG', 'SET', 'cluster-replica-no-failover', 'no')
    wait_for(lambda: is_whole(generation), 'the log has grown')
    stopped = [primary, replica] if replica_restarts else [primary]
    for node in stopped:
        node.kill()
    path.write_bytes(old)
    for node in stopped:
        node.start()
    wait_for(lambda: is_whole(generation + 1), 'a new log is in force')


def test_a_forgotten_replica_still_synchronises(lab):
    cluster = one_shard(lab, 3, CALM)
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(primary)
    replica_id = replica.id
    replica.kill()
    pathlib.Path(replica.folder, 'dump.rdb').unlink(missing_ok=True)
    primary.call('CLUSTER', 'FORGET', replica_id)
    primary.call('SET', KEY, 'new')
    replica.start()
    wait_for(lambda: replica.call('DBSIZE') == 1, 'the replica has the key')


def test_a_start_that_fails_leaves_no_file_that_passes_for_lost_data(lab):
    cluster = lab.cluster(3, 1, {**CALM, 'appendonly': 'yes'})
    node = cluster.owner_of(0)
    replica = cluster.replica_of(node)
    node.call('SET', KEY, 'kept')
    node.wait_replicated(replica)
    wait_for_voters(cluster, 6)
    node.kill()
    shutil.rmtree(os.path.join(node.folder, 'appendonlydir'))
    with socket.create_server(('127.0.0.1', node.port + 10000)), pytest.raises(StartFailed):
        node.start()
    node.start()
    wait_for(lambda: node.info('replication').get('master_link_status') == 'up', 'the node follows a successor')
    assert node.call('DBSIZE') == replica.call('DBSIZE') == 1


def test_a_full_disk_takes_only_the_vote(lab):
    cluster = lab.cluster(3, 0, {**CALM, 'enable-debug-command': 'yes'})
    node, other = cluster.owner_of(0), cluster.owner_of(16383)
    wait_for_voters(cluster, 3)
    node.call('DEBUG', 'DISK-FAULT', 'ENOSPC', 'write', 1, '*.raft*')
    assert node.call('CLUSTER', 'SETSLOT', 1, 'MIGRATING', other.id) == b'OK'
    wait_for(lambda: node.cluster_info()['cluster_log_write_failing'] == '1', 'the failure is shown')
    assert node.call('CLUSTER', 'SETSLOT', 1, 'STABLE') == b'OK'
    assert node.call('SET', KEY, 'v') == b'OK'
    node.call('DEBUG', 'DISK-FAULT', 'off')
    wait_for(lambda: node.cluster_info()['cluster_log_write_failing'] == '0', 'the file is written again', timeout=40)
    wait_for_voters(cluster, 3)


def test_two_of_three_primaries_that_die_together_are_replaced(lab):
    cluster = lab.cluster(3, 1, CONFIRMED)
    wait_for_voters(cluster, 6)
    wait_in_sync(cluster)
    dying = [cluster.owner_of(0), cluster.owner_of(16383)]
    replicas = [cluster.replica_of(node) for node in dying]
    dying[0].call('SET', KEY, 'kept')
    for node in dying:
        node.process.kill()
    for node in replicas:
        wait_for(lambda: node.role() == 'master', 'the replica takes over', timeout=40)
    assert wait_for(lambda: replicas[0].call('GET', KEY), 'the slot is served') == b'kept'
    assert replicas[0].call('SET', KEY, 'next') == b'OK'


def one_shard(lab, count, options):
    cluster = Cluster([lab.cluster_node(options) for _ in range(count)])
    primary, *replicas = cluster.nodes
    primary.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    for node in replicas:
        node.call('CLUSTER', 'MEET', '127.0.0.1', primary.port)
        wait_for(lambda: node.call('CLUSTER', 'REPLICATE', primary.id), 'it becomes a replica')
    cluster.wait_ok()
    cluster.wait_links()
    wait_for_voters(cluster, count)
    return cluster


def one_shard_of_three(lab):
    return one_shard(lab, 3, CONFIRMED).nodes


def test_a_primary_that_cannot_remove_its_dead_replicas_says_so(lab):
    primary, *replicas = one_shard_of_three(lab)
    primary.call('SET', KEY, 'confirmed')
    wait_for(lambda: primary.cluster_info()['cluster_shard_in_sync'] == '3', 'all are in sync')
    for node in replicas:
        node.kill()
    wait_for(lambda: primary.cluster_info()['cluster_shards_not_served_reason'] == 'most-voters-are-unreachable',
             'it shows why it confirms nothing', timeout=40)


def test_one_shard_of_three_nodes_fails_over(lab):
    primary, *replicas = one_shard_of_three(lab)
    wait_in_sync(Cluster([primary, *replicas]))
    primary.call('SET', KEY, 'kept')
    primary.kill()
    winner, = wait_for(lambda: [node for node in replicas if node.role() == 'master'], 'a replica takes over', timeout=40)
    assert wait_for(lambda: winner.call('GET', KEY), 'the slot is served') == b'kept'
    assert winner.call('SET', KEY, 'next') == b'OK'


def test_replicas_that_stop_together_give_their_votes_away(lab):
    primary, *replicas = one_shard_of_three(lab)
    for replica in replicas:
        replica.process.terminate()
    assert [replica.process.wait(60) for replica in replicas] == [0, 0]
    wait_for(lambda: primary.cluster_info()['cluster_log_voters'] == '1', 'the primary is the only voter')
    wait_for(lambda: primary.call('SET', KEY, 1) == b'OK', 'the primary takes writes')


def test_takeover_ends_a_log_that_has_lost_its_majority(lab):
    cluster = lab.cluster(3, 0, {**WITH_LOG, 'cluster-require-full-coverage': 'no'})
    survivor = cluster.owner_of(0)
    survivor.call('SET', KEY, 'kept')
    lost = [node for node in cluster.nodes if node is not survivor]
    ids = [node.id for node in lost]
    for node in lost:
        node.kill()
    wait_for(lambda: survivor.cluster_info()['cluster_log_has_leader'] == '0', 'there is no leader')
    assert 'NO LEADER' in run(DUNLIN_CLI, '--cluster', 'check', survivor.address, check=False).stdout
    assert survivor.call('CLUSTER', 'FAILOVER', 'TAKEOVER') == b'OK'
    wait_for_state([survivor], 'off')
    for node_id in ids:
        survivor.call('CLUSTER', 'FORGET', node_id)
    assert wait_for(lambda: survivor.call('GET', KEY), 'the survivor serves') == b'kept'


def test_a_replica_outside_the_set_does_not_take_over_when_the_log_ends(lab):
    cluster = lab.cluster(3, 1, {**CONFIRMED, 'appendonly': 'yes', 'cluster-fast-failover': 'yes',
                                 'cluster-replica-validity-factor': 0})
    wait_for_voters(cluster, 6)
    primary, other = cluster.owner_of(0), cluster.owner_of(16383)
    replica = cluster.replica_of(primary)
    wait_for(lambda: primary.call('SET', KEY, 'old'), 'the key is written')
    primary.wait_replicated(replica)
    wait_for(lambda: replica.info('persistence')['aof_rewrite_in_progress'] == '0', 'the replica has its file')
    replica.stop()
    wait_for(lambda: primary.call('SET', KEY, 'confirmed'), 'the primary confirms alone')
    primary.kill()
    replica.start()
    wait_for(lambda: replica.cluster_info()['cluster_shard_standing'] == 'outside', 'the replica knows its standing')
    other.call('CONFIG', 'SET', 'cluster-metadata-log', 'no')
    wait_for_state([replica], 'off')
    replica.stop()
    seen = len(replica.log_text())
    replica.start()
    for node in cluster.running():  # A node that knew no candidate at the primary's death waits for the timeout.
        node.call('CONFIG', 'SET', 'cluster-node-timeout', 2000)
    wait_for(lambda: 'not in sync when the metadata log ended' in replica.log_text()[seen:], 'the replica says why it waits')
    primary.start()
    # Once it has caught up, the replica may replace a primary that is still marked as failed.
    assert wait_for(lambda: cluster.owner_of(0).call('GET', KEY), 'the shard serves', timeout=40) == b'confirmed'


def test_an_earlier_delslots_does_not_take_a_slot_that_comes_later(lab):
    cluster = lab.cluster(3, 0, CALM)
    node = cluster.owner_of(16383)
    node.call('CLUSTER', 'DELSLOTS', 0)
    node.call('CLUSTER', 'SETSLOT', 0, 'NODE', node.id)
    # Slots are given up in their order, so slot 0 would go before this one.
    node.call('EVAL', "return redis.call('CLUSTER', 'DELSLOTS', 16383)", 0)
    wait_for(lambda: max(last for _, last, *_ in node.call('CLUSTER', 'SLOTS')) < 16383, 'the last slot has no owner')
    assert node.cluster_info()['cluster_slots_assigned'] == '16383'


def test_a_successor_keeps_the_keys_that_come_back_to_a_slot_that_had_left(lab):
    cluster = lab.cluster(3, 1, CONFIRMED)
    first, second = cluster.owner_of(0), cluster.owner_of(16383)
    replica = next(node for node in cluster.nodes if node.info('replication').get('master_port') == str(first.port))
    wait_for(lambda: replica.cluster_info()['cluster_shard_standing'] == 'in-sync', 'the replica is in sync')
    wait_for(lambda: first.call('SET', KEY, 'kept'), 'the key is written')
    first.call('SAVE')  # The slot counts as a copy until there is a newer dump.
    first_id, second_id = first.id, second.id
    first.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', 0, 0, 'NODE', second_id)
    wait_for(lambda: second.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', first_id), 'the slot has left')
    wait_for(lambda: 'done' in first.log_text().partition('Move of slots')[2], 'the move has ended')
    first.wait_replicated(replica)
    with first.connect() as client:
        client.send_raw(encode('CLUSTER', 'SETSLOT', 0, 'IMPORTING', second_id) + encode('ASKING') +
                        encode('SET', '{%s}new' % KEY, 'confirmed'))
        assert [client.read() for _ in range(3)] == [b'OK'] * 3
        first.kill()
    wait_for(lambda: replica.call('SET', 'b', 'v'), 'the replica serves')
    # Copies are deleted in the server's own rounds, as are keys that have expired.
    replica.call('SET', 'b', 'v', 'PX', 300)
    wait_for(lambda: replica.info('stats')['expired_keys'] == '1', 'the server has made its rounds')
    with replica.connect() as client:
        client.call('ASKING')
        assert client.call('GET', '{%s}new' % KEY) == b'confirmed'


def test_a_command_is_answered_when_it_has_taken_effect(lab):
    cluster = lab.cluster(3, 0, CALM)
    source, target = cluster.owner_of(0), cluster.owner_of(16383)
    with source.connect() as client:
        for words in (('CLUSTER', 'SETSLOT', 0, 'MIGRATING', target.id), ('GET', KEY), ('CLUSTER', 'SETSLOT', 0, 'STABLE'),
                      ('GET', KEY)):
            client.send(*words)
        replies = [client.read() for _ in range(4)]
    assert replies[1].code == 'ASK' and [replies[0], *replies[2:]] == [b'OK', b'OK', None]
    for node in (source, target):  # The second has heard it from the log.
        assert node.call('CLUSTER', 'DELSLOTS', 1) == b'OK'
        wait_for(lambda: target.cluster_info()['cluster_slots_assigned'] == '16383', 'the slot has no owner')
    source.call('CLUSTER', 'ADDSLOTS', 1)
    cluster.wait_ok()
    with target.connect() as client:  # As `--cluster fix` does it.
        for words in (('MULTI',), ('CLUSTER', 'DELSLOTS', 0), ('CLUSTER', 'ADDSLOTS', 0), ('CLUSTER', 'SETSLOT', 0, 'STABLE'),
                      ('CLUSTER', 'BUMPEPOCH')):
            client.call(*words)
        assert client.call('EXEC')[:3] == [b'OK'] * 3
        assert client.call('SET', KEY, 'v') == b'OK'


def test_clients_of_waiting_commands_may_go(lab):
    cluster = lab.cluster(3, 0, CALM)
    node = cluster.owner_of(0)
    others = [other for other in cluster.nodes if other is not node]
    peer = others[0].id

    def wait_in(client, slot):
        number = client.call('CLIENT', 'ID')
        client.send('CLUSTER', 'SETSLOT', slot, 'MIGRATING', peer)
        wait_for(lambda: b'cmd=cluster|setslot' in node.call('CLIENT', 'LIST', 'ID', number), 'the command waits')
        return number

    for other in others:
        other.pause()
    with node.connect() as leaving:
        wait_in(leaving, 1)
    with node.connect() as killed, node.connect() as staying:
        assert node.call('CLIENT', 'KILL', 'ID', wait_in(killed, 2)) == 1
        try:
            assert node.call('CLIENT', 'UNBLOCK', wait_in(staying, 3)) == 0
        except ReplyError as error:
            assert 'unblock' in str(error).lower()
        for other in others:
            other.resume()
        assert staying.read() == b'OK'
        assert all(b'[%d->-' % slot in node.call('CLUSTER', 'NODES') for slot in (1, 2, 3))
        for other in others:
            other.pause()
        wait_in(staying, 4)
        assert node.stop() == 0


def test_clients_of_an_arriving_slot_are_not_sent_back(lab):
    """The old owner may apply the entry first, and redirect them here."""
    cluster = lab.cluster(3, 0, CALM)
    node = cluster.owner_of(16383)
    others = [other for other in cluster.nodes if other is not node]
    for other in others:
        other.pause()
    with node.connect() as operator, node.connect() as client:
        operator.send('CLUSTER', 'SETSLOT', 0, 'NODE', node.id)
        wait_for(lambda: b'cmd=cluster|setslot' in node.call('CLIENT', 'LIST'), 'the command waits')
        client.send('SET', KEY, 'v')
        assert client.is_silent()
        for other in others:
            other.resume()
        assert (operator.read(), client.read()) == (b'OK', b'OK')


def test_a_transaction_without_a_majority_ends(lab):
    cluster = lab.cluster(3, 0, WITH_LOG)
    node = cluster.owner_of(0)
    others = [other for other in cluster.nodes if other is not node]
    peer = others[0].id
    for other in others:
        other.kill()
    with node.connect() as client, pytest.raises(ReplyError, match='CLUSTERDOWN Most voters'):
        client.call('MULTI')
        client.call('CLUSTER', 'SETSLOT', 1, 'MIGRATING', peer)
        raise client.call('EXEC')[0]
    assert node.call('PING') == b'PONG'


def test_keys_that_have_just_arrived_outlast_a_second_move_of_their_slot(lab):
    cluster = lab.cluster(3, 0, CALM)
    wait_for_state(cluster.nodes, 'on')
    source = cluster.owner_of(0)
    first, second = (node for node in cluster.nodes if node is not source)
    source.call('SET', KEY, 'only copy')
    first.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', 0, 'MIGRATING', first.id)
    source.call('MIGRATE', '127.0.0.1', first.port, KEY, 0, 20000)
    second.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', source.id)
    for target in (first, second):
        target.call('CLUSTER', 'SETSLOT', 0, 'NODE', target.id)
    wait_for(lambda: 'The keys are kept' in first.log_text(), 'the first target has lost the slot')
    assert first.call('CLUSTER', 'COUNTKEYSINSLOT', 0) == 1


def test_delslots_gives_up_dead_shards_that_had_the_majority(lab):
    options = {**WITH_LOG, 'cluster-node-timeout': 3000}
    cluster = lab.cluster(3, 0, options)
    wait_for_voters(cluster, 3)
    survivor = cluster.owner_of(0)
    first = min(each[0] for each in survivor.call('CLUSTER', 'SLOTS') if each[0] > 0)
    heir = lab.cluster_node(options)
    for node in cluster.nodes:
        if node is not survivor:
            node.kill()
    wait_for(lambda: int(survivor.cluster_info()['cluster_slots_ok']) == first, 'both are missed')
    wait_for(lambda: survivor.cluster_info()['cluster_log_has_leader'] == '0', 'the log has no leader')
    survivor.call('CLUSTER', 'DELSLOTSRANGE', first, 16383)
    heir.call('CLUSTER', 'ADDSLOTSRANGE', first, 16383)
    heir.call('CLUSTER', 'MEET', '127.0.0.1', survivor.port)
    wait_for(lambda: survivor.call('SET', KEY, 1), 'the cluster serves', 60)
