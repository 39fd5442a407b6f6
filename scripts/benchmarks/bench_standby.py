"""`scripts/bench --only standby`: the rate and the lag of a follower, its cost to the source, and the pause of a switchover."""
import contextlib
import dataclasses
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from bench_floor import report_of
from bench_report import Tables
from bench_servers import Bench, Deployment, Failure, ReplyError, Server, Setup, pinned, wait_for

RATE, LAG, CPU, PAUSE = 'requests a second', 'seconds of lag', "source's CPU µs a request", 'seconds without writes'
LIMIT_S = 60
SAMPLE_S = 0.05


@dataclasses.dataclass
class Writer:
    """Pipelined SETs of 100 bytes at the source."""
    bench: Bench
    source: Server
    keys: int
    seconds: float

    def write(self, rate: int = 0) -> int:
        """Returns how many it has made. Without a rate, as many as the source takes."""
        words = [self.bench.benchmark, *self.source.client_words, '-t', 'set', '-d', '100', '-c', '10', '-P', '16', '--json', '-',
                 '--keys', str(self.keys), '--duration', str(self.seconds), *(['--rps', str(rate)] if rate else [])]
        done = subprocess.run(pinned(self.bench.load_cpus, words), capture_output=True, text=True, timeout=self.seconds + LIMIT_S)
        return int(report_of(done)['requests'])

    def wait_for_copy(self, copy: Server) -> None:
        """A new key follows the writes through the stream. DBSIZE is answered by replicas, too."""
        self.source.call('SET', f'mark:{time.monotonic_ns()}', 1)
        count = self.source.call('DBSIZE')
        wait_for(lambda: copy.call('DBSIZE') == count, 'the copy to catch up', LIMIT_S)

    def sustained_rate(self, copy: Server) -> float:
        """A follower never slows the writers, so the time lasts until the copy has every write."""
        began = time.monotonic()
        count = self.write()
        self.wait_for_copy(copy)
        return count / (time.monotonic() - began)

    def cpu_us(self, copy: Server, rate: int) -> float:
        before = self.source.cpu_seconds()
        count = self.write(rate)
        self.wait_for_copy(copy)
        return (self.source.cpu_seconds() - before) * 1e6 / count


@contextlib.contextmanager
def cluster_of(bench: Bench, has_replica: bool = False) -> Iterator[Deployment]:
    setup = Setup(is_cluster=True, has_replica=has_replica)
    with Deployment(dataclasses.replace(bench, certificates=None), bench.products[-1], 1, setup) as servers:
        servers.start()
        yield servers


def verb_words(bench: Bench, verb: str, standby: Server, *more: str) -> list[str]:
    return pinned(bench.replica_cpus, [bench.cli, '--cluster', verb, f'127.0.0.1:{standby.port}', '--cluster-yes', *more])


@contextlib.contextmanager
def following(bench: Bench, source: Server, standby: Server) -> Iterator[None]:
    """The buffer holds a whole measurement: a new copy would skip writes, and pass for a higher rate."""
    words = verb_words(bench, 'follow', standby, '--cluster-from', f'127.0.0.1:{source.port}', '--cluster-buffer', '8gb')
    path = standby.folder / 'follower.log'
    with open(path, 'wb') as log, subprocess.Popen(words, stdout=log, stderr=log) as follower:
        try:
            wait_for(lambda: follower.poll() is not None or b'standby_incomplete_slots:0\r' in standby.call('INFO'),
                     'the first copy', LIMIT_S)
            if follower.poll() is not None:
                raise Failure('the follower has ended')
            yield
        except Failure as error:
            raise Failure(f'{error}:\n' + path.read_text(errors='replace')[-800:]) from error
        finally:
            follower.kill()


def cpu_and_worst_lag(writer: Writer, standby: Server, rate: int) -> tuple[float, float]:
    def lag() -> float:
        return float(standby.info('replication', 'standby_lag_seconds'))

    began = time.monotonic()
    wait_for(lambda: lag() < time.monotonic() - began, 'a heartbeat from after the previous load', LIMIT_S)
    worst = lag()
    with ThreadPoolExecutor(1) as pool:
        cpu = pool.submit(writer.cpu_us, standby, rate)
        while not cpu.done():
            worst = max(worst, lag())
            time.sleep(SAMPLE_S)
    return cpu.result(), worst


def switchover_pause(bench: Bench, source: Server, standby: Server) -> float:
    """The longest time between two acknowledged writes of a client that tries both clusters."""
    count, last, pause = source.call('INCR', 'counter'), time.monotonic(), 0.0

    def increment(server: Server) -> bool:
        nonlocal count, last, pause
        try:
            value = server.call('INCR', 'counter')
        except ReplyError:
            return False
        if value != count + 1:
            raise Failure(f'the switchover took a counter from {count} to {value}')
        now = time.monotonic()
        count, last, pause = value, now, max(pause, now - last)
        return True

    with ThreadPoolExecutor(1) as pool:
        verb = pool.submit(subprocess.run, verb_words(bench, 'switchover', standby), capture_output=True, text=True,
                           timeout=LIMIT_S)
        wait_for(lambda: not increment(source) and increment(standby) or verb.done() and verb.result().returncode,
                 'the standby to take writes', LIMIT_S)
    if verb.result().returncode:
        raise Failure('the switchover has failed: ' + verb.result().stdout + verb.result().stderr)
    return pause


def measure(bench: Bench, tables: Tables, keys: int, seconds: float) -> None:
    """Each cluster has one shard. The follower and the standby share the CPUs of replicas."""
    name = bench.products[-1].name
    far = dataclasses.replace(bench, port=bench.port + 10, server_cpus=bench.replica_cpus)
    turn_s = seconds / 2 / bench.repeats
    for _ in range(bench.repeats):
        with cluster_of(bench) as near_side, cluster_of(far) as far_side:
            source, standby = near_side.primaries[0], far_side.primaries[0]
            writer = Writer(bench, source, keys, turn_s)
            writer.write()  # Makes the keys, so that every measurement overwrites.
            tables.add(RATE, 'the source alone', name, writer.sustained_rate(source))
            with following(bench, source, standby):
                writer.wait_for_copy(standby)
                rate = writer.sustained_rate(standby)
                tables.add(RATE, 'through to the standby', name, rate)
                half = max(1, round(rate / 2))
                cpu, lag = cpu_and_worst_lag(writer, standby, half)
                tables.add(LAG, "the most at half the standby's rate", name, lag)
                tables.add(CPU, 'with a follower', name, cpu)
                tables.add(PAUSE, 'a switchover', name, switchover_pause(bench, source, standby))
        with cluster_of(bench, has_replica=True) as servers:
            writer = Writer(bench, servers.primaries[0], keys, turn_s)
            writer.sustained_rate(servers.replicas[0])
            tables.add(CPU, 'with a replica', name, writer.cpu_us(servers.replicas[0], half))
