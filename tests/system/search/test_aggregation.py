"""FT.AGGREGATE, its cursors and FT.HYBRID, beyond the recorded replies."""
import random
import shlex
import statistics

import pytest

from forwarding import error_of, forwarding_cluster, move_slots, plain
from harness import wait_for
from searching import DEBUG, as_dict, fill, vector

CREATE = 'FT.CREATE i PREFIX 1 d SCHEMA t TEXT g TAG n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2'.split()
TARGET = ('PARAMS', 2, 'q', vector(1, 2), 'DIALECT', 2)
QUERIES = [(command, 'i', *words, *TARGET) for command, *words in map(shlex.split, [
    'FT.AGGREGATE * LOAD * LIMIT 17 5',
    'FT.AGGREGATE * LOAD 2 @__key t SORTBY 2 @g DESC LIMIT 30 20 FILTER @n>0',
    'FT.AGGREGATE red ADDSCORES SCORER BM25STD.NORM FILTER @__score>0.8 LOAD 1 @__key',
    'FT.AGGREGATE "*=>[KNN 25 @v $q AS far]" FILTER @n>0 GROUPBY 1 @g REDUCE TOLIST 1 @far REDUCE FIRST_VALUE 1 @n',
    'FT.AGGREGATE * GROUPBY 1 @g REDUCE SUM 1 n REDUCE STDDEV 1 n REDUCE QUANTILE 2 n 0.9 REDUCE COUNT_DISTINCTISH 1 t',
    'FT.AGGREGATE * APPLY "split(@t, \' \')" AS word GROUPBY 2 @word @g REDUCE COUNT 0 AS c GROUPBY 1 @word REDUCE MAX 1 c',
    'FT.HYBRID SEARCH red VSIM @v $q',
    'FT.HYBRID SEARCH red|sour SCORER BM25STD.NORM VSIM @v $q KNN 2 K 30 FILTER -@g:{x} COMBINE LINEAR 4 ALPHA 1 BETA 2 LOAD *',
    'FT.HYBRID SEARCH * VSIM @v $q RANGE 2 RADIUS 4 FILTER 3 @g:{y} POLICY BATCHES GROUPBY 1 @g REDUCE SUM 1 @__score',
    'FT.HYBRID SEARCH sour VSIM @v $q RANGE 2 RADIUS 0.00001 COMBINE RRF 2 WINDOW 5'])]


def documents():
    rng = random.Random(1)
    return [('HSET', f'd{i}', 'n', rng.uniform(-1, 1) * 10 ** rng.randrange(18), 'g', rng.choice('xyz'),
             't', ' '.join(rng.choices(['red', 'green', 'sour'], k=3)), 'v', vector(rng.randrange(5), rng.randrange(5)))
            for i in range(200)]


def indexed(node, total=20):
    client = node.connect()
    client.call(*CREATE)
    fill(client, total)
    return client


def open_cursor(client, *options):
    return client.call('FT.AGGREGATE', 'i', '*', 'LOAD', '*', 'WITHCURSOR', 'COUNT', 1, *options)[1]


def test_a_cluster_aggregates_and_fuses_as_one_server_does(lab):
    cluster, model = forwarding_cluster(lab, 3, 0), lab.node()
    with plain(cluster.nodes[0]) as client, model.connect() as alone:
        assert client.call_all([CREATE, *documents()]) == alone.call_all([CREATE, *documents()])
    for query in QUERIES:
        end = -1 if query[0] == 'FT.HYBRID' else None  # The time that it took.
        wanted = model.call(*query)[:end]
        assert len(wanted[3] if end else wanted[1:]) >= 3, query
        for node in cluster.nodes:
            assert node.call(*query)[:end] == wanted, query
    row = cluster.nodes[1].call(*'FT.AGGREGATE i * GROUPBY 0 REDUCE STDDEV 1 n AS spread'.split())[1]
    assert float(row[1]) == pytest.approx(statistics.stdev(words[3] for words in documents()), rel=1e-11)


def test_a_cursor_is_read_at_any_node_while_its_documents_move_and_change(lab):
    cluster = forwarding_cluster(lab, 3, 1, {'cluster-node-timeout': 15000})
    primaries = cluster.primaries()
    holder = next(node for node in cluster.nodes if node not in primaries)
    with plain(primaries[0]) as client:
        client.call_all([CREATE, *documents()])
        wait_for(lambda: holder.call('FT._LIST'), 'the definition on the replica')
        (_, *rows), cursor = holder.call('FT.AGGREGATE', 'i', '*', 'LOAD', 1, '@__key', 'WITHCURSOR', 'COUNT', 16)
        assert 0 < cursor < 2 ** 53
        move_slots(cluster, cluster.owner_of(0), cluster.owner_of(16383), 0, 500)
        client.call('DEL', 'd99')
        for node in cluster.nodes * 2:
            (_, *page), cursor = node.call('FT.CURSOR', 'READ', 'i', cursor)
            rows += page
        assert cursor == 0 and [key.decode() for _, key in rows] == sorted(words[1] for words in documents())

        deleted, lost = open_cursor(holder), open_cursor(holder)
        assert client.call('FT.CURSOR', 'DEL', 'i', deleted) == b'OK'
        assert error_of(client, 'FT.CURSOR', 'READ', 'i', deleted) == f'Cursor not found, id: {deleted}'
        holder.kill()
        assert 'run the query again' in error_of(client, 'FT.CURSOR', 'READ', 'i', lost)


def test_steps_compute_with_the_first_match_where_load_shows_an_array(lab):
    node = lab.node()
    node.call(*'FT.CREATE i ON JSON SCHEMA $.n[*] AS n NUMERIC $.g AS g TAG SORTABLE'.split())
    node.call('JSON.SET', 'a', '$', '{"n": [10, 1], "g": "X"}')
    node.call('JSON.SET', 'b', '$', '{"n": [9], "g": "X"}')

    def rows(steps):
        return [b' '.join(row) for row in node.call('FT.AGGREGATE', 'i', '*', *steps.split(), 'DIALECT', 3)[1:]]
    assert rows('LOAD 1 @n SORTBY 1 @n') == [b'n [9]', b'n [10,1]']
    assert rows('LOAD 3 $.n[*] AS m LIMIT 0 2 FILTER @m>9 APPLY @m*2 AS twice') == [b'm [10,1] twice 20']
    assert rows('LOAD 1 @n APPLY @n+1 AS n FILTER @n==10') == [b'n 10']
    grouped = rows('LOAD 2 @n @g FILTER @g=="X" GROUPBY 1 @g REDUCE COUNT 0 AS c REDUCE SUM 1 n AS s FILTER @s>0')
    assert grouped == [b'g X c 2 s 19']


def test_a_cursor_belongs_to_its_user_and_its_index(lab):
    node = lab.node()
    with indexed(node) as admin, node.connect() as ann:
        admin.call_all([('ACL', 'SETUSER', 'ann', 'on', '>pw', '~d*', '+@search'), ('FT.ALIASADD', 'alias', 'i'),
                        ('FT.CREATE', 'other', *CREATE[2:])])
        ann.call('AUTH', 'ann', 'pw')
        cursor = open_cursor(ann)
        assert 'not found' in error_of(admin, 'FT.CURSOR', 'READ', 'i', cursor)
        assert 'does not exist' in error_of(admin, 'FT.CURSOR', 'DEL', 'i', cursor)
        assert 'not found' in error_of(ann, 'FT.CURSOR', 'READ', 'other', cursor)
        assert as_dict(ann.call('FT.CURSOR', 'READ', 'alias', cursor)[0][1])['n'] == b'1'
        admin.call('ACL', 'SETUSER', 'ann', 'resetkeys', '~d1')
        assert error_of(ann, 'FT.CURSOR', 'READ', 'i', cursor).startswith('NOPERM')


def test_cursors_are_limited_and_end_with_their_index(lab):
    with indexed(lab.node()) as client:
        cursors = [open_cursor(client) for _ in range(128)]
        assert 'Too many cursors' in error_of(client, 'FT.AGGREGATE', 'i', '*', 'WITHCURSOR', 'COUNT', 1)
        assert client.call_all([('MULTI',), ('FT.CURSOR', 'DEL', 'i', cursors[0]), ('EXEC',)])[-1] == [b'OK']
        assert open_cursor(client) != 0
        client.call_all([('FT.DROPINDEX', 'i'), CREATE])
        assert 'not found' in error_of(client, 'FT.CURSOR', 'READ', 'i', cursors[1])
        assert open_cursor(client) != 0


def test_a_cursor_runs_the_steps_that_follow_a_limit(lab):
    with plain(forwarding_cluster(lab, 3, 0, {'cluster-node-timeout': 60000}).nodes[0]) as client:
        client.call(*CREATE)
        client.call_all(('HSET', f'd{i}', 'n', i % 70, 'g', i % 7, 'v', vector(i, 0), 'blob', bytes(3000)) for i in range(300))
        for query in '*', '*=>[KNN 200 @v $q]':
            for steps in ('SORTBY 1 @n MAX 999 APPLY @n*2 AS m', 'SORTBY 2 @n DESC LIMIT 30 150 FILTER @n%2',
                          'LIMIT 0 99 FILTER 0', 'LIMIT 5 90 SORTBY 1 @g LIMIT 10 50',
                          'LIMIT 0 150 GROUPBY 1 @n REDUCE FIRST_VALUE 1 @g'):
                words = ('FT.AGGREGATE', 'i', query, 'LOAD', '*', *steps.split(), *TARGET)
                rows, cursor = client.call(*words, 'WITHCURSOR', 'COUNT', 40)
                if cursor != 0:
                    rest, cursor = client.call('FT.CURSOR', 'READ', 'i', cursor, 'COUNT', 300)
                    rows += rest[1:]
                assert (rows, cursor) == (client.call(*words), 0), steps


def test_an_abandoned_cursor_gives_its_memory_back(lab):
    node = lab.node(DEBUG)
    node.call('DEBUG', 'DISK-FAULT', 'EROFS', 'open', 1, '*')  # Otherwise the rows go to a file.

    def used_mb():
        return int(node.info('memory')['used_memory']) >> 20

    with indexed(node) as client:
        client.call_all([('HSET', f'd{i}', 'blob', bytes(1 << 20)) for i in range(20)])
        before = used_mb()
        kept = open_cursor(client)
        assert used_mb() > before + 10
        assert len(client.call('FT.CURSOR', 'READ', 'i', kept, 'COUNT', 100)[0][1:]) == 4
        client.call('FT.CURSOR', 'DEL', 'i', kept)
        abandoned = open_cursor(client, 'MAXIDLE', 50)
        wait_for(lambda: used_mb() < before + 10, 'the memory of the cursor')
        assert 'not found' in error_of(client, 'FT.CURSOR', 'READ', 'i', abandoned)


def test_aggregations_beyond_a_limit_are_refused_with_the_reason(lab):
    with indexed(lab.node({'search-max-search-results': 15})) as client:
        for steps, reason in [
                ('', 'more than 15 rows'),
                ('FILTER 1 ' * 1025, 'more than 1024 steps'),
                ('LOAD 4096' + ' n' * 4096, 'more than 4096 columns'),
                ('SORTBY 64' + ' @n' * 64, 'more than 64 columns'),
                ('FILTER ' + '+'.join(f'@f{i}' for i in range(257)), 'more than 256 fields'),
                ('APPLY format("%s%s",@t,@t) AS t ' * 40, 'for one row exceed'),
                ('GROUPBY 0 REDUCE RANDOM_SAMPLE 2 n 1001', 'up to 1000'),
                ('GROUPBY 0 REDUCE COLLECT 0', 'COLLECT is not supported'),
                ('APPLY matched_terms()', 'matched_terms is not supported'),
                ('APPLY case(@n<19,1,@t*2)', 'not a number'),
                ('APPLY split("a,b") AS k GROUPBY 60 ' + ' '.join(['@k'] * 60), 'more than once'),
                (''.join(f'APPLY split("a,a") AS k{i} ' for i in range(60)) + 'TIMEOUT 20 GROUPBY 60 '
                 + ' '.join(f'@k{i}' for i in range(60)), 'imeout')]:
            assert reason in error_of(client, 'FT.AGGREGATE', 'i', '*', *steps.split())
        assert open_cursor(client) != 0


def test_sortby_without_fields_keeps_all_rows(lab):
    client = indexed(lab.node(), 25)

    def numbers(*steps):
        return [int(as_dict(row)['n']) for row in client.call('FT.AGGREGATE', 'i', '*', 'LOAD', 1, 'n', *steps)[1:]]
    assert numbers('SORTBY', 0) == numbers() and len(numbers()) == 25
    assert numbers('SORTBY', 0, 'MAX', 12) == numbers('SORTBY', 0, 'LIMIT', 0, 12) == numbers()[:12]
    assert numbers('SORTBY', 2, '@n', 'DESC', 'MAX', 20, 'SORTBY', 0) == list(range(24, 4, -1))
    assert len(numbers('GROUPBY', 1, '@n', 'SORTBY', 0)) == 25


def test_sortable_lowers_the_case_only_in_hashes(lab):
    with lab.node().connect() as client:
        client.call_all([('FT.CREATE', 'hashes', 'SCHEMA', 'a', 'TAG', 'SORTABLE', 'b', 'TAG', 'CASESENSITIVE', 'SORTABLE'),
                         ('FT.CREATE', 'json', 'ON', 'JSON', 'SCHEMA', '$.a', 'AS', 'a', 'TAG', 'SORTABLE', '$.a', 'AS', 'b',
                          'TEXT', 'SORTABLE'),
                         ('HSET', 'h', 'a', 'Oslo', 'b', 'Oslo'), ('JSON.SET', 'j', '$', '{"a":"Oslo"}')])
        rows = [client.call('FT.AGGREGATE', index, '*', 'GROUPBY', 2, '@a', '@b')[1] for index in ('hashes', 'json')]
        assert rows == [[b'a', b'oslo', b'b', b'Oslo'], [b'a', b'Oslo', b'b', b'Oslo']]
