"""maxclients-reserved and priority-subnets: an operator gets into a full server."""
import contextlib
import socket

import pytest

import tls_files
import tls_mode
from harness import StartFailed, wait_for
from resp import Closed, Connection, ReplyError

APPLICATION, OPERATOR = '127.0.0.2', '127.0.0.130'


class Client(Connection):
    def __init__(self, port, source, is_encrypted=False):
        self.socket = socket.create_connection(('::1' if ':' in source else '127.0.0.1', port), 30, (source, 0))
        if is_encrypted:
            self.socket = tls_mode.client_context().wrap_socket(self.socket, server_hostname='localhost')
        self.buffer = bytearray()


def has_ipv6():
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET6) as probe:
        probe.bind(('::1', 0))
        return True
    return False


def start(lab, options):
    """Returns a node and its only client."""
    node = lab.node({**tls_mode.PLAIN, 'bind': '127.0.0.1 -::1', **options}, workers=2)
    admin = node.connect()
    wait_for(lambda: figure(admin, 'connected_clients') == 1, 'the first client has left')
    return node, admin


def figure(admin, name):
    return int(admin.call('INFO').decode().split(f'\n{name}:')[1].split()[0])


def fill(port, source, is_encrypted=False):
    """Returns all the connections that the server grants."""
    clients = []
    with contextlib.suppress(ReplyError, Closed, OSError):
        for _ in range(20):
            client = Client(port, source, is_encrypted)
            client.call('PING')
            clients.append(client)
    return clients


@pytest.mark.parametrize('is_encrypted', [False, True])
@pytest.mark.parametrize('operator', [OPERATOR] + ['::1'] * has_ipv6())
def test_an_operator_gets_into_a_full_server(lab, operator, is_encrypted):
    tls_port = lab.ports.take()
    node, admin = start(lab, {**tls_files.server_options(), 'tls-port': tls_port, 'maxclients': 6, 'maxclients-reserved': 2,
                              'priority-subnets': '"127.0.0.128/25 ::/127"'})
    port = tls_port if is_encrypted else node.port
    applications, operators = fill(port, APPLICATION, is_encrypted), fill(port, operator, is_encrypted)
    assert (len(applications), len(operators)) == (3, 2)
    assert figure(admin, 'connected_priority_clients') == 2 and figure(admin, 'rejected_priority_connections') == 1

    for client in applications[0], operators[0]:
        client.close()
    wait_for(lambda: figure(admin, 'connected_clients') == 4, 'both have left')
    assert len(fill(port, APPLICATION, is_encrypted)) == 1
    assert not fill(tls_port, operator)  # The handshake fails.
    admin.call('CONFIG', 'SET', 'priority-subnets', '')
    operators[1].close()
    wait_for(lambda: figure(admin, 'connected_priority_clients') == 0, 'the whole reserve is free')
    admin.call('CONFIG', 'RESETSTAT')
    assert figure(admin, 'rejected_priority_connections') == 0


def test_subnets_change_at_run_time(lab):
    node, admin = start(lab, {'maxclients': 4, 'maxclients-reserved': 2})
    for subnets, granted in (('', 3), (OPERATOR, 3), ('127.0.0.131', 1), ('127.0.0.131/31', 3), ('127.0.0.0/25', 1),
                             ('0.0.0.0/0', 3), ('::/0', 1), ('::ffff:127.0.0.0/104', 3), ('::1,  127.0.0.0/8', 3)):
        admin.call('CONFIG', 'SET', 'priority-subnets', subnets)
        clients = fill(node.port, OPERATOR)
        assert len(clients) == granted, subnets
        for client in clients:
            client.close()
        wait_for(lambda: figure(admin, 'connected_clients') == 1, 'all have left')
    admin.call('CONFIG', 'REWRITE')
    assert node.restart().call('CONFIG', 'GET', 'priority-subnets')[1].split() == [b'::1,', b'127.0.0.0/8']


def test_bad_subnets_and_reserves_are_refused(lab):
    node, admin = start(lab, {'maxclients': 4, 'maxclients-reserved': 4})
    for subnets in 'localhost', '127.0.0.1/33', '::1/129', '::1/', '::1/-1', '/8', '127.0/8', '1' * 99, '::1 ' * 257:
        with pytest.raises(ReplyError, match='is not an IP address|at most 256'):
            admin.call('CONFIG', 'SET', 'priority-subnets', subnets)
    with pytest.raises(ReplyError, match='less than maxclients'):
        admin.call('CONFIG', 'SET', 'priority-subnets', '::1')
    assert len(fill(node.port, APPLICATION)) == 3
    with pytest.raises(StartFailed, match='less than maxclients'):
        lab.node({'maxclients': 4, 'maxclients-reserved': 4, 'priority-subnets': '::1'})
