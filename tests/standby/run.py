#!/usr/bin/python3
"""Faults and reshards on both sides of a standby link and on the link, under writes.

The source has 3 + 3 nodes, or is one server, or a group under sentinels. The standby has 2 + 2, behind a round trip of 50 ms.
Each write is a script that changes all keys of a slot by a counter, so a state of the source can be recognised. After each round
the clusters must be equal. A slot that a promotion calls complete must be such a state, and no older than it says. A switchover
must keep each acknowledged write, also if it is interrupted.
After a lost shard or a power cut the link must halt, and the standby keep what it had. No other fault may halt it.
If the source is Dunlin, the clocks of its nodes are set ahead or back during these faults.
"""
import argparse
import contextlib
import json
import pathlib
import random
import shutil
import subprocess
import sys
import threading
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / 'system'))

import harness  # noqa: E402
from harness import wait_for  # noqa: E402
from resp import Closed, ClusterClient, Connection, ReplyError, slot_of  # noqa: E402
from standby_pair import Pair, make_cluster, move_slot, picture, role_of  # noqa: E402
from standby_sources import Group, Server  # noqa: E402
from stepped_clock import give_each_node_a_clock  # noqa: E402

TAGS = [f't{n}' for n in range(12)]
NAMES = ['n', 'list', 'hash', 'set', 'zset', 'stream', 'timed', 'hll']
OWN_NAMES = ['json', 'array', 'bloom', 'cms']
WRITE = """local n = redis.call('INCR', KEYS[1])
redis.call('RPUSH', KEYS[2], n) redis.call('LTRIM', KEYS[2], -20, -1) redis.call('HINCRBY', KEYS[3], 'sum', n)
redis.call('SADD', KEYS[4], n) redis.call('SREM', KEYS[4], n - 1) redis.call('ZINCRBY', KEYS[5], 1, 'n')
redis.call('XADD', KEYS[6], 'MAXLEN', 5, n .. '-1', 'token', ARGV[1]) redis.call('SET', KEYS[7], n, 'EX', 9999)
redis.call('PFADD', KEYS[8], n % 50)
if not KEYS[9] then return n end
if n == 1 then redis.call('JSON.SET', KEYS[9], '$', 0) redis.call('CMS.INITBYDIM', KEYS[12], 9, 2) end
redis.call('JSON.NUMINCRBY', KEYS[9], '$', 1) redis.call('ARRING', KEYS[10], 5, n) redis.call('BF.ADD', KEYS[11], n % 50)
redis.call('CMS.INCRBY', KEYS[12], 'n', 1) return n"""
READ = """return {redis.call('GET', KEYS[1]), redis.call('LRANGE', KEYS[2], 0, -1), redis.call('HGET', KEYS[3], 'sum'),
redis.call('SMEMBERS', KEYS[4]), redis.call('ZSCORE', KEYS[5], 'n'), redis.call('GET', KEYS[7])}"""
NO_ANSWER = (OSError, Closed, ReplyError, LookupError)
# For a source that is no cluster. The number of keys stays, since a restarted Redis with fewer keys halts the link.
ACROSS_SLOTS = """redis.call('SELECT', 1)
redis.call('LPUSH', 'jobs', ARGV[1], 0) redis.call('RPOPLPUSH', 'jobs', 'working') redis.call('LTRIM', 'jobs', 0, 9)
redis.call('LTRIM', 'working', 0, 9) redis.call('SET', 'draft', ARGV[1]) redis.call('RENAME', 'draft', 'page')
redis.call('MSET', 'x', ARGV[1], 'y', ARGV[1])"""
CLOCK_STEP_S = 3600  # Less than the lifetime of the keys.
OPTIONS = {'appendonly': 'yes', 'repl-ping-replica-period': 1}
CLUSTER_OPTIONS = {'cluster-node-timeout': 3000, 'cluster-allow-replica-migration': 'no', 'shutdown-timeout': 1, **OPTIONS}


def run_script(client, script, tag, names, *arguments):
    return client.call('EVAL', script, len(names), *[f'{{{tag}}}{name}' for name in names], *arguments, key=tag)


def read_state(client, tag):
    """The slot's counter. Fails unless its keys are those of that moment."""
    state = run_script(client, READ, tag, NAMES)
    n, text = int(state[0]), state[0]
    assert state[1:] == [[b'%d' % i for i in range(max(1, n - 19), n + 1)], b'%d' % (n * (n + 1) // 2), [text], text, text], state
    return n


class PlainClient(Connection):
    def call(self, *words, key=None):
        return super().call(*words)


def is_cluster(servers):
    return not isinstance(servers, (Server, Group))


def connect(servers):
    if not is_cluster(servers):
        return PlainClient(servers.primaries()[0].port)
    return contextlib.closing(ClusterClient([random.choice(servers.running()).port]))


def manage(verb, *words):
    harness.run(harness.DUNLIN_CLI, '--cluster', verb, *words, '--cluster-yes')


def add_shard(lab, cluster):
    seed = cluster.running()[0]
    new, replica = (lab.cluster_node(CLUSTER_OPTIONS, binary=seed.binary) for _ in range(2))
    for node, role in (new, []), (replica, ['--cluster-slave', '--cluster-master-id', new.id]):
        manage('add-node', node.address, seed.address, *role)
        cluster.nodes.append(node)
        cluster.wait_ok()
    manage('rebalance', seed.address, '--cluster-use-empty-masters')


class NodeFaults:
    """Faults of a node that `self.rng` draws. The checker of the archive has them too."""

    def fail_over(self, cluster):
        if isinstance(cluster, Group):
            return cluster.fail_over()
        replica = cluster.replica_of(self.rng.choice(cluster.primaries()))
        replica.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: replica.role() == 'master', 'the replica has taken over')

    def kill_primary(self, cluster):
        primary = self.rng.choice(cluster.primaries())
        replica = cluster.replica_of(primary)
        primary.kill()
        if len(cluster.nodes) > 4 or isinstance(cluster, Group):  # Two shards have no majority without one of them.
            wait_for(lambda: replica.role() == 'master', 'the replica has taken over', 60)
        primary.start()

    def restart(self, cluster):
        node = self.rng.choice(cluster.nodes)
        node.stop()
        node.start()


class Trial(NodeFaults):
    def __init__(self, pair, rng, clocks):
        """`clocks` is None for a source that is another server."""
        is_dunlin = clocks is not None
        self.pair, self.rng, self.clocks, self.is_dunlin = pair, rng, clocks, is_dunlin
        self.names = NAMES + OWN_NAMES * is_dunlin
        self.acknowledged, self.wrong = [], []

    def write(self, source, standby, is_over):
        while not is_over.wait(0.02):
            with contextlib.suppress(*NO_ANSWER), connect(source) as writer, connect(standby) as reader:
                while not is_over.wait(0.004):
                    tag = random.choice(TAGS)
                    n = run_script(writer, WRITE, tag, self.names, random.random())
                    self.acknowledged.append((tag, n, time.time()))
                    if not is_cluster(source):
                        writer.call('EVAL', ACROSS_SLOTS, 0, n)
                    try:
                        with contextlib.suppress(*NO_ANSWER):
                            read_state(reader, random.choice(TAGS))
                    except (AssertionError, TypeError) as error:
                        self.wrong.append(error)

    @contextlib.contextmanager
    def writing(self):
        self.acknowledged, is_over = [], threading.Event()
        thread = threading.Thread(target=self.write, args=(self.pair.source, self.pair.standby, is_over))
        thread.start()
        try:
            time.sleep(0.2)
            yield
            time.sleep(0.2)
        finally:
            is_over.set()
            thread.join(120)

    def step_clocks(self):
        """Each node of the source gets a clock that is right, ahead or behind."""
        steps = {node: self.rng.choice([0, CLOCK_STEP_S, -CLOCK_STEP_S]) for node in self.pair.source.nodes if self.is_dunlin}
        print('  clocks', *steps.values(), flush=True)
        for node, step in steps.items():
            self.clocks[node].set(step)

    def correct_clocks(self):
        for clock in (self.clocks or {}).values():
            clock.set(0)

    # -- faults of one side --

    def move(self, cluster, midway=lambda: None):
        can_be_atomic = self.is_dunlin or cluster is self.pair.standby
        move_slot(cluster, slot_of(self.rng.choice(TAGS)), can_be_atomic and self.rng.random() < 0.5, midway)

    def restart_sentinel(self, group):
        sentinel = self.rng.choice(group.sentinels)
        sentinel.kill()
        time.sleep(0.5)
        group.start_sentinel(sentinel)

    def faults_of(self, servers):
        if isinstance(servers, Server):
            return [self.restart]
        others = [self.move, self.move] if is_cluster(servers) else [self.restart_sentinel]
        return [self.fail_over, self.kill_primary, self.restart, *others]

    # -- losses of the source: each prepares, yields, loses data, yields, and repairs --

    def cut_power(self, source):
        """All nodes start from the files that they had a moment ago."""
        for node in source.nodes:
            for path in pathlib.Path(node.folder).glob('appendonly*'):
                (shutil.copytree if path.is_dir() else shutil.copy)(path, path.with_name('old-' + path.name))
        with connect(source) as client:
            for tag in TAGS:
                client.call('SET', f'{{{tag}}}late{self.rng.random()}', 1)
        self.pair.wait_current()
        yield
        for node in source.nodes:
            node.kill()
        for node in source.nodes:
            for old in pathlib.Path(node.folder).glob('old-*'):
                path = old.with_name(old.name.removeprefix('old-'))
                shutil.rmtree(path, ignore_errors=True)
                old.replace(path)
            node.start()
        yield

    def lose_shard(self, source):
        yield
        primary = source.owner_of(slot_of(self.rng.choice(TAGS)))
        lost = {node.id: node for node in (primary, source.replica_of(primary))}
        for node in lost.values():
            node.kill()
            source.nodes.remove(node)
        wait_for(lambda: all(node.cluster_info()['cluster_slots_fail'] != '0' for node in source.nodes), 'the shard has failed')
        manage('fix', self.pair.seed(), '--cluster-fix-with-unreachable-masters', '--cluster-fix-coverage')
        yield
        for node in source.nodes:
            for node_id in lost:
                with contextlib.suppress(ReplyError):  # Another node may have told it.
                    node.call('CLUSTER', 'FORGET', node_id)
        source.wait_ok()
        add_shard(self.pair.lab, source)

    # -- rounds --

    def disturb(self):
        pair = self.pair
        link, side = self.rng.choice(['up', 'cut', 'killed', 'twice']), self.rng.choice(['source', 'standby'])
        fault = self.rng.choice(self.faults_of(getattr(pair, side)))
        print(f'  {fault.__name__} at the {side}, link {link}', flush=True)
        self.step_clocks()
        with self.writing():
            {'up': list, 'cut': pair.cut, 'killed': pair.kill, 'twice': pair.follow}[link]()
            fault(getattr(pair, side))
            getattr(pair, side).wait_ok()
            getattr(pair, side).wait_links()
            pair.cut(False)
            if link in ('killed', 'twice'):
                pair.kill()
                pair.follow()

    def lose(self):
        pair = self.pair
        loss = self.rng.choice([self.cut_power] + [self.lose_shard] * (len(pair.source.nodes) > 4))  # That leaves a majority.
        is_missed, verb = self.rng.random() < 0.5, self.rng.choice(['copy-back', 'accept-loss'])
        print(f'  {loss.__name__}, follower {"down" if is_missed else "up"}, {verb}', flush=True)
        with self.writing():
            steps = loss(pair.source)
            next(steps)
            with connect(pair.standby) as client:
                before = {tag: read_state(client, tag) for tag in TAGS}
            keys = picture(pair.standby).keys()
            if is_missed:
                pair.kill()
            self.step_clocks()
            next(steps)
            assert (pair.follow() if is_missed else pair.followers[-1]).wait(90) == 1
        self.correct_clocks()
        assert any(node.info('replication')['standby_halted_slots'] != '0' for node in pair.standby.primaries())
        assert keys <= picture(pair.standby).keys()
        self.assert_reached(pair.standby, before)
        if not is_cluster(pair.source):
            pair.source.wait_ok()
        if verb == 'copy-back':
            pair.run(verb, '--cluster-from', pair.seed(), '--cluster-restore-on-conflict', 'replace')
            self.assert_reached(pair.source, before)
        else:
            pair.run(verb)
            self.write_each_slot()
        pair.follow()
        pair.wait_current()
        next(steps, None)
        pair.source.wait_ok()
        pair.source.wait_links()

    @staticmethod
    def assert_reached(servers, counters):
        with connect(servers) as client:
            for tag, counter in counters.items():
                assert read_state(client, tag) >= counter, tag

    def write_each_slot(self):
        with connect(self.pair.source) as client:
            for tag in TAGS:
                run_script(client, WRITE, tag, self.names, 0)

    def assert_kept(self, cluster, tags, until):
        with connect(cluster) as client:
            for tag in tags:
                assert read_state(client, tag) >= max([n for t, n, at in self.acknowledged if t == tag and at < until] + [1]), tag

    def switch_over(self):
        with self.writing():
            self.pair.switch_over()
            print(f'  writes paused for {time.time() - self.acknowledged[-1][2]:.2f} s')
        self.assert_kept(self.pair.source, TAGS, time.time())

    def interrupt_switchover(self):
        """The roles end as the command has said, or whole if it could not say."""
        pair = self.pair
        side, role = self.rng.choice([(pair.standby, 'taking-over')] + [(pair.source, 'handing-over')] * 3)
        fault, node = self.rng.choice(['link', 'follower', 'command', 'node']), self.rng.choice(pair.standby.primaries())
        print(f'  loses the {fault} while {role}', flush=True)
        with self.writing(), subprocess.Popen([harness.DUNLIN_CLI, '--cluster', 'switchover', pair.standby.nodes[0].address],
                                              stdout=subprocess.PIPE, text=True, preexec_fn=harness.die_with_parent) as command:
            wait_for(lambda: role_of(side) == role or command.poll() is not None, 'the switchover has begun', 60, 0.005)
            time.sleep(self.rng.random() * 0.4)
            {'link': pair.cut, 'follower': pair.kill, 'command': command.kill, 'node': node.kill}[fault]()
            time.sleep(self.rng.random() * 2)
            {'link': lambda: pair.cut(False), 'follower': pair.follow, 'command': list, 'node': node.start}[fault]()
            said = command.communicate(timeout=150)[0]
            wait_for(lambda: {role_of(pair.source), role_of(pair.standby)} == {None, 'standby'}, 'the roles are decided', 60)
        has_switched = role_of(pair.standby) is None
        print(f'  {"switched" if has_switched else "called off"}: {said[:110]!r}', flush=True)
        assert fault == 'command' or has_switched == (command.returncode == 0), said
        if has_switched:
            pair.source, pair.standby = pair.standby, pair.source
        for cluster in pair.source, pair.standby:
            cluster.wait_ok()
            cluster.wait_links()
        self.assert_kept(pair.source, TAGS, time.time())

    def promote(self):
        pair, result = self.pair, {}
        with self.writing():
            self.move(self.rng.choice(list(filter(is_cluster, [pair.source, pair.standby]))),
                      lambda: result.update(json.loads(pair.run('promote', '--json').stdout.splitlines()[-1])))
        tags = [tag for tag in TAGS if not any(first <= slot_of(tag) <= last for first, last in result['incomplete_slots'])]
        assert len(tags) >= len(TAGS) - 1, result
        self.assert_kept(pair.standby, tags, result['complete_until_ms'] / 1000)
        assert pair.followers[-1].wait(60) == 0
        pair.follow('--cluster-replace')

    def draw_compression(self, step):
        """Pair.interrupt reads the follower's requests, so they must be plain for it."""
        for servers in [self.pair.standby] + [self.pair.source] * self.is_dunlin:
            value = 'no' if step == self.interrupt_switchover else self.rng.choice(['no', 'yes'])
            for node in servers.running():
                node.call('CONFIG', 'SET', 'repl-compression', value)
        self.pair.wait_current()

    def run(self, rounds):
        self.write_each_slot()
        self.pair.follow()
        self.pair.assert_equal()
        can_switch = self.is_dunlin and is_cluster(self.pair.source)
        for number in range(rounds):
            step = self.rng.choice([self.disturb] * 6 + [self.promote, self.lose]
                                   + [self.switch_over, self.interrupt_switchover] * can_switch)
            print(f'{time.strftime("%T")} round {number}: {step.__name__}', flush=True)
            self.draw_compression(step)
            step()
            self.correct_clocks()
            self.pair.assert_equal()
            assert not self.wrong, self.wrong[:3]
        print(f'passed: {rounds} rounds, {self.pair.copied_slots()} slots copied')


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('--rounds', type=int, default=200)
    parser.add_argument('--seed', type=int, default=random.randrange(1 << 20))
    parser.add_argument('--source', help='the path of another server for the source')
    parser.add_argument('--shape', choices=['cluster', 'server', 'sentinel'], default='cluster', help='of the source')
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        lab = harness.Lab(harness.Ports(), 'standby')
        stack.push(lambda failure, *_: lab.close(failure is not None))
        print(f'seed {arguments.seed}, logs in {lab.folder}')
        clocks = give_each_node_a_clock(lab) if arguments.source is None else None
        if arguments.shape == 'cluster':
            source, options = make_cluster(lab, 3, 1, CLUSTER_OPTIONS, binary=arguments.source), CLUSTER_OPTIONS
        else:
            source = (Server if arguments.shape == 'server' else Group)(lab, OPTIONS, arguments.source)
            options = {**CLUSTER_OPTIONS, 'cluster-databases': 2}
        pair = stack.enter_context(Pair(lab, source, make_cluster(lab, 2, 1, options, workers=2), 0.025))
        Trial(pair, random.Random(arguments.seed), clocks).run(arguments.rounds)


if __name__ == '__main__':
    main()
