"""The faults. Each takes the switch, the shards (lists of nodes, the primary first; in random order) and a random source.
It breaks something, returns the nodes that it has hit, and leaves the repair to its caller. Clients reach all nodes.

No fault takes the data of a whole shard, or the log's file of most voters. So none excuses a lost write."""
import contextlib
import time

from machines import NO_ANSWER
from network import CUT, REJECT, Path

ELECTION_S = 5  # How long a fault waits for a successor.

LOST_AOF_BYTES = 2000  # The most that a power cut takes.


def nodes_of(shards, without=()):
    return [node for shard in shards for node in shard if node not in without]


def disturb(switch, senders, receivers, path):
    switch.set_paths(switch.paths | {(sender.host, receiver.host): path for sender in senders for receiver in receivers})


def separate(switch, shards, group, path=CUT):
    disturb(switch, group, nodes_of(shards, group), path)
    disturb(switch, nodes_of(shards, group), group, path)
    return group


def one_of_some_shards(shards, random):
    """The first shard's primary, and at most one node of each other shard."""
    return [shards[0][0], *[random.choice(shard) for shard in shards[1:] if random.random() < 0.4]]


def one_zone(shards, random):
    """A third of the nodes, from different shards, with the first shard's primary."""
    return [shards[0][0], *map(random.choice, shards[1:])][:max(len(nodes_of(shards)) // 3, 1)]


def kill_all(victims):
    for node in victims:
        node.kill()
    return victims


def cut_primary(switch, shards, random):
    return separate(switch, shards, shards[0][:1])


def reject_primary(switch, shards, random):
    """To the others it looks dead, and they to it."""
    return separate(switch, shards, shards[0][:1], REJECT)


def reject_some(switch, shards, random):
    nodes = nodes_of(shards)
    return separate(switch, shards, random.choice([shards[0][:2], random.sample(nodes, len(nodes) // 2)]), REJECT)


def cut_shard(switch, shards, random):
    """A primary and its replicas reach everybody but each other."""
    primary, *replicas = shards[0]
    path = random.choice([CUT, REJECT])
    disturb(switch, [primary], replicas, path)
    disturb(switch, replicas, [primary], path)
    return shards[0]


def cut_pair(switch, shards, random):
    """The primary keeps a replica that acknowledges its writes."""
    return separate(switch, shards, shards[0][:2])


def cut_half(switch, shards, random):
    nodes = nodes_of(shards)
    return separate(switch, shards, random.sample(nodes, len(nodes) // 2))


def one_way(switch, shards, random):
    """A primary's packets are lost in one direction, for all other nodes or for some."""
    others = nodes_of(shards)[1:]
    sides = [shards[0][:1], random.sample(others, random.choice([len(others), len(others) * 2 // 3]))]
    random.shuffle(sides)
    disturb(switch, *sides, Path(loss=random.choice([1, 1, 0.5])))
    return sides[0] + sides[1]


def delay(switch, shards, random):
    return separate(switch, shards, one_of_some_shards(shards, random), Path(delay_s=random.choice([0.1, 0.4, 1.5])))


def kill(switch, shards, random):
    return kill_all(one_of_some_shards(shards, random))


def shut_down(switch, shards, random):
    victims = one_zone(shards, random)
    for node in victims:
        node.shut_down()
    return victims


def failover(switch, shards, random):
    replica = shards[0][-1]
    with contextlib.suppress(*NO_ANSWER):
        replica.call('CLUSTER', 'FAILOVER', *random.choice([[], ['FORCE']]))
    return [replica]


def freeze(switch, shards, random):
    victims = one_of_some_shards(shards, random)
    for node in victims:
        node.pause()
    return victims


def new_address(switch, shards, random):
    """The first node gets an unused address, and each of the others that of the one before."""
    victims, address = kill(switch, shards, random), switch.new_address()
    for node in victims:
        old_address = node.host.address
        switch.set_address(node.host, address)
        address = old_address
    return victims


def full_disk(switch, shards, random):
    """Of one node in each shard. Half of the time a primary dies, too, so that votes must be stored."""
    victims = [random.choice(shard) for shard in shards]
    for node in victims:
        node.fill_disk()
    if random.random() < 0.5:
        shards[0][0].kill()
    return victims


def two_primaries(switch, shards, random):
    return kill_all([shards[0][0], shards[1][0]])


def successor(switch, shards, random):
    """A primary dies, and then the node that took over. Half of the time the first comes back alone, with its older data."""
    primary, *replicas = shards[0]
    primary.kill()
    deadline, elected = time.monotonic() + ELECTION_S, []
    while not elected and time.monotonic() < deadline:
        time.sleep(0.05)
        with contextlib.suppress(*NO_ANSWER):
            elected = [node for node in replicas if node.role() == 'master']
    time.sleep(random.choice([0, 0.4]))
    kill_all(elected)
    if random.random() < 0.5:
        primary.boot()
    return [primary, *elected]


def zone(switch, shards, random):
    victims, path = one_zone(shards, random), random.choice([None, CUT, REJECT])
    return separate(switch, shards, victims, path) if path else kill_all(victims)


def blackout(switch, shards, random):
    """All nodes die. Some come back at once."""
    victims = kill_all(nodes_of(shards))
    for node in random.sample(victims, random.randrange(len(victims))):
        node.boot()
    return victims


def two_faults(switch, shards, random):
    """The second comes while the cluster deals with the first, and hits the same shard half of the time."""
    victims = random.choice([cut_primary, reject_primary, reject_some, cut_shard, one_way, delay])(switch, shards, random)
    time.sleep(random.uniform(0, 1.3))
    reordered = [random.sample(shard, len(shard)) for shard in random.choice([shards, shards[::-1]])]
    return victims + random.choice([kill, freeze])(switch, reordered, random)


def restart(shards, random, damage):
    """Half of the time the nodes are back before anybody can miss them."""
    victims = kill_all(one_zone(shards, random))
    is_quick = random.random() < 0.5
    for node in victims:
        damage(node)
        if is_quick:
            node.boot()
    return victims


def restart_aof(switch, shards, random):
    """The file may lack its end, as after a power cut."""
    return restart(shards, random, lambda node: node.shorten_aof(random.choice([0, 0, 30, LOST_AOF_BYTES])))


def restart_dump(switch, shards, random):
    """The dump is a moment old, or from an earlier round."""
    for node in nodes_of(shards):
        if not node.has_dump() or random.random() < 0.3:
            with contextlib.suppress(*NO_ANSWER):
                node.call('SAVE')
    time.sleep(0.2)
    return restart(shards, random, lambda node: node.keep_only_dump())


def restart_empty(switch, shards, random):
    return restart(shards, random, lambda node: node.lose('appendonlydir', 'dump.rdb'))


def restart_no_log(switch, shards, random):
    """Without the file of the metadata log, and half of the time without data."""
    def lose(node):
        # All primaries together hold the majority, and a log ends when the majority has lost it.
        log = () if node is shards[-1][0] else ('nodes.conf.raft',)
        node.lose(*log, *random.choice([(), ('appendonlydir', 'dump.rdb')]))

    return restart(shards, random, lose)


FAULTS = {fault.__name__.replace('_', '-'): fault
          for fault in (cut_primary, cut_pair, cut_half, cut_shard, reject_primary, reject_some, one_way, delay, kill, shut_down,
                        failover, freeze, new_address, full_disk, two_primaries, successor, zone, blackout, two_faults,
                        restart_aof, restart_dump, restart_empty, restart_no_log)}
# If these hit no more than a third of the nodes, a cluster that confirms writes serves every slot without the repair.
SURVIVABLE = {'cut-primary', 'reject-primary', 'kill', 'shut-down', 'freeze', 'two-primaries', 'zone', 'restart-aof',
              'restart-dump', 'restart-empty', 'restart-no-log'}
