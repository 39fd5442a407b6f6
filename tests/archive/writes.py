"""A writer that records its writes, and the check of a restored cluster against that record.

Each write appends its number to the key {TAG}log, so a cluster shows exactly which writes it has. For the tags of the standby's
checker, the same transaction also changes a key of each type. All processes share one clock.
"""
import contextlib
import dataclasses
import math
import random
import threading
import time

from resp import slot_of
from standby.run import NAMES, NO_ANSWER, OWN_NAMES, TAGS, WRITE, connect, read_state

TOLERANCE_S = 0.010
PAUSE_S = 0.001
PLAIN_TAGS = [f'p{n}' for n in range(1000)]


@dataclasses.dataclass
class Write:
    """The server has run it between `sent` and `acknowledged`. Without a reply it may have run at any later time, or never."""
    tag: str
    sent: float
    acknowledged: float = math.inf
    port: int = 0  # Of the node that has run it, if that is known.


def keys_of(tag):
    return [f'{{{tag}}}{name}' for name in ['log', *(['series', *NAMES, *OWN_NAMES] if tag in TAGS else [])]]


def read_logs(cluster):
    """{tag: the numbers of its writes}. Fails unless the cluster has exactly the keys and values that these writes make."""
    tags = TAGS + PLAIN_TAGS
    keys = [key.decode() for node in cluster.primaries() for key in node.call('KEYS', '*')]
    expected = {key for tag in tags for key in keys_of(tag)}
    assert sorted(keys) == sorted(expected), f'keys are missing, doubled or unknown: {list(expected ^ set(keys))[:5]}'
    with connect(cluster) as client:
        texts = client.call_all(('GET', keys_of(tag)[0]) for tag in tags)
        logs = {tag: list(map(int, text.split())) for tag, text in zip(tags, texts)}
        for tag in TAGS:
            document, (sketch,), (_, sample), ((entry, _),), ttl = client.call_all([
                ('JSON.GET', f'{{{tag}}}json'), ('CMS.QUERY', f'{{{tag}}}cms', 'n'), ('TS.GET', f'{{{tag}}}series'),
                ('XREVRANGE', f'{{{tag}}}stream', '+', '-', 'COUNT', 1), ('TTL', f'{{{tag}}}timed')])
            counts = [len(logs[tag]), read_state(client, tag), *map(float, (document, sketch, sample, entry.split(b'-')[0]))]
            assert len(set(counts)) == 1 and ttl > 0, f'{tag} has a part of a transaction: {counts}, TTL {ttl}'
    return logs


class Writer:
    def __init__(self, source):
        self.source, self.writes = source, []
        with connect(source) as client:
            for tag in TAGS + PLAIN_TAGS:
                self.write(client, tag)

    def write(self, client, tag):
        number, write = len(self.writes), Write(tag, time.time())
        self.writes.append(write)
        log, *others = keys_of(tag)
        port, redirections = client.owners[slot_of(tag)], client.redirections
        if others:
            series, *keys = others
            client.connection(port).call_all([
                ('MULTI',), ('APPEND', log, f'{number} '), ('EVAL', WRITE, len(keys), *keys, number),
                ('TS.INCRBY', series, 1, 'TIMESTAMP', number + 1), ('EXEC',)])
        else:
            client.call('APPEND', log, f'{number} ')
        write.acknowledged = time.time()
        write.port = port if client.redirections == redirections else 0

    def keep_writing(self, is_over):
        while not is_over.wait(0.02):
            with contextlib.suppress(*NO_ANSWER), connect(self.source) as client:
                while not is_over.wait(PAUSE_S):
                    self.write(client, random.choice(random.choice([TAGS, PLAIN_TAGS])))

    @contextlib.contextmanager
    def running(self):
        is_over = threading.Event()
        thread = threading.Thread(target=self.keep_writing, args=(is_over,))
        thread.start()
        try:
            yield
            assert thread.is_alive(), 'the writer has failed'
        finally:
            is_over.set()
            thread.join(120)


def check_moment(writes, final_logs, logs, moment, may_have_lost_writes):
    """`logs` are restored, and `final_logs` are the source's at the end. The latter lack the writes that a crash has taken back.
    The source did have those until its failover, so `may_have_lost_writes` allows them."""
    newest_restored, oldest_missing = {}, {}
    for tag, log in logs.items():
        final, where = final_logs[tag], f'{tag} in slot {slot_of(tag)}'
        common = next((index for index, pair in enumerate(zip(log, final)) if pair[0] != pair[1]), min(len(log), len(final)))
        rest = log[common:]
        assert not rest or (may_have_lost_writes and len(set(rest) - set(final)) == len(rest)), \
            f'{where} goes on with the writes {rest[:5]}, and at the source with {final[common:][:5]}'
        last = writes[log[-1]]
        assert last.sent <= moment + TOLERANCE_S, f'{where} has write {log[-1]} of {last.sent - moment:.4f} s later: {last}'
        newest_restored[last.port] = max(newest_restored.get(last.port, 0), last.sent)
        if first := next((writes[number] for number in final[common:] if writes[number].acknowledged < math.inf), None):
            assert first.acknowledged >= moment - TOLERANCE_S, \
                f'{where} lacks a write of {moment - first.acknowledged:.4f} s earlier: {first}'
            oldest_missing[first.port] = min(oldest_missing.get(first.port, math.inf), first.acknowledged)
    for port, sent in newest_restored.items():
        assert not port or sent <= oldest_missing.get(port, math.inf), f'the slots of the node at {port} are of different moments'
