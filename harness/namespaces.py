"""Gives each node a network of its own, with links that can be slow, far or cut. Needs root and iproute2."""

import ctypes
import fcntl
import os
import struct
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager

from harness import delay_line

_CLONE_NEWNET = 0x40000000
_TUNSETIFF, _TUNSETOFFLOAD = 0x400454CA, 0x400454D0
_IFF_TAP, _IFF_NO_PI, _IFF_VNET_HDR = 0x2, 0x1000, 0x4000
_TUN_F_CSUM, _TUN_F_TSO4 = 0x1, 0x2


def _ip(line: str) -> None:
    subprocess.run(["ip", *line.split()], check=True)


def _set_namespace(fd: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(fd, _CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


@contextmanager
def _inside(name: str) -> Iterator[None]:
    with open("/proc/thread-self/ns/net") as before, open(f"/run/netns/{name}") as wanted:
        _set_namespace(wanted.fileno())
        try:
            yield
        finally:
            _set_namespace(before.fileno())


class Namespaces(ExitStack):
    """A network namespace per node, joined by a bridge; a context manager. Uses RFC 2544 test addresses.

    Args:
        is_isolated: put the bridge in a namespace too, without a route out. Until the exit, this thread is
            in it, with the threads and processes that it starts. Prepare toolchains before.

    Attributes:
        address: the bridge's own, at which nodes reach this process.
    """

    def __init__(self, *, is_isolated: bool = False) -> None:
        super().__init__()
        self._bridge = f"bn{os.getpid()}"
        self._subnet = f"198.18.{os.getpid() % 256}"
        self.address = f"{self._subnet}.254"
        if is_isolated:
            self._add_namespace(self._bridge)
            self.enter_context(_inside(self._bridge))
        # A bridge would otherwise change its hardware address as nodes come and go.
        _ip(f"link add {self._bridge} address 02:00:00:00:00:fe up type bridge")
        self.callback(_ip, f"link delete {self._bridge}")
        _ip(f"address add {self.address}/24 dev {self._bridge}")

    def _add_namespace(self, name: str) -> None:
        _ip(f"netns add {name}")
        self.callback(_ip, f"netns delete {name}")
        _ip(f"-netns {name} link set lo up")

    def add(self, node_id: int, *, round_trip_ms: int = 0, loss: float = 0) -> str:
        """Create a node's namespace and return its address. `loss` is a share of the packets each way."""
        name = f"{self._bridge}-{node_id}"
        self._add_namespace(name)
        if round_trip_ms or loss:
            self._add_delay_line(name, round_trip_ms, loss)
        else:
            _ip(f"link add {name} up master {self._bridge} type veth peer name eth0 netns {name}")
            self.callback(_ip, f"link delete {name}")
        for line in (f"address add {self._subnet}.{node_id}/24 dev eth0", "link set eth0 up"):
            _ip(f"-netns {name} {line}")
        return f"{self._subnet}.{node_id}"

    def _add_delay_line(self, name: str, round_trip_ms: int, loss: float) -> None:
        taps = [self._open_tap(name, is_offloaded=not loss)]
        with _inside(name):
            taps.append(self._open_tap("eth0", is_offloaded=not loss))
        _ip(f"link set {name} up master {self._bridge}")
        command = [sys.executable, "-I", delay_line.__file__, *map(str, (*taps, round_trip_ms / 2000, loss))]
        self.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=taps))

    def _open_tap(self, name: str, *, is_offloaded: bool) -> int:
        fd = os.open("/dev/net/tun", os.O_RDWR)
        self.callback(os.close, fd)
        fcntl.ioctl(
            fd, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TAP | _IFF_NO_PI | _IFF_VNET_HDR)
        )
        if is_offloaded:  # a frame then holds up to 64 KiB, so that the delay line needs little CPU
            fcntl.ioctl(fd, _TUNSETOFFLOAD, _TUN_F_CSUM | _TUN_F_TSO4)
        return fd

    def limit(self, node_id: int, mbit_per_s: float) -> None:
        """Limit what a node receives, as a link with a queue of 200 ms."""
        shape = f"tbf rate {mbit_per_s}mbit burst 16kb latency 200ms"
        subprocess.run(f"tc qdisc replace dev {self._bridge}-{node_id} root {shape}".split(), check=True)

    def inside(self, node_id: int) -> AbstractContextManager[None]:
        """Put the sockets, threads and processes that this thread creates during the block on a node."""
        return _inside(f"{self._bridge}-{node_id}")

    @contextmanager
    def unplugged(self, node_id: int) -> Iterator[None]:
        """Drop all packets to and from a node during the block."""
        _ip(f"link set {self._bridge}-{node_id} nomaster")
        try:
            yield
        finally:
            _ip(f"link set {self._bridge}-{node_id} master {self._bridge}")

    def prefix(self, node_id: int) -> list[str]:
        return ["ip", "netns", "exec", f"{self._bridge}-{node_id}"]

    @contextmanager
    def cut(self, node_id: int, others: Iterable[int]) -> Iterator[None]:
        """Drop the packets that a node sends to `others` during the block. Clients are unaffected."""
        with ExitStack() as healing:
            for other in others:
                neighbor, entry = (
                    f"-netns {self._bridge}-{node_id} neighbor",
                    f"{self._subnet}.{other} dev eth0",
                )
                _ip(f"{neighbor} replace {entry} lladdr 02:00:00:00:00:00")
                healing.callback(_ip, f"{neighbor} delete {entry}")
            yield

    def forget_connections(self, node_id: int, port: int) -> None:
        """Drop all further packets of the open connections to a node's port, as a restarted firewall does."""
        prefix = self.prefix(node_id)
        listed = subprocess.check_output([*prefix, "ss", "-Htn", f"sport = :{port}"], text=True)
        ports = ", ".join(line.split()[-1].rpartition(":")[2] for line in listed.splitlines())
        rules = f"""table inet forgotten {{
            chain incoming {{ type filter hook input priority 0; tcp sport {{ {ports} }} drop; }}
            chain outgoing {{ type filter hook output priority 0; tcp dport {{ {ports} }} drop; }}
        }}
        """
        subprocess.run([*prefix, "nft", "-f", "-"], input=rules, text=True, check=True)
