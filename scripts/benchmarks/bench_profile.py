"""`scripts/bench --only profile`: where a server's CPU time goes, by `perf`."""
import contextlib
import os
import subprocess
from collections.abc import Iterator

from bench_servers import WAIT_MAX_S, Failure, Server, wait_for

FUNCTIONS = 6


@contextlib.contextmanager
def recording(server: Server, row: list[str]) -> Iterator[None]:
    """Appends two cells to `row`: the kernel's share of the samples, and the heaviest functions outside it."""
    path = str(server.folder / 'perf.data')
    # perf starts its command when it is recording, and ends with it.
    words = ['perf', 'record', '-q', '-B', '-N', '--no-bpf-event', '-o', path, '-p', str(server.process.pid), '--',
             'sh', '-c', 'touch "$0.ready"; exec cat', path]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as recorder:
        try:
            wait_for(lambda: os.path.exists(path + '.ready') or recorder.poll() is not None, 'perf')
            yield
        finally:
            recorder.communicate(timeout=WAIT_MAX_S)
    report = subprocess.run(['perf', 'report', '-q', '-i', path, '--sort', 'symbol'], capture_output=True, text=True,
                            timeout=WAIT_MAX_S)
    if report.returncode != 0:
        raise Failure(f'perf: {report.stderr[-300:]}')
    samples = [line.split()[:3] for line in report.stdout.splitlines() if '%' in line]
    own = [f'`{name.split(".")[0]}` {float(share[:-1]):.1f}' for share, where, name in samples if where == '[.]']
    row += [f'{sum(float(share[:-1]) for share, where, _ in samples if where == "[k]"):.0f}', ', '.join(own[:FUNCTIONS])]
