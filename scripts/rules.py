#!/usr/bin/python3
"""usage: scripts/rules.py

Checks that each test exists that section 12.2 of docs/internals/spec/cluster-bus.md names, and that its rules are numbered
without a gap.
"""
import glob
import os
import re
import sys

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), '..')
TABLE = 'docs/internals/spec/cluster-bus.md'
FORMS = {'clusterbus': ('clusterbus/**/%s_test.c', r'^Test\(\w+, %s\)'),
         'system': ('tests/system/*/test_%s.py', r'^def test_%s\('),
         'sim': ('tests/sim/%s.scenario', None)}


def text_of(path):
    with open(os.path.join(ROOT, path)) as file:
        return file.read()


def exists(place, name):
    folder, module = place.split('/')
    path, pattern = FORMS[folder]
    files = glob.glob(path % module, root_dir=ROOT, recursive=True)
    return any(pattern is None or re.search(pattern % name, text_of(file), re.M) for file in files)


def tests_of(cell):
    """'a/b: x, y; sim/z' has the tests (a/b, x), (a/b, y), (sim/z, None)."""
    for group in cell.split(';'):
        place, _, names = group.strip().partition(': ')
        if names:
            yield from ((place, name) for name in names.split(', '))
        else:
            yield from ((scenario, None) for scenario in place.split(', '))


def main():
    rows = re.findall(r'^\| (\d+)\. .* \| (.+) \|$', text_of(TABLE), re.M)
    problems = [] if rows and [int(number) for number, _ in rows] == list(range(1, len(rows) + 1)) else ['a rule is missing']
    for number, cell in rows:
        problems += ['%s: there is no test %s: %s' % (number, *test) for test in tests_of(cell) if not exists(*test)]
    print('\n'.join(problems) or '%d rules have tests' % len(rows))
    return 1 if problems else 0


if __name__ == '__main__':
    sys.exit(main())
