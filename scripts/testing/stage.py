"""A running stage: its commands run under supervise.py, write to one log, and add to one result."""
import contextlib
import dataclasses
import fnmatch
import json
import os
import pathlib
import shlex
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence

from results import ROOT, Result

LOGS = ROOT / 'build-logs'
CORES = len(os.sched_getaffinity(0))
COMMAND_LIMIT_S = 30 * 60  # Ends a hang. No stage adapts its work to the time that is left.
PYTEST = (sys.executable, '-m', 'pytest', '-q', '-p', 'no:cacheprovider')
TAIL_LINES = 40
SKIPPED = 77  # The exit status of a test that did not run, as in meson.
BUILD_LOCKS: dict[str, threading.Lock] = {}  # By folder: stages run side by side, and two ninjas would spoil one folder.


@dataclasses.dataclass(frozen=True)
class Build:
    folder: str
    options: tuple[str, ...]
    compiler: str = ''  # By default meson chooses.


@dataclasses.dataclass(frozen=True)
class Outcome:
    status: int
    text: str  # The command and the end of its output.


class Stage:
    def __init__(self, name: str, limit_s: int, is_background: bool) -> None:
        self.result = Result(name)
        self.is_background = is_background
        self.limit_s = limit_s
        self.prefix: Sequence[str] = ()  # Put before every command, to run it with another system or compiler.
        self.log = LOGS / f'{name}.log'
        LOGS.mkdir(exist_ok=True)
        self.log.write_text('')

    def run(self, *command: str, **environment: str) -> Outcome:
        supervisor = [sys.executable, str(pathlib.Path(__file__).with_name('supervise.py')),
                      *(['--background'] if self.is_background else []), str(self.limit_s)]
        with self.log.open('ab+') as log:
            log.write(f'$ {shlex.join(command)}\n'.encode())
            log.flush()
            start = log.tell()
            done = subprocess.Popen([*supervisor, *self.prefix, *command], cwd=ROOT, env={**os.environ, **environment},
                                    stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, start_new_session=True)
            _, status, usage = os.wait4(done.pid, 0)
            done.returncode = os.waitstatus_to_exitcode(status)
            self.result.cpu_seconds += usage.ru_utime + usage.ru_stime
            log.seek(start)
            tail = [line[:300] for line in log.read().decode(errors='replace').splitlines()[-TAIL_LINES:]]
        return Outcome(done.returncode, '\n'.join([f'{shlex.join(command)[:200]}: status {done.returncode}', *tail]))

    def prepare(self, *command: str) -> bool:
        """Runs a command that is no test: only its failure counts."""
        outcome = self.run(*command)
        if outcome.status != 0:
            self.result.failures.append(outcome.text)
        return outcome.status == 0

    def check(self, *command: str, **environment: str) -> None:
        """Runs a command that is one test. If it skips itself, its last line gives the reason."""
        outcome = self.run(*command, **environment)
        if outcome.status == 0:
            self.result.passed += 1
        elif outcome.status == SKIPPED:
            self.result.skip(shlex.join(command), outcome.text.splitlines()[-1])
        else:
            self.result.failures.append(outcome.text)

    def build(self, build: Build, *targets: str) -> bool:
        with BUILD_LOCKS.setdefault(build.folder, threading.Lock()):
            return self.build_alone(build, *targets)

    def build_alone(self, build: Build, *targets: str) -> bool:
        stamp, options = ROOT / build.folder / 'options.stamp', build.compiler + shlex.join(build.options)
        if not stamp.exists() or stamp.read_text() != options:
            if stamp.exists() or build.compiler:  # Meson would keep the old compiler and its arguments.
                shutil.rmtree(ROOT / build.folder, ignore_errors=True)
            again = ['--reconfigure'] if (ROOT / build.folder / 'build.ninja').exists() else []
            compiler = ['env', f'CC=ccache {build.compiler}'] if build.compiler else []
            if not self.prepare(*compiler, 'meson', 'setup', *again, build.folder, *build.options):
                return False
            stamp.write_text(options)
        return self.prepare('ninja', '-C', build.folder, f'-j{CORES}', *targets)

    def build_tests(self, build: Build, patterns: Sequence[str], excluded: Sequence[str] = ()) -> list[str]:
        """Builds only the meson tests whose name, or suite as `dunlin:SUITE`, matches a pattern.

        Returns their names, or none after a failure."""
        if not self.build(build, 'build.ninja'):
            return []
        folder = ROOT / build.folder
        tests, targets = (json.loads((folder / f'meson-info/intro-{name}.json').read_text()) for name in ('tests', 'targets'))
        chosen = []
        for pattern in patterns:
            matches = [test for test in tests if fnmatch.filter([test['name'], *test['suite']], pattern)]
            if not matches:
                self.result.failures.append(f'no test or suite matches "{pattern}"')
                return []
            chosen += [test for test in matches if test['name'] not in excluded]
        needed = {target for test in chosen for target in test['depends']}
        files = [os.path.relpath(target['filename'][0], folder) for target in targets if target['id'] in needed]
        return sorted({test['name'] for test in chosen}) if self.build(build, 'build.ninja', *files) else []

    @contextlib.contextmanager
    def reported(self, report: pathlib.Path, *command: str, **environment: str) -> Iterator[bool]:
        """Runs tests that write `report`, which the caller reads if it exists. Fails if they end badly or none ran."""
        report.unlink(missing_ok=True)
        passed, failed = self.result.passed, len(self.result.failures)
        outcome = self.run(*command, **environment)
        yield report.exists()
        is_explained = len(self.result.failures) > failed
        if outcome.status != 0 and (not is_explained or 'left behind: ' in outcome.text):
            self.result.failures.append(outcome.text)
        elif not is_explained and self.result.passed == passed:
            self.result.failures.append(f'no test ran: {shlex.join(command)}')

    def meson_test(self, build: Build, selection: Sequence[str], **environment: str) -> None:
        name = f'log-{self.result.stage}'
        report = ROOT / build.folder / 'meson-logs' / f'{name}.json'
        patience = ['--timeout-multiplier', '10']  # Meson's 30 s are too few under a sanitizer, an emulator or low priority.
        with self.reported(report, 'meson', 'test', '-C', build.folder, '--no-rebuild', '--logbase', name, *patience, *selection,
                           CRITERION_VERBOSITY_LEVEL='1', **environment) as exists:  # Criterion then names what it skips.
            if exists:
                self.result.read_meson(report)

    def pytest(self, build: Build, selection: Sequence[str], jobs: int = 0, **environment: str) -> None:
        """DUNLIN_SIMULATE is no by default. With auto or yes the markers decide, and with yes a job gets whole files."""
        report = LOGS / f'{self.result.stage}.xml'
        environment = {'DUNLIN_BUILD': build.folder, 'PYTHONDONTWRITEBYTECODE': '', 'DUNLIN_SIMULATE': 'no', **environment}
        is_simulated = environment['DUNLIN_SIMULATE'] == 'yes'
        distribution = ['-n', str(jobs), '--dist', 'loadfile' if is_simulated else 'loadgroup'] if jobs else []
        if jobs:  # Compiles the tests once; otherwise every job does.
            self.run(*PYTEST, '-qq', '--collect-only', *selection, **environment)
        with self.reported(report, *PYTEST, '--durations', '20', '--junitxml', str(report), *distribution, *selection,
                           **environment) as exists:
            if exists:
                self.result.read_pytest(report)


def run_stage(name: str, work: Callable[[Stage], None], limit_s: int = COMMAND_LIMIT_S, is_background: bool = False) -> Result:
    stage, started = Stage(name, limit_s, is_background), time.monotonic()
    # Each line is one write, since stages that begin together would otherwise mix their lines.
    print(f'{name} begins; its log is {stage.log.relative_to(ROOT)}\n', end='', flush=True)
    work(stage)
    stage.result.seconds = time.monotonic() - started
    print(stage.result.line() + '\n', end='', flush=True)
    return stage.result
