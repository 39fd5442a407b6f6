"""The chart's preStop hook and spread job in a rollout. Files stand in for the Kubernetes API and for CLUSTER NODES."""
import json
import pathlib
import subprocess

import pytest

from harness import ROOT

FILES = pathlib.Path(ROOT, 'scripts/kubernetes/chart/files')
WAITS = 'has the last copy of its shard'
PRIMARY = 'd-0 a primary 0 myself\nd-1 b replica 0 down\nd-2 c primary 8192 up\n'
ORPHANED_REPLICA = 'd-0 a replica 0 myself\nd-1 b primary 0 down\nd-2 c primary 8192 up\n'


def endpoints(*ready):
    return json.dumps([{'addresses': ['10.0.0.1'], 'conditions': {'serving': pod in ready, 'terminating': False}, 'hostname': pod}
                       for pod in ('d-1', 'd-2')], separators=(',', ':'))


def start_hook(folder, members, ready, revision='new', own_revision='old'):
    (folder / 'pods').write_text('{"metadata":{"labels":{"controller-revision-hash":"%s"}}}' % own_revision)
    (folder / 'members').write_text(members)
    (folder / 'endpointslices').write_text(endpoints(*ready))
    (folder / 'statefulsets').write_text('{"replicas":4,"currentRevision":"old","updateRevision":"%s"}' % revision)
    (folder / 'job').write_text('members() { cat members; }\n')
    (folder / 'api').write_text((FILES / 'api.sh').read_text() + 'api() { cat "${1%%[/?]*}"; }\n')
    script = (FILES / 'leave.sh').read_text().replace('/etc/dunlin/', './')
    environment = {'PATH': '/usr/bin:/bin', 'SERVICE': 'd', 'POD_NAME': 'd-0', 'GRACE_SECONDS': '90'}
    return subprocess.Popen(['sh', '-c', script], cwd=folder, env=environment, stdout=subprocess.PIPE, text=True)


@pytest.mark.parametrize('members', [PRIMARY, ORPHANED_REPLICA], ids=['primary', 'replica'])
@pytest.mark.parametrize('revisions', [('new', 'old'), ('old', 'new')], ids=['rollout', 'rollback'])
def test_the_last_copy_waits_for_another(tmp_path, members, revisions):
    with start_hook(tmp_path, members, ['d-2'], *revisions) as hook:
        assert WAITS in hook.stdout.readline() and hook.poll() is None
        (tmp_path / 'endpointslices').write_text(endpoints('d-1'))
        assert hook.wait(30) == 0


@pytest.mark.parametrize('members, ready, revision', [
    pytest.param(PRIMARY, ['d-1'], 'new', id='ready-replica'),
    pytest.param(PRIMARY, [], 'old', id='no-rollout'),
    pytest.param('d-0 a replica 0 myself\nd-1 b primary 0 up\n', [], 'new', id='live-primary'),
    pytest.param('d-0 a primary 0 myself\nd-1 b primary 8192 down\n', [], 'new', id='no-replicas')])
def test_other_pods_stop_at_once(tmp_path, members, ready, revision):
    with start_hook(tmp_path, members, ready, revision) as hook:
        assert (hook.stdout.read(), hook.wait(30)) == ('', 0)


@pytest.mark.parametrize('updated, last_words', [(4, 'No machine is a single point'), (3, 'the cluster is changing')],
                         ids=['at-rest', 'rollback'])
def test_the_spread_job_does_nothing_during_a_rollback(tmp_path, updated, last_words):
    stateful_set = {'replicas': 4, 'readyReplicas': 4, 'updatedReplicas': updated,
                    'currentRevision': 'old', 'updateRevision': 'old'}
    (tmp_path / 'statefulsets').write_text(json.dumps(stateful_set, separators=(',', ':')))
    stand_ins = 'api() { cat statefulsets; }; is_reshaping() { false; }; wait_for_password() { :; }; single_points() { false; }\n'
    (tmp_path / 'api').write_text((FILES / 'api.sh').read_text() + stand_ins)
    script = (FILES / 'spread.sh').read_text().replace('/etc/dunlin/', './')
    job = subprocess.run(['sh', '-c', script], cwd=tmp_path, env={'PATH': '/usr/bin:/bin', 'SERVICE': 'd'}, capture_output=True,
                         text=True, timeout=30, check=True)
    assert last_words in job.stdout
