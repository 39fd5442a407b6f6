"""Takes each step in both clusters, and requires of Dunlin the slots and the writes that Valkey has afterwards.

A write adds a value, its step and its side, to the set at each key. Both clusters are read again while Dunlin is waited for,
so a state that Valkey only passes through is not required.
"""
import collections
import contextlib

import actions
import harness
from cluster import NO_ANSWER, POLL_S
from voters import Voters

SETTLE_S = 8  # Some states never settle, such as a replica that may not be elected.
SAVES_DATA = 'accepted: Dunlin refuses to serve without data that Valkey loses'
NO_MAJORITY = 'accepted: the metadata log has no majority'


class Incomparable(Exception):
    """The sequence can't go on, through no fault of Dunlin."""


def holds_within(seconds, claim):
    with contextlib.suppress(AssertionError):
        return harness.wait_for(claim, '', seconds, POLL_S)
    return False


def served_slots(served, side):
    nodes = {node for place, (node, _) in served.items() if place[0] == side}
    return set().union(*(slots for node in nodes for slots in node.row().slots))


class Judge:
    def __init__(self, valkey, dunlin, has_log):
        self.valkey, self.dunlin, self.has_log, self.layout = valkey, dunlin, has_log, valkey.layout
        self.counts = collections.Counter()
        self.voters = Voters(dunlin)
        self.written = {key: set() for key in self.layout.keys}  # Acknowledged by Dunlin, and not given up.
        self.backed_up = {key: set() for key in self.layout.keys}  # In the files of both clusters.
        self.owed = {}  # Values that Dunlin must have although Valkey has not: they excused a refusal.
        self.has_taken_over = False

    def begin_procedure(self):
        self.on_both(actions.back_up)
        self.has_taken_over, self.owed = False, {}
        self.backed_up = self.dunlin.wait(self.common_values, 'both clusters serve')

    def common_values(self):
        """By key; None unless both clusters serve all keys."""
        theirs, ours = self.valkey.read(), self.dunlin.read()
        with contextlib.suppress(KeyError):
            return {key: theirs['here', key][1] & ours['here', key][1] for key in self.layout.keys}

    def on_both(self, action, *arguments):
        try:
            action(self.valkey, *arguments)
        except (AssertionError, *NO_ANSWER) as error:
            raise Incomparable('ended early: Valkey fails at ' + action.__name__) from error
        try:
            action(self.dunlin, *arguments)
        except AssertionError as error:
            if action in (actions.forget, actions.free_slots, actions.add_primary) and self.lacks_majority('here'):
                raise Incomparable(NO_MAJORITY) from error
            raise

    def take(self, step):
        self.counts['steps'] += 1
        self.on_both(step.action, *step.arguments)
        self.give_up(step.gives_up)
        has_settled = holds_within(SETTLE_S, self.valkey.is_settled)
        holds_within(SETTLE_S if has_settled else 0, self.dunlin.is_settled)
        accepted, = self.dunlin.wait(lambda: [self.compare_and_write(step)], 'Dunlin does what Valkey does')
        self.counts.update(accepted)
        # The next fault must not meet a write on its way to a replica.
        if holds_within(self.valkey.timeout_s if has_settled else 1, self.valkey.is_replicated) and not accepted:
            self.dunlin.wait(self.is_replicated, 'the replicas have the writes')
        self.wait_for_voters()
        ended = [node.name for node in self.dunlin.nodes if node.process and not node.is_running()]
        assert not ended, '%s ended without being told to' % ended

    def is_replicated(self):
        return not self.dunlin.read() or self.dunlin.is_replicated()

    def give_up(self, which):
        self.has_taken_over |= which == 'away'
        for key, values in self.written.items():
            if which == 'away':
                values -= {value for value in values if value.endswith('away')} - self.backed_up[key]
            elif which == 'since backup':
                values &= self.backed_up[key]
            elif key in which:
                values.clear()

    def lacks_majority(self, side):
        return self.has_log and self.voters.lack_majority(side)

    def check_mode(self):
        """For a whole cluster."""
        def is_ready(info):
            if not self.has_log:
                return info['cluster_log_state'] == 'off'
            return (info['cluster_log_state'], info['cluster_shard_standing']) == ('on', 'in-sync')
        self.dunlin.wait(lambda: all(is_ready(node.cluster_info()) for node in self.dunlin.nodes),
                         'the metadata log is %s' % ('on' if self.has_log else 'off'))
        self.wait_for_voters()

    def wait_for_voters(self):
        if self.has_log:
            self.dunlin.wait(self.voters.have_settled, 'the voters have settled')

    def check_guide(self, step, ours):
        """What the guide's table promises of the metadata log, whatever Valkey does."""
        for side, nodes in self.dunlin.sides().items():
            shards = {self.layout.shard_of[self.dunlin.nodes.index(node)] for node in nodes}
            may_stop = len(shards) < len(self.layout.shards) or self.lacks_majority(side)
            if step.survived == 'always' or (step.survived and not may_stop):
                assert all((side, key) in ours for key in self.layout.keys), 'the guide promises service %s' % side
        assert self.has_taken_over or len({key for _, key in ours}) == len(ours), 'both sides serve a slot'

    def compare_slots(self, step, side, theirs, ours):
        """Returns the accepted differences."""
        missing = served_slots(theirs, side) - served_slots(ours, side)
        if not missing:
            return set()
        is_promised = side == 'here' and (self.has_taken_over or step.survived == 'also like Valkey')
        if self.lacks_majority(side) and not is_promised:
            return {NO_MAJORITY}
        lost = {key: (self.backed_up[key] & self.written[key]) - values
                for (where, key), (_, values) in theirs.items() if where == side and (side, key) not in ours}
        needs_all_slots = self.layout.options['cluster-require-full-coverage'] == 'yes'
        saves_data = lost and (any if needs_all_slots else all)(lost.values()) and self.dunlin.side(side) != self.dunlin.nodes
        assert saves_data, 'only Valkey serves %d slots from %d on, %s' % (len(missing), min(missing), side)
        self.owed.update(lost)
        return {SAVES_DATA}

    def compare_and_write(self, step):
        theirs, ours = self.valkey.read(), self.dunlin.read()
        if self.has_log:
            self.check_guide(step, ours)
        accepted = set().union(*(self.compare_slots(step, side, theirs, ours) for side in self.valkey.sides()))
        places = sorted(theirs.keys() & ours.keys())
        for side, key in places:
            node, values = ours[side, key]
            lost = ((theirs[side, key][1] | self.owed.get(key, set())) & self.written[key]) - values
            assert not lost, '%s lacks the writes %s of %s' % (node.name, sorted(lost), key)
        for side, key in places:
            value = '%d %s' % (self.counts['steps'], side)
            ours[side, key][0].call('SADD', key, value)
            with contextlib.suppress(*NO_ANSWER):
                theirs[side, key][0].call('SADD', key, value)
            if not (self.has_taken_over and side == 'away'):
                self.written[key].add(value)
        self.counts['keys compared'] += len(places)
        return accepted
