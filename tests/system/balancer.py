"""A TCP load balancer on loopback that gives each connection to the next node."""
import concurrent.futures
import contextlib
import select
import socket
import threading
import time
from collections.abc import Iterator

LIFETIME_S = 300
POLL_S = 0.05


class Balancer:
    """`ports` may be changed. A connection that sends PSYNC moves to `sync_port`, if that is set."""

    def __init__(self, listener: socket.socket, ports: list[int]) -> None:
        self.listener = listener
        self.ports = ports
        self.sync_port: int | None = None
        self.address = f'127.0.0.1:{listener.getsockname()[1]}'
        self.stopped = threading.Event()
        self.end = time.monotonic() + LIFETIME_S

    def is_running(self) -> bool:
        """False once it was stopped, or has run for too long."""
        return not self.stopped.is_set() and time.monotonic() < self.end

    def relay(self, client: socket.socket, port: int) -> None:
        """Copies bytes both ways until a side closes."""
        with contextlib.ExitStack() as stack, contextlib.suppress(ConnectionError):
            stack.enter_context(client)
            server = stack.enter_context(socket.create_connection(('127.0.0.1', port), 30))
            while self.is_running():
                for ready in select.select([client, server], [], [], POLL_S)[0][:1]:
                    data = ready.recv(65536)
                    if not data:
                        return
                    if ready is client and self.sync_port and b'PSYNC' in data:
                        server = stack.enter_context(socket.create_connection(('127.0.0.1', self.sync_port), 30))
                    (server if ready is client else client).sendall(data)

    def serve(self) -> None:
        """Accepts connections until it is stopped. Raises what a relay has raised."""
        relays = []
        with concurrent.futures.ThreadPoolExecutor(64) as pool:
            while self.is_running():
                if select.select([self.listener], [], [], POLL_S)[0]:
                    port = self.ports[len(relays) % len(self.ports)]
                    relays.append(pool.submit(self.relay, self.listener.accept()[0], port))
        for relay in relays:
            relay.result()


@contextlib.contextmanager
def balancing(port: int, ports: list[int]) -> Iterator[Balancer]:
    """Listens on `port`. The first connection goes to the first of `ports`."""
    with socket.create_server(('127.0.0.1', port)) as listener, concurrent.futures.ThreadPoolExecutor(1) as pool:
        balancer = Balancer(listener, ports)
        serving = pool.submit(balancer.serve)
        try:
            yield balancer
        finally:
            balancer.stopped.set()
            serving.result()
