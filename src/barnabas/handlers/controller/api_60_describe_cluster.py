"""DescribeCluster (key 60), v1-2. Returns the cluster id and the one controller (KIP-919)."""

from __future__ import annotations

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.handlers.api import api_60_describe_cluster as standalone
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages

_CONTROLLERS = 2

error_response = standalone.error_response


def handle(
    context: NodeContext, request: messages.DescribeClusterRequest
) -> messages.DescribeClusterResponse:
    if request.endpoint_type != _CONTROLLERS:
        raise ApiError(ErrorCode.MISMATCHED_ENDPOINT_TYPE, "This is an endpoint of type CONTROLLER")
    services = context.services
    return messages.DescribeClusterResponse(
        endpoint_type=_CONTROLLERS,
        cluster_id=services.cluster_id,
        controller_id=services.node_id,
        brokers=[
            messages.DescribeClusterResponseDescribeClusterBroker(
                broker_id=services.node_id, host=own.host, port=own.port
            )
            for own in services.advertised.values()
        ],
    )
