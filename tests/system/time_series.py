"""Helpers for the tests of time series. A client is a connection or a node."""


def send(client, *lines):
    """Returns the last reply."""
    return [client.call(*line.split()) for line in lines][-1]


def info(client, key):
    fields = client.call('TS.INFO', key)
    return {name.decode(): value for name, value in zip(fields[::2], fields[1::2])}


def add_all(client, key, samples):
    client.call('TS.MADD', *(word for sample in samples for word in (key, *sample)))


def add_rule(client, source, destination, aggregation):
    send(client, f'TS.CREATE {destination}', f'TS.CREATERULE {source} {destination} AGGREGATION {aggregation}')


def with_rule(client, source):
    send(client, f'TS.CREATE {source}')
    add_rule(client, source, f'{{{source}}}sums', 'sum 10')
    send(client, f'TS.ADD {source} 1 5')
    return source, f'{{{source}}}sums'
