"""Random command lines, made from what the server itself says about its commands (COMMAND DOCS).

A new command, or a new option, takes part without a line here. Values fit their arguments' names most of the time, so
that commands do something; now and then they do not, options come twice or in another order, and a value is a keyword.
"""
import time

import module_arguments

KEYWORDS = [b'STREAMS', b'STORE', b'STOREDIST', b'GET', b'BY', b'LIMIT', b'COUNT', b'KEYS', b'GROUP', b'WEIGHTS',
            b'AGGREGATE', b'REPLACE', b'WITHSCORES', b'BLOCK', b'NOACK', b'MATCH', b'DB', b'AUTH', b'IDLE', b'ALPHA']
MEMBERS = [b'a', b'b', b'c', b'0', b'1', b'2', b'17', b'-3', b'1.5', b'x' * 70, b'y' * 300, b'']
NUMBERS = [0, 0, 1, 1, 1, 2, 2, 3, 5, 8, -1, -1, -2, -3, 100, 1000]
SCRIPTS = [
    b"return redis.call('get', KEYS[1] or 'none')",
    b"for i, k in ipairs(KEYS) do redis.pcall('rpush', k, i, 'x') end return #ARGV",
    b"for i, k in ipairs(KEYS) do redis.pcall('del', k) end return redis.status_reply('DONE')",
    b"local r = redis.pcall('hgetall', KEYS[1] or 'none') return type(r)",
]
# What each word in an argument's name stands for.
VALUES = {
    'timeout': [b'0.01', b'0.02'],
    'milliseconds': [b'1', b'3', b'20', b'500'],
    'seconds': [b'1', b'1', b'2'],
    'ttl': [b'0', b'5', b'1000'],
    'group': [b'g', b'g', b'h'],
    'consumer': [b'c', b'c', b'd'],
    'id': [b'$', b'>', b'0', b'0-0', b'1-1', b'*', b'-', b'+', b'5-1', b'9-9'],
    'min': [b'-inf', b'0', b'(1', b'-5'],
    'max': [b'+inf', b'9', b'(5', b'1000'],
    'start': [b'-', b'0', b'-5', b'1'],
    'end': [b'+', b'-1', b'5', b'100'],
    'encoding': [b'u8', b'i16', b'u1', b'i64'],
    'bit': [b'0', b'1'],
    'offset': [b'0', b'1', b'7', b'100', b'5000'],
    'cursor': [b'0', b'0', b'5'],
    'db': [b'0', b'1', b'2'],
    'index': [b'0', b'1', b'2', b'-1'],
    'longitude': [b'1', b'1.01', b'13.4', b'-70'],
    'latitude': [b'1', b'1.01', b'52.5', b'-30'],
    'radius': [b'10', b'1000', b'9999'],
    'script': SCRIPTS,
    'threshold': [b'1', b'3', b'100'],
    'percentage': [b'0', b'50'],
    'serialized': [b'junk'],
    'operation': [b'AND', b'OR', b'XOR', b'NOT'],
    'min_idle_time': [b'0', b'1'],
    'min-idle-time': [b'0', b'1'],
    'channel': [b'ch1', b'ch2'],
    'shardchannel': [b'ch1', b'ch2'],
}
LEXICAL = {'min': [b'-', b'[a', b'(b'], 'max': [b'+', b'[z', b'(b']}
# Where several arguments mean the same, the key's type is known by the group.
KINDS = {'string': 's', 'bitmap': 's', 'list': 'l', 'set': 'e', 'sorted-set': 'z', 'geo': 'z', 'hash': 'h', 'stream': 'x',
         'hyperloglog': 'p', 'array': 'r'}


def pairs(reply):
    return {reply[i].decode(): reply[i + 1] for i in range(0, len(reply), 2)}


class Argument:
    def __init__(self, reply):
        fields = pairs(reply)
        self.name = fields['name'].decode()
        self.type = fields['type'].decode()
        self.token = fields.get('token')
        flags = fields.get('flags', [])
        self.is_optional = b'optional' in flags
        self.is_multiple = b'multiple' in flags
        self.has_tokens = b'multiple_token' in flags
        self.children = [Argument(child) for child in fields.get('arguments', [])]


    def has_movable_key(self, is_behind=False):
        """Whether where a key stands depends on other arguments."""
        is_behind = is_behind or self.is_optional or self.token is not None
        return (self.name == 'numkeys' or self.type == 'key' and is_behind or
                any(child.has_movable_key(is_behind) for child in self.children))


class Command:
    def __init__(self, words, fields):
        self.words = [word.encode() for word in words]
        self.name = ' '.join(words)
        self.group = self.name.split('.')[0] if '.' in self.name else fields['group'].decode()
        self.arguments = [Argument(reply) for reply in fields.get('arguments', [])]
        self.has_movable_keys = any(argument.has_movable_key() for argument in self.arguments)


def read_commands(connection):
    """All commands and subcommands of a server: {name: Command}."""
    found = {}
    for name, reply in pairs(connection.call('COMMAND', 'DOCS')).items():
        fields = pairs(reply)
        subcommands = pairs(fields.get('subcommands', []))
        for full, more in subcommands.items():
            command = Command(full.split('|'), pairs(more))
            found[command.name] = command
        if not subcommands:
            found[name] = Command([name], fields)
    return found


class Maker:
    """Makes the words of one command after the other. `keys(kind)` names a key: kind is a letter of KINDS or ''."""

    def __init__(self, rng, keys, disorder=0.03):
        self.rng, self.keys, self.disorder = rng, keys, disorder

    def line(self, command):
        self.kind = KINDS.get(command.group, '')
        self.values = {**VALUES, **LEXICAL} if 'lex' in command.name else {**VALUES, **module_arguments.VALUES.get(command.group, {})}
        self.count = self.repetitions(command)
        arguments = list(command.arguments)
        if self.happens():
            arguments += self.rng.choices(arguments, k=1) if arguments else []  # An option twice.
        if self.happens():
            self.rng.shuffle(arguments)
        words = list(command.words)
        for argument in arguments:
            words += self.words_of(argument)
        if self.happens() and len(words) > 2:
            words[self.rng.randrange(1, len(words))] = self.rng.choice(KEYWORDS)
        if self.happens() and len(words) > 2:
            del words[self.rng.randrange(1, len(words))]
        return words

    def repetitions(self, command):
        return self.rng.choice([1, 1, 2, 2, 3])

    def happens(self):
        return self.rng.random() < self.disorder

    def words_of(self, argument):
        if argument.is_optional and self.rng.random() < 0.6:
            return []
        words = [] if argument.token is None else [argument.token]
        if argument.type == 'pure-token':
            return words
        for index in range(self.count if argument.is_multiple else 1):
            if index > 0 and argument.has_tokens:
                words.append(argument.token)
            words += self.value_of(argument)
        return words

    def value_of(self, argument):
        if argument.type == 'oneof':
            return self.words_of(self.rng.choice(argument.children))
        if argument.type == 'block':
            return [word for child in argument.children for word in self.words_of(child)]
        if argument.type == 'key':
            return [self.keys(self.kind)]
        return [self.rng.choice(KEYWORDS) if self.happens() else self.plain_value(argument)]

    def plain_value(self, argument):
        rng = self.rng
        if argument.name in ('numkeys', 'numfields', 'numids'):
            return b'%d' % (rng.choice(NUMBERS) if self.happens() else self.count)
        if argument.type == 'unix-time':
            now = time.time() + rng.choice([-1, 1, 1, 2])
            return b'%d' % (now * 1000 if 'milli' in argument.name else now)
        name = argument.name.lower()
        for part in [name, *name.replace('-', '_').split('_')]:
            if part in self.values and (argument.type != 'integer' or part not in ('min', 'max', 'start', 'end', 'id')):
                return rng.choice(self.values[part])
        if argument.type == 'integer':
            return b'%d' % rng.choice(NUMBERS)
        if argument.type == 'double':
            return b'%g' % rng.choice([0, 1, 1.5, -2, 1e9])
        if argument.type == 'pattern':
            return rng.choice([b'*', b'a*', self.keys('')[:-1] + b'*', b'nosort'])
        return rng.choice(MEMBERS)
