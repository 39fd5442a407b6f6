"""Sources of a standby that are no cluster. They have the methods of harness.Cluster that standby_pair.Pair needs."""
import harness
from harness import wait_for

GROUP = 'orders'


class Server(harness.Cluster):
    """One server."""

    def __init__(self, lab, options=None, binary=None):
        super().__init__([lab.node({'repl-diskless-sync-delay': 0, **(options or {})}, binary=binary)])

    def primaries(self):
        return self.running()

    def wait_ok(self):
        wait_for(lambda: self.primaries()[0].call('DBSIZE') >= 0, 'the primary serves')


class Group(harness.Cluster):
    """A primary and a replica in `nodes`, and their sentinels."""

    def __init__(self, lab, options=None, binary=None, sentinel_count=3, sentinel_options=None):
        options = {'repl-diskless-sync-delay': 0, **(options or {})}
        super().__init__([lab.node(options, binary=binary) for _ in range(2)])
        self.nodes[1].follow(self.nodes[0])
        self.nodes[1].call('CONFIG', 'REWRITE')
        lines = [f'monitor {GROUP} 127.0.0.1 {self.nodes[0].port} {sentinel_count // 2 + 1}',
                 f'down-after-milliseconds {GROUP} 2000', f'failover-timeout {GROUP} 5000']
        self.sentinels = [lab.node({'sentinel': lines, **(sentinel_options or {})}, binary=binary, workers=None, start=False)
                          for _ in range(sentinel_count)]
        for sentinel in self.sentinels:
            del sentinel.options['save']
            sentinel.write_conf()
            self.start_sentinel(sentinel)
        self.wait_ok()

    @staticmethod
    def start_sentinel(sentinel):
        sentinel.spawn(sentinel.conf_path, '--sentinel')
        sentinel.wait_ready()

    def ask(self, sentinel, *words):
        with sentinel.connect() as connection:
            if 'requirepass' in sentinel.options:
                connection.call('AUTH', sentinel.options['requirepass'])
            return connection.call('SENTINEL', *words)

    def watching(self):
        return [sentinel for sentinel in self.sentinels if sentinel.is_running()]

    def primaries(self):
        port = int(self.ask(self.watching()[0], 'GET-MASTER-ADDR-BY-NAME', GROUP)[1])
        return [node for node in self.running() if node.port == port]

    def wait_ok(self):
        """Until each sentinel knows the others, and could promote the replica of the one primary."""
        def is_ready(sentinel):
            primary, replica = (dict(zip(words[::2], words[1::2])) for words in (
                self.ask(sentinel, 'MASTER', GROUP),
                next(words for words in [*self.ask(sentinel, 'REPLICAS', GROUP), []] if b'ok' in words or not words)))
            return (primary[b'flags'] == b'master' and int(primary[b'num-other-sentinels']) == len(self.sentinels) - 1
                    and int(primary[b'port']) == self.primaries()[0].port and replica[b'flags'] == b'slave')
        wait_for(lambda: all(map(is_ready, self.watching())) and self.replica_of(self.primaries()[0]), 'the group is whole', 90)

    def fail_over(self):
        old = self.primaries()[0]
        wait_for(lambda: self.ask(self.watching()[0], 'FAILOVER', GROUP), 'the sentinel begins a failover', 60)
        wait_for(lambda: self.primaries() not in ([], [old]), 'the replica has taken over', 60)
