"""Snapshots on two threads while clients change values of each type. scripts/check-deep also runs this under ThreadSanitizer."""
import concurrent.futures
import contextlib
import os
import random
import shutil
import threading

import pytest

from harness import wait_for

pytestmark = pytest.mark.deep

OPTIONS = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}
KEYS_A_TYPE = 400
DATABASES = (0, 3)
WRITES = {
    'string': 'APPEND {key} {text}', 'hash': 'HSET {key} f{n} {text}', 'shaped': 'HSET {key} name {n} visits {n}',
    'timed': 'HSETEX {key} EX 9000 FIELDS 1 f{n} {text}', 'list': 'RPUSH {key} {text}', 'set': 'SADD {key} {text}',
    'numbers': 'SADD {key} {n}', 'zset': 'ZADD {key} {n} {text}', 'stream': 'XADD {key} * f {text}', 'hll': 'PFADD {key} {n}',
    'json': 'JSON.SET {key} $ {{"a":[{n},"{text}"]}}', 'bloom': 'BF.ADD {key} {n}', 'array': 'ARSET {key} {n} {text}',
    'vectors': 'VADD {key} VALUES 2 1 {n} {text}'}


def write(rng, kind, index):
    n = rng.randrange(10 ** 5)
    return WRITES[kind].format(key=f'{kind}:{index}', n=n, text=f'word{n},' * rng.choice((1, 4, 80))).split()


def fill(node):
    """Key 0 of most types is so large that a scanner postpones it."""
    rng = random.Random(0)
    with node.connect() as connection:
        for db in DATABASES:
            connection.call('SELECT', db)
            for kind in WRITES:
                connection.call_all([write(rng, kind, index) for index in (*range(KEYS_A_TYPE), *[0] * 400)])
            assert connection.call('DBSIZE') == len(WRITES) * KEYS_A_TYPE


def change(rng):
    kind = rng.choice(list(WRITES))
    if rng.random() < 0.8:
        return write(rng, kind, rng.randrange(KEYS_A_TYPE) if rng.random() < 0.97 else 0)
    key, other = (f'{kind}:{index}' for index in rng.sample(range(1, KEYS_A_TYPE), 2))
    return rng.choice((('UNLINK', key), ('COPY', key, other, 'REPLACE'), ('EXPIRE', key, 9000), ('DUMP', key),
                       ('SELECT', rng.choice(DATABASES))))


@contextlib.contextmanager
def changing(node):
    def keep_changing(rng):
        with node.connect() as connection:
            while not stopping.wait(0.005):
                connection.call_all([change(rng) for _ in range(10)])

    stopping = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        clients = [pool.submit(keep_changing, random.Random(seed)) for seed in (1, 2)]
        try:
            yield
        finally:
            stopping.set()
        for client in clients:
            client.result()


def digest_of(node):
    return node.call('DEBUG', 'DIGEST', timeout=60)


@pytest.mark.parametrize('compresses', ['no', 'yes'])
def test_a_save_and_a_full_synchronisation_under_writes_of_each_type(lab, compresses):
    node, copy = lab.node({**OPTIONS, 'compress-values': compresses}, workers=2), lab.node(OPTIONS, workers=2)
    fill(node)
    with changing(node), node.connect(timeout=60) as connection:
        digest, _ = connection.call_all([('MULTI',), ('DEBUG', 'DIGEST'), ('BGSAVE',), ('EXEC',)])[3]
        wait_for(lambda: node.info('persistence')['rdb_bgsave_in_progress'] == '0', 'the save to end', 60)
    shutil.copy(os.path.join(node.folder, 'dump.rdb'), copy.folder)
    copy.call('DEBUG', 'RELOAD', 'NOSAVE', timeout=60)
    assert digest_of(copy) == digest
    with changing(node):
        copy.call('REPLICAOF', '127.0.0.1', node.port)
        node.call('BGSAVE', 'SCHEDULE')
        wait_for(lambda: copy.info('replication')['master_link_status'] == 'up', 'the synchronisation', 60)
    node.wait_replicated(copy, timeout=60)
    assert digest_of(copy) == digest_of(node)
