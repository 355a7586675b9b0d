"""AllocateProducerIds (key 67), v0. Gives a broker a block of producer ids (KIP-730)."""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.handlers.controller.services import services_of
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages


def handle(
    context: NodeContext, request: messages.AllocateProducerIdsRequest
) -> messages.AllocateProducerIdsResponse:
    services = services_of(context)
    sender = services.members.registered(request.broker_id, request.broker_epoch)
    block = services.controller.allocate_producer_ids(sender)
    return messages.AllocateProducerIdsResponse(producer_id_start=block.start, producer_id_len=len(block))


def error_response(
    request: messages.AllocateProducerIdsRequest, error: ApiError, version: int
) -> messages.AllocateProducerIdsResponse:
    return messages.AllocateProducerIdsResponse(error_code=error.code)
