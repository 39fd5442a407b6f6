"""A round in a real control group: every command of one group runs on a large value in a full server, beside saves, a replica
and a subscriber that does not read. Administrative commands follow, the server starts again from its files, and the value
may move. No process may end by itself, so a debug build also fails a command that grows without asking. Needs root."""
import collections
import contextlib
import random

from cgroup import Cgroup
from deployment import wait_for
from large_values import GROUPS, LargeValue, Lines, LongLines
from load import exchange
from plan import MB, PATIENCE_S
from resp import Closed, ReplyError, encode

SUBSCRIBER_LIMIT = 32 * MB  # The default of client-output-buffer-limit.
PADDED_SIZE = 16000  # The allocator adds a quarter, which no count of bytes shows.
FILES = {
    'a dump': {},
    'an append-only file': {'appendonly': 'yes'},
    'an append-only file without preamble': {'appendonly': 'yes', 'aof-use-rdb-preamble': 'no'},
}
FEATURES = [{}, {}, {'compress-values': 'yes', 'compress-values-idle-seconds': 1}, {'list-compress-depth': 1},
            {'notify-keyspace-events': 'KEASTIV'}]
CLUSTER = {'cluster-enabled': 'yes', 'cluster-node-timeout': PATIENCE_S * 1000}
# They dial other servers, end the process or the connection, or stop the round. Actions and scenarios send them.
DISRUPTIVE = ('migrate', 'replicaof', 'slaveof', 'failover', 'cluster', 'sentinel', 'sync', 'psync', 'replconf', 'shutdown',
              'debug', 'quit', 'multi', 'wait', 'flush', 'client kill', 'client pause', 'client reply', 'script debug',
              'fanout', 'forwardlink', 'standby')


class Round:
    def __init__(self, seed, limit):
        self.seed, self.limit, self.rng = seed, limit, random.Random(seed)
        rng = self.rng
        group = GROUPS[seed % len(GROUPS)]
        smallest = limit >> (15 if group in ('module', 'string', 'bitmap') else 20)
        self.value = LargeValue(rng, group, int(limit * rng.choice([0.15, 0.3, 0.5])),
                                rng.choice([smallest, limit >> 15, PADDED_SIZE, limit >> 9, limit >> 4]))
        self.policy, self.file = rng.choice(['noeviction', 'volatile-lru']), rng.choice(list(FILES))
        self.partner, self.features = rng.choice([None, None, 'replica', 'target']), rng.choice(FEATURES)
        # Growth that was not asked for shows best where nothing is refused.
        self.is_full = rng.random() < 0.75
        self.maxmemory = 0 if seed % 4 == 0 else '75%'
        self.counts, self.history = collections.Counter(), []

    def __str__(self):
        return (f'seed {self.seed}: {self.limit // MB} MB, maxmemory {self.maxmemory}, {self.policy}, {self.value}, {self.file}' +
                ', full' * self.is_full + f', a {self.partner}' * bool(self.partner) +
                ''.join(f', {name}' for name in self.features))

    def call(self, *words):
        return self.node.call(*words, timeout=PATIENCE_S)

    def value_size(self):
        return self.call('MEMORY', 'USAGE', self.value.key) or 0

    def build(self):
        self.value.build(self.call)
        if self.is_full:
            self.fill()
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
        self.history.append([' '.join(f'{word!r:.20}' for word in words[:20]) for words in lines[-3:] if words[0] != 'PUBLISH'])
        try:
            with self.node.connect(timeout=PATIENCE_S) as connection:
                connection.call('CLIENT', 'NO-EVICT', 'ON')  # On a busy machine the test may stall.
                self.counts['refusals'] += b'-OOM' in exchange(connection, lines)[:1000]
            with contextlib.suppress(ReplyError):  # The slot has moved.
                self.call('DEL', self.value.target)
            assert all(node.is_running() for node in self.nodes)
        except (Closed, ConnectionError, AssertionError) as error:
            error.add_note(f'at {self.history[-3:]}')
            raise
        self.counts['commands'] += 1

    def run_commands(self, table):
        lines, own = Lines(self.rng, table, self.value), self.value.group
        others = [group for group in table.groups if group not in GROUPS]
        commands = list(dict.fromkeys(command for group in (own, *others) for command in table.groups[group]))
        self.rng.shuffle(commands)
        size = self.build()
        for command in sorted(commands, key=lambda command: command.name in table.writes):
            for line in lines.lines_with_each_option(command, 2) if command.group == own else [lines.line(command)]:
                if self.rng.random() < 0.02:
                    self.send([[self.rng.choice(['BGSAVE', 'BGREWRITEAOF'])]])
                self.send([['PUBLISH', 'news', bytes(self.limit >> 9)], *lines.wrapped([line])])
                if self.value_size() < size / 2:
                    size = self.build()
        self.send([['EVAL', "redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]))", 2,
                    self.value.key, self.value.target]])

    def run_other_commands(self, table):
        lines = LongLines(self.rng, table, self.value)
        for command in table.others:
            if command.name.startswith(DISRUPTIVE):
                continue
            line = lines.line(command)
            # The replies repeat the names, and a subscriber is closed at its output limit.
            may_close = command.name.endswith('subscribe') and len(encode(*line)) > SUBSCRIBER_LIMIT
            with contextlib.suppress(*(Closed, ConnectionError) if may_close else ()):
                self.send([line, ['RESET']])

    def run(self, lab, table):
        options = {'maxmemory': self.maxmemory, 'maxmemory-policy': self.policy, 'repl-diskless-sync-delay': 0,
                   'shutdown-timeout': 0, 'busy-reply-threshold': PATIENCE_S * 1000, **FILES[self.file], **self.features,
                   **(CLUSTER if self.partner == 'target' else {})}
        with contextlib.ExitStack() as stack:
            groups = [stack.enter_context(Cgroup(name, self.limit)) for name in ('primary', self.partner) if name]
            nodes = [lab.node(options, workers=self.rng.choice([1, 4]), start=False) for _ in groups]
            for group, node in zip(groups, nodes):
                stack.callback(node.kill)
                group.start(node)
            self.node, self.nodes = nodes[0], nodes
            try:
                if self.partner == 'replica':
                    nodes[1].follow(self.node, PATIENCE_S)
                elif self.partner == 'target':
                    self.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
                    wait_for(lambda: self.node.cluster_info()['cluster_state'] == 'ok', 'it serves')
                stack.enter_context(self.node.connect()).call('PSUBSCRIBE', '*')
                self.run_commands(table)
                self.run_other_commands(table)
                self.restart(groups[0])
                if self.partner == 'replica':
                    wait_for(lambda: self.has_caught_up(nodes[1]), 'the replica has the data')
                elif self.partner == 'target':
                    self.move_slot(table, nodes[1])
            finally:
                for node in nodes:
                    assert node.is_running(), f'{node.name} has ended with {node.process.returncode}:\n{node.log_tail()}'
        return self.counts

    def move_slot(self, table, target):
        """The value moves while commands change it."""
        target.call('CLUSTER', 'MEET', '127.0.0.1', self.node.port)
        wait_for(lambda: all(node.cluster_info()['cluster_state'] == 'ok' and target.id.encode() in node.call('CLUSTER', 'NODES')
                             for node in self.nodes), 'the target has joined')
        lines, slot = Lines(self.rng, table, self.value), self.call('CLUSTER', 'KEYSLOT', self.value.key)
        self.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', slot, slot, 'NODE', target.id)
        for _ in range(20):
            self.send([lines.line(self.rng.choice(table.groups[self.value.group]))])
        wait_for(lambda: any(end in self.node.log_text() for end in (': done', ': failed')), 'the move has ended')
        self.counts['moves' if ': done' in self.node.log_text() else 'refused moves'] += 1

    def has_caught_up(self, replica):
        return replica.info('replication')['master_link_status'] == 'up' and replica.call('DBSIZE') == self.call('DBSIZE')

    def restart(self, group):
        kind = self.call('TYPE', self.value.key)
        with contextlib.suppress(Closed):
            self.call('SHUTDOWN', 'NOSAVE' if FILES[self.file] else 'SAVE')
        assert self.node.process.wait(PATIENCE_S) == 0
        group.start(self.node)
        if self.partner == 'target':
            wait_for(lambda: self.node.cluster_info()['cluster_state'] == 'ok', 'it serves')
        assert self.call('TYPE', self.value.key) == kind or self.policy != 'noeviction'
        self.counts['starts from ' + self.file] += 1
