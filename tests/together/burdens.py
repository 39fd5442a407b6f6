"""Slow reads, slow scripts and hanging disks around one failover or slot move."""
import contextlib
import itertools
import threading
import time

from commands import TAGS
from deployment import option
from plan import PATIENCE_S
from resp import slot_of
from slow_work import HangingDisk, SlowClient

REQUEST_S = 0.05
HANG_S = 0.4  # The change may need the disk, so the hang must end by itself.
# The slow keys must be accepted and stay, and other clients must not get BUSY.
OPTIONS = {'maxmemory': 0, 'busy-reply-threshold': PATIENCE_S * 1000}


class Burdens:
    def __init__(self, deployment, disk, kinds, rng):
        self.deployment, self.disk, self.kinds, self.rng = deployment, disk, kinds, rng
        self.overlapped = []

    def own_tag(self, node, kind):
        """A hash tag whose slot belongs to the node's shard, and never moves."""
        shards = self.deployment.shards
        tags = (f'{{{kind} {number}}}' for number in itertools.count())
        return next(tag for tag in tags
                    if node in shards[slot_of(tag) * len(shards) // 16384] and slot_of(tag) not in map(slot_of, TAGS))

    def start_slow_client(self, stack, node, kind):
        client = SlowClient(kind, node.connect(timeout=PATIENCE_S), self.own_tag(node, kind), REQUEST_S, PATIENCE_S)
        stack.callback(client.end)
        return client

    def hang_disk(self, stack, node):
        disk = HangingDisk(self.disk, node.folder, node.connect(timeout=PATIENCE_S), PATIENCE_S)
        stack.callback(disk.end)
        return disk

    @contextlib.contextmanager
    def beside(self, primaries, nodes):
        """Burdens the change in the block. Slow requests go to one of `primaries`, and one of `nodes` gets the hanging disk."""
        slow_kinds = [kind for kind in self.kinds if kind != HangingDisk.burden]
        with contextlib.ExitStack() as stack:
            for node in primaries if slow_kinds else ():
                for name, value in OPTIONS.items():
                    stack.callback(node.call, 'CONFIG', 'SET', name, option(node, name))
                    node.call('CONFIG', 'SET', name, value)
            burdens = [self.start_slow_client(stack, self.rng.choice(primaries), kind) for kind in slow_kinds]
            if HangingDisk.burden in self.kinds:
                burdens.append(self.hang_disk(stack, self.rng.choice(nodes)))
            began = time.monotonic()
            if HangingDisk.burden in self.kinds:
                timer = threading.Timer(HANG_S, burdens[-1].release)
                timer.start()
                stack.callback(timer.join)
                stack.callback(timer.cancel)
            yield
            ended = time.monotonic()
        self.overlapped = [burden.burden for burden in burdens if burden.overlaps(began, ended)]
