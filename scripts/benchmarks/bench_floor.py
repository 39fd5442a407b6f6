"""`scripts/bench --only floor`: requests without pipelining, beside a bare loop that only answers."""
import functools
import json
import pathlib
import re
import shutil
import subprocess
import sys
from typing import Any

from bench_report import Tables
from bench_servers import WAIT_MAX_S, Bench, Failure, Product, Server, pinned
from bench_turns import Figures, Steps, alternate, take_turns, turn_count

MIX = '80%GET __key__, 20%SET __key__ ' + 'v' * 64


def load_words(bench: Bench, server: Server, words: list[str]) -> list[str]:
    return pinned(bench.load_cpus, [bench.benchmark, *server.client_words, '--keys', '10000', '--mix', MIX, '--json', '-',
                                    *words])


def report_of(done: subprocess.CompletedProcess[str]) -> Any:
    if done.returncode != 0:
        raise Failure(done.stderr[-400:])
    return json.loads(done.stdout)['tests'][0]


def wake_ups(server: Server) -> int:
    texts = (path.read_text() for path in pathlib.Path(f'/proc/{server.process.pid}/task').glob('*/status'))
    return sum(int(text.split('\nvoluntary_ctxt_switches:')[1].split()[0]) for text in texts)


def turn(server: Server, words: list[str]) -> Figures:
    wakes, seconds = wake_ups(server), server.own_cpu_seconds()
    report = report_of(subprocess.run(words, capture_output=True, text=True, timeout=WAIT_MAX_S))
    return {'CPU µs a request': (server.own_cpu_seconds() - seconds) * 1e6 / report['requests'],
            'wake-ups a request': (wake_ups(server) - wakes) / report['requests'],
            'requests a second': report['rps'], 'p99 ms': report['latency_us']['p99'] / 1000}


def system_calls(server: Server, words: list[str]) -> float | None:
    """For a request. Counting costs time, so it has a turn of its own."""
    if shutil.which('perf') is None:
        return None
    done = subprocess.run(['perf', 'stat', '-x,', '-e', 'raw_syscalls:sys_enter', '-p', str(server.process.pid), '--', *words],
                          capture_output=True, text=True, timeout=WAIT_MAX_S)
    count = re.search(r'^(\d+),,raw_syscalls', done.stderr, re.MULTILINE)
    return int(count[1]) / int(report_of(done)['requests']) if count else None


def steps_of(bench: Bench, tables: Tables, product: Product, port: int, loads: dict[str, list[str]]) -> Steps:
    with Server(product, port, bench.server_cpus[:1], ['io-threads 1']) as server:
        for row, more in loads.items():
            def note(title: str, figure: float) -> None:
                tables.add(title, row, product.name, figure)

            words = load_words(bench, server, more)
            yield from take_turns(bench, f'{row} on {product.name}', functools.partial(turn, server, words), note)
            if (calls := system_calls(server, words)) is not None:
                note('system calls a request', calls)


def measure(bench: Bench, tables: Tables, rate: int, seconds: float) -> list[str]:
    """Returns what has failed."""
    duration = ['--duration', str(seconds / turn_count(bench))]
    loads = {'50 clients': ['-c', '50', *duration], 'one client': ['-c', '1', *duration],
             '50 clients, fixed rate': ['-c', '50', '--rps', str(rate), '--arrival', 'poisson', *duration],
             'a connection for each request': ['-c', '50', '-k', '0', *duration]}
    products = [*bench.products, Product('bare loop', str(pathlib.Path(bench.benchmark).with_name('bare-loop')))]
    failures = alternate({product.name: steps_of(bench, tables, product, bench.port + index, loads)
                          for index, product in enumerate(products)})
    if 'system calls a request' not in tables.figures:
        print('system calls were not counted: that needs perf and its event raw_syscalls:sys_enter', file=sys.stderr)
    return failures
