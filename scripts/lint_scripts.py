#!/usr/bin/python3
"""usage: scripts/lint_scripts.py [ROOT]

Runs flake8 on Python files, mypy on those outside tests/, and shellcheck on shell scripts. The files in
scripts/lint-exempt.txt are older than these checks and are left alone. Status 1 if a checker complains or is missing.
"""
import os
import pathlib
import re
import subprocess
import sys

PROJECT = pathlib.Path(__file__).resolve().parents[1]
GENERATED = re.compile(r'(build(-.*)?|run|\.git|\.cache|(.*/)?(node_modules|__pycache__))')  # Folders, from the root.
SHEBANG = re.compile(rb'#!.*\b(?:(python)[\d.]*|(?:ba|da|k)?sh)\b')
FLAKE8 = [sys.executable, '-m', 'flake8', '--config', str(PROJECT / '.flake8')]
MYPY = [sys.executable, '-m', 'mypy', '--config-file', str(PROJECT / '.mypy.ini')]


def files_under(root: pathlib.Path) -> list[pathlib.Path]:
    found = []
    for folder, folders, names in os.walk(root):
        here = pathlib.Path(folder).relative_to(root)
        folders[:] = [name for name in folders if not GENERATED.fullmatch(str(here / name))]
        found += [here / name for name in names if (root / here / name).is_file()]
    return sorted(found)


def language_of(path: pathlib.Path) -> str | None:
    by_suffix = {'.py': 'python', '.sh': 'shell', '.bash': 'shell'}.get(path.suffix)
    with path.open('rb') as file:
        shebang = SHEBANG.match(file.readline(200))
    return by_suffix or (('python' if shebang[1] else 'shell') if shebang else None)


def main(root: pathlib.Path) -> int:
    exempt = {line for line in (PROJECT / 'scripts' / 'lint-exempt.txt').read_text().splitlines() if not line.startswith('#')}
    languages = {path: language_of(root / path) for path in files_under(root) if str(path) not in exempt}
    python = [path for path, language in languages.items() if language == 'python']
    typed = [path for path in python if path.parts[0] != 'tests']
    shell = [path for path, language in languages.items() if language == 'shell']
    # One run of mypy for each folder: scripts import their neighbours by name, and two folders may use one name.
    runs = [(FLAKE8, python), (['shellcheck'], shell),
            *((MYPY, [path for path in typed if path.parent == folder]) for folder in sorted({path.parent for path in typed}))]
    failed = sum(subprocess.run([*checker, *paths], cwd=root).returncode != 0 for checker, paths in runs if paths)
    print(f'lint: flake8 on {len(python)} files, mypy on {len(typed)}, shellcheck on {len(shell)}; {failed} runs failed')
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main(pathlib.Path(sys.argv[1]) if sys.argv[1:] else PROJECT))
