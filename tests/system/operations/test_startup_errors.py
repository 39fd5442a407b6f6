"""If the server can't start it prints one clear reason, exits with status 1 and leaves no files behind."""
import fcntl
import os
import re
import socket
import subprocess

import pytest

from harness import is_stand_in
from tls_mode import PLAIN, PORT_OPTION

# What Dunlin promises beyond redis-server is asked of Dunlin only.
dunlin_only = pytest.mark.skipif(is_stand_in(), reason='a promise of Dunlin that the stand-in does not make')


def refused(node, *arguments, stdin=None, timeout=10):
    """Starts a server that must refuse to run, and returns all it said."""
    done = subprocess.run([node.binary, *arguments], cwd=node.folder, capture_output=True, text=True, timeout=timeout,
                          input=stdin)
    assert done.returncode == 1, 'status %d\n%s\n%s' % (done.returncode, done.stdout, done.stderr)
    return done.stdout + done.stderr


@pytest.fixture
def node(lab):
    return lab.node(start=False)


@pytest.fixture
def bus_node(lab):
    return lab.cluster_node(start=False)


def with_lines(node, *lines):
    with open(node.conf_path, 'a') as conf:
        conf.writelines(line + '\n' for line in lines)
    with open(node.conf_path) as conf:
        return len(conf.readlines())


@pytest.mark.parametrize('line,word', [
    ('nosuchoption yes', 'nosuchoption'), ('maxclients', 'maxclients'), ('maxclients many', 'maxclients'),
    ('maxclients 0', 'maxclients'), ('timeout -1', 'timeout'), ('cluster-enabled perhaps', 'cluster-enabled'),
    ('proto-max-bulk-len 5parsecs', 'proto-max-bulk-len'), ('save 10', 'save'), ('cluster-node-timeout 0x', 'cluster-node-timeout'),
    ('requirepass "open', 'requirepass'), ('loglevel whatever', 'loglevel'),
])
def test_a_bad_line_is_named(node, line, word):
    number = with_lines(node, line)
    said = refused(node, node.conf_path)
    assert re.search(r'\b%d\b' % number, said), said
    assert word in said, said


@dunlin_only
@pytest.mark.parametrize('line,bounds', [
    ('worker-threads 0', ['1']), ('worker-threads 100000', ['1']), ('maxclients 0', ['1']),
    ('cluster-node-timeout -5', ['0', '100']), ('port 70000', ['0', '65535']), ('databases 0', ['1']),
])
def test_the_allowed_range_is_named(node, line, bounds):
    with_lines(node, line)
    said = refused(node, node.conf_path)
    assert any(re.search(r'\b%s\b' % bound, said.replace(line, '')) for bound in bounds), said


@dunlin_only
def test_the_allowed_words_are_named(node):
    with_lines(node, 'loglevel whatever')
    said = refused(node, node.conf_path)
    assert 'verbose' in said and 'warning' in said, said


def test_a_configuration_file_that_is_absent_is_named(node):
    said = refused(node, os.path.join(node.folder, 'absent.conf'))
    assert 'absent.conf' in said, said


def test_a_bad_option_on_the_command_line_is_refused(node):
    assert 'nosuchoption' in refused(node, node.conf_path, '--nosuchoption', 'yes')


def test_a_data_folder_that_is_absent_is_named(node):
    with_lines(node, 'dir %s/absent' % node.folder)
    said = refused(node, node.conf_path)
    assert 'absent' in said or 'No such file' in said, said


@pytest.mark.skipif(os.geteuid() != 0, reason='needs an unprivileged account to start the server as')
@dunlin_only
def test_a_data_folder_that_is_not_writable_is_named(lab, node):
    """The cluster needs its folder from the first moment, so it does not start without being able to write there."""
    with_lines(node, 'cluster-enabled yes')
    os.chmod(node.folder, 0o555)
    parent = os.path.dirname(node.folder)
    os.chmod(parent, 0o755)
    done = subprocess.run([node.binary, node.conf_path], cwd='/', capture_output=True, text=True, timeout=10,
                          user=65534, group=65534, extra_groups=[])
    os.chmod(node.folder, 0o755)
    said = done.stdout + done.stderr
    assert done.returncode == 1 and node.folder in said or 'nodes.conf' in said, said
    assert 'ermission denied' in said, said


@pytest.mark.skipif(os.geteuid() != 0, reason='needs an unprivileged account to start the server as')
def test_a_cache_needs_no_folder_that_it_may_write(lab):
    """Images are run as any user, who owns nothing in them."""
    node = lab.node({'dir': '/', **PLAIN}, start=False)  # The certificates are this user's only.
    for folder in node.folder, os.path.dirname(node.folder):
        os.chmod(folder, 0o755)
    node.spawn(node.conf_path, user=65534, group=65534, extra_groups=[])
    node.wait_ready()
    assert node.call('SET', 'key', 'value') == b'OK'


def test_a_client_port_in_use_is_named(node):
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(('127.0.0.1', node.port))
        holder.listen()
        said = refused(node, node.conf_path)
    assert str(node.port) in said and 'Address already in use' in said, said


@pytest.mark.parametrize('taken', ['port', 'bus port'])
def test_a_port_in_use_is_named(bus_node, taken):
    port = bus_node.port + (10000 if taken == 'bus port' else 0)
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(('127.0.0.1', port))
        holder.listen()
        said = refused(bus_node, bus_node.conf_path)
    assert str(port) in said and 'Address already in use' in said, said


def test_a_bus_port_beyond_the_last_one_is_refused(bus_node):
    with_lines(bus_node, PORT_OPTION + ' 60000')
    said = refused(bus_node, bus_node.conf_path)
    assert re.search('port', said, re.I), said


@pytest.mark.parametrize('text', [
    'garbage\n', 'vars currentEpoch 1\n', '0123456789abcdef0123456789abcdef01234567 127.0.0.1:1@2 myself,master - 0 0\n',
    'short 127.0.0.1:1@2 myself,master - 0 0 1 connected 0-5460\nvars currentEpoch 1 lastVoteEpoch 0\n',
    '0123456789abcdef0123456789abcdef01234567 127.0.0.1:1@2 myself,master - 0 0 1 connected 0-99999\n'
    'vars currentEpoch 1 lastVoteEpoch 0\n', '\0\0\0\0',
], ids=['words', 'no-myself', 'too-few-words', 'short-id', 'slot-range', 'zeros'])
def test_a_damaged_nodes_file_is_named_and_kept(bus_node, text):
    path = os.path.join(bus_node.folder, 'nodes.conf')
    with open(path, 'w') as nodes:
        nodes.write(text)
    if is_stand_in() and text != 'garbage\n':
        pytest.skip('redis-server crashes here or lets it pass')
    said = refused(bus_node, bus_node.conf_path)
    assert re.search('nodes.conf|cluster config file', said), said
    with open(path) as nodes:
        assert nodes.read() == text, 'the file must stay for whoever repairs it'


def test_a_nodes_file_that_another_process_holds_is_named(bus_node):
    path = os.path.join(bus_node.folder, 'nodes.conf')
    with open(path, 'w') as nodes:
        fcntl.flock(nodes, fcntl.LOCK_EX)
        said = refused(bus_node, bus_node.conf_path)
    assert 'nodes.conf' in said, said


def test_two_nodes_never_share_a_folder(lab, bus_node):
    bus_node.start()
    second = lab.cluster_node(start=False, folder=bus_node.folder + '-2')
    second.options['dir'] = bus_node.folder
    second.write_conf()
    assert 'nodes.conf' in refused(second, second.conf_path)
    assert bus_node.call('PING') == b'PONG'


@dunlin_only
def test_a_damaged_dump_file_is_named_and_kept(node):
    path = os.path.join(node.folder, 'dump.rdb')
    with open(path, 'wb') as dump:
        dump.write(b'REDIS0010\xff\xff\xff\xff garbage')
    said = refused(node, node.conf_path)
    assert 'dump.rdb' in said, said
    with open(path, 'rb') as dump:
        assert dump.read().startswith(b'REDIS0010\xff')


def test_version_and_help_do_not_start_a_server(node):
    for words in (['--version'], ['-v'], ['--help'], ['-h']):
        done = subprocess.run([node.binary, *words], cwd=node.folder, capture_output=True, text=True, timeout=10)
        text = done.stdout + done.stderr
        assert text.strip() and 'ready to accept' not in text.lower()
        if words[0] in ('--version', '-v'):
            assert done.returncode == 0 and re.search(r'v=\d|\d+\.\d+\.\d+', text), text
