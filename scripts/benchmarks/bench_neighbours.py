"""`scripts/bench --only neighbours`: the latency of GETs while one client repeats a slow request on other slots.

Each server has its default threads and all CPUs, which it shares with the clients. It is a cluster of one node, so that
the slots of the keys are known: the slow requests use one slot, and no GET does.
"""
import binascii
import dataclasses
import itertools
import json
import socket
import subprocess
import time
from collections.abc import Callable, Sequence

from bench_report import Tables
from bench_servers import WAIT_MAX_S, Bench, Failure, Product, Server, Word, encode, wait_for

RATE = 2000  # GETs a second.
CONNECTIONS = 16
READ_KEYS = 20_000
FILL_STEP = 20_000
MARKER = encode(['ECHO', 'end-of-request'])
END = b'$14\r\nend-of-request\r\n'
P99, SLOW_RATE = 'p99 of the GETs, ms', 'requests a second of the slow client'

LOOP = "for i = 1, 0 + ARGV[1] do redis.call('HGET', KEYS[1], 'field:' .. i) end"
LIBRARY = f"#!lua name=bench\nredis.register_function('walk', function(KEYS, ARGV) {LOOP} end)"
# For each key: the arguments of the Lua call that adds element i.
COLLECTIONS = {
    'set': "'SADD', KEYS[1], 'member:' .. i",
    'set2': "'SADD', KEYS[1], 'member:' .. 2 * i",
    'zset': "'ZADD', KEYS[1], i * 7919 % 1000003, 'member:' .. i",
    'list': "'RPUSH', KEYS[1], i * 7919 % 1000003",
    'hash': "'HSET', KEYS[1], 'field:' .. i, 'value:' .. i",
    'stream': "'XADD', KEYS[1], '*', 'field', i",
    'geo': "'GEOADD', KEYS[1], 13 + i % 997 / 997, 52 + i % 991 / 991, 'place:' .. i",
}


@dataclasses.dataclass(frozen=True)
class Data:
    """The keys of the slow client."""
    tag: str
    keys: int  # Of the whole server.

    @property
    def elements(self) -> int:
        """Of each collection."""
        return max(100, self.keys // 10)

    def request(self, line: str) -> bytes:
        """@name is a key, and N the number of elements."""
        return encode([self.key(word[1:]) if word[0] == '@' else self.elements if word == 'N' else word
                       for word in line.split()])

    def key(self, name: str) -> str:
        return f'{{{self.tag}}}{name}'


def line(text: str) -> Callable[[Data], bytes]:
    return lambda data: data.request(text)


def transaction(data: Data) -> bytes:
    """Each of its commands is short."""
    commands = data.request('ZRANGESTORE @out @zset 0 499') * (data.elements // 500 + 1)
    return data.request('MULTI') + commands + data.request('EXEC')


def many_arguments(data: Data) -> bytes:
    return encode(['HMGET', data.key('hash'), *(f'field:{i}' for i in range(data.elements))])


KINDS: dict[str, Callable[[Data], bytes]] = {
    'KEYS with a pattern': line('KEYS *:12345*'),
    'KEYS *': line('KEYS *'),
    'SCAN with a large COUNT': lambda data: data.request(f'SCAN 0 MATCH *:12345* COUNT {data.keys // 3}'),
    'SUNION': line('SUNION @set @set2'),
    'SINTERSTORE': line('SINTERSTORE @out @set @set2'),
    'ZUNIONSTORE': line('ZUNIONSTORE @out 2 @zset @set'),
    'SORT': line('SORT @list LIMIT 0 10'),
    'HGETALL': line('HGETALL @hash'),
    'HMGET of many fields': many_arguments,
    'XRANGE': line('XRANGE @stream - +'),
    'GEOSEARCH': line('GEOSEARCH @geo FROMLONLAT 13.5 52.5 BYRADIUS 100 km ASC'),
    'COPY': line('COPY @zset @out REPLACE'),
    'DUMP': line('DUMP @hash'),
    'BITOP': line('BITOP XOR @out @bits @bits'),
    'LCS': line('LCS @text @text2 LEN'),
    'script': lambda data: encode(['EVAL', LOOP, 1, data.key('hash'), data.elements]),
    'function': line('FCALL walk 1 @hash N'),
    'transaction': transaction,
    'deep pipeline': lambda data: data.request('SRANDMEMBER @set 100') * (data.elements // 30),
}


def unread_tag() -> str:
    """A hash tag whose slot has none of the keys that are read."""
    def slot(name: str) -> int:
        return binascii.crc_hqx(name.encode(), 0) % 16384

    read = {slot(f'read:{n:012}') for n in range(READ_KEYS)}
    return next(tag for tag in (f'slow{n}' for n in itertools.count()) if slot(tag) not in read)


def fill(server: Server, data: Data) -> None:
    server.call('DEBUG', 'POPULATE', max(0, data.keys - READ_KEYS), 'key', 16)
    server.fill(encode(['SET', f'read:{n:012}', 'x' * 16]) for n in range(READ_KEYS))
    for name, add in COLLECTIONS.items():
        for first in range(0, data.elements, FILL_STEP):
            server.call('EVAL', f'for i = 0 + ARGV[1], 0 + ARGV[2] do redis.call({add}) end', 1, data.key(name), first + 1,
                        min(first + FILL_STEP, data.elements))
    text_len = int((data.elements * 100) ** 0.5)
    strings: list[Sequence[Word]] = [['SET', data.key('bits'), b'\x55' * 200 * data.elements],
                                     ['SET', data.key('text'), 'abc' * (text_len // 3)],
                                     ['SET', data.key('text2'), 'acbd' * (text_len // 4)], ['FUNCTION', 'LOAD', LIBRARY]]
    for words in strings:
        server.call(*words)


def run_request(connection: socket.socket, request: bytes, room: bytearray) -> None:
    connection.sendall(request + MARKER)
    skip_replies(connection, room)


def skip_replies(connection: socket.socket, room: bytearray) -> None:
    """Reads the replies up to that of MARKER, and parses nothing, so that the client takes little CPU time."""
    tail = b''
    while not tail.endswith(END):
        count = connection.recv_into(room)
        if count == 0 or (not tail and room.startswith(b'-')):
            raise Failure(f'the slow request has failed: {bytes(room[:min(count, 100)])!r}')
        tail = tail[-len(END):] + room[max(0, count - len(END)):count]


def measure_kind(bench: Bench, server: Server, request: bytes | None, seconds: float) -> dict[str, float]:
    """The first request is not measured: it shows that the request works, and lets the server learn what a script costs."""
    words = [bench.benchmark, *server.client_words, '-c', str(CONNECTIONS), '-r', str(READ_KEYS), '--rps', str(RATE),
             '--arrival', 'poisson', '--max-backlog', str(WAIT_MAX_S), '--duration', str(seconds), '--seed', str(bench.seed),
             '--json', '-', 'GET', 'read:__rand_int__']
    room, count = bytearray(1 << 20), 0
    with server.connect() as connection:
        if request:
            run_request(connection, request, room)
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as load:
            try:
                # A stalled server would delay the connections, and so the start of the measurement.
                wait_for(lambda: load.poll() is not None or
                         int(server.info('clients', 'connected_clients')) > CONNECTIONS + 1, 'the readers')
                began = ended = time.monotonic()
                while request and (count == 0 or ended < began + seconds):
                    run_request(connection, request, room)
                    count, ended = count + 1, time.monotonic()
                output, complaints = load.communicate(timeout=WAIT_MAX_S)
            finally:
                load.kill()
    if load.returncode != 0:
        raise Failure(f'the GETs have failed: {complaints[-400:]}')
    figures = {P99: json.loads(output)['tests'][0]['latency_us']['p99'] / 1000}
    return {**figures, SLOW_RATE: count / (ended - began)} if request else figures


def start(bench: Bench, product: Product, is_cluster: bool) -> Server:
    lines = ['enable-debug-command yes', *(['cluster-enabled yes'] if is_cluster else [])]
    return Server(product, bench.port, bench.server_cpus, lines)


def measure(bench: Bench, keys: int, kinds: Sequence[str], seconds: float, is_cluster: bool) -> tuple[Tables, list[str]]:
    """The figures, and what has failed. Another build of Dunlin gets a column of its own, and is no peer."""
    tables = Tables([product.name for product in bench.products if not product.is_dunlin or product is bench.products[-1]])
    data, failures = Data(unread_tag(), keys), []
    requests: dict[str, bytes | None] = {'no slow client': None}
    requests.update({kind: KINDS[kind](data) for kind in kinds})
    for repeat in range(bench.repeats):
        for product in bench.in_turn(repeat):
            with start(bench, product, is_cluster) as server:
                if is_cluster:
                    server.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
                    wait_for(server.is_in_cluster, 'the cluster')
                fill(server, data)
                for kind, request in requests.items():
                    try:
                        for title, figure in measure_kind(bench, server, request, seconds).items():
                            tables.add(title, kind, product.name, figure)
                    except (Failure, OSError) as failure:
                        failures.append(f'{kind} on {product.name}: {failure}')
    return tables, failures
