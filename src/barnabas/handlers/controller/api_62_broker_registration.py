"""BrokerRegistration (key 62), v0-4. A broker joins the cluster, fenced at first (KIP-631)."""

from __future__ import annotations

from barnabas.base.errors import ApiError
from barnabas.handlers.controller.services import services_of
from barnabas.handlers.request import NodeContext
from barnabas.metadata.image import BrokerRegistration, Endpoint
from barnabas.protocol import messages


def handle(
    context: NodeContext, request: messages.BrokerRegistrationRequest
) -> messages.BrokerRegistrationResponse:
    broker = BrokerRegistration(
        broker_id=request.broker_id,
        broker_epoch=request.previous_broker_epoch,
        incarnation_id=bytes(request.incarnation_id),
        endpoints=tuple(
            Endpoint(name=one.name, host=one.host, port=one.port, security_protocol=one.security_protocol)
            for one in request.listeners
        ),
        features={
            one.name: (one.min_supported_version, one.max_supported_version) for one in request.features
        },
        rack=request.rack,
        log_dirs=tuple(map(bytes, request.log_dirs)),
    )
    members = services_of(context, request.cluster_id).members
    return messages.BrokerRegistrationResponse(broker_epoch=members.register(broker))


def error_response(
    request: messages.BrokerRegistrationRequest, error: ApiError, version: int
) -> messages.BrokerRegistrationResponse:
    return messages.BrokerRegistrationResponse(error_code=error.code)
