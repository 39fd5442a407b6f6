"""FT.SEARCH and its neighbours on one server: what the recordings do not show."""
import contextlib
import random
import re

import pytest

from forwarding import error_of, pipeline
from harness import wait_for
from resp import ReplyError
from searching import DEBUG, as_dict, count, fill, found, info, meanwhile, metric, vector, verify

SCHEMA = ('SCHEMA', 't', 'TEXT', 'g', 'TAG', 'n', 'NUMERIC')
ENDLESS = '|'.join(f'(-@g:{{x{number}}} "common common")' for number in range(9000))


@pytest.fixture(scope='module')
def node(module_lab):
    return module_lab.node(DEBUG, workers=2)


@pytest.fixture
def client(node):
    with node.connect() as connection:
        connection.call('FLUSHALL')
        connection.call('FT.CREATE', 'i', 'PREFIX', 1, 'd', *SCHEMA)
        yield connection
        verify(node)


def test_errors_that_libraries_match(client):
    assert error_of(client, 'FT.INFO', 'x') == 'Unknown index name'
    assert error_of(client, 'FT.SEARCH', 'x', '*') == 'x: no such index'


def test_info_has_the_positions_that_clients_read(client):
    fill(client, 3)
    reply = client.call('FT.INFO', 'i')
    assert reply[:10:2] == [b'index_name', b'index_options', b'index_definition', b'attributes', b'num_docs']
    assert reply[9] == 3 and reply[46:48] == [b'hash_indexing_failures', 0] and None not in reply
    client.call('HELLO', 3)
    assert list(client.call('FT.INFO', 'i')) == reply[::2]


@pytest.mark.parametrize('option', [
    'EXPLAINSCORE', 'EXPANDER', 'FORMAT EXPAND', 'SCORER HAMMING', 'LANGUAGE chinese'])
def test_what_is_not_built_is_refused_by_name(client, option):
    assert error_of(client, 'FT.SEARCH', 'i', '*', *option.split()) == f'ERR {option} is not supported'


def test_any_options_get_a_reply(client):
    fill(client, 3)
    rng = random.Random(1)
    words = ('LIMIT SORTBY DESC RETURN AS PARAMS DIALECT TIMEOUT SCORER SLOP INKEYS INFIELDS FILTER GEOFILTER HIGHLIGHT FIELDS '
             'TAGS SUMMARIZE FRAGS LEN SEPARATOR WITHSCORES WITHSORTKEYS WITHPAYLOADS NOCONTENT '
             '0 0 1 1 2 2 3 -1 18446744073709551615 t t g n __key $').split()
    replies = pipeline(client, [('FT.SEARCH', 'i', 'common', *rng.choices([*words, ''], k=rng.randrange(1, 6)))
                                for _ in range(3000)])
    assert {type(reply) for reply in replies} == {list, ReplyError}


def test_results_and_returned_fields_have_limits(client):
    assert error_of(client, 'FT.SEARCH', 'i', '*', 'LIMIT', 0, 1000001) == 'LIMIT exceeds maximum of 1000000'
    assert error_of(client, 'FT.SEARCH', 'i', '*', 'LIMIT', 1000001, 1) == 'OFFSET exceeds maximum of 1000000'
    client.call('FT.CONFIG', 'SET', 'MAXSEARCHRESULTS', -1)
    assert client.call('FT.SEARCH', 'i', '*', 'LIMIT', 0, 10 ** 9) == [0]
    client.call('CONFIG', 'SET', 'search-max-search-results', 1000000)
    assert client.call('FT.SEARCH', 'i', '*', 'RETURN', 1024, *range(1024)) == [0]
    assert 'at most 1024' in error_of(client, 'FT.SEARCH', 'i', '*', 'RETURN', 1025, *range(1025))
    client.call('HSET', 'd', 't', 'word ' * 200)
    assert '16 MB' in error_of(client, 'FT.SEARCH', 'i', 'word', 'HIGHLIGHT', 'TAGS', '<' * 100000, '>')


def test_returned_numbers_keep_their_digits(client):
    for stored, returned in (b'2.50', b'2.5'), (b'1700000000.123456',) * 2, (b'9007199254740993',) * 2:
        client.call('HSET', 'd', 'n', stored)
        assert client.call('FT.SEARCH', 'i', '*', 'RETURN', 1, 'n') == [1, b'd', [b'n', returned]]


def test_explain_profile_and_config(client):
    fill(client, 3)
    tree = client.call('FT.EXPLAIN', 'i', 'common @g:{g1}')
    assert b'common' in tree and client.call('FT.EXPLAINCLI', 'i', 'common @g:{g1}') == tree.splitlines()
    results, profile = client.call('FT.PROFILE', 'i', 'SEARCH', 'LIMITED', 'QUERY', 'common @g:{g1}', 'NOCONTENT')
    assert results == [1, b'd1'] and as_dict(as_dict(profile)['Coordinator'])['Query'] == tree
    assert count(client, '@none:{x}') == 0
    client.call('FT.CONFIG', 'SET', 'default_dialect', 2)
    assert 'Unknown field' in error_of(client, 'FT.SEARCH', 'i', '@none:{x}')
    client.call('CONFIG', 'SET', 'search-default-dialect', 1)
    assert 'always fails' in error_of(client, 'FT.CONFIG', 'SET', 'ON_TIMEOUT', 'RETURN')


def test_a_user_must_be_able_to_read_every_document(client):
    fill(client, 3)
    client.call('FT.CREATE', 'wide', 'PREFIX', 2, 'd', 'secret', *SCHEMA)
    client.call('ACL', 'SETUSER', 'reader', 'reset', 'on', 'nopass', '+@search', '%R~d*', '%W~secret*', '~secret1')
    client.call('AUTH', 'reader', '')
    assert count(client) == 3
    for name, *rest in ('FT.SEARCH', '*'), ('FT.AGGREGATE', '*'), ('FT.TAGVALS', 'g'), ('FT.INFO',), ('FT.EXPLAIN', '*'):
        assert error_of(client, name, 'wide', *rest).startswith('NOPERM')


def test_a_transaction_or_script_finds_its_own_writes(client):
    fill(client, 3000)
    replies = client.call_all([['MULTI'], ['FT.CREATE', 'new', *SCHEMA], ['DEL', 'd1'], ['FT.SEARCH', 'new', '*', 'LIMIT', 0, 0],
                               ['HSET', 'dx', 'g', 'x'], ['FT.SEARCH', 'i', '@g:{x}'], ['EXEC']])[-1]
    assert replies[2::2] == [[2999], [1, b'dx', [b'g', b'x']]]
    script = "redis.call('HSET', KEYS[1], 'g', 'y') return redis.call('FT.SEARCH', 'i', '@g:{y}')"
    assert client.call('EVAL', script, 1, 'dx') == [1, b'dx', [b'g', b'y']]


def test_a_long_query_times_out_and_holds_up_no_other_client(lab):
    node = lab.node()
    node.call('FT.CREATE', 'i', *SCHEMA)
    fill(node, 10000)
    with node.connect() as slow:
        assert error_of(slow, 'FT.SEARCH', 'i', ENDLESS, 'DIALECT', 2, 'TIMEOUT', 1) == 'Timeout limit was reached'
        slow.send('FT.SEARCH', 'i', ENDLESS, 'DIALECT', 2, 'TIMEOUT', 0)
        wait_for(lambda: node.call('HINCRBY', 'd1', 'n', -1) < 0 < metric(node, 'queued_changes'), 'a write passes the query')
        assert node.call('DBSIZE') == 10000 and slow.is_silent(0.01)
    assert found(node, '@n:[-inf (0]') == ['d1']


def test_the_slow_log_has_each_long_query_once(lab):
    node = lab.node({'slowlog-log-slower-than': 0})
    node.call('FT.CREATE', 'i', *SCHEMA)
    fill(node, 10000)
    profile = node.call('FT.PROFILE', 'i', 'SEARCH', 'QUERY', ENDLESS[:ENDLESS.index('|', 1000)] + '|common', 'SORTBY', 't')[1]
    with node.connect() as client:
        assert error_of(client, 'FT.SEARCH', 'i', ENDLESS, 'DIALECT', 2, 'TIMEOUT', 200) == 'Timeout limit was reached'
    timed_out_us, profiled_us = (each[2] for each in node.call('SLOWLOG', 'GET') if each[3][0] in (b'FT.PROFILE', b'FT.SEARCH'))
    assert timed_out_us >= 180000
    assert profiled_us >= 900 * float(as_dict(as_dict(profile)['Shards'][0])['Total profile time'])


@contextlib.contextmanager
def long_query(node):
    """Changes of the index are queued meanwhile. The document `long` has so many positions that the query does not end."""
    node.call('HSET', 'long', 't', 'common other ' * 100000)
    with node.connect() as slow:
        slow.send('FT.SEARCH', 'i', ENDLESS, 'DIALECT', 2, 'TIMEOUT', 0)
        wait_for(lambda: node.call('HINCRBY', 'd0', 'writes', 1) and metric(node, 'queued_changes') > 1, 'the query runs')
        yield slow


def test_queries_overtake_a_long_one_and_find_every_write(lab):
    busy, calm, rng = lab.node(DEBUG, workers=1), lab.node(), random.Random(1)
    near = ('PARAMS', 2, 'q', vector(20), 'DIALECT', 2)
    queries = [('FT.SEARCH', 'i', 'common|fresh*', 'WITHSCORES', 'RETURN', 1, 'n'), ('FT.TAGVALS', 'i', 'g'),
               ('FT.SEARCH', 'i', '-@g:{g3} @n:[1 40]', 'SORTBY', 'n', 'DESC'),
               ('FT.SEARCH', 'i', '*=>[KNN 5 @v $q]', 'SORTBY', 'n', *near),
               ('FT.AGGREGATE', 'i', '(common)=>[KNN 5 @v $q]', 'ADDSCORES', 'SORTBY', 1, '@n', *near),
               ('FT.AGGREGATE', 'i', '*', 'GROUPBY', 0, 'REDUCE', 'SUM', 1, 'n')]
    for node in busy, calm:
        node.call('FT.CREATE', 'i', *SCHEMA, 'v', 'VECTOR', 'FLAT', 6, 'TYPE', 'FLOAT32', 'DIM', 1, 'DISTANCE_METRIC', 'L2')
        fill(node, 1000)
        for number in range(1, 40):
            node.call('HSET', f'd{number}', 'v', vector(number), 'g', f'g{number}')
    with long_query(busy) as slow:
        calm.call('HSET', 'long', 't', busy.call('HGET', 'long', 't'))
        for number in range(1, 30):
            key = f'd{rng.randrange(10, 30)}'
            write = rng.choice([('DEL', key), ('RENAME', f'd{100 + number}', key), ('HSET', key, 't', f'common fresh{number}'),
                                ('HSET', key, 'n', number, 'g', f'g{number}', 'v', vector(number))])
            for words in write, *queries:
                assert busy.call(*words) == calm.call(*words)
            assert info(busy)['num_docs'] == calm.call('DBSIZE')
        assert busy.call('EVAL', "redis.call('DEL', 'd500') return redis.call('FT.SEARCH', 'i', 'word500')", 0) == [0]
        assert metric(busy, 'queued_changes') > 20 and slow.is_silent(0.01)
        verify(busy)
        assert busy.call('FT.DROPINDEX', 'i', 'DD') == b'OK' and busy.call('DBSIZE') == 0


@pytest.mark.parametrize('has_writes', [False, True])
def test_a_short_query_passes_more_long_ones_than_there_are_threads(lab, has_writes):
    node = lab.node({'search-timeout': 0}, workers=1)
    node.call('FT.CREATE', 'i', *SCHEMA)
    fill(node, 100)
    node.call('HSET', 'long', 't', 'common other ' * 100000)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.connect()) for _ in range(7)]
        for number, slow in enumerate(clients):
            slow.send('FT.SEARCH', 'i', ENDLESS, 'DIALECT', 2)
            wait_for(lambda: metric(node, 'queries') > 2 * number, 'the query has arrived')
            if has_writes:
                node.call('DEL', f'd{number}')
            assert count(node, '@n:[0 99]') == 100 - has_writes * (number + 1)
        assert all(slow.is_silent(0.001) for slow in clients)


def test_unchanged_values_stay_indexed_also_behind_a_long_query(lab):
    busy, calm, rng = lab.node(DEBUG, workers=1), lab.node(DEBUG), random.Random(1)
    values = {'t': ['short', 'walking in the gardens ' * 3, 'running to a garden ' * 3], 'u': ['', 'garden chairs'],
              'g': ['x', 'x,' + 'y' * 50, 'z,' + 'y' * 50], 'n': [1, 2, 3, 4, 'none'], 'language': ['english', 'german'],
              'v': [vector(*[number] * 16) for number in range(2)], 'views': [1, 2]}
    schema = ('LANGUAGE_FIELD', 'language', *SCHEMA, 'u', 'TEXT', 'INDEXMISSING', 'SORTABLE',
              'v', 'VECTOR', 'FLAT', 6, 'TYPE', 'FLOAT32', 'DIM', 16, 'DISTANCE_METRIC', 'L2')
    queries = [('garden|run', 'WITHSCORES'), ('@g:{x}|ismissing(@u)', 'SORTBY', 'u'), ('"running garden" @n:[2 3]',),
               ('*=>[KNN 9 @v $q]', 'PARAMS', 2, 'q', values['v'][0])]

    def write_and_compare(rounds):
        for _ in range(rounds):
            key, field = f'd{rng.randrange(8)}', rng.choice(list(values))
            write = rng.choice([('HDEL', key, field), ('EXPIRE', key, 9999),
                                *[('HSET', key, field, rng.choice(values[field]))] * 6])
            words = ('FT.SEARCH', 'i', *rng.choice(queries), 'NOCONTENT', 'DIALECT', 2)
            assert (busy.call(*write), busy.call(*words)) == (calm.call(*write), calm.call(*words))

    for node in busy, calm:
        node.call('FT.CREATE', 'i', *schema)
        node.call('HSET', 'd0', 'writes', 0)
    for _ in range(20):
        write_and_compare(8)
        verify(calm)
    with long_query(busy):
        calm.call('HSET', 'long', 't', busy.call('HGET', 'long', 't'))
        write_and_compare(80)
    verify(busy, calm)


@pytest.mark.parametrize('is_deleted', [False, True])
def test_a_batch_of_expired_keys_counts_nowhere_before_it_is_removed(lab, is_deleted):
    node, model = lab.node(DEBUG), lab.node()
    for each in node, model:
        each.call('FT.CREATE', 'i', *SCHEMA)
        fill(each, 100 if each is node else 30)
        each.call('HSET', 'long', 't', 'common other ' * 100000)
    node.call('CONFIG', 'SET', 'search-build-indexes', 'no')
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    node.call('EVAL', "for i = 30, 99 do redis.call('PEXPIRE', 'd' .. i, 1) end", 0)
    wait_for(lambda: not node.call('EXISTS', 'd99'), 'the keys have expired')
    query = ('FT.SEARCH', 'i', 'common|word*', 'WITHSCORES', 'RETURN', 1, 'n', 'LIMIT', 0, 100)
    if is_deleted:
        with long_query(node):
            assert node.call('EXISTS', *(f'd{n}' for n in range(30, 100))) == 0
            assert node.call(*query) == model.call(*query)
            node.call('CLIENT', 'KILL', 'TYPE', 'normal')
        wait_for(lambda: metric(node, 'queued_changes') == 0, 'the queue is applied')
    assert node.call(*query) == model.call(*query) and info(node)['num_docs'] == 31 < metric(node, 'documents')
    node.call('CONFIG', 'SET', 'search-build-indexes', 'yes')
    wait_for(lambda: metric(node, 'documents') == 31, 'the documents are removed in the background')
    verify(node)


def test_a_debugged_script_searches_beside_a_long_query(lab):
    node = lab.node()
    node.call('FT.CREATE', 'i', *SCHEMA)
    fill(node, 100)
    with long_query(node), node.connect() as client:
        client.call('SCRIPT', 'DEBUG', 'YES')
        client.call('EVAL', "redis.call('DEL', 'd1') local total = redis.call('FT.SEARCH', 'i', '*', 'LIMIT', 0, 0)[1] "
                    "redis.call('FT.DROPINDEX', 'i', 'DD') return {total, redis.call('DBSIZE')}", 0)
        client.call('continue')
        assert client.read() == [100, 0] and count(node) == 101


@pytest.mark.deep
def test_changes_behind_a_query_have_a_limit(lab):
    node = lab.node(workers=2)
    node.call('FT.CREATE', 'i', *SCHEMA, 'v', 'VECTOR', 'FLAT', 6, 'TYPE', 'FLOAT64', 'DIM', 32768, 'DISTANCE_METRIC', 'L2')
    fill(node, 10000)
    rewrite = "redis.call('HSET', KEYS[1], 'v', struct.pack('d', redis.call('HINCRBY', KEYS[1], 'n', -1)):rep(32768))"
    with long_query(node) as slow, node.connect() as writer:
        queued = []
        while slow.is_silent(0.001) and len(queued) < 20000:
            replies = writer.call_all([('EVAL', rewrite, 1, 'large'), ('INFO', 'modules')] * 100)
            queued += [int(re.search(rb'search_queued_changes:(\d+)', text)[1]) for text in replies[1::2]]
        assert 'changed during the query' in str(slow.read())
    assert 256 <= max(queued) <= 258 and found(node, f'@n:[-inf {-len(queued)}]') == ['large']


@pytest.mark.parametrize('slow_clients', [0, pytest.param(3, marks=pytest.mark.deep)])
def test_a_query_sees_whole_transactions(node, client, slow_clients):
    """Money and a token move between documents, and a document changes its name."""
    total, rng = 500, random.Random(1)
    client.call_all(('HSET', f'd{number}', 'n', 0, 'g', 'token' if number == 0 else '', 't', 'common other ' * 20 * slow_clients)
                    for number in range(total))
    slow_counts = []
    names, holder = [f'd{number}' for number in range(total)], [0]

    def move():
        for _ in range(20):
            giver, holder[0] = holder[0], (holder[0] + rng.randrange(1, total)) % total
            old, names[giver] = names[giver], f'd{rng.random()}'
            writer.call_all([['MULTI'], ['HINCRBY', old, 'n', -giver], ['HSET', old, 'g', ''], ['RENAME', old, names[giver]],
                             ['HINCRBY', names[holder[0]], 'n', giver], ['HSET', names[holder[0]], 'g', 'token'], ['EXEC']])

    def check():
        reply = client.call('FT.SEARCH', 'i', '*', 'SORTBY', 'n', 'LIMIT', 0, total + 1, 'RETURN', 1, 'n')
        balances = [int(fields[1]) for fields in reply[2::2]]
        assert reply[0] == len(balances) == total and sum(balances) == 0 and balances == sorted(balances)
        assert client.call('FT.SEARCH', 'i', '@g:{token}', 'RETURN', 1, 'g')[::2] == [1, [b'g', b'token']]
        assert client.call('FT.AGGREGATE', 'i', '*', 'GROUPBY', 0, 'REDUCE', 'SUM', 1, 'n')[1][1] == b'0'
        return metric(node, 'query_conflicts') >= 10 and len(slow_counts) >= 10 * slow_clients

    def ask_slowly():
        slow_counts.append(count(node, '"common common"|' * rng.randrange(300) + '@g:{token}', 'DIALECT', 2, 'TIMEOUT', 0))
        assert set(slow_counts) == {1}

    with node.connect() as writer, meanwhile(move, *[ask_slowly] * slow_clients):
        assert any(check() for _ in range(5000)), 'no write has overtaken a query'


def test_a_replica_shows_whole_transactions(lab):
    primary, replica = lab.node({'repl-diskless-sync-delay': 0}), lab.node(workers=4)
    replica.follow(primary)
    primary.call('FT.CREATE', 'i', *SCHEMA)
    fill(primary, 50)
    primary.wait_replicated(replica)
    keys = [f'd{number}' for number in range(50)]
    rewrite = [['MULTI'], ['DEL', *keys], *(['HSET', key, 'n', 1] for key in keys), ['EXEC']]
    with primary.connect() as writer, meanwhile(lambda: writer.call_all(rewrite * 4)):
        assert {count(replica) for _ in range(300)} == {50}


def test_a_document_keeps_its_other_values_when_a_field_expires(lab):
    node = lab.node(DEBUG)
    node.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    node.call('FT.CREATE', 'i', *SCHEMA)
    for field in 'gnt':
        node.call('HSET', field, 't', 'walking in the gardens ' * 3, 'g', 'x,' + 'y' * 50, 'n', 1)
        node.call('HPEXPIRE', field, 1, 'FIELDS', 1, field)
    wait_for(lambda: found(node, 'garden') == ['g', 'n'], 'the text has expired')
    assert (sorted(found(node, '@g:{x}')), sorted(found(node, '@n:[1 1]'))) == (['n', 't'], ['g', 't'])
    verify(node)


def test_expired_keys_and_fields_are_not_found_before_they_are_deleted(lab):
    primary, replica = lab.node({**DEBUG, 'repl-diskless-sync-delay': 0}), lab.node(DEBUG)
    replica.follow(primary)
    primary.call('DEBUG', 'SET-ACTIVE-EXPIRE', 0)
    primary.call('FT.CREATE', 'i', *SCHEMA, 'v', 'VECTOR', 'HNSW', 6, 'TYPE', 'FLOAT32', 'DIM', 1, 'DISTANCE_METRIC', 'L2')
    for number in range(5):
        primary.call('HSET', f'd{number}', 'g', 'x', 'v', vector(number))
    primary.call('HPEXPIRE', 'd1', 20, 'FIELDS', 2, 'g', 'v')
    primary.call('HPEXPIRE', 'd2', 20, 'FIELDS', 1, 'g')
    primary.call('PEXPIRE', 'd0', 20)
    primary.wait_replicated(replica)
    wait_for(lambda: not replica.call('EXISTS', 'd0'), 'the key has expired')
    for node in replica, primary:
        assert found(node, '@g:{x}') == ['d3', 'd4'] and info(node)['num_docs'] == 3
        assert node.call('FT.SEARCH', 'i', '*=>[KNN 2 @v $q]', 'PARAMS', 2, 'q', vector(0), 'DIALECT', 2, 'RETURN', 1, 'g') == [
            2, b'd2', [], b'd3', [b'g', b'x']]
        assert node.call('DBSIZE') == 5
        verify(node)
