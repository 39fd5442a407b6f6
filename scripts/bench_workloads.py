"""`scripts/bench --only workloads` and `--only data`: traffic and data that resemble production, for docs/performance.md."""
import contextlib
import dataclasses
import hashlib
import json
import pathlib
import random
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

Command = list[bytes]
Figures = dict[str, dict[str, list[float]]]  # {row: {kind of server: [a figure for each repeat]}}
Start = Callable[[str, list[str]], Any]  # A kind of server and further options give a Server of scripts/bench.
Pipe = Callable[[Any, Iterable[Command]], None]

RATE = 20000  # Requests a second without pipelining.
TEXT = pathlib.Path('/usr/share/common-licenses/GPL-3')  # English words that every Debian has.
LIMITER = "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], 60) end return n"


class Data:
    """Commands that make data sets. Equal in every run."""

    def __init__(self) -> None:
        self.random = random.Random(1)
        self.dictionary = re.findall(r'[a-z]+', TEXT.read_text().lower())

    def id(self) -> bytes:
        return self.random.randbytes(8).hex().encode()

    def number(self, below: int) -> bytes:
        return b'%d' % self.random.randrange(below)

    def words(self, least: int, most: int) -> bytes:
        return ' '.join(self.random.choices(self.dictionary, k=self.random.randint(least, most))).encode()

    def document(self, most_words: int) -> bytes:
        return b'{"id":"%s","at":17%s,"text":"%s"}' % (self.id(), self.number(10 ** 8), self.words(1, most_words))

    def session(self) -> Command:
        return [b'user', self.id(), b'name', self.words(1, 3), b'token', self.id() + self.id(), b'created', self.number(2 ** 31),
                b'seen', self.number(2 ** 31), b'visits', self.number(500), b'page', self.words(1, 4), b'role', self.words(1, 1),
                b'address', b'.'.join(self.number(256) for _ in range(4)), b'cart', self.document(70)]

    def scored(self, count: int) -> Command:
        return [word for _ in range(count) for word in (self.number(10 ** 6), self.id())]

    def strings(self, count: int, least: int, most: int) -> Iterator[Command]:
        for index in range(count):
            yield [b'SET', b'key:%012d' % index, self.random.randbytes(self.random.randint(least, most)), b'EX', b'86400']

    def application(self, count: int) -> Iterator[Command]:
        for index in range(count):
            yield [b'HSET', b'session:key:%012d' % index, *self.session()]
            yield [b'SADD', b'tags:key:%012d' % index, *(self.id() for _ in range(5))]
            yield [b'ZADD', b'recent:key:%012d' % index, *self.scored(10)]


@dataclasses.dataclass
class Workload:
    name: str
    keys: int
    distribution: str
    sizes: tuple[int, int]
    mix: str
    options: list[str] = dataclasses.field(default_factory=list)


CHURN = '80%SET __key__ __data__ EX 30, 20%GET __key__'
APPLICATION = ('50%HGETALL session:__key__, 18%SMEMBERS tags:__key__, 10%ZRANGE recent:__key__ 0 -1, '
               '5%HSET session:__key__ cart __data__, 3%SADD tags:__key__ __rand_int__, 2%ZADD recent:__key__ __rand_int__ last, '
               f'12%EVALSHA {hashlib.sha1(LIMITER.encode()).hexdigest()} 1 limit:__key__')
WORKLOADS = [
    Workload('read cache', 500000, 'zipf:1.21', (64, 480), '91%GET __key__, 9%SET __key__ __data__ EX 86400'),
    # Without rewrites, which other servers leave to a child whose CPU time is not counted.
    Workload('write churn', 100000, 'zipf:0.3', (512, 1548), CHURN, ['appendonly yes', 'auto-aof-rewrite-percentage 0']),
    Workload('counters', 300000, 'zipf:0.27', (64, 384),
             '37%GET __key__, 31%SET __key__ __data__ EX 120, 30%INCR count:__key__, 2%DEL __key__'),
    Workload('application', 50000, 'uniform', (200, 300), APPLICATION),
]
# Name, keys, and the command that makes one.
DATA_SETS: list[tuple[str, int, Callable[[Data], Command]]] = [
    ('JSON strings with a TTL', 300000, lambda data: [b'SET', b'post:' + data.id(), data.document(75), b'EX', b'86400']),
    ('counters with a TTL', 500000, lambda data: [b'SET', b'rate:' + data.id(), data.number(1000), b'EX', b'86400']),
    ('session hashes', 100000, lambda data: [b'HSET', b'session:' + data.id(), *data.session()]),
    ('sets of ids', 5000,
     lambda data: [b'SADD', b'follows:' + data.id(), *(data.id() for _ in range(data.random.randint(1, 400)))]),
    ('sorted sets of ids', 5000, lambda data: [b'ZADD', b'board:' + data.id(), *data.scored(data.random.randint(1, 400))]),
    ('lists of JSON jobs', 1000,
     lambda data: [b'RPUSH', b'queue:' + data.id(), *(data.document(20) for _ in range(data.random.randint(1, 800)))]),
]


def run(server: Any, words: list[str]) -> dict[str, float]:
    before = server.cpu_seconds()
    done = subprocess.run([*words, '-p', str(server.port), '--json', '-'], capture_output=True, text=True, timeout=120)
    spent = server.cpu_seconds() - before
    if done.returncode != 0:
        sys.exit(f'bench: {" ".join(words)} failed: {done.stderr[-500:]}')
    test = json.loads(done.stdout)['tests'][0]
    if test['dropped']:
        print(f'bench: {server.binary} did not keep up, and {test["dropped"]} requests were dropped', file=sys.stderr)
    return {'CPU us a request': spent * 1e6 / test['requests'], 'p99 ms': test['latency_us']['p99'] / 1000,
            'requests a second': test['rps']}


def measure_workloads(kinds: list[str], start: Start, pipe: Pipe, benchmark: list[str], repeats: int,
                      is_quick: bool) -> dict[str, Figures]:
    """Figures by what they measure. The servers of one workload run at the same time and take turns."""
    results: dict[str, Figures] = {}
    for load in WORKLOADS:
        keys = load.keys // 100 if is_quick else load.keys
        data = list(Data().application(keys) if load.mix == APPLICATION else Data().strings(keys, *load.sizes))
        words = [*benchmark, '--keys', str(keys), '--key-dist', load.distribution, '--data', 'random', '--mix', load.mix,
                 '--data-size', '%d-%d' % load.sizes, '--duration', '0.2' if is_quick else '2']
        with contextlib.ExitStack() as running:
            servers = {kind: running.enter_context(start(kind, load.options)) for kind in kinds}
            for server in servers.values():
                pipe(server, data)
                server.call(f'SCRIPT LOAD "{LIMITER}"'.encode())
            for row, pace in (load.name, ['--rps', str(RATE)]), (load.name + ' -P 16', ['-P', '16']):
                for repeat in range(repeats):
                    for kind in kinds[repeat % len(kinds):] + kinds[:repeat % len(kinds)]:
                        for title, figure in run(servers[kind], [*words, *pace, '--seed', str(repeat + 1)]).items():
                            results.setdefault(title, {}).setdefault(row, {}).setdefault(kind, []).append(figure)
    return results


def measure_data(kinds: list[str], start: Start, pipe: Pipe, is_quick: bool) -> dict[str, Figures]:
    """Growth of the resident memory, each data set in a fresh server."""
    rows: Figures = {}
    for name, keys, make in DATA_SETS:
        data = Data()
        commands = [make(data) for _ in range(keys // 100 if is_quick else keys)]
        with contextlib.ExitStack() as running:
            servers = {kind: running.enter_context(start(kind, [])) for kind in kinds}
            time.sleep(0.3)
            before = {kind: server.rss_bytes() for kind, server in servers.items()}
            for server in servers.values():
                pipe(server, commands)
            time.sleep(1)  # A table that is being resized gives its old half back.
            rows[name] = {kind: [(server.rss_bytes() - before[kind]) / len(commands)] for kind, server in servers.items()}
    return {'resident bytes a key': rows}
