"""What two CPUs can tell about many: the cost of more workers than CPUs, and the time under locks that all workers take."""
import contextlib
import dataclasses
import os
import pathlib
import statistics
import subprocess
from collections.abc import Iterator, Sequence

from bench_report import print_table
from bench_servers import WAIT_MAX_S, Bench, Failure, Server, pinned, wait_for

Figures = dict[str, dict[str, float]]  # By row and column.
CPU_TITLE = 'CPU µs a request'
LOCK_TITLE = "% of a write's CPU time under the lock"
TURNS_A_REPEAT = 2
PERIOD_US = 100_000


@dataclasses.dataclass(frozen=True)
class Load:
    """Fifty clients, with values of 100 bytes."""
    command: str
    pipeline: int
    fsync: str | None = None  # None: no append-only file.
    has_replica: bool = False

    def __str__(self) -> str:
        return (self.command + f', pipelines of {self.pipeline}' * (self.pipeline > 1) + ', replica' * self.has_replica +
                f', file ({self.fsync})' * bool(self.fsync))

    def lines(self) -> list[str]:
        return ['appendonly yes', f'appendfsync {self.fsync}', 'auto-aof-rewrite-percentage 0'] if self.fsync else []

    def run(self, bench: Bench, server: Server, cpus: Sequence[int]) -> tuple[float, int]:
        """One turn. Returns the server's CPU microseconds, and the number of requests."""
        count = 128_000 if self.pipeline > 1 else 18_000
        words = f'-q -t {self.command.lower()} -c 50 -P {self.pipeline} -n {count} -r 10000 -d 100'.split()
        before = server.own_cpu_seconds()
        done = subprocess.run(pinned(cpus, [bench.benchmark, *server.client_words, *words]), capture_output=True, text=True,
                              timeout=WAIT_MAX_S)
        if done.returncode != 0:
            raise Failure(f'{self}: {done.stderr.strip()}')
        return (server.own_cpu_seconds() - before) * 1e6, count


FILL = Load('SET', 16)
CPU_LOADS = [Load('GET', 1), Load('SET', 16), Load('SET', 1, 'everysec'), Load('SET', 16, 'everysec')]
LOCK_LOADS = [Load('SET', pipeline, fsync, has_replica)
              for fsync, has_replica in ((None, True), ('everysec', False), ('everysec', True)) for pipeline in (1, 16)]


@contextlib.contextmanager
def cpu_quota(cpus: float, name: str) -> Iterator[pathlib.Path | None]:
    """A control group with the time of so many CPUs, or None if this user can't make one."""
    root = pathlib.Path('/sys/fs/cgroup')
    is_unified = (root / 'cgroup.controllers').exists()
    group = (root if is_unified else root / 'cpu') / f'dunlin-bench-{os.getpid()}-{name}'
    with contextlib.ExitStack() as stack:
        is_made = False
        with contextlib.suppress(OSError):
            group.mkdir()
            stack.callback(group.rmdir)
            (group / ('cpu.max' if is_unified else 'cpu.cfs_quota_us')).write_text(str(round(cpus * PERIOD_US)))
            is_made = True
        yield group if is_made else None


def compare_workers(bench: Bench, load: Load, group: pathlib.Path | None) -> dict[str, float]:
    """The servers take turns, so that a disturbance meets them alike. A median would jump with the placement of threads."""
    cpus = sorted(os.sched_getaffinity(0))
    load_cpus = cpus[2:] or cpus
    costs: dict[int, list[float]] = {2: [], 8: []}
    with contextlib.ExitStack() as stack:
        servers = {workers: stack.enter_context(Server(bench.products[-1], bench.port + workers, cpus[:2],
                                                       [f'worker-threads {workers}', *load.lines()], group=group))
                   for workers in costs}
        for server in servers.values():
            FILL.run(bench, server, load_cpus)
        for _ in range(TURNS_A_REPEAT * bench.repeats):
            for workers, server in servers.items():
                cpu_us, count = load.run(bench, server, load_cpus)
                costs[workers].append(cpu_us / count)
    return {**{f'{workers} workers': statistics.mean(turns) for workers, turns in costs.items()},
            'ratio': sum(costs[8]) / sum(costs[2])}


def measure_locks(bench: Bench, load: Load) -> dict[str, float]:
    """One worker has a CPU to itself. The server times its locks by the clock, which would count a preempted holder."""
    product = bench.products[-1]
    fields = {'journal': 'journal_locked_us', **({'file': 'aof_locked_us'} if load.fsync else {})}
    shares: dict[str, list[float]] = {name: [] for name in fields}
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(Server(product, bench.port, bench.server_cpus[:1], ['worker-threads 1', *load.lines()]))
        if load.has_replica:
            replica = Server(product, bench.port + 1, bench.replica_cpus, [f'replicaof 127.0.0.1 {server.port}'])
            wait_for(stack.enter_context(replica).is_replicating, 'the replica')
        FILL.run(bench, server, bench.load_cpus)
        for _ in range(TURNS_A_REPEAT * bench.repeats):
            before = {name: int(server.info('default', field)) for name, field in fields.items()}
            cpu_us, _ = load.run(bench, server, bench.load_cpus)
            for name, field in fields.items():
                shares[name].append(100 * (int(server.info('default', field)) - before[name]) / cpu_us)
    return {name: statistics.median(shares.get(name, [0])) for name in ('journal', 'file')}


def measure(bench: Bench) -> dict[str, Figures]:
    costs = {f'two CPUs: {load}': compare_workers(bench, load, None) for load in CPU_LOADS}
    with cpu_quota(1, 'cores') as group:
        if group:
            costs |= {f'quota of one: {load}': compare_workers(bench, load, group) for load in CPU_LOADS}
        else:
            print('The rows with a quota are left out: they need root, for a control group.')
    figures = {CPU_TITLE: costs, LOCK_TITLE: {str(load): measure_locks(bench, load) for load in LOCK_LOADS}}
    for title, rows in figures.items():
        print_table([title, *next(iter(rows.values()))],
                    [[row, *(f'{figure:.2f}' for figure in cells.values())] for row, cells in rows.items()])
    return figures
