"""restore --at and --before, and history."""
import contextlib
import os
import random
import re
import shutil
import time
import types

import pytest

from archiving import Archive, moment
from harness import ROOT, wait_for
from json_lines import read_lines
from resp import slot_of
from standby_pair import Line, call_all, make_cluster, move_slot, picture
from stepped_clock import SteppedClock

LIBRARY = "#!lua name=mine\nredis.register_function('answer', function() return %d end)"


def picture_of(*nodes):
    return picture(types.SimpleNamespace(primaries=lambda: nodes))


def restored(archive, nodes, *options):
    for node in nodes:
        node.call('FLUSHALL')
        node.call('FUNCTION', 'FLUSH')
    archive.restore(nodes[0], *options)
    assert os.listdir(archive.scratch) == []
    return picture_of(*nodes)


def test_each_moment_of_one_server_comes_back_in_a_cluster(lab, clock):
    source, target = lab.node(), make_cluster(lab, 2, 0, {'cluster-databases': 4}).nodes
    source.call('RPUSH', 'queue', 3, 1, 2)
    source.call('FUNCTION', 'LOAD', LIBRARY % 1)
    steps = [
        'MSET a 1 b 2 w1 9 w2 8; LMOVE queue other LEFT RIGHT; SORT queue BY w* STORE sorted; RENAME a c',
        'SELECT 3; SADD s x y; SWAPDB 0 3; MULTI; INCR c; MOVE b 1; EXEC; SELECT 0; SUNIONSTORE u s t',
        'SELECT 1; FLUSHDB; SELECT 0; TS.CREATE {t}raw; TS.CREATE {t}sum; TS.CREATERULE {t}raw {t}sum AGGREGATION sum 10; '
        'TS.ADD {t}raw 1 5; TS.ADD {t}raw 12 7; FT.CREATE books SCHEMA title TEXT; HSET book title dunlin; JSON.SET j $ [1]',
    ]
    states = {}
    with Archive(lab, source) as archive, source.connect() as connection:
        with clock.stopped():
            connection.call('SET', 'session', 1, 'PX', 1)
            connection.call('INCR', 'session')
            connection.call('EXPIRE', 'session', 9000)
        for step in steps:
            for line in step.split(';'):
                connection.call(*line.split())
            states[moment()] = picture_of(source)
            source.call('FUNCTION', 'LOAD', 'REPLACE', LIBRARY % (len(states) + 1))
        with clock.stopped():
            source.call('SET', 'brief', 1, 'PX', 20)
            brief = '%.3f' % (clock.state.stopped_wall_ns / 1e9 + 0.012)
            clock.advance(0.03)
        source.call('FLUSHALL')
    for number, (at, state) in enumerate(states.items(), 1):
        assert restored(archive, target, '--at', at) == state
        assert [node.call('FCALL', 'answer', 0) for node in target] == [number] * 2
    assert target[0].call('FT.SEARCH', 'books', 'dunlin', 'NOCONTENT') == [1, b'book']
    found = read_lines(archive.restore(source, '--at', brief, '--plan', '--json'))
    assert [(each['keys'], each['expired']) for each in found if each['type'] == 'moment'] == [(len(state) + 1, 1)]
    assert source.call('DBSIZE') == 0


def test_only_a_cluster_is_said_to_end_rules_across_slots(lab):
    source, server = lab.node(), lab.node()
    for command in 'TS.CREATE a', 'TS.CREATE b', 'TS.CREATERULE a b AGGREGATION sum 10', 'TS.ADD a 1 5':
        source.call(*command.split())
    with Archive(lab, source) as archive:
        pass
    assert 'rules across slots end' in archive.restore(make_cluster(lab, 1, 0).nodes[0], '--at', 'latest')
    assert 'rules across slots' not in archive.restore(server, '--at', 'latest')
    server.call('TS.ADD', 'a', 12, 7)
    assert server.call('TS.GET', 'b')[0] == 0


def test_history_finds_the_mistakes_and_restore_goes_before_them(lab):
    source, target = make_cluster(lab, 2, 0), [lab.node()]
    call_all(source, [('HSET', 'user:%d' % i, 'name', i) for i in range(900)] + [('SET', '{m}%d' % i, i) for i in range(300)])
    source.nodes[0].call('FT.CREATE', 'users', 'SCHEMA', 'name', 'TAG')
    with Archive(lab, source.nodes[0]) as archive:
        for is_atomic in True, False:
            move_slot(source, slot_of('m'), is_atomic)
        before_write = picture(source)
        with source.owner_of(slot_of('user:7')).connect() as connection:
            connection.call_all([['MULTI'], ['SET', '{user:7}log', 1], ['HSET', 'user:7', 'name', 'wrong'], ['EXEC']])
        before_burst = picture(source)
        call_all(source, [('DEL', 'user:%d' % i) for i in range(100, 900)])
        before_flush = {}
        for node in source.nodes:
            node.call('ACL', 'SETUSER', 'intern', 'on', 'nopass', '+@all')
            node.call('SET', b'{%s}late' % node.call('KEYS', 'user:*')[0], moment())
            before_flush |= picture_of(node)
            with node.connect() as connection:
                connection.call_all([['AUTH', 'intern', 'x'], ['FLUSHALL']])
    [write] = archive.history('write', '--cluster-match', 'user:7')
    [burst], [flush] = archive.history('deletions'), archive.history('flush')
    assert archive.history('write', '--cluster-match', '{m}*') == [] == archive.history('gap')
    assert (write['command'], burst['keys']) == ('HSET', 800)
    assert flush['event'] + '  FLUSHALL on 2 shard(s) by intern from 127.0.0.1:' in archive.verb('history', archive.folder)
    for event, state in (write, before_write), (burst, before_burst), (flush, before_flush):
        assert restored(archive, target, '--before', event['event']) == state
        assert target[0].call('FT._LIST') == [b'users']

    call_all(source, [('SET', 'user:7', 'new'), ('SET', 'other', 'new')])
    chosen = source.nodes[0], '--before', write['event'], '--cluster-match', 'user:?'
    assert 'are there with another value' in archive.restore(*chosen, status=1)
    assert len(picture(source)) == 2
    assert 'An earlier run has replayed 2 shard(s)' in archive.restore(*chosen, '--cluster-restore-on-conflict', 'replace')
    assert len(picture(source)) == 11 and call_all(source, [('HGET', 'user:7', 'name')]) == [b'7']
    assert source.nodes[0].call('FT._LIST') == [] == os.listdir(archive.scratch)


@pytest.mark.parametrize('is_atomic', [True, False], ids=['atomic', 'by-key'])
def test_a_moving_key_comes_back_once_although_the_clocks_differ(lab, clock, is_atomic):
    source, target = make_cluster(lab, 2, 0), [lab.node()]
    ahead = SteppedClock(lab)
    ahead.set(1)
    ahead.give_to(source.nodes[1]).restart()
    source.wait_ok()
    call_all(source, [('SET', '{%s}%d' % (tag, i), i) for tag in 'ab' for i in range(5)])
    state, moments = picture(source), []
    with Archive(lab, source.nodes[0]) as archive:
        time.sleep(1)
        for tag in 'ab':  # One moves in each direction.
            move_slot(source, slot_of(tag), is_atomic, lambda: moments.append(moment()))
        moments += [moment(), float(moments[0]) + 1, float(moments[1]) + 1]
        time.sleep(1.1)
    assert archive.history('gap') == []
    for at in moments:
        assert restored(archive, target, '--at', at) == state


def test_a_refusal_says_what_to_do_and_changes_nothing(lab):
    source, target = lab.node({'repl-backlog-size': '16kb'}), lab.node()
    with Archive(lab, source) as archive:
        source.call('SET', 'k', random.randbytes(9000))
        good = moment()
    lost = moment()
    needed = [max(archive.folder.glob(pattern), key=os.path.getsize) for pattern in ('*/*.rdb', '*/*.log')]
    source.fill(300, 'x' * 20000)
    with archive:
        wait_for(lambda: archive.history('gap'), 'the archive has a new snapshot')
    for options, text in ([[], '--at TIME or --before EVENT'], [['--at', '2027-01-31 14:05'], "example '2027-01-31 14:05Z'"],
                          [['--at', 'noon'], 'is no time'], [['--at', 5], 'begins later'], [['--at', 2 ** 33], 'ends earlier'],
                          [['--before', good], 'is no event'], [['--before', good + '@1+1'], 'has no event'],
                          [['--at', good, '--cluster-restore-partial'], 'only for a backup']):
        assert text in archive.restore(target, *options, status=1)
    nearest = re.search(r'moments: (\S+) and (\S+)', archive.restore(target, '--at', lost, status=1)).groups()
    assert [len(restored(archive, [target], '--at', at)) for at in nearest] == [1, 301]

    target.call('FLUSHALL')
    for path in needed:
        intact = path.read_bytes()
        path.write_bytes(bytes(byte ^ (i == len(intact) // 2) for i, byte in enumerate(intact)))
        assert path.name in archive.restore(target, '--at', good, status=1)
        path.unlink()
        assert path.name in archive.restore(target, '--at', good, status=1)
        path.write_bytes(intact)
    assert target.call('DBSIZE') == 0


def test_a_lost_shard_comes_back_from_before_its_gap(lab):
    source = make_cluster(lab, 2, 0)
    lost = source.owner_of(0)
    with Archive(lab, source.owner_of(16383)) as archive:
        call_all(source, [('SET', f'key:{i}', i) for i in range(100)])
        state, written_ms = picture_of(lost), 1000 * float(moment())
        wait_for(lambda: archive.history('range')[-1]['to_ms'] > written_ms, 'the keys are in the files', 60, 0.5)
        lost.kill()
        lost.start()
        wait_for(lambda: archive.history('gap'), 'the empty shard has a snapshot', 60, 0.5)
    source.wait_ok()
    source.owner_of(16383).call('FLUSHALL')
    slots = '--cluster-restore-slots', '0-8191'
    advised = re.search(r'restore --at (\S+Z)', archive.restore(lost, '--at', 'latest', *slots))[1]
    assert picture(source) == {}
    archive.restore(lost, '--at', advised, *slots)
    assert picture(source) == state


def test_history_keeps_to_its_window(lab):
    source, times = lab.node(), []
    with Archive(lab, source) as archive:
        for key in 'abc':
            source.call('SET', key, 1)
            source.call('FLUSHALL')
            times.append(moment())
    window = '--since', times[0], '--until', times[1]
    assert [each['key'] for each in archive.history('write', '--cluster-match', '*', *window)] == ['b']
    [flush], [restorable] = archive.history('flush', *window), archive.history('range', *window)
    assert flush['event'] == archive.history('flush', '--since', '1h')[1]['event']
    assert ['%.3f' % (restorable[end] / 1000) for end in ('from_ms', 'to_ms')] == times[:2]
    assert 'No moment before' in archive.verb('history', archive.folder, '--until', '1d')
    assert 'is later than' in archive.verb('history', archive.folder, '--since', '1m', '--until', '2m', status=1)
    assert 'is no time' in archive.verb('history', archive.folder, '--since', 'noon', status=1)


def test_a_bad_snapshot_is_passed_over_and_history_knows(lab):
    target = lab.node()
    archive = Archive(lab, target)
    shutil.copytree(os.path.join(ROOT, 'tests/data/archive-1'), archive.folder)

    def ranges(status=0):
        events = read_lines(archive.verb('history', archive.folder, '--json', status=status))
        return [(each['from_ms'], each['to_ms']) for each in events if each['type'] == 'range']

    def flip(path):
        path.write_bytes(bytes(byte ^ (i == 20) for i, byte in enumerate(path.read_bytes())))

    whole, before = ranges(), ('--before', archive.history('flush')[0]['event'])
    state = restored(archive, [target], *before)
    older, newer = sorted(archive.folder.glob('*Z'))
    missing, damaged = newer.glob('*.rdb')
    missing.unlink()
    flip(damaged)
    text = archive.restore(target, '--at', 'latest')
    assert f'{missing} is missing' in text and f'{damaged} is damaged' in text
    assert ranges() == whole and restored(archive, [target], *before) == state
    assert damaged.name not in archive.verb('history', archive.folder, '--cluster-snapshot-sizes-only')
    log = max(path for path in newer.glob('*.log') if path.read_bytes().startswith(b'DUNLINAR\x28\xb5'))
    flip(log)
    assert ranges(status=1)[-1][1] < whole[-1][1]
    flip(log)
    flip(next(older.glob('*.rdb')))
    assert ranges() == [] and 'no restorable moment' in archive.restore(target, '--at', 'latest', status=1)


class FlushingLine(Line):
    """Turns PUBLISH FLUSHSLOT into the command that a node writes only when it is out of memory."""

    @staticmethod
    def write(target, pieces):
        Line.write(types.SimpleNamespace(sendall=lambda data: target.sendall(data.replace(b'PUBLISH', b'CLUSTER')),
                                         shutdown=target.shutdown), pieces)


def test_a_flushed_slot_and_expiry_times_that_have_passed_are_replayed(lab, clock):
    source, target = lab.node(), lab.node()
    source.call('MSET', '{a}old', 1, 'b', 2)
    source.call('HSET', 'hash', 'field', 1)
    line = FlushingLine(lab, source.port, 0)
    with clock.stopped():
        source.call('PEXPIRE', 'b', 5)
        source.call('HPEXPIRE', 'hash', 5, 'FIELDS', 1, 'field')
        source.call('CONFIG', 'SET', 'import-mode', 'yes')  # They stay for the snapshot.
    with contextlib.closing(line), Archive(lab, line) as archive, source.connect() as connection:
        connection.call_all([['CLIENT', 'IMPORT-SOURCE', 'ON'], ['PERSIST', 'b'], ['HPERSIST', 'hash', 'FIELDS', 1, 'field']])
        source.call('PUBLISH', 'FLUSHSLOT', slot_of('a'))
        source.call('SET', '{a}new', 1)
        at = moment()
    assert {key for _, key in restored(archive, [target], '--at', at)} == {b'{a}new', b'b', b'hash'}
