"""JSON writes of a source that is Redis get the result that they had in its version."""
import pytest

from harness import REDIS_SERVER
from resp import ReplyError, encode, slot_of
from standby_pair import Pair, make_cluster
from test_standby import PATIENT, position_of


def test_a_sum_in_an_array_of_floats_follows_the_version_of_the_source(lab):
    # Redis replicates a command under the name that it was sent with, so two list commands stand in for the module's.
    as_module = {**PATIENT, 'rename-command': ['RPUSH JSON.SET', 'LPUSH JSON.NUMINCRBY']}
    with Pair(lab, make_cluster(lab, 1, 0, as_module, binary=REDIS_SERVER), make_cluster(lab, 1, 0, PATIENT)) as pair:
        source, standby, slot = pair.source.nodes[0], pair.standby.nodes[0], slot_of('k')
        writes = [('JSON.SET', 'k', '$', '[0.0,0.0]'), ('JSON.NUMINCRBY', 'k', '$[0]', '19.99')]
        pair.follow()
        pair.wait_current()
        for words in writes:
            source.call(*words)
        pair.wait_current()
        is_typed = [int(part) for part in source.info('server')['redis_version'].split('.')] >= [8, 4]
        assert standby.call('JSON.GET', 'k', '[0]') == (b'19.984375' if is_typed else b'19.99')
        pair.kill()
        standby.call('CLIENT', 'KILL', 'TYPE', 'normal')

        def apply(*effects):
            position, text = position_of(standby, slot), b''.join(encode(*words) for words in effects)
            standby.call('STANDBY', 'APPLY', 'k', f'{slot}-{slot}', position, position, 'KEEP', text)

        apply(('ORIGIN', '8.8.0'), *writes)
        assert standby.call('JSON.GET', 'k', '[0]') == b'19.984375'
        with pytest.raises(ReplyError, match='PARTIAL.*version is unknown'):
            apply(*writes)
