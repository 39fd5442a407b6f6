"""For three lengths of a listpack entry, servers write and read different widths of its back-length."""
import pathlib
import socket
import struct
import threading

import pytest

import tls_mode
from fake_primary import FakePrimary
from harness import DUNLIN_CLI, run, wait_for
from resp import ReplyError, slot_of
from test_module_data import CHECK_RDB, dump_of, log_files, payload_of, prepare, text

VALUE = b'x' * 16378
WIDE, NARROW = b'x\x00\xff\xff', b'x\x7f\xff'  # The value's last byte and its back-length.
PLAIN = {'rdbcompression': 'no', 'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes'}
RAISED = {'list-max-listpack-size': -5, **{f'{kind}-max-listpack-value': 1 << 22 for kind in ('hash', 'zset', 'set')}}


def listpack(*items):
    """Items are small numbers, short texts, or pairs of a long text and its back-length."""
    body = b''.join(bytes([item, 1]) if isinstance(item, int) else
                    bytes([0x80 | len(item), *item, len(item) + 1]) if isinstance(item, bytes) else
                    b'\xf0' + struct.pack('<I', len(item[0])) + b''.join(item) for item in items)
    return text(struct.pack('<IH', len(body) + 7, len(items)) + body + b'\xff')


def values_of(long):
    """{key: (type, value)}"""
    node = listpack(2, 0, 1, long, 0, 2, 0, 0, long, 4, 2, 1, 0, b'last', 4)
    return {b'list': (b'\x12', b'\x01\x02' + listpack(b'a', long, long, b'z')), b'set': (b'\x14', listpack(long, b'z')),
            b'hash': (b'\x10', listpack(long, long, b'z', 1)), b'zset': (b'\x11', listpack(1, 1, long, 2, b'z', 3)),
            b'stream': (b'\x0f', b'\x01\x10' + struct.pack('>QQ', 1, 1) + node + b'\x02\x02\x01\x00')}


def file_of(long):
    return dump_of(b''.join(kind + text(key) + value for key, (kind, value) in values_of(long).items()))


def assert_values(node, value):
    assert node.call('LRANGE', 'list', 0, -1) == [b'a', value, value, b'z']
    assert sorted(node.call('SMEMBERS', 'set')) == [value, b'z']
    assert node.call('HMGET', 'hash', value, 'z') == [value, b'1']
    assert node.call('ZREVRANGE', 'zset', 0, -1) == [b'z', value, b'1']
    assert node.call('XREVRANGE', 'stream', '+', '-') == [[b'2-1', [value, b'last']], [b'1-1', [value, value]]]


def saved(node):
    node.call('SAVE')
    return pathlib.Path(node.folder, 'dump.rdb').read_bytes()


def form_of(content):
    return 'wide' * (WIDE in content) + 'narrow' * (NARROW in content)


@pytest.mark.parametrize('limits', [{}, RAISED], ids=['default', 'raised'])
@pytest.mark.parametrize('length, backlen', [(16378, '00ffff'), (16378, '7fff'), (2097146, '00ffffff'), (2097146, '7fffff')])
def test_both_widths_are_read_and_only_a_stream_is_written_with_one(lab, limits, length, backlen):
    value = b'x' * length
    node = prepare(lab, {'dump.rdb': file_of((value, bytes.fromhex(backlen)))}, {**PLAIN, **limits})
    run(CHECK_RDB, pathlib.Path(node.folder, 'dump.rdb'))
    assert_values(node.start(), value)
    for form in 'wide', 'narrow':
        node.call('CONFIG', 'SET', 'rdb-stream-backlen', form)
        node.call('DEBUG', 'RELOAD')
        assert_values(node, value)
        assert form_of(saved(node)) == form
    node.call('DEL', 'stream')
    assert form_of(saved(node)) == ''


def test_narrow_entries_arrive_by_every_path(lab):
    long = (VALUE, NARROW[1:])
    assert_values(prepare(lab, log_files(file_of(long), b''), {'appendonly': 'yes'}).start(), VALUE)
    primary, node = FakePrimary(file_of(long), b''), lab.node()
    node.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: node.info('replication')['master_link_status'] == 'up', 'the snapshot is loaded')
    primary.close()
    assert_values(node, VALUE)


@pytest.mark.parametrize('long', [(VALUE, b'\x7f\xfe'), (VALUE, b'\x7f'), (VALUE, b'\x7f\xff\xff'), (VALUE + b'x', b'\x7f\xff')])
def test_other_back_lengths_are_damage(lab, long):
    with pytest.raises(ReplyError, match='Bad data format'):
        lab.node().call('RESTORE', 'k', 0, payload_of(b'\x14' + listpack(b'a', long), 11))


def test_no_change_of_a_list_packs_such_an_element(lab):
    node, model = lab.node({**PLAIN, **RAISED}), []
    for words, change in ((('RPUSH', VALUE, 'a', 'b', VALUE, 'c'), lambda: model.extend([VALUE, b'a', b'b', VALUE, b'c'])),
                          (('LSET', 1, VALUE), lambda: model.__setitem__(1, VALUE)),
                          (('LINSERT', 'BEFORE', VALUE, 'd'), lambda: model.insert(0, b'd')),
                          (('LREM', 1, 'b'), lambda: model.remove(b'b')),
                          (('LTRIM', 1, 1), lambda: model.__setitem__(slice(None), [VALUE])),
                          (('LPUSH', 'e', 'f'), lambda: model.__setitem__(slice(0), [b'f', b'e'])),
                          (('LINSERT', 'AFTER', 'f', VALUE), lambda: model.insert(1, VALUE))):
        node.call(words[0], 'list', *words[1:])
        change()
        assert form_of(saved(node)) == '', words[0]
        node.call('RESTORE', 'copy', 0, node.call('DUMP', 'list'), 'REPLACE')
        assert node.call('LRANGE', 'list', 0, -1) == node.call('LRANGE', 'copy', 0, -1) == model


def snapshot_for(node, *words):
    with node.connect() as replica:
        assert replica.call('REPLCONF', 'capa', 'eof', *words).startswith(b'OK')
        replica.send('PSYNC', '?', '-1')
        heard = b''
        while b'last' not in heard:
            piece = replica.socket.recv(65536)
            assert piece
            heard += piece
        return heard


@pytest.mark.parametrize('diskless', ['yes', 'no'])
def test_each_replica_gets_the_width_that_it_reads(lab, diskless):
    node = lab.node({**PLAIN, 'repl-diskless-sync': diskless})
    node.call('XADD', 'stream', '1-1', 'f', VALUE, 'g', 'last')
    redis = 'capa', 'rdb-channel-repl'
    for words, header, form in (((), b'0010', 'wide'), (('version', '9.0.3'), b'0010', 'wide'),
                                (('version', '9.1.0'), b'0010', 'narrow'), (('version', '9.1.2'), b'0010', 'narrow'),
                                (('version', '9.1.3'), b'0010', 'wide'), (('version', '10.0.0'), b'0010', 'wide'),
                                (('capa', 'indexes', *redis, 'version', '9.1.0'), b'0010', 'wide'),
                                (('rdb-only', 1), b'0010', 'wide'),
                                (redis, b'0014', 'narrow'), (redis, b'0010', 'wide')):  # Redis 8.0 refuses 14, and asks again.
        snapshot = snapshot_for(node, 'listening-port', 7, *words)
        assert (form_of(snapshot), b'REDIS' + header in snapshot) == (form, True), words


def test_files_follow_the_options_while_a_stream_has_such_an_entry(lab):
    node = lab.node({**PLAIN, 'appendonly': 'yes'})
    node.call('XADD', 'stream', '1-1', 'f', 'first')
    node.call('XADD', 'stream', '2-1', VALUE, 'v')
    assert (saved(node)[:9], form_of(saved(node))) == (b'REDIS0010', 'wide')
    assert NARROW not in node.call('DUMP', 'stream')  # A wide payload is compressed.
    node.call('CONFIG', 'SET', 'rdb-stream-backlen', 'narrow')
    assert (saved(node)[:9], form_of(saved(node)), form_of(node.call('DUMP', 'stream'))) == (b'REDIS0010', 'narrow', 'narrow')
    node.call('BGREWRITEAOF')
    wait_for(lambda: any(NARROW in path.read_bytes() for path in pathlib.Path(node.folder).glob('*/*.base.rdb')), 'a new base')
    node.call('CONFIG', 'SET', 'rdb-dialect', 'redis')
    node.call('COPY', 'stream', 'copy')
    for removal in ('XDEL', 'stream', '2-1'), ('XTRIM', 'copy', 'MAXLEN', 0):
        assert saved(node)[:9] == b'REDIS0014', 'older Redis must refuse what it would misread'
        node.call(*removal)
    assert saved(node)[:9] == b'REDIS0010'


def test_restore_is_propagated_in_a_form_that_every_server_reads(lab):
    node, source = lab.node({**PLAIN, **RAISED, 'appendonly': 'yes', 'appendfsync': 'always'}), lab.node()
    replica = lab.node()
    replica.follow(node)
    for key, (kind, value) in values_of((VALUE, NARROW[1:])).items():
        node.call('RESTORE', key, 0, payload_of(kind + value, 11))
    for number, value in enumerate(['a', VALUE, 7, 'z']):
        source.call('XADD', 'full', f'{number + 1}-1', 'f', value)
    source.call('XGROUP', 'CREATE', 'full', 'group', 0)
    source.call('XREADGROUP', 'GROUP', 'group', 'reader', 'STREAMS', 'full', '>')
    source.call('XDEL', 'full', '1-1', '4-1')
    node.call('RESTORE', 'full', 1000000, source.call('DUMP', 'full'))
    node.wait_replicated(replica)
    log = b''.join(path.read_bytes() for path in pathlib.Path(node.folder).glob('*/*.incr.aof'))
    assert form_of(log) == '' and log.count(b'XADD') == 4
    expected = [node.call('XINFO', 'STREAM', 'full', 'FULL'), node.call('PEXPIRETIME', 'full')]
    node.restart()
    for copy in node, replica:
        assert_values(copy, VALUE)
        found = copy.call('XINFO', 'STREAM', 'full', 'FULL')
        assert [found[:2], found[6:], copy.call('PEXPIRETIME', 'full')] == [expected[0][:2], expected[0][6:], expected[1]]


def answer_migrate(listener, info, heard):
    connection, _ = listener.accept()
    connection.settimeout(20)
    with tls_mode.accept(connection) as stream, stream.makefile('rb') as lines:
        while not heard or not heard[-1][0].startswith(b'RESTORE'):
            heard.append([lines.read(int(lines.readline()[1:]) + 2)[:-2] for _ in range(int(lines.readline()[1:]))])
            stream.sendall(info if heard[-1][0] == b'INFO' else b'+OK\r\n')


@pytest.mark.parametrize('versions, is_narrow', [
    ('redis_version:7.2.4 valkey_version:9.1.2', True), ('redis_version:7.2.4 valkey_version:9.0.3', False),
    ('redis_version:8.8.0', True), ('redis_version:8.6.2', False), ('redis_version:8.12.0', False),
    ('redis_version:8.8.0 dunlin_version:0.8.0', False), ('', False),
    ('redis_version:7.2.4 valkey_version:9.1.3', False), ('redis_version:8.8.4', True), ('redis_version:8.8.5', False),
    ('redis_version:8.10.3', True), ('redis_version:8.10.4', False)])
def test_migrate_asks_the_target_for_its_version(lab, versions, is_narrow):
    node, heard = lab.node(), []
    node.call('XADD', 'stream', '1-1', 'f', VALUE)
    info = '\r\n'.join(['# Server', *versions.split()]).encode()
    info = b'$%d\r\n%s\r\n' % (len(info), info) if versions else b'-NOPERM\r\n'
    with socket.create_server(('127.0.0.1', 0)) as listener:
        listener.settimeout(20)
        target = threading.Thread(target=answer_migrate, args=(listener, info, heard))
        target.start()
        assert node.call('MIGRATE', '127.0.0.1', listener.getsockname()[1], 'stream', 0, 20000, 'COPY') == b'OK'
        target.join(20)
    node.call('CONFIG', 'SET', 'rdb-stream-backlen', 'narrow' if is_narrow else 'wide')
    assert heard[-1][3] == node.call('DUMP', 'stream')


def test_import_builds_such_a_stream_with_commands_on_redis(lab, tmp_path):
    target = lab.redis({'cluster-enabled': 'yes'})
    target.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: target.cluster_info()['cluster_state'] == 'ok', 'the node serves')
    node = lab.node()
    node.call('XADD', 'stream', '1-1', 'f', VALUE)
    (tmp_path / 'a.rdb').write_bytes(saved(node))
    run(DUNLIN_CLI, '--cluster', 'import', target.address, '--cluster-from', tmp_path / 'a.rdb')
    assert target.call('XREVRANGE', 'stream', '+', '-') == [[b'1-1', [b'f', VALUE]]]


def test_such_a_stream_moves_with_its_slot(lab):
    cluster = lab.cluster(replicas=0)
    source = cluster.owner_of(slot := slot_of('stream'))
    target = next(node for node in cluster.primaries() if node is not source)
    source.call('XADD', 'stream', '1-1', 'f', VALUE)
    target.call('CLUSTER', 'MIGRATION', 'IMPORT', slot, slot)
    wait_for(lambda: target.call('CLUSTER', 'COUNTKEYSINSLOT', slot) == 1 and cluster.owner_of(slot) is target, 'the slot moves')
    cluster.wait_applied()
    assert target.call('XRANGE', 'stream', '-', '+') == [[b'1-1', [b'f', VALUE]]]
    target.call('CONFIG', 'SET', 'rdb-stream-backlen', 'narrow')
    assert form_of(target.call('DUMP', 'stream')) == 'narrow'
