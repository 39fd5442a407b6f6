"""--cluster restart and --cluster-spread-primaries: docs/operations/restart.md."""
import concurrent.futures
import contextlib
import os
import pathlib
import signal
import subprocess
import threading

import pytest

from harness import DUNLIN_CLI, DUNLIN_SERVER, REDIS_SERVER, WITH_LOG, Cluster, slots_picture, wait_for
from json_lines import read_lines
from pages import read_blocks
from resp import Closed, ReplyError
from test_cluster_verbs import expect

BY_NODE, BY_HOST = [block.text.strip() for block in read_blocks('docs/operations/restart.md') if '--cluster-exec' in block.text]
CALM = {'cluster-node-timeout': 15000}
# Stands in for ssh: the test restarts the nodes, and answers with the exit status.
SSH = '''#!/bin/sh
echo "the output of ssh"
printf '%s\\n' "$DUNLIN_PORTS" "$DUNLIN_MACHINE" "$*" >draft && mv draft request
for _ in $(seq 1200); do
    [ -e answer ] && status=$(cat answer) && rm answer && exit "$status"
    sleep 0.05
done
exit 99
'''


def on_hosts(lab, hosts, options=None, **kwargs):
    """Three shards. Node i is a primary, and node i + 3 its replica; `hosts` has the machine of each."""
    nodes = [lab.cluster_node({**CALM, **(options or {}), **({'cluster-announce-machine': host} if host else {})}, **kwargs)
             for host in hosts]
    Cluster(nodes[:3]).create(0)
    for primary, replica in zip(nodes, nodes[3:]):
        expect('add-node', replica.address, primary.address, '--cluster-slave', '--cluster-master-id', primary.id)
    expect('wait', nodes[0].address)
    return nodes


class Operator:
    def __init__(self, lab, nodes):
        self.nodes, self.folder, self.turns, self.requests = nodes, pathlib.Path(lab.folder), [], []
        (self.folder / 'ssh').write_text(SSH)
        (self.folder / 'ssh').chmod(0o755)
        (self.folder / 'dunlin-cli').symlink_to(DUNLIN_CLI)

    def restart(self, nodes):
        for node in nodes:
            assert node.role() == 'slave'
            node.stop()
            pathlib.Path(node.folder, 'dump.rdb').unlink(missing_ok=True)
        for node in nodes:
            node.binary = DUNLIN_SERVER
            node.start()

    def run(self, line, act=None, status=0):
        """`act` gets the nodes of each turn, and may return the command's exit status."""
        request, out = self.folder / 'request', self.folder / 'out'
        env = {**os.environ, 'PATH': f'{self.folder}:{os.environ["PATH"]}', 'XDG_STATE_HOME': str(self.folder)}
        with out.open('w') as file:
            self.tool = subprocess.Popen(['sh', '-c', 'exec ' + line.replace('10.0.0.1:6379', f'localhost:{self.nodes[0].port}')],
                                         cwd=self.folder, env=env, stdin=subprocess.DEVNULL, stdout=file)
        try:
            for _ in range(len(self.nodes) + 1):
                wait_for(lambda: request.exists() or self.tool.poll() is not None, 'the next turn', 90)
                if not request.exists():
                    break
                ports, *rest = request.read_text().splitlines()
                request.unlink()
                turn = [node for node in self.nodes if str(node.port) in ports.split()]
                self.turns.append([self.nodes.index(node) for node in turn])
                self.requests.append(rest)
                (self.folder / 'reply').write_text(str((act or self.restart)(turn) or 0))
                (self.folder / 'reply').rename(self.folder / 'answer')
                wait_for(lambda: not (self.folder / 'answer').exists(), 'the command ends')
        finally:
            self.tool.kill()
            self.tool.wait(10)
            print(out.read_text())
        assert self.tool.returncode == status
        return out.read_text()


def call_owner(nodes, *words):
    """Only a redirection or a node that is restarting makes it try another node."""
    for node in nodes * 200:
        try:
            return node.call(*words)
        except ReplyError as error:
            assert error.code in ('MOVED', 'LOADING', 'CLUSTERDOWN'), error
        except (OSError, Closed):
            pass
    raise AssertionError(f'no node takes {words}')


@contextlib.contextmanager
def writing(nodes):
    """Adds members to a set of each shard, and expects all of them in the end."""
    is_over = threading.Event()

    def write():
        count = 0
        while count == 0 or not is_over.wait(0.05):
            for key in 'abc':
                call_owner(nodes, 'SADD', key, count)
            count += 1
        return count
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        written = pool.submit(write)
        try:
            yield
        finally:
            is_over.set()
    assert [call_owner(nodes, 'SCARD', key) for key in 'abc'] == [written.result()] * 3


@pytest.mark.parametrize('binary', [DUNLIN_SERVER, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_every_node_is_restarted_once_and_keeps_its_role_and_data(lab, binary):
    nodes = on_hosts(lab, [''] * 6, binary=binary)
    operator, roles = Operator(lab, nodes), slots_picture(nodes[0])
    assert operator.run(BY_NODE + ' --plan').count('fail-over') == 6 and not operator.turns
    nodes[1].call('CONFIG', 'SET', 'min-replicas-to-write', 1)
    assert f'The shard of {nodes[1].address} needs all its replicas' in operator.run(BY_NODE + ' --plan')
    nodes[1].call('CONFIG', 'SET', 'min-replicas-to-write', 0)
    with writing(nodes):
        assert '[OK] 6 of 6 nodes were restarted, and every node has its former role.' in operator.run(BY_NODE)
    assert sorted(operator.turns[:3]) == [[3], [4], [5]] and sorted(operator.turns[3:]) == [[0], [1], [2]]
    assert [words for _, words in operator.requests] == [
        f'127.0.0.1 sudo systemctl restart dunlin@{nodes[i].port}' for i, in operator.turns]
    assert all(slots_picture(node) == roles and node.info('server')['fully_ready'] == '1' for node in nodes)
    assert not list(operator.folder.glob('dunlin/cluster/*'))


def test_redis_is_not_asked_to_take_over_with_the_votes_of_its_last_election(lab):
    """It would become primary without a newer epoch, and lose the role and its writes again."""
    first, second = [lab.cluster_node(CALM, binary=REDIS_SERVER) for _ in range(2)]
    first.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    expect('wait', first.address)
    expect('add-node', second.address, first.address, '--cluster-slave')
    for node in first, second:
        node.call('CONFIG', 'SET', 'cluster-node-timeout', 1000)
    epochs = []
    for node in second, first, second:
        expect('wait', first.address)
        expect('failover', first.address, node.id)
        expect('wait', first.address)
        assert node.role() == 'master'
        epochs.append(int(node.cluster_info()['cluster_my_epoch']))
    assert epochs[0] < epochs[1] < epochs[2]


def test_hosts_are_emptied_of_primaries_and_restarted_whole(lab):
    nodes = on_hosts(lab, 'xyzyzx', {**WITH_LOG, 'confirm-writes': 'yes'})
    operator, roles = Operator(lab, nodes), slots_picture(nodes[0])
    with writing(nodes):
        objects = read_lines(operator.run(BY_HOST + ' --json --cluster-hosts x,z'))
    assert sorted(zip(operator.turns, (machine for machine, _ in operator.requests))) == [([0, 5], 'x'), ([2, 4], 'z')]
    restarted = [each['node']['id'] for each in objects if each['type'] == 'restarted']
    assert sorted(restarted) == sorted(nodes[i].id for i in (0, 2, 4, 5))
    assert [(each['done'], each['total']) for each in objects if each['type'] == 'progress'][-1] == (4, 4)
    assert slots_picture(nodes[0]) == roles


def test_it_stops_with_the_reason_and_goes_on_later(lab):
    nodes = on_hosts(lab, 'xyzx')[::3]
    operator, line = Operator(lab, nodes), BY_NODE + ' --cluster-hosts x'
    assert f'The command for {nodes[1].address} has failed with exit status 7' in operator.run(line, lambda _: 7, status=1)
    output = operator.run(line + ' --cluster-exec true --cluster-wait 2', status=1)
    assert f'{nodes[1].address} is still the same process' in output
    assert 'has not ended within' in operator.run(line + ' --cluster-exec "exec sleep 60" --cluster-wait 2', status=1)

    def die_in_the_primarys_turn(turn):
        operator.restart(turn)
        if turn == nodes[:1]:
            assert 'Another run' in expect('restart', nodes[1].address, '--cluster-exec', 'false',
                                           '--cluster-state-dir', operator.folder / 'dunlin/cluster', status=1)
            operator.tool.kill()
    operator.run(line, die_in_the_primarys_turn, status=-signal.SIGKILL)
    record, = operator.folder.glob('dunlin/cluster/*')
    os.utime(record, (1, 1))
    assert 'begins anew' in operator.run(line + ' --plan')
    os.utime(record)
    assert nodes[0].role() == 'slave' and 'Going on' in operator.run(line)
    assert operator.turns == [[1], [1], [0]] and nodes[0].role() == 'master'


def test_it_waits_for_the_load_of_the_node_that_it_was_given(lab):
    primary, replica = on_hosts(lab, 'xyzx')[::3]
    primary.call('MSET', *(word for i in range(120) for word in (f'{{b}}{i}', i)))
    wait_for(lambda: replica.call('DBSIZE') == 120, 'the replica has the keys')
    replica.call('SAVE')
    replica.stop()
    replica.spawn(*replica.arguments(), '--key-load-delay', '100000')  # A silent node is given up after ten seconds.
    output = Operator(lab, [replica]).run(BY_NODE + ' --cluster-hosts x --plan')
    assert 'is loading its data' in output and output.count('fail-over') == 2


def test_it_refuses_what_would_stop_a_shard_unless_forced(lab):
    nodes = on_hosts(lab, 'xyzx', {'save': '3600 1'})
    operator = Operator(lab, nodes)
    assert 'needs --cluster-exec' in expect('restart', nodes[0].address, status=1)
    assert '--by is node or host' in operator.run(BY_NODE + ' --by zone', status=1)
    assert "runs on '127.0.0.9'" in operator.run(BY_NODE + ' --cluster-hosts x,127.0.0.9', status=1)
    assert 'last ready copy' in operator.run(BY_NODE, status=1)
    assert 'no ready replica on another host' in operator.run(BY_HOST + ' --cluster-hosts x', status=1)
    nodes[3].kill()
    assert f'not in order: {nodes[3].address} does not answer' in operator.run(BY_NODE + ' --cluster-wait 1', status=1)
    assert not operator.turns and not list(operator.folder.glob('dunlin/cluster/*'))
    nodes[1].call('SET', 'c', 'kept')

    def restart_primary(turn):
        turn[0].stop()
        turn[0].start()
    assert '1 of 4 nodes' in operator.run(BY_NODE + ' --cluster-force --cluster-hosts y', restart_primary)
    assert operator.turns == [[1]] and wait_for(lambda: nodes[1].call('GET', 'c'), 'it serves') == b'kept'


def test_primaries_are_spread_by_failovers(lab):
    nodes = on_hosts(lab, 'xyzyzx')
    entry = nodes[0].address
    expect('reshard', entry, '--cluster-from', nodes[1].id, '--cluster-to', nodes[2].id, '--cluster-slots', '200',
           '--cluster-yes')
    roles = slots_picture(nodes[0])
    expect('failover', entry, nodes[3].id)
    expect('wait', entry)
    assert '--cluster-spread-primaries' in expect('check', entry)
    for node in nodes[0], nodes[4]:
        node.call('CONFIG', 'SET', 'cluster-replica-priority', 1)
    expect('rebalance', entry, '--cluster-spread-primaries', '--plan', status=2)
    nodes[0].call('CONFIG', 'SET', 'cluster-replica-priority', 0)
    expect('rebalance', entry, '--cluster-spread-primaries')
    expect('wait', entry)
    assert slots_picture(nodes[0]) == roles and 'WARNING' not in expect('check', entry)
    expect('failover', entry, nodes[5].id)
    expect('ensure', *(node.address for node in nodes), '--cluster-exact', '--cluster-masters', '3', '--cluster-replicas', '1')
    assert [node.role() for node in nodes] == ['master'] * 3 + ['slave'] * 3


def test_primaries_leave_nodes_with_a_higher_priority_number(lab):
    nodes = on_hosts(lab, 'xyzuvw')
    exact = ('ensure', *(node.address for node in nodes), '--cluster-exact', '--cluster-masters', '3', '--cluster-replicas', '1')
    for number, words in (5, ('rebalance', nodes[0].address, '--cluster-spread-primaries')), (9, exact):
        distant = [node for node in nodes if node.role() == 'master']
        for node in distant:
            node.call('CONFIG', 'SET', 'cluster-replica-priority', number)
        assert expect('check', nodes[0].address).count('has a higher cluster-replica-priority') == 3
        expect(*words)
        expect('wait', nodes[0].address)
        assert [node.role() for node in distant] == ['slave'] * 3
