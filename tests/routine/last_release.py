"""The programs of the last release: from the folder DUNLIN_PREVIOUS, or else built from the clone's history.

As a program it prints the path of a release build of the server, for scripts/compare_speed.py.
"""
import os
import pathlib
import shutil
import sys

sys.path[:0] = [str(pathlib.Path(__file__).resolve().parents[2] / folder) for folder in ('tests/system', 'scripts')]

from compare_speed import is_release_build  # noqa: E402
from harness import ROOT, run  # noqa: E402

PROGRAMS = ('server/dunlin-server', 'tools/cli/dunlin-cli')
BUILD_S = 1800


def find_commit():
    """The version is raised right after each release (CONTRIBUTING.md), so this needs no tag."""
    parents = run('git', '-C', ROOT, 'log', '-1', '--format=%P', '-G', r"^ *version: '[0-9]", '--', 'meson.build').stdout.split()
    assert parents, 'the clone lacks the last release: fetch its history, or set DUNLIN_PREVIOUS'
    return parents[0]


def build(name='build', options=('-Doptimization=1', '-Ddebug=false'), targets=PROGRAMS):
    commit = find_commit()
    tree = pathlib.Path(ROOT, 'build-previous', commit[:8])
    if not any(tree.glob('*/build.ninja')):
        shutil.rmtree(tree, ignore_errors=True)
        run('git', 'clone', '--shared', '--no-checkout', ROOT, tree)
        run('git', '-C', tree, 'checkout', '--detach', commit)
    if not (tree / name / 'build.ninja').exists():
        print(f'building the last release in {tree / name}', flush=True)
        run('meson', 'setup', name, *options, '-Dunit-tests=disabled', cwd=tree)
    run('ninja', '-C', tree / name, *targets, timeout=BUILD_S)
    return tree / name


def programs():
    """The paths of the server and of the CLI."""
    folder = pathlib.Path(os.environ.get('DUNLIN_PREVIOUS') or build()).absolute()
    found = [next(filter(pathlib.Path.is_file, folder.rglob(os.path.basename(name))), None) for name in PROGRAMS]
    assert all(found), f'{folder} lacks dunlin-server or dunlin-cli'
    return found


def release_server():
    """The server in DUNLIN_PREVIOUS serves only if it is a release build."""
    if os.environ.get('DUNLIN_PREVIOUS') and is_release_build(given := programs()[0]):
        return given
    return build('build-release', ('--buildtype=release',), PROGRAMS[:1]) / PROGRAMS[0]


if __name__ == '__main__':
    print(release_server())
