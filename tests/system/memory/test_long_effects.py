"""A write whose effects are much longer than its request asks for their memory before it changes anything."""
import json
import random

import pytest

from resp import ReplyError
from test_account_bounds import start
from test_memory_accounts import MB

pytestmark = pytest.mark.deep  # Requests above the guaranteed size are best effort.

KEY = b'k' * 4000  # Each effect repeats it.
COUNT = 10000
IDS = [f'{n}-1' for n in range(COUNT)]
OPTIONS = {'maxmemory-policy': 'noeviction', 'appendonly': 'yes', 'auto-aof-rewrite-percentage': 0, 'enable-debug-command': 'yes'}


def add_members(connection):
    connection.call_all(['GEOADD', KEY, 1 + n / 1000, 1, random.randbytes(98000)] for n in range(190))


def add_pending_entries(connection):
    connection.call_all([['XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM'], *(['XADD', 's', entry, 'f', 1] for entry in IDS),
                         ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>'], ['RENAME', 's', KEY]])


def add_long_names(connection):
    connection.call('JSON.SET', KEY, '$', '[]')
    connection.call_all(['JSON.ARRAPPEND', KEY, '$', json.dumps({random.randbytes(49000).hex(): {'a': 1}})] for _ in range(190))


@pytest.mark.parametrize('fill, commands', [
    (add_members, [['ZINTERSTORE', 'new', 1, KEY, 'AGGREGATE', 'COUNT'],
                   ['GEOSEARCHSTORE', 'new', KEY, 'BYPOLYGON', 3, 0, 0, 9, 0, 0, 9]]),
    (add_pending_entries, [['XCLAIM', KEY, 'g', 'd', 0, *IDS], ['XNACK', KEY, 'g', 'FAIL', 'IDS', COUNT, *IDS],
                           ['XACKDEL', KEY, 'g', 'IDS', COUNT, *IDS], ['XDELEX', KEY, 'IDS', COUNT, *IDS],
                           ['XTRIM', KEY, 'MAXLEN', 0, 'DELREF'], ['XADD', KEY, 'DELREF', 'MINID', COUNT, '*', 'f', 1]]),
    (add_long_names, [['JSON.DEL', KEY, '$..a'], ['JSON.SET', KEY, '$..a', 2], ['JSON.NUMINCRBY', KEY, '$..a', 1],
                      ['JSON.MSET', KEY, '$..a', 2], ['COPY', KEY, 'new']]),
], ids=['sorted set', 'stream', 'json'])
def test_effects_that_do_not_fit_are_refused(lab, fill, commands):
    with start(lab, OPTIONS).connect() as connection:
        fill(connection)
        before = connection.call('DEBUG', 'DIGEST')
        for words in commands:
            with pytest.raises(ReplyError, match='OOM the request or its reply'):
                connection.call(*words)
        assert connection.call('DEBUG', 'DIGEST') == before


@pytest.mark.parametrize('words', [['XAUTOCLAIM', KEY, 'g', 'd', 0, 0, 'COUNT', COUNT],
                                   ['XREADGROUP', 'GROUP', 'g', 'd', 'CLAIM', 0, 'STREAMS', KEY, '>']],
                         ids=lambda words: words[0])
def test_a_claim_of_idle_entries_takes_as_many_as_fit(lab, words):
    with start(lab, OPTIONS).connect() as connection:
        add_pending_entries(connection)
        reply = connection.call(*words)
        count = len(reply[1] if words[0] == 'XAUTOCLAIM' else reply[0][1])
        assert 1000 < count < COUNT and (words[0] != 'XAUTOCLAIM' or reply[0].decode() == IDS[count])
        assert connection.call('XPENDING', KEY, 'g')[3] == [[b'c', b'%d' % (COUNT - count)], [b'd', b'%d' % count]]


def test_a_restore_asks_for_the_effects_of_its_fields(lab):
    with start(lab, OPTIONS).connect() as connection:
        connection.call_all(['HSETEX', 'h', 'EX', 9999, 'FIELDS', 1, n, 1] for n in range(COUNT))
        payload = connection.call('DUMP', 'h')
        with pytest.raises(ReplyError, match='OOM the request or its reply'):
            connection.call('RESTORE', KEY, 0, payload)
        assert connection.call('EXISTS', KEY) == 0 and connection.call('RESTORE', 'new', 0, payload) == b'OK'


def test_a_long_name_in_a_document_is_dumped_in_pieces(lab):
    text = json.dumps({'"x' * MB: [1]}, separators=(',', ':')).encode()
    with lab.node().connect() as connection:
        connection.call('JSON.SET', 'k', '$', text)
        connection.call('RESTORE', 'new', 0, connection.call('DUMP', 'k'))
        assert connection.call('JSON.GET', 'new') == text
