"""What a seed decides before a round begins: the layout, the options, and the kinds of data."""
import dataclasses
import os
import random

import harness

# Data that needs a newer file format. Each round leaves some out, or every file would have the newest format.
FEATURES = ('field expiry', 'field persist', 'newer streams', 'arrays', 'vector sets', 'JSON and sketches',
            'time series', 'search')
# These select whole mechanisms, so every round draws them.
ALWAYS_DRAWN = ('appendonly', 'aof-use-rdb-preamble', 'rdb-dialect', 'compress-values', 'compress-values-forced',
                'maxmemory-policy', 'rdb-key-save-delay', 'repl-diskless-sync-delay', 'busy-reply-threshold')
PATIENCE_S = int(os.environ.get('DUNLIN_PATIENCE_S', '60'))  # Only ends a hang.
MB = 1 << 20


@dataclasses.dataclass(frozen=True)
class Peer:
    binary: str
    rdb_versions: tuple
    features: tuple


PEERS = [peer for peer in (
    Peer(harness.REDIS_SERVER, (10,), ()),
    Peer(os.environ.get('VALKEY_SERVER'), (10, 80), ('field expiry', 'field persist')),
    # It ignores an HPERSIST of its primary or its append-only file once the field's time has passed.
    Peer(os.environ.get('REDIS88_SERVER'), (10, 12, 13, 14), ('field expiry', 'newer streams', 'arrays', 'vector sets')),
) if peer.binary]


class Plan:
    def __init__(self, seed, registry):
        self.seed = seed
        rng = self.random('layout')
        self.is_cluster = rng.random() < 0.45
        self.shard_count = rng.choice([2, 2, 3]) if self.is_cluster else 1
        replica = rng.choice(['ours', 'ours', 'ours', 'peer', 'peer', None])
        self.has_replicas = replica is not None
        self.peer = self.random('peer').choice(PEERS) if replica == 'peer' else None
        self.features = [name for name in FEATURES if rng.random() < 0.6 and (not self.peer or name in self.peer.features)]
        self.database_count = 1 if self.is_cluster and self.peer else rng.choice([1, 2, 3])
        self.may_flush = rng.random() < 0.2
        # A sanitizer's shadow memory and quarantine are resident, and would fill the usual limit by themselves.
        self.memory_limit = rng.choice([None, None, (2048 if registry.is_sanitized else 256) * MB])

        share = rng.choice([0.05, 0.3, 0.7])
        self.options = {}
        for name, values in registry.values.items():
            own = self.random(name)  # A new option leaves the values of the others as they are.
            if own.random() < share or name in ALWAYS_DRAWN:
                self.options[name] = own.choice(values)
        self.options['worker-threads'] = rng.choice([1, 2, 4, 8])
        self.options['maxmemory'] = rng.choice([0, 0, 8 * MB, 16 * MB, '10%', '75%'])
        if replica == 'ours' and rng.random() < 0.4:
            self.options.update(rng.choice([{'min-replicas-to-ack': 1}] + [{'confirm-writes': 'yes'}] * 2 * self.is_cluster))
        self.may_lose_keys = self.may_flush or bool(self.options['maxmemory']) and 'allkeys' in self.options['maxmemory-policy']

    def random(self, purpose):
        return random.Random(f'{self.seed} {purpose}')

    def __str__(self):
        parts = [f'{self.shard_count} shards' if self.is_cluster else 'standalone',
                 self.has_replicas and f'replicas of {self.peer.binary if self.peer else "ours"}',
                 self.memory_limit and 'a memory limit', *self.features]
        return f'seed {self.seed}: ' + ', '.join(filter(None, parts))
