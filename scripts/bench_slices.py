"""`scripts/bench --only slices`: CPU time of servers that take turns many times a second.

On a shared host the speed of a CPU changes by a third from one second to the next, which hides a change of 5 %. Here each
server has a load generator of its own, and only one of them runs at a time. The others are stopped, with their connections open.
"""
import contextlib
import random
import signal
import subprocess
import time

SLICE_S = 0.12
WARM_UP_S = 0.5  # Connections and handshakes are made in this time.
SETTLE_S = 0.002  # The server answers what it has received.
ROUNDS_A_REPEAT = 6


@contextlib.contextmanager
def stopped_generator(words):
    process = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        time.sleep(WARM_UP_S)
        process.send_signal(signal.SIGSTOP)
        yield process
    finally:
        process.kill()
        process.wait(10)


def run_slice(server, generator):
    """CPU microseconds a request, and requests a second."""
    def commands():
        return int(server.info('stats', 'total_commands_processed'))

    commands_before, cpu_before, began = commands(), server.cpu_seconds(), time.monotonic()
    generator.send_signal(signal.SIGCONT)
    time.sleep(SLICE_S)
    generator.send_signal(signal.SIGSTOP)
    seconds = time.monotonic() - began
    time.sleep(SETTLE_S)
    cpu_s = server.cpu_seconds() - cpu_before
    count = commands() - commands_before
    if generator.poll() is not None:
        raise RuntimeError('the load generator of %s has ended' % server.binary)
    return {'cpu_us': cpu_s * 1e6 / count, 'rps': count / seconds}


def measure(servers, words_for, repeats):
    """{kind: [figures of each round]}. `words_for` gives the command line of an endless load for a server."""
    results = {kind: [] for kind in servers}
    with contextlib.ExitStack() as running:
        generators = {kind: running.enter_context(stopped_generator(words_for(server))) for kind, server in servers.items()}
        for _ in range(repeats * ROUNDS_A_REPEAT):
            for kind in random.sample(list(servers), len(servers)):
                results[kind].append(run_slice(servers[kind], generators[kind]))
    return results
