"""scripts/tidy_bus.py finds each kind of mistake that it is meant to find."""
import pathlib
import runpy

import pytest

ROOT = pathlib.Path(__file__).parents[3]
RULES = runpy.run_path(str(ROOT / 'scripts/tidy_bus.py'))


def problems_with(path, code):
    sources, readme = RULES['read_sources'](str(ROOT))
    sources[path] += code
    return [text for _, _, text in RULES['check_sources'](sources, readme)]


@pytest.mark.parametrize('path, statement, expected', [
    ('election/voter.c', 'bus->gossip->current_epoch++', 'only clusterbus/gossip/ may write'),
    ('election/voter.c', 'struct own_data *data = &bus->gossip->data', 'only clusterbus/gossip/ may write'),
    ('gossip/pings.c', 'node->liveness.packet_ms = 0', 'only clusterbus/gossip/detector.c may write'),
    ('gossip/pings.c', 'bus->log.status.flags |= 1', 'only clusterbus/agreement/ may write'),
    ('claims/claims.c', 'node->primary->voted_ms = 0', 'only clusterbus/election/ may write'),
    ('receive.c', 'slot_bits_add(bus->slot_state->linked, 1)', 'only clusterbus/slots/ may write'),
    ('election/voter.c', 'use(node->liveness.packet_ms)', 'use a query'),
    ('election/voter.c', 'use(node_is(node, BUS_NODE_FAILED))', 'use node_state'),
    ('election/voter.c', 'use(bus->log.status.generation)', 'use consensus_of'),
    ('election/voter.c', 'bool is_late(struct bus *bus)', 'takes a const bus'),
    ('election/voter.c', 'INVARIANT(99, true)', 'invariant 99'),
])
def test_a_broken_rule_is_the_only_problem(path, statement, expected):
    [problem] = problems_with(path, 'void planted(struct bus *bus, struct node *node) { %s; }\n' % statement)
    assert expected in problem
