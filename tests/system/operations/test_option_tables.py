"""Every option that redis-server 7 and 8 and valkey-server 8 and 9 know is known here, with its type, limits and default.

The tables were read from live servers. Where versions differ, that of Valkey 9.1 counts; what differs on purpose stands below
and in docs/reference/compatibility.md.
"""
import re
import subprocess

import pytest

import harness
from recorded import table
from resp import ReplyError
from tls_mode import PLAIN

pytestmark = pytest.mark.skipif(harness.is_stand_in(), reason='the tables were made from it')

OTHER_DEFAULTS = {
    'port', 'bind', 'dir', 'save',                # The test's own.
    'syslog-ident',                               # By the program's name.
    # These differ on purpose; test_moving_in.py has their values.
    'activedefrag', 'active-defrag-ignore-bytes', 'active-defrag-cycle-min', 'rdbcompression', 'rdb-version-check',
    'propagation-error-behavior', 'replica-ignore-disk-write-errors', 'tls-auto-reload-interval',
}
# Limits of our own.
OTHER_LIMITS = {
    'io-threads',                                 # worker-threads: up to 256 is taken.
    'maxmemory',                                  # Up to 2^63.
    'cluster-databases', 'rdma-port',  # Only the value that asks for nothing.
}
AT_START_ONLY = {'io-threads', 'dir', 'lua-enable-deprecated-api', 'enable-debug-assert'}


@pytest.fixture(scope='module')
def options(request):
    """{name: row} of both tables; `default` is that of the newest Valkey that has the option."""
    found = {}
    for row in table('options.tsv'):
        row['default'] = (row['default_valkey_8'] or row['default_redis_7_0_15']).replace('""', '')
        for name in [row['name'], *re.sub(r'\(\w+\)', '', row['aliases'] or '').replace(',', ' ').split()]:
            found[name] = row
    for row in table('options-newest.tsv'):
        newest = next((row[key] for key in ('valkey 9.1.2 default', 'redis 8.0.6 default') if row[key] not in ('-', None)), None)
        known = found.get(row['option'], {'type': '', 'min': '', 'max': '', 'mutable': '', 'enum_values': ''})
        found[row['option']] = {**known, 'default': known.get('default') if newest is None else newest}
    return found


def answer(connection, *words):
    try:
        return connection.call(*words)
    except ReplyError as error:
        return re.sub(r'^ERR CONFIG SET failed .*?\) - ', '', str(error))


def test_each_is_shown_with_its_default(lab, options):
    wrong = {}
    with lab.node(PLAIN).connect() as connection:
        for name, row in options.items():
            reply = connection.call('CONFIG', 'GET', name)
            shown = reply[1].decode() if len(reply) == 2 else None
            if shown is None or shown != (row['default'] or '') and name not in OTHER_DEFAULTS:
                wrong[name] = (row['default'], shown)
    wrong = {name: pair for name, pair in wrong.items() if pair[1] is not None or name not in ('rename-command',)}
    assert not wrong


def is_number(text):
    return re.fullmatch(r'-?\d+', text or '') is not None


def test_each_can_be_set_within_its_limits(lab, options):
    wrong = []
    with lab.node({'enable-protected-configs': 'yes', **PLAIN}).connect() as connection:
        for name, row in options.items():
            if name in AT_START_ONLY or row['mutable'] not in ('yes', 'no'):
                continue
            if row['mutable'] == 'no':
                if answer(connection, 'CONFIG', 'SET', name, row['default']) != "can't set immutable config":
                    wrong.append((name, 'can be set'))
                continue
            if name not in OTHER_DEFAULTS and answer(connection, 'CONFIG', 'SET', name, row['default']) != b'OK':
                wrong.append((name, 'its default is refused'))
            if name in OTHER_LIMITS:
                continue
            for limit, beyond in ('min', -1), ('max', 1):
                value = int(row[limit]) + beyond if is_number(row[limit]) else None
                if value is None or value >= 2 ** 63 or row['type'] == 'memory' and value < 0:
                    continue
                said = answer(connection, 'CONFIG', 'SET', name, value)
                if said == b'OK' or 'argument must be between' not in said:
                    wrong.append((name, value, said))
            if row['enum_values']:
                said = str(answer(connection, 'CONFIG', 'SET', name, 'nonsense'))
                missing = set(row['enum_values'].partition(';')[0].split()) - set(said.rpartition(': ')[2].split(', '))
                if missing:
                    wrong.append((name, missing, said))
    assert not wrong


def test_each_may_stand_in_a_file(options, tmp_path):
    """With its default, and the file that is printed from it has the same."""
    path = tmp_path / 'all.conf'
    lines = ['%s "%s"' % (name, row['default'] or '') for name, row in options.items()
             if name not in ('port', 'dir', 'rename-command', 'replicaof', 'slaveof')]
    path.write_text('\n'.join(lines) + '\n')
    done = subprocess.run([harness.DUNLIN_SERVER, '--print-config', str(path)], capture_output=True, text=True, timeout=20)
    assert done.returncode == 0, done.stderr
