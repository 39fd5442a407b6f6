"""`scripts/bench --only distance`: transfers over round trips of 1 and 80 ms, to and from servers in containers of 1 GiB."""
import contextlib
import os
import pathlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

sys.path[:0] = [str(pathlib.Path(__file__).resolve().parents[2] / 'tests' / folder) for folder in ('system', 'memory')]

from bench_floor import report_of  # noqa: E402
from bench_report import Tables  # noqa: E402
from bench_servers import Bench, Failure, Product, ReplyError, Server, encode, wait_for  # noqa: E402
from cgroup import Cgroup  # noqa: E402
from long_path import FAR, long_path  # noqa: E402

ROUND_TRIPS_MS = (1, 80)
LINE_BYTES_A_SECOND = 125e6  # 1 Gbit/s.
STANDBY_LINE_BYTES_A_SECOND = 12.5e6  # 100 Mbit/s.
STANDBY_KEYS = 50_000
WRITES_A_SECOND = 1000
LIMIT_BYTES = 1 << 30
VALUE_BYTES = 10_000
MIGRATED_KEYS = 1000  # In one MIGRATE.
LIMIT_S = 180
LINES = ('bind 0.0.0.0', 'protected-mode no', f'maxmemory {LIMIT_BYTES * 3 // 4}', 'maxmemory-policy allkeys-lru',
         'io-threads 1', 'cluster-enabled yes', f'cluster-announce-ip {FAR}', 'repl-diskless-load swapdb',
         'cluster-allow-replica-migration no')
# The command, the size of a value, the number of connections, and the depth of their pipelines.
CLIENTS = {'a client writes a pipeline': ('set', VALUE_BYTES, 1, 1000),
           'a client reads a pipeline': ('get', VALUE_BYTES, 1, 1000),
           'a client writes values of 1 MB': ('set', 1_000_000, 1, 1), '20 clients write': ('set', VALUE_BYTES, 20, 50)}


def key_count(server: Server) -> int | None:
    """None while the server loads."""
    with contextlib.suppress(ReplyError):
        return int(server.call('DBSIZE'))
    return None


class Site:
    """Cluster nodes of one product, which reach each other only over the long path."""

    def __init__(self, bench: Bench, product: Product, keys: int) -> None:
        self.bench, self.product, self.keys = bench, product, keys

    @contextlib.contextmanager
    def node(self, number: int, has_slots: bool = False) -> Iterator[Server]:
        with Cgroup(f'bench-{number}', LIMIT_BYTES) as group, \
                Server(self.product, self.bench.port + 3 * number, os.sched_getaffinity(0), LINES, group=group.folder) as server:
            if has_slots:
                server.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
                wait_for(server.is_in_cluster, 'the cluster')
            yield server

    def name(self, number: int) -> str:
        """A hundred hash tags spread the keys over the slots, and each MIGRATE still finds its keys in one."""
        return f'{{{number // MIGRATED_KEYS % 100}}}:{number}'

    def fill(self, server: Server) -> None:
        server.call('FLUSHALL')
        server.fill(encode(['SET', self.name(number), os.urandom(VALUE_BYTES)]) for number in range(self.keys))

    def rate_of(self, transfer: Callable[[], object], copy: Server | None = None) -> float:
        began = time.monotonic()
        transfer()
        wait_for(lambda: copy is None or key_count(copy) == self.keys, 'all keys', LIMIT_S)
        return self.keys * VALUE_BYTES / 1e6 / (time.monotonic() - began)

    def clients(self, server: Server, seconds: float) -> Iterator[tuple[str, float]]:
        for row, (command, size, count, depth) in CLIENTS.items():
            words = [self.bench.benchmark, '-h', FAR, *server.client_words, '-t', command, '-d', str(size), '-c', str(count),
                     '-P', str(depth), '--keys', str(10 ** 7 // size), '--duration', str(seconds), '--json', '-']
            began = time.monotonic()
            report = report_of(subprocess.run(words, capture_output=True, text=True, timeout=LIMIT_S))
            yield row, report['requests'] * size / 1e6 / (time.monotonic() - began)

    def join(self, node: Server, other: Server) -> None:
        node.call('CLUSTER', 'MEET', FAR, other.port, other.port + 2)
        for one, another in (node, other), (other, node):
            wait_for(lambda: one.is_in_cluster() and another.call('CLUSTER', 'MYID') in one.call('CLUSTER', 'NODES'), 'the MEET')

    def replica(self, source: Server) -> Iterator[tuple[str, float]]:
        with self.node(1) as replica:
            self.join(replica, source)
            source_id = source.call('CLUSTER', 'MYID')
            yield 'a replica synchronises', self.rate_of(lambda: replica.call('CLUSTER', 'REPLICATE', source_id), replica)
            # A stream whose connection has not carried the snapshot is still in TCP's slow start during the first pass.
            for _ in range(2):
                source.call('FLUSHALL')
                wait_for(lambda: key_count(replica) == 0, 'the flush')
                rate = self.rate_of(lambda: self.fill(source), replica)
            yield 'a replica follows', rate

    def backup(self, source: Server) -> float:
        words = [self.bench.cli, '-h', FAR, *source.client_words, '--rdb', '-']
        return self.rate_of(lambda: subprocess.run(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True,
                                                   timeout=LIMIT_S))

    def follower(self, source: Server) -> float:
        """The follower is near its source, so that the standby's socket is at the end of the long path."""
        with self.node(2, has_slots=True) as standby, contextlib.ExitStack() as stack:
            source.call('CONFIG', 'SET', 'cluster-announce-ip', '127.0.0.1')  # Otherwise the copy would cross the path twice.
            stack.callback(source.call, 'CONFIG', 'SET', 'cluster-announce-ip', FAR)
            words = [self.bench.cli, '--cluster', 'follow', f'{FAR}:{standby.port}', '--cluster-yes', '--cluster-from',
                     f'127.0.0.1:{source.port}']

            def start() -> None:
                process = stack.enter_context(subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
                stack.callback(process.kill)
            rate = self.rate_of(start, standby)
        return rate

    def follower_under_writes(self) -> float:
        """The rate counts only the keys, although the writes take their part of the line too."""
        with self.node(0, has_slots=True) as source:
            source.fill(encode(['SET', f'key:{number:012}', os.urandom(VALUE_BYTES)]) for number in range(self.keys))
            words = [self.bench.benchmark, *source.client_words, '-c', '1', '-r', str(self.keys), '--rps', str(WRITES_A_SECOND),
                     '--duration', str(LIMIT_S), 'SETRANGE', 'key:__rand_int__', '0', 'x' * 100]
            with subprocess.Popen(words, stdout=subprocess.DEVNULL) as writer:
                try:
                    rate = self.follower(source)
                    if writer.poll() is not None:
                        raise Failure('the writer has ended before the copy')
                finally:
                    writer.kill()
        return rate

    def moves(self, source: Server) -> Iterator[tuple[str, float]]:
        with self.node(3) as target:
            self.join(target, source)
            move = ['CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', 0, 16383, 'NODE', target.call('CLUSTER', 'MYID')]
            yield 'all slots move', self.rate_of(lambda: source.call(*move), target)
            wait_for(lambda: source.call('DBSIZE') == 0 and target.knows('EXISTS', self.name(0)), 'the end of the move')
            with self.node(4, has_slots=True) as other:
                def migrate() -> None:
                    for first in range(0, self.keys, MIGRATED_KEYS):
                        names = map(self.name, range(first, min(self.keys, first + MIGRATED_KEYS)))
                        target.call('MIGRATE', FAR, other.port, '', 0, LIMIT_S * 1000, 'KEYS', *names)
                yield 'keys move by MIGRATE', self.rate_of(migrate, other)

    def rates(self, seconds: float) -> Iterator[tuple[str, float]]:
        with self.node(0, has_slots=True) as source:
            yield from self.clients(source, seconds)
            self.fill(source)
            yield 'a backup is fetched', self.backup(source)
            if self.product.is_dunlin:
                yield "a follower's first copy", self.follower(source)
            yield from self.replica(source)
        with self.node(0, has_slots=True) as source:
            self.fill(source)
            yield from self.moves(source)


def measure(bench: Bench, tables: Tables, keys: int, seconds: float) -> None:
    if os.geteuid() != 0:
        raise Failure('the long path and the containers need root')
    for round_trip_ms in ROUND_TRIPS_MS:
        with long_path(round_trip_ms / 1000, LINE_BYTES_A_SECOND):
            for repeat in range(bench.repeats):
                for product in bench.in_turn(repeat):
                    for row, rate in Site(bench, product, keys).rates(seconds):
                        tables.add(f'MB a second over {round_trip_ms} ms', row, product.name, rate)
    with long_path(ROUND_TRIPS_MS[-1] / 1000, STANDBY_LINE_BYTES_A_SECOND):
        site = Site(bench, bench.products[-1], keys if bench.is_quick else STANDBY_KEYS)
        for _ in range(bench.repeats):
            tables.add(f'share of a line of {STANDBY_LINE_BYTES_A_SECOND * 8e-6:.0f} Mbit/s and {ROUND_TRIPS_MS[-1]} ms',
                       "a follower's first copy under writes", site.product.name,
                       site.follower_under_writes() * 1e6 / STANDBY_LINE_BYTES_A_SECOND)
