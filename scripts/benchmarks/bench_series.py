"""`scripts/bench --only series`: memory and CPU time of time series, and how long a long query delays other clients."""
import contextlib
import multiprocessing
import os
import random
import statistics
import time
from collections.abc import Iterator

from bench_json import start
from bench_report import figure_text, print_table
from bench_servers import Bench, Failure, Server, encode, exchange

START_MS, STEP_MS = 1_700_000_000_000, 10_000
KINDS = ('counter', 'gauge', 'noise')
FILL = ("for n = ARGV[1], ARGV[1] + 9999 do "
        "redis.call('TS.ADD', KEYS[1], n * 1000 + n % 7, (2000 + n * n % 97) .. 'e-2') end")
LONG_QUERIES = {
    'TS.RANGE, avg by the hour': 'TS.RANGE long - + AGGREGATION avg 3600000',
    'TS.RANGE, every sample': 'TS.RANGE long - +',
    'TS.MRANGE of 1,000 series, avg by the hour': 'TS.MRANGE - + AGGREGATION avg 3600000 FILTER job=node',
    'TS.MRANGE, every sample': 'TS.MRANGE - + FILTER job=node',
    'TS.MRANGE, the sum for each time': 'TS.MRANGE - + FILTER job=node GROUPBY job REDUCE sum'}
Rows = dict[str, list[float]]


def samples(kind: str, series: int, count: int) -> Iterator[str]:
    """Each as a key, a time and a value."""
    chance, at, level = random.Random(series), START_MS, 2000
    for n in range(count):
        if kind == 'counter':
            level += chance.randrange(100)
            yield f'{key(series)} {START_MS + n * STEP_MS} {level}'
        elif kind == 'gauge':
            level += chance.randint(-10, 10)
            yield f'{key(series)} {START_MS + n * STEP_MS + chance.randrange(20)} {level / 100:.2f}'
        else:
            at += chance.randint(1, 2 * STEP_MS)
            yield f'{key(series)} {at} {chance.random()!r}'


def key(series: int) -> str:
    return f'metric:{series:06}'


def madds(triples: list[str]) -> list[str]:
    return ['TS.MADD ' + ' '.join(triples[at:at + 100]) for at in range(0, len(triples), 100)]


def pipelines(lines: list[str], depth: int) -> list[bytes]:
    return [b''.join(encode(line.split()) for line in lines[at:at + depth]) for at in range(0, len(lines), depth)]


def filling(kind: str, series: int, count: int) -> list[bytes]:
    creations = [f'TS.CREATE {key(n)} LABELS name m{n % 10} host h{n // 10} zone z{n % 3} job node' for n in range(series)]
    return pipelines(creations, 100) + pipelines(madds([each for n in range(series) for each in samples(kind, n, count)]), 2)


def cpu_seconds(server: Server, batches: list[bytes]) -> float:
    with server.connect() as connection:
        before = server.own_cpu_seconds()
        for batch in batches:
            if b'\n-' in b'\n' + exchange(connection, batch):
                raise Failure('a request was refused')
        return server.own_cpu_seconds() - before


def flush(server: Server) -> None:
    server.call('FLUSHALL', 'SYNC')


def measure_memory(server: Server, scale: int) -> Rows:
    def grown_bytes(kind: str, series: int, count: int) -> float:
        flush(server)
        before = int(server.info('memory', 'used_memory'))
        cpu_seconds(server, filling(kind, series, count))
        return (int(server.info('memory', 'used_memory')) - before) / series

    grown_bytes('noise', 1, 1000)
    return {'a sample, in series of 50,000': [grown_bytes(kind, 2 * scale, 50_000) / 50_000 for kind in KINDS],
            'a series of 10 samples and four labels': [grown_bytes(kind, 1000 * scale, 10) for kind in KINDS]}


def loads(series: int) -> dict[str, tuple[list[str], int]]:
    """The commands, and the depth of their pipeline. They run in this order on gauges of 1,000 samples."""
    later = [each for row in zip(*(list(samples('gauge', n, 1200))[1000:] for n in range(series))) for each in row]
    keys = [key(n) for n in range(series)]
    hours = [f'TS.MRANGE {START_MS + 640 * STEP_MS} + AGGREGATION avg 60000 FILTER name=m{n % 10}' for n in range(30)]
    return {
        'SET': ([f'SET string:{n % series:06} {n:016}' for n in range(100 * series)], 100),
        'TS.GET': ([f'TS.GET {k}' for k in keys] * 50, 100),
        'TS.RANGE, 1,000 samples': ([f'TS.RANGE {k} - +' for k in keys[:300]], 10),
        'TS.RANGE, avg of them in 18 buckets': ([f'TS.RANGE {k} - + AGGREGATION avg 600000' for k in keys] * 3, 100),
        'TS.REVRANGE, the newest 10': ([f'TS.REVRANGE {k} - + COUNT 10' for k in keys] * 5, 100),
        f'TS.MGET, {series // 10} series': ([f'TS.MGET FILTER name=m{n % 10}' for n in range(300)], 10),
        'TS.MRANGE, their last hour by minutes': (hours, 1),
        'the same, reduced to 3 groups': ([line + ' GROUPBY zone REDUCE max' for line in hours], 1),
        'TS.ADD at the newest time again':
            ([f'TS.ADD {k} {START_MS + 999 * STEP_MS + 20} 1 ON_DUPLICATE SUM' for k in keys] * 8, 100),
        'TS.ADD, a minute late': ([f'TS.ADD {k} {START_MS + 993 * STEP_MS + 50 + n} 20.5' for n in range(5) for k in keys], 100),
        'TS.ADD, an hour late': ([f'TS.ADD {k} {START_MS + 640 * STEP_MS + 50 + n} 20.5' for n in range(5) for k in keys], 100),
        'TS.ADD': (['TS.ADD ' + triple for triple in later[:len(later) // 2]], 100),
        'TS.MADD of 100': (madds(later[len(later) // 2:]), 1)}


def measure_cpu(server: Server, scale: int) -> Rows:
    data = filling('gauge', 100 * scale, 1000)
    work = {name: (len(lines), pipelines(lines, depth)) for name, (lines, depth) in loads(100 * scale).items()}
    costs: Rows = {name: [] for name in work}
    for _ in range(5):
        flush(server)
        cpu_seconds(server, data)
        for name, (count, batches) in work.items():
            costs[name].append(cpu_seconds(server, batches) * 1e6 / count)
    return {name: [statistics.median(each)] for name, each in costs.items()}


def drain(server: Server, line: str) -> None:
    with server.connect() as connection:
        connection.sendall(encode(line.split()) + encode(['PING']))
        end = b''
        while not end.endswith(b'+PONG\r\n') and (piece := connection.recv(1 << 16)):
            end = end[-8:] + piece[-8:]


@contextlib.contextmanager
def ahead_on(cpus: list[int]) -> Iterator[None]:
    """The CPU time of a process that is running elsewhere advances only by ticks of some milliseconds."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cpus)
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    try:
        yield
    finally:
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
        os.sched_setaffinity(0, before)


def waits_beside(bench: Bench, server: Server, line: str) -> list[float]:
    """In milliseconds: the query, the longest GET, and the most CPU time that the server used during one GET."""
    query = multiprocessing.get_context('fork').Process(target=drain, args=(server, line))
    began, longest, busiest = time.monotonic(), 0.0, 0.0
    query.start()
    with server.connect() as connection, ahead_on(bench.server_cpus[:1]):
        while query.is_alive():
            sent, used = time.monotonic(), server.own_cpu_seconds()
            exchange(connection, encode(['GET', 'k']))
            longest, busiest = max(longest, time.monotonic() - sent), max(busiest, server.own_cpu_seconds() - used)
    return [seconds * 1000 for seconds in (time.monotonic() - began, longest, busiest)]


def measure_waits(bench: Bench, server: Server, count: int) -> Rows:
    """One series of `count` times 10,000 samples, and `count` series of 10,000."""
    flush(server)
    cpu_seconds(server, [encode(['TS.CREATE', key(0), 'LABELS', 'job', 'node']), encode(['EVAL', FILL, 1, key(0), 0]),
                         *(encode(['COPY', key(0), key(n)]) for n in range(1, count)),
                         *(encode(['EVAL', FILL, 1, 'long', n * 10_000]) for n in range(count))])
    return {name: [statistics.median(column) for column in zip(*(waits_beside(bench, server, line) for _ in range(3)))]
            for name, line in LONG_QUERIES.items()}


def measure(bench: Bench) -> tuple[dict[str, Rows], list[str]]:
    """The figures, and what has failed."""
    def shown(head: list[str], rows: Rows) -> Rows:
        print_table(head, [[name, *map(figure_text, figures)] for name, figures in rows.items()])
        return rows

    scale = 1 if bench.is_quick else 10
    with start(bench) as server:
        return {'bytes': shown(['bytes of used_memory', *KINDS], measure_memory(server, scale)),
                'cpu_us': shown(['a request', 'CPU µs'], measure_cpu(server, scale)),
                'waits_ms': shown([f'{scale ** 2 * 100_000:,} samples', 'ms', 'longest GET', 'its CPU ms'],
                                  measure_waits(bench, server, 10 * scale ** 2))}, []
