"""A simulated cluster of many nodes in one process: they all listen on one port, each on its own address.

It answers what a tool asks to get a picture of a cluster, and nothing else.
"""
import selectors
import socket
import threading


def bulk(text):
    return b'$%d\r\n%s\r\n' % (len(text), text)


class FakeCluster:
    """`count` primaries at 127.1.X.Y:port. Use as a context manager."""

    def __init__(self, port, count):
        self.port = port
        self.hosts = ['127.1.%d.%d' % divmod(i + 1, 250) for i in range(count)]
        self.lines = []
        for i, host in enumerate(self.hosts):
            first, last = i * 16384 // count, (i + 1) * 16384 // count - 1
            self.lines.append(b'%040x %s:%d@%d master - 0 0 %d connected %d-%d\n' % (
                i + 1, host.encode(), port, port + 10000, i + 1, first, last))
        self.selector = selectors.DefaultSelector()
        self.listener = socket.create_server(('0.0.0.0', port), backlog=1024)
        self.listener.setblocking(False)
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)  # A reply is sent at once.
        self.selector.register(self.listener, selectors.EVENT_READ)
        self.is_over = False
        self.thread = threading.Thread(target=self.run, daemon=True)

    @property
    def entry(self):
        return '%s:%d' % (self.hosts[0], self.port)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.is_over = True
        self.thread.join(10)
        for key in list(self.selector.get_map().values()):
            key.fileobj.close()
        self.selector.close()

    def run(self):
        while not self.is_over:
            for key, _ in self.selector.select(0.1):
                if key.fileobj is self.listener:
                    connection, _ = self.listener.accept()
                    self.selector.register(connection, selectors.EVENT_READ)
                else:
                    self.serve(key.fileobj)

    def serve(self, connection):
        try:
            request = connection.recv(65536)
        except ConnectionResetError:
            request = b''
        if not request:
            self.selector.unregister(connection)
            connection.close()
            return
        connection.sendall(self.answer(request.upper(), connection.getsockname()[0]))

    def answer(self, request, host):
        if b'NODES' in request:
            i = self.hosts.index(host)
            mine = self.lines[i].replace(b' master', b' myself,master')
            return bulk(b''.join((*self.lines[:i], mine, *self.lines[i + 1:])))
        if b'INFO' in request:
            return bulk(b'cluster_enabled:1\r\n# Keyspace\r\n')
        return b'-ERR unknown command\r\n'
