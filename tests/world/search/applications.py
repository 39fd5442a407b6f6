"""Clients that use the server as applications do. Each knows what must hold for its own keys."""
import contextlib
import math
import time
import types

import bank
import commands
import contents
import indexes
from resp import encode
from world.search.catalog import arguments, data_node, step
from world.search.clients import Route
from world.search.events import Effect, Violation
from world.search.loads import paced
from world.search.nodes import NO_ANSWER, PATIENCE_S
from world.search.operations import wait_until
from world.search.survey import survey

FEATURES = ('field expiry', 'field persist', 'newer streams', 'arrays', 'vector sets', 'JSON and sketches', 'time series')
BULK_BYTES = 200_000  # Ten seconds of a replica's share of the slowest link, beside the readers of `fill_link`.
DAY_S = 86400
CLOCK_ERROR_S = 3600  # More than all steps of the clocks together, and than a round.
# A command that blocks, and one that serves it.
BLOCKING = {'BLPOP': ('BLPOP KEY 0', 'RPUSH KEY 1'), 'BZPOPMIN': ('BZPOPMIN KEY 0', 'ZADD KEY 1 member'),
            'XREAD': ('XREAD BLOCK 0 STREAMS KEY 0', 'XADD KEY * field 1')}


def may_lose(trial, tag):
    return trial.round.losses.is_possible(tag, trial.setup.is_confirming)


@step('application', needs=lambda setup: not setup.has_budgets, weight=3)
def random_commands(trial, rng, seconds):
    """Commands of all types. The copies of the data are compared afterwards."""
    plan = types.SimpleNamespace(features=[name for name in FEATURES if rng.random() < 0.6],
                                 is_cluster=trial.setup.kind == 'cluster', database_count=trial.setup.database_count)
    batches = commands.Batches(rng, survey().table, plan, trial.round.focus)
    with Route(trial, rng) as route:
        for _ in paced(rng, seconds, seconds / 60):
            tag, lines = batches.batch()
            if sum(len(encode(*line)) for line in lines) >= BULK_BYTES:
                trial.events.begin(Effect.BULK, trial.deployment.nodes)
            with contextlib.suppress(*NO_ANSWER):
                route.request([['EXISTS', tag]], follows_ask=False)  # Finds the owner.
                route.exchange([['SELECT', rng.randrange(trial.setup.database_count)], *lines])


@step('application', arguments(count=[1, 3]), weight=1.5)
def consume_queue(trial, rng, seconds, count):
    """Blocked consumers move jobs to a second list. Each job must be in one of the lists, once."""
    def consume(index):
        with Route(trial, trial.random('consumer', index, seconds)) as route:
            for _ in paced(route.rng, seconds, 0.05):
                with contextlib.suppress(*NO_ANSWER):
                    began = time.monotonic()
                    if job := route.request([['BLMOVE', waiting, done, 'LEFT', 'RIGHT', 0.5]], follows_ask=False):
                        taken.append(job)
                    elif time.monotonic() - began < 0.45 and not trial.events.select(Effect.ANY):
                        raise Violation('a blocking command ends early', f'after {time.monotonic() - began:.3f} s')

    def check():
        owner = trial.deployment.shard_of[tag][0]
        finished, left = (owner.call('LRANGE', key, 0, -1) for key in (done, waiting))
        owner.call('DEL', done, waiting)
        if may_lose(trial, tag):
            return
        if len({*finished, *left}) < len(finished + left) or len(set(taken)) < len(taken):
            raise Violation('a job is delivered twice', f'{taken} {finished} {left}')
        if missing := set(taken) - set(finished) | set(sent) - {*finished, *left}:
            raise Violation('a job is lost', f'{sorted(missing)}')

    tag, taken, sent = trial.round.focus[-1], [], []
    waiting, done = (tag + b'jobs:%d' % next(trial.numbers) for _ in range(2))
    consumers = [trial.spawn(consume, index) for index in range(count)]
    with Route(trial, rng) as route:
        for number in paced(rng, seconds, 0.15):
            with contextlib.suppress(*NO_ANSWER):
                route.call('RPUSH', waiting, number)
                sent.append(b'%d' % number)
    trial.join(consumers)
    trial.round.checks.append(check)


@step('application', arguments(command=list(BLOCKING)), weight=1.5)
def await_signal(trial, rng, seconds, command):
    """A client blocks without a timeout. After the round it must get an element, whichever node has the key by then."""
    def listen():
        with Route(trial, rng) as route:
            for _ in paced(rng, math.inf, 0.2):
                try:
                    return route.request([with_key(BLOCKING[command][0])], follows_ask=False)
                except NO_ANSWER:
                    route.close()

    def is_served():
        """Each call adds an element, since a connection that the client has lost can take one."""
        trial.deployment.shard_of[tag][0].call(*with_key(BLOCKING[command][1]))
        listener.join(1)
        return not listener.is_alive()

    def check():
        if not wait_until(is_served, PATIENCE_S * 2 / 3):  # Keepalive needs most of that to detect a lost connection.
            raise Violation('a blocked client is neither served nor redirected', f'{command} {key}')
        trial.deployment.shard_of[tag][0].call('DEL', key)

    def with_key(line):
        return [key if word == 'KEY' else word for word in line.split()]

    tag = rng.choice(trial.round.focus)
    key = tag + b'signal:%d' % next(trial.numbers)
    listener = trial.spawn(listen)
    trial.round.checks.append(check)
    time.sleep(seconds)


@step('application', needs=lambda setup: setup.replicas > 0)
def audit_replica(trial, rng, seconds):
    """A replica never shows half a script or transaction either."""
    if replica := trial.round.cast.get('replica'):
        with Route(trial, rng, session=[['READONLY']] * (trial.setup.kind == 'cluster')) as route:
            for _ in paced(rng, seconds, 0.05):
                tag = rng.choice(trial.round.focus)
                try:
                    if not route.connection:
                        route.connect(replica.host.address)
                    bank.count_transfers(route.request(bank.audit(tag), follows_ask=False), f'{tag} on {route.node}')
                except AssertionError as error:
                    trial.round.wrong_sums.append((tag, Violation('a transfer is not whole on a replica', str(error))))
                except NO_ANSWER:
                    route.close()


@step('application')
def compare_and_set(trial, rng, seconds):
    """Clients watch a list and append its length, so each element must equal its index."""
    def repeat(index):
        with Route(trial, trial.random('watcher', index, seconds)) as route:
            for _ in paced(route.rng, seconds, 0.03):
                with contextlib.suppress(*NO_ANSWER):
                    length = route.request([['UNWATCH'], ['WATCH', key], ['LLEN', key]], follows_ask=False)
                    time.sleep(route.rng.uniform(0, 0.05))
                    route.exchange([['MULTI'], ['RPUSH', key, length], ['EXEC']])
                    continue
                route.close()

    def check():
        values = trial.deployment.shard_of[tag][0].call('LRANGE', key, 0, -1)
        if list(map(int, values)) != list(range(len(values))):
            raise Violation('WATCH has missed a change', f'{values}')

    tag = rng.choice(trial.round.focus)
    key = tag + b'watched:%d' % next(trial.numbers)
    trial.join([trial.spawn(repeat, index) for index in range(2)])
    trial.round.checks.append(check)


@step('application', arguments(ttl_s=[0.3, 1.5]))
def hold_leases(trial, rng, seconds, ttl_s):
    """A key lives as long as its TTL and no longer, whichever node has it by then."""
    def check():
        owner = trial.deployment.shard_of[tag][0]
        left_s = owner.call('TTL', name + b'long')
        if has_long_lease and abs(left_s - DAY_S) > CLOCK_ERROR_S and not (left_s == -2 and may_lose(trial, tag)):
            raise Violation('a TTL has changed', f'{left_s} s are left of a day')
        # MIGRATE sends the remaining time, so its own duration extends the TTL.
        if late and not trial.events.select(Effect.CLOCK | Effect.MOVES_KEYS):
            raise Violation('a key outlives its TTL', f'{late[0]}')
        if early and not trial.events.select(Effect.CLOCK) and not may_lose(trial, tag):
            raise Violation('a key expires early', f'{early[0]}')

    tag, leases, early, late, has_long_lease = rng.choice(trial.round.focus), [], [], [], False
    name = tag + b'lease:%d:' % next(trial.numbers)
    with Route(trial, rng) as route:
        for number in paced(rng, seconds, 0.05):
            with contextlib.suppress(*NO_ANSWER):
                has_long_lease = has_long_lease or route.call('SET', name + b'long', 1, 'EX', DAY_S)
                began = time.monotonic()
                route.call('SET', name + b'%d' % number, 1, 'PX', int(ttl_s * 1000))
                leases.append((name + b'%d' % number, began, time.monotonic()))
                (key, requested, granted), began = rng.choice(leases[-40:]), time.monotonic()
                if route.call('GET', key):
                    late += [(key, began - granted)] * (began > granted + ttl_s + 0.01)
                else:
                    early += [(key, time.monotonic() - requested)] * (time.monotonic() < requested + ttl_s - 0.01)
    trial.round.checks.append(check)


@step('application', arguments(node=data_node))
def publish(trial, rng, node, seconds):
    """A subscriber gets no message twice. While no node has a fault or changes its role, it gets all, in order."""
    def listen():
        with contextlib.suppress(*NO_ANSWER):
            for _ in paced(rng, seconds + 5, 0):
                received.append(int(listener.connection.read()[2]))

    def check():
        is_calm = not trial.events.select(Effect.FAULT | Effect.PLANNED | Effect.MEMBERS | Effect.MEMORY_FULL | Effect.LOAD)
        if len(set(received)) < len(received) or is_calm and received != sent:
            raise Violation('messages are lost, repeated or out of order', f'{sent} arrived as {received}')

    channel, sent, received = f'channel{next(trial.numbers)}', [], []
    with Route(trial, rng, timeout_s=2) as listener, Route(trial, rng) as route, contextlib.suppress(*NO_ANSWER):
        listener.connect(node.host.address)
        listener.call('SUBSCRIBE', channel)
        thread = trial.spawn(listen)
        for number in paced(rng, seconds, 0.05):
            with contextlib.suppress(*NO_ANSWER):
                route.call('PUBLISH', channel, number)
                sent.append(number)
        trial.join([thread])
        trial.round.checks.append(check)


@step('application', needs=lambda setup: not setup.has_budgets)
def search_indexes(trial, rng, seconds):
    """Creates, changes and queries indexes. At rest, an index of all hashes must find each of them."""
    def check():
        data = {name: value for shard in trial.deployment.shards for name, value in contents.read(shard[0]).items()}
        try:
            for node in trial.deployment.members:
                assert node.call('DEBUG', 'VERIFY-INDEXES') == b'OK'
            with trial.deployment.shard_of[trial.round.focus[0]][0].connect() as connection:
                indexes.assert_all_hashes_are_found(connection, trial.setup.database, data)
        except AssertionError as error:
            raise Violation('an index differs from the keys', str(error)) from None

    with Route(trial, rng) as route:
        for _ in paced(rng, seconds, seconds / 40):
            tag, lines = indexes.batch(rng, ['JSON and sketches'])
            with contextlib.suppress(*NO_ANSWER):
                route.request([['EXISTS', tag]], follows_ask=False)
                route.exchange(lines)
    trial.round.checks.append(check)
