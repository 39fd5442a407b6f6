"""A cluster answers as one server with all the data does, while slots move and primaries change."""
import contextlib
import json
import random

import pytest

from forwarding import error_of, forwarding_cluster, move_slots, pipeline, plain
from harness import wait_for
from resp import ReplyError, slot_of
from searching import DEBUG, as_dict, count, info, meanwhile, vector, verify

WORDS = 'red green apple apples garden gardens running runs chair sweet sour'.split()
TAGS = ['{%s}' % letter for letter in 'abcdefghijkl']
FIELDS = {'t': ['TEXT'], 'g': ['TAG'], 'n': ['NUMERIC'],
          'v': ['VECTOR', 'FLAT', 6, 'TYPE', 'FLOAT32', 'DIM', 2, 'DISTANCE_METRIC', 'L2']}
CREATIONS = [
    ('FT.CREATE', 'i', 'SCHEMA', *(word for name, rest in FIELDS.items() for word in (name, *rest))),
    ('FT.CREATE', 'j', 'ON', 'JSON', 'SCHEMA',
     *(word for name, rest in FIELDS.items() for word in ('$.' + name, 'AS', name, *rest)))]
CALM = {**DEBUG, 'cluster-node-timeout': 15000, 'search-timeout': 60000}


def draw_write(rng):
    key = rng.choice(TAGS) + str(rng.randrange(12))
    fields = {'t': ' '.join(rng.choices(WORDS, k=rng.randrange(1, 6))), 'g': rng.choice('xyz'), 'n': rng.randrange(9)}
    point = [rng.randrange(5), rng.randrange(5)]
    return rng.choice([('DEL', key), ('DEL', key + 'json'), ('HDEL', key, rng.choice('tgnv')), *[
        ('HSET', key, *(word for pair in fields.items() for word in pair), 'v', vector(*point)),
        ('JSON.SET', key + 'json', '$', json.dumps({**fields, 'v': point}))] * 4])


def draw_condition(rng, depth=2):
    if depth > 0 and rng.random() < 0.5:
        form = rng.choice(['(%s %s)', '(%s|%s)', '(%s -%s)', '(%s ~%s)'])
        return form % tuple(draw_condition(rng, depth - 1) for _ in range(2))
    word = rng.choice(WORDS)
    return '(%s)' % rng.choice([word, word[:2] + '*', f'%{word}%', '@g:{%s}' % rng.choice('xyz'), f'@n:[{rng.randrange(6)} 7]'])


def draw_query(rng):
    index, query, orders = rng.choice('ij'), rng.choice(['*', *[draw_condition(rng)] * 4]), ['n', 't', 'g']
    common = ('DIALECT', 2, 'PARAMS', 2, 'q', vector(rng.randrange(5), 2))
    if rng.random() < 0.3:
        query, orders = f'{query}=>[KNN {rng.randrange(1, 20)} @v $q AS far]', ['far', 'n', 't']
    order = rng.choice([(), ('SORTBY', rng.choice(orders), rng.choice(['ASC', 'DESC']))])
    search = ('FT.SEARCH', index, query, *common, *order, 'LIMIT', rng.randrange(4), rng.randrange(1, 12), 'WITHSCORES',
              'SCORER', rng.choice(['BM25STD', 'BM25STD.NORM', 'TFIDF', 'DISMAX']))
    return rng.choice([*[search] * 4, ('FT.SEARCH', index, query, *common, 'LIMIT', 0, 0), ('FT.TAGVALS', index, 'g'), (
        'FT.AGGREGATE', index, query, *common, 'GROUPBY', 1, '@g', 'REDUCE', 'COUNT', 0, 'REDUCE', 'SUM', 1, 'n',
        'SORTBY', 1, '@g')])


class Trial:
    """The same writes go to the cluster and to the model. Queries go to both while the cluster is being disturbed."""

    def __init__(self, lab, seed, options):
        self.rng = random.Random(seed)
        self.model = lab.node()
        self.cluster = forwarding_cluster(lab, 3, 1, options, workers=2)
        self.entries = self.cluster.nodes
        self.write(CREATIONS + [draw_write(self.rng) for _ in range(300)])

    def write(self, commands=None):
        commands = commands or [draw_write(self.rng) for _ in range(20)]
        with plain(self.rng.choice(self.entries)) as client, self.model.connect() as model:
            assert client.call_all(commands) == model.call_all(commands)

    def compare(self, rng, may_fail=False):
        queries, node = [draw_query(rng) for _ in range(6)], rng.choice(self.entries)
        with (plain(node) if rng.random() < 0.5 else node.connect()) as client, self.model.connect() as model:
            for query, reply, wanted in zip(queries, pipeline(client, queries), model.call_all(queries)):
                assert reply == wanted or may_fail and isinstance(reply, ReplyError), (node.name, query)
            assert may_fail or info(client)['num_docs'] == count(model)

    @contextlib.contextmanager
    def queried(self, may_fail=False):
        rng = random.Random(self.rng.random())
        with meanwhile(lambda: self.compare(rng, may_fail), pause_s=0.03):
            yield
        self.compare(rng)

    def draw_move(self):
        slot = slot_of(self.rng.choice(TAGS))
        source = self.cluster.owner_of(slot)
        return slot, source, self.rng.choice([node for node in self.cluster.primaries() if node is not source])

    def move_whole_slot(self):
        slot, source, target = self.draw_move()
        with self.queried():
            move_slots(self.cluster, source, target, slot, slot)

    def cancel_move(self):
        slot, source, target = self.draw_move()
        with self.queried(), source.connect() as operator:
            pipeline(operator, [('CLUSTER', 'MIGRATESLOTS', 'SLOTSRANGE', slot, slot, 'NODE', target.id)])
            pipeline(operator, [('CLUSTER', 'CANCELSLOTMIGRATIONS')])
            wait_for(lambda: 0 in (node.call('CLUSTER', 'COUNTKEYSINSLOT', slot) for node in (source, target)),
                     'one copy is left')
            self.cluster.wait_ok()

    def move_key_by_key(self):
        slot, source, target = self.draw_move()

        def migrate(most, *options):
            for key in source.call('CLUSTER', 'GETKEYSINSLOT', slot, most):
                source.call('MIGRATE', '127.0.0.1', target.port, key, 0, 30000, 'REPLACE', *options)
        with self.queried():
            target.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', source.id)
            source.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', target.id)
            migrate(6)
        self.write()
        with self.queried():
            migrate(3, 'COPY')
        with self.queried():
            migrate(1000)
            for node in target, source:
                node.call('CLUSTER', 'SETSLOT', slot, 'NODE', target.id)
            self.cluster.wait_ok()

    def fail_over(self):
        replica = self.cluster.replica_of(self.rng.choice(self.cluster.primaries()))
        with self.queried():
            replica.call('CLUSTER', 'FAILOVER')
            wait_for(lambda: replica.role() == 'master', 'the replica has taken over')
            self.cluster.wait_ok()
        self.cluster.wait_links()

    def crash(self):
        primary = self.rng.choice(self.cluster.primaries())
        replica = self.cluster.replica_of(primary)
        primary.wait_replicated(replica)
        self.entries = [node for node in self.cluster.nodes if node is not primary]
        with self.queried(may_fail=True):
            primary.kill()
            wait_for(lambda: replica.role() == 'master', 'the replica has taken over', timeout=60)
            self.cluster.wait_ok()
        with self.queried():
            primary.start()
            self.cluster.wait_ok()
        self.cluster.wait_links()
        self.entries = self.cluster.nodes


@pytest.mark.parametrize('seed, laps, options', [
    (1, 1, {}), pytest.param(2, 6, {}, marks=pytest.mark.deep),
    pytest.param(3, 6, {'cluster-metadata-log': 'yes'}, marks=pytest.mark.deep)])
def test_a_disturbed_cluster_answers_as_one_server(lab, seed, laps, options):
    trial = Trial(lab, seed, {**CALM, 'cluster-node-timeout': 3000, **options})
    disturbances = [trial.move_whole_slot, trial.cancel_move, trial.move_key_by_key, trial.fail_over, trial.crash] * laps
    trial.rng.shuffle(disturbances)
    for disturb in disturbances:
        trial.write()
        disturb()
    verify(*trial.cluster.nodes)


@pytest.fixture(scope='module')
def cluster(module_lab):
    made = forwarding_cluster(module_lab, 3, 0, {**CALM, 'cluster-databases': 2, 'cluster-unsharded-databases': 1})
    with plain(made.nodes[0]) as client:
        client.call_all([CREATIONS[0], *(('HSET', f'd{number}', 't', 'same', 'n', 1) for number in range(600))])
    return made


@pytest.mark.parametrize('order', [(), ('SORTBY', 'n', 'DESC')])
def test_pages_of_equal_documents_neither_repeat_nor_skip(cluster, order):
    pages = [cluster.nodes[page % 3].call('FT.SEARCH', 'i', 'same', *order, 'NOCONTENT', 'LIMIT', page * 10, 10)
             for page in range(60)]
    assert sorted(key for page in pages for key in page[1:]) == sorted(b'd%d' % number for number in range(600))


def test_every_node_names_a_document_that_is_left_out(cluster):
    cluster.owner_of(slot_of('bad')).call('HSET', 'bad', 'n', 'no number')
    for node in cluster.nodes:
        errors = as_dict(info(node)['Index Errors'])
        assert (info(node)['num_docs'], errors['indexing failures'], errors['last indexing error key']) == (600, 1, b'bad')


def test_each_shard_checks_the_user(cluster):
    for node, pattern in zip(cluster.nodes, ('~*', '~*', '~d1*')):
        node.call('ACL', 'SETUSER', 'reader', 'on', 'nopass', '+@search', pattern)
    with cluster.nodes[0].connect() as client:
        client.call('AUTH', 'reader', '')
        assert error_of(client, 'FT.SEARCH', 'i', '*').startswith('NOPERM')


def test_a_transaction_can_search_only_a_database_on_one_shard(cluster):
    transaction = [['MULTI'], ['HSET', 'd0', 'n', 1], ['FT.SEARCH', 'i', '*', 'NOCONTENT'], ['EXEC']]
    for node in cluster.nodes:
        with plain(node) as client:
            reply = pipeline(client, transaction)[-1]
            assert isinstance(reply, ReplyError) or isinstance(reply[1], ReplyError)
            client.call_all([['SELECT', 1], CREATIONS[0]])
            assert client.call_all(transaction)[-1][1] == [1, b'd0']
            client.call('FT.DROPINDEX', 'i')
