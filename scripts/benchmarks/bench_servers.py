"""The servers that scripts/bench measures: how they are started, set up as in production, and asked."""
import contextlib
import ctypes
import dataclasses
import os
import pathlib
import select
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, BinaryIO

Word = bytes | str | int
USER, PASSWORD = 'app', 'bench'
WAIT_MAX_S = 300
PORTS_A_PRODUCT = 20
END = b'+PONG\r\n$14\r\nend-of-request\r\n'
BATCH_BYTES = 1 << 20


class Failure(Exception):
    """A measurement that can't be made or trusted."""


class ReplyError(Failure):
    """An error reply."""


@dataclasses.dataclass(frozen=True)
class Product:
    """A server program, with the configuration lines that the user gave for it."""
    name: str
    binary: str
    lines: tuple[str, ...] = ()
    is_dunlin: bool = False


@dataclasses.dataclass
class Bench:
    """What all parts of a run share."""
    products: list[Product]  # Dunlin is the last one.
    benchmark: str
    cli: str
    port: int
    seed: int
    repeats: int
    is_quick: bool
    thread_counts: list[int]
    server_cpus: list[int]
    load_cpus: list[int]
    replica_cpus: list[int]
    certificates: str | None = None  # Their folder, if clients use TLS.

    def in_turn(self, repeat: int) -> list[Product]:
        """All products; who is first changes."""
        first = repeat % len(self.products)
        return self.products[first:] + self.products[:first]


def pinned(cpus: Iterable[int], words: Sequence[str]) -> list[str]:
    """taskset replaces itself by the program, so the pid is the program's."""
    return ['taskset', '-c', ','.join(map(str, cpus)), *words]


def wait_for(is_done: Callable[[], object], what: str, seconds: float = WAIT_MAX_S) -> None:
    deadline = time.monotonic() + seconds
    while not is_done():
        if time.monotonic() > deadline:
            raise Failure(f'waited {seconds} s in vain for {what}')
        time.sleep(0.02)


def encode(words: Sequence[Word]) -> bytes:
    texts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b'*%d\r\n' % len(texts) + b''.join([b'$%d\r\n%s\r\n' % (len(text), text) for text in texts])


def read_reply(stream: BinaryIO) -> Any:
    line = stream.readline()
    kind, rest = line[:1], line[1:-2]
    if kind == b'-':
        raise ReplyError(rest.decode(errors='replace'))
    if not line:
        raise ConnectionError('the server closed the connection')
    if kind == b'+':
        return rest
    if kind == b':':
        return int(rest)
    if int(rest) < 0:
        return None
    return stream.read(int(rest) + 2)[:-2] if kind == b'$' else [read_reply(stream) for _ in range(int(rest))]


def exchange(connection: socket.socket, requests: bytes) -> bytes:
    """Sends a pipeline and returns the replies as they came. It parses nothing, so that Python keeps up with the server."""
    left = memoryview(requests + b'PING\r\nECHO end-of-request\r\n')
    replies = bytearray()
    connection.setblocking(False)
    poll = select.poll()  # select() takes no descriptor above 1023.
    while not replies.endswith(END):
        poll.register(connection, select.POLLIN | (select.POLLOUT if left else 0))
        events = sum(event for _, event in poll.poll(WAIT_MAX_S * 1000))
        readable, writable = events & ~select.POLLOUT, events & select.POLLOUT
        if writable:
            left = left[connection.send(left):]
        if readable and (got := connection.recv(1 << 20)):
            replies += got
        elif readable or not writable:
            raise Failure('the server closed the connection or fell silent')
    return bytes(replies[:-len(END)])


class Server:
    """A fresh server process in a folder of its own. Used as a context. With TLS, clients use the port after `port`."""

    def __init__(self, product: Product, port: int, cpus: Iterable[int], lines: Sequence[str] = (), *,
                 certificates: str | None = None, dump: str | None = None, group: pathlib.Path | None = None) -> None:
        self.product, self.port = product, port
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(('127.0.0.1', port))
            except OSError as error:
                raise Failure(f'port {port} is in use (--port names another)') from error
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix='dunlin-bench-'))
        self.client_words = ['-p', str(port)]  # For dunlin-benchmark.
        lines = [f'port {port}', 'bind 127.0.0.1', 'save ""', f'dir {self.folder}', 'repl-diskless-sync-delay 0', *lines]
        if 'cluster-enabled yes' in lines:
            lines += [f'cluster-port {port + 2}']
        if certificates:
            lines += [f'tls-port {port + 1}', f'tls-cert-file {certificates}/server.crt', 'tls-auth-clients no',
                      f'tls-key-file {certificates}/server.key', f'tls-ca-cert-file {certificates}/ca.crt']
            self.client_words = ['-p', str(port + 1), '--tls', '--cacert', f'{certificates}/ca.crt']
        if dump:
            shutil.copy(dump, self.folder)
        (self.folder / 'bench.conf').write_text(''.join(line + '\n' for line in (*lines, *product.lines)))
        self.words = pinned(cpus, [product.binary, str(self.folder / 'bench.conf')])
        if group:  # The server reads its memory limit at the start, so it must be in its control group by then.
            self.words = ['sh', '-ec', 'echo $$ > "$0"; exec "$@"', str(group / 'cgroup.procs'), *self.words]
        self.spawn()

    def spawn(self, *more: str) -> None:
        with open(self.folder / 'log', 'wb') as log:
            self.process = subprocess.Popen([*self.words, *more], stdout=log, stderr=log, start_new_session=True)
        self.clock = ctypes.c_int()
        ctypes.CDLL(None).clock_getcpuclockid(self.process.pid, ctypes.byref(self.clock))

    def __enter__(self) -> 'Server':
        try:
            wait_for(self.answers, f'the start of {self.product.name}')
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)

    def kill(self) -> None:
        """With the children that it has forked."""
        if self.process.poll() is None:
            os.killpg(self.process.pid, 9)
        self.process.wait(WAIT_MAX_S)

    def answers(self) -> bool:
        if self.process.poll() is not None:
            raise Failure(f'{self.product.name} has ended:\n' + (self.folder / 'log').read_text(errors='replace')[-800:])
        with contextlib.suppress(OSError, ReplyError):
            return bool(self.call('PING') == b'PONG')
        return False

    def connect(self) -> socket.socket:
        connection = socket.create_connection(('127.0.0.1', self.port), WAIT_MAX_S)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def call(self, *words: Word) -> Any:
        with self.connect() as connection, connection.makefile('rb') as replies:
            connection.sendall(encode(words))
            return read_reply(replies)

    def knows(self, *words: Word) -> bool:
        with contextlib.suppress(ReplyError):
            self.call(*words)
            return True
        return False

    def info(self, section: str, field: str) -> str:
        return dict(line.split(':', 1) for line in str(self.call('INFO', section).decode()).splitlines() if ':' in line)[field]

    def fill(self, requests: Iterable[bytes]) -> None:
        """Sends encoded commands whose replies are one line each."""
        with self.connect() as connection:
            for batch in batches(requests):
                replies = b'\r\n' + exchange(connection, batch)
                if b'\r\n-' in replies:
                    raise ReplyError(f'{self.product.name}: {replies[replies.index(b"-"):][:200]!r}')

    def own_cpu_seconds(self) -> float:
        return time.clock_gettime(self.clock.value)

    def cpu_seconds(self) -> float:
        """Of the process and its children, which write the snapshots of other servers."""
        def ticks(pid: int | str, first: int) -> int:
            return sum(map(int, pathlib.Path(f'/proc/{pid}/stat').read_text().rsplit(')', 1)[1].split()[first:first + 2]))

        children = 0
        with contextlib.suppress(OSError):  # A child that has just ended is counted in the next line.
            pid = self.process.pid
            children = sum(ticks(child, 11) for child in pathlib.Path(f'/proc/{pid}/task/{pid}/children').read_text().split())
        return self.own_cpu_seconds() + (children + ticks(self.process.pid, 13)) / os.sysconf('SC_CLK_TCK')

    def rss_bytes(self) -> int:
        return int(pathlib.Path(f'/proc/{self.process.pid}/statm').read_text().split()[1]) * os.sysconf('SC_PAGE_SIZE')

    def is_in_cluster(self) -> bool:
        return b'cluster_state:ok' in self.call('CLUSTER', 'INFO')

    def is_replicating(self) -> bool:
        return b'master_link_status:up' in self.call('INFO', 'replication')


def batches(requests: Iterable[bytes]) -> Iterator[bytes]:
    batch = bytearray()
    for request in requests:
        batch += request
        if len(batch) >= BATCH_BYTES:
            yield bytes(batch)
            batch.clear()
    yield bytes(batch)


@dataclasses.dataclass(frozen=True)
class Setup:
    """How the servers of a workload are configured."""
    is_cluster: bool = False
    has_user: bool = False  # Clients log in as a user with key patterns.
    has_replica: bool = False
    has_aof: bool = False
    shards: int = 1
    lines: tuple[str, ...] = ()


PRODUCTION = Setup(is_cluster=True, has_user=True, has_replica=True, has_aof=True)


class Deployment(contextlib.ExitStack):
    """The servers of one product for one workload. Only the primaries run on the measured CPUs."""

    def __init__(self, bench: Bench, product: Product, threads: int, setup: Setup) -> None:
        super().__init__()
        self.bench, self.product, self.setup = bench, product, setup
        self.lines = [f'io-threads {threads}', *setup.lines]
        self.lines += ['cluster-enabled yes'] if setup.is_cluster else []
        self.lines += ['appendonly yes', 'appendfsync everysec'] if setup.has_aof else []
        self.lines += [f'user {USER} on >{PASSWORD} ~other:* ~report:*:daily ~app:* +@all -@admin +cluster|nodes +config|get']
        self.port = bench.port + PORTS_A_PRODUCT * bench.products.index(product)
        self.primaries: list[Server] = []
        self.replicas: list[Server] = []

    def start_server(self, cpus: list[int]) -> Server:
        # The nodes of a cluster announce one port, so a client of several shards can't use a second one for TLS.
        certificates = self.bench.certificates if self.setup.shards == 1 else None
        self.port += 3
        return self.enter_context(Server(self.product, self.port - 3, cpus, self.lines, certificates=certificates))

    def start(self) -> None:
        count = self.setup.shards
        self.primaries = [self.start_server(self.bench.server_cpus) for _ in range(count)]
        for index, primary in enumerate(self.primaries if self.setup.is_cluster else []):
            primary.call('CLUSTER', 'SET-CONFIG-EPOCH', index + 1)
            primary.call('CLUSTER', 'ADDSLOTSRANGE', 16384 * index // count, 16384 * (index + 1) // count - 1)
        for primary in self.primaries[1:]:
            for other in self.primaries:
                if other is not primary:
                    primary.call('CLUSTER', 'MEET', '127.0.0.1', other.port, other.port + 2)
        if self.setup.has_replica:
            self.replicas = [self.add_replica(primary) for primary in self.primaries]
        wait_for(lambda: all(replica.is_replicating() for replica in self.replicas), 'the replicas')
        if self.setup.is_cluster:
            wait_for(lambda: all(map(self.knows_all, self.primaries + self.replicas)), 'the cluster')

    def knows_all(self, server: Server) -> bool:
        return server.is_in_cluster() and server.call('CLUSTER', 'NODES').count(b'slave') == len(self.replicas)

    def add_replica(self, primary: Server) -> Server:
        replica = self.start_server(self.bench.replica_cpus)
        if not self.setup.is_cluster:
            replica.call('REPLICAOF', '127.0.0.1', primary.port)
            return replica
        for other in self.primaries + self.replicas:
            replica.call('CLUSTER', 'MEET', '127.0.0.1', other.port, other.port + 2)
        wait_for(lambda: replica.knows('CLUSTER', 'REPLICATE', primary.call('CLUSTER', 'MYID')), 'a node to meet its primary')
        return replica

    def client_words(self) -> list[str]:
        return [*self.primaries[0].client_words, *(['--cluster'] if self.setup.shards > 1 else []),
                *(['--user', USER, '-a', PASSWORD] if self.setup.has_user else [])]

    def cpu_seconds(self) -> float:
        return sum(primary.cpu_seconds() for primary in self.primaries)
