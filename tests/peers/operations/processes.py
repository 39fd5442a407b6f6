"""Every way to stop a node, and to start it again. A way is the name of a signal or a command."""
import signal
import time

import values
from options import NODE_TIMEOUT_S

KILL, PAUSE, TERMINATE, HAND_OVER = 'SIGKILL', 'SIGSTOP', 'SIGTERM', 'SHUTDOWN FAILOVER'
CLEAN_STOPS = (TERMINATE, 'SIGINT', 'SHUTDOWN', 'SHUTDOWN SAVE', 'SHUTDOWN NOSAVE', 'SHUTDOWN NOW', 'SHUTDOWN NOSAVE NOW FORCE')


def saves(way, options):
    words = options.get('shutdown-on-' + way.lower(), way).lower().split()
    return way != KILL and 'nosave' not in words and ('save' in words or bool(options['save']))


def stop(cluster, way, numbers):
    """Returns the last time at which no primary among the nodes had exited."""
    nodes = [node for node in cluster.pick(numbers) if node.is_running()]
    times = [time.monotonic()]
    if way == PAUSE:
        for node in nodes:
            node.pause()
        return times[-1]
    options = cluster.layout.options
    for node in nodes:
        node.resume()
        node.last_stop = way
        is_dump_old = options['appendonly'] == 'no' and not saves(way, options)
        node.old_dump = values.in_files(node.disk / 'dump.rdb') if is_dump_old else None
    for node in nodes:
        if way.startswith('SIG'):
            node.process.send_signal(signal.Signals[way])
        else:
            node.connected().send(*way.split())

    def have_exited():
        now = time.monotonic()
        if all(node.is_running() for node in nodes if node.had_slots):
            times.append(now)
        return not any(node.is_running() for node in nodes)
    cluster.wait(have_exited, 'the nodes have stopped', 0.05)
    assert way == KILL or not any(node.process.returncode for node in nodes), 'a node has stopped with an error'
    for node in nodes:
        node.kill()
    return times[-1]


def stop_primary(cluster, way, shard):
    stop(cluster, way, [cluster.nodes.index(cluster.primary(shard))])


def start(cluster, numbers):
    """Primaries start first. Otherwise their start would race with an election."""
    for had_slots in (True, False):
        nodes = [node for node in cluster.pick(numbers) if node.had_slots == had_slots]
        for node in nodes:
            node.resume()
            if node.process is None:
                node.boot()
        for node in nodes:
            cluster.wait(node.has_loaded, '%s has started' % node.name, 0.05)
            node.last_id = node.id


def restart(cluster, way, groups, missing=(), meanwhile=lambda: None):
    """Stops one group of nodes after the other, and starts all but the missing ones. Meant to take less than the node timeout."""
    def note_downtime():
        cluster.was_slow |= any(time.monotonic() - exited > 0.9 * NODE_TIMEOUT_S for exited in exits)
    exits = []
    for group in groups:
        exited = stop(cluster, way, group)
        exits += [exited for node in cluster.pick(group) if node.had_slots]
    note_downtime()
    meanwhile()
    if not cluster.running():  # No node is counting the time.
        exits = [time.monotonic()]
    numbers = [number for group in groups for number in group if number not in missing]
    start(cluster, [number for number in numbers if cluster.nodes[number].had_slots])
    note_downtime()
    start(cluster, numbers)
