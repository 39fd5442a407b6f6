"""The pytest plugin that runs each test in a simulation of its own.

The tests of a file that share a fixture run in one simulation. A test with the marker `real_kernel` or `deep` runs on the real
kernel, and so does every test if DUNLIN_SIMULATE=no or if no simulation can run here. With DUNLIN_REPLAY=N, one simulation in N
runs twice, and fails if the two runs differ.
"""
import functools
import os
import pathlib
import signal
import zlib

import pytest
from _pytest.runner import runtestprotocol

from world import native, simulation

REAL_LIMIT_S = int(os.environ.get('DUNLIN_WORLD_LIMIT_S', 600))
VIRTUAL_LIMIT_S = 900
REAL_KERNEL_VARIABLES = {'DUNLIN_SIMULATE': 'no', 'DUNLIN_IO_URING': 'yes', 'DUNLIN_TLS': '1'}
_waiting_reports = {}  # Of the tests that have run together with an earlier one.


@functools.cache
def reason_for_real_kernel():
    for name, value in REAL_KERNEL_VARIABLES.items():
        if os.environ.get(name) == value:
            return f'{name}={value}'
    return simulation.obstacle()


def is_simulated(item):
    return not (reason_for_real_kernel() or item.get_closest_marker('real_kernel') or item.get_closest_marker('deep'))


def pytest_configure(config):
    config.addinivalue_line('markers', 'real_kernel(reason): depends on something that the simulation replaces or lacks')
    if config.option.collectonly or reason_for_real_kernel():
        return
    if config.getoption('numprocesses', None) and not hasattr(config, 'workerinput'):
        os.environ.update(LD_PRELOAD=native.path(), PYTHONHASHSEED=os.environ.get('PYTHONHASHSEED', '1'))  # For the jobs.
        return
    if not native.is_preloaded():
        config.pluginmanager.getplugin('capturemanager').stop_global_capturing()
    native.restart_preloaded()


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node):
    node.workerinput['has_whole_files'] = node.config.getoption('dist') == 'loadfile'


def pytest_terminal_summary(terminalreporter):
    if reason_for_real_kernel():
        terminalreporter.write_line(f'not simulated, so the tests use the real clock: {reason_for_real_kernel()}')


def shares_fixture(item):
    return any(definitions[-1].scope == 'module' for definitions in item._fixtureinfo.name2fixturedefs.values())


def groups_with(item):
    """The groups of tests to run now. That is all of the file, if this process is to run all of it."""
    items = [other for other in item.session.items if other.path == item.path and is_simulated(other)]
    groups = [[other] for other in items if not shares_fixture(other)] + [list(filter(shares_fixture, items))]
    has_whole_file = getattr(item.config, 'workerinput', {}).get('has_whole_files', True)
    return [group for group in groups if item in group or group and has_whole_file]


def seed_of(item):
    return zlib.crc32(f'{os.environ.get("DUNLIN_SEED", 1)} {item.path.name} {item.name}'.encode())


def run_tests(items):
    """In the simulation. Returns the serialized reports of each test."""
    config = items[0].config
    config._tmp_path_factory._given_basetemp, config._tmp_path_factory._basetemp = pathlib.Path(simulation.FOLDER, 'tmp'), None
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail(f'the test has not ended after {VIRTUAL_LIMIT_S} virtual seconds'))
    found = []
    for item, following in zip(items, [*items[1:], None]):
        simulation.reseed(seed_of(item))
        signal.alarm(VIRTUAL_LIMIT_S)
        found.append([config.hook.pytest_report_to_serializable(config=config, report=report)
                      for report in runtestprotocol(item, log=False, nextitem=following)])
    return found


def has_failure(found):
    return any(report['outcome'] == 'failed' for reports in found for report in reports)


def failed_reports(item, text):
    text = '\n'.join(f'E   {line}' for line in text.splitlines())
    return [pytest.TestReport(item.nodeid, item.location, {}, outcome, text if outcome == 'failed' else None, when)
            for when, outcome in (('setup', 'passed'), ('call', 'failed'), ('teardown', 'passed'))]


def run_groups(groups):
    jobs = [(functools.partial(run_tests, items), seed_of(items[0])) for items in groups]
    outcomes = simulation.run_each(jobs, REAL_LIMIT_S, has_failure)
    period = int(os.environ.get('DUNLIN_REPLAY', 0))
    for (function, seed), outcome in zip(jobs, outcomes):
        if period and seed % period == 0 and not outcome.error and not has_failure(outcome.value):
            digest = simulation.run(function, seed, REAL_LIMIT_S).digest
            if digest != outcome.digest:
                outcome.error = f'two runs with one seed differ: their digests are {outcome.digest:016x} and {digest:016x}'
    return outcomes


def reports_of(items, outcome):
    """Returns the reports of each test. A test's duration is the CPU time that it took."""
    config = items[0].config
    if outcome.error:
        found = [failed_reports(item, outcome.error) for item in items]
    else:
        found = [[config.hook.pytest_report_from_serializable(config=config, data=data) for data in reports]
                 for reports in outcome.value]
    replayed = items[0].nodeid.split('@')[0] if len(items) == 1 else items[0].nodeid.split('::')[0]
    for report in (report for reports in found for report in reports):
        report.duration = outcome.cpu_s / len(items) if report.when == 'call' else 0
        if report.failed:
            report.sections.append(('simulation', f'replay: DUNLIN_SEED={os.environ.get("DUNLIN_SEED", 1)} pytest {replayed!r}\n'
                                                  f'digest: {outcome.digest:016x}\nfiles: {outcome.files}'))
    return found


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item, nextitem):
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    if is_simulated(item):
        if item not in _waiting_reports:
            groups = groups_with(item)
            for items, outcome in zip(groups, run_groups(groups)):
                _waiting_reports.update(zip(items, reports_of(items, outcome)))
        for report in _waiting_reports.pop(item):
            item.ihook.pytest_runtest_logreport(report=report)
    else:  # A simulation must not inherit fixtures.
        runtestprotocol(item, nextitem=None if nextitem is not None and is_simulated(nextitem) else nextitem)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True
