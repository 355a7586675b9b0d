"""Loopback ports for servers in other processes.

Each port is reserved, or the system could assign it to another test before its server starts or restarts.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from barnabas.system import features
from barnabas.system.sockets import reserve_port

HOST = "127.0.0.1"

RESERVATIONS = ExitStack()
"""Holds the results of `free_ports`. The test suite closes it after each test file."""


def free_ports(count: int) -> list[int]:
    """Reserve ports until the end of the test file, or else of the program."""
    return [reserve_port(RESERVATIONS, HOST, 0) for _ in range(count)]


@contextmanager
def reserved_port() -> Iterator[int]:
    """Reserve a port for the length of a block."""
    with ExitStack() as held:
        yield reserve_port(held, HOST, 0)


def claimable_ports(count: int) -> list[int]:
    """Return ports for `barnabas.testing`, which reserves them itself. Only Linux allows two reservations."""
    if features.IS_LINUX:
        return free_ports(count)
    with ExitStack() as held:
        return [reserve_port(held, HOST, 0) for _ in range(count)]
