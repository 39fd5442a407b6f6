"""`scripts/bench --only budgets`: whether memory budgets protect the other applications, and what they cost a write.

Each of three applications in turn writes at full speed, while the two others keep writing their own keys. Afterwards the
budgets are compared with the MEMORY USAGE of all keys. The CPU time is measured on servers that take turns; name an earlier
build of Dunlin with --against to compare writes without budgets.
"""
import contextlib
import io
import statistics
import subprocess
from collections.abc import Sequence
from typing import Any

from bench_report import print_table
from bench_servers import WAIT_MAX_S, Bench, Failure, Product, Server, encode, exchange, pinned, read_reply

Rows = dict[str, dict[str, float]]

APPLICATIONS = ('queue', 'session', 'cache')
PROTECTED = ('maxmemory 64mb', 'memory-budgets queue:* 20% refuse session:* 20% refuse cache:* 30% evict')
KEPT_KEYS = 2000
VALUE = 'x' * 200
RUNAWAYS = {
    'queue: one stream': ['XADD', 'queue:events', '*', 'payload', VALUE],
    'session: tiny keys': ['SET', 'session:__rand_int__', '1'],
    'session: values of 100 KB': ['SET', 'session:__rand_int__', 'x' * 100_000],
    'cache: values of 1 KB': ['SET', 'cache:__rand_int__', 'x' * 1000],
}
DRIFT_MAX_PERCENT, EXCESS_MAX_PERCENT = 1, 2

# The keys of these writes belong to the last of the 16 budgets.
MANY_BUDGETS = 'memory-budgets ' + ' '.join(f'app{number}:* 4gb refuse' for number in range(1, 17))
WRITES = {
    'SET': ['SET', 'app16:string:__rand_int__', 'x' * 100],
    'INCR': ['INCR', 'app16:counter:__rand_int__'],
    'HSET': ['HSET', 'app16:hash', 'field:__rand_int__', 'value'],
    'ZADD': ['ZADD', 'app16:zset', '__rand_int__', 'member:__rand_int__'],
    'RPUSH': ['RPUSH', 'app16:list', 'element'],
    'XADD': ['XADD', 'app16:stream', 'MAXLEN', '~', '100000', '*', 'field', 'value'],
}
PIPELINES = (1, 16)


def load_words(bench: Bench, server: Server, *words: object) -> list[str]:
    return pinned(bench.load_cpus, [bench.benchmark, '-p', str(server.port), '-q', *map(str, words)])


def budgets_of(server: Server) -> dict[str, dict[str, Any]]:
    entries = [dict(zip((name.decode() for name in entry[::2]), entry[1::2])) for entry in server.call('MEMORY', 'BUDGETS')]
    return {entry['pattern'].decode().removesuffix(':*'): entry for entry in entries}


def recount(server: Server, application: str) -> int:
    keys = server.call('KEYS', f'{application}:*')
    with server.connect() as connection:
        replies = io.BytesIO(exchange(connection, b''.join(encode(['MEMORY', 'USAGE', key]) for key in keys)))
    return sum(read_reply(replies) for _ in keys)


def run_away(bench: Bench, product: Product, name: str, seconds: float) -> dict[str, float]:
    runaway = name.split(':')[0]
    keys = [f'{application}:kept:{i}' for application in APPLICATIONS if application != runaway for i in range(KEPT_KEYS)]
    with Server(product, bench.port, bench.server_cpus, PROTECTED) as server, server.connect() as connection:
        server.fill(encode(['SET', key, VALUE]) for key in keys)
        words = load_words(bench, server, '-P', 16, '-c', 8, '-r', 1_000_000_000, '--duration', seconds,
                           '--on-error', 'ignore', *RUNAWAYS[name])
        errors = 0
        with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
            while load.poll() is None:
                # The other half of the keys stays idle, so that an eviction of one is not hidden by the next write.
                errors += exchange(connection, b''.join(encode(['SET', key, VALUE]) for key in keys[::2])).count(b'-OOM')
                with contextlib.suppress(subprocess.TimeoutExpired):
                    load.wait(0.02)
        if load.returncode != 0:
            raise Failure(f'the load of {name} has failed')
        limit = budgets_of(server)[runaway]['limit_bytes']
        server.call('CONFIG', 'SET', 'maxmemory', '1gb')  # The recount must not cause evictions.
        budget = budgets_of(server)[runaway]
        counted = recount(server, runaway)
        excess = 100 * (budget['bytes'] / limit - 1) if budget['action'] == b'refuse' else 0
        return {'refusals': budget['refusals'], 'evictions': budget['evictions'], "others' errors": errors,
                "others' lost keys": len(keys) - server.call('EXISTS', *keys),
                '% off a recount': 100 * abs(budget['bytes'] - counted) / counted, '% above a refuse budget': excess}


def missed_aims(name: str, row: dict[str, float]) -> list[str]:
    misses = {'other applications were affected': row["others' errors"] + row["others' lost keys"] > 0,
              'the count differs from a recount': row['% off a recount'] > DRIFT_MAX_PERCENT,
              'the budget was exceeded too far': row['% above a refuse budget'] > EXCESS_MAX_PERCENT}
    return [f'{name}: {text}' for text, is_missed in misses.items() if is_missed]


def cpu_ns(bench: Bench, server: Server, words: Sequence[str], pipeline: int, requests: int) -> float:
    before = server.own_cpu_seconds()
    subprocess.run(load_words(bench, server, '-P', pipeline, '-r', 100_000, '-n', requests, *words), stdout=subprocess.DEVNULL,
                   check=True, timeout=WAIT_MAX_S)
    return (server.own_cpu_seconds() - before) * 1e9 / requests


def measure_writes(bench: Bench, requests: int) -> Rows:
    """A ratio is the median over the turns, since the machine's speed changes less within a turn than between turns."""
    *peers, dunlin = bench.products
    setups: list[tuple[Product, list[str]]] = [(dunlin, []), (dunlin, [MANY_BUDGETS])]
    setups += [(peer, []) for peer in peers]
    rows: Rows = {}
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(Server(product, bench.port + 3 * index, bench.server_cpus, lines))
                   for index, (product, lines) in enumerate(setups)]
        for name, words in WRITES.items():
            for server in servers:
                cpu_ns(bench, server, words, max(PIPELINES), 3 * requests)
            for pipeline in PIPELINES:
                count = requests if pipeline > 1 else max(1, requests // 10)
                turns = [[cpu_ns(bench, server, words, pipeline, count) for server in servers] for _ in range(3 * bench.repeats)]
                rows[f'{name}, pipeline {pipeline}'] = {
                    'CPU ns without budgets': statistics.median(turn[0] for turn in turns),
                    **{f'ratio to {peer.name}': statistics.median(turn[0] / turn[2 + index] for turn in turns)
                       for index, peer in enumerate(peers)},
                    'ratio with 16 budgets': statistics.median(turn[1] / turn[0] for turn in turns)}
    return rows


def measure(bench: Bench, requests: int, seconds: float) -> tuple[dict[str, Rows], list[str]]:
    """Prints the tables. Returns the figures, and the aims that were missed."""
    runaways = {name: run_away(bench, bench.products[-1], name, seconds) for name in RUNAWAYS}
    figures = {'runaway': runaways, 'write': measure_writes(bench, requests)}
    for title, rows in figures.items():
        print_table([title, *next(iter(rows.values()))],
                    [[name, *(f'{figure:.2f}' if column.startswith(('%', 'ratio')) else f'{figure:,.0f}'
                              for column, figure in row.items())]
                     for name, row in rows.items()])
    return figures, [miss for name, row in runaways.items() for miss in missed_aims(name, row)]
