"""A group: one server, or a primary with replicas, with or without sentinels.

Elections can give the two groups of a sequence different roles, so steps name *parts*: 'primary', 'replica1' and 'replica2',
and 'sentinel0' to 'sentinel2' for the sentinels on their machines. The parts are assigned anew after each step.
"""
import contextlib
import copy
import itertools
import os
import pathlib
import re

import namespaces
import values
from cluster import NO_ANSWER, Cluster, Node
from resp import Closed

NAME = 'shop'  # Under which the sentinels monitor the primary.
SERVER_PORT, OUTSIDER_PORT, SENTINEL_PORT = 7000, 7001, 7100
MACHINE_COUNT = 3
DOWN_AFTER_S = 4
SLOT = 0  # Of all values.
DEFAULTS = {'save': '3600 1 300 100 60 10000', 'appendonly': 'no', 'requirepass': '', 'masterauth': ''}  # Left out of the files.
BALLAST_KEYS, BALLAST_BYTES = 10, 100_000  # On small disks, these keys make up the size of a dump.
DUMP_BYTES = BALLAST_KEYS * BALLAST_BYTES


class GroupLayout:
    """naming: 'addresses', 'names', or 'mixed' if only the `replicaof` lines of the templates have names.
    disk_dumps: how many dumps fit on each server's disk, or None for a large disk."""

    def __init__(self, random, drawn):
        self.replica_count, self.has_sentinels = random.choice([(0, False)] * 3 + [(1, False), (2, False), (1, True)]
                                                               + [(2, True)] * 5)
        self.naming = random.choice(('addresses', 'addresses', 'names', 'mixed'))
        self.options = {**DEFAULTS, 'appendonly': random.choice(('no', 'yes'))}
        if random.random() < 0.5:
            self.options.update({name: value for name, value in drawn.items() if not name.startswith(
                ('cluster-', 'replica-announce', 'replica-priority'))})
            self.options.update({'masterauth': drawn['requirepass'], 'repl-diskless-sync-delay': 0})
        self.disk_dumps = None
        if not self.has_sentinels and random.random() < 0.35:
            self.disk_dumps = 0.5 if self.replica_count else 4.4
            self.options = dict(DEFAULTS)
        if not self.can_save:
            self.options.update({'save': '', 'repl-diskless-load': 'swapdb'})
        self.servers = ['primary', 'replica1', 'replica2'][:1 + self.replica_count]
        self.sentinels = ['sentinel%d' % number for number in range(MACHINE_COUNT) if self.has_sentinels]

    @property
    def can_save(self):
        return self.disk_dumps is None or self.disk_dumps > 1

    @property
    def is_cache(self):
        return not self.options['save'] and self.options['appendonly'] == 'no'

    def on_machine(self, number):
        return self.servers[number:number + 1] + self.sentinels[number:number + 1]

    def __str__(self):
        return '%s, %s, disks for %s dumps, %s' % (self.servers + self.sentinels, self.naming, self.disk_dumps or 'many',
                                                   without_defaults(self.options))


def without_defaults(options):
    return {name: value for name, value in options.items() if DEFAULTS.get(name) != value}


def machine_names(group_name):
    return ['%s-%d.test' % (group_name, number) for number in range(MACHINE_COUNT)]


def fields(reply):
    return {name.decode(): value.decode() for name, value in zip(reply[::2], reply[1::2])}


class Member(Node):
    """A server or a sentinel."""

    def __init__(self, folder, machine, host, port, binary):
        super().__init__(folder, host, port, binary, {})
        self.machine, self.start_arguments = machine, ('--sentinel',) if port == SENTINEL_PORT else ()
        self.restored_by = None  # The command that has put files in place for its next start.
        self.had_aof = False  # At its last stop.
        self.disk.mkdir()

    def call(self, *words):
        """A sentinel closes the connections of a server that it reconfigures, so a command is sent again once."""
        if self.connection:
            with contextlib.suppress(Closed, ConnectionError):
                return super().call(*words)
        return super().call(*words)

    def configure(self, options):
        """Edits the configuration file, which the process may have rewritten. A list gives several lines."""
        path = pathlib.Path(self.conf_path)
        lines = [line for line in path.read_text().splitlines() if line.partition(' ')[0] not in options]
        lines += ['%s %s' % (name, str(each) or '""') for name, value in options.items()
                  for each in (value if isinstance(value, list) else [value])]
        path.write_text('\n'.join(lines) + '\n')

    def move_to(self, host):
        path = pathlib.Path(self.conf_path)
        path.write_text(re.sub(r'^(sentinel announce-ip) "?127\..*', r'\1 ' + host, path.read_text(), flags=re.M))
        self.configure({'bind': host, 'bind-source-addr': host})
        self.host = host

    def is_configured(self, line):
        return re.search('^%s$' % line, pathlib.Path(self.conf_path).read_text(), re.M)

    def read(self):
        return values.read(self, SLOT, self.call('KEYS', values.tag(SLOT) + '*'))

    def is_rewriting(self):
        info = self.info('persistence')
        return '1' in (info['aof_rewrite_scheduled'], info['aof_rewrite_in_progress'])

    def add_ballast(self):
        for number in range(BALLAST_KEYS):
            self.call('SET', 'ballast%d' % number, os.urandom(BALLAST_BYTES), 'NX')

    def report(self):
        if self.port == SENTINEL_PORT:
            return '\n'.join(str(fields(each)) for each in [self.call('SENTINEL', 'MASTER', NAME), *self.call(
                'SENTINEL', 'REPLICAS', NAME), *self.call('SENTINEL', 'SENTINELS', NAME)]).encode()
        return self.call('INFO', 'replication') + self.call('INFO', 'persistence') + str(sorted(self.read())).encode()


class Group(Cluster):
    def __init__(self, name, layout, folder, subnet, binary, own_options, timeout_s, hosts_file, cleanup):
        self.own_options, self.hosts_file = own_options, hosts_file
        self.addresses = ('%s.%d' % (subnet, number) for number in itertools.count(10))
        hosts = {machine: next(self.addresses) for machine in machine_names(name)}

        def members(kind, port, count):
            return [Member(folder / f'{name}-{kind}{number}', *place, port, binary)
                    for number, place in enumerate(list(hosts.items())[:count])]
        self.servers = members('server', SERVER_PORT, len(layout.servers))  # The primary comes first.
        self.sentinels = members('sentinel', SENTINEL_PORT, len(layout.sentinels))
        self.outsider, = members('outsider', OUTSIDER_PORT, 1)  # A server that some steps run beside the group.
        super().__init__(name, copy.deepcopy(layout), [*self.servers, *self.sentinels, self.outsider], None, timeout_s)
        for machine, host in hosts.items():
            hosts_file.assign(machine, host)
        for server in self.servers if layout.disk_dumps else ():
            namespaces.mount(cleanup, server.disk, '-t', 'tmpfs', '-o', 'size=%d' % (layout.disk_dumps * DUMP_BYTES), 'none')
        self.backups = []  # (folder, values)
        self.backup_folder = folder / f'{name}-backups'
        self.live = set()  # Values that the group has acknowledged, and that no restore or flush has discarded.
        self.outsider_values = set()  # What a neighbour of the primary has served.
        self.numbers = itertools.count(1)
        self.refusal_count = 0
        self.assign_parts(self.servers[0])

    def assign_parts(self, primary):
        self.servers.sort(key=lambda server: server is not primary)
        machines = [server.machine for server in self.servers]
        self.sentinels.sort(key=lambda sentinel: (machines + [sentinel.machine]).index(sentinel.machine))
        self.parts = dict(zip([*self.layout.servers, *self.layout.sentinels, 'outsider'],
                              [*self.servers, *self.sentinels, self.outsider]))

    def pick(self, parts):
        return [self.parts[part] for part in parts]

    # -- configuration --

    def contact(self, node, is_for_replica=False):
        has_name = self.layout.naming == 'names' or is_for_replica and self.layout.naming == 'mixed'
        return node.machine if has_name else node.host, node.port

    def write_template(self, node, primary, more_options=()):
        """Replaces the node's configuration file by a fresh one, as a start script does."""
        options = {'bind': node.host, 'bind-source-addr': node.host, 'port': node.port, 'dir': node.disk, 'protected-mode': 'no'}
        if node in self.sentinels:
            options['sentinel'] = self.sentinel_lines(node, primary)
        else:
            options.update({**without_defaults(self.layout.options), **self.own_options})
            node.password = self.layout.options['requirepass']
            if self.layout.naming == 'names':
                options['replica-announce-ip'] = node.machine
            if node is not primary:
                options['replicaof'] = '%s %d' % self.contact(primary, is_for_replica=True)
        pathlib.Path(node.conf_path).write_text('')
        node.configure({**options, **dict(more_options)})

    def sentinel_lines(self, sentinel, primary):
        """A chart lists the other pods, and derives each sentinel's ID from its name."""
        def id_of(node):
            return node.machine.encode().hex().ljust(40, '0')
        lines = ['resolve-hostnames yes'] * (self.layout.naming != 'addresses')
        lines += ['announce-hostnames yes'] * (self.layout.naming == 'names')
        lines += ['announce-ip ' + self.contact(sentinel)[0]]  # Valkey's sentinels ignore bind-source-addr.
        lines += ['myid ' + id_of(sentinel), 'monitor %s %s %d 2' % (NAME, *self.contact(primary)),
                  'down-after-milliseconds %s %d' % (NAME, DOWN_AFTER_S * 1000),
                  'failover-timeout %s %d' % (NAME, DOWN_AFTER_S * 2000)]
        if password := self.layout.options['requirepass']:
            lines.append('auth-pass %s %s' % (NAME, password))
        lines += ['known-replica %s %s %d' % (NAME, *self.contact(server)) for server in self.servers if server is not primary]
        return lines + ['known-sentinel %s %s %d %s' % (NAME, *self.contact(other), id_of(other))
                        for other in self.sentinels if other is not sentinel]

    # -- clients --

    def primaries(self):
        return [server for server in self.servers if server.is_up() and server.role() == 'master']

    def write_to(self, server, number):
        old = server.read()
        new = values.after_write(old, SLOT, number, 'here')
        values.write(server, SLOT, old, new)
        self.live |= new - old

    def write_everywhere(self, count):
        """As a proxy that checks only the role. A write has the same value in both groups, if both accept it."""
        for server in self.servers:
            numbers = list(itertools.islice(self.numbers, count))
            with contextlib.suppress(*NO_ANSWER):
                for number in numbers if server.is_up() and server.role() == 'master' else ():
                    self.write_to(server, number)

    def write(self):
        """The primary must accept this write. Returns when the replicas have it."""
        number = next(self.numbers)
        self.wait(lambda: [self.write_to(self.servers[0], number)], 'refused: the primary takes writes')
        self.wait(self.is_replicated, 'the replicas follow')

    # -- the state after a step --

    def is_replicated(self):
        for server in self.servers:
            assert server is self.servers[0] or server.has_caught_up(self.servers[0]), '%s lags' % server.name
            assert not server.is_rewriting(), '%s rewrites its append-only file' % server.name
        return True

    def check_sentinel(self, sentinel):
        def lists(entries, node, flag):
            return any(entry['ip'] in (node.host, node.machine) and entry['flags'].removesuffix(',master_down') == flag
                       and entry.get('master-link-status', 'ok') == 'ok' for entry in map(fields, entries))
        primary, *replicas = self.servers
        assert lists([sentinel.call('SENTINEL', 'MASTER', NAME)], primary, 'master'), '%s doubts the primary' % sentinel.name
        for kind, nodes, flag in (('REPLICAS', replicas, 'slave'), ('SENTINELS', self.sentinels, 'sentinel')):
            entries = sentinel.call('SENTINEL', kind, NAME)
            for node in nodes:
                assert node is sentinel or lists(entries, node, flag), '%s lacks %s' % (sentinel.name, node.name)

    def is_settled(self):
        """Also assigns the parts. While there are several primaries, a client goes on writing to all of them."""
        primaries = self.primaries()
        for primary in primaries if len(primaries) > 1 else ():
            primary.call('INCR', 'visits')
        assert len(primaries) == 1, '%d primaries' % len(primaries)
        self.assign_parts(primaries[0])
        for replica in self.servers[1:]:
            followed = replica.info('replication')['master_host']
            assert followed in (primaries[0].host, primaries[0].machine), '%s follows %s' % (replica.name, followed)
        self.is_replicated()
        for sentinel in self.sentinels:
            self.check_sentinel(sentinel)
        return True
