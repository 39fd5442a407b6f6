"""An archive across steps of the source's and the archiver's clocks, and what `latest` leaves out."""
import pathlib
import shutil
import time

import pytest

import harness
from archiving import Archive, moment
from harness import wait_for
from standby_pair import call_all, make_cluster, picture
from stepped_clock import SteppedClock, give_each_node_a_clock
from test_archive import picture_of, restored
from test_archive_health import SMALL_BACKLOG, metric, write_until

DAY = 86400


def value_at(archive, target, *options):
    """The restored value of the key "state", and the output."""
    target.call('FLUSHALL')
    text = archive.restore(target, *options)
    return target.call('GET', 'state'), text


def generations(archive):
    return sorted(archive.folder.glob('*Z'))


@pytest.mark.parametrize('step', [2 * DAY, -2 * DAY], ids=['ahead', 'behind'])
def test_moments_around_a_wrong_clock_are_restored(lab, step):
    clocks = give_each_node_a_clock(lab)
    source, target, moments = lab.node(), lab.node(), {}
    with Archive(lab, source) as archive:
        for state, ahead in (b'before', 0), (b'during', step), (b'after', 0):
            clocks[source].set(ahead)
            source.call('SET', 'state', state)
            time.sleep(0.5 * (state == b'during'))
            moments[state] = moment()
    for state in b'before', b'after':
        value, text = value_at(archive, target, '--at', moments[state])
        assert value == state and ('ambiguous' in text or (step > 0) == (state == b'before'))
    assert value_at(archive, target, '--at', 'latest')[0] == b'after'
    assert 'was set back' in archive.verb('history', archive.folder)
    last = archive.history('write', '--cluster-match', 'state')
    assert {value_at(archive, target, '--before', each['event'])[0] for each in last} == {None, b'before', b'during'}


@pytest.mark.parametrize('step', [DAY, -DAY, -5], ids=['ahead', 'behind', 'slightly behind'])
def test_latest_has_all_writes_while_one_clock_is_wrong(lab, step):
    clocks = give_each_node_a_clock(lab)
    source = make_cluster(lab, 2, 0)
    with Archive(lab, source.nodes[0]) as archive:
        clocks[source.nodes[1]].set(step)
        call_all(source, [('SET', f'key:{i}', i) for i in range(20)])
    assert restored(archive, lab.node(), '--at', 'latest') == picture(source)


def test_an_archive_that_release_0_6_wrote_across_a_step_is_restored(lab):
    """The source's clock was two days ahead for a while. The key "time" has the real time of each write."""
    target = lab.node()
    archive = Archive(lab, target)
    shutil.copytree(pathlib.Path(harness.ROOT, 'tests/data/archive-clock-step'), archive.folder)
    assert value_at(archive, target, '--at', 'latest')[0] == b'after'
    at = float(target.call('GET', 'time')) - 1
    value, text = value_at(archive, target, '--at', f'{at:.3f}')
    assert value == b'after' and at - 0.5 < float(target.call('GET', 'time')) <= at and 'ambiguous' in text


def test_the_lag_and_later_gaps_are_reported_after_a_clock_was_ahead(lab):
    clocks = give_each_node_a_clock(lab)
    source = lab.node(SMALL_BACKLOG)
    archive = Archive(lab, source)
    for count, ahead in enumerate([DAY, 0], 1):
        with archive:
            clocks[source].set(ahead)
            source.call('SET', 'state', ahead)
        source.fill(30, 'x' * 100000)
        with archive:
            wait_for(lambda: metric(source, 'gaps') == count, 'the node has heard of the gap')
    clocks[source].set(-DAY)
    time.sleep(1)
    assert 1 <= metric(source, 'lag_seconds') < 600


@pytest.mark.deep
@pytest.mark.parametrize('step', [365 * DAY, -365 * DAY], ids=['ahead', 'behind'])
@pytest.mark.parametrize('wrong', ['source', 'archiver', 'both'])
def test_retention_goes_on_after_a_clock_was_wrong(lab, wrong, step):
    clock, source = SteppedClock(lab), lab.node(SMALL_BACKLOG, start=False)
    (source if wrong == 'archiver' else clock.give_to(source)).start()
    archive = Archive(lab, source, '--cluster-keep', '2s', '--cluster-base-every', '1s',
                      env=None if wrong == 'source' else clock.env)

    def advance(condition, what):
        wait_for(lambda: source.call('SET', 'state', bytes(5000)) and condition(), what, 60, 0.1)

    with archive:
        for ahead in step, 0:
            clock.set(ahead)
            last = generations(archive)[-1]
            advance(lambda: generations(archive)[-1] > last, 'a generation has begun')
        last = generations(archive)[-1]
        advance(lambda: generations(archive)[0] > last, 'all generations up to the correction are removed')
    assert restored(archive, lab.node(), '--at', 'latest') == picture_of(source)


@pytest.mark.deep
@pytest.mark.parametrize('step', [365 * DAY, -365 * DAY], ids=['ahead', 'behind'])
def test_a_step_of_all_clocks_removes_no_kept_moment(lab, step):
    clock = SteppedClock(lab)
    source = clock.give_to(lab.node(SMALL_BACKLOG, start=False)).start()
    with Archive(lab, source, '--cluster-keep', '40s', '--cluster-base-every', '1s', env=clock.env) as archive:
        source.call('SET', 'state', 'kept')
        at = moment()
        for ahead in 0, step, 0:
            clock.set(ahead)
            count = len(generations(archive))
            write_until(source, lambda: len(generations(archive)) > count + 1, 'two generations have begun')
            time.sleep(10 * (ahead == step))  # Retention runs every ten seconds.
        time.sleep(10)
    assert value_at(archive, lab.node(), '--at', at)[0] == b'kept'


def heartbeat_count(node):
    return int(node.info('commandstats')['cmdstat_standby|archive'].split(',')[0].removeprefix('calls='))


def test_latest_and_history_name_the_writes_after_the_end_of_a_shard(lab):
    source = make_cluster(lab, 2, 0, {'cluster-node-timeout': 60000})
    lost, kept, target = source.owner_of(0), source.owner_of(16383), lab.node()
    with Archive(lab, kept) as archive:
        kept.call('SET', 'a', 'old')
        count = heartbeat_count(lost)
        # The first may be in the write's millisecond. The third shows that the second was answered.
        wait_for(lambda: heartbeat_count(lost) >= count + 3, 'the archiver has a later time of the other shard')
        lost.kill()
        kept.call('SET', 'a', 'new')
    for text in archive.restore(target, '--at', 'latest'), archive.verb('history', archive.folder):
        assert f'leaves out 1 newer write(s) of {kept.address}' in text and 'slots 0-8191 ends earlier' in text
    target.call('FLUSHALL')
    assert '***' not in archive.restore(target, '--at', 'latest', '--cluster-restore-slots', '8192-16383')
    assert target.call('GET', 'a') == b'new'


@pytest.mark.parametrize('step', [0, -DAY], ids=['right clock', 'clock behind'])
def test_latest_warns_of_a_source_that_has_restarted_empty(lab, step):
    clocks = give_each_node_a_clock(lab)
    source, target = lab.node(), lab.node()
    with Archive(lab, source, '--cluster-base-every', '1s') as archive:
        source.call('SET', 'state', 'lost')
    source.kill()
    clocks[source].set(step)
    source.start()
    with archive:
        wait_for(lambda: metric(source, 'gaps') == 1, 'the node has heard of the gap')
    value, text = value_at(archive, target, '--at', 'latest')
    assert value is None and 'restores no key' in text and 'follows a gap' in archive.verb('history', archive.folder)
    advised = text.split('restore --at ')[1].split('.\n')[0]
    assert value_at(archive, target, '--at', advised)[0] == b'lost'
