"""Suggestion dictionaries against a plain scan."""
import math
import random
import struct

from index_definitions import outcome

LETTERS = 'abAäÄö€'


def single(number):
    return struct.unpack('f', struct.pack('f', number))[0]


def complete(scores, prefix, is_fuzzy):
    near = tuple(prefix[:at] + letter + prefix[at + cut:]
                 for at in range(len(prefix)) for cut in (0, 1) for letter in ('', *LETTERS.lower()) if is_fuzzy)
    ranked = []
    for text, score in scores.items():
        lower = text.lower()
        if lower.startswith((prefix, *near)):
            score = single(score * (1 if lower.startswith(prefix) else math.exp(-2)))
            score = 2 ** 31 if lower == prefix else single(score / math.sqrt(1 + abs(len(text) - len(prefix))))
            ranked.append((-score, lower, text))
    return [text.encode() for _, _, text in sorted(ranked)]


def test_completions_equal_those_of_a_scan(lab):
    rng, scores = random.Random(1), {}

    def draw(shortest, longest):
        return ''.join(rng.choices(LETTERS, k=rng.randint(shortest, longest)))

    with lab.node().connect() as client:
        for step in range(2500):
            text, score = draw(1, 5), rng.randint(-5, 50)
            if rng.random() < 0.2:
                assert client.call('FT.SUGDEL', 'words', text) == (scores.pop(text, None) is not None)
            else:
                scores[text] = scores.get(text, 0) + score
                assert client.call('FT.SUGADD', 'words', text, score, 'INCR') == len(scores)
            if step % 10 == 0:
                prefix, count, fuzzy = draw(0, 4), rng.choice([1, 5, 9999]), rng.choice([[], ['FUZZY']])
                wanted = complete(scores, prefix.lower(), fuzzy)[:count]
                assert client.call('FT.SUGGET', 'words', prefix, 'MAX', count, *fuzzy) == wanted
            if step % 500 == 499:
                client.call('RESTORE', 'restored', 0, client.call('DUMP', 'words'), 'REPLACE')
                client.call('COPY', 'restored', 'words', 'REPLACE')
        client.call_all(('FT.SUGDEL', 'words', text) for text in scores)
        assert client.call('EXISTS', 'words') == 0


def test_a_suggestion_has_limits(lab):
    node = lab.node()
    assert '1024' in outcome(node, 'FT.SUGADD', 'words', 'x' * 1025, 1)
    assert '262144' in outcome(node, 'FT.SUGADD', 'words', 'x', 1, 'PAYLOAD', 'p' * 262145)
    assert node.call('FT.SUGADD', 'words', 'Ⱥ' * 512, 'inf', 'PAYLOAD', 'p' * 262144) == 1
    assert 'NaN' in outcome(node, 'FT.SUGADD', 'words', 'Ⱥ' * 512, '-inf', 'INCR')
    assert node.call('FT.SUGGET', 'words', 'ⱥ', 'WITHPAYLOADS') == ['Ⱥ'.encode() * 512, b'p' * 262144]
