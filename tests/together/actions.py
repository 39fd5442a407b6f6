"""What an operator does while the clients work. Saves, rewrites and synchronisations only begin here, so they overlap."""
import collections
import contextlib
import pathlib
import tempfile
import time

from burdens import Burdens
from commands import TAGS
from deployment import SHAPING, cli, option, wait_for
from plan import PATIENCE_S
from resp import Closed, ReplyError, slot_of
from slow_work import BURDENS
from values import pairs

# The checks rely on what the plan says of these, or the server accepts them only together with others.
SET_ONCE = (*SHAPING, 'maxmemory-policy', 'audit-log-file', 'dbfilename', 'cluster-metadata-log', 'cluster-shared-state')
ATTEMPTS = 5  # A change can fall between two slow requests.


def begin(node, *words):
    """Starts background work, unless some is running."""
    try:
        node.call(*words, timeout=PATIENCE_S)
    except ReplyError as error:
        assert 'in progress' in str(error) or error.code in ('LOADING', 'MASTERDOWN'), f'{node.name}: {words}: {error}'


def has_whole_aof(node):
    """A file that was just switched on is whole after its first rewrite."""
    state = node.info('persistence')
    return state['aof_enabled'] == '1' and state['aof_rewrite_in_progress'] == state['aof_rewrite_scheduled'] == '0'


def back_up(deployment):
    """Returns a folder with a dump of each shard."""
    folder = tempfile.mkdtemp(prefix='backup-', dir=deployment.lab.folder)
    if deployment.plan.is_cluster:
        cli('--cluster', 'backup', deployment.nodes[0].address, folder)
    else:
        cli('-p', deployment.primaries[0].port, '--rdb', f'{folder}/dump.rdb')
    return folder


def no_burden(*_nodes):
    return contextlib.nullcontext()


class Operator:
    def __init__(self, deployment, registry, disk):
        self.deployment, self.registry, self.plan = deployment, registry, deployment.plan
        self.rng = self.plan.random('operator')
        self.history = []
        self.disk, self.coincidences = disk, collections.Counter()

    def actions(self):
        """Every action that fits the layout, in a random order."""
        plan = self.plan
        actions = [self.save, self.rewrite, self.configure] * 2 + [self.back_up, self.restart, self.crash]
        actions += [self.reconnect, self.resynchronise] * plan.has_replicas
        actions += [self.fail_over] * (plan.has_replicas and not plan.peer)
        actions += [self.move_slot, self.move_slot, self.move_keys] * plan.is_cluster
        actions += [self.swap_databases, self.reload] * (not plan.is_cluster)
        actions += [self.flush] * plan.may_flush
        actions = self.rng.sample(actions, len(actions))
        rng = self.plan.random('burdens')
        for action in self.burdened_actions(rng):
            actions.insert(rng.randrange(len(actions) + 1), action)
        return actions

    def burdened_actions(self, rng):
        """Each change that fits the layout meets every burden: one of them alone, and the other two together."""
        changes = [('failover', self.fail_over, self.fail_over)] * (self.plan.has_replicas and not self.plan.peer)
        changes += [('slot move', self.move_slot, rng.choice([self.move_slot, self.move_keys]))] * self.plan.is_cluster
        for change, *ways in changes:
            alone, *others = rng.sample(BURDENS, len(BURDENS))
            for way, kinds in zip(rng.sample(ways, 2), ([alone], others)):
                yield self.burdened(change, way, kinds, rng)

    def burdened(self, change, way, kinds, rng):
        def action():
            missing = kinds
            for _ in range(ATTEMPTS):
                burdens = Burdens(self.deployment, self.disk, missing, rng)
                way(burdens.beside)
                self.coincidences.update(f'{change} beside a {kind}' for kind in burdens.overlapped)
                if not (missing := [kind for kind in missing if kind not in burdens.overlapped]):
                    return
            raise AssertionError(f'no {change} has coincided with: {missing}')

        action.__name__ = f'{way.__name__} beside a {" and a ".join(kinds)}'
        return action

    def carry_out(self, action):
        self.history.append(f'{time.strftime("%T")} {action.__name__}')
        action()

    def save(self):
        for node in self.deployment.ours:
            begin(node, 'BGSAVE')

    def rewrite(self):
        for node in self.deployment.ours:
            begin(node, 'BGREWRITEAOF')

    def back_up(self):
        back_up(self.deployment)

    def configure(self):
        self.deployment.wait_healthy()
        node = self.rng.choice(self.deployment.ours)
        names = [name for name in self.registry.live if name not in (*SET_ONCE, *self.deployment.fixed)]
        for name in self.rng.sample(names, 15):
            node.call('CONFIG', 'SET', name, self.rng.choice(self.registry.values[name]))

    def flush(self):
        self.deployment.wait_healthy()
        self.rng.choice(self.deployment.primaries).call(self.rng.choice(['FLUSHALL', 'FLUSHDB']),
                                                        self.rng.choice(['SYNC', 'ASYNC']))

    def swap_databases(self):
        self.deployment.wait_healthy()
        self.deployment.primaries[0].call('SWAPDB', 1, 2)

    def reload(self):
        begin(self.deployment.primaries[0], 'DEBUG', 'RELOAD')

    def reconnect(self):
        self.rng.choice(self.deployment.primaries).call('CLIENT', 'KILL', 'TYPE', 'replica')

    def resynchronise(self):
        def lose_data():
            replica.kill()
            for path in [*pathlib.Path(replica.folder).glob('*.rdb'), *pathlib.Path(replica.folder, aof_folder).glob('*')]:
                path.unlink()

        self.deployment.wait_healthy()
        replica = self.rng.choice(self.deployment.shards)[1]
        aof_folder = option(replica, 'appenddirname')
        self.start_again(replica, self.rng.choice([replica.kill, lose_data]))

    def start_again(self, node, end):
        node.call('CONFIG', 'REWRITE')
        with self.deployment.interrupting(node):
            end()
            node.start(PATIENCE_S)

    def restart(self):
        def shut_down():
            with contextlib.suppress(Closed):
                wait_for(lambda: option(node, 'appendonly') == 'no' or has_whole_aof(node), 'the first rewrite has ended')
                node.call('SHUTDOWN', 'SAVE', timeout=2 * PATIENCE_S)
            assert node.process.wait(PATIENCE_S) == 0

        self.deployment.wait_healthy()
        node = self.rng.choice(self.deployment.ours)
        self.start_again(node, shut_down)

    def crash(self):
        """Kills a primary if that may lose no acknowledged write."""
        self.deployment.wait_healthy()
        node = self.rng.choice(self.deployment.primaries)
        may_fail_over = self.plan.is_cluster and self.plan.has_replicas
        if has_whole_aof(node) and (not may_fail_over or 'confirm-writes' in self.plan.options):
            self.start_again(node, node.kill)

    def fail_over(self, beside=no_burden):
        self.deployment.wait_healthy()
        primary, replica = self.rng.choice(self.deployment.shards)
        with self.deployment.interrupting(primary), beside([primary], [primary, replica]):
            if self.plan.is_cluster:
                replica.call('CLUSTER', 'FAILOVER', timeout=PATIENCE_S)
            else:
                primary.call('FAILOVER')
            wait_for(lambda: replica.role() == 'master', f'{replica.name} has taken over')

    @contextlib.contextmanager
    def moving(self, beside):
        """Yields a slot with keys, its owner, and another primary."""
        self.deployment.wait_healthy()
        tag = self.rng.choice(TAGS)
        source = self.deployment.shard_of[tag]
        target = self.rng.choice([shard for shard in self.deployment.shards if shard is not source])
        limit = option(target[0], 'maxmemory')
        target[0].call('CONFIG', 'SET', 'maxmemory', 0)  # A full target refuses the keys.
        with beside([source[0], target[0]], [source[0], target[0]]):
            yield slot_of(tag), source[0], target[0]
        self.deployment.shard_of[tag] = target
        target[0].call('CONFIG', 'SET', 'maxmemory', limit)
        self.deployment.wait_healthy()

    def move_slot(self, beside=no_burden):
        def outcome():
            self.deployment.assert_running()
            move = next(move for move in moves() if move[b'name'] not in earlier)
            return move[b'state'] in (b'success', b'failed', b'cancelled') and move

        def moves():
            return map(pairs, source.call('CLUSTER', 'GETSLOTMIGRATIONS'))

        with self.moving(beside) as (slot, source, target):
            earlier = [move[b'name'] for move in moves()]
            source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', slot, slot, 'NODE', target.id)
            self.rng.choice([self.save, self.rewrite])()
            move = wait_for(outcome, 'the move has ended')
            assert move[b'state'] == b'success', move

    def move_keys(self, beside=no_burden):
        def has_moved_all():
            keys = connection.call('CLUSTER', 'GETKEYSINSLOT', slot, 8)
            if keys:
                connection.call('MIGRATE', '127.0.0.1', target.port, '', database, PATIENCE_S * 1000, 'KEYS', *keys)
            return not keys

        with self.moving(beside) as (slot, source, target), source.connect(timeout=PATIENCE_S) as connection:
            target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
            source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id)
            self.rng.choice([self.save, self.rewrite])()
            for database in range(self.plan.database_count):
                connection.call('SELECT', database)
                assert any(has_moved_all() for _ in range(10000)), f'{source.name} keeps keys of slot {slot}'
            for node in (target, source):
                node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id, 'TIMEOUT', PATIENCE_S * 1000)
