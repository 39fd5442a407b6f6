"""Options that are given twice, or with others that contradict them: redis 7.0 and valkey 9.1 agree about each."""
import pytest

from resp import ReplyError

ANSWERS = [
    ('SET k v IFEQ a IFEQ a', 'ERR syntax error'),
    ('SET k v IFEQ a NX', 'ERR syntax error'),
    ('SET k v NX NX', None),
    ('SET k v EX 9 PX 9', 'ERR syntax error'),
    ('XGROUP CREATE x g 0 ENTRIESREAD 1 ENTRIESREAD 1', "ERR unknown subcommand or wrong number of arguments for 'CREATE'. Try XGROUP HELP."),
    ('XGROUP SETID x h 0 ENTRIESREAD 1 ENTRIESREAD 1', "ERR unknown subcommand or wrong number of arguments for 'SETID'. Try XGROUP HELP."),
    ('GEOSEARCH geo FROMMEMBER far FROMMEMBER near BYRADIUS 9 km BYRADIUS 1 km', [b'near']),
    ('GEOSEARCH geo FROMLONLAT 50 50 FROMLONLAT 13 38 BYBOX 900 900 km BYBOX 1 1 km', [b'near']),
    ('GEOSEARCH geo FROMMEMBER near FROMLONLAT 13 38 BYRADIUS 1 km', 'ERR syntax error'),
    ('GEOSEARCH geo FROMMEMBER near BYRADIUS 1 km BYBOX 1 1 km', 'ERR syntax error'),
    ('GeoSearch geo BYRADIUS 1 km ASC DESC', 'ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for GeoSearch'),
]


@pytest.fixture
def node(lab):
    node = lab.node()
    node.call('SET', 'k', 'a')
    node.call('XADD', 'x', '1-1', 'f', 'v')
    node.call('XGROUP', 'CREATE', 'x', 'h', 0)
    node.call('GEOADD', 'geo', 13, 38, 'near', 50, 50, 'far')
    return node


@pytest.mark.parametrize('line, answer', ANSWERS, ids=[line for line, _ in ANSWERS])
def test_options_again(node, line, answer):
    try:
        reply = node.call(*line.split())
    except ReplyError as error:
        reply = str(error)
    assert reply == answer
