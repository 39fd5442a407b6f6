"""The replies and files of RedisTimeSeries 8.8.0, with the answers that 8.10 has mended."""
import json
import lzma
import os
import pathlib
import sys

import pytest

import replay
import tls_mode
import typed_reply
from fake_primary import FakePrimary
from forwarding import forwarding_cluster
from harness import DUNLIN_CLI, SYSTEM, built, run, wait_for
from recorded import data_path
from resp import encode, slot_of

CORPUS = data_path('replies', 'timeseries-8.8.0')
DEBUG = {'enable-debug-command': 'yes'}


def sample(name):
    return lzma.decompress(pathlib.Path(data_path('timeseries', name + '.xz')).read_bytes())


def differences(port, *options, corpus=CORPUS):
    done = run(sys.executable, os.path.join(SYSTEM, 'replay.py'), '--port', port, '--corpus', corpus, '--json', '--with', '8.10',
               *options, check=False, env=tls_mode.environment())
    assert done.returncode in (0, 1), done.stderr[-2000:]
    report = json.loads(done.stdout)
    assert report['total']['steps_passed'] > 2000 and not report['total']['cases_skipped']
    return report['differences']


def check_answers(port, name):
    connection = typed_reply.Conn('127.0.0.1', port)
    for step in map(json.loads, sample(name).splitlines()):
        reply = replay.pick(connection.call(*step['cmd']), step.get('pick', []))
        assert typed_reply.matches(step, step['expect'], reply), (step['cmd'], reply)
    connection.close()


def test_one_server(lab):
    assert differences(lab.node(workers=4).port) == []


@pytest.mark.parametrize('families', ['labels,rules,added-in-8-10',
                                      pytest.param('buckets,dumps,mended-in-8-10,ranges,twa,writes', marks=pytest.mark.deep)])
def test_three_shards(lab, families):
    cluster = forwarding_cluster(lab, 3, 0, {'cluster-node-timeout': 15000})
    assert differences(cluster.owner_of(slot_of('a')).forwarding_port, '--family', families) == []


@pytest.mark.deep
def test_rules_and_labels_in_another_database(lab, tmp_path):
    for family in 'rules', 'labels':
        with lzma.open(os.path.join(CORPUS, family + '.jsonl.xz')) as cases:
            moved = [{**case, 'steps': [{'cmd': ['SELECT', '1'], 'match': 'exact', 'expect': ['+', 'OK']}, *case['steps']]}
                     for case in map(json.loads, cases)]
        (tmp_path / (family + '.jsonl.xz')).write_bytes(lzma.compress('\n'.join(map(json.dumps, moved)).encode(), preset=0))
    assert differences(lab.node().port, corpus=tmp_path) == []


@pytest.mark.parametrize('name', ['series.rdb', 'series.aof', 'rewritten.aof'])
def test_files_load_and_are_written_again(lab, name):
    is_dump = name.endswith('.rdb')
    node = lab.node({**DEBUG, **tls_mode.PLAIN, 'appendonly': 'no' if is_dump else 'yes'}, start=False, workers=4)
    path = pathlib.Path(node.folder, 'dump.rdb' if is_dump else 'appendonly.aof')
    path.write_bytes(sample(name))
    run(built('tools/check/dunlin-check-' + name[-3:]), path)
    digest = node.start().call('DEBUG', 'DIGEST')
    node.call('DEBUG', 'RELOAD')
    assert node.call('DEBUG', 'DIGEST') == digest and node.call('DEBUG', 'VERIFY-INDEXES') == b'OK'
    check_answers(node.port, 'series.answers.jsonl')


def test_a_dump_goes_into_a_cluster_and_through_a_backup(lab, tmp_path):
    cluster = forwarding_cluster(lab, 3, 0, tls_mode.PLAIN)
    node = cluster.nodes[0]
    (tmp_path / 'dump.rdb').write_bytes(sample('series.rdb'))
    for _ in range(2):  # Equal series are no conflict, although their chunks differ.
        run(DUNLIN_CLI, '--cluster', 'import', node.address, '--cluster-from', tmp_path / 'dump.rdb')
    (tmp_path / 'backup').mkdir()
    run(DUNLIN_CLI, '--cluster', 'backup', node.address, tmp_path / 'backup')
    for each in cluster.nodes:
        each.call('FLUSHALL')
    run(DUNLIN_CLI, '--cluster', 'restore', node.address, tmp_path / 'backup')
    check_answers(node.forwarding_port, 'series.answers.jsonl')


def replica_of_stream(lab, stream):
    primary = FakePrimary(sample('series.rdb'), stream + encode('SELECT', 1) + encode('SET', 'end', 1))
    try:
        node = lab.node({**tls_mode.PLAIN, 'replicaof': f'127.0.0.1 {primary.port}'}, workers=4)
        wait_for(lambda: 'db1' in node.info('keyspace'), 'the stream is applied')
        node.call('REPLICAOF', 'NO', 'ONE')
    finally:
        primary.close()
    return node


def test_a_replica_runs_the_rules_of_a_stream(lab):
    check_answers(replica_of_stream(lab, sample('stream.resp')).port, 'stream.answers.jsonl')


def test_a_stream_may_have_what_a_client_may_not_send(lab):
    lines = ['SELECT 0', 'TS.ADD odd 1 1 unknown LABELS k v RETENTION 7 alone', 'TS.CREATE twice LABELS k v k v k w',
             'TS.INCRBY counter 1 LABELS k v TIMESTAMP 9000000000000000', 'TS.INCRBY counter 2']
    node = replica_of_stream(lab, b''.join(encode(*line.split()) for line in lines))
    assert node.call('TS.INFO', 'odd')[9] == 7
    assert node.call('TS.MGET', 'WITHLABELS', 'FILTER', 'k=(v,w)') == [
        [b'counter', [[b'k', b'v']], [9000000000000000, b'3']], [b'odd', [[b'k', b'v'], [b'RETENTION', b'7']], [1, b'1']],
        [b'twice', [[b'k', b'v'], [b'k', b'v'], [b'k', b'w']], []]]
