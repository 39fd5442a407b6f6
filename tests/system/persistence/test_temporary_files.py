"""What a killed server was writing is removed at its next start, and what a living one is writing is not."""
import fcntl
import os
import pathlib

import pytest

from harness import StartFailed, is_stand_in, wait_for

pytestmark = pytest.mark.skipif(is_stand_in(), reason='redis-server leaves such files')

SLOW = {'rdb-key-save-delay': 60_000_000, 'enable-debug-command': 'yes'}
NO_PROCESS = 2 ** 22 + 1  # Above the kernel's highest process id.


def temporary_files(node):
    return sorted(name for name in os.listdir(node.folder) if name.startswith('temp-'))


def test_a_killed_save_leaves_nothing_after_a_start(lab):
    node = lab.node(SLOW)
    node.call('MSET', 'a', 1, 'b', 2)
    node.call('BGSAVE')
    node.kill()
    [name] = temporary_files(node)
    node.start()
    wait_for(lambda: 'Removed ' + name in node.log_text(), 'the file is removed')
    assert not temporary_files(node)


def test_a_killed_download_leaves_nothing_after_a_start(lab):
    primary = lab.node({'repl-diskless-sync-delay': 0})
    primary.call('SET', 'a', 1)
    replica = lab.node({'enable-debug-command': 'yes'})
    replica.call('DEBUG', 'DISK-FAULT', 'kill-before', 'rename', 1, 'dump.rdb')
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    replica.process.wait(30)
    assert temporary_files(replica)
    replica.start()
    wait_for(lambda: not temporary_files(replica), 'the file is removed')


def test_files_of_other_writers_stay(lab):
    neighbour = lab.node(SLOW)
    neighbour.call('MSET', 'a', 1, 'b', 2)
    neighbour.call('BGSAVE')
    # Of a server in another container, of a living 0.2.0, of Redis (two), and of a person.
    others = ['temp-%d-1.rdb' % NO_PROCESS, 'temp-%d-2.rdb' % os.getpid(), 'temp-%d.rdb' % NO_PROCESS,
              'temp-1700000000.%d.rdb' % NO_PROCESS, 'temp-%d-3.rdb.mine' % NO_PROCESS]
    for name in others:
        pathlib.Path(neighbour.folder, name).touch()
    before = temporary_files(neighbour)
    assert len(before) == len(others) + 1
    pathlib.Path(neighbour.folder, 'temp-%d-4.rdb' % NO_PROCESS).touch()
    with open(os.path.join(neighbour.folder, others[0])) as locked:
        fcntl.flock(locked, fcntl.LOCK_EX)
        node = lab.node({'dir': neighbour.folder})
        wait_for(lambda: 'Ready to accept' in node.log_text(), 'the start is complete')
    assert temporary_files(neighbour) == before


def test_a_start_that_fails_removes_nothing(lab):
    node = lab.node(start=False)
    pathlib.Path(node.folder, 'dump.rdb').write_bytes(b'REDIS0010')
    pathlib.Path(node.folder, 'temp-%d-1.rdb' % NO_PROCESS).touch()
    with pytest.raises(StartFailed):
        node.start()
    assert temporary_files(node)
