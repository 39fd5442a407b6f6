"""A repeatable stream of writes and reads for a cache: all types, sizes from bytes to half a megabyte, hash tags."""
import random

from resp import ReplyError, encode

MOVED_TAG = 'moved'
BATCH_BYTES = 400000
PHASE_BATCHES = 400  # Small and large values take turns: the pages that small ones leave are fragmented.


class Traffic:
    def __init__(self, connection, seed):
        self.connection = connection
        self.rng = random.Random(seed)
        self.noise = self.rng.randbytes(1 << 20)
        self.keys = []
        self.batches = 0

    def value(self, size):
        start = self.rng.randrange(len(self.noise) - size)
        return self.noise[start:start + size]

    def new_key(self):
        chance = self.rng.random()
        tag = '{%s}' % MOVED_TAG if chance < 0.002 else '{tenant%d}' % self.rng.randrange(4) if chance < 0.3 else ''
        self.keys.append('%skey:%d' % (tag, len(self.keys)))
        return self.keys[-1]

    def write(self, key):
        rng = self.rng
        is_large_phase = self.batches // PHASE_BATCHES % 2 == 1
        chance = rng.random()
        if chance < (0.1 if is_large_phase else 0.0005):
            return ['SET', key, self.value(rng.randrange(20000, 500000))]
        if chance < 0.9:
            return ['SET', key, self.value(int(2 ** rng.uniform(4, 12)))]
        items = [self.value(rng.randrange(8, 120)) for _ in range(int(2 ** rng.uniform(1, 8)))]
        return rng.choice((lambda: ['HSET', key, *[word for item in enumerate(items) for word in item]],
                           lambda: ['ZADD', key, *[word for item in enumerate(items) for word in item]],
                           lambda: ['SADD', key, *items],
                           lambda: ['RPUSH', key, *items],
                           lambda: ['XADD', key, '*', *items, *items]))()

    def recent_key(self):
        return self.keys[-1 - int(self.rng.random() ** 3 * min(len(self.keys), 50000))]

    def run_batch(self):
        """Each new key gets its time to live in the same transaction, so every policy may take it."""
        commands, size = [], 0
        while size < BATCH_BYTES:
            key = self.new_key()
            commands += [encode('MULTI'), encode(*self.write(key)), encode('EXPIRE', key, self.rng.randrange(10000, 20000)),
                         encode('EXEC'), encode('TOUCH', self.recent_key())]
            size += len(commands[-4])
        self.connection.send_raw(b''.join(commands))
        errors = [reply for reply in (self.connection.read() for _ in commands) if isinstance(reply, ReplyError)]
        # A transaction in the slot that has moved away is refused as a whole.
        assert all(error.code in ('MOVED', 'EXECABORT') and 'OOM' not in str(error) for error in errors), errors[:3]
        self.batches += 1
