"""The verdicts of scripts/compare_speed.py, and the builds that its stage compares. No time is measured."""
import os
import sys

import pytest

from harness import ROOT, run

sys.path += [os.path.join(ROOT, 'scripts'), os.path.join(ROOT, 'scripts', 'testing')]
import compare_speed  # noqa: E402
import deep  # noqa: E402
import release  # noqa: E402
import stage  # noqa: E402
from bench_sweep import Row, read_rows, unswept  # noqa: E402
from compare_speed import ASSERTED_TEXT, NEW, Result  # noqa: E402


def results(*measurements):
    return [Result(f'request {index}', 'data', 10, ratios) for index, ratios in enumerate(measurements)]


@pytest.mark.parametrize('measurements, status', [
    ([[1.019]] * 50, 0), ([[1.021]] * 50, 1), ([[0.9]] * 50 + [[1.25]], 0), ([[0.9]] * 50 + [[1.3, 1.26, 1.26]], 1),
    ([[0.9]] * 50 + [[1.3, 1.3, 1.1]], 0), ([[1.0]] * 9 + [[1.5, 0.5]], 1), ([], 1)])
def test_the_mean_and_each_row_have_a_limit(measurements, status):
    assert compare_speed.judge(results(*measurements)) == status


def test_a_row_that_fails_is_named(capsys):
    compare_speed.judge(results([1.1], [2, 2, 2]))
    output = capsys.readouterr().out
    assert 'request 1' in output and 'request 0' not in output


def test_a_disturbed_round_does_not_count_and_the_fastest_old_server_does():
    result = Result('GET', 'string', 10)
    result.add({'slow': [9, 9, 9], 'fast': [2, 4, 2], NEW: [1, 2, 50]})
    result.add({NEW: [1, 1, 1]})  # Only the new server has the command.
    assert result.ratios == [0.5]


def test_only_suspicious_rows_are_measured_again():
    class ScriptedSweep:
        rows = [Row('string', '1', 'r', name) for name in ('steady', 'disturbed', 'slow')]
        ratios = {'steady': [1.2], 'disturbed': [3, 1], 'slow': [2, 2, 2]}

        def visit(self, cases, measure):
            for row, size in cases:
                measure(row, type('Arguments', (), {'elements': size}))

        def sampler(self, row, *_):
            return lambda count: {'old': [1] * count, NEW: [self.ratios[row.request].pop(0)] * count}

    found = compare_speed.measure(ScriptedSweep(), [10])
    assert [result.ratios for result in found] == [[1.2], [3, 1], [2, 2, 2]]


def test_every_command_has_a_request_or_a_reason(lab):
    commands = [name.decode() for name in lab.node().call('COMMAND', 'LIST')]
    assert unswept(commands, read_rows()) == []


def test_a_build_with_assertions_is_refused(tmp_path, monkeypatch):
    (tmp_path / 'old').write_bytes(b'')
    (tmp_path / 'new').write_bytes(ASSERTED_TEXT)
    monkeypatch.setattr(sys, 'argv', ['compare', str(tmp_path / 'old'), str(tmp_path / 'new')])
    with pytest.raises(SystemExit, match='new has debug assertions'):
        compare_speed.main()


def test_the_server_has_the_assertion_that_tells_builds_apart():
    assert run('grep', '-rlF', f'DEBUG_ASSERT({ASSERTED_TEXT.decode()})', os.path.join(ROOT, 'server', 'waiting')).stdout


def test_the_release_checks_compare_two_release_builds(tmp_path, monkeypatch):
    for name in 'dunlin-server', 'dunlin-cli':
        (tmp_path / name).write_bytes(b'')
    monkeypatch.setenv('DUNLIN_PREVIOUS', str(tmp_path))
    monkeypatch.setattr(stage, 'LOGS', tmp_path)
    compared = []

    class Rehearsal(stage.Stage):
        def build(self, chosen, *targets):
            return chosen == deep.RELEASE

        def check(self, *command):
            compared.extend(command[-2:])

    release.STAGES['speed'](Rehearsal('speed', 300, False))
    assert compared == [str(tmp_path / 'dunlin-server'), f'{deep.RELEASE.folder}/server/dunlin-server']
