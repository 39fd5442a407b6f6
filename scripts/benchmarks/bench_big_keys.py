"""The part of scripts/bench that measures writes to one big key while it is saved."""
import random
import statistics
import time
from typing import Callable

from bench_save import Watch
from bench_servers import Server, encode, read_reply

FILL_STEP = 50000
QUIET_SECONDS = 0.5
# For each type: the arguments of the Lua call that adds element i, and a write, given a random element's number.
KINDS: dict[str, tuple[str, str]] = {
    'hash': ("'HSET', KEYS[1], 'field:' .. i, 'value:' .. i", 'HSET big field:{} new'),
    'set': ("'SADD', KEYS[1], 'member:' .. i", 'SADD big new:{}'),
    'sorted set': ("'ZADD', KEYS[1], i, 'member:' .. i", 'ZINCRBY big 1000 member:{}'),
    'list': ("'RPUSH', KEYS[1], 'element:' .. i", 'LMOVE big big LEFT RIGHT'),
    'stream': ("'XADD', KEYS[1], '*', 'field', 'value:' .. i", 'XADD big * field {}'),
    'string': ("'APPEND', KEYS[1], string.format('%99d,', i)", 'SETRANGE big {}00 new'),
}
Figures = dict[str, dict[str, float]]


def longest_wait_ms(server: Server, write: str, count: int, is_saving: bool) -> float:
    """One write after the other. BGSAVE counts as one, since a writer would wait as long for the fork."""
    longest = 0.0
    with server.connect() as connection, connection.makefile('rb') as replies:
        def call(command: str) -> bytes:
            nonlocal longest
            request = encode(command.split())
            began = time.perf_counter()
            connection.sendall(request)
            reply = read_reply(replies)
            if not command.startswith('INFO'):
                longest = max(longest, time.perf_counter() - began)
            return reply if isinstance(reply, bytes) else b''

        end = time.monotonic() + (300 if is_saving else QUIET_SECONDS)
        if is_saving:
            call('BGSAVE')
        while time.monotonic() < end:
            for _ in range(100):
                call(write.format(random.randrange(1, count)))
            if is_saving and b'rdb_bgsave_in_progress:0' in call('INFO persistence'):
                break
    return longest * 1e3


def measure(start_server: Callable[[], Server], count: int) -> Figures:
    found = {}
    for kind, (add, write) in KINDS.items():
        with start_server() as server:
            for first in range(0, count, FILL_STEP):
                server.call('EVAL', f'for i = 0 + ARGV[1], 0 + ARGV[2] do redis.call({add}) end', 1, 'big', first + 1,
                            min(first + FILL_STEP, count))
            quiet = longest_wait_ms(server, write, count, False)
            watch = Watch(server)
            before = watch.peak_bytes = server.rss_bytes()
            watch.start()
            saving = longest_wait_ms(server, write, count, True)
            watch.end()
            assert server.info('persistence', 'rdb_last_bgsave_status') == 'ok'
            extra = watch.peak_bytes - before + int(server.info('persistence', 'rdb_last_cow_size'))
            found[kind] = {'longest_ms': saving, 'quiet_ms': quiet, 'extra_mb': extra / 1e6}
    return found


def report(found: dict[str, list[Figures]], count: int) -> None:
    """`found`: the repeats by product."""
    print(f'\na save of one key of {count} elements: longest write in ms (without a save), extra memory; medians')
    print(f'{"":12}' + ''.join(f'{name:>28}' for name in found))
    for kind in KINDS:
        cells = ('%.1f (%.1f), %.0f MB' % tuple(statistics.median(one[kind][figure] for one in repeats)
                                                for figure in ('longest_ms', 'quiet_ms', 'extra_mb'))
                 for repeats in found.values())
        print(f'{kind:12}' + ''.join(f'{cell:>28}' for cell in cells))
