#!/usr/bin/python3
"""usage: tests/memory/in_vm.py COMMAND...

Runs a command of tests/memory under cgroup v2, for machines that have version 1. The virtual machine is that of tests/systemd,
with a copy of the tests and the programs. Needs root and `scripts/setup vm`.
"""
import os
import pathlib
import shlex
import shutil
import sys
import tempfile

sys.path += [str(pathlib.Path(__file__).resolve().parents[1] / folder) for folder in ('system', 'systemd')]

from harness import DUNLIN_CLI, DUNLIN_SERVER  # noqa: E402
from image import FOLDER, ROOT, debian_root, packages_for, run, run_inside  # noqa: E402
from machine import Machine  # noqa: E402

PATIENCE_S = 3600


def main():
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    debian = debian_root()
    with tempfile.TemporaryDirectory(dir=FOLDER) as scratch:
        root = pathlib.Path(scratch, 'root')
        run('cp', '-a', debian, root)
        libraries = [package for package in packages_for('image') if package.startswith('lib')]
        run_inside(root, 'apt-get update -q; apt-get install -qy --no-install-recommends "$0" "$@"',
                   *packages_for('guest-memory'), *libraries)
        home = root / 'root/dunlin'
        for folder in 'tests/memory', 'tests/system', 'scripts':
            shutil.copytree(ROOT / folder, home / folder, ignore=shutil.ignore_patterns('node_modules'))
        variables = {name: value for name, value in os.environ.items() if name.startswith('DUNLIN_')}
        variables.update(DUNLIN_SERVER='/root/dunlin/dunlin-server', DUNLIN_CLI='/root/dunlin/dunlin-cli',
                         DUNLIN_MEMORY_PATIENCE_S=PATIENCE_S // 3,  # Emulated sockets carry about 2 MB a second.
                         TMPDIR='/var/tmp')  # /tmp is a tmpfs, whose files would count for the limit.
        shutil.copy(DUNLIN_SERVER, home / 'dunlin-server')
        shutil.copy(DUNLIN_CLI, home / 'dunlin-cli')
        command = ['env', *(f'{name}={value}' for name, value in variables.items()), *sys.argv[1:]]
        with Machine(root, root.parent) as machine:
            print(machine.sh(shlex.join(command), PATIENCE_S))


if __name__ == '__main__':
    main()
