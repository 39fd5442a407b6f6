"""Large clusters: how long they take to form, and to recover when many primaries die. As real processes, and simulated."""
import contextlib
import json
import os
import pathlib
import random
import resource
import subprocess
import time
from collections.abc import Callable, Sequence

import bench_chart
from bench_report import Tables
from bench_servers import WAIT_MAX_S, Bench, Failure, Product, Server, exchange

RECOVERY = 'seconds beyond the node timeout'
EPOCHS = 'epochs for each failover'
WITH_LOG = 'with the log'
PORTS_A_NODE = 3
SIMULATION_MAX_S = 7200


def wait_on_each(nodes: Sequence[Server], holds: Callable[[Server], bool], what: str) -> None:
    """Asks one node at a time, so that the questions add little load."""
    deadline = time.monotonic() + WAIT_MAX_S
    for node in nodes:
        while not holds(node):
            if time.monotonic() > deadline:
                raise Failure(f'{node.product.name}: waited {WAIT_MAX_S} s in vain for {what}')
            time.sleep(0.1)


def epoch_of(node: Server) -> int:
    return int(node.call('CLUSTER', 'INFO').split(b'cluster_current_epoch:')[1].split()[0])


def tool_of(bench: Bench, product: Product) -> str:
    """A peer's own tool, if it lies beside its server."""
    server = pathlib.Path(product.binary)
    tool = server.with_name(server.name.replace('server', 'cli'))
    return str(tool) if tool != server and tool.exists() else bench.cli


def create(tool: str, nodes: Sequence[Server]) -> float:
    began = time.monotonic()
    made = subprocess.run([tool, '--cluster', 'create', *(f'127.0.0.1:{node.port}' for node in nodes), '--cluster-replicas', '1',
                           '--cluster-yes'], capture_output=True, text=True, timeout=2 * WAIT_MAX_S)
    if made.returncode != 0:
        raise Failure(f'create has failed: {(made.stdout + made.stderr)[-400:]}')
    wait_on_each(nodes, lambda node: node.is_in_cluster() and node.call('CLUSTER', 'NODES').count(b'slave') == len(nodes) // 2,
                 'the new cluster')
    return time.monotonic() - began


def recover(living: Sequence[Server], victims: Sequence[Server]) -> float:
    """Seconds from the kill until every living node is up and names no victim for a slot."""
    ids = [victim.call('CLUSTER', 'MYID') for victim in victims]

    def has_recovered(node: Server) -> bool:
        with node.connect() as connection:
            replies = exchange(connection, b'CLUSTER SLOTS\r\nCLUSTER INFO\r\n')
        return b'cluster_state:ok' in replies and not any(name in replies for name in ids)

    for victim in victims:
        victim.process.kill()
    began = time.monotonic()
    wait_on_each(living, has_recovered, 'the recovery')
    return time.monotonic() - began


def measure_product(bench: Bench, tables: Tables, product: Product, count: int, has_log: bool) -> None:
    name, row, timeout_s = WITH_LOG if has_log else product.name, f'{count} nodes', max(2, count // 20)
    lines = ['cluster-enabled yes', f'cluster-node-timeout {timeout_s * 1000}', 'repl-ping-replica-period 1',
             *['cluster-metadata-log yes'] * has_log]
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Server(product, bench.port + PORTS_A_NODE * index, os.sched_getaffinity(0), lines))
                 for index in range(count)]
        tables.add('seconds for create', row, name, create(tool_of(bench, product), nodes))
        primaries = [node for node in nodes if node.call('ROLE')[0] == b'master']
        wait_on_each(nodes, lambda node: node in primaries or node.is_replicating(), 'the replicas')
        if has_log:
            wait_on_each(nodes, lambda node: b'cluster_log_state:on' in node.call('CLUSTER', 'INFO'), 'the metadata log')
        time.sleep(timeout_s)
        tables.add('resident MB of a node', row, name, sum(node.rss_bytes() for node in nodes) / count / 1e6)
        victims = random.Random(bench.seed).sample(primaries, len(primaries) // 3)
        living = [node for node in nodes if node not in victims]
        epoch = epoch_of(living[0])
        tables.add(RECOVERY, row, name, recover(living, victims) - timeout_s)
        tables.add(EPOCHS, row, name, (epoch_of(living[0]) - epoch) / len(victims))
        for node in living:  # All at once, or the last ones would be busy with the deaths of the first.
            node.process.kill()


def measure(bench: Bench, tables: Tables, sizes: Sequence[int] | None) -> list[str]:
    """Returns what has failed."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    failures = []
    for count in sizes or ([20] if bench.is_quick else [200, 300]):
        for repeat in range(bench.repeats):
            for product, has_log in [*((product, False) for product in bench.in_turn(repeat)), (bench.products[-1], True)]:
                try:
                    measure_product(bench, tables, product, count, has_log)
                except Failure as error:
                    failures.append(f'{count} nodes: {error}')
    return failures


def simulate(bench: Bench, tables: Tables, sizes: Sequence[int] | None) -> None:
    program = pathlib.Path(bench.cli).parents[2] / 'tests' / 'sim' / 'scale_test'
    if not program.exists():
        raise Failure(f'no program {program}')
    for count in sizes or ([20, 200] if bench.is_quick else [20, 200, 2000]):
        for percent in (33, 49):
            for mode, name in (('gossip', bench.products[-1].name), ('log', WITH_LOG)):
                run = subprocess.run([str(program), str(count), str(percent), mode], capture_output=True, text=True,
                                     timeout=SIMULATION_MAX_S)
                if run.returncode != 0:
                    raise Failure(f'the simulation of {count} nodes has failed: {run.stderr}')
                add_simulated(tables, f'{count} nodes, {percent} %', name, json.loads(run.stdout))


def add_simulated(tables: Tables, row: str, name: str, found: dict[str, int]) -> None:
    tables.add(RECOVERY, row, name, found['recovery_ms'] / 1000)
    tables.add(EPOCHS, row, name, found['epochs'] / max(1, found['deaths']))
    for title in ('packets', 'bytes', 'steps'):
        tables.add(title, row, name, found[title])


def draw(tables: Tables) -> str:
    panels = {title: {row: {name: runs[1][0] for name, runs in found.items()} for row, found in tables.figures[title].items()}
              for title in (RECOVERY, EPOCHS)}
    return bench_chart.draw(panels, [WITH_LOG, tables.products[-1]])
