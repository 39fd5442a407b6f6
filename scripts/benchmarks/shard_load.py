"""Clients that overload one shard of a cluster, each with one request at a time."""
import contextlib
import random
import socket
import threading
from collections.abc import Sequence

from bench_servers import ReplyError, Word, encode, read_reply

TAG = '3560'  # Its slot is 0.
READ_KEY = f'{{{TAG}}}page'
CLIENT_TIMEOUT_S = 30
RETRY_S = 0.05


class ShardLoad:
    """The readers GET one key, which the caller has set. The writers SET a new key each time. All follow MOVED, and try the next
    node after any other failure. Used as a context."""

    def __init__(self, addresses: Sequence[tuple[str, int]], readers: int, writers: int, value_bytes: int) -> None:
        self.addresses, self.value = addresses, random.randbytes(value_bytes)
        self.acknowledged: list[str] = []  # Keys.
        self.is_done = threading.Event()
        self.connections: dict[int, socket.socket] = {}
        self.threads = [threading.Thread(target=self.run, args=(number, number < writers), daemon=True)
                        for number in range(readers + writers)]

    def __enter__(self) -> 'ShardLoad':
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_done.set()
        for connection in list(self.connections.values()):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        for thread in self.threads:
            thread.join(CLIENT_TIMEOUT_S)

    def request_until_error(self, number: int, is_writer: bool, address: tuple[str, int]) -> None:
        with socket.create_connection(address, CLIENT_TIMEOUT_S) as connection, connection.makefile('rb') as replies:
            self.connections[number] = connection
            while not self.is_done.is_set():
                key = f'{{{TAG}}}{random.getrandbits(64):x}'
                words: list[Word] = ['SET', key, self.value] if is_writer else ['GET', READ_KEY]
                connection.sendall(encode(words))
                if read_reply(replies) == b'OK':
                    self.acknowledged.append(key)

    def run(self, number: int, is_writer: bool) -> None:
        at = 0
        while not self.is_done.wait(RETRY_S):
            try:
                self.request_until_error(number, is_writer, self.addresses[at])
            except (OSError, ValueError, ReplyError) as error:  # ValueError: the reply was cut short.
                named = [index for index, (_, port) in enumerate(self.addresses)
                         if str(error).startswith('MOVED') and str(error).endswith(f':{port}')]
                at = named[0] if named else (at + 1) % len(self.addresses)
