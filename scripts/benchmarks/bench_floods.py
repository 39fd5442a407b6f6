"""`scripts/bench --only floods`: the latency of one user's GETs while another user saturates the server.

The flood logs in as `default`, and the GETs as `quiet`. A second Dunlin serves both as `default`. It sees only one user, so it
shows what happens without fair shares.
"""
import contextlib
import ctypes
import dataclasses
import json
import os
import platform
import re
import resource
import struct
import subprocess
import time
from collections.abc import Iterator, Sequence
from typing import Any

from bench_report import Tables
from bench_servers import PASSWORD, PORTS_A_PRODUCT, WAIT_MAX_S, Bench, Failure, Product, Server, encode, pinned, wait_for

RATE = 1000  # GETs a second.
READERS = 100  # So many that a GET seldom waits for a free connection, even without fair shares.
KEYS = 20_000
LISTS = 64  # The offloaded requests use several slots, so that they don't only wait for each other.
WARMUP_S = 0.3
ONE_USER = 'Dunlin, one user'
P99, FLOOD_RATE, BUSY = "p99 of the quiet user's GETs, ms", 'requests a second of the flood', "the server's CPU use, %"
SHARE = 'share of the user with 10 connections beside one with 1,000, %'
TRANSPORTS = ('epoll', 'io_uring', 'tls', 'forwarding')


class Unanswered(Failure):
    """Without fair shares, a flood may delay requests beyond the end of the measurement."""


@dataclasses.dataclass(frozen=True)
class Flood:
    connections: int
    command: tuple[str, ...]
    flags: tuple[str, ...] = ()
    is_quiet: bool = False


SHORT_SEARCH = ('LPOS', 'short', 'missing')
SCRIPT = ('EVAL', "for i = 1, 200 do redis.call('LLEN', KEYS[1]) end", '1', 'short')
GET = ('GET', 'read:__rand_int__')
READS = Flood(READERS, GET, ('--rps', str(RATE), '--arrival', 'poisson', '--max-backlog', str(WAIT_MAX_S)), is_quiet=True)
KINDS = {
    'many connections': Flood(1000, SHORT_SEARCH),
    'many connections, GET': Flood(1000, GET),
    'deep pipelines': Flood(200, GET, ('-P', '500')),
    'short scripts': Flood(200, SCRIPT),
    'SCAN': Flood(200, ('SCAN', '0', 'MATCH', 'missing:*', 'COUNT', '1000')),
    'offloaded requests': Flood(200, ('SORT_RO', 'long:__rand_int__', 'LIMIT', '0', '1'), ('-r', str(LISTS))),
    'reconnecting clients': Flood(200, SCRIPT, ('-k', '0')),
}
CONTESTS = ('many connections', 'short scripts')  # Two users also send these at once.


@dataclasses.dataclass(frozen=True)
class Target:
    """What the clients connect to."""
    column: str
    owner: Server  # It has the keys.
    entry: Server  # It has the connections.
    words: list[str]


def fill(server: Server) -> None:
    server.fill(encode(['SET', f'read:{n:012}', 'x' * 16]) for n in range(KEYS))
    server.call('RPUSH', 'short', *range(3000))
    server.fill(encode(['RPUSH', f'long:{n:012}', *(i * 7919 % 100_003 for i in range(20_000))]) for n in range(LISTS))


def start(stack: contextlib.ExitStack, bench: Bench, product: Product, column: str, transport: str, port: int) -> Target:
    lines = [f'io-threads {len(bench.server_cpus)}', 'tcp-backlog 2048',
             *(f'user {name} on >{PASSWORD} ~* +@all' for name in ('quiet', 'other'))]
    if product.is_dunlin and transport in ('epoll', 'io_uring'):
        lines += [f'io-uring {"yes" if transport == "io_uring" else "no"}']
    lines += ['cluster-enabled yes'] if transport == 'forwarding' else []
    owner = entry = stack.enter_context(Server(product, port, bench.server_cpus, lines,
                                               certificates=bench.certificates if transport == 'tls' else None))
    words = owner.client_words
    if transport == 'forwarding':
        lines += [f'cluster-forwarding-port {port + 4}']
        entry = stack.enter_context(Server(product, port + 3, bench.replica_cpus, lines))
        owner.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
        entry.call('CLUSTER', 'MEET', '127.0.0.1', owner.port, owner.port + 2)
        wait_for(lambda: owner.is_in_cluster() and entry.is_in_cluster(), 'the cluster')
        words = ['-p', str(port + 4)]
    fill(owner)
    return Target(column, owner, entry, words)


def shorten_slice() -> None:
    """Since Linux 6.12, a process with a short time slice preempts others when it wakes up. Otherwise the GETs would mostly
    measure how long their client waits for the CPU that it shares with the flood's client."""
    number = {'x86_64': 314, 'aarch64': 274}.get(platform.machine())  # sched_setattr
    if number:
        ctypes.CDLL(None).syscall(number, 0, struct.pack('IIQiIQQQ', 48, 0, 0, os.nice(0), 0, 100_000, 0, 0), 0)


@contextlib.contextmanager
def client(bench: Bench, target: Target, user: str, flood: Flood, seconds: float) -> Iterator[subprocess.Popen[str]]:
    words = [bench.benchmark, *target.words, '--user', user, '-a', PASSWORD, '-c', str(flood.connections), '-r', str(KEYS),
             '--warmup', str(WARMUP_S), '--duration', str(seconds), '--seed', str(bench.seed), '--json', '-', *flood.flags,
             *flood.command]
    with subprocess.Popen(pinned(bench.load_cpus, words), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                          preexec_fn=shorten_slice if flood.is_quiet else None) as process:
        try:
            yield process
        finally:
            process.kill()


def result_of(process: subprocess.Popen[str]) -> Any:
    output, complaints = process.communicate(timeout=WAIT_MAX_S)
    if process.returncode != 0 and 'got no reply' in complaints:
        raise Unanswered('some requests got no reply in time')
    if process.returncode != 0:
        raise Failure(f'a client has failed: {complaints[-400:]}')
    return json.loads(output)['tests'][0]


def await_connections(target: Target, process: subprocess.Popen[str], count: int) -> None:
    """A flood that reconnects never has all of its connections at once, but it has opened them."""
    def opened() -> int:
        return int(target.entry.info('stats', 'total_connections_received'))

    first = opened() - int(target.entry.info('clients', 'connected_clients'))
    wait_for(lambda: process.poll() is not None or opened() - first >= count, 'the connections of the flood')


def calls_of(target: Target, flood: Flood) -> int:
    found = re.search(rb'cmdstat_%s:calls=(\d+)' % flood.command[0].lower().encode(), target.owner.call('INFO', 'commandstats'))
    return int(found[1]) if found else 0


def measure_beside(bench: Bench, target: Target, flood: Flood, user: str, other: Flood,
                   seconds: float) -> tuple[Any, float, float]:
    """Runs `other` during a flood. Returns its result, the calls a second of the flood's command, and the server's CPU use."""
    with client(bench, target, 'default', flood, WAIT_MAX_S) as load:
        await_connections(target, load, flood.connections)
        before = calls_of(target, flood)
        wait_for(lambda: load.poll() is not None or calls_of(target, flood) > before, 'the flood')
        before, began, cpu_s = calls_of(target, flood), time.monotonic(), target.owner.own_cpu_seconds()
        with client(bench, target, 'default' if target.column == ONE_USER else user, other, seconds) as process:
            result = result_of(process)
        calls, elapsed_s = calls_of(target, flood) - before, time.monotonic() - began
        if load.poll() is not None:
            raise Failure(f'the flood has ended: {load.communicate()[1][-400:]}')
        return result, calls / elapsed_s, (target.owner.own_cpu_seconds() - cpu_s) / elapsed_s


def measure_flood(bench: Bench, target: Target, flood: Flood | None, seconds: float) -> dict[str, float]:
    if flood is None:
        with client(bench, target, 'default' if target.column == ONE_USER else 'quiet', READS, seconds) as process:
            return {P99: result_of(process)['latency_us']['p99'] / 1000}
    quiet, rate, cpu_use = measure_beside(bench, target, flood, 'quiet', READS, seconds)
    return {P99: quiet['latency_us']['p99'] / 1000, FLOOD_RATE: rate - (RATE if flood.command == GET else 0), BUSY: 100 * cpu_use}


def measure_contest(bench: Bench, target: Target, command: tuple[str, ...], seconds: float) -> dict[str, float]:
    """Both users send the same command, so their shares of the calls are their shares of the time."""
    small, rate, _ = measure_beside(bench, target, Flood(1000, command), 'other', Flood(10, command), seconds)
    return {SHARE: 100 * small['rps'] / rate}


def measure(bench: Bench, kinds: Sequence[str], transports: Sequence[str], seconds: float) -> tuple[Tables, list[str]]:
    """The figures, and what has failed. Other servers have neither io_uring nor a forwarding port."""
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    tables, failures = Tables([product.name for product in bench.products]), []
    for transport in transports:
        columns = [(product, product.name) for product in bench.products if product.is_dunlin or transport in ('epoll', 'tls')]
        with contextlib.ExitStack() as stack:
            targets = [start(stack, bench, product, column, transport, bench.port + PORTS_A_PRODUCT * index)
                       for index, (product, column) in enumerate([*columns, (bench.products[-1], ONE_USER)])]
            for kind in ['no flood', *kinds]:
                for target in targets * bench.repeats:
                    row = f'{transport}: {kind}'
                    try:
                        figures = measure_flood(bench, target, KINDS.get(kind), seconds)
                        if kind in CONTESTS:
                            figures |= measure_contest(bench, target, KINDS[kind].command, seconds)
                        for title, figure in figures.items():
                            tables.add(title, row, target.column, figure)
                    except (Failure, OSError) as failure:
                        if isinstance(failure, Unanswered) and target.column != bench.products[-1].name:
                            print(f'no figure for {row} on {target.column}: {failure}')
                        else:
                            failures.append(f'{row} on {target.column}: {failure}')
    return tables, failures
