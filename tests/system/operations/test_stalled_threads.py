"""The stalls of `scripts/check-deep soak` stop threads, and leave the servers otherwise alone."""
import os
import pathlib

import pytest

from harness import wait_for

pytestmark = [pytest.mark.deep, pytest.mark.real_deadline('it controls the stalls itself'),
              pytest.mark.skipif(os.geteuid() != 0, reason='tracing needs root')]


def has_stalled_thread(node):
    return any('(tracing stop)' in path.read_text() for path in pathlib.Path(f'/proc/{node.process.pid}/task').glob('*/status'))


def test_threads_are_stalled_only_during_a_test(lab, staller):
    node = lab.node()
    staller.begin('a test')
    wait_for(lambda: has_stalled_thread(node), 'a thread is stalled', every=0.01)
    assert staller.end() > 0
    assert not has_stalled_thread(node) and node.call('PING') == b'PONG'


@pytest.mark.parametrize('end, status', [('terminate', 0), ('kill', -9)])
def test_a_signal_reaches_a_stalled_server(lab, staller, end, status):
    node = lab.node()
    staller.begin('a test')
    wait_for(lambda: has_stalled_thread(node), 'a thread is stalled', every=0.01)
    getattr(node.process, end)()
    assert node.process.wait(60) == status
    staller.end()
