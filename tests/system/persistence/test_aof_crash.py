"""Rounds of load, an end of the process, a restart: nothing that was answered is missing, and nothing was done twice.

The end comes at a random moment, or just before, amid or after one of the operations on files that a rewrite, a BGSAVE
and a change of the manifest are made of (DEBUG DISK-FAULT). In some rounds the power goes, too: what no fsync has made
durable is lost then. Keys get deadlines, and lose them, and the time of many is over before the node is back.

Clean ends are the other half: a primary that is told to end while its replica lags, which then takes over.

DUNLIN_CRASH_ROUNDS sets the number of rounds in all (32 by default; from 200 on every point has its turn), DUNLIN_SEED
the draw.
"""
import os
import random
import signal
import threading
import time

import pytest

from harness import is_stand_in, wait_for
from resp import Closed, ReplyError, encode

ROUNDS = int(os.environ.get('DUNLIN_CRASH_ROUNDS', 32))
SEED = int(os.environ.get('DUNLIN_SEED', 1))
CLIENTS = 4
DEPTH = 8
KEYS = 50
POLICIES = ['always', 'everysec']
REACH_S = 60  # A point that is not reached in that time has no turn: the process is killed then.
LIFETIMES_MS = [30, 250, 100000]  # Over before the end, over before the node is back, never over.
CLOCK_S = 0.002  # The server's clock has steps.
LOSS_S = 2.5  # Of what was answered under everysec before the power went: two seconds and some slack.

MANIFEST, MANIFEST_TEMPORARY = 'appendonly.aof.manifest', 'temp-*.manifest'
BASE_TEMPORARY, BASE, INCREMENT = 'temp-rewriteaof*', '*.base.*', '*.incr.aof'
DUMP_TEMPORARY, DUMP = 'temp-*.rdb', 'dump.rdb'

# Operation, the highest number of it that is of interest, and the files.
STEPS = [
    ('rename', 3, MANIFEST), ('rename', 1, BASE), ('rename', 1, DUMP),
    ('sync', 3, MANIFEST_TEMPORARY), ('sync', 1, BASE_TEMPORARY), ('sync', 1, DUMP_TEMPORARY), ('sync', 3, INCREMENT),
    ('sync-folder', 4, 'appendonlydir'), ('sync-folder', 1, 'dunlin-server-*'),
    ('remove', 1, BASE), ('remove', 1, INCREMENT),
    ('open', 1, 'temp-*'), ('open', 1, INCREMENT),
]
TORN = [('write', 3, MANIFEST_TEMPORARY), ('write', 3, BASE_TEMPORARY), ('write', 3, DUMP_TEMPORARY),
        ('write', 4, INCREMENT)]
POINTS = ['%s %s %d %s' % (moment, operation, nth, name)
          for operation, count, name in STEPS for nth in range(1, count + 1) for moment in ('kill-before', 'kill-after')]
POINTS += ['kill-amid %s %d %s' % (operation, nth, name) for operation, count, name in TORN
           for nth in range(1, count + 1)]


def plan(rounds, policy, workers):
    """What ends the process in each round of this policy and number of workers: an order, or None for a moment of chance."""
    draw = random.Random('%s points' % SEED)
    points = list(POINTS)
    draw.shuffle(points)
    first = (POLICIES.index(policy) * 2 + (workers != 1)) * len(points) // 4  # Short runs meet different points.
    chosen = []
    for index in range(rounds):
        if index % 8 == 3:
            chosen.append(None)
        elif index % 8 == 7:
            chosen.append('power-off')
        else:
            chosen.append(points[(first + index - index // 4) % len(points)])
    return chosen


class Writer(threading.Thread):
    """Raises counters of its own, several commands at a time. Keeps what was answered and what was sent."""

    def __init__(self, node, number, known):
        super().__init__(daemon=True)
        self.node, self.number = node, number
        self.answered = dict(known)
        self.sent = dict(known)
        self.transactions = [(0.0, 0)]  # When which count was answered.
        self.wrong = None
        self.ended = None

    def key(self, index):
        return 'c:%d:%d' % (self.number, index % KEYS)

    def run(self):
        index = 0
        try:
            with self.node.connect(timeout=20.0) as connection:
                while True:
                    keys = [self.key(index + i) for i in range(DEPTH)]
                    index += DEPTH
                    for key in keys:
                        self.sent[key] = self.sent.get(key, 0) + 1
                        connection.send('INCR', key)
                    connection.send('MULTI')
                    connection.send('INCR', 'm:%d' % self.number)
                    connection.send('RPUSH', 'l:%d' % self.number, 'x')
                    connection.send('EXEC')
                    for key in keys:
                        value = connection.read()
                        if value != self.sent[key]:
                            self.wrong = '%s is %s, not %d' % (key, value, self.sent[key])
                            return
                        self.answered[key] = value
                    for _ in range(3):
                        connection.read()
                    self.transactions.append((time.monotonic(), connection.read()[0]))
                    time.sleep(0.002)
        except (OSError, Closed, ReplyError):
            pass
        finally:
            self.ended = time.monotonic()


class Lives(threading.Thread):
    """Changes keys, gives them deadlines and takes those away, one command at a time, and keeps what each key has been.

    A state is (value, deadline): the value is None when the key is not there, the deadline (earliest, latest) by our
    clock, or None.
    """

    GONE = (None, None)

    def __init__(self, node, draw, known):
        super().__init__(daemon=True)
        self.node, self.draw = node, draw
        self.history = {key: [(0.0, state)] for key, state in known.items()}  # When which state was answered.
        self.sent = None  # Key and command that nobody has answered yet.
        self.wrong = None
        self.ended = None

    def state(self, key):
        return self.history.get(key, [(0.0, self.GONE)])[-1][1]

    @staticmethod
    def outcomes(state, command, now):
        """What the key may be after the command, by reply: the time may be over or not at this moment."""
        value, deadline = state
        word = command[0]
        alive = [] if value is None or deadline and now >= deadline[1] else [state]
        gone = [Lives.GONE] if value is None or deadline and now >= deadline[0] else []
        found = []
        for value, deadline in alive + gone:
            if word == 'INCR':
                found.append(((value or 0) + 1, ((value or 0) + 1, deadline)))
            elif word == 'SET':
                found.append((value, (int(command[2]), deadline)))
            elif word == 'PERSIST':
                found.append((int(deadline is not None), (value, None)))
            elif word == 'DEL':
                found.append((int(value is not None), Lives.GONE))
            elif value is None:
                found.append((0, Lives.GONE))
            else:  # PEXPIRE; the latest moment is known when it was answered.
                found.append((1, (value, (now + command[2] / 1000 - CLOCK_S, float('inf')))))
        return found

    def choose(self):
        key = 't:%d' % self.draw.randrange(KEYS)
        number = self.draw.randrange(10 ** 6)
        return key, self.draw.choice([('INCR', key), ('INCR', key), ('PEXPIRE', key, self.draw.choice(LIFETIMES_MS)),
                                      ('PEXPIRE', key, self.draw.choice(LIFETIMES_MS)), ('PERSIST', key), ('DEL', key),
                                      ('SET', key, number, 'KEEPTTL', 'GET')])

    def step(self, connection):
        key, command = self.choose()
        began = time.time()
        self.sent = (began, key, command)
        reply = connection.call(*command)
        reply = int(reply) if reply is not None else None
        now = time.time()
        # It ran at some moment between the two.
        fitting = [state for moment in (began, now) for answer, state in self.outcomes(self.state(key), command, moment)
                   if answer == reply]
        if not fitting:
            self.wrong = '%s answered %s, and the key was %s' % (command, reply, self.state(key))
            return False
        value, deadline = fitting[0]
        if command[0] == 'PEXPIRE' and deadline:
            deadline = (deadline[0], now + command[2] / 1000 + CLOCK_S)
        self.history.setdefault(key, []).append((time.monotonic(), (value, deadline)))
        self.sent = None
        return True

    def run(self):
        try:
            with self.node.connect(timeout=20.0) as connection:
                while self.step(connection):
                    time.sleep(0.001)
        except (OSError, Closed, ReplyError):
            pass
        finally:
            self.ended = time.monotonic()

    def possible(self, key, durable_at):
        """The states that may have outlasted the end."""
        states = self.history.get(key, [(0.0, self.GONE)])
        safe = durable_at or self.ended
        first = max([index for index, (at, _) in enumerate(states) if at <= safe], default=0)
        found = [state for _, state in states[first:]]
        if self.sent is not None and self.sent[1] == key:
            found += [state for moment in (self.sent[0], time.time())
                      for _, state in self.outcomes(states[-1][1], self.sent[2], moment)]
        return found

    def wait_over(self):
        """All deadlines but the far ones have passed."""
        time.sleep(sorted(LIFETIMES_MS)[-2] / 1000 + 0.01)

    def check(self, node, durable_at):
        """Returns the states to go on with."""
        assert self.wrong is None, self.wrong
        known = {}
        with node.connect(timeout=20.0) as connection:
            for key in ['t:%d' % index for index in range(KEYS)]:
                value, left_ms = connection.call('GET', key), connection.call('PTTL', key)
                seen = (None if value is None else int(value), left_ms > 0)
                now = time.time()
                allowed = {self.GONE if deadline and deadline[0] < now + 10 else (value, deadline is not None)
                           for value, deadline in self.possible(key, durable_at)}
                allowed = {(value, bool(deadline)) for value, deadline in allowed}
                assert seen in allowed, '%s is %s, and may be %s; it was %s' % (
                    key, seen, allowed, [state for _, state in self.history.get(key, [])[-5:]])
                known[key] = (seen[0], (now + left_ms / 1000 - 1, now + left_ms / 1000 + 1) if seen[1] else None)
        return known


def poke(node, draw, until):
    """Rewrites and saves, one after the other or at once, until the process is gone or the time is over."""
    while time.monotonic() < until and node.is_running():
        for command in draw.sample(['BGREWRITEAOF', 'BGSAVE'], draw.choice([1, 2])):
            try:
                node.call(command)
            except (ReplyError, OSError, Closed):
                pass
        time.sleep(draw.uniform(0.01, 0.08))


def order(node, *words):
    """A fault of the disk, which may end the process before it has answered."""
    try:
        node.call('DEBUG', 'DISK-FAULT', *words)
    except (OSError, Closed):
        pass


def end_by_chance(node, draw):
    poke(node, draw, time.monotonic() + draw.uniform(0.1, 0.8))
    node.kill()


def end_at(node, draw, point):
    time.sleep(draw.uniform(0.05, 0.2))
    order(node, *point.split())
    poke(node, draw, time.monotonic() + REACH_S)
    was_reached = not node.is_running()
    node.kill()
    return was_reached


def power_off(node, draw, is_timed):
    """Ends the load at some write or fsync. Not always with rewrites: they make durable what came before. Returns a moment
    before which all is durable: by the promise of everysec if `is_timed`, otherwise by WAITAOF."""
    order(node, 'power-off-before', 'any', 1000000, '*')
    seconds = draw.uniform(2.8, 3.8) if is_timed else draw.uniform(0.1, 0.8)
    if draw.random() < 0.5:
        poke(node, draw, time.monotonic() + seconds)
    else:
        time.sleep(seconds)
    durable_at = time.monotonic() - (LOSS_S if is_timed else 0)
    if not is_timed:
        with node.connect() as connection:
            connection.call('SET', 'barrier', 1)
            assert connection.call('WAITAOF', 1, 0, 0)[0] == 1
    moment = draw.choice(['power-off-before', 'power-off-after'])
    order(node, moment, draw.choice(['write', 'any']), draw.randrange(1, 60), draw.choice(['*', INCREMENT]))
    wait_for(lambda: not node.is_running(), 'the power goes')
    return durable_at


def check(node, writers, durable_at):
    with node.connect(timeout=20.0) as connection:
        for writer in writers:
            assert writer.wrong is None, writer.wrong
            for key, sent in writer.sent.items():
                value = int(connection.call('GET', key) or 0)
                answered = 0 if durable_at else writer.answered.get(key, 0)
                assert answered <= value <= sent, '%s is %d: answered %d, sent %d' % (key, value, answered, sent)
                writer.answered[key] = writer.sent[key] = value
            count = int(connection.call('GET', 'm:%d' % writer.number) or 0)
            safe = durable_at or writer.ended
            assert count >= max(seen for at, seen in writer.transactions if at <= safe), 'a transaction is missing'
            assert connection.call('LLEN', 'l:%d' % writer.number) == count, 'a transaction was torn'


@pytest.mark.skipif(is_stand_in(), reason='a real server may lose what it postpones, and knows no faults on order')
@pytest.mark.parametrize('policy, is_timed', [*((policy, False) for policy in POLICIES),
                                              pytest.param('everysec', True, marks=pytest.mark.deep)])
def test_nothing_that_was_answered_is_lost(lab, policy, is_timed, workers):
    draw = random.Random('%s %s %s' % (SEED, policy, workers))
    node = lab.node({'appendonly': 'yes', 'appendfsync': policy, 'enable-debug-command': 'yes'}, workers=workers)
    node.call('DEBUG', 'POPULATE', '30000')
    node.call('BGREWRITEAOF')  # What was populated is in no log; from here on rewrites take their time.
    wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the rewrite ends')
    known = [{} for _ in range(CLIENTS)]
    lives_known = {}
    missed = []
    for end in plan(max(1, ROUNDS // 4), policy, workers):
        writers = [Writer(node, number, known[number]) for number in range(CLIENTS)]
        lives = Lives(node, random.Random(draw.random()), lives_known)
        for thread in [*writers, lives]:
            thread.start()
        if end is None:
            end_by_chance(node, draw)
        elif end == 'power-off':
            moment = power_off(node, draw, is_timed)
        elif not end_at(node, draw, end):
            missed.append(end)
        for thread in [*writers, lives]:
            thread.join(20)
        lives.wait_over()
        node.start()
        print('ended by: %s' % end)
        durable_at = moment if end == 'power-off' and policy != 'always' else None
        check(node, writers, durable_at)
        lives_known = lives.check(node, durable_at)
        known = [writer.answered for writer in writers]
    assert not missed, 'points that were never reached: %s' % missed


def end_cleanly(primary, replica, draw):
    """The replica stands still at some moment before the end, and goes on at some moment after it began."""
    time.sleep(draw.uniform(0.05, 0.3))
    if draw.random() < 0.75:
        replica.pause()
        time.sleep(draw.uniform(0.0, 0.2))
    if draw.random() < 0.5:
        primary.process.send_signal(draw.choice([signal.SIGTERM, signal.SIGINT]))
    else:
        primary.connect().send('SHUTDOWN', *draw.choice([(), ('NOSAVE',), ('SAVE',), ('FORCE',)]))
    time.sleep(draw.uniform(0.0, 0.5))
    replica.resume()
    assert primary.process.wait(60) == 0


@pytest.mark.parametrize('policy', ['no log', 'everysec'])
def test_a_clean_end_leaves_everything_to_the_replica(lab, policy, workers):
    """A rolling restart, again and again: whoever was the replica goes on with all that was answered."""
    draw = random.Random('%s ends %s %s' % (SEED, policy, workers))
    options = {'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes'}
    if policy != 'no log':
        options.update({'appendonly': 'yes', 'appendfsync': policy})
    primary, replica = [lab.node(options, workers=workers) for _ in range(2)]
    known = [{} for _ in range(CLIENTS)]
    for _ in range(max(2, ROUNDS // 8)):
        replica.call('REPLICAOF', '127.0.0.1', primary.port)
        wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the link is up')
        writers = [Writer(primary, number, known[number]) for number in range(CLIENTS)]
        for writer in writers:
            writer.start()
        end_cleanly(primary, replica, draw)
        for writer in writers:
            writer.join(20)
        replica.call('REPLICAOF', 'NO', 'ONE')
        check(replica, writers, None)
        known = [writer.answered for writer in writers]
        primary.start()
        primary, replica = replica, primary


def test_saturated_workers_answer_only_what_the_file_has(lab):
    """Several workers want to write the file at once."""
    node = lab.node({'appendonly': 'yes', 'appendfsync': 'everysec'}, workers=4)
    for _ in range(3):
        clients = [node.connect() for _ in range(48)]
        filler = encode('SET', 'filler', 'x' * 1000) * 15
        for _ in range(60):
            node.pause()  # So it finds all requests at once.
            for number, client in enumerate(clients):
                client.send_raw(filler + encode('INCR', number))
            node.resume()
            answered = [[client.read() for _ in range(16)][-1] for client in clients]
        node.kill()
        for client in clients:
            client.close()
        node.start()
        assert [int(value) for value in node.call('MGET', *range(len(clients)))] == answered


def test_a_start_removes_the_base_of_a_killed_rewrite(lab):
    node = lab.node({'appendonly': 'yes'})
    node.call('SET', 'key', 'kept')
    node.kill()
    left = os.path.join(node.folder, 'appendonlydir', 'temp-rewriteaof-appendonly.aof')
    with open(left, 'wb') as file:
        file.write(b'REDIS')
    node.start()
    assert node.call('GET', 'key') == b'kept'
    assert not os.path.exists(left)
