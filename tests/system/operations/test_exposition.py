"""What monitoring reads: both text formats, the histogram, traffic, the build, and the names that dashboard and alerts use."""
import http.client
import json
import os
import pathlib
import random
import re
import shutil
import sys

import pytest
import yaml

from harness import DUNLIN_CLI, DUNLIN_SERVER, ROOT, built, run, wait_for
from test_docs import anchors_of
from test_metrics import families

MONITORING = pathlib.Path(ROOT, 'scripts/monitoring')
OPEN, TEXT = 'application/openmetrics-text; version=1.0.0; charset=utf-8', 'text/plain; version=0.0.4; charset=utf-8'


def scrape(port, *accepted):
    """(Content-Type, text)"""
    connection = http.client.HTTPConnection('127.0.0.1', port, timeout=20)
    try:
        connection.putrequest('GET', '/metrics')
        for value in accepted:
            connection.putheader('Accept', value)
        connection.endheaders()
        answer = connection.getresponse()
        return answer.getheader('Content-Type'), answer.read().decode()
    finally:
        connection.close()


def sample_names(text):
    return set(re.findall(r'^(dunlin_\w+)', text, re.M))


def test_the_format_follows_accept(lab):
    port = lab.ports.take()
    lab.node({'metrics-port': port})
    for wanted, *accepted in [
            (OPEN,), (OPEN, '*/*'), (OPEN, 'application/json'), (OPEN, ';;,"q='), (OPEN, 'text/plain;q=0'),
            (OPEN, 'text/plain;q=0.2,*/*'),
            (OPEN, 'application/openmetrics-text;version=1.0.0,application/openmetrics-text;q=0.75,text/plain;q=0.5,*/*;q=0.1'),
            (OPEN, 'a/b;c=",text/plain,"'), (TEXT, 'text/plain;version=0.0.4'), (TEXT, 'TEXT/Plain'), (TEXT, 'text/*'),
            (TEXT, '*/*, text/plain'), (TEXT, 'application/openmetrics-text; q=0.3, text/plain; q=0.4'),
            (TEXT, 'application/openmetrics-text;q=0,*/*'), (TEXT, 'application/json', 'text/plain'),
            (TEXT, 'application/vnd.google.protobuf;encoding=delimited;q=0.7,text/plain;version=0.0.4;q=0.3')]:
        kind, text = scrape(port, *accepted)
        assert kind == wanted and text.endswith('# EOF\n') == (wanted == OPEN), accepted


def test_the_text_format_declares_each_sample_with_a_type_that_it_has(lab):
    port = lab.ports.take()
    node = lab.cluster_node({'metrics-port': port})
    wait_for(lambda: '_bucket' in scrape(port)[1], 'the metrics were read')
    for text in scrape(port, 'text/plain')[1], node.call('INFO', 'prometheus').decode():
        types = dict(re.findall(r'^# TYPE (\S+) (\S+)$', text, re.M))
        assert set(types.values()) == {'gauge', 'counter', 'histogram'} and '# UNIT' not in text
        assert all((kind == 'counter') == name.endswith('_total') for name, kind in types.items())
        assert {re.sub(r'(?<=duration_seconds)_\w+', '', name) for name in sample_names(text)} == set(types)
        assert 'dunlin_cluster_shard_info{value="%s"} 1' % node.call('CLUSTER', 'MYSHARDID').decode() in text
    assert len(sample_names(node.call('INFO', 'openmetrics').decode()) - sample_names(text)) == 5


def test_the_histogram_counts_each_call_once(lab, workers):
    node = lab.node({'enable-debug-command': 'yes'}, workers=workers)
    for _ in range(50):
        node.call('GET', 'key')
    node.call('DEBUG', 'SLEEP', 0.02)
    samples = families(node.call('INFO', 'openmetrics').decode())['dunlin_command_duration_seconds']
    counts = [value for key, value in samples.items() if key.startswith('_bucket{command="get"')]
    assert counts == sorted(counts) and samples['_bucket{command="get",le="+Inf"}'] == samples['_count{command="get"}'] == 50
    assert samples['_bucket{command="debug",le="0.01"}'] == 0 and samples['_sum{command="debug"}'] > 0.018


def test_times_neither_fall_nor_exceed_the_uptime(lab):
    """A command that the node ran for itself was counted from the boot of the machine."""
    for node in lab.cluster(3, 1).nodes:
        readings = [families(node.call('INFO', 'openmetrics').decode()) for _ in range(2)]
        before, after = (reading['dunlin_command_seconds'] for reading in readings)
        assert all(before[command] <= after[command] < readings[1]['dunlin_uptime_in_seconds'][''] + 1 for command in before)


def test_a_replica_counts_the_snapshot_and_the_stream(lab):
    primary, replica = lab.node({'repl-diskless-sync-delay': 0}), lab.node()
    primary.call('SET', 'in-snapshot', random.randbytes(300000))
    replica.follow(primary)
    primary.call('SET', 'in-stream', random.randbytes(200000))

    def has_counted():
        stats = replica.info('stats')
        return 500000 < int(stats['total_net_repl_input_bytes']) < int(stats['total_net_input_bytes'])
    wait_for(has_counted, 'both are counted')
    assert int(replica.info('stats')['total_net_repl_input_bytes']) < 510000


def test_all_programs_name_version_and_commit(lab):
    version = re.search(r"^  version: '(.*)',$", pathlib.Path(ROOT, 'meson.build').read_text(), re.M)[1]
    node = lab.node()
    info = node.info('server')
    assert info['dunlin_version'] == version and re.fullmatch('[0-9a-f]{8}', info['dunlin_commit'])
    assert info['dunlin_commit'] != '00000000' or run('sh', os.path.join(ROOT, 'scripts/commit')).stdout == '00000000:0\n'
    assert 'dunlin_commit_info{value="%s"} 1' % info['dunlin_commit'] in node.call('INFO', 'prometheus').decode()
    tools = 'check/dunlin-check-rdb', 'check/dunlin-check-aof', 'benchmark/dunlin-benchmark'
    for program in DUNLIN_SERVER, DUNLIN_CLI, *(built('tools/' + tool) for tool in tools):
        said = run(program, '--version').stdout
        assert version in said and info['dunlin_commit'] in said, said
    assert f'\n## {version}\n' in pathlib.Path(ROOT, 'CHANGELOG.md').read_text()


@pytest.mark.parametrize('stamp, wanted', [('not-substituted:0', '00000000:0'), ('1a2b3c4d' * 5 + ':0', '1a2b3c4d:0'),
                                           ('1a2b3c4d:1', '1a2b3c4d:1')])
def test_a_tree_without_git_knows_the_commit_that_was_written_into_it(tmp_path, stamp, wanted):
    script = tmp_path / 'scripts/commit'
    script.parent.mkdir()
    shutil.copy(os.path.join(ROOT, 'scripts/commit'), script)
    script.write_text(re.sub(r'(?m)^archived=.*', f"archived='{stamp}'", script.read_text(), count=1))
    assert run('sh', script).stdout == wanted + '\n'
    assert run('sh', script, env={'DUNLIN_COMMIT': '00c0ffee:1'}).stdout == '00c0ffee:1\n'


def test_dashboard_and_alerts_use_only_metrics_that_exist():
    dashboard = (MONITORING / 'dashboard.json').read_text()
    assert json.loads(dashboard) == json.loads(run(sys.executable, MONITORING / 'dashboard.py').stdout)
    known = set(re.findall(r'`(dunlin_\w+)` \| (?!.*Not in Prometheus)', run(DUNLIN_SERVER, '--print-metrics').stdout))
    used = set(re.findall(r'dunlin_\w+', dashboard + (MONITORING / 'alerts.yaml').read_text()))
    assert {name.removesuffix('_bucket') for name in used} - known == {'dunlin_ready', 'dunlin_metrics_age_seconds'}


def test_only_a_standby_has_the_figures_that_alerts_and_top_read(lab):
    node = lab.cluster_node()
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    used = set(re.findall(r'dunlin_standby_\w+', (MONITORING / 'alerts.yaml').read_text()))

    def exposed():
        return used & set(re.findall(r'^\w+', node.call('INFO', 'prometheus').decode(), re.M))

    def top():
        return run(DUNLIN_CLI, '--cluster', 'top', node.address, '--cluster-top-count', 1).stdout

    assert len(used) == 3 and not exposed() and 'standby' not in top()
    node.call('STANDBY', 'EPOCH', 0, 4398046511105)
    assert exposed() == used and '\nstandby  lag ' in top()


def test_each_alert_has_a_runbook_and_a_test():
    for rule in yaml.safe_load((MONITORING / 'alerts.yaml').read_text())['groups'][0]['rules']:
        page, anchor = rule['annotations']['runbook'].split('#')
        assert anchor in anchors_of(pathlib.Path(ROOT, page)), rule['alert']
        assert f"`{rule['alert']}`" in pathlib.Path(ROOT, 'docs/operations/alerts.md').read_text()
        assert f"alertname: {rule['alert']}\n" in (MONITORING / 'alerts_test.yaml').read_text()
