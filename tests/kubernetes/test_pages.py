"""The commands of the Kubernetes pages, as they are printed. Other files run the blocks that belong to their subject."""
import re

from lab import CHART, HERE, MODEST, RARELY, wait_for
from runbooks import RUNBOOKS, SCRIPTS, run_script
from test_access import wait_revoked


def test_a_test_follows_each_section():
    """The tests unpack a section's blocks, so a further block fails them."""
    tests = ''.join(path.read_text() for path in HERE.glob('test_*.py'))
    assert [title for title in (*SCRIPTS, *RUNBOOKS) if '[%r]' % title not in tests] == []


def test_the_manual_with_helm(space):
    install, = SCRIPTS['# Kubernetes']
    values = ','.join(('localhost/dunlin,image.tag=new,replicasPerShard=0', MODEST, RARELY))
    run_script(space, install, {'registry.example/dunlin': values})
    space.start_writer()
    run_script(space, *SCRIPTS['Change the shape'])
    space.wait_shape(4, 0)
    space.expect_no_loss('growth by the manual', 'stop')

    restore, tidy = SCRIPTS['Backup and restore']
    run_script(space, restore)
    installation = re.search(r'Restoring \w+-(\S+)', space.wait_job('restore'))[1]
    run_script(space, tidy, {'shop.dunlin.4815162342108': installation})
    space.wait_job('tidy')
    assert 'has made no backup' in space.run_job('restore', succeeds=False)

    old = space.secret()
    run_script(space, *SCRIPTS['Change a password'], {'OLD': old})
    wait_revoked(space, old)
    assert space.check_writes('another password by the manual', 'password NEW')['lost'] == 0


def test_the_manual_without_helm(space, tmp_path):
    install, ensure = SCRIPTS['Without Helm']
    manifest = re.sub('image: localhost/dunlin:.*', 'image: localhost/dunlin:new', (CHART.parent / 'dunlin.yaml').read_text())
    (tmp_path / 'dunlin.yaml').write_text(re.sub(r'( +)cpu: 100m', r'\1cpu: 20m\n\1memory: 32Mi', manifest))
    run_script(space, install, {'scripts/kubernetes': str(tmp_path)})
    space.wait_shape(3, 1)
    space.start_writer()
    run_script(space, ensure)
    space.wait_shape(4, 1)
    space.expect_no_loss('growth without Helm')
    wait_for(lambda: all(map(space.may_evict, reversed(range(8)))), 'the budgets of three shards block no drain', 120)
