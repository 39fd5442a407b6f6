"""Data that arrives faster than the replication stream gives its memory back is slowed down, and the process is not killed."""
from harness import Cluster, wait_for
from resp import ReplyError, encode, slot_of
from simulated import needs_simulation
from test_slot_moves import begin, wait_for_end
from world.machine import Machine

pytestmark = needs_simulation

LIMIT = 64 << 20
VALUE_BYTES = 200_000


def start_limited(node):
    """Returns the node's machine, which kills it at the limit."""
    machine = Machine(node.folder)
    machine.limit_memory(LIMIT)
    node.spawn(node.conf_path, env=machine.environment)
    node.wait_ready()
    return machine


def add_values(node, count):
    """In one short pipeline. Returns the replies."""
    with node.connect() as connection:
        connection.send_raw(b''.join(encode('SETRANGE', '{k}%d' % i, VALUE_BYTES - 1, 'v') for i in range(count)))
        return [connection.read() for _ in range(count)]


def test_a_slot_move_waits_for_the_replica_of_its_target(lab):
    count, slot = 200, slot_of('k')
    source = lab.cluster_node()
    target, replica = lab.cluster_node(start=False, workers=4), lab.cluster_node(start=False)
    start_limited(target)
    slow_machine = start_limited(replica)
    source.call('CLUSTER', 'ADDSLOTSRANGE', 1, 16383)
    target.call('CLUSTER', 'ADDSLOTS', 0)
    for node in target, replica:
        source.call('CLUSTER', 'MEET', '127.0.0.1', node.port)
    cluster = Cluster([source, target, replica])
    cluster.wait_ok()
    replica.call('CLUSTER', 'REPLICATE', target.id)
    cluster.wait_links()
    add_values(source, count)
    target.wait_replicated(replica)
    slow_machine.slow_down(10)
    begin(source, target, slot, slot)
    wait_for_end(source)
    target.wait_replicated(replica)
    assert 'overcoming of output buffer limits' not in target.log_text()
    assert target.call('DBSIZE') == replica.call('DBSIZE') == count


def test_short_writes_of_much_data_wait_for_the_backlog_to_shrink(lab):
    primary = lab.node({'repl-backlog-size': LIMIT, 'repl-diskless-sync-delay': 0}, start=False)
    start_limited(primary)
    replica = lab.node()
    replica.follow(primary)
    for _ in range(100):
        primary.call('SET', 'k', 'v' * VALUE_BYTES)
    primary.wait_replicated(replica)
    replica.kill()
    wait_for(lambda: int(primary.info('memory')['mem_account_replication']) > LIMIT / 5, 'the backlog is full')
    replies = add_values(primary, LIMIT // VALUE_BYTES)
    assert replies.count(VALUE_BYTES) * VALUE_BYTES > LIMIT / 2
    assert isinstance(replies[-1], ReplyError) and str(replies[-1]).startswith('OOM')
