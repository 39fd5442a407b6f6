"""A stop signal, or a debugger that attaches, interrupts the wait of each event loop."""
import errno

import pytest


@pytest.mark.real_kernel('a simulated stop signal interrupts no system call')
def test_a_server_continues_although_a_library_changes_errno(machine, lab):
    """POSIX allows a function to change errno when it succeeds. Sanitizers and preloaded profilers do so."""
    machine.state.errno_after_trylock = errno.ENOENT
    node = lab.node(workers=2)
    for count in range(1, 6):
        node.pause()
        node.resume()
        assert node.call('INCR', 'continued') == count
