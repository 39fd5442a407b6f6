"""Files that an operator has put in place win, and no others do: docs/reference/whose-data-wins.md."""
import os
import shutil
import time
from pathlib import Path

import pytest

from harness import StartFailed, built, run, wait_for
from resp import ReplyError

SAVES = {'save': '3600 1', 'repl-diskless-sync-delay': 0}
LOGGED = {**SAVES, 'appendonly': 'yes'}
needs_inode_times = pytest.mark.real_kernel('a simulation has no separate time for the change of an inode')


def dump_of(node):
    return Path(node.folder, 'dump.rdb')


def kept(node):
    return b''.join(path.read_bytes() for path in Path(node.folder).glob('lost+found/**/*') if path.is_file())


def end(node, how):
    if how == 'kill':
        return node.kill()
    with node.connect() as connection:
        connection.send('SHUTDOWN', how)
        assert node.process.wait(60) == 0


def start(node, **options):
    node.options.update(options)
    node.write_conf()
    return node.start().call('GET', 'price')


def wait_for_log(node):
    wait_for(lambda: {node.info('persistence')[f'aof_rewrite_{state}'] for state in ('in_progress', 'scheduled')} == {'0'},
             'the append-only file has its base')


def is_restored(node):
    return node.info('replication')['restored_data'] == '1'


def make_mistake(node):
    """Returns the latest backup, which equals the dump."""
    node.call('SET', 'price', 'good')
    node.call('SAVE')
    backup = shutil.copy2(dump_of(node), node.folder + '.rdb')
    node.call('SET', 'price', 'bad')
    time.sleep(0.02)  # The times of files advance in ticks.
    return backup


def replicate(lab, primary):
    replica = lab.node(SAVES)
    record = Path(primary.folder, 'dump.rdb.origin')
    before = record.read_bytes()
    replica.follow(primary)
    wait_for(lambda: record.read_bytes() != before, 'the primary has recorded that it has a replica')
    return replica


@pytest.mark.parametrize('copy', [shutil.copy, shutil.copy2, shutil.move])
@pytest.mark.parametrize('how', ['SAVE', 'NOSAVE'])
def test_the_usual_restore_of_the_latest_backup(lab, how, copy):
    node = lab.node(LOGGED)
    backup = make_mistake(node)
    end(node, how)
    copy(backup, dump_of(node))
    assert start(node, appendonly='no') == b'good' and is_restored(node)
    node.call('CONFIG', 'SET', 'appendonly', 'yes')
    wait_for_log(node)
    assert b'bad' in kept(node)
    node.kill()
    assert start(node, appendonly='yes') == b'good' and is_restored(node)


@pytest.mark.parametrize('appendonly', ['yes', 'no'])
@pytest.mark.parametrize('steps', ['kill copy', 'copy kill', 'copy NOSAVE'])
def test_a_restore_outlasts_a_restart_without_writes(lab, steps, appendonly):
    node = lab.node(LOGGED)
    backup = make_mistake(node)
    for step in steps.split():
        shutil.copy(backup, dump_of(node)) if step == 'copy' else end(node, step)
    assert start(node, appendonly='no') == b'good'
    node.kill()
    assert start(node, appendonly=appendonly) == b'good'


@pytest.mark.parametrize('how', ['SAVE', 'NOSAVE', 'kill'])
@pytest.mark.parametrize('moved, expected', [('appendonlydir', b'good'), ('dump.rdb', b'bad')])
def test_appendonly_yes_does_not_ignore_a_copied_dump(lab, how, moved, expected):
    node = lab.node(LOGGED)
    backup = make_mistake(node)
    end(node, how)
    shutil.copy(backup, dump_of(node))
    for _ in range(2):
        with pytest.raises(StartFailed, match="does not start.*move 'appendonlydir' away.*move 'dump.rdb' away"):
            node.start()
    shutil.move(Path(node.folder, moved), node.folder + '.away')
    assert start(node) == expected


@pytest.mark.parametrize('way_out, expected', [('option', b'bad'), ('move', b'good')])
def test_appendonly_no_does_not_choose_between_an_untouched_dump_and_a_newer_log(lab, way_out, expected):
    node = lab.node(LOGGED)
    make_mistake(node)
    node.kill()
    with pytest.raises(StartFailed, match="does not start.*start with 'appendonly yes'.*move 'appendonlydir' away"):
        start(node, appendonly='no')
    if way_out == 'move':
        shutil.move(Path(node.folder, 'appendonlydir'), node.folder + '.away')
    assert start(node, appendonly='yes' if way_out == 'option' else 'no') == expected


def test_a_copied_dump_is_kept_when_the_final_save_overwrites_it(lab):
    node = lab.node(SAVES)
    shutil.copy(make_mistake(node), dump_of(node))
    node.stop()
    assert b'good' in kept(node)


@pytest.mark.parametrize('options', [SAVES, LOGGED], ids=['dump', 'log'])
@pytest.mark.parametrize('how', ['SAVE', 'NOSAVE', 'kill'])
def test_own_files_are_no_restore(lab, options, how):
    node = lab.node(options)
    make_mistake(node)
    for _ in range(2):
        end(node, how)
        assert not is_restored(node.start())
    assert kept(node) == b''


@pytest.mark.parametrize('how', ['SAVE', 'kill'])
def test_a_whole_directory_that_is_put_back_is_loaded_as_it_was(lab, how):
    node = lab.node(LOGGED)
    make_mistake(node)
    end(node, how)
    backup = shutil.copytree(node.folder, node.folder + '.backup', copy_function=shutil.copy)
    node.start().call('SET', 'price', 'later')
    end(node, how)
    shutil.rmtree(node.folder)
    shutil.copytree(backup, node.folder, copy_function=shutil.copy)
    assert start(node) == b'bad' and is_restored(node)


@pytest.mark.parametrize('options', [SAVES, LOGGED, {**LOGGED, 'save': '""'}], ids=['dump', 'both', 'log'])
@pytest.mark.parametrize('copy', [shutil.copy, shutil.copy2])
@pytest.mark.parametrize('steps', ['backup stop', 'stop backup start stop', 'stop backup start kill'])
def test_a_backup_of_the_directory_that_is_copied_over_it_is_a_restore(lab, options, copy, steps):
    node = lab.node(options)
    node.call('SET', 'price', 'good')
    node.call('SAVE')
    *steps, last = steps.split()
    backup = node.folder + '.backup'
    for step in steps:
        shutil.copytree(node.folder, backup) if step == 'backup' else getattr(node, step)()
    node.call('SET', 'price', 'bad')
    getattr(node, last)()
    shutil.copytree(backup, node.folder, copy_function=copy, dirs_exist_ok=True)
    assert start(node) == b'good' and is_restored(node)


def test_a_log_that_is_cut_after_a_clean_stop_is_a_restore(lab):
    node = lab.node({**LOGGED, 'save': '""', 'appendfsync': 'always'})
    node.call('SET', 'price', 'good')
    [increment] = Path(node.folder).glob('appendonlydir/*.incr.aof')
    length = increment.stat().st_size
    node.call('SET', 'price', 'bad')
    node.stop()
    os.truncate(increment, length)
    assert start(node) == b'good' and is_restored(node)


def test_a_log_that_is_cut_at_a_timestamp_after_a_crash_is_a_restore(lab):
    node = lab.node({**LOGGED, 'aof-timestamp-enabled': 'yes'})
    node.call('SET', 'price', 'good')
    moment = node.call('TIME')[0].decode()
    time.sleep(1.5)
    node.call('SET', 'price', 'bad')
    node.kill()
    run(built('tools/check/dunlin-check-aof'), '--truncate-to-timestamp', moment, 'appendonlydir/appendonly.aof.manifest',
        cwd=node.folder)
    assert start(node) == b'good' and is_restored(node)
    replicate(lab, node)
    node.kill()
    assert not is_restored(node.start())


def test_a_restore_ends_when_a_replica_has_the_data(lab):
    node = lab.node(SAVES)
    backup = make_mistake(node)
    node.kill()
    shutil.copy(backup, dump_of(node))
    node.start()
    replicate(lab, node)
    assert is_restored(node)
    node.kill()
    assert not is_restored(node.start())


@needs_inode_times
@pytest.mark.parametrize('change', ['chown -R', 'chmod', 'link'])
def test_changes_of_attributes_are_no_restore(lab, change):
    node = lab.node(SAVES)
    make_mistake(node)
    replicate(lab, node)
    node.kill()
    time.sleep(0.02)
    if change == 'chown -R':
        for path in Path(node.folder).rglob('*'):
            os.chown(path, os.getuid(), os.getgid())
    elif change == 'chmod':
        dump_of(node).chmod(0o700)
    else:
        os.link(dump_of(node), node.folder + '.link')
    assert not is_restored(node.start())


@needs_inode_times
def test_a_copy_that_preserves_inode_and_time_needs_confirmation_after_a_crash(lab):
    node = lab.node(SAVES)
    backup = make_mistake(node)
    replicate(lab, node)
    node.kill()
    shutil.copy2(backup, dump_of(node))
    with pytest.raises(StartFailed, match="does not start.*'touch dump.rdb'.*move 'dump.rdb' away"):
        node.start()
    dump_of(node).touch()
    assert start(node) == b'good' and is_restored(node)


# -- two servers in one directory --

def test_a_cache_reads_and_marks_no_file_of_its_neighbour(lab):
    store = lab.node(LOGGED)
    make_mistake(store)
    names = sorted(Path(store.folder).glob('appendonlydir/*'))
    cache = lab.node({'dir': store.folder})
    assert cache.call('DBSIZE') == 0
    with pytest.raises(ReplyError, match='Unable to turn on AOF'):
        cache.call('CONFIG', 'SET', 'appendonly', 'yes')
    cache.stop()
    assert sorted(Path(store.folder).glob('appendonlydir/*')) == names
    store.kill()
    assert start(store) == b'bad' and not is_restored(store)


def test_a_cache_that_started_first_does_not_outdate_the_log_of_its_neighbour(lab):
    store = lab.node(LOGGED)
    make_mistake(store)
    store.stop()
    cache = lab.node({'dir': store.folder})
    store.start().call('SET', 'price', 'later')
    cache.call('SET', 'price', 'cached')
    with pytest.raises(ReplyError):
        cache.call('SAVE')
    cache.stop()
    store.kill()
    assert start(store) == b'later'


@pytest.mark.parametrize('options, name', [(SAVES, 'dump.rdb'), (LOGGED, 'appendonlydir')], ids=['dump', 'log'])
def test_a_second_store_refuses_the_files_of_the_first(lab, options, name):
    store = lab.node(options)
    make_mistake(store)
    with pytest.raises(StartFailed, match=f"another running server owns '{name}'"):
        lab.node({**options, 'dir': store.folder})


@pytest.mark.parametrize('save', ['3600 1', '""'])
def test_a_replica_in_the_directory_of_its_primary_does_not_take_the_dump_over(lab, save):
    primary = lab.node(SAVES)
    make_mistake(primary)
    dump = dump_of(primary).read_bytes()
    replica = lab.node({'save': save, 'dir': primary.folder, 'replicaof': f'127.0.0.1 {primary.port}'})
    wait_for(lambda: replica.call('GET', 'price') == b'bad', 'the replica has synchronized')
    assert 'is not loaded, because another running server owns it' in replica.log_text()
    assert (dump_of(primary).read_bytes() == dump) == (save == '""')
    primary.stop()
    assert start(primary) == b'bad'


# -- what a start cuts --

@pytest.mark.parametrize('can_keep', [True, False])
def test_the_end_of_a_damaged_log_is_kept(lab, can_keep):
    node = lab.node({**LOGGED, 'appendfsync': 'no'})
    node.fill(200, 'value')
    node.kill()
    [increment] = Path(node.folder).glob('appendonlydir/*.incr.aof')
    content = increment.read_bytes()
    at = content.index(b'*3\r\n', len(content) // 10)
    content = content[:at] + b'!' + content[at + 1:]
    increment.write_bytes(content)
    if can_keep:
        node.start()
        assert kept(node) == content[at:] and node.info('stats')['lost_found_files'] == '1'
        return
    for name in ('lost+found', 'lost-writes'):
        Path(node.folder, name).touch()
    with pytest.raises(StartFailed, match='does not start.*dunlin-check-aof --fix'):
        node.start()
    assert increment.read_bytes() == content
