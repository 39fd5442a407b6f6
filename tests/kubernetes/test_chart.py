"""The Helm chart on a real Kubernetes, under a writer that checks every write that was acknowledged."""
import json
import os
import re
import subprocess

import pytest
import yaml

from images import ROOT, find_program, run
from lab import CHART, wait_for
from runbooks import SCRIPTS, run_script

LIBRARY = "#!lua name=lab\nredis.register_function('answer', function() return 42 end)"
PASSWORD = 'a "b" \\c #d $e'


def make_certificate(space, folder, name='certificate', hosts=None):
    """Returns the CA's file."""
    hosts = hosts or ['%sdunlin.%s.svc.cluster.local' % (pods, space.name) for pods in ('', '*.')]
    run('openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-days', '2',
        '-addext', 'subjectAltName=' + ','.join('DNS:' + host for host in hosts),
        '-subj', '/CN=lab', '-keyout', folder / 'tls.key', '-out', folder / 'tls.crt')
    space.kubectl('create', 'secret', 'generic', name, *(
        '--from-file=%s=%s' % (key, folder / key.replace('ca.', 'tls.')) for key in ('tls.key', 'tls.crt', 'ca.crt')))
    return folder / 'tls.crt'


def restarts(space):
    return sum(status['restartCount'] for pod in space.pods() for status in pod['status']['containerStatuses'])


def test_upgrade_and_reshape_with_tls(space, tmp_path):
    ca_file = make_certificate(space, tmp_path)
    space.install('image.tag=previous', 'tls.enabled=true', 'tls.existingSecret=certificate', 'auth.users.reader=~* +@read')
    space.wait_shape(3, 1)
    passwords = space.secret(), space.secret('user-reader')
    space.start_writer(ca_file)
    space.cli('--cluster', 'call', 'dunlin:6379', 'FUNCTION', 'LOAD', LIBRARY, '--cluster-only-masters')

    space.upgrade('image.tag=new')
    space.wait_shape(3, 1)
    space.expect_no_loss('rolling upgrade')
    assert (space.secret(), space.secret('user-reader')) == passwords
    assert 'NOPERM' in space.cli('--user', 'reader', '--pass', passwords[1], 'FLUSHALL')
    assert space.cli('CONFIG', 'GET', 'availability-zone').split()[1] == 'zone-4'
    assert space.cli('CONFIG', 'GET', 'cluster-announce-machine').split()[1] == 'node4'
    assert re.match(r'MOVED \d+ dunlin-\d\.dunlin\.%s\.svc\.cluster\.local:6379' % space.name,
                    space.cli('GET', 'key', pod=min(set(range(6)) - set(space.primaries()))))
    space.helm('test', 'dunlin')
    before = space.identities()
    assert "TLS can't be switched off" in space.refusal('tls.enabled=false', 'tls.existingSecret=')
    (tmp_path / 'other').mkdir()
    make_certificate(space, tmp_path / 'other', 'other')
    assert 'TLS handshake' in space.refusal('tls.existingSecret=other')

    space.upgrade('shards=4')
    space.wait_shape(4, 1)
    assert space.expect_no_loss('3 to 4 shards')['seen_without_replica'] == 0
    assert all('answer' in space.cli('FUNCTION', 'LIST', pod=pod) for pod in range(8))

    space.upgrade('shards=3')
    space.wait_shape(3, 1)
    assert space.expect_no_loss('4 to 3 shards')['seen_without_replica'] == 0

    # The volumes of the pods that went are used again.
    space.helm('rollback', 'dunlin', '--wait')
    space.wait_shape(4, 1)
    assert space.expect_no_loss('rollback to 4 shards')['seen_without_replica'] == 0

    space.upgrade('shards=2', 'replicasPerShard=2')
    space.wait_shape(2, 2)
    assert space.expect_no_loss('to 2 shards with 2 replicas')['seen_without_replica'] == 0
    assert space.identities() == before and restarts(space) == 0, 'another shape restarts no pod'
    space.helm('test', 'dunlin')


def test_losses_and_restore(space):
    space.install('image.tag=new', 'backup.keep=1')
    space.wait_shape(3, 1)
    space.start_writer()

    space.delete_pods('dunlin-%d' % space.primaries()[0])
    space.wait_shape(3, 1)
    space.expect_no_loss("a primary's pod deleted")

    victim = space.primaries()[-1]
    space.kubectl('delete', 'pvc/data-dunlin-%d' % victim, 'pod/dunlin-%d' % victim)
    space.wait_shape(3, 1)
    space.expect_no_loss("a primary's pod and volume deleted")

    space.delete_pods('-l', 'app=dunlin')
    space.wait_shape(3, 1)
    space.expect_no_loss('all pods deleted')

    space.run_job('backup')
    assert space.check_writes('before the backup', 'stop')['lost'] == 0
    assert re.search(r'^Backups: \d+T\d+Z-\S+$', space.run_job('backup'), re.M), 'only the newest is kept'

    # All is lost but the backups and the password, and the new cluster has another shape.
    space.helm('uninstall', 'dunlin', '--wait')
    space.kubectl('delete', 'pvc', '-l', 'app=dunlin')
    space.install('image.tag=new', 'auth.existingSecret=dunlin', 'shards=4', 'replicasPerShard=0')
    assert space.check_writes('all volumes deleted')['lost'] > 0
    refusal = space.run_job('restore', succeeds=False)
    assert 'has made no backup' in refusal
    space.upgrade('restore.installation=' + re.search(r'^\d+T\d+Z-(\S+)$', refusal, re.M)[1])
    space.run_job('restore')
    assert space.check_writes('restored')['lost'] == 0


def test_the_password_outlives_the_release(space):
    settings = 'image.tag=new', 'shards=1', 'replicasPerShard=0', 'backup.enabled=false', 'terminationGracePeriodSeconds=5'
    space.install(*settings)
    space.cli('SET', 'key', 'value')
    space.kubectl('patch', 'secret', 'dunlin', '-p', json.dumps({'stringData': {'password': 'next'}}))
    space.upgrade('auth.users.reader=~* +@read')
    passwords = 'next', space.secret('user-reader')
    assert space.cli('--user', 'reader', '--pass', passwords[1], 'GET', 'key') == 'value'

    space.helm('rollback', 'dunlin', '1', '--wait')
    space.upgrade('auth.existingSecret=dunlin')
    space.helm('uninstall', 'dunlin', '--wait')
    space.install(*settings, 'auth.passwordKey=user-reader')
    assert (space.secret(), space.secret('user-reader')) == passwords
    assert space.cli('AUTH', passwords[1]) == 'OK' and space.cli('GET', 'key') == 'value'


def test_the_steps_to_larger_volumes(space):
    space.install('image.tag=new', 'shards=1', 'replicasPerShard=0', 'backup.enabled=false', 'persistence.size=1024Mi',
                  'persistence.labels.team=a')
    before = space.identities()
    space.upgrade()
    assert '--cascade=orphan' in space.upgrade('persistence.size=2Gi', check=False)
    assert '--cascade=orphan' in space.upgrade('persistence.labels.team=b', check=False)
    run_script(space, *SCRIPTS['Enlarge the volumes'])
    claim = space.get('pvc', 'data-dunlin-0')
    assert (claim['spec']['resources']['requests']['storage'], claim['metadata']['labels']['team']) == ('20Gi', 'a')
    assert space.identities() == before


def test_memory_limit_under_a_flood(space):
    space.install('image.tag=new', 'resources.limits.memory=128Mi', 'resources.requests.memory=128Mi', 'backup.enabled=false')
    space.wait_shape(3, 1)
    space.start_writer()
    assert space.cli('CONFIG', 'GET', 'maxmemory').split()[1] == str(96 << 20)

    def flood():
        """More than twice the memory of the three primaries. Returns the servers' errors."""
        space.lab.run(find_program(os.environ['DUNLIN_PREVIOUS'], 'dunlin-benchmark').resolve(),
                      '--cluster', '-h', space.pods()[0]['status']['podIP'], '-a', space.secret(), '-t', 'set', '-d', '10000',
                      '-r', '100000000', '-n', '100000', '-P', '8', '-q', check=False)
        return ''.join(space.cli('INFO', 'errorstats', 'stats', pod=pod) for pod in space.primaries())

    assert 'errorstat_OOM' in flood()
    victim = space.primaries()[-1]
    space.kubectl('delete', 'pvc/data-dunlin-%d' % victim, 'pod/dunlin-%d' % victim)
    space.wait_shape(3, 1)
    assert space.check_writes('flood, then a full synchronisation', 'stop')['lost'] == 0

    space.cli('--cluster', 'config', 'dunlin:6379', 'set', 'maxmemory-policy', 'allkeys-lru')
    assert re.search('evicted_keys:[1-9]', flood())
    space.wait_shape(3, 1)
    assert restarts(space) == 0, 'no server was killed'


def test_manifest_without_helm(space):
    manifest = (ROOT / 'scripts' / 'kubernetes' / 'dunlin.yaml').read_text()
    space.kubectl('create', 'secret', 'generic', 'dunlin', '--from-literal=password=' + PASSWORD)
    space.kubectl('apply', '-f', '-', stdin=re.sub('image: localhost/dunlin:.*', 'image: localhost/dunlin:new', manifest))
    wait_for(lambda: len(space.pods()) == 6, 'the pods are admitted')
    space.wait_shape(3, 1)
    assert space.cli('-a', PASSWORD, '-c', 'SET', 'key', 'value') == 'OK'

    # The steps to another password that 0.2.0 needed. The rollout ends only if old and new pods can replicate each other.
    space.cli('--cluster', 'call', 'dunlin:6379', 'ACL', 'SETUSER', 'default', '>next')
    space.cli('--cluster', 'call', 'dunlin:6379', 'CONFIG', 'SET', 'masterauth', 'next')
    space.kubectl('patch', 'secret', 'dunlin', '-p', json.dumps({'stringData': {'password': 'next'}}))
    space.kubectl('rollout', 'restart', 'statefulset', 'dunlin')
    space.kubectl('rollout', 'status', 'statefulset', 'dunlin', '--timeout=300s')
    assert space.cli('-c', 'GET', 'key') == 'value'
    assert 'WRONGPASS' in space.cli('AUTH', PASSWORD)


def test_the_manifest_is_what_the_chart_renders(tmp_path):
    # In a copy, since it writes into the chart that other tests are installing.
    run('env', '-C', ROOT, 'cp', '-r', '--parents', 'meson.build', 'scripts/kubernetes', 'scripts/monitoring',
        'scripts/version', 'docs/reference', tmp_path)
    run(tmp_path / 'scripts' / 'kubernetes' / 'render', tmp_path / 'dunlin.yaml')
    assert (tmp_path / 'dunlin.yaml').read_text() == (CHART.parent / 'dunlin.yaml').read_text()


def test_operators_get_their_resources():
    text = run('helm', 'template', 'cache', CHART, '--api-versions', 'monitoring.coreos.com/v1', '--set', 'tls.enabled=true',
               '--set-json', 'tls.certManager.issuerRef=' + json.dumps({'name': 'ca'}))
    kinds = {part['kind']: part for part in yaml.safe_load_all(text) if part}
    assert kinds['ServiceMonitor']['spec']['selector']['matchLabels'] == {'app': 'cache-dunlin'}
    assert '*.cache-dunlin.default.svc.cluster.local' in kinds['Certificate']['spec']['dnsNames']
    assert 'secretName: "%s",' % kinds['Certificate']['spec']['secretName'] in text


def test_unsharded_databases_can_be_selected():
    for value, count, words in ('{0}', 16, '0'), ('{20,1}', 21, '20 1'):
        text = run('helm', 'template', 'cache', CHART, '--set', 'unshardedDatabases=' + value)
        assert 'cluster-databases %d\n' % count in text and 'cluster-unsharded-databases %s\n' % words in text
    assert 'databases' not in run('helm', 'template', 'cache', CHART)


def test_the_audit_log_goes_to_standard_output():
    assert 'audit-log-file stdout' not in run('helm', 'template', CHART)
    text = run('helm', 'template', CHART, '--set', 'auditLog.enabled=true,auditLog.events={user,flush}')
    assert 'audit-log-file stdout' in text and 'audit-log-events user flush' in text


def test_forwarding_gets_a_port_and_a_service():
    text = run('helm', 'template', 'cache', CHART, '--set', 'forwarding.enabled=true,forwarding.serviceType=LoadBalancer',
               '--set', 'tls.enabled=true', '--set-json', 'tls.certManager.issuerRef=' + json.dumps({'name': 'ca'}))
    parts = {(part['kind'], part['metadata']['name']): part for part in yaml.safe_load_all(text) if part}
    service = parts['Service', 'cache-dunlin-forwarding']['spec']
    containers = parts['StatefulSet', 'cache-dunlin']['spec']['template']['spec']['containers']
    ports = {port['name']: port['containerPort'] for container in containers for port in container.get('ports', [])}
    port = ports[service['ports'][0]['targetPort']]
    assert service['type'] == 'LoadBalancer'
    assert 'cluster-forwarding-port %d\n' % port in parts['ConfigMap', 'cache-dunlin']['data']['dunlin.conf']
    assert {'port': port} in parts['NetworkPolicy', 'cache-dunlin']['spec']['ingress'][1]['ports']
    assert 'cache-dunlin-forwarding.default.svc' in parts['Certificate', 'cache-dunlin']['spec']['dnsNames']
    for values in [], ['--set', 'forwarding=null']:  # The values of an older release lack it.
        assert 'forwarding' not in run('helm', 'template', 'cache', CHART, *values)


def test_each_alert_fires_once_beside_other_releases(tmp_path):
    # The other loaders read the series 0x20 as a number.
    suite = yaml.load((ROOT / 'scripts' / 'monitoring' / 'alerts_test.yaml').read_text(), yaml.BaseLoader)
    suite['rule_files'] = []
    jobs = {alert['exp_labels']['job'] for case in suite['tests'] for check in case['alert_rule_test']
            for alert in check['exp_alerts']}
    for namespace, name in *(('here', job) for job in sorted(jobs)), ('here', 'other'), ('there', 'bad'):
        text = run('helm', 'template', CHART, '-n', namespace, '--api-versions', 'monitoring.coreos.com/v1',
                   '--set', 'fullnameOverride=' + name)
        rules = next(part['spec'] for part in yaml.safe_load_all(text) if part and part['kind'] == 'PrometheusRule')
        suite['rule_files'].append('%s-%s.yaml' % (namespace, name))
        (tmp_path / suite['rule_files'][-1]).write_text(yaml.safe_dump(rules))
    for case in suite['tests']:
        for series in case['input_series']:
            series['series'] = series['series'].replace('{', '{namespace="here",')
        for check in case['alert_rule_test']:
            for alert in check['exp_alerts']:
                alert['exp_labels']['namespace'] = 'here'
    (tmp_path / 'suite.yaml').write_text(yaml.safe_dump(suite))
    run('promtool', 'test', 'rules', tmp_path / 'suite.yaml')


def stateful_set(folder, values, release='cache'):
    (folder / 'values.yaml').write_text(yaml.safe_dump(values))
    text = run('helm', 'template', release, CHART, '--values', folder / 'values.yaml')
    return next(part for part in yaml.safe_load_all(text) if part and part['kind'] == 'StatefulSet')


@pytest.mark.parametrize('tag, ending', [(20270131, ':20270131'), ('1.10', ':1.10'), ('sha256:ab', '@sha256:ab'),
                                         ('1@sha256:ab', ':1@sha256:ab')])
def test_tags_and_digests(tmp_path, tag, ending):
    pod = stateful_set(tmp_path, {'image': {'repository': 'registry:5000/dunlin', 'tag': tag}})['spec']['template']['spec']
    assert pod['containers'][0]['image'] == 'registry:5000/dunlin' + ending


def test_releases_get_valid_names_of_their_own(tmp_path):
    releases = ['1cache', 'a.b', 'x' * 52 + 'a', 'x' * 52 + 'b', '9' * 53]
    names = {stateful_set(tmp_path, {}, release)['metadata']['name'] for release in releases}
    assert len(names) == len(releases) and all(re.fullmatch('[a-z][a-z0-9-]{0,34}[a-z0-9]', name) for name in names)


def test_names_that_look_like_numbers_stay_text(tmp_path):
    spec = stateful_set(tmp_path, {'auth': {'existingSecret': '1'}, 'priorityClassName': '2',
                                   'persistence': {'storageClass': '3'}})['spec']
    pod = spec['template']['spec']
    assert [volume['secret']['secretName'] for volume in pod['volumes'] if 'secret' in volume] == ['1']
    assert pod['priorityClassName'] == '2' and spec['volumeClaimTemplates'][0]['spec']['storageClassName'] == '3'


def test_the_pods_of_jobs_get_labels_and_annotations():
    text = run('helm', 'template', CHART, '--set', 'podLabels.team=a,podAnnotations.mesh=in,jobAnnotations.mesh=out')
    jobs = [part['spec'].get('jobTemplate', part) for part in yaml.safe_load_all(text) if part and part['kind'].endswith('Job')]
    pods = [job['spec']['template']['metadata'] for job in jobs]
    assert [(pod['labels']['team'], pod['annotations']['mesh']) for pod in pods] == [('a', 'out')] * 6


def test_openshift_assigns_the_user():
    assert 'runAsUser' not in run('helm', 'template', CHART, '--api-versions', 'security.openshift.io/v1')


def test_the_memory_request_follows_the_limit(tmp_path):
    pod = stateful_set(tmp_path, {'resources': {'limits': {'memory': '256Mi'}}})['spec']['template']['spec']
    assert pod['containers'][0]['resources'] == {'requests': {'cpu': '100m'}, 'limits': {'memory': '256Mi'}}


def test_config_may_repeat_what_the_chart_sets(tmp_path):
    assert stateful_set(tmp_path, {'config': 'port 6379\n\n# requirepass x\ndir "/data"\n'})


@pytest.mark.parametrize('limit', [2000000000, '1.5Gi', '500M'])
def test_memory_limits_in_other_units(tmp_path, limit):
    assert stateful_set(tmp_path, {'resources': {'limits': {'memory': limit}}})


def test_a_parent_chart_may_pass_its_condition(tmp_path):
    assert stateful_set(tmp_path, {'enabled': True, 'global': {'any': 1}})['spec']['replicas'] == 6


@pytest.mark.parametrize('setting, reason', [
    ('shards=0', 'shards'), ('replicas=2', 'replicas'), ('auth.users.default=+@all', 'default'),
    ('resources.limits=null', 'limits'), ('tls.enabled=true', 'tls.existingSecret'),
    ('tls.existingSecret=certificate', 'tls.enabled'), ('image.repository=dunlin:1', 'repository'), ('podLabels.app=x', 'app'),
    ('fullnameOverride=on', 'fullnameOverride'), ('persistence.storageClass=-', 'storageClass'), ('enabled=false', 'enabled'),
    ('backup.keep=1000000', 'keep'), ('resources.limits.memory=128m', 'Mi'), ('resources.limits.memory=512', 'Mi'),
    ('config=cluster-forwarding-port 7000', 'cluster-forwarding-port 0'), ('forwarding.serviceType=None', 'serviceType'),
    ('config=cluster-secret 0123456789abcdef', 'auth.clusterSecret'), ('config=bind 127.0.0.1 -::1', 'networkPolicy'),
    ('config=cluster-announce-ip 10.0.0.1', 'one address'), ('config=rename-command CLUSTER x', 'auth.users'),
    ('backup.s3.bucket=b', 'endpoint'), ('sharedState=true,auth.clusterSecret=false', 'sharedState'),
    ('config=hz 20\n PORT 7000', 'port 6379'), ('config=dir /tmp', 'dir /data'), ('config=requirepass x', 'existingSecret')])
def test_wrong_values_are_refused(setting, reason):
    done = subprocess.run(['helm', 'template', CHART, '--set', setting], capture_output=True, text=True, timeout=60)
    assert done.returncode != 0 and reason in done.stderr
