"""Keys of the types that Redis has in modules, for the tests of what is around the types."""
import json

TYPES = {'doc': 'ReJSON-RL', 'bloom': 'MBbloom--', 'cuckoo': 'MBbloomCF', 'cms': 'CMSk-TYPE', 'topk': 'TopK-TYPE',
         'digest': 'TDIS-TYPE', 'series': 'TSDB-TYPE'}


def creations(prefix='', size=100):
    document = json.dumps({'n': 0, 'items': ['item number %d' % i for i in range(size // 10)]})
    return [('JSON.SET', prefix + 'doc', '$', document), ('BF.RESERVE', prefix + 'bloom', '0.001', size),
            ('CF.RESERVE', prefix + 'cuckoo', size), ('CMS.INITBYDIM', prefix + 'cms', size // 4, 3),
            ('TOPK.RESERVE', prefix + 'topk', 3, size // 10, 3, '0.9'), ('TDIGEST.CREATE', prefix + 'digest'),
            ('TS.CREATE', prefix + 'series', 'DUPLICATE_POLICY', 'SUM', 'LABELS', 'k', 'v')]


def changes(prefix='', number=1):
    return [('JSON.NUMINCRBY', prefix + 'doc', '$.n', number), ('BF.ADD', prefix + 'bloom', number),
            ('CF.ADD', prefix + 'cuckoo', number), ('CMS.INCRBY', prefix + 'cms', number, 2),
            ('TOPK.ADD', prefix + 'topk', number), ('TDIGEST.ADD', prefix + 'digest', number),
            ('TS.ADD', prefix + 'series', number, number)]


def fill(client, prefix='', size=100):
    for words in creations(prefix, size) + changes(prefix):
        client.call(*words)


def payloads(client, prefix=''):
    return {name: client.call('DUMP', prefix + name) for name in TYPES}
