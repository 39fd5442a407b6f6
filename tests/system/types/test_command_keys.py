"""The keys for which a command is checked, locked and routed are the keys that it uses, however unusual its
arguments are."""
import pytest

from resp import ReplyError

# Words that are no options where they stand, options that come twice, options before those that come first usually.
LINES = {
    'GEORADIUS src 1 1 99 km STORE a STORE b': 'src b',
    'GEORADIUS src 1 1 99 km STOREDIST a COUNT 1 STORE b': 'src b',
    'GEORADIUSBYMEMBER src STORE 99 km STORE STORE': 'src STORE',
    'GEORADIUSBYMEMBER src m 99 km STORE STOREDIST ASC': 'src STOREDIST',
    'GEOSEARCHSTORE d s FROMMEMBER STORE BYRADIUS 1 km STOREDIST': 'd s',
    'XREADGROUP NOACK GROUP g streams streams k >': 'k',
    'XREADGROUP COUNT 1 GROUP streams streams streams k >': 'k',
    'XREADGROUP GROUP g c GROUP g streams streams k >': 'k',
    'XREAD COUNT 1 STREAMS STREAMS a 0 0': 'STREAMS a',
    'SORT l BY STORE GET STORE STORE a STORE b': 'l b',
    'SORT l LIMIT STORE 1 STORE y': 'l y',
    'ZUNIONSTORE d 2 WEIGHTS AGGREGATE WEIGHTS 1 2': 'd WEIGHTS AGGREGATE',
    'LMPOP 2 LEFT COUNT LEFT COUNT 2': 'LEFT COUNT',
    'EVAL script 1 KEYS KEYS': 'KEYS',
}


@pytest.mark.parametrize('line', LINES)
def test_getkeys_names_what_is_touched(lab, line):
    assert b' '.join(lab.node().call('COMMAND', 'GETKEYS', *line.split())).decode() == LINES[line]


def test_a_restricted_user_reaches_no_other_key(lab, workers):
    node = lab.node(workers=workers)
    with node.connect() as admin, node.connect() as user:
        admin.call('XGROUP', 'CREATE', 'k', 'g', '$', 'MKSTREAM')
        admin.call('XADD', 'k', '*', 'card', '4111')
        admin.call('GEOADD', 'streams-places', 1, 1, 'm')
        admin.call('ACL', 'SETUSER', 'u', 'on', 'nopass', '~streams*', '+@all')
        user.call('AUTH', 'u', 'x')
        for line in ('XREADGROUP NOACK GROUP g streams streams k >',
                     'GEORADIUS streams-places 1 1 99 km STORE streams STORE other'):
            with pytest.raises(ReplyError, match='NOPERM'):
                user.call(*line.split())
        assert admin.call('EXISTS', 'other', 'streams') == 0


def test_the_last_store_counts(lab, workers):
    """As in redis-server 7.0, whose COMMAND GETKEYS names the first one."""
    for node in (lab.node(workers=workers), lab.redis()):
        node.call('GEOADD', 'src', 1, 1, 'm')
        assert node.call('GEORADIUS', 'src', 1, 1, 99, 'km', 'STORE', 'a', 'STOREDIST', 'b', 'STORE', 'c') == 1
        assert [node.call('EXISTS', key) for key in 'abc'] == [0, 0, 1]
