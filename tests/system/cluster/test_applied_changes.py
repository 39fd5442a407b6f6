"""Once a node has shown or acknowledged a change, all later commands behave accordingly (adr/0127)."""
import pathlib
from typing import Any

import pytest

from controls import StuckDisk
from harness import Cluster, Lab, Node, wait_for
from in_sync import pairs
from resp import Connection, ReplyError, encode

pytestmark = pytest.mark.parametrize('log', ['yes', 'no'], ids=['log', 'gossip'])
KEY = '3560'  # Its slot is 0.
Words = tuple[str | int, ...]


def options(log: str) -> dict[str, Any]:
    return {'cluster-metadata-log': log, 'cluster-node-timeout': 60000, 'cluster-ping-interval': 200}


def pipeline(client: Connection, *commands: Words) -> list[Any]:
    """One write, so that the node has no time between the commands."""
    client.send_raw(b''.join(encode(*words) for words in commands))
    return [client.read() for _ in commands]


def says_primary(node: Node) -> dict[str, bool]:
    """Whether the node is the primary of slot 0, by each command in the order in which they ran."""
    with node.connect() as client:
        my_id, nodes, role, slots, get, shards, info, replicas = pipeline(
            client, ('CLUSTER', 'MYID'), ('CLUSTER', 'NODES'), ('ROLE',), ('CLUSTER', 'SLOTS'), ('GET', KEY),
            ('CLUSTER', 'SHARDS'), ('INFO', 'replication'), ('CLUSTER', 'REPLICAS', node.id))
    roles = {member['id']: member['role'] for shard in shards for member in map(pairs, pairs(shard)['nodes'])}
    return {'NODES': b'myself,master' in nodes, 'ROLE': role[0] == b'master', 'SLOTS': slots[0][2][2] == my_id,
            'GET': not isinstance(get, ReplyError), 'SHARDS': roles[my_id] == b'master', 'INFO': b'role:master' in info,
            'REPLICAS': not isinstance(replicas, ReplyError)}


def test_a_demotion_that_waits_for_the_disk_is_not_shown(stuck_disk: StuckDisk, lab: Lab, log: str, workers: int) -> None:
    nodes = [lab.cluster_node(options(log), workers=workers, start=False) for _ in range(6)]
    # The smallest id founds and leads the log. A follower might hear of the new epoch first, and fall silent over saving that.
    pathlib.Path(nodes[0].folder, 'nodes.conf').write_text(
        f'{1:040} :0@0 myself,master - 0 0 0 connected\nvars currentEpoch 0 lastVoteEpoch 0\n')
    cluster = Cluster([node.start() for node in nodes]).create(1)
    primary = cluster.owner_of(0)
    cluster.wait_applied(cluster_log_leader=primary.id if log == 'yes' else 'none')
    stuck_disk.hold('sync', f'{primary.folder}/nodes.conf.[lt]*')  # .latest and .tmp, but not the metadata log's .raft.
    with cluster.replica_of(primary).connect() as successor:
        successor.send('CLUSTER', 'FAILOVER', 'TAKEOVER')
        wait_for(lambda: 'myself as a replica' in primary.log_text(), 'the bus has decided')
        said = says_primary(primary)
        assert not said.pop('GET'), 'the fence redirects commands on keys'
        assert all(said.values()), said
        stuck_disk.release()
        assert successor.read() == b'OK'
    wait_for(lambda: sum(says_primary(primary).values()) < len(said), 'a command shows the demotion', every=0)
    said = says_primary(primary)
    assert not any(said.values()), said


def test_a_restarted_replica_is_one_from_its_first_reply(lab: Lab, log: str) -> None:
    cluster = lab.cluster(3, 1, options(log))
    replica = cluster.replica_of(cluster.owner_of(0))
    replica.restart()
    said = says_primary(replica)
    assert not any(said.values()), said
    with pytest.raises(ReplyError, match='READONLY'):
        replica.call('FLUSHALL')


def test_a_slot_has_left_when_a_command_or_a_push_says_so(lab: Lab, log: str, workers: int) -> None:
    cluster = lab.cluster(3, 0, options(log), workers=workers)
    source, target, third = cluster.owner_of(0), cluster.owner_of(16383), cluster.owner_of(8000)
    for _ in range(10):
        moved = f'MOVED 0 {target.address}'
        assign = ('CLUSTER', 'SETSLOT', 0, 'NODE', target.id)
        target.call('CLUSTER', 'SETSLOT', 0, 'IMPORTING', source.id)
        with source.connect() as subscriber, target.connect() as taker, third.connect() as other:
            assert pipeline(subscriber, ('CLUSTER', 'SETSLOT', 0, 'MIGRATING', target.id), ('GET', KEY))[1].code == 'ASK'
            subscriber.call('SSUBSCRIBE', KEY)
            taker.send_raw(encode(*assign) + encode('GET', KEY))
            assert subscriber.read()[0] == b'sunsubscribe'
            assert str(pipeline(subscriber, ('SSUBSCRIBE', KEY))[0]) == moved
            assert [taker.read(), taker.read()] == [b'OK', None]
            assert str(pipeline(other, assign, ('GET', KEY))[1]) == moved
        source.call(*assign)
        cluster.wait_applied()
        source, target = target, source


@pytest.mark.parametrize('in_transaction', [False, True], ids=['plain', 'multi'])
def test_a_change_holds_when_it_is_acknowledged(lab: Lab, log: str, in_transaction: bool) -> None:
    cluster = lab.cluster(3, 0, options(log), workers=4)
    node, other = cluster.owner_of(0), cluster.owner_of(16383)
    steps: list[tuple[Words, Words, str]] = [
        (('CLUSTER', 'DELSLOTS', 1), ('GET', KEY), 'CLUSTERDOWN'),
        (('CONFIG', 'SET', 'cluster-require-full-coverage', 'no'), ('GET', KEY), 'None'),
        (('CONFIG', 'SET', 'cluster-require-full-coverage', 'yes'), ('GET', KEY), 'CLUSTERDOWN'),
        (('CLUSTER', 'ADDSLOTS', 1), ('GET', KEY), 'None'),
        (('CONFIG', 'SET', 'cluster-announce-hostname', 'first.test'), ('CLUSTER', 'SLOTS'), 'first.test'),
        (('CONFIG', 'SET', 'availability-zone', 'north'), ('CLUSTER', 'SHARDS'), 'north'),
        (('CLUSTER', 'FLUSHSLOTS'), ('GET', KEY), 'not served'),
        (('CLUSTER', 'REPLICATE', other.id), ('ROLE',), 'slave'),
        (('CLUSTER', 'REPLICATE', 'NO', 'ONE'), ('ROLE',), 'master'),
        (('CLUSTER', 'FORGET', other.id), ('CLUSTER', 'INFO'), 'cluster_known_nodes:2'),
        (('CLUSTER', 'RESET'), ('CLUSTER', 'INFO'), 'cluster_known_nodes:1'),
    ]
    with node.connect() as client:
        for change, question, expected in steps:
            if change[1] == 'FORGET' and log == 'yes':  # The log keeps a primary that serves slots.
                other.call('CLUSTER', 'FLUSHSLOTS')
                wait_for(lambda: len(node.call('CLUSTER', 'SLOTS')) == 1, 'the other node has no slots')
            commands: list[Words] = [('MULTI',), change, ('EXEC',)] if in_transaction else [change]
            replies = pipeline(client, *commands, question)
            assert replies[-2] in (b'OK', [b'OK']) and expected in str(replies[-1]), (change, replies)


def test_a_replica_that_shows_its_promotion_takes_writes(lab: Lab, log: str) -> None:
    cluster = lab.cluster(3, 1, {'cluster-metadata-log': log, 'cluster-replica-no-failover': 'yes'})
    primary = cluster.owner_of(0)
    replica = cluster.replica_of(primary)
    primary.kill()
    wait_for(lambda: replica.cluster_info()['cluster_state'] == 'fail', 'the primary has failed')
    with replica.connect() as client:
        assert pipeline(client, ('CLUSTER', 'FAILOVER', 'TAKEOVER'), ('SET', KEY, 1)) == [b'OK', b'OK']
