"""Search indexes for the tests of where their definitions go."""
from resp import ReplyError

CREATE = ('FT.CREATE', 'goods', 'PREFIX', 1, 'item:', 'SCHEMA', 'name', 'TEXT', 'WEIGHT', 2)
CHANGES = [('FT.ALTER', 'goods', 'SCHEMA', 'ADD', 'kind', 'TAG', 'SEPARATOR', ';'), ('FT.ALIASADD', 'shop', 'goods'),
           ('FT.SYNUPDATE', 'goods', 'seats', 'Sofa', 'couch')]
ITEMS = [('HSET', f'item:{number}', 'name', 'sofa', 'kind', 'soft;large') for number in range(30)]


def define(client):
    assert [client.call(*words) for words in (CREATE, *CHANGES)] == [b'OK'] * 4


def create(client, name, *options):
    return client.call('FT.CREATE', name, *options, 'SCHEMA', 'name', 'TAG')


def found(client):
    """The count of a query that needs the index, its added field, its alias and its synonyms."""
    return client.call('FT.SEARCH', 'shop', 'couch @kind:{soft}', 'LIMIT', 0, 0, 'DIALECT', 2, 'TIMEOUT', 20000)[0]


def table(node):
    """The node's own definitions with their versions. Unlike a query, this does not make it catch up."""
    return node.call('FT._DUMP')


def outcome(client, *words):
    """The reply, or the text of the error."""
    try:
        return client.call(*words)
    except ReplyError as error:
        return str(error)
