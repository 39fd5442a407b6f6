"""What Dunlin has acknowledged, and the checks of its data: no value is lost, none is revived, and no only copy is dropped."""
import values
from processes import KILL

CONTINUES = 'accepted: a replica continues the history of a primary that crashed'
OWN_DUMPS = 'not compared: each server serves its own old dump'


class Ledger:
    def __init__(self, cluster):
        self.cluster = cluster
        self.live = set()  # Values that clients expect.
        self.dead = set()  # Values that clients have deleted or overwritten, or that a restore has replaced.
        self.precious = set()  # Values of kept keys that no client has deleted.
        self.backup = set()
        self.owners = {}  # By slot: the node that served it last.
        self.begin_procedure()

    def begin_procedure(self):
        self.since_backup = []  # Each state of `live`.
        self.deleted_away = set()  # A takeover gives up the other side's deletions with its writes.
        self.is_restored = self.has_taken_over = False

    def note(self, effect):
        """Records what the operator means by a step."""
        self.since_backup.append(set(self.live))
        if effect == 'backup':
            self.backup, self.since_backup = set(self.live), [set(self.live)]
        elif effect == 'flush':
            self.replace(set(self.live), set())
            self.precious.clear()
            self.since_backup.append(set())  # FLUSHALL also writes an empty dump.
        elif effect == 'restore':
            self.replace(set(self.live), self.backup)
            self.is_restored = True
        elif effect == 'takeover':
            self.live -= values.written_away(self.live) - self.since_backup[0]
            self.dead -= self.deleted_away
            self.has_taken_over = True

    def replace(self, old, new):
        self.live = (self.live - old) | new
        self.dead = (self.dead | old) - new
        self.precious |= values.of_kind(new, 'kept')

    def note_write(self, side, old, new):
        if side == 'away':
            self.deleted_away |= old - new
        if self.has_taken_over and side == 'away':
            self.precious |= values.of_kind(new, 'kept')
        else:
            self.replace(old, new)

    def note_served(self, side, slot, ours):
        """The values have passed the comparison, and later ones start from them."""
        if not (self.has_taken_over and side == 'away'):
            self.live = (self.live - values.of_slot(self.live, slot)) | ours.values
            self.dead -= ours.values
            self.owners[slot] = ours.node

    def is_continuation(self, slot, ours, lost):
        """The one exception to Redis's rule."""
        primary, replica = self.owners[slot], ours.node
        if primary.last_stop != KILL or replica is primary or replica.is_standby:
            return False
        if replica.last_stop and not replica.keeps_files:
            return False
        if self.is_restored:
            return any(ours.values == values.of_slot(state, slot) for state in self.since_backup)
        return not lost

    def serves_old_dump(self, slot, theirs, ours):
        """Redis's rule on different files: a full synchronisation writes a dump, and timing decides when one is needed."""
        loaders = [self.owners[slot]]
        if theirs.node.last_stop and not theirs.node.had_slots:  # Valkey has promoted a restarted replica.
            loaders.append(ours.node)
        return any(node.old_dump is not None and ours.values == values.of_slot(node.old_dump, slot) for node in loaders)

    def compare(self, slot, theirs, ours):
        """Returns the remarks to count."""
        lost = (theirs.values & self.live) - ours.values
        revived = (ours.values & self.dead) - theirs.values
        if self.has_taken_over and values.written_away(ours.values) - self.since_backup[0]:
            revived = set()  # The other side of the partition has not seen the deletions.
        if not lost and not revived:
            return set()
        if self.is_continuation(slot, ours, lost):
            return {CONTINUES}
        if self.serves_old_dump(slot, theirs, ours):
            return {OWN_DUMPS}
        assert not lost, '%s: %s lacks %s' % ('restore undone' if self.is_restored else 'lost', ours.node.name, sorted(lost))
        raise AssertionError('revived: %s serves %s' % (ours.node.name, sorted(revived)))

    def check_copies(self):
        """A value that a running node had or has loaded is still on some node, or in lost+found."""
        running = self.cluster.running()
        now = {node: node.kept_values() for node in running}
        dropped = set().union(*(node.held for node in running)).difference(*now.values()) & self.precious
        for node in self.cluster.nodes if dropped else ():
            dropped -= values.in_files(*node.disk.glob('lost*' if node.process else '*'))
            dropped -= node.held if node.paused else set()
        holders = [node.name for node in running if node.held & dropped]
        assert not dropped, 'only copy dropped: %s had %d keys such as %s' % (holders, len(dropped), min(dropped))
        for node in running:
            node.held = now[node]
        return True
