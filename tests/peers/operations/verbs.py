"""The --cluster verbs of redis-cli. Dunlin's cluster gets them from redis-cli or from dunlin-cli, as the layout says."""
import os
import subprocess

import actions
import processes
import values


def run(cluster, verb, *arguments, may_fail=False):
    password = cluster.layout.options['requirepass']
    words = [cluster.tool, *(['-a', password] if password else []), '--cluster', verb, *map(str, arguments)]
    if verb in ('create', 'reshard', 'rebalance', 'fix'):
        words.append('--cluster-yes')
    try:
        done = subprocess.run(words, input='yes\n' * 9, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=cluster.timeout_s, env={**os.environ, 'XDG_STATE_HOME': cluster.nodes[0].folder})
    except subprocess.TimeoutExpired:
        raise AssertionError('--cluster %s does not end' % verb) from None
    with open(os.path.join(cluster.nodes[0].folder, 'verbs.log'), 'a') as log:
        print(*words, '\n' + done.stdout, file=log)
    assert may_fail or done.returncode == 0, '--cluster %s fails: %r' % (verb, done.stdout[-200:])
    return True


def create(cluster):
    processes.start(cluster, cluster.layout.shards)
    run(cluster, 'create', *(node.address for node in cluster.pick(cluster.layout.shards)))


def check(cluster):
    """Repeated, because the nodes need time to agree after a change."""
    cluster.wait(lambda: run(cluster, 'check', cluster.primary(0).address), 'check passes', 2)
    run(cluster, 'info', cluster.primary(0).address)


def flush(cluster):
    run(cluster, 'call', cluster.primary(0).address, 'FLUSHALL', '--cluster-only-masters')


def del_node(cluster, number):
    run(cluster, 'del-node', cluster.primary(0).address, cluster.nodes[number].last_id)


def add_node(cluster, number):
    node, primary = cluster.nodes[number], cluster.primary(cluster.layout.shard_of[number])
    actions.reset(cluster, number, 'HARD')  # The other nodes still ban the old id.
    run(cluster, 'add-node', node.address, primary.address, '--cluster-slave', '--cluster-master-id', primary.last_id)
    actions.meet(cluster, number)


def reshard(cluster, shard, target):
    source = cluster.primary(shard)
    run(cluster, 'reshard', source.address, '--cluster-from', source.last_id, '--cluster-to', cluster.primary(target).last_id,
        '--cluster-slots', 3)


def rebalance(cluster):
    run(cluster, 'rebalance', cluster.primary(0).address, '--cluster-threshold', 0.001)


def fix(cluster, shard):
    """The exit status of fix depends on a race with gossip, so check decides."""
    run(cluster, 'fix', cluster.primary(shard).address, may_fail=True)
    check(cluster)


def move_half(cluster, shard, target):
    slot, source = cluster.layout.movable_slots[shard], cluster.primary(shard)
    actions.move_keys(cluster, slot, source, cluster.primary(target), values.keys_in(source, slot)[::2])


def fix_half_move(cluster, shard, target):
    move_half(cluster, shard, target)
    fix(cluster, shard)


def assign_half_moved(cluster, shard, target):
    """A script's mistake: the target gets the slot although only the kept keys have moved."""
    slot, source, owner = cluster.layout.movable_slots[shard], cluster.primary(shard), cluster.primary(target)
    actions.move_keys(cluster, slot, source, owner, [key for key in values.keys_in(source, slot) if b'kept' in key])
    cluster.order(owner, 'CLUSTER', 'SETSLOT', slot, 'NODE', owner.last_id)
