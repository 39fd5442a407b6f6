"""Servers for aarch64, run by qemu-user, work with servers for x86-64. DUNLIN_ARM_BUILD names the cross build."""
import os
import pathlib
import random
import re
import shutil
import signal
import struct
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / 'system'))
import values  # noqa: E402
from harness import DUNLIN_CLI, DUNLIN_SERVER, ROOT, Cluster, Lab, Ports, run, wait_for  # noqa: E402

ARM_BUILD = pathlib.Path(ROOT, os.environ.get('DUNLIN_ARM_BUILD', 'build-arm'))
CPU = 'neoverse-n1'  # With the default one, which has SVE, qemu 7.2 crashes in the C library when pages are large.
OPTIONS = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}
PORTS = Ports()
both_ways = pytest.mark.parametrize('first, second', [('arm', 'x86'), ('x86', 'arm')])


class Machines:
    def __init__(self, lab, page_bytes):
        self.lab, self.page_bytes = lab, page_bytes

    def emulated(self, program):
        path = pathlib.Path(self.lab.folder, os.path.basename(program))
        path.write_text(f'#!/bin/sh\nexec qemu-aarch64 -cpu {CPU} -p {self.page_bytes} "{ARM_BUILD / program}" "$@"\n')
        path.chmod(0o755)
        return str(path)

    def node(self, kind, options=None):
        binary = self.emulated('server/dunlin-server') if kind == 'arm' else DUNLIN_SERVER
        return self.lab.node({**OPTIONS, **(options or {})}, binary=binary, workers=2, start=False).start(timeout=60)


@pytest.fixture(params=[4096, 65536])
def machines(request):
    lab = Lab(PORTS, request.node.name)
    failed_before = request.session.testsfailed
    yield Machines(lab, request.param)
    lab.close(request.session.testsfailed > failed_before)


def digest(node):
    return node.call('DEBUG', 'DIGEST')


def computed(node):
    """Replies that depend on rounding or on the sign of a char, and similarities from the vector code."""
    chance = random.Random(3)
    with node.connect() as connection:
        call = connection.call
        for name in 'ab':
            call('ZADD', name, *[word for i in range(300) for word in (chance.random(), b'\xff\x80%d' % i)])
        call('GEOADD', 'geo', *[word for i in range(200) for word in (chance.uniform(10, 20), chance.uniform(30, 40), i)])
        call('SET', 'bits', chance.randbytes(5000))
        replies = [
            call('ZUNION', 2, 'a', 'b', 'WEIGHTS', 0.1, 1 / 3, 'WITHSCORES'), call('BITCOUNT', 'bits'), call('DUMP', 'bits'),
            call('GEOSEARCH', 'geo', 'FROMLONLAT', 15, 35, 'BYRADIUS', 400, 'km', 'ASC', 'WITHDIST', 'WITHCOORD', 'WITHHASH'),
            [call('GEOSEARCH', 'geo', 'FROMMEMBER', i, 'BYRADIUS', 0, 'km') for i in range(200)],
            call('HINCRBYFLOAT', 'h', 'f', '10.50'), call('HINCRBYFLOAT', 'h', 'f', '0.1'),
            call('KEYS', b'[\x7f-\xff]*'), call('SORT', 'a', 'ALPHA'),
            call('EVAL', 'return {cjson.encode(ARGV[1]), cmsgpack.pack(-3, 1e30), struct.unpack("b", ARGV[1]), 1e30}', 0, 'é')]
        scores = {}
        for form in 'NOQUANT', 'Q8', 'BIN':
            for i in range(20):
                call('VADD', form, 'FP32', struct.pack('<208f', *[chance.uniform(-1, 1) for _ in range(208)]), i, form)
            found = call('VSIM', form, 'ELE', 0, 'WITHSCORES', 'TRUTH', 'COUNT', 20)
            scores.update({(form, name): float(score) for name, score in values.pairs(found).items()})
    return replies, scores


def test_both_compute_the_same(machines):
    (arm_replies, arm_scores), (x86_replies, x86_scores) = computed(machines.node('arm')), computed(machines.node('x86'))
    assert arm_replies == x86_replies
    assert arm_scores == pytest.approx(x86_scores, abs=1e-6)  # Processors without AVX2 add in another order.


@both_ways
def test_a_replica_follows_and_dumps_and_logs_load(machines, first, second):
    primary, replica = machines.node(first, {'appendonly': 'yes'}), machines.node(second)
    values.fill(primary)
    replica.follow(primary, timeout=60)
    values.change(primary, seed=1, count=500)
    primary.call('SET', 'last', 1)

    def is_equal(node):
        wait_for(lambda: digest(node) == digest(primary), f'{node.name} has the data of the primary', 60)
    is_equal(replica)
    replica.stop()

    primary.call('SAVE')
    run(machines.emulated('tools/check/dunlin-check-rdb'), shutil.copy(os.path.join(primary.folder, 'dump.rdb'), replica.folder))
    is_equal(replica.start(timeout=60))
    replica.stop()

    os.remove(os.path.join(replica.folder, 'dump.rdb'))
    shutil.copytree(os.path.join(primary.folder, 'appendonlydir'), os.path.join(replica.folder, 'appendonlydir'))
    replica.options['appendonly'] = 'yes'
    replica.write_conf()
    is_equal(replica.start(timeout=60))


def test_a_mixed_cluster_moves_slots_both_ways_and_fails_over(machines):
    options = {'cluster-enabled': 'yes', 'cluster-node-timeout': 15000}
    arm, x86, other, spare = [machines.node(kind, options) for kind in ('arm', 'x86', 'x86', 'arm')]
    cli = machines.emulated('tools/cli/dunlin-cli')
    run(cli, '--cluster', 'create', arm.address, x86.address, other.address, '--cluster-yes', timeout=120)
    run(DUNLIN_CLI, '--cluster', 'add-node', spare.address, x86.address, '--cluster-slave', '--cluster-master-id', x86.id)
    cluster = Cluster([arm, x86, other, spare])
    cluster.wait_ok()

    # Every length and every place of a hash tag, since each takes its own path to the slot.
    chance = random.Random(1)
    keys = [chance.randbytes(length) for length in range(1, 70) for _ in range(8)]
    keys += [b'x' * at + b'{t}' + b'y' * (length - at) for length in range(12, 32) for at in range(length + 1)]
    with arm.connect() as left, x86.connect() as right:
        slots = {key: left.call('CLUSTER', 'KEYSLOT', key) for key in keys}
        assert slots == {key: right.call('CLUSTER', 'KEYSLOT', key) for key in keys}
    owners = [(first, last, port) for first, last, (_, port, *_), *_ in x86.call('CLUSTER', 'SLOTS')]
    for node in arm, x86, other:
        with node.connect() as connection:
            for key in keys:
                if any(first <= slots[key] <= last and port == node.port for first, last, port in owners):
                    connection.call('SET', key, key)

    def move(source, target, first, last):
        assert source.call('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', first, last, 'NODE', target.id) == b'OK'
        wait_for(lambda: cluster.owner_of(first) is target, 'the slots have moved', 60)
        cluster.wait_ok()
    first, last = next(owner[:2] for owner in owners if owner[2] == other.port)
    move(other, arm, first + 1, last)
    move(arm, x86, first + 1, last)
    x86.wait_replicated(spare, timeout=60)
    spare.call('CLUSTER', 'FAILOVER')
    wait_for(lambda: cluster.owner_of(last) is spare, 'the replica has taken over', 60)
    cluster.wait_ok()
    held = [key for node in (arm, other, spare) for key in node.keys()]
    assert sorted(held) == sorted(set(keys))
    with spare.connect() as connection:
        assert all(connection.call('GET', key) == key for key in keys if first < slots[key] <= last)
    run(cli, '--cluster', 'check', arm.address)


def test_a_crash_report_has_the_registers_and_the_stack(machines):
    node = machines.node('arm')
    with node.connect() as connection:
        connection.send('DEBUG', 'SEGFAULT')
        assert node.process.wait(60) == -signal.SIGSEGV
    report = node.log_text()
    assert all(re.search(rf'^{name} 0x[0-9a-f]{{16}}$', report, re.M) for name in ('x00', 'x30', 'sp', 'pc', 'pstate'))
    assert 'dunlin-server(' in report.split('--- stack')[1]
