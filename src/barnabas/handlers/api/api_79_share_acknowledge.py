"""ShareAcknowledge (key 79), v1-2.

Accepts, releases or rejects acquired records without fetching (KIP-932).

Behaviour
- Needs an open share session. Epoch -1 closes it and releases what the member still holds.
- The acknowledgements of one partition apply together or not at all.
Versions
- 2 lock renewal (KIP-1222)
"""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.fetch.share.service import CLOSE_EPOCH, OPEN_EPOCH
from barnabas.handlers.api import share_requests
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.timing.steps import Steps


def handle(context: RequestContext, request: messages.ShareAcknowledgeRequest) -> None:
    service = share_requests.share_groups(context).service
    if request.share_session_epoch == OPEN_EPOCH:
        raise ApiError(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
    session = share_requests.session_of(context, request)

    def serve() -> Steps[None]:
        batches = share_requests.batches_by_partition(request)
        errors = yield from share_requests.acknowledge(
            context, session, batches, may_renew=request.is_renew_ack
        )
        if request.share_session_epoch == CLOSE_EPOCH:
            yield from service.close(session)
        lock_ms = service.context.config_of(session.group_id).record_lock_duration_ms
        response = messages.ShareAcknowledgeResponse(acquisition_lock_timeout_ms=lock_ms)
        entry = messages.ShareAcknowledgeResponsePartitionData
        share_requests.add_partitions(
            context,
            response,
            [
                (key, entry(error_code=e.code, error_message=e.message) if e else entry())
                for key, e in errors.items()
            ],
            messages.ShareAcknowledgeResponseShareAcknowledgeTopicResponse,
            messages.ShareAcknowledgeResponseNodeEndpoint,
        )
        yield from context.respond_large(response, len(errors))

    context.run(request, serve())


def error_response(
    request: messages.ShareAcknowledgeRequest, error: ApiError, version: int
) -> messages.ShareAcknowledgeResponse:
    return messages.ShareAcknowledgeResponse(error_code=error.code, error_message=error.message)
