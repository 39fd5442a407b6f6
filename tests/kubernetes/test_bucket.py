"""Backups in a real S3 server, SeaweedFS, inside the node's network."""
import json

import pytest

from lab import wait_for
from test_chart import LIBRARY

ENDPOINT = 'http://10.244.0.1:8333'
S3 = ('image.tag=new', 'backup.keep=2', 'backup.s3.bucket=backups', 'backup.s3.path=shop', 'backup.s3.existingSecret=s3',
      'backup.s3.endpoint=' + ENDPOINT)
FOLDER = ':s3:backups/shop'


@pytest.fixture
def rclone(lab, tmp_path):
    def call(*words, **options):
        return lab.run('rclone', '--config=/dev/null', '--s3-provider=Other', '--s3-endpoint', ENDPOINT,
                       '--s3-access-key-id=writer', '--s3-secret-access-key=word', *words, **options)
    users = [{'name': name, 'credentials': [{'accessKey': name, 'secretKey': 'word'}], 'actions': ['Read', 'List', *more]}
             for name, more in (('writer', ['Admin', 'Write']), ('reader', []))]
    (tmp_path / 'users.json').write_text(json.dumps({'identities': users}))
    with lab.server('weed', 'server', '-dir', tmp_path, '-ip=10.244.0.1', '-master.telemetry=false', '-volume.max=32',
                    '-master.volumeSizeLimitMB=64', '-s3', '-s3.config', tmp_path / 'users.json'):
        wait_for(lambda: not call('-q', 'mkdir', ':s3:backups', check=False), 'the store has a bucket', 180)
        yield call


def use_key(space, name):
    space.kubectl('delete', 'secret', 's3', '--ignore-not-found')
    space.kubectl('create', 'secret', 'generic', 's3', '--from-literal=AWS_ACCESS_KEY_ID=' + name,
                  '--from-literal=AWS_SECRET_ACCESS_KEY=word')


def test_a_restore_from_the_bucket(space, rclone):
    def files():
        return set(rclone('lsf', '--recursive', '--files-only', FOLDER).split())

    def noted():
        metrics = space.kubectl('exec', 'dunlin-0', '--', 'curl', '-s', 'http://127.0.0.1:9121/metrics')
        return next(float(line.split()[1]) for line in metrics.splitlines() if line.startswith('dunlin_cluster_last_backup'))

    use_key(space, 'writer')
    space.install(*S3, 'replicasPerShard=0', 'auth.users.app=~* +@all')
    space.start_writer()
    space.cli('--cluster', 'call', 'dunlin:6379', 'FUNCTION', 'LOAD', LIBRARY)
    password = space.secret('user-app')
    assert 'dunlin-backups' not in space.kubectl('get', 'pvc')
    cluster_id = space.cli('CLUSTER', 'INFO').split('cluster_id:')[1].split()[0]
    for path in '20200101T000000Z-%s.dunlin.%s/interrupted.rdb' % (space.name, cluster_id), 'notes/foreign':
        rclone('rcat', FOLDER + '/' + path, stdin='text')
    space.run_job('backup')
    space.expect_no_loss('a backup to the bucket', 'stop')

    # The name server shuffles the pods, and no order may cost a shard.
    count = sum(int(space.cli('DBSIZE', pod=pod)) for pod in range(3))
    for _ in range(3):
        names = space.run_job('backup').split('In the bucket:')[1].split()
        manifest = json.loads(rclone('cat', '%s/%s/manifest.json' % (FOLDER, names[-1])))
        assert sum(file['keys'] for file in manifest['files']) == count
    before, note = files(), noted()
    assert len(names) == 2 and {path.split('/')[0] for path in before} == {*names, 'notes'}

    use_key(space, 'reader')
    assert 'bucket has failed' in space.run_job('backup', succeeds=False)
    assert files() == before and note and noted() == note

    space.helm('uninstall', 'dunlin', '--wait')
    space.kubectl('delete', 'jobs,pvc,secrets', '--all')
    use_key(space, 'writer')
    space.install(*S3, 'shards=2', 'restore.onConflict=replace')
    assert space.check_writes('all is lost but the bucket', 'password ' + space.secret())['lost'] > 0
    assert 'not kept' in space.run_job('backup') and files() == before
    rclone('rcat', FOLDER + '/29990101T000000Z/interrupted.rdb', stdin='text')
    assert 'has made no backup' in space.run_job('restore', succeeds=False)
    space.upgrade('restore.s3.path=shop')
    assert 'Restoring ' + names[-1] in space.run_job('restore')
    assert space.check_writes('restored from the bucket')['lost'] == 0
    assert space.logins('app', password) == space.logins('default', space.secret()) == {'OK'}
    assert space.cli('-c', 'FCALL', 'answer', 1, 'key') == '42'
    for _ in range(3):
        space.run_job('backup')
    assert files() > before, "the first installation's backups stay"

    # The restore has switched the shared state on, which the values do not name.
    space.upgrade('replicasPerShard=2')
    space.patch_secret({'password': 'second'})
    space.kubectl('delete', 'pods', '-l', 'app=dunlin')
    space.wait_shape(2, 2)
    assert space.logins('app', password) == space.logins('default', 'second') == {'OK'}
