"""Dumps and append-only files do not stay in the page cache, where they would count for a container's usage."""
import pathlib
import random
import subprocess
import tempfile

import pytest

from harness import wait_for

pytestmark = pytest.mark.real_kernel('the page cache')
MB = 1 << 20
DATA_MB = 12


@pytest.fixture
def folders(lab):
    """TMPDIR may be a tmpfs, whose files are nothing but cached pages."""
    with tempfile.TemporaryDirectory(dir='/var/tmp') as first, tempfile.TemporaryDirectory(dir='/var/tmp') as second:
        yield first, second
        for node in lab.nodes:
            node.kill()


def cached_mb(folder):
    files = [path for path in pathlib.Path(folder).rglob('*') if path.suffix in ('.rdb', '.aof')]
    assert sum(path.stat().st_size for path in files) > DATA_MB * MB
    return sum(map(int, subprocess.check_output(['fincore', '-nbo', 'RES', *files], timeout=60).split())) / MB


def fill(node):
    with node.connect() as connection:
        connection.call_all(['SET', number, random.randbytes(MB // 8)] for number in range(DATA_MB * 8))


def test_after_a_save_and_a_load(lab, folders):
    node = lab.node({'dir': folders[0]})
    fill(node)
    node.call('SAVE')
    assert cached_mb(folders[0]) < 1
    node.kill()
    assert node.start().call('DBSIZE') == DATA_MB * 8 and cached_mb(folders[0]) < 1


def test_while_appending_and_after_a_rewrite_and_a_load(lab, folders):
    node = lab.node({'dir': folders[0], 'appendonly': 'yes'})
    fill(node)
    wait_for(lambda: cached_mb(folders[0]) < 4.1, 'only the end of the file is cached')
    node.call('BGREWRITEAOF')
    wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the rewrite has ended')
    node.kill()
    assert cached_mb(folders[0]) < 1
    assert node.start().call('DBSIZE') == DATA_MB * 8 and cached_mb(folders[0]) < 1


def test_after_a_synchronisation_by_files(lab, folders):
    options = {'repl-diskless-sync': 'no', 'repl-diskless-load': 'disabled', 'save': '3600 1'}
    primary, replica = (lab.node({'dir': folder, **options}) for folder in folders)
    fill(primary)
    replica.follow(primary)
    wait_for(lambda: max(map(cached_mb, folders)) < 1, 'neither dump is cached')
