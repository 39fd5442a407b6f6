"""Rules for every pytest folder: randomness comes from one printed seed, and no exception in the background is lost."""
import concurrent.futures
import multiprocessing.process
import os
import random
import threading
import traceback

import pytest

SEED = int(os.environ.get('DUNLIN_SEED', 1))
SEED_LINE = f'DUNLIN_SEED={SEED}'
JOIN_LIMIT_S = 60


class Background:
    """Collects the failures of threads, futures and child processes of multiprocessing."""

    def __init__(self):
        self.errors = []
        self.unread = {}  # The exceptions of futures whose result has not been asked for.
        self.started = []  # Threads and processes.

    def install(self, patch):
        def watch(owner, name, note):
            method = getattr(owner, name)

            def watched(target, *args, **kwargs):
                try:
                    return method(target, *args, **kwargs)
                finally:
                    note(target)
            patch.setattr(owner, name, watched)

        def note_exception(future, error, set_exception=concurrent.futures.Future.set_exception):
            self.unread[future] = error  # First, since a reader may be waiting.
            set_exception(future, error)

        patch.setattr(threading, 'excepthook', lambda event: self.errors.append(event.exc_value))
        patch.setattr(concurrent.futures.Future, 'set_exception', note_exception)
        for name in 'result', 'exception':
            watch(concurrent.futures.Future, name, lambda future: self.unread.pop(future, None))
        for owner in threading.Thread, multiprocessing.process.BaseProcess:
            watch(owner, 'start', self.started.append)

    def join(self, first):
        """Waits for what the test has started and not joined. A daemon, such as a fake server, may go on."""
        for task in self.started[first:]:
            if task.is_alive() and not task.daemon:
                task.join(JOIN_LIMIT_S)
                assert not task.is_alive(), f'{task.name} has not ended'

    def check(self):
        for task in [task for task in self.started if not task.is_alive()]:
            self.started.remove(task)
            if (getattr(task, 'exitcode', None) or 0) > 0:  # A negative one is a signal, which tests send.
                self.errors.append(ChildProcessError(f'{task.name} ended with status {task.exitcode}'))
        errors = [self.errors.pop(0) for _ in range(len(self.errors))] + [self.unread.pop(key) for key in list(self.unread)]
        if errors:
            pytest.fail('in the background:\n' + '\n'.join(''.join(traceback.format_exception(error)) for error in errors),
                        pytrace=False)


BACKGROUND = Background()


@pytest.hookimpl(trylast=True)
def pytest_configure(config):
    os.environ.setdefault('PYTHONHASHSEED', str(SEED % 2 ** 32))  # The order of sets, in the jobs of xdist and in scripts.
    config.pluginmanager.set_blocked('threadexception')  # It would turn the exceptions into warnings.
    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    BACKGROUND.install(patch)


def pytest_collectstart(collector):
    random.seed(f'{SEED} {os.path.basename(collector.name)}')


@pytest.hookimpl(tryfirst=True)
def pytest_fixture_setup(fixturedef):
    random.seed(f'{SEED} {fixturedef.argname}')


@pytest.hookimpl(hookwrapper=True)
def pytest_pyfunc_call(pyfuncitem):
    random.seed(f'{SEED} {pyfuncitem.name}')  # A test draws the same values alone as in a whole run.
    pyfuncitem.first_task = len(BACKGROUND.started)
    yield


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item):
    """Runs after a test that has passed so far, while its servers are still there."""
    BACKGROUND.join(item.first_task)
    BACKGROUND.check()


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown():
    BACKGROUND.check()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport():
    report = (yield).get_result()
    if report.failed and hasattr(report.longrepr, 'addsection'):
        report.longrepr.addsection('seed', SEED_LINE)


def pytest_terminal_summary(terminalreporter):
    terminalreporter.write_line(SEED_LINE)
