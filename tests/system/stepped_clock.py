"""A wall clock of their own for some processes, which a test sets ahead or back. The machine's clock never changes."""
import functools
import os
import tempfile

import preload


class SteppedClock:
    def __init__(self, lab):
        library = os.path.join(lab.folder, 'preload.so')
        if not os.path.exists(library):
            preload.build(library)
        file, path = tempfile.mkstemp(dir=lab.folder, prefix='clock-')
        os.close(file)
        self.control = preload.attach(path)
        self.env = {**os.environ, 'LD_PRELOAD': library, 'PRELOAD_CONTROL': path,
                    'ASAN_OPTIONS': os.environ.get('ASAN_OPTIONS', '') + ':verify_asan_link_order=0'}

    def give_to(self, node):
        """The node has this clock from its next start on."""
        node.spawn = functools.partial(node.spawn, env=self.env)
        return node

    def set(self, ahead_seconds):
        """Relative to the real time."""
        self.control.ahead_seconds = ahead_seconds


def give_each_node_a_clock(lab):
    """Returns {node: its clock}, which gets an entry for each node that the lab creates from now on."""
    clocks, create = {}, lab.node

    def node(*arguments, start=True, **more):
        created = create(*arguments, start=False, **more)
        clocks[created] = SteppedClock(lab)
        clocks[created].give_to(created)
        return created.start() if start else created
    lab.node = node
    return clocks
