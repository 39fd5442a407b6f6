"""`--cluster backup` and `restore`: a backup is consistent, and can be restored into a cluster of any size."""
import concurrent.futures
import hashlib
import json
import os
import random
import signal
import subprocess

import pytest
from redis.crc import key_slot

import values
from harness import Cluster, DUNLIN_CLI, REDIS_CLI, REDIS_SERVER, run, run_until_complete, wait_for
from resp import ClusterClient
from json_lines import read_lines
from test_databases import put, shown
from tls_mode import PLAIN

FAMILIES = {'dunlin': {}, 'redis': {'binary': REDIS_SERVER}}


@pytest.fixture(params=FAMILIES)
def family(request):
    return FAMILIES[request.param]


def tool(cluster, op, *words, **kwargs):
    return run(DUNLIN_CLI, '--cluster', op, cluster.nodes[0].address, *words, **kwargs)


class Router:
    """Sends each command to the primary that serves its key."""

    def __init__(self, cluster):
        connections = {node.port: node.connect(timeout=30.0) for node in cluster.nodes}
        self.owners = [None] * 16384
        for first, last, primary, *_ in cluster.nodes[0].call('CLUSTER', 'SLOTS'):
            self.owners[first:last + 1] = [connections[primary[1]]] * (last + 1 - first)

    def call(self, *words):
        name = words[1] if isinstance(words[1], bytes) else words[1].encode()
        return self.owners[key_slot(name)].call(*words)


def ask_all(connection, commands):
    """The replies to many commands, some hundred on their way at a time."""
    replies = []
    for start in range(0, len(commands), 200):
        for words in commands[start:start + 200]:
            connection.send(*words)
        replies += [connection.read() for _ in commands[start:start + 200]]
    return replies


def pour(source, cluster):
    """All keys of the source's database 0 go into the cluster."""
    router = Router(cluster)
    with source.connect(timeout=30.0) as connection:
        keys = connection.call('KEYS', '*')
        expiries = ask_all(connection, [('PEXPIRETIME', key) for key in keys])
        payloads = ask_all(connection, [('DUMP', key) for key in keys])
    commands = {}
    for key, expiry, payload in zip(keys, expiries, payloads):
        commands.setdefault(router.owners[key_slot(key)], []).append(('RESTORE', key, max(0, expiry), payload, 'ABSTTL'))
    for connection, words in commands.items():
        assert set(ask_all(connection, words)) == {b'OK'}


def picture_of(node, db=0):
    """{key: (type, when it expires, value)}"""
    with node.connect(timeout=30.0) as connection:
        connection.call('SELECT', db)
        keys = connection.call('KEYS', '*')
        kinds = ask_all(connection, [('TYPE', key) for key in keys])
        expiries = ask_all(connection, [('PEXPIRETIME', key) for key in keys])
        strings = [key for key, kind in zip(keys, kinds) if kind == b'string']
        texts = dict(zip(strings, ask_all(connection, [('GET', key) for key in strings])))
        return {key: (kind, expiry, texts[key] if key in texts else values.value_of(connection, key, kind, False))
                for key, kind, expiry in zip(keys, kinds, expiries)}


def picture(cluster):
    """The same of all primaries together. Each key is on one of them."""
    seen = {}
    for node in cluster.nodes:
        if node.role() == 'master':
            its = picture_of(node)
            assert not its.keys() & seen.keys()
            seen.update(its)
    return seen


@pytest.fixture
def data(lab):
    """A node with data of every type."""
    node = lab.redis()
    values.fill(node)
    return node


def folder(lab, name='backup'):
    path = os.path.join(lab.folder, name)
    os.mkdir(path)
    return path


def manifest(path):
    with open(path + '/manifest.json') as text:
        return json.load(text)


def test_all_types_go_through(lab, family, data):
    cluster = lab.cluster(3, 0, **family)
    pour(data, cluster)
    for node in cluster.nodes:
        node.call('FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('f', function() return 1 end)")
    before = picture(cluster)
    path = folder(lab)
    done = tool(cluster, 'backup', path)
    assert done.stdout.endswith('Saving cluster configuration to: %s/nodes.json\n[OK] Backup created into: %s\n'
                                % (path, path))
    said = manifest(path)
    assert said['complete'] and said['exact'] and not said['one_moment'] and len(said['files']) == 3
    for each in said['files']:
        with open(os.path.join(path, each['name']), 'rb') as rdb:
            content = rdb.read()
        assert len(content) == each['bytes'] and hashlib.sha256(content).hexdigest() == each['sha256']
    assert sorted(os.listdir(path)) == sorted([each['name'] for each in said['files']] + ['manifest.json', 'nodes.json'])

    smaller = lab.cluster(3, 1, **family) if family else lab.cluster(5, 0)
    done = tool(smaller, 'restore', path)
    assert '\n%d keys restored\n' % len(before) in done.stdout and 'built by commands' not in done.stdout
    assert picture(smaller) == before
    for node in smaller.nodes:
        if node.role() == 'master':
            assert len(node.call('FUNCTION', 'LIST')) == 1

    again = tool(smaller, 'restore', path)  # Nothing to do.
    assert '0 keys restored\n%d were there already\n' % len(before) in again.stdout
    assert picture(smaller) == before


def test_reference_output(lab):
    """redis-cli's backup and ours: the same nodes.json, the same lines but for the order of checks."""
    cluster = lab.cluster(3, 1, binary=REDIS_SERVER)
    first, second = cluster.nodes[:2]
    tool(cluster, 'reshard', '--cluster-from', first.id, '--cluster-to', second.id, '--cluster-slots', 1, '--cluster-yes')
    ours, theirs = folder(lab, 'ours'), folder(lab, 'theirs')
    mine = tool(cluster, 'backup', ours)
    reference = run(REDIS_CLI, '--cluster', 'backup', cluster.nodes[0].address, theirs, env={'TERM': 'dumb'})
    assert mine.stdout.replace(ours, theirs) == reference.stdout
    assert sorted(mine.stderr.replace(ours, theirs).splitlines()) == sorted(reference.stderr.splitlines())
    with open(ours + '/nodes.json') as a, open(theirs + '/nodes.json') as b:
        nodes = a.read()
        assert nodes == b.read() and '[[0],[5461,10922]]' in nodes
    tool(cluster, 'restore', theirs)
    wrong = tool(cluster, 'backup', ours + '/none', check=False)
    assert wrong.returncode == 1 and 'No such file or directory' in wrong.stderr


def test_a_folder_of_redis_cli_is_restored(lab, data):
    cluster = lab.cluster(3, 0, binary=REDIS_SERVER)
    pour(data, cluster)
    path = folder(lab)
    run(REDIS_CLI, '--cluster', 'backup', cluster.nodes[0].address, path)
    target = lab.cluster(3, 0)
    tool(target, 'restore', path)
    assert picture(target) == picture(cluster)
    os.remove(next(os.path.join(path, name) for name in os.listdir(path) if name.endswith('.rdb')))
    missing = tool(target, 'restore', path, check=False)
    assert missing.returncode == 1 and 'is missing in' in missing.stdout


def test_conflicts(lab):
    cluster = lab.cluster(3, 0)
    router = Router(cluster)
    for number in range(300):
        router.call('SET', 'k%d' % number, number)
    path = folder(lab)
    tool(cluster, 'backup', path)
    router.call('SET', 'k7', 'other')
    router.call('DEL', 'k8')
    refused = tool(cluster, 'restore', path, check=False)
    assert refused.returncode == 1
    assert '1 key(s) are there with another value: Key "k7": the cluster has another value' in refused.stdout
    assert router.call('GET', 'k8') is None  # Nothing is written before a conflict is found.
    tool(cluster, 'restore', path, '--cluster-restore-on-conflict', 'skip')
    assert (router.call('GET', 'k7'), router.call('GET', 'k8')) == (b'other', b'8')
    tool(cluster, 'restore', path, '--cluster-restore-on-conflict', 'replace')
    assert router.call('GET', 'k7') == b'7'
    wrong = tool(cluster, 'restore', path, '--cluster-restore-on-conflict', 'maybe', check=False)
    assert wrong.returncode == 1 and "not 'maybe'" in wrong.stderr


def test_a_damaged_file_restores_nothing(lab):
    cluster = lab.cluster(3, 0)
    Router(cluster).call('SET', 'key', 'v' * 1000)
    path = folder(lab)
    tool(cluster, 'backup', path)
    for node in cluster.nodes:
        node.call('FLUSHALL')
    victim = max((os.path.join(path, each['name']) for each in manifest(path)['files']), key=os.path.getsize)
    with open(victim, 'r+b') as rdb:
        rdb.seek(-20, os.SEEK_END)
        rdb.write(b'x')
    damaged = tool(cluster, 'restore', path, check=False)
    assert damaged.returncode == 1 and 'its checksum is wrong' in damaged.stdout
    assert picture(cluster) == {}


def test_a_backup_that_ends_anywhere(lab):
    """Killed at any step, the folder has the older backup or the new one as a whole, and the next run completes it."""
    cluster = lab.cluster(3, 0)
    router = Router(cluster)
    keys = ['k%d' % number for number in range(60)]
    path = folder(lab)

    def write(value):
        for key in keys:
            router.call('SET', key, value)

    def restored():
        write('lost')
        tool(cluster, 'restore', path, '--cluster-replace')
        return {router.call('GET', key) for key in keys}

    write('0')
    tool(cluster, 'backup', path)
    valid = {b'0'}
    endings = set()
    value = None  # Of a backup that was interrupted. The next run keeps its files, so they must be of the same data.
    for step in range(1, 200, 5):
        value = value or b'%d' % step
        write(value)
        moment = random.choice(['before', 'after'])
        done = tool(cluster, 'backup', path, check=False, env={'DUNLIN_DISK_FAULT': 'kill-%s any %d *' % (moment, step)})
        endings.add(done.returncode)
        if done.returncode == 0:
            break
        assert done.returncode == -signal.SIGKILL
        found = restored()
        assert len(found) == 1 and found <= valid | {value}, (step, moment, found)
        if step % 2 == 0:
            write(value)
            tool(cluster, 'backup', path)
            assert restored() == {value}
            valid, value = {value}, None
        else:
            valid = found
    assert endings == {0, -signal.SIGKILL}
    assert not [name for name in os.listdir(path) if name.endswith(('.new', '.part'))]


def test_an_interrupted_backup_goes_on(lab):
    cluster = lab.cluster(3, 0)
    path = folder(lab)
    killed = tool(cluster, 'backup', path, check=False, env={'DUNLIN_DISK_FAULT': 'kill-after rename 4 *'})
    assert killed.returncode == -signal.SIGKILL
    refused = tool(cluster, 'restore', path, check=False)
    assert refused.returncode == 1 and 'was interrupted: make it again' in refused.stdout
    assert 'file(s) are there' in tool(cluster, 'backup', path).stderr
    tool(cluster, 'restore', path)


@pytest.mark.deep_variants('redis')
def test_slots_that_move_meanwhile(stuck_disk, lab, family):
    """The nodes whose slots changed are asked again; the set stays exact."""
    cluster = lab.cluster(3, 0, **family)
    router = Router(cluster)
    for number in range(500):
        router.call('SET', 'k%d' % number, number)
    before = picture(cluster)
    first, second, _ = cluster.nodes
    path = folder(lab)
    stuck_disk.hold('sync', path + '/*.part')
    running = subprocess.Popen([DUNLIN_CLI, '--cluster', 'backup', first.address, path], stdout=subprocess.PIPE, text=True)
    wait_for(lambda: stuck_disk.count > 0, 'files arrive')
    run(DUNLIN_CLI, '--cluster', 'reshard', first.address, '--cluster-from', first.id, '--cluster-to', second.id,
        '--cluster-slots', 20, '--cluster-yes')
    stuck_disk.release()
    assert 'Slots have moved meanwhile' in running.communicate(timeout=60)[0] and running.returncode == 0
    said = manifest(path)
    slots = [slot for each in said['files'] for run_ in each['slots'] for slot in range(run_[0], run_[1] + 1)]
    assert said['exact'] and sorted(slots) == list(range(16384))
    for node in cluster.nodes:
        node.call('FLUSHALL')
    tool(cluster, 'restore', path)
    assert picture(cluster) == before


def test_one_moment(lab, family):
    """Somebody counts on one node, then on the next. With a pause no file can have a later number than those before."""
    cluster = lab.cluster(3, 0, PLAIN, **family)  # COUNTER speaks no TLS.
    path = folder(lab)
    keys = [next(key for key in map('n{}'.format, range(10000)) if cluster.owner_of(key_slot(key.encode())) is node)
            for node in cluster.nodes]
    writer = subprocess.Popen(['/usr/bin/python3', '-c', COUNTER, *[str(node.port) for node in cluster.nodes], *keys])
    try:
        wait_for(lambda: int(cluster.nodes[2].call('GET', keys[2]) or 0) > 100, 'somebody counts')
        for _ in range(5):
            tool(cluster, 'backup', path, '--cluster-pause', 10000)
            assert manifest(path)['one_moment']
            counts = [number_in(os.path.join(path, next(each['name'] for each in manifest(path)['files']
                                                        if each['port'] == node.port)), key)
                      for node, key in zip(cluster.nodes, keys)]
            assert counts[0] >= counts[1] >= counts[2] >= counts[0] - 1, counts
        at = int(cluster.nodes[2].call('GET', keys[2]))
        wait_for(lambda: int(cluster.nodes[2].call('GET', keys[2])) > at, 'writes go on')
        short = tool(cluster, 'backup', path, '--cluster-pause', 1, check=False)
        assert short.returncode in (0, 1)  # A millisecond is enough, or it says that it is not.
        assert short.returncode == 0 or 'pause for longer' in short.stdout
    finally:
        writer.kill()
        writer.wait()


COUNTER = """
import socket, sys
ports, keys = sys.argv[1:4], sys.argv[4:]
sockets = [socket.create_connection(('127.0.0.1', int(port))) for port in ports]
for number in range(10 ** 9):
    for connection, key in zip(sockets, keys):
        connection.sendall(('SET %s %d\\r\\n' % (key, number)).encode())
        connection.recv(100)
"""


def number_in(path, key):
    """The number that a file has for the key: a string in one of the encodings of small numbers."""
    with open(path, 'rb') as rdb:
        content = rdb.read()
    at = content.index(b'\0' + bytes([len(key)]) + key.encode()) + 2 + len(key)
    kind = content[at]
    size = {0xc0: 1, 0xc1: 2, 0xc2: 4}[kind]
    return int.from_bytes(content[at + 1:at + 1 + size], 'little', signed=True)


def write_many(cluster, count):
    client = ClusterClient(cluster.ports)
    client.call_all(('SET', 'many:%d' % number, 'v' * 50) for number in range(count))
    client.close()


@pytest.mark.deep_variants('redis')
@pytest.mark.parametrize('count', [3000, pytest.param(20000, marks=pytest.mark.deep)])
def test_restore_killed_at_random_moments(lab, family, data, count):
    """Run again with the same words until it ends by itself: nothing is lost, nothing is there twice."""
    source = lab.cluster(3, 0, **family)
    pour(data, source)
    write_many(source, count)
    before = picture(source)
    path = folder(lab)
    tool(source, 'backup', path)
    target = lab.cluster(4, 0)
    words = [DUNLIN_CLI, '--cluster', 'restore', target.nodes[0].address, path]
    run_until_complete(words, lambda attempt: 0.01 + attempt ** 2 / 50, 15)
    assert picture(target) == before


@pytest.mark.parametrize('count', [3000, pytest.param(20000, marks=pytest.mark.deep)])
def test_restore_follows_slots_and_failovers(lab, count):
    """While keys arrive, again and again, a replica takes over and slots move."""
    source = lab.cluster(3, 0)
    write_many(source, count)
    path = folder(lab)
    tool(source, 'backup', path)
    target = lab.cluster(3, 1)
    first, second, third = target.nodes[:3]
    successor = target.replica_of(second)
    runs = []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        def restore():
            runs.append(tool(target, 'restore', path, '--cluster-replace', check=False))
            return runs[-1].returncode == 0

        def disturb():
            successor.call('CLUSTER', 'FAILOVER')
            wait_for(lambda: second.role() == 'slave', 'the replica takes over')
            run(DUNLIN_CLI, '--cluster', 'reshard', first.address, '--cluster-from', first.id, '--cluster-to', third.id,
                '--cluster-slots', 50, '--cluster-yes', '--cluster-replace')
        disturbance = pool.submit(disturb)
        while restore() and not disturbance.done():
            pass
        disturbance.result()
    assert [done.returncode for done in runs] == [0] * len(runs), runs[-1]
    target.wait_ok()
    assert len(picture(target)) == count


def test_objects_for_programs(lab):
    cluster = lab.cluster(3, 0)
    write_many(cluster, 30)
    path = folder(lab)
    assert 'Nothing was changed.' in tool(cluster, 'backup', path, '--plan').stdout and os.listdir(path) == []
    saved = read_lines(tool(cluster, 'backup', path, '--json').stdout)
    said = {each['name']: each['sha256'] for each in manifest(path)['files']}
    assert {each['name']: each['sha256'] for each in saved if each['type'] == 'file'} == said and len(said) == 3
    for node in cluster.nodes:
        node.call('FLUSHALL')
    restored = read_lines(tool(cluster, 'restore', path, '--json').stdout)
    assert [each['restored'] for each in restored if each['type'] == 'keys'] == [30] and restored[-1]['ok']
    planned = tool(cluster, 'restore', path, '--plan')
    assert 'No conflicts. Nothing was changed.' in planned.stdout


def test_seeds_fresh_nodes(lab):
    """The cluster comes back as it was, shares of slots included; nodes beyond its primaries become replicas."""
    source = lab.cluster(3, 0)
    write_many(source, 300)
    first, second = source.nodes[:2]
    run(DUNLIN_CLI, '--cluster', 'reshard', first.address, '--cluster-from', first.id, '--cluster-to', second.id,
        '--cluster-slots', 1000, '--cluster-yes')
    path = folder(lab)
    tool(source, 'backup', path)
    before = picture(source)
    slots = {tuple(each[:2]) for each in first.call('CLUSTER', 'SLOTS')}
    nodes = [lab.cluster_node() for _ in range(4)]
    few = run(DUNLIN_CLI, '--cluster', 'restore', *[node.address for node in nodes[:2]], path, '--cluster-restore-mode', 'seed',
              '--cluster-yes', check=False)
    assert few.returncode == 1 and 'The backup has 3 masters with slots: give as many nodes' in few.stdout
    words = [DUNLIN_CLI, '--cluster', 'restore', *[node.address for node in nodes], path, '--cluster-restore-mode', 'seed',
             '--cluster-yes']
    assert '300 keys restored' in run(*words).stdout
    target = Cluster(nodes)
    target.wait_ok()
    assert picture(target) == before
    assert {tuple(each[:2]) for each in nodes[0].call('CLUSTER', 'SLOTS')} == slots
    assert target.replica_of(nodes[0]) is nodes[3]
    assert '300 were there already' in run(*words).stdout


def test_several_databases(lab):
    source = lab.cluster(3, 0, {'cluster-databases': 16})
    for number in range(100):
        owner = source.owner_of(key_slot(b'k%d' % number))
        put(owner, number % 5, 'SET', 'k%d' % number, number)
    path = folder(lab)
    tool(source, 'backup', path)
    target = lab.cluster(4, 0, {'cluster-databases': 16})
    tool(target, 'restore', path)
    totals = [sum(shown(node).get(db, 0) for node in target.nodes) for db in range(5)]
    assert totals == [20] * 5
    single = lab.cluster(3, 0, {'cluster-databases': 1})
    refused = tool(single, 'restore', path, check=False)
    assert refused.returncode == 1 and 'The cluster has no database' in refused.stdout
    tool(single, 'restore', path, '--cluster-from-db', 3, '--cluster-replace')
    assert [each for node in single.nodes for each in shown(node)] == [0, 0, 0]


def test_an_interrupt_ends_a_backup(lab):
    """Politely: nothing is left behind that counts, and the status says why."""
    cluster = lab.cluster(3, 0)
    Router(cluster).call('SET', 'large', random.randbytes(3000000))
    path = folder(lab)
    running = subprocess.Popen([DUNLIN_CLI, '--cluster', 'backup', cluster.nodes[0].address, path], stdout=subprocess.PIPE,
                               text=True, env={**os.environ, 'DUNLIN_DISK_FAULT': 'slow write 1 *.part'})
    wait_for(lambda: any(name.endswith('.part') for name in os.listdir(path)), 'files arrive', every=0.01)
    running.send_signal(signal.SIGINT)
    assert running.communicate(timeout=30) and running.returncode == 130
    assert 'manifest.json' not in os.listdir(path)
    tool(cluster, 'backup', path)
    assert manifest(path)['complete']
