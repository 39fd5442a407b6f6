"""An isolated environment for one server, like a container: with its own root folder, network and processes.

Configuration files and start scripts are written for such places: they name /var/lib/redis, port 6379 and `daemonize yes`.
Needs root, for `unshare` and `mount`; nothing of it is left when the box is closed.
"""
import contextlib
import os
import re
import signal
import subprocess

import harness

# What a fresh machine has: the system's programs, read-only, and folders that may be written to.
PREPARE = r'''
set -eu
cd "$BOX"
mount -t tmpfs tmpfs "$BOX"
cd "$BOX"
mkdir -p etc proc dev tmp run var/lib var/log root usr opt/dunlin
for name in bin sbin lib lib64; do
    if [ -L "/$name" ]; then cp -P "/$name" "$name"; elif [ -d "/$name" ]; then mkdir "$name"; mount --rbind "/$name" "$name"; fi
done
mount --bind /usr usr
mount -o remount,bind,ro usr
mount --rbind /dev dev
mount -t proc proc proc
ln -s ../run var/run
cp /etc/passwd /etc/group /etc/nsswitch.conf /etc/ld.so.cache /etc/hosts etc/
ip link set lo up
cp "$SERVER" opt/dunlin/dunlin-server
for name in redis-server valkey-server keydb-server; do ln -s dunlin-server "opt/dunlin/$name"; done
chmod 1777 tmp
'''
IN_BOX = 'export PATH=/opt/dunlin:$PATH; cd /; %s'


def is_possible():
    if os.geteuid() != 0:
        return False
    done = subprocess.run(['unshare', '--mount', '--net', '--pid', '--fork', 'true'], capture_output=True, timeout=10)
    return done.returncode == 0


class Box:
    """`folders` exist in it, `files` {path: bytes} too; then `command`, a line of shell, runs as its first process."""

    def __init__(self, lab, command, folders=(), files=None, environment=None, name='box'):
        self.root = os.path.join(lab.folder, name)
        os.makedirs(os.path.join(self.root, 'files'))
        self.log_path = os.path.join(lab.folder, name + '.log')
        lines = [PREPARE]
        lines += ['mkdir -p "$BOX%s"' % folder for folder in folders]
        for i, (path, content) in enumerate((files or {}).items()):
            kept = os.path.join(lab.folder, '%s-%d' % (name, i))
            with open(kept, 'wb') as file:
                file.write(content)
            lines += ['mkdir -p "$BOX%s"' % os.path.dirname(path), 'cp %s "$BOX%s"' % (kept, path)]
        lines += ['exec chroot "$BOX" /bin/sh -c "$COMMAND"']
        environment = {**os.environ, **(environment or {}), 'BOX': self.root,
                       'SERVER': os.path.abspath(harness.DUNLIN_SERVER),
                       'COMMAND': IN_BOX % command}
        with open(self.log_path, 'wb') as log:
            self.process = subprocess.Popen(
                ['unshare', '--mount', '--propagation', 'private', '--net', '--pid', '--fork', '--kill-child', 'sh', '-c',
                 '\n'.join(lines)], stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, env=environment,
                preexec_fn=harness.die_with_parent)

    def log(self):
        with open(self.log_path, errors='replace') as log:
            return log.read()

    def cli(self, *words, port=6379, **environment):
        """What dunlin-cli prints in there."""
        done = subprocess.run(['nsenter', '--target', str(self.process.pid), '--net', harness.DUNLIN_CLI, '-p', str(port), *words],
                              capture_output=True, text=True, timeout=10, env={**os.environ, **environment})
        return done.stdout.strip()

    def wait_ready(self, port=6379):
        def is_ready():
            answer = self.cli('PING', port=port)
            if answer == 'PONG' or answer.startswith('NOAUTH'):
                return True
            ended = self.process.poll()
            if ended is not None:
                raise harness.StartFailed('ended with %s:\n%s' % (ended, self.log()))
            return False
        try:
            harness.wait_for(is_ready, 'the server answers', 15)
        except AssertionError as error:
            raise AssertionError('%s\n%s' % (error, self.log())) from None
        return self

    def get(self, name, **how):
        """CONFIG GET, as scripts read it: the second line."""
        return (self.cli('CONFIG', 'GET', name, **how) + '\n\n').split('\n')[1]

    def read(self, path):
        """A file in there."""
        with open('/proc/%d/root%s' % (self.children()[0], path), errors='replace') as file:
            return file.read()

    def children(self):
        """The box's first process, if it has one yet. All others end with it."""
        found = subprocess.run(['pgrep', '-P', str(self.process.pid)], capture_output=True, text=True, timeout=10)
        return [int(pid) for pid in found.stdout.split()]

    def close(self):
        if self.process.poll() is None:
            for pid in self.children():  # --kill-child misses a process that has changed its user.
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            self.process.kill()
        self.process.wait(10)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


def places(text):
    """The folders that a configuration file takes for granted."""
    folders = []
    for name, value in re.findall(r'(?im)^[ \t]*(dir|logfile|pidfile|unixsocket)[ \t]+"?([^\s"]*)', text):
        if value.startswith('/'):
            folders.append(value if name.lower() == 'dir' else os.path.dirname(value))
    return folders
