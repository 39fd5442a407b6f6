"""Commands that stop early or guess the size of their result give the same answers in each encoding."""
import random

import pytest

SIZES = [50, 1000, 20000]  # A listpack, a packed set, a table.


def names(numbers):
    return [b'member:%06d' % number for number in numbers]


@pytest.mark.parametrize('size', SIZES)
def test_an_intersection_is_counted_up_to_its_limit(lab, size):
    node = lab.node()
    node.call('SADD', 'a', *names(range(size)))
    node.call('SADD', 'b', *names(range(size // 2, 2 * size)))
    node.call('ZUNIONSTORE', 'z', 1, 'a')
    common = size // 2
    for limit in (0, 1, 17, common - 1, common, common + 1):
        for command, key in (('SINTERCARD', 'a'), ('ZINTERCARD', 'a'), ('ZINTERCARD', 'z')):
            assert node.call(command, 2, key, 'b', 'LIMIT', limit) == min(limit or common, common)
    assert node.call('ZINTERCARD', 2, 'z', 'missing', 'LIMIT', 1) == 0


@pytest.mark.parametrize('size', SIZES)
def test_sort_without_sorting_returns_what_its_limit_selects(lab, size):
    node = lab.node()
    members = names(range(size))
    node.call('RPUSH', 'list', *members)
    node.call('ZADD', 'zset', *[word for member in members for word in (0, member)])
    for key in ('list', 'zset'):
        for order, ordered in (('ASC', members), ('DESC', members[::-1])):
            for offset, count in ((0, 3), (-5, 2), (7, 0), (size // 2, 10), (size - 2, 10), (size - 4, -1), (size, 1)):
                wanted = ordered[max(offset, 0):][:count if count >= 0 else None]
                words = ('SORT', key, 'BY', 'nosort', order, 'LIMIT', offset, count)
                assert node.call(*words) == wanted
                assert node.call(*words, 'STORE', 'page') == len(wanted)
                assert node.call('LRANGE', 'page', 0, -1) == wanted


@pytest.mark.parametrize('prefix', [b'', b'user:profile:'])
def test_sort_looks_beyond_the_first_bytes(lab, prefix):
    node = lab.node()
    chance = random.Random(1)
    texts = [prefix + b''.join(chance.choices([b'a', b'\0', b'\xff', b'longword'], k=chance.randrange(5))) for _ in range(500)]
    weights = {text: chance.choice([b'-0', b'0', b'-1.5', b'2', b'10', b'inf']) for text in texts[::2]}
    node.call('RPUSH', 'list', *texts)
    node.call('MSET', *[word for text, weight in weights.items() for word in (b'w' + text, weight)])
    for words, key in [(['ALPHA'], None), (['BY', 'w*'], lambda text: (float(weights.get(text, 0)), text)),
                       (['BY', 'w*', 'ALPHA'], lambda text: weights.get(text, b''))]:
        for order in ('ASC', 'DESC'):
            assert node.call('SORT', 'list', *words, order) == sorted(texts, key=key, reverse=order == 'DESC')


def test_a_stored_set_has_its_members_and_no_room_for_those_of_its_sources(lab):
    node = lab.node()
    a, b, c = (set(names(range(first, first + 40000))) for first in (0, 36000, 4000))
    for key, members in (('a', a), ('b', b), ('c', c)):
        node.call('SADD', key, *members)
    for command, other, wanted in (('SINTERSTORE', 'b', a & b), ('SDIFFSTORE', 'c', a - c), ('SUNIONSTORE', 'b', a | b)):
        assert node.call(command, 'result', 'a', other) == len(wanted)
        assert set(node.call('SMEMBERS', 'result')) == wanted
        result_bytes, source_bytes = (node.call('MEMORY', 'USAGE', key, 'SAMPLES', 0) for key in ('result', 'a'))
        assert result_bytes / len(wanted) < 1.5 * source_bytes / len(a)


def test_an_intersection_weighs_zero_by_infinity_as_valkey_does(lab):
    node = lab.node()
    node.call('ZADD', 'a', -1, 'm')
    node.call('ZADD', 'b', 0, 'm', 1, 'other')
    for how, score in (('MAX', b'-1'), ('MIN', b'-1'), ('SUM', b'0')):
        assert node.call('ZINTER', 2, 'a', 'b', 'WEIGHTS', 1, 'inf', 'AGGREGATE', how, 'WITHSCORES') == [b'm', score]
