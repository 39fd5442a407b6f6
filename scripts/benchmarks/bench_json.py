"""`scripts/bench --only json`: JSON and Bloom filters. The peers may lack them, so Dunlin's older types are the baselines."""
import contextlib
import json
import statistics
import time
from collections.abc import Callable, Sequence

from bench_data import Data
from bench_report import figure_text, print_table
from bench_servers import Bench, Failure, Server, Word, encode, exchange
from bench_turns import Figures, Steps, alternate, take_turns

REQUESTS = 20000  # Of a turn.
SESSIONS_IN_1_MB = 4400
LARGE_COUNT, FILTER_COUNT = 10, 100
Request = Callable[[], Sequence[Word]]
Rows = dict[str, tuple[float, float]]  # The figure, and that of the baseline.


def start(bench: Bench, index: int = 0) -> Server:
    return Server(bench.products[-1], bench.port + index, bench.server_cpus[:1], ['io-threads 1'])


def large_document(data: Data) -> bytes:
    return b'{%s}' % b','.join(b'"s%d":%s' % (number, data.session()) for number in range(SESSIONS_IN_1_MB))


def resident_bytes(bench: Bench, data_sets: list[list[bytes]]) -> list[float]:
    """For a request of each data set, which has a server of its own."""
    with contextlib.ExitStack() as running:
        servers = [running.enter_context(start(bench, index)) for index in range(len(data_sets))]
        before = [server.rss_bytes() for server in servers]
        for server, requests in zip(servers, data_sets):
            server.fill(requests)
        time.sleep(0.2 if bench.is_quick else 12)  # Freed pages go back to the kernel.
        after = [server.rss_bytes() for server in servers]
    return [(full - idle) / len(requests) for full, idle, requests in zip(after, before, data_sets)]


def measure_memory(bench: Bench, data: Data, count: int) -> Rows:
    kinds: dict[str, tuple[int, Callable[[], bytes]]] = {
        'a session': (count, data.session),
        'an array of about 50 jobs': (count // 20, lambda: b'[%s]' % b','.join(data.job() for _ in range(data.spread(50)))),
        'an object of 1 MB': (count // 2000, lambda: large_document(data))}
    documents, strings = [], []
    for keys, make in kinds.values():
        texts = {data.id(): make() for _ in range(max(keys, 1))}
        documents.append([encode(['JSON.SET', key, '$', text]) for key, text in texts.items()])
        strings.append([encode(['SET', key, text]) for key, text in texts.items()])
    figures = resident_bytes(bench, documents + strings)
    return dict(zip(kinds, zip(figures, figures[len(documents):])))


def fill(server: Server, data: Data, count: int) -> None:
    sessions = list(enumerate(data.session() for _ in range(count)))
    server.fill(encode(['JSON.SET', f'json:{number}', '$', text]) for number, text in sessions)
    server.fill(encode(['HSET', f'hash:{number}', *(str(word) for pair in json.loads(text).items() for word in pair)])
                for number, text in sessions)
    server.fill(encode(['JSON.SET', f'large:{number}', '$', large_document(data)]) for number in range(LARGE_COUNT))
    server.fill(encode(['BF.RESERVE', f'filter:{number}', '0.01', 10000]) for number in range(FILTER_COUNT))


def pairs_of(data: Data, count: int) -> dict[str, tuple[Request, Request]]:
    def hget() -> Sequence[Word]:
        return ['HGET', f'hash:{data.number(count)}', 'ip']

    def hset() -> Sequence[Word]:
        return ['HSET', f'hash:{data.number(count)}', 'ip', data.address()]

    def in_small() -> list[Word]:
        return [f'json:{data.number(count)}', '$.ip']

    def in_large() -> list[Word]:
        return [f'large:{data.number(LARGE_COUNT)}', f'$.s{data.number(SESSIONS_IN_1_MB)}.ip']

    def on_item(command: str, prefix: str) -> Request:
        return lambda: [command, f'{prefix}:{data.number(FILTER_COUNT)}', f'user:{data.number(10000)}']

    return {'JSON.GET of a member; HGET': (lambda: ['JSON.GET', *in_small()], hget),
            'JSON.GET in 1 MB; the same HGET': (lambda: ['JSON.GET', *in_large()], hget),
            'JSON.SET of a member; HSET': (lambda: ['JSON.SET', *in_small(), b'"%s"' % data.address()], hset),
            'JSON.SET in 1 MB; the same HSET': (lambda: ['JSON.SET', *in_large(), b'"%s"' % data.address()], hset),
            'BF.ADD; SADD': (on_item('BF.ADD', 'filter'), on_item('SADD', 'set')),
            'BF.EXISTS; SISMEMBER': (on_item('BF.EXISTS', 'filter'), on_item('SISMEMBER', 'set'))}


def steps_of(bench: Bench, server: Server, name: str, request: Request, costs: list[float]) -> Steps:
    def turn() -> Figures:
        requests = b''.join(encode(request()) for _ in range(REQUESTS))
        before = server.own_cpu_seconds()
        if b'\n-' in b'\n' + exchange(connection, requests):
            raise Failure('a request was refused')
        return {name: (server.own_cpu_seconds() - before) * 1e6 / REQUESTS}

    with server.connect() as connection:
        yield from take_turns(bench, name, turn, lambda title, cost: costs.append(cost) if title == name else None)


def print_rows(head: list[str], rows: Rows) -> None:
    print_table([*head, 'ratio'], [[name, figure_text(ours), figure_text(base), f'{ours / base:.2f}' if base > 0 else '']
                                   for name, (ours, base) in rows.items()])


def measure(bench: Bench, keys: int | None) -> tuple[dict[str, Rows], list[str]]:
    """The figures, and what has failed."""
    data, count = Data(bench.seed), keys or (20000 if bench.is_quick else 200000)
    times: Rows = {}
    failures = []
    with start(bench) as server:
        fill(server, data, count)
        for name, (request, baseline) in pairs_of(data, count).items():
            ours: list[float] = []
            base: list[float] = []
            failures += alternate({name: steps_of(bench, server, name, request, ours),
                                   f'{name}, baseline': steps_of(bench, server, name, baseline, base)})
            if ours and base:
                times[name] = statistics.median(ours), statistics.median(base)
    print_rows(['CPU µs a pipelined request', 'command', 'baseline'], times)
    memory = measure_memory(bench, data, count)
    print_rows(['resident bytes a key', 'document', 'string'], memory)
    return {'cpu_us': times, 'resident_bytes': memory}, failures
