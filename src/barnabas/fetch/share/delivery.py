"""The fetch half of a ShareFetch: read, acquire, and wait while there is nothing to acquire.

It reads through the ordinary FetchReader and waits in the fetch purgatory. Reading and acquiring happen in
one call on the event loop, so competing fetches need no lock.

An error ends the wait only if it is new to the session. Clients fetch again at once, so one that lasts would
otherwise make them spin.
"""

import logging
from collections.abc import Callable, Sequence
from enum import Enum
from typing import Final, NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.fetch.delayed_fetch import reason_to_respond
from barnabas.fetch.service import FetchService
from barnabas.fetch.share.batches import Batches
from barnabas.fetch.share.in_flight import Demand
from barnabas.fetch.share.partition import ShareContext, SharePartition
from barnabas.fetch.share.service import ShareSession
from barnabas.replica.fetch import FetchParams, FetchPartition, FetchReason, release_records
from barnabas.security.resources import Resource
from barnabas.system.file_load import ColdReadError
from barnabas.system.region import FileSlice
from barnabas.timing.purgatory import DelayedOperation

_log = logging.getLogger(__name__)

_READS_MAX: Final = 128
"""Partitions read for one response. The session rotates them, so none is starved."""

_CHECKED_BYTES_MAX: Final = 1024 * 1024
"""Limits a CRC-checked or read_committed read: it costs by length, and little of it may be acquired."""


class Delivered(NamedTuple):
    """One partition's result of a ShareFetch. The receiver owns `records`."""

    share: SharePartition
    error: ErrorCode
    records: FileSlice | None = None
    acquired: Sequence[Sequence[int]] = ()


class Delivery:
    """One ShareFetch in progress. `respond` is called once, unless `owner`, the connection, closes first.

    `may_read` is called before each acquisition, because ACLs can change during the wait.
    """

    def __init__(
        self,
        context: ShareContext,
        fetches: FetchService,
        *,
        session: ShareSession,
        shares: Sequence[SharePartition],
        params: FetchParams,
        demand: Demand,
        owner: object,
        respond: Callable[[list[Delivered]], None],
        may_read: Callable[[Resource, str], bool] = lambda _resource, _name: True,
        client_id: str = "",
    ) -> None:
        self.client_id = client_id
        self._context = context
        self._fetches = fetches
        self._session = session
        self._shares = shares
        self._params = params
        self._attempt = fetches.reader.first_attempt()
        self._demand = demand
        self._owner = owner
        self._respond = respond
        self._may_read = may_read
        self._config = context.config_of(session.group_id)
        self._deadline_ms = context.clock.monotonic_ms() + params.max_wait_ms
        self._results: list[Delivered] = []
        self._repeated: dict[SharePartition, ErrorCode] = {}
        self._cold: ColdReadError | None = None

    def waiting_at(self) -> tuple[FetchParams, dict[SharePartition, int | None]]:
        """Return the fetch parameters and each loaded partition's next offset, for diagnostics.

        The offset is None at the partition's limit of record locks.
        """
        locks = self._config.partition_max_record_locks
        return self._params, {one: one.state.fetch_offset(locks) for one in self._shares if one.state}

    def start(self) -> None:
        """Try to acquire records, then respond, or park the ShareFetch until some are available."""
        is_due = self._context.clock.monotonic_ms() >= self._deadline_ms
        if self.attempt(is_last=is_due) or is_due:
            self.finish()
            return
        keys: list[object] = [*self._shares, *[share.partition for share in self._shares]] or [self._session]
        purgatory = self._context.replicas.fetch_purgatory
        purgatory.try_complete_else_watch(ParkedDelivery(self._deadline_ms, self), keys, self._owner)

    def finish(self) -> None:
        """Respond; if nothing was acquired because data was not cached, load it and retry instead."""
        cold, self._cold = self._cold, None
        if cold is not None:
            if not self._results:
                self._attempt.deferrals_left -= 1
                self._context.replicas.disk_waits.try_later(cold, self.start, self._owner)
                return
            cold.release()
        self._respond(self._results + [Delivered(*one) for one in self._repeated.items()])

    def attempt(self, *, is_last: bool) -> bool:
        """Lock available records for the member, and return whether the ShareFetch should stop waiting."""
        if not self._session.is_open:
            return True
        params = self._params
        records_left, used_bytes, reads = self._demand.max_records, 0, 0
        is_enough = is_last or params.min_bytes <= 1
        for number, share in enumerate(self._shares):
            if share in self._repeated:
                continue
            try:
                request = self._request(share)
                if request is None:
                    continue
                if not self._may_read(Resource.GROUP, share.group_id):
                    return True  # the next request is refused as a whole
                if not (is_enough := is_enough or self._has_min_bytes()):
                    break
                result = self._acquire(share, request, records_left, used_bytes)
            except ColdReadError as cold:
                self._cold = cold
                if not self._results:
                    self._add_later_loads(cold, self._shares[number:])
                return True
            except Exception as error:
                result = Delivered(share, _error_code(share, error))
                if self._session.errors.get(share.key) == result.error:
                    self._repeated[share] = result.error
                    continue
            if result is not None:
                self._results.append(result)
                records_left -= sum([last - first + 1 for first, last, _ in result.acquired])
                used_bytes += len(result.records or b"")
            reads += 1
            if records_left <= 0 or used_bytes >= params.max_bytes or reads == _READS_MAX:
                break
        return bool(self._results)

    def _add_later_loads(self, cold: ColdReadError, shares: Sequence[SharePartition]) -> None:
        """Add to the loads of the first partition those of the others that the response has room for.

        Otherwise each response would end before the next partition that is not cached.
        """
        records_left, reads = self._demand.max_records, 0
        for share in shares:
            try:
                if request := self._request(share):
                    reads += 1
                    end_offset = share.partition.bound(self._params.isolation).message_offset
                    records_left -= end_offset - request.fetch_offset
                    if share is not shares[0]:
                        self._probe(request)
            except ColdReadError as later:
                cold.joined(later)
            except ApiError, OSError:
                pass  # the partition's own read reports it
            if records_left <= 0 or reads == _READS_MAX:
                return

    def _probe(self, request: FetchPartition) -> None:
        """Raise ColdReadError if acquiring a partition's next records would."""
        request.max_bytes = min(request.max_bytes, _CHECKED_BYTES_MAX)
        (result,), _, _ = self._fetches.reader.read(
            self._params, (request,), attempt=self._attempt, is_first=True, counted=False
        )
        if result.records is not None:
            try:
                Batches(result.records, (), may_block=False)
            finally:
                result.records.release()

    def _request(self, share: SharePartition) -> FetchPartition | None:
        if error := share.check():
            raise ApiError(error)
        state, partition = share.state, share.partition
        if state is None:
            return None
        if state.start < partition.log.log_start_offset:
            state.skip_to(partition.log.log_start_offset)
        offset = state.fetch_offset(self._config.partition_max_record_locks)
        if offset is None or offset >= partition.bound(self._params.isolation).message_offset:
            return None
        return FetchPartition(
            partition.topic, partition.topic_id, partition.partition, offset, self._params.max_bytes
        )

    def _has_min_bytes(self) -> bool:
        shares = [share for share in self._shares if share not in self._repeated]
        if any(share.check() not in (0, self._session.errors.get(share.key)) for share in shares):
            return True
        ready = {
            one.partition: request for one in shares if not one.error and (request := self._request(one))
        }
        if len(ready) > _READS_MAX:
            return True
        requests = list(ready.values())
        results, _, notable = self._fetches.reader.read(
            self._params, requests, attempt=self._attempt, is_first=True, counted=False
        )
        release_records(results)
        positions = [result.offset_metadata for result in results]
        return bool(notable or reason_to_respond(self._params, requests, list(ready), positions, None))

    def _acquire(
        self, share: SharePartition, request: FetchPartition, max_records: int, used_bytes: int
    ) -> Delivered | None:
        assert share.state is not None
        if not self._may_read(Resource.TOPIC, request.topic):
            raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        params, config = self._params, self._config
        if self._fetches.verifies_all or config.isolation_level == "read_committed":
            request.max_bytes = min(request.max_bytes, _CHECKED_BYTES_MAX)
        (result,), _, _ = self._fetches.reader.read(
            params, (request,), attempt=self._attempt, is_first=True, records_bytes=used_bytes
        )
        if result.error_code:
            raise ApiError(result.error_code)
        records = result.records
        if records is None:
            return None
        now_ms = self._context.clock.monotonic_ms()
        acquired: list[list[int]] = []
        try:
            batches = Batches(records, result.aborted_transactions or (), may_block=self._attempt.may_block)
            if not batches.lasts:
                return None
            member, _, batch_size, is_strict = self._demand
            acquired = share.state.acquire(
                batches, Demand(member, max_records, batch_size, is_strict), config, now_ms
            )
        finally:
            if not acquired:
                records.release()
        if not acquired:
            # Everything read was aborted or compacted away. Continue in the next loop iteration.
            self._context.replicas.steps.call_soon(share.wake)
            return None
        batches.trim(acquired[0][0], acquired[-1][1])
        share.expire_at(now_ms + config.record_lock_duration_ms)
        share.partition.traffic.bytes_out += records.length
        return Delivered(share, ErrorCode.NONE, records, acquired)


class ParkedDelivery(DelayedOperation):
    __slots__ = ("delivery",)

    def __init__(self, deadline_ms: int, delivery: Delivery) -> None:
        super().__init__(deadline_ms)
        self.delivery = delivery

    def try_complete(self) -> bool:
        return self.delivery.attempt(is_last=False) and self.complete(FetchReason.CASE_G_ENOUGH_BYTES)

    def on_complete(self, reason: Enum | None) -> None:
        if reason is None:
            self.delivery.attempt(is_last=True)
        self.delivery.finish()


def _error_code(share: SharePartition, error: Exception) -> ErrorCode:
    if isinstance(error, ApiError):
        return error.code
    if isinstance(error, OSError):
        _log.error("%s: cannot read batch headers: %s; check the disk", share.partition.log.name, error)
        return ErrorCode.KAFKA_STORAGE_ERROR
    _log.error(
        "internal error while reading for a share fetch of group %r; please report this",
        share.group_id,
        exc_info=error,
    )
    return ErrorCode.UNKNOWN_SERVER_ERROR
