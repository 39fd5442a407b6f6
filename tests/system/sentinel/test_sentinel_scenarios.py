"""Stories: what happens to servers, and what sentinels make of it.

The numbers are those of the acceptance tests in docs/internals/spec/sentinel.md, chapter 18. What needs thousands of runs is in
tests/sentinel_sim/.
"""
import glob
import json
import os
import re
import shutil
import sys
import threading
import time

import pytest

from harness import DUNLIN_SERVER, REDIS_SERVER, ROOT, run, wait_for
from resp import Closed, ReplyError, encode
from test_sentinel import AT_ONCE, NAME, add_sentinel, start_fleet, wait_switched, watch


def flags(sentinel, *words):
    return sentinel.describe(*(words or ('MASTER', NAME)))['flags'].split(',')


def heard(sentinel):
    """Names of its events so far."""
    return [event.decode() for _, event, _ in sentinel.ask('EVENTS', '1024')]


def stays(claim, seconds, what):
    """The claim holds for all of this time."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert claim(), what
        time.sleep(0.1)


def start_one(lab, *lines, **options):
    """A primary, a replica and a sentinel that decides alone."""
    primary = lab.node({**AT_ONCE, **options.pop('primary', {})})
    replica = lab.node({'replicaof': '127.0.0.1 %d' % primary.port, **options.pop('replica', {})})
    sentinel = add_sentinel(lab, watch(primary, 1) + list(lines), **options).start()
    sentinel.ask('DEBUG', 'tilt-trigger', 60000)  # Tests pause it, and TILT mode would keep it from acting.
    wait_for(lambda: sentinel.describe('MASTER', NAME)['num-slaves'] == '1', 'the replica is found')
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica is linked')
    return primary, replica, sentinel


def test_each_acceptance_test_is_there():
    with open(os.path.join(ROOT, 'docs', 'internals', 'spec', 'sentinel.md')) as file:
        wanted = set(re.findall(r'^\| (18\.\d\w?) \|', file.read(), re.MULTILINE))
    found = set()
    for pattern in 'tests/system/sentinel/test_*.py', 'tests/sentinel_sim/*.c', 'server/sentinel/core/*_test.c':
        for path in glob.glob(os.path.join(ROOT, pattern)):
            with open(path) as file:
                found.update(re.findall(r'\b18\.\d\w?\b', file.read()))
    assert len(wanted) > 30 and wanted == found


# -- what happens to nodes and sentinels --

def test_a_primary_that_stands_still_is_replaced_and_follows(lab):
    """18.3b"""
    primary, _, sentinels = start_fleet(lab, [DUNLIN_SERVER] * 3)
    primary.pause()
    port = wait_switched(sentinels, primary)
    primary.resume()
    wait_for(lambda: primary.call('ROLE')[:3] == [b'slave', b'127.0.0.1', port], 'it is told')


def test_a_renamed_ping_is_used(lab):
    """18.3d"""
    primary = lab.redis({'rename-command': 'PING HELLO-THERE'}, start=False)
    primary.spawn(primary.conf_path)
    sentinel = add_sentinel(lab, watch(primary, 1)).start()
    wait_for(lambda: 's_down' in flags(sentinel), 'nobody answers PING')
    assert sentinel.ask('SET', NAME, 'rename-command', 'PING', 'HELLO-THERE') == b'OK'
    wait_for(lambda: 's_down' not in flags(sentinel), 'it answers')


def test_a_wrong_password_is_down(lab):
    """18.3e"""
    primary = lab.node({'requirepass': 'secret'})
    sentinel = add_sentinel(lab, watch(primary, 1) + ['auth-pass %s wrong' % NAME]).start()
    wait_for(lambda: 's_down' in flags(sentinel), 'it is let in nowhere')
    assert sentinel.ask('SET', NAME, 'auth-pass', 'secret') == b'OK'
    wait_for(lambda: 's_down' not in flags(sentinel), 'with the right one it is')


def test_a_replica_that_was_promoted_by_hand_is_turned_back(lab):
    """18.3g"""
    primary, replica, sentinel = start_one(lab)
    replica.call('REPLICAOF', 'NO', 'ONE')
    wait_for(lambda: replica.role() == 'slave', 'it follows again', 40)
    assert '+convert-to-slave' in heard(sentinel)
    assert primary.role() == 'master'


def test_nobody_takes_over_who_must_not(lab):
    """18.3h"""
    primary, replica, sentinel = start_one(lab, replica={'replica-priority': 0})
    name = '127.0.0.1:%d' % replica.port
    wait_for(lambda: sentinel.ask('CANDIDATES', NAME) == [[name.encode(), b'priority-0']], 'it is asked')
    with pytest.raises(ReplyError, match=r'NOGOODSLAVE No suitable replica to promote \(%s priority-0\)' % name):
        sentinel.ask('FAILOVER', NAME)
    primary.kill()
    wait_for(lambda: '-failover-abort-no-good-slave' in heard(sentinel), 'it has tried')
    assert replica.role() == 'slave'
    primary.start()
    wait_for(lambda: flags(sentinel) == ['master'], 'all is well again')


def test_a_minority_does_nothing(lab):
    """18.3k"""
    primary, replicas, sentinels = start_fleet(lab, [DUNLIN_SERVER] * 3)
    for sentinel in sentinels[1:]:
        sentinel.kill()
    primary.kill()
    wait_for(lambda: 's_down' in flags(sentinels[0]), 'it sees that')
    stays(lambda: all(replica.role() == 'slave' for replica in replicas), 3, 'one of three acted alone')
    with pytest.raises(ReplyError, match='NOQUORUM 1 usable Sentinels'):
        sentinels[0].ask('CKQUORUM', NAME)
    for sentinel in sentinels[1:]:
        sentinel.start()
    wait_switched(sentinels, primary)


def test_replicas_are_turned_one_after_the_other(lab):
    """18.3n"""
    primary, replica, sentinel = start_one(lab)
    others = [lab.node({'replicaof': '127.0.0.1 %d' % primary.port}) for _ in range(4)]
    wait_for(lambda: sentinel.describe('MASTER', NAME)['num-slaves'] == '5', 'all are found', 30)
    wait_for(lambda: all(state == b'ok' for _, state in sentinel.ask('CANDIDATES', NAME)), 'all could take over')
    assert sentinel.ask('FAILOVER', NAME) == b'OK'
    port = wait_switched([sentinel], primary)
    followers = [each for each in [primary, replica, *others] if each.port != port]
    wait_for(lambda: all(each.call('ROLE')[2] == port for each in followers), 'all follow', 40)
    wait_for(lambda: '+switch-master' in heard(sentinel), 'the failover ends', 40)
    under_way = 0
    for event in heard(sentinel):
        under_way += (event == '+slave-reconf-sent') - (event == '+slave-reconf-done')
        assert under_way <= 1


@pytest.mark.deep_variants('redis-plain')
@pytest.mark.parametrize('how', [[], ['COORDINATED']], ids=['plain', 'coordinated'])
@pytest.mark.parametrize('binary', [DUNLIN_SERVER, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_a_failover_by_hand_loses_no_write(lab, binary, how):
    """18.3p: A client increments all the time, and asks a sentinel where to when its connection ends."""
    primary, _, sentinels = start_fleet(lab, [DUNLIN_SERVER] * 3, data_binary=binary)
    is_over = threading.Event()
    written, ends = [], []

    def write():
        nodes = {node.port: node for node in lab.nodes}
        connection = None
        while not is_over.is_set():
            try:
                connection = connection or nodes[sentinels[0].address_of_primary()[1]].connect()
                written.append(connection.call('INCR', 'counter'))
            except (ReplyError, OSError, Closed) as problem:
                ends.append(problem)
                connection = None
                time.sleep(0.01)

    writer = threading.Thread(target=write)
    writer.start()
    wait_for(lambda: len(written) > 100, 'the client writes')
    assert sentinels[1].ask('FAILOVER', NAME, *how) == b'OK'
    port = wait_switched(sentinels, primary)
    before = len(written)
    wait_for(lambda: len(written) > before + 100, 'it writes to the new primary')
    is_over.set()
    writer.join()
    heir = next(node for node in lab.nodes if node.port == port)
    assert int(heir.call('GET', 'counter')) >= len(written) and written == sorted(set(written)), ends


def test_an_empty_primary_is_not_followed(lab):
    """18.3t"""
    primary, replica, sentinel = start_one(lab, 'failover-timeout %s 5000' % NAME, primary={'repl-diskless-sync-delay': 0})
    sentinel.ask('SET', NAME, 'down-after-milliseconds', '30000')
    for i in range(100):
        primary.call('SET', 'key:%d' % i, 'x')
    primary.wait_replicated(replica)
    wait_for(lambda: b'keys=100' in sentinel.ask('INFO-CACHE', NAME)[1][0][1], 'the sentinel knows the keys', 20)
    wait_for(lambda: b'keys=100' in sentinel.ask('INFO-CACHE', NAME)[1][1][1], 'those of the replica, too', 20)
    primary.kill()
    primary.start()
    assert primary.call('DBSIZE') == 0
    wait_for(lambda: replica.role() == 'master', 'the one that has the data takes over')
    wait_for(lambda: primary.role() == 'slave' and primary.call('DBSIZE') == 100, 'and gives them back', 30)


@pytest.mark.parametrize('load', ['swapdb', 'flush-before-load'])
def test_a_replica_that_loads_without_a_file_keeps_its_data_for_the_sentinels(lab, load):
    primary, replica, sentinel = start_one(lab, primary={'repl-diskless-sync-delay': 0}, replica={'repl-diskless-load': load})
    sentinel.ask('SET', NAME, 'down-after-milliseconds', '30000')
    wait_for(lambda: replica.call('PUBSUB', 'NUMSUB', '__sentinel__:hello')[1] == 1, 'the replica is watched')
    primary.fill(100, 'x')
    primary.wait_replicated(replica)
    sentinel.pause()
    primary.kill()
    primary.start()
    wait_for(lambda: primary.info('stats')['sync_full'] == '1', 'the replica asks for the empty data set')
    stays(lambda: replica.call('DBSIZE') == 100, 0.5, 'it keeps its keys')
    sentinel.resume()
    wait_for(lambda: replica.role() == 'master', 'it takes over')
    assert replica.call('DBSIZE') == 100


@pytest.mark.parametrize('appendonly', ['no', 'yes'])
def test_new_writes_do_not_hide_that_a_primary_came_back_empty(lab, appendonly):
    primary, replica, sentinel = start_one(lab, primary={'appendonly': appendonly})
    sentinel.ask('SET', NAME, 'down-after-milliseconds', '30000')
    primary.call('SET', 'old', 'x')
    primary.wait_replicated(replica)
    primary.options['repl-diskless-sync-delay'] = 60
    primary.write_conf()
    sentinel.pause()
    primary.kill()
    shutil.rmtree(os.path.join(primary.folder, 'appendonlydir'), ignore_errors=True)
    primary.start()
    primary.call('SET', 'new', 'x')
    sentinel.resume()
    wait_for(lambda: replica.role() == 'master', 'the replica takes over')
    assert replica.call('GET', 'old') == b'x'


def test_a_primary_that_loads_its_append_only_file_stays_the_primary(lab):
    primary, replica, sentinel = start_one(lab, primary={'appendonly': 'yes'})
    sentinel.ask('SET', NAME, 'down-after-milliseconds', '30000')
    primary.fill(100, 'x')
    primary.wait_replicated(replica)
    primary.options['repl-diskless-sync-delay'] = 60
    primary.write_conf()
    primary.restart()
    assert primary.info('persistence')['aof_start_keys_loaded'] == '100'
    run_id = primary.info('server')['run_id']
    wait_for(lambda: sentinel.describe('MASTER', NAME)['runid'] == run_id, 'the sentinel sees the restart')
    stays(lambda: sentinel.describe('MASTER', NAME)['flags'] == 'master' and replica.role() == 'slave', 1.5, 'nothing changes')


def test_many_primaries_that_fail_at_once_are_all_replaced(lab):
    """18.3s: epochs are common to all, so the elections must not disturb each other."""
    pairs = []
    for _ in range(5):
        primary = lab.node(AT_ONCE)
        pairs.append((primary, lab.node({'replicaof': '127.0.0.1 %d' % primary.port})))
    lines = ['monitor m%d 127.0.0.1 %d 2' % (i, primary.port) for i, (primary, _) in enumerate(pairs)]
    lines += ['down-after-milliseconds m%d 1500' % i for i in range(len(pairs))]
    sentinels = [add_sentinel(lab, lines).start() for _ in range(3)]

    def all_say(end):
        rows = [line for each in sentinels for name, line in each.info('sentinel').items() if name.startswith('master')]
        return all(line.endswith(end) for line in rows) and rows
    wait_for(lambda: all_say('slaves=1,sentinels=3'), 'all know all')
    for _, replica in pairs:
        wait_for(lambda each=replica: each.info('replication')['master_link_status'] == 'up', 'the replica is linked')
    for primary, _ in pairs:
        primary.process.kill()
    heirs = {'address=' + replica.address for _, replica in pairs}
    wait_for(lambda: {line.split(',')[2] for line in all_say('sentinels=3')} == heirs, 'all are replaced', 30)


def test_loading_is_no_failure_unless_that_is_wanted(lab):
    """18.3c"""
    primary, replica, sentinel = start_one(lab, primary={'enable-debug-command': 'yes'})
    primary.fill(400, 'x')
    primary.wait_replicated(replica)
    primary.call('SAVE')
    assert sentinel.ask('SET', NAME, 'down-after-milliseconds', '20000') == b'OK'  # A busy machine starts it slowly.
    primary.options['key-load-delay'] = 30000  # 12 s in all.
    primary.write_conf()

    def restart():
        primary.kill()
        primary.spawn(primary.conf_path)
        wait_for(lambda: '+reboot' in heard(sentinel), 'the new process is seen')

    restart()
    stays(lambda: flags(sentinel) == ['master'], 2, 'it lives')
    assert sentinel.ask('SET', NAME, 'master-reboot-down-after-period', '500') == b'OK'
    restart()
    assert wait_switched([sentinel], primary) == replica.port


def test_a_primary_that_was_made_a_replica_is_replaced(lab):
    """18.3f: both follow each other then, and nobody takes writes."""
    primary, replica, sentinel = start_one(lab)
    assert primary.call('REPLICAOF', '127.0.0.1', replica.port) == b'OK'
    assert wait_switched([sentinel], primary) == replica.port
    wait_for(lambda: replica.call('SET', 'k', 'v') == b'OK', 'writes go on')
    wait_for(lambda: primary.call('GET', 'k') == b'v', 'and arrive')


def test_a_replica_that_returns_first_takes_over_at_once(lab):
    """18.3i: nobody was there when the primary died. Others wait for six minutes before they look again."""
    primary, replica, sentinel = start_one(lab)
    sentinel.ask('SET', NAME, 'failover-timeout', '180000')
    replica.kill()
    primary.kill()
    wait_for(lambda: '-failover-abort-no-good-slave' in heard(sentinel), 'there is none')
    replica.start()
    assert wait_switched([sentinel], primary) == replica.port


def test_a_quorum_that_is_too_large_is_never_reached(lab):
    """18.3j"""
    primary, replica, sentinel = start_one(lab)
    assert sentinel.ask('SET', NAME, 'quorum', '3') == b'OK'
    with pytest.raises(ReplyError, match='NOQUORUM 1 usable Sentinels. .*specified quorum for this master'):
        sentinel.ask('CKQUORUM', NAME)
    primary.kill()
    wait_for(lambda: 's_down' in flags(sentinel), 'it is seen')
    stays(lambda: 'o_down' not in flags(sentinel) and replica.role() == 'slave', 1, 'one of three')


def test_a_replica_that_does_not_answer_gets_nothing_handed_over(lab):
    """18.3q: all goes on as before."""
    primary, replica, sentinel = start_one(lab, 'expected-sentinels %s 1' % NAME)
    wait_for(lambda: sentinel.ask('CANDIDATES', NAME)[0][1] == b'ok', 'it could take over')
    replica.pause()
    assert sentinel.ask('FAILOVER', NAME, 'COORDINATED', 'TIMEOUT', '2500') == b'OK'
    wait_for(lambda: '-failover-abort-slave-timeout' in heard(sentinel), 'it gives up')
    assert primary.role() == 'master' and primary.call('SET', 'k', 'v') == b'OK'
    replica.resume()
    wait_for(lambda: replica.call('GET', 'k') == b'v', 'the replica follows still')


def test_a_primary_that_dies_while_it_hands_over_is_replaced(lab):
    """18.3r"""
    primary, replica, sentinel = start_one(lab, 'failover-timeout %s 180000' % NAME)
    wait_for(lambda: sentinel.ask('CANDIDATES', NAME)[0][1] == b'ok', 'it could take over')
    replica.pause()
    assert sentinel.ask('FAILOVER', NAME, 'COORDINATED') == b'OK'
    wait_for(lambda: '+failover-state-wait-promotion' in heard(sentinel), 'the primary was asked')
    primary.kill()
    replica.resume()
    assert wait_switched([sentinel], primary) == replica.port


def test_a_primary_whose_failover_waits_in_vain_keeps_its_role_and_resumes(lab):
    primary, (frozen, _), sentinels = start_fleet(lab, [DUNLIN_SERVER] * 2)
    frozen.pause()
    primary.call('SET', 'before', 1)
    with primary.connect() as writer:
        assert writer.call('FAILOVER', 'TO', '127.0.0.1', frozen.port) == b'OK'
        assert writer.call('SET', 'paused', 1) == b'OK'
    assert primary.info('replication')['master_failover_state'] == 'no-failover' and primary.role() == 'master'
    assert not [sentinel for sentinel in sentinels if '+sdown master' in sentinel.log_text()]


def test_a_pause_of_writes_does_not_make_the_primary_look_silent(lab):
    primary, _, sentinels = start_fleet(lab, [DUNLIN_SERVER] * 2)
    primary.call('CLIENT', 'PAUSE', 8000, 'WRITE')
    offset = primary.info('replication')['master_repl_offset']
    assert primary.call('PUBLISH', '__sentinel__:hello', 'text') >= len(sentinels)
    assert primary.info('replication')['master_repl_offset'] == offset
    assert primary.call('SET', 'key', 1) == b'OK', 'after the pause'
    assert not [sentinel for sentinel in sentinels if '+sdown master' in sentinel.log_text()]


def test_a_primary_whose_forced_failover_hangs_is_replaced_and_follows(lab):
    primary, (frozen, spare), sentinels = start_fleet(lab, [DUNLIN_SERVER] * 2)
    frozen.pause()
    primary.call('SET', 'before', 1)
    primary.wait_replicated(spare)
    with primary.connect() as writer:  # In one packet, so that the write comes before a forced change of role.
        writer.send_raw(encode('FAILOVER', 'TO', '127.0.0.1', frozen.port, 'TIMEOUT', 10, 'FORCE') + encode('SET', 'paused', 1))
        assert writer.read() == b'OK'
        assert wait_switched(sentinels, primary) == spare.port
        wait_for(lambda: primary.info('replication').get('master_port') == str(spare.port), 'the old primary follows', 40)
        with pytest.raises((Closed, ConnectionError)):
            writer.read()
    assert primary.info('replication')['master_failover_state'] == 'no-failover'
    assert spare.call('GET', 'before') == b'1'


@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which('ip'), reason='cables between networks need root and ip')
@pytest.mark.real_kernel('network namespaces')
def test_a_network_that_is_cut_in_two(lab):
    """18.3v: the drill of docs/guides/durability.md, in short. It fails unless, during the cut, the old primary stops taking
    writes and a new one begins. With this lag only a sentinel can stop the old one. tests/sentinel_sim/ checks how soon."""
    script = os.path.join(ROOT, 'scripts', 'split_brain.py')
    options = '--server', DUNLIN_SERVER, '--cut', '3', '--before', '0', '--lag', '3600'
    figures = json.loads(run(sys.executable, script, *options).stdout)
    assert figures['new']['acknowledged by the new primary'] > 0 and figures['new']['of these lost'] == 0, figures


# -- addresses --

def test_a_sentinel_with_a_new_id_or_a_new_address_is_one(lab):
    """18.4b, 18.4c"""
    primary, _, sentinels = start_fleet(lab, [DUNLIN_SERVER] * 2)
    first, second = sentinels
    identity = second.ask('MYID')
    second.stop()
    with open(second.conf_path) as file:
        text = file.read()
    moved = add_sentinel(lab, [])
    with open(moved.conf_path, 'w') as file:
        file.write(text.replace('port %d' % second.port, 'port %d' % moved.port, 1))
    moved.start()
    assert moved.ask('MYID') == identity
    only = lambda: first.describe('SENTINELS', NAME)
    wait_for(lambda: [each['port'] for each in only()] == [str(moved.port)], 'it is known at its new address')
    moved.stop()
    with open(moved.conf_path, 'w') as file:
        file.write('\n'.join(line for line in text.replace(str(second.port), str(moved.port)).splitlines() if 'myid' not in line))
    moved.start()
    wait_for(lambda: [each['name'] for each in only()] == [moved.ask('MYID').decode()], 'the old identity is gone')


def test_names_are_turned_on_and_off(lab):
    """18.4d"""
    primary = lab.node()
    sentinel = add_sentinel(lab, ['monitor %s 127.0.0.1 %d 1' % (NAME, primary.port)]).start()
    monitor = 'MONITOR', 'named', 'localhost', str(primary.port), '1'
    with pytest.raises(ReplyError, match='ERR Invalid IP address or hostname specified'):
        sentinel.ask(*monitor)
    assert sentinel.ask('CONFIG', 'SET', 'resolve-hostnames', 'yes') == b'OK'
    assert sentinel.ask(*monitor) == b'OK'
    shown = lambda: sentinel.ask('GET-MASTER-ADDR-BY-NAME', 'named')[0]
    assert shown() in (b'127.0.0.1', b'::1')
    assert sentinel.ask('CONFIG', 'SET', 'announce-hostnames', 'yes') == b'OK'
    assert shown() == b'localhost'
    assert sentinel.ask('CONFIG', 'SET', 'announce-hostnames', 'no') == b'OK'
    assert shown() in (b'127.0.0.1', b'::1')


def test_a_port_of_zero_is_never_connected(lab):
    """18.4a"""
    sentinel = add_sentinel(lab, ['monitor %s 127.0.0.1 0 1' % NAME]).start()
    assert sentinel.ask('GET-MASTER-ADDR-BY-NAME', NAME) == [b'127.0.0.1', b'0']
    assert 'disconnected' in flags(sentinel)
