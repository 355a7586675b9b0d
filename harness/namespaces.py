"""Simulates network partitions between nodes. Needs root and iproute2."""

import os
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager


def _ip(line: str) -> None:
    subprocess.run(["ip", *line.split()], check=True)


class Namespaces(ExitStack):
    """A network namespace per node, joined by a bridge; a context manager. Uses RFC 2544 test addresses."""

    def __init__(self) -> None:
        super().__init__()
        self._bridge = f"bn{os.getpid()}"
        self._subnet = f"198.18.{os.getpid() % 256}"
        _ip(f"link add {self._bridge} up type bridge")
        self.callback(_ip, f"link delete {self._bridge}")
        _ip(f"address add {self._subnet}.254/24 dev {self._bridge}")

    def add(self, node_id: int) -> str:
        """Create a node's namespace and return its address."""
        name = f"{self._bridge}-{node_id}"
        _ip(f"netns add {name}")
        self.callback(_ip, f"netns delete {name}")
        _ip(f"link add {name} up master {self._bridge} type veth peer name eth0 netns {name}")
        self.callback(_ip, f"link delete {name}")
        for line in (
            f"address add {self._subnet}.{node_id}/24 dev eth0",
            "link set eth0 up",
            "link set lo up",
        ):
            _ip(f"-netns {name} {line}")
        return f"{self._subnet}.{node_id}"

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
