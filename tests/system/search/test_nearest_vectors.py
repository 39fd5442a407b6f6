"""HNSW finds what FLAT finds, under any filter, while its graph is being built and after most vectors were replaced."""
import random

import pytest

from harness import wait_for
from searching import found, metric, vector

DIM = 32
SHAPE = ('TYPE', 'FLOAT32', 'DIM', DIM, 'DISTANCE_METRIC', 'COSINE')


@pytest.mark.parametrize('total', [3000, pytest.param(30000, marks=pytest.mark.deep)])
def test_filters_leave_recall_and_the_number_of_results_whole(lab, total):
    rng = random.Random(1)
    centres = [[rng.gauss(0, 1) for _ in range(DIM)] for _ in range(20)]
    filters = {'*': total, '@n:[0 (%d]' % (total // 2): total // 2, '@n:[0 (%d]' % (total // 100): total // 100, '@n:[7 9]': 3,
               '-@g:{c0}': total - total // 20, '@g:{c5}': total // 20}

    def near(cluster):
        return vector(*(x + rng.random() for x in centres[cluster]))

    def check(client):
        for condition, matches in filters.items():
            common = 0
            for _ in range(8):
                options = ('PARAMS', 2, 'q', near(0), 'DIALECT', 2)
                graph, flat = (set(found(client, f'({condition})=>[KNN 10 @{name} $q]', *options)) for name in ('graph', 'flat'))
                assert len(graph) == len(flat) == min(10, matches)
                common += len(graph & flat)
            assert common >= 0.95 * 8 * min(10, matches), condition

    node = lab.node()
    with node.connect() as client:
        client.call('FT.CREATE', 'i', 'SCHEMA', 'n', 'NUMERIC', 'g', 'TAG', 'v', 'AS', 'flat', 'VECTOR', 'FLAT', 6, *SHAPE,
                    'v', 'AS', 'graph', 'VECTOR', 'HNSW', 8, *SHAPE, 'EF_CONSTRUCTION', 64)
        for kept in (0, total // 10):
            client.call_all([('HSET', i, 'n', i, 'g', f'c{i % 20}', 'v', near(i % 20)) for i in range(kept, total)])
            check(client)
            wait_for(lambda: metric(node, 'unlinked_vectors') == 0, 'the graph', 300)
            check(client)
