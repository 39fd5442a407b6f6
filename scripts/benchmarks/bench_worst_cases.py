#!/usr/bin/python3
"""usage: scripts/benchmarks/bench_worst_cases.py [CASE]...

Measures what only a clock can show: that no cost grows with the square of a size, and that no prompt reaction waits for a timer.
The system tests check the results of the same cases. Run it on an idle machine. The status is 1 if a figure is over its limit.

DUNLIN_BUILD names the build folder.
"""
import concurrent.futures
import functools
import importlib
import os
import pathlib
import random
import sys
import time
from collections.abc import Callable
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / 'tests' / 'system'))
harness = importlib.import_module('harness')  # The modules of the tests have no annotations.


def seconds(work: Callable[..., object], *arguments: object) -> float:
    began = time.monotonic()
    work(*arguments)
    return time.monotonic() - began


def cpu_s(node: Any) -> float:
    paths = pathlib.Path(f'/proc/{node.process.pid}/task').glob('*/schedstat')
    return sum(int(path.read_text().split()[0]) for path in paths) / 1e9


def cost_s(node: Any, work: Callable[..., object], *arguments: object) -> float:
    before = cpu_s(node)
    work(*arguments)
    return cpu_s(node) - before


def slowest_ping_s(node: Any, work: Callable[[], object]) -> float:
    slowest = 0.0
    with node.connect() as connection, concurrent.futures.ThreadPoolExecutor(1) as pool:
        future = pool.submit(work)
        while concurrent.futures.wait([future], 0.001).not_done:
            slowest = max(slowest, seconds(connection.call, 'PING'))
        future.result()
    return slowest


def whole_test(file: str, name: str, *arguments: object) -> Callable[[Any], float]:
    return lambda lab: seconds(getattr(importlib.import_module(f'test_{file}'), f'test_{name}'), lab, *arguments)


def client_list(lab: Any) -> float:
    node = lab.node()
    command = ('CLIENT', 'LIST', 'ID', *range(10 ** 6, 10 ** 6 + 100000))
    alone = cost_s(node, node.call, *command)
    crowd = [node.connect() for _ in range(300)]
    crowd[-1].call('PING')
    return cost_s(node, node.call, *command) / alone


def flushall(lab: Any) -> float:
    node = lab.node({'databases': 10000})
    with node.connect() as waiting:
        waiting.send('BLPOP', 'q', 0)
        node.call('EVAL', "for db = 0, 9999 do redis.call('SELECT', db) redis.call('SET', 'k', 'v') end", 0)
        return cost_s(node, node.call, 'FLUSHALL')


def hrandfield(lab: Any) -> float:
    node = lab.node({'enable-debug-command': 'yes'})
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    node.call('HSET', 'h', *range(200000))
    node.call('HPEXPIRE', 'h', 1, 'FIELDS', 1, 0)
    time.sleep(0.005)
    counts: list[list[int]] = [[], [1], [10], [-5]] * 5
    return sum(cost_s(node, node.call, 'HRANDFIELD', 'h', *count) for count in counts) / len(counts)


def huge_del(lab: Any) -> float:
    node = lab.node()
    node.call('EVAL', "for i = 1, 3e6 do redis.call('SADD', 'set', i .. 'm') end", 0, timeout=120)
    used = node.used_memory()
    took = seconds(node.call, 'DEL', 'set')
    return max(took, slowest_ping_s(node, lambda: harness.wait_for(lambda: node.used_memory() < used / 4, 'the set is freed')))


def idle_workers(lab: Any) -> float:
    nodes = [lab.node(workers=count) for count in (1, 8)]
    time.sleep(0.5)
    one, eight = (cost_s(node, time.sleep, 3) for node in nodes)
    return eight / (one + 0.002)  # The scheduler's accounting is no finer.


def garbage(lab: Any, is_bus: bool) -> float:
    tests, chance = importlib.import_module('test_garbage'), random.Random(1)
    node = lab.cluster(3, 0).owner_of(0)
    key = '3560'  # Its slot is 0.
    node.call('SET', key, 'untouched')
    mutate, samples = (tests.mutated_bus_packet, tests.load_samples()) if is_bus else (tests.mutated_command, tests.commands('b'))
    packets = (mutate(chance, samples) for _ in range(50000))
    port = node.port + (harness.BUS_OFFSET if is_bus else 0)
    return slowest_ping_s(node, lambda: tests.throw_all(node, port, packets, node, key))


def other_primary(lab: Any) -> float:
    fake = importlib.import_module('fake_primary').FakePrimary(b'REDIS0010\xff' + bytes(8), harness.encode('NOSUCH'))
    primary, node = lab.node({'repl-diskless-sync-delay': 0}), lab.node({'replicaof': f'127.0.0.1 {fake.port}'})
    harness.wait_for(lambda: node.log_text().count('The next synchronisation') == 3, 'the replica waits for four seconds')
    fake.close()
    return seconds(node.follow, primary)


def old_primary(lab: Any) -> float:
    tests = importlib.import_module('test_sentinel_scenarios')
    primary, _, sentinels = tests.start_fleet(lab, [harness.DUNLIN_SERVER] * 3)
    primary.pause()
    tests.wait_switched(sentinels, primary)
    primary.resume()
    return seconds(harness.wait_for, lambda: primary.role() == 'slave', 'the old primary follows')


CASES: dict[str, tuple[Callable[[Any], float], float, str]] = {
    'client-list': (client_list, 10, 'CPU of CLIENT LIST with 100,000 ids: 300 clients against none'),
    'flushall': (flushall, 0.3, 's of CPU for 10,000 databases beside a blocked client'),
    'hrandfield': (hrandfield, 0.002, 's of CPU with 100,000 fields, one of them expired'),
    'huge-del': (huge_del, 0.1, 's for the slowest reply while three million members are deleted'),
    'idle-workers': (idle_workers, 1.5, 'CPU of eight idle workers against one'),
    'bus-garbage': (functools.partial(garbage, is_bus=True), 2, 's for the slowest reply beside damaged packets'),
    'client-garbage': (functools.partial(garbage, is_bus=False), 2, 's for the slowest reply beside damaged commands'),
    'other-primary': (other_primary, 3, 's until a replica that backs off follows another primary'),
    'old-primary': (old_primary, 5, 's until sentinels demote a primary that is back'),
    'watch': (whole_test('client_limits', 'many_keys_of_one_slot_are_watched_and_waited_for_at_once'), 10,
              's for WATCH and BLPOP of 60,000 keys in one slot'),
    'acked-writes': (whole_test('acked_writes', 'many_clients_get_through', 4), 10, 's for 50 rounds of acknowledged writes'),
    'large-cluster': (whole_test('cluster_members', 'a_large_cluster_is_loaded', 1000), 8,
                      's for --cluster info on 1,000 nodes'),
    'fix': (whole_test('cluster_misuse', 'a_node_that_lost_sight_of_owners_gives_its_keys_back'), 30,
            's for --cluster fix with a node that is down'),
    'failovers': (whole_test('elections', 'shards_go_back_and_forth_together_and_at_once', 4), 12,
                  's for four manual failovers of each shard'),
}


def main() -> int:
    names = sys.argv[1:] or list(CASES)
    if not set(names) <= set(CASES) or not os.path.exists(harness.DUNLIN_SERVER):
        sys.exit(f'{__doc__}Cases: {" ".join(CASES)}')
    ports, status = harness.Ports(), 0
    for name in names:
        measure, limit, meaning = CASES[name]
        lab = harness.Lab(ports, name)
        try:
            figure = measure(lab)
        finally:
            lab.close(False)
        status |= figure > limit
        print(f'{name:15} {figure:8.4f} {"OVER" if figure > limit else "of":>4} {limit:<5} {meaning}', flush=True)
    return status


if __name__ == '__main__':
    sys.exit(main())
