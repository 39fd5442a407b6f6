"""The tools of scripts/test: a check that did not run is no pass, and no process outlives a run."""
import ast
import json
import os
import pathlib
import re
import runpy
import shutil
import sys

import pytest

from harness import ROOT, run

sys.path.append(os.path.join(ROOT, 'scripts', 'testing'))
import areas  # noqa: E402
import profiles  # noqa: E402
import release  # noqa: E402
import stage  # noqa: E402
from results import Result  # noqa: E402

SUPERVISE = os.path.join(ROOT, 'scripts', 'testing', 'supervise.py')
LINT = os.path.join(ROOT, 'scripts', 'lint_scripts.py')
ELAPSED = r'\b(monotonic|time|perf_counter|process_time|cpu_\w+)(_ns)?\(\w*\) - '


def test_every_file_is_in_one_area():
    system = pathlib.Path(ROOT, 'tests', 'system')
    assert not list(system.glob('test_*.py'))
    assert len(list(system.glob('*/test_*.py'))) == len(areas.FILES), 'two files have one name'
    assert set(areas.MESON_SUITES) <= set(areas.NAMES)


def test_a_process_that_is_left_behind_fails_the_run_and_is_ended():
    done = run(sys.executable, SUPERVISE, 60, 'sh', '-c', 'env -i setsid sleep 600 >/dev/null 2>&1 &', check=False)
    assert done.returncode == 1
    pid = re.search(r'left behind: process (\d+): sleep 600', done.stdout)[1]
    assert not os.path.exists('/proc/' + pid)


def test_a_command_that_hangs_fails():
    done = run(sys.executable, SUPERVISE, 0.1, 'sleep', 600, check=False)
    assert done.returncode == 1 and 'not ended after' in done.stdout


def test_a_command_inherits_no_ignored_signal_and_gives_its_status():
    done = run('sh', '-c', 'trap "" HUP INT QUIT; exec "$@"', 'sh', sys.executable, SUPERVISE, 60,
               'sh', '-c', 'grep SigIgn /proc/self/status; exit 3', check=False)
    assert done.returncode == 3 and int(done.stdout.split()[1], 16) == 0


@pytest.mark.parametrize('file, reason, is_allowed', [
    ('test_io_uring', 'this system has no io_uring', True),
    ('test_io_uring', 'another reason', False),
    ('test_acl', 'this system has no io_uring', False)])
def test_only_a_listed_skip_is_allowed(tmp_path, file, reason, is_allowed):
    report = tmp_path / 'report.xml'
    report.write_text(f'<testsuite><testcase classname="tests.system.{file}" name="test_x"><skipped message="{reason}"/>'
                      '</testcase></testsuite>')
    result = Result('system')
    result.read_pytest(report)
    assert (result.passed, len(result.skips), len(result.failures)) == (0, is_allowed, not is_allowed)


@pytest.mark.parametrize('verdict, output', [('SKIP', ''), ('OK', '[SKIP] table::grows: not today\n')])
def test_a_skipped_unit_test_fails(tmp_path, verdict, output):
    report = tmp_path / 'report.json'
    report.write_text(json.dumps({'name': 'table', 'result': verdict, 'stderr': output}))
    result = Result('unit')
    result.read_meson(report)
    assert len(result.failures) == 1


@pytest.mark.parametrize('path, text, complaint', [
    ('tests/test_new.py', 'import os\n', 'F401'),
    ('tests/test_new.py', 'def untyped(x):\n    return x\n', None),
    ('scripts/new', '#!/usr/bin/python3\ndef untyped(x):\n    return x\n', 'no-untyped-def'),
    ('scripts/new', '#!/bin/sh\nrm $1\n', 'SC2086'),
    ('scripts/tidy.py', 'import os\n', None)])
def test_new_scripts_are_checked_and_old_ones_are_not(tmp_path, path, text, complaint):
    (tmp_path / path).parent.mkdir()
    (tmp_path / path).write_text(text)
    done = run(sys.executable, LINT, tmp_path, check=False, timeout=240)
    assert done.returncode == (1 if complaint else 0) and (complaint or 'lint:') in done.stdout, done.stdout + done.stderr


@pytest.mark.parametrize('path, line, is_refused', [
    ('server/types/new/new.c', 'if (command_room_require(c, 9) && command_room_grow(9)) command_room_check(c);', False),
    ('server/types/new/new.c', '#include "server/dispatch/execution/command_room.h"', False),
    ('server/types/new/new.c', '#include "server/base/pressure/pressure.h"', True),
    ('server/types/new/core/new.h', 'return command_room_grow(9) && command_room_make(9);', True),
    ('server/types/new.c', 'if (pressure_is_limited()) return;', True),
    ('server/types/hash/hash_ex.c', 'if (pressure_is_limited()) return;', False)])
def test_a_new_type_asks_for_memory_by_three_calls(path, line, is_refused):
    assert runpy.run_path(os.path.join(ROOT, 'scripts', 'tidy.py'))['is_foreign_to_type'](path, line) == is_refused


def test_the_check_of_a_release_goes_on_with_what_has_not_passed(tmp_path, monkeypatch):
    ran, sources = [], ['first']
    monkeypatch.setattr(stage, 'ROOT', tmp_path)
    monkeypatch.setattr(stage, 'LOGS', tmp_path)
    monkeypatch.setattr(release, 'ROOT', tmp_path)
    monkeypatch.setattr(release, 'RECORD', tmp_path / 'record')
    monkeypatch.setattr(release, 'checksum_of_sources', lambda: sources[-1])
    works = {'passes': lambda stage: stage.check('true'), 'fails': lambda stage: stage.check('false'),
             'partial': lambda stage: stage.result.left_out.append('no peer')}

    def run_all():
        ran.clear()
        record = release.Record()
        return [record.run(name, lambda stage: (ran.append(name), works[name](stage))) for name in works]

    first = run_all()
    again = run_all()
    assert ran == ['fails', 'partial'] and again[0] == first[0] and again[0].passed == 1
    assert 'left out: no peer' in again[2].line()
    sources.append('changed')
    run_all()
    assert ran == list(works)


@pytest.mark.parametrize('test, deep, last_line', [
    ('echo 5 passed, 0 failed', 'echo 2 passed, 0 failed', '17 passed, 0 failed'),
    ('echo 4 passed, 2 failed; exit 1', 'echo 2 passed, 0 failed', '16 passed, 2 failed'),
    ('echo 5 passed, 0 failed', 'echo setup has failed; exit 2', '15 passed, 1 failed'),
    ('echo 5 passed, 0 failed; exit 1', 'true', '15 passed, 2 failed')])
def test_ci_adds_up_the_tests_and_the_sanitizer_runs(tmp_path, test, deep, last_line):
    shutil.copytree(os.path.join(ROOT, '.ci'), tmp_path / '.ci')
    (tmp_path / 'scripts').mkdir()
    repeats = '[ "$*" = "tls ring" ] && echo 10 passed, 0 failed && exit'
    for name, text in ('test', f'{repeats}; {test}'), ('check-deep', f'[ "$*" = ci ] || exit 9; {deep}'):
        (tmp_path / 'scripts' / name).write_text(f'#!/bin/sh\n{text}\n')
        (tmp_path / 'scripts' / name).chmod(0o755)
    done = run(tmp_path / '.ci' / 'run', check=False)
    assert done.stdout.splitlines()[-1] == last_line and (done.returncode == 0) == last_line.endswith(' 0 failed')


def test_coverage_is_summed_by_directory_without_test_code():
    names = ['clusterbus/bus.c', 'clusterbus/wire/wire.c', 'clusterbus/wire/wire_test.c', 'server/main.c']
    lcov = ''.join(f'SF:{ROOT}/{name}\nDA:1,7\nDA:2,0\nend_of_record\n' for name in names)
    # Two copies of one condition, each with one outcome, and another condition that was never false.
    branches = [[1, 5, 1, 9, 3, 0], [1, 5, 1, 9, 0, 4], [1, 12, 1, 20, 7, 0]]
    export = json.dumps({'data': [{'files': [{'filename': f'{ROOT}/{name}', 'branches': branches} for name in names]}]})
    files = profiles.read(lcov, export, ('clusterbus',))
    assert [' '.join(row.split()) for row in profiles.table(files)[1:]] == [
        'clusterbus/ 2 of 4 50.0 % 6 of 8 75.0 %', 'clusterbus/wire/ 1 of 2 50.0 % 3 of 4 75.0 %']
    assert [line.split(': ')[:2] for line in profiles.unreached(files)[:2]] == [
        ['clusterbus/bus.c:1:12', 'never false'], ['clusterbus/bus.c:2:1', 'never executed']]


def run_pytest(folder, text, **environment):
    shutil.copy(os.path.join(ROOT, 'tests', 'conftest.py'), folder)
    (folder / 'test_sample.py').write_text(text)
    return run(sys.executable, '-m', 'pytest', '-q', '-s', '-rA', cwd=folder, check=False,
               env={'PYTEST_DISABLE_PLUGIN_AUTOLOAD': '1', **environment}).stdout


def test_an_exception_in_the_background_fails_its_test(tmp_path):
    output = run_pytest(tmp_path, """
import concurrent.futures, multiprocessing, threading, pytest
def fail():
    assert False
def test_daemon():
    thread = threading.Thread(target=fail, daemon=True)
    thread.start()
    thread.join(60)
def test_never_joined():
    threading.Timer(0.05, fail).start()
def test_process():
    multiprocessing.Process(target=fail).start()
def test_unread_future():
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(fail)
def test_expected():
    with concurrent.futures.ThreadPoolExecutor() as pool, pytest.raises(AssertionError):
        pool.submit(fail).result()
def test_teardown(request):
    request.addfinalizer(test_daemon)
""", DUNLIN_SEED='7')
    assert re.findall(r'FAILED \S+::test_(\w+)', output) == ['daemon', 'never_joined', 'process', 'unread_future'], output
    assert re.findall(r'ERROR \S+::test_(\w+)', output) == ['teardown']
    assert output.count('DUNLIN_SEED=7') == 6, 'with each failure, and at the end'


def test_the_seed_decides_what_is_drawn(tmp_path):
    text = """
import random, pytest
AT_IMPORT = random.random()
@pytest.fixture(scope='module')
def shared():
    return random.random()
def test_draw(shared):
    print('drawn', AT_IMPORT, shared, random.random())
"""
    first, again, other = (re.search('drawn (.*)', run_pytest(tmp_path, text, DUNLIN_SEED=seed))[1].split() for seed in '112')
    assert first == again and not set(first) & set(other)


def test_no_test_draws_without_the_seed():
    unseeded = re.compile(r'os\.urandom|random\.(Random\(\)|seed\(\)|SystemRandom)|uuid\.uuid|secrets\.token|Math\.random')
    system = pathlib.Path(ROOT, 'tests', 'system')
    paths = [path for pattern in ('*.py', '*/*.py', 'programs/*.js') for path in system.glob(pattern)]
    assert [path.name for path in paths if unseeded.search(path.read_text())] == []


def upper_bounds_on_time(text):
    """The lines that assert an upper bound on `clock() - start`, or on a name that holds it. A deadline is no such bound."""
    for scope in ast.parse(text).body:
        if 'pytest.mark.deep' in map(ast.unparse, getattr(scope, 'decorator_list', [])):
            continue
        nodes = list(ast.walk(scope))
        elapsed = ELAPSED
        for node in nodes:
            if isinstance(node, ast.Assign) and re.search(elapsed, ast.unparse(node.value)):
                elapsed += '|^%s$' % re.escape(ast.unparse(node.targets[0]))
        for part in (part for node in nodes if isinstance(node, ast.Assert) for part in ast.walk(node.test)):
            if isinstance(part, ast.Compare):
                for left, operator, right in zip([part.left, *part.comparators], part.ops, part.comparators):
                    smaller = {ast.Lt: left, ast.LtE: left, ast.Gt: right, ast.GtE: right}.get(type(operator))
                    if smaller and re.search(elapsed, ast.unparse(smaller)):
                        yield part.lineno


def test_no_test_asserts_an_upper_bound_on_time():
    sample = 'def f():\n took = time.time() - a\n assert took > 1\n assert 1 < took < 2\n assert 2 > time.time() - a'
    assert list(upper_bounds_on_time(sample)) == [4, 5]
    texts = {path.name: path.read_text() for path in pathlib.Path(ROOT, 'tests', 'system').glob('*/test_*.py')}
    found = [(name, line) for name, text in texts.items() if re.search(ELAPSED, text) for line in upper_bounds_on_time(text)]
    assert not found, 'prove it by order or by a counter, or measure it in scripts/benchmarks/bench_worst_cases.py'
