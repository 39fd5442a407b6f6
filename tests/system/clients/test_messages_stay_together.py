"""A subscriber gets the messages of a transaction or script one after the other."""
import contextlib
import itertools

import pytest

from harness import Lab
from resp import encode

ROUNDS = 40
MESSAGES = 100
SCRIPT = "for i = 1, ARGV[2] do redis.call('PUBLISH', 'news', ARGV[1]) end"


def request(kind: str, name: str) -> bytes:
    publish = encode('PUBLISH', 'news', name)
    return {'plain': publish * MESSAGES,
            'multi': encode('MULTI') + publish * MESSAGES + encode('EXEC'),
            'script': encode('EVAL', SCRIPT, 0, name, MESSAGES),
            'both': encode('MULTI') + encode('EVAL', SCRIPT, 0, name, MESSAGES - 1) + publish + encode('EXEC')}[kind]


@pytest.mark.parametrize('kinds', ['multi multi plain', 'multi script script both'])
def test_messages_do_not_alternate(lab: Lab, kinds: str) -> None:
    node = lab.node(workers=4)
    requests = [b''.join(request(kind, f'{kind} {number} {turn}') for turn in range(ROUNDS))
                for number, kind in enumerate(kinds.split())]
    with contextlib.ExitStack() as stack:
        subscriber, *publishers = [stack.enter_context(node.connect()) for _ in range(1 + len(requests))]
        subscriber.call('SUBSCRIBE', 'news')
        for publisher, commands in zip(publishers, requests):
            publisher.send_raw(commands)
        names = [subscriber.read()[2] for _ in range(len(requests) * ROUNDS * MESSAGES)]
    assert {len(list(run)) for name, run in itertools.groupby(names) if not name.startswith(b'plain')} == {MESSAGES}
