"""State shared by the connections of one listener.

Per-request counters live in each connection and are added here when it closes, which saves work per request.
"""

from typing import TYPE_CHECKING

from barnabas.net.listener_config import STAGING_BYTES, FetchMode, ListenerConfig
from barnabas.net.output import COPY_ALL
from barnabas.net.output_counters import OutputCounters
from barnabas.system.worker import RunBlocking
from barnabas.timing.token_bucket import Bucket

if TYPE_CHECKING:
    from barnabas.net.connection import Connection
    from barnabas.net.tls_context import ListenerTls


class ListenerTraffic:
    """A listener's settings, open connections and traffic counters."""

    __slots__ = (
        "bytes_received",
        "bytes_sent",
        "config",
        "connections",
        "handshakes_failed",
        "handshaking",
        "output",
        "rate",
        "reads",
        "requests_received",
        "run_sender",
        "staging_bytes",
        "tls",
        "zero_copy_min_bytes",
    )

    def __init__(self, config: ListenerConfig) -> None:
        self.config = config
        self.connections: set[Connection] = set()
        self.zero_copy_min_bytes = {
            FetchMode.AUTO: config.zero_copy_min_bytes,
            FetchMode.ZERO_COPY: 0,
            FetchMode.HEAP: COPY_ALL,
        }[config.fetch_mode]
        self.staging_bytes = STAGING_BYTES if config.tls is None else config.tls_read_bytes
        self.output = OutputCounters()
        self.run_sender: RunBlocking | None = None  # set by the reactor, if it has sender threads
        self.tls: ListenerTls | None = None
        self.rate = Bucket(config.connection_creation_rate, window_s=10, initial_s=10)
        self.handshaking = 0  # TLS handshakes in progress
        self.handshakes_failed = 0
        self.reads = 0
        self.requests_received = 0  # this and the next two count closed connections only
        self.bytes_received = 0
        self.bytes_sent = 0

    def retire(self, connection: Connection) -> None:
        """Remove a closing connection, and add its counters to the totals."""
        self.connections.discard(connection)
        self.requests_received += connection.requests_received
        self.bytes_received += connection.bytes_received
        self.bytes_sent += connection.bytes_sent
