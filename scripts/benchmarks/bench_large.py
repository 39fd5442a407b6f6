"""`scripts/bench --only large`: ten million keys are saved, sent to a new replica, and loaded from each kind of file."""
import contextlib
import os
import subprocess
import time
from collections.abc import Iterator

from bench_report import Tables
from bench_servers import Bench, Failure, Product, Server, wait_for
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


def measure(bench: Bench, tables: Tables, keys: int | None) -> None:
    """One product at a time, on all processors."""
    for repeat in range(bench.repeats):
        for product in bench.in_turn(repeat):
            measure_product(bench, tables, product, keys or (200_000 if bench.is_quick else 10_000_000))
