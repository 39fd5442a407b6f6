"""Seconds without service while a partial fault lasts, on three primaries with a replica each.

Each peer and each mode of Dunlin gets a cluster of its own, and all of them suffer the same fault at the same time. Every node
has its own loopback address in a new network namespace, where nftables drops packets. So this needs root and `nft`.
"""
import concurrent.futures
import contextlib
import ctypes
import dataclasses
import os
import shutil
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any

from bench_report import print_table
from bench_servers import Bench, Failure, Product, ReplyError, Server, encode, read_reply, wait_for

NODE_TIMEOUT_S = 2
SHARDS = 3
TAGS = ('b', 'c', 'a')  # One in each shard.
VALUE_BYTES = 3000  # More than one packet.
PAUSE_S = 0.5  # A longer gap between two acknowledged writes is time without service.
WRITE_EVERY_S = 0.04
CLIENT_TIMEOUT_S = 1
CLONE_NEWNET = 0x40000000
MODES = {'gossip': (), 'metadata log': ('cluster-metadata-log yes',), 'confirmed writes': ('confirm-writes yes',)}


@dataclasses.dataclass
class Node:
    server: Server
    ip: str


Nodes = Sequence[Node]  # The primaries, and then their replicas in the same order.


def between(one: Node, others: Nodes, match: str = '') -> list[str]:
    ips = ', '.join(node.ip for node in others)
    return [f'ip saddr {one.ip} ip daddr {{{ips}}} {match} drop', f'ip saddr {{{ips}}} ip daddr {one.ip} {match} drop']


def around(node: Node, match: str = '') -> list[str]:
    return [f'ip saddr {node.ip} {match} drop', f'ip daddr {node.ip} {match} drop']


def losing(percent: int) -> str:
    return f'numgen random mod 100 < {percent}'


@dataclasses.dataclass(frozen=True)
class Fault:
    """All faults concern the first shard. With `sick_s`, the fault comes and goes."""
    title: str
    rules: Callable[[Nodes], list[str]] = lambda nodes: []
    suspends: int | None = None  # The number of a node.
    sick_s: float = 0
    well_s: float = 0


FAULTS = {
    'silent-primary': Fault('a primary is cut off', lambda nodes: around(nodes[0])),
    'primaries-cut': Fault("one primary can't reach the other two", lambda nodes: between(nodes[0], nodes[1:3])),
    'one-peer': Fault('a primary reaches only one other primary', lambda nodes: between(nodes[0], nodes[2:])),
    'replica-cut': Fault("a primary can't reach its replica", lambda nodes: between(nodes[0], [nodes[3]])),
    'deaf-primary': Fault('a primary sends but receives nothing', lambda nodes: around(nodes[0])[1:]),
    'large-packets': Fault("a primary's path drops large packets", lambda nodes: around(nodes[0], 'meta length > 1400')),
    'primary-loss-50': Fault('a primary loses half of its packets', lambda nodes: around(nodes[0], losing(50))),
    'primary-loss-20': Fault('a primary loses a fifth of its packets', lambda nodes: around(nodes[0], losing(20))),
    'slow-primary': Fault('a primary runs only 6 % of the time', suspends=0, sick_s=1.5, well_s=0.1),
    'flapping-primary': Fault('a primary flaps', lambda nodes: around(nodes[0]), sick_s=3, well_s=3),
    'replica-loss-30': Fault('a replica loses 30 % of its packets', lambda nodes: around(nodes[3], losing(30))),
    'slow-replica': Fault('a replica runs only 6 % of the time', suspends=3, sick_s=1.5, well_s=0.1),
    'flapping-replica': Fault('a replica flaps', lambda nodes: around(nodes[3]), sick_s=3, well_s=3),
}


def enter_own_network() -> None:
    if shutil.which('nft') is None or ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        raise Failure('--only failures needs root and nft (the package nftables)')
    # With its usual MTU, loopback would carry a whole request in one packet.
    subprocess.run(['ip', 'link', 'set', 'lo', 'up', 'mtu', '1500'], check=True, timeout=30)


def set_rules(rules: Sequence[str]) -> None:
    text = 'table inet faults { chain in { type filter hook input priority 0; }; }\nflush chain inet faults in\n'
    text += ''.join(f'add rule inet faults in {rule}\n' for rule in rules)
    subprocess.run(['nft', '-f', '-'], input=text, text=True, check=True, timeout=30)


class Writer(threading.Thread):
    """Appends numbers to a list of one shard. It follows MOVED, and tries the next node after any other failure."""

    def __init__(self, nodes: Nodes, shard: int) -> None:
        super().__init__(daemon=True)
        self.nodes, self.at, self.key = nodes, shard, f'{{{TAGS[shard]}}}list'
        self.acknowledged: dict[int, float] = {}  # When each number was.
        self.number = 0
        self.is_done = threading.Event()
        self.start()

    def write_until_error(self, node: Node) -> None:
        with socket.create_connection((node.ip, node.server.port), CLIENT_TIMEOUT_S) as connection, \
                connection.makefile('rb') as replies:
            while not self.is_done.wait(WRITE_EVERY_S):
                self.number += 1
                connection.sendall(encode(['RPUSH', self.key, str(self.number).ljust(VALUE_BYTES)]))
                read_reply(replies)
                self.acknowledged[self.number] = time.monotonic()

    def run(self) -> None:
        while not self.is_done.is_set():
            try:
                self.write_until_error(self.nodes[self.at])
            except (OSError, ReplyError) as error:
                named = [number for number, node in enumerate(self.nodes)
                         if str(error).startswith('MOVED') and str(error).endswith(f':{node.server.port}')]
                self.at = named[0] if named else (self.at + 1) % len(self.nodes)

    def seconds_without_service(self, began: float, ended: float) -> float:
        times = [began, *(moment for moment in self.acknowledged.values() if began < moment < ended), ended]
        return sum(later - earlier for earlier, later in zip(times, times[1:]) if later - earlier > PAUSE_S)

    def count_lost(self) -> int:
        """Acknowledged writes that the shard's primary lacks."""
        for node in self.nodes:
            with contextlib.suppress(ReplyError):
                items = node.server.call('LRANGE', self.key, 0, -1)
                return len(set(self.acknowledged) - {int(item) for item in items})
        raise Failure(f'no node serves {self.key} after the repair')


def has_settled(nodes: Nodes) -> bool:
    return all(node.server.is_in_cluster() and b'fail' not in (view := node.server.call('CLUSTER', 'NODES'))
               and view.count(b'slave') == SHARDS
               for node in nodes) and sum(node.server.is_replicating() for node in nodes) == SHARDS


def form(nodes: Nodes, has_log: bool) -> None:
    for shard, node in enumerate(nodes[:SHARDS]):
        node.server.call('CLUSTER', 'SET-CONFIG-EPOCH', shard + 1)
        node.server.call('CLUSTER', 'ADDSLOTSRANGE', 16384 * shard // SHARDS, 16384 * (shard + 1) // SHARDS - 1)
    for number, node in enumerate(nodes):
        for other in nodes[:number]:
            node.server.call('CLUSTER', 'MEET', other.ip, other.server.port, other.server.port + 2)
    for primary, replica in zip(nodes, nodes[SHARDS:]):
        wait_for(lambda: replica.server.knows('CLUSTER', 'REPLICATE', primary.server.call('CLUSTER', 'MYID')), 'a primary', 60)
    wait_for(lambda: has_settled(nodes), 'the cluster', 60)
    if has_log:
        wait_for(lambda: all(b'cluster_shard_in_sync:2' in node.server.call('CLUSTER', 'INFO') for node in nodes),
                 'the in-sync sets', 60)


def start_node(stack: contextlib.ExitStack, product: Product, ip: str, port: int, timeout_s: int, lines: Sequence[str]) -> Node:
    own = ['cluster-enabled yes', f'cluster-node-timeout {timeout_s * 1000}', f'bind {ip} 127.0.0.1',
           f'bind-source-addr {ip}', f'cluster-announce-ip {ip}', 'protected-mode no', *lines]
    return Node(stack.enter_context(Server(product, port, os.sched_getaffinity(0), own)), ip)


def start_cluster(stack: contextlib.ExitStack, bench: Bench, column: int, product: Product, lines: Sequence[str]) -> list[Node]:
    return [start_node(stack, product, f'127.0.{column + 1}.{number + 1}', bench.port + 3 * (2 * SHARDS * column + number),
                       NODE_TIMEOUT_S, lines) for number in range(2 * SHARDS)]


def columns_of(bench: Bench) -> dict[str, tuple[Product, Sequence[str]]]:
    """Each peer and each mode of Dunlin, with its configuration lines."""
    *peers, dunlin = bench.products
    return {**{peer.name: (peer, ()) for peer in peers}, **{mode: (dunlin, lines) for mode, lines in MODES.items()}}


def set_fault(fault: Fault, clusters: Sequence[Nodes], is_on: bool) -> None:
    if fault.suspends is None:
        set_rules([rule for nodes in clusters for rule in fault.rules(nodes)] if is_on else [])
        return
    for nodes in clusters:
        nodes[fault.suspends].server.process.send_signal(signal.SIGSTOP if is_on else signal.SIGCONT)


def hold(fault: Fault, clusters: Sequence[Nodes], until: float) -> None:
    while time.monotonic() < until:
        for is_on, seconds in ((True, fault.sick_s or until), (False, fault.well_s)):
            set_fault(fault, clusters, is_on)
            time.sleep(max(0, min(seconds, until - time.monotonic())))


@dataclasses.dataclass
class Outcome:
    affected_s: float  # Without service, on the first shard.
    others_s: float  # On the worse of the other shards.
    lost: int

    def text(self) -> str:
        return (f'{self.affected_s:.1f}' + (f', others {self.others_s:.1f}' if self.others_s else '') +
                (f', {self.lost} lost' if self.lost else ''))


def run_fault(bench: Bench, columns: dict[str, tuple[Product, Sequence[str]]], fault: Fault,
              seconds: float) -> dict[str, Outcome]:
    outcomes = {}
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(len(columns)) as pool:
        clusters = [start_cluster(stack, bench, number, *column) for number, column in enumerate(columns.values())]
        list(pool.map(form, clusters, [bool(lines) for _, lines in columns.values()]))
        writers = [[Writer(nodes, shard) for shard in range(SHARDS)] for nodes in clusters]
        everyone = [writer for some in writers for writer in some]
        for writer in everyone:
            stack.callback(writer.is_done.set)
        wait_for(lambda: all(writer.acknowledged for writer in everyone), 'the first writes', 60)
        time.sleep(NODE_TIMEOUT_S)
        began = time.monotonic()
        hold(fault, clusters, began + seconds)
        for writer in everyone:
            writer.is_done.set()
        for writer in everyone:
            writer.join(60)
        wait_for(lambda: all(map(has_settled, clusters)), 'the recovery', 120)
        for name, some in zip(columns, writers):
            first, *others = (writer.seconds_without_service(began, began + seconds) for writer in some)
            outcomes[name] = Outcome(first, max(others), sum(writer.count_lost() for writer in some))
    return outcomes


def measure(bench: Bench, names: Sequence[str], seconds: float) -> tuple[dict[str, Any], list[str]]:
    """The results for JSON, and what has failed. A lost confirmed write is a failure, and a slow recovery is not."""
    enter_own_network()
    peers, columns = bench.products[:-1], columns_of(bench)
    results: dict[str, Any] = {}
    rows, failures = [], []
    for name in names:
        for _ in range(bench.repeats):
            try:
                outcomes = run_fault(bench, columns, FAULTS[name], seconds)
            except Failure as error:
                failures.append(f'{name}: {error}')
                continue
            results.setdefault(name, []).append({column: dataclasses.asdict(outcome) for column, outcome in outcomes.items()})
            worst = {column: max(outcome.affected_s, outcome.others_s) for column, outcome in outcomes.items()}
            behind = max(worst[mode] for mode in MODES) - min((worst[peer.name] for peer in peers), default=seconds)
            rows.append([FAULTS[name].title, *(outcome.text() for outcome in outcomes.values()),
                         f'{behind:.1f} s' if behind > NODE_TIMEOUT_S else 'no'])
            if outcomes['confirmed writes'].lost:
                failures.append(f'{name}: {outcomes["confirmed writes"].lost} confirmed writes were lost')
    print_table([f'seconds without service, of {seconds:g}', *columns, 'over a node timeout behind'], rows)
    return {'faults': results}, failures
