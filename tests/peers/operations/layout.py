"""The shape of a cluster, the machines and sites of its nodes, and the options that both servers get."""
from options import FIXED, NO_FAILOVER

SLOTS = 16384
# The number of replicas of each shard.
SHAPES = [*[(1, 1, 1)] * 6, (2, 1, 1), (2, 2, 2), (0, 1, 2), (0, 0, 0), (1, 1, 1, 1), (1, 1, 1, 0, 0),
          (1,), (1,), (1,), (2,), (2,), (1, 0), (1, 1), (1, 1)]


class Layout:
    """Nodes, shards, machines and sites are numbers. Node i is the first primary of shard i."""

    def __init__(self, random, options):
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
        self.options = {**options, 'masterauth': options['requirepass']}
        # The nodes with cluster-replica-no-failover: none, all, the first replicas, or a site.
        self.standby = list(random.choice([*[()] * 8, self.nodes, self.nodes[len(shape):],
                                           [node for node in self.nodes if self.site_of[node] == 1]]))
        self.tool = random.choice(('redis-cli', 'redis-cli', 'dunlin-cli'))
        if not any(shape):  # Nothing replicates, so the operator sets no masterauth. Moves of whole slots must do without it.
            self.options.update(requirepass='secret', masterauth='')
            self.tool = 'dunlin-cli'
        bounds = [round(shard * SLOTS / len(shape)) for shard in range(len(shape) + 1)]  # As by --cluster create.
        self.slots = list(map(range, bounds, bounds[1:]))
        # Each shard has keys in a slot that stays, and in the slot that --cluster reshard moves first.
        self.fixed_slots = [slots[100] for slots in self.slots]
        self.movable_slots = [slots[0] for slots in self.slots]
        self.used_slots = self.fixed_slots + self.movable_slots

    def members(self, shard):
        return [node for node in self.nodes if self.shard_of[node] == shard]

    def options_of(self, node):
        zone = {'availability-zone': 'site%d' % self.site_of[node]} if self.has_zones else {}
        return {**FIXED, **self.options, **zone, NO_FAILOVER: 'yes' if node in self.standby else 'no'}

    def __str__(self):
        return 'shards %s, machines %s, %s %s, no failover %s, %s, %s' % (
            list(map(self.members, self.shards)), self.machine_of, 'zones' if self.has_zones else 'sites', self.site_of,
            self.standby, self.tool, self.options)
