"""Measuring on a shared host: all servers are up, they take short turns, and turns with steal time don't count."""
import contextlib
import os
import sys
import time
from collections.abc import Callable, Generator

from bench_servers import Bench, Failure

TURNS, QUICK_TURNS = 15, 3
STEAL_MAX = 0.01  # Share of the processors' time. On two processors that is one tick of the kernel's counter in a turn.
Figures = dict[str, float]  # By the title of their table.
Steps = Generator[None, None, None]  # A measurement that yields whenever it is the next server's turn.


def steal_ms() -> float:
    """How long the host of a virtual machine has kept its processors waiting, in sum."""
    with open('/proc/stat') as stat:
        return int(stat.readline().split()[8]) * 1000 / os.sysconf('SC_CLK_TCK')


def turn_count(bench: Bench) -> int:
    return QUICK_TURNS if bench.is_quick else TURNS


def take_turns(bench: Bench, what: str, measure: Callable[[], Figures], note: Callable[[str, float], None]) -> Steps:
    """Notes the figures of the quiet turns, if those are a third at least. A quick run counts all."""
    quiet = []
    for _ in range(turn_count(bench)):
        yield
        began, stolen_ms = time.monotonic(), steal_ms()
        figures = measure()
        if bench.is_quick or steal_ms() - stolen_ms <= STEAL_MAX * 1000 * (time.monotonic() - began) * (os.cpu_count() or 1):
            quiet.append(figures)
    note('turns dropped for steal time', turn_count(bench) - len(quiet))
    if 3 * len(quiet) < turn_count(bench):
        print(f'{what}: no figure, since only {len(quiet)} turns were quiet', file=sys.stderr)
        return
    for figures in quiet:
        for title, figure in figures.items():
            note(title, figure)


def alternate(measurements: dict[str, Steps]) -> list[str]:
    """Runs a step of each, again and again, and changes who is first. Returns what has failed."""
    failures = []
    with contextlib.ExitStack() as stack:
        left = [(name, stack.enter_context(contextlib.closing(steps))) for name, steps in measurements.items()]
        while left:
            for name, steps in list(left):
                try:
                    next(steps)
                    continue
                except StopIteration:
                    pass
                except (Failure, OSError) as failure:
                    failures.append(f'{name}: {failure}')
                left.remove((name, steps))
            left = left[1:] + left[:1]
    return failures
