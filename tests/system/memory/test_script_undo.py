"""A forwarded script runs whole or has no effect, also when its values fill most of the memory limit."""
import pytest

from forwarding import error_of, forwarding_node, join, keys_in, plain
from test_account_bounds import start

RANGES = (0, 11000), (11001, 16383)
OWN, STRAY = [keys_in(slots, 1)[0] for slots in RANGES]
OPTIONS = {'cluster-enabled': 'yes', 'cluster-node-timeout': 600000, 'cluster-ping-interval': 200, 'enable-debug-command': 'yes'}


@pytest.fixture
def nodes(lab):
    return join([start(lab, {**OPTIONS, 'maxmemory-policy': 'noeviction'}), forwarding_node(lab, OPTIONS)], RANGES).nodes


def test_a_value_without_room_for_a_copy_is_put_back(nodes):
    owner, entry = nodes
    for i in range(260):
        owner.call('RPUSH', OWN, *[b'%01000d' % i] * 100)
    script = 'redis.call("LPOP", KEYS[1]) return redis.call("EXISTS", ARGV[1])'
    with plain(entry) as client:
        assert client.call('EVAL', script, 1, OWN, OWN) == 1
        before = owner.call('DEBUG', 'DIGEST')
        assert error_of(client, 'EVAL', script, 1, OWN, STRAY).startswith('ERR Script attempted')
        assert owner.call('DEBUG', 'DIGEST') == before


@pytest.mark.deep
def test_a_script_whose_old_values_find_no_room_has_no_effect(nodes):
    owner, entry = nodes
    for i in range(1, 12001):
        owner.call('SET', '{%s}%d' % (OWN, i), bytes(3000))
    before = owner.call('DEBUG', 'DIGEST')
    with plain(entry) as client:
        script = 'for i = 1, 12000 do redis.call("SETBIT", ARGV[1] .. i, 0, 1) end'
        refusal = error_of(client, 'EVAL', script, 1, OWN, '{%s}' % OWN)
    assert refusal.startswith('OOM The script was undone') and owner.call('DEBUG', 'DIGEST') == before
