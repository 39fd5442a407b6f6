"""Users' bytes stay text in the log, in INFO, in metrics, in JSON and on a terminal. The tools' input has limits."""
import json
import os
import re
import subprocess

import pytest

import tls_mode
from harness import DUNLIN_CLI, built, wait_for
from resp import ReplyError
from test_metrics import families

ODD = b'caf\xe9 \x1b[31m \xc2\x9b \xc3\xa4\r\nrole:nobody'
SHOWN = 'caf\\xe9 \\x1b[31m \\xc2\\x9b \xe4\\x0d\\x0arole:nobody'


def cli(node, *words, **environment):
    return subprocess.run([DUNLIN_CLI, '-p', str(node.port), *words], capture_output=True, timeout=60,
                          env={**os.environ, **environment})


def assert_plain(data):
    assert not re.search('[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]', data.decode()), data


@pytest.mark.parametrize('form', ['legacy', 'logfmt', 'json'])
def test_the_log(lab, form):
    node = lab.node({'log-format': form, 'logfile': 'odd.log'})
    for text in ODD, b'\xc3\xa4' * 3000, b'x' + b'\xc3\xa4' * 3000, b'the end':  # Long ones are cut.
        node.call('EVAL', 'redis.log(redis.LOG_WARNING, ARGV[1])', 0, text)

    def read():
        with open(os.path.join(node.folder, 'odd.log'), 'rb') as file:
            return file.read()
    wait_for(lambda: b'the end' in read(), 'all is logged')
    assert_plain(read())
    if form == 'json':
        assert any('caf\\xe9 \x1b' in json.loads(line)['message'] for line in read().splitlines())


def test_info_and_metrics(lab):
    node = lab.node()
    node.call('CONFIG', 'SET', 'availability-zone', ODD)
    for code in b'A\xfe', b'A\xff', b'B:\x1b':
        with pytest.raises(ReplyError):
            node.call('EVAL', 'return redis.error_reply(ARGV[1])', 0, code + b' text')
    text = node.call('INFO', 'everything')
    assert_plain(text)
    assert 'availability_zone:%s\r\n' % SHOWN in text.decode()
    assert all(line.count(b':') == 1 for line in text.splitlines() if line.startswith(b'errorstat_'))
    assert len(families(node.call('INFO', 'openmetrics').decode())['dunlin_availability_zone']) == 1


def test_json_and_csv(lab):
    node = lab.node()
    node.call('SET', ODD, 1)
    wanted = 'caf\\xe9 \x1b[31m \x9b \xe4\r\nrole:nobody'
    assert json.loads(cli(node, '--json', 'KEYS', '*').stdout.decode()) == [wanted]
    assert json.loads(cli(node, '--json', '--scan').stdout.decode()) == wanted
    assert [json.loads(cli(node, '--quoted-json', '--scan').stdout)] == json.loads(cli(node, '--quoted-json', 'KEYS', '*').stdout)
    assert cli(node, '--csv', '--scan').stdout == cli(node, '--csv', 'KEYS', '*').stdout
    assert cli(node, '--scan').stdout == ODD + b'\n'


def test_the_terminal(lab):
    node = lab.cluster_node()
    node.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16383)
    wait_for(lambda: node.cluster_info()['cluster_state'] == 'ok', 'it serves')
    node.call('CONFIG', 'SET', 'availability-zone', ODD)
    node.call('SET', ODD, 1)
    for kind in 'error_reply', 'status_reply':
        assert_plain(cli(node, 'EVAL', f'return redis.{kind}(ARGV[1])', '0', ODD, FAKETTY='1').stdout)
    assert_plain(cli(node, '-e', 'EVAL', 'return redis.error_reply(ARGV[1])', '0', ODD).stderr)
    assert_plain(cli(node, '--bigkeys').stdout)
    assert_plain(cli(node, '--cluster', 'nodes', node.address).stdout)
    for words in (['config', node.address, 'get', 'availability-zone'], ['slot', ODD],
                  ['top', node.address, '--cluster-top-count', '1']):
        out = cli(node, '--cluster', *words).stdout
        assert_plain(out)
        assert SHOWN in out.decode(), words


def test_a_deep_reply_is_printed_or_the_limit_is_named(lab):
    node, script = lab.node(), 'local t = 1 for i = 1, ARGV[1] do t = {t} end return t'
    assert cli(node, '--json', 'EVAL', script, '0', '70').stdout == b'[' * 70 + b'1' + b']' * 70 + b'\n'
    assert b'1024 levels' in cli(node, 'EVAL', script, '0', '1100').stderr


@pytest.mark.parametrize('kilobytes, said', [(200000, 'does not fit into memory'),
                                             pytest.param('unlimited', 'limit of 1024 MiB', marks=pytest.mark.deep)])
@pytest.mark.real_kernel('limits the address space')
def test_endless_input_ends_with_an_error(lab, kilobytes, said):
    node, benchmark = lab.node(), tls_mode.program(built('tools/benchmark/dunlin-benchmark'))
    for words in ([DUNLIN_CLI, '--pipe'], [DUNLIN_CLI], [DUNLIN_CLI, '-x', 'SET', 'k'], [DUNLIN_CLI, '--eval', '/dev/stdin'],
                  [benchmark, '-x', 'SET', 'k']):
        done = subprocess.run(['sh', '-c', f'ulimit -v {kilobytes}; tr "\\0" a </dev/zero | "$@"', 'sh', words[0], '-p',
                               str(node.port), *words[1:]], capture_output=True, text=True, timeout=120)
        assert done.returncode == 1 and said in done.stderr, (words, done.stderr)
    assert node.call('DBSIZE') == 0


def test_an_endless_answer_is_refused(lab):
    addresses = [lab.cluster_node().address for _ in range(3)]
    with open('/dev/zero') as zeros:
        done = subprocess.run([DUNLIN_CLI, '--cluster', 'create', *addresses], stdin=zeros, capture_output=True, timeout=60)
    assert done.returncode == 1 and b'at most 4096 bytes' in done.stderr
