"""The shape of a cluster, the machines and sites of its nodes, and the options that both servers get."""
import itertools

from resp import slot_of

SLOTS = 16384
# The number of replicas of each shard.
SHAPES = [(1, 1, 1)] * 5 + [(2, 1, 1), (2, 2, 2), (0, 1, 2), (0, 0, 0), (1, 1, 1, 1), (1, 1, 1, 0, 0), (1,), (2,), (2,), (1, 1)]
OPTIONS = {
    'cluster-enabled': 'yes', 'protected-mode': 'no',
    # Shorter waits than by default.
    'cluster-node-timeout': 1500, 'cluster-blacklist-ttl': 3, 'repl-diskless-sync-delay': 0, 'shutdown-timeout': 2,
    # One cluster may wait long for the other. That must neither disqualify its replicas nor move them to other shards.
    'cluster-replica-validity-factor': 1000, 'cluster-migration-barrier': 9,
}


def keys_in(slots):
    return (key for key in map('k{}'.format, itertools.count()) if slot_of(key) in slots)


class Layout:
    """Nodes, shards, machines and sites are numbers. Node i is the first primary of shard i."""

    def __init__(self, random):
        shape = random.choice(SHAPES)
        self.shards = range(len(shape))
        self.shard_of = [*self.shards, *(shard for shard in self.shards for _ in range(shape[shard]))]
        self.nodes = range(len(self.shard_of))
        machine_count = min(random.choice((2, 3, len(self.nodes), len(self.nodes))), len(self.nodes))
        self.machine_of = [node % machine_count for node in self.nodes]
        random.shuffle(self.machine_of)
        site_count = random.choice((2, 3))
        self.site_of = [machine % site_count for machine in self.machine_of]
        self.has_zones = random.random() < 0.5
        self.options = {'appendonly': random.choice(('no', 'no', 'yes')),
                        'cluster-require-full-coverage': random.choice(('yes', 'no'))}
        self.slots = [range(shard * SLOTS // len(shape), (shard + 1) * SLOTS // len(shape)) for shard in self.shards]
        # Each shard has a key that stays, and one whose slot the operator may move.
        self.fixed_keys = [next(keys_in(slots[:100])) for slots in self.slots]
        self.movable_keys = [next(keys_in(slots[100:])) for slots in self.slots]
        self.keys = self.fixed_keys + self.movable_keys

    def members(self, shard):
        return [node for node in self.nodes if self.shard_of[node] == shard]

    def options_of(self, node):
        zone = {'availability-zone': 'site%d' % self.site_of[node]} if self.has_zones else {}
        return {**OPTIONS, **self.options, **zone}

    def __str__(self):
        return 'shards %s, machines %s, %s %s, %s' % (list(map(self.members, self.shards)), self.machine_of,
                                                      'zones' if self.has_zones else 'sites', self.site_of, self.options)
