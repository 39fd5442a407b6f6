"""Batches of random commands from the server's command table, alone, in transactions and in scripts.

An expiry time is either within seconds or a day away, so copies of the data can be compared without stopping the clock.
"""
import collections
import hashlib
import struct
import time

import grammar
import module_arguments

TAGS = [b'{%c}' % letter for letter in b'abcdef']
DAY_MS = 86400 * 1000
# They change the connection or the server, or actions.py sends them at a time of its choice.
LEFT_OUT_CATEGORIES = ('admin', 'connection', 'transaction')
LEFT_OUT = {'migrate', 'restore-asking', 'trimslots', 'flushall', 'flushdb', 'swapdb', 'script debug', 'script kill',
            'function kill', 'wait', 'waitaof'}
# The arguments are commands, each after its length. The keys in them are not declared.
RUN_ALL = b"""
local at = 1
while at <= #ARGV do
  local last = at + math.max(ARGV[at], 0)
  redis.pcall(unpack(ARGV, at + 1, last))
  at = last + 1
end"""
RESTORE = b"""
local payload = redis.call('DUMP', KEYS[1])
return payload and redis.call('RESTORE', string.sub(KEYS[1], 1, -2) .. ARGV[1], ARGV[2], payload, 'REPLACE')"""
LIBRARIES = {name: b"#!lua name=%s\nredis.register_function('%s', function(KEYS, ARGV) %s end)" % (name, name, RUN_ALL)
             for name in (b'one', b'two')}
STREAM_IDS = [b'%d-1' % number for number in range(1, 9)]
VALUES = {
    'timeout': [b'0.001', b'0.005'],
    'groupname': grammar.VALUES['group'],
    'consumername': grammar.VALUES['consumer'],
    'attributes': [b'{"year":1}', b''],
    'effort': [10, 50],
    'links': [16],
    'dim': [2],
    'function-code': list(LIBRARIES.values()),
    'function': list(LIBRARIES),
    'library-name': list(LIBRARIES),
    'sha1': [hashlib.sha1(script).hexdigest() for script in grammar.SCRIPTS],
    'stream-id': STREAM_IDS,
    'last-id': STREAM_IDS,
    'max_deleted_entry_id': STREAM_IDS,
    'idmp-duration': [3600, 86400],
}


def feature_of(command, words):
    if command.group == 'hash' and b'FIELDS' in words:
        return 'field persist' if command.name == 'hpersist' or b'PERSIST' in words else 'field expiry'
    if command.name in ('xnack', 'xcfgset', 'xidmprecord') or command.name == 'xadd' and {b'IDMP', b'IDMPAUTO'} & set(words):
        return 'newer streams'
    if command.name in ('xadd', 'xtrim') and b'ACKED' in words:  # With gaps it is logged with that option.
        return 'newer streams'
    if command.group == 'ft':
        return 'search'
    if command.group in ('ts', 'timeseries'):
        return 'time series'
    if command.group in module_arguments.VALUES:
        return 'JSON and sketches'
    return {'array': 'arrays', 'module': 'vector sets'}.get(command.group)


class Table:
    """The commands that take part, by group, and the others."""

    def __init__(self, connection):
        def category(name):
            return {command.decode().replace('|', ' ') for command in connection.call('ACL', 'CAT', name)}

        left_out = LEFT_OUT.union(*map(category, LEFT_OUT_CATEGORIES))
        # indexes.py makes and drops the indexes. A random FT.DROP would delete the banks.
        left_out |= {name for name in category('search') if not name.startswith('ft.sug')}
        self.writes = category('write') - left_out
        self.groups = collections.defaultdict(list)
        self.others = []
        for name, command in sorted(grammar.read_commands(connection).items()):
            if name not in left_out and not name.endswith('subscribe'):
                # Reads and deletions are drawn less often, so that values grow.
                may_grow = b'denyoom' in connection.call('COMMAND', 'INFO', name.replace(' ', '|'))[0][2]
                self.groups[command.group] += [command] * (6 if may_grow else 3 if name in self.writes else 1)
            else:
                self.others.append(command)


class Batches(grammar.Maker):
    def __init__(self, rng, table, plan, tags=TAGS):
        super().__init__(rng, self.key, disorder=0)
        self.table, self.plan, self.tags = table, plan, tags

    def batch(self):
        """Returns a hash tag, and commands for its slot. Most work on one key, so that they build on each other."""
        rng, groups = self.rng, self.table.groups
        self.tag, self.number = rng.choice(self.tags), rng.randrange(3)
        self.group = rng.choices(list(groups), [len(commands) for commands in groups.values()])[0]
        lines = self.opening()
        for _ in range(rng.choice([3, 10, 40])):
            self.command = rng.choice(groups[self.group if rng.random() < 0.95 else 'generic'])
            words = self.line(self.command)
            if feature_of(self.command, words) in (None, *self.plan.features):
                lines.append(words)
        if rng.random() < 0.2:
            lines.append(['EVAL', RESTORE, 1, self.key(), rng.randrange(3), rng.choice([0, 0, self.milliseconds()])])
        return self.tag, self.wrapped(lines)

    def opening(self):
        """States that chance alone seldom reaches."""
        rng, key = self.rng, self.key()
        if self.group == 'stream' and rng.random() < 0.3:
            return [['DEL', key], ['XGROUP', 'CREATE', key, 'g', 0, 'MKSTREAM'],
                    *(['XADD', key, entry, 'f', self.element()] for entry in STREAM_IDS[:6]),
                    ['XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 4, 'STREAMS', key, '>']]
        if self.group == 'hash' and 'field expiry' in self.plan.features and rng.random() < 0.3:
            return [['HSETEX', key, 'PX', rng.randrange(1, 400), 'FIELDS', 1, field, self.element()] for field in range(40)]
        feature = 'time series' if self.group == 'ts' else 'JSON and sketches'
        if self.group in module_arguments.VALUES and feature in self.plan.features and rng.random() < 0.4:
            return module_arguments.opening(self.group, key, rng.random() < 0.3)
        return []

    def wrapped(self, lines):
        form = self.rng.choice(['plain', 'plain', 'plain', 'transaction', 'script', 'function'])
        if form == 'plain':
            return lines
        if form == 'transaction':
            condition = self.rng.choice([[], [], [], ['XX', self.key()], ['IFNE', self.key(), 1]])
            return [['MULTI'], *lines, ['EXEC', *condition]]
        arguments = [1, self.key(), *(word for words in lines for word in (len(words), *words))]
        if form == 'script':
            return [['EVAL', self.rng.choice([b'', b'#!lua']) + RUN_ALL, *arguments]]
        return [['FUNCTION', 'LOAD', LIBRARIES[b'one']], ['FCALL', 'one', *arguments]]

    def key(self, _kind=''):
        rng = self.rng
        is_any = self.group == 'generic' or rng.random() < 0.01
        group = rng.choice(list(self.table.groups)) if is_any else self.group
        tag = self.tag if self.plan.is_cluster or rng.random() < 0.9 else rng.choice(self.tags)
        return b'%s%s:%d' % (tag, group.encode(), self.number if rng.random() < 0.7 else rng.randrange(3))

    def repetitions(self, command):
        is_bulk = command.name in self.table.writes and not command.has_movable_keys and self.rng.random() < 0.02
        if command.group == 'module':
            return 3  # The dimensions of a vector.
        is_bulk &= command.group != 'json'  # Each value may go to a thousand matches.
        return self.rng.choice([20, 140, 140, 600, 600, 4000]) if is_bulk else super().repetitions(command)

    def milliseconds(self):
        return self.rng.choice([1, 2, self.rng.randrange(1, 30), self.rng.randrange(1, 300), DAY_MS, 2 * DAY_MS])

    def element(self):
        rng, chance = self.rng, self.rng.random()
        if chance < 0.9:
            return rng.choice(grammar.MEMBERS)
        if chance < 0.97:
            return b'%d' % rng.choice([rng.randrange(200), (1 << rng.randrange(65)) - 1, -1 << rng.randrange(65)])
        size = rng.randrange(1 << rng.choice([7, 7, 10, 10, 13, 13, 15, 17] if chance < 0.9993 else [19, 21]))
        return rng.randbytes(size) if rng.random() < 0.5 else b'compressible %3d' % rng.randrange(999) * (size // 16)

    def plain_value(self, argument):
        rng, name = self.rng, argument.name.lower()
        if argument.token == b'BLOCK' or (name == 'milliseconds' and self.command.name == 'ts.read'):
            return rng.choice([1, 5])
        if argument.type == 'unix-time' or name in ('seconds', 'milliseconds', 'ttl'):
            ms = self.milliseconds() + (int(time.time() * 1000) - 2 if argument.type == 'unix-time' else 0)
            return ms if 'milli' in name or name == 'ttl' else max(1, ms // 1000)
        if name == 'count' and self.command.group == 'module':
            return self.count
        if name in ('db', 'destination-db'):
            return rng.randrange(self.plan.database_count)
        if name == 'blob':
            return struct.pack('<3f', rng.random(), rng.random(), rng.random())
        if name == 'id' and rng.random() < 0.8:
            return '>' if self.command.name == 'xreadgroup' and rng.random() < 0.7 else rng.choice(STREAM_IDS)
        if name in VALUES:
            return rng.choice(VALUES[name])
        # A count-min sketch with an error of 1e-7 takes gigabytes.
        if argument.type == 'double' and self.command.group != 'cms' and rng.random() < 0.3:
            return rng.choice([0.1, 19.99, 1e-7, 1e17, 'inf', '-0', rng.random()])
        value = super().plain_value(argument)
        if argument.type != 'string' or name in self.values:
            return value
        return b'%d' % rng.randrange(2 * self.count) if self.count > 3 else self.element()
