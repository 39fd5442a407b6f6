"""Options of commands, of the server and of dunlin-cli that came with Redis 8.2 to 8.8."""
import glob
import os
import signal
import subprocess

import pytest

import harness
import values
from harness import wait_for
from resp import ReplyError


def test_an_older_replica_gets_the_results_of_newer_commands(lab):
    primary, replica = lab.node({'repl-diskless-sync-delay': 0}), lab.redis()
    replica.follow(primary)
    primary.call('ZADD', 'big', *[word for i in range(150) for word in (i, i)])
    for line in ['SET a abc PXAT 4000000000000', 'SET a abd IFNE x KEEPTTL', 'SET b 12 IFDNE 0000000000000000',
                 'SET c 1', 'DELEX c IFNE 2', 'SET u old',
                 'INCREX n BYINT 9 UBOUND 5 SATURATE EX 1000', 'INCREX n BYFLOAT 0.1', 'INCREX m EX 1000', 'INCREX m PERSIST',
                 'SET gone 1', 'INCREX gone PXAT 1', 'BITOP DIFF d a b', 'SET e 1', 'BITOP ONE e none', 'ZADD z 5 1 6 x',
                 'ZUNIONSTORE u 2 z big WEIGHTS 0.1 inf AGGREGATE COUNT', 'SET i old', 'ZINTERSTORE i 2 z none AGGREGATE COUNT']:
        primary.call(*line.split())
    primary.wait_replicated(replica)
    assert values.picture(replica) == values.picture(primary)
    assert replica.info('stats')['unexpected_error_replies'] == '0'


def test_a_wrong_digest_is_the_only_reply_to_set_with_get(lab):
    with lab.node().connect() as connection:
        connection.call('SET', 'k', 'v')
        with pytest.raises(ReplyError, match='16 hexadecimal'):
            connection.call('SET', 'k', 'w', 'IFDNE', 'abc', 'GET')
        assert connection.call('GET', 'k') == b'v'


def test_expired_fields_are_named_in_their_event(lab):
    node = lab.node({'notify-keyspace-events': 'hV'})
    with node.connect() as listener:
        listener.call('SUBSCRIBE', '__subkeyspaceevent@0__:hexpired|h')
        node.call('HSET', 'h', 'stays', 1, 'goes', 2)
        node.call('HPEXPIRE', 'h', 20, 'FIELDS', 1, 'goes')
        assert listener.read()[2] == b'4:goes'


def test_only_writes_count_as_use_for_lrm(lab):
    node = lab.node({'maxmemory-policy': 'allkeys-lrm'})
    node.call('SET', 'k', 'v')
    node.call('RESTORE', 'k', 0, node.call('DUMP', 'k'), 'REPLACE', 'IDLETIME', 5000)
    assert node.call('GET', 'k') == b'v' and node.call('OBJECT', 'IDLETIME', 'k') >= 5000
    node.call('APPEND', 'k', 'w')
    assert node.call('OBJECT', 'IDLETIME', 'k') < 5000


def test_the_size_of_slow_log_entries_can_be_set(lab):
    node = lab.node({'slowlog-log-slower-than': 0, 'slowlog-entry-max-argc': 3, 'slowlog-entry-max-string-len': 5})
    node.call('RPUSH', 'longer-key', 1, 2, 3)
    assert node.call('SLOWLOG', 'GET', 1)[0][3] == [b'RPUSH', b'longe... (5 more bytes)', b'... (3 more arguments)']
    node.call('CONFIG', 'SET', 'slowlog-entry-max-argc', 100)
    node.call('RPUSH', 'k', *range(90))
    assert len(node.call('SLOWLOG', 'GET', 1)[0][3]) == 92
    assert int(node.info('stats')['slowlog_commands_count']) >= 2


def test_a_damaged_end_of_the_log_is_cut_off_up_to_a_size(lab):
    node = lab.node({'appendonly': 'yes', 'aof-load-corrupt-tail-max-size': 10})
    node.call('SET', 'k', 'v')
    node.stop()
    [path] = glob.glob(os.path.join(node.folder, 'appendonlydir', '*incr.aof'))
    size = os.path.getsize(path)
    with open(path, 'ab') as log:
        log.write(b'garbage!!\r\n')
    with pytest.raises(harness.StartFailed):
        node.start()
    os.truncate(path, size + 10)
    node.start()
    assert node.call('GET', 'k') == b'v'
    node.call('SET', 'k', 'w')
    node.restart()
    assert node.call('GET', 'k') == b'w'


def test_settings_of_newer_servers_are_taken_or_refused_with_a_reason(lab):
    node = lab.node()
    for name, value in [('array-slice-size', '1024'), ('array-sparse-kmax', '0'), ('array-sparse-kmin', '0'), ('lookahead', '4'),
                        ('key-memory-histograms', 'no'), ('cluster-slot-stats-enabled', 'cpu net'),
                        ('cluster-slot-stats-enabled', 'yes'),
                        ('cluster-slot-migration-max-archived-tasks', '32'), ('notify-keyspace-events', '$anocKEmSTIV')]:
        node.call('CONFIG', 'SET', name, value)
        assert node.call('CONFIG', 'GET', name)[1] == value.encode()
    node.call('CONFIG', 'SET', 'repl-diskless-load', 'flushdb')
    for name, value, reason in [('array-slice-size', 1000, 'power of two'), ('key-memory-histograms', 'yes', 'keystats'),
                                ('cluster-slot-stats-enabled', 'cpu mem', 'not measured')]:
        with pytest.raises(ReplyError, match=reason):
            node.call('CONFIG', 'SET', name, value)
    with pytest.raises(harness.StartFailed, match='needs tls-cluster'):
        lab.cluster_node({'cluster-bus-port-protected-mode': 'yes', 'tls-cluster': 'no'})


def test_the_cli_names_its_connection_and_measures_recall(lab):
    node = lab.node()
    cli = [harness.DUNLIN_CLI, '-p', str(node.port)]
    assert harness.run(*cli, '--name', 'me', 'CLIENT', 'GETNAME').stdout == 'me\n'
    assert 'no such vector' in harness.run(*cli, '--vset-recall', 'none', check=False).stderr
    for i in range(10):
        node.call('VADD', 'v', 'VALUES', 2, i + 1, 10 - i, i)
    with subprocess.Popen([*cli, '--vset-recall', 'v', '--vset-recall-ele', '2'], stdout=subprocess.PIPE, text=True) as process:
        try:
            wait_for(lambda: 'cmdstat_vsim' in node.info('commandstats'), 'it asks')
            process.send_signal(signal.SIGINT)
            assert 'Average recall:  100.00%' in process.communicate(timeout=30)[0]
        finally:
            process.kill()
