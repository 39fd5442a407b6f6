"""INFO userstats, the metrics by user, and the time in CLIENT LIST."""
import re

import pytest

from forwarding import forwarding_cluster, plain
from harness import wait_for
from resp import ReplyError, encode

BUSY = 'local n = 0 for i = 1, 300000 do n = n + i end return n'


def users(connection):
    text = connection.call('INFO', 'userstats').decode()
    return {name: {field: int(value) for field, value in re.findall(r'(\w+)=(\d+)', fields)}
            for name, fields in re.findall(r'^userstat_([^:]*):(.*)$', text, re.M)}


def log_in(connection, user):
    connection.call('AUTH', user, 'secret')
    return connection


def add_user(node, name, *rules):
    node.call('ACL', 'SETUSER', name, 'on', '>secret', '+@all', *(rules or ['~*']))


def test_each_user_has_its_own_counters(lab):
    node = lab.node(workers=2)
    add_user(node, 'alice', '~a:*')
    add_user(node, 'bob')
    add_user(node, 'nobody')
    first, second, bob = (log_in(node.connect(), user) for user in ('alice', 'alice', 'bob'))
    node.call('CONFIG', 'RESETSTAT')
    first.call_all([('SET', 'a:1', 'x' * 1000)] * 100)
    second.call_all([('GET', 'a:1')] * 50)
    for words in (('GET', 'b'), ('LPOP', 'a:1')):
        with pytest.raises(ReplyError):
            first.call(*words)
    bob.call('EVAL', BUSY, 0)
    wait_for(lambda: users(node)['alice']['bytes_out'] > 50_000, 'the output to be counted')
    found = users(node)
    assert {field: found['alice'][field] for field in ('connections', 'calls', 'errors', 'refusals')} == {
        'connections': 2, 'calls': 151, 'errors': 2, 'refusals': 1}
    assert 100_000 < found['alice']['bytes_in'] < 110_000
    assert found['bob']['calls'] == 1 and found['bob']['usec'] > 100
    assert set(found['nobody'].values()) == {0}
    line, = (line for line in node.call('CLIENT', 'LIST').decode().splitlines() if 'user=bob' in line)
    assert int(re.search(r' tot-usec=(\d+)', line)[1]) >= found['bob']['usec']
    assert 'userstat_' not in node.call('INFO').decode()
    first.close()
    second.call('RESET')
    wait_for(lambda: users(node)['alice']['connections'] == 0, 'both connections to leave')


def test_a_login_in_a_pipeline_divides_its_commands(lab):
    node = lab.node()
    add_user(node, 'alice')
    add_user(node, 'bob')
    client = log_in(node.connect(), 'alice')
    before = users(node)['alice']['calls']
    client.send_raw(encode('PING') * 5 + encode('AUTH', 'bob', 'secret') + encode('PING') * 2)
    for _ in range(8):
        client.read()
    found = users(node)
    assert (found['alice']['calls'] - before, found['bob']['calls']) == (5, 3)


def test_counters_survive_a_change_of_rules_and_go_with_their_user(lab):
    node = lab.node(workers=2)
    add_user(node, 'alice')
    client = log_in(node.connect(), 'alice')
    client.call('PING')
    node.call('ACL', 'SETUSER', 'alice', '-get')
    assert users(node)['alice']['calls'] == 2
    client.call('ACL', 'DELUSER', 'alice')
    assert 'alice' not in users(node)
    add_user(node, 'alice')
    assert set(users(node)['alice'].values()) == {0}


def test_a_name_that_looks_like_an_escape_has_a_label_of_its_own(lab):
    node, names = lab.node(), [b'\xff', b'\\xff', b'\\x5cxff', b'a:b', b'a\\x3ab', b'corp\\xavier']
    with node.connect() as connection:
        for name in names:
            connection.call('ACL', 'SETUSER', name, 'on', '>secret', '+@all')
            log_in(connection, name)
        assert set(users(connection)) == {'default', '\\xff', '\\x5cxff', '\\x5cx5cxff', 'a\\x3ab', 'a\\x5cx3ab', 'corp\\xavier'}
        labels = re.findall(rb'^dunlin_user_calls_total(\S*) ', connection.call('INFO', 'prometheus'), re.M)
        assert len(labels) == len(set(labels)) >= len(names) + 1


def test_the_metrics_have_a_bounded_number_of_users(lab):
    node = lab.node()
    node.connect().call_all([('ACL', 'SETUSER', f'user{i}') for i in range(2000)])
    strange = ['zz:"quoted"\\,=\x1b[31m', 'z' * 200 + '1', 'z' * 200 + '2']
    for name in strange:
        add_user(node, name)
        log_in(node.connect(), name).call('EVAL', BUSY, 0)
    assert len(users(node)) == 2004
    text = node.call('INFO', 'prometheus').decode()
    series = re.findall(r'^dunlin_user_calls_total\{user="(.*)"\} \d+$', text, re.M)
    assert len(set(series)) == len(series) == 64
    assert sum(name.startswith('zz') for name in series) == 3
    assert '\x1b' not in text + node.call('INFO', 'userstats').decode()


def test_a_forwarded_command_counts_once_for_its_user(lab):
    cluster = forwarding_cluster(lab, 3, 0)
    for node in cluster.nodes:
        add_user(node, 'alice')
    client = log_in(plain(cluster.nodes[0]), 'alice')
    for i in range(200):
        client.call('SET', f'key{i}', 'x')
    entry, other, third = (users(node)['alice'] for node in cluster.nodes)
    assert other['calls'] == cluster.nodes[1].call('DBSIZE') > 0
    assert entry['calls'] + other['calls'] + third['calls'] == 201
    assert (entry['connections'], other['connections'], other['bytes_in']) == (1, 0, 0)
    assert users(plain(cluster.nodes[1]))['alice']['calls'] == 201
