"""A cache without volumes, with the user's additions to its pods."""
import json

from lab import wait_for
from test_changes import start
from test_image import SECURITY


def test_a_cache_keeps_its_keys_through_a_rollout(space):
    start(space, 2, 1, 'persistence.enabled=false', 'backup.enabled=true')
    assert not space.get('pvc')['items']
    mounts = [{'name': 'notes', 'mountPath': '/notes'}]
    sidecar = {'name': 'own', 'image': 'localhost/dunlin:new', 'securityContext': SECURITY, 'volumeMounts': mounts,
               'command': ['sh', '-c', 'trap exit TERM; echo sidecar >/notes/from; sleep 3600 & wait']}
    values = {'sidecars': [sidecar], 'extraVolumes': [{'name': 'notes', 'emptyDir': {}}], 'extraVolumeMounts': mounts,
              'extraEnv': [{'name': 'TEAM', 'value': 'shop'}], 'commonLabels': {'team': 'shop'}}
    space.upgrade(flags=['--values', '-'], stdin=json.dumps(values))
    space.wait_shape(2, 1)
    space.expect_no_loss('a rollout without volumes')
    assert space.kubectl('exec', 'dunlin-0', '--', 'sh', '-c', 'cat /notes/from; echo $TEAM').split() == ['sidecar', 'shop']
    assert 'persistence.enabled' in space.refusal('persistence.enabled=true')

    space.delete_pods('-l', 'app=dunlin')
    space.wait_shape(2, 1)
    assert [space.cli('-c', 'SET', key, 1) for key in 'ab'] == ['OK', 'OK']


def test_a_cache_replaces_lost_shards(space):
    start(space, 3, 0, 'persistence.enabled=false')
    for pods, how in (['dunlin-0'], []), (['dunlin-1', 'dunlin-2'], ['--grace-period=1']):
        space.delete_pods(*pods, *how)
        space.wait_shape(3, 0)
        wait_for(lambda: [space.cli('-c', 'SET', key, 1) for key in 'abc'] == ['OK'] * 3, 'all shards serve', 120)
