"""Each runbook of docs/operations/runbooks.md is followed on the fault that it describes.

A test unpacks all blocks of its runbook, so a block that is added to the page fails the test until it is run.
"""
import concurrent.futures
import os
import shutil
import socket

import pytest

from archiving import Archive, moment
from harness import NODE_TIMEOUT_MS, Cluster, wait_for
from pages import Terminal, read_sections
from resp import Closed, ClusterClient, ReplyError, slot_of as key_slot
from standby_pair import Pair, make_cluster, picture
from test_full_disk import VALUE, check, disk, write_until_refused  # noqa: F401
from test_shared_state import SHARED, form, wait_state
from test_slots_in_motion import migrate, slot_of, tag_of
from tls_mode import PLAIN

RUNBOOKS = read_sections('operations', 'runbooks.md')
KEYS = ['key:%d' % i for i in range(50)]
OPTIONS = {'repl-diskless-sync-delay': 0, **PLAIN}
CALM_MS = 60000  # A node timeout that a busy machine does not reach, so that roles change only by the test's fault.


@pytest.fixture
def terminal(lab):
    terminal = Terminal(lab)
    yield terminal
    terminal.close()


def name_hosts(terminal, nodes):
    """`nodes` is {n: the node that the page calls 10.0.0.n}."""
    for number, node in nodes.items():
        host = '10.0.0.%d' % number
        terminal.names['-h ' + host] = '-p %d' % node.port
        for separator in ': -':
            terminal.names[host + separator + '6379'] = '127.0.0.1%s%d' % (separator, node.port)


def log_in(terminal, node):
    """The page's paths are now those of this node."""
    terminal.names.update({'/var/lib/dunlin': node.options['dir'], '/var/log/dunlin/dunlin-server.log': node.log_path})


def cluster_node(lab, options=None):
    return lab.cluster_node({**OPTIONS, 'cluster-node-timeout': CALM_MS, 'cluster-ping-interval': 300, **(options or {})})


def start_cluster(lab, terminal, replicas=1, options=None):
    """The cluster of the page, with KEYS. Returns it and its nodes by their numbers."""
    cluster = Cluster([cluster_node(lab, options) for _ in range(3 * (1 + replicas))]).create(replicas)
    primaries = cluster.primaries()
    nodes = dict(enumerate(primaries + [cluster.replica_of(primary) for primary in primaries if replicas], 1))
    name_hosts(terminal, nodes)
    call_all(nodes[1], 'SET', 'v')
    for number in range(1, 1 + 3 * replicas):
        nodes[number].wait_replicated(nodes[number + 3])
    return cluster, nodes


def call_all(node, command, *arguments):
    client = ClusterClient([node.port])
    try:
        return [client.call(command, key, *arguments) for key in KEYS]
    finally:
        client.close()


def assert_keys_kept(node):
    wait_for(lambda: call_all(node, 'GET') == [b'v'] * len(KEYS), 'all keys are served')


def set_node_timeout(cluster, milliseconds):
    for node in cluster.running():
        node.call('CONFIG', 'SET', 'cluster-node-timeout', milliseconds)


def kill(cluster, *nodes):
    for node in nodes:
        node.kill()
    set_node_timeout(cluster, NODE_TIMEOUT_MS)


def split(lab, terminal, options=None):
    """A primary stands still, its replica is promoted, and the old one goes on taking writes."""
    old, new = lab.node({**OPTIONS, **(options or {})}), lab.node(OPTIONS)
    new.follow(old)
    old.call('SET', 'shared', 1)
    old.wait_replicated(new)
    old.pause()
    new.call('REPLICAOF', 'NO', 'ONE')
    old.resume()
    old.call('SET', 'order:17', 'paid')
    new.call('SET', 'order:18', 'open')
    name_hosts(terminal, {1: old, 4: new})
    log_in(terminal, old)
    return old, new


def test_every_runbook_has_a_test():
    names = [name for name in globals() if name.startswith('test_')]
    for title in RUNBOOKS:
        wanted = 'test_' + title.lower().replace(' ', '_').replace('+', '_')
        assert any(name.startswith(wanted) for name in names), title


def test_split_brain(lab, terminal):
    look, remedy, verify = RUNBOOKS['Split brain']
    old, new = split(lab, terminal, {'save': '3600 1'})
    terminal.watch(look)
    terminal.run(remedy)
    terminal.watch(verify)
    assert old.keys() == new.keys() == {b'shared', b'order:18'}
    assert old.restart().role() == 'slave'


@pytest.mark.parametrize('choice', range(3), ids=['delete', 'raise', 'evict'])
def test_out_of_memory(lab, terminal, choice):
    symptom, look, delete, raise_limit, evict, verify = RUNBOOKS['Out of memory']
    node = lab.node(OPTIONS)
    name_hosts(terminal, {1: node})
    node.call('SET', 'report:2025', 'x' * 8_000_000)
    node.fill(200, 'x' * 50_000)
    node.call('CONFIG', 'SET', 'maxmemory', '16mb')
    terminal.watch(symptom + look)
    terminal.run((delete, raise_limit, evict)[choice])
    terminal.watch(verify)


@pytest.mark.parametrize('choice', range(3), ids=['shared', 'raise', 'remove'])
def test_a_full_budget(lab, terminal, choice):
    symptom, look, share_limit, raise_limit, remove, verify = RUNBOOKS['A full budget']
    cluster, nodes = start_cluster(lab, terminal, replicas=0, options=SHARED if choice == 0 else None)
    if choice == 0:
        wait_state(cluster.nodes, 'on')
    ClusterClient(cluster.ports).call_all([('SET', f'session:{i}', 'x' * 10_000) for i in range(150)])
    for node in cluster.nodes:
        node.call('CONFIG', 'SET', 'memory-budgets', 'session:* 100kb refuse * 1gb refuse')
    terminal.watch(symptom + look)
    terminal.run((share_limit, raise_limit, remove)[choice])
    terminal.watch(verify)
    assert_keys_kept(nodes[1])


def test_high_cpu(lab, terminal):
    look, remedy, verify = RUNBOOKS['High CPU']
    node = lab.node(OPTIONS)
    name_hosts(terminal, {1: node})
    node.call('RPUSH', 'ranking:1', *range(10000))
    node.call('ACL', 'SETUSER', 'reports', 'on', 'nopass', '~*', '+@all')
    client = node.connect()
    client.call('AUTH', 'reports', '')
    client.call('SORT_RO', 'ranking:1')
    terminal.run(look + remedy)
    with pytest.raises(ReplyError, match='NOPERM'):
        client.call('SORT_RO', 'ranking:1')
    terminal.run(verify)


def log_in_shop(node):
    connection = node.connect()
    connection.call('AUTH', 'shop', 'secret')
    return connection


def start_shop(lab, terminal, replicas):
    """A cluster with the user `shop`, and three connections of that user to each node."""
    cluster, nodes = start_cluster(lab, terminal, replicas)
    for node in cluster.nodes:
        node.call('ACL', 'SETUSER', 'shop', 'on', '>secret', '~*', '+@all')
    return nodes, [log_in_shop(node) for node in cluster.nodes for _ in range(3)]


def assert_all_closed(connections):
    for connection in connections:
        with pytest.raises(Closed):
            connection.read()


def leak_until_full(node):
    """The node has more connections than it allows, so it stays full if another client leaves."""
    leaked = [log_in_shop(node) for _ in range(20)]
    leaked[0].call('CONFIG', 'SET', 'maxclients', 10)
    return leaked


def test_a_retry_storm(lab, terminal):
    look, (switch_off, close), verify, switch_on = RUNBOOKS['A retry storm']
    nodes, connections = start_shop(lab, terminal, 1)
    terminal.run([*look, switch_off])
    assert all(connection.call('PING') == b'PONG' for connection in connections)
    terminal.run([close])
    assert_all_closed(connections)
    for node in nodes.values():
        with pytest.raises(ReplyError, match='WRONGPASS'):
            log_in_shop(node)
    terminal.watch(verify)
    terminal.run(switch_on)
    assert all(log_in_shop(node).call('PING') == b'PONG' for node in nodes.values())


def test_a_connection_leak(lab, terminal):
    look, remedy, verify, _, _, _ = RUNBOOKS['A connection leak']
    nodes, connections = start_shop(lab, terminal, 0)
    terminal.run(look + remedy)
    assert_all_closed(connections)
    for node in nodes.values():
        connections += [log_in_shop(node) for _ in range(10)]
        with pytest.raises(ReplyError, match='user-maxclients'):
            log_in_shop(node)
    terminal.run(verify)


def test_a_connection_leak_has_filled_a_node_that_has_a_reserve(lab, terminal):
    _, remedy, _, _, _, _ = RUNBOOKS['A connection leak']
    nodes, connections = start_shop(lab, terminal, 0)
    nodes[1].call('CONFIG', 'SET', 'maxclients', 30, 'maxclients-reserved', 16, 'priority-subnets', '127.0.0.1')

    def is_refused():
        leaked = socket.create_connection(('127.0.0.1', nodes[1].port), 30, ('127.0.0.2', 0))
        leaks.append(leaked)
        leaked.sendall(b'AUTH shop secret\r\n')
        return b'max number of clients' in leaked.recv(100)

    leaks = []
    wait_for(is_refused, 'the node is full', every=0)
    terminal.run(remedy)
    assert_all_closed(connections)
    assert not is_refused()


def test_a_connection_leak_has_filled_a_node_with_shared_users(lab, terminal):
    _, _, _, symptom, delete, _ = RUNBOOKS['A connection leak']
    nodes = form(lab, 3, {**SHARED, **PLAIN})
    name_hosts(terminal, dict(enumerate(nodes, 1)))
    nodes[0].call('ACL', 'SETUSER', 'shop', 'on', '>secret', '~*', '+@all')
    leaked = leak_until_full(nodes[0])
    terminal.watch(symptom)
    terminal.watch(delete[:1])
    terminal.run(delete[1:])
    assert_all_closed(leaked)
    wait_for(lambda: nodes[0].call('PING'), 'the node accepts connections')


def test_a_connection_leak_has_filled_a_node_without_a_reserve(lab, terminal):
    _, _, _, symptom, _, take_over = RUNBOOKS['A connection leak']
    node = lab.node({**OPTIONS, 'user': 'shop on >secret ~* +@all'})
    name_hosts(terminal, {1: node})
    leaked = leak_until_full(node)
    terminal.watch(symptom)

    def rejected():
        return int(leaked[0].call('INFO', 'stats').split(b'rejected_connections:')[1].split()[0])

    before = rejected()
    with concurrent.futures.ThreadPoolExecutor(1) as operator:
        step = operator.submit(terminal.run, take_over)
        wait_for(lambda: rejected() > before, 'the operator has been refused')
        for connection in leaked[9:]:
            connection.close()
        step.result()
    assert_all_closed(leaked[:9])
    with pytest.raises(ReplyError, match='WRONGPASS'):
        log_in_shop(node)


def test_a_failed_node(lab, terminal):
    look, remedy, verify = RUNBOOKS['A failed node']
    cluster, nodes = start_cluster(lab, terminal)
    kill(cluster, nodes[1])
    wait_for(lambda: nodes[4].role() == 'master', 'the replica takes over', 60)
    cluster.wait_ok()
    set_node_timeout(cluster, CALM_MS)
    terminal.watch(look)
    spare = cluster_node(lab)
    name_hosts(terminal, {7: spare})
    terminal.run(remedy)
    terminal.watch(verify)
    assert spare.keys() == nodes[4].keys() != set()
    assert_keys_kept(nodes[2])


def wait_for_votes(cluster):
    """Each primary's vote weighs 3, and each replica's 2."""
    def have_weights():
        infos = {node: node.cluster_info() for node in cluster.nodes}
        return all((info['cluster_log_state'], info['cluster_log_voters'], info['cluster_log_vote_weight']) ==
                   ('on', '6', '3' if node.role() == 'master' else '2') for node, info in infos.items())
    wait_for(have_weights, 'all nodes vote', 60)


def test_clusterdown_without_a_majority(lab, terminal):
    symptom, look, verify, _, _ = RUNBOOKS['CLUSTERDOWN']
    _, remedy, _ = RUNBOOKS['A lost site']
    cluster, nodes = start_cluster(lab, terminal)
    nodes[1].call('CONFIG', 'SET', 'cluster-metadata-log', 'yes')
    wait_for_votes(cluster)
    kill(cluster, nodes[1], nodes[2], nodes[6])
    terminal.watch(symptom + look)
    terminal.run(remedy)
    terminal.watch(verify)
    assert [nodes[number].call('ROLE')[0] for number in (4, 5)] == [b'master', b'master']
    assert_keys_kept(nodes[3])


def test_clusterdown_without_a_shard(lab, terminal):
    symptom, look, verify, remedy, _ = RUNBOOKS['CLUSTERDOWN']
    cluster, nodes = start_cluster(lab, terminal, replicas=0)
    lost = nodes[1].keys()
    kill(cluster, nodes[1])
    wait_for(lambda: all(node.cluster_info()['cluster_nodes_fail'] == '1' for node in cluster.running()), 'it has failed', 60)
    set_node_timeout(cluster, CALM_MS)
    terminal.watch(symptom + look)
    terminal.run(remedy)
    terminal.watch(verify)
    left = [None if key.encode() in lost else b'v' for key in KEYS]
    wait_for(lambda: call_all(nodes[3], 'GET') == left, 'the keys of the other shards are served')


def test_clusterdown_with_slots_that_have_no_owner(lab, terminal):
    symptom, look, verify, _, remedy = RUNBOOKS['CLUSTERDOWN']
    nodes = {number: cluster_node(lab) for number in (1, 2, 3)}
    name_hosts(terminal, nodes)
    for number, node in nodes.items():
        node.call('CLUSTER', 'SET-CONFIG-EPOCH', number)
        node.call('CLUSTER', 'ADDSLOTSRANGE', (number - 1) * 5460, number * 5460 - 1)
    for number in 2, 3:
        nodes[number].call('CLUSTER', 'MEET', '127.0.0.1', nodes[1].port)
    wait_for(lambda: all(node.cluster_info()['cluster_slots_assigned'] == '16380' for node in nodes.values()), 'all have met', 60)
    terminal.watch(symptom + look)
    terminal.run(remedy)
    terminal.watch(verify)


def lose_site(lab, terminal, log):
    """Follows the runbook. The lost site has two primaries, and the majority in either mode."""
    look, remedy, verify = RUNBOOKS['A lost site']
    options = {**OPTIONS, 'cluster-node-timeout': CALM_MS, 'cluster-ping-interval': 300, 'cluster-metadata-log': log,
               'cluster-manual-failover-timeout': CALM_MS, 'appendonly': 'yes'}
    cluster = lab.cluster(3, 1, options)
    shards = [(primary, cluster.replica_of(primary)) for primary in cluster.primaries()]
    call_all(shards[0][0], 'SET', 'v')
    for primary, replica in shards:
        primary.wait_replicated(replica)
    if log == 'yes':
        wait_for_votes(cluster)
    primaries, replicas = zip(*shards)
    nodes = dict(enumerate(primaries + replicas, 1))
    name_hosts(terminal, nodes)
    for number in 1, 2, 6:
        nodes[number].pause()  # Or the last ones to die would still vote.
    kill(cluster, nodes[1], nodes[2], nodes[6])
    terminal.watch(look)
    terminal.run(remedy)
    terminal.watch(verify)
    set_node_timeout(cluster, CALM_MS)
    assert_keys_kept(nodes[3])
    return cluster, nodes


@pytest.mark.deep  # The next test begins with the same steps.
@pytest.mark.parametrize('log', ['no', 'yes'])
def test_a_lost_site_is_removed(lab, terminal, log):
    cluster, nodes = lose_site(lab, terminal, log)
    terminal.run([('dunlin-cli --cluster del-node 10.0.0.3:6379 10.0.0.%d:6379' % number, []) for number in (1, 2, 6)])
    Cluster(cluster.running()).wait_ok()
    assert_keys_kept(nodes[3])


@pytest.mark.parametrize('log', ['no', 'yes'])
def test_a_site_returns(lab, terminal, log):
    verify, move_back = RUNBOOKS['A site returns']
    cluster, nodes = lose_site(lab, terminal, log)
    call_all(nodes[3], 'SET', 'since the takeover')
    for number in 1, 2, 6:
        nodes[number].start()
        wait_for(lambda: nodes[number].role() == 'slave', 'it is a replica', 60)
    terminal.watch(verify)
    cluster.wait_ok()
    terminal.run(move_back)
    wait_for(lambda: nodes[1].role() == 'master', 'it has its shard again', 60)
    wait_for(lambda: call_all(nodes[3], 'GET') == [b'since the takeover'] * len(KEYS), 'all writes are kept')


def test_no_election(lab, terminal):
    look, remedy, verify = RUNBOOKS['No election']
    cluster, nodes = start_cluster(lab, terminal)
    nodes[4].call('CONFIG', 'SET', 'cluster-replica-no-failover', 'yes')
    nodes[4].call('CONFIG', 'SET', 'cluster-manual-failover-timeout', CALM_MS)
    kill(cluster, nodes[1])
    log_in(terminal, nodes[4])
    terminal.watch(look)
    set_node_timeout(cluster, CALM_MS)
    assert nodes[4].role() == 'slave'
    terminal.run(remedy)
    terminal.watch(verify)
    assert_keys_kept(nodes[2])


def test_a_full_disk(lab, terminal, disk):  # noqa: F811
    symptom, look, make_room, save, verify = RUNBOOKS['A full disk']
    node = lab.node({**OPTIONS, 'appendonly': 'yes', 'save': '3600 1', 'rdbcompression': 'no', 'dir': disk})
    name_hosts(terminal, {1: node})
    log_in(terminal, node)
    terminal.names['/backup/'] = terminal.folder
    with open(os.path.join(disk, 'dump.rdb.bak'), 'wb') as file:
        file.write(bytes(shutil.disk_usage(disk).free - 100 * len(VALUE)))
    answered = []
    assert write_until_refused(node, answered).startswith('MISCONF')
    node.call('BGSAVE')
    wait_for(lambda: node.info('persistence')['rdb_last_bgsave_status'] == 'err', 'the snapshot fails, too')
    terminal.watch(symptom + look)
    terminal.run(make_room)
    terminal.watch(save + verify)
    check(node.restart(), answered)


def test_a_slow_disk(stuck_disk, lab, terminal):
    look, remedy, verify = RUNBOOKS['A slow disk']
    _, nodes = start_cluster(lab, terminal, options={'appendonly': 'yes'})
    stuck_disk.hold('sync', nodes[1].folder + '/*/*.incr.aof')
    wait_for(lambda: call_all(nodes[1], 'SET', 'slow') and nodes[1].info('persistence')['aof_delayed_fsync'] != '0',
             'an fsync is late, and writes continue', 60, 0.25)
    assert 'fsync is taking too long' in nodes[1].log_text() and nodes[1].role() == 'master'
    assert nodes[1].info('persistence')['aof_pending_bio_fsync'] == '1'
    terminal.watch(look)
    call_all(nodes[1], 'SET', 'v')
    terminal.run(remedy)
    terminal.watch(verify)
    assert_keys_kept(nodes[4])
    stuck_disk.release()


def test_a_lost_volume(lab, terminal):
    look, remedy, verify, _, _, _ = RUNBOOKS['A lost volume']
    cluster, nodes = start_cluster(lab, terminal)
    kill(cluster, nodes[1])
    shutil.rmtree(nodes[1].folder)
    os.mkdir(nodes[1].folder)
    nodes[1].write_conf()
    nodes[1].start()
    terminal.watch(look)
    Cluster(cluster.nodes[1:]).wait_ok(known=6)
    set_node_timeout(cluster, CALM_MS)
    assert_keys_kept(nodes[2])
    terminal.run(remedy)
    terminal.watch(verify)
    assert nodes[1].keys() == nodes[4].keys() != set()


def test_a_lost_volume_and_no_replica_with_the_data(lab, terminal):
    _, _, _, look, remedy, verify = RUNBOOKS['A lost volume']
    cluster, nodes = start_cluster(lab, terminal)
    key = next(iter(nodes[1].keys()))
    nodes[1].call('CLUSTER', 'SAVECONFIG')  # It waits only for a replica that is in its file.
    nodes[4].kill()
    nodes[1].restart()
    terminal.watch(look)
    with pytest.raises(ReplyError, match='^CLUSTERDOWN'):
        nodes[1].call('GET', key)
    terminal.run(remedy)
    terminal.watch(verify)
    assert nodes[1].call('SET', key, 'new') == b'OK'


def test_too_few_replicas(lab, terminal):
    symptom, look, remedy, verify = RUNBOOKS['Too few replicas']
    primary, replica = lab.node({**OPTIONS, 'min-replicas-to-ack': 1}), lab.node(OPTIONS)
    name_hosts(terminal, {1: primary})
    replica.follow(primary)
    replica.kill()
    terminal.watch(look + symptom)
    terminal.run(remedy + verify)


def interrupt_move(source, target):
    """Three of six keys of a slot have moved. Returns the slot and the keys."""
    tag = tag_of(source)
    slot, keys = slot_of(tag), ['{%s}%d' % (tag, i) for i in range(6)]
    for key in keys:
        source.call('SET', key, 'old')
    target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id)
    migrate(source, target, keys[:3])
    return slot, keys


def values_of(cluster, slot, keys):
    cluster.wait_ok()
    return cluster.owner_of(slot).call('MGET', *keys)


def test_open_slots(lab, terminal):
    look, remedy, verify = RUNBOOKS['Open slots']
    cluster, nodes = start_cluster(lab, terminal, replicas=0)
    slot, keys = interrupt_move(nodes[1], nodes[2])
    terminal.watch(look, may_fail=True)
    terminal.run(remedy)
    terminal.watch(verify)
    assert values_of(cluster, slot, keys) == [b'old'] * 6


@pytest.mark.parametrize('choice', ['move', 'delete', 'conflict'])
def test_stray_keys(lab, terminal, choice):
    look, move, delete, verify, replace, undo = RUNBOOKS['Stray keys']
    cluster, nodes = start_cluster(lab, terminal, replicas=0)
    slot, keys = interrupt_move(nodes[1], nodes[2])
    for number in 1, 2:
        nodes[number].call('CLUSTER', 'SETSLOT', slot, 'STABLE')
    if choice == 'conflict':
        nodes[1].call('SET', keys[0], 'new')
    terminal.watch(look, may_fail=True)
    terminal.run({'move': move, 'delete': delete, 'conflict': replace}[choice])
    terminal.watch(verify)
    assert values_of(cluster, slot, keys) == [None if choice == 'delete' else b'old'] * 3 + [b'old'] * 3
    if choice == 'conflict':
        terminal.run(undo)
        assert values_of(cluster, slot, keys[:1]) == [b'new']


@pytest.mark.parametrize('kind', ['aof', 'rdb'])
def test_files_in_lost_found(lab, terminal, kind):
    look, replay, copy, verify = RUNBOOKS['Files in lost+found']
    old, new = split(lab, terminal, {'appendonly': 'yes'})
    if kind == 'rdb':
        old.restart()
    old.follow(new)
    terminal.names['6390'] = str(lab.ports.take())
    terminal.watch(look)
    assert new.call('GET', 'order:17') is None
    if kind == 'aof':
        terminal.run(replay)
    else:
        terminal.run(copy[:2])
        terminal.watch(copy[2:])
    terminal.run(verify)
    assert new.call('GET', 'order:18') == b'open'


@pytest.mark.parametrize('choice', [0, *(pytest.param(n, marks=pytest.mark.deep) for n in (1, 2))],
                         ids=['back', 'accept', 'promote'])
def test_a_standby_has_halted(lab, terminal, choice):
    look, *remedies, verify = RUNBOOKS['A standby has halted']
    with Pair(lab, make_cluster(lab, 1, 0, OPTIONS), make_cluster(lab, 1, 0, OPTIONS)) as pair:
        source, standby = pair.source.nodes[0], pair.standby.nodes[0]
        name_hosts(terminal, {1: source, 4: standby})
        call_all(source, 'SET', 'v')
        follower = pair.follow()
        pair.assert_equal()
        source.restart()
        assert follower.wait(60) == 1 and 'The link has halted' in pair.log.read_text()
        terminal.run(look)
        terminal.run(remedies[choice])
        if choice == 2:
            assert call_all(standby, 'SET', 'w', 'GET') == [b'v'] * len(KEYS)
            return
        terminal.run(verify)
        pair.follow()
        pair.assert_equal()
        assert len(picture(pair.source)) == (0 if choice else len(KEYS))


def test_data_was_deleted_by_mistake(lab, terminal):
    look, missing, chosen, verify = RUNBOOKS['Data was deleted by mistake']
    cluster, nodes = start_cluster(lab, terminal, replicas=0)
    with Archive(lab, nodes[1]) as archive:
        call_all(nodes[1], 'SET', 'before')
        for node in cluster.nodes:
            node.call('FLUSHALL')
        for key in 'key:1', 'key:2':
            cluster.owner_of(key_slot(key)).call('SET', key, 'after')
        now_ms = 1000 * float(moment())
        wait_for(lambda: archive.history('range')[-1]['to_ms'] > now_ms, 'the flush is in the files', 60, 0.5)
        flush, = archive.history('flush')
        terminal.names.update({'/backup/archive': str(archive.folder), '2027-01-31T12:00:00.123Z@3fa9c1d2+48213': flush['event']})
        terminal.run(look)
        for remedy, newer in (missing, ['key:1', 'key:2']), (chosen, ['key:2']):
            terminal.run(remedy)
            terminal.run(verify)
            assert call_all(nodes[1], 'GET') == [b'after' if key in newer else b'before' for key in KEYS]
