"""scripts/quickstart ends with a cluster that has data, and its backup restores whole into another."""
import os
import pathlib
import shutil

import pytest

from harness import DUNLIN_CLI, DUNLIN_SERVER, ROOT, Lab, run
from resp import Connection

WORDS = pathlib.Path('/usr/share/dict/american-english')
NODES = 6


def adjacent_ports(lab: Lab) -> int:
    for _ in range(20):
        ports = [lab.ports.take() for _ in range(NODES)]
        if ports[-1] == ports[0] + NODES - 1:
            return int(ports[0])
    raise AssertionError('no adjacent ports are free')


def strings_of(client: Connection) -> dict[bytes, bytes]:
    keys = client.call('KEYS', 'word:*')
    get_all = "local t = {} for i, key in ipairs(ARGV) do t[i] = redis.call('GET', key) end return t"
    return dict(zip(keys, client.call('EVAL', get_all, 0, *keys)))


@pytest.mark.skipif(not WORDS.exists(), reason='needs the Debian package wamerican')
@pytest.mark.skipif(os.environ.get('DUNLIN_TLS') == '1', reason='the script has certificates of its own')
def test_its_backup_restores_whole(lab: Lab) -> None:
    # A copy, because the script keeps its nodes beside its own folder.
    quickstart = shutil.copytree(f'{ROOT}/scripts', f'{lab.folder}/scripts') + '/quickstart'
    port = adjacent_ports(lab)
    env = {'DUNLIN_SERVER': DUNLIN_SERVER, 'DUNLIN_CLI': DUNLIN_CLI, 'DUNLIN_QUICKSTART_PORT': str(port)}
    backup = f'{lab.folder}/backup'
    os.mkdir(backup)
    try:
        run(quickstart, env=env)
        run(DUNLIN_CLI, '-p', port, 'FT.CREATE', 'words', 'SCHEMA', 'word', 'TEXT')
        run(DUNLIN_CLI, '--cluster', 'backup', f'127.0.0.1:{port}', backup)
    finally:
        run(quickstart, 'stop', env=env)
    target = lab.cluster(4, 0)
    run(DUNLIN_CLI, '--cluster', 'restore', target.nodes[0].address, backup, '--cluster-yes')
    restored: dict[bytes, bytes] = {}
    for node in target.nodes:
        with node.connect() as client:
            restored |= strings_of(client)
    expected = {f'word:{word}'.encode(): str(len(word)).encode() for word in WORDS.read_text(encoding='utf-8').split()}
    assert len(expected) > 10000 and len(restored.items() ^ expected.items()) == 0
    entries = target.nodes[0].call('FT.SEARCH', 'words', '*', 'NOCONTENT', 'LIMIT', 0, 100000)[1:]
    assert set(entries) == {b'entry:' + key[5:] for key in expected if key.startswith(b'word:p') and key[5:].decode().isalpha()}
