"""A replica ends its threads before it frees what they use. The stage `sanitize` also sees leaks in the exit status."""
import pytest

from harness import wait_for

OPTIONS = {'enable-debug-command': 'yes', 'repl-diskless-sync-delay': 0}


def assert_ends_cleanly(node):
    node.process.terminate()
    assert node.process.wait(60) == 0


def test_after_several_threads_have_indexed_the_stream(lab):
    primary, replica = lab.node(OPTIONS), lab.node(OPTIONS, workers=4)
    replica.follow(primary)
    primary.call('FT.CREATE', 'notes', 'SCHEMA', 'text', 'TEXT')
    replica.pause()
    with primary.connect() as writer:
        writer.call_all([['HSET', f'note:{i}', 'text', f'word{i}'] for i in range(5000)])
    replica.resume()
    primary.wait_replicated(replica, timeout=60)
    assert_ends_cleanly(replica)


@pytest.mark.parametrize('diskless_load', ['disabled', 'swapdb'])
def test_while_it_loads_a_snapshot(lab, diskless_load):
    primary = lab.node(OPTIONS)
    primary.call('DEBUG', 'POPULATE', 2000)
    replica = lab.node({**OPTIONS, 'repl-diskless-load': diskless_load, 'key-load-delay': 500})
    replica.call('REPLICAOF', '127.0.0.1', primary.port)
    wait_for(lambda: 'Loading DB in memory' in replica.log_text(), 'the load has begun')
    assert_ends_cleanly(replica)
