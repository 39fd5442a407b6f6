"""A standby runs the compaction rules of its source."""
from forwarding import forwarding_cluster, keys_in, plain
from resp import slot_of
from standby_pair import Pair, make_cluster
from test_compare import compare
from test_standby import PATIENT
from time_series import send, with_rule
from tls_mode import PLAIN

LOW = keys_in((0, 5000), 2)


def test_a_standby_runs_the_rules(lab):
    source = forwarding_cluster(lab, 3, 0, {**PLAIN, **PATIENT})
    with Pair(lab, source, make_cluster(lab, 2, 0, {**PLAIN, **PATIENT})) as pair, plain(source.nodes[0]) as client:
        first, sums = with_rule(client, LOW[0])
        pair.follow()
        pair.wait_current()
        copied = pair.copied_slots()
        second, _ = with_rule(client, LOW[1])
        send(client, f'TS.MADD {first} 12 1 {second} 12 1 {first} 2 1', f'RENAME {sums} {sums}2', f'TS.INCRBY {second} 1')
        pair.wait_current()
        assert pair.copied_slots() == copied and not compare(pair.standby.nodes[0], source.nodes[0])[0]
        pair.run('promote', '--cluster-force')
        assert send(pair.standby.owner_of(slot_of(first)), f'TS.ADD {first} 20 1', f'TS.RANGE {sums}2 - +') == [
            [0, b'6'], [10, b'1']]
