"""A full cache under a memory limit builds an index, indexes a script's writes, and refuses only results that don't fit."""
import random

from forwarding import error_of
from searching import count, info
from test_memory_accounts import MB
from test_memory_limit import Container

REWRITE = "for i = 1, 4000 do redis.call('HSET', 'd' .. i, 't', ARGV[1]) end"


def test_no_document_is_left_out_for_lack_of_memory(lab):
    node = Container(lab).node(96 * MB, {'maxmemory': '75%', 'maxmemory-policy': 'volatile-lru', 'search-timeout': 0})
    with node.connect(timeout=120) as client:
        client.call('EVAL', REWRITE, 0, 'old')
        client.call_all(['EVAL', "redis.call('SET', KEYS[1], string.rep('x', 1e5), 'EX', 9999)", 1, n] for n in range(900))
        client.call('FT.CREATE', 'i', 'SCHEMA', 't', 'TEXT', 'NOSTEM')
        assert count(client, 'old') == 4000
        client.call('EVAL', REWRITE, 0, 'new ' + random.Random(1).randbytes(400).hex(' ', 2))
        assert (count(client, 'new'), count(client, 'old'), info(client)['hash_indexing_failures']) == (4000, 0, 0)
        copies = [word for number in range(30) for word in ('t', 'AS', number)]
        assert error_of(client, 'FT.SEARCH', 'i', '*', 'LIMIT', 0, 4000, 'RETURN', len(copies), *copies).startswith('OOM')
        assert len(client.call('FT.SEARCH', 'i', '*')) == 21
