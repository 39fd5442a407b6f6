"""Turns the profiles of Clang's source-based coverage into a table by directory, and a list of what was never reached."""
import collections
import dataclasses
import json
import pathlib
import re

from results import ROOT

PRODUCT = ('clusterbus', 'server', 'tools')
TEST_CODE = re.compile(r'(^|/)test_[^/]*$|_(test|fuzz)\.c$')


@dataclasses.dataclass
class FileCoverage:
    lines: dict[int, bool] = dataclasses.field(default_factory=dict)  # Whether each was executed.
    # Whether each was taken, by line, column and outcome of the condition.
    branches: dict[tuple[int, int, bool], bool] = dataclasses.field(default_factory=dict)


def read(lcov: str, export: str, folders: tuple[str, ...]) -> dict[str, FileCoverage]:
    """Reads the two formats of `llvm-cov export`, and keeps the product's files in these top-level folders.

    Only lcov has a count for each line. Only JSON has the column of a branch, by which the copies of an inline function are
    merged, and leaves out the branches inside macros, such as the failure of an ASSERT."""
    files: dict[str, FileCoverage] = collections.defaultdict(FileCoverage)
    for path, record in re.findall(r'^SF:(.*?)\n(.*?)^end_of_record', lcov, re.M | re.S):
        files[path].lines = {int(line): count != '0' for line, count in re.findall(r'^DA:(\d+),(\d+)', record, re.M)}
    for file in json.loads(export)['data'][0]['files']:
        branches = files[file['filename']].branches
        for line, column, _, _, true_count, false_count, *_ in file['branches']:
            for key, count in ((line, column, True), true_count), ((line, column, False), false_count):
                branches[key] = branches.get(key, False) or count > 0
    named = {str(path.relative_to(ROOT)): file for name, file in files.items()
             if (path := pathlib.Path(name).resolve()).is_relative_to(ROOT)}
    return {name: named[name] for name in sorted(named) if name.split('/')[0] in folders and not TEST_CODE.search(name)}


def share(reached: list[bool]) -> str:
    percent = f'{100 * sum(reached) / len(reached):.1f} %' if reached else '-'
    return f'{sum(reached):7} of {len(reached):6} {percent:>7}'


def table(files: dict[str, FileCoverage]) -> list[str]:
    """A row for each directory, which includes its subdirectories."""
    folders: dict[pathlib.PurePath, list[FileCoverage]] = collections.defaultdict(list)
    for name, file in files.items():
        for folder in pathlib.PurePath(name).parents[:-1]:
            folders[folder].append(file)
    rows = [f'{"directory":36} {"lines":>25} {"branches":>25}']
    for folder, members in sorted(folders.items()):
        lines = [is_reached for file in members for is_reached in file.lines.values()]
        branches = [is_reached for file in members for is_reached in file.branches.values()]
        rows.append(f'{str(folder) + "/":36} {share(lines)} {share(branches)}')
    return rows


def unreached(files: dict[str, FileCoverage]) -> list[str]:
    """The lines that never ran, and on the other lines each outcome that a condition never had."""
    found = []
    for name, file in files.items():
        source = (ROOT / name).read_text().splitlines()
        gaps = [(line, 1, 'never executed') for line, is_reached in file.lines.items() if not is_reached]
        gaps += [(line, column, 'never true' if outcome else 'never false')
                 for (line, column, outcome), is_reached in file.branches.items() if not is_reached and file.lines.get(line)]
        found += [f'{name}:{line}:{column}: {what}: {source[line - 1].strip()}' for line, column, what in sorted(gaps)]
    return found
