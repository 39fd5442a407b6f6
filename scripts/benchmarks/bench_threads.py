"""`scripts/bench --only threads`: what a second CPU gains for a replica, for a start and for a snapshot."""
import contextlib
import os
import signal
import time
from collections.abc import Callable

from bench_data import Data
from bench_report import Tables
from bench_servers import Bench, Failure, Product, Server, batches, encode, wait_for

LINES = ('auto-aof-rewrite-percentage 0', 'client-output-buffer-limit replica 0 0 0')


def seconds_of(begin: Callable[[], object], is_done: Callable[[], object], what: str) -> float:
    began = time.monotonic()
    begin()
    wait_for(is_done, what)
    return time.monotonic() - began


def measure_on(bench: Bench, product: Product, cpus: list[int], writes: list[bytes]) -> dict[str, float]:
    """Seconds by row. The replica is stopped while its primary takes the writes, so it finds the whole stream waiting."""
    lines = [*LINES, *([f'io-threads {len(cpus)}'] if product.is_dunlin else [])]  # Those of the peers only serve clients.
    with contextlib.ExitStack() as stack:
        primary = stack.enter_context(Server(product, bench.port, cpus, [*lines, 'appendonly yes']))
        replica = stack.enter_context(Server(product, bench.port + 1, cpus, [*lines, f'replicaof 127.0.0.1 {bench.port}']))
        wait_for(replica.is_replicating, 'the replica')
        primary.call('SET', 'first', 1)
        wait_for(lambda: replica.call('EXISTS', 'first'), 'the stream')
        replica.process.send_signal(signal.SIGSTOP)
        primary.fill([*writes, encode(['SET', 'last', 1])])
        count = primary.call('DBSIZE')
        found = {'apply a stream': seconds_of(lambda: replica.process.send_signal(signal.SIGCONT),
                                              lambda: replica.call('EXISTS', 'last'), 'the stream')}
        replica.kill()
        wait_for(lambda: primary.info('persistence', 'aof_buffer_length') == '0', 'the append-only file')
        primary.kill()
        found['load an append-only file'] = seconds_of(primary.spawn, lambda: primary.answers() and primary.knows('DBSIZE'),
                                                       'the start')
        found['write a snapshot'] = seconds_of(lambda: primary.call('BGSAVE'),
                                               lambda: primary.info('persistence', 'rdb_bgsave_in_progress') == '0', 'the save')
        if primary.call('DBSIZE') != count or primary.info('persistence', 'rdb_last_bgsave_status') != 'ok':
            raise Failure(f'{product.name} has lost keys, or its save has failed')
    return found


def measure(bench: Bench, tables: Tables, keys: int | None) -> None:
    """Half of the keys are sessions as JSON, and half are small hashes."""
    count = keys or (200_000 if bench.is_quick else 1_000_000)
    data = Data(bench.seed)
    writes = list(batches(encode(['SET', b'session:' + data.id(), data.session()] if index % 2 else
                                 ['HSET', b'user:' + data.id(), *data.user_fields()]) for index in range(count)))
    cpus = sorted(os.sched_getaffinity(0))
    for repeat in range(bench.repeats):
        for product in bench.in_turn(repeat):
            two = measure_on(bench, product, cpus[:2], writes)
            for row, seconds in two.items():
                tables.add(f'seconds for {count:,} keys on two CPUs', row, product.name, seconds)
            if product.is_dunlin:
                for row, seconds in measure_on(bench, product, cpus[:1], writes).items():
                    tables.add('gain of a second thread', row, product.name, seconds / two[row])
