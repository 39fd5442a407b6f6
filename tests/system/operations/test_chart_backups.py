"""The chart's backup and restore Jobs, where several installations share a place. The bucket is a folder that rclone reaches."""
import pathlib

import pytest
import yaml

import backup_jobs
from backup_jobs import names
from harness import wait_for
from pods import MANIFEST

RESOURCES = list(yaml.safe_load_all(pathlib.Path(MANIFEST).read_text()))


class Installation(backup_jobs.Installation):
    """Has the key `from`, and keeps two backups."""

    def __init__(self, lab, kind, label, **options):
        super().__init__(lab, RESOURCES, **options)
        self.place = self.folder('bucket' if kind == 'bucket' else 'dunlin-backups')
        self.settings = {'KEEP': 2, 'ON_CONFLICT': 'replace', 'BUCKET': self.place if kind == 'bucket' else ''}
        self.cli('SET', 'from', label)

    def back_up(self, **changes):
        before = names(self.place)
        self.run('backup', **self.settings, **changes)
        name, = set(names(self.place)) - set(before)
        return name

    def restore(self, **changes):
        """The restored value of the key."""
        self.cli('DEL', 'from')
        self.run('restore', **self.settings, **changes)
        return self.cli('GET', 'from')

    def refusal(self, **changes):
        return self.run('restore', 1, **self.settings, **changes)


@pytest.fixture(params=['volume', 'bucket'])
def install(lab, request):
    return lambda label, **options: Installation(lab, request.param, label, **options)


@pytest.mark.real_kernel('rclone makes its system calls without the C library')
def test_a_drill_with_the_same_names_neither_deletes_nor_supplies_backups(install):
    shop, drill = install('shop'), install('drill')
    first = shop.back_up()
    assert first.endswith('Z-' + shop.id) and first in drill.refusal()
    assert drill.restore(MADE_BY='any') == 'shop'
    drill.cli('SET', 'from', 'drill')
    drills = [drill.back_up() for _ in range(3)]
    assert names(shop.place) == [first, *drills[1:]]
    assert shop.restore() == 'shop'

    assert 'Several installations' in drill.refusal(MADE_BY='any')
    assert drill.restore(MADE_BY=shop.id) == 'shop'
    assert shop.restore(BACKUP=drills[1]) == 'drill'
    assert 'no such backup' in shop.refusal(BACKUP=drills[0])


@pytest.mark.deep_variants('bucket')
def test_backups_of_030_belong_to_the_cluster_whose_nodes_they_name(install):
    shop, drill = install('shop'), install('drill', namespace='drill')
    old = [shop.back_up_as_030(shop.place) for _ in range(2)]
    assert drill.restore(MADE_BY='any') == 'shop'
    drill.cli('SET', 'from', 'drill')
    foreign = drill.back_up_as_030(shop.place)
    assert shop.restore() == 'shop'
    assert 'Several installations' in shop.refusal(MADE_BY='any')
    new = shop.back_up()
    assert names(shop.place) == [old[1], foreign, new]
    assert shop.restore(BACKUP=foreign) == 'drill'


@pytest.mark.deep_variants('bucket')
def test_a_restart_keeps_the_installation_and_an_empty_cluster_keeps_its_backup(install):
    shop = install('shop')
    first = shop.back_up()
    shop.node.stop()
    shop.node.start()
    wait_for(lambda: shop.node.cluster_info()['cluster_state'] == 'ok', 'the node serves again')
    shop.node.call('FLUSHALL')
    assert 'not kept' in shop.run('backup', **shop.settings) and names(shop.place) == [first]
    assert shop.restore() == 'shop'


@pytest.mark.deep_variants('bucket')
def test_only_the_own_interrupted_copies_are_deleted(install):
    shop = install('shop')
    suffix = '' if shop.settings['BUCKET'] else '.partial'
    foreign = ['20200101T000000Z' + suffix, '20200101T000000Z-shop.localhost.7' + suffix, 'notes']
    for name in *foreign, '20200101T000000Z-' + shop.id + suffix:
        (shop.place / name).mkdir()
        (shop.place / name / 'half.rdb').write_text('text')
    new = shop.back_up()
    assert names(shop.place) == sorted([*foreign, new])


@pytest.mark.real_kernel('rclone makes its system calls without the C library')
def test_a_failed_upload_is_not_repeated(lab):
    shop = Installation(lab, 'bucket', 'shop')
    (shop.root / 'file').write_text('')
    assert 'bucket has failed' in shop.run('backup', 3, BUCKET=shop.root / 'file' / 'x', RCLONE_RETRIES=1)
    assert names(shop.folder('dunlin-backups')) == [], 'the scratch space is left empty'


def test_a_lower_keep_makes_room_before_the_backup(lab):
    shop = Installation(lab, 'volume', 'shop')
    _, newest = shop.back_up(), shop.back_up()
    shop.node.call('ACL', 'SETUSER', 'default', '-sync', '-psync')  # It fails, as on a full volume.
    shop.run('backup', 1, KEEP=1)
    assert names(shop.place) == [newest]
    assert 'neither true nor false' in shop.refusal(PLAN='yes')
