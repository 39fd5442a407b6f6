"""What the values render. These tests need Helm but no Kubernetes."""
import shutil

import pytest
import yaml

from images import ROOT, run
from lab import CHART
from test_backup_values import BUCKET, find, render, template

EXTERNAL = 'externalAccess.enabled=true'
ISSUER = 'tls.enabled=true,tls.certManager.issuerRef.name=ca'


def pod_template(*settings):
    return find(render(*settings), 'StatefulSet')['dunlin']['spec']['template']


@pytest.mark.parametrize('setting, restarts', [
    ('config=# a cache\n MAXMEMORY-POLICY allkeys-lru\n\nslave-priority 3', False), ('auth.users.a=+@all', False),
    ('maxmemoryPercent=50', False), ('memoryBudgets[0]=db=1 a:* 20% refuse', False),
    ('confirmWrites=false', False), ('shards=1,replicasPerShard=0', False),
    ('config=user app on nopass', False), ('config=io-threads-do-reads yes', True), ('config=lua-replicate-commands yes', True),
    ('config=tcp-backlog 100', True), ('config=dbfilename other', True), ('config=rename-command keys x', True)])
def test_what_restarts_the_pods(setting, restarts):
    assert (pod_template(setting) != pod_template()) == restarts


def test_without_config_set_every_option_restarts_the_pods():
    assert pod_template('config=rename-command CONFIG x\nhz 20') != pod_template('config=rename-command CONFIG x\nhz 30')


def test_all_resources_get_the_common_labels_and_annotations():
    resources = render(BUCKET, EXTERNAL, ISSUER, 'externalAccess.domain=a.test,forwarding.enabled=true,networkPolicy.egress=true',
                       'monitoring.rules=true,monitoring.serviceMonitor=true,commonLabels.a=b,commonAnnotations.c=d',
                       'standby.address=standby.test:6379')
    for one in *resources, find(resources, 'StatefulSet')['dunlin']['spec']['template']:
        assert (one['metadata']['labels']['a'], one['metadata']['annotations']['c']) == ('b', 'd')


def test_each_pod_gets_its_own_service():
    service = find(render(EXTERNAL, 'externalAccess.firstNodePort=30100,externalAccess.annotations.name=lb-{pod}'),
                   'Service')['dunlin-5-external']
    assert service['spec']['ports'][0]['nodePort'] == 30105 and service['metadata']['annotations'] == {'name': 'lb-dunlin-5'}


def test_additions_by_the_names_of_other_charts():
    resources = render(EXTERNAL, 'externalAccess.labels.a=b,persistence.labels.c=d,persistence.annotations.e=f',
                       'extraEnvVarsCM=map,extraEnvVarsSecret=secret,networkPolicy.extraIngress[0].ports[0].port=80')
    spec = find(resources, 'StatefulSet')['dunlin']['spec']
    assert spec['volumeClaimTemplates'][0]['metadata'] == {'name': 'data', 'labels': {'c': 'd'}, 'annotations': {'e': 'f'}}
    server = spec['template']['spec']['containers'][0]
    assert server['envFrom'] == [{'configMapRef': {'name': 'map'}}, {'secretRef': {'name': 'secret'}}]
    assert find(resources, 'Service')['dunlin-0-external']['metadata']['labels']['a'] == 'b'
    assert find(resources, 'NetworkPolicy')['dunlin']['spec']['ingress'][-1] == {'ports': [{'port': 80}]}


def test_egress_reaches_the_bucket():
    policy = find(render(BUCKET + ':9000,networkPolicy.egress=true'), 'NetworkPolicy')['dunlin-egress']
    assert {'port': 9000} in policy['spec']['egress'][1]['ports']


def test_egress_reaches_the_name_servers_of_openshift():
    policies = find(render('networkPolicy.egress=true,standby.address=standby.test:6379'), 'NetworkPolicy')
    for name in 'dunlin-egress', 'dunlin-follower':
        ports = {(port['port'], port.get('protocol', 'TCP')) for port in policies[name]['spec']['egress'][1]['ports']}
        assert {(53, 'UDP'), (53, 'TCP'), (5353, 'UDP'), (5353, 'TCP')} <= ports


def pod_specs(tree):
    if isinstance(tree, dict) and 'containers' in tree:
        yield tree
    elif isinstance(tree, (dict, list)):
        for child in tree.values() if isinstance(tree, dict) else tree:
            yield from pod_specs(child)


@pytest.mark.parametrize('backups', ['backup.keep=2', BUCKET + ',backup.existingClaim=copies'])
def test_all_pods_keep_to_the_chosen_machines_and_the_servers_still_spread(backups):
    term = 'affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0]'
    pool = f'{term}.key=pool,{term}.operator=Exists'
    pods = list(pod_specs(render(pool, backups, 'standby.address=standby.test:6379')))
    assert len(pods) >= 9 and all('nodeAffinity' in pod['affinity'] for pod in pods)
    assert pod_template(pool)['spec']['affinity']['podAntiAffinity'] == pod_template()['spec']['affinity']['podAntiAffinity']


def test_an_anti_affinity_of_the_user_replaces_that_of_the_chart():
    required = 'requiredDuringSchedulingIgnoredDuringExecution'
    own = pod_template(f'affinity.podAntiAffinity.{required}[0].topologyKey=rack')
    assert own['spec']['affinity'] == {'podAntiAffinity': {required: [{'topologyKey': 'rack'}]}}


def test_aliases_with_names_of_their_own_share_no_resource(tmp_path):
    shutil.copytree(CHART, tmp_path / 'charts' / 'dunlin')
    aliases = [{'name': 'dunlin', 'version': '*', 'alias': alias} for alias in ('cache', 'queue')]
    parent = {'apiVersion': 'v2', 'name': 'shop', 'version': '1.0.0', 'dependencies': aliases}
    (tmp_path / 'Chart.yaml').write_text(yaml.dump(parent))
    text = run('helm', 'template', 'shop', tmp_path, '--set=cache.fullnameOverride=shop-cache,queue.fullnameOverride=shop-queue')
    names = [(one['kind'], one['metadata']['name']) for one in yaml.safe_load_all(text) if one]
    assert len(set(names)) == len(names) and {('StatefulSet', 'shop-cache'), ('StatefulSet', 'shop-queue')} <= set(names)


def test_a_release_without_roles_gets_none():
    resources = render('zoneLookup=false')
    assert not find(resources, 'Role') and list(find(resources, 'PodDisruptionBudget')) == ['dunlin']


@pytest.mark.parametrize('commit', ['43d05dd7', '2aa86df5'], ids=['0.3.0', '0.4.0'])
def test_the_values_of_a_release_mean_the_defaults(tmp_path, commit):
    """An upgrade with --reuse-values has only those, and must still bring the new image."""
    chart = shutil.copytree(CHART, tmp_path / 'chart')
    (chart / 'values.yaml').write_text(run('git', '-C', ROOT, 'show', commit + ':scripts/kubernetes/chart/values.yaml'))
    same = '--set=auth.existingSecret=own,terminationGracePeriodSeconds=60'
    assert run('helm', 'template', chart, same) == run('helm', 'template', CHART, same)


@pytest.mark.parametrize('setting, reason', [
    (EXTERNAL + ',' + ISSUER, 'externalAccess.domain'), (EXTERNAL + ',rbac.create=false', 'look its address up'),
    (EXTERNAL + ',externalAccess.type=NodePort,externalAccess.loadBalancerClass=a', 'need the type'),
    ('externalAccess.domain=a b', 'domain'), ('commonLabels.app=x', 'app'), ('sidecars[0].image=a', 'name'),
    ('extraVolumes[0].name=data', 'another name'), ('sidecars[0].name=a,sidecars[0].ports[0].containerPort=9121', 'another port'),
    ('config=cluster-announce-external a:1', 'each pod'), ('config=cluster-external-port 7000', 'cluster-external-port 0')])
def test_wrong_values_are_refused(setting, reason):
    done = template(setting)
    assert done.returncode != 0 and reason in done.stderr
