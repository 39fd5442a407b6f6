"""Keys that a writable replica's clients create: only the replica itself can delete them when they expire."""
import time

import pytest

from harness import is_stand_in, wait_for

OPTIONS = {'repl-diskless-sync-delay': 0, 'enable-debug-command': 'yes'}


@pytest.fixture
def pair(lab, workers):
    primary = lab.node(OPTIONS, workers=workers)
    replica = lab.node({**OPTIONS, 'replica-read-only': 'no'}, workers=workers)
    primary.call('SET', 'base', '1')
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: replica.call('EXISTS', 'base') and replica.info('replication')['master_link_status'] == 'up', 'linked')
    return primary, replica


def sizes(node):
    with node.connect() as connection:
        found = []
        for db in (0, 3):
            connection.call('SELECT', db)
            found.append(connection.call('DBSIZE'))
        return found


def tracked(node):
    return int(node.info('stats')['slave_expires_tracked_keys'])


def test_they_go_when_they_are_over(clock, pair):
    _, replica = pair
    with clock.stopped():
        with replica.connect() as connection:
            for db in (0, 3):
                connection.call('SELECT', db)
                connection.call('SET', 'set', '1', 'PX', 100)
                connection.call('RPUSH', 'given', 'a', 'b')
                connection.call('PEXPIRE', 'given', 100)
                connection.call('SET', 'asked', '1')
                connection.call('GETEX', 'asked', 'PX', 100)
                connection.call('SET', 'first', '1', 'PX', 100)
                connection.call('RENAME', 'first', 'renamed')
                connection.call('COPY', 'renamed', 'copied')
                connection.call('RESTORE', 'restored', 100, connection.call('DUMP', 'asked'))
                connection.call('EVAL', "redis.call('SET', KEYS[1], 'x', 'PX', 100)", 1, 'scripted')
                connection.call('SET', 'kept', '1', 'PX', 100)
                connection.call('PERSIST', 'kept')
        assert tracked(replica) > 0
    wait_for(lambda: sizes(replica) == [2, 1], 'what is over has gone')
    wait_for(lambda: tracked(replica) == 0, 'nothing is remembered')


@pytest.mark.skipif(is_stand_in(), reason='a real server keeps them')
def test_fields_go_when_they_are_over(clock, pair):
    primary, replica = pair
    primary.call('DEBUG', 'SET-ACTIVE-EXPIRE', '0')
    primary.call('HSETEX', 'of the primary', 'PX', 100, 'FIELDS', 1, 'a', 1)
    primary.call('HSETEX', 'both', 'PX', 100000, 'FIELDS', 1, 'a', 1)
    primary.wait_replicated(replica)
    with replica.connect() as connection:
        with clock.stopped():
            connection.call('HSETEX', 'made', 'PX', 300, 'FIELDS', 2, 'a', 1, 'b', 2)
            connection.call('HSET', 'made', 'c', 3)
            connection.call('HPEXPIRE', 'made', 600, 'FIELDS', 1, 'b')
            connection.call('COPY', 'made', 'copied')
            connection.call('RENAME', 'copied', 'renamed')
            connection.call('RESTORE', 'restored', 0, connection.call('DUMP', 'made'))
            connection.call('HSETEX', 'gone', 'PX', 300, 'FIELDS', 1, 'a', 1)
            connection.call('PEXPIRE', 'gone', 100000)
            connection.call('HSETEX', 'both', 'PX', 300, 'FIELDS', 1, 'b', 2)
            connection.call('HSETEX', 'kept', 'PX', 300, 'FIELDS', 1, 'a', 1)
            connection.call('HPERSIST', 'kept', 'FIELDS', 1, 'a')
        for key in ('made', 'renamed', 'restored'):
            wait_for(lambda name=key: connection.call('HLEN', name) == 1, 'only the field without a time is left')
        wait_for(lambda: connection.call('EXISTS', 'gone') == 0, 'nothing is left of it')
        wait_for(lambda: connection.call('HLEN', 'both') == 1, 'the field of the replica is over')
        assert connection.call('HLEN', 'kept') == 1
        assert connection.call('HLEN', 'of the primary') == 1  # Until the primary says so.


@pytest.mark.skipif(is_stand_in(), reason='a real server takes what the primary wrote over its own keys for its own')
def test_the_primary_decides_about_its_own(clock, pair):
    primary, replica = pair
    primary.call('DEBUG', 'SET-ACTIVE-EXPIRE', '0')
    with clock.stopped():
        replica.call('SET', 'taken', 'local', 'PX', 100)
        replica.call('SET', 'longer', 'local', 'PX', 100)
        primary.call('SET', 'taken', 'v', 'PX', 100)
        primary.call('SET', 'longer', 'v')
        primary.call('SET', 'other', 'v', 'PX', 100)
        primary.wait_replicated(replica)
        replica.call('SET', 'own', 'v', 'PX', 100)
    wait_for(lambda: replica.call('DBSIZE') == 4 and replica.call('EXISTS', 'taken', 'other', 'own') == 0, 'own is gone')
    time.sleep(0.1)
    assert replica.call('DBSIZE') == 4  # Hidden, but there until the primary says so.
    assert replica.call('GET', 'longer') == b'v'
    wait_for(lambda: tracked(replica) == 0, 'nothing is remembered')
    primary.call('DEBUG', 'SET-ACTIVE-EXPIRE', '1')
    wait_for(lambda: replica.call('DBSIZE') == 2, 'the primary says so')


def test_a_local_deadline_for_a_key_of_the_primary(pair):
    _, replica = pair
    replica.call('PEXPIRE', 'base', 50)
    wait_for(lambda: replica.call('DBSIZE') == 0, 'it goes here')


def test_changes_of_role_and_of_the_data_set(pair):
    primary, replica = pair
    replica.call('SET', 'before', 'v', 'PX', 200)
    assert replica.call('FLUSHALL') == b'OK'
    assert tracked(replica) == 0 or is_stand_in()
    replica.call('SET', 'flushed', 'v', 'PX', 200)
    replica.call('SET', 'promoted', 'v', 'PX', 200)
    replica.call('REPLICAOF', 'NO', 'ONE')
    wait_for(lambda: replica.call('DBSIZE') == 0, 'a primary deletes all of them')
    replica.call('SET', 'old', 'v', 'PX', 100)
    primary.call('SET', 'more', '1')
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: replica.call('EXISTS', 'more'), 'synchronised anew')
    replica.call('SET', 'own', 'v', 'PX', 100)
    wait_for(lambda: replica.call('DBSIZE') == primary.call('DBSIZE') == 2, 'only the data of the primary stays')


def test_the_log_of_the_replica_knows(lab, workers):
    primary = lab.node(OPTIONS, workers=workers)
    replica = lab.node({**OPTIONS, 'replica-read-only': 'no', 'appendonly': 'yes'}, workers=workers)
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    primary.call('SET', 'base', '1')
    wait_for(lambda: replica.call('EXISTS', 'base') and replica.info('persistence')['aof_rewrite_in_progress'] == '0',
             'the log has begun')
    replica.call('SET', 'own', 'v', 'PX', 50)
    wait_for(lambda: replica.call('DBSIZE') == 1, 'it goes')
    replica.call('SET', 'own', 'anew')
    replica.kill()
    replica.start()
    assert replica.call('GET', 'own') == b'anew'


@pytest.mark.skipif(is_stand_in(), reason='a real server keeps them until its next full synchronisation')
def test_a_restart_from_a_dump_leaves_none_behind(lab, workers):
    primary = lab.node(OPTIONS, workers=workers)
    primary.call('SET', 'base', '1')
    replica = lab.node({**OPTIONS, 'replica-read-only': 'no', 'replicaof': '127.0.0.1 %d' % primary.port}, workers=workers)
    wait_for(lambda: replica.call('EXISTS', 'base'), 'linked')
    replica.call('SET', 'own', 'v', 'PX', 2000)
    replica.call('SAVE')
    replica.kill()
    replica.start()
    wait_for(lambda: replica.call('DBSIZE') == 1, 'only the data of the primary are there')
    assert replica.call('GET', 'base') == b'1'


@pytest.mark.skipif(is_stand_in(), reason='a real server forgets them')
def test_a_reload_does_not_forget_whose_a_deadline_is(clock, pair):
    _, replica = pair
    with clock.stopped():
        replica.call('SET', 'own', 'v', 'PX', 100)
        replica.call('DEBUG', 'RELOAD')
        assert tracked(replica) == 1
    wait_for(lambda: replica.call('DBSIZE') == 1, 'it goes when it is over')
