"""FT.SEARCH with SUMMARIZE."""
import random

import pytest
from redis.commands.search.query import Query

from forwarding import error_of
from searching import as_dict

CREATE = ('FT.CREATE', 'i', 'SCHEMA', 'story', 'AS', 't', 'TEXT', 'u', 'TEXT', 'g', 'TAG')


def words(first, last):
    return ' '.join(f'w{number}' for number in range(first, last + 1))


STORY = f'{words(1, 40)} printer {words(41, 100)} printers jam, {words(101, 150)} jam {words(151, 200)}'


@pytest.fixture(scope='module')
def node(module_lab):
    return module_lab.node()


@pytest.fixture
def client(node):
    with node.connect() as connection:
        connection.call('FLUSHALL')
        connection.call(*CREATE)
        yield connection


def summary(client, text, query, *options):
    client.call('HSET', 'd', 'story', text)
    return client.call('FT.SEARCH', 'i', query, 'RETURN', 1, 't', 'SUMMARIZE', *options)[2][1].decode()


@pytest.mark.parametrize('options, expected', [
    ((), f'{words(31, 40)} printer {words(41, 50)}... {words(91, 100)} printers jam, {words(101, 110)}... '
         f'{words(141, 150)} jam {words(151, 160)}... '),
    (('LEN', 2, 'SEPARATOR', '|'), 'w40 printer w41|w100 printers jam, w101|w150 jam w151|'),
    (('FRAGS', 1, 'LEN', 3), 'w100 printers jam, w101 w102... '),
    (('LEN', 2, 'FRAGS', 2, 'HIGHLIGHT'), 'w40 <b>printer</b> w41... w100 <b>printers</b> <b>jam</b>, w101... '),
    (('LEN', 0, 'FRAGS', 1), 'printer... '),
    (('LEN', 2 ** 32 - 1), STORY + '... ')])
def test_the_best_fragments_come_in_the_order_of_the_text(client, options, expected):
    assert summary(client, STORY, 'printer jam', *options) == expected


def test_fragments_have_whole_words_and_no_line_breaks(client):
    assert summary(client, '(The cat\r\n sat,\tdown.)', 'cat', 'SEPARATOR', '\n') == '(The cat sat, down.)\n'
    assert summary(client, 'Über größere Straßen fährt ÉCLAIR 東京 завтра 🐦 weiter', 'éclair', 'LEN', 4, 'HIGHLIGHT', 'TAGS',
                   '«', '»') == 'Straßen fährt «ÉCLAIR» 東京 завтра... '
    assert summary(client, f'cat {words(1, 9)}', 'cat', 'LEN', 4) == 'cat w1 w2 w3 w4... '
    assert summary(client, f'{words(1, 9)} cat', 'cat', 'LEN', 4) == 'w6 w7 w8 w9 cat... '
    assert [summary(client, text, '*') for text in ('', ' ?! ')] == ['', ' ?! ']


def test_fragments_never_repeat_a_word(client):
    rng = random.Random(1)
    for _ in range(200):
        text = [f'{rng.choice(["hit", "w", "w", "w"])}{number}' for number in range(rng.randrange(60))] + ['hit']
        most, length = rng.randrange(1, 5), rng.randrange(8)
        *fragments, rest = summary(client, ' '.join(text), 'hit*', 'FRAGS', most, 'LEN', length, 'SEPARATOR', '|').split('|')
        shown = ' '.join(fragments).split()
        assert rest == '' and 0 < len(fragments) <= most and shown == [word for word in text if word in shown]
        assert all('hit' in fragment and fragment.count('w') <= length and fragment in ' '.join(text) for fragment in fragments)


def test_fields_choose_what_is_summarized_and_what_is_highlighted(client):
    tags = ','.join(['long tag'] * 50)
    client.call('HSET', 'd', 'story', 'one two cat three four', 'u', words(1, 100), 'g', tags, 'other', words(1, 100))

    def fields(*options):
        return {name: value.decode() for name, value in as_dict(client.call('FT.SEARCH', 'i', 'cat', *options)[2]).items()}
    assert fields('SUMMARIZE', 'LEN', 2) == {'story': 'two cat three... ', 'u': words(1, 6), 'g': tags, 'other': words(1, 100)}
    assert fields('HIGHLIGHT', 'SUMMARIZE', 'FIELDS', 1, 'u', 'RETURN', 4, 't', 'AS', 'x', 'u') \
        == {'u': words(1, 60), 'x': 'one two <b>cat</b> three four'}
    assert fields('SUMMARIZE', 'LEN', 2, 'HIGHLIGHT', 'FIELDS', 1, 'u', 'RETURN', 1, 't') == {'t': 'two cat three... '}
    assert client.call('FT.SEARCH', 'i', 'cat', 'SUMMARIZE', 'NOCONTENT') == [1, b'd']


def test_summaries_have_limits(client):
    client.call('HSET', 'd', 'story', 'cat dog ' * 200)
    client.call('FT.CREATE', 'j', 'ON', 'JSON', 'SCHEMA', '$.t', 'TEXT')
    for options, error in [(('FRAGS', 0), 'FRAGS needs a number from 1 to 65535'), (('FRAGS', 65536), 'FRAGS needs'),
                           (('LEN', -1), 'LEN needs'), (('FIELDS', 1, 'x'), 'Property `x` is not in schema'),
                           (('FIELDS', 1025, *['t'] * 1025), 'at most 1024'), (('SEPARATOR',), 'SEPARATOR'),
                           (('FRAGS', 200, 'LEN', 0, 'SEPARATOR', '.' * 100000), '16 MB')]:
        assert error in error_of(client, 'FT.SEARCH', 'i', 'cat', 'SUMMARIZE', *options)
    assert 'JSON' in error_of(client, 'FT.SEARCH', 'j', '*', 'SUMMARIZE')
    assert error_of(client, 'FT.AGGREGATE', 'i', '*', 'SUMMARIZE') == 'ERR SUMMARIZE is not supported'


def test_each_shard_summarizes_its_documents_for_a_client_library(lab):
    cluster = lab.cluster(3, 0)
    cluster.nodes[0].call(*CREATE)
    for node, key in (cluster.nodes[0], 'b'), (cluster.nodes[1], 'c'), (cluster.nodes[2], 'a'):
        node.call('HSET', key, 'story', 'the printer', 'u', STORY)
    query = Query('print*').highlight(tags=['<', '>']).summarize(['u'], context_len=2, num_frags=1).scorer('DISMAX').with_scores()
    documents = cluster.nodes[1].client().ft('i').search(query).docs
    assert [(each.id, each.story, each.u) for each in documents] == [(key, 'the <printer>', 'w40 <printer> w41... ')
                                                                     for key in 'abc']
