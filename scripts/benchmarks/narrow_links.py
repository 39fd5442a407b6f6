"""A network in which a machine's link can be full, on one machine; needs root, `ip`, `tc` and `nsenter`.

Every packet to an address of this network passes a router in a second namespace, which has a FIFO queue for each limited link.
A queue in the sender's own namespace would not do: TCP sees how full that is, and keeps it short. 127.0.0.1 is not limited.
"""
import contextlib
import os
import subprocess
from collections.abc import Iterator, Sequence

from long_path import own_network

NETWORK = '198.18.0.0/16'  # Reserved for benchmarks.
CLIENTS = '198.18.0.1'  # The source of connections that bind to no address.
NEAR_END, ROUTER_END = '192.0.2.1', '192.0.2.2'
TABLE = 100


def address(group: int, number: int) -> str:
    return f'198.18.{group + 1}.{number + 1}'


def run_batch(program: str, lines: Sequence[str], prefix: Sequence[str] = ()) -> None:
    done = subprocess.run([*prefix, program, '-batch', '-'], input='\n'.join(lines) + '\n', text=True, capture_output=True,
                          timeout=60, check=False)
    if done.returncode != 0:
        raise OSError(f'{program}: {done.stderr.strip()}')


def set_kernel_options(**values: int) -> None:
    """Of all devices in the calling thread's namespace, also of later ones."""
    for device in os.listdir('/proc/sys/net/ipv4/conf'):
        for name, value in values.items():
            with open(f'/proc/sys/net/ipv4/conf/{device}/{name}', 'w') as file:
                file.write(str(value))


class Router:
    def __init__(self, namespace: str) -> None:
        self.prefix = ['nsenter', f'--net={namespace}']
        self.queue_count = 0

    def limit(self, ip: str, mbit: int, queue_ms: int) -> None:
        """All that this address sends shares one link, and all that clients send to it another. A full queue drops packets."""
        for match in (f'match ip src {ip}/32', f'match ip src {CLIENTS}/32 match ip dst {ip}/32'):
            self.queue_count += 1
            queue = f'1:{self.queue_count:x}'
            rate = f'rate {mbit}mbit burst 32k cburst 32k quantum 1514'
            run_batch('tc', [f'class add dev router parent 1: classid {queue} htb {rate}',
                             f'qdisc add dev router parent {queue} bfifo limit {mbit * 125 * queue_ms}',
                             f'filter add dev router parent 1: protocol ip prio 1 u32 {match} flowid {queue}'], self.prefix)


@contextlib.contextmanager
def narrow_links() -> Iterator[Router]:
    """The calling thread, and the threads and processes that it starts, are in the network. OSError: this machine can't do it."""
    with own_network(), contextlib.ExitStack() as stack:
        with own_network():
            descriptor = stack.enter_context(open('/proc/thread-self/ns/net')).fileno()
            set_kernel_options(forwarding=1, rp_filter=0, send_redirects=0)
        namespace = f'/proc/{os.getpid()}/fd/{descriptor}'
        router = Router(namespace)
        set_kernel_options(accept_local=1, rp_filter=0)
        # The addresses are local, but a rule before the local table sends what leaves for them to the router.
        # CUBIC fills a queue, whatever the machine's default is.
        run_batch('ip', [f'link add near gso_max_segs 1 type veth peer name router netns {namespace}',
                         f'address add {NEAR_END}/30 dev near', 'link set near up',
                         f'route add local {NETWORK} dev lo table local congctl cubic', f'address add {CLIENTS}/32 dev lo',
                         f'route add {NETWORK} via {ROUTER_END} src {CLIENTS} table {TABLE} congctl cubic',
                         f'rule add pref 1 iif lo to {NETWORK} lookup {TABLE}',
                         'rule add pref 2 lookup local', 'rule del pref 0'])
        run_batch('ip', [f'address add {ROUTER_END}/30 dev router', 'link set router up', f'route add {NETWORK} via {NEAR_END}'],
                  router.prefix)
        run_batch('tc', ['qdisc add dev router root handle 1: htb direct_qlen 100000'], router.prefix)
        yield router
