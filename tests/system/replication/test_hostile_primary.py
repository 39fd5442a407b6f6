"""A primary that sends invalid data at every stage of replication: the replica logs it, tries again and keeps
running."""
import os
import random
import time

import pytest

from fake_primary import ID, FakePrimary
from harness import wait_for
from resp import encode

STAGES = ['ping', 'replconf', 'psync', 'header', 'snapshot', 'stream']


STREAM = b''.join([encode('SELECT', 0), encode('MULTI'), encode('SET', 'k', 'v'), encode('EXEC'),
                   encode('REPLCONF', 'GETACK', '*')])


class MadPrimary(FakePrimary):
    """Speaks the protocol well up to `stage`, then says what `mutate` makes of what belongs there."""

    def __init__(self, stage, seed, snapshot):
        self.stage, self.chance = stage, random.Random(seed)
        super().__init__(snapshot)

    def mutate(self, right):
        kind = self.chance.randrange(6)
        if kind == 0:
            return self.chance.randbytes(self.chance.randrange(1, 4000))
        if kind == 1:
            return right[:self.chance.randrange(len(right) + 1)]
        if kind == 2:
            return b'\r\n' * self.chance.randrange(1, 2000)
        if kind == 3:
            return b'x' * 100000
        wrong = bytearray(right or b'+')
        for _ in range(self.chance.randrange(1, 8)):
            wrong[self.chance.randrange(len(wrong))] = self.chance.randrange(256)
        return bytes(wrong)

    def say(self, connection, stage, right):
        right = STREAM if stage == 'stream' else right
        connection.sendall(self.mutate(right) if stage == self.stage else right)
        return stage != self.stage


@pytest.mark.parametrize('stage', STAGES)
def test_a_replica_survives_what_a_primary_sends(lab, workers, stage):
    node = lab.node({'enable-debug-command': 'yes', 'repl-timeout': 2}, workers=workers)
    node.call('SET', 'a', '1')
    node.call('SAVE')
    with open(os.path.join(node.folder, 'dump.rdb'), 'rb') as dump:
        snapshot = dump.read()
    for seed in range(4):
        primary = MadPrimary(stage, seed, snapshot)
        assert node.call('REPLICAOF', '127.0.0.1', primary.port) == b'OK'
        wait_for(lambda tries=primary: tries.tries >= 1, 'the replica has tried')
        wait_for(lambda: node.call('PING') == b'PONG', 'the replica answers')
        # Refused while the snapshot of another try is being loaded, as in Redis.
        wait_for(lambda: node.call('REPLICAOF', 'NO', 'ONE') == b'OK', 'the replica stops following')
        primary.close()
    assert node.is_running()
    assert node.call('SET', 'after', '1') == b'OK'
    assert node.info('replication')['role'] == 'master'


class DyingPrimary(FakePrimary):
    """Is gone for good as soon as the replica has the whole snapshot, and perhaps more, and loads it."""
    stream = b''

    def say(self, connection, stage, right):
        if self.stream and stage == 'header':  # Behind a mark nothing comes before the replica has answered.
            right = b'$%d\r\n' % len(self.snapshot)
        if self.stream and stage == 'snapshot':
            right = self.snapshot + self.stream
        connection.sendall(right)
        if stage == 'snapshot':
            self.close()
        return stage != 'snapshot'


@pytest.mark.parametrize('load', ['disabled', 'swapdb'])
def test_a_snapshot_that_came_whole_is_loaded_without_its_primary(lab, load):
    """The replica has given its old data up for it, and may be the only one that has the new."""
    node = lab.node({'enable-debug-command': 'yes', 'repl-diskless-load': load})
    node.call('DEBUG', 'POPULATE', '500')
    node.call('SAVE')
    with open(os.path.join(node.folder, 'dump.rdb'), 'rb') as dump:
        snapshot = dump.read()
    node.call('SET', 'old', '1')
    node.call('CONFIG', 'SET', 'key-load-delay', '1000')
    primary = DyingPrimary(snapshot)
    assert node.call('REPLICAOF', '127.0.0.1', primary.port) == b'OK'
    wait_for(lambda: 'Finished with success' in node.log_text(), 'the snapshot is loaded')
    wait_for(lambda: node.call('REPLICAOF', 'NO', 'ONE') == b'OK', 'the replica stops following')
    assert node.call('DBSIZE') == 500 and node.call('EXISTS', 'old') == 0
    assert node.call('SET', 'after', '1') == b'OK'


@pytest.mark.parametrize('load', ['disabled', 'swapdb'])
def test_what_came_behind_a_snapshot_counts_without_the_primary(lab, load, monkeypatch):
    """It was acknowledged to clients of the primary, and the replica may be the only one that has it."""
    node = lab.node({'enable-debug-command': 'yes', 'repl-diskless-load': load})
    node.call('DEBUG', 'POPULATE', '500')
    node.call('SAVE')
    with open(os.path.join(node.folder, 'dump.rdb'), 'rb') as dump:
        snapshot = dump.read()
    node.call('CONFIG', 'SET', 'key-load-delay', '1000')
    writes = [b'*3\r\n$3\r\nSET\r\n$6\r\nn%05d\r\n$1\r\nv\r\n' % i for i in range(5000)]
    whole = b'*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n' + b''.join(writes)
    monkeypatch.setattr(DyingPrimary, 'stream', whole + b'*1\r\n$5\r\nMULTI\r\n' + writes[0].replace(b'n0', b'x0') + b'*3\r\n$3')
    primary = DyingPrimary(snapshot)
    assert node.call('REPLICAOF', '127.0.0.1', primary.port) == b'OK'
    wait_for(lambda: 'Finished with success' in node.log_text(), 'the snapshot is loaded')
    wait_for(lambda: node.call('DBSIZE') == 5500, 'what came behind it is there')
    assert int(node.info('replication')['slave_repl_offset']) == 10 + len(whole)
    assert node.call('REPLICAOF', 'NO', 'ONE') == b'OK'
    assert node.call('EXISTS', 'n04999', 'x00000') == 1


class QuietPrimary(FakePrimary):
    """Sends no PING behind its stream."""

    def say(self, connection, stage, right):
        connection.sendall(right)
        while stage == 'stream' and connection.recv(65536):
            pass
        return True


def test_a_promotion_in_the_middle_of_a_command_keeps_the_order_of_the_stream(lab):
    """Each transaction stops the world, so the promotion mostly finds the link's worker inside a command."""
    empty = lab.node()
    empty.call('SAVE')
    with open(os.path.join(empty.folder, 'dump.rdb'), 'rb') as dump:
        snapshot = dump.read()
    numbers = [b'%04d' % i for i in range(2000)]
    units = [encode('MULTI') + encode('RPUSH', 'list', each) + encode('SWAPDB', 1, 2) + encode('EXEC') for each in numbers]
    for _ in range(5):
        node = lab.node({'worker-threads': 2})
        primary = QuietPrimary(snapshot, b''.join(units), timeout=60)
        with node.connect() as first, node.connect() as second:  # One of them is not on the link's worker.
            first.call('REPLICAOF', '127.0.0.1', primary.port)
            wait_for(lambda: 'Finished with success' in node.log_text(), 'the snapshot is loaded', 30, 0.002)
            wait_for(lambda: node.call('EXISTS', 'list'), 'the stream is applied', 30, 0.002)
            for each in first, second:
                each.send('REPLICAOF', 'NO', 'ONE')
            assert first.read() == second.read() == b'OK'
        primary.close()
        applied = node.call('LRANGE', 'list', 0, -1)
        assert applied == numbers[:len(applied)]
        assert int(node.info('replication')['second_repl_offset']) - 1 == 10 + len(applied) * len(units[0])
        node.stop()


class RashPrimary(FakePrimary):
    """Breaks off its stream, and goes on with it though the replica has asked for everything."""

    def say(self, connection, stage, right):
        is_rash = stage == 'psync' and self.asked[-1] == b'?'
        connection.sendall(b'+CONTINUE\r\n' + STREAM if is_rash else right)
        return not is_rash


def test_a_stream_without_its_beginning_is_not_applied(lab):
    node = lab.node()
    node.call('SET', 'a', '1')
    node.call('SAVE')
    with open(os.path.join(node.folder, 'dump.rdb'), 'rb') as dump:
        primary = RashPrimary(dump.read(), b'*x\r\n')
    assert node.call('REPLICAOF', '127.0.0.1', primary.port) == b'OK'
    wait_for(lambda: 'continues a history that this server does not have' in node.log_text(), 'it is refused')
    assert node.info('replication')['master_link_status'] == 'down'
    assert node.call('EXISTS', 'k') == 0
    primary.close()


def test_data_that_a_broken_snapshot_has_cost_are_no_history(lab):
    """Else others would continue from what this server does not have any more."""
    node = lab.node({'enable-debug-command': 'yes', 'repl-diskless-load': 'disabled', 'appendonly': 'yes'})
    node.call('DEBUG', 'POPULATE', '100')
    node.call('SAVE')
    with open(os.path.join(node.folder, 'dump.rdb'), 'rb') as dump:
        snapshot = dump.read()
    first = DyingPrimary(snapshot)
    node.call('REPLICAOF', '127.0.0.1', first.port)
    wait_for(lambda: node.info('replication')['master_replid'] == ID.decode(), 'the snapshot is loaded')
    second = DyingPrimary(snapshot[:len(snapshot) // 2])
    node.call('REPLICAOF', '127.0.0.1', second.port)
    wait_for(lambda: 'Failed trying to load' in node.log_text(), 'the snapshot is found to be broken')
    wait_for(lambda: node.call('REPLICAOF', 'NO', 'ONE') == b'OK', 'the replica stops following')
    assert node.call('DBSIZE') == 0
    assert ID.decode() not in (node.info('replication')['master_replid'], node.info('replication')['master_replid2'])
    node.call('SET', 'new', '1')
    wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0', 'the log has begun anew')
    node.stop()
    node.start()
    assert node.call('KEYS', '*') == [b'new'], 'nor do they come back'


HUGE = (1 << 40).to_bytes(8, 'big')
ANNOUNCED = {
    'words of a command': (b'', b'*2147483647\r\n$3\r\nDEL\r\n'),
    'a word': (b'', b'*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1099511627776\r\nab'),
    'a string of the snapshot': (b'\x00\x01k\x81' + HUGE + b'ab', b''),
    'a compressed string': (b'\x00\x01k\xc3\x05\x81' + HUGE + b'ab', b''),
    'a list of the snapshot': (b'\x01\x01k\x81' + HUGE + b'\x01a', b''),
    'a hash of the snapshot': (b'\x04\x01k\x81' + HUGE + b'\x01a\x01b', b''),
    'keys of a database': (b'\xfe\x00\xfb\x81' + HUGE + b'\x81' + HUGE, b''),
}


@pytest.mark.parametrize('what', ANNOUNCED)
def test_what_a_primary_announces_takes_no_memory(lab, what):
    inside, stream = ANNOUNCED[what]
    node = lab.node({'repl-timeout': 2, 'rdbchecksum': 'no'})
    primary = FakePrimary(b'REDIS0011' + inside + b'\xff' + b'\x00' * 8, stream)
    node.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: primary.tries >= 2 or int(node.info('replication')['master_repl_offset']) >= 10, 'it has read that')
    time.sleep(0.3 if stream else 0)  # What is incomplete shows nowhere.
    assert node.peak_rss_bytes() < 60 << 20
    primary.close()
