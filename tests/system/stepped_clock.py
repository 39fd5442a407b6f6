"""A wall clock of their own for some processes, which a test sets ahead or back. The test's clock never changes."""
import functools

from world.machine import Machine


class SteppedClock:
    def __init__(self, lab):
        self.machine = Machine(lab.folder)
        self.env = self.machine.environment

    def give_to(self, node):
        """The node has this clock from its next start on."""
        node.spawn = functools.partial(node.spawn, env=self.env)
        return node

    def set(self, ahead_seconds):
        """Relative to the test's time."""
        self.machine.set_wall_clock(ahead_seconds)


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
