"""A scrape reads the counters of all threads while they count. `scripts/check-deep tsan` finds the races between them here."""
import concurrent.futures
import http.client
import itertools
import re
import threading

import tls_mode
from forwarding import forwarding_node, join, move_slots, pipeline, plain
from harness import wait_for

SCRAPES = 3


def scrape(port):
    connection = http.client.HTTPConnection('127.0.0.1', port, timeout=60)
    try:
        connection.request('GET', '/metrics')
        text = connection.getresponse().read().decode()
    finally:
        connection.close()
    return {name: float(value) for name, value in re.findall(r'^(\w+_total(?:\{.*\})?) (\S+)$', text, re.M)}


def test_no_counter_falls_while_clients_forward_fail_and_slots_move(lab, workers):
    ports = [lab.ports.take() for _ in range(2)]
    nodes = [forwarding_node(lab, {'metrics-port': port, 'cluster-node-timeout': 15000, **tls_mode.PLAIN}, workers=workers)
             for port in ports]
    cluster = join(nodes, [(0, 8191), (8192, 16383)])
    is_over = threading.Event()

    def work(node):
        with plain(node) as connection:
            while not is_over.wait(0.005):
                pipeline(connection, [words for n in range(20) for words in (
                    ['SET', n, 'text'], ['LPOP', n], ['PUBLISH', 'news', n], ['EVALSHA', '0' * 40, 0], ['CLUSTER', 'LINKS'])])

    scrapes = {port: [scrape(port)] for port in ports}
    turns = itertools.cycle([nodes, nodes[::-1]])

    def move_and_scrape():
        """The server repeats a recent scrape, so not each one is new."""
        move = pool.submit(move_slots, cluster, *next(turns), 0, 4000)
        for port, earlier in scrapes.items():
            now = scrape(port)
            earlier += [now] * (now != earlier[-1])
        move.result()
        return min(map(len, scrapes.values())) > SCRAPES

    with concurrent.futures.ThreadPoolExecutor(7) as pool:
        jobs = [pool.submit(work, node) for node in nodes * 3]
        try:
            wait_for(move_and_scrape, 'the counters have risen several times', 120, every=0.01)
        finally:
            is_over.set()
        for job in jobs:
            job.result()
    for earlier, later in (pair for series in scrapes.values() for pair in itertools.pairwise(series)):
        assert [name for name, value in earlier.items() if later.get(name, 0) < value] == []
