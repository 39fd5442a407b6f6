"""What a stage found: reads the reports of pytest and meson, and judges skipped tests by tests/skips.tsv."""
import dataclasses
import fnmatch
import json
import pathlib
import re
import xml.etree.ElementTree

ROOT = pathlib.Path(__file__).resolve().parents[2]
SKIPS = ROOT / 'tests' / 'skips.tsv'
CRITERION_SUM = re.compile(r'Tested: (\d+) \| Passing: (\d+) \| Failing: (\d+) \| Crashing: (\d+)')
CRITERION_SKIP = re.compile(r'^\[SKIP\] (\S+?::\S+?): (.*)$', re.M)
COLOUR = re.compile(r'\x1b\[[0-9;]*m')
REASON_LINES = 15
FIRST_LINES = 4  # Of a long comparison, they name the first difference.


def is_listed(stage: str, test: str, reason: str) -> bool:
    rows = [line.split('\t') for line in SKIPS.read_text().splitlines() if line and not line.startswith('#')]
    return any(all(map(fnmatch.fnmatchcase, (stage, test, reason), row)) for row in rows if len(row) == 3)


@dataclasses.dataclass
class Result:
    stage: str
    passed: int = 0
    failures: list[str] = dataclasses.field(default_factory=list)
    skips: list[str] = dataclasses.field(default_factory=list)
    left_out: list[str] = dataclasses.field(default_factory=list)  # Why the stage, or a part of it, did not run.
    seconds: float = 0
    cpu_seconds: float = 0

    def skip(self, test: str, reason: str) -> None:
        if is_listed(self.stage, test, reason):
            self.skips.append(f'{test}: {reason}')
        else:
            self.failures.append(f'{test}: skipped, and not listed in tests/skips.tsv: {reason}')

    def read_pytest(self, report: pathlib.Path) -> None:
        for case in xml.etree.ElementTree.parse(report).iter('testcase'):
            test = f'{case.get("classname", "").rsplit(".", 1)[-1]}::{case.get("name")}'
            faults, skipped = [*case.iter('failure'), *case.iter('error')], case.find('skipped')
            if faults:
                lines = [line[:300] for line in (faults[0].text or '').splitlines() if line.startswith('E  ')]
                del lines[FIRST_LINES:-REASON_LINES]
                self.failures.append('\n'.join([test, *lines]))
            elif skipped is not None:
                self.skip(test, skipped.get('message', ''))
            else:
                self.passed += 1

    def read_meson(self, report: pathlib.Path) -> None:
        """A Criterion program counts with its own number of tests, any other program as one."""
        for line in report.read_text().splitlines():
            test = json.loads(line)
            output = COLOUR.sub('', test.get('stdout', '') + test.get('stderr', ''))
            for name, reason in CRITERION_SKIP.findall(output):
                self.skip(name, reason)
            counts = CRITERION_SUM.search(output)
            if test['result'] == 'SKIP':
                self.skip(test['name'], output.strip())
            elif test['result'] != 'OK' or counts and int(counts[3]) + int(counts[4]) > 0:
                lines = [line for line in output.splitlines() if not line.startswith(('[RUN ]', '[PASS]'))]
                if len(lines) > 4 * REASON_LINES:  # A simulation prints the reason before its trace.
                    lines = [*lines[:REASON_LINES], '...', *lines[-3 * REASON_LINES:]]
                self.failures.append('\n'.join([f'{test["name"]}: {test["result"]}', *lines]))
            else:
                self.passed += int(counts[2]) if counts else 1

    def line(self) -> str:
        left_out = f' left out: {"; ".join(self.left_out)}' if self.left_out else ''
        if left_out and not self.passed and not self.failures:
            return f'{self.stage:17}{left_out}'
        skipped = f' {len(self.skips):3} skipped' if self.skips else ''
        return (f'{self.stage:17} {self.seconds:5.0f} s {self.cpu_seconds:5.0f} s of CPU '
                f'{self.passed:5} passed {len(self.failures):3} failed{skipped}{left_out}')
