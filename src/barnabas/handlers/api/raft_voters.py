"""AddRaftVoter (key 80), v0-1, and RemoveRaftVoter (key 81), v0, on the embedded controller (KIP-853).

It is the only voter and stays so. A broker in a cluster forwards these requests to its controllers.

Behaviour
- The errors are those of a Kafka controller that is the only voter. Adding a voter is INVALID_REQUEST.
"""

from __future__ import annotations

from typing import Any

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages

_Request = messages.AddRaftVoterRequest | messages.RemoveRaftVoterRequest


def handle(context: NodeContext, request: _Request) -> None:
    services = context.services
    if request.cluster_id not in (None, services.cluster_id):
        raise ApiError(ErrorCode.INCONSISTENT_CLUSTER_ID, f"This is the cluster {services.cluster_id}.")
    if request.voter_id < 0 or request.voter_directory_id == NULL_UUID:
        raise ApiError(ErrorCode.INVALID_REQUEST, "A voter needs a node id and a directory id.")
    if not services.own_controller.log.quorum.kraft_version:
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION, "The voters are fixed, because kraft.version is 0.")
    if isinstance(request, messages.RemoveRaftVoterRequest):
        raise ApiError(ErrorCode.VOTER_NOT_FOUND, f"Node {services.node_id} is the only voter and must stay.")
    if request.voter_id == services.node_id:
        raise ApiError(ErrorCode.DUPLICATE_VOTER, f"Node {services.node_id} is a voter already.")
    raise ApiError(
        ErrorCode.INVALID_REQUEST,
        "The embedded controller cannot have other voters; use Kafka's controllers.",
    )


def error_response(request: _Request, error: ApiError, _version: int) -> Any:
    is_added = isinstance(request, messages.AddRaftVoterRequest)
    make = messages.AddRaftVoterResponse if is_added else messages.RemoveRaftVoterResponse
    return make(error_code=error.code, error_message=error.message)
