"""Rounds in which a shard fails over or moves slots while its primary has a slow read, a slow script or a hanging disk."""
import contextlib
import time

from faults import cut_primary
from load import say
from machines import NO_ANSWER, PORT
from resp import Connection, ReplyError
from slow_work import HangingDisk, SlowClient

ATTEMPTS = 6  # For each coincidence. A failover may rightly fail beside a burden.
BURDEN_S = 2.5  # Of one slow request. It is longer than the node timeout.
CHANGE_S = 8  # How long a round waits for its change.
LATE_S = 0.5  # By then a primary that is not cut off has heard of its successor.
PATIENCE_S = 60
FIXED_TAGS = 'jke'  # A slot of each shard that never moves.


def wait_until(claim, seconds):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.suppress(*NO_ANSWER):
            if claim():
                return True
        time.sleep(0.05)
    return False


class BurdenedRound:
    """Its methods return whether the change has overlapped the burden, and leave the repair of the network to the caller."""

    def __init__(self, cluster, shard, kind, disk, random):
        self.cluster, self.shard, self.kind, self.disk, self.random = cluster, shard, kind, disk, random
        self.replaced_at = None

    def start_burden(self):
        """Returns None if the node is no longer a primary."""
        primary = self.shard[0]
        connection = Connection(PORT, primary.host.address, timeout=PATIENCE_S)
        if self.kind == HangingDisk.burden:
            return HangingDisk(self.disk, primary.folder, connection, PATIENCE_S)
        for tag in FIXED_TAGS:
            with contextlib.suppress(ReplyError):
                return SlowClient(self.kind, connection, '{%s}slow' % tag, BURDEN_S, PATIENCE_S)
        connection.close()
        return None

    def fail_over(self):
        way, replicas = self.random.choice(['planned', 'forced', 'forced', 'automatic']), self.shard[1:]
        if not (burden := self.start_burden()):
            return False
        requested = time.monotonic()
        if way == 'automatic':
            cut_primary(self.cluster.switch, [self.shard, [node for node in self.cluster.nodes if node not in self.shard]], None)
        else:
            with contextlib.suppress(*NO_ANSWER):
                replicas[-1].call('CLUSTER', 'FAILOVER', *['FORCE'] * (way == 'forced'))
        is_replaced = wait_until(lambda: any(node.role() == 'master' for node in replicas), CHANGE_S)
        ended = time.monotonic()
        say('the %s failover has %s after %.1f s' % (way, 'succeeded' if is_replaced else 'not happened', ended - requested))
        if is_replaced and way != 'automatic':
            self.replaced_at = ended
            time.sleep(BURDEN_S)  # Time for late acknowledgements.
        self.cluster.switch.set_paths({})
        burden.end()
        return is_replaced and burden.overlaps(requested, ended)

    def move_slots(self, movers):
        def moves():
            return [span for mover in movers for *span, ids in mover.begun if node_id in ids and span[0] > began]

        node_id = next(node_id for node_id, node in self.cluster.by_id.items() if node is self.shard[0])
        if not (burden := self.start_burden()):
            return False
        began = time.monotonic()
        for mover in movers:
            mover.focus = node_id
        wait_until(moves, CHANGE_S)
        time.sleep(BURDEN_S)  # The moves go on.
        burden.end()
        wait_until(moves, BURDEN_S)  # They may have waited for the disk.
        for mover in movers:
            mover.focus = None
        say('%d moves were begun' % len(moves()))
        return any(burden.overlaps(*span) for span in moves())
