"""The server has all commands that redis-server 8.0 and Valkey 9.1 have without modules."""
import json

from compat_corpus import server_commands
from recorded import open_text, table

FIRST_LATER = (8, 1)  # Of Redis. Of Valkey everything counts that is recorded.


def full_name(name, container=None):
    words = name.lower().replace('|', ' ').split()
    return '|'.join([container.lower(), words[-1]] if container else words)


def version(text):
    return tuple(int(part) for part in text.split('.')[:2])


def known_commands():
    names = set()
    with open_text('commands.json.xz') as text:
        rows = json.load(text)
    for row in rows:
        if not row.get('sentinel_only'):
            names.add(full_name(row['name'], row.get('container')))
    for row in table('commands-later.tsv'):
        if row['valkey since'] or version(row['redis since']) < FIRST_LATER:
            names.add(full_name(row['name']))
    return names - {'sflush'}  # Documented for 8.0, and not in the server that Debian has.


def test_no_command_is_missing(lab):
    node = lab.node()
    missing = known_commands() - server_commands(node)
    assert not missing
