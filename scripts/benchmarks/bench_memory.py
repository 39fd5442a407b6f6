"""`scripts/bench --only memory`: resident memory for data of eleven kinds."""
import contextlib
import dataclasses
import itertools
import sys
import time
from collections.abc import Callable, Sequence

from bench_data import Data
from bench_report import Tables
from bench_servers import Bench, Failure, Server, Word, encode

DAY_S = 86400
QUICK_DIVISOR = 5
Commands = Sequence[Sequence[Word]]


def stream(data: Data, key: bytes) -> Commands:
    times_ms = itertools.accumulate((1 + data.number(500) for _ in range(data.spread(400))), initial=data.time_ms())
    return [['XADD', key, b'%d-0' % at_ms, *data.event_fields()] for at_ms in times_ms]


def ids(data: Data, key: bytes) -> Commands:
    """Half of the applications count their ids, the others draw them."""
    count = data.spread(120)
    members: list[Word] = [data.number(10 ** 8) for _ in range(count)] if data.number(2) else [data.id() for _ in range(count)]
    return [['SADD', key, *members]]


# Name, prefix of the keys, their number, and the commands that make one.
DATA_SETS: list[tuple[str, bytes, int, Callable[[Data, bytes], Commands]]] = [
    ('sessions as JSON', b'session:', 300000, lambda data, key: [['SET', key, data.session(), 'EX', DAY_S + data.number(DAY_S)]]),
    ('pages of text', b'page:', 25000, lambda data, key: [['SET', key, data.page(), 'EX', DAY_S]]),
    ('texts of 4 KB', b'chunk:', 20000, lambda data, key: [['SET', key, data.words(1000)[:4096]]]),
    ('queues of JSON', b'queue:', 1000, lambda data, key: [['RPUSH', key, data.job()] for _ in range(data.spread(300))]),
    ('job hashes', b'job:', 150000, lambda data, key: [['HSET', key, *data.job_fields()]]),
    ('streams', b'events:', 750, stream),
    ('sets of ids', b'follows:', 10000, ids),
    ('sets of numbers', b'likes:', 50000,
     lambda data, key: [['SADD', key, *(data.number(10 ** 8) for _ in range(data.spread(50)))]]),
    ('counters', b'rate:', 750000, lambda data, key: [['SET', key, data.spread(20), 'EX', DAY_S + data.number(60)]]),
    ('user hashes', b'user:', 250000, lambda data, key: [['HSET', key, *data.user_fields()]]),
    ('rankings', b'board:', 3000, lambda data, key: [['ZADD', key, *data.scored(data.spread(200))]]),
]


def measure(bench: Bench, tables: Tables, keys: int | None, quiet_s: float) -> None:
    """Growth of the resident memory, each data set in fresh servers. `keys` scales all sets: it stands for a million."""
    data = Data(bench.seed)
    dunlin = bench.products[-1]
    products = [*bench.products, dataclasses.replace(dunlin, name='compressed', lines=(*dunlin.lines, 'compress-values yes'))]
    ports = itertools.count(bench.port)
    filled = []
    with contextlib.ExitStack() as running:  # All servers stay up, so that they share one pause.
        for name, prefix, count, make in DATA_SETS:
            print(f'memory: {name}', file=sys.stderr)
            count = max(1, count * keys // 10 ** 6 if keys else count // QUICK_DIVISOR if bench.is_quick else count)
            requests = [encode(command) for _ in range(count) for command in make(data, prefix + data.id())]
            servers = [running.enter_context(Server(product, next(ports), bench.server_cpus, ['io-threads 1']))
                       for product in products]
            time.sleep(0.2)
            filled += [(name, count, server, server.rss_bytes()) for server in servers]
            for server in servers:
                server.fill(requests)
                if server.call('DBSIZE') != count:
                    raise Failure(f'{server.product.name} lacks keys of "{name}"')
        time.sleep(quiet_s)
        for name, count, server, idle_bytes in filled:
            tables.add('resident bytes a key', name, server.product.name, (server.rss_bytes() - idle_bytes) / count)
