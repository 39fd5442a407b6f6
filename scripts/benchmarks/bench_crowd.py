"""The part of scripts/bench that lets a crowd of clients in over TLS while others are served.

Clients that are connected send 20,000 requests a second at planned times (dunlin-benchmark). Meanwhile 2,000 others have
opened their connections, and send the first message of their handshakes all at once. What counts is how long the slowest
request took, from its planned time on.
"""
import concurrent.futures
import json
import os
import resource
import selectors
import socket
import ssl
import statistics
import subprocess
import tempfile
import time

CROWD = 2000
RATE = 20000
CLIENTS = 50
SECONDS = 6
CROWD_AFTER_S = 2.0
HANDSHAKES_MAX_S = 60


class Newcomer:
    """A TLS client whose bytes go through memory, so that its first message can be made in advance."""

    def __init__(self, context, port):
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname='127.0.0.1')
        self.socket = socket.create_connection(('127.0.0.1', port), 10)
        self.socket.setblocking(False)
        self.go_on()

    def go_on(self):
        """Whether the handshake is over."""
        try:
            self.tls.do_handshake()
            return True
        except ssl.SSLWantReadError:
            return False

    def send(self):
        self.socket.sendall(self.outgoing.read())

    def receive(self):
        """Whether it is over, well or not."""
        got = self.socket.recv(16384)
        self.incoming.write(got)
        is_over = not got or self.go_on()
        if self.outgoing.pending:
            self.send()
        return is_over


def let_in(port, authority):
    """Brings the crowd; returns how many got in, and after how many seconds the last one."""
    context = ssl.create_default_context(cafile=authority)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, max(soft, CROWD + 200)), hard))
    crowd = [Newcomer(context, port) for _ in range(CROWD)]
    selector = selectors.DefaultSelector()
    began = time.monotonic()
    for newcomer in crowd:
        newcomer.send()
        selector.register(newcomer.socket, selectors.EVENT_READ, newcomer)
    waiting = CROWD
    while waiting and time.monotonic() - began < HANDSHAKES_MAX_S:
        for key, _ in selector.select(1):
            try:
                is_over = key.data.receive()
            except OSError:
                is_over = True
            if is_over:
                selector.unregister(key.data.socket)
                waiting -= 1
    seconds = time.monotonic() - began
    inside = sum(newcomer.tls.cipher() is not None for newcomer in crowd)
    for newcomer in crowd:
        newcomer.socket.close()
    return inside, seconds


def step_back(cpus):
    """The crowd takes no time from those who measure."""
    os.nice(19)
    if os.cpu_count() > 1:
        os.sched_setaffinity(0, cpus)


def measure(server, benchmark, authority, pinned, load_cpus):
    """{'alone_ms': the slowest request without the crowd, 'crowd_ms': with it, 'inside': ..., 'seconds': ...}"""
    found = {}
    for name in ('alone_ms', 'crowd_ms'):
        with tempfile.NamedTemporaryFile(suffix='.json') as result:
            words = [benchmark, *server.client_words, '-c', str(CLIENTS), '--rps', str(RATE), '--duration', str(SECONDS), '-q',
                     '--max-backlog', '30', '--json', result.name, '-r', '100000', 'GET', '__key__']
            load = subprocess.Popen(pinned(load_cpus, words), stdout=subprocess.DEVNULL)
            if name == 'crowd_ms':
                time.sleep(CROWD_AFTER_S)
                with concurrent.futures.ProcessPoolExecutor(1, initializer=step_back, initargs=(load_cpus,)) as door:
                    found['inside'], found['seconds'] = door.submit(let_in, int(server.client_words[1]), authority).result()
            load.wait(120)
            found[name] = slowest_ms(json.load(result))
    return found


def slowest_ms(report):
    return report['tests'][0]['latency_us']['max'] / 1000


def report(found):
    print('\n%d requests a second from %d clients, and %d handshakes that begin at once' % (RATE, CLIENTS, CROWD))
    print('%-10s %22s %22s %10s %14s' % ('', 'slowest without, ms', 'slowest with them, ms', 'let in', 'last after, s'))
    for kind, runs in found.items():
        def mid(name):
            return statistics.median(run[name] for run in runs)
        print('%-10s %22.1f %22.1f %10d %14.2f' % (kind, mid('alone_ms'), mid('crowd_ms'), mid('inside'), mid('seconds')))
