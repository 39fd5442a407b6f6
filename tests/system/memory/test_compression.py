"""compress-values frees memory, and clients, files and replicas see no difference."""
import contextlib
import json
import os
import random
import shutil
import subprocess
import sys

import pytest

import tls_mode
import values
from compat_corpus import write_corpus
from harness import FORCED_COMPRESSION, SYSTEM, wait_for
from resp import encode

ON = {'enable-debug-command': 'yes', 'compress-values': 'yes', 'compress-values-idle-seconds': 1}
OFF = {**ON, 'compress-values': 'no'}
FORCED = {**ON, **FORCED_COMPRESSION}
WORDS = 'order shipped pending invoice customer basket payment refund address delivery parcel warehouse'.split()
KB = 1024
SLOW_S = 90.0


def session(chance):
    return json.dumps({'user': chance.randrange(10 ** 7), 'agent': 'Mozilla/5.0 (Windows NT 10.0; Win64; x64) Chrome/120.0',
                       'token': '%016x' % chance.getrandbits(64), 'roles': ['reader', 'editor'], 'locale': 'en_GB',
                       'history': chance.choices(WORDS, k=12)})


def markup(chance):
    return ('<li class="basket-item highlighted"><a href="/shop/products/%d">Show this product</a> costs '
            '<span itemprop="price">%d</span> including VAT and will be sent within three working days.</li>'
            % (chance.randrange(10 ** 7), chance.randrange(10 ** 4)))


def noise(chance):
    """Random bytes now and then pass for text, and shrink once they are in a dictionary. These repeat too few for that."""
    return (bytes(chance.sample(range(256), 256)) * 2)[:280]


def send_all(node, commands):
    replies = []
    with node.connect(timeout=60.0) as connection:
        for at in range(0, len(commands), 500):
            part = commands[at:at + 500]
            connection.send_raw(b''.join(encode(*command) for command in part))
            replies += [connection.read() for _ in part]
    return replies


def fill(node, count, make=session, prefix='s'):
    chance = random.Random(1)
    send_all(node, [('SET', '%s:%d' % (prefix, i), make(chance)) for i in range(count)])


def figure(node, name):
    return int(node.info('memory')[name])


def wait_compressed(node, count):
    wait_for(lambda: figure(node, 'compression_values') == count, '%d values are compressed' % count, SLOW_S, every=0.2)


def wait_rounds(node, count):
    goal = figure(node, 'compression_rounds') + count
    wait_for(lambda: figure(node, 'compression_rounds') >= goal, 'rounds pass', SLOW_S, every=0.2)


def test_saves_what_it_promised_and_gives_all_back(lab):
    node = lab.node(OFF, workers=2)
    start = figure(node, 'mem_account_data')
    fill(node, 20000)
    plain, pages = figure(node, 'mem_account_data'), figure(node, 'allocator_active')
    assert b'compress-values yes would save' in wait_for(
        lambda: figure(node, 'compression_would_save_bytes') and node.call('MEMORY', 'DOCTOR'), 'there is an estimate')
    promised = figure(node, 'compression_would_save_bytes')
    # Every fifth value stays, so that no page becomes free by itself.
    send_all(node, [('SET', 's:%d' % i, noise(random.Random(i))) for i in range(0, 20000, 5)])
    digest = node.call('DEBUG', 'DIGEST')
    node.call('CONFIG', 'SET', 'compress-values', 'yes')
    wait_compressed(node, 16000)
    wait_for(lambda: figure(node, 'compression_stored_bytes') < figure(node, 'compression_original_bytes') / 3,
             'all use the dictionary', SLOW_S, every=0.2)
    saved = figure(node, 'compression_saved_bytes')
    assert 0.7 < saved / (0.8 * promised) < 1.5
    assert 0.7 < (plain - figure(node, 'mem_account_data')) / saved < 1.3
    if node.info('memory')['mem_allocator'] != 'libc':
        wait_for(lambda: figure(node, 'allocator_active') < pages - saved / 4, 'pages are free', SLOW_S, every=0.2)
    assert b'Compression saves' in node.call('MEMORY', 'DOCTOR')
    assert node.call('DEBUG', 'DIGEST') == digest

    node.call('CONFIG', 'SET', 'compress-values', 'no')
    wait_compressed(node, 0)
    assert node.call('DEBUG', 'DIGEST') == digest
    wait_for(lambda: figure(node, 'compression_dictionaries') == 0, 'the dictionary is freed', SLOW_S)
    wait_for(lambda: figure(node, 'mem_account_compression') < 4 * KB, 'the buffers are freed', SLOW_S)
    node.call('FLUSHALL', 'SYNC')
    wait_for(lambda: abs(figure(node, 'mem_account_data') - start) < 400 * KB, 'data is back at its start')


def test_small_lists_are_compressed_among_others_that_stay_plain(lab):
    node = lab.node(OFF)
    chance = random.Random(3)
    send_all(node, [command for i in range(1500) for command in (
        ('RPUSH', '{one slot}texts:%d' % i, markup(chance), markup(chance)), ('RPUSH', '{one slot}ids:%d' % i, i))])
    digest = node.call('DEBUG', 'DIGEST')
    node.call('CONFIG', 'SET', 'compress-values', 'yes')
    wait_compressed(node, 1500)
    assert node.call('DEBUG', 'DIGEST') == digest
    node.call('CONFIG', 'SET', 'compress-values', 'no')
    wait_compressed(node, 0)
    assert node.call('DEBUG', 'DIGEST') == digest


def test_nobody_notices(lab):
    node = lab.node({**OFF, 'notify-keyspace-events': 'KEA', 'maxmemory-policy': 'allkeys-lfu', 'lfu-decay-time': 0,
                     'lfu-log-factor': 1000000, 'appendonly': 'yes'})
    chance = random.Random(2)
    send_all(node, [
        ('SET', 'string', session(chance) * 3, 'EX', 1000), ('SET', 'blob', ''.join(session(chance) for _ in range(400))),
        ('HSET', 'hash', 'short', 1, 'slim', 'ab' * 100, 'long', session(chance) * 5),
        ('HSETEX', 'timed', 'EX', 1000, 'FIELDS', 1, 'long', session(chance) * 5),
        ('RPUSH', 'list', *[session(chance) for _ in range(200)]), ('RPUSH', 'queue', *[session(chance) for _ in range(9)])])
    node.call('XADD', 'template', '1-1', 'body', session(chance) * 5)
    node.call('RESTORE', 'stream', 0, node.call('DUMP', 'template'))
    node.call('DEL', 'template')
    keys = ['string', 'blob', 'hash', 'timed', 'list', 'queue', 'stream']
    with node.connect() as quiet, node.connect() as watcher, node.connect() as listener:
        def look():
            persistence = node.info('persistence')
            return ([quiet.call(*words, key) for key in keys for words in (['DUMP'], ['OBJECT', 'ENCODING'], ['OBJECT', 'FREQ'],
                                                                           ['PEXPIRETIME'])],
                    persistence['rdb_changes_since_last_save'], persistence['aof_current_size'])

        for connection in quiet, watcher:
            connection.call('CLIENT', 'NO-TOUCH', 'on')
        before, sizes = look(), [quiet.call('MEMORY', 'USAGE', key, 'SAMPLES', 0) for key in keys]
        watcher.call('HELLO', 3)
        watcher.call('CLIENT', 'TRACKING', 'on')
        watcher.call('EXISTS', *keys)
        watcher.call('WATCH', *keys)
        listener.call('PSUBSCRIBE', '*')
        node.call('CONFIG', 'SET', 'compress-values', 'yes')
        wait_for(lambda: all(quiet.call('MEMORY', 'USAGE', key, 'SAMPLES', 0) < size * 0.8 for key, size in zip(keys, sizes)),
                 'each key is smaller', SLOW_S)
        assert look() == before
        assert [watcher.call(*words) for words in (['MULTI'], ['PING'], ['EXEC'])] == [b'OK', b'QUEUED', [b'PONG']]
        assert listener.call('PING') == [b'pong', b'']


@pytest.mark.deep_variants('allkeys-lrm')
@pytest.mark.parametrize('policy', ['noeviction', 'allkeys-lrm'])
def test_hot_values_come_back_and_go_again(lab, policy):
    node = lab.node({**ON, 'maxmemory-policy': policy})
    text = 'hot and cold ' * 100
    send_all(node, [('SET', 'hot', text), ('SET', 'cold', text), ('HSET', 'hash', 'hot', text), ('RPUSH', 'list', text),
                    *[('XADD', 'stream', '%d-1' % i, 'text', text * 4) for i in range(1, 4)]])
    wait_compressed(node, 7)
    with node.connect() as connection:
        def read():
            assert connection.call('GET', 'hot') == connection.call('HGET', 'hash', 'hot') == text.encode()
            assert connection.call('LINDEX', 'list', 0) == text.encode()
            assert connection.call('XRANGE', 'stream', '2-1', '2-1')[0][1][1] == text.encode() * 4
            return connection.call('MEMORY', 'USAGE', 'hot') > len(text) and figure(node, 'compression_values') <= 3

        wait_for(read, 'what is read is expanded', SLOW_S)
    assert node.call('MEMORY', 'USAGE', 'cold') < 200
    wait_compressed(node, 7)


@pytest.mark.real_kernel('priorities of threads')
def test_training_gives_way_to_clients(lab):
    node = lab.node(ON)
    tasks = '/proc/%d/task' % node.process.pid
    wanted = min(19, os.getpriority(os.PRIO_PROCESS, node.process.pid) + 10)
    filled = set()

    def trains_at_low_priority():
        trainings = figure(node, 'compression_trainings')
        if trainings not in filled:  # Other data, in case that a training was missed.
            filled.add(trainings)
            fill(node, 8000, (session, markup)[trainings % 2])
        send_all(node, [('PING',)] * 200)
        for thread in os.listdir(tasks):
            with contextlib.suppress(OSError), open('%s/%s/comm' % (tasks, thread)) as name:
                if name.read() == 'trainer\n':
                    return os.getpriority(os.PRIO_PROCESS, int(thread)) == wanted

    wait_for(trains_at_low_priority, 'a dictionary is trained at a low priority', SLOW_S, every=0.005)
    wait_for(lambda: figure(node, 'compression_trainings') > 0, 'it is put to use', SLOW_S, every=0.2)


def test_dictionaries_follow_the_data(lab):
    node = lab.node(ON)
    fill(node, 1000)
    wait_for(lambda: figure(node, 'compression_trainings') > 0, 'a dictionary is trained', SLOW_S, every=0.2)
    fill(node, 2000, markup, 'm')
    wait_for(lambda: node.call('MEMORY', 'USAGE', 'm:7') <= 64, 'the new data has a dictionary', SLOW_S, every=0.2)
    assert figure(node, 'compression_trainings') > 1
    assert json.loads(node.call('GET', 's:7'))['locale'] == 'en_GB'
    node.call('FLUSHALL', 'ASYNC')
    wait_for(lambda: figure(node, 'compression_dictionaries') == 0, 'the dictionaries are freed', SLOW_S, every=0.2)


def test_random_bytes_cost_nothing(lab):
    node = lab.node(OFF)
    fill(node, 2000, lambda chance: chance.randbytes(300))
    before = figure(node, 'mem_account_data')
    node.call('CONFIG', 'SET', 'compress-values', 'yes')
    wait_rounds(node, 3)
    assert figure(node, 'compression_values') == figure(node, 'compression_dictionaries') == 0
    assert figure(node, 'mem_account_data') < before + 100 * KB
    wait_for(lambda: figure(node, 'mem_account_compression') < 4 * KB, 'no buffers are kept')


def test_values_do_not_expand_beyond_maxmemory(lab):
    node = lab.node(ON)
    text = b'0123456789' * 10000
    send_all(node, [('SET', i, text) for i in range(100)])
    wait_compressed(node, 100)
    limit = figure(node, 'mem_account_data') + 3000 * KB
    node.call('CONFIG', 'SET', 'maxmemory', limit, 'maxmemory-policy', 'allkeys-lru', 'compress-values', 'no')
    wait_rounds(node, 2)
    assert 50 < figure(node, 'compression_values') < 100 and figure(node, 'mem_account_data') < limit
    assert node.call('MGET', *range(100)) == [text] * 100
    node.call('CONFIG', 'SET', 'maxmemory', 0)
    wait_compressed(node, 0)


def test_data_that_fits_only_compressed_is_loaded_whole(lab):
    primary = lab.node({**OFF, 'repl-diskless-sync-delay': 0})
    send_all(primary, [('SET', i, b'%10d' % i * 10000) for i in range(300)])
    replica = lab.node({**ON, 'maxmemory': '16mb', 'maxmemory-policy': 'allkeys-lru', 'replica-ignore-maxmemory': 'no',
                        'compress-values-idle-seconds': 1000})
    replica.follow(primary, timeout=SLOW_S)
    assert figure(replica, 'compression_values') == 300
    replica.call('REPLICAOF', 'NO', 'ONE')
    replica.call('SAVE')
    replica.restart()
    assert replica.call('DEBUG', 'DIGEST') == primary.call('DEBUG', 'DIGEST')
    assert figure(replica, 'mem_account_data') < 8000 * KB


def test_a_log_that_fits_only_compressed_is_loaded_whole(lab):
    node = lab.node({**OFF, 'appendonly': 'yes', 'auto-aof-rewrite-percentage': 0})
    send_all(node, [('SET', i, b'%10d' % i * 10000) for i in range(300)] + [('APPEND', i, 'x') for i in range(0, 300, 7)] +
             [('RPUSH', 'list', b'%10d' % i * 100) for i in range(9000)])
    digest = node.call('DEBUG', 'DIGEST')
    node.stop()
    node.options.update({**ON, 'maxmemory': '16mb', 'maxmemory-policy': 'allkeys-lru', 'compress-values-idle-seconds': 1000})
    node.write_conf()
    node.start()
    for _ in range(2):
        node.call('SET', 'evicts', 'if over the limit')
        node.call('DEL', 'evicts')
        assert node.call('DEBUG', 'DIGEST') == digest
        node.call('DEBUG', 'LOADAOF')


def test_a_command_reads_many_compressed_values_at_once(lab):
    node = lab.node(FORCED)
    keys = ['bits:%d' % i for i in range(8)]
    send_all(node, [('SET', key, bytes([1 << i]) * 100) for i, key in enumerate(keys)])
    assert figure(node, 'compression_values') == 8
    node.call('BITOP', 'OR', 'all', *keys)
    assert node.call('GET', 'all') == b'\xff' * 100


@pytest.mark.parametrize('depth', [0, 1])
def test_lists_and_streams_have_the_same_blocks(lab, depth):
    """Inserts, replacements and removals split and join blocks, which DUMP shows."""
    options = {'list-max-listpack-size': 6, 'list-compress-depth': depth, 'stream-node-max-entries': 4}
    plain, forced = lab.node({**options, 'compress-values': 'no'}), lab.node({**options, **FORCED})
    chance = random.Random(depth)
    commands = []
    for i in range(1, 1200):
        word, other = (chance.choice(WORDS) * chance.choice([1, 9, 9, 200]) for _ in range(2))
        some_id = '%d-0' % chance.randrange(i)
        commands += [chance.choice([
            ('LPUSH', 'list', word, other), ('RPUSH', 'list', word, other), ('LPOP', 'list'), ('RPOP', 'list'),
            ('LINSERT', 'list', chance.choice(['BEFORE', 'AFTER']), word, other), ('LREM', 'list', chance.randrange(-2, 3), word),
            ('EVAL', "return redis.pcall('LSET', KEYS[1], ARGV[1], ARGV[2]) and 1", 1, 'list', chance.randrange(-30, 30), word),
            ('LMOVE', 'list', 'list', 'LEFT', 'RIGHT'), ('LRANGE', 'list', chance.randrange(20), 25),
            ('XADD', 'stream', '%d-0' % i, word, other), ('XADD', 'stream', 'MAXLEN', 60, '%d-0' % i, 'f', word),
            ('XDEL', 'stream', some_id), ('XTRIM', 'stream', 'MINID', i // 3), ('XREVRANGE', 'stream', some_id, '-', 'COUNT', 9),
            ('COPY', chance.choice(['list', 'stream']), 'copy', 'REPLACE'), ('DUMP', chance.choice(['list', 'stream', 'copy']))])]
    assert send_all(forced, commands) == send_all(plain, commands)
    assert figure(forced, 'compression_values') > 10
    forced.call('FLUSHALL', 'SYNC')
    assert figure(forced, 'compression_values') == figure(forced, 'compression_stored_bytes') == 0


def test_saves_and_replicas_see_nothing_of_it(lab):
    node = lab.node({**FORCED, 'repl-diskless-sync-delay': 0}, workers=4)
    replica = lab.node({**OFF, 'replicaof': '127.0.0.1 %d' % node.port}, start=False)
    values.fill(node)
    send_all(node, [('SET', 'text', 'a huge text ' * 80000)])
    digest = node.call('DEBUG', 'DIGEST-VALUE', 'text')
    node.call('DEBUG', 'MOVE-VALUES', 1)
    node.call('CONFIG', 'SET', 'rdb-key-save-delay', 100)
    node.call('BGSAVE')
    node.call('APPEND', 'text', 'after the save began')
    replica.start()
    values.change(node, 1, count=500)
    node.call('CONFIG', 'SET', 'rdb-key-save-delay', 0)
    node.call('DEBUG', 'MOVE-VALUES', 0)
    wait_for(lambda: node.info('persistence')['rdb_bgsave_in_progress'] == '0', 'the dump is written', SLOW_S)
    restored = lab.node(OFF, folder=node.folder + '-copy', start=False)
    shutil.copy(os.path.join(node.folder, 'dump.rdb'), restored.folder)
    assert restored.start().call('DEBUG', 'DIGEST-VALUE', 'text') == digest
    wait_for(lambda: replica.call('DEBUG', 'DIGEST') == node.call('DEBUG', 'DIGEST'), 'both hold the same', SLOW_S, every=0.5)


def test_a_sample_of_the_recorded_replies_is_given(lab, tmp_path):
    """`scripts/check-deep compression` replays all of them."""
    node = lab.node(FORCED_COMPRESSION, by_arguments=True)
    corpus = str(tmp_path / 'corpus')
    write_corpus(node, ['encoding', 'hll'], corpus)
    replay = os.path.join(SYSTEM, 'replay.py')
    done = subprocess.run([sys.executable, replay, '--port', str(node.port), '--corpus', corpus], capture_output=True, text=True,
                          timeout=280, env=tls_mode.environment())
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-2000:]
