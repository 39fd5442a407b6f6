"""Consumer groups, as XINFO shows them."""
import time

import pytest

from resp import ReplyError


def fields(reply):
    return {reply[i].decode(): reply[i + 1] for i in range(0, len(reply), 2)}


@pytest.fixture
def node(lab):
    node = lab.node()
    for i in range(1, 5):
        node.call('XADD', 'x', '%d-0' % i, 'f', 'v')
    node.call('XGROUP', 'CREATE', 'x', 'g', 0)
    return node


def group(node):
    return fields(node.call('XINFO', 'GROUPS', 'x')[0])


def read(node, *more, consumer='c'):
    return node.call('XREADGROUP', 'GROUP', 'g', consumer, *more, 'STREAMS', 'x', '>')


# What is lost after two of four entries were read; the lag then, and whether it is known after the next one.
LOSSES = [
    (['XDEL', 'x', '3-0'], None, 0),
    (['XTRIM', 'x', 'MAXLEN', 1], 1, 0),
    (['XDEL', 'x', '1-0'], 2, 1),
    (['XDEL', 'x', '2-0'], None, None),
    (['XTRIM', 'x', 'MAXLEN', 0], 0, 0),
]


@pytest.mark.parametrize('loss, lag, lag_after_one', LOSSES, ids=lambda value: str(value))
def test_nothing_is_left_when_all_is_read(node, loss, lag, lag_after_one):
    read(node, 'COUNT', 2)
    node.call(*loss)
    assert group(node)['lag'] == lag
    read(node, 'COUNT', 1)
    assert group(node)['lag'] == lag_after_one
    read(node)
    assert group(node)['lag'] == 0
    node.call('XADD', 'x', '9-0', 'f', 'v')
    assert group(node)['lag'] == 1
    read(node)
    assert (group(node)['lag'], group(node)['entries-read']) == (0, 5)


def test_a_consumer_that_finds_nothing_is_alive(node):
    read(node)
    time.sleep(0.1)
    assert read(node) is None and read(node, consumer='new') is None
    node.call('XCLAIM', 'x', 'g', 'late', 100000, '1-0')
    node.call('XAUTOCLAIM', 'x', 'g', 'later', 100000, 0)
    consumers = {c['name']: c for c in map(fields, node.call('XINFO', 'CONSUMERS', 'x', 'g'))}
    assert consumers[b'c']['inactive'] - consumers[b'c']['idle'] >= 99  # Each is rounded.
    assert [consumers[name]['inactive'] for name in (b'new', b'late', b'later')] == [-1, -1, -1]
    full = fields(fields(node.call('XINFO', 'STREAM', 'x', 'FULL'))['groups'][0])['consumers']
    told = {c['name']: c for c in map(fields, full)}
    assert list(told[b'c']) == ['name', 'seen-time', 'active-time', 'pel-count', 'pending']
    assert told[b'c']['seen-time'] >= told[b'c']['active-time'] + 100 and told[b'new']['active-time'] == -1


def test_who_waits_is_a_consumer_at_once(node):
    read(node)
    with node.connect() as reader:
        reader.send('XREADGROUP', 'GROUP', 'g', 'waiting', 'BLOCK', 0, 'STREAMS', 'x', '>')
        while b'waiting' not in [fields(c)['name'] for c in node.call('XINFO', 'CONSUMERS', 'x', 'g')]:
            time.sleep(0.01)
        node.call('XADD', 'x', '5-0', 'f', 'v')
        assert reader.read() == [[b'x', [[b'5-0', [b'f', b'v']]]]]


@pytest.mark.parametrize('given, last', [('-', b'0-0'), ('+', b'18446744073709551615-18446744073709551615'), ('$', b'4-0')])
def test_a_group_is_set_to_the_ends(node, given, last):
    assert node.call('XGROUP', 'SETID', 'x', 'g', given) == b'OK'
    assert group(node)['last-delivered-id'] == last


def test_an_id_that_was_deleted_is_not_given_again(node):
    node.call('XDEL', 'x', '4-0')
    for wrong in ('3-5', '1-0'):
        with pytest.raises(ReplyError, match='smaller than current max_deleted_entry_id'):
            node.call('XSETID', 'x', wrong)
    assert node.call('XSETID', 'x', '4-0') == b'OK' and node.call('XSETID', 'x', '7-0') == b'OK'
