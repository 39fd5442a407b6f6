#!/usr/bin/python3
"""usage: tests/peers/options.py [--option NAME]... [--only set|start|rewrite] SERVER...

Asks Dunlin and other servers of the Redis family, each given by the path of its binary, about every option that any of them
shows: its default, what CONFIG SET answers to good and bad values and what CONFIG GET shows then, what the start says to the
same values on the command line and in a file, and which line CONFIG REWRITE writes. It prints what differs, a line each:

    set      hz  '-1'        redis-server: argument must be between 0 and ...    dunlin-server: OK '1'

Differences on purpose stand in docs/reference/compatibility.md; this is a tool to find the others. Status 0: nothing differs.
"""
import argparse
import os
import re
import subprocess
import sys

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'system')]

import harness  # noqa: E402
from resp import Closed, ReplyError  # noqa: E402

HIDDEN = ['key-load-delay', 'watchdog-period', 'lua-enable-deprecated-api', 'enable-debug-assert', 'debug-context',
          'cluster-ping-interval', 'aof-disable-auto-gc', 'events-per-io-thread', 'io-threads-do-reads', 'locale-collate',
          'hash-seed']
VALUES = ['', '0', '1', '2', '-1', '-2', '100', '1000', '2147483647', '2147483648', '4294967296', '9223372036854775807',
          '9223372036854775808', '18446744073709551615', '99999999999999999999', '1k', '1kb', '3M', '1gb', '1kib', '1.5', '1e3', '0x10',
          '+5', '08', '777', '1777', '50%', '-5%', '101%', '%', 'yes', 'NO', 'true', 'nonsense', ' 1', '1 ', '1 2', '3600 1 300 100',
          '3600 1 300', 'a/b', 'normal 1mb 1kb 5']
# A process is started for each of these.
START_VALUES = ['', '1', '-1', '99999999999999999999', '1kb', '50%', 'yes', 'nonsense', '1 2']
# What stands in the way of asking on: ports, the link itself, waits.
UNTOUCHED = {'port', 'bind', 'tls-port', 'dir', 'watchdog-period', 'cluster-enabled', 'maxclients', 'rdma-port', 'rdma-bind',
             'timeout', 'appendonly', 'unixsocket'}
SET_FAILED = re.compile(r"^ERR CONFIG SET failed \(possibly related to argument '[^']*'\) - ")


def brief(text, limit=110):
    return text if len(text) <= limit else text[:limit - 3] + '...'


class Server:
    def __init__(self, lab, binary):
        self.label = os.path.basename(binary)
        self.node = lab.node({'enable-protected-configs': 'yes', 'enable-debug-command': 'yes'}, binary=binary)
        self.connection = self.node.connect()

    def ask(self, *words):
        for _ in range(2):
            try:
                return self.connection.call(*words)
            except ReplyError as error:
                return str(error)
            except (Closed, OSError):  # Some limits close the client that sets them.
                if not self.node.is_running():
                    self.node.start()
                self.connection = self.node.connect()
        return 'closed'

    def get(self, name):
        reply = self.ask('CONFIG', 'GET', name)
        return reply[1].decode('latin-1') if isinstance(reply, list) and len(reply) == 2 else None

    def names(self):
        return {name.decode() for name in self.ask('CONFIG', 'GET', '*')[::2]}

    def set(self, name, value, initial):
        """The answer, and the value that is shown then; the old one comes back."""
        answer = self.ask('CONFIG', 'SET', name, value)
        if answer != b'OK':
            return SET_FAILED.sub('', answer)
        shown = self.get(name)
        self.ask('CONFIG', 'SET', name, initial)
        return 'OK %r' % shown

    def start(self, name, value, in_file):
        """What the start says to the option. An unknown one behind it ends the process before it runs."""
        if in_file:
            path = os.path.join(self.node.folder, 'probe.conf')
            with open(path, 'w') as conf:
                conf.write('%s %s\nno-such-option 1\n' % (name, value))
            words = [path]
        else:
            words = ['--' + name, value, '--no-such-option', '1']
        done = subprocess.run([self.node.binary, *words], cwd=self.node.folder, capture_output=True, text=True, timeout=20,
                              stdin=subprocess.DEVNULL, errors='replace')
        lines = [line for line in done.stderr.splitlines() if line.strip()]
        at = next((i for i, line in enumerate(lines) if line.startswith('>>>')), None)
        if at is None:
            return 'status %d: %s' % (done.returncode, ' '.join(lines))
        if 'no-such-option' in lines[at]:
            return 'OK'
        return re.sub(r" \('.*' takes .*\)$", '', ' '.join(lines[at + 1:at + 2]))

    def rewritten(self, name):
        """The lines of this option after CONFIG REWRITE."""
        self.ask('CONFIG', 'REWRITE')
        with open(self.node.conf_path, errors='replace') as conf:
            return [line.strip() for line in conf if line.lower().split(' ', 1)[0] == name]


class Report:
    def __init__(self, servers):
        self.servers = servers
        self.count = 0

    def missing(self, name):
        self.count += 1
        print('%-8s %s' % ('missing', name), flush=True)

    def compare(self, what, name, value, answers):
        """`answers`: one for each server, None where it has no such option."""
        known = [answer for answer in answers if answer is not None]
        if len(set(map(str, known))) <= 1:
            return
        self.count += 1
        print('%-8s %-36s %-22r %s' % (what, name, value, '   '.join(
            '%s: %s' % (server.label, brief(str(answer))) for server, answer in zip(self.servers, answers))), flush=True)


def enum_words(servers, name):
    words = []
    for server in servers:
        answer = server.ask('CONFIG', 'SET', name, 'nonsense')
        if isinstance(answer, str) and 'one of the following: ' in answer:
            words += [word for word in answer.split('one of the following: ')[1].split(', ') if word not in words]
    return words


def compare_option(report, servers, name, only):
    initial = [server.get(name) for server in servers]
    if initial[-1] is None:
        report.missing(name)
    report.compare('default', name, '', initial)
    if name in UNTOUCHED:
        return
    words = enum_words(servers, name)
    values = VALUES + words + [word.upper() for word in words[:1]] + [' '.join(words[:2])] * (len(words) > 1)
    if only in (None, 'set'):
        for value in values:
            report.compare('set', name, value, [None if old is None else server.set(name, value, old)
                                                for server, old in zip(servers, initial)])
    if only in (None, 'start'):
        for value in START_VALUES + words[:1]:
            quoted = '"%s"' % value if ' ' in value or not value else value
            for what, text, in_file in (('line', value, False), ('file', quoted, True)):
                report.compare(what, name, value, [None if old is None else server.start(name, text, in_file)
                                                   for server, old in zip(servers, initial)])
    if only in (None, 'rewrite'):
        for value in values:
            if all(old is None or server.ask('CONFIG', 'SET', name, value) == b'OK' for server, old in zip(servers, initial)):
                report.compare('rewrite', name, value, [None if old is None else server.rewritten(name)
                                                        for server, old in zip(servers, initial)])
        for server, old in zip(servers, initial):
            server.ask('CONFIG', 'SET', name, old or '')


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument('--option', action='append')
    parser.add_argument('--only', choices=['set', 'start', 'rewrite'])
    parser.add_argument('servers', nargs='+')
    arguments = parser.parse_args()
    lab = harness.Lab(harness.Ports(), 'options')
    try:
        servers = [Server(lab, binary) for binary in [*arguments.servers, harness.DUNLIN_SERVER]]
        report = Report(servers)
        for name in arguments.option or sorted(set(HIDDEN).union(*(server.names() for server in servers))):
            compare_option(report, servers, name, arguments.only)
        print('%d differences' % report.count)
    finally:
        lab.close(failed=False)
    return 1 if report.count else 0


if __name__ == '__main__':
    sys.exit(main())
