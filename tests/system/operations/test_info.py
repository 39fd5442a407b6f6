"""INFO has the fields that dashboards read, in the expected format and with correct values."""
import os
import re

import pytest

from harness import wait_for
from recorded import table
from tls_mode import PLAIN

# What other servers tell of themselves and this one has not: `redis_version` is what clients switch by.
LEFT_OUT = {
    'server_name', 'valkey_version', 'redis_build_id', 'redis_git_dirty',
}


def sections(node):
    """{section: {field: value}}, as `INFO everything` has them."""
    found, section = {}, None
    for line in node.call('INFO', 'everything').decode('latin-1').splitlines():
        if line.startswith('# '):
            section = found.setdefault(line[2:], {})
        elif line:
            name, _, value = line.partition(':')
            section[name] = value
    return found


def form_of(text):
    """A pattern for what the table calls the format of a value."""
    exact = {'int': r'-?\d+', 'float2': r'-?\d+\.\d\d', 'float2%': r'-?\d+\.\d\d%', 'float6': r'\d+\.\d{6}', 'x.y.z': r'\d+\.\d+\.\d+',
             '40 hex digits': '[0-9a-f]{40}', '8 hex digits': '[0-9a-f]{8}'}
    if text in exact:
        return exact[text]
    if text.startswith('int, '):
        return r'-?\d+'
    if text.startswith('human size'):
        return r'\d+(\.\d\d)?[BKMGTP]'
    return text if re.fullmatch(r'[\w-]+(\|[\w-]+)+', text) else '.*'


@pytest.fixture
def nodes(lab):
    """One of each role, as the table calls them."""
    quick = {'repl-diskless-sync-delay': 0}
    primary = lab.node(quick)
    replica = lab.node({**quick, 'replicaof': '127.0.0.1 %d' % primary.port})
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica is linked')
    found = {'master-with-replica': primary, 'replica': replica, 'standalone': lab.node(), 'aof': lab.node({'appendonly': 'yes'})}
    if b'CLUSTER' in [name.upper() for name in primary.call('COMMAND', 'LIST')]:
        found['cluster'] = lab.cluster_node()
    return found


def test_every_field_is_there_in_its_form(nodes):
    wrong = []
    for role, node in nodes.items():
        found = sections(node)
        for row in table('info-fields.tsv'):
            variants = row['redis_variants'] or ''
            is_expected = variants in ('all', 'all-but-sentinel') or role in variants.split(',')
            if row['section'] in ('Commandstats', 'Errorstats', 'Latencystats', 'Sentinel', 'Modules', 'transient') or not is_expected:
                continue
            if row['field'] in LEFT_OUT or '<' in row['field']:
                continue
            value = found.get(row['section'], {}).get(row['field'])
            if value is None or not re.fullmatch(form_of(row['format']), value):
                wrong.append((role, row['section'], row['field'], row['format'], value))
    assert not wrong


def test_redis_exporter_finds_what_it_draws(nodes):
    alone, cluster = sections(nodes['standalone']), sections(nodes['cluster'])
    missing = [row['field'] for row in table('info-newest.tsv')
               if row['redis_exporter makes a metric of it'] == 'yes' and
               row['field'] not in (cluster if row['section'] == 'Cluster Info' else alone).get(row['section'], {})]
    assert not missing


def test_what_is_over_and_still_there_is_estimated(clock, lab):
    """A replica deletes only what its primary says: cut off from it, it keeps what is over."""
    primary = lab.node({'repl-diskless-sync-delay': 0})
    replica = lab.node({'replicaof': '127.0.0.1 %d' % primary.port})
    assert primary.info('stats')['expired_stale_perc'] == '0.00'
    with clock.stopped():
        with primary.connect() as connection:
            for i in range(300):
                connection.call('SET', 'k%d' % i, 'v', 'PX', 100)
        wait_for(lambda: replica.call('DBSIZE') == 300, 'the replica has them')
        primary.kill()
    wait_for(lambda: float(replica.info('stats')['expired_stale_perc']) > 50, 'most of its keys are over')
    assert replica.call('GET', 'k1') is None


def test_connections_that_migrate_keeps_are_counted(lab):
    source, target = lab.node(), lab.node()
    source.call('SET', 'key', 'value')
    assert source.info('stats')['migrate_cached_sockets'] == '0'
    assert source.call('MIGRATE', '127.0.0.1', target.port, 'key', 0, 30000) == b'OK'
    assert source.info('stats')['migrate_cached_sockets'] == '1'


def test_listeners_are_named(lab):
    path = os.path.join(lab.folder, 's')
    node = lab.node({'bind': '127.0.0.1 -::1', 'unixsocket': path, **PLAIN})
    server = node.info('server')
    assert server['listener0'] == 'name=tcp,bind=127.0.0.1,bind=-::1,port=%d' % node.port
    assert server['listener1'] == 'name=unix,bind=%s' % path


def test_the_stream_to_replicas_has_a_rate(lab):
    primary = lab.node({'repl-diskless-sync-delay': 0})
    replica = lab.node({'replicaof': '127.0.0.1 %d' % primary.port})
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica is linked')

    def has_rate(node, name):
        primary.call('SET', 'key', 'x' * 1000000)
        return float(node.info('stats')[name]) > 100

    wait_for(lambda: has_rate(primary, 'instantaneous_output_repl_kbps'), 'a rate of what it sends')
    wait_for(lambda: has_rate(replica, 'instantaneous_input_repl_kbps'), 'a rate of what it gets')


def test_the_mean_time_to_live_survives_a_sum_above_64_bits(lab):
    node = lab.node()

    def mean_expiry_time():
        before_ms = int(node.call('TIME')[0]) * 1000
        mean_ttl_ms = int(re.search(r'avg_ttl=(\d+)', node.info('keyspace')['db0']).group(1))
        return mean_ttl_ms + before_ms

    late_ms = 2 ** 62
    for i in range(100):
        node.call('SET', i, 'v', 'PXAT', late_ms)
    assert mean_expiry_time() == pytest.approx(late_ms, rel=1e-9)
    for i in range(50):
        node.call('PEXPIREAT', i, late_ms // 2)
    assert mean_expiry_time() == pytest.approx(late_ms * 3 // 4, rel=1e-9)
    node.call('DEL', *range(50, 100))
    assert mean_expiry_time() == pytest.approx(late_ms // 2, rel=1e-9)
