"""DescribeQuorum (key 55), v0-2, with the brokers as observers."""

from __future__ import annotations

from copy import copy

from barnabas.base.uuids import NULL_UUID
from barnabas.handlers.api import api_55_describe_quorum as standalone
from barnabas.handlers.controller.services import services_of
from barnabas.handlers.request import NodeContext
from barnabas.protocol import messages

error_response = standalone.error_response


def handle(context: NodeContext, request: messages.DescribeQuorumRequest) -> messages.DescribeQuorumResponse:
    response = standalone.handle(context, request)
    for topic in response.topics:
        for partition in topic.partitions:
            if not partition.error_code:
                partition.observers = services_of(context).feed.observers()
                if context.api_version < 2:
                    partition.observers = list(map(_without_directory, partition.observers))
    return response


def _without_directory(
    observer: messages.DescribeQuorumResponseReplicaState,
) -> messages.DescribeQuorumResponseReplicaState:
    older = copy(observer)
    older.replica_directory_id = NULL_UUID
    return older
