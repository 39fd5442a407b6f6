"""Arguments that fit the commands of JSON and the sketches, by the prefix of their names, and values to begin with."""
import json

DOCUMENT = {'a': [1, 2.5, 'x', {'a': True}], 'b': {'a': 'text', 'c': None}, 'c': 7, 'd': False}
LARGE = {**DOCUMENT, 'a': [DOCUMENT] * 700, 'b': {f'm{number}': [number, 'y' * 40] for number in range(900)}}
PATHS = ['$', '.', '$.a', '$.a', '.b', '$.b.a', '$.b.m7', '$.c', 'd', '$.e', '$.*', '$.a[0]', '$.a[-1]', '$.a[1:3]', '$..c',
         '$.b..a', '$.a[?(@.c>1)].d', '$["a","c"]']
TEXTS = ['1', '-2.5', '1e300', 'null', 'true', '"é\\n"', '[]', '{}', '[1,[2]]', '{"a":null,"e":{"a":1}}', json.dumps(DOCUMENT)]
SHARES = ['0.01', '0.1', '0.5']
VALUES = {prefix: {name: [str(value).encode() for value in values] for name, values in named.items()} for prefix, named in {
    'json': {'path': PATHS, 'value': TEXTS, 'number': TEXTS[:3]},
    'bf': {'error': SHARES, 'expansion': [1, 2], 'capacity': [2, 100, 50000]},
    'cf': {'expansion': [0, 1], 'capacity': [8, 100, 50000]},
    'cms': {'error': SHARES, 'probability': SHARES, 'width': [20, 9000], 'depth': [3]},
    'topk': {'decay': ['0.9', '1'], 'width': [4, 9000], 'depth': [3]},
    'tdigest': {'quantile': SHARES, 'low': [0, 0.1], 'high': [0.9, 1]},
    'ts': {'timestamp': [1, 7, 25, 90, 4000, 9000, '*'], 'from': ['-', 0, 7, 3000], 'to': [9, 90, 5000], 'value': [1, 2.5, 'nan'],
           'aggregator': ['sum', 'min', 'twa', 'var.s', 'last', 'countnan'], 'duration': [10, 1000], 'alignment': [0, 3],
           'retention': [0, 50, 6000], 'size': [48, 4096], 'label': ['k', 'n'], 'filter': ['k=1', 'k=(1,2.5)', 'n='],
           'reducer': ['sum', 'max'], 'position': ['-', '~'], 'milliseconds': [1, 3], 'min-count': [1, 2], 'max-count': [9],
           'max-time-diff': [0, 9]},
}.items()}


def opening(prefix, key, is_large):
    """Most commands do nothing to a missing key. A large value is saved and moved in parts."""
    return {
        'json': [['JSON.SET', key, '$', json.dumps(LARGE if is_large else DOCUMENT)]],
        'bf': [['BF.INSERT', key, 'CAPACITY', 90000 if is_large else 4, 'ITEMS', 'a', 'b']],
        'cf': [['CF.INSERT', key, 'CAPACITY', 90000 if is_large else 8, 'ITEMS', 'a', 'b']],
        'cms': [['CMS.INITBYDIM', key, 9000 if is_large else 20, 3], ['CMS.INCRBY', key, 'a', 2]],
        'topk': [['TOPK.RESERVE', key, 3, 9000 if is_large else 4, 3, '0.9'], ['TOPK.ADD', key, 'a', 'b']],
        'tdigest': [['TDIGEST.CREATE', key, 'COMPRESSION', 1000 if is_large else 5], ['TDIGEST.ADD', key, *range(30)]],
        'ts': [['TS.CREATE', key, 'LABELS', 'k', 1],
               *(['TS.MADD', *(word for at in range(first, first + 30) for word in (key, at, at % 7))]
                 for first in range(0, 4500 if is_large and prefix == 'ts' else 30, 30))],
    }[prefix]
