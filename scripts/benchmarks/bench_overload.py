"""Failovers and lost writes in clusters that are overloaded, but have no fault. These are further rows of `failures`.

The clusters are those of bench_failures.py, and all of them get the same load at the same time. The load is on the first shard.
"""
import concurrent.futures
import contextlib
import dataclasses
import random
import subprocess
import time
from collections.abc import Callable, Sequence
from typing import Any

from bench_cores import cpu_quota
from bench_failures import SHARDS, Node, columns_of, form, start_node
from bench_report import print_table
from bench_servers import Bench, Failure, Product, ReplyError, encode, wait_for
from narrow_links import Router, address, narrow_links
from shard_load import READ_KEY, TAG, ShardLoad

NODE_TIMEOUT_S = 5
LINK_MBIT = 20
QUEUE_MS = 500
SHORT_QUEUE_MS = 50
VALUE_BYTES = 100_000
LARGE_VALUE_BYTES = 2_000_000
STORED_VALUES = 500  # They fill a link for 20 s.
OPERATION_MAX_S = 60
RECOVERY_MAX_S = 4 * NODE_TIMEOUT_S
QUOTA_CPUS = 0.02


@dataclasses.dataclass
class Trial:
    """One cluster during one row."""
    bench: Bench
    stack: contextlib.ExitStack
    router: Router
    seconds: float
    nodes: list[Node]
    start_next_node: Callable[[], Node]
    acknowledged: list[str] = dataclasses.field(default_factory=list)  # Keys.

    def limit_links(self, queue_ms: int = QUEUE_MS) -> None:
        for node in self.nodes:
            self.router.limit(node.ip, LINK_MBIT, queue_ms)

    def load(self, readers: int, writers: int, value_bytes: int) -> ShardLoad:
        self.nodes[0].server.call('SET', READ_KEY, random.randbytes(VALUE_BYTES))
        load = ShardLoad([(node.ip, node.server.port) for node in self.nodes], readers, writers, value_bytes)
        self.acknowledged = load.acknowledged
        return load

    def store(self) -> None:
        primary, replica = self.nodes[0].server, self.nodes[SHARDS].server
        self.acknowledged = [f'{{{TAG}}}{number}' for number in range(STORED_VALUES)]
        primary.fill(encode(['SET', key, random.randbytes(VALUE_BYTES)]) for key in self.acknowledged)
        wait_for(lambda: replica.call('DBSIZE') == STORED_VALUES, 'the first replica', OPERATION_MAX_S)

    def find_primary(self) -> Node | None:
        """The node that serves the loaded slot."""
        for node in self.nodes:
            with contextlib.suppress(OSError, ReplyError):
                node.server.call('SET', f'{{{TAG}}}probe', 1)
                return node
        return None

    def count_failovers(self) -> int:
        return sum((node.server.folder / 'log').read_bytes().count(b'Failover election won') for node in self.nodes)


def comes_true(claim: Callable[[], object], seconds: float) -> bool:
    with contextlib.suppress(Failure):
        wait_for(claim, 'the operation', seconds)
        return True
    return False


def fill_link(trial: Trial, readers: int, writers: int) -> bool:
    trial.limit_links()
    with trial.load(readers, writers, VALUE_BYTES):
        time.sleep(trial.seconds)
    return True


def add_replica(trial: Trial) -> bool:
    primary, new = trial.nodes[0], trial.start_next_node()
    trial.store()
    for node in trial.nodes:
        new.server.call('CLUSTER', 'MEET', node.ip, node.server.port, node.server.port + 2)
    trial.nodes.append(new)
    new_id = new.server.call('CLUSTER', 'MYID')
    wait_for(lambda: all(new_id in node.server.call('CLUSTER', 'NODES') for node in trial.nodes), 'the new node', 60)
    trial.limit_links()
    wait_for(lambda: new.server.knows('CLUSTER', 'REPLICATE', primary.server.call('CLUSTER', 'MYID')), 'its primary', 60)
    return comes_true(new.server.is_replicating, OPERATION_MAX_S)


def move_slot(trial: Trial) -> bool:
    source, target = trial.nodes[:2]
    trial.store()
    trial.limit_links()
    ids = [node.server.call('CLUSTER', 'MYID').decode() for node in (source, target)]
    words = [trial.bench.cli, '--cluster', 'reshard', f'127.0.0.1:{source.server.port}', '--cluster-from', ids[0],
             '--cluster-to', ids[1], '--cluster-slots', '1', '--cluster-yes']
    with contextlib.suppress(subprocess.TimeoutExpired):
        return subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, timeout=OPERATION_MAX_S,
                              check=False).returncode == 0
    return False


def starve_primary(trial: Trial) -> bool:
    server = trial.nodes[0].server
    group = trial.stack.enter_context(cpu_quota(QUOTA_CPUS, str(server.port)))
    if group is None:
        raise Failure('a CPU quota needs a control group')
    trial.stack.callback(server.kill)  # Only an empty group can be removed.
    with trial.load(0, 30, 100):
        (group / 'cgroup.procs').write_text(str(server.process.pid))
        time.sleep(trial.seconds)
    return True


def crash_after_large_values(trial: Trial) -> bool:
    trial.limit_links(SHORT_QUEUE_MS)
    with trial.load(0, 1, LARGE_VALUE_BYTES):
        time.sleep(trial.seconds)
        trial.nodes[0].server.kill()
    return True


@dataclasses.dataclass(frozen=True)
class Overload:
    title: str
    run: Callable[[Trial], bool]  # Returns whether its operation has succeeded.
    has_crash: bool = False


OVERLOADS = {
    'full-link': Overload("20 readers and 10 writers fill a primary's link", lambda trial: fill_link(trial, 20, 10)),
    'full-link-reads': Overload("30 readers fill a primary's link", lambda trial: fill_link(trial, 30, 0)),
    'new-replica': Overload('a replica is added to a shard of 50 MB', add_replica),
    'slot-move': Overload('a slot of 50 MB is moved', move_slot),
    'cpu-quota': Overload('30 writers, and a primary with 2 % of a CPU', starve_primary),
    'large-values': Overload('values of 2 MB, then a crash (one failover is right)', crash_after_large_values, has_crash=True),
}


@dataclasses.dataclass
class Outcome:
    failovers: int
    acknowledged: int
    lost: int | None  # None: no node serves the slot in the end.
    has_succeeded: bool

    def text(self) -> str:
        writes = 'shard down' if self.lost is None else f'{self.lost} of {self.acknowledged} lost'
        return f'{self.failovers}, {writes}' + ('' if self.has_succeeded else ', failed')


def count_lost(trial: Trial) -> int | None:
    """A failover may still be under way, so an error begins the count again."""
    counts = []

    def count() -> bool:
        with contextlib.suppress(OSError, ReplyError):
            if primary := trial.find_primary():
                keys = trial.acknowledged
                counts.append(len(keys) - sum(primary.server.call('EXISTS', *keys[first:first + 1000])
                                              for first in range(0, len(keys), 1000)))
        return bool(counts)
    return counts[0] if comes_true(count, RECOVERY_MAX_S) else None


def run_trial(bench: Bench, router: Router, overload: Overload, seconds: float, column: int, product: Product,
              lines: Sequence[str]) -> Outcome:
    with contextlib.ExitStack() as stack:
        nodes: list[Node] = []

        def start_next_node() -> Node:
            port = bench.port + 3 * ((2 * SHARDS + 1) * column + len(nodes))
            return start_node(stack, product, address(column, len(nodes)), port, NODE_TIMEOUT_S, lines)
        for _ in range(2 * SHARDS):
            nodes.append(start_next_node())
        form(nodes, bool(lines))
        trial = Trial(bench, stack, router, seconds, nodes, start_next_node)
        has_succeeded = overload.run(trial)
        lost = count_lost(trial)
        failovers = trial.count_failovers()
    return Outcome(failovers, len(trial.acknowledged), lost, has_succeeded)


def run_row(bench: Bench, overload: Overload, seconds: float) -> dict[str, Outcome]:
    columns = columns_of(bench)
    with contextlib.ExitStack() as stack:
        try:
            router = stack.enter_context(narrow_links())
        except OSError as error:
            raise Failure(f'this row needs root, ip and tc: {error}') from error
        pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(len(columns)))
        futures = {name: pool.submit(run_trial, bench, router, overload, seconds, number, *column)
                   for number, (name, column) in enumerate(columns.items())}
    return {name: future.result() for name, future in futures.items()}


def measure(bench: Bench, names: Sequence[str], seconds: float) -> tuple[dict[str, Any], list[str]]:
    """The results for JSON, and what has failed: a write that Dunlin has lost, unless it was unconfirmed at a crash."""
    columns = columns_of(bench)
    results: dict[str, Any] = {}
    rows, failures = [], []
    for name in names:
        for _ in range(bench.repeats):
            try:
                outcomes = run_row(bench, OVERLOADS[name], seconds)
            except Failure as error:
                failures.append(f'{name}: {error}')
                continue
            results.setdefault(name, []).append({column: dataclasses.asdict(outcome) for column, outcome in outcomes.items()})
            rows.append([OVERLOADS[name].title, *(outcome.text() for outcome in outcomes.values())])
            for column, outcome in outcomes.items():
                may_lose = OVERLOADS[name].has_crash and column != 'confirmed writes'
                if outcome.lost and columns[column][0] is bench.products[-1] and not may_lose:
                    failures.append(f'{name}: {outcome.lost} acknowledged writes were lost ({column})')
    print_table(['failovers and lost writes under overload', *columns], rows)
    return {'overloads': results}, failures
