"""Fetch on the fast path: the extension decodes, reads and encodes; sessions and waiting stay in Python.

Until the extension has read all partitions, nothing is done that the Python path could not do again. So a
request may be declined up to then, and a parked fetch may be completed by either path.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING

from barnabas.base.errors import ApiError
from barnabas.fetch.client_limits import limit_to_client, note_records
from barnabas.fetch.context import FetchContext
from barnabas.fetch.permissions import Permitted, permitted_topics
from barnabas.fetch.request import PendingFetch, client_in_rack
from barnabas.fetch.response import FIRST_WITH_TOPIC_IDS
from barnabas.fetch.service import FetchService
from barnabas.fetch.session import FINAL_EPOCH, FetchSession
from barnabas.replica.fast_results import Read
from barnabas.replica.fetch import ClientMetadata, FetchParams, FetchPartition, FetchReason
from barnabas.replica.grants import Decline, Grants
from barnabas.replica.partition import Partition
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.system.file_load import ColdReadError

if TYPE_CHECKING:
    from barnabas.native._speedups import Extension

# Looking up a member of an enum is slow.
_ENOUGH_BYTES, _NO_WAIT = FetchReason.ENOUGH_BYTES, FetchReason.NO_WAIT

Requests = Sequence[FetchPartition] | bytes
"""A consumer's fetch without a session stays encoded unless it parks."""


class FastFetches:
    """The fast path for Fetch: serves the requests that the C extension accepts.

    Attributes:
        paths: counts fetches by why the fast path declined them; None counts those that it served.
    """

    def __init__(
        self, native: Extension, grants: Grants, replicas: ReplicaManager, fetches: FetchService
    ) -> None:
        self.native = native
        self.grants = grants
        self.paths: defaultdict[str | None, int] = defaultdict(int)
        self._replicas = replicas
        self._fetches = fetches

    def serve(
        self, context: FetchContext, frame: memoryview, offset: int, fetch_max_bytes: int
    ) -> str | None:
        """Serve or park a Fetch on the fast path and return None, or return why the fast path declines.

        The request's body starts at `offset`.
        """
        version = context.api_version
        decoded = self.native.decode_fetch(self.grants, frame, offset, version, fetch_max_bytes)
        if isinstance(decoded, str):
            return decoded
        requests, params = decoded.requests, decoded.params
        if self._fetches.verifies_all:
            return Decline.CONFIG
        if decoded.rack_id and self._fetches.selects_replicas and not params.is_from_follower:
            params.client_metadata = client_in_rack(context, decoded.rack_id)
        if params.is_from_follower and not context.admit_follower():
            return Decline.CONFIG
        links = context.services.link_limits
        may_be_limited = (
            context.fetch_quota is not None or links.clients or context.connection.id in links.unconfirmed
        )
        if may_be_limited and limit_to_client(context, params):
            return Decline.QUOTA  # under a link limit, Python chooses the order of the partitions
        if params.max_wait_ms:
            params.max_wait_ms = context.wait_within_login(params.max_wait_ms)
        permitted = None
        if context.services.authorizer is not None:
            permitted = permitted_topics(context, params.is_from_follower)
        if decoded.session_id or decoded.session_epoch != FINAL_EPOCH:
            assert isinstance(requests, list)
            session, _ = context.services.fetch_sessions.resume(
                decoded.session_id, decoded.session_epoch, uses_topic_ids=version >= FIRST_WITH_TOPIC_IDS
            )
            if (
                session is None
                or not session.partitions
                or not _prepare(context, session, params, requests, permitted)
            ):
                return Decline.SESSION
            return self._begin(context, params, session.reading.changed(), session, permitted)
        return self._begin(context, params, requests, None, permitted) if requests else Decline.REQUEST

    def _begin(
        self,
        context: FetchContext,
        params: FetchParams,
        requests: Requests,
        session: FetchSession | None,
        permitted: Permitted | None,
    ) -> str | None:
        may_wait = params.max_wait_ms > 0
        read = self.read(context, params, requests, session, permitted, may_wait)
        if isinstance(read, str):
            return read
        if session is not None:
            context.services.fetch_sessions.advance(session, context.received_us // 1000)
            session.reading.count_read()
        if params.is_from_follower:
            self._update_followers(params, read)
        if read.parts is not None:
            self._replicas.fetch_reasons[_ENOUGH_BYTES if may_wait else _NO_WAIT] += 1
            self.respond(context, params, session, read, requests)
            return None
        parked = ParkedFastFetch(self, context, params, read.requests, session, permitted)
        reading = None if session is None else session.reading
        self._fetches.park(
            params,
            reading,
            read.requests,
            read.partitions,
            read.positions,
            parked.finish,
            context.connection,
            parked,
        )
        return None

    def read(  # noqa: PLR0917 - keyword arguments are slower, and this runs for every fetch
        self,
        context: FetchContext,
        params: FetchParams,
        requests: Requests,
        session: FetchSession | None,
        permitted: Permitted | None,
        may_wait: bool,
    ) -> Read | str:
        """Read the partitions in the C extension. Return the result, or the reason why it declines."""
        client = params.client_metadata
        if client is not None and client.rack_id and self._is_redirected(client, context, requests):
            return Decline.PARTITION
        pay = None if (quota := context.fetch_quota) is None else quota.pay_for_fetch
        try:
            return self.native.fetch(
                self.grants, params, requests, may_wait, permitted, pay, context.api_version,
                context.correlation_id, session.id if session else 0, context.connection.traffic,
            )  # fmt: skip
        except ColdReadError as cold:
            cold.release()
            return Decline.LOOKUP
        except ApiError, OSError, ValueError:  # from a segment or its indexes; the Python path reports it
            return Decline.STORAGE

    def _is_redirected(self, client: ClientMetadata, context: FetchContext, requests: Requests) -> bool:
        """Decide for each read, because racks, the ISR and the followers' offsets can change at any time."""
        if self._fetches.keeps_client(client):
            return False
        if isinstance(requests, bytes):
            requests = self.decode_topics(context.api_version, requests)
        return self._fetches.reader.redirects(client, requests)

    def decode_topics(self, version: int, encoded: bytes) -> Sequence[FetchPartition]:
        """Return the partitions of a fetch that stayed encoded; none if a topic has been deleted since."""
        decoded = self.native.decode_fetch_topics(self.grants, version, encoded)
        return () if isinstance(decoded, str) else decoded

    def _update_followers(self, params: FetchParams, read: Read) -> None:
        now_ms = self._replicas.clock.monotonic_ms()
        for request, partition, position in zip(read.requests, read.partitions, read.positions, strict=True):
            if partition.update_follower_fetch_state(
                partition.replica_set.followers[params.replica_id],
                position,
                log_start_offset=request.log_start_offset,
                now_ms=now_ms,
                leader_log_end_offset=partition.log.log_end_offset,
                broker_epoch=params.replica_epoch,
            ):
                self._replicas.watermark_moved(partition)

    def respond(
        self,
        context: FetchContext,
        params: FetchParams,
        session: FetchSession | None,
        result: Read,
        requested: Requests = (),
    ) -> None:
        """Send the response of `read`, and record in the session which offsets were sent (F37)."""
        assert result.parts is not None
        self.paths[None] += 1
        if params.is_from_follower:
            self._replicas.replication_bytes_out += result.records_bytes
        else:
            context.services.fetch_history.note(
                context, params, requested, result.offsets, session, result.records_bytes
            )
        if session is not None:
            requests, partitions, positions = result.requests, result.partitions, result.positions
            session.move_to_end(result.with_records)
            changes = self._fetches.quiet_changes
            for index in result.at_end:
                session.reading.make_quiet(requests[index], partitions[index], positions[index], changes)
        if result.records_bytes:
            note_records(context, result.records_bytes)
        context.respond_parts(result.parts)


def _prepare(
    context: FetchContext,
    session: FetchSession,
    params: FetchParams,
    named: list[FetchPartition],
    permitted: Permitted | None,
) -> bool:
    """Apply a request to its session, without advancing the epoch; False for a new or failed partition."""
    if not session.move(named) or session.resolve(
        context.services.image, in_order=params.is_from_follower, permitted=permitted
    ):
        return False
    session.read_by(params, all_of_them=False)
    return True


class ParkedFastFetch(PendingFetch):
    """A fetch that the fast path parked. Python completes it if the C extension then declines."""

    __slots__ = ("_fast",)

    def __init__(  # noqa: PLR0917 - keyword arguments are slower, and this runs for every long poll
        self,
        fast: FastFetches,
        context: FetchContext,
        params: FetchParams,
        requests: list[FetchPartition],
        session: FetchSession | None,
        permitted: Permitted | None,
    ) -> None:
        super().__init__(context, requests, params, session, permitted)
        self._fast = fast

    def available_bytes(
        self,
        params: FetchParams,
        requests: Sequence[FetchPartition],
        watched: tuple[Partition, ...],
        positions: tuple[LogOffsetMetadata, ...],
    ) -> int:
        fast = self._fast
        return fast.native.available_bytes(fast.grants, params, requests, watched, positions)

    def complete(self, params: FetchParams, requests: Sequence[FetchPartition]) -> bool:
        fast, context, session, permitted = self._fast, self._context, self._session, self._permitted
        result: Read | str
        if session is not None and session.epoch != self._epoch:
            result = Decline.SESSION
        elif permitted is not None and permitted is not permitted_topics(context, params.is_from_follower):
            result = Decline.ACL
        else:
            result = fast.read(context, params, requests, session, permitted, False)
        if isinstance(result, str):
            fast.paths[result] += 1
            return False
        fast.respond(context, params, session, result, requests)
        return True
