"""metrics-port: /livez, /readyz and /metrics over HTTP, also while the server can't answer anybody else."""
import http.client
import os
import signal
import socket

import pytest

from harness import Cluster, wait_for
from test_metrics import families
from test_sentinel import NAME, add_sentinel, watch


def ask(port, path, method='GET', host='127.0.0.1', timeout=10):
    """(status, text, headers)"""
    connection = http.client.HTTPConnection(host, port, timeout=timeout)
    try:
        connection.request(method, path)
        answer = connection.getresponse()
        return answer.status, answer.read().decode(), dict(answer.getheaders())
    finally:
        connection.close()


def metrics(port):
    status, text, headers = ask(port, '/metrics')
    assert status == 200 and headers['Content-Type'].startswith('application/openmetrics-text; version=1.0.0')
    return families(text)


def metric(port, name, labels=''):
    return metrics(port).get(name, {}).get(labels, -1)


@pytest.fixture
def port(lab):
    return lab.ports.take()


def test_the_three_paths(lab, port):
    node = lab.node({'metrics-port': port})
    assert ask(port, '/livez')[:2] == (200, 'ok\n')
    assert ask(port, '/readyz')[:2] == (200, 'ok\n')
    node.call('SET', 'key', 'value')
    wait_for(lambda: metrics(port).get('dunlin_db_keys') == {'{db="0"}': 1}, 'the metrics are at most a second old')
    found = metrics(port)
    assert found['dunlin_ready'] == {'': 1} and found['dunlin_metrics_age_seconds'][''] >= 0
    assert set(families(node.call('INFO', 'openmetrics').decode())) == set(found) - {'dunlin_ready', 'dunlin_metrics_age_seconds'}


def test_other_requests_are_refused(lab, port):
    node = lab.node({'metrics-port': port})
    assert ask(port, '/')[0] == ask(port, '/metrics/')[0] == ask(port, '/../livez')[0] == 404
    status, _, headers = ask(port, '/metrics', 'POST')
    assert (status, headers['Allow']) == (405, 'GET, HEAD')
    status, text, headers = ask(port, '/livez', 'HEAD')
    assert (status, text, headers['Content-Length']) == (200, '', '3')
    for request in (b'\0\xff\r\n\r\n', b'GET\r\n\r\n', b'GET /livez HTTP/9.9\r\n\r\n', b'GET /livez HTTP/1.1\r\nx: %s\r\n\r\n' % (b'a' * 100000),
                    b'*1\r\n$4\r\nPING\r\n', b'POST /livez HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999\r\n\r\nabc'):
        answer = raw(port, request)
        assert answer == b'' or answer.startswith((b'HTTP/1.1 4', b'HTTP/1.0 4', b'HTTP/1.1 505', b'HTTP/1.0 505')), (request[:40], answer[:200])
    assert ask(port, '/livez')[0] == 200 and node.call('PING') == b'PONG'


def raw(port, request):
    """What comes back until the server closes."""
    with socket.create_connection(('127.0.0.1', port), timeout=15) as connection:
        answer = b''
        try:
            connection.sendall(request)
            while chunk := connection.recv(65536):
                answer += chunk
        except OSError:
            pass
        return answer


def answers(port):
    return all(ask(port, path)[0] in (200, 503) for path in ('/livez', '/readyz', '/metrics'))


def test_they_answer_while_everything_is_parked(lab, port):
    node = lab.node({'metrics-port': port, 'enable-debug-command': 'yes', 'busy-reply-threshold': 100})
    node.call('SET', 'key', 'value')
    wait_for(lambda: metric(port, 'dunlin_db_keys', '{db="0"}') == 1, 'the metrics are read')
    with node.connect() as script:
        script.send('EVAL', "redis.call('DBSIZE') while true do end", 0)  # It stops all workers.
        wait_for(lambda: metric(port, 'dunlin_metrics_age_seconds') > 1.2, 'the text is older than it would be otherwise')
        assert answers(port) and ask(port, '/readyz')[0] == 200 and metric(port, 'dunlin_db_keys', '{db="0"}') == 1
        assert node.call('SCRIPT', 'KILL') == b'OK'
    wait_for(lambda: 0 <= metric(port, 'dunlin_metrics_age_seconds') < 1, 'the text is new again')
    with node.connect() as sleeper:
        sleeper.send('DEBUG', 'SLEEP', '600')
        wait_for(lambda: metric(port, 'dunlin_metrics_age_seconds') > 1.2, 'it sleeps')
        assert answers(port)
        node.kill()


def test_a_start_that_loads_is_alive_and_not_ready(lab, port):
    node = lab.node({'metrics-port': port, 'loading-wait': 0, 'key-load-delay': 3000, 'enable-debug-command': 'yes'})
    node.call('DEBUG', 'POPULATE', 10000)
    node.call('SAVE')
    node.stop()
    node.spawn(node.conf_path)
    seen = set()

    def is_ready():
        try:
            status, text, _ = ask(port, '/readyz')
        except ConnectionError:
            return False
        seen.add((status, text))
        node.call('CONFIG', 'SET', 'key-load-delay', 20)
        return status == 200 or not (ask(port, '/livez')[0] == 200 and answers(port))
    wait_for(is_ready, 'it is ready', every=0.01)
    assert seen == {(503, 'dispatch: the data is being loaded\n'), (200, 'ok\n')}
    assert node.call('DBSIZE') == 10000


def test_a_replica_is_ready_while_it_follows(lab, port):
    primary = lab.node({'repl-diskless-sync-delay': 0})
    replica = lab.node({'metrics-port': port, 'replicaof': '127.0.0.1 %d' % primary.port})
    wait_for(lambda: ask(port, '/readyz')[0] == 200, 'it is in sync')
    primary.stop()
    wait_for(lambda: ask(port, '/readyz')[:2] == (503, 'replication: the replica is not in sync with its primary\n'), 'it is cut off')
    assert ask(port, '/livez')[0] == 200
    replica.call('REPLICAOF', 'NO', 'ONE')
    assert ask(port, '/readyz')[0] == 200


def test_a_node_of_a_cluster_is_ready_when_slots_are_served(lab, port):
    node = lab.cluster_node({'metrics-port': port})
    assert ask(port, '/readyz')[:2] == (503, 'cluster: the cluster is down, or this node is not a part of it\n')
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: ask(port, '/readyz')[0] == 200, 'the cluster is ok')


def test_a_replica_that_confirms_writes_is_ready_once_it_can_take_over(lab, port):
    options = {'confirm-writes': 'yes', 'cluster-node-timeout': 60000, 'cluster-ping-interval': 200}
    cluster = Cluster([lab.cluster_node({**options, 'metrics-port': port if i == 5 else 0}) for i in range(6)]).create(1)
    replica = cluster.nodes[5]
    for _ in range(3):
        replica.stop()
        replica.start()
        wait_for(lambda: ask(port, '/readyz')[0] == 200, 'it is ready', 40, every=0.001)
        assert replica.cluster_info()['cluster_shard_standing'] == 'in-sync'


def test_a_server_that_saves_or_waits_with_its_end_answers(lab, port):
    primary = lab.node({'metrics-port': port, 'repl-diskless-sync-delay': 0, 'shutdown-timeout': 60})
    replica = lab.node()
    replica.follow(primary)
    replica.pause()
    primary.call('SET', 'key', 'value')
    os.kill(primary.process.pid, signal.SIGTERM)
    wait_for(lambda: ask(port, '/readyz')[:2] == (503, 'lifecycle: the server is ending\n'), 'it waits for the replica')
    assert ask(port, '/livez')[0] == 200 and metric(port, 'dunlin_ready') == 0
    replica.resume()
    primary.process.wait(20)


def test_slow_clients_cost_nothing(lab, port):
    node = lab.node({'metrics-port': port})
    slow = []
    for i in range(300):
        slow.append(socket.create_connection(('127.0.0.1', port), timeout=10))
        if i % 3:
            slow[-1].sendall(b'GET /metrics HTTP/1.1\r\n' if i % 3 == 1 else b'GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n')
    assert answers(port)
    assert int(node.info('clients')['connected_clients']) == 1
    assert len(os.listdir('/proc/%d/fd' % node.process.pid)) < 150
    for connection in slow:
        connection.close()


def test_the_port_follows_the_options(lab, port):
    node = lab.node()
    other = lab.ports.take()
    is_open = lambda port, host='127.0.0.1': socket.socket().connect_ex((host, port)) == 0
    with node.connect() as connection, socket.create_server(('127.0.0.1', other)):
        assert connection.call('CONFIG', 'SET', 'metrics-port', port) == b'OK' and ask(port, '/livez')[0] == 200
        assert not is_open(port, '127.0.0.2')
        with pytest.raises(Exception, match='Unable to listen there'):
            connection.call('CONFIG', 'SET', 'metrics-port', other)
        assert ask(port, '/livez')[0] == 200 and connection.call('CONFIG', 'GET', 'metrics-port') == [b'metrics-port', b'%d' % port]
        assert connection.call('CONFIG', 'SET', 'bind', '127.0.0.1 127.0.0.2') == b'OK' and ask(port, '/livez', host='127.0.0.2')[0] == 200
        assert connection.call('CONFIG', 'SET', 'metrics-bind', '127.0.0.1') == b'OK' and not is_open(port, '127.0.0.2')
        assert connection.call('CONFIG', 'SET', 'metrics-port', 0) == b'OK' and not is_open(port)


def test_a_sentinel_has_them_too(lab, port):
    primary = lab.node({'repl-diskless-sync-delay': 0})
    replica = lab.node({'replicaof': '127.0.0.1 %d' % primary.port})
    add_sentinel(lab, watch(primary, quorum=1), **{'metrics-port': port}).start()
    assert ask(port, '/livez')[0] == ask(port, '/readyz')[0] == 200
    label = '{master="%s"}' % NAME
    wait_for(lambda: metric(port, 'dunlin_sentinel_master_ok_slaves', label) == 1, 'it knows the replica', 30)
    found = metrics(port)
    assert found['dunlin_sentinel_masters'] == {'': 1} and found['dunlin_sentinel_master_ok_sentinels'] == {label: 1}
    assert found['dunlin_sentinel_master_status'] == {'{master="%s",value="ok"}' % NAME: 1}
    assert found['dunlin_sentinel_master_failovers'] == {label: 0}
    primary.kill()
    wait_for(lambda: metric(port, 'dunlin_sentinel_master_failovers', label) == 1, 'it has replaced the primary', 40)
    assert replica.role() == 'master'
