"""What a backup holds: all shards, and the shared users and options. restore names what it lacks."""
import hashlib
import json
import pathlib
import random
import re
import shutil
import stat

from redis.crc import key_slot

from harness import DUNLIN_CLI, REDIS_CLI, REDIS_SERVER, Cluster, Lab, run, wait_for
from json_lines import read_lines
from test_cluster_backup import folder, manifest, picture, write_many
from test_node_identity import PLAIN, verb
from test_old_values import misdated_dump
from test_shared_state import SHARED, form


def make_old(path: pathlib.Path) -> dict:
    """Takes from the manifest what 0.2.0 did not write, and returns it."""
    said = manifest(str(path))
    for each in said['files']:
        each.pop('keys', None)
    (path / 'manifest.json').write_text(json.dumps(said))
    return said


def flush(cluster: Cluster) -> None:
    """Empties all primaries."""
    for node in cluster.nodes:
        node.call('FLUSHALL')


def test_incomplete_backups(lab: Lab) -> None:
    """Whatever has happened to the first file, its slots are named and only the rest is restored."""
    cluster = lab.cluster(3, 0)
    entry = cluster.nodes[0].address
    write_many(cluster, 300)
    rest = {key: value for key, value in picture(cluster).items() if key_slot(key) > 5460}
    good = pathlib.Path(folder(lab))
    verb('backup', entry, good)
    make_old(good)
    verb('verify-backup', good)
    for harm in 'twice', 'removed', 'unlisted', 'truncated', 'truncated without manifest':
        path = pathlib.Path(shutil.copytree(good, pathlib.Path(lab.folder, harm)))
        said = manifest(str(path))
        first, second, _ = sorted(said['files'], key=lambda each: each['slots'])
        victim = path / first['name']
        if harm == 'twice':
            shutil.copy(path / second['name'], victim)
            first.update({name: second[name] for name in ('bytes', 'sha256', 'replication_id')})
        elif harm == 'removed':
            victim.unlink()
        elif harm == 'unlisted':
            said['files'].remove(first)
        else:
            victim.write_bytes(victim.read_bytes()[:-100])
        (path / 'manifest.json').write_text(json.dumps(said))
        if harm.endswith('without manifest'):
            (path / 'manifest.json').unlink()
        flush(cluster)
        for words in ('verify-backup', path), ('restore', entry, path, '--plan'), ('restore', entry, path):
            output = verb(*words, status=1)
            assert 'lacks the keys of 5461 slots: 0-5460\n' in output, harm
            assert '[OK]' not in output
        assert picture(cluster) == {}
        found = read_lines(verb('verify-backup', path, '--json', status=1))
        assert [each['missing_slots'] for each in found if each['type'] == 'backup'] == [[[0, 5460]]]
        output = verb('restore', entry, path, '--cluster-restore-partial')
        assert output.endswith('These slots are missing: 0-5460\n')
        assert picture(cluster) == rest


def test_checksums_without_a_provider_of_openssl(lab: Lab) -> None:
    """They are right. The wrong ones of 0.2.0 lose no file that is intact by its own checksum."""
    cluster = lab.cluster(3, 0, PLAIN)
    write_many(cluster, 30)
    before = picture(cluster)
    conf = pathlib.Path(lab.folder, 'openssl.cnf')
    conf.write_text('openssl_conf = init\n[init]\nalg_section = a\n[a]\ndefault_properties = provider=absent\n')
    path = pathlib.Path(folder(lab))
    run(DUNLIN_CLI, '--cluster', 'backup', cluster.nodes[0].address, path, env={'OPENSSL_CONF': str(conf)})
    said = manifest(str(path))
    for each in said['files']:
        assert each['sha256'] == hashlib.sha256((path / each['name']).read_bytes()).hexdigest()
        each['sha256'] = '0' * 64
    (path / 'manifest.json').write_text(json.dumps(said))
    flush(cluster)
    restore = ('restore', cluster.nodes[0].address, path)
    assert 'has no good file' in verb(*restore, '--cluster-restore-partial', status=1)
    make_old(path)
    assert '--cluster-restore-partial takes it' in verb(*restore, status=1)
    assert verb(*restore, '--cluster-restore-partial').count('differs from its SHA-256') == 3
    assert picture(cluster) == before
    first, second, third = path.glob('*.rdb')
    first.write_bytes(first.read_bytes().replace(b'many:', b'mony:'))
    second.write_bytes(second.read_bytes()[:-8] + bytes(8))
    third.write_bytes(third.read_bytes() + b'more')
    assert 'has no good file' in verb(*restore, '--cluster-restore-partial', status=1)


def test_an_empty_shard_is_there_twice(lab: Lab) -> None:
    """In a backup of redis-cli, where neither a checksum nor a key shows the mistake."""
    cluster = lab.cluster(3, 0, binary=REDIS_SERVER)
    write_many(cluster, 300)
    cluster.nodes[1].call('FLUSHALL')
    path = folder(lab)
    run(REDIS_CLI, '--cluster', 'backup', cluster.nodes[0].address, path)
    verb('verify-backup', path)
    first, second = (next(pathlib.Path(path).glob(f'*{node.id}.rdb')) for node in cluster.nodes[:2])
    shutil.copy(second, first)
    assert 'lacks the keys of 5461 slots: 0-5460\n' in verb('verify-backup', path, status=1)


def test_unusual_backups_are_good(lab: Lab) -> None:
    """One shard is empty, one has only an unowned key, and a slot with a key has no owner."""
    cluster = lab.cluster(3, 0, {'cluster-require-full-coverage': 'no'}, binary=REDIS_SERVER)
    first, second, third = cluster.nodes
    third.call('SET', 'foo', 'in slot 12182')
    third.call('SET', 'a', 'in slot 15495')
    first.call('CLUSTER', 'SETSLOT', 12182, 'IMPORTING', third.id)
    with first.connect() as connection:
        connection.call('ASKING')
        connection.call('SET', '{foo}unowned', 1)
    first.call('CLUSTER', 'SETSLOT', 12182, 'STABLE')
    third.call('CLUSTER', 'DELSLOTS', 15495)
    path = pathlib.Path(folder(lab))
    assert 'No node had these slots during the backup: 15495\n' in verb('backup', second.address, path)
    assert 'nothing proves' not in verb('verify-backup', path)
    make_old(path)
    target = lab.cluster(3, 0)
    output = verb('restore', target.nodes[0].address, path)
    for slots in '0-5460', '5461-10922':
        assert f'these slots are not in the backup: {slots}\n' in output
    assert set(picture(target)) == {b'foo', b'a'}


def test_an_expired_field_is_no_conflict(lab: Lab) -> None:
    """The file has a field that expired long ago, and the restored hash does not."""
    cluster = lab.cluster(3, 0)
    path = pathlib.Path(lab.folder, 'fields.rdb')
    path.write_bytes(misdated_dump(1700000000000, {b'kept': None, b'over': 1700000000000}))
    load = ('import', cluster.nodes[0].address, '--cluster-from', path)
    verb(*load)
    owner = next(node for node in cluster.nodes if node.call('DBSIZE'))
    owner.call('DEL', 'h')
    owner.call('HSET', 'h', 'kept', 'v')
    assert '1 were there already' in verb(*load)
    owner.call('HSET', 'h', 'over', 'v')
    assert 'another value' in verb(*load, status=1)


def test_misdated_fields_are_counted(lab: Lab) -> None:
    """In a folder without a manifest."""
    path = pathlib.Path(folder(lab))
    node = {'name': 'a' * 40, 'host': '127.0.0.1', 'port': 1, 'replicate': None, 'slots': [[0, 16383]]}
    (path / 'nodes.json').write_text(json.dumps([node]))
    dump = misdated_dump(2 ** 63 - 1, {b'kept': None, b'a': 2 ** 45, b'b': 2 ** 46})
    (path / f'redis-node-127.0.0.1-1-{node["name"]}.rdb').write_bytes(dump)
    assert '2 hash fields have an expiry time that' in verb('verify-backup', path)


def test_values_above_the_size_limits(lab: Lab) -> None:
    """A list is built by commands, a string is named, and all other keys arrive."""
    cluster = lab.cluster(3, 0)
    write_many(cluster, 300)
    noise, owner = random.Random(1).randbytes, cluster.nodes[2]
    owner.call('RPUSH', '{a}list', *(noise(100000) for _ in range(15)))
    rest = picture(cluster)
    owner.call('SET', '{a}string', noise(3 << 20))
    path = folder(lab)
    verb('backup', owner.address, path)
    flush(cluster)
    for node in cluster.nodes:
        node.call('CONFIG', 'SET', 'proto-max-bulk-len', '1mb')
        node.call('ACL', 'SETUSER', 'plain', 'on', '>word', '~*', '+@all', '-config')
    restore = ('restore', owner.address, path)
    for output in verb(*restore, '--plan', status=1), verb(*restore, status=1):
        assert '1 key(s) could not be restored: Key "{a}string"' in output
        assert 'proto-max-bulk-len 1048576' in output
    assert '301 keys restored' in output
    assert picture(cluster) == rest
    owner.call('LPOP', '{a}list')
    verb(*restore, '--cluster-restore-on-conflict', 'skip', status=1)
    assert owner.call('LLEN', '{a}list') == 14
    flush(cluster)
    output = verb(*restore, '--user', 'plain', '--pass', 'word', status=1)
    assert '2 key(s) could not be restored: Key "{a}' in output
    assert 'proto-max-bulk-len' in output
    assert len(picture(cluster)) == 300


def test_shared_users_and_options(lab: Lab) -> None:
    """They come back, although they take the restoring user's rights and stop all writes."""
    source = form(lab, 3, SHARED, primaries=3)
    write_many(Cluster(source), 30)
    source[0].call('ACL', 'SETUSER', 'app', 'on', '>word', b'~app:"\xff*', '+get', '(~other:* +set)')
    source[0].call('ACL', 'SETUSER', 'admin', 'off')
    source[0].call('ACL', 'SETUSER', 'saver', 'on', '>word', '+info', '+cluster|nodes', '+cluster|info', '+psync')
    source[0].call('CLUSTER', 'CONFIG', 'SET', 'min-replicas-to-write', 1, 'maxmemory', '1gb', 'save', '900 1')
    source[0].call('ACL', 'SETUSER', 'default', '>secret')
    with source[0].connect() as connection:
        connection.call('AUTH', 'secret')
        users, options = connection.call('ACL', 'LIST'), connection.call('CLUSTER', 'CONFIG', 'GET', '*')
    path = pathlib.Path(folder(lab))
    verb('backup', source[1].address, path, '-a', 'secret')
    for name in 'shared-users.acl', 'shared-options.conf':
        assert stat.S_IMODE((path / name).stat().st_mode) == 0o600

    plain = lab.cluster(3, 0)
    entry = plain.nodes[0].address
    verb('restore', entry, path, '--cluster-shared', 'require', status=1)
    assert picture(plain) == {}
    assert 'the cluster has no shared state' in verb('restore', entry, path)
    assert len(picture(plain)) == 30
    assert plain.nodes[0].call('ACL', 'USERS') == [b'default']

    target = form(lab, 3, SHARED, primaries=3)
    target[0].call('ACL', 'SETUSER', 'admin', 'on', '>other', '~*', '+@all')
    restore = ('restore', target[0].address, path, '--user', 'admin', '--pass', 'other')
    assert "The user 'admin' differs" in verb(*restore, '--plan')
    verb(*restore, '--cluster-shared', 'require', status=1)
    assert target[0].call('ACL', 'USERS') == [b'admin', b'default']
    assert "The user 'default' is not restored" in verb(*restore, '--plan'), 'the nodes have no masterauth'
    for node in target:
        node.call('CONFIG', 'SET', 'masterauth', 'secret')
    plan = verb(*restore, '--plan', '--cluster-replace')
    assert dict(re.findall(r"The user '(\w+)' would be (\w+)", plan)) == {
        'admin': 'replaced', 'app': 'added', 'default': 'replaced', 'saver': 'added'}
    assert '30 keys restored\n4 shared users restored\n3 shared options restored\n' in ''.join(
        line for line in verb(*restore, '--cluster-replace').splitlines(keepends=True) if not line.startswith('***'))
    with target[2].connect() as connection:
        wait_for(lambda: run(REDIS_CLI, '-p', target[2].port, 'PING').stdout.startswith('NOAUTH'), 'it has the users')
        connection.call('AUTH', 'default', 'secret')
        wait_for(lambda: connection.call('ACL', 'LIST') == users, 'it has all users')
        assert connection.call('CLUSTER', 'CONFIG', 'GET', '*') == options

    backup = ('backup', source[1].address, path, '--user', 'saver', '--pass', 'word')
    verb(*backup, '--cluster-shared', 'require', status=1)
    assert 'lacks' not in verb('verify-backup', path)
    assert '*** The backup lacks the shared users' in verb(*backup)
    assert '*** The backup lacks the shared users' in verb('verify-backup', path)
    assert not list(path.glob('shared-*'))
    assert "not 'maybe'" in verb(*backup, '--cluster-shared', 'maybe', status=1)


def test_a_restore_starts_the_shared_state_only_for_missing_users(lab: Lab) -> None:
    first, second = form(lab, 2, {**SHARED, 'cluster-shared-state': 'no'}, primaries=2)
    path = folder(lab)
    first.call('ACL', 'SETUSER', 'app', 'on', '>word')
    verb('backup', first.address, path, '--cluster-local-users')
    restore = ('restore', first.address, path, '--cluster-start-sharing')
    verb(*restore, '--cluster-shared', 'require')
    first.call('ACL', 'DELUSER', 'app')
    assert 'This cluster made the backup' in verb(*restore)
    verb(*restore, '--cluster-shared', 'require', '--plan')
    assert 'cluster_shared_state' not in first.cluster_info()
    verb(*restore, '--cluster-shared', 'require')
    wait_for(lambda: b'app' in second.call('ACL', 'USERS'), 'the user is shared', 60)


def test_the_cluster_that_made_the_backup_keeps_its_users(lab: Lab) -> None:
    """With `require` they come back, except one that would refuse the nodes."""
    nodes = form(lab, 2, {**SHARED, 'user': 'copier on >first ~* &* +@all', 'masteruser': 'copier', 'masterauth': 'first'},
                 replicas=1)
    primary, path = nodes[0], pathlib.Path(folder(lab))
    primary.call('ACL', 'SETUSER', 'leaver', 'on', '>mine')
    primary.call('ACL', 'SETUSER', 'app', 'on', '>leaked')
    verb('backup', primary.address, path)
    primary.call('ACL', 'DELUSER', 'leaver')
    primary.call('ACL', 'SETUSER', 'app', 'resetpass', '>fresh')
    primary.call('ACL', 'SETUSER', 'copier', '>second')
    for node in nodes:
        node.call('CONFIG', 'SET', 'masterauth', 'second')
    primary.call('ACL', 'SETUSER', 'copier', '<first')
    users = primary.call('ACL', 'LIST')
    restore = ('restore', primary.address, path, '--cluster-replace')
    assert 'This cluster made the backup' in verb(*restore)

    # As if all nodes had been replaced since.
    for name in 'manifest.json', 'nodes.json':
        text = (path / name).read_text()
        for number, node in enumerate(nodes):
            text = text.replace(f'"{node.id}"', '"%s"' % (str(number) * 40))
        (path / name).write_text(text)
    assert 'This cluster made the backup' in verb(*restore)
    assert primary.call('ACL', 'LIST') == users

    plan = verb(*restore, '--cluster-shared', 'require', '--plan')
    assert re.findall(r"The user '(\w+)' would be (\w+)", plan) == [('app', 'replaced'), ('leaver', 'added')]
    assert "The user 'copier' is not restored" in verb(*restore, '--cluster-shared', 'require')
    for login in ('leaver', 'mine'), ('app', 'leaked'), ('copier', 'second'):
        assert primary.call('AUTH', *login) == b'OK'


def test_a_restore_does_not_take_rights_from_the_nodes(lab: Lab) -> None:
    node, _ = form(lab, 2, {**SHARED, 'user': 'copier on >word +ping', 'masteruser': 'copier', 'masterauth': 'word'})
    node.call('ACL', 'SETUSER', 'admin', 'on', '>word', '~*', '+@all', '-config')
    path = folder(lab)
    verb('backup', node.address, path)
    node.call('ACL', 'SETUSER', 'copier', '+psync', '+replconf')
    users = node.call('ACL', 'LIST')
    restore = ('restore', node.address, path, '--cluster-replace', '--cluster-shared', 'require')
    assert 'has other rights' in verb(*restore)
    assert 'may log in with it' in verb(*restore, '--user', 'admin', '--pass', 'word')
    assert node.call('ACL', 'LIST') == users
