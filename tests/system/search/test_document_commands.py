"""FT.ADD and FT.DEL are forms of HSET and DEL."""
import pytest

from forwarding import error_of, forwarding_cluster, plain
from searching import DEBUG, as_dict, count, found, verify

CREATE = ('FT.CREATE', 'i', 'PREFIX', 1, 'd', 'SCHEMA', 't', 'TEXT', 'g', 'TAG')


@pytest.fixture(scope='module')
def node(module_lab):
    return module_lab.node({**DEBUG, 'notify-keyspace-events': 'KA'}, workers=2)


@pytest.fixture
def client(node):
    with node.connect() as connection:
        connection.call('FLUSHALL')
        connection.call(*CREATE)
        yield connection
        verify(node)


def test_a_client_library_adds_replaces_and_deletes_documents(node, client):
    index = node.client().ft('i')
    index.add_document('d1', t='red sofa', g='soft')
    client.call('EXPIRE', 'd1', 1000)
    index.add_document('d1', partial=True, no_create=True, language='English', t='blue sofa')
    assert found(client, 'blue @g:{soft}') == ['d1'] and client.call('TTL', 'd1') > 0
    index.add_document('d1', replace=True, t='chair')
    assert client.call('HGETALL', 'd1') == [b't', b'chair'] and client.call('TTL', 'd1') == -1
    index.add_document('d2', replace=True, t='chair')
    assert [index.delete_document('d1'), index.delete_document('d1'),
            index.delete_document('d2', delete_actual_document=True)] == [1, 0, 1]
    assert client.call('DBSIZE') == 0


def test_options_are_stored_in_the_fields_that_the_index_names(client):
    client.call('FT.CREATE', 'j', 'SCORE_FIELD', 's', 'LANGUAGE_FIELD', 'l', 'PAYLOAD_FIELD', 'p', 'SCHEMA', 't', 'TEXT')
    client.call('FT.ALIASADD', 'alias', 'j')
    assert client.call('FT.ADD', 'alias', 'x', 0.5, 'PAYLOAD', 'FIELDS', 'LANGUAGE', 'german', 'FIELDS', 't', 'Häuser') == b'OK'
    assert as_dict(client.call('HGETALL', 'x')) == {'s': b'0.5', 'l': b'german', 'p': b'FIELDS', 't': 'Häuser'.encode()}
    assert client.call('FT.SEARCH', 'j', 'haus', 'LANGUAGE', 'german', 'SCORER', 'DOCSCORE', 'WITHSCORES', 'WITHPAYLOADS',
                       'NOCONTENT') == [1, b'x', b'0.5', b'FIELDS']


@pytest.mark.parametrize('words, error', [
    ('i d1 1 FIELDS t x', 'Document already exists'), ('i d2 1 REPLACE NOCREATE FIELDS t x', 'Document does not exist'),
    ('none d1 1 REPLACE FIELDS t x', 'Unknown index name'), ('json d1 1 REPLACE FIELDS t x', 'JSON.SET'),
    ('i other 1 FIELDS t x', 'PREFIX'), ('i dstring 1 REPLACE FIELDS t x', 'WRONGTYPE'),
    ('i d1 2 REPLACE FIELDS t x', 'from 0 to 1'), ('i d1 nan REPLACE FIELDS t x', 'from 0 to 1'),
    ('i d1 0.5 REPLACE FIELDS t x', 'SCORE_FIELD'), ('i d1 1 REPLACE LANGUAGE german FIELDS t x', 'LANGUAGE_FIELD'),
    ('i d1 1 REPLACE LANGUAGE klingon FIELDS t x', 'klingon'), ('i d1 1 REPLACE PAYLOAD p FIELDS t x', 'PAYLOAD_FIELD'),
    ('i d1 1 REPLACE NOSAVE FIELDS t x', 'NOSAVE is not supported'), ('i d1 1 REPLACE IF @t FIELDS t x', 'IF is not supported'),
    ('i d1 1 PARTIAL FIELDS t x', 'need REPLACE'), ('i d1 1 REPLACE FIELDS t', 'pairs'), ('i d1 1 REPLACE FIELDS', 'pairs'),
    ('i d1 1 REPLACE', 'pairs'), ('i d1 1 REPLACE LANGUAGE', 'syntax error')])
def test_a_refused_addition_changes_nothing(client, words, error):
    client.call_all([('HSET', 'd1', 't', 'old'), ('SET', 'dstring', 1),
                     ('FT.CREATE', 'json', 'ON', 'JSON', 'SCHEMA', '$.t', 'TEXT')])
    before = client.call('DEBUG', 'DIGEST')
    assert error in error_of(client, 'FT.ADD', *words.split())
    assert client.call('DEBUG', 'DIGEST') == before


def test_only_documents_of_the_index_are_deleted(client):
    client.call_all([('HSET', 'other', 't', 'x'), ('SET', 'dstring', 1), ('JSON.SET', 'djson', '$', '{}'),
                     ('FT.CREATE', 'json', 'ON', 'JSON', 'SCHEMA', '$.t', 'TEXT')])
    assert [client.call('FT.DEL', 'i', key) for key in ('other', 'dstring', 'djson')] == [0, 0, 0]
    assert error_of(client, 'FT.DEL', 'none', 'djson') == 'Unknown index name'
    assert 'syntax' in error_of(client, 'FT.DEL', 'json', 'djson', 'KEEP')
    assert client.call('FT.DEL', 'json', 'djson') == 1 and client.call('DBSIZE') == 2


def test_events_transactions_and_users_see_the_key(node, client):
    client.call('ACL', 'SETUSER', 'writer', 'on', 'nopass', '+@write', '%W~d1', '%R~d2')
    client.call('ACL', 'SETUSER', 'reader', 'on', 'nopass', '+@read', '~*')
    with node.connect() as events, node.connect() as user:
        events.call('SUBSCRIBE', '__keyspace@0__:d1')
        client.call('WATCH', 'd1')
        user.call('AUTH', 'writer', 'any')
        writes = [('FT.ADD', 'i', 'd1', 1, 'REPLACE', 'FIELDS', 't', 'x')] * 2 + [('FT.DEL', 'i', 'd1')]
        assert user.call_all(writes) == [b'OK', b'OK', 1]
        assert [events.read()[2] for _ in range(4)] == [b'hset', b'del', b'hset', b'del']
        assert client.call_all([('MULTI',), ('EXEC',)])[1] is None
        for name in 'writer', 'reader':
            user.call('AUTH', name, 'any')
            assert 'NOPERM' in error_of(user, 'FT.ADD', 'i', 'd2', 1, 'FIELDS', 't', 'x')
            assert 'NOPERM' in error_of(user, 'FT.DEL', 'i', 'd2')
    assert client.call('EVAL', "return redis.call('FT.ADD', 'i', KEYS[1], 1, 'FIELDS', 't', 'x')", 1, 'd3') == b'OK'
    assert found(client, 'x') == ['d3']


def test_replicas_and_the_append_only_file_get_hset_and_del(lab):
    primary, replica = lab.node({'appendonly': 'yes', 'repl-diskless-sync-delay': 0}), lab.node()
    replica.follow(primary)
    with primary.connect() as client:
        client.call_all([CREATE, ('FT.ADD', 'i', 'd1', 1, 'FIELDS', 'g', 'old'), ('FT.ADD', 'i', 'd2', 1, 'FIELDS', 't', 'x'),
                         ('FT.ADD', 'i', 'd1', 1, 'REPLACE', 'FIELDS', 't', 'new'), ('FT.DEL', 'i', 'd2')])
    primary.wait_replicated(replica)
    calls = {name: replica.info('commandstats').get('cmdstat_' + name, 'calls=0').split(',')[0]
             for name in ('hset', 'del', 'ft.add')}
    assert calls == {'hset': 'calls=3', 'del': 'calls=2', 'ft.add': 'calls=0'}
    assert 'READONLY' in error_of(replica.connect(), 'FT.DEL', 'i', 'd1')
    expected = [1, b'd1', [b't', b'new']]
    assert replica.call('FT.SEARCH', 'i', '*') == expected
    primary.restart()
    assert primary.call('FT.SEARCH', 'i', '*') == expected


def test_a_cluster_routes_them_by_the_key(lab):
    cluster = forwarding_cluster(lab, 3, 0)
    with plain(cluster.nodes[0]) as client:
        client.call(*CREATE)
        assert client.call('COMMAND', 'GETKEYS', 'FT.ADD', 'i', 'd1', 1, 'FIELDS', 't', 'x') == [b'd1']
        assert client.call_all(('FT.ADD', 'i', f'd{i}', 1, 'FIELDS', 't', 'x') for i in range(30)) == [b'OK'] * 30
        assert client.call_all(('FT.DEL', 'i', f'd{i}') for i in range(20)) == [1] * 20
        assert count(client, 'x') == 10
    key = cluster.nodes[1].call('RANDOMKEY')
    assert error_of(cluster.nodes[0].connect(), 'FT.DEL', 'i', key).startswith('MOVED')
