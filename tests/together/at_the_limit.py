"""A round in a real control group: every command of one group runs on a large value in a full server, beside saves, a replica
and a subscriber that does not read. Administrative commands follow, and the server starts again from its files.
No process may end by itself, so a debug build also fails a command that grows without asking. Needs root."""
import collections
import contextlib
import random
import types

from cgroup import Cgroup
from commands import Batches
from deployment import wait_for
from load import exchange
from plan import MB, PATIENCE_S
from resp import Closed, ReplyError, encode

SUBSCRIBER_LIMIT = 32 * MB  # The default of client-output-buffer-limit.
KEY = b'large'
FILES = {
    'a dump': {},
    'an append-only file': {'appendonly': 'yes'},
    'an append-only file without preamble': {'appendonly': 'yes', 'aof-use-rdb-preamble': 'no'},
}
# Lua that adds the element `v` with the number `n`.
ADDITIONS = {
    'string': "'APPEND', k, v", 'bitmap': "'APPEND', k, v", 'list': "'RPUSH', k, v", 'set': "'SADD', k, v",
    'hash': "'HSET', k, n, v",
    'sorted-set': "'ZADD', k, n % 9, v", 'geo': "'GEOADD', k, 1 + n % 997 / 1e5, 1, v", 'stream': "'XADD', k, '*', 'f', v",
    'array': "'ARSET', k, n, v", 'json': """'JSON.ARRAPPEND', k, '$', '{"a":"' .. v .. '","n":1}'""",
    'module': """'VADD', k, 'VALUES', 3, n % 7, n % 11, n, n, 'EF', 10, 'SETATTR', '{"a":"' .. v .. '"}'""",
}
SKETCHES = {
    'bf': lambda size: ['BF.RESERVE', KEY, 0.01, size * 2 // 3], 'cf': lambda size: ['CF.RESERVE', KEY, size * 2 // 3],
    'cms': lambda size: ['CMS.INITBYDIM', KEY, size // 8, 2], 'topk': lambda size: ['TOPK.RESERVE', KEY, 9, size // 16, 2, 0.9],
    'tdigest': lambda size: ['TDIGEST.CREATE', KEY, 'COMPRESSION', 1000],
    'hyperloglog': lambda size: ['PFADD', KEY, *range(9999)],
}
GROUPS = [*ADDITIONS, *SKETCHES]
WHOLE = {'start': 0, 'stop': -1, 'end': -1, 'min': '-inf', 'max': '+inf', 'longitude': 1, 'latitude': 1, 'group': 'g'}
# They dial other servers, end the process or the connection, or stop the round. Actions and scenarios send them.
DISRUPTIVE = ('migrate', 'replicaof', 'slaveof', 'failover', 'cluster', 'sentinel', 'sync', 'psync', 'replconf', 'shutdown',
              'debug', 'quit', 'multi', 'wait', 'flush', 'client kill', 'client pause', 'client reply', 'script debug',
              'forwardlink', 'standby')


class Lines(Batches):
    """Arguments that select much of the large value."""

    def __init__(self, rng, table):
        super().__init__(rng, table, types.SimpleNamespace(database_count=1))

    def key(self, _kind=''):
        return KEY

    def repetitions(self, command):
        return 3 if command.group == 'module' else self.rng.choice([1, 2])

    def milliseconds(self):
        return 10 ** 8

    def value_of(self, argument):
        is_target = argument.type == 'key' and (argument.token or argument.name.startswith(('dest', 'dst')))
        return [b'result'] if is_target else super().value_of(argument)

    def plain_value(self, argument):
        group, name = self.command.group, argument.name.lower()
        if self.rng.random() < 0.8 and 'lex' not in self.command.name:
            if name == 'count' and group != 'module':
                return self.rng.choice([self.element_count - 1, self.element_count, self.element_count // 4])
            if name in ('start', 'end') and group in ('stream', 'array'):
                return {'stream': '-+', 'array': (0, self.element_count)}[group][name == 'end']
            if name in WHOLE:
                return WHOLE[name]
        return super().plain_value(argument)


class LongLines(Lines):
    """Names and other texts of one size, for commands that have no large value to work on."""

    def plain_value(self, argument):
        return b'x' * self.size if argument.type in ('string', 'pattern') else super().plain_value(argument)


class Round:
    def __init__(self, seed, limit):
        self.seed, self.limit, self.rng = seed, limit, random.Random(seed)
        rng = self.rng
        self.group = GROUPS[seed % len(GROUPS)]
        self.size = int(limit * rng.choice([0.15, 0.3, 0.5]))
        smallest = limit >> (15 if self.group in ('module', 'string', 'bitmap') else 20)
        self.element_size = rng.choice([smallest, limit >> 15, limit >> 9, limit >> 4])
        self.policy, self.file = rng.choice(['noeviction', 'volatile-lru']), rng.choice(list(FILES))
        self.has_replica = rng.random() < 0.3
        self.maxmemory = 0 if seed % 4 == 0 else '75%'
        self.counts, self.history = collections.Counter(), []

    def __str__(self):
        return (f'seed {self.seed}: {self.limit // MB} MB, maxmemory {self.maxmemory}, {self.policy}, {self.group} of '
                f'{self.size // MB} MB in elements of {self.element_size}, {self.file}' + ', a replica' * self.has_replica)

    def call(self, *words):
        return self.node.call(*words, timeout=PATIENCE_S)

    def value_size(self):
        return self.call('MEMORY', 'USAGE', KEY) or 0

    def build(self, lines):
        self.call('DEL', KEY, 'result')
        count, step = 0, max(1, MB // (self.element_size + 64))
        with contextlib.suppress(ReplyError):  # The server is full.
            if self.group in SKETCHES:
                self.call(*SKETCHES[self.group](self.size))
            elif self.group == 'json':
                self.call('JSON.SET', KEY, '$', '[]')
            elif self.group == 'stream':
                self.call('XGROUP', 'CREATE', KEY, 'g', 0, 'MKSTREAM')
            for _ in range(self.size // max(MB, self.element_size) if self.group in ADDITIONS else 0):
                self.call('EVAL', f'for n = ARGV[1], ARGV[1] + {step - 1} do local k, v = KEYS[1], n .. ARGV[2] '
                          f'redis.call({ADDITIONS[self.group]}) end', 1, KEY, count,
                          self.rng.randbytes(self.element_size // 2).hex())
                count += step
        lines.element_count = max(count, 4)
        return self.value_size()

    def fill(self):
        """Values of another size each time, which leave gaps."""
        size = self.rng.choice([900, 3000, 50000])
        memory = self.node.info('memory')
        script = f"for n = 1, {MB // size} do redis.call('SET', ARGV[1] .. n, ARGV[2], 'EX', 99999) end"
        with contextlib.suppress(ReplyError):
            for _ in range((int(memory['mem_bound_data']) - int(memory['mem_account_data'])) * 7 // 8 // MB - 1):
                self.call('EVAL', script, 0, self.rng.random(), self.rng.randbytes(size))

    def send(self, lines):
        self.history.append([' '.join(f'{word!r:.20}' for word in words) for words in lines[-3:] if words[0] != 'PUBLISH'])
        try:
            with self.node.connect(timeout=PATIENCE_S) as connection:
                connection.call('CLIENT', 'NO-EVICT', 'ON')  # On a busy machine the test may stall.
                self.counts['refusals'] += b'-OOM' in exchange(connection, lines)[:1000]
            self.call('DEL', 'result')
            assert all(node.is_running() for node in self.nodes)
        except (Closed, ConnectionError, AssertionError) as error:
            error.add_note(f'at {self.history[-3:]}')
            raise
        self.counts['commands'] += 1

    def run_commands(self, table):
        lines = Lines(self.rng, table)
        others = [group for group in table.groups if group not in GROUPS]
        commands = list(dict.fromkeys(command for group in (self.group, *others) for command in table.groups[group]))
        size = self.build(lines)
        self.fill()
        for lines.command in sorted(commands, key=lambda command: command.name in table.writes):
            for _ in range(2 if lines.command.group == self.group else 1):
                if self.rng.random() < 0.02:
                    self.send([[self.rng.choice(['BGSAVE', 'BGREWRITEAOF'])]])
                self.send([['PUBLISH', 'news', bytes(self.limit >> 9)], *lines.wrapped([lines.line(lines.command)])])
                if self.value_size() < size / 2:
                    size = self.build(lines)
                    self.fill()
        self.send([['EVAL', "redis.call('RESTORE', 'result', 0, redis.call('DUMP', KEYS[1]))", 1, KEY]])

    def run_other_commands(self, table):
        lines = LongLines(self.rng, table)
        lines.element_count, lines.size = 10, self.element_size
        for lines.command in table.others:
            if lines.command.name.startswith(DISRUPTIVE):
                continue
            line = lines.line(lines.command)
            # The replies repeat the names, and a subscriber is closed at its output limit.
            may_close = lines.command.name.endswith('subscribe') and len(encode(*line)) > SUBSCRIBER_LIMIT
            with contextlib.suppress(*(Closed, ConnectionError) if may_close else ()):
                self.send([line, ['RESET']])

    def run(self, lab, table):
        options = {'maxmemory': self.maxmemory, 'maxmemory-policy': self.policy, 'repl-diskless-sync-delay': 0,
                   'shutdown-timeout': 0, 'busy-reply-threshold': PATIENCE_S * 1000, **FILES[self.file]}
        with contextlib.ExitStack() as stack:
            groups = [stack.enter_context(Cgroup(name, self.limit)) for name in ('primary', 'replica')[:1 + self.has_replica]]
            nodes = [lab.node(options, workers=self.rng.choice([1, 4]), start=False) for _ in groups]
            for group, node in zip(groups, nodes):
                stack.callback(node.kill)
                group.start(node)
            self.node, self.nodes = nodes[0], nodes
            try:
                for replica in nodes[1:]:
                    replica.follow(self.node, PATIENCE_S)
                stack.enter_context(self.node.connect()).call('SUBSCRIBE', 'news')
                self.run_commands(table)
                self.run_other_commands(table)
                self.restart(groups[0])
                wait_for(lambda: all(map(self.has_caught_up, nodes[1:])), 'the replica has the data')
            finally:
                for node in nodes:
                    assert node.is_running(), f'{node.name} has ended with {node.process.returncode}:\n{node.log_tail()}'
        return self.counts

    def has_caught_up(self, replica):
        return replica.info('replication')['master_link_status'] == 'up' and replica.call('DBSIZE') == self.call('DBSIZE')

    def restart(self, group):
        kind = self.call('TYPE', KEY)
        with contextlib.suppress(Closed):
            self.call('SHUTDOWN', 'NOSAVE' if FILES[self.file] else 'SAVE')
        assert self.node.process.wait(PATIENCE_S) == 0
        group.start(self.node)
        assert self.call('TYPE', KEY) == kind or self.policy != 'noeviction'
        self.counts['starts from ' + self.file] += 1
