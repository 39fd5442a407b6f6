"""A large value of each type, and command lines that use much of it."""
import contextlib
import types

from commands import Batches
from plan import MB
from resp import ReplyError

# Lua that adds the element `v` with the number `n`.
ADDITIONS = {
    'string': "'APPEND', k, v", 'bitmap': "'APPEND', k, v", 'list': "'RPUSH', k, v", 'set': "'SADD', k, v",
    'hash': "'HSET', k, n, v", 'ts': "'TS.ADD', k, n, math.sin(n), 'LABELS', 'k', 1",
    'sorted-set': "'ZADD', k, n % 9, v", 'geo': "'GEOADD', k, 1 + n % 997 / 1e5, 1, v", 'stream': "'XADD', k, n .. '-1', 'f', v",
    'array': "'ARSET', k, n, v", 'json': """'JSON.ARRAPPEND', k, '$', '{"a":"' .. v .. '","n":1,"b":[1],"t":true}'""",
    'module': """'VADD', k, 'VALUES', 3, n % 7, n % 11, n, n, 'EF', 10, 'SETATTR', '{"a":"' .. v .. '"}'""",
}
# The same types with their other parts: long names, expiry times, pending entries.
VARIANTS = {
    'hash': "'HSETEX', k, 'EX', 99999, 'FIELDS', 1, v, n",
    'stream': ADDITIONS['stream'] + ") redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', k, '>'",
    'json': """'JSON.ARRAPPEND', k, '$', '{"' .. v .. '":{"a":"","n":1}}'""",
    'module': "'VADD', k, 'VALUES', 3, n % 7, n % 11, n, v, 'EF', 10",
    'array': "'ARSET', k, n * 5, v",
}
SKETCHES = {
    'bf': lambda size: ['BF.RESERVE', 0.01, size * 2 // 3], 'cf': lambda size: ['CF.RESERVE', size * 2 // 3],
    'cms': lambda size: ['CMS.INITBYDIM', size // 8, 2], 'topk': lambda size: ['TOPK.RESERVE', 9, size // 16, 2, 0.9],
    'tdigest': lambda size: ['TDIGEST.CREATE', 'COMPRESSION', 1000], 'hyperloglog': lambda size: ['PFADD', *range(9999)],
}
GROUPS = [*ADDITIONS, *SKETCHES]
WHOLE = {'start': 0, 'stop': -1, 'end': -1, 'min': '-inf', 'max': '+inf', 'longitude': 1, 'latitude': 1, 'group': 'g',
         'min-idle-time': 0, 'radius': 9999, 'width': 9999, 'height': 9999, 'cursor': 0}
PATHS = ['$', '$[*]', '$..a', '$..n', '$..*', '$[*].b', '$[*].t', '$[*].new', '$[?(@.n==1)].a', '$[0].a']
ELEMENTS = ('member', 'member1', 'member2', 'field', 'element', 'pivot', 'item', 'id', 'index')


class LargeValue:
    def __init__(self, rng, group, size, element_size):
        self.group, self.size, self.element_size = group, size, element_size
        padding = b'.' * rng.choice([0, 0, 300])  # Many effects repeat the name.
        self.key, self.target = b'{k}large' + padding, b'{k}result' + padding
        self.is_variant = group in VARIANTS and rng.random() < 0.5
        self.is_compressible = rng.random() < 0.3
        self.text = 'ab' * (element_size // 2) if self.is_compressible else rng.randbytes(element_size // 2).hex()
        self.count = 4

    def __str__(self):
        return f'{self.group}{" (variant)" * self.is_variant} of {self.size // MB} MB in elements of {self.element_size}'

    def build(self, call):
        """As far as the server has the memory."""
        call('DEL', self.key, self.target)
        count, step = 0, max(1, MB // (self.element_size + 64))
        addition = (VARIANTS if self.is_variant else ADDITIONS).get(self.group)
        with contextlib.suppress(ReplyError):
            if self.group in SKETCHES:
                name, *arguments = SKETCHES[self.group](self.size)
                call(name, self.key, *arguments)
            elif self.group == 'json':
                call('JSON.SET', self.key, '$', '[]')
            elif self.group == 'stream':
                call('XGROUP', 'CREATE', self.key, 'g', 0, 'MKSTREAM')
            for _ in range(self.size // max(MB, self.element_size) if addition else 0):
                call('EVAL', f'for n = ARGV[1], ARGV[1] + {step - 1} do local k, v = KEYS[1], n .. ARGV[2] '
                     f'redis.call({addition}) end', 1, self.key, count, self.text)
                count += step
        self.count = max(count, 4)

    def name_of(self, number):
        """What a command calls an element."""
        if self.group == 'stream':
            return f'{number}-1'
        has_long_names = self.is_variant if self.group in ('hash', 'module') else self.group in ('set', 'sorted-set', 'geo')
        return f'{number}{self.text * has_long_names}'


class Lines(Batches):
    """Arguments that select much of the value: by a range, or by naming many of its elements."""

    def __init__(self, rng, table, value):
        super().__init__(rng, table, types.SimpleNamespace(database_count=1))
        self.value, self.number, self.may_name_many = value, 0, False

    def key(self, _kind=''):
        return self.value.key

    def line(self, command):
        self.command, self.number = command, self.rng.choice([0, 0, 0, self.value.count])
        return super().line(command)

    def lines_with_each_option(self, command, least):
        """Each line after the first ones has a keyword that none before it had."""
        missing = {token for argument in command.arguments for token in tokens_of(argument)}
        for attempt in range(40):
            self.may_name_many = attempt < least
            words = self.line(command)
            if attempt < least or missing & set(words):
                missing -= set(words)
                yield words

    def repetitions(self, command):
        if command.group == 'module':
            return 3
        repeats_key = any(argument.is_multiple and has_key(argument) for argument in command.arguments)
        if self.may_name_many and not repeats_key and command.group not in ('json', 'generic') and self.rng.random() < 0.5:
            return min(self.value.count, 30000, 1 + self.value.size // 3 // len(self.value.name_of(0)))
        return self.rng.choice([1, 2])

    def milliseconds(self):
        return 10 ** 8 if self.rng.random() < 0.8 else 0

    def element(self):
        return self.value.text if self.count <= 3 and self.rng.random() < 0.3 else super().element()

    def value_of(self, argument):
        is_target = argument.type == 'key' and (argument.token or argument.name.startswith(('dest', 'dst')))
        return [self.value.target] if is_target else super().value_of(argument)

    def plain_value(self, argument):
        rng, group, name, count = self.rng, self.command.group, argument.name.lower(), self.value.count
        if self.count <= 3 and rng.random() < 0.1:
            return super().plain_value(argument)
        if 'lex' in self.command.name and name in ('min', 'max'):
            return '-+'[name == 'max']
        if name == 'count' and argument.token != b'VALUES' and (group != 'module' or argument.is_optional):
            return rng.choice([count - 1, count, count // 4, -count if 'rand' in self.command.name else count])
        if name in ('start', 'end') and group in ('stream', 'array', 'module') and self.count <= 3:
            return ((0, 5 * count) if group == 'array' else '-+')[name == 'end']
        if name == 'path':
            return rng.choice(PATHS)
        if name == 'value' and group == 'json' and rng.random() < 0.5:
            return f'"{self.value.text}"'
        if name in ELEMENTS and not self.command.name.startswith('xread'):
            self.number += 1
            return self.value.name_of(self.number - 1)
        if name in WHOLE and (self.count <= 3 or name not in ('start', 'end')):
            return WHOLE[name]
        return super().plain_value(argument)


class LongLines(Lines):
    """Names and other texts of one size, for commands that have no large value to work on."""

    def plain_value(self, argument):
        return b'x' * self.value.element_size if argument.type in ('string', 'pattern') else super().plain_value(argument)


def tokens_of(argument):
    return [argument.token] * (argument.token is not None) + [token for child in argument.children for token in tokens_of(child)]


def has_key(argument):
    return argument.type == 'key' or any(map(has_key, argument.children))
