"""ElectLeaders (key 43), v0-2.

Triggers preferred or unclean leader elections (KIP-183, KIP-460).

Behaviour
- ELECTION_NOT_NEEDED: the preferred replica leads already or, in an unclean election, any replica does.
- For all partitions (null), every topic is listed, with only the partitions that needed an election.
- An unknown election type is INVALID_REQUEST, for the request and for each partition.
Versions
- 1 election types; version 0 has only preferred elections
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from functools import partial

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import INLINE_ENTRIES_MAX
from barnabas.controller.elections import ElectionResult, needing_election
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.timing.steps import Steps, in_thread

_KINDS = (0, 1)
_FIRST_WITH_KINDS = 1
_OVERTAKEN = (ErrorCode.ELECTION_NOT_NEEDED, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


def handle(
    context: RequestContext, request: messages.ElectLeadersRequest
) -> messages.ElectLeadersResponse | None:
    if request.election_type not in _KINDS:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown election type {request.election_type}")
    topics, known = request.topic_partitions, context.services.image.topics
    if topics is not None:
        names = [topic.topic for topic in topics]
        requested = [(topic.topic, number) for topic in topics for number in topic.partitions]
    elif (
        len(known) > INLINE_ENTRIES_MAX
        or sum([len(one.partitions) for one in known.values()]) > INLINE_ENTRIES_MAX
    ):
        context.run(request, _elect_all(context, request.election_type))
        return None
    else:
        names, requested = list(known), None
    return _response(names, context.services.controller.elect_leaders(request.election_type, requested))


def _elect_all(context: RequestContext, election_type: int) -> Steps[None]:
    """Find the partitions in steps, and elect those that still need it in one write."""
    topics, names = context.services.image.topics, list(context.services.image.topics)
    needed: list[tuple[str, int]] = []
    for name in names:
        if name in topics:
            needed += needing_election(topics[name], election_type)
        yield None
    results = context.services.controller.elect_leaders(election_type, needed)
    results = [result for result in results if result.error not in _OVERTAKEN]
    if len(names) <= INLINE_ENTRIES_MAX:
        response = _response(names, results)
    else:
        response = yield from in_thread(partial(_response, names, results))
    yield from context.respond_large(response, len(names) + len(results))


def error_response(
    request: messages.ElectLeadersRequest, error: ApiError, version: int
) -> messages.ElectLeadersResponse:
    topics = request.topic_partitions or []
    failed = [
        ElectionResult(topic=topic.topic, partition=number, error=error.code, message=error.message)
        for topic in topics
        for number in topic.partitions
    ]
    response = _response([topic.topic for topic in topics], failed)
    if version >= _FIRST_WITH_KINDS:  # v1 also added the top-level error
        response.error_code = error.code
    return response


def _response(names: list[str], results: list[ElectionResult]) -> messages.ElectLeadersResponse:
    topics = {name: messages.ElectLeadersResponseReplicaElectionResult(topic=name) for name in names}
    for result in results:
        topics[result.topic].partition_result.append(
            messages.ElectLeadersResponsePartitionResult(
                partition_id=result.partition, error_code=result.error, error_message=result.message
            )
        )
    return messages.ElectLeadersResponse(replica_election_results=list(topics.values()))
