"""A network path with a real round trip, on one machine; needs root.

A relay holds each packet that is sent to FAR for half the round trip, and returns it with its two addresses exchanged.
So a server that listens on NEAR is also at FAR, seen from a distance. The kernel's own delay (netem) is missing on many machines.
"""
import collections
import contextlib
import ctypes
import fcntl
import os
import select
import struct
import subprocess
import sys
import time
from collections.abc import Iterator

NEAR, FAR = '192.0.2.1', '192.0.2.2'
CLONE_NEWNET = 0x40000000
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
TUN_FLAGS = 0x5001  # IP packets, each behind a header of virtio.
OFFLOADS = 0x3  # The relay gets up to 64 KB of TCP segments at once, or Python would limit the rate.
HEADER_BYTES = 10
SOURCE, TARGET, REST = HEADER_BYTES + 12, HEADER_BYTES + 16, HEADER_BYTES + 20  # Offsets of the two addresses.


def relay(device: int, one_way_s: float, bytes_a_second: float) -> None:
    """Runs until its standard input is closed. Both directions share the line's rate."""
    under_way: collections.deque[tuple[float, bytes]] = collections.deque()
    line_is_free_at = 0.0
    while True:
        wait_s = max(0.0, under_way[0][0] - time.monotonic()) if under_way else None
        readable = select.select([device, sys.stdin.fileno()], [], [], wait_s)[0]
        if sys.stdin.fileno() in readable:
            return
        if readable and (packet := os.read(device, 1 << 17))[HEADER_BYTES] >> 4 == 4:
            line_is_free_at = max(line_is_free_at, time.monotonic()) + len(packet) / bytes_a_second
            under_way.append((line_is_free_at + one_way_s,
                              packet[:SOURCE] + packet[TARGET:REST] + packet[SOURCE:TARGET] + packet[REST:]))
        while under_way and under_way[0][0] <= time.monotonic():
            os.write(device, under_way.popleft()[1])


@contextlib.contextmanager
def own_network() -> Iterator[None]:
    """Puts the calling thread, and the threads and processes that it starts, into a new network namespace."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open('/proc/thread-self/ns/net') as home:
        if libc.unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), 'a network namespace needs root')
        try:
            subprocess.run(['ip', 'link', 'set', 'lo', 'up'], check=True, timeout=60)
            yield
        finally:
            libc.setns(home.fileno(), CLONE_NEWNET)


@contextlib.contextmanager
def long_path(round_trip_s: float, bytes_a_second: float) -> Iterator[None]:
    with own_network(), open('/dev/net/tun', 'r+b', buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack('16sH', b'far', TUN_FLAGS))
        fcntl.ioctl(device, TUNSETOFFLOAD, OFFLOADS)
        subprocess.run(['ip', '-batch', '-'], check=True, timeout=60, text=True,
                       input=f'address add {NEAR}/30 dev far\nlink set far txqueuelen 10000 up\n')
        words = [sys.executable, __file__, str(device.fileno()), str(round_trip_s / 2), str(bytes_a_second)]
        with subprocess.Popen(words, stdin=subprocess.PIPE, pass_fds=[device.fileno()]):
            yield


if __name__ == '__main__':
    relay(int(sys.argv[1]), float(sys.argv[2]), float(sys.argv[3]))
