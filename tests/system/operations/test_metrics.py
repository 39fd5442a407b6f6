"""docs/reference/metrics.md lists every metric, INFO shows no others, and the OpenMetrics output is well-formed."""
import re

import pytest

from harness import DUNLIN_SERVER, run, wait_for

FAMILY = re.compile(r'# TYPE (dunlin_[a-z0-9_]+) (gauge|counter|info|histogram)\n(?:# UNIT \1 (\w+)\n)?# HELP \1 (?:[^\\"\n]|\\[\\n"])+\n')
SAMPLE = re.compile(r'(\w+)((?:\{(?:\w+="(?:[^\\"\n]|\\[\\n"])*",?)+\})?) (-?[0-9.]+(?:e[-+]?\d+)?)\n')
SUFFIXES = {'gauge': [''], 'counter': ['_total'], 'info': ['_info'], 'histogram': ['_bucket', '_count', '_sum']}


def printed_tables():
    return run(DUNLIN_SERVER, '--print-metrics').stdout


def test_no_name_is_taken_twice():
    names = re.findall(r'^\| .* \| `(dunlin_\w+)` \|', printed_tables(), flags=re.M)
    assert len(names) > 250 and len(names) == len(set(names)), sorted(name for name in names if names.count(name) > 1)


@pytest.fixture
def nodes(lab):
    primary = lab.node({'repl-diskless-sync-delay': 0, 'appendonly': 'yes'})
    replica = lab.node({'replicaof': '127.0.0.1 %d' % primary.port})
    wait_for(lambda: replica.info('replication')['master_link_status'] == 'up', 'the replica is linked')
    primary.call('SET', 'key', 'value', 'EX', 100)
    return [primary, replica, lab.cluster_node()]


def test_info_tells_nothing_that_the_page_lacks(nodes):
    patterns = []
    for cell in re.findall(r'^\| (`.*?) \| \w+ \|', printed_tables(), flags=re.M):
        for name in re.findall(r'`([^`:]+)', cell):
            patterns.append(re.escape(name).replace(r'\*', '.+'))
    known = re.compile('|'.join(patterns))
    for node in nodes:
        names = [line.split(':')[0] for line in node.call('INFO', 'everything').decode('latin-1').splitlines() if line and line[0] != '#']
        assert [name for name in names if not known.fullmatch(name)] == []


def families(text):
    """{name: {labels: value}}; in a histogram the labels follow the suffix. Every line must be understood."""
    found, at = {}, 0
    while not text.startswith('# EOF\n', at):
        head = FAMILY.match(text, at)
        assert head, text[at:at + 200]
        name, kind, unit = head.groups()
        assert name not in found and (unit is None or name.endswith('_' + unit))
        values, at = found.setdefault(name, {}), head.end()
        while sample := SAMPLE.match(text, at):
            suffix = sample[1].removeprefix(name)
            key = suffix + sample[2] if kind == 'histogram' else sample[2]
            assert suffix in SUFFIXES[kind] and key not in values
            values[key] = float(sample[3])
            at = sample.end()
        assert values
    assert at + len('# EOF\n') == len(text)
    return found


def test_open_metrics_are_well_formed(nodes):
    for node in nodes:
        info = node.info('everything')
        found = families(node.call('INFO', 'openmetrics').decode())
        assert found['dunlin_maxmemory_policy'] == {'{value="noeviction"}': 1}
        assert found['dunlin_maxclients'] == {'': int(info['maxclients'])}
        assert found['dunlin_command_calls']['{command="info"}'] >= 1
        median_s = found['dunlin_command_latency_seconds']['{command="info",percentile="50"}']
        assert median_s < found['dunlin_uptime_in_seconds'][''] + 1, 'its unit is the second'
    primary, replica, member = (families(node.call('INFO', 'openmetrics').decode()) for node in nodes)
    assert primary['dunlin_db_keys'] == {'{db="0"}': 1} and 1 < primary['dunlin_db_avg_ttl_seconds']['{db="0"}'] <= 100
    assert replica['dunlin_master_link_status'] == {'': 1}
    assert 'dunlin_cluster_known_nodes' in member
