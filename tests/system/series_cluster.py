"""Labelled series and queries on them, for the tests of the fan-out."""
from resp import slot_of

FILTER = 'kind=fixed'
TAGGED = ['{tag}%d' % number for number in range(6)]
TAGGED_SLOT = slot_of('tag')
KEYS = ['s:%d' % number for number in range(24)] + TAGGED
QUERIES = [
    ('TS.QUERYINDEX', FILTER),
    ('TS.MGET', 'WITHLABELS', 'FILTER', FILTER),
    ('TS.MRANGE', '-', '+', 'FILTER', FILTER),
    ('TS.MREVRANGE', 15, 85, 'AGGREGATION', 'twa', 25, 'FILTER', FILTER, 'room!=0'),
    *[('TS.MRANGE', '-', '+', 'FILTER', FILTER, 'GROUPBY', 'room', 'REDUCE', reducer) for reducer in ('sum', 'count', 'avg')],
]


def fill(client):
    client.call_all([('TS.ADD', key, time, number * time % 97, 'LABELS', 'kind', 'fixed', 'room', number % 3)
                     for number, key in enumerate(KEYS) for time in range(10, 110, 10)])


def answers(client):
    return [client.call(*query) for query in QUERIES]


def filled_server(lab, options=None):
    node = lab.node(options)
    with node.connect() as client:
        fill(client)
    assert len(node.call(*QUERIES[0])) == len(KEYS)
    return node


def open_slot(source, target, slot):
    target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id)


def migrate(source, target, key, *options):
    assert source.call('MIGRATE', '127.0.0.1', target.port, key, 0, 20000, *options) == b'OK'


def finish_move(source, target, slot):
    while keys := source.call('CLUSTER', 'GETKEYSINSLOT', slot, 1):
        migrate(source, target, keys[0], 'REPLACE')
    for node in (target, source):
        node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id)
