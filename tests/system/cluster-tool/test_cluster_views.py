"""`--cluster map` and `--cluster top`, which show operators the state of a cluster."""
import fcntl
import os
import pty
import random
import re
import select
import signal
import struct
import subprocess
import termios
import time
import xml.dom.minidom

import pytest

from harness import DUNLIN_CLI, REDIS_SERVER, run, wait_for
from json_lines import read_lines

FAMILIES = {'dunlin': {}, 'redis': {'binary': REDIS_SERVER}}


@pytest.fixture(params=FAMILIES)
def family(request):
    return FAMILIES[request.param]


def tool(node, op, *words, **kwargs):
    return run(DUNLIN_CLI, '--cluster', op, node.address, *words, env={'NO_COLOR': '1'}, **kwargs)


def serve_all(node):
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'it serves')


def test_map(shared_cluster, family):
    cluster = shared_cluster(3, 1, **family)
    node = cluster.nodes[0]
    lines = tool(node, 'map', '--cluster-map-rows', '8').stdout.split('\n')
    assert lines[:3] == ['     0 ' + 'A' * 64, '  2048 ' + 'A' * 64, '  4096 ' + 'A' * 42 + 'a' + 'B' * 21]
    assert lines[7] == ' 14336 ' + 'C' * 64 and lines[8] == ''
    for letter, primary, line in zip('ABC', cluster.nodes, lines[9:12]):
        replica = cluster.replica_of(primary)
        assert re.fullmatch(r'%s %s %s  546[12] slots \(33\.3%%\)  0 keys  \+ %s'
                            % (letter, primary.address, primary.id[:4], replica.address), line), line

    cluster.owner_of(0).call('SET', '{3560}x', 1)  # A key of slot 0.
    shaded = tool(node, 'map', '--cluster-map-by', 'keys', '--cluster-map-rows', '1').stdout
    assert shaded.startswith('     0 9' + '0' * 63 + ' A B C\n') and shaded.endswith('A cell has 256 slots. 0: no keys, 9: 1.\n')

    objects = read_lines(tool(node, 'map', '--json', '--by', 'keys').stdout)
    assert [each['type'] for each in objects] == ['map', 'result'] and objects[1]['ok']
    assert [each['id'] for each in objects[0]['shards']] == [each.id for each in cluster.nodes[:3]]
    assert objects[0]['shards'][0]['slots'] == [[0, 5460]] and objects[0]['uncovered'] == []
    assert len(objects[0]['weights']) == 16384 and sum(objects[0]['weights']) == objects[0]['weights'][0] == 1


def test_map_as_a_file(lab):
    node = lab.cluster_node()
    node.call('CLUSTER', 'ADDSLOTS', 0, 1, 2, 16383)
    path = lab.folder + '/map.svg'
    lines = tool(node, 'map', '--svg', path, '--cluster-map-width', '16').stdout.split('\n')
    assert lines[0] == '     0 ' + '.' * 16
    drawing = xml.dom.minidom.parse(path)
    titles = [each.firstChild.data for each in drawing.getElementsByTagName('title')]
    assert titles[:2] == ['0-2: ' + node.address, '3-127: nobody'] and titles[-1] == '16383-16383: ' + node.address
    missing = tool(node, 'map', '--svg', lab.folder + '/none/map.svg', check=False)
    assert missing.returncode == 1 and 'No such file or directory' in missing.stdout


def test_the_heat_map_explains_itself(shared_cluster, lab):
    cluster = shared_cluster(3, 1)
    for number in range(18):
        cluster.owner_of(0).call('SET', '{3560}%d' % number, 1)  # Keys of slot 0.
    path = lab.folder + '/map.svg'
    assert len(tool(cluster.nodes[0], 'map', '--cluster-map-by', 'keys', '--svg', path).stdout.splitlines()) < 24
    drawing = xml.dom.minidom.parse(path)
    texts = [each.firstChild.data for each in drawing.getElementsByTagName('text')]
    assert texts[0] == 'Slots by keys' and texts[-12:-3] == ['0', '1', '2', '3-4', '5-6', '7-8', '9-12', '13-17', '18']
    assert texts[-13] == 'Hottest slots: 0 (A, 18). The scale is logarithmic.'
    assert texts[-3] == 'A: %s, 5461 slots, 18 keys' % cluster.nodes[0].address
    borders = drawing.getElementsByTagName('path')[0].getAttribute('d')
    assert (borders.count('h'), borders.count('v')) == (2 * 128, 2)


def test_top_tells_names_zones_memory_and_only_the_latency_of_clients(lab):
    cluster = lab.cluster(3, 1, {'repl-backlog-size': '100kb'})
    node = cluster.nodes[0]
    node.call('CONFIG', 'SET', 'cluster-announce-human-nodename', 'first', 'availability-zone', 'north')

    def sample():
        objects = read_lines(tool(node, 'top', '--cluster-top-count', 2, '-i', '0.1', '--json').stdout)
        return [{each['id']: each for each in table['nodes']} for table in objects[:2]]
    assert not [each for table in sample() for each in table.values() if 'latency_us' in each or 'memory_percent' in each]
    node.call('CONFIG', 'SET', 'maxmemory', node.used_memory() + 3000000, 'maxmemory-policy', 'allkeys-random')
    for number in range(120):
        node.call('SET', '{3560}%d' % number, random.randbytes(100000))
    first, second = (table[node.id] for table in sample())
    assert first['evicted_keys'] > 0 and first['evictions'] > 0 and first['latency_us'] > 0 and 'latency_us' not in second
    assert (second['name'], second['zone']) == ('first', 'north')
    assert 50 < second['memory_percent'] < 100 * second['memory'] / second['maxmemory'] + 0.1
    table = tool(node, 'top', '--cluster-top-count', 1).stdout
    assert re.search(r'^NODE +NAME +ZONE .* MEM% EVICT/s ', table, re.M) and re.search(node.id[:4] + ' +first north M', table)


def test_map_refuses(lab):
    node = lab.cluster_node()
    serve_all(node)
    wrong = tool(node, 'map', '--cluster-map-by', 'colour', check=False)
    assert wrong.returncode == 1 and "not 'colour'" in wrong.stderr
    dark = tool(node, 'map', '--cluster-map-by', 'bytes', check=False)
    assert dark.returncode == 1 and 'cluster-slot-stats-enabled' in dark.stdout
    wait_for(lambda: node.call('SET', 'a', 1) and 'Hottest slots: 15495 ' in tool(node, 'map', '--cluster-map-by', 'ops').stdout,
             'the sample has the slot')
    node.call('CONFIG', 'SET', 'cluster-slot-stats-enabled', 'yes')
    node.call('SET', 'a', 1)
    assert '9' in tool(node, 'map', '--cluster-map-by', 'ops').stdout


def test_top_as_tables(shared_cluster, family):
    cluster = shared_cluster(3, 1, **family)
    for number in range(50):
        cluster.owner_of(cluster.nodes[0].call('CLUSTER', 'KEYSLOT', number)).call('SET', number, number)
    tables = tool(cluster.nodes[1], 'top', '--cluster-top-count', 2, '-i', '0.2').stdout.split('\n\n')
    assert len(tables) == 3 and tables[2] == ''
    lines = tables[1].splitlines()
    assert re.match(r'cluster  3 masters  3 replicas  16384/16384 slots  50 keys  [\d.]+M  \S+ ops/s  \d\d:', lines[0])
    assert [line.split()[0] for line in lines[1:]] and lines[1].startswith('NODE')
    for node in cluster.nodes:
        assert any(line.split()[:2] == [node.address, node.id[:4]] for line in lines[2:])
    objects = read_lines(tool(cluster.nodes[1], 'top', '--cluster-top-count', 1, '--json').stdout)
    assert [each['type'] for each in objects] == ['top', 'result']
    assert sum(node['keys'] for node in objects[0]['nodes'] if node['role'] == 'master') == 50


class Screen:
    """The tool on a terminal of its own."""

    def __init__(self, node, *words):
        self.master, slave = pty.openpty()
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack('HHHH', 40, 120, 0, 0))
        self.before = termios.tcgetattr(slave)
        self.slave = slave
        self.process = subprocess.Popen([DUNLIN_CLI, '--cluster', 'top', node.address, *words], stdin=slave, stdout=slave,
                                        stderr=slave, env={**os.environ, 'TERM': 'xterm', 'NO_COLOR': '1'},
                                        start_new_session=True, preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0))
        self.seen = ''

    def expect(self, text, timeout=15):
        """Reads until the text comes, and returns what was before it."""
        deadline = time.monotonic() + timeout
        while text not in self.seen:
            assert time.monotonic() < deadline, 'no %r in %r' % (text, self.seen[-3000:])
            if select.select([self.master], [], [], 0.2)[0]:
                self.seen += os.read(self.master, 65536).decode()
        before, self.seen = self.seen.split(text, 1)
        return before

    def next_first_row(self):
        self.expect('OUT/s')
        self.expect('\r\n')
        return self.expect('\r\n')

    def press(self, key):
        os.write(self.master, key)

    def end(self):
        self.expect('\x1b[?1049l')
        status = self.process.wait(60)
        assert termios.tcgetattr(self.slave)[3] == self.before[3]  # The shell gets the terminal it had.
        os.close(self.master)
        os.close(self.slave)
        return status


def test_top_on_a_terminal(lab):
    cluster = lab.cluster(3, 1)
    first, second, third = cluster.nodes[:3]
    keys = {node: next(key for key in map(str, range(10000))
                       if cluster.owner_of(first.call('CLUSTER', 'KEYSLOT', key)) is node) for node in cluster.nodes[:3]}
    third.call('SET', keys[third], 'v' * 5000000)
    second.call('SET', keys[second], 1)
    first.call('SET', '{%s}1' % keys[first], 1)
    first.call('SET', '{%s}2' % keys[first], 1)
    screen = Screen(first, '-i', '0.2')
    screen.expect('\x1b[?1049h')
    screen.expect('[q]uit')
    for key, node in ((b'm', third), (b'k', first)):
        screen.press(key)
        # Pictures from before the key may come first.
        wait_for(lambda: screen.next_first_row().startswith(node.address), 'the table is sorted')
    screen.press(b's')
    screen.expect('SLOT ')
    screen.expect(str(first.call('CLUSTER', 'KEYSLOT', keys[first])))
    screen.press(b's')
    screen.expect('OUT/s')
    second.kill()  # The others go on telling.
    screen.expect('1 SILENT')
    screen.press(b'q')
    assert screen.end() == 0


def test_top_ends_by_signal(lab):
    node = lab.cluster_node()
    screen = Screen(node)
    screen.expect('[q]uit')
    screen.press(b'\x03')
    assert screen.end() == 130
    screen = Screen(node)
    screen.expect('[q]uit')
    screen.process.send_signal(signal.SIGTERM)
    assert screen.end() == 143
