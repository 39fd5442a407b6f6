"""A replica's append-only file has the forms that Redis can load, whatever its primary has sent."""
import pathlib

import pytest

from harness import wait_for


@pytest.mark.parametrize('primary_logs', ['no', 'yes'])
def test_a_replica_logs_as_a_primary_would(lab, primary_logs):
    primary = lab.node({'appendonly': primary_logs, 'repl-diskless-sync-delay': 0})
    replica = lab.node()
    replica.follow(primary)
    replica.call('CONFIG', 'SET', 'appendonly', 'yes')
    wait_for(lambda: [replica.info('persistence')['aof_rewrite_' + name] for name in ('scheduled', 'in_progress')] == ['0', '0'],
             'the file is written')
    primary.call('VADD', 'vectors', 'VALUES', 2, 1, 0, 'element')
    primary.call('COPY', 'vectors', 'copy')
    primary.call('EVAL', "redis.call('COPY', 'vectors', 'far', 'DB', 1) redis.call('INCR', 'count')", 0)
    for _ in range(2):
        primary.call('XADD', 'stream', 'IDMP', 'producer', 'message', '*', 'field', 'value')
    primary.wait_replicated(replica)
    replica.stop()
    words = b''.join(path.read_bytes() for path in pathlib.Path(replica.folder).glob('*/*.incr.aof')).split(b'\r\n')
    assert [words.count(name) for name in (b'COPY', b'RESTORE', b'EVAL', b'IIDS-DUPLICATES')] == [0, 2, 1, 1]
    replica.options['appendonly'] = 'yes'
    replica.write_conf()
    replica.start()
    for command in ('VEMB', 'copy', 'element'), ('GET', 'count'), ('XINFO', 'STREAM', 'stream'), ('INFO', 'keyspace'):
        assert replica.call(*command) == primary.call(*command)
