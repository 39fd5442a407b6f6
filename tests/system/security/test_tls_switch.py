"""Switching TLS on and off in a running cluster, by CONFIG SET and by rolling restarts."""
import contextlib
import itertools
import re
import ssl
import threading

import pytest

import tls_files
from forwarding import error_of, forwarding_node, keys_in, wait_blocked
from harness import BUS_OFFSET, DUNLIN_CLI, Cluster, StartFailed, is_stand_in, run, wait_for
from resp import Connection, ReplyError, slot_of
from test_sentinel import AT_ONCE, add_sentinel, wait_switched, watch
from test_sentinel_forgery import wait_acquainted
from test_tls import Encrypted, usual_identity
from test_tls_tools import identity, trust
from tls_mode import PLAIN

pytestmark = pytest.mark.skipif(is_stand_in(), reason='promises of Dunlin')
CALM = {**PLAIN, 'cluster-node-timeout': 15000}
SECRET = {'cluster-secret': 'sixteen-or-more-characters'}


def plain_options(node):
    return {'port': node.port, 'tls-port': 0, 'tls-cluster': 'no', 'tls-replication': 'no', 'tls-transition': 'no'}


def transition_options(node):
    return {**tls_files.server_options(), 'port': node.port, 'tls-port': node.port, 'tls-transition': 'yes'}


def strict_options(node):
    return {'port': 0, 'tls-port': node.port, 'tls-cluster': 'yes', 'tls-replication': 'yes', 'tls-transition': 'no'}


def configure(node, options):
    assert node.call('CONFIG', 'SET', *itertools.chain(*options.items())) == b'OK'


def restart_with(node, options):
    assert node.stop() == 0
    node.options.update(options)
    node.write_conf()
    node.start()


@pytest.fixture
def use_tls(lab, monkeypatch):
    """Chooses the transport of all connections that the test opens from then on."""
    return lambda is_on: monkeypatch.setattr(Connection, 'tls', usual_identity() if is_on else None)


def tool(*words, **kwargs):
    return run(DUNLIN_CLI, *([*trust(), *identity()] if Connection.tls else []), '--cluster', *words, **kwargs).stdout


def four_nodes(lab, options, make=lambda lab, options: lab.cluster_node(options)):
    """Three primaries, and a replica of the first."""
    *primaries, replica = nodes = [make(lab, {**CALM, **options}) for _ in range(4)]
    Cluster(primaries).create(0)
    tool('add-node', replica.address, nodes[0].address, '--cluster-slave', '--cluster-master-id', nodes[0].id)
    cluster = Cluster(nodes)
    wait_linked(cluster)
    return cluster


def wait_linked(cluster):
    """Each node has a link to and from every other one, and each replica has its primary."""
    wait_for(lambda: all(len(node.call('CLUSTER', 'LINKS')) == 2 * (len(cluster.nodes) - 1)
                         and b'disconnected' not in node.call('CLUSTER', 'NODES') for node in cluster.nodes), 'the bus is whole')
    cluster.wait_ok()
    cluster.wait_links()


def wait_no_plain(nodes):
    """The test's own connection is encrypted."""
    def counts():
        assert [node.info('tls')['tls_plain_connections'] for node in nodes] == ['0'] * len(nodes)
        return True
    wait_for(counts, 'no plain connection is left')


def history(cluster):
    """It changes with a full synchronisation, a failover or a suspicion."""
    return [(node.role(), node.info('stats')['sync_full'], node.cluster_info()['cluster_my_epoch'],
             node.log_text().count('FAIL')) for node in cluster.nodes]


def announced_ports(connection):
    """The ports that a client is told, by all four ways."""
    by_nodes = {int(line.split(b'@')[0].rsplit(b':', 1)[1]) for line in connection.call('CLUSTER', 'NODES').splitlines()}
    by_slots = {node[1] for _, _, *nodes in connection.call('CLUSTER', 'SLOTS') for node in nodes}
    members = [dict(zip(node[::2], node[1::2])) for shard in connection.call('CLUSTER', 'SHARDS') for node in shard[3]]
    by_shards = {member[b'tls-port' if connection.tls else b'port'] for member in members}
    for key in 'ab':
        connection.send('GET', key)
        reply = connection.read()
        assert not isinstance(reply, ReplyError) or int(str(reply).rsplit(':', 1)[1]) in by_nodes, reply
    assert by_nodes == by_slots == by_shards
    return by_nodes


def test_the_sequence_of_valkey_may_pause_after_any_node(lab, use_tls):
    cluster = four_nodes(lab, {})
    nodes, tls_ports = cluster.nodes, [lab.ports.take() for _ in cluster.nodes]
    before = history(cluster)

    def tells_right_ports():
        for node, tls_port in zip(nodes, tls_ports):
            with node.connect() as plain, Encrypted(tls_port) as encrypted:
                assert announced_ports(plain) == set(cluster.ports) and announced_ports(encrypted) == set(tls_ports)
        return True

    for node, port in zip(nodes, tls_ports):
        configure(node, {**tls_files.server_options(), 'tls-port': port})
        configure(node, {'cluster-announce-bus-port': node.port + BUS_OFFSET})
    wait_for(tells_right_ports, 'all know the TLS ports')
    for option, node in itertools.product(['tls-replication', 'tls-cluster'], nodes):
        configure(node, {option: 'yes'})
        wait_linked(cluster)
        assert tells_right_ports()
    assert nodes[-1].info('replication')['master_port'] == str(tls_ports[0])
    use_tls(True)
    bus_ports = [node.port + BUS_OFFSET for node in nodes]
    for node, port in zip(nodes, tls_ports):
        node.port = port
        configure(node, {'port': 0})
        node.call('CONFIG', 'REWRITE')
    wait_no_plain(nodes)
    wait_linked(cluster)
    assert history(cluster) == before
    # The announced bus port would be wrong if the restart derived the real one from tls-port.
    nodes[-1].restart()
    wait_linked(cluster)
    assert nodes[-1].call('CONFIG', 'GET', 'cluster-port')[1] == b'%d' % bus_ports[-1]


def test_replicas_follow_a_primary_to_its_new_port(lab):
    cluster = Cluster([lab.cluster_node(CALM) for _ in range(2)])
    primary, replica = cluster.nodes
    primary.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    replica.call('CLUSTER', 'MEET', '127.0.0.1', primary.port)
    wait_for(lambda: replica.call('CLUSTER', 'REPLICATE', primary.id), 'it is a replica')
    wait_linked(cluster)
    port = lab.ports.take()
    configure(primary, {'port': port})
    primary.port = port
    wait_for(lambda: replica.info('replication')['master_port'] == str(port), 'the replica knows the port')
    wait_linked(cluster)
    assert error_of(replica.connect(), 'SET', 'a', 1).endswith(':%d' % port) and primary.info('stats')['sync_full'] == '1'


class Load(threading.Thread):
    """A client of the forwarding port that writes to two shards, and queries all. It never reconnects."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.connection, self.is_stopping = Connection(node.forwarding_port), threading.Event()
        self.count, self.error = 0, None

    def run(self):
        try:
            first = [self.connection.call('INCR', key) for key in 'ab']
            while not self.is_stopping.wait(0.01):
                self.count += 1
                assert [self.connection.call('INCR', key) for key in 'ab'] == [each + self.count for each in first]
                assert len(self.connection.call('TS.QUERYINDEX', 'unit=volt')) == 2
        except Exception as error:
            self.error = error


@contextlib.contextmanager
def loaded(node):
    load = Load(node)
    load.start()
    try:
        wait_for(lambda: load.count or load.error, 'the load has begun')
        yield
        count = load.count
        wait_for(lambda: load.count > count or load.error, 'the load goes on')
    finally:
        load.is_stopping.set()
        load.join(40)
        load.connection.close()
    assert load.error is None


def cluster_with_series(lab, options):
    cluster = four_nodes(lab, options, forwarding_node)
    with Connection(cluster.nodes[0].forwarding_port) as connection:
        for key in '{a}series', '{b}series':
            connection.call('TS.CREATE', key, 'LABELS', 'unit', 'volt')
    return cluster


@pytest.mark.parametrize('options', [{}, {**SECRET, 'cluster-shared-state': 'yes', 'confirm-writes': 'yes'}], ids=['open', 'log'])
def test_config_set_switches_on_and_off_without_a_failed_request(lab, use_tls, options):
    cluster = cluster_with_series(lab, options)
    nodes, entry = cluster.nodes, cluster.nodes[0]
    wait_for(lambda: Connection(entry.forwarding_port).call('SET', 'ready', 1), 'the cluster takes writes')
    before = history(cluster)

    def step(options_of):
        with loaded(entry):
            for node in nodes:
                configure(node, options_of(node))
                wait_linked(cluster)

    with Connection(entry.forwarding_port) as blocked:
        queue = keys_in((8192, 16383), 1)[0]
        blocked.send('BLPOP', queue, 0)
        wait_blocked(cluster.owner_of(slot_of(queue)), 1)
        step(transition_options)
        assert 'WARNING: tls-transition is on' in tool('check', entry.address)
        use_tls(True)
        with Connection(entry.forwarding_port) as pusher:
            pusher.call('LPUSH', queue, 'job')
        assert blocked.read() == [queue.encode(), b'job']
    wait_no_plain(nodes)
    step(strict_options)
    assert 'tls-transition' not in tool('check', entry.address)
    use_tls(False)
    for port in entry.port, entry.forwarding_port:
        assert 'for encrypted connections' in error_of(Connection(port), 'PING')
    use_tls(True)
    step(transition_options)
    use_tls(False)
    step(plain_options)
    assert history(cluster) == before


def test_check_names_plain_clients_whose_connections_are_short(lab, use_tls):
    cluster = Cluster([lab.cluster_node({**CALM, 'user': 'cron,job on >pw +@all'}) for _ in range(3)]).create(0)
    first, second, _ = cluster.nodes
    with first.connect() as lasting:
        lasting.call('ACL', 'SETUSER', 'pool', 'on', 'nopass', '+@all')
        lasting.call('AUTH', 'pool', 'any')
        for node in cluster.nodes:
            configure(node, transition_options(node))
        for node in first, second, second:
            with node.connect() as brief:
                brief.call('AUTH', 'cron,job', 'pw')
        use_tls(True)
        wait_for(lambda: 'user pool at 127.0.0.1, last seen' in tool('check', first.address), 'an open connection is named')
        first.call('ACL', 'DELUSER', 'pool')
    wait_no_plain(cluster.nodes)
    assert re.search(r'user cron\\x2cjob at 127.0.0.1, last seen \d+ s ago, 3 closed connections', tool('check', first.address))

    def is_reported():
        use_tls(False)
        second.call('PING')
        use_tls(True)
        return re.search(r'\(0 are open, and \d clients? ha(s|ve) used them in the last 10 seconds', tool('check', first.address))
    received = int(second.info('tls')['tls_plain_connections_received'])
    wait_for(is_reported, 'check does not say that there is none')
    assert int(second.info('tls')['tls_plain_connections_received']) > received

    for number in range(40):
        first.call('ACL', 'SETUSER', number, 'on', 'nopass')
        use_tls(False)
        with first.connect() as brief:
            brief.call('AUTH', number, 'any')
        use_tls(True)

    def listed():
        return [value for name, value in first.info('tls').items() if name.startswith('tls_plain_client')]
    wait_for(lambda: any(line.startswith('user=39,') for line in listed()), 'the latest one is listed')
    assert len(listed()) == 32 and 'more, which INFO tls lists' in tool('check', first.address)
    configure(first, strict_options(first))
    assert listed() == []


def test_links_of_a_forwarding_client_that_stays_connected_become_encrypted(lab, use_tls):
    cluster = cluster_with_series(lab, {})
    for node in cluster.nodes:
        configure(node, {**tls_files.server_options(), 'tls-port': lab.ports.take()})
    use_tls(True)
    with loaded(cluster.nodes[0]):
        use_tls(False)
        for option, node in itertools.product(['tls-replication', 'tls-cluster'], cluster.nodes):
            configure(node, {option: 'yes'})
        wait_for(lambda: all(node.info('tls')['tls_plain_connections'] == '1' for node in cluster.nodes),
                 'only the connection of the test is plain')


@pytest.mark.deep
@pytest.mark.parametrize('options', [{}, SECRET], ids=['open', 'secret'])
def test_rolling_restarts_switch_on_and_off(lab, use_tls, options):
    cluster = four_nodes(lab, {**options, 'appendonly': 'yes'})
    cluster.owner_of(slot_of('a')).call('SET', 'a', 'kept')
    no_files = dict.fromkeys(tls_files.server_options(), '""')
    for is_tls, options_of in ((False, transition_options), (True, strict_options), (True, transition_options),
                               (False, lambda node: {**plain_options(node), **no_files})):
        use_tls(is_tls)
        if is_tls:
            wait_no_plain(cluster.nodes)
        for number, node in enumerate(reversed(cluster.nodes)):
            restart_with(node, options_of(node))
            wait_linked(cluster)
            if number == 1:  # The nodes.conf of a node that has not switched yet names both kinds of members.
                restart_with(cluster.nodes[0], {})
                wait_linked(cluster)
    assert cluster.owner_of(slot_of('a')).call('GET', 'a') == b'kept'
    assert sum(node.log_text().count('Full resync from') for node in cluster.nodes) == 1


@pytest.mark.deep
def test_a_sentinel_group_switches_by_rolling_restarts(lab, use_tls):
    primary = lab.node({**PLAIN, **AT_ONCE})
    replica = lab.node({**PLAIN, **AT_ONCE, 'replicaof': '127.0.0.1 %d' % primary.port})
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica is linked')
    sentinels = [add_sentinel(lab, watch(primary), **PLAIN).start() for _ in range(2)]
    for is_tls, options_of in ((False, transition_options), (False, lambda _: {'tls-replication': 'yes'}),
                               (True, lambda _: {'port': 0, 'tls-transition': 'no'})):
        wait_acquainted(sentinels)
        use_tls(is_tls)
        for node in primary, replica:
            configure(node, options_of(node))
        replica.call('CLIENT', 'KILL', 'TYPE', 'master')
        for sentinel in sentinels:
            sentinel.stop()
            with open(sentinel.conf_path, 'a') as file:
                file.writelines('%s %s\n' % line for line in options_of(sentinel).items())
            sentinel.start()
    wait_acquainted(sentinels)
    wait_no_plain([primary, replica])
    primary.kill()
    assert wait_switched(sentinels, primary) == replica.port


def test_a_shared_port_serves_a_silent_client_and_refuses_both_kinds_alike(lab):
    node = lab.node(PLAIN, start=False)
    node.options.update({**transition_options(node), 'tls-handshake-timeout': 1, 'maxclients': 3})
    node.write_conf()
    with node.start().connect() as silent, Encrypted(node.port) as encrypted:
        wait_for(lambda: len(encrypted.call('CLIENT', 'LIST').splitlines()) == 2, 'the silent client is admitted')
        assert silent.call('PING') == b'PONG' and b'tls_plain_connections:1\r' in encrypted.call('INFO', 'tls')
        encrypted.call('CONFIG', 'SET', 'maxclients', 2)
        for kind in Connection, Encrypted:
            with kind(node.port) as refused:
                assert 'max number of clients' in error_of(refused, 'PING')
        wait_for(lambda: b'connected_clients:2\r' in encrypted.call('INFO', 'clients'), 'the refused clients are gone')


def test_options_that_contradict_each_other_are_refused(lab):
    node = forwarding_node(lab, {**CALM, **SECRET, 'cluster-bus-port-protected-mode': 'yes'})
    both = {**transition_options(node), 'tls-auth-clients': 'no'}
    for options, reason in (({**both, 'tls-port': 0}, 'needs a tls-port'),
                            ({**both, 'tls-transition': 'no'}, 'the same only with'),
                            ({**both, 'tls-ca-cert-file': ''}, 'needs a CA'), ({'port': node.forwarding_port}, 'must differ'),
                            ({'cluster-secret': ''}, 'protected-mode needs'), ({'tls-expected-peer-name': 'a,b'}, 'by spaces'),
                            ({**both, 'tls-cluster': 'yes', 'cluster-secret': ''}, 'needs cluster-secret during')):
        with pytest.raises(ReplyError, match=reason):
            configure(node, options)
        assert node.call('CONFIG', 'GET', 'tls-port')[1] == b'0' and Connection(node.forwarding_port).call('PING') == b'PONG'
    with pytest.raises(StartFailed, match='the same only with'):
        restart_with(node, {**both, 'tls-transition': 'no'})


@pytest.mark.parametrize('options', [{}, {'tls-replication': 'yes'}, {'tls-ca-cert-file': '""', 'tls-auth-clients': 'no'},
                                     {'port': 0}],
                         ids=['clients', 'replication', 'no-ca', 'no-plain-port'])
def test_keys_move_when_the_bus_is_plain_and_the_tool_uses_tls(lab, use_tls, options):
    use_tls(True)
    nodes = []
    for _ in range(2):
        port = lab.ports.take()
        nodes.append(lab.cluster_node({**CALM, **tls_files.server_options(), 'tls-port': port, 'port': lab.ports.take(),
                                       'cluster-port': port + BUS_OFFSET, **options}, port=port))
    source, target = nodes
    source.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    target.call('CLUSTER', 'MEET', '127.0.0.1', source.port)
    cluster = Cluster(nodes)
    wait_for(lambda: all(b':%d@' % each.port in node.call('CLUSTER', 'NODES') for node in nodes for each in nodes),
             'they have met')
    cluster.wait_ok()
    source.call('SET', 'a', 'value')
    target.call('CLUSTER', 'SETSLOT', slot_of('a'), 'IMPORTING', source.id)
    source.call('CLUSTER', 'SETSLOT', slot_of('a'), 'MIGRATING', target.id)
    tool('fix', source.address, '--cluster-yes', env={'XDG_STATE_HOME': lab.folder})
    assert target.call('GET', 'a') == b'value'


# -- tls-expected-peer-name --

def certified_node(lab, certificate='server', **options):
    port = lab.ports.take()
    return lab.cluster_node({**CALM, **tls_files.server_options(certificate), 'port': 0, 'tls-port': port, 'tls-cluster': 'yes',
                             **options}, port=port)


@pytest.mark.parametrize('names, is_accepted', [
    ('elsewhere.example', True), ('other ELSEWHERE.example', True), ('.example', True), ('example', False),
    ('elsewhere', False), ('where.example', False), ('127.0.0.1', False), ('elsewhere.example.', True), ('.', False)])
def test_a_primary_and_the_target_of_migrate_need_an_expected_name(lab, names, is_accepted):
    port = lab.ports.take()
    lab.node({**tls_files.server_options('elsewhere'), 'tls-port': port, **AT_ONCE})
    node = lab.node({**PLAIN, **tls_files.server_options(), 'tls-replication': 'yes', 'tls-cluster': 'yes',
                     'tls-expected-peer-name': names})
    node.call('SET', 'a', 1)
    with node.connect() as connection:
        connection.send('MIGRATE', '127.0.0.1', port, 'a', 0, 20000)
        assert (connection.read() == b'OK') == is_accepted
    node.call('REPLICAOF', '127.0.0.1', port)
    if is_accepted:
        wait_for(lambda: node.info('replication')['master_link_status'] == 'up', 'the link is up')
    else:
        wait_for(lambda: node.log_text().count("it has none of the names '%s'" % names) >= 2, 'both were refused')


def test_the_certificate_of_a_client_does_not_open_the_bus(lab, use_tls):
    use_tls(True)
    member, stray = certified_node(lab), certified_node(lab, **{'tls-client-cert-file': tls_files.path('client.crt'),
                                                                'tls-client-key-file': tls_files.path('client.key')})
    member.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    Cluster([member]).wait_ok()
    assert 'WARNING: Any certificate' in tool('check', member.address)
    stray.call('CLUSTER', 'MEET', '127.0.0.1', member.port)
    wait_linked(Cluster([member, stray]))

    configure(member, {'tls-expected-peer-name': 'localhost'})
    wait_for(lambda: "it has none of the names 'localhost'" in member.log_text(), 'the stray node is refused')
    assert b'from' not in [link[1] for link in member.call('CLUSTER', 'LINKS')]
    stray_id = stray.id
    stray.kill()
    member.call('CLUSTER', 'FORGET', stray_id)
    assert 'Any certificate' not in tool('check', member.address)  # The tool itself has the client's certificate.
    peer = certified_node(lab, **{'tls-expected-peer-name': '127.0.0.1'})
    peer.call('CLUSTER', 'MEET', '127.0.0.1', member.port)
    wait_linked(Cluster([member, peer]))


def test_the_minimum_version_of_the_host_is_kept(lab, tmp_path, monkeypatch):
    (tmp_path / 'policy.cnf').write_text('openssl_conf = init\n[init]\nssl_conf = ssl\n[ssl]\nsystem_default = policy\n'
                                         '[policy]\nMinProtocol = TLSv1.3\n')
    client = ssl.create_default_context(cafile=tls_files.path('ca.crt'))
    client.maximum_version = ssl.TLSVersion.TLSv1_2
    port = lab.ports.take()
    options = {**tls_files.server_options(), 'tls-port': port, 'tls-auth-clients': 'no'}
    monkeypatch.setenv('OPENSSL_CONF', str(tmp_path / 'policy.cnf'))
    node = lab.node(options)
    with pytest.raises(ssl.SSLError, match='PROTOCOL_VERSION'):
        Encrypted(port, client)
    configure(node, {'tls-protocols': 'TLSv1.2'})
    assert Encrypted(port, client).call('PING') == b'PONG'
