"""Search indexes over the keys that the other clients write, with documents and queries of their own."""
import json
import struct

from commands import TAGS

WORDS = ['red', 'apples', 'garden', 'running', 'compressible', 'text', 'y' * 300]
DEFINITIONS = {
    # No value fails to be a text or a tag, so this one has every hash.
    'hashes': ['SCHEMA', 'a', 'TEXT', 'b', 'TAG', 'SORTABLE', 1, 'TEXT', 'INDEXMISSING', 'money', 'AS', 'c', 'TAG'],
    'typed': ['PREFIX', 3, *TAGS[:3], 'FILTER', 'exists(@a)', 'SCHEMA', 'a', 'TEXT', 'b', 'TAG', 'c', 'NUMERIC',
              'v', 'VECTOR', 'HNSW', 6, 'TYPE', 'FLOAT32', 'DIM', 2, 'DISTANCE_METRIC', 'COSINE'],
    'documents': ['ON', 'JSON', 'SCHEMA', '$.b.a', 'AS', 'a', 'TEXT', '$.d', 'AS', 'b', 'TAG', '$..c', 'AS', 'c', 'NUMERIC'],
}
QUERIES = ['*', 'red|garden', '-apple', 'co*', '"red apples"', '@b:{red|false}', '@c:[0 7]', '*=>[KNN 5 @v $q]']


def vector(rng):
    return struct.pack('<2f', rng.random(), rng.random())


def write(rng, tag, features):
    key, text = tag + b'hash:%d' % rng.randrange(40), ' '.join(rng.choices(WORDS, k=3))
    lines = [['HSET', key, 'a', text, 'b', rng.choice(WORDS), 'c', rng.randrange(9), 'v', vector(rng)]] * 4
    lines.append(['PEXPIRE', key, rng.randrange(1, 300)])
    if 'JSON and sketches' in features:
        lines.append(['JSON.SET', key.replace(b'hash', b'json'), '$', json.dumps({'b': {'a': text}, 'c': 1, 'd': False})])
    return rng.choice(lines)


def query(rng, index):
    start = [index, rng.choice(QUERIES), 'PARAMS', 2, 'q', vector(rng), 'DIALECT', rng.choice([2, 3]),
             'TIMEOUT', rng.choice([1, 500])]
    return rng.choice([
        ['FT.SEARCH', *start, 'SORTBY', rng.choice('abc'), 'LIMIT', 0, 3], ['FT.SEARCH', *start, 'RETURN', 1, 'a', 'HIGHLIGHT'],
        ['FT.AGGREGATE', *start, 'GROUPBY', 1, '@b', 'REDUCE', 'SUM', 1, '@c', 'WITHCURSOR', 'COUNT', 1, 'MAXIDLE', 100],
        ['FT.TAGVALS', index, 'b'], ['FT.INFO', index]])


def batch(rng, features):
    """Returns a hash tag, and commands for its slot."""
    tag, index = rng.choice(TAGS), rng.choice(list(DEFINITIONS))
    lines = [write(rng, tag, features) for _ in range(5)] + [query(rng, index)]
    if rng.random() < 0.1:
        lines = [['MULTI'], *rng.sample(lines, len(lines)), ['EXEC']]
    if rng.random() < 0.15:
        lines.append(rng.choice([['FT.CREATE', index, *DEFINITIONS[index]]] * 6 + [
            ['FT.DROPINDEX', index], ['FT.ALTER', index, 'SCHEMA', 'ADD', 2, 'TAG']]))
    return tag, lines


def assert_all_hashes_are_found(connection, database, data):
    """`data` is that of contents.read, for all shards. Returns whether the database has the index."""
    connection.call('SELECT', database)
    if b'hashes' not in connection.call('FT._LIST'):
        return False
    total, *keys = connection.call('FT.SEARCH', 'hashes', '*', 'NOCONTENT', 'LIMIT', 0, 10 ** 6, 'TIMEOUT', 0)
    missing = {key for (name, key), value in data.items() if name == f'db{database}' and value['type'] == b'hash'} - set(keys)
    assert total == len(set(keys)) and not missing, f'the index of database {database} counts {total}, and lacks {missing}'
    return True
