"""The keys and values that clients write. Each value is unique, and too short for compression, so a search finds it in any file.

A write to a slot adds a `kept` key, overwrites the `latest` key, and replaces the `token` key by one of another name.
"""
import contextlib
import functools
import itertools
import re

from resp import slot_of

VALUE = re.compile(rb'<\d+-[a-z]+-\d+[ha]>')  # Slot, kind, step, and the side's initial.


@functools.cache
def tag(slot):
    return next(name for name in map('{{{}}}'.format, itertools.count()) if slot_of(name) == slot)


def find(data):
    return {value.decode() for value in VALUE.findall(data)}


def in_files(*paths):
    """Searches files and folders. A server may remove a file meanwhile."""
    found = set()
    for path in paths:
        for file in (path, *path.rglob('*')):
            with contextlib.suppress(FileNotFoundError, IsADirectoryError):
                found |= find(file.read_bytes())
    return found


def of_slot(values, slot):
    return {value for value in values if value.startswith('<%d-' % slot)}


def of_kind(values, kind):
    return {value for value in values if kind in value}


def written_away(values):
    return {value for value in values if value.endswith('a>')}


def keys_in(node, slot):
    return sorted(node.call('CLUSTER', 'GETKEYSINSLOT', slot, 10000))


def kept_by(node):
    """Also for a replica: the name of a kept key contains its value."""
    return of_kind(find(b''.join(node.call('KEYS', '*'))), 'kept')


def read(node, slot, keys):
    return {value.decode() for value in node.call('MGET', *keys or [tag(slot)]) if value}


def after_write(old, slot, step, side):
    return of_kind(old, 'kept') | {'<%d-%s-%d%s>' % (slot, kind, step, side[0]) for kind in ('kept', 'latest', 'token')}


def write(node, slot, old, new):
    def key(value):
        return tag(slot) + ('latest' if 'latest' in value else value)
    if new - old:
        node.call('MSET', *(word for value in new - old for word in (key(value), value)))
    for value in of_kind(old - new, 'token'):
        node.call('DEL', key(value))
