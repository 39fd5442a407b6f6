"""What has happened to which nodes, and when. The checks allow an error or a loss only if an event explains it."""
import contextlib
import dataclasses
import enum
import math
import time


class Effect(enum.Flag):
    NONE = 0
    CRASH = enum.auto()  # The process ends without a warning. The event lasts until the next one has started.
    STOP = enum.auto()  # The same for a clean stop.
    DEAF = enum.auto()  # Messages from or to the node may not arrive.
    MUTE = enum.auto()  # The node may fall silent, but it hears the others.
    SLOW = enum.auto()  # Its links, disk or processors are slow.
    BUSY = enum.auto()  # It runs a slow request, or its clients are paused.
    UNREACHABLE = enum.auto()  # For the clients and the tool. It comes with BUSY.
    LOAD = enum.auto()  # Clients saturate it or its link. That is no fault.
    DISK_FAILS = enum.auto()
    MEMORY_FULL = enum.auto()
    FILES = enum.auto()  # Its append-only file is switched on or off.
    RESYNC = enum.auto()  # Its replication is interrupted.
    PLANNED = enum.auto()  # A failover that loses nothing.
    FORCED = enum.auto()  # A failover that does not wait for the primary.
    OVERRIDE = enum.auto()  # A failover that ignores the in-sync set.
    MOVES_SLOTS = enum.auto()
    MOVES_KEYS = enum.auto()
    MEMBERS = enum.auto()  # Nodes join or leave.
    CLOCK = enum.auto()  # Its wall clock is wrong. That explains only when keys expire, so ANY leaves it out.
    BULK = enum.auto()  # Its writes take seconds on a full link. That explains only a timeout, so ANY leaves it out.
    RESTORE = enum.auto()  # From a backup to its restore. That explains only the loss of these writes, so ANY leaves it out.
    FRESH_PRIMARY = enum.auto()  # A replica is a primary without a failover. That explains only its role, so ANY leaves it out.

    DOWN = CRASH | STOP
    MOVES = MOVES_SLOTS | MOVES_KEYS
    CHANGES = DOWN | PLANNED | FORCED | OVERRIDE | MOVES | MEMBERS  # Of roles, slots or members.
    FAULT = DOWN | DEAF | MUTE | SLOW | BUSY | DISK_FAILS | RESYNC | FORCED | OVERRIDE
    ANY = FAULT | LOAD | MEMORY_FULL | FILES | PLANNED | MOVES | MEMBERS


@dataclasses.dataclass(eq=False)
class Event:
    effect: Effect
    nodes: list
    began: float
    ended: float = math.inf
    # For the end of a process: its files have the writes before this time, and those that WAITAOF has confirmed before that one.
    files_until: float = math.inf
    synced_until: float = math.inf

    def overlap_s(self, first, last):
        return min(self.ended, last) - max(self.began, first)


class Events(list):
    """Those of one round."""

    def begin(self, effect, nodes):
        self.append(Event(effect, list(nodes), time.monotonic()))
        return self[-1]

    @contextlib.contextmanager
    def during(self, effect, nodes):
        event = self.begin(effect, nodes)
        try:
            yield event
        finally:
            event.ended = time.monotonic()

    def select(self, effect, nodes=None, first=-math.inf, last=math.inf):
        """The events that have one of these effects on one of these nodes, at some time from `first` to `last`."""
        return [event for event in self if event.effect & effect and event.overlap_s(first, last) >= 0
                and (nodes is None or any(node in nodes for node in event.nodes))]


class Violation(Exception):
    """Failures with the same `signature` are counted as one fault, so it has no names of nodes, keys or times."""

    def __init__(self, signature, detail=''):
        super().__init__(signature, detail)
        self.signature, self.detail = signature, detail
