"""cluster-shared-state: users, libraries and options that are set at one node and hold on all."""
import concurrent.futures
import hashlib
import json
import pathlib

import pytest

from forwarding import error_of, forwarding_node, pipeline, plain
from harness import DUNLIN_CLI, WITH_LOG, Cluster, StartFailed, run, wait_for
from resp import ReplyError, encode
from tls_mode import PLAIN

SECRET = {'cluster-secret': 'the-secret-of-the-cluster'}
CALM = {'cluster-node-timeout': 60000, 'cluster-ping-interval': 200, 'enable-debug-command': 'yes'}
SHARED = {**CALM, **SECRET, 'cluster-shared-state': 'yes'}
ALL = ('on', '~*', '+@all')


def state_of(node):
    return node.cluster_info().get('cluster_shared_state', 'off')


def wait_state(nodes, state):
    for node in nodes:
        wait_for(lambda: state_of(node) == state, 'the shared state is %s on %s' % (state, node.name), timeout=40)


def form(lab, count, options, replicas=0, primaries=1):
    """The first nodes have the slots, and the last ones are replicas of the first."""
    if options.get('cluster-shared-state') != 'yes':
        options = {**WITH_LOG, **options}
    nodes = [forwarding_node(lab, options) for _ in range(count)]
    for index in range(primaries):
        nodes[index].call('CLUSTER', 'ADDSLOTSRANGE', index * 16384 // primaries, (index + 1) * 16384 // primaries - 1)
    for node in nodes[1:]:
        node.call('CLUSTER', 'MEET', '127.0.0.1', nodes[0].port)
    Cluster(nodes).wait_ok()
    for node in nodes[count - replicas:]:
        node.call('CLUSTER', 'REPLICATE', nodes[0].id)
        wait_for(lambda: node.info('replication')['master_link_status'] == 'up', 'it has loaded the data')
    for node in nodes:
        wait_for(lambda: node.cluster_info()['cluster_log_state'] == 'on', 'the log is on', timeout=40)
    if options.get('cluster-shared-state') == 'yes':
        wait_state(nodes, 'on')
    if count == 3:
        wait_for(lambda: all(node.cluster_info()['cluster_log_voters_reachable'] == '3' for node in nodes), 'all vote')
    return nodes


def on_all(nodes, words, expected):
    """A reply waits only three seconds for a slow node, so this waits, too."""
    for node in nodes:
        wait_for(lambda: node.call(*words) == expected, '%s answers %r with %r' % (node.name, words, expected))


def refused(node, text, *words):
    with pytest.raises(ReplyError, match=text):
        node.call(*words)


def start(node):
    """A node answers PING before it lets clients in."""
    wait_for(node.start(timeout=60).cluster_info, 'it lets clients in', timeout=60)
    return node


def first_connection(node):
    node.spawn(node.conf_path)
    return wait_for(node.connect, 'the node listens', every=0.002)


def test_users_are_changed_at_any_node(lab):
    first, second, replica = nodes = form(lab, 3, {**SHARED, 'slowlog-log-slower-than': 0, 'loglevel': 'debug'}, replicas=1)
    second.call('CONFIG', 'SET', 'acl-pubsub-default', 'allchannels')
    assert replica.call('ACL', 'SETUSER', 'app', '>clear-text', *ALL, '(+get %R~other:*)') == b'OK'
    assert second.call('ACL', 'SETUSER', 'app', '-flushall') == b'OK'
    on_all(nodes, ['ACL', 'LIST'], second.call('ACL', 'LIST'))
    on_all(nodes, ['AUTH', 'app', 'clear-text'], b'OK')
    assert b'resetchannels +@all -flushall (%R~other:* resetchannels' in first.call('ACL', 'LIST')[0]
    refused(first, 'holds no secrets', 'CLUSTER', 'CONFIG', 'SET', 'masterauth', 'clear-text')
    for node in nodes:
        assert 'clear-text' not in node.log_text() + str(node.call('SLOWLOG', 'GET', -1))
    for name in ('nodes.conf.raft', 'nodes.conf.shared'):
        path = pathlib.Path(first.folder, name)
        wait_for(lambda: hashlib.sha256(b'clear-text').hexdigest().encode() in path.read_bytes(), 'the hash is in ' + name)
        assert b'clear-text' not in path.read_bytes()

    refused(first, "Error in ACL SETUSER modifier 'nonsense'", 'ACL', 'SETUSER', 'app', 'off', 'nonsense')
    refused(first, 'cannot be removed', 'ACL', 'DELUSER', 'default')
    refused(first, 'would take more than 2 MB', 'ACL', 'SETUSER', 'big', '~' + 'x' * 2200000)
    refused(first, 'shares its users', 'CONFIG', 'SET', 'requirepass', 'local')
    refused(first, 'needs an authenticated bus', 'CONFIG', 'SET', 'cluster-secret', '')
    refused(first, 'not allowed from script', 'EVAL', "return redis.call('ACL', 'DELUSER', 'app')", 0)
    with first.connect() as client:
        client.send_raw(encode('MULTI') + encode('ACL', 'DELUSER', 'app') + encode('EXEC'))
        assert [str(client.read())[:9] for _ in range(3)] == ["b'OK'", 'ERR Comma', 'EXECABORT']

    def add_patterns(node):
        for number in range(5):
            node.call('ACL', 'SETUSER', 'racer', '~%d:%d' % (node.port, number))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(add_patterns, nodes))
    on_all(nodes, ['ACL', 'LIST'], wait_for(lambda: (users := first.call('ACL', 'LIST'))[2].count(b'~') == 15 and users, 'all'))

    with first.connect() as here, second.connect() as there:
        for client in (here, there):
            client.call('AUTH', 'app', 'clear-text')
        assert here.call('ACL', 'DELUSER', 'app', 'nobody') == 1
        for client in (here, there):
            assert client.socket.recv(1) == b''


def test_a_node_that_was_down_refuses_a_deleted_user_from_its_first_answer_on(lab):
    first, second, late = form(lab, 3, SHARED)
    first.call('ACL', 'SETUSER', 'gone', '>old', *ALL)
    wait_for(lambda: b'gone' in pathlib.Path(late.folder, 'nodes.conf.shared').read_bytes(), 'the user is in the file')
    late.kill()
    first.call('ACL', 'DELUSER', 'gone')
    first.call('ACL', 'SETUSER', 'default', '>new')
    del late.options['cluster-shared-state']  # Its file says that the cluster shares its users.
    late.options['masterauth'] = 'new'
    late.write_conf()
    for node in (first, second):
        node.pause()
    with first_connection(late) as deleted, late.connect() as anonymous, \
            wait_for(lambda: plain(late), 'the forwarding port listens', every=0) as forwarded:
        deleted.send('AUTH', 'gone', 'old')
        anonymous.send('ACL', 'WHOAMI')
        forwarded.send('SET', 'key', 1)
        assert deleted.is_silent() or deleted.read().code == 'LOADING'
        for node in (first, second):
            node.resume()

        def answer(client, *words):
            client.send(*words)
            code = client.read().code  # Any reply but an error fails here.
            return code != 'LOADING' and code
        assert wait_for(lambda: answer(deleted, 'AUTH', 'gone', 'old'), 'the node knows', timeout=60) == 'WRONGPASS'
        assert wait_for(lambda: answer(anonymous, 'ACL', 'WHOAMI'), 'the node knows') == 'NOAUTH'
        assert wait_for(lambda: answer(forwarded, 'SET', 'key', 1), 'the node knows') == 'NOAUTH'
        assert late.call('AUTH', 'default', 'new') == b'OK'
    with plain(late) as client:
        client.call('AUTH', 'new')
        assert client.call('GET', 'key') is None


@pytest.mark.deep
def test_a_node_that_stood_still_refuses_a_deleted_user_from_its_first_answer_on(lab):
    first, _, late = nodes = form(lab, 3, SHARED)
    first.call('ACL', 'SETUSER', 'gone', '>old', *ALL)
    on_all(nodes, ['AUTH', 'gone', 'old'], b'OK')
    with late.connect() as deleted, late.connect() as other:
        assert deleted.call('PING') == other.call('PING') == b'PONG'
        late.pause()
        assert first.call('ACL', 'DELUSER', 'gone') == 1
        deleted.send('AUTH', 'gone', 'old')
        other.send('ACL', 'USERS')
        late.resume()
        assert deleted.read().code == 'WRONGPASS' and other.read() == [b'default']
        for node in nodes:  # When nobody answers, it goes on as a node that is cut off.
            node.pause()
        other.send('ACL', 'USERS')
        assert other.is_silent(2)
        late.resume()
        assert other.read() == [b'default']


@pytest.mark.deep
def test_a_deleted_user_reaches_no_data_beside_a_long_script(lab):
    busy, other, _ = nodes = form(lab, 3, {**SHARED, 'worker-threads': 2, 'busy-reply-threshold': 50})
    other.call('ACL', 'SETUSER', 'gone', '>old', *ALL)
    on_all(nodes, ['AUTH', 'gone', 'old'], b'OK')
    with busy.connect() as script, busy.connect() as first, busy.connect() as second:
        for deleted in first, second:  # One on each worker.
            deleted.call('AUTH', 'gone', 'old')
        script.send('EVAL', 'while true do end', 1, 'locked')
        wait_for(lambda: isinstance(pipeline(first, [('PING',)])[0], ReplyError), 'the script is slow')
        assert other.call('ACL', 'DELUSER', 'gone') == 1
        for deleted in first, second:
            assert error_of(deleted, 'INCR', 'free').startswith('BUSY')
        busy.call('SCRIPT', 'KILL')
        assert isinstance(script.read(), ReplyError)
    assert busy.call('GET', 'free') is None and busy.call('ACL', 'USERS') == [b'default']


@pytest.mark.deep
def test_nodes_that_all_were_down_can_be_started_one_after_the_other(lab):
    nodes = form(lab, 3, SHARED)
    nodes[0].call('ACL', 'SETUSER', 'kept')
    on_all(nodes, ['ACL', 'USERS'], [b'default', b'kept'])
    for node in nodes:
        node.kill()
    assert nodes[0].start(timeout=60).call('PING') == b'PONG'
    refused(nodes[0], 'LOADING', 'ACL', 'USERS')
    for node in nodes[1:]:
        node.start(timeout=60)
    on_all(nodes, ['ACL', 'USERS'], [b'default', b'kept'])


@pytest.mark.deep
def test_the_state_outlives_the_log_and_reaches_nodes_that_join(lab):
    first, second = nodes = form(lab, 2, SHARED)
    first.call('ACL', 'SETUSER', 'kept', '>p', *ALL)
    joiner = lab.cluster_node({**CALM, **SECRET, 'user': 'own on nopass'})
    joiner.call('CLUSTER', 'MEET', '127.0.0.1', first.port)
    wait_state([joiner], 'on')
    assert joiner.call('ACL', 'USERS') == [b'default', b'kept']
    nodes.append(joiner)

    guest = lab.cluster_node({**CALM, **SECRET, 'cluster-metadata-log': 'no'})
    guest.call('CLUSTER', 'MEET', '127.0.0.1', first.port)
    Cluster([*nodes, guest]).wait_ok()
    wait_state(nodes, 'frozen')
    refused(second, 'is a member of another kind', 'ACL', 'DELUSER', 'kept')
    second.kill()
    pathlib.Path(second.folder, 'nodes.conf.shared').write_bytes(b'damaged')
    assert start(second).call('AUTH', 'kept', 'p') == b'OK'

    guest.call('CONFIG', 'SET', 'cluster-metadata-log', 'yes')
    nodes.append(guest)
    wait_state(nodes, 'on')
    on_all(nodes, ['AUTH', 'kept', 'p'], b'OK')
    assert guest.call('ACL', 'DELUSER', 'kept') == 1
    on_all(nodes, ['ACL', 'USERS'], [b'default'])


def test_switching_on_needs_equal_nodes(lab):
    first, second = nodes = form(lab, 2, {**CALM, **SECRET, 'aclfile': '/dev/null'})
    switch = ('CONFIG', 'SET', 'cluster-shared-state')
    first.call('ACL', 'SETUSER', 'one')
    second.call('ACL', 'SETUSER', 'two')
    second.call('ACL', 'SETUSER', 'default', '-flushall')
    refused(first, "%s has a different user 'default'; %s lacks the user 'one'; %s has the additional user 'two'$"
            % ((second.address,) * 3), *switch, 'yes')
    refused(first, 'a command of its own', *switch, 'yes', 'timeout', 0)
    assert [state_of(node) for node in nodes] == ['off', 'off']
    assert not list(pathlib.Path(first.folder).glob('*.shared'))

    for node in nodes:
        node.call('ACL', 'LOAD')
    assert first.call(*switch, 'yes') == b'OK'
    on_all(nodes, ['CONFIG', 'GET', switch[2]], [switch[2].encode(), b'yes'])
    assert second.call(*switch, 'yes') == b'OK'  # As a script would that sets it on each node.
    first.call('ACL', 'SETUSER', 'both')
    on_all(nodes, ['ACL', 'USERS'], [b'both', b'default'])
    assert second.call('ACL', 'LOAD') == b'OK'
    on_all(nodes, ['ACL', 'USERS'], [b'default'])

    assert second.call(*switch, 'no') == b'OK'
    wait_state(nodes, 'off')
    first.call('ACL', 'SETUSER', 'local')
    assert second.call('ACL', 'USERS') == [b'default']
    first.call('ACL', 'DELUSER', 'local')

    guest = lab.cluster_node({**CALM, **SECRET, 'cluster-metadata-log': 'no'})
    guest.call('CLUSTER', 'MEET', '127.0.0.1', first.port)
    wait_for(lambda: first.cluster_info()['cluster_log_off_reason'] == 'a-member-does-not-speak-it', 'the log ends')
    refused(first, '%s is a member of another kind' % guest.address, *switch, 'yes')


def library(name, result):
    register = "redis.register_function{function_name='%s', flags={'no-writes'}, callback=function() return %d end}"
    return '#!lua name=%s\n' % name + register % (name, result)


def libraries(node):
    return sorted(entry[1].decode() for entry in node.call('FUNCTION', 'LIST'))


def test_libraries_are_changed_at_any_node(lab):
    first, second, replica = nodes = form(lab, 3, SHARED, replicas=1, primaries=2)
    assert replica.call('FUNCTION', 'LOAD', library('a', 1)) == b'a'
    on_all(nodes, ['FCALL_RO', 'a', 0], 1)
    refused(second, "Library 'a' already exists", 'FUNCTION', 'LOAD', library('a', 2))
    refused(second, 'Function a already exists', 'FUNCTION', 'LOAD', library('a', 2).replace('name=a', 'name=b'))
    refused(second, 'Error compiling', 'FUNCTION', 'LOAD', '#!lua name=c\nnonsense')
    refused(second, 'Library not found', 'FUNCTION', 'DELETE', 'b')
    second.call('FUNCTION', 'LOAD', 'REPLACE', library('a', 2) + ' --' + 'long' * 300000)
    on_all(nodes, ['FCALL_RO', 'a', 0], 2)
    dump = first.call('FUNCTION', 'DUMP')
    first.call('FUNCTION', 'FLUSH', 'ASYNC')
    on_all(nodes, ['FUNCTION', 'LIST'], [])
    for node in nodes:  # As cluster clients do it.
        assert node.call('FUNCTION', 'RESTORE', dump) == b'OK'
        assert node.call('FUNCTION', 'LOAD', library('b', 3)) == b'b'
    on_all(nodes, ['FCALL_RO', 'a', 0], 2)
    assert first.call('FUNCTION', 'DELETE', 'b') == second.call('FUNCTION', 'DELETE', 'b') == b'OK'
    refused(second, 'Library not found', 'FUNCTION', 'DELETE', 'c')

    with plain(replica) as client:  # On the forwarding port, each is one entry of the log.
        version = int(replica.cluster_info()['cluster_shared_version'])
        assert client.call('FUNCTION', 'LOAD', library('c', 4)) == b'c'
        assert client.call('ACL', 'SETUSER', 'app', '>p', *ALL) == b'OK'
        assert int(replica.cluster_info()['cluster_shared_version']) == version + 2
        on_all(nodes, ['AUTH', 'app', 'p'], b'OK')
        client.call('AUTH', 'app', 'p')
        assert client.call('CLUSTER', 'CONFIG', 'SET', 'timeout', 700) == b'OK'
        assert client.call('FCALL', 'c', 1, 'key') == 4
        assert client.call('FUNCTION', 'DELETE', 'c') == b'OK'
        pytest.raises(ReplyError, client.call, 'FUNCTION', 'DELETE', 'c').match('Library not found')


@pytest.mark.deep
def test_files_and_streams_bring_no_deleted_library_back(lab):
    first, second, replica = nodes = form(lab, 3, {**SHARED, 'appendonly': 'yes'}, replicas=1)
    first.call('FUNCTION', 'LOAD', library('gone', 1))
    on_all(nodes, ['FCALL_RO', 'gone', 0], 1)
    second.call('SAVE')
    first.wait_replicated(replica)
    replica.stop()
    first.call('FUNCTION', 'DELETE', 'gone')
    second.call('FUNCTION', 'LOAD', library('kept', 2))
    second.call('DEBUG', 'RELOAD', 'NOSAVE')
    start(replica)
    assert libraries(second) == libraries(replica) == ['kept']

    for node in (first, replica):
        wait_for(lambda: any(b'kept' in path.read_bytes() for path in pathlib.Path(node.folder).glob('appendonlydir/*.*.*.*')),
                 'the library is in the append-only file')
    first.call('CONFIG', 'SET', 'cluster-shared-state', 'no')
    wait_state(nodes, 'off')
    for node in (replica, first):  # Their own files have the libraries now.
        node.stop()
        node.options.update({'cluster-enabled': 'no', 'cluster-forwarding-port': 0})
        node.write_conf()
        assert libraries(node.start()) == ['kept']


def test_options_are_set_for_all_and_check_shows_a_local_value(lab):
    first, second, late = nodes = form(lab, 3, {**SHARED, 'timeout': 500})
    for name in ('port', 'dir', 'bind', 'cluster-announce-ip', 'tls-cert-file', 'appendonly', 'masterauth', 'databases'):
        refused(first, "The option '%s' can't be shared" % name, 'CLUSTER', 'CONFIG', 'SET', 'timeout', 1, name, 1)
    refused(first, "Unknown option 'nonsense'", 'CLUSTER', 'CONFIG', 'RESET', 'nonsense')
    refused(first, "Bad value for 'maxmemory'", 'CLUSTER', 'CONFIG', 'SET', 'maxmemory', 'much')
    refused(first, 'named twice', 'CLUSTER', 'CONFIG', 'SET', 'slave-read-only', 'no', 'replica-read-only', 'no')
    assert first.call('CLUSTER', 'CONFIG', 'GET', '*') == []

    late.kill()
    assert second.call('CLUSTER', 'CONFIG', 'SET', 'timeout', 600, 'MaxMemory', '1gb') == b'OK'
    assert start(late).call('CONFIG', 'GET', 'timeout') == [b'timeout', b'600']
    on_all(nodes, ['CONFIG', 'GET', 'maxmemory'], [b'maxmemory', b'1073741824'])
    on_all(nodes, ['CLUSTER', 'CONFIG', 'GET', 'max*'], [b'maxmemory', b'1073741824'])
    Cluster(nodes).wait_ok()
    check = (DUNLIN_CLI, '--cluster', 'check', first.address)
    assert 'No node differs' in run(*check).stdout

    second.call('CONFIG', 'SET', 'timeout', 700)
    first.call('CLUSTER', 'CONFIG', 'SET', 'maxmemory', '50%')
    on_all(nodes, ['CLUSTER', 'CONFIG', 'GET', 'maxmemory'], [b'maxmemory', b'50%'])
    difference = "has timeout '700' instead of '600'"
    assert [line for line in run(*check).stdout.splitlines() if 'WARNING' in line] == [
        '[WARNING] Node %s %s' % (second.address, difference)]
    events = map(json.loads, run(check[0], '--json', *check[1:]).stdout.splitlines())
    assert [(event['node']['port'], event['text']) for event in events if event['type'] == 'difference'] == [
        (second.port, difference)]
    first.call('CLUSTER', 'CONFIG', 'SET', 'timeout', 600)
    on_all(nodes, ['CONFIG', 'GET', 'timeout'], [b'timeout', b'600'])
    late.call('CLUSTER', 'CONFIG', 'RESET', 'timeout')
    on_all(nodes, ['CONFIG', 'GET', 'timeout'], [b'timeout', b'500'])
    on_all(nodes, ['CLUSTER', 'CONFIG', 'GET', '*'], [b'maxmemory', b'50%'])


@pytest.mark.deep
def test_nodes_that_start_with_different_users_wait_and_say_so(lab):
    first, second = nodes = [lab.cluster_node({**SHARED, 'user': 'app on >%d' % number}) for number in range(2)]
    first.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    second.call('CLUSTER', 'MEET', '127.0.0.1', first.port)
    Cluster(nodes).wait_ok()
    wait_for(lambda: "has a different user 'app'" in run(DUNLIN_CLI, '--cluster', 'check', first.address).stdout,
             'check says why')
    refused(first, "can't be switched on.* has a different user 'app'", 'ACL', 'SETUSER', 'other')
    assert [state_of(node) for node in nodes] == ['waiting', 'waiting']
    second.call('CONFIG', 'SET', 'cluster-shared-state', 'no')
    second.call('ACL', 'SETUSER', 'app', 'resetpass', '>0')
    refused(first, 'set here and not on %s' % second.address, 'ACL', 'SETUSER', 'other')
    second.call('CONFIG', 'SET', 'cluster-shared-state', 'yes')
    wait_state(nodes, 'on')


@pytest.mark.deep
def test_the_last_node_keeps_the_state_until_it_is_reset(lab):
    first, second = form(lab, 2, SHARED)
    first.call('ACL', 'SETUSER', 'kept')
    first.call('CLUSTER', 'FORGET', second.id)
    second.kill()
    wait_for(lambda: first.cluster_info()['cluster_log_off_reason'] == 'single-node', 'the log has ended')
    assert first.call('CLUSTER', 'CONFIG', 'SET', 'timeout', 700) == b'OK'
    refused(first, 'too long for the shared state: the limit is 64 MB', 'FUNCTION', 'LOAD', b'x' * (64 << 20))
    first.kill()
    start(first)
    assert first.call('CONFIG', 'GET', 'timeout') == [b'timeout', b'700']
    assert first.call('ACL', 'USERS') == [b'default', b'kept']
    first.call('CLUSTER', 'RESET')
    wait_for(lambda: not list(pathlib.Path(first.folder).glob('*.shared')), 'the file is removed')
    assert state_of(first) == 'waiting'


@pytest.mark.deep
def test_a_cluster_of_one_node_passes_its_state_to_the_second(lab):
    first, second = nodes = [lab.cluster_node(SHARED) for _ in range(2)]
    refused(first, 'not a part of a cluster', 'CLUSTER', 'CONFIG', 'SET', 'timeout', 700)
    first.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    first.call('ACL', 'SETUSER', 'early')
    first.call('CLUSTER', 'CONFIG', 'SET', 'timeout', 700)
    second.call('CLUSTER', 'MEET', '127.0.0.1', first.port)
    on_all(nodes, ['ACL', 'USERS'], [b'default', b'early'])
    on_all(nodes, ['CONFIG', 'GET', 'timeout'], [b'timeout', b'700'])
    wait_state(nodes, 'on')
    assert second.call('ACL', 'DELUSER', 'early') == 1


def test_the_option_needs_an_authenticated_bus(lab):
    with pytest.raises(StartFailed, match='needs an authenticated bus'):
        lab.cluster_node({'cluster-shared-state': 'yes', **PLAIN})
    refused(lab.cluster_node(PLAIN), 'needs an authenticated bus', 'CONFIG', 'SET', 'cluster-shared-state', 'yes')


@pytest.mark.deep
def test_a_node_that_is_cut_off_forwards_nothing_for_a_removed_password(lab):
    owner, _, apart = nodes = form(lab, 3, SHARED)
    owner.call('ACL', 'SETUSER', 'app', '>old', '>kept', *ALL)
    on_all(nodes, ['AUTH', 'app', 'old'], b'OK')
    for name in 'nodes.conf.shared', 'nodes.conf.raft':
        assert wait_for(pathlib.Path(owner.folder, name).stat, 'the file exists').st_mode & 0o077 == 0
    apart.call('CONFIG', 'SET', 'cluster-secret', 'the-secret-of-another-cluster')
    wait_for(lambda: b'disconnected' in apart.call('CLUSTER', 'NODES'), 'its links are closed')
    wait_for(lambda: owner.call('ACL', 'SETUSER', 'app', 'resetpass', '>kept'), 'the password is removed', timeout=120)
    with plain(apart) as client:
        assert client.call('AUTH', 'app', 'old') == b'OK' and 'had been removed' in error_of(client, 'SET', 'key', 1)
        apart.call('CONFIG', 'SET', 'cluster-secret', SECRET['cluster-secret'])
        wait_for(lambda: apart.call('ACL', 'LIST') == owner.call('ACL', 'LIST'), 'it has caught up', timeout=60)
        assert 'had been removed' in error_of(client, 'SET', 'key', 1)
        assert client.call('AUTH', 'app', 'kept') == b'OK' and client.call('GET', 'key') is None
