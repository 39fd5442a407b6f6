"""Clients outside Kubernetes, and a service mesh."""
import sys

import yaml

from images import run
from lab import CHART, OUTSIDE, wait_for
from test_changes import SMALL, start
from test_chart import make_certificate

# A client library, which finds the nodes by CLUSTER SLOTS. Prints their addresses.
LIBRARY_CLIENT = '''
import sys, redis
host, port, password, *ca_file = sys.argv[1:]
client = redis.RedisCluster(host, int(port), password=password, **({'ssl': True, 'ssl_ca_certs': ca_file[0]} if ca_file else {}))
assert all(client.set(key, key) and client.get(key) == b'%d' % key for key in range(50))
print(*(node.name for node in client.get_primaries()))
'''


def primaries_from_outside(space, address, *ca_file):
    output = space.lab.run(*OUTSIDE, sys.executable, '-c', LIBRARY_CLIENT, *address.split(':'), space.secret(), *ca_file)
    return set(output.split())


def fail_over(space, shards):
    victim = space.primaries()[-1]
    space.delete_pods('dunlin-%d' % victim)
    space.wait_shape(shards, 1)
    assert victim not in space.primaries()


def give_addresses(space, network, count):
    """As a cloud does for the services of type LoadBalancer."""
    for pod in range(count):
        status = '{"status": {"loadBalancer": {"ingress": [{"ip": "192.168.%d.%d"}]}}}' % (network, pod + 1)
        wait_for(lambda: 'patched' in space.kubectl('patch', 'service', 'dunlin-%d-external' % pod, '--subresource=status',
                                                    '--type=merge', '-p', status, check=False), 'the service exists')


def test_node_ports_with_names_and_tls(space, tmp_path):
    domain = space.name + '.test'
    values = 'tls.enabled=true,externalAccess.enabled=true,externalAccess.type=NodePort,externalAccess.domain=' + domain
    wanted = yaml.safe_load(run('helm', 'template', 'dunlin', CHART, '-n', space.name, '-s', 'templates/certificate.yaml',
                                '--set', values + ',tls.certManager.issuerRef.name=ca'))
    ca_file = make_certificate(space, tmp_path, hosts=wanted['spec']['dnsNames'])
    space.install(*SMALL, values, 'tls.existingSecret=certificate', 'shards=2')
    space.wait_shape(2, 1)

    def address(pod):
        return 'dunlin-%d.%s:%d' % (pod, domain, space.get('service', 'dunlin-%d-external' % pod)['spec']['ports'][0]['nodePort'])
    space.start_writer(ca_file, outside=address(0))
    fail_over(space, 2)
    space.expect_no_loss('an outside client through a failover')
    space.upgrade('shards=3')
    space.wait_shape(3, 1)
    space.expect_no_loss('an outside client through a reshard')
    assert primaries_from_outside(space, address(0), ca_file) == set(map(address, space.primaries()))
    assert domain not in space.cli('CLUSTER', 'SLOTS'), 'clients inside keep their direct way'


def test_load_balancers_that_come_late(space):
    space.install(*SMALL, 'shards=2', 'replicasPerShard=0', 'externalAccess.enabled=true', flags=['--no-hooks'], password='word')
    space.wait_shape(2, 0)
    give_addresses(space, 78, 2)
    space.upgrade()
    space.start_writer(outside='192.168.78.1:6379')
    space.expect_no_loss('an outside client behind load balancers')
    assert primaries_from_outside(space, '192.168.78.1:6379') == {'192.168.78.1:6379', '192.168.78.2:6379'}


def test_a_service_mesh(space):
    start(space, 2, 1, 'forwarding.enabled=true')
    assert 'addr=127.0.0.6:' in space.cli('-h', 'dunlin-1.dunlin', 'CLIENT', 'INFO')
    fail_over(space, 2)
    space.expect_no_loss('a failover behind a service mesh')
    assert [space.cli('-h', 'dunlin-1.dunlin', '-p', 6380, 'SET', key, 1) for key in 'ab'] == ['OK', 'OK']
    space.helm('test', 'dunlin')
