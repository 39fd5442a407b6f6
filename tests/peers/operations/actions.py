"""Faults and operator's actions on one cluster. An action that stays refused raises AssertionError.

Nodes are given by number while both clusters have the same roles, and by role after an election.
"""
import contextlib
import itertools
import os
import shutil

import harness
from resp import ReplyError, slot_of

DATA = ('dump.rdb', 'appendonlydir')
FILES = {'data': DATA, 'data and nodes.conf': (*DATA, 'nodes.conf')}


def order(cluster, node, *words):
    cluster.wait(lambda: [node.call(*words)], '%s accepts %s' % (node.name, words))


def kill(cluster, numbers):
    for node in cluster.pick(numbers):
        node.kill()


def pause(cluster, numbers):
    for node in cluster.pick(numbers):
        if node.is_up():
            node.pause()


def stop(cluster, numbers):
    nodes = [node for node in cluster.pick(numbers) if node.is_running()]
    for node in nodes:
        node.process.terminate()
        node.resume()
    cluster.wait(lambda: not any(node.is_running() for node in nodes), 'the nodes have stopped')
    assert not any(node.process.returncode for node in nodes), 'a node has stopped with an error'
    kill(cluster, numbers)


def start(cluster, numbers):
    for node in cluster.pick(numbers):
        node.resume()
        if node.process is None:
            node.boot()
    for node in cluster.pick(numbers):
        order(cluster, node, 'DBSIZE')
        node.last_id = node.id


def lose_primary(cluster, fault, shard):
    fault(cluster, [cluster.nodes.index(cluster.primary(shard))])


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
    cut(cluster, [])
    start(cluster, cluster.layout.nodes)


def remove_files(folder, names):
    for path in (os.path.join(folder, name) for name in names):
        shutil.rmtree(path, ignore_errors=True)
        with contextlib.suppress(FileNotFoundError):
            os.unlink(path)


def copy_files(source, target, names):
    remove_files(target, names)
    shutil.copytree(source, target, dirs_exist_ok=True, copy_function=shutil.copy,
                    ignore=lambda folder, found: set(found) - set(names) if folder == source else ())


def delete(cluster, numbers):
    kill(cluster, numbers)
    for node in cluster.pick(numbers):
        shutil.rmtree(node.disk)


def delete_data(cluster, numbers):
    kill(cluster, numbers)
    for node in cluster.pick(numbers):
        remove_files(node.disk, DATA)


def restart(cluster, fault, numbers):
    fault(cluster, numbers)
    start(cluster, numbers)


def back_up(cluster):
    """Afterwards a crash costs both servers the same writes."""
    cluster.wait(lambda: len(cluster.read()) == len(cluster.layout.keys) and cluster.is_replicated(), 'all keys are served')
    for node in cluster.nodes:
        cluster.wait(lambda: all(node.info('persistence')['aof_rewrite_' + name] == '0' for name in ('scheduled', 'in_progress')),
                     'no rewrite runs')
        order(cluster, node, 'SAVE')
        copy_files(node.disk, node.backup, FILES['data and nodes.conf'])


def flush(cluster):
    for shard in cluster.layout.shards:
        order(cluster, cluster.primary(shard), 'FLUSHALL')


def restore(cluster, files, missing):
    """Data alone goes back to the primaries. With nodes.conf, every node gets a new folder."""
    primaries = [cluster.nodes.index(cluster.primary(shard)) for shard in cluster.layout.shards]
    stop(cluster, set(cluster.layout.nodes) - set(primaries))
    stop(cluster, primaries)
    if files != 'data':
        delete(cluster, cluster.layout.nodes)
    for node in cluster.pick(primaries) if files == 'data' else cluster.nodes:
        copy_files(node.backup, node.disk, FILES[files])
    start(cluster, set(cluster.layout.nodes) - set(missing))


def fail_over(cluster, number, *kind):
    node = cluster.nodes[number]
    polls = itertools.count()

    def is_primary():
        # A new FAILOVER restarts the one that is under way, so it is repeated rarely.
        if node.role() != 'master' and next(polls) % 24 == 0:
            try:
                node.call('CLUSTER', 'FAILOVER', *kind)
            except ReplyError:
                if node.role() != 'master':  # An election may have come first.
                    raise
        return node.role() == 'master'
    cluster.wait(is_primary, '%s has taken over' % node.name)
    # Otherwise the next takeover could use the same epoch, and the nodes' ids would decide.
    cluster.wait(lambda: all(other.view()[node.last_id].slots for other in cluster.side('here')), 'all know the new primary')


def take_over(cluster):
    """TAKEOVER on a surviving node of each shard that has stopped."""
    for shard, key in enumerate(cluster.layout.fixed_keys):
        if cluster.survivors(shard) and not cluster.owner(key):
            fail_over(cluster, cluster.nodes.index(cluster.survivors(shard)[0]), 'TAKEOVER')
    for key in cluster.layout.fixed_keys:
        if (primary := cluster.owner(key)) and ('here', key) not in cluster.read():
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
    order(cluster, node, 'CLUSTER', 'RESET', kind)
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


def move_slot(cluster, key, shard):
    source, target, slot = cluster.wait(lambda: cluster.owner(key), 'the slot has an owner'), cluster.primary(shard), slot_of(key)
    if source is not target:
        order(cluster, target, 'CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.last_id)
        order(cluster, source, 'CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.last_id)
        order(cluster, source, 'MIGRATE', target.host, target.port, key, 0, 5000, 'REPLACE')
        for node in (target, source):
            order(cluster, node, 'CLUSTER', 'SETSLOT', slot, 'NODE', target.last_id)


def free_slots(cluster, slots):
    def is_free(node):
        has_owner = any(slots[0] in owned for row in node.view().values() for owned in row.slots)
        return not has_owner or node.call('CLUSTER', 'DELSLOTSRANGE', slots[0], slots[-1])
    for node in cluster.side('here'):
        cluster.wait(lambda: is_free(node), '%s frees the slots' % node.name)


def add_slots(cluster, number, slots):
    order(cluster, cluster.nodes[number], 'CLUSTER', 'ADDSLOTSRANGE', slots[0], slots[-1])


def add_primary(cluster, number, slots, first):
    start(cluster, [number])
    if first == 'MEET':
        meet(cluster, number)
    add_slots(cluster, number, slots)
    meet(cluster, number)


def arrange(cluster, primaries):
    """Makes every node a member of its shard in the layout, under these primaries, by MEET, REPLICATE, FORGET and FAILOVER."""
    def forget_old_ids():
        current = {node.last_id for node in cluster.nodes}
        return not [forget_id(node, old) for node in cluster.nodes
                    for old, row in node.view().items() if old not in current and 'handshake' not in row.flags]
    for number in cluster.layout.nodes:
        meet(cluster, number)
    for number, shard in enumerate(cluster.layout.shard_of):
        replicate(cluster, number, shard)
    cluster.wait(forget_old_ids, 'the old ids are forgotten')
    cluster.wait(lambda: cluster.is_settled() and cluster.is_replicated(), 'the cluster is whole')
    for shard, key in enumerate(cluster.layout.movable_keys):
        move_slot(cluster, key, shard)
    for number in primaries:
        fail_over(cluster, number)


def create(cluster):
    start(cluster, cluster.layout.nodes)
    for number, node in enumerate(cluster.nodes):
        node.call('CLUSTER', 'SET-CONFIG-EPOCH', number + 1)
    for shard, slots in enumerate(cluster.layout.slots):
        add_slots(cluster, shard, slots)
    arrange(cluster, cluster.layout.shards)
