"""The keys that the sweep of scripts/bench works on, and the arguments of its requests."""
import base64
import hashlib
import json
import math
import re
import struct
from collections.abc import Callable, Sequence

from bench_data import Data
from bench_servers import Word, encode
from bench_workloads import LIMITER

READER = "return redis.call('GET', KEYS[1])"
LIBRARY = (f"#!lua name=bench\nredis.register_function('limit', function(KEYS) {LIMITER} end)\n"
           f"redis.register_function{{function_name='read', callback=function(KEYS) {READER} end, flags={{'no-writes'}}}}")
BASE64 = b'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/'
DIMENSIONS = 128
Commands = Sequence[Sequence[Word]]


class Arguments:
    """Each public method is a placeholder in bench_sweep.tsv. `size` is the number of elements in a key."""

    def __init__(self, data: Data, size: int, key_count: int) -> None:
        self.data, self.elements, self.key_count = data, size, key_count
        self.names = [data.id() for _ in range(key_count)]
        # A key has half of its members in common with the next one.
        self.pool = [b'%s:%d' % (data.words(1), data.number(10 ** 9)) for _ in range((key_count + 1) * size // 2)]
        self.texts = data.words(2000 + size)
        self.current = 0  # Index of the key of the request that is being made.
        self.payload = b''
        self.cursors = [b'0']

    def request(self, template: str, key_index: int) -> bytes:
        self.current = key_index % self.key_count
        return b''.join(encode([word for pattern in command.split() for word in self._expand(pattern)])
                        for command in template.split(' ; '))

    def _expand(self, pattern: str) -> list[bytes]:
        match = re.fullmatch(r'(.*)\{(\w+)(?:\*(\d+))?\}(.*)', pattern) if '{' in pattern else None
        if not match:
            return [pattern.encode()]
        before, name, times, after = match.groups()
        results = [getattr(self, name)() for _ in range(int(times or 1))]
        words = [word for result in results for word in (result if isinstance(result, list) else [result])]
        return [before.encode() + (word if isinstance(word, bytes) else str(word).encode()) + after.encode() for word in words]

    def members(self) -> list[bytes]:
        return self.pool[self.current * self.elements // 2:][:self.elements]

    def key(self) -> bytes:
        return b'key:' + self.names[self.current]

    def next(self) -> bytes:
        return b'key:' + self.names[(self.current + 1) % self.key_count]

    def any(self) -> bytes:
        return b'key:' + self.data.random.choice(self.names)

    def target(self) -> bytes:
        return b'target:' + self.names[self.current]

    def new(self) -> bytes:
        return b'new:' + self.data.id()

    def new_pair(self) -> list[bytes]:
        return [self.new(), self.value()]

    def member(self) -> bytes:
        return self.pool[self.current * self.elements // 2 + self.index()]

    def _piece(self, mean_bytes: int) -> bytes:
        start = self.data.number(2000)
        return self.texts[start:start + mean_bytes * 3 // 4 + self.data.number(mean_bytes // 2)]

    def first(self) -> bytes:
        return self.pool[self.current * self.elements // 2]

    def name(self) -> bytes:
        return self.names[self.current]

    def tagged(self) -> bytes:
        """A prefix for keys in one slot."""
        return b'key:{%s}' % self.names[self.current]

    def value(self) -> bytes:
        return self._piece(24)

    def text(self) -> bytes:
        return self._piece(3 * self.elements)

    def size(self) -> int:
        return self.elements

    def index(self) -> int:
        return self.data.number(self.elements)

    def bit(self) -> int:
        return self.data.number(self.elements * 800 - 64)

    def ttl(self) -> int:
        return 10000 + self.data.number(90000)

    def score(self) -> int:
        return self.data.number(10 ** 6)

    def slot(self) -> int:
        return self.data.number(16384)

    def entry(self) -> bytes:
        return b'%d-0' % (1 + self.index())

    def place(self) -> list[str]:
        return [f'{13 + self.data.random.random():.6f}', f'{52 + self.data.random.random() * 0.6:.6f}']

    def vector(self) -> bytes:
        return struct.pack(f'{DIMENSIONS}f', *struct.unpack(f'{DIMENSIONS}b', self.data.random.randbytes(DIMENSIONS)))

    def dump(self) -> bytes:
        return self.payload

    def cursor(self) -> bytes:
        return self.data.random.choice(self.cursors)

    def limiter(self) -> str:
        return LIMITER

    def limiter_sha(self) -> str:
        return hashlib.sha1(LIMITER.encode()).hexdigest()

    def reader(self) -> str:
        return READER

    def reader_sha(self) -> str:
        return hashlib.sha1(READER.encode()).hexdigest()

    def library(self) -> str:
        return LIBRARY


def dense(of: Arguments) -> Commands:
    """A dense HyperLogLog of about 1,000 * size elements, without sending them. Base64 packs 6 bits, from the other end."""
    per_register = 1000 * of.elements / 16384
    values = bytes(BASE64[max(0, math.ceil(math.log2(per_register / -math.log((i + 0.5) / 256))))] for i in range(256))
    registers = base64.b64decode(of.data.random.randbytes(16384).translate(values))[::-1]
    return [['SET', of.key(), b'HYLL' + bytes(11) + b'\x80' + registers]]


def stream(of: Arguments) -> Commands:
    adds: Commands = [['XADD', of.key(), f'{i + 1}-0', 'type', 'view', 'note', of.value()] for i in range(of.elements)]
    return [*adds, ['XGROUP', 'CREATE', of.key(), 'group', 0],
            ['XREADGROUP', 'GROUP', 'group', 'reader', 'COUNT', of.elements // 2, 'STREAMS', of.key(), '>']]


def each_member(command: str, words: Callable[[Arguments, bytes], Sequence[Word]]) -> Callable[[Arguments], Commands]:
    return lambda of: [[command, of.key(), *(word for member in of.members() for word in words(of, member))]]


def expiring(of: Arguments) -> Commands:
    return [['HSETEX', of.key(), 'EX', of.ttl(), 'FIELDS', 1, member, of.value()] for member in of.members()]


def many_keys(of: Arguments) -> Commands:
    return [['SET', of.new(), of.value(), 'EX', of.ttl()] if i % 2 else ['SET', of.new(), of.value()]
            for i in range(200 * of.elements // of.key_count)]


def document(of: Arguments) -> Commands:
    value = {'name': of.value().decode(), 'count': 1, 'on': True, 'list': list(range(of.elements)),
             'map': dict.fromkeys((member.decode() for member in of.members()), 1)}
    return [['JSON.SET', of.key(), '$', json.dumps(value)]]


def filled(create: Callable[[Arguments], Sequence[Word]],
           add: Callable[[Arguments], Commands]) -> Callable[[Arguments], Commands]:
    return lambda of: [create(of), *add(of)]


def series(of: Arguments) -> Commands:
    samples: Commands = [[of.key(), i + 1, of.score()] for i in range(of.elements)]
    return [['TS.CREATE', of.key(), 'DUPLICATE_POLICY', 'LAST', 'LABELS', 'name', of.name()],
            ['TS.MADD', *(word for sample in samples for word in sample)]]


def indexed(of: Arguments) -> Commands:
    """The keys together make `size` documents. All but the first FT.CREATE fail."""
    schema = 'text TEXT tag TAG score NUMERIC SORTABLE'.split()
    documents: Commands = [['HSET', of.new(), 'text', of.data.words(20), 'tag', of.data.number(10), 'score', of.score()]
                           for _ in range(of.current, of.elements, of.key_count)]
    return [['FT.CREATE', 'index', 'PREFIX', 1, 'new:', 'SCHEMA', *schema], *documents]


# The commands that make one key.
FIXTURES: dict[str, Callable[[Arguments], Commands]] = {
    'string': lambda of: [['SET', of.key(), of.text()]],
    'counter': lambda of: [['SET', of.key(), of.score()]],
    'bitmap': lambda of: [['SET', of.key(), bytes(50 * of.elements) + of.data.random.randbytes(50 * of.elements)]],
    'sparse': lambda of: [['PFADD', of.key(), *of.members()[:of.elements // 2]]],
    'dense': dense,
    'hash': each_member('HSET', lambda of, member: [member, of.value()]),
    'expiring': expiring,
    'list': each_member('RPUSH', lambda of, member: [member]),
    'set': each_member('SADD', lambda of, member: [member]),
    'integers': each_member('SADD', lambda of, _: [of.data.number(10 * of.elements)]),
    'zset': each_member('ZADD', lambda of, member: [of.score(), member]),
    'fractions': each_member('ZADD', lambda of, member: [repr(of.data.random.random() * 1e6), member]),
    'names': each_member('ZADD', lambda of, member: [0, member]),
    'geo': each_member('GEOADD', lambda of, member: [*of.place(), member]),
    'stream': stream,
    'events': lambda of: [['XADD', of.key(), f'{i + 1}-0', 'user', of.score()] for i in range(of.elements)],
    'array': lambda of: [['ARINSERT', of.key(), *of.members()]],
    'counts': each_member('ARINSERT', lambda of, _: [of.score()]),
    'readings': each_member('ARINSERT', lambda of, _: [repr(of.score() / 100)]),
    'vectors': lambda of: [['VADD', of.key(), 'FP32', of.vector(), member] for member in of.members()],
    'json': document,
    'bloom': filled(lambda of: ['BF.RESERVE', of.key(), '0.01', 2 * of.elements],
                    each_member('BF.MADD', lambda _, member: [member])),
    'cuckoo': filled(lambda of: ['CF.RESERVE', of.key(), 4 * of.elements],
                     lambda of: [['CF.INSERT', of.key(), 'ITEMS', *of.members()]]),
    'cms': filled(lambda of: ['CMS.INITBYDIM', of.key(), of.elements, 5],
                  each_member('CMS.INCRBY', lambda _, member: [member, 1])),
    'topk': filled(lambda of: ['TOPK.RESERVE', of.key(), 1 + of.elements // 10],
                   each_member('TOPK.ADD', lambda _, member: [member])),
    'tdigest': filled(lambda of: ['TDIGEST.CREATE', of.key()], each_member('TDIGEST.ADD', lambda of, _: [of.score()])),
    'series': series,
    'suggestions': lambda of: [['FT.SUGADD', of.key(), member, of.score()] for member in of.members()],
    'indexed': indexed,
    'few': lambda of: [['SET', of.new(), of.value()] for _ in range(of.current, of.elements, of.key_count)],
    'keys': many_keys,
    'cluster': many_keys,
    'production': lambda of: [['SET', of.key(), of.text()], ['RPUSH', of.key() + b':list', *of.members()]],
}
STRING_FIXTURES = ('string', 'counter', 'bitmap', 'sparse', 'dense')
KEYSPACE_FIXTURES = ('indexed', 'few', 'keys', 'cluster', 'production')  # Their keys are never written anew.
# For compare_speed.py: larger data would take too long to build, or change its encoding.
SIZE_MAX = {'keys': 500, 'cluster': 500, **dict.fromkeys(('sparse', 'vectors', 'topk', 'suggestions', 'production'), 1000)}
