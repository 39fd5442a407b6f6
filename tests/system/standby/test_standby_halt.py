"""A standby keeps the data that its source has lost, and goes on after all that loses none."""
import json
import shutil

import pytest

from harness import DUNLIN_CLI, REDIS_SERVER, run, wait_for
from resp import slot_of
from standby_pair import Pair, call_all, make_cluster, move_slot, picture
from standby_sources import Server
from test_standby import LIBRARY, PATIENT, make_pair, write


def halted_slots(pair):
    return sum(int(node.info('replication')['standby_halted_slots']) for node in pair.standby.primaries())


def expect_halt(pair, kept):
    assert pair.followers[-1].wait(30) == 1 and 'The link has halted' in pair.log.read_text()
    assert halted_slots(pair) > 0 and picture(pair.standby) == kept


def copy_back(pair, *more):
    return pair.run('copy-back', '--cluster-from', pair.seed(), *more, check=False)


def lose_shard(pair):
    lost = pair.source.nodes.pop()
    lost.kill()
    for node in pair.source.nodes:
        node.call('CONFIG', 'SET', 'cluster-node-timeout', 1000)
    wait_for(lambda: all(b'master,fail ' in node.call('CLUSTER', 'NODES') for node in pair.source.nodes), 'the shard has failed')
    run(DUNLIN_CLI, '--cluster', 'fix', pair.seed(), '--cluster-fix-with-unreachable-masters', '--cluster-fix-coverage',
        '--cluster-yes')


@pytest.mark.parametrize('follower', ['runs', pytest.param('is down', marks=pytest.mark.deep)])
def test_a_lost_shard_halts_the_link_and_its_keys_are_copied_back(lab, follower):
    with make_pair(lab, (3, 0), (2, 0)) as pair:
        pair.follow()
        pair.assert_equal()
        kept = picture(pair.standby)
        if follower == 'is down':
            pair.kill()
        lose_shard(pair)
        if follower == 'is down':
            pair.follow()
        expect_halt(pair, kept)
        assert halted_slots(pair) == 5461 and pair.follow().wait(30) == 1
        assert copy_back(pair).returncode == 0 and halted_slots(pair) == 0
        pair.follow()
        pair.assert_equal()
        assert picture(pair.source) == kept


def cut_power(pair, files):
    """The source's node starts from the files that it had before its last writes."""
    node = pair.source.nodes[0]
    pair.follow()
    pair.assert_equal()
    if files == 'dump':
        node.call('SAVE')
    else:
        shutil.copytree(f'{node.folder}/appendonlydir', f'{node.folder}/old')
    write(pair.source)
    call_all(pair.source, [['SET', 'late', 1]])
    pair.assert_equal()
    kept = picture(pair.standby)
    node.kill()
    if files == 'aof':
        shutil.rmtree(f'{node.folder}/appendonlydir')
        shutil.move(f'{node.folder}/old', f'{node.folder}/appendonlydir')
    node.start()
    return kept


def test_after_a_start_from_an_older_dump_the_operator_says_which_values_count(lab):
    with make_pair(lab) as pair:
        kept = cut_power(pair, 'dump')
        expect_halt(pair, kept)
        older = picture(pair.source)
        done = copy_back(pair)
        assert done.returncode == 1 and 'with other values' in done.stdout
        assert copy_back(pair, '--cluster-restore-on-conflict', 'replace', '--plan').returncode == 0
        assert pair.run('accept-loss', '--plan').returncode == 0
        assert picture(pair.source) == older and halted_slots(pair) > 0
        assert copy_back(pair, '--cluster-restore-on-conflict', 'replace').returncode == 0
        pair.follow()
        pair.assert_equal()
        assert picture(pair.source) == kept


@pytest.mark.deep
@pytest.mark.parametrize('binary', [None, REDIS_SERVER], ids=['dunlin', 'redis'])
@pytest.mark.parametrize('files', ['dump', 'aof'])
@pytest.mark.parametrize('choice', ['accept-loss', 'promote'])
def test_a_start_from_older_files_halts_the_link(lab, binary, files, choice):
    with make_pair(lab, options={'appendonly': 'yes' if files == 'aof' else 'no'}, binary=binary) as pair:
        kept = cut_power(pair, files)
        expect_halt(pair, kept)
        done = pair.run(choice, '--json')
        if choice == 'promote':
            assert json.loads(done.stdout.splitlines()[-1])['incomplete_slots'] == [] and picture(pair.standby) == kept
        else:
            pair.follow()
            pair.assert_equal()
            assert picture(pair.standby) != kept and 'a loss at the source was accepted' in pair.log.read_text()


@pytest.mark.deep
def test_a_cache_accepts_a_loss_by_itself(lab):
    with make_pair(lab) as pair:
        follower = pair.follow('--cluster-accept-loss')
        pair.assert_equal()
        pair.source.nodes[0].restart()
        wait_for(lambda: picture(pair.standby) == {}, 'the standby is empty, too')
        assert follower.poll() is None and "takes the source's state" in pair.log.read_text()


@pytest.mark.deep
def test_one_server_gets_its_keys_and_functions_back(lab):
    with Pair(lab, Server(lab, binary=REDIS_SERVER), make_cluster(lab, 2, 0, {**PATIENT, 'cluster-databases': 4})) as pair:
        source = pair.source.nodes[0]
        with source.connect() as client:
            client.call_all([['FUNCTION', 'LOAD', LIBRARY], ['SET', 'a', 1, 'EX', 9999], ['SELECT', 3], ['SADD', 'b', 'x']])
        pair.follow()
        pair.assert_equal()
        wait_for(lambda: all(node.call('FUNCTION', 'LIST') for node in pair.standby.nodes), 'the library has come')
        kept = picture(pair.standby)
        source.restart()
        expect_halt(pair, kept)
        assert copy_back(pair).returncode == 0
        assert picture(pair.source) == kept and source.call('FCALL', 'f', 0) == 7


@pytest.mark.deep
def test_a_slot_that_is_assigned_without_its_keys_halts_the_link(lab):
    with make_pair(lab, (2, 0), options={'cluster-metadata-log': 'no'}) as pair:
        pair.follow()
        pair.assert_equal()
        kept, slot = picture(pair.standby), slot_of('a')
        taker = next(node for node in pair.source.nodes if node is not pair.source.owner_of(slot))
        taker.call('CLUSTER', 'SETSLOT', slot, 'NODE', taker.id)
        taker.call('CLUSTER', 'BUMPEPOCH')
        expect_halt(pair, kept)
        assert halted_slots(pair) == 1


def fail_over_twice(cluster):
    for _ in range(2):
        replica = cluster.replica_of(cluster.primaries()[0])
        replica.call('CLUSTER', 'FAILOVER')
        wait_for(lambda: cluster.primaries() == [replica], 'the replica has taken over')
        cluster.wait_ok()
        cluster.wait_links()


def remove_shard(cluster):
    node = cluster.nodes.pop()
    run(DUNLIN_CLI, '--cluster', 'del-node', cluster.nodes[0].address, node.id, '--cluster-drain', '--cluster-yes')
    node.kill()


def crash(cluster):
    write(cluster)
    cluster.nodes[0].restart()


def let_backlog_expire(cluster):
    cluster.nodes[0].call('CONFIG', 'SET', 'repl-backlog-ttl', 1)
    wait_for(lambda: cluster.nodes[0].info('replication')['repl_backlog_active'] == '0', 'the backlog has expired')


def move_by_key(cluster):
    move_slot(cluster, slot_of('a'), False)


@pytest.mark.parametrize('event, shape, binary', [
    (fail_over_twice, (1, 1), None), (crash, (1, 0), None), *(pytest.param(*case, marks=pytest.mark.deep) for case in [
        (remove_shard, (3, 0), None), (let_backlog_expire, (1, 0), None), (move_by_key, (2, 0), None),
        (crash, (1, 0), REDIS_SERVER), (let_backlog_expire, (1, 0), REDIS_SERVER), (move_by_key, (2, 0), REDIS_SERVER)])])
def test_what_loses_nothing_halts_nothing_although_the_follower_has_missed_it(lab, event, shape, binary):
    with make_pair(lab, shape, options={'appendonly': 'yes'}, binary=binary) as pair:
        pair.follow()
        pair.assert_equal()
        pair.kill()
        event(pair.source)
        pair.source.wait_ok()
        write(pair.source)
        pair.follow()
        pair.assert_equal()


def test_copy_back_refuses_before_it_changes_anything(lab):
    with Pair(lab, Server(lab), make_cluster(lab, 2, 0, PATIENT)) as pair:
        source, (owner, other) = pair.source.nodes[0], pair.standby.nodes
        source.call('FUNCTION', 'LOAD', LIBRARY)
        source.call('SET', 'a', 1)
        pair.follow()
        pair.assert_equal()
        wait_for(lambda: all(node.call('FUNCTION', 'LIST') for node in pair.standby.nodes), 'the library has come')
        kept = picture(pair.standby)
        pair.kill()
        source.restart().call('FUNCTION', 'LOAD', LIBRARY.replace('7', '6'))
        pair.follow()
        expect_halt(pair, kept)

        def expect_refusal(done, cause):
            assert done.returncode == 1 and cause in done.stdout + done.stderr
            assert halted_slots(pair) > 16000 and source.call('DBSIZE') == 0

        expect_refusal(copy_back(pair), 'library l with other code')
        expect_refusal(pair.run('copy-back', '--cluster-from', owner.address, check=False), 'the standby itself')
        owner.call('CLUSTER', 'SETSLOT', 7, 'MIGRATING', other.id)
        expect_refusal(copy_back(pair, '--cluster-restore-on-conflict', 'replace'), 'open or moving')
        expect_refusal(pair.run('accept-loss', check=False), '(open-slot)')
        owner.call('CLUSTER', 'SETSLOT', 7, 'STABLE')
        assert copy_back(pair, '--cluster-restore-on-conflict', 'replace').returncode == 0
        assert picture(pair.source) == kept and source.call('FCALL', 'f', 0) == 7
