"""Timeouts, rewrites and restarts, at sizes at which users of search have met trouble."""
import random
import time

import pytest

from forwarding import pipeline
from harness import wait_for
from resp import ReplyError
from searching import count, fill, found, info, metric, vector

pytestmark = pytest.mark.deep
PATIENT = {'search-timeout': 0}


def test_a_timeout_on_a_million_documents_gives_an_error_or_the_whole_answer(lab):
    node, total = lab.node(PATIENT, workers=1), 1000000
    node.call('FT.CREATE', 'i', 'SCHEMA', 'g', 'TAG', 'n', 'NUMERIC')
    fill(node, total)
    summing = ('FT.AGGREGATE', 'i', '*', 'GROUPBY', 0, 'REDUCE', 'SUM', 1, 'n', 'AS', 'sum')
    answers = {('FT.SEARCH', 'i', '*', 'LIMIT', 0, 0): [total],
               ('FT.SEARCH', 'i', '-@g:{g9}', 'SORTBY', 'n', 'DESC', 'NOCONTENT', 'LIMIT', 0, 1): [900000, b'd999998'],
               summing: [1, [b'sum', b'499999500000']]}
    with node.connect(timeout=120) as client, node.connect() as other:
        for query, whole in answers.items():
            for reply in pipeline(client, [(*query, 'TIMEOUT', ms) for ms in (1, 1, 1, 10, 100)]):
                assert str(reply) == 'Timeout limit was reached' if isinstance(reply, ReplyError) else reply == whole
        client.send(*summing)
        assert [other.call('GET', 'none') for _ in range(20)] == [None] * 20 and client.is_silent(0.001)
        assert client.read() == answers[summing]


def test_rewritten_documents_leave_neither_garbage_nor_other_scores(lab):
    node, total = lab.node(PATIENT), 100000
    schema = ('SCHEMA', 't', 'TEXT', 'NOSTEM', 'g', 'TAG')
    rewrite = ("for i = ARGV[1], ARGV[1] + 4999 do "
               "redis.call('HSET', i, 'g', ARGV[2] .. 'x' .. i, 't', 'common w' .. (i + ARGV[2]) % 100) end")
    node.call('FT.CREATE', 'i', *schema)
    empty = node.used_memory()
    with node.connect(timeout=120) as client:
        client.call_all(('EVAL', rewrite, 0, first, turn) for turn in range(21) for first in range(0, total, 5000))
        rewritten = metric(node, 'used_memory_indexes')
        client.call('FT.CREATE', 'fresh', *schema)
        old, fresh = (client.call('FT.SEARCH', index, 'common w7', 'WITHSCORES') for index in ('i', 'fresh'))
        assert old == fresh and old[0] == total // 100
        assert rewritten < 1.5 * (metric(node, 'used_memory_indexes') - rewritten)
        client.call_all(('DEL', *range(first, first + 5000)) for first in range(0, total, 5000))
    assert metric(node, 'used_memory_indexes') < 10000
    wait_for(lambda: node.used_memory() < empty + rewritten / 4, 'the memory has returned')


def test_a_restart_with_many_vectors_serves_before_their_graph_is_built(lab):
    node, total, rng = lab.node(PATIENT, workers=2), 200000, random.Random(1)
    vectors = [vector(*(rng.random() for _ in range(4))) for _ in range(total)]

    def seconds_of_restart():
        node.call('SAVE')
        began = time.monotonic()
        node.restart()
        assert node.call('GET', 'none') is None
        return time.monotonic() - began

    with node.connect(timeout=120) as client:
        client.call_all(('HSET', number, 'v', each) for number, each in enumerate(vectors))
    plain_s = seconds_of_restart()
    node.call('FT.CREATE', 'i', 'SCHEMA', 'v', 'VECTOR', 'HNSW', 6, 'TYPE', 'FLOAT32', 'DIM', 4, 'DISTANCE_METRIC', 'L2')
    print(f'GET is served after {seconds_of_restart():.2f} s, and without an index after {plain_s:.2f} s')
    with node.connect(timeout=120) as client:
        assert info(client)['num_docs'] == count(client) == total and metric(node, 'unlinked_vectors') > 0
        for number in rng.sample(range(total), 20):
            nearest = found(client, '*=>[KNN 10 @v $q]', 'PARAMS', 2, 'q', vectors[number], 'DIALECT', 2)
            assert len(nearest) == 10 and nearest[0] == str(number)
