"""The tools over TLS: each mode of dunlin-cli, the cluster verbs, dunlin-benchmark, and what they say when it fails."""
import re
import subprocess

import pytest

import tls_files
from harness import DUNLIN_CLI, NODE_TIMEOUT_MS, built, run
from tls_mode import PLAIN

BENCHMARK = built('tools/benchmark/dunlin-benchmark')


def trust(ca='ca.crt'):
    return ['--tls', '--cacert', tls_files.path(ca)]


def identity(name='client'):
    return ['--cert', tls_files.path(name + '.crt'), '--key', tls_files.path(name + '.key')]


def secure_node(lab, options=None, certificate='server', **kwargs):
    """A redis-server with a TLS port beside the plain one."""
    port = lab.ports.take()
    node = lab.redis({'tls-port': port, **tls_files.server_options(certificate), **(options or {})}, **kwargs)
    node.tls_port = port
    return node


def cli(node, *words, **kwargs):
    return run(DUNLIN_CLI, '-p', node.tls_port, *words, **kwargs)


def test_every_mode_speaks_tls(lab, tmp_path):
    node = secure_node(lab)
    secure = trust() + identity()
    commands = ''.join('SET key:%d %s\n' % (i, 'v' * 100) for i in range(20000))
    assert 'errors: 0, replies: 20000' in cli(node, *secure, '--pipe', stdin=commands).stdout
    assert cli(node, *secure, stdin='GET key:1\nDBSIZE\n').stdout == 'v' * 100 + '\n20000\n'
    assert len(cli(node, *secure, '--scan').stdout.split()) == 20000
    assert 'Biggest string' in cli(node, *secure, '--bigkeys').stdout
    dump = tmp_path / 'dump.rdb'
    cli(node, *secure, '--rdb', dump)
    assert dump.read_bytes()[:5] == b'REDIS'
    assert re.fullmatch(r'\d+ \d+ [\d.]+ \d+\n', cli(node, *secure, '-i', '0.2', '--latency', '--raw').stdout)
    large = cli(node, *secure, 'EVAL', 'return string.rep("x", 3000000)', '0').stdout
    assert large == 'x' * 3000000 + '\n'
    uri = 'rediss://127.0.0.1:%d/3' % node.tls_port
    assert ' db=3 ' in run(DUNLIN_CLI, '-u', uri, *secure[1:], 'CLIENT', 'LIST').stdout


def test_a_subscription_gets_messages_of_any_size(lab):
    node = secure_node(lab)
    words = [DUNLIN_CLI, '-p', str(node.tls_port), *trust(), *identity(), 'SUBSCRIBE', 'news']
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as listener:
        try:
            assert [listener.stdout.readline() for _ in range(3)] == ['subscribe\n', 'news\n', '1\n']
            for message in ('short', 'x' * 100000, 'last'):
                node.call('PUBLISH', 'news', message)
                assert [listener.stdout.readline() for _ in range(3)] == ['message\n', 'news\n', message + '\n']
        finally:
            listener.kill()


@pytest.mark.parametrize('words, reason', [
    (['--tls'], "the peer's certificate is refused: self-signed certificate in certificate chain"),
    (trust('other-ca.crt'), "the peer's certificate is refused: self-signed certificate in certificate chain"),
    (trust(), 'the peer refuses: a certificate is required'),
    (trust() + identity('stranger'), 'the peer refuses: unknown CA'),
    (trust() + identity('expired'), 'the peer refuses: certificate expired'),
    (trust('nowhere.crt'), 'No such file or directory'),
    (trust() + ['--cert', tls_files.path('client.crt')], 'nothing of this kind is in it'),
    (trust() + ['--tls-ciphers', 'NONSENSE'], "ciphers 'NONSENSE': no cipher match"),
], ids=['system', 'other-ca', 'no-certificate', 'stranger', 'expired', 'no-file', 'no-key', 'no-cipher'])
def test_failures_say_why(lab, words, reason):
    done = cli(secure_node(lab), *words, 'PING', check=False)
    assert done.returncode == 1 and done.stdout == ''
    assert 'TLS: ' in done.stderr and reason in done.stderr, done.stderr


def test_certificates_of_servers_are_checked_as_far_as_asked(lab):
    expired = secure_node(lab, certificate='expired')
    assert 'certificate has expired' in cli(expired, *trust(), *identity(), 'PING', check=False).stderr
    assert cli(expired, '--tls', '--insecure', *identity(), 'PING').stdout == 'PONG\n'
    elsewhere = secure_node(lab, certificate='elsewhere')
    secure = trust() + identity()
    assert cli(elsewhere, *secure, 'PING').stdout == 'PONG\n'  # Like redis-cli.
    refused = cli(elsewhere, *secure, '--tls-check-name', 'PING', check=False)
    assert refused.returncode == 1 and 'IP address mismatch' in refused.stderr
    assert cli(elsewhere, *secure, '--tls-check-name', '--sni', 'elsewhere.example', 'PING').stdout == 'PONG\n'


def test_tls_to_a_plain_port_says_so(lab):
    node = lab.redis(PLAIN)
    done = run(DUNLIN_CLI, '-p', node.port, '-t', '1', '--tls', '--insecure', 'PING', check=False)
    assert done.returncode == 1
    assert 'does not speak TLS' in done.stderr or 'may be one without TLS' in done.stderr, done.stderr


def secure_cluster_node(lab, **kwargs):
    """A node of a cluster whose clients, bus and replication are all encrypted."""
    return secure_node(lab, {'cluster-enabled': 'yes', 'cluster-node-timeout': NODE_TIMEOUT_MS, 'tls-cluster': 'yes',
                             'tls-replication': 'yes', 'repl-diskless-sync-delay': 0}, **kwargs)


def test_a_cluster_is_made_and_changed_over_tls(lab):
    nodes = [secure_cluster_node(lab) for _ in range(4)]
    secure = trust() + identity()
    ports = ['127.0.0.1:%d' % node.tls_port for node in nodes]

    def verb(*words):
        return run(DUNLIN_CLI, '--cluster', *words, '--cluster-yes', *secure, timeout=120).stdout

    verb('create', *ports[:3])
    assert 'All 16384 slots covered' in verb('check', ports[0])
    commands = ''.join('SET key:%d value\n' % i for i in range(3000))
    loaded = cli(nodes[0], '-c', *secure, '--pipe', stdin=commands).stdout
    assert 'errors: 0, replies: 3000' in loaded
    verb('add-node', ports[3], ports[0])
    verb('rebalance', ports[0], '--cluster-use-empty-masters')
    shown = verb('check', ports[0])
    assert 'All 16384 slots covered' in shown and shown.count('4096 slots') >= 4, shown
    assert len(cli(nodes[0], '-c', *secure, '--scan').stdout.split()) == 3000
    assert cli(nodes[0], '-c', *secure, 'GET', 'key:7').stdout == 'value\n'
    old = lab.redis(PLAIN)
    old.call('SET', 'old', 'news')
    verb('import', ports[0], '--cluster-from', old.address, '--cluster-copy', '--cluster-from-plain')
    assert cli(nodes[0], '-c', *secure, 'GET', 'old').stdout == 'news\n'
    counted = run(BENCHMARK, '-p', nodes[0].tls_port, '--cluster', *secure, '-n', 2000, '-c', 10, '-t', 'set', '-q')
    assert 'SET: ' in counted.stdout


@pytest.mark.parametrize('count', [1000, pytest.param(20000, marks=pytest.mark.deep)])
def test_the_benchmark_speaks_tls(lab, count):
    node = secure_node(lab)
    secure = trust() + identity()

    def measure(*words, **kwargs):
        return run(BENCHMARK, '-p', node.tls_port, *words, **kwargs)

    shown = measure(*secure, '-n', count, '-P', 16, '-c', 20, '--threads', 2, '-t', 'set,lrange_600', '-q').stdout
    assert 'SET: ' in shown and 'LRANGE_600' in shown
    assert int(node.info('stats')['total_error_replies']) == 0
    measure(*secure, '-n', count // 50, '-k', 0, '-t', 'ping_inline', '-q')  # A handshake for each request.
    measure(*secure, '--rps', count // 10, '--duration', 1, '-d', 60000, '-t', 'set', '-q')
    refused = measure(*trust(), '-t', 'set', check=False)
    assert refused.returncode == 1 and 'a certificate is required' in refused.stdout + refused.stderr
