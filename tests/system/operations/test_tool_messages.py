"""The messages of dunlin-cli --cluster name their cause and the remedy."""
import os
import random
import re
import socket
import subprocess
import threading

import pytest

from harness import DUNLIN_CLI, wait_for
from resp import ReplyError

LIBRARY = "#!lua name=one\nredis.register_function('f', function() return 1 end)"


def tool(*words, status=0):
    """Standard output and standard error together."""
    done = subprocess.run([DUNLIN_CLI, *map(str, words)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          stdin=subprocess.DEVNULL, timeout=120)
    assert done.returncode == status, done.stdout
    return done.stdout


def verb(*words, status=0):
    return tool('--cluster', *words, status=status)


def test_backup_and_restore(lab):
    cluster = lab.cluster(3, 0)
    entry, folder = cluster.nodes[0].address, lab.folder + '/backup'
    for node in cluster.nodes:
        node.call('FUNCTION', 'LOAD', LIBRARY)
    said = verb('backup', entry, folder, status=1)
    assert 'Create the directory' in said and 'back cluster' not in said
    os.mkdir(folder)
    verb('backup', entry, folder)
    for node in cluster.nodes:
        node.call('FUNCTION', 'FLUSH')
    assert '\n1 libraries' in verb('restore', entry, folder)
    fresh = [lab.cluster_node().address for _ in range(3)]
    assert '--cluster-restore-mode seed' in verb('restore', *fresh, folder, status=1)
    assert 'pass --cluster-yes' in verb('restore', *fresh, folder, '--cluster-restore-mode', 'seed', status=1)


def test_import(lab):
    cluster, source = lab.cluster(3, 0, {'cluster-databases': 1}), lab.node()
    entry, dump = cluster.nodes[0].address, source.folder + '/dump.rdb'
    source.call('MSET', *(word for number in range(50) for word in (number, number)))
    source.call('COPY', 1, 'other', 'DB', 3)
    source.call('SAVE')

    def bring(origin, *words, status=0):
        return verb('import', entry, '--cluster-from', origin, *words, status=status)
    assert 'neither a file (No such file or directory) nor an address' in bring(lab.folder + '/no:1', status=1)
    said = bring(source.address, '--cluster-copy')
    assert '50 keys copied' in said and 'Migrating' not in said
    for said in said, bring(dump):
        assert said.count('Keys of DB 3 stay') == 1 and 'cluster-databases' in said
    cluster.owner_of(cluster.nodes[0].call('CLUSTER', 'KEYSLOT', 7)).call('SET', 7, 'different')
    for words in [source.address, '--cluster-copy'], [dump], [source.address]:
        said = bring(*words, status=1)
        assert 'another value' in said and '--cluster-replace' in said and 'BUSYKEY' not in said
    left = source.call('DBSIZE')
    said = bring(source.address, '--cluster-replace', '--verbose')
    assert f'\n{left} keys moved' in said and said.count('Migrating') == left


def test_rebalance(lab):
    cluster = lab.cluster(3, 1)
    first, entry = cluster.nodes[0], cluster.nodes[1].address
    first.call('SET', '{3560}x', random.randbytes(50000))
    said = verb('rebalance', entry, '--cluster-weight', cluster.replica_of(first).id + '=2', status=1)
    assert f'is a replica. Give the weight to its master, {first.id}' in said
    assert 'No rebalancing needed' in verb('rebalance', entry, '--cluster-weight', cluster.replica_of(first).id + '=0')
    emptying = 'rebalance', entry, '--cluster-weight', first.id + '=0'
    sizes = [(int(keys), int(size)) for keys, size in re.findall(r'move-slots .* (\d+) +(\d+)  low', verb(*emptying, '--plan'))]
    assert len(sizes) == 2 and min(sizes) == (0, 0) and max(sizes)[0] == 1 and max(sizes)[1] >= 50000
    first.call('ACL', 'SETUSER', 'default', '-migrate')
    said = verb(*emptying, '--cluster-legacy-slot-migration', status=1)
    assert f'Moving slots from {first.address} to ' in said and 'NOPERM' in said and 'clusterManager' not in said
    first.call('ACL', 'SETUSER', 'default', '+migrate')
    verb('fix', entry)
    said = verb(*emptying)
    assert f'{first.address} gives away all its slots, and then becomes a replica' in said
    assert said.count('#') == 64 * len(re.findall(r'Moving \d+ slots from', said)) > 0, said  # A note may interrupt a line.
    wait_for(lambda: first.info('replication')['role'] == 'slave', 'it is a replica')
    cluster.wait_ok()
    assert 'No master is empty' in verb('rebalance', entry, '--cluster-use-empty-masters')


def test_fix_and_nodes_after_a_primary_was_replaced_by_an_empty_node(lab):
    cluster = lab.cluster(3, 0)
    entry, lost = cluster.nodes[0], cluster.nodes[2]
    lost_id = lost.id
    lost.kill()
    said = verb('fix', entry.address, '--cluster-yes', '--cluster-fix-with-unreachable-masters', status=1)
    assert '[10923-16383]' in said and 'on the nodes that answer' in said and '--cluster-fix-coverage' in said
    verb('fix', entry.address, '--cluster-yes', '--cluster-fix-with-unreachable-masters', '--cluster-fix-coverage')
    lab.cluster_node(port=lost.port, name='replacement')
    wait_for(lambda: b'noaddr' in entry.call('CLUSTER', 'NODES'), 'the address is given up')
    said = verb('nodes', entry.address)
    assert '(no address)' in said and ' :0' not in said and f'del-node {entry.address} {lost_id}' in said
    verb('del-node', entry.address, lost_id)
    assert lost_id not in verb('nodes', entry.address)


def test_a_wrong_call_points_to_the_right_one(lab):
    assert '--cluster help' in verb('nonsense', status=1)
    assert 'Usage: dunlin-cli --cluster top <host:port>' in verb('top', status=1)
    node = lab.cluster_node()
    assert node.address in tool('-h', '127.0.0.1', '-p', node.port, '--cluster', 'top', '--cluster-top-count', 1)


def test_ensure_says_why_a_node_is_of_no_use(lab):
    def ensure(address, *words):
        return verb('ensure', address, '--cluster-allow-few-masters', '--plan', *words, status=1)
    node = lab.cluster_node({'requirepass': 'secret'})
    assert 'asks for a password (NOAUTH): pass -a' in ensure(node.address)
    assert 'refuses the password' in ensure(node.address, '-a', 'wrong')
    with socket.create_server(('127.0.0.1', lab.ports.take())) as listener:  # As a port for TLS treats plain text.
        listener.settimeout(60)
        closer = threading.Thread(target=lambda: listener.accept()[0].close())
        closer.start()
        assert '--tls' in ensure('%s:%d' % listener.getsockname())
        closer.join()


def test_ensure_says_what_differs_from_the_wish(lab):
    addresses = [lab.cluster_node().address for _ in range(4)]
    assert 'No shard has a replica' in verb('ensure', *addresses)
    said = verb('ensure', *addresses, '--cluster-masters', 3)
    assert 'as wanted' not in said and '--cluster-exact' in said
    tool('-c', '-p', addresses[0].split(':')[1], 'SET', 'key', 1)
    other = lab.cluster_node()
    other.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: other.cluster_info()['cluster_state'] == 'ok', 'it serves')
    other.call('SET', 'key', 1)
    assert '--cluster import' in verb('ensure', *addresses, other.address, status=1)


def test_a_read_that_waited_in_vain_is_not_told_that_it_wrote(lab):
    primary, replica = lab.node({'repl-diskless-sync-delay': 0}), lab.node()
    replica.follow(primary)
    with primary.connect(timeout=60) as connection:  # A replica counts only after its first acknowledgement.
        assert connection.call_all([('SET', 'first', 1), ('WAIT', 1, 30000)]) == [b'OK', 1]
    primary.call('CONFIG', 'SET', 'min-replicas-to-ack', 1, 'min-replicas-to-ack-timeout', 100)
    replica.pause()
    for words in ('SET', 'key', 1), ('GET', 'key'):
        with pytest.raises(ReplyError, match='Repeat a read; check a write'), primary.connect() as connection:
            connection.call(*words)


def test_a_backup_that_the_metrics_will_not_show(lab, tmp_path):
    node = lab.cluster(3, 0).nodes[0]
    node.call('ACL', 'SETUSER', 'default', '-cluster|notebackup')
    assert 'lacks +cluster|notebackup' in verb('backup', node.address, tmp_path)
