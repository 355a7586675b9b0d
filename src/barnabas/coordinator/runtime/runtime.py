"""The coordinator runtime: one log-backed state machine (shard) per partition of an internal topic.

A request's key, such as a group id, is hashed to a partition. The operation reads that shard's state and
returns an Outcome. The runtime appends its records as one batch, replays them, and responds when they are
committed. Loading uses the same `replay`, so a live coordinator and a restarted one cannot differ.

Operations run one at a time. One that is started from within another, for example when a response lets a
connection process its next request, is queued until the first finishes.

Operations that arrive together share a batch. Nothing is ever rolled back, so a shard is plain dictionaries.
See `appender.py` and ADR 0010.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.retries import is_passing
from barnabas.base.uuids import NULL_UUID
from barnabas.coordinator.runtime.appender import Appender, Encoded, Replay, TransactionEnd
from barnabas.coordinator.runtime.config import RuntimeConfig
from barnabas.coordinator.runtime.hosted_shard import Committed, HostedShard, ShardState
from barnabas.coordinator.runtime.log_loader import LoadProgress, LogLoader
from barnabas.coordinator.runtime.outcome import Outcome, Reply, Timers
from barnabas.coordinator.runtime.partition_for import partition_for
from barnabas.coordinator.runtime.record_codec import RecordCodec
from barnabas.coordinator.runtime.shard import Shard
from barnabas.coordinator.runtime.shard_timers import RETRY_DELAY_MS, ShardTimers
from barnabas.coordinator.runtime.state_size import StateLimit, StateSize
from barnabas.net.log_throttle import LogThrottle
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.system.cold_reads import ColdReads
from barnabas.system.descriptors import SHORTAGES
from barnabas.timing.timer_wheel import TimerWheel

_log = logging.getLogger(__name__)


_ACTIVE, _INITIAL = ShardState.ACTIVE, ShardState.INITIAL

KEYS_REMEMBERED_MAX: Final = 4096
"""Size of the key-to-partition cache. Hashing a key costs as much as ten lookups."""

KEY_CHARS_REMEMBERED_MAX: Final = 1_000_000

FIRST_LOAD_US: Final = 20_000
"""How long a request loads its shard inline before failing with COORDINATOR_LOAD_IN_PROGRESS."""

OPENS_PER_ITERATION_MAX: Final = 8
"""Queued partitions that requests may open in one event loop iteration. One request can name all of them."""

LOAD_LOG_INTERVAL_US: Final = 1_000_000
"""Loads that take longer than this log their progress, at this interval."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RuntimeStatistics:
    """Metrics of a coordinator runtime.

    Attributes:
        shards: counts by state.
        loads, load_us: the number and total elapsed time of completed loads.
        appends: the number of batches appended.
    """

    shards: dict[str, int]
    loads: int
    load_us: int
    appends: int
    records: int
    append_failures: int
    timers: int


class CoordinatorRuntime[ShardT: Shard]:
    """Runs one state machine (shard) per led partition of an internal topic, on the event loop's thread.

    Args:
        make_shard: (partition number, timers of the shard) -> an empty shard.
        cold_reads: prefetches the data that a load reads (F44); with None, loading blocks on the disk.

    Attributes:
        on_loaded: called when no shard is left to load.
    """

    def __init__(
        self,
        *,
        config: RuntimeConfig,
        codec: RecordCodec,
        replicas: ReplicaManager,
        clock: Clock,
        wheel: TimerWheel,
        call_soon: Callable[[Callable[[], None]], None],
        make_shard: Callable[[int, Timers], ShardT],
        cold_reads: ColdReads | None,
    ) -> None:
        self.config = config
        self._codec = codec
        self._replicas = replicas
        self._clock = clock
        self._wheel = wheel
        self._call_soon = call_soon
        self._make_shard = make_shard
        self._cold_reads = cold_reads
        self._appender = Appender(
            config=config,
            codec=codec,
            replicas=replicas,
            clock=clock,
            defer=partial(replicas.defer, self.write_shared),
            discard=self._discard,
        )
        self._throttle = LogThrottle(clock.monotonic_ms)
        self.state_limit = StateLimit(config.topic, config.state_bytes_max, self._throttle)
        self._hosted: dict[int, HostedShard[ShardT]] = {}
        self._loading: deque[HostedShard[ShardT]] = deque()
        self._opens = 0  # by requests, in this event loop iteration
        self._is_load_scheduled = False
        self._is_load_begun = False
        self._load_began_us = 0
        self._load_logged_us = 0
        self._waiting: deque[tuple[Callable[..., None], tuple[Any, ...]]] = deque()
        self._is_running = False
        self.is_stopped = False
        self._partition_count = config.partition_count
        self._topic_id = NULL_UUID
        self._partitions: dict[str, int] = {}
        self._key_chars = 0
        self._loads = 0
        self._load_us = 0
        self.on_loaded: Callable[[], None] | None = None

    # Key to partition mapping

    def partition_of(self, key: str) -> int:
        """Return the internal topic's partition for a group id, transactional id or share partition key."""
        known = self._partitions.get(key)
        if known is None:
            if len(self._partitions) >= KEYS_REMEMBERED_MAX or self._key_chars > KEY_CHARS_REMEMBERED_MAX:
                self._partitions, self._key_chars = {}, 0
            self._key_chars += len(key)
            known = self._partitions[key] = partition_for(key, self._partition_count)
        return known

    def set_topic(self, topic_id: bytes, partition_count: int) -> None:
        """Set the internal topic's id and partition count.

        As in Apache Kafka, added partitions are ignored until restart, because keys would map to partitions
        that do not hold their records.
        """
        if topic_id != self._topic_id:
            self._topic_id = topic_id
            self._partition_count = partition_count
            self._partitions.clear()

    # Requests

    def when_writable(self, key: str, then: Callable[[None], None]) -> None:
        """Call back once `write` would not wait for the topic id of a key's log. `write` reports errors."""
        try:
            log = self._active(self.partition_of(key)).partition.log
        except ApiError:
            log = None
        if log is None or log.topic_id_durable:
            then(None)
        else:
            self._replicas.logs.store_topic_id(log, then)

    def write[Response](
        self,
        key: str,
        operation: Callable[[ShardT, int], Outcome[Response]],
        reply: Reply[Response],
        failed: Callable[[ApiError], None],
    ) -> None:
        """Run `operation(shard, wall time in ms)` on a key's shard; reply once its records are committed.

        `reply` or `failed` is called, perhaps synchronously; `reply` only if the outcome has a response.
        `failed` gets any ApiError from the operation or its append, or NOT_COORDINATOR,
        COORDINATOR_LOAD_IN_PROGRESS or COORDINATOR_NOT_AVAILABLE.
        """
        try:
            hosted = self._active(self.partition_of(key))
        except ApiError as error:
            failed(error)
            return
        self._run_when_writable(self._run, hosted, operation, reply, failed)

    def read[Response](
        self,
        key: str,
        operation: Callable[[ShardT, int], Response],
        reply: Reply[Response],
        failed: Callable[[ApiError], None],
    ) -> None:
        """Run a read-only operation, and respond once the state that it read is committed."""
        try:
            hosted = self._active(self.partition_of(key))
        except ApiError as error:
            failed(error)
            return
        try:
            response = operation(hosted.shard, self._clock.wall_ms())
        except ApiError as error:
            self._fail_when_committed(hosted, error, failed)
            return
        self._appender.when_committed(hosted, lambda lost: failed(lost) if lost else reply(response))

    def idle_shard(self, key: str) -> HostedShard[ShardT] | None:
        """Return a key's shard if an operation on it would run at once. This never loads a shard."""
        number = self.partition_of(key)
        hosted = self._hosted.get(number)
        if hosted is None or hosted.state is not _ACTIVE or self._is_running or self._waiting:
            return None
        partition = self._replicas.partitions.by_name.get((self.config.topic, number))
        return hosted if hosted.is_current(partition) else None

    def overwrite(
        self, hosted: HostedShard[ShardT], encoded: Encoded, size_bytes: int, replay: Replay, ended: Committed
    ) -> None:
        """Append records that replace values of the same size, to a shard straight from `idle_shard`.

        They cannot grow the state, so the memory limit does not apply. See `Appender.share`.
        """
        if not self._appender.share(hosted, encoded, size_bytes, replay, ended):
            self._run_in_order(self._appender.append_alone, hosted, encoded, None, replay, ended)

    def _fail_when_committed(
        self, hosted: HostedShard[ShardT], error: ApiError, failed: Callable[[ApiError], None]
    ) -> None:
        """Fail a request only once the log is committed, lest its error reveal uncommitted state."""
        if error.code is ErrorCode.INVALID_PRODUCER_ID_MAPPING and hosted.partition.is_under_min_isr:
            # This error is fatal for a producer, and this broker may be an isolated stale leader.
            error = ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        self._appender.when_committed(hosted, lambda lost: failed(lost or error))

    def end_transaction(
        self, number: int, end: TransactionEnd, ended: Callable[[ApiError | None], None]
    ) -> None:
        """Append and replay a transaction marker; `ended` gets None once it is committed, or the error."""
        try:
            hosted = self._active(number)
        except ApiError as error:
            ended(error)
            return
        self._run_when_writable(self._appender.append_marker, hosted, end, ended)

    def active_shards(self) -> Iterator[ShardT]:
        for hosted in self._hosted.values():
            if hosted.state is ShardState.ACTIVE:
                yield hosted.shard

    @property
    def is_loading(self) -> bool:
        unready = (ShardState.INITIAL, ShardState.LOADING)
        return any(hosted.state in unready for hosted in self._hosted.values())

    @property
    def has_all(self) -> bool:
        """Whether this broker leads every partition of the topic and has loaded all non-empty ones."""
        for number in range(self._partition_count):
            partition = self._replicas.partitions.by_name.get((self.config.topic, number))
            if partition is None or not HostedShard.can_host(partition):
                return False
            log = partition.log
            hosted = self._hosted.get(number)
            if log.log_end_offset > log.log_start_offset and (
                hosted is None or hosted.state is not ShardState.ACTIVE
            ):
                return False
        return True

    # Operations

    def write_shared(self) -> None:
        """Write the batches that operations share, without waiting for further ones."""
        self._run_in_order(self._appender.write_shared)

    def _run_when_writable(
        self, run: Callable[..., None], hosted: HostedShard[ShardT], *arguments: Any
    ) -> None:
        """Run an operation once a worker thread has synced the topic id, as a log's first append requires."""
        log = hosted.partition.log
        if log.topic_id_durable:
            self._run_in_order(run, hosted, *arguments)
        else:
            self._replicas.logs.store_topic_id(log, lambda _: self._run_in_order(run, hosted, *arguments))

    def _run_in_order(self, run: Callable[..., None], *arguments: Any) -> None:
        waiting = self._waiting
        waiting.append((run, arguments))
        if self._is_running:
            return
        self._is_running = True
        try:
            while waiting:
                run, arguments = waiting.popleft()
                run(*arguments)
        finally:
            self._is_running = False
            if waiting:
                # A callback raised an internal error. Still run the operations queued after it.
                self._call_soon(partial(self._run_in_order, _ignore, None))

    def _run(
        self,
        hosted: HostedShard[ShardT],
        operation: Callable[[ShardT, int], Outcome[Any]],
        reply: Reply[Any],
        failed: Callable[[ApiError], None],
    ) -> None:
        if hosted.state is not _ACTIVE:
            failed(ApiError(ErrorCode.NOT_COORDINATOR))
            return
        try:
            outcome = operation(hosted.shard, self._clock.wall_ms())
        except ApiError as error:
            self._fail_when_committed(hosted, error, failed)
            return
        except Exception:
            _log.exception("%s: an operation failed; please report this", hosted)
            failed(ApiError(ErrorCode.UNKNOWN_SERVER_ERROR))
            return

        def ended(error: ApiError | None) -> None:
            if outcome.appended is not None:
                try:
                    outcome.appended(error)
                except Exception:
                    _log.exception(
                        "%s: internal error in a callback after an append; please report this",
                        hosted,
                    )
                    error = error or ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
            if error is not None:
                failed(error)
            elif outcome.response is not None:
                reply(outcome.response)

        if outcome.records:
            self._appender.append(hosted, outcome, ended)
        elif outcome.skips_sync and hosted.has_replicated_all_synced:
            ended(None)
        else:
            self._appender.when_committed(hosted, ended)

    def _run_timer(self, number: int, key: Any, operation: Callable[[int], Outcome[None]]) -> None:
        hosted = self._hosted[number]

        def failed(error: ApiError) -> None:
            if is_permanent := not is_passing(error.code):
                self._throttle.warning(
                    _log, "%s: the timer %.200r cannot do its work: %s", hosted, key, error
                )
            hosted.timers.retry(key, operation, is_permanent=is_permanent)

        self._run_in_order(self._run, hosted, lambda _, now_ms: operation(now_ms), _ignore, failed)

    # Loading and unloading

    def load_all(self) -> None:
        """Start loading every non-empty partition that this broker leads, in later event loop iterations."""
        for number in range(self._partition_count):
            partition = self._replicas.partitions.by_name.get((self.config.topic, number))
            if partition is not None and partition.log.log_end_offset > partition.log.log_start_offset:
                try:
                    self._hosted_at(number)
                except ApiError as error:
                    _log.debug("%s-%d cannot be loaded yet: %s", self.config.topic, number, error)

    def partitions_changed(self) -> None:
        """Unload shards whose partition went offline or changed its leader or leader epoch."""
        for number, hosted in list(self._hosted.items()):
            if not hosted.is_current(self._replicas.partitions.by_name.get((self.config.topic, number))):
                self._unload(number)

    def stop(self) -> None:
        """Unload all shards.

        Pending requests fail with NOT_COORDINATOR, later ones with COORDINATOR_NOT_AVAILABLE.
        """
        self.is_stopped = True
        for number in list(self._hosted):
            self._unload(number)

    def statistics(self) -> RuntimeStatistics:
        shards = {state.value: 0 for state in ShardState}
        for hosted in self._hosted.values():
            shards[hosted.state.value] += 1
        return RuntimeStatistics(
            shards=shards,
            loads=self._loads,
            load_us=self._load_us,
            appends=self._appender.appends,
            records=self._appender.records,
            append_failures=self._appender.failures,
            timers=sum(len(hosted.timers) for hosted in self._hosted.values()),
        )

    def _active(self, number: int) -> HostedShard[ShardT]:
        if self.is_stopped:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        if number not in self._hosted:
            self._open_pending(number)
        hosted = self._hosted_at(number)
        if hosted.state is _INITIAL:
            # Most partitions are small, so try to load this one now instead of failing the request.
            self._loading.remove(hosted)
            self._loading.appendleft(hosted)
            self._load_first(self._clock.monotonic_us() + FIRST_LOAD_US)
        if hosted.state is _ACTIVE:
            return hosted
        if hosted.state is ShardState.LOADING:
            raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
        raise ApiError(ErrorCode.NOT_COORDINATOR)

    def _open_pending(self, number: int) -> None:
        """Open a new partition that this broker leads, or raise COORDINATOR_LOAD_IN_PROGRESS.

        FindCoordinator goes by the metadata, and librdkafka does not always retry NOT_COORDINATOR.
        """
        partitions, topic = self._replicas.partitions, self.config.topic
        if not partitions.is_pending_leader(topic, number):
            return
        if self._opens < OPENS_PER_ITERATION_MAX:
            if not self._opens:
                self._call_soon(self._reset_opens)
            self._opens += 1
            partitions.open_if_waiting(topic, number)
        if partitions.is_pending_leader(topic, number):
            raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)

    def _reset_opens(self) -> None:
        self._opens = 0

    def _hosted_at(self, number: int) -> HostedShard[ShardT]:
        partition = self._replicas.partitions.by_name.get((self.config.topic, number))
        hosted = self._hosted.get(number)
        if hosted is not None and not hosted.is_current(partition):
            self._unload(number)
            hosted = None
        if hosted is not None:
            return hosted
        if partition is None or self.is_stopped:
            raise ApiError(ErrorCode.NOT_COORDINATOR)
        hosted = HostedShard(partition)
        if not hosted.is_current(partition):
            raise ApiError(ErrorCode.NOT_COORDINATOR)
        hosted.timers = ShardTimers(
            clock=self._clock,
            wheel=self._wheel,
            run=lambda key, operation: self._run_timer(number, key, operation),
        )
        hosted.shard = self._make_shard(number, hosted.timers)
        hosted.size = StateSize(self.state_limit, self.config.uncounted_types, self.config.keeps_largest)
        hosted.loader = LogLoader(
            partition.log,
            codec=self._codec,
            shard=hosted.shard,
            size=hosted.size,
            now_us=self._clock.monotonic_us,
            cold_reads=self._cold_reads,
        )
        self._hosted[number] = hosted
        self._loading.append(hosted)
        self._load_later()
        return hosted

    def _unload(self, number: int) -> None:
        hosted = self._hosted.pop(number)
        if hosted in self._loading:
            self._loading.remove(hosted)
        try:
            hosted.close()
        except Exception:
            # An internal error must not affect the other shards.
            _log.exception("%s: internal error while unloading; please report this", hosted)

    def _discard(self, hosted: HostedShard[ShardT]) -> None:
        """Replace a shard that has replayed records which could not be written."""
        if hosted.state is _ACTIVE:
            self._throttle.warning(
                _log,
                "%s is loaded again, because an append failed; if this recurs, check that partition's disk "
                "and ISR",
                hosted,
            )
            self._reload(hosted)

    def _reload(self, hosted: HostedShard[ShardT]) -> None:
        number = hosted.partition.partition
        if self._hosted.get(number) is hosted:
            self._unload(number)
            with suppress(ApiError):  # it is offline, or has another leader
                self._hosted_at(number)

    def _load_later(self) -> None:
        if not self._loading:
            return
        if not self._is_load_begun:
            self._is_load_begun = True
            self._load_began_us = self._load_logged_us = self._clock.monotonic_us()
        if not self._is_load_scheduled:
            self._is_load_scheduled = True
            self._call_soon(self._load_slice)

    def _load_slice(self) -> None:
        self._is_load_scheduled = False
        until_us = self._clock.monotonic_us() + self.config.load_slice_ms * 1000
        while self._loading and self._load_first(until_us):
            pass
        self._log_progress()
        self._load_later()
        if self.on_loaded is not None and not self.is_loading:
            self.on_loaded()

    def _load_first(self, until_us: int) -> bool:
        hosted = self._loading[0]
        try:
            progress = hosted.loader.load(until_us)
        except Exception as error:
            self._loading.popleft()
            hosted.become(ShardState.FAILED)
            if _is_shortage(error):
                self._throttle.warning(_log, "%s cannot be loaded now, and is retried: %r", hosted, error)
                self._wheel.add(self._clock.monotonic_ms() + RETRY_DELAY_MS, partial(self._reload, hosted))
                return True
            if isinstance(error, ApiError):
                _log.error(
                    "%s cannot be loaded, its groups have no coordinator: %s; check it with barnabas doctor",
                    hosted,
                    error,
                )
            else:
                _log.exception(
                    "%s cannot be loaded, its groups have no coordinator; please report this",
                    hosted,
                )
            if isinstance(error, ApiError) and error.code is ErrorCode.CORRUPT_MESSAGE:
                hosted.partition.log.report_damage(f"its coordinator cannot be loaded: {error}")
            else:
                hosted.partition.give_way(f"its coordinator cannot be loaded: {error}")
            return True
        if hosted.state is ShardState.INITIAL:
            hosted.become(ShardState.LOADING)
        if progress is LoadProgress.TIME_UP:
            return False
        self._loading.popleft()
        if progress is LoadProgress.COLD:
            hosted.loader.prefetch(lambda: self._resume_loading(hosted))
            return True
        self._activate(hosted)
        return self._clock.monotonic_us() < until_us

    def _activate(self, hosted: HostedShard[ShardT]) -> None:
        """Activate a loaded shard once the previous coordinator's records are committed (R19)."""
        partition = hosted.partition
        if hosted.state is not ShardState.LOADING or not hosted.is_current(partition):
            return
        if partition.high_watermark < partition.log.log_end_offset:
            self._replicas.when_committed(
                partition, self.config.commit_timeout_ms, lambda _: self._activate(hosted)
            )
            return
        hosted.become(ShardState.ACTIVE)
        self._record_load(hosted)
        try:
            hosted.shard.loaded(self._clock.wall_ms())
        except Exception:
            # Despite the internal error, committed state can still be read.
            _log.exception(
                "%s: internal error after loading; some timers may not be scheduled; please report this",
                hosted,
            )

    def _resume_loading(self, hosted: HostedShard[ShardT]) -> None:
        if hosted.state is ShardState.LOADING:
            self._loading.appendleft(hosted)
            self._load_later()

    def _record_load(self, hosted: HostedShard[ShardT]) -> None:
        loader = hosted.loader
        took_us = self._clock.monotonic_us() - loader.started_us
        self._loads += 1
        self._load_us += took_us
        _log.debug(
            "%s: %d records, %d bytes, loaded in %d ms",
            hosted,
            loader.record_count,
            loader.bytes_read,
            took_us // 1000,
        )

    def _log_progress(self) -> None:
        now_us = self._clock.monotonic_us()
        is_done = not self.is_loading
        if is_done:
            self._is_load_begun = False
        if now_us - self._load_began_us < LOAD_LOG_INTERVAL_US or (
            not is_done and now_us - self._load_logged_us < LOAD_LOG_INTERVAL_US
        ):
            return
        self._load_logged_us = now_us
        active = [hosted for hosted in self._hosted.values() if hosted.state is ShardState.ACTIVE]
        _log.info(
            "%s: %d of %d partitions are loaded, %d records so far, after %d ms",
            self.config.topic,
            len(active),
            len(self._hosted),
            sum(hosted.loader.record_count for hosted in self._hosted.values()),
            (now_us - self._load_began_us) // 1000,
        )


def _is_shortage(error: Exception) -> bool:
    """Whether a load failed for lack of memory or descriptors, which says nothing about the log."""
    return isinstance(error, MemoryError) or getattr(error.__cause__, "errno", None) in SHORTAGES


def _ignore(_response: object) -> None:
    """Discard a response."""
