"""Read once, then respond or wait: the long poll of a fetch (F15, F24-F33).

A fetch with too few bytes is parked in the replica manager's fetch purgatory, which is checked whenever a
partition's bounds move. It keeps no result of its first read and reads again when it completes.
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
    reason_to_answer_now,
)
from barnabas.fetch.reader import FetchReader, SelectReplica
from barnabas.fetch.session_partitions import QuietChanges, SessionPartitions
from barnabas.fetch.shared_reads import READS_MAX as SHARED_READS_MAX
from barnabas.fetch.shared_reads import SharedOutcome, SharedRead, SharedReads, key_of
from barnabas.replica.fetch import (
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
        select_replica: chooses the replica a consumer should read from; None never redirects.
        is_throttled: None never throttles followers.
        verifier: checks the CRC of what is served; None serves it unchecked.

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
        self._steps = replicas.steps
        self._partitions = replicas.partitions
        self._fetches = replicas.fetch_purgatory
        self._fetch_reasons = replicas.fetch_reasons
        self._cold_lookups = replicas.cold_lookups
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
            cold_tries_max=self._cold_lookups.tries_max,
            verifier=verifier,
        )
        self.selects_replicas = self.reader.selects_replicas
        self.quiet_changes = QuietChanges(call_soon)
        self._call_soon = call_soon
        self._shared_reads = SharedReads()
        self._shares_reads = select_replica is None and verifier is None
        # One bound method for all parked fetches, not one each.
        self._on_complete = self._complete

    def fetch(
        self,
        params: FetchParams,
        partitions: Requested,
        respond: Respond,
        owner: Hashable | None = None,
    ) -> None:
        """Read, then respond now (F15) or when one of the cases of F27 holds or max_wait_ms has passed.

        Args:
            partitions: kept while parked; each partition once. Of a session, only changed ones are read.
            respond: called exactly once, possibly before this returns; never after `connection_gone(owner)`.
                It owns the slices of the outcome.
            owner: the connection, so that `connection_gone` finds what is parked for it.
        """
        session: SessionPartitions | None = None
        requests: Sequence[FetchPartition]
        if isinstance(partitions, SessionPartitions):
            session, requests = partitions, partitions.to_read()
        else:
            requests = partitions
        if len(requests) > INLINE_FETCH_PARTITIONS_MAX:
            self._steps.run(self._fetch_in_steps(params, session, requests, respond, owner))
            return
        try:
            results, records_bytes, notable = self.reader.read(params, requests, is_first=True)
        except ColdReadError as cold:
            self._cold_lookups.fetch_later(cold, self.fetch, params, partitions, respond, owner)
            return
        if self.reader.remote_wait_ms and not records_bytes:
            self.reader.wait_for_downloads(params, results)
        reason = reason_to_answer_now(params, len(partitions), records_bytes, notable)
        if reason is None:
            release_records(results)
            self._park(params, session, requests, results, respond, owner)
            return
        self._fetch_reasons[reason] += 1
        if params.is_from_follower:
            self._replicas.replication_bytes_out += records_bytes
        elif records_bytes:
            count_out(self._partitions.by_name, requests, results)
        respond(FetchOutcome(requests, results, reason, records_bytes))

    def _park(  # noqa: PLR0917 - what the fetch knows by now
        self,
        params: FetchParams,
        session: SessionPartitions | None,
        requests: Sequence[FetchPartition],
        results: Sequence[FetchPartitionResult],
        respond: Respond,
        owner: Hashable | None,
    ) -> None:
        by_name = self._partitions.by_name
        watched = tuple([by_name[request.topic, request.partition] for request in requests])
        positions = tuple([result.offset_metadata for result in results])
        self.park(params, session, requests, watched, positions, respond, owner)

    def park(  # noqa: PLR0917 - what the fetch knows by now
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
        """Let a fetch wait after its first read. The arguments are those of DelayedFetch and `fetch`."""
        parked_us = self._clock.monotonic_us()
        shares = self._shares_reads and session is None and len(requests) == 1 and not params.is_from_follower
        operation = (DelayedFetch if session is None else DelayedSessionFetch)(
            parked_us // 1000 + params.max_wait_ms,
            params=params,
            requests=requests,
            watched=watched,
            positions=positions,
            respond=respond,
            parked_us=parked_us,
            answer=self._on_complete,
            is_throttled=self._is_throttled,
            shared_reads=self._shared_reads if shares and fast is None else None,
            fast=fast,
        )
        keys: tuple[Hashable, ...] = watched
        if session is not None:
            assert isinstance(operation, DelayedSessionFetch)
            operation.follow(session, self._fetches)
            keys = (session, *watched)
        self._fetches.try_complete_else_watch(operation, keys, owner)

    def _complete(self, operation: DelayedFetch, reason: FetchReason) -> None:
        self._fetch_reasons[reason] += 1
        if self.observer is not None:
            self.observer(operation, reason)
        if operation.shared_read is not None:
            self._complete_shared(operation, operation.shared_read, operation.requests, reason)
            return
        requests = operation.to_read()
        try:
            if operation.fast is not None and operation.fast.complete(operation.params, requests):
                return
            if len(requests) > INLINE_FETCH_PARTITIONS_MAX:
                outcome = FetchOutcome(requests, [], reason, 0, operation.parked_us)
                self._steps.run(self._complete_in_steps(operation.params, outcome, operation.respond))
                return
            partition = self._sharing_partition(operation, requests)
            if partition is not None:
                read = self._shared_reads.find(partition, key_of(operation.params, requests[0]))
                if read is not None:
                    self._complete_shared(operation, read, requests, reason)
                    return
            results, records_bytes, _ = self.reader.read(operation.params, requests, is_first=False)
        except Exception:
            now_us = self._clock.monotonic_us()
            # The dispatcher is no longer on the stack to respond, and the consumer would wait for ever.
            failed = [FetchPartitionResult(ErrorCode.UNKNOWN_SERVER_ERROR) for _ in requests]
            operation.respond(FetchOutcome(requests, failed, reason, 0, operation.parked_us, now_us))
            raise
        if operation.params.is_from_follower:
            self._replicas.replication_bytes_out += records_bytes
        elif records_bytes:
            count_out(self._partitions.by_name, requests, results)
            if partition is not None:
                self._share(operation, partition, requests[0], results[0], reason)
        now_us = self._clock.monotonic_us()
        operation.respond(FetchOutcome(requests, results, reason, records_bytes, operation.parked_us, now_us))

    def _complete_shared(
        self,
        operation: DelayedFetch,
        read: SharedRead,
        requests: Sequence[FetchPartition],
        reason: FetchReason,
    ) -> None:
        traffic = read.partition.traffic
        traffic.fetches += 1
        traffic.bytes_out += read.records.length
        now_us = self._clock.monotonic_us()
        operation.respond(SharedOutcome(read, requests, reason, operation.parked_us, now_us))

    def _sharing_partition(
        self, operation: DelayedFetch, requests: Sequence[FetchPartition]
    ) -> Partition | None:
        """Return the one partition of a parked fetch that may share its read, if others are left for that.

        Nearly always there are none, and the fetch reads for itself.
        """
        if len(requests) != 1 or not self._shares_reads or operation.params.is_from_follower:
            return None
        partition = self._partitions.by_name.get((requests[0].topic, requests[0].partition))
        if partition is None:
            return None
        fetches = self._fetches
        if self._shared_reads.by_key or fetches.is_watched(partition):
            return partition
        # A session's fetch does not watch its unchanged partitions.
        return partition if fetches.has_more_to_try and isinstance(operation, DelayedSessionFetch) else None

    def _share(
        self,
        operation: DelayedFetch,
        partition: Partition,
        request: FetchPartition,
        result: FetchPartitionResult,
        reason: FetchReason,
    ) -> None:
        """Keep this read for other fetches until the end of the event loop iteration."""
        shared_reads = self._shared_reads
        if result.records is None or len(shared_reads.by_key) >= SHARED_READS_MAX:
            return
        if not shared_reads.by_key:
            self._call_soon(shared_reads.clear)
        # The positions of a session's fetch do not correspond to what it reads.
        is_session = isinstance(operation, DelayedSessionFetch)
        read = SharedRead(
            partition,
            result,
            result.records,
            reason=None if is_session else reason,
            min_bytes=operation.params.min_bytes,
            position=None if is_session else operation.positions[0],
        )
        shared_reads.keep(key_of(operation.params, request), read)

    # Fetches of very many partitions. Other requests run between the steps.

    def _fetch_in_steps(
        self,
        params: FetchParams,
        session: SessionPartitions | None,
        requests: Sequence[FetchPartition],
        respond: Respond,
        owner: Hashable | None,
    ) -> Steps[None]:
        outcome = FetchOutcome(requests, [], FetchReason.ERROR, 0)
        removals = self._partitions.removals
        notable = yield from self._read_in_steps(params, outcome, is_first=True, owner=owner)
        if not getattr(owner, "is_open", True):
            outcome.release()
            return
        if self.reader.remote_wait_ms and not outcome.records_bytes:
            self.reader.wait_for_downloads(params, outcome.results)
        reason = reason_to_answer_now(params, len(requests), outcome.records_bytes, notable)
        if reason is None and self._partitions.removals == removals:
            outcome.release()
            self._park(params, session, requests, outcome.results, respond, owner)
            if session is not None:  # its idle partitions may have changed during the read
                session.marks += 1
                session.wake(session)
        else:
            outcome.reason = reason or FetchReason.CASE_C_UNKNOWN_PARTITION
            self._fetch_reasons[outcome.reason] += 1
            yield from self._respond_in_steps(params, outcome, respond)

    def _complete_in_steps(self, params: FetchParams, outcome: FetchOutcome, respond: Respond) -> Steps[None]:
        yield from self._read_in_steps(params, outcome, is_first=False)
        outcome.answered_us = self._clock.monotonic_us()
        yield from self._respond_in_steps(params, outcome, respond)

    def _read_in_steps(
        self, params: FetchParams, outcome: FetchOutcome, *, is_first: bool, owner: Hashable | None = None
    ) -> Steps[FetchReason | None]:
        """Fill in the outcome's results; return what, besides bytes, calls for a response now."""
        notable = None
        yield from next_iteration()
        while (done := len(outcome.results)) < len(outcome.partitions) and getattr(owner, "is_open", True):
            some = outcome.partitions[done : done + _PARTITIONS_PER_STEP]
            try:
                results, outcome.records_bytes, found = self.reader.read(
                    params, some, is_first=is_first, records_bytes=outcome.records_bytes
                )
            except ColdReadError as cold:
                params.cold_tries += 1
                yield from self._cold_lookups.wait(cold, None)
                continue
            except Exception:
                _log.exception("internal error while reading for a fetch")
                results = [FetchPartitionResult(ErrorCode.UNKNOWN_SERVER_ERROR) for _ in some]
                found = FetchReason.ERROR
            params.cold_tries = 0
            outcome.results += results
            notable = notable or found
            yield None
        return notable

    def _respond_in_steps(self, params: FetchParams, outcome: FetchOutcome, respond: Respond) -> Steps[None]:
        if params.is_from_follower:
            self._replicas.replication_bytes_out += outcome.records_bytes
            respond(outcome)
            return
        for request, result in zip(outcome.partitions, outcome.results, strict=True):
            if result.records is not None:
                partition = self._partitions.by_name.get((request.topic, request.partition))
                if partition is not None:
                    partition.traffic.bytes_out += result.records.length
                yield None
        respond(outcome)

    def _settle_in_steps(self, session: SessionPartitions, outcome: FetchOutcome) -> Steps[None]:
        """Settle the partitions that are still as they were read, until the session's next fetch."""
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

    def settle(self, session: SessionPartitions, outcome: FetchOutcome) -> None:
        """Note that the client receives `outcome`: skip its idle partitions until they change (F37)."""
        if len(outcome.results) > INLINE_FETCH_PARTITIONS_MAX:
            self._steps.run(self._settle_in_steps(session, outcome))
            return
        by_name = self._partitions.by_name
        session.settle(outcome.partitions, outcome.results, by_name, self.quiet_changes)

    def complete_parked_fetches(self, owner: Hashable) -> int:
        """Complete a connection's parked fetches now, with what there is (F33); return how many."""
        return self._fetches.complete_owner(owner, FetchReason.NEXT_REQUEST)
