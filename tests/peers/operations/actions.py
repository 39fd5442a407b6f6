"""Partitions, and an operator's commands to one cluster. An action that stays refused raises AssertionError.

Nodes are given by number while both clusters have the same roles, and by role after an election.
"""
import contextlib
import itertools

import harness
import values
from processes import KILL, start, stop
from resp import ReplyError


def cut(cluster, numbers, verdict='drop'):
    """The kernel filters: the switch of tests/faults can't keep up with so many clusters on a busy machine."""
    cluster.cut_off = {node.host for node in cluster.pick(numbers)}
    pairs = itertools.permutations({node.host for node in cluster.nodes}, 2)
    rules = ''.join('ip saddr %s ip daddr %s %s; ' % (*pair, verdict) for pair in pairs if len(cluster.cut_off & set(pair)) == 1)
    table = 'table ip ' + cluster.name
    harness.run('nft', '-f', '-', stdin=f'add {table}\ndelete {table}\n'
                f'{table} {{ chain partition {{ type filter hook input priority 0; {rules}}}; }}\n')


def reject(cluster, numbers):
    cut(cluster, numbers, 'tcp flags & rst == 0 reject with tcp reset')


def bring_all_back(cluster):
    if cluster.cut_off:
        cut(cluster, [])
    start(cluster, cluster.layout.nodes)


def fail_over(cluster, number, *kind):
    node = cluster.nodes[number]
    polls = itertools.count()

    def is_primary():
        # A new FAILOVER restarts the one that is under way, so it is repeated rarely.
        if node.role() != 'master' and next(polls) % 14 == 0:
            try:
                node.call('CLUSTER', 'FAILOVER', *kind)
            except ReplyError:
                if node.role() != 'master':  # An election may have come first.
                    raise
        return node.role() == 'master'
    cluster.wait(is_primary, '%s has taken over' % node.name)
    # Otherwise the next takeover could use the same epoch, and the nodes' ids would decide.
    cluster.wait(lambda: all(other.view()[node.last_id].slots for other in cluster.side('here')), 'all know the new primary')


def switch_and_kill(cluster, replicas, primaries):
    """A planned switch of sites, after which the old site is lost at once."""
    for number in replicas:
        fail_over(cluster, number)
    stop(cluster, KILL, primaries)


def take_over(cluster):
    """TAKEOVER on a surviving node of each shard that has stopped."""
    for shard, slot in enumerate(cluster.layout.fixed_slots):
        if cluster.survivors(shard) and not cluster.owner(slot):
            fail_over(cluster, cluster.nodes.index(cluster.survivors(shard)[0]), 'TAKEOVER')
    for slot in cluster.layout.fixed_slots:
        if (primary := cluster.owner(slot)) and not primary.takes_writes(slot):
            with contextlib.suppress(ReplyError):  # Only a primary with a metadata log accepts it.
                primary.call('CLUSTER', 'FAILOVER', 'TAKEOVER')


def forget_id(node, node_id):
    view = node.view()
    if node_id in view and node_id not in (node.last_id, view[node.last_id].primary):
        node.call('CLUSTER', 'FORGET', node_id)
    return True


def forget(cluster, numbers):
    for gone, node in itertools.product(cluster.pick(numbers), cluster.side('here')):
        cluster.wait(lambda: forget_id(node, gone.last_id), '%s forgets %s' % (node.name, gone.name))


def forget_live_primary(cluster, shard):
    primary = cluster.primary(shard)
    for node in cluster.side('here'):
        if node.cluster_info().get('cluster_log_state') != 'on':
            cluster.wait(lambda: forget_id(node, primary.last_id), '%s forgets %s' % (node.name, primary.name))
            continue
        with contextlib.suppress(ReplyError):
            node.call('CLUSTER', 'FORGET', primary.last_id)
            raise AssertionError('the metadata log forgets a primary that serves')


def reset(cluster, number, kind):
    node = cluster.nodes[number]
    cluster.order(node, 'CLUSTER', 'RESET', kind)
    node.last_id = node.id


def meet(cluster, number):
    node = cluster.nodes[number]

    def is_known():
        view = node.view()
        unmet = [other for other in cluster.side('here') if other.last_id not in view or node.last_id not in other.view()]
        for other in unmet:
            sender, receiver = (other, node) if other.last_id in view else (node, other)
            sender.call('CLUSTER', 'MEET', receiver.host, receiver.port)
        return not unmet
    cluster.wait(is_known, '%s has met all' % node.name)


def replicate(cluster, number, shard):
    node = cluster.nodes[number]

    def follows():
        primary = cluster.primary(shard)
        return primary is node or node.row().primary == primary.last_id or node.call('CLUSTER', 'REPLICATE', primary.last_id)
    cluster.wait(follows, '%s follows shard %d' % (node.name, shard))


def move_keys(cluster, slot, source, target, keys):
    cluster.order(target, 'CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.last_id)
    cluster.order(source, 'CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.last_id)
    if keys:
        login = ('AUTH', target.password) if target.password else ()
        cluster.order(source, 'MIGRATE', target.host, target.port, '', 0, 5000, 'REPLACE', *login, 'KEYS', *keys)


def move_slot(cluster, slot, shard):
    source, target = cluster.wait(lambda: cluster.owner(slot), 'the slot has an owner'), cluster.primary(shard)
    if source is not target:
        move_keys(cluster, slot, source, target, values.keys_in(source, slot))
        for node in (target, source):
            cluster.order(node, 'CLUSTER', 'SETSLOT', slot, 'NODE', target.last_id)


def free_slots(cluster, slots):
    def is_free(node):
        has_owner = any(slots[0] in owned for row in node.view().values() for owned in row.slots)
        return not has_owner or node.call('CLUSTER', 'DELSLOTSRANGE', slots[0], slots[-1])
    for node in cluster.side('here'):
        cluster.wait(lambda: is_free(node), '%s frees the slots' % node.name)


def add_slots(cluster, number, slots):
    cluster.order(cluster.nodes[number], 'CLUSTER', 'ADDSLOTSRANGE', slots[0], slots[-1])


def add_primary(cluster, number, slots, first):
    start(cluster, [number])
    if first == 'MEET':
        meet(cluster, number)
    add_slots(cluster, number, slots)
    meet(cluster, number)


def wait_until_whole(cluster):
    cluster.wait(lambda: cluster.is_settled() and cluster.is_replicated(), 'the cluster is whole')


def arrange(cluster, primaries):
    """Makes every node a member of its shard in the layout, under these primaries, by MEET, REPLICATE, FORGET and FAILOVER."""
    def forget_old_ids():
        current = {node.last_id for node in cluster.nodes}
        return not [forget_id(node, old) for node in cluster.nodes
                    for old, row in node.view().items() if old not in current and 'handshake' not in row.flags]
    start(cluster, cluster.layout.nodes)
    for number in cluster.layout.nodes:
        meet(cluster, number)
    for number, shard in enumerate(cluster.layout.shard_of):
        replicate(cluster, number, shard)
    cluster.wait(forget_old_ids, 'the old ids are forgotten')
    wait_until_whole(cluster)
    for shard, slots in enumerate(cluster.layout.slots):
        for slot in set(slots).difference(*cluster.primary(shard).row().slots):
            move_slot(cluster, slot, shard)
            wait_until_whole(cluster)
    for number in primaries:
        fail_over(cluster, number)


def create(cluster):
    """Only the primaries, so that the first synchronisation of each replica carries keys."""
    start(cluster, cluster.layout.shards)
    for shard, slots in enumerate(cluster.layout.slots):
        cluster.nodes[shard].call('CLUSTER', 'SET-CONFIG-EPOCH', shard + 1)
        add_slots(cluster, shard, slots)
    for shard in cluster.layout.shards:
        meet(cluster, shard)
