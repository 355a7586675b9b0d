"""DescribeCluster (key 60), v0-2.

Returns the cluster id and the brokers (KIP-700).

Behaviour
- A broker listener describes only brokers. The controller endpoint type (v1) gets MISMATCHED_ENDPOINT_TYPE,
  and any other UNSUPPORTED_ENDPOINT_TYPE (KIP-919).
- If fenced brokers are asked for, a broker that is cut off from the controller says so in the error message,
  without an error code. Other clients ignore that, and `barnabas cluster describe` shows it.
Versions
- 1 endpoint type (KIP-919); 2 fenced brokers (KIP-1073)
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.brokers import known_brokers
from barnabas.handlers.request import RequestContext
from barnabas.handlers.topics import (
    OPERATIONS_NOT_ASKED,
    cluster_operations,
)
from barnabas.protocol import messages

_BROKERS = 1
_CONTROLLERS = 2


def handle(
    context: RequestContext, request: messages.DescribeClusterRequest
) -> messages.DescribeClusterResponse:
    if request.endpoint_type == _CONTROLLERS:
        raise ApiError(
            ErrorCode.MISMATCHED_ENDPOINT_TYPE,
            "The request was sent to an endpoint of type BROKER, "
            "but we wanted an endpoint of type CONTROLLER",
        )
    if request.endpoint_type != _BROKERS:
        raise ApiError(
            ErrorCode.UNSUPPORTED_ENDPOINT_TYPE, f"Unsupported endpoint type {request.endpoint_type}"
        )
    services = context.services
    notice = None
    if request.include_fenced_brokers and services.replication is not None:
        notice = services.replication.cut_off_notice()
    return messages.DescribeClusterResponse(
        error_message=notice,
        cluster_id=services.cluster_id,
        controller_id=services.node_id,
        brokers=[
            messages.DescribeClusterResponseDescribeClusterBroker(
                broker_id=broker.node_id,
                host=broker.host,
                port=broker.port,
                rack=broker.rack,
                is_fenced=broker.is_fenced,
            )
            for broker in known_brokers(context)
            if request.include_fenced_brokers or not broker.is_fenced
        ],
        cluster_authorized_operations=(
            cluster_operations(context)
            if request.include_cluster_authorized_operations
            else OPERATIONS_NOT_ASKED
        ),
    )


def error_response(
    request: messages.DescribeClusterRequest, error: ApiError, version: int
) -> messages.DescribeClusterResponse:
    return messages.DescribeClusterResponse(error_code=error.code, error_message=error.message)
