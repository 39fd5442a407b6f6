"""Backups in SeaweedFS, a real S3 server, and in an imitated one, both inside the lab's network."""
import contextlib
import json
import sys

import pytest

from lab import HERE, wait_for
from runbooks import RUNBOOKS, follow
from store import ROLE_KEY, TOKEN
from test_chart import LIBRARY

ENDPOINT = 'http://10.244.0.1:8333'
S3 = ('image.tag=new', 'backup.keep=2', 'backup.s3.bucket=backups', 'backup.s3.path=shop', 'backup.s3.existingSecret=s3',
      'backup.s3.endpoint=' + ENDPOINT)
FOLDER = ':s3:backups/shop'


@contextlib.contextmanager
def object_store(lab, tmp_path, port):
    """Yields a function that runs rclone. Tests run side by side, so each store has ports of its own, from `port` on."""
    def call(*words, **options):
        return lab.run('rclone', '--config=/dev/null', '--s3-provider=Other', '--s3-endpoint=http://10.244.0.1:%d' % port,
                       '--s3-access-key-id=writer', '--s3-secret-access-key=word', *words, **options)
    users = [{'name': name, 'credentials': [{'accessKey': name, 'secretKey': 'word'}], 'actions': ['Read', 'List', *more]}
             for name, more in (('writer', ['Admin', 'Write']), ('reader', []))]
    (tmp_path / 'users.json').write_text(json.dumps({'identities': users}))
    ports = ['-%s.port=%d' % (part, number) for number, part in enumerate(('s3', 'master', 'volume', 'filer'), port)]
    with lab.server('weed', 'server', '-dir', tmp_path, '-ip=10.244.0.1', '-master.telemetry=false', '-volume.max=32',
                    '-master.volumeSizeLimitMB=64', '-s3', '-s3.config', tmp_path / 'users.json', '-s3.port.iceberg=0', *ports):
        wait_for(lambda: not call('-q', 'mkdir', ':s3:backups', check=False), 'the store has a bucket')
        yield call


@pytest.fixture
def rclone(lab, tmp_path):
    with object_store(lab, tmp_path, 8333) as call:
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
    space.delete_pods('-l', 'app=dunlin')
    space.wait_shape(2, 2)
    assert space.logins('app', password) == space.logins('default', 'second') == {'OK'}


@pytest.fixture
def store(lab):
    with lab.server('env', sys.executable, HERE / 'store.py', 'writer', '10.244.0.1', 8401):
        yield 'http://10.244.0.1:8401'


def test_a_drill_leaves_production_its_backups(space, spaces, store):
    values = *S3, 'shards=1', 'replicasPerShard=0', 'backup.keep=1', 'backup.s3.endpoint=' + store
    use_key(space, 'writer')
    space.install(*values)
    space.start_writer()
    space.expect_no_loss('before a drill', 'stop')
    space.cli('SET', 'from', 'production')
    name = space.run_job('backup').split('In the bucket:')[1].strip()
    restore, remove = RUNBOOKS['A restore drill']
    follow(space, restore)
    count = space.lab.run('kubectl', '-n', 'drill', 'exec', 'dunlin-0', '--', '/etc/dunlin/cli', 'DBSIZE')
    assert count.strip() == space.cli('DBSIZE')
    follow(space, remove)

    copy = spaces(space.name + '-copy')
    use_key(copy, 'writer')
    copy.install(*values)
    copy.cli('SET', 'copy', 1)
    for _ in range(2):
        copy.run_job('backup')

    space.cli('FLUSHALL')
    space.cli('SET', 'from', 'later')
    follow(space, *RUNBOOKS['A restore with other options'])
    log = space.kubectl('logs', 'job/restore-missing')
    assert 'Restoring ' + name in log and 'not restored' not in log
    assert (space.cli('GET', 'from'), space.cli('EXISTS', 'copy')) == ('later', '0')
    assert space.check_writes('restored after a copy has used the same folder')['lost'] == 0


def test_a_workload_identity_and_kms(space):
    # A cloud's webhook would mount the token. Here it is a key of the Secret.
    space.kubectl('create', 'secret', 'generic', 'dunlin', '--from-literal=password=word', '--from-literal=token=' + TOKEN)
    with space.lab.server('env', sys.executable, HERE / 'store.py', ROLE_KEY, '10.244.0.1', 8400):
        space.install('image.tag=new,shards=1,replicasPerShard=0',
                      'backup.s3.bucket=backups,backup.s3.endpoint=http://10.244.0.1:8400',
                      'backup.s3.env.AWS_ROLE_ARN=arn:aws:iam::111122223333:role/backups',
                      'backup.s3.env.AWS_WEB_IDENTITY_TOKEN_FILE=/var/run/secrets/auth/token')
        space.start_writer()
        space.expect_no_loss('before a backup by a workload identity', 'stop')
        space.run_job('backup')
        space.cli('FLUSHALL')
        space.run_job('restore')
        assert space.check_writes('restored from a bucket that encrypts')['lost'] == 0
