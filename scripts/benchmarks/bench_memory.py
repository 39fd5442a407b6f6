"""`scripts/bench --only memory`: resident memory for data of eleven kinds, and for small collections."""
import contextlib
import dataclasses
import itertools
import sys
import time
import uuid
from collections.abc import Callable, Sequence

from bench_data import Data
from bench_report import Tables
from bench_servers import Bench, Failure, Product, Server, Word, encode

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


def devices(data: Data, key: bytes) -> Commands:
    names = [data.id() for _ in range(4)]
    commands: list[list[Word]] = [['HSET', key]]
    for name in names:
        commands[0] += [name, data.time_ms()]
        commands.append(['HEXPIRE', key, DAY_S + data.number(DAY_S), 'FIELDS', 1, name])
    return commands


def limiter(data: Data, key: bytes, count: int = 5) -> Commands:
    """A sliding window. Each member is the time of a request, with a suffix that makes it unique."""
    times_ms = itertools.accumulate((1 + data.number(500) for _ in range(count - 1)), initial=data.time_ms())
    commands: list[list[Word]] = [['ZADD', key, at_ms, b'%d-%s' % (at_ms, data.id()[:8])] for at_ms in times_ms]
    commands.append(['EXPIRE', key, DAY_S])
    return commands


def recent(data: Data, key: bytes, count: int = 10) -> Commands:
    return [['LPUSH', key, data.number(10 ** 7)] for _ in range(count)]


def shrunk(commands: Commands, removal: Sequence[Word], count: int) -> Commands:
    return list(commands) + [removal] * count


def cart(data: Data, key: bytes) -> Commands:
    return [['HINCRBY', key, b'sku:%d' % data.number(10 ** 6), 1 + data.number(3)] for _ in range(5)]


def few_ids(data: Data, key: bytes) -> Commands:
    return [['SADD', key, *(data.number(10 ** 8) for _ in range(data.spread(2)))]]


# Name, prefix of the keys, their number, and the commands that make one.
DataSet = tuple[str, bytes, int, Callable[[Data, bytes], Commands]]
DATA_SETS: list[DataSet] = [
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
SMALL_SETS: list[DataSet] = [
    ('hashes of 4 fields with TTLs', b'devices:', 200000, devices),
    ('lists of 10 ids', b'recent:', 200000, recent),
    ('hashes of 5 product ids with counts', b'cart:', 200000, cart),
    ('sorted sets of 5 timestamps', b'limit:', 200000, limiter),
    ('sets of integer ids, mostly small', b'groups:', 200000, few_ids),
]
OTHER_SMALL_SETS: list[DataSet] = [
    ('sets of 5 tags', b'tags:', 100000, lambda data, key: [['SADD', key, *data.words(5).split()]]),
    ('sorted sets of 10 scores', b'top:', 100000, lambda data, key: [['ZADD', key, *data.scored(10)]]),
    ('lists of 20 ids, shrunk to 10', b'recent:', 100000,
     lambda data, key: shrunk(recent(data, key, 20), ['RPOP', key], 10)),
    ('sorted sets of 10 timestamps, shrunk to 5', b'limit:', 100000,
     lambda data, key: shrunk(limiter(data, key, 10), ['ZPOPMIN', key], 5)),
]
# All keys get their first element, then their second, and so on. Each step leaves gaps where the keys were before.
GROWN_SETS: list[DataSet] = [
    ('sets of 1 to 6 UUIDs', b'tokens:', 200000,
     lambda data, key: [['SADD', key, str(uuid.UUID(bytes=data.random.randbytes(16)))] for _ in range(1 + data.number(6))]),
    ('lists of 8 short texts', b'notes:', 200000, lambda data, key: [['RPUSH', key, data.words(3)] for _ in range(8)]),
    ('sets of some 50 numbers', b'likes:', 50000,
     lambda data, key: [['SADD', key, data.number(10 ** 8)] for _ in range(data.spread(40))]),
]
TABLES = {'resident bytes a key': DATA_SETS, 'resident bytes a small collection': SMALL_SETS,
          'resident bytes a key, other small collections': OTHER_SMALL_SETS,
          'resident bytes a key, grown an element at a time': GROWN_SETS}


def measure(bench: Bench, tables: Tables, keys: int | None, quiet_s: float) -> None:
    """`keys` scales all data sets: it stands for a million."""
    data = Data(bench.seed)
    dunlin = bench.products[-1]
    compressed = dataclasses.replace(dunlin, name='compressed', lines=(*dunlin.lines, 'compress-values yes'))
    scale = keys or 10 ** 6 // (QUICK_DIVISOR if bench.is_quick else 1)
    for title, data_sets in TABLES.items():
        scaled = [(name, prefix, max(1, count * scale // 10 ** 6), make) for name, prefix, count, make in data_sets]
        products = [*bench.products, compressed] if data_sets is DATA_SETS else bench.products
        for name, product, figure in growth(bench, products, data, scaled, quiet_s, in_turns=data_sets is GROWN_SETS):
            tables.add(title, name, product, figure)


def growth(bench: Bench, products: Sequence[Product], data: Data, data_sets: list[DataSet],
           quiet_s: float, in_turns: bool = False) -> list[tuple[str, str, float]]:
    """Growth of the resident memory for a key, by data set and product. Each data set is in fresh servers."""
    ports = itertools.count(bench.port)
    filled = []
    with contextlib.ExitStack() as running:  # All servers stay up, so that they share one pause.
        for name, prefix, count, make in data_sets:
            print(f'memory: {name}', file=sys.stderr)
            by_key = [list(map(encode, make(data, prefix + data.id()))) for _ in range(count)]
            groups = itertools.zip_longest(*by_key) if in_turns else by_key
            requests = [request for each in groups for request in each if request]
            servers = [running.enter_context(Server(product, next(ports), bench.server_cpus, ['io-threads 1']))
                       for product in products]
            if make is devices:
                servers = [server for server in servers if server.knows('HTTL', 'absent', 'FIELDS', 1, 'field')]
            time.sleep(0.2)
            filled += [(name, count, server, server.rss_bytes()) for server in servers]
            for server in servers:
                server.fill(requests)
                if server.call('DBSIZE') != count:
                    raise Failure(f'{server.product.name} lacks keys of "{name}"')
        time.sleep(quiet_s)
        figures = [(name, server.product.name, (server.rss_bytes() - idle_bytes) / count)
                   for name, count, server, idle_bytes in filled]
    return figures
