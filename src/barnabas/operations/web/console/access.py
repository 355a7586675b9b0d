"""The console's host checks, login sessions and per-user Kafka connections."""

import secrets
import ssl
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from barnabas.client.cluster import Cluster, Retry
from barnabas.client.connection import Connection
from barnabas.net.tls_context import trusting_context
from barnabas.security.client_config import ClientSecurity
from barnabas.security.sasl.client import Credentials

SESSION_S = 8 * 3600
SESSIONS_MAX = 1000
TIMEOUT_S = 15.0
_RETRY_S = 5.0


@dataclass(frozen=True, kw_only=True)
class Target:
    """The broker listener that the console connects to.

    Attributes:
        trusted: PEM certificates that verify other brokers; None uses the system's.
        mechanisms: empty if the broker needs no login.
        protobuf_messages: TOPIC, or TOPIC:key -> the message that its values or keys are shown as.
        registry_address: the host and port on which this broker serves the schema registry, if it does.
    """

    node_id: int
    host: str
    port: int
    has_tls: bool
    trusted: str | None
    mechanisms: Sequence[str]
    allowed_hosts: Sequence[str]
    is_read_only: bool = False
    protobuf_paths: Sequence[str] = ()
    protobuf_messages: Mapping[str, str] = field(default_factory=dict)
    registry_address: tuple[str, int] | None = None

    @cached_property
    def local_tls(self) -> ssl.SSLContext:
        """A TLS context for the local broker, without certificate verification.

        The parent process holds the port, and its certificate may name another host.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        return context

    @cached_property
    def peer_tls(self) -> ssl.SSLContext:
        return trusting_context(self.trusted)


class UserCluster(Cluster):
    """A Kafka client with one user's login. It dials the local broker's bound address, for containers."""

    def __init__(
        self, target: Target, credentials: Credentials | None, client_id: str = "barnabas-console"
    ) -> None:
        super().__init__([(target.host, target.port)], client_id=client_id, timeout_s=TIMEOUT_S)
        self.retry = Retry(_RETRY_S)
        self._target = target
        self._credentials = credentials

    def _connect(self, host: str, port: int) -> Connection:
        target, tls = self._target, None
        local = (target.host, target.port)
        is_local = (host, port) in (local, self._addresses.get(target.node_id))
        if target.has_tls:
            tls = target.local_tls if is_local else target.peer_tls
        self._security = ClientSecurity(tls, self._credentials)
        return super()._connect(*(local if is_local else (host, port)))


class Sessions:
    """Cookie -> credentials, in memory. Each page logs in again, so revoking a password ends access."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._lock = threading.Lock()
        self._sessions: dict[str, tuple[float, Credentials]] = {}

    def open(self, credentials: Credentials) -> str:
        token = secrets.token_urlsafe(32)
        with self._lock:
            if len(self._sessions) >= SESSIONS_MAX:
                del self._sessions[next(iter(self._sessions))]
            self._sessions[token] = (self._now_s() + SESSION_S, credentials)
        return token

    def find(self, token: str) -> Credentials | None:
        with self._lock:
            now_s = self._now_s()
            self._sessions = {key: one for key, one in self._sessions.items() if one[0] > now_s}
            return self._sessions[token][1] if token in self._sessions else None

    def close(self, token: str) -> None:
        with self._lock:
            self._sessions.pop(token, None)
