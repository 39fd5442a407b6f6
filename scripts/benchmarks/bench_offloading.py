"""`scripts/bench --only offloading`: what offloading adds to the CPU time of a request when many clients are waiting.

Each kind of request grows until the server offloads it, so it is just above `offload-threshold`, where the overhead
matters most. Then 300 clients repeat it, with the default threshold and with offloading turned off.
"""
import contextlib
import os
import socket
from collections.abc import Callable, Sequence

from bench_neighbours import LOOP, MARKER, skip_replies
from bench_report import print_table
from bench_servers import Bench, Failure, Server, Word, encode

CLIENTS = 300
SIZE_MIN, SIZE_MAX, GROWTH = 200, 1_000_000, 1.15
PROBES = 4

# Creates the keys for a request of some size under a hash tag, and returns the request. Sizes only grow.
Kind = Callable[[Server, str, int], bytes]


def add_elements(server: Server, key: str, size: int, arguments: str) -> str:
    """`arguments` are those of the Lua call that adds element i."""
    server.call('EVAL', f'for i = 1, 0 + ARGV[1] do redis.call({arguments}) end', 1, key, size)
    return key


def make_set(server: Server, key: str, size: int) -> str:
    return add_elements(server, key, size, "'SADD', KEYS[1], 'member:' .. i")


def make_hash(server: Server, key: str, size: int) -> str:
    return add_elements(server, key, size, "'HSET', KEYS[1], 'field:' .. i, i")


def make_sorted_set(server: Server, key: str, size: int) -> str:
    return add_elements(server, key, size, "'ZADD', KEYS[1], i * 7919 % 1000003, 'member:' .. i")


def sintercard(server: Server, tag: str, size: int) -> bytes:
    return encode(['SINTERCARD', 2, make_set(server, tag + 'a', size), make_set(server, tag + 'b', size + 1)])


def zunionstore(server: Server, tag: str, size: int) -> bytes:
    return encode(['ZUNIONSTORE', tag + 'out', 1, make_sorted_set(server, tag + 'zset', size)])


def sunion(server: Server, tag: str, size: int) -> bytes:
    """Its reply is long."""
    return encode(['SUNION', make_set(server, tag + 'a', size), make_set(server, tag + 'b', size + 1)])


def exists(server: Server, _tag: str, size: int) -> bytes:
    """Its keys are in many slots."""
    server.call('DEBUG', 'POPULATE', size)
    return encode(['EXISTS', *(f'key:{i}' for i in range(size))])


def transaction(server: Server, tag: str, size: int) -> bytes:
    command: list[Word] = ['ZRANGESTORE', tag + 'out', make_sorted_set(server, tag + 'zset', SIZE_MIN), 0, -1]
    return encode(['MULTI']) + encode(command) * (size // SIZE_MIN) + encode(['EXEC'])


def script(server: Server, tag: str, size: int) -> bytes:
    return encode(['EVAL', LOOP, 1, make_hash(server, tag + 'hash', size), size])


# With the number of hash tags that the clients are spread over.
KINDS: dict[str, tuple[Kind, int]] = {
    'SINTERCARD of the same keys': (sintercard, 1),
    'SINTERCARD in 30 slots': (sintercard, 30),
    'ZUNIONSTORE of the same keys': (zunionstore, 1),
    'ZUNIONSTORE in 30 slots': (zunionstore, 30),
    'SUNION of the same keys': (sunion, 1),
    'EXISTS of many keys': (exists, 1),
    'transaction on the same keys': (transaction, 1),
    'script on the same key': (script, 1),
}


def offloaded_count(server: Server) -> int:
    return int(server.info('stats', 'offloaded_requests'))


def send_in_turn(connections: Sequence[socket.socket], requests: Sequence[bytes], rounds: int) -> None:
    """Each connection sends its next request as soon as its reply has been read."""
    room = bytearray(1 << 20)
    marked = [request + MARKER for request in requests]
    for number in range(rounds + 1):
        for index, connection in enumerate(connections):
            if number > 0:
                skip_replies(connection, room)
            if number < rounds:
                connection.sendall(marked[index % len(marked)])


def smallest_offloaded_size(server: Server, kind: Kind) -> int:
    size = SIZE_MIN
    with server.connect() as connection:
        while size <= SIZE_MAX:
            request = kind(server, '{0}', size)
            send_in_turn([connection], [request], 1)  # The server learns what a script costs.
            before = offloaded_count(server)
            send_in_turn([connection], [request], PROBES)
            if offloaded_count(server) - before == PROBES:
                return size
            size = int(size * GROWTH)
    raise Failure('the request is never offloaded')


def measure_kind(server: Server, name: str, rounds: int, repeats: int) -> dict[str, float]:
    """The two settings alternate, and the lowest time of each counts."""
    kind, tag_count = KINDS[name]
    size = smallest_offloaded_size(server, kind)
    requests = [kind(server, f'{{{tag}}}', size) for tag in range(tag_count)]
    threshold = int(server.call('CONFIG', 'GET', 'offload-threshold')[1])
    times_us: dict[int, list[float]] = {threshold: [], -1: []}
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(server.connect()) for _ in range(CLIENTS)]
        send_in_turn(connections, requests, 1)
        before = offloaded_count(server)
        for setting in [threshold, -1] * repeats:
            server.call('CONFIG', 'SET', 'offload-threshold', setting)
            began = server.cpu_seconds()
            send_in_turn(connections, requests, rounds)
            times_us[setting].append((server.cpu_seconds() - began) * 1e6 / (rounds * CLIENTS))
    with_pool, without = min(times_us[threshold]), min(times_us[-1])
    return {'size': size, '% offloaded': 100 * (offloaded_count(server) - before) / (repeats * rounds * CLIENTS),
            'CPU µs a request': with_pool, 'with offload-threshold -1': without, 'ratio': with_pool / without}


def measure(bench: Bench, names: Sequence[str]) -> tuple[dict[str, dict[str, dict[str, float]]], list[str]]:
    """Prints a table for each build of Dunlin. Returns the figures, and what has failed."""
    figures: dict[str, dict[str, dict[str, float]]] = {}
    failures = []
    for product in (product for product in bench.products if product.is_dunlin):
        title = f'{product.name}, {CLIENTS} clients'
        rows = figures[title] = {}
        for name in names:
            try:
                with Server(product, bench.port, os.sched_getaffinity(0), ['enable-debug-command yes']) as server:
                    rows[name] = measure_kind(server, name, 1 if bench.is_quick else 4, bench.repeats)
            except (Failure, OSError) as failure:
                failures.append(f'{name} on {product.name}: {failure}')
        if rows:
            print_table([title, *next(iter(rows.values()))],
                        [[name, *(f'{figure:.2f}' if column == 'ratio' else f'{figure:,.0f}' for column, figure in row.items())]
                         for name, row in rows.items()])
    return figures, failures
