"""Each sequence has its own network, mounts and host names. Nothing here changes what other processes see."""
import ctypes
import os
import sys

import harness

CLONE_NEWNET, CLONE_NEWNS = 0x40000000, 0x20000


def enter_new():
    if ctypes.CDLL(None).unshare(CLONE_NEWNET | CLONE_NEWNS) != 0:
        sys.exit('cannot make network and mount namespaces: run this as root')
    harness.run('mount', '--make-rprivate', '/')
    harness.run('ip', 'link', 'set', 'lo', 'up')


def mount(cleanup, target, *arguments):
    """`cleanup` is an ExitStack, which unmounts the target."""
    harness.run('mount', *arguments, target)
    cleanup.callback(harness.run, 'umount', '--lazy', target)


class HostsFile:
    """Replaces /etc/hosts. Each name has a line of fixed width, so a change never hides another name from a resolver."""
    WIDTH = 64

    def __init__(self, cleanup, path, names):
        self.path, self.names = path, ['localhost', *names]
        path.write_text('\n' * self.WIDTH * len(self.names))
        self.assign('localhost', '127.0.0.1')
        mount(cleanup, '/etc/hosts', '--bind', path)

    def assign(self, name, address):
        with open(self.path, 'r+b') as file:
            line = f'{address} {name}'.ljust(self.WIDTH - 1) + '\n'
            os.pwrite(file.fileno(), line.encode(), self.WIDTH * self.names.index(name))
