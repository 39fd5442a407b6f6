"""The definitions of indexes on one server: errors, limits, users, files and replicas."""
import json
import pathlib
import shutil

import pytest

import replay
from fake_primary import FakePrimary
from harness import StartFailed, built, run, wait_for
from index_definitions import CREATE, ITEMS, create, define, found, outcome, table
from recorded import data_path, open_text
from resp import encode
from tls_mode import PLAIN
from typed_reply import matches

VECTOR = 'SCHEMA v VECTOR HNSW 8 TYPE FLOAT32 DISTANCE_METRIC L2'


@pytest.fixture(scope='module')
def server(module_lab):
    return module_lab.node()


@pytest.fixture
def client(server):
    with server.connect() as connection:
        connection.call('FLUSHALL')
        yield connection


def sample(name):
    return pathlib.Path(data_path('search', name))


def with_file(lab, name, options=None):
    is_log = name.endswith('.aof')
    node = lab.node({**PLAIN, 'appendonly': 'yes' if is_log else 'no', **(options or {})}, start=False)
    shutil.copy(sample(name), pathlib.Path(node.folder, 'appendonly.aof' if is_log else 'dump.rdb'))
    return node


def test_errors_have_the_texts_that_libraries_match(client):
    for words in ('FT.ALIASLIST', 'x'), ('FT.INFO', 'x'), ('FT.ALTER', 'x', 'SCHEMA', 'ADD', 't', 'TAG'):
        assert outcome(client, *words) == 'Unknown index name'
    assert outcome(client, 'FT.DROPINDEX', 'x') == outcome(client, 'FT.DROP', 'x') == 'Unknown Index name'
    assert outcome(client, 'FT.SEARCH', 'x', '*') == 'x: no such index'
    assert [outcome(client, *CREATE) for _ in range(2)] == [b'OK', 'Index already exists']


def test_what_is_missing_or_wrong_is_refused_by_name(client):
    for arguments, cause in {
        'TEMPORARY 9 SCHEMA t TEXT': 'TEMPORARY is not', 'LANGUAGE Chinese SCHEMA t TEXT': 'chinese is not',
        'SCHEMA t TEXT PHONETIC dm:en': 'PHONETIC is not', 'SCHEMA s GEOSHAPE FLAT': 'GEOSHAPE is not',
        'SCHEMA v VECTOR SVS-VAMANA 2 DIM 2': 'SVS-VAMANA is not', 'SCHEMA v VECTOR FLAT 2 DISTANCE_METRIC HAMMING': 'HAMMING',
        'ON JSON SCHEMA $.a[ TAG': 'at offset', 'FILTER @a> SCHEMA t TAG': 'FILTER', 'PREFIX 9 a SCHEMA t TAG': 'PREFIX',
        'SCHEMA t TEXT WEIGHT -1': 'WEIGHT',
    }.items():
        assert cause in outcome(client, 'FT.CREATE', 'x', *arguments.split())
    for name in 'GET', 'MGET', 'SPELLCHECK', 'DICTADD', 'DICTDEL', 'DICTDUMP':
        assert outcome(client, 'ft.' + name, 'x') == f'ERR FT.{name} is not supported'
    assert client.call('FT._LIST') == []


def test_a_definition_has_limits(client):
    def fields(kind):
        return lambda count: ['x', 'SCHEMA', *(word for number in range(count) for word in (number, kind))]

    def vector(*words):
        return lambda count: ['x', *VECTOR.split(), *words, count]

    for arguments, limit in [(fields('TAG'), 1024), (fields('TEXT'), 128), (vector('M', 4, 'DIM'), 32768),
                             (vector('DIM', 2, 'M'), 512), (vector('DIM', 2, 'EF_RUNTIME'), 65536),
                             (lambda count: ['x' * count, 'SCHEMA', 't', 'TAG'], 1024)]:
        assert str(limit) in outcome(client, 'FT.CREATE', *arguments(limit + 1))
        assert client.call('FT.CREATE', *arguments(limit)) == client.call('FLUSHALL')
    large = [outcome(client, 'FT.CREATE', number, 'PREFIX', 1, 'p' * size, 'SCHEMA', 't', 'TAG')
             for number, size in enumerate([4 << 20] + [4_000_000] * 9)]
    assert str(4 << 20) in large[0] and large[1:9] == [b'OK'] * 8 and str(32 << 20) in large[9]


@pytest.mark.deep
def test_the_number_of_indexes_has_a_limit(client):
    for number in range(10000):
        create(client, number)
    assert 'limited to 10000' in outcome(client, *CREATE)


def test_each_database_has_its_own_indexes(client):
    create(client, 'first')
    client.call('SELECT', 1)
    create(client, 'line\r\nbreak')
    assert client.call('FT._LIST') == [b'line\r\nbreak']
    client.call('FLUSHDB')
    assert client.call('FT._LIST') == []
    client.call('SELECT', 0)
    assert client.call('FT._LIST') == [b'first']


def test_a_user_needs_the_keys_of_an_index(client):
    define(client)
    client.call('ACL', 'SETUSER', 'reader', 'on', 'nopass', '+@search', '%R~own:*')
    client.call('AUTH', 'reader', 'any')
    create(client, 'own', 'PREFIX', 1, 'own:')
    for line in ('FT.CREATE all SCHEMA t TAG', 'FT.DROPINDEX goods', 'FT.DROPINDEX own DD', 'FT.DROP own', 'FT.ALIASDEL shop',
                 'FT.ALIASUPDATE shop own', 'FT.SYNDUMP shop', 'FT.SYNUPDATE shop a b', 'FT.ALTER goods SCHEMA ADD t TAG',
                 'FT._DUMP'):
        assert outcome(client, *line.split()).startswith('NOPERM'), line
    assert client.call('FT._LIST') == [b'own']


@pytest.mark.parametrize('name', ['indexes.rdb', 'indexes.aof', 'rare.rdb',
                                  *(f'made-up-{version}.rdb' for version in (17, 18, 20, 21, 23, 24, 25))])
def test_a_file_of_redis_gives_its_answers(lab, name):
    node = with_file(lab, name, {'skip-module-data': 'yes' if name == 'rare.rdb' else 'no'})
    with open_text('search', name[:-4] + '.answers.jsonl.xz') as lines:
        steps = [json.loads(line) for line in lines]
    for _ in 'their file', 'ours':
        node.start()
        session = replay.Session('127.0.0.1', node.port, 2, 30)
        for step in steps:
            assert matches(step, step['expect'], replay.run_step(session, step), False), step
        session.close()
        node.call('SAVE')
        node.stop()


def test_a_file_with_an_unsupported_index_is_refused_by_name(lab):
    with pytest.raises(StartFailed, match="search index 'rare': GEOSHAPE is not supported"):
        with_file(lab, 'rare.rdb').start()
    checker = built('tools/check/dunlin-check-rdb')
    assert "search index 'rare'" in run(checker, sample('rare.rdb')).stdout
    assert "can't load" not in run(checker, sample('indexes.rdb')).stdout


def test_an_unsupported_command_of_a_log_can_be_left_out(lab):
    node = with_file(lab, 'indexes.aof')
    with open(pathlib.Path(node.folder, 'appendonly.aof'), 'ab') as log:
        log.write(encode('_FT._CREATEIFNX', 'x', 'SCHEMA', 's', 'GEOSHAPE') + encode('_FT.ALIASUPDATE', 'y', 'x') +
                  encode('_FT.DICTADD', 'words', 'one'))
    with pytest.raises(StartFailed, match='GEOSHAPE is not supported'):
        node.start()
    node.options['skip-module-data'] = 'yes'
    node.write_conf()
    node.start()
    assert node.call('FT._LIST') == [b'i', b'j']


def test_a_dump_without_indexes_has_nothing_of_search(lab):
    node = with_file(lab, 'made-up-no-index.rdb', {'rdbcompression': 'no'})
    node.start()
    define(node)
    node.call('FT.DROPINDEX', 'shop')
    node.call('SAVE')
    dump = pathlib.Path(node.folder, 'dump.rdb').read_bytes()
    assert node.call('GET', 'k') == b'v' and b'goods' not in dump and b'indexes' not in dump and b'\xf7\x81\x7e' not in dump


@pytest.mark.parametrize('preamble', ['yes', 'no'])
def test_definitions_survive_the_log_and_its_rewrite(lab, preamble):
    node = lab.node({'appendonly': 'yes', 'aof-use-rdb-preamble': preamble})
    with node.connect() as client:
        create(client, 'flushed')
        client.call('FLUSHALL')
        client.call_all(ITEMS)
        define(client)
        client.call('SELECT', 3)
        client.call('FT.CREATE', 'near', *VECTOR.split(), 'DIM', 2, 'EPSILON', 0.25)
        client.call('HSET', 'purged', 'name', 'x')
        create(client, 'dropped')
        client.call('EVAL', "return redis.call('FT.DROPINDEX', 'dropped', 'DD')", 0)
    before = table(node)
    for _ in 'log', 'rewrite':
        node.restart()
        assert table(node) == before and found(node) == len(ITEMS) and list(node.info('keyspace')) == ['db0']
        node.call('BGREWRITEAOF')
        wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the rewrite has ended')


def test_the_stream_of_redis_brings_its_indexes(lab):
    primary = FakePrimary(sample('made-up-no-index.rdb').read_bytes(), sample('indexes.aof').read_bytes())
    model, replica = with_file(lab, 'indexes.rdb'), lab.node()
    model.start()
    create(replica, 'own')
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: table(replica) == table(model), 'the replica has the indexes')
    primary.close()


def test_replicas_get_the_definitions_or_a_refusal(lab):
    primary, early, late = (lab.node({**PLAIN, 'repl-diskless-sync-delay': 0}) for _ in range(3))
    early.follow(primary)
    old = lab.redis(PLAIN)
    old.follow(primary)
    define(primary)
    create(primary, 'next')
    primary.call('FT.ALIASUPDATE', 'shop', 'next')
    late.follow(primary)
    primary.wait_replicated(early)
    assert table(early) == table(late) == table(primary)
    assert outcome(early, 'FT.DROPINDEX', 'goods').startswith('READONLY')
    wait_for(lambda: 'there are search indexes' in old.log_text(), 'Redis without the module is refused')
