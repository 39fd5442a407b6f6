"""A start loads the newer of dump and append-only file, and no file that may be the newest is overwritten."""
import os
import shutil
from pathlib import Path

import pytest

from harness import StartFailed, wait_for
from resp import ReplyError

SAVES = {'save': '3600 1', 'enable-debug-command': 'yes'}


def wait_for_rewrite(node):
    def is_idle():
        info = node.info('persistence')
        return info['aof_rewrite_in_progress'] == info['aof_rewrite_scheduled'] == '0'
    wait_for(is_idle, 'the rewrite has ended')


def switch(node, value):
    node.call('CONFIG', 'SET', 'appendonly', value)
    wait_for_rewrite(node)


def start(node, appendonly):
    """Starts the node with an append-only file that looks old, and returns the value."""
    for path in Path(node.folder).glob('appendonlydir/*'):
        os.utime(path, (1, 1))
    node.options['appendonly'] = appendonly
    node.write_conf()
    return node.start().call('GET', 'last')


def kept(node):
    return b''.join(path.read_bytes() for path in Path(node.folder).glob('lost+found/**/*') if path.is_file())


def remove_covers(node):
    """Leaves the directory as Redis and release 0.8 do."""
    for path in Path(node.folder).glob('appendonlydir/covers-*'):
        path.unlink()


@pytest.mark.parametrize('appendonly', ['yes', 'no'])
@pytest.mark.parametrize('steps, expected', [
    ('off stop', 'off'), ('off save kill', 'off'), ('save off kill', 'save'), ('off save on kill', 'on'),
    ('off on off save on off kill', 'on'), ('off on off stop', 'off'), ('off save rewrite kill', 'save'), ('save kill', 'save'),
])
def test_the_newer_file_is_loaded(lab, steps, expected, appendonly):
    """Each step is followed by a write of its name."""
    node = lab.node({**SAVES, 'appendonly': 'yes'})
    node.call('SET', 'last', 'start')
    *steps, end = steps.split()
    for step in steps:
        if step in ('on', 'off'):
            switch(node, 'yes' if step == 'on' else 'no')
        else:
            node.call('SAVE' if step == 'save' else 'BGREWRITEAOF')
            wait_for_rewrite(node)
        node.call('SET', 'last', step)
    getattr(node, end)()
    if appendonly == 'no' and steps.count('on') == steps.count('off'):  # The log was in use, so the option has been changed.
        with pytest.raises(StartFailed, match="start with 'appendonly yes'"):
            start(node, 'no')
        appendonly = 'yes'
    assert start(node, appendonly) == expected.encode()
    node.kill()
    assert start(node, appendonly) == expected.encode()
    node.call('SET', 'last', 'next run')
    node.stop()
    assert start(node, 'no' if appendonly == 'yes' else 'yes') == b'next run'
    node.stop()
    assert kept(node) == b''


@pytest.mark.parametrize('save', ['""', '3600 1'])
def test_a_log_that_was_switched_on_is_loaded_without_the_option(lab, save):
    node = lab.node({'save': save})
    switch(node, 'yes')
    node.call('SET', 'last', 'logged')
    assert node.restart().call('GET', 'last') == b'logged'


def test_a_cache_does_not_load_a_log_that_was_switched_off(lab):
    node = lab.node({'appendonly': 'yes'})
    node.call('SET', 'last', 'logged')
    switch(node, 'no')
    node.stop()
    assert start(node, 'no') is None


@pytest.mark.parametrize('appendonly, moves_log', [('no', False), ('yes', True)])
def test_a_restored_dump_is_loaded(lab, appendonly, moves_log):
    node = lab.node({**SAVES, 'appendonly': 'yes'})
    dump = Path(node.folder, 'dump.rdb')
    node.call('SET', 'last', 'backup')
    node.call('SAVE')
    backup = dump.read_bytes()
    node.call('SET', 'last', 'logged')
    node.stop()
    dump.write_bytes(backup)
    if moves_log:
        os.rename(node.folder + '/appendonlydir', node.folder + '/appendonlydir.old')
    assert start(node, appendonly) == b'backup'
    switch(node, 'yes')
    assert node.restart().call('GET', 'last') == b'backup'
    node.stop()
    assert kept(node) == b'' if moves_log else b'logged' in kept(node)


@pytest.mark.parametrize('writes', [False, True])
def test_a_log_of_another_server_survives_a_run_without_appendonly(lab, writes):
    node = lab.node({**SAVES, 'appendonly': 'yes'})
    node.call('SET', 'last', 'logged')
    node.kill()
    remove_covers(node)
    assert start(node, 'no') is None
    if writes:
        node.call('SET', 'last', 'saved')
    node.stop()
    assert start(node, 'yes') == (b'saved' if writes else b'logged')
    assert (b'logged' in kept(node)) == writes


@pytest.mark.parametrize('appendonly', ['yes', 'no', 'no, then yes'])
@pytest.mark.parametrize('steps', ['off stop cut', 'off cut stop', 'save off kill cut', 'off stop copy'])
def test_a_log_that_an_operator_has_changed_is_loaded_or_kept(lab, steps, appendonly):
    node = lab.node({**SAVES, 'appendonly': 'yes'})
    node.call('SET', 'last', 'logged')
    earlier = {path: path.read_bytes() for path in Path(node.folder).glob('appendonlydir/appendonly.*')}
    node.call('SET', 'last', 'dumped')
    if 'copy' in steps:  # The copy's manifest then has other numbers than the markers.
        node.call('BGREWRITEAOF')
        wait_for_rewrite(node)
    for step in steps.split():
        if step == 'off':
            switch(node, 'no')
        elif step == 'save':
            node.call('SAVE')
        elif step in ('cut', 'copy'):
            for path, content in earlier.items():
                path.write_bytes(content)
        else:
            getattr(node, step)()
    if appendonly != 'yes':
        assert start(node, 'no') == b'dumped'
    if appendonly == 'no':
        switch(node, 'yes')
        assert b'logged' in kept(node)
        return
    if appendonly != 'yes':
        node.kill()
    assert start(node, 'yes') == b'logged'
    node.kill()
    assert start(node, 'yes') == b'logged'
    node.stop()
    assert b'dumped' in kept(node)


def test_a_save_under_another_name_does_not_outdate_the_log(lab):
    node = lab.node({**SAVES, 'appendonly': 'yes', 'enable-protected-configs': 'yes'})
    node.call('SAVE')
    node.call('SET', 'last', 'logged')
    switch(node, 'no')
    node.call('CONFIG', 'SET', 'dbfilename', 'other.rdb')
    node.call('SAVE')
    assert node.restart().call('GET', 'last') == b'logged'


def test_a_server_leaves_the_log_of_its_neighbour_alone(lab):
    owner = lab.node({**SAVES, 'appendonly': 'yes'})
    owner.call('SAVE')
    owner.call('SET', 'last', 'logged')
    neighbour = lab.node({**SAVES, 'dir': owner.folder, 'dbfilename': 'other.rdb'})
    assert neighbour.call('SETNX', 'last', 'other') == 1
    neighbour.stop()
    assert owner.restart().call('GET', 'last') == b'logged'


def test_saves_go_on_after_the_unused_log_is_deleted(lab):
    node = lab.node({**SAVES, 'appendonly': 'yes'})
    switch(node, 'no')
    shutil.rmtree(node.folder + '/appendonlydir')
    node.call('SET', 'last', 'saved')
    node.call('SAVE')
    assert node.restart().call('GET', 'last') == b'saved'


def test_a_damaged_newer_log_stops_the_start_without_appendonly(lab):
    node = lab.node({**SAVES, 'appendonly': 'yes'})
    node.call('SET', 'last', 'logged')
    node.kill()
    [base] = Path(node.folder).glob('appendonlydir/*.base.rdb')
    base.write_bytes(b'REDIS damaged')
    with pytest.raises(StartFailed, match="move 'appendonlydir' away"):
        start(node, 'no')


def test_a_replica_starts_from_the_dump_of_its_synchronization(lab):
    primary, replica = lab.node({'repl-diskless-sync-delay': 0}), lab.node({**SAVES, 'appendonly': 'yes'})
    primary.call('SET', 'last', 'synchronized')
    switch(replica, 'no')
    replica.follow(primary)
    assert replica.restart().call('GET', 'last') == b'synchronized'


@pytest.mark.parametrize('saves', [True, False])
def test_a_primary_of_a_cluster_whose_log_was_off_loses_nothing(lab, saves):
    cluster = lab.cluster(3, 1, {**SAVES, 'appendonly': 'yes', 'cluster-node-timeout': 5000})
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(primary)
    cluster.wait_links()
    switch(primary, 'no')
    primary.call('SET', '{3560}', 'unlogged')
    primary.wait_replicated(replica)
    if saves:
        primary.call('SAVE')
    primary.restart()
    cluster.wait_links()
    cluster.wait_ok()
    assert wait_for(lambda: cluster.owner_of(0).call('GET', '{3560}'), 'the key is served') == b'unlogged'


def test_a_log_is_sealed_after_a_rewrite_that_could_not_begin(lab):
    node = lab.node({**SAVES, 'appendonly': 'yes'})
    node.call('SET', 'last', 'logged')
    node.stop()
    remove_covers(node)
    start(node, 'no')
    folder = Path(node.folder, 'appendonlydir')
    (folder / 'temp-rewriteaof-appendonly.aof').mkdir()
    with pytest.raises(ReplyError, match='Unable to turn on AOF'):
        node.call('CONFIG', 'SET', 'appendonly', 'yes')
    node.call('SET', 'last', 'saved')
    node.call('SAVE')
    assert len(list(folder.glob('sealed-*'))) == 1
