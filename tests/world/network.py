"""The hosts of a simulation and the links between them. library/links.h describes the model."""
import ctypes
import ipaddress

from world import native


class LinkSettings(ctypes.Structure):
    """`struct link_settings` of library/control.h."""

    _fields_ = [(name, ctypes.c_int64) for name in ('delay_ns', 'bytes_per_s', 'queue_bytes', 'loss_ppm', 'is_cut')]


class Host:
    """A network interface with one IPv4 address. Each host also has its own loopback addresses and ports."""

    def __init__(self, index, address):
        self.index, self.address = index, address

    @classmethod
    def create(cls, address):
        index = native.library().world_add_host()
        assert index > 0, 'the simulation has too many hosts'
        host = cls(index, None)
        host.change_address(address)
        return host

    def change_address(self, address):
        """Connections of the old address fall silent. None takes the host off the network."""
        self.address = address
        native.library().world_set_address(self.index, ctypes.c_uint32(int(ipaddress.IPv4Address(address or '0.0.0.0'))))

    def limit_bandwidth(self, bytes_per_s, queue_bytes=256 << 10):
        """Of everything that the host sends, to any other host. 0 removes the limit."""
        native.library().world_set_uplink(self.index, ctypes.byref(LinkSettings(0, bytes_per_s, queue_bytes)))


TEST_HOST = Host(0, '10.255.255.254')  # Of the test itself, and of every process without a host of its own.


class Link:
    """One direction between two hosts. Setting a field of LinkSettings takes effect at once: `link.is_cut = True`."""

    def __init__(self, source, target):
        vars(self).update(source=source, target=target)

    def _read(self):
        settings = LinkSettings()
        native.library().world_get_link(self.source.index, self.target.index, ctypes.byref(settings))
        return settings

    def __getattr__(self, name):
        return getattr(self._read(), name)

    def __setattr__(self, name, value):
        assert hasattr(LinkSettings, name), f'a link has no {name}'
        settings = self._read()
        setattr(settings, name, int(value))
        native.library().world_set_link(self.source.index, self.target.index, ctypes.byref(settings))


def reset_connections(first, second):
    """Both ends of each connection between the two hosts get ECONNRESET, as when a firewall loses its state."""
    native.library().world_reset_connections(first.index, second.index)


def queued_bytes(port):
    """What the connections of a listening port have sent, and their peers have not yet acknowledged."""
    return native.library().world_queued_bytes(port, False)


def unread_bytes(port):
    """What the peers of a listening port have received and not yet read."""
    return native.library().world_queued_bytes(port, True)
