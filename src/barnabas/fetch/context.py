"""What the fetch path needs from the request layer above it; `handlers/request.py` provides it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Protocol

from barnabas.fetch.sender import FetchSender

if TYPE_CHECKING:
    from barnabas.base.clock import Clock
    from barnabas.fetch.history import FetchHistory
    from barnabas.fetch.link_limits import LinkLimits
    from barnabas.fetch.service import FetchService
    from barnabas.fetch.session_cache import FetchSessionCache
    from barnabas.metadata.image import MetadataImage
    from barnabas.net.contracts import Part
    from barnabas.protocol import messages
    from barnabas.replica.fetch import FetchOutcome, FetchPartition
    from barnabas.replica.replica_manager import ReplicaManager
    from barnabas.security.authorizer import Authorizer
    from barnabas.timing.steps import Steps


class _Services(Protocol):
    authorizer: Authorizer | None
    clock: Clock
    image: MetadataImage
    fetches: FetchService
    fetch_history: FetchHistory
    fetch_sessions: FetchSessionCache
    link_limits: LinkLimits
    replicas: ReplicaManager


class _Version(Protocol):
    @property
    def pack_header(self) -> Callable[[int], bytes]: ...


class _LogEntry(Protocol):
    def fetched(self, outcome: FetchOutcome) -> None: ...


class FetchQuota(Protocol):
    """Charges fetched bytes to a client's `consumer_byte_rate`; see `handlers/metering.py`."""

    def fetch_bytes_max(self) -> int: ...

    def charge_fetch(self, size_bytes: int) -> int: ...

    def pay_for_fetch(self, size_bytes: int) -> bool: ...


class FetchContext(FetchSender, Protocol):
    """What serving a Fetch needs besides its body: the header, the connection and ways to respond."""

    correlation_id: int
    fetch_quota: FetchQuota | None

    @property
    def services(self) -> _Services: ...

    @property
    def served(self) -> _Version: ...

    @property
    def log_entry(self) -> _LogEntry | None: ...

    def note_fetch_errors(self, failed: Iterable[tuple[FetchPartition, int]]) -> None: ...

    def admit_follower(self) -> bool: ...

    def wait_within_login(self, wait_ms: int) -> int: ...

    def respond(self, response: messages.Message) -> None: ...

    def run(self, request: None, steps: Steps[None]) -> None: ...

    def respond_large(self, response: messages.Message) -> Steps[None]: ...

    def respond_parts(self, parts: Sequence[Part]) -> None: ...

    def leader_endpoints(self, node_ids: Sequence[int]) -> list[messages.FetchResponseNodeEndpoint]: ...
