"""ShareFetch (key 78), v1-2.

Acknowledges records, then acquires more for a member of a share group (KIP-932). See `fetch/share/`.

Behaviour
- Session epoch 0 opens a session. -1 closes it and releases what the member still holds.
- The response is sent after the acknowledgements are stored.
- If no partition can be fetched and the errors repeat the previous response's, the request still waits.
Versions
- 2 exact record limits (KIP-1206); lock renewal, which fetches nothing (KIP-1222)
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import FAILED_SESSION_PARTITIONS_MAX, INLINE_FETCH_PARTITIONS_MAX
from barnabas.fetch.client_limits import limit_to_client, note_records
from barnabas.fetch.partitions import shrunk
from barnabas.fetch.share.delivery import Delivered, Delivery
from barnabas.fetch.share.in_flight import Demand
from barnabas.fetch.share.partition import SharePartition
from barnabas.fetch.share.service import CLOSE_EPOCH, OPEN_EPOCH, PartitionKey, ShareSession
from barnabas.handlers.api import share_requests
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.replica.fetch import CONSUMER_REPLICA_ID, FetchParams, bounded_limits, fetch_isolation
from barnabas.security.resources import Operation
from barnabas.timing.steps import Steps

_FULL_WAIT_MS_MAX: Final = 1000
_Entries = dict[PartitionKey, messages.ShareFetchResponsePartitionData]
_new_entry = partial(messages.ShareFetchResponsePartitionData, records=b"")


def handle(context: RequestContext, request: messages.ShareFetchRequest) -> None:
    context.run(request, _serve(context, request))


def _serve(context: RequestContext, request: messages.ShareFetchRequest) -> Steps[None]:
    batches = share_requests.batches_by_partition(request)
    has_acks = any(batches.values())
    limits = request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records
    if (
        (has_acks and request.share_session_epoch == OPEN_EPOCH)
        or (request.is_renew_ack and any(limits))
        or request.share_acquire_mode not in (0, 1)
    ):
        raise ApiError(ErrorCode.INVALID_REQUEST)
    service = share_requests.share_groups(context).service
    try:
        session = share_requests.session_of(context, request)
        added = [key for key in batches if key not in session.partitions]
        if request.is_renew_ack:  # a renewal skips the step that drops failing partitions
            added = [key for key in added if service.loaded(session.group_id, key)]
        if added and request.share_session_epoch != CLOSE_EPOCH and not service.has_room(len(added)):
            yield from service.close(session)
            raise ApiError(ErrorCode.SHARE_SESSION_LIMIT_REACHED, "Share sessions have too many partitions.")
    except ApiError as error:
        # Clients retry at once when the sessions are used up.
        is_full = error.code is ErrorCode.SHARE_SESSION_LIMIT_REACHED
        refuse = partial(context.respond, error_response(request, error, context.api_version))
        if is_full and (wait_ms := min(request.max_wait_ms, _FULL_WAIT_MS_MAX)) > 0:
            service.context.wheel.add(context.services.clock.monotonic_ms() + wait_ms, refuse)
        else:
            refuse()
        return
    _update_session(session, added, request)
    entries: _Entries = defaultdict(_new_entry)
    if has_acks:
        errors = yield from share_requests.acknowledge(
            context, session, batches, may_renew=request.is_renew_ack
        )
        for key, failure in errors.items():
            entry = entries[key]
            if failure is not None:
                entry.acknowledge_error_code, entry.acknowledge_error_message = failure.code, failure.message
    shares = []
    if request.share_session_epoch == CLOSE_EPOCH:
        yield from service.close(session)
    elif not request.is_renew_ack:
        shares = yield from _share_partitions(context, session, entries, is_probe=request.max_records <= 0)
    respond = partial(_respond, context, session, entries)
    may_wait = bool(shares) or (
        bool(entries) and not has_acks and _errors(session, entries) == session.errors
    )
    if not may_wait or request.max_records <= 0 or request.max_bytes <= 0 or not context.connection.is_open:
        respond([])
        return
    max_bytes, min_bytes = bounded_limits(
        request.max_bytes, request.min_bytes, context.services.settings.fetch_max_bytes
    )
    is_committed = service.context.config_of(session.group_id).isolation_level == "read_committed"
    params = FetchParams(
        context.wait_within_login(request.max_wait_ms),
        min_bytes,
        max_bytes,
        fetch_isolation(CONSUMER_REPLICA_ID, is_committed),
    )
    limit_to_client(context, params)
    rotation = request.share_session_epoch % max(1, len(shares))
    Delivery(
        service.context,
        context.services.fetches,
        session=session,
        shares=shares[rotation:] + shares[:rotation],
        params=params,
        demand=Demand(
            session.member, request.max_records, request.batch_size, request.share_acquire_mode == 1
        ),
        owner=context.connection,
        client_id=context.client_id,
        respond=respond,
        may_read=partial(context.allows, Operation.READ),
    ).start()


def _update_session(
    session: ShareSession, added: Iterable[PartitionKey], request: messages.ShareFetchRequest
) -> None:
    for key in added:
        session.partitions[key] = ""
        session.unreported.add(key)
    for topic in request.forgotten_topics_data:
        for number in topic.partitions:
            session.partitions.pop((bytes(topic.topic_id), number), None)


def _share_partitions(
    context: RequestContext, session: ShareSession, entries: _Entries, *, is_probe: bool
) -> Steps[list[SharePartition]]:
    """Return the session's partitions that can be fetched, and put the errors of the others in `entries`."""
    service = context.services.shares.service
    shares = []
    failures = 0
    for key, known in list(session.partitions.items()):
        if not session.is_open:
            break
        name = session.partitions[key] = known or share_requests.topic_name(context, key[0])
        try:
            share_requests.check_readable(context, name)
            share = service.loaded(session.group_id, key, or_draining=is_probe)
            shares.append(share or service.load(session.group_id, key))
        except ApiError as error:
            entries[key].error_code = error.code
            if (failures := failures + 1) > FAILED_SESSION_PARTITIONS_MAX:
                session.partitions.pop(key, None)
        yield None
    return shares


def _errors(session: ShareSession, entries: _Entries) -> dict[PartitionKey, int]:
    return {
        key: one.error_code for key, one in entries.items() if one.error_code and key in session.partitions
    }


def _respond(
    context: RequestContext, session: ShareSession, entries: _Entries, results: list[Delivered]
) -> None:
    service = context.services.shares.service
    for share, error, records, acquired in results:
        entry = entries[share.key]
        entry.error_code, entry.records = error, records or b""
        entry.acquired_records = [
            messages.ShareFetchResponseAcquiredRecords(
                first_offset=first, last_offset=last, delivery_count=count
            )
            for first, last, count in acquired
        ]
    if not results:
        entries.update(
            {
                key: _new_entry()
                for key in session.unreported
                if key not in entries and key in session.partitions
            }
        )
    session.unreported.clear()
    session.partitions = shrunk(session.partitions)
    session.errors = _errors(session, entries)
    lock_ms = service.context.config_of(session.group_id).record_lock_duration_ms
    response = messages.ShareFetchResponse(acquisition_lock_timeout_ms=lock_ms)
    share_requests.add_partitions(
        context,
        response,
        entries.items(),
        messages.ShareFetchResponseShareFetchableTopicResponse,
        messages.ShareFetchResponseNodeEndpoint,
    )
    if records_bytes := sum(len(result.records or b"") for result in results):
        note_records(context, records_bytes)
    if len(entries) > INLINE_FETCH_PARTITIONS_MAX:
        context.run(None, context.respond_large(response))
    else:
        context.respond(response)
        if results and context.parked_us >= 0:
            context.connection.flush()  # before the other waiting members are tried


def error_response(
    request: messages.ShareFetchRequest, error: ApiError, version: int
) -> messages.ShareFetchResponse:
    return messages.ShareFetchResponse(error_code=error.code, error_message=error.message)
