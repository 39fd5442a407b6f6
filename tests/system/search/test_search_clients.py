"""Cluster clients create, query and drop an index, with a topology that a failover and a shrink have outdated."""
import os
import subprocess

import pytest
import redis
from redis.commands.search.field import NumericField

from harness import DUNLIN_CLI, SYSTEM, run, wait_for
from tls_mode import PLAIN

ROUNDS = 3  # Clients choose among the nodes in turn or by chance.


def use_redis_py(client):
    index = client.ft('i')
    index.create_index([NumericField('n')])
    assert index.search('@n:[0 9] -@n:[0 1] -@n:[9 9]').total == 7
    index.dropindex()


def send_library_name(connection):
    """Does what redis-py does by itself from version 5 on."""
    connection.send_command('CLIENT', 'SETINFO', 'LIB-NAME', 'redis-py')
    connection.read_response()


@pytest.mark.parametrize('replica_leaves_first', [False, pytest.param(True, marks=pytest.mark.deep)])
@pytest.mark.real_kernel("runs another language's client")
def test_clients_search_before_and_after_a_failover_and_a_shrink(lab, replica_leaves_first):
    """A replica that leaves before the slots have moved must redirect queries, which redis-py follows only if it has a name."""
    cluster = lab.cluster(3, 1, {**PLAIN, 'cluster-node-timeout': 60000, 'cluster-ping-interval': 300})
    client = redis.RedisCluster('127.0.0.1', cluster.ports[0],
                                redis_connect_func=send_library_name if replica_leaves_first else None)
    for n in range(20):
        client.hset(f'book:{n}', 'n', n)
    # redis-py sends all search commands to this node.
    first = next(node for node in cluster.nodes if node.port == client.get_default_node().port)
    successor = cluster.replica_of(first)
    staying = next(node for node in cluster.primaries() if node is not first)
    words = ['node', os.path.join(SYSTEM, 'programs', 'search_clients.js'), 'cluster', str(staying.port)]
    with client, subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        def use_all():
            for compatibility, libraries in ('valkey', ['glide']), ('redis', ['ioredis', 'node-redis']):
                for node in cluster.nodes:
                    node.call('CONFIG', 'SET', 'search-compatibility', compatibility)
                print(*libraries * ROUNDS, file=program.stdin, flush=True)
                assert program.stdout.readline() == 'done\n'
            use_redis_py(client)
            assert staying.call('FT._LIST') == []

        use_all()
        successor.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: successor in cluster.primaries() and first not in cluster.primaries(), 'the replica has taken over')
        cluster.wait_ok()
        use_all()
        for node in (first, successor) if replica_leaves_first else (successor, first):
            run(DUNLIN_CLI, '--cluster', 'del-node', staying.address, node.id, '--cluster-drain', '--cluster-yes')
        use_all()
        assert program.communicate(timeout=60)[0] == 'ok\n'
