"""`scripts/bench --only sweep`: the CPU time of every command, at a usual size and at ten times that.

bench_sweep.tsv has the requests. All servers get the same pipelines over many keys, in turns of some milliseconds. The
cheapest round counts, since a disturbance of the machine only adds time. One lucky round could decide a close result, so such a
request is measured anew, by the median of more rounds. scripts/compare_speed.py uses the same sweep to compare two releases.
"""
import contextlib
import dataclasses
import math
import pathlib
import re
import socket
import statistics
import sys
from collections.abc import Callable

from bench_data import Data
from bench_fixtures import FIXTURES, KEYSPACE_FIXTURES, LIBRARY, READER, SIZE_MAX, STRING_FIXTURES, Arguments
from bench_report import figure_text, print_table
from bench_servers import PASSWORD, PRODUCTION, USER, Bench, Deployment, Server, encode, exchange, wait_for
from bench_workloads import LIMITER

SIZES = (100, 1000)
GROWTH_MAX = {'1': 3, 'n': 20, 'nn': 200}  # At ten times the size, with room for logarithms and caches.
ROUND_S = 0.004
CLOSE_RATIO = 0.9
CLOSE_ROUNDS = 15
REQUESTS_MAX = 1000
PAGE_BYTES = 4096
SHIFT_BYTES = 832
REPLY_BYTES_MAX = 1 << 18  # Of a pipeline. More would measure how a server grows its output buffer.
OTHER_KEYS = 30000  # So that no table of keys is empty.
TRIAL_REQUESTS = 3
ELEMENTS_MAX = 200000  # In all keys of a fixture.
QUADRATIC_SIZE_MAX = 1000
UNPIPELINED_MAX = 50
KEEPING_DB = 1  # Has the keys as they were made.
ERROR = re.compile(rb'(?:^|\r\n)-([A-Z]+ .{0,100})')
UNEQUAL = re.compile(r'RAND|SPOP|SCAN|TTL|TIME|DUMP|INFO|MEMORY|OBJECT|XPENDING|XADD|VSIM|VLINKS|VEMB|FUNCTION|WITHCOORD|GEOPOS')


@dataclasses.dataclass
class Row:
    data: str
    growth: str
    uses: str
    request: str
    costs_us: dict[int, dict[str, float]] = dataclasses.field(default_factory=dict)  # By size and product.

    def commands(self) -> set[str]:
        """Each command also with its first argument, which may be a subcommand."""
        return {'|'.join(command.split()[:count]).lower() for command in self.request.split(' ; ') for count in (1, 2)}

    def size_max(self) -> int:
        return QUADRATIC_SIZE_MAX if self.growth == 'nn' else SIZE_MAX.get(self.data, ELEMENTS_MAX)

    def is_repeatable(self) -> bool:
        """Whether the request can be sent any number of times without writing the keys anew."""
        return self.uses in ('r', 'alone')

    def requests_max(self, size: int, key_count: int) -> int:
        if self.is_repeatable():
            return UNPIPELINED_MAX if self.uses == 'alone' else REQUESTS_MAX
        uses = int(self.uses)
        return min(REQUESTS_MAX, key_count * (uses if uses <= 2 else max(1, min(uses * size // SIZES[0], 10 * uses))))

    def ratio(self, size: int) -> float:
        costs = dict(self.costs_us.get(size, {}))
        ours = costs.pop('Dunlin', 0)
        return ours / min(costs.values()) if costs else 0

    def growth_factor(self, product: str = 'Dunlin') -> float:
        small, large = (self.costs_us.get(size, {}).get(product, 0) for size in SIZES)
        return large / small if small else 0

    def grows_too_fast(self) -> bool:
        """A jump that all peers make too comes from a change of the encoding, which clients can see."""
        peers = [self.growth_factor(name) for name in self.costs_us.get(SIZES[-1], {}) if name != 'Dunlin']
        return self.growth_factor() > max(GROWTH_MAX[self.growth], 2 * min(peers, default=0))


def read_rows() -> list[Row]:
    lines = pathlib.Path(__file__).with_suffix('.tsv').read_text().splitlines()
    return [Row(data, growth, uses, request) for data, growth, uses, request in
            (line.split('\t') for line in lines if not line.startswith('#'))]


def unswept(commands: list[str], rows: list[Row]) -> list[str]:
    """The commands that have neither a request nor a reason for having none."""
    swept = set().union(*(row.commands() for row in rows if row.data in FIXTURES))
    excused = {name.lower() for row in rows if row.data not in FIXTURES for name in row.request.split()}
    containers = {name.split('|')[0] for name in commands if '|' in name}
    return sorted(name for name in commands if name not in swept | excused | containers and
                  name.split('|')[0].split('.')[0] not in excused and not name.endswith('|help'))


class Sweep:
    def __init__(self, bench: Bench, part: str | None, commands: list[str] | None) -> None:
        self.bench = bench
        self.wanted = {name.lower().replace(' ', '|') for name in commands or []}
        self.rows = [row for row in read_rows() if row.data in FIXTURES and (not self.wanted or self.wanted & row.commands()) and
                     (part not in ('strings', 'types') or (row.data in STRING_FIXTURES) == (part == 'strings'))]
        self.failures = [f'no request of the sweep has {name}' for name in self.wanted
                         if not any(name in row.commands() for row in self.rows)]
        self.unswept: list[str] = []
        self.different: set[str] = set()  # Requests to which no peer gave Dunlin's reply.
        self.data = Data(bench.seed)
        self.connections: dict[Server, socket.socket] = {}
        self.changed: set[Server] = set()

    def measure(self) -> list[dict[str, object]]:
        self.visit([(row, size) for row in self.rows for size in SIZES], self.measure_row)
        return [dataclasses.asdict(row) for row in self.rows]

    def visit(self, cases: list[tuple[Row, int]], measure: Callable[[Row, Arguments], None]) -> None:
        """Calls `measure` for each row and size, with the keys in place. Each fixture gets new server processes."""
        for fixture in dict.fromkeys(row.data for row, _ in cases):
            print(f'sweep: {fixture}', file=sys.stderr)
            with contextlib.ExitStack() as running:
                self.start(running, fixture)
                for size in sorted({size for row, size in cases if row.data == fixture}):
                    arguments = self.make_keys(fixture, size)
                    for row, its_size in cases:
                        if (row.data, its_size) == (fixture, size):
                            measure(row, arguments)

    def start_production(self, running: contextlib.ExitStack) -> None:
        """Cluster nodes that each have a replica and an append-only file, and a client that is restricted by an ACL user."""
        self.connections = {}
        for product in self.bench.products:
            deployment = running.enter_context(Deployment(self.bench, product, 1, PRODUCTION))
            deployment.start()
            server = deployment.primaries[0]
            server.call('SCRIPT', 'LOAD', LIMITER)
            server.call('ACL', 'SETUSER', USER, '~key:*', '~new:*', '+flushall')
            self.connections[server] = running.enter_context(server.connect())
            exchange(self.connections[server], encode(['AUTH', USER, PASSWORD]))

    def start(self, running: contextlib.ExitStack, fixture: str) -> None:
        if fixture == 'production':
            self.start_production(running)
            return
        is_cluster = fixture == 'cluster'
        # With the same setting of DEL for all, no server frees in the background what the last round left.
        lines = ['io-threads 1', 'lazyfree-lazy-user-del no', *(['cluster-enabled yes'] if is_cluster else [])]
        servers = [running.enter_context(Server(product, self.bench.port + 3 * index, self.bench.server_cpus, lines))
                   for index, product in enumerate(self.bench.products)]
        for server in servers:
            for setup in (['SCRIPT', 'LOAD', LIMITER], ['SCRIPT', 'LOAD', READER], ['FUNCTION', 'LOAD', LIBRARY],
                          ['CLUSTER', 'ADDSLOTSRANGE', '0', '16383']):
                server.knows(*setup)
        if is_cluster:
            wait_for(lambda: all(server.is_in_cluster() for server in servers), 'the clusters')
        self.connections = {server: running.enter_context(server.connect()) for server in servers}
        self.unswept = unswept([name.decode() for name in servers[-1].call('COMMAND', 'LIST')], read_rows())

    def make_keys(self, fixture: str, size: int) -> Arguments:
        key_count = 3 if fixture == 'vectors' else 30 if self.bench.is_quick else 200
        arguments = Arguments(self.data, size, min(key_count, ELEMENTS_MAX // size))
        requests = [b'FLUSHALL\r\n']
        if fixture not in KEYSPACE_FIXTURES:
            requests += [b'MSET%s\r\n' % b''.join(b' %s 1' % self.data.id() for _ in range(100))
                         for _ in range(OTHER_KEYS // 100)]
        for arguments.current in range(arguments.key_count):
            requests += map(encode, FIXTURES[fixture](arguments))
        if fixture not in (*KEYSPACE_FIXTURES, 'vectors'):
            requests += [encode(['COPY', b'key:' + name, b'key:' + name, 'DB', KEEPING_DB]) for name in arguments.names]
        for connection in self.connections.values():
            exchange(connection, b''.join(requests))
        self.changed.clear()
        return arguments

    def restore_keys(self, server: Server, arguments: Arguments) -> None:
        names = b''.join(b' key:%s target:%s' % (name, name) for name in arguments.names)
        copies = b''.join(b'COPY key:%s key:%s DB 0\r\n' % (name, name) for name in arguments.names)
        exchange(self.connections[server], b'SELECT 2\r\nDEL%s\r\nSELECT 0\r\nDEL%s\r\nSELECT %d\r\n%sSELECT 0\r\n' % (
            names, names, KEEPING_DB, copies))

    def pipelines(self, row: Row, arguments: Arguments, count: int, servers: list[Server]) -> list[bytes]:
        """One for each server. They are equal, unless they have a cursor or a payload, which only its own server reads."""
        def pipeline() -> bytes:
            return b''.join(arguments.request(row.request, index) for index in range(count))

        if '{dump}' not in row.request and '{cursor}' not in row.request:
            return [pipeline()] * len(servers)
        made = []
        for server in servers:
            self.prepare(server, row, arguments)
            arguments.payload = server.call('DUMP', b'key:' + arguments.names[0]) or b''
            arguments.cursors = [b'0']
            while '{cursor}' in row.request and len(arguments.cursors) < 40:
                arguments.cursors.append(server.call('SCAN', arguments.cursors[-1], 'COUNT', 200)[0])
            made.append(pipeline())
        return made

    def prepare(self, server: Server, row: Row, arguments: Arguments) -> None:
        if server in self.changed and row.data != 'vectors':  # Their requests leave them as they were.
            self.restore_keys(server, arguments)
        self.changed.discard(server)

    def run(self, server: Server, row: Row, arguments: Arguments, pipeline: bytes) -> tuple[float, bytes]:
        """CPU seconds, and the replies."""
        self.prepare(server, row, arguments)
        if not row.is_repeatable():
            self.changed.add(server)
        before = server.own_cpu_seconds()
        parts = re.split(rb'(?<=\r\n)(?=\*\d+\r\n)', pipeline) if row.uses == 'alone' else [pipeline]
        replies = b''.join([exchange(self.connections[server], part) for part in parts])
        return server.own_cpu_seconds() - before, replies

    def try_out(self, row: Row, arguments: Arguments) -> tuple[list[Server], float, int]:
        """The servers that know the request, the most seconds that one took, and a reply's bytes. Checks the replies."""
        servers = list(self.connections)
        results = {server: self.run(server, row, arguments, pipeline)
                   for server, pipeline in zip(servers, self.pipelines(row, arguments, TRIAL_REQUESTS, servers))}
        if error := ERROR.search(results[servers[-1]][1]):
            self.failures.append(f'{row.request}: {error[1]!r}')
            return [], 0, 1
        # A server without search accepts a write to an indexed key, but has no index to update.
        knowing = [server for server in servers if not ERROR.search(results[server][1]) and
                   (row.data != 'indexed' or server.knows('FT._LIST'))]
        reply_bytes = 1 + len(results[servers[-1]][1]) // TRIAL_REQUESTS
        *theirs, ours = (sorted(results[server][1].split(b'\r\n')) for server in knowing)
        if theirs and ours not in theirs and row.data not in KEYSPACE_FIXTURES and not UNEQUAL.search(row.request):
            self.different.add(row.request)
        return knowing, max(results[server][0] for server in knowing) / TRIAL_REQUESTS, reply_bytes

    def sampler(self, row: Row, arguments: Arguments, round_s: float) -> Callable[[int], dict[str, list[float]]]:
        """A function that runs some rounds, and returns each product's CPU microseconds for a request in each round."""
        servers, request_s, reply_bytes = self.try_out(row, arguments)
        most = min(row.requests_max(arguments.elements, arguments.key_count), 1 + REPLY_BYTES_MAX // reply_bytes)
        # The trial's time is mostly that of waking the server, unless the request is slow.
        request_s = max(request_s - 15e-6, 5e-6)

        def rounds(round_count: int) -> dict[str, list[float]]:
            nonlocal request_s
            costs: dict[str, list[float]] = {}
            count = 0
            turns: list[tuple[Server, bytes]] = []
            for done in range(round_count if servers else 0):
                wanted = min(most, math.ceil(round_s / request_s))
                if not count <= wanted < 2 * count or '{new' in row.request:  # Making requests takes longer than serving them.
                    count = wanted
                    turns = list(zip(servers, self.pipelines(row, arguments, count, servers)))
                # A long copy is several times slower at some offsets within a page, so each round shifts the replies.
                shift = encode(['ECHO', 'x' * (done * SHIFT_BYTES % PAGE_BYTES)]) if reply_bytes > PAGE_BYTES else b''
                spent = {server.product.name: self.run(server, row, arguments, shift + pipeline)[0]
                         for server, pipeline in turns[::-1 if done % 2 else 1]}
                if min(spent.values()) > 0:  # The clock of a process that is still running may not have advanced yet.
                    for name, seconds in spent.items():
                        costs.setdefault(name, []).append(seconds * 1e6 / count)
                request_s = max((min(each) / 1e6 for each in costs.values()), default=request_s)
            return costs

        return rounds

    def measure_row(self, row: Row, arguments: Arguments) -> None:
        rounds = self.sampler(row, arguments, ROUND_S)
        row.costs_us[arguments.elements] = {name: min(each) for name, each in rounds(2 * self.bench.repeats).items()}
        if row.ratio(arguments.elements) > CLOSE_RATIO:
            row.costs_us[arguments.elements] = {name: statistics.median(each) for name, each in rounds(CLOSE_ROUNDS).items()}

    def print_rows(self, title: str, rows: list[tuple[Row, int]]) -> None:
        names = [product.name for product in self.bench.products]
        lines = [[f'`{row.request}`', row.data, str(size),
                  *(figure_text(row.costs_us[size][name]) if name in row.costs_us[size] else '' for name in names),
                  f'{row.ratio(size):.2f}' if row.ratio(size) else '', f'{row.growth_factor():.1f}'] for row, size in rows]
        head = [f'{title}: CPU µs', 'data', 'size', *names, 'ratio', 'growth']
        print_table(head, lines or [['none'] + [''] * (len(head) - 1)])

    def print(self) -> None:
        measured = [(row, size) for row in self.rows for size in SIZES if row.costs_us.get(size)]
        if self.wanted:
            self.print_rows('chosen', measured)
        else:
            behind = [(row, size) for row, size in measured if row.ratio(size) > 1]
            self.print_rows('behind the better peer', sorted(behind, key=lambda pair: -pair[0].ratio(pair[1])))
            self.print_rows('growing too fast', [(row, size) for row, size in measured if row.grows_too_fast()])
        ratios = [row.ratio(size) for row, size in measured if row.ratio(size)]
        print(f'\n{len(self.rows)} requests at sizes {SIZES[0]} and {SIZES[1]}; geometric mean of {len(ratios)} ratios: '
              f'{statistics.geometric_mean(ratios or [1]):.2f}')
        for title, names in (('Replies that differ from those of all peers', sorted(self.different)),
                             ('Commands that bench_sweep.tsv lacks', self.unswept)):
            if names:
                print(f'{title}: {", ".join(names)}')
