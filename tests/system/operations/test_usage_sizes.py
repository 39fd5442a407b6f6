"""The reports by pattern and key, for values whose elements differ greatly in size."""
import pytest

from test_usage import patterns, report, scan


def exact_bytes(node, pattern):
    return sum(node.connect().call_all([('MEMORY', 'USAGE', key, 'SAMPLES', 0) for key in scan(node, pattern)]))


@pytest.mark.parametrize('order', [1, -1], ids=['growing', 'shrinking'])
@pytest.mark.parametrize('append', [('RPUSH', 'queue'), ('XADD', 'queue', '*', 'body')], ids=['list', 'stream'])
def test_a_queue_whose_messages_have_changed_in_size(lab, append, order):
    node = lab.node()
    node.connect().call_all([(*append, 'x' * size) for size in ([5000] * 400 + [50_000] * 200)[::order]])
    exact = exact_bytes(node, 'queue')
    assert exact > 12_000_000
    assert patterns(node)[b'queue']['bytes'] == pytest.approx(exact, rel=0.1)
    assert report(node, 'TOP')[0]['bytes'] == pytest.approx(exact, rel=0.1)


@pytest.mark.parametrize('field_count, factor', [(30, 1.01), (100, 1.01)])
def test_hashes_with_the_same_fields_of_which_one_is_long(lab, field_count, factor):
    node = lab.node({'hash-seed': 'sizes'})
    short = [word for i in range(field_count) for word in (f'field{i}', i)]
    node.call('HSET', 'job:0', 'data', 'x' * 20_000, *short)
    node.connect().call_all([('COPY', 'job:0', f'job:{i}') for i in range(1, 1000)])
    exact = exact_bytes(node, 'job:*')
    assert patterns(node)[b'job:*']['bytes'] == pytest.approx(exact, rel=0.2)
    sampled = sum(node.connect().call_all([('MEMORY', 'USAGE', f'job:{i}') for i in range(1000)]))
    assert exact / factor < sampled < exact * factor


def test_one_long_field_of_a_large_hash_is_always_counted(lab):
    node = lab.node()
    node.call('HSET', 'job:0', 'data', 'x' * 20_000, *[word for i in range(150) for word in (f'field{i}', i)])
    node.connect().call_all([('COPY', 'job:0', f'job:{i}') for i in range(1, 1000)])
    sizes = node.connect().call_all([('MEMORY', 'USAGE', f'job:{i}') for i in range(1000)])
    assert min(sizes) > 20_000


def test_every_group_of_a_stream_is_counted(lab):
    node = lab.node()
    node.connect().call_all([('XGROUP', 'CREATE', 'queue', f'group{i:04}', 0, 'MKSTREAM') for i in range(2000)])
    before = node.call('MEMORY', 'USAGE', 'queue')
    assert before == exact_bytes(node, 'queue')
    node.call('XGROUP', 'CREATECONSUMER', 'queue', 'group0001', 'consumer')
    assert node.call('MEMORY', 'USAGE', 'queue') == exact_bytes(node, 'queue') > before
