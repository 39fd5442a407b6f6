"""`scripts/bench --only text`: full-text search beside SQLite's FTS5 and Xapian, and the memory of indexes.

All three get the same words, without stems or stop words, and must give the same counts. Dunlin's time is that of its whole
server. The baselines run in this process, so the time of an empty call from Python is taken off theirs.
"""
import contextlib
import gzip
import importlib.util
import io
import itertools
import pathlib
import random
import re
import sqlite3
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from bench_report import Tables
from bench_servers import Bench, Failure, Server, Word, encode, exchange, read_reply

WORDNET, GCIDE = pathlib.Path('/usr/share/wordnet'), pathlib.Path('/usr/share/dictd/gcide.dict.dz')
STOP_WORDS = frozenset('a an and are as at be but by for if in into is it no not of on or such that the their then there these '
                       'they this to was will with 1913 webster'.split())  # Nearly all entries of GCIDE end with the last two.
SCHEMAS = ('kind TAG', 'id TAG', 'price NUMERIC SORTABLE', 'place GEO', 'title TEXT body TEXT kind TAG price NUMERIC SORTABLE')
TURNS = 3
Text = list[str]


class Query(NamedTuple):
    operator: str  # AND, OR, PHRASE or WILDCARD, as Xapian names them.
    words: Text

    def text(self, union: str) -> str:
        forms = {'PHRASE': '"%s"', 'WILDCARD': '%s*'}
        return forms.get(self.operator, '%s') % (union if self.operator == 'OR' else ' ').join(self.words)


Engine = Callable[[list[Query]], tuple[float, list[int]]]  # The CPU seconds of all queries, and the count of each.


def read_corpora(rng: random.Random, count: int) -> Iterator[tuple[str, list[Text]]]:
    glosses = [line.partition('|')[2] for path in sorted(WORDNET.glob('data.*')) for line in path.read_text().splitlines()]
    entries = re.split(r'\n\n(?=\S)', gzip.decompress(GCIDE.read_bytes()).decode('latin-1'))
    for name, texts in (('WordNet', glosses), ('GCIDE', entries)):
        cut = ([word for word in re.findall('[a-z0-9]+', text.lower()) if word not in STOP_WORDS]
               for text in rng.sample(texts, min(count, len(texts))))
        yield name, [words for words in cut if len(words) > 1]


def draw_queries(rng: random.Random, texts: list[Text], count: int) -> dict[str, list[Query]]:
    """Words are drawn from the texts, so frequent ones are asked for often. Rare words are drawn from the vocabulary."""
    vocabulary = sorted({word for text in texts for word in text})
    drawn = rng.choices(texts, k=count)
    return {'a word': [Query('AND', rng.sample(text, 1)) for text in drawn],
            'a rare word': [Query('AND', [word]) for word in rng.choices(vocabulary, k=count)],
            'AND of two': [Query('AND', rng.sample(text, 2)) for text in drawn],
            'OR of two': [Query('OR', rng.sample(text, 2)) for text in drawn],
            'a phrase of two': [Query('PHRASE', text[rng.randrange(len(text) - 1):][:2]) for text in drawn],
            'a prefix of four letters': [Query('WILDCARD', [max(text, key=len).ljust(4, 'e')[:4]]) for text in drawn]}


@contextlib.contextmanager
def open_fts5(texts: list[Text]) -> Iterator[Engine]:
    def ask(queries: list[Query]) -> tuple[float, list[int]]:
        arguments = [(query.text(' OR '),) for query in queries]
        began = time.process_time()
        rows = [database.execute(statement, argument).fetchone() for argument in arguments]
        ended = time.process_time()
        for argument in arguments:
            database.execute('SELECT 0, ?', argument).fetchone()
        return ended - began - (time.process_time() - ended), [row[0] for row in rows]

    statement = ('SELECT (SELECT count(*) FROM t WHERE t MATCH ?1), sum(id) '
                 'FROM (SELECT rowid AS id FROM t WHERE t MATCH ?1 ORDER BY bm25(t) LIMIT 10)')
    with contextlib.closing(sqlite3.connect(':memory:')) as database:
        database.execute("CREATE VIRTUAL TABLE t USING fts5(body, content='', tokenize=ascii)")
        database.executemany('INSERT INTO t(rowid, body) VALUES (?, ?)', enumerate(map(' '.join, texts)))
        database.execute("INSERT INTO t(t) VALUES ('optimize')")
        database.commit()
        yield ask


@contextlib.contextmanager
def open_xapian(texts: list[Text]) -> Iterator[Engine]:
    def run(queries: list[object], to_check: int) -> tuple[float, list[int]]:
        counts = []
        began = time.process_time()
        for query in queries:
            enquire.set_query(query)
            counts.append(enquire.get_mset(0, 10, to_check).get_matches_estimated())
        return time.process_time() - began, counts

    def ask(queries: list[Query]) -> tuple[float, list[int]]:
        trees = [xapian.QueryParser().parse_query(words[0] + '*', xapian.QueryParser.FLAG_WILDCARD)
                 if operator == 'WILDCARD' else
                 xapian.Query(getattr(xapian.Query, f'OP_{operator}'), words) for operator, words in queries]
        # Xapian knows the count of one term. For other queries it must look at all matches.
        are_terms = all(operator == 'AND' and len(words) == 1 for operator, words in queries)
        seconds, counts = run(trees, 0 if are_terms else len(texts))
        return seconds - run([xapian.Query()] * len(queries), 0)[0], counts

    xapian = importlib.import_module('xapian')
    with tempfile.TemporaryDirectory(prefix='dunlin-bench-') as folder:
        database, generator = xapian.WritableDatabase(f'{folder}/draft', xapian.DB_NO_SYNC), xapian.TermGenerator()
        for text in texts:
            generator.set_document(xapian.Document())
            generator.index_text(' '.join(text))
            database.add_document(generator.get_document())
        database.commit()
        database.compact(f'{folder}/compact')
        database.close()
        enquire = xapian.Enquire(xapian.Database(f'{folder}/compact'))
        yield ask


def start(bench: Bench) -> Server:
    return Server(bench.products[-1], bench.port, bench.server_cpus[:1], ['io-threads 1'])


def search(server: Server, queries: list[str]) -> tuple[float, list[int]]:
    requests = b''.join(encode(['FT.SEARCH', 'i', query, 'NOCONTENT', 'VERBATIM', 'TIMEOUT', 60000]) for query in queries)
    with server.connect() as connection:
        exchange(connection, b'')
        began = server.own_cpu_seconds()
        replies = io.BytesIO(exchange(connection, requests))
        time.sleep(0.01)  # The kernel brings the clock of another process up to date when that process sleeps.
        return server.own_cpu_seconds() - began, [read_reply(replies)[0] for _ in queries]


def measure_queries(bench: Bench, count: int) -> Tables:
    tables, rng = Tables(['FTS5', 'Xapian', 'Dunlin']), random.Random(bench.seed)
    for corpus, texts in read_corpora(rng, count):
        with open_fts5(texts) as fts5, open_xapian(texts) as xapian, start(bench) as server:
            server.call('FT.CREATE', 'i', 'SCHEMA', 'body', 'TEXT', 'NOSTEM')
            server.fill(encode(['HSET', f'doc:{number}', 'body', ' '.join(text)]) for number, text in enumerate(texts))
            title = f'CPU µs for the best ten and the count, of {len(texts)} texts of {corpus}'
            for kind, queries in draw_queries(rng, texts, 200).items():
                for _ in range(TURNS * bench.repeats):
                    answers = [fts5(queries), xapian(queries), search(server, [query.text('|') for query in queries])]
                    for name, (seconds, counts) in zip(tables.products, answers):
                        if counts != answers[0][1]:
                            raise Failure(f'{corpus}, {kind}: the counts of {name} and FTS5 differ')
                        tables.add(title, kind, name, seconds * 1e6 / len(queries))
    return tables


def made_up_documents(count: int) -> Iterator[list[Word]]:
    """55 words out of 50,000 by Zipf's law, one tag of 100, a unique tag, a number and a place. The same in every run."""
    rng = random.Random(1)
    words = [''.join(rng.choices('abcdefghijklmnopqrstuvwxyz', k=rng.randint(4, 10))) for _ in range(50000)]
    weights = list(itertools.accumulate(1 / rank for rank in range(1, len(words) + 1)))
    for number in range(count):
        text = rng.choices(words, cum_weights=weights, k=55)
        yield ['HSET', f'doc:{number}', 'title', ' '.join(text[:5]), 'body', ' '.join(text[5:]), 'kind', f'k{rng.randrange(100)}',
               'id', f'{rng.getrandbits(64):016x}', 'price', str(rng.randrange(100000) / 100),
               'place', f'{rng.uniform(0, 20):.4f},{rng.uniform(40, 60):.4f}']


def used_bytes(bench: Bench, schema: str | None, requests: list[bytes]) -> int:
    with start(bench) as server:
        if schema:
            server.call('FT.CREATE', 'i', 'SCHEMA', *schema.split())
        server.fill(requests)
        if schema and search(server, ['*'])[1] != [len(requests)]:
            raise Failure(f'the index of {schema} lacks documents')
        return int(server.info('memory', 'used_memory'))


def selective_us(bench: Bench, documents: list[list[Word]]) -> float:
    """Of a query for a unique tag, a frequent tag and a wide range."""
    fields = [dict(zip(words[::2], map(str, words[1::2]))) for words in random.Random(bench.seed).choices(documents, k=2000)]
    queries = ['@price:[0 1000] @kind:{%s} @id:{%s}' % (values['kind'], values['id']) for values in fields]
    with start(bench) as server:
        server.call('FT.CREATE', 'i', 'SCHEMA', 'kind', 'TAG', 'id', 'TAG', 'price', 'NUMERIC')
        server.fill(map(encode, documents))
        return statistics.median(search(server, queries)[0] for _ in range(TURNS * bench.repeats)) * 1e6 / len(queries)


def measure_growth(bench: Bench, count: int) -> Tables:
    sizes = {f'{size} documents': size for size in (count // 10, count)}
    tables = Tables(list(sizes))
    documents = list(made_up_documents(count))
    for name, size in sizes.items():
        requests = [encode(words) for words in documents[:size]]
        without = used_bytes(bench, None, requests)
        for schema in SCHEMAS:
            tables.add('bytes of index for a document', schema, name, (used_bytes(bench, schema, requests) - without) / size)
        tables.add('CPU µs a query', 'one match', name, selective_us(bench, documents[:size]))
    return tables


def measure(bench: Bench, keys: int | None) -> dict[str, object]:
    if not (WORDNET.is_dir() and GCIDE.exists() and importlib.util.find_spec('xapian')):
        raise Failure('the corpora or Xapian are missing (scripts/setup bench)')
    count = max(10, keys or (20000 if bench.is_quick else 200000))
    figures: dict[str, object] = {}
    for part in (measure_queries, measure_growth):
        tables = part(bench, count)
        tables.print()
        figures.update(tables.figures)
    return figures
