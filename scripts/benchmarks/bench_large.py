"""`scripts/bench --only large`: ten million keys are saved, sent to a new replica, and loaded from each kind of file."""
import contextlib
import os
import subprocess
import time
from collections.abc import Iterator

from bench_data import Data
from bench_report import Tables
from bench_servers import Bench, Failure, Product, Server, encode, wait_for
from bench_turns import steal_ms

STEP_MAX_S = 3600


def require_keys(server: Server, count: int) -> None:
    if server.call('DBSIZE') != count:
        raise Failure(f'{server.product.name} has {server.call("DBSIZE")} keys instead of {count}')


def measure_product(bench: Bench, tables: Tables, product: Product, count: int) -> None:
    @contextlib.contextmanager
    def timed(row: str) -> Iterator[None]:
        began, stolen_ms = time.monotonic(), steal_ms()
        yield
        tables.add(f'seconds for {count:,} keys', row, product.name, time.monotonic() - began)
        tables.add('steal time, ms', row, product.name, steal_ms() - stolen_ms)

    def restart(row: str, *words: str) -> None:
        server.kill()
        with timed(row):
            server.spawn(*words)
            wait_for(lambda: server.answers() and server.knows('DBSIZE'), row, STEP_MAX_S)
        require_keys(server, count)

    def write_file(row: str, command: str, field: str) -> None:
        with timed(row):
            server.call(command)
            wait_for(lambda: server.info('persistence', field) == '0', row, STEP_MAX_S)

    cpus = sorted(os.sched_getaffinity(0))
    threads = [f'io-threads {min(len(cpus), 64)}'] if product.is_dunlin else []  # Those of the peers only serve clients.
    with Server(product, bench.port, cpus, [*threads, 'appendonly yes', 'auto-aof-rewrite-percentage 0']) as server:
        subprocess.run([bench.benchmark, *server.client_words, '--mix', 'SET __key__ __data__', '--keys', str(count), '-n',
                        str(count), '--key-dist', 'seq', '--data', 'distinct', '--data-size', '50-150', '-P', '32', '-c', '8'],
                       capture_output=True, timeout=STEP_MAX_S)
        require_keys(server, count)
        wait_for(lambda: server.info('persistence', 'aof_buffer_length') == '0', 'the append-only file')
        restart('start from an append-only file of commands')
        write_file('rewrite', 'BGREWRITEAOF', 'aof_rewrite_in_progress')
        restart('start from a rewritten append-only file')
        write_file('save', 'BGSAVE', 'rdb_bgsave_in_progress')
        restart('start from a dump', '--appendonly', 'no')
        with Server(product, bench.port + 1, cpus, threads) as replica:
            with timed('new replica'):
                replica.call('REPLICAOF', '127.0.0.1', server.port)
                wait_for(replica.is_replicating, 'a full synchronisation', STEP_MAX_S)
            require_keys(replica, count)


def measure_synchronisation(bench: Bench, tables: Tables, total_bytes: int) -> None:
    """A new replica of English text, which LZF can compress, with default options."""
    text = Data(bench.seed).words(200_000)
    cpus = sorted(os.sched_getaffinity(0))
    for value_bytes in 64, 1024:
        count = total_bytes // max(value_bytes, 256)
        for product in bench.products:
            with Server(product, bench.port, cpus) as primary:
                primary.fill(encode(['SET', b'key:%d' % i, text[(at := i * 7919 % 10 ** 6):at + value_bytes]])
                             for i in range(count))
                for _ in range(bench.repeats):
                    with Server(product, bench.port + 1, cpus) as replica:
                        began = time.monotonic()
                        replica.call('REPLICAOF', '127.0.0.1', primary.port)
                        wait_for(replica.is_replicating, 'a full synchronisation', STEP_MAX_S)
                        tables.add('seconds for a full synchronisation', f'{count:,} values of {value_bytes} bytes', product.name,
                                   time.monotonic() - began)
                        require_keys(replica, count)


def measure(bench: Bench, tables: Tables, keys: int | None) -> None:
    """One product at a time, on all processors."""
    count = keys or (200_000 if bench.is_quick else 10_000_000)
    measure_synchronisation(bench, tables, 100 * count)
    for repeat in range(bench.repeats):
        for product in bench.in_turn(repeat):
            measure_product(bench, tables, product, count)
