"""TLS clients that connect and send one PING: one after the other, or all at once."""
import contextlib
import resource
import selectors
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from bench_servers import WAIT_MAX_S, Failure

SILENCE_MAX_S = 10


class Served(NamedTuple):
    """The connections that got their reply, and the monotonic time of the last one."""
    connections: int
    end: float


def connect(context: ssl.SSLContext, port: int, session: ssl.SSLSession | None = None) -> ssl.SSLSocket:
    plain = socket.create_connection(('127.0.0.1', port), WAIT_MAX_S)
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return context.wrap_socket(plain, server_hostname='127.0.0.1', session=session, do_handshake_on_connect=False)


def ping(connection: ssl.SSLSocket) -> Iterator[bool]:
    """Yields whenever a non-blocking connection has to wait for input."""
    steps: list[Callable[[], object]] = [connection.do_handshake, lambda: connection.send(b'PING\r\n'), connection.recv]
    for step in steps:
        while True:
            try:
                reply = step()
                break
            except ssl.SSLWantReadError:
                yield True
    if reply != b'+PONG\r\n':
        raise Failure(f'a new TLS connection got {reply!r}')


def in_sequence(context: ssl.SSLContext, port: int, seconds: float, resumes: bool) -> Served:
    count, session, end = 0, None, time.monotonic() + seconds
    while count == 0 or time.monotonic() < end:
        with connect(context, port, session) as connection:
            next(ping(connection), False)
            if session is not None and not connection.session_reused:
                raise Failure('a TLS session was not resumed')
            session = connection.session if resumes else None
        count += 1
    return Served(count, time.monotonic())


def at_once(context: ssl.SSLContext, port: int, count: int) -> Served:
    """Sends every hello before it goes on with a handshake, as a process does that fills its pool. Ends at a long silence."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with contextlib.ExitStack() as stack, selectors.DefaultSelector() as selector:
        for _ in range(count):
            connection = stack.enter_context(connect(context, port))
            connection.setblocking(False)
            if next(steps := ping(connection), False):
                selector.register(connection, selectors.EVENT_READ, steps)
        end = time.monotonic()
        while selector.get_map() and (events := selector.select(SILENCE_MAX_S)):
            for key, _ in events:
                if not next(key.data, False):
                    selector.unregister(key.fileobj)
            end = time.monotonic()
        unanswered = len(selector.get_map())
    return Served(count - unanswered, end)
