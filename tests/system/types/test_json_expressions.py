"""The operators, functions and projections that paths have since Redis 8.10."""
import json
import random

import pytest

from resp import ReplyError

ROWS = [{'n': 0, 's': 'über', 'l': [2, 4.0], 'on': False}, {'n': 1, 's': '', 'l': []},
        {'n': 2, 's': 'be', 'l': [4, 'x'], 'x': -1.5}]
DOCUMENT = {'rows': ROWS, 'a': 7, 'l': [6, 2], 'o': {'p': 1, 'q': 2}, 'big': 2 ** 63, 'a+1': 0, 'o~x': 3, 'l~': 4, 'size': 5}


@pytest.fixture(scope='module')
def call(module_lab):
    with module_lab.node().connect() as connection:
        connection.call('JSON.SET', 'k', '$', json.dumps(DOCUMENT))
        yield connection.call


def test_filters(call):
    for test, *numbers in [
        ('!@.on', 1, 2), ('!!@.on', 0), ('!@.on && @.x', 2), ('!(@.on || @.x)', 1), ('!(@.n == 1)', 0, 2), ('!@.n == 1', 0, 2),
        ('@.l == [2.0,4]', 0), ('[] != @.l', 0, 2), ('@.l >= []',), ("""@ == {"l":[], 's':"", "n":1e0}""", 1),
        ('@.n in [1.0,"2"]', 1), ('@.n in $.l', 2), ('"x" in @.l', 2), ('@.l.* in [4]', 0, 2), ('@.n nin [0]', 1, 2),
        ('@.n nin 0', 0, 1, 2), ('@.x nin [-1.5]', 0, 1), (f'@.n in {[*range(2, 999)]}', 2), ('"on" in @.keys()', 0),
        ('@.l subsetof [4,2]', 0, 1), ('@.l anyof [4]', 0, 2), ('@.l noneof [2]', 1, 2), ('@~ anyof ["x"]', 2),
        ('@.s size 4', 0), ('@ sizeof 3.9', 1), ('@.n size 0',), ('@.s empty true', 1), ('@.l empty false', 0, 2),
        ('(@.n + 1) * 2 == 4', 1), ('-@.x > 1', 2), ('2 / @.n != 1', 1), ('@.s + 1 == 1',), ('count(@.l.*) == 0', 1),
        ('@.s.length() == length(@.l)', 1, 2), ('sum(@.l) >= 0', 0), ('match(@.s, "b|be")', 2), ('search(@.s, "be")', 0, 2),
        ('!match(@.s, ".+")', 1), ('match(@.s, "(")',), ('match(@.s, concat(@.s, "x?"))', 0, 1, 2), ('length(@.s, 1) == 0',),
    ]:
        for path in f'$.rows[?{test}].n', f'$.rows[?({test})].n':
            assert json.loads(call('JSON.GET', 'k', path)) == numbers, path


def test_projections(call):
    for path, *values in [
        ('$.a + 1', 8), ('$.a+1', 0), ('-$.a', -7), ('14 / $.a', 2.0), ('$.a % 4', 3), ('$.a % 0',), ('$.a * 1e308',),
        ('$.big + 1', 2 ** 63 + 1), ('abs(-$.a)', 7), ('abs($.big)',), ('$..x.floor()', -2.0), ('ceiling($..x)', -1.0),
        ('$.l.min()', 2), ('max($.l)', 6), ('sum($.l)', 8), ('avg($.l)', 4.0), ('stddev($.l)', 2.0), ('$.l.first()', 6),
        ('last($.l)', 2), ('$.l.index(-2.7)', 6), ('index($.l, 2)',), ('value($.l.*)',), ('value($.l)', [6, 2]), ('$.l.length',),
        ('$.o~', 'p', 'q'), ('$["o"]~', 'p', 'q'), ('$~', *DOCUMENT), ('$.rows~',), ('$.rows[:2]~', *ROWS[0], *ROWS[1]),
        ('($.a)', 7), ('$.o.keys().count()', 2), ('$.l.append($.o.*, {})', 6, 2, [1, 2], {}), ('$.o.*.append(3).sum()', 6),
        ('$.l.append($.gone)',), ('concat($.rows[2].s, "e")', 'bee'), ('concat($.a)',), ('$.o~x', 3), ('$.l~', 4),
    ]:
        assert repr(json.loads(call('JSON.GET', 'k', path))) == repr(values), path
    assert call('JSON.GET', 'k', 'size', 'length($.l)') == b'{"size":[5],"length($.l)":[2]}'
    assert call('JSON.MGET', 'k', 'none', '-$.a') == [b'[-7]', None]
    assert call('JSON.RESP', 'k', '$.o.keys()') == [b'p', b'q']
    assert call('JSON.SET', 'k', '($.a)', 7) == b'OK'


def test_arithmetic_agrees_with_python(call):
    def draw(depth):
        if depth == 0:
            return random.choice(['$.a', '-$.a', '3', '-2', '0.1'])
        return random.choice(['%s %s %s', '(%s %s %s)']) % (draw(depth - 1), random.choice('+-*/'), draw(random.randrange(depth)))

    for _ in range(300):
        path = '$.a + ' + draw(3)
        try:
            expected = [eval(path.replace('$.a', '7'))]
        except ZeroDivisionError:
            expected = []
        assert repr(json.loads(call('JSON.GET', 'k', path))) == repr(expected), path


def test_expressions_are_checked_and_have_limits(call):
    for words in ('SET', 'k', '$.a + 1', 1), ('DEL', 'k', '$.l.first()'), ('TYPE', 'k', 'length($.l)'):
        with pytest.raises(ReplyError, match='projection'):
            call('JSON.' + words[0], *words[1:])
    for path in ['$.a +', '$.a == 7', '@.a + 1', '$.o.keys()~', '$.l.nothing()', '$[?@ in [1,]]', '$[?(@ == 1) + 1]',
                 '- ' * 9999 + '$', 'abs(' * 9999 + '$', '$[?@ in ' + '[' * 9999]:
        with pytest.raises(ReplyError, match='invalid JSON path'):
            call('JSON.GET', 'k', path)
    call('JSON.SET', 'long', '$', json.dumps('x' * 100000))
    for path in ['$' + ' + 1' * 9999, '$' + '.abs()' * 9999, '$' + '.concat($)' * 99, '$' + '.append($)' * 99]:
        with pytest.raises(ReplyError, match='too much work'):
            call('JSON.GET', 'long', path)
