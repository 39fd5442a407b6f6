"""The machines of the cluster: each is a loopback address with some nodes. Everything has a user, and starts with TLS."""
import contextlib
import os
import pathlib
import signal
import ssl
import subprocess
import time

import certificates
import harness
from resp import Connection

ADDRESSES = [f'127.0.1.{number}' for number in range(1, 8)]
PASSWORD = 'secret'
USERS = ['default off', f'admin on >{PASSWORD} ~* &* +@all', f'replication on >{PASSWORD} ~* &* +@all',
         f'app on >{PASSWORD} ~app:* +@all -@dangerous']
PATIENCE_S = 900
# Stands in for ssh and systemctl: the nodes stay children of this process, and so can't outlive it.
RESTART_COMMAND = ('echo "$DUNLIN_HOST $DUNLIN_PORTS" > request.new && mv request.new request && '
                   f'timeout {PATIENCE_S} sh -c "while [ -e request ]; do sleep 0.1; done"')


def connect(address, user):
    """Like the libraries, it does not use a server that is still loading."""
    host, port = address.rsplit(':', 1)
    with contextlib.ExitStack() as stack:
        connection = stack.enter_context(Connection(int(port), host, timeout=60))
        connection.call_all([('AUTH', user, PASSWORD), ('PING',)])
        stack.pop_all()
    return connection


class Node(harness.Node):
    @property
    def host(self):
        return self.options['bind']

    @property
    def address(self):
        return f'{self.host}:{self.port}'

    def move_to(self, host):
        self.options.update({'bind': host, 'bind-source-addr': host})
        self.write_conf()

    def call(self, *words):
        with connect(self.address, 'admin') as connection:
            return connection.call(*words)

    def launch(self):
        self.spawn(self.conf_path)

    def wait_ready(self, timeout=PATIENCE_S):
        harness.wait_for(lambda: not self.is_running() or self.call('PING'), f'{self.name} answers', timeout)
        assert self.is_running(), self.log_tail()


def stop(nodes):
    """All at once, as the shutdown of a machine does."""
    for node in nodes:
        node.process.terminate()
    for node in nodes:
        assert node.process.wait(PATIENCE_S) == 0, node.log_tail()


class Hosts:
    """`server` and `cli` are the installed programs."""

    def __init__(self, lab, server, cli, is_persistent):
        self.lab, self.server, self.cli = lab, server, cli
        self.folder = pathlib.Path(lab.folder)
        self.ports = [lab.ports.take() for _ in range(3)]  # All hosts use the same ones.
        certificates.make(lab.folder, 'ca')
        certificates.make(lab.folder, 'node', 'ca', ADDRESSES)
        ca, certificate, key = (self.folder / name for name in ('ca.crt', 'node.crt', 'node.key'))
        self.tls_context = ssl.create_default_context(cafile=ca)
        self.tls_context.load_cert_chain(certificate, key)
        self.tls_login = ['--tls', '--cacert', ca, '--cert', certificate, '--key', key]
        self.use_tls(True)
        self.options = {
            'port': 0, 'tls-ca-cert-file': ca, 'tls-cert-file': certificate, 'tls-key-file': key, 'tls-cluster': 'yes',
            'tls-replication': 'yes', 'user': USERS, 'masteruser': 'replication', 'masterauth': PASSWORD,
            'cluster-enabled': 'yes', 'worker-threads': 2, **({'appendonly': 'yes'} if is_persistent else {'save': '""'})}

    def use_tls(self, is_on):
        """Chooses the transport of new connections and new runs of the tool."""
        Connection.tls = self.tls_context if is_on else None
        self.login = [*self.tls_login * is_on, '--user', 'admin']

    def reconfigure(self, options_of):
        """Changes each node's file. Nodes with data files take it by a rolling restart, the others by CONFIG SET."""
        for node in self.running():
            node.options.update(options_of(node))
            node.write_conf()
        if 'appendonly' in self.options:
            self.restart()
            return
        for node in self.running():
            node.call('CONFIG', 'SET', *(word for pair in options_of(node).items() for word in pair))

    def count_in_logs(self, text):
        return sum(node.log_text().count(text) for node in self.lab.nodes)

    def running(self, host=None):
        return [node for node in self.lab.nodes if node.is_running() and host in (None, node.host)]

    @property
    def seed(self):
        return self.running()[0].address

    def add(self, host):
        port, name = self.ports[len(self.running(host))], f'node-{len(self.lab.nodes) + 1}'
        node = Node(self.folder / name, port, self.server, {**self.options, 'tls-port': port, 'dir': self.folder / name}, name)
        node.move_to(host)
        self.lab.nodes.append(node)
        return node.start(PATIENCE_S)

    def spawn_tool(self, log, *words):
        login = [] if words[0] in ('history', 'verify-backup') else self.login  # These verbs only read files.
        with log.open('a') as output:
            print('$ dunlin-cli --cluster', *words, file=output, flush=True)
            return subprocess.Popen(
                [*harness.DYING_WITH_PARENT, self.cli, *login, '--cluster', *map(str, words)], cwd=self.folder,
                env={**os.environ, 'DUNLINCLI_AUTH': PASSWORD, 'TMPDIR': str(self.folder)}, stdin=subprocess.DEVNULL,
                stdout=output, stderr=output, start_new_session=True)

    def tool(self, *words, meanwhile=lambda: None):
        """Runs a verb of `dunlin-cli --cluster`, which must succeed, and returns its output."""
        log = self.folder / 'tool.log'
        offset = log.stat().st_size if log.exists() else 0
        process = self.spawn_tool(log, *words)
        deadline = time.monotonic() + PATIENCE_S
        try:
            while process.poll() is None and time.monotonic() < deadline:
                meanwhile()
                time.sleep(0.05)
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
        output = log.read_bytes()[offset:].decode(errors='replace')
        assert process.wait(30) == 0, f'{words[0]} ended with {process.returncode}:\n{output[-3000:]}'
        return output

    def restart(self, *options, new_addresses=None):
        """`--cluster restart`. Each node comes back with the installed server, at its host's new address if there is one."""
        request = self.folder / 'request'

        def serve_request():
            if not request.exists():
                return
            host, *ports = request.read_text().split()
            nodes = [node for node in self.running(host) if str(node.port) in ports]
            stop(nodes)
            for node in nodes:
                node.binary = self.server
                node.move_to((new_addresses or {}).get(host, host))
                node.launch()
            request.unlink()

        before = [(node, node.process, node.role()) for node in self.running()]
        self.tool('restart', self.seed, '--cluster-exec', RESTART_COMMAND, '--cluster-state-dir', self.folder, *options,
                  meanwhile=serve_request)
        for node, process, role in before:
            assert node.process is not process, f'{node.name} was not restarted'
            assert node.role() == role, f'{node.name} has another role'
