"""Follows a page of the manual from top to bottom, on loopback: docs/internals/testing.md, "Examples".

The page's machine 10.x.y.z is 127.x.y.z, each of its ports is a free one, and its absolute paths lie in the test's folder.
"""
import collections
import functools
import os
import pathlib
import re
import shutil

from harness import DUNLIN_CLI, DUNLIN_SERVER, ROOT, built, wait_for
from pages import Terminal, parse_block, read_blocks, shows
from resp import Connection
from tls_mode import PLAIN

# The whole PATH, so that an example without a mark can't reach sudo, docker or the machine's services.
TOOLS = 'bash cat chown cp curl date dirname grep head ls mkdir mv openssl sed seq sleep sort tail tr wc'.split()
PORTS = re.compile(r'\b(?:63[78]\d|26379|700\d|9121)\b')
PATHS = re.compile(r'(?<![\w/.])/(?=backup|etc/|var/|tmp/)')
# A person is slower than a server that starts. In a `console` block the test repeats these commands instead.
READS = re.compile(r'\b(PING|INFO|CKQUORUM|HOTKEYS TOP|curl|cluster check)\b')
DEFINITION = re.compile(r'^(?:export .*|\w+\(\) \{.*\})$', re.M)
CLI = '#!/bin/sh\nexec {cli} -p {port} "$@"\n'
SERVER = '''#!/bin/sh
case "$*" in *--print-* | *--version* | *--check-system*) exec {server} "$@" ;; esac
exec {server} "$@" --bind 127.0.0.1 --pidfile "$HOME/bin/$$.pid"
'''
CLUSTER = 'cluster-enabled yes\ncluster-node-timeout 60000\ncluster-ping-interval 300\n'


@functools.cache
def option_names():
    return re.findall(r'^\| `([a-z-]+)`', pathlib.Path(ROOT, 'docs/reference/options.md').read_text(encoding='utf-8'), re.M)


def language_of(block):
    first = block.text.split()[0]
    return block.language or ('console' if first == '$' else 'conf' if first in option_names() else 'sh')


def examples_of(page):
    return [block for block in read_blocks(page) if not block.mark and block.language != 'text']


class Reader(Terminal):
    """Takes addresses, ports and paths as the page prints them. A machine is an address, or N for 10.0.0.N."""

    def __init__(self, lab, page):
        super().__init__(lab)
        self.lab = lab
        self.unread = collections.deque(examples_of(page))
        self.ports = collections.defaultdict(lab.ports.take)
        self.definitions = ''  # Variables and functions, which outlast the shell of one command.
        self.programs = pathlib.Path(self.folder, 'bin')
        self.programs.mkdir()
        self.environment.update(PATH=str(self.programs), no_proxy='*')
        for name, script in ('dunlin-cli', CLI), ('dunlin-server', SERVER):
            (self.programs / name).write_text(script.format(
                cli=os.path.abspath(DUNLIN_CLI), server=os.path.abspath(DUNLIN_SERVER), port=self.ports['6379']))
            (self.programs / name).chmod(0o755)
        for program in *map(shutil.which, TOOLS), built('tools/check/dunlin-check-rdb'), built('tools/check/dunlin-check-aof'):
            self.install(program)

    def install(self, program):
        (self.programs / os.path.basename(program)).symlink_to(program)

    def translate(self, text):
        text = PORTS.sub(lambda found: str(self.ports[found[0]]), re.sub(r'\b10(?=\.\d+\.\d+\.)', '127', text))
        assert not re.search(r'(?<![\d.])(?!127\.)\d+\.\d+\.\d+\.[\d{]|://(?!127\.)', text), 'not on loopback: ' + text
        return PATHS.sub(self.folder + '/', text)

    def write(self, name, text):
        pathlib.Path(self.folder, name).write_text(self.translate(text))

    def step(self, command, expected, may_fail=False):
        status, output = self.execute(self.translate(self.definitions + command))
        is_refused = output.count('(error)') > ''.join(expected).count('(error)')
        assert (status == 0 or may_fail) and not is_refused and shows(output, map(self.translate, expected)), \
            '$ %s\n%s\nstatus %d, expected:\n%s' % (command, output[-4000:], status, '\n'.join(expected))
        self.definitions += ''.join(line + '\n' for line in DEFINITION.findall(command))
        return True

    def paste(self, commands, *expected):
        self.step(commands, expected)

    def wait(self, command, *expected):
        self.watch([(command, expected)])

    def start(self, machine, lines=''):
        """Starts a server, or a sentinel, with these lines in its configuration file."""
        host = self.translate(address_of(machine))
        is_sentinel = 'sentinel monitor' in lines
        port = self.ports[port_of(lines)]
        options = {'bind': host, 'bind-source-addr': host, 'protected-mode': 'no', 'repl-diskless-sync-delay': 0, **PLAIN}
        node = self.lab.node(options, start=False, port=port, name='%s-%d' % (host, len(self.lab.nodes)))
        with open(node.conf_path, 'a') as file:
            file.write(self.translate(lines) + '\n')
        node.spawn(node.conf_path, *['--sentinel'] * is_sentinel)

        def answers():
            with Connection(port, host) as connection:
                connection.send('PING')
                return 'LOADING' not in str(connection.read())
        wait_for(lambda: not node.is_running() or answers(), 'the server answers', 60)
        assert node.is_running(), lines + node.log_tail()
        return node

    def start_cluster(self, machines, lines=''):
        """The first three machines are primaries, and the others their replicas."""
        for machine in machines:
            self.start(machine, CLUSTER + lines)
        self.create_cluster(machines, lines)

    def create_cluster(self, machines, lines):
        nodes = [f'{address_of(machine)}:{port_of(lines)}' for machine in machines]
        self.paste(f'dunlin-cli --cluster create {" ".join(nodes)} --cluster-replicas {len(nodes) // 3 - 1} --cluster-yes')
        self.paste('dunlin-cli --cluster wait ' + nodes[0])

    def take(self):
        """Returns the text of the next example, for a scene that runs it itself."""
        return self.unread.popleft().text

    def read(self, until=None):
        """Runs the examples before the section `until`, or all that are left."""
        assert until in (None, *(block.section for block in self.unread)), 'no example is left in: ' + until
        while self.unread and self.unread[0].section != until:
            self.read_one()

    def read_one(self):
        language, text = language_of(self.unread[0]), self.take()
        if language == 'conf':
            self.start(250, CLUSTER * bool(re.search('^(cluster|confirm)-', text, re.M)) + text).kill()
        elif language == 'console':
            for command, expected in parse_block(text):
                (self.wait if READS.search(command) else self.paste)(command, *expected)
        else:
            assert language == 'sh', text
            self.paste(text)

    def servers(self):
        """All pid files lie in one folder here, so a server's own folder comes from /proc."""
        folders = {pid: os.path.realpath('/proc/%d/cwd' % pid) for pid in super().servers()}
        return {pid: folder for pid, folder in folders.items() if folder.startswith(os.path.realpath(self.folder))}


def port_of(lines):
    return ['6379', *re.findall(r'^port (\d+)', lines, re.M)][-1]


def address_of(machine):
    return '10.0.0.%d' % machine if isinstance(machine, int) else machine
