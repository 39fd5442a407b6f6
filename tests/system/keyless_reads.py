"""Clients that read without keys as fast as they can, and neither reconnect nor repeat a command."""
import contextlib
import threading

from harness import wait_for
from resp import Closed, ReplyError

LOCAL_READS = [[('DBSIZE',)], [('SCAN', 0)], [('RANDOMKEY',)], [('MULTI',), ('DBSIZE',), ('SCAN', 0), ('EXEC',)],
               [('EVAL_RO', "return redis.call('DBSIZE')", 0)]]


class Reader(threading.Thread):
    def __init__(self, connection, commands, is_stopping):
        super().__init__(daemon=True)
        self.connection, self.commands, self.is_stopping = connection, commands, is_stopping
        self.count, self.failure = 0, None

    def run(self):
        try:
            while not self.is_stopping.wait(0.002):
                self.connection.call_all(self.commands)
                self.count += 1
        except (ReplyError, Closed, OSError) as error:
            self.failure = error


def wait_answered(readers):
    """Until each reader has got the answer to a request that it sent after this call began, or has failed."""
    counts = {reader: reader.count + 2 for reader in readers}
    wait_for(lambda: all(reader.count >= count or reader.failure for reader, count in counts.items()), 'all are answered', 60)


@contextlib.contextmanager
def reading(connect, requests):
    """Repeats each request, a list of commands, on a connection of its own. Yields the readers."""
    is_stopping = threading.Event()
    with contextlib.ExitStack() as stack:
        readers = [Reader(stack.enter_context(connect()), commands, is_stopping) for commands in requests]
        for reader in readers:
            reader.start()
        try:
            wait_answered(readers)
            yield readers
            wait_answered(readers)
        finally:
            is_stopping.set()
            for reader in readers:
                reader.join(60)


def failures(readers):
    return [f'{reader.commands}: {reader.failure!r}' for reader in readers if reader.failure]
