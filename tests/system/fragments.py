"""Makes a fragmented heap: writes values of every type and many sizes, and deletes a random 70 % of them."""
import random

GOES = 0.7


def run_all(connection, commands, batch=200):
    """Sends commands in batches."""
    connection.call_all(commands, batch)


def text(chance, longest=900):
    """Mostly short; no two neighbours of the same size class."""
    return 'v' * int(longest ** chance.random() + chance.randrange(40))


def pairs(names, value):
    return [word for name in names for word in (name, value(name))]


def pieces(items, size=100):
    return [items[at:at + size] for at in range(0, len(items), size)]


def fill(chance, keys, elements):
    """Commands that make `keys` strings, a tenth as many small collections, and one large value of each type with as many
    `elements`."""
    for names in pieces(range(keys), 50):
        yield 'MSET', *pairs(['s:%d' % name for name in names], lambda _: text(chance))
    for i in range(keys // 40):
        yield 'HSET', 'h:%d' % i, *pairs(range(10), lambda _: text(chance, 50))
        yield 'SADD', 'i:%d' % i, *range(i, i + chance.randrange(1, 40))
        yield 'RPUSH', 'l:%d' % i, *[text(chance, 50) for _ in range(12)]
        yield 'ZADD', 'z:%d' % i, *[word for k in range(12) for word in (k, text(chance, 50) + str(k))]
    for names in pieces(range(elements)):
        yield 'HSET', 'large:hash', *pairs(names, lambda _: text(chance, 200))
        yield 'SADD', 'large:set', *['member:%d:%s' % (name, text(chance, 60)) for name in names]
        yield 'ZADD', 'large:zset', *[word for name in names for word in (name % 977, 'member:%d' % name)]
        yield 'RPUSH', 'large:list', *[text(chance, 200) for _ in names]
    yield 'XGROUP', 'CREATE', 'large:stream', 'group', '0', 'MKSTREAM'
    for i in range(elements):
        yield 'XADD', 'large:stream', '%d-1' % (i + 1), 'field', text(chance, 100)
    for i in range(0, elements, 100):
        yield 'XREADGROUP', 'GROUP', 'group', 'consumer:%d' % (i // 100 % 30), 'COUNT', 100, 'STREAMS', 'large:stream', '>'


def make_holes(chance, keys, elements):
    """Commands that delete seven in ten of what `fill` has made."""
    def some(items):
        return [item for item in items if chance.random() < GOES]
    for names in pieces(some(range(keys)), 50):
        yield 'DEL', *['s:%d' % name for name in names]
    for kind in 'hilz':
        for names in pieces(some(range(keys // 40)), 50):
            yield 'DEL', *['%s:%d' % (kind, name) for name in names]
    for names in pieces(some(range(elements))):
        yield 'HDEL', 'large:hash', *names
        yield 'ZREM', 'large:zset', *['member:%d' % name for name in names]
        yield 'XACK', 'large:stream', 'group', *['%d-1' % (name + 1) for name in names]
    yield 'SPOP', 'large:set', int(elements * GOES)
    yield 'LTRIM', 'large:list', int(elements * GOES), -1
    yield 'XTRIM', 'large:stream', 'MAXLEN', elements - int(elements * GOES)


def fragment(connection, keys, elements, seed=1):
    chance = random.Random(seed)
    run_all(connection, fill(chance, keys, elements))
    run_all(connection, make_holes(chance, keys, elements))
