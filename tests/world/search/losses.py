"""Decides whether the manual allows the loss of an acknowledged write, from what has happened to the nodes that had it.

There are two documented ways to lose one. A *failover* passes over the only node that has it. Or a *restart* loads files
that lack it, and no other node can supply it. docs/internals/fault-search.md has the rules in prose.
"""
import math

from world.search.events import Effect
from world.search.nodes import SAMPLE_S

IN_FLIGHT_S = 0.5  # A healthy replica has a write this long after its acknowledgement, at the latest.
BLOCKED_S = 0.05  # A worker that blocks keeps the writes of its last moment. The server allows 5 ms, on a fast processor.
LATE_S = 1  # By then a primary that is not cut off has heard of its successor.
SILENCE = 0.6  # In node timeouts. A node's last heartbeat can precede its fault by the rest.
DISTURBED = Effect.FAULT | Effect.MEMBERS | Effect.MEMORY_FULL


class Losses:
    """For one round, after its end."""

    def __init__(self, trial):
        self.trial, self.setup, self.events, self.round = trial, trial.setup, trial.events, trial.round
        self.shard_of = {node: [node] for node in trial.deployment.nodes}
        edges = [(shard[0], node) for shard in self.round.shards for node in shard]
        edges += [(node, sample.primary) for node in self.shard_of for sample in node.samples if sample.primary]
        for one, other in edges:
            if self.shard_of[one] is not self.shard_of[other]:
                merged = self.shard_of[one] + self.shard_of[other]
                self.shard_of.update(dict.fromkeys(merged, merged))

    def holders(self, tag):
        """The nodes of each shard that may have had the tag's slot."""
        nodes = [self.round.shard_of[tag][0], *(node for event in self.events.select(Effect.MOVES) for node in event.nodes)]
        return list(dict.fromkeys(member for node in nodes for member in self.shard_of[node]))

    def peers(self, node):
        return [other for other in self.shard_of[node] if other is not node]

    def was_primary(self, node):
        return any(shard[0] is node for shard in self.round.shards) or any(sample.is_primary for sample in node.samples)

    def replaced_at(self, node, since):
        """When another node of its shard was first seen as a primary after `since`; None if none was."""
        return min((sample.answered for peer in self.peers(node) for sample in peer.samples
                    if sample.is_primary and sample.answered > since), default=None)

    def linked_at(self, node, since):
        """When the node was first seen as a replica with its primary's data, after `since`."""
        return next((sample.answered for sample in node.samples if sample.asked > since and sample.is_linked), math.inf)

    def disturbances(self, nodes, event, effect=DISTURBED):
        """The events on the nodes, except those that were over before the event began, or began when it was over.

        One is over when its nodes replicate again. The in-sync set can take longer to admit them."""
        def is_over(earlier, later):
            return not self.setup.is_confirming and all(
                self.linked_at(node, earlier.ended + IN_FLIGHT_S) < later.began for node in earlier.nodes)

        return [other for other in self.events.select(effect, nodes)
                if other is not event and not is_over(other, event) and not is_over(event, other)]

    # -- failovers --

    def candidates(self, primary):
        """The replicas that may take over. One that has no fault is preferred to those that lag, if the election is orderly."""
        peers = self.peers(primary)
        healthy = [peer for peer in peers if not self.events.select(Effect.ANY & ~Effect.LOAD, [peer])]
        is_orderly = all(node in self.shard_of[primary] for event in self.events.select(Effect.ANY) for node in event.nodes)
        return healthy if healthy and is_orderly and not self.events.select(Effect.SLOW | Effect.LOAD, [primary]) else peers

    def is_on_its_way(self, primary, moment, until):
        """Whether nothing before `until` may delay the replicas' copies of a write that was acknowledged at that moment."""
        if any(node is primary and abs(blocked_at - moment) < BLOCKED_S for node, blocked_at in self.round.blockings):
            return False
        return not (self.events.select(Effect.ANY & ~Effect.MOVES, self.peers(primary), last=until)
                    or self.events.select(Effect.ANY & ~(Effect.MOVES | Effect.BUSY | Effect.MUTE), [primary], last=until))

    def replicated_at(self, primary, moment):
        """The time by which all candidates must have had a write that the primary acknowledged at that moment."""
        if self.is_on_its_way(primary, moment, moment + IN_FLIGHT_S):
            return moment + IN_FLIGHT_S
        own = next((sample for sample in primary.samples if sample.asked >= moment), None)
        if not own or not own.is_primary or self.events.select(Effect.DOWN, [primary], moment, own.answered):
            return math.inf
        return max((next((sample.answered for sample in peer.samples if sample.answered > moment and sample.is_linked
                          and sample.history == own.history and sample.offset >= own.offset), math.inf)
                    for peer in self.candidates(primary)), default=moment)

    def causes_of_failover(self, primary):
        """"Only silence may cost writes", or an operator's order."""
        events, shard = self.events, self.shard_of[primary]
        causes = events.select(Effect.CRASH, [primary]) + events.select(Effect.FORCED | Effect.OVERRIDE, shard)
        if self.setup.kind == 'standalone':
            return causes
        silences = events.select(Effect.DEAF | Effect.MUTE, [primary])
        if (sum(event.ended - event.began for event in silences) >= SILENCE * self.setup.timeout_s
                or events.select(Effect.PLANNED | Effect.DOWN, shard) or events.select(Effect.SLOW, [primary])):
            causes += silences
        if events.select(DISTURBED | Effect.LOAD, self.peers(primary)) or events.select(DISTURBED & ~Effect.STOP, [primary]):
            causes += events.select(Effect.STOP, [primary])  # It waits for its replicas only until `shutdown-timeout`.
        if self.setup.kind == 'sentinel':  # A primary that restarts during its replacement does not know of it.
            causes += [event for event in events.select(Effect.STOP, [primary]) if event not in causes]
            causes += events.select(Effect.DISK_FAILS, [primary])  # It answers PING with MISCONF, which counts as silence.
        return causes

    def is_late(self, primary, moment, cause):
        """Whether the primary of a cluster must have known its successor when it acknowledged the write."""
        replaced_at = self.replaced_at(primary, cause.began)
        if self.setup.kind != 'cluster' or moment < replaced_at + LATE_S:
            return False
        recently = {'first': replaced_at - 2 * self.setup.timeout_s, 'last': moment}
        return not (self.events.select(Effect.DEAF | Effect.SLOW | Effect.LOAD | Effect.DOWN, [primary], **recently)
                    or self.events.select(DISTURBED & ~(Effect.FORCED | Effect.OVERRIDE), self.peers(primary), **recently))

    def is_lost_by_failover(self, primary, receipt):
        causes = self.causes_of_failover(primary)
        if receipt.is_confirmed:
            causes = [cause for cause in causes if cause.effect & Effect.OVERRIDE]
        causes = [cause for cause in causes if self.replaced_at(primary, cause.began) is not None]
        if not causes:
            return False
        if receipt.waited_for == 'WAIT' and not (self.events.select(Effect.MOVES | Effect.MEMBERS)
                                                 or self.events.select(Effect.DOWN | Effect.OVERRIDE, self.peers(primary))):
            return False
        replicated_at = self.replicated_at(primary, receipt.time)
        return any(cause.began <= replicated_at and not self.is_late(primary, receipt.time, cause) for cause in causes)

    def is_lost_after_move(self, holders, receipt):
        """For its target, a key of MIGRATE is a new write. An atomic move waits only for the replicas that have not failed."""
        for node in holders if self.events.select(Effect.MOVES, first=receipt.time) else ():
            for cause in self.causes_of_failover(node):
                if self.replaced_at(node, cause.began) is None or receipt.is_confirmed and not cause.effect & Effect.OVERRIDE:
                    continue
                if (self.events.select(Effect.MOVES_KEYS) or cause.effect & Effect.OVERRIDE
                        or self.events.select(DISTURBED, self.peers(node))):
                    return True
        return False

    # -- restarts --

    def is_unprotected(self, node, restart, receipt):
        """Whether no other node is bound to supply a write that the node's files lack."""
        peers = self.peers(node)
        disturbed = [peer for peer in peers if self.disturbances([peer], restart)]
        if len(disturbed) == len(peers) or disturbed and not (receipt.is_confirmed and self.setup.kind == 'cluster'):
            return True
        if not self.was_primary(node) or (self.replaced_at(node, restart.began) or math.inf) < restart.ended + SAMPLE_S:
            return False  # It returns as a replica.
        others = self.disturbances(None, restart, DISTURBED | Effect.PLANNED)
        if self.setup.kind == 'standalone':  # Its replicas copy what it has loaded.
            return True
        if self.setup.kind == 'sentinel':  # A replica may synchronize before the sentinels have compared the data.
            return bool(others) or self.setup.option('save') or self.setup.option('appendonly') or node.has_found_dump
        if receipt.is_confirmed and not restart.effect & Effect.STOP:  # The replicas may have left the in-sync set.
            return any(event in others for event in self.events.select(Effect.DEAF | Effect.SLOW | Effect.RESYNC, [node]))
        return bool(others) or restart.began <= self.replicated_at(node, receipt.time)

    def is_lost_by_restart(self, holders, receipt):
        arrived_at = max(receipt.time, self.trial.moved_at)
        for restart in self.events.select(Effect.DOWN, holders, first=receipt.time - IN_FLIGHT_S):
            node = restart.nodes[0]
            is_synced = receipt.waited_for == 'WAITAOF' and receipt.node is node and arrived_at == receipt.time
            is_in_files = arrived_at <= (restart.synced_until if is_synced else restart.files_until)
            if not is_in_files and self.is_unprotected(node, restart, receipt):
                return True
        return False

    # -- the questions of the checks --

    def is_allowed(self, tag, receipt):
        holders = self.holders(tag)
        primaries = [receipt.node] if receipt.node else [node for node in holders if self.was_primary(node)]
        is_recent = receipt.time >= self.round.began
        if self.events.select(Effect.RESTORE, holders, receipt.time - IN_FLIGHT_S, receipt.time):
            return True
        return (self.is_lost_by_restart(holders, receipt) or self.is_lost_after_move(holders, receipt)
                or is_recent and any(self.is_lost_by_failover(primary, receipt) for primary in primaries))

    def is_possible(self, tag, is_confirmed):
        """Whether any write of this round to the tag may be lost. It is less exact than `is_allowed`."""
        holders = self.holders(tag)
        effects = Effect.OVERRIDE if is_confirmed else Effect.ANY
        return (any(restart.files_until < math.inf for restart in self.events.select(Effect.DOWN, holders))
                or any(cause.effect & effects for node in holders for cause in self.causes_of_failover(node)))
