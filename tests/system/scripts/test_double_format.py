"""Scores and the numbers of scripts have Valkey's form, or with `double-format 17-digits` that of Redis 7.0."""
import pytest

from harness import Lab, Node, wait_for

FORMS = [  # What Valkey 9.1 prints, and what Redis 7.0 prints.
    (b'-0.1', b'-0.10000000000000001'),
    (b'5e-324', b'4.9406564584124654e-324'),
    (b'1e-7', b'9.9999999999999995e-08'),
    (b'0.00001', b'1.0000000000000001e-05'),
    (b'19.99', b'19.989999999999998'),
    (b'1.23456789012345e+4', b'12345.6789012345'),
    (b'100000000', b'100000000'),
    (b'100000000000000000', b'1e+17'),
    (b'4611686018427389000', b'4.6116860184273889e+18'),
    (b'1e+19', b'1e+19'),
    (b'inf', b'inf'),
]
SHORTEST = [shortest for shortest, _ in FORMS]
OLD = [old for _, old in FORMS]
BOTH = pytest.mark.parametrize(('option', 'texts'), [({}, SHORTEST), ({'double-format': '17-digits'}, OLD)])
DEBUG = {'enable-debug-command': 'yes'}


def add_scores(node: Node, key: str) -> None:
    node.call('ZADD', key, *(word for member, score in enumerate(SHORTEST) for word in (score, member)))


def scores(node: Node, key: str) -> list[bytes]:
    return node.call('ZRANGE', key, 0, -1, 'WITHSCORES')[1::2]


@BOTH
def test_numbers_of_scripts(lab: Lab, option: dict[str, str], texts: list[bytes]) -> None:
    node = lab.node(option)
    node.call('EVAL', "for _, text in ipairs(ARGV) do redis.call('RPUSH', KEYS[1], tonumber(text)) end", 1, 'list', *OLD)
    assert node.call('LRANGE', 'list', 0, -1) == texts
    assert [node.call('EVAL', 'return {double = tonumber(ARGV[1])}', 0, text) for text in OLD] == texts
    assert node.call('EVAL', "return redis.call('ECHO', tonumber('-0'))", 0) == (b'-0' if option else b'0')


@BOTH
@pytest.mark.parametrize('entries', [0, 128])
def test_scores(lab: Lab, option: dict[str, str], texts: list[bytes], entries: int) -> None:
    node = lab.node({**option, 'zset-max-listpack-entries': entries})
    add_scores(node, 'z')
    assert scores(node, 'z') == texts
    assert node.call('EVAL', "return redis.call('ZSCORE', 'z', 4)", 0) == texts[4]
    # Valkey scans a large set with 17 digits, too.
    assert node.call('ZSCAN', 'z', 0, 'MATCH', 4, 'COUNT', 1000)[1] == [b'4', texts[4] if entries else OLD[4]]
    with node.connect() as connection:
        connection.send('BZPOPMIN', 'later', 20)
        wait_for(lambda: node.info('clients')['blocked_clients'] == '1', 'the client waits')
        add_scores(node, 'later')
        assert connection.read()[2] == texts[0]


@BOTH
def test_a_long_reply_has_one_form(lab: Lab, option: dict[str, str], texts: list[bytes]) -> None:
    node = lab.node(option)
    node.call('ZADD', 'z', *(word for member in range(20000) for word in ('19.99', member)))
    assert set(scores(node, 'z')) == {texts[4]}


def test_the_old_form_has_the_digest_of_redis_7(lab: Lab) -> None:
    node, redis = lab.node(DEBUG), lab.redis()
    add_scores(node, 'z')
    add_scores(redis, 'z')
    assert node.call('DEBUG', 'DIGEST') == b'866a21921f24a83adc4a342aefd35a33d239769a'  # Valkey's.
    node.call('CONFIG', 'SET', 'double-format', '17-digits')
    assert node.call('DEBUG', 'DIGEST') == redis.call('DEBUG', 'DIGEST')


@pytest.mark.parametrize(('written', 'replayed'), [('shortest', '17-digits'), ('17-digits', 'shortest')])
def test_replicas_and_files_do_not_depend_on_the_option(lab: Lab, written: str, replayed: str) -> None:
    primary = lab.node({'double-format': written, 'appendonly': 'yes', 'repl-diskless-sync-delay': 0})
    replica = lab.node({'double-format': replayed})
    replica.follow(primary)
    add_scores(primary, 'z')
    primary.call('EVAL', "redis.call('HSET', 'h', 0.1, 19.99) redis.call('ZINCRBY', 'z', 0.1, 4)", 0)
    primary.call('ZUNIONSTORE', 'u', 1, 'z', 'WEIGHTS', '1.1')
    primary.wait_replicated(replica)
    dumps = [primary.call('DUMP', key) for key in 'hzu']
    primary.stop()
    reloaded = lab.node({'double-format': replayed, 'appendonly': 'yes'}, folder=primary.folder)
    for copy in (replica, reloaded):
        assert [copy.call('DUMP', key) for key in 'hzu'] == dumps
