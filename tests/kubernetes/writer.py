"""usage: writer.py HOST:PORT PASSWORD [CA-FILE]

Writes numbered keys to a cluster and remembers which writes were acknowledged. For each line on its standard input it reads all
of them back and prints what happened since the last line, as JSON. The line `stop` ends the writing, and
`password TEXT` makes it log in anew. `waits_s` in the report says where the time of the pauses went.
"""
import collections
import contextlib
import json
import select
import sys
import time

import redis

LIFETIME_S = 3600
CHECK_LIMIT_S = 120
BATCH = 500
SLOW_S = 0.25


class Client:
    def __init__(self, host, password, ca_file=None):
        self.seed = host
        self.options = {'password': password, 'socket_timeout': 5, 'socket_connect_timeout': 0.3, 'decode_responses': True}
        if ca_file:
            self.options.update(ssl=True, ssl_ca_certs=ca_file, ssl_check_hostname=True)
        self.connections = {}
        self.owners = {}  # Host by hash tag.
        self.waits_s = collections.Counter()

    @contextlib.contextmanager
    def waiting_for(self, what):
        start = time.monotonic()
        try:
            yield
        finally:
            if (spent := time.monotonic() - start) > SLOW_S:
                self.waits_s[what] += spent

    def ask(self, host, *words):
        if host not in self.connections:
            self.connections[host] = redis.Redis(*host.rsplit(':', 1), **self.options)
            self.connections[host].response_callbacks.clear()
        with self.waiting_for('name or connection'):
            pool = self.connections[host].connection_pool
            pool.release(pool.get_connection(words[0]))
        with self.waiting_for('reply'):
            return self.connections[host].execute_command(*words)

    def call(self, tag, *words):
        """Follows redirections. After any other failure the next call starts at the seed."""
        host = self.owners.pop(tag, self.seed)
        for _ in range(5):
            try:
                reply = self.ask(host, *words)
            except redis.ResponseError as error:
                if not str(error).startswith('MOVED '):
                    raise
                host = str(error).split()[2]
                continue
            except redis.RedisError:
                # Otherwise each tag of a pod that is gone would wait for its own timeout, and count that as a pause.
                self.owners = {other: owner for other, owner in self.owners.items() if owner != host}
                raise
            self.owners[tag] = host
            return reply
        raise redis.ResponseError('too many redirections')

    def has_shard_without_replica(self):
        rows = [line.split() for line in self.ask(self.seed, 'CLUSTER', 'NODES').splitlines()]
        followed = {row[3] for row in rows if 'fail' not in row[2]}
        return any(len(row) > 8 and row[8][0].isdigit() and row[0] not in followed for row in rows)


def key_of(number):
    return 'written:{%d}:%d' % (number % 32, number)


def count_lost(client, acknowledged):
    lost, end = 0, time.monotonic() + CHECK_LIMIT_S
    for tag in range(32):
        numbers = [number for number in acknowledged if number % 32 == tag]
        while numbers:
            try:
                values = client.call(tag, 'MGET', *map(key_of, numbers[:BATCH]))
            except redis.RedisError:
                if time.monotonic() > end:
                    raise
                time.sleep(0.2)
                continue
            lost += sum(value != str(number) for number, value in zip(numbers, values))
            numbers = numbers[BATCH:]
    return lost


def main():
    client, acknowledged, end = Client(*sys.argv[1:]), [], time.monotonic() + LIFETIME_S
    number, is_writing = 0, True
    while time.monotonic() < end:
        before, pause_s, bare, served_at = len(acknowledged), 0, 0, [time.monotonic()] * 32
        refusals = set()
        first = number
        client.waits_s.clear()
        while time.monotonic() < end:
            # Even the shortest step has a write for each tag.
            if select.select([sys.stdin], [], [], 0.04 if is_writing else 1)[0] and number >= first + 32:
                break
            number += 1
            try:
                if is_writing:
                    client.call(number % 32, 'SET', key_of(number), number)
                    acknowledged.append(number)
                    pause_s, served_at[number % 32] = max(pause_s, time.monotonic() - served_at[number % 32]), time.monotonic()
                    bare += number % 32 == 0 and client.has_shard_without_replica()
            except redis.ResponseError as error:
                refusals.add(str(error))
            except redis.RedisError:
                pass
        line = sys.stdin.readline()
        if not line:
            return
        waits_s = {what: round(spent, 1) for what, spent in client.waits_s.items()}
        if line.startswith('password '):
            client = Client(sys.argv[1], line.split()[1], *sys.argv[3:])
        is_writing &= line != 'stop\n'
        print(json.dumps({'written': len(acknowledged) - before, 'lost': count_lost(client, acknowledged),
                          'longest_pause_s': round(pause_s, 1), 'seen_without_replica': bare,
                          'refusals': sorted(refusals), 'waits_s': waits_s}), flush=True)


if __name__ == '__main__':
    main()
