"""A control group with a memory limit, version 1 or 2. Needs root."""
import os
import pathlib

import harness


def parent_folder():
    """Version 1: the caller's own group. Version 2: the top, since a group with processes can't have limited groups below it."""
    mounts = [line.split() for line in pathlib.Path('/proc/self/mountinfo').read_text().splitlines()]
    for _, controllers, group in (line.split(':', 2) for line in pathlib.Path('/proc/self/cgroup').read_text().splitlines()):
        if 'memory' in controllers.split(','):
            root, folder = next(words[3:5] for words in mounts if words[-3] == 'cgroup' and 'memory' in words[-1].split(','))
            return pathlib.Path(folder, os.path.relpath(group, root))
    return pathlib.Path(next(words[4] for words in mounts if words[-3] == 'cgroup2'))


class Cgroup:
    def __init__(self, name, limit):
        self.folder = parent_folder() / ('dunlin-%d-%s' % (os.getpid(), name))
        self.limit = limit

    def __enter__(self):
        self.folder.mkdir()
        try:
            is_unified = (self.folder / 'cgroup.controllers').exists()
            (self.folder / ('memory.max' if is_unified else 'memory.limit_in_bytes')).write_text(str(self.limit))
            no_swap = self.folder / ('memory.swap.max' if is_unified else 'memory.swappiness')
            if no_swap.exists():
                no_swap.write_text('0')
        except OSError:
            self.folder.rmdir()
            raise
        return self

    def __exit__(self, *_):
        harness.wait_for(lambda: not (self.folder / 'cgroup.procs').read_text(), 'the group is empty')
        self.folder.rmdir()

    def start(self, node):
        """Starts a node of the harness inside the group."""
        binary, node.binary = node.binary, 'sh'
        node.spawn('-ec', 'echo $$ > "$0"; exec "$@"', str(self.folder / 'cgroup.procs'), binary, node.conf_path)
        node.binary = binary
        node.wait_ready(300)
        return node
