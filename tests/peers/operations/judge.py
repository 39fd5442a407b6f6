"""Takes each step in both clusters at once, and requires of Dunlin the slots and the data that Valkey has afterwards.

Both clusters are read again while Dunlin is waited for, so a state that Valkey only passes through is not required.
"""
import collections
import concurrent.futures

import actions
import files
import values
from cluster import NO_ANSWER, holds_within
from ledger import Ledger
from processes import TERMINATE
from voters import Voters

SETTLE_S = 10  # Some states never settle, such as a replica whose data is too old for an election.
NO_MAJORITY = 'accepted: the metadata log has no majority'
SLOW_RESTART = 'ended early: a restart took a node timeout, and a replica was elected'
FAILED_HAND_OVER = "ended early: Valkey's hand-over got no majority, and Dunlin's did"


class Incomparable(Exception):
    """The sequence can't go on, through no fault of Dunlin."""


def writable(served):
    return {place: each for place, each in served.items() if each.is_writable}


def slot_mask(served, side):
    """A bit for each slot of the nodes that serve on this side."""
    mask = 0
    for slots in {slots for place, each in served.items() if place[0] == side for slots in each.ranges}:
        mask |= (1 << slots.stop) - (1 << slots.start)
    return mask


class Pair:
    """The same deployment twice: with Valkey and with Dunlin."""

    def __init__(self, valkey, dunlin):
        self.valkey, self.dunlin, self.layout = valkey, dunlin, valkey.layout
        self.counts = collections.Counter()
        # A node dies with the thread that has started it, so one thread lasts for the whole sequence.
        self.valkey_thread = concurrent.futures.ThreadPoolExecutor(1)

    def excuse(self, action):
        """The reason why Dunlin may fail at this action, if there is one."""
        return None

    def on_both(self, action, *arguments):
        theirs = self.valkey_thread.submit(action, self.valkey, *arguments)
        try:
            action(self.dunlin, *arguments)
        except AssertionError as error:
            if reason := self.excuse(action):
                raise Incomparable(reason) from error
            raise
        finally:
            try:
                theirs.result()
            except (AssertionError, *NO_ANSWER) as error:
                raise Incomparable('ended early: Valkey fails at ' + action.__name__) from error


class Judge(Pair):
    def __init__(self, valkey, dunlin, log_option, keeps_copies):
        super().__init__(valkey, dunlin)
        self.log_option, self.keeps_copies, self.has_log = log_option, keeps_copies, False
        self.voters, self.ledger = Voters(dunlin), Ledger(dunlin)

    def begin_procedure(self, primaries):
        for number in primaries:  # A busy machine may have caused an election.
            self.on_both(actions.fail_over, number)
        self.on_both(actions.wait_until_whole)
        self.check_mode()
        if self.layout.options['save']:
            self.on_both(files.save)
        self.ledger.begin_procedure()
        for cluster in (self.valkey, self.dunlin):
            cluster.was_slow = False

    def can_take(self, step, primaries):
        def is_ready(cluster):
            served = [each for (side, _), each in writable(cluster.read()).items() if side == 'here']
            has_roles = {each.node for each in served} == set(cluster.pick(primaries))
            return len(served) == len(self.layout.used_slots) and (step.needs == 'service' or has_roles)
        return not step.needs or holds_within(0, lambda: is_ready(self.valkey) and is_ready(self.dunlin))

    def excuse(self, action):
        return action in (actions.forget, actions.free_slots, actions.add_primary) and self.may_refuse('here') and NO_MAJORITY

    def take(self, step):
        self.counts['steps'] += 1
        self.on_both(step.action, *step.arguments)
        self.ledger.note(step.effect)
        settling = self.valkey_thread.submit(holds_within, SETTLE_S, self.valkey.is_settled)
        holds_within(SETTLE_S, self.dunlin.is_settled)
        has_settled = settling.result()
        try:
            remarks, theirs, ours = self.dunlin.wait(lambda: self.compare(step), 'Dunlin does what Valkey does', 2)
        except AssertionError as error:
            if any(cluster.was_slow and cluster.has_new_primary() for cluster in (self.valkey, self.dunlin)):
                raise Incomparable(SLOW_RESTART) from error
            if holds_within(0, lambda: self.has_only_dunlin_handed_over(step)):
                raise Incomparable(FAILED_HAND_OVER) from error
            raise
        self.counts.update(remarks)
        for side, slot in sorted(theirs.keys() & ours.keys()):
            self.counts['slots compared'] += 1
            self.ledger.note_served(side, slot, ours[side, slot])
            if step.writes:
                self.write(side, slot, theirs[side, slot], ours[side, slot])
        # The next fault must not meet a write on its way to a replica.
        if holds_within(self.valkey.timeout_s if has_settled else 1, self.valkey.is_replicated) and NO_MAJORITY not in remarks:
            self.dunlin.wait(lambda: not writable(self.dunlin.read()) or self.dunlin.is_replicated(), 'the replicas follow')
        if self.keeps_copies:
            self.dunlin.wait(self.ledger.check_copies, 'a copy is kept', 2)
        for cluster, served in ((self.valkey, theirs), (self.dunlin, ours)):
            holds_within(SETTLE_S, lambda: cluster.note_roles({served[place].node for place in theirs.keys() & ours.keys()}))
        self.wait_for_voters()
        ended = [node.name for node in self.dunlin.nodes if node.process and not node.is_running()]
        assert not ended, '%s ended without being told to' % ended

    def has_only_dunlin_handed_over(self, step):
        """Valkey's primaries exit before the election, so it may fail if half of them stop together. Restored data files
        must win after a hand-over too, so they excuse nothing."""
        stopped = [(theirs, ours) for theirs, ours in zip(self.valkey.nodes, self.dunlin.nodes)
                   if theirs.had_slots and theirs.last_stop == TERMINATE and theirs.is_running()]
        if 2 * len(stopped) < len(self.layout.shards) or TERMINATE not in step.arguments or 'data' in step.arguments:
            return False
        successors = {ours.row().primary for theirs, ours in stopped if theirs.row().slots}
        return any(step.effect == 'restore' or not node.is_running() for node in self.dunlin.nodes if node.last_id in successors)

    def write(self, side, slot, theirs, ours):
        def write_to(served):
            new = values.after_write(served.values, slot, self.counts['steps'], side)
            values.write(served.node, slot, served.values, new)
            return new
        try:
            self.ledger.note_write(side, ours.values, write_to(ours))
            write_to(theirs)
        except NO_ANSWER:
            self.counts['writes that met a change of roles'] += 1
            self.ledger.live -= ours.values - values.of_kind(ours.values, 'kept')

    def may_refuse(self, side, may_stop=False):
        """A node that stops cleanly gives its vote away, so only a fault can take the majority, but see Step.may_stop."""
        missing = set(self.dunlin.nodes) - set(self.dunlin.side(side))
        has_fault = any(node.process or node.last_stop == 'SIGKILL' for node in missing)
        return self.has_log and (has_fault or may_stop) and self.voters.lack_majority(side)

    def check_mode(self):
        """For a whole cluster. By default one of three shards or more runs by gossip."""
        may_have_log = self.log_option == 'auto' and len(self.layout.shards) < 3

        def is_ready():
            infos = [node.cluster_info() for node in self.dunlin.nodes]
            self.has_log = any(info.get('cluster_log_state', 'off') != 'off' for info in infos)
            assert may_have_log or self.has_log == (self.log_option == 'yes'), 'the cluster runs in the wrong mode'
            return not self.has_log or all(
                info['cluster_log_state'] == 'on' and (node.is_standby or info['cluster_shard_standing'] == 'in-sync')
                for node, info in zip(self.dunlin.nodes, infos))
        self.dunlin.wait(is_ready, 'the metadata log is ready, or off')
        self.wait_for_voters()

    def wait_for_voters(self):
        if self.has_log:
            self.dunlin.wait(self.voters.have_settled, 'the voters have settled')

    def check_guide(self, step, ours):
        """What the guide's table promises of the metadata log, whatever Valkey does."""
        for side, nodes in self.dunlin.sides().items() if step.survived else ():
            shards = {self.layout.shard_of[self.dunlin.nodes.index(node)] for node in nodes
                      if node.had_slots or not node.is_standby}
            if step.survived == 'always' or (len(shards) == len(self.layout.shards) and not self.voters.lack_majority(side)):
                assert all((side, slot) in ours for slot in self.layout.used_slots), 'the guide promises service %s' % side
        assert self.ledger.has_taken_over or len({slot for _, slot in ours}) == len(ours), 'both sides serve a slot'

    def compare_slots(self, step, side, theirs, ours):
        """Returns the accepted differences."""
        missing = slot_mask(theirs, side) & ~slot_mask(ours, side)
        if not missing:
            return set()
        is_promised = side == 'here' and (self.ledger.has_taken_over or step.survived == 'also like Valkey')
        # Only a shard with a missing node can have a rival primary.
        lack_nodes = [not set(self.dunlin.pick(self.layout.members(shard))) <= set(self.dunlin.side(side))
                      for shard, slot in enumerate(self.layout.fixed_slots) if missing >> slot & 1]
        may_have_rival = all(lack_nodes) or self.layout.options['cluster-require-full-coverage'] == 'yes'
        assert not is_promised and may_have_rival and self.may_refuse(side, step.may_stop), (
            'refused: only Valkey serves %d slots up to %d, %s' % (missing.bit_count(), missing.bit_length() - 1, side))
        return {NO_MAJORITY}

    def check_standby(self, step, ours):
        for node in {each.node for each in ours.values()}:
            assert step.promotes or node.had_slots or not node.is_standby, 'promoted: %s has no-failover' % node.name

    def compare(self, step):
        """Returns the remarks to count, and the slots that take writes in Valkey and in Dunlin."""
        readable = self.valkey.read(), self.dunlin.read()
        theirs, ours = map(writable, readable)
        remarks = set()
        for side in self.valkey.sides():
            remarks |= self.compare_slots(step, side, theirs, ours) | self.compare_slots(step, side, *readable)
            assert not self.dunlin.hides_outage(side, ours) or self.valkey.hides_outage(side, theirs), (
                'hidden outage: a node reports all slots as ok, %s' % side)
        for side, slot in sorted(theirs.keys() & ours.keys()):
            remarks |= self.ledger.compare(slot, theirs[side, slot], ours[side, slot])
        self.check_standby(step, ours)
        if self.has_log:
            self.check_guide(step, ours)
        return remarks, theirs, ours
