"""Network namespaces in place of Kubernetes' pods: what a StatefulSet with a headless service gives to its processes.

A `Network` has a bridge and a name server, and the test itself runs in it until it is closed. A `Pod` has an ordinal, a volume
and, at each start, a new address. The name server answers for the service (`dunlin`: all pods) and for each pod
(`dunlin-3.dunlin`). What runs in a pod is read from scripts/kubernetes/dunlin.yaml. Needs root.
tests/kubernetes has the tests on a real Kubernetes.
"""
import contextlib
import os
import signal
import socket
import struct
import subprocess
import threading

import yaml

import harness
from resp import Connection

MANIFEST = os.path.join(harness.ROOT, 'scripts', 'kubernetes', 'dunlin.yaml')
NEW_NET = 0x40000000
HERE = '10.42.0.1'
PASSWORD = 'a "b" \\c #d $e'
DOMAIN = '.default.svc.cluster.local'


def manifest(kind):
    with open(MANIFEST, encoding='utf-8') as file:
        return next(part for part in yaml.safe_load_all(file) if part['kind'] == kind)


@contextlib.contextmanager
def connect(address):
    with Connection(6379, address) as connection:
        connection.call('AUTH', PASSWORD)
        yield connection


def ip(*words):
    harness.run('ip', *words, timeout=10)


class NameServer:
    """Answers questions for IPv4 addresses; all other kinds have none."""

    def __init__(self, addresses_of):
        self.addresses_of = addresses_of
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((HERE, 53))
        threading.Thread(target=self.run, daemon=True).start()

    def run(self):
        while True:
            try:
                question, asker = self.socket.recvfrom(512)
                self.socket.sendto(self.answer(question), asker)
            except OSError:
                return

    def answer(self, question):
        at, labels = 12, []
        while question[at]:
            labels.append(question[at + 1:at + 1 + question[at]].decode())
            at += 1 + question[at]
        kind = struct.unpack('>H', question[at + 1:at + 3])[0]
        found = self.addresses_of('.'.join(labels).lower())
        records = found if found and kind == 1 else []
        flags = 0x8580 if found is not None else 0x8583  # An answer; there is no such name.
        answer = question[:2] + struct.pack('>HHHHH', flags, 1, len(records), 0, 0) + question[12:at + 5]
        for address in records:
            answer += b'\xc0\x0c' + struct.pack('>HHIH', 1, 1, 0, 4) + socket.inet_aton(address)
        return answer

    def close(self):
        self.socket.close()


class Pod:
    def __init__(self, network, ordinal):
        self.network, self.ordinal = network, ordinal
        self.name = 'dunlin-%d' % ordinal
        self.folder = os.path.join(network.folder, self.name)
        os.makedirs(self.folder)
        self.sandbox = self.process = self.address = None
        self.log_path = os.path.join(network.folder, self.name + '.log')

    def start(self, address=None):
        """Creates the sandbox, then runs the container's command in it."""
        self.address = address or self.network.new_address()
        script = 'mount --bind "$RESOLV" /etc/resolv.conf; mount --bind "$NSSWITCH" /etc/nsswitch.conf; echo up; exec sleep infinity'
        self.sandbox = subprocess.Popen(
            ['unshare', '--net', '--mount', '--propagation', 'private', 'sh', '-c', script], stdout=subprocess.PIPE,
            env={**os.environ, 'RESOLV': self.network.resolv, 'NSSWITCH': self.network.nsswitch}, preexec_fn=harness.die_with_parent)
        assert self.sandbox.stdout.readline() == b'up\n'
        # A new name each time: the kernel removes the old cable some time after its sandbox.
        cable = 'pod%d-%d' % (self.ordinal, self.sandbox.pid)
        ip('link', 'add', cable, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', str(self.sandbox.pid))
        ip('link', 'set', cable, 'master', 'bridge', 'up')
        self.run('sh', '-c', 'ip link set lo up; ip addr add %s/16 dev eth0; ip link set eth0 up' % self.address).wait(10)
        self.start_container()
        return self

    def run(self, *words, **popen):
        return subprocess.Popen(['nsenter', '--target', str(self.sandbox.pid), '--net', '--mount', *words],
                                preexec_fn=harness.die_with_parent, **popen)

    def start_container(self):
        with open(self.log_path, 'ab') as log:
            self.process = self.run(*self.network.command(self), stdout=log, stderr=subprocess.STDOUT, cwd=self.folder)

    def end_container(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        self.process.wait(30)

    def stop(self, how=signal.SIGTERM):
        """Deletes the pod: its address is free, its volume stays."""
        if self.sandbox is None:
            return
        self.end_container(how)
        self.sandbox.kill()
        self.sandbox.wait(10)
        self.sandbox.stdout.close()
        self.sandbox = self.address = None

    def call(self, *words):
        with connect(self.address) as connection:
            return connection.call(*words)

    def cluster_info(self):
        return dict(line.split(':', 1) for line in self.call('CLUSTER', 'INFO').decode().splitlines() if ':' in line)

    def is_ready(self):
        """What the readiness probe asks."""
        with socket.create_connection((self.address, 9121), 2) as probe:
            probe.sendall(b'GET /readyz?mode=rollout HTTP/1.0\r\n\r\n')
            return b' 200 ' in probe.recv(64)


class Network:
    def __init__(self, lab):
        self.folder = lab.folder
        self.pods = []
        self.last_address = 1
        self.outside = os.open('/proc/self/ns/net', os.O_RDONLY)
        assert harness._LIBC.unshare(NEW_NET) == 0
        ip('link', 'set', 'lo', 'up')
        ip('link', 'add', 'bridge', 'type', 'bridge')
        ip('addr', 'add', HERE + '/16', 'dev', 'bridge')
        ip('link', 'set', 'bridge', 'up')
        self.resolv = self.write('resolv.conf', 'nameserver %s\noptions timeout:1 attempts:2\n' % HERE)
        self.nsswitch = self.write('nsswitch.conf', 'passwd: files\ngroup: files\nhosts: files dns\n')
        self.names = NameServer(self.addresses_of)
        self.spec = manifest('StatefulSet')['spec']['template']['spec']
        self.write('password', PASSWORD + '\n')
        for name, text in manifest('ConfigMap')['data'].items():
            text = text.replace('cluster-node-timeout 5000', 'cluster-node-timeout 2000')  # The test waits for it.
            self.write(name, self.localize(text).replace('dir /data', ''))

    def localize(self, text):
        """The ConfigMap and the Secret are in the test's folder, and the pod's own files in its working directory."""
        text = text.replace('/run/dunlin/', './').replace('/data/', './')
        return text.replace('/etc/dunlin', self.folder).replace('/var/run/secrets/auth', self.folder)

    def write(self, name, text):
        path = os.path.join(self.folder, name)
        with open(path, 'w', encoding='utf-8') as file:
            file.write(text)
        return path

    def new_address(self):
        self.last_address += 1
        return '10.42.0.%d' % self.last_address

    def addresses_of(self, name):
        name = name.removesuffix(DOMAIN)
        running = {pod.name + '.dunlin': pod.address for pod in self.pods if pod.address}
        if name == 'dunlin':
            return list(running.values())
        return [running[name]] if name in running else None

    def command(self, pod):
        """The init container's command, then the container's."""
        init, container = self.spec['initContainers'][0], self.spec['containers'][0]
        return self.shell(pod, init, '%s && exec %s' % (' '.join(init['command']), ' '.join(container['command'])))

    def shell(self, pod, container, script):
        """A command that runs the script with the container's environment. Even and odd pods are on two machines."""
        folders = [os.path.dirname(os.path.abspath(program)) for program in (harness.DUNLIN_SERVER, harness.DUNLIN_CLI)]
        values = {**{entry['name']: entry.get('value') for entry in container['env']}, 'POD_IP': pod.address,
                  'POD_NAME': pod.name, 'POD_NAMESPACE': 'default', 'NODE_NAME': 'machine%d' % (pod.ordinal % 2),
                  'PATH': ':'.join([*folders, os.environ['PATH']])}
        return ['env', '--chdir', pod.folder, *('%s=%s' % pair for pair in values.items()), 'sh', '-c', self.localize(script)]

    def scale(self, count):
        while len(self.pods) < count:
            self.pods.append(Pod(self, len(self.pods)))
            self.pods[-1].start()
        while len(self.pods) > count:
            self.pods.pop().stop()

    def close(self):
        for pod in self.pods:
            pod.stop(signal.SIGKILL)
        self.names.close()
        assert harness._LIBC.setns(self.outside, NEW_NET) == 0
        os.close(self.outside)
