"""A broker's APIs, with their versions, limits and modules. Its ApiVersions advertises this table."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from importlib import import_module
from operator import attrgetter
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from barnabas.base.errors import ApiError
from barnabas.base.limits import (
    FETCH_PARTITIONS_MAX,
    INLINE_ENTRIES_MAX,
    REQUEST_BYTES_MAX,
    REQUEST_ENTRIES_MAX,
)
from barnabas.handlers.chunks import Chunking
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey

Handle = Callable[[RequestContext[Any], Any], messages.Message | None]
ErrorResponse = Callable[[Any, ApiError, int], messages.Message | None]


_MIB = 1024 * 1024


@dataclass(frozen=True, slots=True)
class Bound:
    """The size limits and chunking that keep a request from stalling others (docs/reference/limits.md).

    Attributes:
        entries_max: array entries and tagged fields in the request, on all levels together.
        chunkings: how to split it, for each range of versions, oldest first. Without any, the handler must be
            quick at the limits or use `RequestContext.run`.
    """

    entries_max: int
    bytes_max: int = 8 * _MIB
    chunkings: tuple[Chunking, ...] = ()


def _chunking(size: int, request: str, response: str = "", **options: Any) -> Chunking:
    request_path, response_path = tuple(request.split(".")), tuple((response or request).split("."))
    return Chunking(size=size, request_path=request_path, response_path=response_path, **options)


def _chunked(size: int, request: str, response: str = "", **options: Any) -> Bound:
    entries_max = REQUEST_ENTRIES_MAX if "." in request else _NAMES_MAX
    return Bound(entries_max, REQUEST_BYTES_MAX, (_chunking(size, request, response, **options),))


def _lists_latest_offsets(request: messages.ListOffsetsRequest) -> bool:
    """Return whether a ListOffsets asks only for latest offsets, and few enough to serve inline.

    Each takes about a microsecond, unlike a search by time.
    """
    entries = sum(1 + len(topic.partitions) for topic in request.topics)
    if entries > INLINE_ENTRIES_MAX:
        return False
    return {one.timestamp for topic in request.topics for one in topic.partitions} == {-1}


_NAMES_MAX = 100_000
_SMALL = Bound(1000, _MIB)
_SECURITY_CHANGES = Bound(3000, _MIB)
_ATOMIC = Bound(25_000)
_LARGE = Bound(REQUEST_ENTRIES_MAX, REQUEST_BYTES_MAX)
_PRODUCE = Bound(
    REQUEST_ENTRIES_MAX, 2**31, (_chunking(64, "topic_data.partition_data", "responses.partition_responses"),)
)
_OFFSET_FETCH = Bound(
    REQUEST_ENTRIES_MAX,
    REQUEST_BYTES_MAX,
    (
        _chunking(1000, "topics.partition_indexes", "topics.partitions"),
        _chunking(1000, "groups.topics.partition_indexes", "groups.topics.partitions", first_version=8),
    ),
)
_DELETE_TOPICS = Bound(
    _NAMES_MAX,
    REQUEST_BYTES_MAX,
    (
        _chunking(128, "topic_names", "responses", key=str),
        _chunking(128, "topics", "responses", key=attrgetter("name", "topic_id"), first_version=6),
    ),
)
_ADD_PARTITIONS = Bound(
    25_000, chunkings=(_chunking(1, "transactions", "results_by_transaction", first_version=4),)
)
_ALTER_CONFIGS = Bound(
    50_000,
    chunkings=(_chunking(8, "resources", "responses", key=attrgetter("resource_type", "resource_name")),),
)


class Route:
    """One supported API: its versions, size limits and lazily imported handler.

    Args:
        versions: those accepted; others close the connection.
        advertised: what ApiVersions reports; wider than `versions` only for Produce.
        file: the handler's module, relative to this package. It is imported with the first request, because
            importing all would double the startup time.

    Attributes:
        handle: returns the response, or None if it responds through the context.
        error_response: returns the response to a request that failed as a whole; None closes the connection.
        check_whole: optional; raises ApiError for a request that must fail before its first chunk runs.
    """

    __slots__ = (
        "_file",
        "advertised",
        "bound",
        "check_whole",
        "error_response",
        "handle",
        "request",
        "spec",
        "versions",
    )

    request: type[messages.Message]
    handle: Handle
    check_whole: Callable[[RequestContext[Any], Any], None] | None
    error_response: ErrorResponse

    def __init__(
        self, *, spec: messages.ApiSpec, versions: range, advertised: range, file: str, bound: Bound = _SMALL
    ) -> None:
        self.bound = bound
        self.spec = spec
        self.versions = versions
        self.advertised = advertised
        self._file = file

    if not TYPE_CHECKING:  # mypy uses the annotations above

        def __getattr__(self, name: str) -> Any:
            """Import the handler and fill its slots when one of them is first read."""
            if name not in ("request", "handle", "error_response", "check_whole"):
                raise AttributeError(name)
            module = import_module(f"barnabas.handlers.{self._file}")
            self.request = self.spec.request
            self.handle = module.handle
            self.error_response = module.error_response
            self.check_whole = getattr(module, "check_whole", None)
            return getattr(self, name)


def _route(
    key: ApiKey, bound: Bound, *, advertised_from: int | None = None, file: str = ""
) -> tuple[int, Route]:
    spec = messages.BY_KEY[key]
    versions = spec.valid_versions
    if spec.latest_unstable:
        versions = versions[:-1]
    first = versions.start if advertised_from is None else advertised_from
    file = "api." + (file or f"api_{key:02}_{key.name.lower()}")
    return int(key), Route(
        spec=spec, versions=versions, advertised=range(first, versions.stop), file=file, bound=bound
    )


_TABLE = (
    # librdkafka before 2.9 gives up compression when versions below 3 are missing (P5).
    _route(ApiKey.PRODUCE, _PRODUCE, advertised_from=0),
    _route(ApiKey.FETCH, Bound(FETCH_PARTITIONS_MAX, REQUEST_BYTES_MAX)),
    _route(ApiKey.LIST_OFFSETS, _chunked(256, "topics.partitions", is_quick=_lists_latest_offsets)),
    _route(ApiKey.METADATA, _LARGE),
    _route(ApiKey.OFFSET_COMMIT, _chunked(5000, "topics.partitions")),
    _route(ApiKey.OFFSET_FETCH, _OFFSET_FETCH),
    _route(ApiKey.FIND_COORDINATOR, _chunked(16, "coordinator_keys", "coordinators", first_version=4)),
    _route(ApiKey.JOIN_GROUP, Bound(1000)),
    _route(ApiKey.HEARTBEAT, _SMALL),
    _route(ApiKey.LEAVE_GROUP, Bound(10_000)),
    _route(ApiKey.SYNC_GROUP, Bound(25_000, REQUEST_BYTES_MAX)),
    _route(ApiKey.DESCRIBE_GROUPS, _chunked(3, "groups")),
    _route(ApiKey.LIST_GROUPS, _SMALL),
    _route(ApiKey.SASL_HANDSHAKE, _SMALL),
    _route(ApiKey.API_VERSIONS, _SMALL),
    _route(ApiKey.CREATE_TOPICS, _chunked(32, "topics", key=attrgetter("name"))),
    _route(ApiKey.DELETE_TOPICS, _DELETE_TOPICS),
    _route(ApiKey.DELETE_RECORDS, _chunked(1000, "topics.partitions")),
    _route(ApiKey.INIT_PRODUCER_ID, _SMALL),
    _route(ApiKey.OFFSET_FOR_LEADER_EPOCH, _chunked(1000, "topics.partitions")),
    _route(ApiKey.ADD_PARTITIONS_TO_TXN, _ADD_PARTITIONS),
    _route(ApiKey.ADD_OFFSETS_TO_TXN, _SMALL),
    _route(ApiKey.END_TXN, _SMALL),
    _route(
        ApiKey.WRITE_TXN_MARKERS,
        _chunked(16, "markers.topics.partition_indexes", "markers.topics.partitions"),
    ),
    _route(ApiKey.TXN_OFFSET_COMMIT, _chunked(5000, "topics.partitions")),
    _route(ApiKey.DESCRIBE_ACLS, _SMALL),
    _route(ApiKey.CREATE_ACLS, _chunked(256, "creations", "results")),
    _route(ApiKey.DELETE_ACLS, Bound(10_000)),
    _route(ApiKey.DESCRIBE_CONFIGS, _chunked(8, "resources", "results")),
    _route(ApiKey.ALTER_CONFIGS, _ALTER_CONFIGS),
    _route(ApiKey.ALTER_REPLICA_LOG_DIRS, _ATOMIC),
    _route(ApiKey.DESCRIBE_LOG_DIRS, _LARGE),
    _route(ApiKey.SASL_AUTHENTICATE, _SMALL),
    _route(ApiKey.CREATE_PARTITIONS, _chunked(64, "topics", "results", key=attrgetter("name"))),
    _route(ApiKey.CREATE_DELEGATION_TOKEN, _SMALL),
    _route(ApiKey.RENEW_DELEGATION_TOKEN, _SMALL),
    _route(ApiKey.EXPIRE_DELEGATION_TOKEN, _SMALL),
    _route(ApiKey.DESCRIBE_DELEGATION_TOKEN, _SMALL),
    _route(ApiKey.DELETE_GROUPS, _chunked(64, "groups_names", "results", key=str)),
    _route(
        ApiKey.ELECT_LEADERS,
        _chunked(1000, "topic_partitions.partitions", "replica_election_results.partition_result"),
    ),
    _route(ApiKey.INCREMENTAL_ALTER_CONFIGS, _ALTER_CONFIGS),
    _route(ApiKey.ALTER_PARTITION_REASSIGNMENTS, _chunked(1000, "topics.partitions", "responses.partitions")),
    _route(ApiKey.LIST_PARTITION_REASSIGNMENTS, _LARGE),
    _route(ApiKey.OFFSET_DELETE, _ATOMIC),
    _route(ApiKey.DESCRIBE_CLIENT_QUOTAS, _SMALL),
    _route(ApiKey.ALTER_CLIENT_QUOTAS, _SECURITY_CHANGES),
    _route(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, Bound(10_000)),
    _route(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, _SECURITY_CHANGES),
    _route(ApiKey.DESCRIBE_QUORUM, _SMALL),
    _route(ApiKey.UPDATE_FEATURES, _SMALL),
    _route(ApiKey.DESCRIBE_CLUSTER, _SMALL),
    _route(
        ApiKey.DESCRIBE_PRODUCERS,
        _chunked(4, "topics.partition_indexes", "topics.partitions", response_bytes_max=16 * _MIB),
    ),
    _route(ApiKey.UNREGISTER_BROKER, _SMALL),
    _route(ApiKey.DESCRIBE_TRANSACTIONS, _chunked(4, "transactional_ids", "transaction_states", key=str)),
    _route(ApiKey.LIST_TRANSACTIONS, Bound(100_000)),
    _route(ApiKey.CONSUMER_GROUP_HEARTBEAT, Bound(100_000)),
    _route(ApiKey.CONSUMER_GROUP_DESCRIBE, _chunked(1, "group_ids", "groups")),
    _route(ApiKey.LIST_CONFIG_RESOURCES, _SMALL),
    _route(ApiKey.DESCRIBE_TOPIC_PARTITIONS, Bound(100_000, REQUEST_BYTES_MAX)),
    _route(ApiKey.SHARE_GROUP_HEARTBEAT, Bound(10_000)),
    _route(ApiKey.SHARE_GROUP_DESCRIBE, _chunked(1, "group_ids", "groups")),
    _route(ApiKey.SHARE_FETCH, _ATOMIC),
    _route(ApiKey.SHARE_ACKNOWLEDGE, _ATOMIC),
    _route(ApiKey.ADD_RAFT_VOTER, _SMALL, file="raft_voters"),
    _route(ApiKey.REMOVE_RAFT_VOTER, _SMALL, file="raft_voters"),
    _route(ApiKey.INITIALIZE_SHARE_GROUP_STATE, _ATOMIC, file="share_state"),
    _route(
        ApiKey.READ_SHARE_GROUP_STATE,
        Bound(25_000, chunkings=(_chunking(16, "topics.partitions", "results.partitions"),)),
        file="share_state",
    ),
    _route(ApiKey.WRITE_SHARE_GROUP_STATE, _ATOMIC, file="share_state"),
    _route(ApiKey.DELETE_SHARE_GROUP_STATE, _ATOMIC, file="share_state"),
    _route(ApiKey.READ_SHARE_GROUP_STATE_SUMMARY, _ATOMIC, file="share_state"),
    _route(ApiKey.STREAMS_GROUP_HEARTBEAT, Bound(100_000)),
    _route(ApiKey.STREAMS_GROUP_DESCRIBE, _chunked(1, "group_ids", "groups")),
    _route(
        ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
        Bound(25_000, chunkings=(_chunking(1, "groups", response_bytes_max=16 * _MIB),)),
    ),
    _route(ApiKey.ALTER_SHARE_GROUP_OFFSETS, _ATOMIC),
    _route(ApiKey.DELETE_SHARE_GROUP_OFFSETS, _ATOMIC),
    _route(ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE, _ATOMIC),
    _route(ApiKey.UNREGISTER_CONTROLLER, _SMALL),
)

ROUTES: Mapping[int, Route] = MappingProxyType(dict(_TABLE))
