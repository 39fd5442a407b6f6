"""Vector sets: replies and dumps recorded from Redis 8.0.6, and what every type has to survive: replicas, files, logs."""
import json
import math
import os
import random
import struct

import pytest

from harness import is_stand_in, wait_for
from recorded import data_path
from resp import ReplyError

pytestmark = pytest.mark.skipif(is_stand_in(), reason='redis-server 7.0 has no vector sets')

FORMS = {'q8': [], 'floats': ['NOQUANT'], 'bits': ['BIN'], 'few-links': ['M', 4]}


def words_of(command):
    return [bytes.fromhex(word['hex']) if isinstance(word, dict) else word for word in command]


def plain(reply):
    """As JSON has it."""
    if isinstance(reply, bytes):
        return reply.decode('latin-1')
    if isinstance(reply, dict):
        return {'map': [[plain(key), plain(value)] for key, value in reply.items()]}
    return [plain(item) for item in reply] if isinstance(reply, list) else reply


def ask(connection, command):
    try:
        return plain(connection.call(*words_of(command)))
    except ReplyError as error:
        return '-%s' % error


def as_number(value):
    try:
        return None if isinstance(value, bool) else float(value)
    except (TypeError, ValueError):
        return None


def is_same(mine, theirs):
    """Equal but for the last digits of calculated numbers."""
    if isinstance(mine, list) and isinstance(theirs, list):
        return len(mine) == len(theirs) and all(map(is_same, mine, theirs))
    if isinstance(mine, dict) and isinstance(theirs, dict):
        return is_same(mine['map'], theirs['map'])
    numbers = as_number(mine), as_number(theirs)
    if None not in numbers and type(mine) is type(theirs):
        return math.isclose(*numbers, rel_tol=1e-5, abs_tol=1e-6)
    return mine == theirs and type(mine) is type(theirs)


@pytest.mark.parametrize('resp', [2, 3])
def test_replies_are_those_of_redis(lab, resp):
    node = lab.node()
    with open(data_path('vector-sets', 'replies.jsonl'), encoding='utf-8') as lines, node.connect() as connection:
        connection.call('HELLO', resp)
        for step in map(json.loads, lines):
            wanted = step.get('reply3', step['reply']) if resp == 3 else step['reply']
            reply = ask(connection, step['cmd'])
            assert is_same(reply, wanted), step['cmd']


def test_ranges_of_names_follow_additions_and_removals(lab):
    node = lab.node()
    chance = random.Random(1)

    def name():
        return bytes(chance.choices(b'\x00ab\xff', k=chance.randint(1, 5)))

    names = set()
    with node.connect() as connection:
        for _ in range(600):
            names.add(added := name())
            connection.call('VADD', 'k', 'VALUES', 2, chance.random(), 1, added)
            if chance.random() < 0.3 and (removed := name()) != added:
                names.discard(removed)
                connection.call('VREM', 'k', removed)
            low, high = sorted([name(), name()])
            low_kind, high_kind, count = chance.choice([b'[', b'(']), chance.choice([b'[', b'(']), chance.randint(1, 200)
            wanted = [each for each in sorted(names) if low <= each <= high and
                      (each, b'(') not in ((low, low_kind), (high, high_kind))]
            assert connection.call('VRANGE', 'k', low_kind + low, high_kind + high, count) == wanted[:count]
        connection.call('VADD', 'k', 'VALUES', 2, 1, 1, '')
        assert connection.call('VRANGE', 'k', '-', '+') == [b'', *sorted(names)]


def test_a_projection_has_a_limit(lab):
    node = lab.node()
    with pytest.raises(ReplyError, match='too large a projection'):
        node.call('VADD', 'k', 'REDUCE', 1 << 24, 'VALUES', 2, 1, 2, 'e')
    assert node.call('EXISTS', 'k') == 0


def vector(rng, dim=16):
    return struct.pack('<%df' % dim, *(rng.gauss(0, 1) for _ in range(dim)))


def fill(node, count=120):
    rng = random.Random(1)
    with node.connect() as connection:
        for key, options in FORMS.items():
            for i in range(count):
                attributes = ['SETATTR', '{"n":%d}' % i] if i % 3 == 0 else []
                connection.call('VADD', key, 'FP32', vector(rng), 'e%d' % i, *options, *attributes)
            for i in range(0, count, 5):
                connection.call('VREM', key, 'e%d' % i)
        connection.call('VADD', 'projected', 'REDUCE', 8, 'FP32', vector(rng), 'e')


def test_dumps_of_redis_are_restored_and_survive(lab):
    node = lab.node({'enable-debug-command': 'yes'})
    with open(data_path('vector-sets', 'dumps.json'), encoding='utf-8') as text:
        dumps = json.load(text)
    for name, dump in dumps.items():
        node.call('RESTORE', name, 0, bytes.fromhex(dump['payload']))
        for element, values in dump['vectors'].items():
            assert is_same(plain(node.call('VEMB', name, element)), values)
        assert node.call('VGETATTR', name, 'e1') == b'{"n":1}'
        # It is a graph that can be changed.
        node.call('VREM', name, 'e1')
        assert node.call('VCARD', name) == 10 and len(node.call('VSIM', name, 'ELE', 'e2')) == 10
    digest = node.call('DEBUG', 'DIGEST')
    for name in dumps:
        node.call('RESTORE', name, 0, node.call('DUMP', name), 'REPLACE')
        node.call('COPY', name, 'copy', 'REPLACE')
        assert len(set(node.call('DEBUG', 'DIGEST-VALUE', name, 'copy'))) == 1
    node.call('DEL', 'copy')
    assert node.call('DEBUG', 'DIGEST') == digest


def test_damaged_dumps_are_refused(lab):
    node = lab.node()
    fill(node, 10)
    payload = node.call('DUMP', 'q8')
    for at in range(0, len(payload), 7):
        with pytest.raises(ReplyError):
            node.call('RESTORE', 'damaged', 0, payload[:at] + bytes([payload[at] ^ 4]) + payload[at + 1:])
    assert node.call('EXISTS', 'damaged') == 0


def test_a_replica_has_the_same_elements(lab):
    primary, replica = (lab.node({'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}) for _ in range(2))
    fill(primary, 60)
    replica.follow(primary)
    fill(primary, 80)  # New vectors for elements that are there, through the stream.
    primary.call('VSETATTR', 'q8', 'e1', '{}')
    primary.wait_replicated(replica)
    assert primary.call('DEBUG', 'DIGEST') == replica.call('DEBUG', 'DIGEST')


@pytest.mark.parametrize('preamble', ['yes', 'no'])
def test_a_log_has_everything_after_a_rewrite(lab, preamble):
    node = lab.node({'enable-debug-command': 'yes', 'appendonly': 'yes', 'aof-use-rdb-preamble': preamble})
    fill(node)
    node.call('PEXPIREAT', 'q8', 4102444800000)
    digest = node.call('DEBUG', 'DIGEST')
    node.call('BGREWRITEAOF')
    wait_for(lambda: node.info('persistence')['aof_rewrite_in_progress'] == '0' and
             any('.2.base' in name for name in os.listdir(os.path.join(node.folder, 'appendonlydir'))), 'the rewrite')
    node.restart()
    assert node.call('DEBUG', 'DIGEST') == digest


def test_a_save_beside_writes_has_the_moment_it_began(lab, workers):
    node = lab.node({'enable-debug-command': 'yes'}, workers=workers)
    fill(node)
    digest = node.call('DEBUG', 'DIGEST')
    node.call('BGSAVE')
    fill(node, 20)
    wait_for(lambda: node.info('persistence')['rdb_bgsave_in_progress'] == '0', 'the save')
    node.kill()
    node.start()
    assert node.call('DEBUG', 'DIGEST') == digest


@pytest.mark.deep_variants('floats', 'bits', 'few-links')
@pytest.mark.parametrize('form', FORMS)
def test_recall_after_removals_updates_and_a_restart(lab, form):
    rng = random.Random(1)
    centres = [[rng.gauss(0, 1) for _ in range(32)] for _ in range(30)]
    node = lab.node()

    def add(connection, name):
        values = struct.pack('<32f', *(value + rng.gauss(0, 0.15) for value in rng.choice(centres)))
        connection.call('VADD', 'set', 'FP32', values, name, *FORMS[form])

    def remove(connection, leaving):
        for name in leaving:
            assert connection.call('VREM', 'set', name) == 1
            names.remove(name)

    def recall(connection):
        """Against a look at all elements. Scores are compared, since many elements may be equally near."""
        hits = 0
        for name in names:
            found, truth = ([float(score) for score in connection.call('VSIM', 'set', 'ELE', name, 'WITHSCORES', *more)[1::2]]
                            for more in ([], ['TRUTH']))
            hits += sum(score >= truth[-1] for score in found)
        return hits / (10 * len(names))

    names = list(range(4000))
    with node.connect() as connection:
        for name in names:
            add(connection, name)
        remove(connection, names[:3400])
        assert recall(connection) > 0.99
        node.call('SAVE')
    node.restart()
    with node.connect() as connection:
        for name in rng.sample(names, 100):
            add(connection, name)
        remove(connection, rng.sample(names, 300))
        assert recall(connection) > 0.99
        assert len(connection.call('VSIM', 'set', 'ELE', names[0], 'COUNT', 1000)) == len(names)
