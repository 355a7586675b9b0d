"""The long poll of a fetch: read, then respond or park (F15, F24-F33).

A fetch with too few bytes is parked in the fetch purgatory. It keeps no records from its first read, and
goes through the same function again when its wait ends.
"""

import logging
from collections.abc import Callable, Hashable, Sequence
from typing import TYPE_CHECKING

from barnabas.base.clock import Clock
from barnabas.base.errors import ErrorCode
from barnabas.base.limits import INLINE_FETCH_PARTITIONS_MAX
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
    FetchOutcome,
    FetchParams,
    FetchPartition,
    FetchPartitionResult,
    FetchReason,
)
from barnabas.replica.partition import Partition
from barnabas.replica.partition_traffic import count_out
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.system.cold_reads import ColdReadError
from barnabas.timing.steps import Steps, next_iteration

if TYPE_CHECKING:
    from barnabas.fetch.verifier import FetchVerifier

_log = logging.getLogger(__name__)

_PARTITIONS_PER_STEP = 256

Respond = Callable[[FetchOutcome], None]
Requested = Sequence[FetchPartition] | SessionPartitions


class FetchService:
    """Reads for fetches and parks those that must wait. All calls come from the event loop.

    Args:
        call_soon: runs a function at the end of this event loop iteration.
        select_replica, is_throttled, verifier: see `FetchReader`.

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
        verifier: "FetchVerifier | None" = None,
    ) -> None:
        self._clock = clock
        self._replicas = replicas
        self._partitions = replicas.partitions
        self._purgatory = replicas.fetch_purgatory
        self._is_throttled = is_throttled
        self.verifier = verifier
        self.observer: Callable[[DelayedFetch, FetchReason], None] | None = None
        self.reader = FetchReader(
            local_id=replicas.local_id,
            partitions=self._partitions,
            now_ms=clock.monotonic_ms,
            watermark_moved=replicas.watermark_moved,
            select_replica=select_replica,
            is_throttled=is_throttled,
            cold_tries_max=replicas.cold_lookups.tries_max,
            verifier=verifier,
        )
        self.selects_replicas = self.reader.selects_replicas
        self.quiet_changes = QuietChanges(call_soon)

    def fetch(
        self,
        params: FetchParams,
        partitions: Requested,
        respond: Respond,
        owner: Hashable | None = None,
    ) -> None:
        """Read, then respond now (F15) or when the wait ends (F27, F30).

        Args:
            partitions: each partition once. Of a session, only the changed ones are read.
            respond: called exactly once, possibly before this returns; never after `connection_gone(owner)`.
                It owns the slices of the outcome.
            owner: the connection.
        """
        self._replicas.steps.run(self._serve(params, partitions, respond, owner))

    def _serve(
        self,
        params: FetchParams,
        partitions: Requested,
        respond: Respond,
        owner: Hashable | None = None,
        *,
        reason: FetchReason | None = None,
        parked_us: int = -1,
    ) -> Steps[None]:
        """Read, then respond or park. A woken fetch brings the `reason` that ended its wait."""
        session, requests, marks = None, partitions, 0
        if isinstance(requests, SessionPartitions):
            session, requests = requests, requests.to_read()
            marks = session.marks
        removals = self._partitions.removals
        outcome = FetchOutcome(requests, [], reason or FetchReason.ERROR, 0, parked_us)
        try:
            urgent = yield from self._read(params, outcome, owner, is_first=reason is None)
        except Exception:
            outcome.release()
            if reason is not None or params.cold_tries or len(requests) > INLINE_FETCH_PARTITIONS_MAX:
                self._fail(params, outcome, respond)  # the dispatcher is no longer on the stack to do it
            raise
        if len(outcome.results) < len(requests):  # the connection has closed
            outcome.release()
            return
        if reason is None:
            if self.reader.remote_wait_ms and not outcome.records_bytes:
                self.reader.wait_for_downloads(params, outcome.results)
            reason = reason_to_respond_now(params, len(partitions), outcome.records_bytes, urgent)
            if reason is None and self._partitions.removals == removals:
                outcome.release()
                watched = tuple([self._partitions.by_name[one.topic, one.partition] for one in requests])
                positions = tuple([result.offset_metadata for result in outcome.results])
                if params.when_parked is not None:
                    params.when_parked()
                self.park(params, session, requests, watched, positions, respond, owner)
                if session is not None and session.marks != marks:  # it changed while the read was paused
                    session.notify()
                return
            outcome.reason = reason or FetchReason.CASE_C_UNKNOWN_PARTITION
            self._replicas.fetch_reasons[outcome.reason] += 1
        self._respond(params, outcome, respond)

    def _read(
        self, params: FetchParams, outcome: FetchOutcome, owner: Hashable | None, *, is_first: bool
    ) -> Steps[FetchReason | None]:
        """Fill in the outcome's results, and return any reason besides bytes to respond at once.

        Other requests run only while this waits for the disk (F44) or between the steps of a large fetch.
        """
        requests, urgent = outcome.partitions, None
        is_large = len(requests) > INLINE_FETCH_PARTITIONS_MAX
        step = _PARTITIONS_PER_STEP if is_large else len(requests)
        if is_large:
            yield from next_iteration()
        while (done := len(outcome.results)) < len(requests):
            if is_large:
                yield None
            if not getattr(owner, "is_open", True):  # it may close between a wait's end and this step
                break
            try:
                results, outcome.records_bytes, found = self.reader.read(
                    params,
                    requests[done : done + step],
                    is_first=is_first,
                    records_bytes=outcome.records_bytes,
                )
            except ColdReadError as cold:
                params.cold_tries += 1
                # A cancelled wait never resumes, which would leak the slices of earlier steps.
                yield from self._replicas.cold_lookups.wait(cold, None if is_large else owner)
                continue
            params.cold_tries = 0
            outcome.results += results
            urgent = urgent or found
        return urgent

    def _respond(self, params: FetchParams, outcome: FetchOutcome, respond: Respond) -> None:
        if params.is_from_follower:
            self._replicas.replication_bytes_out += outcome.records_bytes
        elif outcome.records_bytes:
            count_out(self._partitions.by_name, outcome.partitions, outcome.results)
        if outcome.parked_us >= 0:
            outcome.answered_us = self._clock.monotonic_us()
        respond(outcome)

    def _fail(self, params: FetchParams, outcome: FetchOutcome, respond: Respond) -> None:
        """Respond after an internal error, so that the client does not wait forever."""
        _log.error("internal error while reading for a fetch")  # the event loop logs the traceback
        outcome.results = [FetchPartitionResult(ErrorCode.UNKNOWN_SERVER_ERROR) for _ in outcome.partitions]
        outcome.records_bytes = 0
        self._respond(params, outcome, respond)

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
            answer=self._complete,
            is_throttled=self._is_throttled,
            fast=fast,
        )
        keys: tuple[Hashable, ...] = watched
        if session is not None:
            assert isinstance(operation, DelayedSessionFetch)
            operation.follow(session, self._purgatory)
            keys = (session, *watched)
        self._purgatory.try_complete_else_watch(operation, keys, owner)

    def _complete(self, operation: DelayedFetch, reason: FetchReason) -> None:
        """Serve a parked fetch whose wait has ended."""
        self._replicas.fetch_reasons[reason] += 1
        if self.observer is not None:
            self.observer(operation, reason)
        params, respond, parked_us = operation.params, operation.respond, operation.parked_us
        requests = operation.to_read()
        try:
            if operation.fast is not None and operation.fast.complete(params, requests):
                return
        except Exception:
            self._fail(params, FetchOutcome(requests, [], reason, 0, parked_us), respond)
            raise
        self._replicas.steps.run(self._serve(params, requests, respond, reason=reason, parked_us=parked_us))

    def complete_parked_fetches(self, owner: Hashable) -> int:
        """Complete a connection's parked fetches now (F33), and return how many there were."""
        return self._purgatory.complete_owner(owner, FetchReason.NEXT_REQUEST)

    def settle(self, session: SessionPartitions, outcome: FetchOutcome) -> None:
        """Note that the client receives `outcome`: skip its idle partitions until they change (F37)."""
        if len(outcome.results) > INLINE_FETCH_PARTITIONS_MAX:
            self._replicas.steps.run(self._settle_in_steps(session, outcome))
        else:
            session.settle(outcome.partitions, outcome.results, self._partitions.by_name, self.quiet_changes)

    def _settle_in_steps(self, session: SessionPartitions, outcome: FetchOutcome) -> Steps[None]:
        """Settle the partitions that have not changed since they were read, until the next fetch begins."""
        by_name, fetches = self._partitions.by_name, session.fetches
        for request, result in zip(outcome.partitions, outcome.results, strict=True):
            yield None
            if session.fetches != fetches:
                return
            partition = by_name.get((request.topic, request.partition))
            if partition is None or result.records is not None:
                continue
            if partition.access_error(request.current_leader_epoch, only_leader=False):
                continue
            now = partition.offset_snapshot()
            if (
                now.high_watermark.message_offset == result.high_watermark
                and now.last_stable_offset.message_offset == result.last_stable_offset
                and now.log_start_offset == result.log_start_offset
            ):
                session.settle((request,), (result,), by_name, self.quiet_changes)
