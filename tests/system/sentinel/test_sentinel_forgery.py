"""Hello messages from users who may only publish, and sentinels with passwords that must still find each other."""
import contextlib
import hmac
import socket

import pytest

import tls_mode
from harness import DUNLIN_SERVER, REDIS_SERVER, wait_for
from test_sentinel import AT_ONCE, NAME, add_sentinel, sees_replica, wait_switched, watch

CHANNEL = '__sentinel__:hello'
PUBLISHER = 'publisher on >word &* +publish'


def wait_acquainted(sentinels):
    def knows_all(sentinel):
        peers = sentinel.describe('SENTINELS', NAME)
        known = {int(peer['port']) for peer in peers if peer['flags'] == 'sentinel'}
        return known == {each.port for each in sentinels if each is not sentinel}
    wait_for(lambda: all(knows_all(each) and sees_replica(each) for each in sentinels), 'the sentinels know each other', 30)


def start_servers(lab):
    options = {**AT_ONCE, 'user': [PUBLISHER, 'watcher on >hidden-of-nodes &* +@all']}
    primary = lab.node(options)
    replica = lab.node({**options, 'replicaof': '127.0.0.1 %d' % primary.port})
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica is linked')
    return primary, replica, watch(primary) + ['auth-user %s watcher' % NAME, 'auth-pass %s hidden-of-nodes' % NAME]


def start_sentinel(lab, lines, name, binary=DUNLIN_SERVER):
    """It logs in at its peers as the user `name`. The default user may do all but vote, so that the test can ask it."""
    users = [PUBLISHER, 'default on nopass &* +@all -sentinel|is-master-down-by-addr']
    users += ['%s on >hidden-of-%s &* +@all' % (each, each) for each in 'ab']
    return add_sentinel(lab, lines + ['sentinel-user ' + name, 'sentinel-pass hidden-of-' + name], binary, user=users).start()


def test_a_user_who_may_only_publish_changes_nothing_and_gets_no_password(lab):
    primary, replica, lines = start_servers(lab)
    sentinels = [start_sentinel(lab, lines, name) for name in 'aab']
    wait_acquainted(sentinels)
    sentinel, gone = sentinels[0], sentinels[1]
    gone_id = gone.ask('MYID').decode()
    gone.kill()
    wait_for(lambda: any('s_down' in peer['flags'] for peer in sentinel.describe('SENTINELS', NAME)), 'the peer is missed')

    def state():
        peers = {(peer['runid'], peer['port']) for peer in sentinel.describe('SENTINELS', NAME)}
        return sentinel.address_of_primary(), sentinel.describe('MASTER', NAME)['config-epoch'], peers

    before = state()
    with socket.create_server(('127.0.0.1', lab.ports.take())) as listener, contextlib.ExitStack() as stack:
        port = listener.getsockname()[1]
        listener.settimeout(10)
        for node in primary, replica, sentinel:
            with node.connect() as forger:
                forger.call('AUTH', 'publisher', 'word')
                for sender, named in ('f' * 40, port), (gone_id, port), (gone_id, replica.port):
                    forger.call('PUBLISH', CHANNEL, '127.0.0.1,%d,%s,99,%s,127.0.0.1,%d,99' % (port, sender, NAME, named))
        if not tls_mode.IS_ON:
            link = stack.enter_context(listener.accept()[0])
            link.settimeout(10)
            lines = iter(stack.enter_context(link.makefile('rb')).readline, b'PUBLISH\r\n')
            assert b'hidden' not in b''.join(line for line, _ in zip(lines, range(100)))
        assert state() == before and '+new-epoch' not in sentinel.log_text()
    primary.kill()
    assert wait_switched([sentinel, sentinels[2]], primary) == replica.port


@pytest.mark.parametrize('binary', [DUNLIN_SERVER, REDIS_SERVER], ids=['dunlin', 'redis'])
def test_a_sentinel_with_a_password_joins_and_learns_of_an_earlier_failover(lab, binary):
    primary, replica, lines = start_servers(lab)
    first = start_sentinel(lab, lines, 'a', binary)
    wait_acquainted([first])
    first.ask('FAILOVER', NAME)
    wait_switched([first], primary)
    late = start_sentinel(lab, lines, 'a')
    wait_for(lambda: late.address_of_primary()[1] == replica.port, 'the new sentinel follows', 30)
    wait_for(lambda: all(each.describe('SENTINELS', NAME) for each in (first, late)), 'they know each other', 30)


@pytest.mark.parametrize('is_planned', [False, pytest.param(True, marks=pytest.mark.deep)], ids=['crash', 'planned'])
def test_a_failover_by_a_sentinel_that_can_prove_nothing_is_followed(lab, is_planned):
    primary, replica, lines = start_servers(lab)
    other = add_sentinel(lab, watch(primary, quorum=1), REDIS_SERVER).start()
    sentinel = add_sentinel(lab, lines, user=['default on nopass &* +@all -publish']).start()
    wait_for(lambda: sees_replica(sentinel) and sees_replica(other), 'both know the replica', 30)
    if is_planned:
        other.ask('FAILOVER', NAME)
    else:
        primary.kill()
    wait_for(lambda: sentinel.address_of_primary()[1] == replica.port, 'the sentinel follows', 60)
    assert "can't publish at this one" in sentinel.log_text() and '+convert-to-slave' not in sentinel.log_text()


def test_a_short_password_signs_where_short_keys_are_refused(machine, lab):
    machine.state.hmac_key_bytes_min = 14  # As with the FIPS provider of Ubuntu 22.04.
    primary = lab.node()
    with primary.connect() as listener:
        listener.call('SUBSCRIBE', CHANNEL)
        add_sentinel(lab, watch(primary) + ['sentinel-pass short']).start()
        fields = next(fields for fields in (listener.read()[2].split(b',') for _ in range(6)) if len(fields) > 8)
    assert fields[8].decode() == hmac.new(b'short', b','.join(fields[:8]), 'sha256').hexdigest()
