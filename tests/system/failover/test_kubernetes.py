"""The cluster of scripts/kubernetes: forms by itself, survives restarts and new addresses, grows and shrinks."""
import collections
import contextlib
import itertools
import os
import pathlib
import re
import shutil
import signal
import threading

import pytest

import box
from harness import DUNLIN_CLI, DUNLIN_SERVER, ROOT, is_stand_in, run, slots_picture, wait_for
from resp import Closed, ReplyError, slot_of

pytest.importorskip('yaml')
import pods  # noqa: E402

pytestmark = [pytest.mark.real_kernel('pods have network and pid namespaces'),
              pytest.mark.skipif(not box.is_possible() or is_stand_in(), reason='needs root and Dunlin')]


@pytest.fixture
def network(lab):
    network = pods.Network(lab)
    yield network
    network.close()


def is_formed(running, known=None):
    pictures = set()
    for pod in running:
        info = pod.cluster_info()
        if info['cluster_state'] != 'ok' or int(info['cluster_known_nodes']) != (known or len(running)):
            return False
        pictures.add(slots_picture(pod))
    return len(pictures) == 1 and all(pod.is_ready() for pod in running)


def wait_formed(running, known=None):
    wait_for(lambda: is_formed(running, known), 'the pods are one cluster', 60, 0.1)


def roles(running):
    return sorted(pod.call('ROLE')[0].decode() for pod in running)


def ids(running):
    return [pod.call('CLUSTER', 'MYID') for pod in running]


def call(running, *words):
    """Follows redirections, which lead to addresses of pods."""
    address = running[0].address
    for _ in range(5):
        try:
            with pods.connect(address) as connection:
                return connection.call(*words)
        except ReplyError as error:
            if error.code != 'MOVED':
                raise
            address = str(error).split()[2].rsplit(':', 1)[0]
    raise AssertionError('too many redirections')


@contextlib.contextmanager
def writing(running, keys):
    """Increments a counter for each key, again and again. Gives the number of answers for each."""
    counted = collections.Counter()
    is_over = threading.Event()

    def write():
        for turn, key in enumerate(itertools.cycle(keys)):
            if is_over.wait(0.005):
                return
            with contextlib.suppress(OSError, Closed, ReplyError, AssertionError):
                call([running[turn % len(running)]], 'INCR', 'count:' + key)
                counted[key] += 1

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield counted
    finally:
        is_over.set()
        thread.join(30)


def test_the_life_of_a_cluster(network):
    network.scale(6)
    running = network.pods
    wait_formed(running)
    wait_for(lambda: roles(running) == ['master'] * 3 + ['slave'] * 3, 'each primary has a replica')
    for pod in running:
        role, other_machine = pod.call('ROLE'), [one.address for one in running[1 - pod.ordinal % 2::2]]
        assert role[0] == b'master' or role[1].decode() in other_machine
    cluster_id = running[0].cluster_info()['cluster_id']
    before = ids(running)
    keys = ['k%d' % i for i in range(20)]
    for key in keys:
        assert call(running, 'SET', key, key) == b'OK'

    # All at once, with addresses that others had before, and new ones.
    old = [pod.address for pod in running]
    for pod in running:
        pod.stop(signal.SIGKILL)
    for pod, address in zip(running, old[3:5] + [None, None] + old[0:2]):
        pod.start(address)
    wait_formed(running)
    assert ids(running) == before and running[0].cluster_info()['cluster_id'] == cluster_id
    for key in keys:
        assert call(running, 'GET', key) == key.encode()

    # A rolling restart, as `kubectl rollout restart` does it: the next pod's turn comes when this one is ready. A primary hands
    # over before it ends.
    with writing(running, keys) as counted:
        for pod in reversed(running):
            pod.stop()
            pod.start()
            wait_for(lambda: pod.is_ready() and pod.call('ROLE')[0] == b'slave', 'it is ready, and follows who has its slots', 60)
        wait_for(lambda: len(counted) == len(keys), 'each key has had an answered write', 60)
    wait_formed(running)
    for key in keys:
        assert 0 < counted[key] <= int(call(running, 'GET', 'count:' + key)), 'no answered write is lost'
    for key in keys:
        assert call(running, 'GET', key) == key.encode()

    # A new pod joins the cluster that is there.
    network.scale(7)
    wait_formed(running)
    assert len({pod.cluster_info()['cluster_id'] for pod in running}) == 1
    assert roles(running) == ['master'] * 4 + ['slave'] * 3, 'no primary lacks a replica, so it is spare'

    # One pod less, after it was taken out.
    run(DUNLIN_CLI, '-a', pods.PASSWORD, '--cluster', 'del-node', running[0].address + ':6379', ids(running[6:])[0].decode())
    network.scale(6)
    wait_formed(running)

    # A pod without its old volume is a new node, and takes the place of the old one.
    lost = next(pod for pod in running if pod.call('ROLE')[0] == b'slave')
    lost.stop(signal.SIGKILL)
    run('rm', '-r', lost.folder)
    os.makedirs(lost.folder)
    lost.start()
    wait_for(lambda: lost.call('ROLE')[0] == b'slave' and lost.call('ROLE')[3] == b'connected', 'it replicates', 40)
    wait_formed(running)  # The old node is forgotten.


def test_a_pod_takes_new_options_while_another_is_down(network):
    network.scale(6)
    wait_formed(network.pods)
    first, last = network.pods[0], network.pods[-1]
    last.end_container(signal.SIGKILL)

    # The kubelet delivers a ConfigMap as a link to a new directory.
    delivered = pathlib.Path(network.folder, '..new')
    shutil.copytree(network.folder, delivered, ignore=shutil.ignore_patterns('dunlin-*', '..new'))
    with open(delivered / 'dunlin.conf', 'a', encoding='utf-8') as file:
        file.write('\nhz 20\n')
    pathlib.Path(network.folder, '..data').symlink_to(delivered.name)
    os.chmod(os.path.join(network.folder, 'cli'), 0o755)

    container = next(one for one in network.spec['containers'] if one['name'] == 'access')
    sidecar = first.run(*network.shell(first, container, 'exec ' + ' '.join(container['command'])))
    try:
        wait_for(lambda: first.call('CONFIG', 'GET', 'hz') == [b'hz', b'20'], 'the pod has the new option', 30)
    finally:
        sidecar.terminate()
        sidecar.wait(30)


def interpolate(text):
    """As Compose does, if only the password is set."""
    return re.sub(r'\$\{(\w+)(?::[-?](.*?))?\}', lambda found: pods.PASSWORD if found[1] == 'DUNLIN_PASSWORD' else found[2], text)


def publish_ports(services, running):
    """Maps the ports as Docker does. The containers' own addresses become unreachable, as under Docker Desktop."""
    mappings = [(*interpolate(entry).split(':'), pod.address)
                for service, pod in zip(services, running) for entry in service['ports']]
    assert {host for host, *_ in mappings} == {'127.0.0.1'}
    pathlib.Path('/proc/sys/net/ipv4/conf/bridge/route_localnet').write_text('1')
    rules = ''.join(f'ip daddr {host} tcp dport {port} dnat to {address}:{inner}; ' for host, port, inner, address in mappings)
    run('nft', """table ip published {
        chain ports { type nat hook output priority -100; %s}
        chain source { type nat hook postrouting priority 100; ct status dnat masquerade; }
        chain isolate { type filter hook output priority 0; ct status dnat accept; oifname "bridge" meta l4proto tcp reject; }
    }""" % rules)


def test_the_compose_file_forms_a_cluster_that_the_host_reaches(network):
    with open(os.path.join(ROOT, 'scripts', 'container', 'compose.yaml'), encoding='utf-8') as file:
        services = list(pods.yaml.safe_load(file)['services'].values())
    network.command = lambda pod: [
        'env', '--chdir', pod.folder,
        *(f'{name}={interpolate(text)}' for name, text in services[pod.ordinal]['environment'].items()),
        os.path.abspath(DUNLIN_SERVER), *map(interpolate, services[pod.ordinal]['command'])]
    network.scale(len(services))
    # The manual's steps: the health check passes, and then `--cluster wait` runs in the first container.
    wait_for(lambda: all(pod.call('PING') == b'PONG' for pod in network.pods), 'the servers answer', 60)
    waiting = network.pods[0].run(os.path.abspath(DUNLIN_CLI), '--cluster', 'wait', '127.0.0.1:6379',
                                  env={**os.environ, 'DUNLINCLI_AUTH': pods.PASSWORD})
    assert waiting.wait(130) == 0
    assert [pod.cluster_info()['cluster_state'] for pod in network.pods] == ['ok'] * len(services)
    wait_for(lambda: roles(network.pods) == ['master'] * 3 + ['slave'] * 3, 'each primary has a replica', 60, 0.2)
    wait_formed(network.pods)
    node_ids = ids(network.pods)
    publish_ports(services, network.pods)
    with pytest.raises(OSError):
        network.pods[0].call('PING')

    def cli(*words):
        return run(DUNLIN_CLI, *words, env={'DUNLINCLI_AUTH': pods.PASSWORD}).stdout.strip()

    expected = {(node_id.decode(), f'127.0.0.1:{port}') for port, node_id in enumerate(node_ids, 7001)}
    for port, node_id in enumerate(node_ids, 7001):
        assert cli('-p', port, 'CLUSTER', 'MYID') == node_id.decode()
        wait_for(lambda: set(re.findall(r'^(\w+) ([\d.:]+)', cli('-p', port, 'CLUSTER', 'NODES'), re.M)) == expected,
                 'the node knows all external addresses')
    for port, key in enumerate('abcabc', 7001):  # These keys are on three shards.
        assert cli('-p', 6379, 'SET', key, port) == 'OK'
        assert cli('-c', '-p', port, 'GET', key) == str(port)
