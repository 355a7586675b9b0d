"""Listener settings and connection limits, named after Kafka's configuration keys.

Defaults are Apache Kafka's unless noted.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from barnabas.base.limits import CONNECTION_MEMORY_BYTES_MAX
from barnabas.net.tls_config import TLS_READ_BYTES, TlsConfig

UNLIMITED = 2**31 - 1

OS_DEFAULT_BUFFER = -1

STAGING_BYTES = 128 * 1024
"""The most that is copied from a file slice at a time. Larger buffers were no faster."""


class FetchMode(Enum):
    """How file slices are sent (F41). The bytes on the wire are the same."""

    AUTO = "auto"
    """Copy small slices; use sendfile from `zero_copy_min_bytes`."""
    ZERO_COPY = "zero_copy"
    """Use sendfile for slices of any size, except over TLS."""
    HEAP = "heap"
    """Always copy through a staging buffer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenerConfig:
    """The settings of one listener.

    Attributes:
        host: empty or 0.0.0.0 binds all interfaces, with IPv6 too if it is available and `is_dual_stack`.
        port: 0 picks a free one.
        zero_copy_min_bytes: the smallest slice for sendfile. On loopback it breaks even at 64 to 128 KiB.
        socket_request_max_bytes: a longer frame closes the connection.
        socket_send_buffer_bytes, socket_receive_buffer_bytes: -1 for the system default.
        max_connections, connection_creation_rate (per second): excess connections wait in the backlog.
        tls_read_bytes: read from a slice at a time for encryption; at most STAGING_BYTES.
        silence_ms: a peer that acknowledges nothing for this long is disconnected, and on Linux also one
            that takes no byte of a response; -1 for the system default.
    """

    name: str = "PLAINTEXT"
    host: str = ""
    port: int = 9092
    fetch_mode: FetchMode = FetchMode.AUTO
    zero_copy_min_bytes: int = 64 * 1024
    socket_request_max_bytes: int = 104_857_600
    socket_send_buffer_bytes: int = 102_400
    socket_receive_buffer_bytes: int = 102_400
    socket_listen_backlog_size: int = 50
    max_connections: int = UNLIMITED
    connection_creation_rate: int = UNLIMITED
    tls: TlsConfig | None = None
    tls_read_bytes: int = TLS_READ_BYTES
    is_dual_stack: bool = True
    silence_ms: int = -1

    def __post_init__(self) -> None:
        _require(0 <= self.port <= 65535, f"port {self.port} is not in 0..65535")
        _require(self.socket_request_max_bytes >= 1, "socket.request.max.bytes must be at least 1")
        _require(self.socket_listen_backlog_size >= 1, "socket.listen.backlog.size must be at least 1")
        _require(self.max_connections >= 0, "max.connections must be at least 0")
        _require(self.zero_copy_min_bytes >= 1, "the zero-copy threshold must be at least 1 byte")
        _require(
            1 <= self.tls_read_bytes <= STAGING_BYTES,
            f"fetch.tls.read.bytes must be within 1..{STAGING_BYTES}",
        )
        for size in (self.socket_send_buffer_bytes, self.socket_receive_buffer_bytes):
            _require(size == OS_DEFAULT_BUFFER or size >= 1, "socket buffers must be -1 or at least 1 byte")


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectionLimits:
    """Broker-wide connection limits.

    Attributes:
        max_connections, connection_creation_rate (per second): excess connections wait in the backlog.
        max_connections_per_ip: excess connections are closed at once.
        max_connections_per_ip_overrides: limits by host. `per_ip` needs the addresses from `HostLimits`.
        connections_max_idle_ms: may be exceeded by a sixteenth; -1 disables it.
        creation_window_ms: the window of all creation rates, including those of listeners.
        queued_max_request_bytes: memory for large requests being received; 0 or less for no limit.
        memory_bytes_max: for the requests and responses of all connections; see `memory_limit`.
    """

    max_connections: int = UNLIMITED
    max_connections_per_ip: int = UNLIMITED
    max_connections_per_ip_overrides: Mapping[str, int] = field(default_factory=dict)
    connections_max_idle_ms: int = 600_000
    connection_creation_rate: int = UNLIMITED
    creation_window_ms: int = 10_000
    queued_max_request_bytes: int = -1
    memory_bytes_max: int = CONNECTION_MEMORY_BYTES_MAX

    def __post_init__(self) -> None:
        _require(self.max_connections >= 0, "max.connections must be at least 0")
        _require(self.max_connections_per_ip >= 0, "max.connections.per.ip must be at least 0")
        for address, limit in self.max_connections_per_ip_overrides.items():
            _require(limit >= 0, f"max.connections.per.ip.overrides of {address} must be at least 0")

    def per_ip(self, address: str) -> int:
        return self.max_connections_per_ip_overrides.get(address, self.max_connections_per_ip)


def _require(condition: bool, message: str) -> None:
    if not condition:
        raise ValueError(message)
