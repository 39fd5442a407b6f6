"""usage: clients.py FUNCTION NUMBER...     The clients of test_service.py, which run inside the virtual machine."""
import os
import random
import selectors
import socket
import subprocess
import sys
import time

import quickstart_cluster
from resp import Connection, encode

PORT = 6379
PAGE_BYTES = 100000
PAGE_REPLY_BYTES = len(b'$%d\r\n' % PAGE_BYTES) + PAGE_BYTES + 2
LIMIT_S = 240


def fill(value_bytes, megabytes):
    """A script makes the keys, since emulated sockets are slow."""
    value, batch = os.urandom(value_bytes), (1 << 20) // value_bytes
    with Connection(PORT, timeout=LIMIT_S) as client:
        for megabyte in range(megabytes):
            client.call('EVAL', "for n = 1, ARGV[1] do redis.call('SET', ARGV[2] .. n, ARGV[3]) end", 0,
                        batch, f'{value_bytes}:{megabyte}:', value)


class Crowd:
    """Clients that each ask for the same page a number of times."""

    def __init__(self, count):
        with Connection(PORT, timeout=LIMIT_S) as client:
            client.call('SET', 'page', os.urandom(PAGE_BYTES))
        self.sockets = [socket.create_connection(('127.0.0.1', PORT), LIMIT_S) for _ in range(count)]
        self.selector = selectors.DefaultSelector()
        self.served = 0

    def ask(self, times):
        self.missing_bytes = dict.fromkeys(self.sockets, times * PAGE_REPLY_BYTES)
        for one in self.sockets:
            one.sendall(encode('GET', 'page') * times)
            self.selector.register(one, selectors.EVENT_READ)

    def read(self, seconds):
        end = time.monotonic() + seconds
        while self.selector.get_map() and time.monotonic() < end:
            for key, _ in self.selector.select(1):
                self.receive(key.fileobj)

    def receive(self, one):
        try:
            count = len(one.recv(1 << 18))
        except ConnectionError:
            count = 0
        self.missing_bytes[one] -= count
        self.served += self.missing_bytes[one] == 0
        if count == 0 or self.missing_bytes[one] == 0:
            self.selector.unregister(one)


def busy_link(count, seconds):
    """The clients read at once, but for so many seconds the link is much slower than the server. Prints how many were served."""
    subprocess.run('ip link set lo mtu 1500'.split(), check=True)
    crowd = Crowd(count)
    subprocess.run('tc qdisc add dev lo root netem rate 4mbit limit 100000'.split(), check=True)
    try:
        crowd.ask(1)
        crowd.read(seconds)
    finally:
        subprocess.run('tc qdisc del dev lo root; ip link set lo mtu 65536', shell=True, check=True)
    crowd.read(LIMIT_S)
    print(crowd.served)


def slow_readers(count, seconds):
    """The clients pause for so many seconds before they read. Prints how many were served."""
    crowd = Crowd(count)
    crowd.ask(4)
    time.sleep(seconds)
    crowd.read(LIMIT_S)
    print(crowd.served)


def load_words(port):
    quickstart_cluster.load([port])


def check_words(port, sample_count):
    """The primaries have as many keys as there are words, and a sample has the right values."""
    with open(quickstart_cluster.WORDS, encoding='utf-8') as lines:
        words = lines.read().split()
    primaries = {primary[1] for _, _, primary, *_ in quickstart_cluster.call(port, 'CLUSTER', 'SLOTS')}
    assert sum(quickstart_cluster.call(primary, 'DBSIZE') for primary in primaries) == len(words)
    sample = random.sample(words, sample_count)
    said = subprocess.run(['dunlin-cli', '-c', '-p', str(port)], input=''.join(f'GET "word:{word}"\n' for word in sample),
                          stdout=subprocess.PIPE, encoding='utf-8', check=True, timeout=LIMIT_S).stdout
    assert [line for line in said.splitlines() if not line.startswith('->')] == [str(len(word)) for word in sample], said


if __name__ == '__main__':
    globals()[sys.argv[1]](*map(int, sys.argv[2:]))
