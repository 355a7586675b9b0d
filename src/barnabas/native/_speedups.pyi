"""The functions of the C extension. module.c names their references; slots.toml lists what they use."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol, type_check_only

from barnabas.coordinator.offsets.committed import CommittedOffset, TopicOffsets
from barnabas.fetch.permissions import Permitted
from barnabas.handlers.fast_produce import DeferredProduce
from barnabas.handlers.request import RequestContext
from barnabas.handlers.request_times import RequestTimes
from barnabas.net.bulk_send import Span
from barnabas.net.listener_traffic import ListenerTraffic
from barnabas.protocol import messages
from barnabas.protocol.frames import RequestHeader
from barnabas.replica.fast_results import Appended, DecodedFetch, FirstBatches, Postponed, Read
from barnabas.replica.fetch import FetchParams, FetchPartition, FetchPartitionResult
from barnabas.replica.grants import Grant, Grants
from barnabas.replica.partition import Partition
from barnabas.replica.produce import AppendPartitionResult
from barnabas.storage.batch_scan import BatchHead
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.producer_state.entry import ProducerState
from barnabas.storage.producer_state.states import EndTransactionMarker
from barnabas.system.disk import Buffer
from barnabas.system.region import FileSlice

@type_check_only
class Extension(Protocol):
    """The module as a type, because it is optional and is passed as an argument. A str is a `Decline`."""

    # The fast path
    def produce(
        self,
        grants: Grants,
        requests: tuple[DeferredProduce, ...],
        now_ms: int,
        admitted: dict[Partition, BatchHead] = ...,
        /,
    ) -> list[Appended | FirstBatches | Postponed | str]: ...
    def encode_latest_offsets(
        self,
        grants: Grants,
        name: str,
        wanted: Sequence[messages.ListOffsetsRequestListOffsetsPartition],
        read_committed: bool,
        version: int,
        encode_one: Callable[[messages.ListOffsetsRequestListOffsetsPartition], bytes],
        /,
    ) -> bytes: ...
    def decode_committer(
        self, frame: Buffer, offset: int, version: int, /
    ) -> tuple[str, str, str | None, int, int] | None: ...
    def encode_commit(
        self,
        grants: Grants,
        context: RequestContext,
        frame: Buffer,
        topics_offset: int,
        group_id: str,
        topics: TopicOffsets,
        readable: Mapping[str, bool] | None,
        now_ms: int,
        /,
    ) -> tuple[bytes, list[str], list[CommittedOffset], list[tuple[bytes, bytes | None]], int, int] | str: ...
    def replay_commit(
        self,
        offsets: list[CommittedOffset],
        encoded: list[tuple[bytes, bytes | None]],
        now_ms: int,
        base_offset: int,
        /,
    ) -> None: ...
    def append_fetched(self, grants: Grants, partition: Partition, records: Buffer, /) -> int: ...
    def append_built(self, grant: Grant, batch: bytes, marker: EndTransactionMarker | None, /) -> bool: ...
    def append_records(
        self, grant: Grant, pairs: list[tuple[bytes, bytes | None]], now_ms: int, /
    ) -> bool: ...
    def decode_fetch(
        self, grants: Grants, frame: Buffer, offset: int, version: int, fetch_max_bytes: int, /
    ) -> DecodedFetch | str: ...
    def decode_fetch_topics(
        self, grants: Grants, version: int, encoded: bytes, /
    ) -> list[FetchPartition] | str: ...
    def fetch(
        self,
        grants: Grants,
        params: FetchParams,
        requests: Sequence[FetchPartition] | bytes,
        may_wait: bool,
        permitted: Permitted | None,
        pay: Callable[[int], bool] | None,
        version: int,
        correlation_id: int,
        session_id: int,
        traffic: ListenerTraffic | None,
        /,
    ) -> Read | str: ...
    def available_bytes(
        self,
        grants: Grants,
        params: FetchParams,
        requests: Sequence[FetchPartition],
        watched: tuple[Partition, ...],
        positions: tuple[LogOffsetMetadata, ...],
        /,
    ) -> int: ...

    # Messages. None leaves the work to the generated codecs.
    def decode_header(
        self, flexible_from: Mapping[int, int], kind: type[RequestHeader], frame: Buffer, /
    ) -> RequestHeader | None: ...
    def decode_message(
        self,
        plan: tuple[int, object],
        is_flexible: bool,
        reference: Callable[..., Any],
        frame: Buffer,
        position: int,
        budget: int,
        /,
    ) -> tuple[Any, int]: ...
    def encode_fetch_response(
        self,
        version: int,
        header: bytes,
        session_id: int,
        partitions: Sequence[FetchPartition],
        results: Sequence[FetchPartitionResult],
        /,
    ) -> list[Buffer | FileSlice] | None: ...
    def encode_produce_response(
        self,
        version: int,
        header: bytes,
        topics: Sequence[messages.ProduceRequestTopicProduceData],
        results: Sequence[AppendPartitionResult],
        /,
    ) -> bytes | None: ...
    def encode_offset_commit(self, key: Any, value: Any, /) -> tuple[bytes, bytes] | None: ...

    # Records and producers
    def walk_records(self, section: Buffer, count: int, /) -> tuple[int, int, int, int]: ...
    def find_record(
        self, section: Buffer, count: int, base_timestamp: int, timestamp_min: int, delta_min: int, /
    ) -> tuple[int, int, int] | None: ...
    def may_have_key(self, section: Buffer, key: bytes, suffix_bytes: int, /) -> bool: ...
    def may_start_with_zero(self, section: Buffer, in_values: bool, /) -> bool: ...
    def map_keys(
        self,
        section: Buffer,
        count: int,
        base_offset: int,
        last_delta: int,
        table: bytearray,
        key_hash: Callable[[bytes, int], bytes],
        seed: int,
        room: int,
        verdicts: bytearray,
        first_offset: int,
        /,
    ) -> tuple[int, int, int]: ...
    def move_keys(self, old: bytearray, table: bytearray, /) -> None: ...
    def judge_records(
        self,
        section: Buffer,
        count: int,
        base_offset: int,
        last_delta: int,
        table: bytearray,
        key_hash: Callable[[bytes, int], bytes],
        seed: int,
        end_offset: int,
        tombstones_stay: bool,
        /,
    ) -> bytearray: ...
    def map_plain_batches(
        self,
        piece: Buffer,
        position: int,
        table: bytearray,
        key_hash: Callable[[bytes, int], bytes],
        seed: int,
        room: int,
        verdicts: bytearray,
        first_offset: int,
        /,
    ) -> tuple[int, int, int, int]: ...
    def filter_plain_batches(
        self,
        piece: Buffer,
        position: int,
        table: bytearray,
        key_hash: Callable[[bytes, int], bytes],
        seed: int,
        end_offset: int,
        needed_offsets: frozenset[int],
        kept: list[tuple[Buffer, int, int]],
        /,
    ) -> tuple[int, int, int, int]: ...
    def keep_records(
        self, section: Buffer, verdicts: Buffer, old_base: int, append_time: int | None, base: int | None, /
    ) -> tuple[bytes, int, int]: ...
    def encode_records(self, pairs: Sequence[tuple[bytes, bytes | None]], /) -> list[bytes]: ...
    def pack_producers(self, states: list[ProducerState], /) -> tuple[bytes, bytes]: ...

    # Connections
    def count_request(
        self, times: RequestTimes, received_us: int, parked_us: int, responded_us: int, sent_us: int, /
    ) -> None: ...
    def pass_sound_batches(
        self, fd: int, position: int, end: int, next_offset: int, limit: int, epoch: int, /
    ) -> tuple[int, int]: ...
    def pass_sound_bytes(self, piece: Buffer, next_offset: int, limit: int, /) -> tuple[int, int]: ...
    def send_spans(
        self, socket: int, spans: list[Span], yields: bool, refills: bool = False, /
    ) -> tuple[int, bool]: ...
    def read_nowait(self, fd: int, buffer: bytearray | memoryview, position: int, /) -> int: ...
