"""The values of backup and restore. These tests need Helm and rclone but no Kubernetes: the rendered Jobs run as processes."""
import pathlib
import subprocess
import sys

import pytest
import yaml

sys.path.append(str(pathlib.Path(__file__).parents[1] / 'system'))

import harness  # noqa: E402
from backup_jobs import Installation, names  # noqa: E402
from lab import CHART  # noqa: E402
from store import ROLE_KEY, TOKEN, Store  # noqa: E402

BUCKET = 'backup.s3.bucket=backups,backup.s3.path=shop,backup.s3.endpoint=https://s3.example'
KEYS = 'backup.s3.existingSecret=s3'
# What Helm sees after an upgrade from 0.3.0 with --reuse-values.
WITHOUT_NEW_VALUES = ','.join(name + '=null' for name in (
    'backup.serviceAccount', 'backup.scratchVolume', 'backup.keepClaim',
    'restore.installation', 'restore.s3', 'restore.existingClaim'))


def template(*settings):
    return subprocess.run(['helm', 'template', 'dunlin', CHART, *('--set=' + one for one in settings)],
                          capture_output=True, text=True, timeout=60)


def render(*settings):
    done = template(*settings)
    assert done.returncode == 0, done.stderr
    return [one for one in yaml.safe_load_all(done.stdout) if one]


def find(resources, kind):
    return {one['metadata']['name']: one for one in resources if one['kind'] == kind}


def pod_of(resources, job):
    return find(resources, 'CronJob')['dunlin-' + job]['spec']['jobTemplate']['spec']['template']['spec']


def claims_of(pod):
    return [volume['persistentVolumeClaim']['claimName'] for volume in pod['volumes'] if 'persistentVolumeClaim' in volume]


def environment_of(pod):
    return {entry['name']: entry.get('value', entry.get('valueFrom')) for entry in pod['containers'][0]['env']}


def argo(resource, name, default=None):
    return resource['metadata'].get('annotations', {}).get('argocd.argoproj.io/' + name, default)


@pytest.fixture
def processes():
    lab = harness.Lab(harness.Ports(), 'backups')
    yield lab
    lab.close(False)


@pytest.mark.parametrize('has_identity', [False, True])
def test_a_drill_from_a_bucket_that_encrypts(processes, tmp_path, has_identity):
    (tmp_path / 'token').write_text(TOKEN)
    # What the kubelet takes from the Secret, or what a cloud's webhook adds to the pod.
    login = ({'AWS_ROLE_ARN': 'arn:aws:iam::111122223333:role/backups', 'AWS_WEB_IDENTITY_TOKEN_FILE': tmp_path / 'token'}
             if has_identity else {'RCLONE_S3_ACCESS_KEY_ID': 'static', 'RCLONE_S3_SECRET_ACCESS_KEY': 'word'})
    with Store(ROLE_KEY if has_identity else 'static', '127.0.0.1', processes.ports.take()) as store:
        values = [BUCKET, 'backup.keep=1,backup.s3.endpoint=' + store.endpoint,
                  *([] if has_identity else [KEYS, WITHOUT_NEW_VALUES])]
        shop = Installation(processes, render(*values), shards=3)
        for number in range(20):
            shop.cli('SET', number, 'value')
        shop.run('backup', **login)
        shop.run('backup', **login)
        folder, = store.folders()

        drill = Installation(processes, render(*values), namespace='drill')
        assert folder.removeprefix('shop/') in drill.run('restore', 1, **login)
        drill.resources = render(*values[:3], 'backup.s3.path=drill,restore.s3.path=shop')
        drill.run('restore', **login)
        assert drill.node.call('DBSIZE') == 20
        drill.run('backup', **login)
        assert [name.split('/')[0] for name in store.folders()] == ['drill', 'shop'] and folder in store.folders()


def test_a_claim_beside_a_bucket_gets_a_copy_that_can_be_restored(processes):
    resources = render(BUCKET, KEYS, 'backup.existingClaim=own,backup.keep=1')
    shop = Installation(processes, resources)
    shop.node.call('SET', 'key', 'value')
    for _ in range(2):
        shop.run('backup', BUCKET=shop.folder('bucket'))
        assert 'Copied' in shop.run('copy', BUCKET=shop.folder('bucket'))
    assert 'Copied' not in shop.run('copy', BUCKET=shop.folder('bucket'))
    name, = names(shop.folder('own'))
    assert names(shop.folder('bucket')) == [name] and claims_of(pod_of(resources, 'restore')) == []
    assert (shop.folder('own') / name / 'shared-users.acl').stat().st_mode & 0o777 == 0o600
    anew = Installation(processes, render(BUCKET, KEYS, 'restore.existingClaim=own'))
    anew.run('restore')
    assert anew.node.call('GET', 'key') == b'value'


@pytest.mark.parametrize('settings', [[BUCKET], [BUCKET, KEYS], [BUCKET, KEYS, WITHOUT_NEW_VALUES],
                                      [BUCKET, 'backup.existingClaim=own']])
def test_with_a_bucket_no_job_waits_for_a_claim(settings):
    resources = render(*settings)
    assert claims_of(pod_of(resources, 'backup')) == claims_of(pod_of(resources, 'restore')) == []
    assert set(find(resources, 'Job')) == {'dunlin-prepare', 'dunlin-reshape'}


@pytest.mark.parametrize('settings', [[], [WITHOUT_NEW_VALUES], [BUCKET], [BUCKET, KEYS], [BUCKET, KEYS, WITHOUT_NEW_VALUES]])
def test_a_rendering_keeps_the_claim_of_030_and_protects_it(settings):
    claim = find(render(*settings), 'PersistentVolumeClaim')['dunlin-backups']
    assert 'Prune=false' in argo(claim, 'sync-options').split(',')
    assert claim['metadata']['annotations']['helm.sh/resource-policy'] == 'keep'
    assert argo(claim, 'sync-wave') == ('2' if BUCKET in settings else None), 'no sync waits for a claim that no pod binds'


def test_a_new_installation_with_a_bucket_needs_no_claim():
    assert not find(render(BUCKET, 'backup.keepClaim=false'), 'PersistentVolumeClaim')


def test_no_step_of_a_sync_follows_the_backups_cronjob():
    resources = render(BUCKET, KEYS)
    hooks = {name: (argo(job, 'hook'), int(argo(job, 'sync-wave', 0))) for name, job in find(resources, 'Job').items()}
    assert hooks == {'dunlin-prepare': ('PreSync', 0), 'dunlin-reshape': ('Sync', 1)}
    later = {one['metadata']['name']: argo(one, 'sync-wave') for one in resources if int(argo(one, 'sync-wave', 0)) > 1}
    assert later == {'dunlin-backup': '2', 'dunlin-backups': '2', 'dunlin-spread': '2'}


def test_the_account_of_a_workload_identity():
    resources = render(BUCKET, 'backup.serviceAccount.annotations.role=backups')
    assert find(resources, 'ServiceAccount')['dunlin-backup']['metadata']['annotations'] == {'role': 'backups'}
    assert {pod_of(resources, job)['serviceAccountName'] for job in ('backup', 'restore')} == {'dunlin-backup'}
    resources = render(BUCKET, KEYS, 'backup.serviceAccount.name=own,spread.enabled=false')
    assert pod_of(resources, 'backup')['serviceAccountName'] == 'own' and list(find(resources, 'ServiceAccount')) == ['dunlin']
    assert environment_of(pod_of(resources, 'backup'))['RCLONE_S3_ACCESS_KEY_ID']['secretKeyRef']['optional']
    static = pod_of(render(BUCKET, KEYS), 'backup')
    assert 'serviceAccountName' not in static and 'RCLONE_S3_ENV_AUTH' not in environment_of(static)


def test_an_identity_at_aws_goes_by_the_region():
    found = environment_of(pod_of(render(BUCKET, 'backup.s3.endpoint=https://s3.eu-central-1.amazonaws.com'), 'backup'))
    assert found['RCLONE_S3_REGION'] == 'eu-central-1' and 'RCLONE_S3_ENDPOINT' not in found


def test_a_drill_needs_no_backups_of_its_own():
    resources = render(BUCKET, KEYS, 'backup.enabled=false,restore.s3.path=other,spread.enabled=false')
    assert list(find(resources, 'CronJob')) == ['dunlin-restore'] and not find(resources, 'PersistentVolumeClaim')
    assert environment_of(pod_of(resources, 'restore'))['BUCKET'] == ':s3:backups/other'


@pytest.mark.parametrize('setting, reason', [
    ('restore.s3.path=shop', 'bucket and endpoint'), (BUCKET + ',restore.s3.path=a,restore.existingClaim=b', 'one place'),
    ('restore.installation=shop', 'installation'), ('restore.installation=a.b.7,restore.backup=x', 'not both'),
    (BUCKET + ',backup.enabled=false', 'backup.enabled'),
    ('backup.serviceAccount.name=a,backup.serviceAccount.annotations.b=c', 'annotate')])
def test_wrong_values_are_refused(setting, reason):
    done = template(setting)
    assert done.returncode != 0 and reason in done.stderr
