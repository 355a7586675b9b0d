"""A Fetch request from its decoded body to its response: parameters, session, read, response.

A full request with epoch 0 opens a session if there is a slot, and one with epoch -1 does not. Both close the
session that they name (F34). An incremental request updates its session, and its response has only the
partitions that changed (F35-F37). After a session error, clients start over with a full request.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from itertools import chain

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import FAILED_SESSION_CHARS_MAX, FAILED_SESSION_PARTITIONS_MAX, FETCH_PARTITIONS_MAX
from barnabas.fetch.client_limits import in_limited_order, limit_to_client, note_records
from barnabas.fetch.context import FetchContext
from barnabas.fetch.partitions import PartitionKey, asked_partitions, sort_out
from barnabas.fetch.permissions import NOTHING, Permitted, log_denials, permitted_topics, without_revoked
from barnabas.fetch.response import FIRST_WITH_TOPIC_IDS, Failed, write_internal_error, write_response
from barnabas.fetch.service import Requested, Respond
from barnabas.fetch.session import FINAL_EPOCH, INITIAL_EPOCH, CachedPartition, FetchSession
from barnabas.fetch.session_cache import INVALID_SESSION_ID
from barnabas.fetch.session_partitions import SessionPartitions
from barnabas.fetch.whole_batches import trim_cut_batches
from barnabas.protocol import messages
from barnabas.replica.fetch import (
    UNKNOWN_CLIENT,
    ClientMetadata,
    FetchOutcome,
    FetchParams,
    FetchPartition,
    FetchPartitionResult,
    bounded_limits,
    fetch_isolation,
)

_log = logging.getLogger(__name__)

_FULL_FETCH_EPOCHS = (FINAL_EPOCH, INITIAL_EPOCH)
_ISOLATION_LEVELS = (0, 1)

FIRST_WITH_RACK = 11
FIRST_WITH_REPLICA_STATE = 15


def serve_fetch(
    context: FetchContext,
    request: messages.FetchRequest,
    fetch_max_bytes: int,
    counting: Callable[[Respond], Respond] | None,
) -> None:
    """Serve a Fetch request in Python; the response goes to `context`, now or after a wait.

    Args:
        counting: charges responses to followers to the replication throttle.
    Raises:
        ApiError: INVALID_REQUEST for an unknown isolation level.
    """
    fetches, sessions = context.services.fetches, context.services.fetch_sessions
    client = client_metadata(context, request) if fetches.selects_replicas else UNKNOWN_CLIENT
    params = fetch_params(request, context.api_version, fetch_max_bytes, client)
    is_link_limited = limit_to_client(context, params)
    session = None
    if request.session_epoch not in _FULL_FETCH_EPOCHS:
        with_ids = context.api_version >= FIRST_WITH_TOPIC_IDS
        session, error = sessions.resume(request.session_id, request.session_epoch, uses_topic_ids=with_ids)
        if session is None:
            # Clients learn of an eviction this way, so it is not a warning.
            _log.debug(
                "%s: session %d epoch %d: %s", context, request.session_id, request.session_epoch, error.name
            )
            context.respond(messages.FetchResponse(error_code=error))
            return
        size = len(session.partitions)
        session.update(request.topics, request.forgotten_topics_data)
        if not sessions.advance(session, context.received_us // 1000):
            session = None
        elif len(session.partitions) > FETCH_PARTITIONS_MAX:
            sessions.close(session.id)
            context.respond(messages.FetchResponse(error_code=ErrorCode.INVALID_REQUEST))
            return
    elif request.session_id != INVALID_SESSION_ID:
        sessions.close(request.session_id)
    fetch = PendingFetch(context, request, params, session)
    if session is not None and request.topics and not fetch.fits_session(len(session.partitions) > size):
        sessions.close(session.id)  # the client continues with full fetches
        context.respond(messages.FetchResponse(error_code=ErrorCode.FETCH_SESSION_ID_NOT_FOUND))
        return
    if request.isolation_level not in _ISOLATION_LEVELS and len(fetch.readable):
        # Checked this late, as in Apache Kafka: the session epoch advances, and so does the client's.
        raise ApiError(ErrorCode.INVALID_REQUEST, f"unknown isolation level {request.isolation_level}")
    if is_link_limited:
        fetch.order_for_link_limit()
    respond = counting(fetch.finish) if counting is not None and params.is_from_follower else fetch.finish
    fetches.fetch(params, fetch.readable, respond, context.connection)


def full_partitions(request: messages.FetchRequest, version: int) -> Sequence[FetchPartition]:
    """Return the partitions of a request that is served without its session."""
    kind = CachedPartition if request.session_epoch == INITIAL_EPOCH else FetchPartition
    return asked_partitions(request.topics, kind, with_ids=version >= FIRST_WITH_TOPIC_IDS)


def fetch_params(
    request: messages.FetchRequest,
    version: int,
    fetch_max_bytes: int,
    client: ClientMetadata,
    quota_bytes: int | None = None,
) -> FetchParams:
    """Return the parameters that apply to all partitions of a request.

    Args:
        client: for the choice of a read replica (KIP-392).
        quota_bytes: the most that the client's quota allows in one fetch.
    """
    replica_id, replica_epoch = request.replica_id, -1
    if version >= FIRST_WITH_REPLICA_STATE:
        replica_id = request.replica_state.replica_id
        replica_epoch = request.replica_state.replica_epoch
    max_bytes, min_bytes = bounded_limits(request.max_bytes, request.min_bytes, fetch_max_bytes, quota_bytes)
    return FetchParams(
        request.max_wait_ms,
        min_bytes,
        max_bytes,
        fetch_isolation(replica_id, request.isolation_level),
        replica_id,
        replica_epoch,
        client if version >= FIRST_WITH_RACK else None,
    )


def client_metadata(context: FetchContext, request: messages.FetchRequest) -> ClientMetadata:
    return client_in_rack(context, request.rack_id)


def client_in_rack(context: FetchContext, rack_id: str) -> ClientMetadata:
    connection = context.connection
    return ClientMetadata(rack_id, context.client_id, connection.peer_host, connection.listener_name)


class PendingFetch:
    """One Fetch in progress: resolves and authorizes its partitions, and later sends the response.

    Args:
        request: the Fetch request, or a list of partitions that the fast path has checked.
        session: the session that an incremental request continues, already updated by it.
        permitted: the topic ACLs against which the fast path checked them.
    """

    __slots__ = ("_context", "_epoch", "_failed", "_params", "_permitted", "_session", "readable")

    readable: Requested
    _failed: Failed

    def __init__(
        self,
        context: FetchContext,
        request: messages.FetchRequest | list[FetchPartition],
        params: FetchParams,
        session: FetchSession | None,
        permitted: Permitted | None = None,
    ) -> None:
        self._context = context
        self._params = params
        self._session = session
        if isinstance(request, list):
            self._permitted, self._failed = permitted, ()
            self._epoch = FINAL_EPOCH if session is None else session.epoch
            self.readable = request if session is None else session.reading
            return
        image, in_order = context.services.image, params.is_from_follower
        self._permitted = permitted = (
            None if context.services.authorizer is None else permitted_topics(context, in_order)
        )
        if session is None:
            self._epoch = request.session_epoch
            with_ids = context.api_version >= FIRST_WITH_TOPIC_IDS
            requested = full_partitions(request, context.api_version)
            self.readable, self._failed = sort_out(
                requested, image, with_ids=with_ids, in_order=in_order, permitted=permitted
            )
        else:
            self._epoch = session.epoch
            self._failed = session.resolve(image, in_order=in_order, permitted=permitted)
            # The request log shows every partition of the session.
            session.read_by(params, all_of_them=context.log_entry is not None)
            self.readable = session.reading
        if permitted is not None and self._failed and not in_order:
            log_denials(context, self._failed)

    @property
    def context(self) -> FetchContext:
        return self._context

    @property
    def requested(self) -> Iterable[FetchPartition]:
        """All partitions of this fetch, including those that its session skips as unchanged."""
        return self.readable if self._session is None else self._session.partitions.values()

    def fits_session(self, has_grown: bool) -> bool:
        """Return whether this fetch's partitions are within the limits on what a session may keep.

        Idle sessions may be evicted to make room.
        """
        failed, context = self._failed, self._context
        if not (failed or has_grown):
            return True
        if len(failed) > FAILED_SESSION_PARTITIONS_MAX:
            return False
        # By identity: each request brings its own copy of a name.
        if sum({id(one.topic): len(one.topic) for one, _ in failed}.values()) > FAILED_SESSION_CHARS_MAX:
            return False
        sessions = context.services.fetch_sessions
        return not has_grown or sessions.make_partition_room(
            0, self._is_privileged, context.received_us // 1000
        )

    def order_for_link_limit(self) -> None:
        """Replace the order of the request, or the rotation of the session (F47)."""
        if isinstance(self.readable, SessionPartitions):
            for partition in in_limited_order(self._context, self.readable.changed()):
                self.readable.move_to_end(partition)
        else:
            self.readable = in_limited_order(self._context, self.readable)

    @property
    def _is_privileged(self) -> bool:
        return self._params.is_from_follower and self._permitted is not NOTHING

    def finish(self, outcome: FetchOutcome) -> None:
        """Note the outcome for the request log, charge it to the client's quota, and respond."""
        context = self._context
        quota = context.fetch_quota
        if quota is not None and outcome.records_bytes and not self._params.is_from_follower:
            trim_cut_batches(outcome, self._params.max_bytes, context.services.replicas.partitions.by_name)
        if context.log_entry is not None:
            context.log_entry.fetched(outcome)
        self.respond(outcome, 0 if quota is None else quota.charge_fetch(outcome.records_bytes))

    def respond(self, outcome: FetchOutcome, throttle_time_ms: int = 0) -> None:
        """Send the Fetch response, and update or open the session.

        A throttled client gets no topics, and its session's changes stay pending (F39). The same holds, with
        INVALID_FETCH_SESSION_EPOCH, if a later request has continued the session.
        """
        context, session, from_follower = self._context, self._session, self._params.is_from_follower
        session_id = INVALID_SESSION_ID if session is None else session.id
        is_stale = session is not None and session.epoch != self._epoch
        if is_stale or throttle_time_ms:
            outcome.release()
            code = ErrorCode.INVALID_FETCH_SESSION_EPOCH if is_stale else ErrorCode.NONE
            context.respond(
                messages.FetchResponse(
                    throttle_time_ms=throttle_time_ms, error_code=code, session_id=session_id
                )
            )
            return
        try:
            if self._permitted is not None:  # the ACLs may have changed while it waited
                permitted = permitted_topics(context, from_follower)
                if permitted is not self._permitted:
                    outcome = without_revoked(outcome, permitted)
            if not from_follower:
                self._note(outcome)
            partitions, results = outcome.partitions, outcome.results
            if session is not None:
                partitions, results = session.select_changed(partitions, results, self._failed)  # type: ignore[arg-type]
                context.services.fetches.settle(session.reading, outcome)
            elif self._epoch == INITIAL_EPOCH and self.fits_session(False):
                session_id = self._open_session(outcome)
            if outcome.records_bytes:
                note_records(context, outcome.records_bytes)
            write_response(
                context, session_id, partitions, results, self._failed, from_follower=from_follower
            )
        except Exception:
            _log.exception("internal error while responding to %s; please report this", context)
            outcome.release()
            # The session may have recorded offsets that the client never receives.
            context.services.fetch_sessions.close(session_id)
            write_internal_error(context, outcome.partitions)

    def _note(self, outcome: FetchOutcome) -> None:
        """Keep a consumer's offsets and errors for `explain group`."""
        context = self._context
        failed = context.services.fetch_history.note_outcome(context, self._params, outcome, self._session)
        if failed or self._failed:
            context.note_fetch_errors(chain(failed, self._failed))

    def _open_session(self, outcome: FetchOutcome) -> int:
        context = self._context
        with_ids = context.api_version >= FIRST_WITH_TOPIC_IDS
        unknown = FetchPartitionResult(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        failed = ((partition, unknown) for partition, _ in self._failed)
        partitions: dict[PartitionKey, CachedPartition] = {}
        for partition, result in chain(zip(outcome.partitions, outcome.results, strict=True), failed):
            assert isinstance(partition, CachedPartition)
            partition.mark_sent(result.high_watermark, result.log_start_offset)
            partitions[partition.topic_id if with_ids else partition.topic, partition.partition] = partition
        session = context.services.fetch_sessions.open(
            partitions,
            uses_topic_ids=with_ids,
            privileged=self._is_privileged,
            now_ms=context.services.clock.monotonic_ms(),
            client_id=context.client_id,
            client_host=context.connection.peer_host,
        )
        return INVALID_SESSION_ID if session is None else session.id
