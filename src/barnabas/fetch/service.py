"""The long poll of a fetch: read, then respond or park (F15, F24-F33).

A fetch with too few bytes is parked in the fetch purgatory. It keeps no records from its first read, and
goes through the same function again when its wait ends. docs/concepts/fetch.md says which kind of wait is
for what.
"""

import logging
from collections.abc import Callable, Hashable, Sequence

from barnabas.base.clock import Clock
from barnabas.base.errors import ErrorCode
from barnabas.base.limits import INLINE_FETCH_PARTITIONS_MAX
from barnabas.fetch.attempt import ReadAttempt
from barnabas.fetch.delayed_fetch import (
    DelayedFetch,
    DelayedSessionFetch,
    FastFetch,
    IsThrottled,
    reason_to_respond_now,
)
from barnabas.fetch.reader import FetchReader, SelectReplica
from barnabas.fetch.session_partitions import QuietChanges, SessionPartitions
from barnabas.replica.fetch import (
    ClientMetadata,
    FetchOutcome,
    FetchParams,
    FetchPartition,
    FetchPartitionResult,
    FetchReason,
    release_records,
)
from barnabas.replica.partition import Partition
from barnabas.replica.partition_traffic import count_out
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.system.file_load import ColdReadError
from barnabas.timing.owners import closing_on_error, is_gone, outlive_peer
from barnabas.timing.steps import Steps, next_iteration

_log = logging.getLogger(__name__)

_PARTITIONS_PER_STEP = 256

Respond = Callable[[FetchOutcome], None]
Requested = Sequence[FetchPartition] | SessionPartitions


class _Fetch:
    """One pass over a fetch's partitions, and what it has read so far.

    Attributes:
        requests: the partitions to read; with a session, only the changed ones.
        marks, removals: the session's and the hosted partitions' change counters at the start.
        when_parked: undoes `outlive_peer`, if the fetch parks after a wait for the disk.
        urgent: a reason besides bytes to respond at once.
        reason, parked_us: why a woken fetch's wait ended, and when it began. None and -1 on the first read.
    """

    __slots__ = (
        "attempt", "marks", "owner", "params", "parked_us", "reason", "records_bytes", "removals", "requests",
        "respond", "results", "session", "urgent", "when_parked",
    )  # fmt: skip

    session: SessionPartitions | None
    requests: Sequence[FetchPartition]

    def __init__(  # noqa: PLR0917 - keyword arguments are slower
        self,
        params: FetchParams,
        partitions: Requested,
        respond: Respond,
        owner: Hashable | None,
        removals: int,
        attempt: ReadAttempt,
    ) -> None:
        self.params = params
        self.attempt = attempt
        self.when_parked: Callable[[], None] | None = None
        self.respond = respond
        self.owner = owner
        self.removals = removals
        if isinstance(partitions, SessionPartitions):
            self.session, self.requests, self.marks = partitions, partitions.to_read(), partitions.marks
        else:
            self.session, self.requests, self.marks = None, partitions, 0
        self.results: list[FetchPartitionResult] = []
        self.records_bytes = 0
        self.urgent: FetchReason | None = None
        self.reason: FetchReason | None = None
        self.parked_us = -1


class FetchService:
    """Serves fetches: reads, then responds or parks them until enough data arrives. Event loop only.

    Args:
        call_soon: runs a function at the end of this event loop iteration.
        select_replica, is_throttled, verifies_all: see `FetchReader`.
        keeps_client: whether `select_replica` leaves a consumer with this broker, whatever it reads.

    Attributes:
        observer: called for each parked fetch that completes, while the console is open.
    """

    def __init__(
        self,
        replicas: ReplicaManager,
        *,
        clock: Clock,
        call_soon: Callable[[Callable[[], None]], None],
        select_replica: SelectReplica | None = None,
        is_throttled: IsThrottled | None = None,
        verifies_all: bool = False,
        keeps_client: Callable[[ClientMetadata], bool] = lambda _: False,
    ) -> None:
        self._clock = clock
        self._replicas = replicas
        self._partitions = replicas.partitions
        self._purgatory = replicas.fetch_purgatory
        self._is_throttled = is_throttled
        self.verifies_all = verifies_all
        self.keeps_client = keeps_client
        self.observer: Callable[[DelayedFetch, FetchReason], None] | None = None
        self.reader = FetchReader(
            local_id=replicas.local_id,
            partitions=self._partitions,
            now_ms=clock.monotonic_ms,
            watermark_moved=replicas.watermark_moved,
            select_replica=select_replica,
            is_throttled=is_throttled,
            cold_tries_max=replicas.disk_waits.tries_max,
            verifies_all=verifies_all,
        )
        self.selects_replicas = self.reader.selects_replicas
        self.quiet_changes = QuietChanges(call_soon, replicas.steps)

    def fetch(
        self,
        params: FetchParams,
        partitions: Requested,
        respond: Respond,
        owner: Hashable | None = None,
    ) -> None:
        """Read, then respond now (F15) or when the wait ends (F27, F30).

        Args:
            partitions: each partition once. With a session, only the changed ones are read.
            respond: called exactly once, possibly before this returns; never after `connection_gone(owner)`.
                It owns the slices of the outcome.
            owner: the connection.
        """
        attempt = self.reader.first_attempt()
        self._serve(_Fetch(params, partitions, respond, owner, self._partitions.removals, attempt))

    def _serve(self, fetch: _Fetch) -> None:
        """Read, then respond or park. A fetch that is large or needs the disk continues in steps."""
        if len(fetch.requests) > INLINE_FETCH_PARTITIONS_MAX:
            self._replicas.steps.run(self._serve_in_steps(fetch))
            return
        try:
            fetch.results, fetch.records_bytes, fetch.urgent = self.reader.read(
                fetch.params, fetch.requests, attempt=fetch.attempt, is_first=fetch.reason is None
            )
        except ColdReadError as cold:
            # Only a long poll ends when its client stops sending (F31).
            fetch.when_parked = outlive_peer(fetch.owner)
            self._replicas.steps.run(
                self._serve_in_steps(fetch, self._wait_for_disk(fetch, cold, fetch.owner))
            )
            return
        except Exception:
            if fetch.reason is not None:  # a first read raises to the dispatcher, which responds
                self._fail(fetch)
            raise
        self._respond_or_park(fetch)

    def _respond_or_park(self, fetch: _Fetch) -> None:
        params, reason = fetch.params, fetch.reason
        if reason is None:
            if self.reader.remote_wait_ms and not fetch.records_bytes:
                self.reader.wait_for_downloads(params, fetch.results)
            partition_count = len(fetch.requests if fetch.session is None else fetch.session)
            reason = reason_to_respond_now(params, partition_count, fetch.records_bytes, fetch.urgent)
            if reason is None and self._partitions.removals == fetch.removals:
                self._park_after_read(fetch)
                return
            reason = reason or FetchReason.CASE_C_UNKNOWN_PARTITION
            self._replicas.fetch_reasons[reason] += 1
        self._respond(fetch, reason)

    def _park_after_read(self, fetch: _Fetch) -> None:
        params, session, requests = fetch.params, fetch.session, fetch.requests
        release_records(fetch.results)
        watched = tuple([self._partitions.by_name[one.topic, one.partition] for one in requests])
        positions = tuple([result.offset_metadata for result in fetch.results])
        if fetch.when_parked is not None:
            fetch.when_parked()
        self.park(params, session, requests, watched, positions, fetch.respond, fetch.owner)
        if session is not None and session.marks != fetch.marks:  # it changed while the read was paused
            session.notify()

    def _respond(self, fetch: _Fetch, reason: FetchReason) -> None:
        outcome = FetchOutcome(fetch.requests, fetch.results, reason, fetch.records_bytes, fetch.parked_us)
        try:
            if fetch.params.is_from_follower:
                self._replicas.replication_bytes_out += fetch.records_bytes
            elif fetch.records_bytes:
                count_out(self._partitions.by_name, fetch.requests, fetch.results)
            if fetch.parked_us >= 0:
                outcome.answered_us = self._clock.monotonic_us()
            fetch.respond(outcome)
        except Exception:
            outcome.release()
            raise

    def _fail(self, fetch: _Fetch) -> None:
        """Respond with UNKNOWN_SERVER_ERROR for every partition, so that the client does not wait forever."""
        topics = sorted({request.topic for request in fetch.requests})[:10]
        _log.error(
            "internal error while reading for a fetch of %s; please report this", topics
        )  # the event loop logs the rest
        release_records(fetch.results)
        fetch.results = [FetchPartitionResult(ErrorCode.UNKNOWN_SERVER_ERROR) for _ in fetch.requests]
        fetch.records_bytes = 0
        self._respond(fetch, fetch.reason or FetchReason.ERROR)

    def _serve_in_steps(self, fetch: _Fetch, disk_wait: Steps[None] | None = None) -> Steps[None]:
        """Read for a fetch in steps, then respond or park. Other requests run meanwhile (F44)."""
        with closing_on_error(fetch.owner):
            try:
                yield from disk_wait or next_iteration()
                yield from self._read_in_steps(fetch)
            except Exception:
                self._fail(fetch)
                raise
            if len(fetch.results) == len(fetch.requests):
                self._respond_or_park(fetch)
            else:  # the connection has closed
                release_records(fetch.results)

    def _read_in_steps(self, fetch: _Fetch) -> Steps[None]:
        is_large = len(fetch.requests) > INLINE_FETCH_PARTITIONS_MAX
        step = _PARTITIONS_PER_STEP if is_large else len(fetch.requests)
        while (done := len(fetch.results)) < len(fetch.requests):
            if is_large:
                yield None
            if is_gone(fetch.owner):  # it may close between a wait's end and this step
                return
            try:
                results, fetch.records_bytes, urgent = self.reader.read(
                    fetch.params,
                    fetch.requests[done : done + step],
                    attempt=fetch.attempt,
                    is_first=fetch.reason is None,
                    records_bytes=fetch.records_bytes,
                )
            except ColdReadError as cold:
                # A cancelled wait never resumes, which would leak the slices of earlier steps.
                yield from self._wait_for_disk(fetch, cold, None if is_large else fetch.owner)
                continue
            if fetch.reason is None:
                fetch.attempt = self.reader.first_attempt()  # for the partitions of the next step
            fetch.results += results
            fetch.urgent = fetch.urgent or urgent

    def _wait_for_disk(self, fetch: _Fetch, cold: ColdReadError, owner: Hashable | None) -> Steps[None]:
        fetch.attempt.deferrals_left -= 1
        return self._replicas.disk_waits.wait(cold, owner)

    def park(  # noqa: PLR0917 - keyword arguments are slower, and the fast path calls this
        self,
        params: FetchParams,
        session: SessionPartitions | None,
        requests: Sequence[FetchPartition],
        watched: tuple[Partition, ...],
        positions: tuple[LogOffsetMetadata, ...],
        respond: Respond,
        owner: Hashable | None,
        fast: FastFetch | None = None,
    ) -> None:
        """Put a fetch in the purgatory after its first read. See `DelayedFetch` for the arguments."""
        parked_us = self._clock.monotonic_us()
        operation = (DelayedFetch if session is None else DelayedSessionFetch)(
            parked_us // 1000 + params.max_wait_ms,
            params=params,
            requests=requests,
            watched=watched,
            positions=positions,
            respond=respond,
            parked_us=parked_us,
            serve=self._complete,
            is_throttled=self._is_throttled,
            fast=fast,
            owner=owner,
        )
        keys: tuple[Hashable, ...] = watched
        if session is not None:
            assert isinstance(operation, DelayedSessionFetch)
            operation.follow(session, self._purgatory)
            keys = (session, *watched)
        self._purgatory.try_complete_else_watch(operation, keys, owner)

    def _complete(self, operation: DelayedFetch, reason: FetchReason) -> None:
        self._replicas.fetch_reasons[reason] += 1
        if self.observer is not None:
            self.observer(operation, reason)
        params, requests = operation.params, operation.to_read()
        try:
            if operation.fast is not None and operation.fast.complete(params, requests):
                return
        except Exception:
            self._fail(self._woken(operation, requests, reason))
            raise
        self._serve(self._woken(operation, requests, reason))

    def _woken(self, parked: DelayedFetch, requests: Sequence[FetchPartition], reason: FetchReason) -> _Fetch:
        removals = self._partitions.removals
        # Its records may be old, as when a long transaction has ended.
        attempt = ReadAttempt() if reason is FetchReason.SHUTDOWN else self.reader.first_attempt()
        fetch = _Fetch(parked.params, requests, parked.respond, parked.owner, removals, attempt)
        fetch.reason, fetch.parked_us = reason, parked.parked_us
        return fetch

    def complete_parked_fetches(self, owner: Hashable) -> int:
        """Complete a connection's parked fetches now (F33), and return how many there were."""
        return self._purgatory.complete_owner(owner, FetchReason.NEXT_REQUEST)

    def settle(self, session: SessionPartitions, outcome: FetchOutcome) -> None:
        """After a response, make the session skip partitions with nothing to read until they change (F37)."""
        if len(outcome.results) > INLINE_FETCH_PARTITIONS_MAX:
            self._replicas.steps.run(self._settle_in_steps(session, outcome))
        else:
            session.settle(outcome.partitions, outcome.results, self._partitions.by_name, self.quiet_changes)

    def _settle_in_steps(self, session: SessionPartitions, outcome: FetchOutcome) -> Steps[None]:
        """Do `settle` for a large fetch, one partition per step; stop if the session's next fetch begins.

        Partitions that changed since the read are left out.
        """
        by_name, fetches = self._partitions.by_name, session.fetches
        for request, result in zip(outcome.partitions, outcome.results, strict=True):
            yield None
            if session.fetches != fetches:
                return
            partition = by_name.get((request.topic, request.partition))
            if partition is None or partition.access_error(request.current_leader_epoch, only_leader=False):
                continue
            now = partition.offset_snapshot()
            if (
                now.high_watermark.message_offset == result.high_watermark
                and now.last_stable_offset.message_offset == result.last_stable_offset
                and now.log_start_offset == result.log_start_offset
            ):
                session.settle((request,), (result,), by_name, self.quiet_changes)
