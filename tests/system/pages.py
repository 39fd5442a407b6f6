"""Reads the code blocks of the manual, and runs its terminal sessions.

A ```console block has commands after `$ `, each followed by lines of its output. The real output must contain these lines in
this order; `...` in a line matches any text. Commands run on a terminal, since the tools print differently into a pipe.
"""
import collections
import contextlib
import glob
import os
import pty
import re
import select
import signal
import subprocess
import textwrap
import time

from harness import DUNLIN_CLI, DUNLIN_SERVER, ROOT, die_with_parent, wait_for

LIMIT_S = 90
# `mark` is the text of an HTML comment on the line above the block.
Block = collections.namedtuple('Block', 'section language text mark')
HEADING_OR_BLOCK = re.compile(
    r'^## (?P<title>.*)|(?:^ *<!-- (?P<mark>.*) -->\n)?'
    r'(?:^ *```(?P<language>\w*).*\n(?P<fenced>(?s:.*?))^ *```|^\n(?P<indented>(?: {4}(?! *(?:```|<!--)).*\n)+))', re.M)


def read_blocks(path):
    """The fenced and the indented blocks of a page, each with the title of its `##` section. `path` starts at the root."""
    with open(os.path.join(ROOT, path), encoding='utf-8') as page:
        text = page.read()
    section, blocks = text.split('\n')[0], []
    for found in HEADING_OR_BLOCK.finditer(text):
        if found['title']:
            section = found['title']
        else:
            code = textwrap.dedent(found['indented'] or found['fenced'])
            blocks.append(Block(section, found['language'] or '', code, found['mark'] or ''))
    return blocks


def read_sections(*path):
    """{title of a `##` section: its blocks without a mark}. A block is a list of (command, expected lines)."""
    found = {}
    for block in read_blocks(os.path.join('docs', *path)):
        if not block.mark:
            assert block.language == 'console', 'a block that no test would run in: ' + block.section
            found.setdefault(block.section, []).append(parse_block(block.text))
    return found


def parse_block(text):
    steps = [step.splitlines() for step in re.split(r'^\$ ', text.replace('\\\n', ''), flags=re.M)[1:]]
    return [(command, expected) for command, *expected in steps]


def shows(output, expected):
    lines = iter(line.strip() for line in re.split('[\r\n]+', re.sub(r'\x1b\[[0-9;?]*[A-Za-z]', '', output)))
    patterns = ('.*'.join(re.escape(part) for part in line.strip().split('...')) for line in expected)
    return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns)


class Terminal:
    """A shell in an empty folder, with the programs in its PATH. `names` maps the page's addresses and paths to the test's."""

    def __init__(self, lab):
        self.names = {}
        self.folder = os.path.join(lab.folder, 'home')
        programs = os.path.join(self.folder, '.bin')
        os.makedirs(programs)
        for name, program in ('dunlin-server', DUNLIN_SERVER), ('dunlin-cli', DUNLIN_CLI):
            os.symlink(os.path.abspath(program), os.path.join(programs, name))
        self.environment = {**os.environ, 'PATH': programs + ':' + os.environ['PATH'], 'HOME': self.folder, 'NO_COLOR': '1',
                            'XDG_STATE_HOME': os.path.join(self.folder, '.state'), 'TERM': 'dumb', 'LC_ALL': 'C'}

    def translate(self, text):
        names = sorted(self.names, key=len, reverse=True)
        return re.sub('|'.join(re.escape(name) for name in names), lambda found: self.names[found[0]], text)

    def execute(self, command):
        ours, theirs = pty.openpty()
        process = subprocess.Popen(['bash', '-eu', '-c', command], stdin=subprocess.DEVNULL, stdout=theirs, stderr=theirs,
                                   cwd=self.folder, env=self.environment, start_new_session=True, preexec_fn=die_with_parent)
        output, deadline = b'', time.monotonic() + LIMIT_S
        try:
            while time.monotonic() < deadline:
                has_ended = process.poll() is not None
                if select.select([ours], [], [], 0.02)[0]:
                    output += os.read(ours, 65536)
                elif has_ended:
                    break
            else:
                os.killpg(process.pid, signal.SIGKILL)
        finally:
            os.close(ours)
            os.close(theirs)
        return process.wait(10), output.decode(errors='replace')

    def step(self, command, expected, may_fail):
        command, expected = self.translate(command), [self.translate(line) for line in expected]
        status, output = self.execute(command)
        assert (status == 0 or may_fail) and shows(output, expected), \
            '$ %s\n%s\nstatus %d, expected:\n%s' % (command, output[-4000:], status, '\n'.join(expected))
        return True

    def run(self, block):
        """Each command runs once, and must succeed."""
        for command, expected in block:
            self.step(command, expected, False)

    def watch(self, block, may_fail=False):
        """Each command is repeated until it shows what the page does: the fault or its end takes time to be seen."""
        for command, expected in block:
            wait_for(lambda: self.step(command, expected, may_fail), 'the output is that of the page', LIMIT_S, 0.25)

    def servers(self):
        """{pid: folder} of the servers that the page has started in the background, by their pid files."""
        found = {}
        for path in glob.glob(os.path.join(self.folder, '*', '*.pid')):
            with contextlib.suppress(OSError, ValueError), open(path) as file:
                found[int(file.read())] = os.path.dirname(path)
        return found

    def close(self):
        for pid, folder in self.servers().items():
            if runs_in(pid, folder):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)


def runs_in(pid, folder):
    try:
        return os.path.samefile('/proc/%d/cwd' % pid, folder)
    except OSError:
        return False
