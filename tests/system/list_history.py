"""Checks a history of appends to one list, and of reads of it, against the list as it is in the end.

Each value is appended once, so the final list gives the order of all appends that took effect. A history without anomalies
is linearizable. Times come from one monotonic clock.
"""
import collections

ACKNOWLEDGED, REFUSED, UNKNOWN = 'acknowledged', 'refused', 'unknown'
# These errors promise that the command had no effect.
REFUSALS = ('MOVED', 'ASK', 'TRYAGAIN', 'CLUSTERDOWN', 'LOADING', 'READONLY', 'MISCONF', 'NOREPLICAS Not enough good replicas',
            'OOM', 'BUSY', 'MASTERDOWN')
Append = collections.namedtuple('Append', 'began ended value outcome')
Read = collections.namedtuple('Read', 'began ended values')

ANOMALIES = {
    'lost': 'an acknowledged value is not in the final list',
    'doubled': 'a value is in the final list more than once',
    'phantom': 'a value is in the final list although it was refused, or never sent',
    'reordered': 'a value comes before one that was acknowledged or read before it was sent',
    'stale read': 'a read lacks a value that was acknowledged or read before it began, and that was kept',
    'dirty read': 'a read is not the beginning of the final list',
}
ASYNCHRONOUS = ('lost', 'stale read', 'dirty read')  # What a failover may cause by Redis's rules.


def outcome_of(error):
    """Of a write that got this error reply, or whose connection failed with this exception."""
    return REFUSED if str(error).startswith(REFUSALS) and 'A restart may undo' not in str(error) else UNKNOWN


def anomalies(history, final):
    """Yields (a key of ANOMALIES, the operation or the value)."""
    possible = {each.value for each in history if isinstance(each, Append) and each.outcome != REFUSED}
    for value, count in collections.Counter(final).items():
        if count > 1:
            yield 'doubled', value
        if value not in possible:
            yield 'phantom', value
    length_after = {value: index + 1 for index, value in enumerate(final)}
    placed = []  # (operation, length of the list after it)
    for each in history:
        if isinstance(each, Read):
            if final[:len(each.values)] == each.values:
                placed.append((each, len(each.values)))
            else:
                yield 'dirty read', each
        elif each.value in length_after:
            placed.append((each, length_after[each.value]))
        elif each.outcome == ACKNOWLEDGED:
            yield 'lost', each
    yield from out_of_order(placed)


def out_of_order(placed):
    """An append without an answer may take effect at any later time, so its end proves nothing."""
    ends = sorted(((each.ended, length) for each, length in placed if isinstance(each, Read) or each.outcome == ACKNOWLEDGED),
                  reverse=True)
    known_length = 0
    for each, length in sorted(placed, key=lambda pair: pair[0].began):
        while ends and ends[-1][0] < each.began:
            known_length = max(known_length, ends.pop()[1])
        if isinstance(each, Read) and length < known_length:
            yield 'stale read', each
        if isinstance(each, Append) and length <= known_length:
            yield 'reordered', each
