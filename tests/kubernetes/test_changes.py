"""Changes that once broke a running release: mistakes, sick pods, other tools. All under the checking writer."""
import re

import yaml

from images import run
from lab import CHART, MODEST, wait_for
from test_chart import make_certificate

SMALL = 'image.tag=new', 'backup.enabled=false'
TYPO = 'config=maxmemory-polcy allkeys-lru'


def start(space, shards, replicas, *settings):
    space.install(*SMALL, 'shards=%d' % shards, 'replicasPerShard=%d' % replicas, *settings)
    space.wait_shape(shards, replicas)
    space.start_writer()


def force_of(refusal):
    return re.search(r'reshape\.force=[0-9a-fx-]+', refusal)[0]


def crashes(space, name):
    return any(status['restartCount'] for pod in space.pods() if pod['metadata']['name'] == name
               for status in pod['status'].get('containerStatuses', []))


def test_the_last_copy_is_not_restarted(space):
    start(space, 2, 1, 'forwarding.enabled=true')
    rows = {int(row[1].split(',dunlin-')[1][0]): row for row in space.members()}
    partner = next(pod for pod, row in rows.items() if row[3] == rows[3][0] or row[0] == rows[3][3])
    space.kubectl('set', 'image', 'pod/dunlin-%d' % partner, 'dunlin=localhost/dunlin:absent')
    wait_for(lambda: {'role:master', 'connected_slaves:0'} <= set(space.cli('INFO', 'replication', pod=3).split()), 'it is alone')
    assert 'the last copy of its shard' in space.refusal('config=tcp-backlog 400')
    space.delete_pods('dunlin-%d' % partner)
    space.wait_shape(2, 1)
    space.expect_no_loss('an upgrade while a replica is down')

    space.helm('upgrade', 'dunlin', CHART, '--reuse-values', '--set', 'shards=3,config=tcp-backlog 200')
    space.wait_rollout()
    space.wait_shape(3, 1)
    space.expect_no_loss('growth with a new config, without --wait')
    assert len(space.kubectl('logs', 'job/dunlin-reshape').splitlines()) < 1000, 'no line for each slot'

    space.upgrade('shards=2')
    space.wait_shape(2, 1)
    assert space.expect_no_loss('removed pods redirect')['refusals'] == []
    assert 'as wanted: 2' in space.kubectl('logs', 'job/dunlin-prepare')


def test_repairs_of_pending_pods(space):
    # The last pod gets no volume, so no cluster forms.
    spec = {'accessModes': ['ReadWriteOnce'], 'storageClassName': 'absent', 'resources': {'requests': {'storage': '1Gi'}}}
    claim = {'apiVersion': 'v1', 'kind': 'PersistentVolumeClaim', 'metadata': {'name': 'data-dunlin-5'}, 'spec': spec}
    space.kubectl('create', '-f', '-', stdin=yaml.safe_dump(claim))
    space.kubectl('label', 'node', 'node4', 'pool=old', '--overwrite')
    settings = ','.join((*SMALL, MODEST, 'nodeSelector.pool=old'))
    space.helm('install', 'dunlin', CHART, '--wait', '--set', settings, limit_s=20, check=False)
    wait_for(lambda: len(space.members()) == 5, 'five pods wait for the sixth')
    space.upgrade('shards=2')
    space.wait_shape(2, 1)
    space.start_writer()

    # The machine has moved to another pool, so a pod that is deleted does not return.
    space.kubectl('label', 'node', 'node4', 'pool=new', '--overwrite')
    space.delete_pods('dunlin-0')
    space.upgrade('nodeSelector.pool=new')
    assert 'repaired by the new placement' in space.kubectl('logs', 'job/dunlin-prepare')
    space.wait_shape(2, 1)
    space.expect_no_loss('another nodeSelector for a pending pod')


def test_a_pod_that_was_removed_while_down_returns(space):
    start(space, 1, 2)
    old_id = space.cli('CLUSTER', 'MYID', pod=2)
    space.kubectl('set', 'image', 'pod/dunlin-2', 'dunlin=localhost/dunlin:absent')
    wait_for(lambda: any('fail' in row[2].split(',') for row in space.members()), 'it is down')
    space.upgrade('replicasPerShard=1')
    space.wait_shape(1, 1)
    space.upgrade('replicasPerShard=2')
    space.wait_shape(1, 2)
    assert 'appendonlydir' in space.kubectl('exec', 'dunlin-2', '--', 'ls', '/data/removed-' + old_id)
    space.expect_no_loss('a pod that was removed while down returns')


def test_mistakes_reach_no_pod(space, tmp_path):
    start(space, 2, 0, 'resources.limits.memory=192Mi')
    make_certificate(space, tmp_path)
    for tag in 'a', 'b':
        space.cli('-e', '-c', 'EVAL', "for i = 1, 9000 do redis.call('SETRANGE', KEYS[1] .. i, 9999, 'x') end", 1, '{%s}' % tag)
    assert 'maxmemory-polcy' in space.refusal(TYPO)
    assert 'does not start' in space.refusal('config=logfile /missing/log')
    assert "TLS can't be switched on" in space.refusal('tls.enabled=true', 'tls.existingSecret=certificate')
    assert 'auth.clusterSecret' in space.refusal('config=cluster-secret 0123456789abcdef')
    assert 'memory limit leaves' in space.refusal('resources.limits.memory=80Mi', 'config=maxmemory-policy allkeys-lru')
    assert 'memory limit leaves' in space.refusal('maxmemoryPercent=20')
    assert space.expect_no_loss('wrong configurations')['refusals'] == []

    assert 'too little memory' in space.refusal('shards=1')
    assert space.expect_no_loss('a shrink without room')['refusals'] == []


def test_a_rollback_to_smaller_volumes_empties_no_pod(space):
    start(space, 1, 0, 'persistence.size=1Gi')
    space.kubectl('delete', 'statefulset', 'dunlin', '--cascade=orphan')
    space.upgrade('persistence.size=2Gi', 'replicasPerShard=1')
    assert 'other persistence' in space.helm('rollback', 'dunlin', 1, check=False)
    space.wait_shape(1, 1)
    space.expect_no_loss('a rollback that Kubernetes would refuse')


def sync(space, *settings, phases=('pre-upgrade', '', 'post-upgrade'), succeeds=True):
    """As Argo CD does it: renders without the cluster, and applies hooks and resources in turn. Returns the last Job's log."""
    common = MODEST + ',image.tag=new,auth.existingSecret=dunlin,shards=1,replicasPerShard=2'
    text = run('helm', 'template', 'dunlin', CHART, '-n', space.name, *('--set=' + one for one in (common, *settings)))
    log = ''
    for phase in phases:
        parts = [part for part in yaml.safe_load_all(text)
                 if part and phase in part['metadata'].get('annotations', {}).get('helm.sh/hook', '').split(',')]
        if phase:
            space.kubectl('delete', '--ignore-not-found', '--cascade=foreground', '-f', '-', stdin=yaml.safe_dump_all(parts))
        space.kubectl('apply', '-f', '-', stdin=yaml.safe_dump_all(parts))
        if phase:
            log = space.wait_job(parts[0]['metadata']['name'], succeeds)
    return log


def test_a_tool_that_renders_the_chart(space):
    space.kubectl('create', 'secret', 'generic', 'dunlin', '--from-literal=password=word')
    sync(space)
    space.wait_shape(1, 2)
    space.start_writer()
    assert len(space.cli('CONFIG', 'GET', 'cluster-secret').split()) == 2
    refusal = sync(space, TYPO, phases=['pre-upgrade'], succeeds=False)
    sync(space, TYPO, force_of(refusal), phases=['pre-upgrade', ''])
    wait_for(lambda: crashes(space, 'dunlin-2'), 'the mistake has reached a pod')
    sync(space, TYPO + 'x', force_of(refusal), phases=['pre-upgrade'], succeeds=False)

    # The label also changes the Job that binds the backups' volume.
    sync(space, 'config=maxmemory-policy allkeys-lru', 'podLabels.team=a')
    space.wait_rollout()
    space.wait_shape(1, 2)
    assert 'allkeys-lru' in space.cli('CONFIG', 'GET', 'maxmemory-policy')
    space.expect_no_loss('a repair by a tool that renders')


def test_rendered_manifests_with_fewer_shards(space):
    def apply(shards):
        text = run('helm', 'template', 'dunlin', CHART, '--set', ','.join((MODEST, *SMALL, 'auth.existingSecret=dunlin')),
                   '--set', 'shards=%d,resources.limits.memory=128Mi,terminationGracePeriodSeconds=600' % shards)
        space.kubectl('apply', '-f', '-', stdin=text, check=False)  # Kubernetes refuses to change the hooks.

    space.kubectl('create', 'secret', 'generic', 'dunlin', '--from-literal=password=word')
    apply(3)
    space.wait_shape(3, 1)
    wait_for(lambda: not space.has_active_job(), 'the hooks have ended')
    space.start_writer()
    apply(2)
    space.wait_shape(2, 1)
    assert space.expect_no_loss('rendered manifests with fewer shards')['refusals'] == []

    for pod in space.primaries():
        tag = next(tag for tag in 'abcdefgh' if space.cli('EXISTS', tag, pod=pod) == '0')
        space.cli('-e', 'EVAL', "for i = 1, 5500 do redis.call('SETRANGE', KEYS[1] .. i, 9999, 'x') end", 1, '{%s}' % tag,
                  pod=pod)
    before = space.identities()
    apply(1)
    wait_for(lambda: len(space.identities().items() - before.items()) == 2, 'the pods that could not be emptied are back')
    space.wait_shape(2, 1)
    assert space.expect_no_loss('rendered manifests with too few shards for the data')['refusals'] == []


def test_users_and_options_need_no_restart(space):
    def options():
        names = 'maxmemory-policy', 'save', 'maxmemory', 'repl-backlog-size'
        return {tuple(space.cli('CONFIG', 'GET', name, pod=pod).partition('\n')[2] for name in names) for pod in range(2)}

    start(space, 1, 1)
    pods, defaults = space.identities(), options()
    space.upgrade('auth.users.app=~* +@all', 'maxmemoryPercent=50',
                  'config=maxmemory-policy allkeys-lru\nsave 900 1\nsave 60 5\nrepl-backlog-size 1mb')
    assert options() == {('allkeys-lru', '900 1 60 5', str(512 << 20), str(1 << 20))}
    assert space.logins('app', space.secret('user-app')) == {'OK'}
    space.helm('rollback', 'dunlin', '--wait')
    assert options() == defaults and space.logins('app', space.secret('user-app')) == {'WRONGPASS'}
    assert space.expect_no_loss('other users and options, and back')['refusals'] == []
    assert space.identities() == pods and not any(crashes(space, name) for name in pods)


def watch(space, folder, port=9090):
    """A Prometheus with the chart's rules, which scrapes the pods of the headless service."""
    text = run('helm', 'template', 'dunlin', CHART, '-n', space.name, '--api-versions', 'monitoring.coreos.com/v1')
    rules = next(part['spec'] for part in yaml.safe_load_all(text) if part and part['kind'] == 'PrometheusRule')
    pods = {'names': ['dunlin.%s.svc.cluster.local' % space.name], 'type': 'A', 'port': 9121, 'refresh_interval': '2s'}
    job = {'job_name': 'dunlin', 'dns_sd_configs': [pods],
           'relabel_configs': [{'target_label': 'namespace', 'replacement': space.name}]}
    config = {'global': {'scrape_interval': '2s', 'evaluation_interval': '2s'}, 'rule_files': ['rules'], 'scrape_configs': [job]}
    (folder / 'rules').write_text(yaml.safe_dump(rules))
    (folder / 'config').write_text(yaml.safe_dump(config))
    return space.lab.server('prometheus', '--config.file', folder / 'config', '--storage.tsdb.path', folder / 'data',
                            '--web.listen-address', '127.0.0.1:%d' % port)


def has_series(space, query, port=9090):
    return '=>' in space.lab.run('promtool', 'query', 'instant', 'http://127.0.0.1:%d' % port, query, check=False)


def test_a_cluster_without_pods(space, tmp_path):
    start(space, 3, 0)
    with watch(space, tmp_path):
        wait_for(lambda: has_series(space, 'dunlin_ready'), 'the pods are scraped', 120)
        space.expect_no_loss('before all pods go')
        space.kubectl('scale', 'statefulset', 'dunlin', '--replicas=0')
        wait_for(lambda: not space.pods(), 'all pods are gone')
        assert "can't be emptied" in (refusal := space.refusal('shards=2'))
        wait_for(lambda: has_series(space, 'ALERTS{alertname="DunlinClusterGone"}'), 'the alert is raised', 120)

    # Helm gives up, and its Job goes on waiting for the third shard in order to drain it.
    upgrade = 'upgrade', 'dunlin', CHART, '--reuse-values', '--force-conflicts'
    space.helm(*upgrade, '--set', 'shards=2,' + force_of(refusal), limit_s=40, check=False)
    wait_for(lambda: 'reshape' in space.cli('PUBSUB', 'CHANNELS', check=False), 'the Job holds the lock', 120)
    space.helm(*upgrade, '--set', 'shards=3', '--wait')
    space.wait_shape(3, 0)
    assert 'nothing to do' in space.kubectl('logs', 'job/dunlin-reshape'), 'the older Job has moved no slot'
    space.expect_no_loss('two reshapes')
