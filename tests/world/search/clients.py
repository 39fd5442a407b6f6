"""The clients that run in every round: they append to lists and read them, and move money in the banks."""
import collections
import contextlib
import re
import select
import socket
import time

import bank
from list_history import ACKNOWLEDGED, Append, Read, outcome_of
from resp import Closed, Connection, ReplyError, encode
from world.search.events import Effect, Violation
from world.search.nodes import NO_ANSWER, PATIENCE_S, PORT
from world.search.setups import FORWARDING_PORT

REDIRECTIONS_MAX = 4
IMPATIENT_S = 0.5
KEEPALIVE_S = 5
SPLIT_SCRIPT = re.compile('non local key|cluster is down|readonly replica|read only replica', re.I)

# `node` is None behind a forwarding port. `waited_for` is WAITAOF if that has found the write on the disk, and WAIT if
# that has found it on all replicas, by the time `waited_until`. `length` is that of the list after the write.
Receipt = collections.namedtuple('Receipt', 'node time is_confirmed waited_for waited_until length', defaults=[None] * 3)
Inspection = collections.namedtuple('Inspection', 'asked answered lengths')  # Of one list, on each replica.
Problem = collections.namedtuple('Problem', 'node began ended error')  # An error reply, a closed connection, or a long wait.


class Route:
    """A connection that stays with a node while that one answers, and follows redirections, as client libraries do."""

    def __init__(self, trial, rng, timeout_s=PATIENCE_S, session=(), is_forwarded=False, is_watched=False):
        self.trial, self.rng, self.timeout_s, self.is_watched = trial, rng, timeout_s, is_watched
        self.session = [['SELECT', trial.setup.database]] * bool(trial.setup.database) + list(session)
        self.port = FORWARDING_PORT if is_forwarded else PORT
        self.connection = self.node = None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def connect(self, address):
        self.close()
        self.node, self.connected_at = self.trial.deployment.by_address.get(address), time.monotonic()
        self.connection = Connection(self.port, address, timeout=min(self.timeout_s, 3))
        self.connection.socket.settimeout(self.timeout_s)
        # Nothing repeats a reset that a cut link has dropped.
        self.connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL:
            self.connection.socket.setsockopt(socket.IPPROTO_TCP, option, KEEPALIVE_S)
        if self.session:
            self.connection.call_all(self.session)

    def await_reply(self):
        """Gives up on a machine that has vanished, as TCP would after many minutes."""
        for _ in range(PATIENCE_S):
            if self.connection.buffer or select.select([self.connection.socket], [], [], 1)[0]:
                return
            if self.node.vanished_at >= self.connected_at:
                raise Closed()
        raise TimeoutError()

    def exchange(self, lines):
        began = time.monotonic()
        try:
            self.connection.send_raw(b''.join(encode(*words) for words in lines))
            if self.timeout_s == PATIENCE_S:
                self.await_reply()
            return [self.connection.read() for _ in lines]
        finally:
            if self.is_watched and time.monotonic() - began > self.trial.setup.timeout_s:
                self.trial.round.waits.append(Problem(self.node, began, time.monotonic(), lines[0][0]))

    def send(self, lines, follows_ask=True):
        """Returns the replies, errors included. After a redirection all lines are sent again, so they must be one request."""
        try:
            if not self.connection:
                self.connect(self.trial.deployment.locate(self.rng))
            replies = self.exchange(lines)
            for _ in range(REDIRECTIONS_MAX):
                error = first_error(replies)
                if not error or error.code != 'MOVED' and not (error.code == 'ASK' and follows_ask):
                    break
                self.connect(str(error).split()[2].rpartition(':')[0] or self.node.host.address)
                replies = self.exchange([['ASKING'], *lines])[1:] if error.code == 'ASK' else self.exchange(lines)
        except NO_ANSWER:
            self.close()
            raise
        error = first_error(replies)
        if error and (error.code in ('READONLY', 'UNBLOCKED', 'LOADING') or error.code == 'CLUSTERDOWN' and self.timeout_s < 1):
            self.close()
        return replies

    def request(self, lines, follows_ask=True):
        """Returns the last reply, or raises the first error."""
        began = time.monotonic()
        try:
            replies = self.send(lines, follows_ask)
            if error := first_error(replies) or isinstance(replies[-1], list) and first_error(replies[-1]):
                raise error
            return replies[-1]
        except NO_ANSWER as error:
            if self.is_watched and not isinstance(error, TimeoutError):
                self.trial.round.problems.append(Problem(self.node, began, time.monotonic(), error))
            raise

    def call(self, *words):
        return self.request([words])


def first_error(replies):
    """For a transaction that was discarded at EXEC, its cause."""
    errors = (reply for reply in replies if isinstance(reply, ReplyError))
    return next((ReplyError(str(error).removeprefix('EXECABORT Transaction discarded because of: ')) for error in errors), None)


class ListClient:
    """Appends unique values to the round's list of one tag, and reads that list."""

    def __init__(self, trial, rng, tag, is_patient):
        setup, self.trial, self.rng, self.tag = trial.setup, trial, rng, tag
        self.key = trial.round.list_key(tag)
        self.is_forwarded = bool(setup.option('cluster-forwarding-port')) and rng.random() < 0.5
        self.is_confirmed, session = setup.is_confirming, []
        if setup.option('cluster-metadata-log') == 'yes' and not self.is_confirmed and rng.random() < 0.3:
            self.is_confirmed, session = True, [['CLIENT', 'DURABILITY', 'IN-SYNC']]
        self.waits = not self.is_forwarded and rng.random() < 0.4
        self.route = Route(trial, rng, PATIENCE_S if is_patient else IMPATIENT_S, session, self.is_forwarded, is_watched=True)

    def close(self):
        self.route.close()

    def wait_for_copies(self):
        setup, count = self.trial.setup, len(self.trial.round.shard_of[self.tag]) - 1
        with contextlib.suppress(*NO_ANSWER):
            if self.waits and setup.option('appendfsync') == 'everysec' and self.rng.random() < 0.15:
                reply, = self.route.send([['WAITAOF', 1, 0, 400]])
                return 'WAITAOF' if isinstance(reply, list) and reply[0] == 1 else None
            if self.waits and count and self.rng.random() < 0.3:
                return 'WAIT' if self.route.send([['WAIT', count, 100]]) == [count] else None
        return None

    def step(self):
        current, began = self.trial.round, time.monotonic()
        history = current.histories[self.tag]
        if self.rng.random() < 0.15 and self.is_confirmed == self.trial.setup.is_confirming:
            with contextlib.suppress(*NO_ANSWER):
                values = self.route.call('LRANGE', self.key, 0, -1)
                history.append(Read(began, time.monotonic(), values))
            return
        value = b'%d' % next(self.trial.numbers)
        try:
            length = self.route.call('RPUSH', self.key, value)
        except NO_ANSWER as error:
            history.append(Append(began, time.monotonic(), value, outcome_of(error)))
            return
        node, ended = None if self.is_forwarded else self.route.node, time.monotonic()
        history.append(Append(began, ended, value, ACKNOWLEDGED))
        current.served[self.tag].append((began, ended, node))
        self.trial.receipts[value] = Receipt(node, ended, self.is_confirmed, self.wait_for_copies(), time.monotonic(), length)


class ReplicaInspector:
    """Records how much of a list the replicas have. That shows what a crash would lose at this moment, without the crash."""

    def __init__(self, trial, rng, tag):
        self.trial, self.rng, self.tag, self.connections = trial, rng, tag, {}

    def close(self):
        while self.connections:
            self.connections.popitem()[1].close()

    def length_on(self, replica):
        if replica not in self.connections:
            self.connections[replica] = replica.connect(IMPATIENT_S)
        lines = [['READONLY']] * (self.trial.setup.kind == 'cluster') + [['LLEN', self.trial.round.list_key(self.tag)]]
        return self.connections[replica].call_all(lines)[-1]

    def step(self):
        current, asked = self.trial.round, time.monotonic()
        if self.trial.events.select(Effect.CHANGES, current.shard_of[self.tag]):
            return
        try:
            lengths = [self.length_on(replica) for replica in current.shard_of[self.tag][1:]]
            current.inspections.append(Inspection(asked, time.monotonic(), lengths))
        except NO_ANSWER:
            self.close()


class BankClient:
    """`padding` lengthens its scripts. Some of them cover the banks of all its tags."""

    def __init__(self, trial, rng, tags, padding=0):
        self.trial, self.rng, self.tags, self.padding = trial, rng, tags, padding
        self.route = Route(trial, rng, is_watched=True)

    def close(self):
        self.route.close()

    def transfer(self):
        tags = self.rng.sample(self.tags, self.rng.randint(1, len(self.tags)))
        lines = bank.joint_transfer(self.rng, tags, self.padding) if tags[1:] else bank.transfer(self.rng, tags[0], self.padding)
        try:
            self.route.request(lines, follows_ask=False)  # At the target, a script could create a key that the source still has.
            outcome = ACKNOWLEDGED
        except NO_ANSWER as error:
            outcome = outcome_of(error)
        self.trial.round.transfers.update((tag, outcome) for tag in tags)

    def audit(self):
        tag = self.rng.choice(self.tags)
        try:
            bank.count_transfers(self.route.request(bank.audit(tag, self.rng.choice(bank.FORMS)), follows_ask=False), tag)
        except AssertionError as error:
            self.trial.round.wrong_sums.append((tag, Violation('a transfer is not whole', f'{self.route.node}: {error}')))
        except NO_ANSWER:
            pass

    def step(self):
        self.audit() if self.rng.random() < 0.25 else self.transfer()
