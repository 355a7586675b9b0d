"""What all tiered partitions of a broker share."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from barnabas.base.entropy import Entropy
from barnabas.base.timeline import Timeline
from barnabas.storage.log import Log
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.system.disk import Buffer
from barnabas.tiered.cache import CallLater, DownloadCache
from barnabas.tiered.chunks import CachedChunk
from barnabas.timing.steps import StepRunner, Steps
from barnabas.timing.token_bucket import Bucket


class Replica(Protocol):
    """What this package needs of `replica.Partition`."""

    log: Log
    leader_epoch: int

    @property
    def is_leader(self) -> bool: ...

    @property
    def high_watermark(self) -> int: ...

    def last_stable_offset_metadata(self) -> LogOffsetMetadata: ...

    def restart_step(self, offset: int) -> None: ...


@dataclass(slots=True)
class Counters:
    copied_segments: int = 0
    copied_bytes: int = 0
    deleted_segments: int = 0
    task_errors: int = 0
    downloads: int = 0
    downloaded_bytes: int = 0
    download_errors: int = 0
    served_bytes: int = 0


@dataclass(slots=True, kw_only=True)
class TieredContext:
    """The threads, caches and settings that all tiered partitions share.

    Attributes:
        tasks, copies: run manifest operations and uploads, on separate threads so neither delays the other.
        chunks: downloaded records, on disk.
        lookups: segment indexes and the results of searches by time, in memory.
        store_chunk: writes a cache file, given the content and the partition's log directory.
        lower_recovery_point: checkpoints it on a worker thread; by default the truncation does so inline.
    """

    clock: Timeline
    entropy: Entropy
    call_later: CallLater
    tasks: StepRunner
    copies: StepRunner
    copy_quota: Bucket
    chunks: DownloadCache
    lookups: DownloadCache
    store_chunk: Callable[[Buffer, str], CachedChunk]
    checkpoint_log_starts: Callable[[list[LogDirectory], Callable[[], None]], None]
    write_epochs_of: Callable[[Log], Steps[None]]
    lower_recovery_point: Callable[[Log, int, Callable[[None], None]], None] = lambda _, __, then: then(None)
    checkpoint_recovery_points: Callable[[], Steps[None]] | None = None
    trusts_future_timestamps: bool = True
    lookup_timeout_ms: int = 30_000
    counters: Counters = field(default_factory=Counters)
