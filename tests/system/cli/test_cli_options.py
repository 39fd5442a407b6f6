"""Runs each example of cli_options.tsv with dunlin-cli and redis-cli; docs/reference/dunlin-cli.md has what differs."""
import os
import re
import subprocess
import time

import pytest

import tls_files
from harness import DUNLIN_CLI, REDIS_CLI, ROOT, run, wait_for
from terminal import Terminal

pytestmark = pytest.mark.real_kernel('a controlling terminal')
LIMIT_S = 30
GLANCE_S = 1.5  # How long a mode is watched that does not end.

with open(os.path.join(ROOT, 'tests', 'system', 'cli_options.tsv')) as table:
    ROWS = [line.rstrip('\n').split('\t') for line in table if not line.startswith('#')]
EXAMPLES = [row for row in ROWS if row[1] != 'differs']


def test_every_option_of_redis_cli_has_a_row():
    options = set(re.findall(r'^ {1,2}(-[\w-]+)', run(REDIS_CLI, '--help').stdout, re.M))
    explained = {row[0] for row in ROWS}
    assert len(options) > 60 and options <= explained, options - explained


def test_the_page_has_what_differs_and_every_cluster_verb():
    with open(os.path.join(ROOT, 'docs', 'reference', 'dunlin-cli.md')) as page:
        named = set(re.findall(r'`([\w-]+)', page.read()))
    verbs = set(re.findall(r'^  ([a-z][\w-]+) ', run(DUNLIN_CLI, '--cluster', 'help').stdout, re.M))
    wanted = verbs | {row[0] for row in ROWS if row[1] == 'differs'}
    assert len(verbs) > 20 and wanted <= named, wanted - named


class Desk:
    """A server with some data, and a shell in which `redis-cli` is one of the two programs."""

    def __init__(self, lab):
        self.folder = os.path.join(lab.folder, 'desk')
        os.mkdir(self.folder)
        for name in ('ca.crt', 'cas', 'client.crt', 'client.key'):
            os.symlink(tls_files.path(name), os.path.join(self.folder, name))
        self.tls_port = lab.ports.take()  # The examples call it 6380.
        self.node = lab.redis({'unixsocket': os.path.join(self.folder, 'server.sock'), 'maxmemory-policy': 'allkeys-lfu',
                               'repl-ping-replica-period': 1, 'tls-port': self.tls_port, **tls_files.server_options()})
        with open(os.path.join(self.folder, 'script.lua'), 'w') as script:
            script.write('local value = redis.call("get", KEYS[1])\nreturn {value, ARGV}\n')
        self.environments = {}
        for name, program in ('ours', DUNLIN_CLI), ('theirs', REDIS_CLI):
            folder = os.path.join(lab.folder, name)
            os.makedirs(os.path.join(folder, 'real'))
            os.symlink(os.path.abspath(program), os.path.join(folder, 'real', 'redis-cli'))
            path = os.path.join(folder, 'redis-cli')
            with open(path, 'w') as wrapper:
                wrapper.write('#!/bin/bash\nexec -a redis-cli "$(dirname "$0")/real/redis-cli" -p %d "$@"\n'
                              % self.node.port)
            os.chmod(path, 0o755)
            self.environments[name] = {'PATH': folder + ':' + os.environ['PATH'], 'TERM': 'xterm-256color',
                                       'HOME': self.folder, 'LC_ALL': 'C'}

    def fill(self):
        client = self.node.client()
        wait_for(lambda: len(client.client_list()) == 1, 'the programs before have left')
        client.flushall()
        client.set('greeting', 'h\xe9llo "you"')
        client.rpush('list', 'one', 'two three', '')
        client.execute_command('ACL', 'SETUSER', 'reader', 'on', '>secret', '~*', '+@all')

    def run(self, name, line):
        self.fill()
        line = line.replace('-p 6380', '-p %d' % self.tls_port)
        done = subprocess.run(['sh', '-c', line], cwd=self.folder, env=self.environments[name], timeout=LIMIT_S,
                              stdin=subprocess.DEVNULL, capture_output=True)
        return done.returncode, done.stdout, done.stderr

    def watch(self, line):
        """The different lines that each program writes to a terminal, without figures. They are looked at for a moment,
        and longer where one of the two is not as far as the other."""
        self.fill()
        words = ['/bin/sh', '-c', 'cd %s && %s' % (self.folder, line)]
        with Terminal(words, self.environments['ours']) as ours, Terminal(words, self.environments['theirs']) as theirs:
            start = time.monotonic()
            while True:
                ours.look()
                theirs.look()
                seen = {'ours': lines_of(ours), 'theirs': lines_of(theirs)}
                took = time.monotonic() - start
                is_same = seen['ours'] == seen['theirs'] and len(seen['ours']) > 1
                if took > LIMIT_S or (is_same and (took > GLANCE_S or (ours.has_ended and theirs.has_ended))):
                    return seen


def lines_of(terminal):
    text = re.sub(r'\x1b\[0G\x1b\[2K|\x1b\[0K|\r', '\n', terminal.seen.decode('latin-1'))
    lines = text.split('\n')
    if not terminal.has_ended:
        lines.pop()  # It may not be complete.
    return {re.sub(r' +', ' ', re.sub(r'[\d.]+[BKMG]?', '0', line)) for line in lines}


@pytest.fixture(scope='module')
def desk(module_lab):
    return Desk(module_lab)


@pytest.mark.parametrize('compared, example', [row[1:] for row in EXAMPLES], ids=[row[0] for row in EXAMPLES])
def test_an_option_is_that_of_redis_cli(desk, compared, example):
    assert 'redis-cli' in example and compared in ('output', 'lines')
    if compared == 'lines':
        seen = desk.watch(example)
        assert seen['ours'] == seen['theirs'] and len(seen['ours']) > 1
    else:
        assert desk.run('ours', example) == desk.run('theirs', example)
