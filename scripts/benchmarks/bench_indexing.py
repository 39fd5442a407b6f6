"""`scripts/bench --only indexing`: what an index costs a write, and what a second thread gains for building and for queries."""
import concurrent.futures
import random
import time

from bench_report import Tables
from bench_servers import Bench, Failure, Server, encode, exchange

TURNS = 3
INDEXES = {'no index': 0, 'a tag and a number': 1, 'the same among 1,000 indexes': 1000}
WORDS = [f'word{number}s' for number in range(20000)]


def measure_writes(bench: Bench, count: int, tables: Tables) -> None:
    rng = random.Random(bench.seed)
    loads = {name: [encode(['HSET', f'p0:{number}', 'kind', f'k{rng.randrange(100)}', 'price', rng.randrange(100000)])
                    for number in rng.sample(range(count), count)] for name in ('a new key', 'new values')}
    for row, index_count in list(INDEXES.items()) * TURNS * bench.repeats:
        with Server(bench.products[-1], bench.port, bench.server_cpus[:1], ['io-threads 1']) as server:
            server.fill(encode(['FT.CREATE', number, 'PREFIX', 1, f'p{number}:', 'SCHEMA', 'kind', 'TAG', 'price', 'NUMERIC'])
                        for number in range(index_count))
            for name, requests in loads.items():
                began = server.own_cpu_seconds()
                server.fill(requests)
                tables.add(f'CPU µs of a pipelined HSET, {name}', row, 'Dunlin', (server.own_cpu_seconds() - began) * 1e6 / count)


def seconds_of_queries(server: Server, query: bytes) -> float:
    def ask(_: int) -> bytes:
        with server.connect() as connection:
            return exchange(connection, query * 50)

    began = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        if any(b'\r\n-' in b'\r\n' + replies for replies in pool.map(ask, range(4))):
            raise Failure('a query has failed')
    return time.monotonic() - began


def measure_threads(bench: Bench, count: int, tables: Tables) -> None:
    rng = random.Random(bench.seed)
    documents = [encode(['HSET', number, 'body', ' '.join(WORDS[int(len(WORDS) ** rng.random()) - 1] for _ in range(30))])
                 for number in range(count)]
    cpus = sorted({*bench.server_cpus, *bench.load_cpus})
    for threads in (1, 2) * TURNS * bench.repeats:
        with Server(bench.products[-1], bench.port, cpus[:threads], [f'worker-threads {threads}', 'search-timeout 0']) as server:
            server.fill(documents)
            began = time.monotonic()
            server.call('FT.CREATE', 'i', 'SCHEMA', 'body', 'TEXT')
            if server.call('FT.SEARCH', 'i', '*', 'LIMIT', 0, 0) != [count]:
                raise Failure('the index lacks documents')
            row = f'worker-threads {threads}'
            tables.add(f'seconds to index {count} texts of 30 words', row, 'Dunlin', time.monotonic() - began)
            tables.add('seconds for 200 queries of four clients', row, 'Dunlin',
                       seconds_of_queries(server, encode(['FT.SEARCH', 'i', '|'.join(WORDS[:8])])))


def measure(bench: Bench, keys: int | None) -> dict[str, object]:
    count, tables = keys or (20000 if bench.is_quick else 100000), Tables(['Dunlin'])
    measure_writes(bench, count, tables)
    measure_threads(bench, count, tables)
    tables.print()
    return dict(tables.figures)
