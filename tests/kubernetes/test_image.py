"""The image, started with the arguments that compose files give to the redis and valkey images."""
import json

from images import run
from lab import wait_for

SECURITY = {'runAsNonRoot': True, 'allowPrivilegeEscalation': False, 'readOnlyRootFilesystem': True,
            'capabilities': {'drop': ['ALL']}, 'seccompProfile': {'type': 'RuntimeDefault'}}
TLS = ['--port', '0', '--tls-port', '6380', '--tls-cert-file', '/conf/tls.crt', '--tls-key-file', '/conf/tls.key',
       '--tls-ca-cert-file', '/conf/tls.crt']
# The container's arguments, the client's arguments, and the reply to a PING from another address.
WAYS = {
    'bare': ([], [], 'PONG'),
    'options': (['--requirepass', 'x'], [], 'NOAUTH'),
    'file': (['/conf/redis.conf'], ['-p', '7000'], 'PONG'),
    'named': (['redis-server', '/conf/redis.conf', '--requirepass', 'x'], ['-p', '7000', '-a', 'x'], 'PONG'),
    'shell': (['sh', '-c', 'valkey-server --port 7001 --appendonly yes & wait'], ['-p', '7001'], 'PONG'),
    'entry-point': (['ash', '-c', 'exec docker-entrypoint.sh --port 7004'], ['-p', '7004'], 'PONG'),
    'protected': (['redis-server', '--protected-mode', 'yes'], [], 'DENIED'),
    'extra-flags': (['valkey-server'], ['-p', '7002'], 'PONG'),
    'tls': (TLS, ['-p', '6380', '--tls', '--insecure', '--cert', '/conf/tls.crt', '--key', '/conf/tls.key'], 'PONG'),
    'sentinel': (['sh', '-c', 'touch s.conf && exec redis-sentinel s.conf --port 7003'], ['-p', '7003'], 'PONG'),
}


def start(space, name, arguments, security=SECURITY):
    container = {'name': 'main', 'image': 'localhost/dunlin:new', 'imagePullPolicy': 'Never', 'args': arguments,
                 'env': [{'name': 'VALKEY_EXTRA_FLAGS', 'value': '--port 7002'}] if name == 'extra-flags' else [],
                 'securityContext': security, 'resources': {'requests': {'cpu': '20m'}},
                 'volumeMounts': [{'name': 'data', 'mountPath': '/data'}, {'name': 'conf', 'mountPath': '/conf'}]}
    spec = {'containers': [container], 'terminationGracePeriodSeconds': 2, 'restartPolicy': 'Never',
            'volumes': [{'name': 'data', 'emptyDir': {}}, {'name': 'conf', 'configMap': {'name': 'conf', 'optional': True}}]}
    pod = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name, 'labels': {'app': 'image'}}, 'spec': spec}
    space.kubectl('create', '-f', '-', stdin=json.dumps(pod))


def is_healthy(space, name):
    return 'healthy' in space.kubectl('exec', name, '--', 'sh', '-c', 'dunlin-healthcheck && echo healthy', check=False).split()


def test_arguments_of_other_images(space, tmp_path):
    (tmp_path / 'redis.conf').write_text('port 7000\n')
    run('openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=lab', '-keyout', tmp_path / 'tls.key',
        '-out', tmp_path / 'tls.crt')
    space.kubectl('create', 'configmap', 'conf', '--from-file', tmp_path)
    start(space, 'client', ['sleep', '900'])
    for name, (arguments, _, _) in WAYS.items():
        start(space, name, arguments)
    space.kubectl('wait', 'pods', '--all', '--for=condition=Ready', '--timeout=180s')
    for name, (_, client_arguments, reply) in WAYS.items():
        wait_for(lambda: is_healthy(space, name), name + ' is healthy', 120)
        address = space.get('pod', name)['status']['podIP']
        answer = space.kubectl('exec', 'client', '--', 'redis-cli', '-h', address, *client_arguments, 'PING', check=False)
        assert reply in answer, name
    assert not is_healthy(space, 'client')
    output = space.kubectl('exec', 'bare', '--', 'sh', '-c', 'id -u; valkey-cli SAVE; ls /data')
    assert output.split() == ['999', 'OK', 'dump.rdb']
    assert space.kubectl('exec', 'bare', '--', 'id', '-u', 'redis', 'valkey').split() == ['999', '999']
    assert space.kubectl('exec', 'bare', '--', 'redis-cli', 'EVAL', 'return cjson.encode({6 * 7})', '0').strip() == '[42]'
    script = 'for f in redis valkey; do for p in server cli benchmark check-aof check-rdb; do $f-$p --version || exit; done; done'
    space.kubectl('exec', 'client', '--', 'sh', '-c', script)


def test_root_hands_over_the_folder(space):
    space.lab.run('kubectl', 'label', 'namespace', space.name, 'pod-security.kubernetes.io/enforce-')
    start(space, 'root', [], {'runAsUser': 0})
    wait_for(lambda: is_healthy(space, 'root'), 'it is healthy', 120)
    assert space.kubectl('exec', 'root', '--', 'stat', '-c', '%u', '/proc/1/', '/data').split() == ['999', '999']
