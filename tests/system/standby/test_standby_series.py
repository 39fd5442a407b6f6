"""A standby runs the compaction rules of its source."""
import pytest

from forwarding import forwarding_cluster, keys_in, plain
from harness import DUNLIN_CLI, Cluster, run, wait_for
from resp import slot_of
from standby_pair import Pair, make_cluster
from test_compare import compare
from test_standby import PATIENT
from time_series import add_rule, send, with_rule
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


@pytest.mark.parametrize('unsharded', [{}, {'cluster-unsharded-databases': 0}], ids=['sharded', 'unsharded'])
def test_rules_across_slots_follow_or_the_tools_warn(lab, unsharded):
    def add_untagged_rule(key):
        send(server, f'TS.CREATE {key}')
        add_rule(server, key, key + ':sums', 'sum 10')

    server = lab.node({**PLAIN, 'repl-diskless-sync-delay': 0})
    with_rule(server, 'tagged')
    add_untagged_rule('old')
    server.call('SAVE')
    with Pair(lab, Cluster([server]), make_cluster(lab, 1, 0, {**PLAIN, **PATIENT, **unsharded})) as pair:
        node = pair.standby.nodes[0]
        for origin in f'{server.folder}/dump.rdb', server.address:
            done = run(DUNLIN_CLI, '--cluster', 'import', node.address, '--cluster-from', origin, '--cluster-copy')
            assert done.stderr.count("first one of 'old'") == (not unsharded)
            node.call('FLUSHALL')
        pair.follow()
        pair.wait_current()
        add_untagged_rule('new')
        send(server, 'TS.MADD old 1 1 old 11 1 new 1 1 new 11 1')
        pair.wait_current()
        if not unsharded:  # Another thread of the follower prints the warning.
            wait_for(lambda: "first one of 'new'" in pair.log.read_text(), 'the warning')
        for key in 'old', 'new':
            assert (f"first one of '{key}'" in pair.log.read_text()) == (not unsharded)
        assert bool(compare(node, server)[0]) == (not unsharded)
