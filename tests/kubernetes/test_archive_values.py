"""The values of the archive. These tests need Helm and rclone but no Kubernetes: the rendered pods run as processes."""
import contextlib
import datetime
import os
import pathlib
import re
import signal
import subprocess
import time

import pytest

from store import Store
from test_backup_values import BUCKET, KEYS, Installation, find, harness, pod_of, processes, render, template  # noqa: F401

ARCHIVE = 'backup.archive.enabled=true'
LOGIN = {'RCLONE_S3_ACCESS_KEY_ID': 'static', 'RCLONE_S3_SECRET_ACCESS_KEY': 'word'}


@pytest.fixture
def store(processes):  # noqa: F811
    with Store('static', '127.0.0.1', processes.ports.take()) as store:
        yield store


@pytest.fixture
def install(processes, store):  # noqa: F811
    return lambda *more: Installation(processes, render(BUCKET, KEYS, ARCHIVE, 'backup.s3.endpoint=' + store.endpoint, *more))


@contextlib.contextmanager
def archiver_pod(installation):
    """Each has an empty volume."""
    words = installation.mount(installation.resource('StatefulSet', 'archiver')['spec']['template']['spec'], LOGIN)
    with subprocess.Popen(words, preexec_fn=harness.die_with_parent) as pod:
        try:
            wait_archived(installation)
            yield pod
        finally:
            pod.terminate()
            assert pod.wait(90) == 0


def archived_until(installation):
    return time.time() - float(installation.node.info('replication')['archive_lag_seconds'])


def wait_archived(installation):
    now = time.time()
    harness.wait_for(lambda: archived_until(installation) > now + 1, 'the bucket has caught up', 90, 0.5)


def test_a_new_pod_goes_on_and_a_copy_keeps_to_its_own_archive(install, store):
    shop = install()
    with archiver_pod(shop):
        shop.cli('SET', 'a', 'early')
    early = dict(store.objects)
    between = f'{time.time():.3f}'
    time.sleep(0.1)
    shop.cli('SET', 'a', 'late')
    with archiver_pod(shop):
        shop.cli('SET', 'b', 'late')
        shop.cli('FLUSHALL')
    parent = dict(store.objects)
    assert early.items() < parent.items()
    history = shop.run('history', **LOGIN)
    assert not re.search('^gap', history, re.M), history
    event = re.search(r'(\S+) +FLUSHALL', history)[1]
    assert 'SET' in shop.run('history', MATCH='b', **LOGIN)

    copy = install('restore.s3.path=shop,restore.before=' + event)
    assert 'has no archive here' in copy.run('restore', 1, MADE_BY='own', **LOGIN)
    with archiver_pod(copy):
        copy.run('restore', MATCH='b*', **LOGIN)
        assert (copy.cli('GET', 'a'), copy.cli('GET', 'b')) == ('', 'late')
        copy.run('restore', AT=between, BEFORE='', **LOGIN)
        assert copy.cli('GET', 'a') == 'early'
    assert {key: body for key, body in store.objects.items() if copy.id not in key} == parent
    assert 'unclear which archive' in copy.run('restore', 1, AT=time.time(), BEFORE='', **LOGIN)
    assert 'neither a time' in shop.run('restore', 1, AT='before lunch', **LOGIN)


def test_the_metric_waits_for_the_bucket(install, store):
    shop = install()
    with archiver_pod(shop):
        store.access_key, refused = 'another', time.time()
        shop.cli('SET', 'a', 1)
        harness.wait_for(lambda: len(list(shop.root.rglob('*.log'))) > 3, 'files wait on the volume', 90, 0.5)
        assert archived_until(shop) < refused + 1
        store.access_key = 'static'
        wait_archived(shop)
    shop.cli('FLUSHALL')
    shop.run('restore', AT=f'{refused + 5:.3f}', **LOGIN)
    assert shop.cli('GET', 'a') == '1'


def test_nothing_is_sent_after_a_failed_file(install, store):
    def logs():
        return [key for key in list(store.objects) if key.endswith('.log')]

    shop = install()
    with archiver_pod(shop):
        generation, name = max(harness.wait_for(logs, 'the bucket has a log file', 90)).rsplit('/', 1)
        failing = '%s/%08d.log' % (generation, int(name[:8]) + 2)
        store.refused.add(failing)
        harness.wait_for(lambda: shop.node.call('SET', 'a', bytes(3 << 20)) and len(list(shop.root.rglob('*.log'))) > 5
                         and int(shop.node.info('replication')['archive_copy_failures']) > 1, 'files wait on the volume', 90, 0.5)
        assert max(logs()) < failing
        store.refused.clear()
    assert failing in store.objects and len(list(shop.root.rglob('0*.log'))) == 1


def archivers_of(pod):
    children = pathlib.Path(f'/proc/{pod.pid}/task/{pod.pid}/children').read_text().split()
    return [int(child) for child in children if pathlib.Path(f'/proc/{child}/comm').read_text() == 'dunlin-cli\n']


def test_the_archiver_outlasts_a_new_password_and_is_restarted_after_a_crash(install):
    shop = install()
    admin = shop.node.connect()
    admin.call('ACL', 'SETUSER', 'default', '>word')
    pod_spec = shop.resource('StatefulSet', 'archiver')['spec']['template']['spec']

    def wait_current():
        began = time.time()
        harness.wait_for(lambda: time.time() - float(re.findall(rb'archive_lag_seconds:(\S+)', admin.call('INFO'))[0])
                         > began + 1, 'the bucket has caught up', 90, 0.5)

    words = shop.mount(pod_spec, {**LOGIN, 'DUNLIN_NO_LOGIN': ''})
    with admin, subprocess.Popen(words, preexec_fn=harness.die_with_parent) as pod:
        try:
            wait_current()
            [first] = archivers_of(pod)
            admin.call('ACL', 'SETUSER', 'default', 'resetpass', '>next')
            next(shop.root.rglob('auth/password')).write_text('next')
            admin.call('CLIENT', 'KILL', 'USER', 'default')
            wait_current()
            assert archivers_of(pod) == [first]
            os.kill(first, signal.SIGKILL)
            wait_current()
            assert b'archive_gaps:0' in admin.call('INFO')
        finally:
            pod.terminate()


@pytest.mark.parametrize('setting, wanted', [
    (ARCHIVE, '4Gi'), ('backup.archive.scratchSize=50Gi', '50Gi'),
    ('backup.archive.resources.requests.ephemeral-storage=1Gi', '1Gi'),
    ('backup.archive.resources.limits.ephemeral-storage=1Gi', None), ('backup.scratchVolume.hostPath.path=/scratch', None)])
def test_the_archiver_requests_its_space(setting, wanted):
    pod = find(render(BUCKET, KEYS, ARCHIVE, setting), 'StatefulSet')['dunlin-archiver']['spec']['template']['spec']
    assert pod['containers'][0]['resources'].get('requests', {}).get('ephemeral-storage') == wanted


def test_retention_goes_by_age_and_spares_other_installations(install, store):
    shop, now = install('backup.archive.keep=36h'), datetime.datetime.now(datetime.timezone.utc)
    own, other = ([f'shop/archive/{name}/{now - datetime.timedelta(days):%Y%m%dT%H%M%SZ}/1.rdb' for days in range(1, 6)]
                  for name in (shop.id, 'shop.localhost.1'))
    store.objects.update(dict.fromkeys(own + other, b'data'))
    with archiver_pod(shop):
        harness.wait_for(lambda: own[3] not in store.objects, 'old generations are deleted', 60)
    assert [key for key in own + other if key in store.objects] == own[:3] + other


def add_generation(store, installation, named, uploaded):
    key = f'shop/archive/{installation.id}/{time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(named))}/00000001.log'
    store.objects[key], store.upload_times[key] = b'damaged', uploaded
    return key


def test_generations_with_names_in_the_future_are_restored_and_expire(install, store):
    shop, now, day = install('backup.archive.keep=36h'), time.time(), 86400
    old = [add_generation(store, shop, now + 365 * day + index, now - (5 - index) * day) for index in range(5)]
    with archiver_pod(shop):
        harness.wait_for(lambda: old[1] not in store.objects, 'old generations are deleted', 60)
        shop.cli('SET', 'a', 'early')
        time.sleep(0.1)
        between = f'{time.time():.3f}'
        time.sleep(0.1)
        shop.cli('SET', 'a', 'late')
    assert [key for key in old if key in store.objects] == old[2:]
    shop.run('restore', AT=between, ON_CONFLICT='replace', **LOGIN)
    assert shop.cli('GET', 'a') == 'early'


def test_the_archive_restarts_no_server_and_a_drill_has_none():
    plain, archived = (find(render(BUCKET, KEYS, 'auth.existingSecret=own', *more), 'StatefulSet') for more in ([], [ARCHIVE]))
    assert list(plain) == ['dunlin'] and plain['dunlin'] == archived['dunlin']
    drill = render(BUCKET, KEYS, ARCHIVE, 'backup.enabled=false,restore.s3.path=shop,resources.limits.memory=8Gi')
    assert list(find(drill, 'StatefulSet')) == ['dunlin']
    assert pod_of(drill, 'restore')['containers'][0]['resources']['limits']['memory'] == '8Gi'


@pytest.mark.parametrize('setting, reason', [
    (ARCHIVE, 'needs a bucket'), (BUCKET + ',backup.archive.keep=7', 'keep'), ('restore.at=2027-01-31T12:00:00Z', 'in a bucket'),
    (BUCKET + ',restore.at=2027-01-31T12:00:00Z,restore.backup=name', 'only one of')])
def test_wrong_values_are_refused(setting, reason):
    done = template(setting)
    assert done.returncode != 0 and reason in done.stderr
