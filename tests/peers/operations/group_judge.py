"""Takes each step in both groups at once. Dunlin must then have one primary, and no fewer acknowledged writes than Valkey."""
import group_actions
import values
from group import SLOT
from judge import SLOW_RESTART, Incomparable, Pair

KEEPS_MORE = 'accepted: Dunlin keeps more acknowledged writes'
KEEPS_OTHERS = 'accepted: Dunlin keeps other writes, but as many'
REFUSED = 'accepted: a start is refused, and its remedy works'
UNSETTLED = 'ended early: Valkey does not settle'


def settle(group):
    group.wait(group.is_settled, 'unsettled: one primary, which all replicas and sentinels follow', 1.5)
    return group.servers[0].read()


def prepare(group, common):
    """Gives both groups the same data, options and dumps, and then a write that no dump has."""
    primary = group.servers[0]
    group_actions.align_persistence(group)
    group.wait(lambda: [values.write(primary, SLOT, primary.read(), common)], 'refused: the primary takes writes')
    if group.layout.disk_dumps:
        primary.add_ballast()
    group.write()
    group_actions.save_and_back_up(group)
    group.write()
    group.live, group.outsider_values, group.was_slow = primary.read(), set(), False


class GroupJudge(Pair):
    """`has_own_rules` adds what Dunlin promises even where Valkey does not."""

    def __init__(self, valkey, dunlin, has_own_rules):
        super().__init__(valkey, dunlin)
        self.has_own_rules = has_own_rules
        self.has_persisted = False

    def take(self, step):
        self.counts['steps'] += 1
        primaries = self.valkey.servers[0], self.dunlin.servers[0]
        self.has_persisted |= not self.layout.is_cache or step.action is group_actions.change_persistence
        self.on_both(step.action, *step.arguments)
        self.counts[REFUSED] = self.dunlin.refusal_count
        theirs, ours = self.settle_both()
        try:
            self.compare(step, theirs, ours)
        except AssertionError as error:
            if any(group.was_slow and group.servers[0] is not old for group, old in zip((self.valkey, self.dunlin), primaries)):
                raise Incomparable(SLOW_RESTART) from error
            raise
        self.check_nodes(ours)
        self.on_both(prepare, theirs | values.of_kind(ours, 'kept'))

    def settle_both(self):
        """Returns the values of both primaries."""
        settling = self.valkey_thread.submit(settle, self.valkey)
        try:
            ours = settle(self.dunlin)
        except AssertionError as error:
            if not self.has_own_rules:
                raise Incomparable(UNSETTLED) from error
            raise
        if settling.exception():
            raise Incomparable(UNSETTLED) from settling.exception()
        return settling.result(), ours

    def compare(self, step, theirs, ours):
        """Each write has one kept key, so those count the writes. A write counts if both groups have acknowledged it."""
        name, live = self.dunlin.servers[0].name, self.dunlin.live & self.valkey.live
        their_writes, our_writes = (values.of_kind(each, 'kept') for each in (theirs, ours))
        if step.effect == 'restore':
            saved = values.of_kind(group_actions.backup_of_age(self.dunlin, step.arguments[0])[1], 'kept')
            wrong = (saved - our_writes) | (our_writes - self.dunlin.live)
            if not self.has_own_rules:
                wrong -= (saved - their_writes) | their_writes
            assert not wrong, 'restore undone: %s differs from the backup in %s' % (name, sorted(wrong)[:5])
        gain = len(our_writes & live) - len(their_writes & live)
        assert gain >= 0, 'lost: %s lacks %d writes such as %s, and has %d that Valkey lacks' % (
            name, len(their_writes & live - ours), min(their_writes & live - ours), len(our_writes & live - theirs))
        assert our_writes != their_writes or ours == theirs, 'revived: %s differs in %s' % (name, sorted(ours ^ theirs))
        if our_writes & live != their_writes & live:
            self.counts[KEEPS_MORE if gain else KEEPS_OTHERS] += 1

    def check_nodes(self, ours):
        for server in self.dunlin.servers:
            assert server.read() == ours, 'stale: %s differs from its primary' % server.name
            if not self.has_persisted:
                assert not values.in_files(server.disk / 'lost+found'), 'cache on disk: %s has saved keys' % server.name
        exposed = self.dunlin.outsider_values - (set() if self.has_own_rules else self.valkey.outsider_values)
        assert not exposed, "exposed: a neighbour serves %d of the primary's values" % len(exposed)
