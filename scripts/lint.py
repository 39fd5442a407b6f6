#!/usr/bin/python3
"""usage: scripts/lint.py [--build FOLDER] [--since COMMIT] [--all]

Checks the format of every C file, then runs clang-tidy on what changed: on the lines that differ from COMMIT, uncommitted
changes included. The default is the merge base with the main branch, and on the main branch itself its last commit's
parent. --all takes every file whole. Every changed file is analysed, however many there are; a header by way of a source
that includes it. Prints what clang prints. Status 1 if anything is wrong or a file could not be analysed; 77 if the format is
right and there is no history to compare with.
"""
import argparse
import concurrent.futures
import glob
import json
import os
import re
import subprocess
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
MAIN_BRANCHES = ('origin/main', 'main')
FILE_SECONDS = 1200  # Ends a hang, which is a failure.
SKIPPED = 77
GCC_ONLY = re.compile(r" '?-(?:m(?:memcpy|memset)-strategy|flto)=[^ ]*")
HUNK = re.compile(r'@@ -\S+ \+(\d+)(?:,(\d+))? @@')


def git(*words):
    """The lines that git prints, or none when it fails: a release archive has no history."""
    try:
        done = subprocess.run(['git', *words], cwd=ROOT, capture_output=True, text=True)
    except FileNotFoundError:
        return []
    return done.stdout.splitlines() if done.returncode == 0 else []


def misformatted(paths):
    """clang-format's complaints about `paths`; empty when there are none."""
    done = subprocess.run(['clang-format-14', '--dry-run', '-Werror', *paths], cwd=ROOT, capture_output=True, text=True)
    return done.stderr if done.returncode != 0 else ''


def changed_lines(since):
    """{file: [[first, last], ...]} since that commit, the merge base with the main branch, or HEAD's parent; None: no history."""
    head = git('rev-parse', 'HEAD')
    base = next((base for branch in MAIN_BRANCHES if (base := git('merge-base', 'HEAD', branch))), head)
    if base == head:
        base = git('rev-parse', '--verify', '--quiet', 'HEAD^1')
    if since:
        base = git('rev-parse', '--verify', '--quiet', since) or sys.exit('no such commit: %s' % since)
    if not base:
        return None
    lines, path = {}, None
    for line in git('diff', '--unified=0', '--diff-filter=d', '--no-color', base[0], '--', '*.c', '*.h'):
        if line.startswith('+++ '):
            path = line[6:]
        elif hunk := HUNK.match(line):
            first, count = int(hunk[1]), int(hunk[2] or 1)
            if count > 0:
                lines.setdefault(path, []).append([first, first + count - 1])
    for path in git('ls-files', '--others', '--exclude-standard', '*.c', '*.h'):
        lines[path] = [[1, 1000000]]
    return lines


def c_files():
    return sorted(path for folder in ('server', 'clusterbus', 'tools', 'tests')
                  for path in glob.glob(folder + '/**/*.[ch]', root_dir=ROOT, recursive=True) if 'node_modules' not in path)


def write_commands(build):
    """Writes the compiler's commands without what only gcc knows. Returns their folder, and the sources that have one."""
    entries = {}
    with open(os.path.join(ROOT, build, 'compile_commands.json')) as commands:
        for entry in json.load(commands):
            entry['command'] = GCC_ONLY.sub('', entry['command'])
            entries.setdefault(os.path.relpath(os.path.join(entry['directory'], entry['file']), ROOT), entry)
    folder = os.path.join(ROOT, build, 'lint')
    os.makedirs(folder, exist_ok=True)
    with open(os.path.join(folder, 'compile_commands.json'), 'w') as commands:
        json.dump(list(entries.values()), commands)
    return folder, sorted(set(entries) & set(c_files()))


def includer_of(header, sources):
    """The first of the sources that includes the header itself, or None."""
    for source in sources:
        with open(os.path.join(ROOT, source)) as text:
            if '#include "%s"' % header in text.read():
                return source
    return None


def tidy(folder, source, changed):
    """clang-tidy's complaints about a file; '' when there are none."""
    words = ['clang-tidy-14', '-p', folder, '--quiet', source]
    if changed is not None:
        words += ['--header-filter=.*', '--line-filter=' + json.dumps(
            [{'name': path, 'lines': lines} for path, lines in changed.items() if path == source or path.endswith('.h')])]
    try:
        done = subprocess.run(words, cwd=ROOT, capture_output=True, text=True, timeout=FILE_SECONDS)
    except subprocess.TimeoutExpired:
        return '%s: clang-tidy did not end in %d s' % (source, FILE_SECONDS)
    return '%s: status %d\n%s' % (source, done.returncode, done.stdout or done.stderr) if done.returncode != 0 else ''


def main():
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument('--build', default='build', help='build folder with compile_commands.json')
    arguments.add_argument('--since', help='the commit to compare with')
    arguments.add_argument('--all', action='store_true', help='every file, not only the changed ones')
    options = arguments.parse_args()

    paths = c_files()
    complaints = [text for text in [misformatted(paths)] if text]

    folder, compiled = write_commands(options.build)
    changed = None if options.all else changed_lines(options.since)
    if changed is None and not options.all:
        print(*complaints, 'no history to compare with')
        return 1 if complaints else SKIPPED
    # A source without a command, such as a fuzz target, gets that of its nearest neighbour from clang-tidy.
    sources = [path for path in (compiled if options.all else changed) if path.endswith('.c')]
    for header in [path for path in changed or () if path.endswith('.h')]:
        source = includer_of(header, sources + compiled)
        sources += [] if source in sources else [source or header]
    with concurrent.futures.ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        complaints += filter(None, pool.map(lambda source: tidy(folder, source, changed), sources))
    for text in complaints:
        print(text)
    print('lint: %d files formatted, %d analysed, %d with problems' % (len(paths), len(sources), len(complaints)))
    return 1 if complaints else 0


if __name__ == '__main__':
    sys.exit(main())
