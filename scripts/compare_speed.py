#!/usr/bin/python3
"""Compares the CPU time of every command on two release builds of dunlin-server, at three sizes.

The requests are those of `scripts/bench --only sweep`. Both servers run on one processor and receive the same pipelines in
alternating rounds. A row's ratio is the median of its rounds' ratios. A row above the limit is measured again, in more rounds
and with new server processes, and fails only if every measurement is above the limit.

The status is 1 if the geometric mean of the ratios is above 1.02, if a row is above 1.25, or if a request fails.
With several old servers, such as Valkey and Redis, each row is compared with the fastest of them.
"""
import argparse
import dataclasses
import json
import os
import pathlib
import re
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent / 'benchmarks'))
from bench_fixtures import Arguments  # noqa: E402
from bench_servers import Bench, Failure, Product  # noqa: E402
from bench_sweep import Row, Sweep  # noqa: E402

MEAN_MAX = 1.02
ROW_MAX = 1.25
SIZES = (10, 100, 10000)
ROUND_S = 0.001
ROUNDS = (5, 15, 15)  # Of the first measurement, and of each repetition.
NEW = 'Dunlin'
ASSERTED_TEXT = b'slot_is_ours(slot)'  # Only a build with debug assertions has this text.


@dataclasses.dataclass
class Result:
    """One request at one size. The times are those of the latest measurement."""
    request: str
    data: str
    size: int
    ratios: list[float] = dataclasses.field(default_factory=list)  # One for each measurement.
    old_us: float = 0
    new_us: float = 0

    def add(self, costs_us: dict[str, list[float]]) -> None:
        """`costs_us` has each server's time in each round. Nothing is added if only the new server knows the request."""
        others = [each for name, each in costs_us.items() if name != NEW]
        if others:
            old, new = min(others, key=statistics.median), costs_us[NEW]
            self.ratios.append(statistics.median(ours / theirs for ours, theirs in zip(new, old)))
            self.old_us, self.new_us = statistics.median(old), statistics.median(new)

    def is_too_slow(self) -> bool:
        return bool(self.ratios) and min(self.ratios) > ROW_MAX


def is_release_build(server: str | pathlib.Path) -> bool:
    return ASSERTED_TEXT not in pathlib.Path(server).read_bytes()


def measure(sweep: Sweep, sizes: list[int]) -> list[Result]:
    cases = [(row, size) for row in sweep.rows for size in sorted({min(size, row.size_max()) for size in sizes})]
    results = {(id(row), size): Result(row.request, row.data, size) for row, size in cases}
    for round_count in ROUNDS:
        def measure_row(row: Row, arguments: Arguments, round_count: int = round_count) -> None:
            results[id(row), arguments.elements].add(sweep.sampler(row, arguments, ROUND_S)(round_count))

        sweep.visit(cases, measure_row)
        cases = [(row, size) for row, size in cases if results[id(row), size].is_too_slow()]
    return [result for result in results.values() if result.ratios]


def judge(results: list[Result], lists_all: bool = False) -> int:
    """Prints the comparison, and returns the exit status."""
    if not results:
        print('No request was measured on both servers.')
        return 1
    slow = [result for result in results if result.is_too_slow()]
    print(f'{"ratio":>6} {"old µs":>9} {"new µs":>9} {"size":>6} {"data":10} request')
    for result in sorted(results if lists_all else slow, key=lambda result: -result.ratios[-1]):
        print(f'{result.ratios[-1]:6.2f} {result.old_us:9.2f} {result.new_us:9.2f} {result.size:6} '
              f'{result.data:10} {result.request}')
    # Only high ratios are measured again, so the repetitions would bias the mean downwards.
    mean = statistics.geometric_mean(result.ratios[0] for result in results)
    print(f'{len(results)} rows: geometric mean {mean:.3f} (limit {MEAN_MAX}), {len(slow)} above {ROW_MAX}')
    return 1 if slow or mean > MEAN_MAX else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('old', nargs='+', help='the server to compare with')
    parser.add_argument('new', help='a dunlin-server')
    parser.add_argument('--match', metavar='REGEX', help='measure and list only the rows whose "DATA REQUEST" matches')
    parser.add_argument('--size', action='append', type=int, help=f'elements in a key (default: {SIZES})')
    parser.add_argument('--port', type=int, default=21000, help='the first of 100 ports (default: %(default)s)')
    parser.add_argument('--json', metavar='FILE', help='write all results to this file')
    options = parser.parse_args()
    for server in (*options.old, options.new):
        if not is_release_build(server):
            sys.exit(f'{server} has debug assertions: only release builds are compared')
    products = [*(Product(f'old {index}', server) for index, server in enumerate(options.old)), Product(NEW, options.new)]
    cpus = sorted(os.sched_getaffinity(0))
    # On the servers' processor, this process reads their clocks only while they are not running, so the readings are exact.
    os.sched_setaffinity(0, cpus[-1:])
    sweep = Sweep(Bench(products, benchmark='', cli='', port=options.port, seed=1, repeats=1, is_quick=False, thread_counts=[1],
                        server_cpus=cpus[-1:], load_cpus=cpus[-1:], replica_cpus=cpus[:1]), None, None)
    sweep.rows = [row for row in sweep.rows if re.search(options.match or '', f'{row.data} {row.request}')]
    results = measure(sweep, options.size or list(SIZES))
    if options.json:
        pathlib.Path(options.json).write_text(json.dumps([dataclasses.asdict(result) for result in results]))
    status = judge(results, options.match is not None)
    for failure in dict.fromkeys(sweep.failures):
        print(f'Failed: {failure}')
    if sweep.unswept:
        print(f'Commands that bench_sweep.tsv lacks: {", ".join(sweep.unswept)}')
    return 1 if sweep.failures or sweep.unswept else status


if __name__ == '__main__':
    try:
        sys.exit(main())
    except (OSError, Failure) as error:
        sys.exit(str(error))
