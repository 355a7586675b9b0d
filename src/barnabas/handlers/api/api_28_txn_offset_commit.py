"""TxnOffsetCommit (key 28), v0-6.

Stores offsets that take effect when the producer's transaction commits.

Behaviour
- The offsets are written immediately and stay pending until the marker. Until then OffsetFetch returns the
  previous offsets, or UNSTABLE_OFFSET_COMMIT with RequireStable (KIP-447).
- The group's `__consumer_offsets` partition must be in the transaction. From version 5 on the broker adds it;
  for older clients it verifies that AddOffsetsToTxn did.
- The group validates the committer as in OffsetCommit, unless the producer sends no member id and generation.
- Unknown topics and partitions fail individually; the rest are committed.
- A position that a restore has discarded fails the request with OFFSET_OUT_OF_RANGE.
Versions
- 2 leader epochs (KIP-320), COORDINATOR_LOAD_IN_PROGRESS; 3 member id, generation and instance id (KIP-447);
  4 TRANSACTION_ABORTABLE; 5 adds to the transaction (KIP-890); 6 topic ids
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.offsets.commits import commit_transactional_offsets
from barnabas.coordinator.transactions.state import ProducerIdAndEpoch
from barnabas.handlers.api.lost_positions import lost_positions
from barnabas.handlers.request import RequestContext
from barnabas.protocol import messages
from barnabas.replica.produce import OFFSETS_TOPIC
from barnabas.timing.steps import Steps, wait_for

_FIRST_WITH_LOAD_IN_PROGRESS = 2
_FIRST_WITH_TRANSACTION_ABORTABLE = 4
_FIRST_WITH_IMPLICIT_ADD = 5
_FIRST_WITH_TOPIC_IDS = 6

Topic = messages.TxnOffsetCommitRequestTxnOffsetCommitRequestTopic
TopicResponse = messages.TxnOffsetCommitResponseTxnOffsetCommitResponseTopic
PartitionResponse = messages.TxnOffsetCommitResponseTxnOffsetCommitResponsePartition


def handle(
    context: RequestContext, request: messages.TxnOffsetCommitRequest
) -> messages.TxnOffsetCommitResponse | None:
    """Store offsets as part of a transaction, and respond when their records are committed.

    Raises:
        ApiError: INVALID_GROUP_ID.
    """
    if not request.group_id:
        raise ApiError(ErrorCode.INVALID_GROUP_ID, "the group id is empty")
    failed = _remove_unknown(context, request)
    if failed and not request.topics:
        return messages.TxnOffsetCommitResponse(topics=failed)
    version = context.api_version

    def respond(response: messages.TxnOffsetCommitResponse) -> None:
        by_id = version >= _FIRST_WITH_TOPIC_IDS
        context.respond(_merged(failed, response, by_id=by_id) if failed else response)

    def fail(error: ApiError) -> None:
        respond(error_response(request, error, version))

    def commit() -> Steps[None]:
        if code := (yield from _admit(context, request)):
            fail(ApiError(_client_error(code, version)))
            return
        if lost_positions(context, request):
            fail(ApiError(ErrorCode.OFFSET_OUT_OF_RANGE))
            return
        context.services.groups.write(
            request.group_id,
            lambda shard, now_ms: commit_transactional_offsets(shard.offsets, request, version, now_ms),
            respond,
            fail,
        )

    context.run(request, commit())
    return None


def error_response(
    request: messages.TxnOffsetCommitRequest, error: ApiError, version: int
) -> messages.TxnOffsetCommitResponse:
    code = error.code
    if code is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS and version < _FIRST_WITH_LOAD_IN_PROGRESS:
        code = ErrorCode.COORDINATOR_NOT_AVAILABLE
    return messages.TxnOffsetCommitResponse(
        topics=[
            _failed(topic, [partition.partition_index for partition in topic.partitions], code)
            for topic in request.topics
        ]
    )


def _admit(context: RequestContext, request: messages.TxnOffsetCommitRequest) -> Steps[ErrorCode]:
    """Have the coordinator add or verify the offsets partition, unless the transaction is open in it.

    One write of the coordinator can admit many requests. As steps, they then commit one at a time.
    """
    services, producer_id, epoch = context.services, request.producer_id, request.producer_epoch
    adds = context.api_version >= _FIRST_WITH_IMPLICIT_ADD
    if not (adds or services.settings.transaction_partition_verification_enable):
        return ErrorCode.NONE
    partition = OFFSETS_TOPIC, services.groups.partition_of(request.group_id)
    hosted = services.replicas.partitions
    # The verification guard is stored in the log. Without it, a marker could overtake this commit unnoticed.
    hosted.open_if_waiting(*partition)
    if (opened := hosted.by_name.get(partition)) is not None and not opened.log.topic_id_durable:
        # A marker that waits for the topic id has not reached the guard, but would be appended first.
        yield from wait_for(partial(services.replicas.logs.store_topic_id, opened.log))
    if hosted.is_pending_leader(*partition):
        return ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    if partition not in hosted.by_name:
        return ErrorCode.NOT_COORDINATOR
    producers = hosted.by_name[partition].log.producers
    if producers.has_open_transaction(producer_id, epoch):
        return ErrorCode.NONE
    guard = producers.start_verification(producer_id, 0, epoch, starts_at_zero=adds)
    producer = ProducerIdAndEpoch(producer_id=producer_id, producer_epoch=epoch)

    def ask(resume: Callable[[ErrorCode], None]) -> None:
        def on_codes(codes: dict[tuple[str, int], ErrorCode]) -> None:
            # From now on, a marker of this epoch is not the previous transaction's.
            guard.starts_at_zero = False
            resume(codes[partition])

        services.transactions.admit(request.transactional_id, producer, [partition], on_codes, adds=adds)

    try:
        code: ErrorCode = yield from wait_for(ask)
    finally:
        is_valid = producers.end_verification(producer_id, guard)
    # If a marker came first, the client's retry asks again.
    return code or (ErrorCode.NONE if is_valid else ErrorCode.COORDINATOR_NOT_AVAILABLE)


def _client_error(code: ErrorCode, version: int) -> ErrorCode:
    if code is ErrorCode.PRODUCER_FENCED:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    if code is ErrorCode.TRANSACTION_ABORTABLE and version < _FIRST_WITH_TRANSACTION_ABORTABLE:
        return ErrorCode.INVALID_TXN_STATE
    return code


def _remove_unknown(context: RequestContext, request: messages.TxnOffsetCommitRequest) -> list[TopicResponse]:
    """Remove unknown topics and partitions from the request and return their errors.

    The other topics get both their name and id filled in.
    """
    image = context.services.image
    by_id = context.api_version >= _FIRST_WITH_TOPIC_IDS
    failed: list[TopicResponse] = []
    kept: list[Topic] = []
    for topic in request.topics:
        known = image.topics_by_id.get(topic.topic_id) if by_id else image.topics.get(topic.name)
        if known is None:
            error = ErrorCode.UNKNOWN_TOPIC_ID if by_id else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            failed.append(_failed(topic, [one.partition_index for one in topic.partitions], error))
            continue
        topic.name, topic.topic_id = known.name, known.topic_id
        missing = [
            one.partition_index for one in topic.partitions if one.partition_index not in known.partitions
        ]
        if missing:
            failed.append(_failed(topic, missing, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
            topic.partitions = [one for one in topic.partitions if one.partition_index in known.partitions]
        if topic.partitions:
            kept.append(topic)
    request.topics = kept
    return failed


def _failed(topic: Topic, partitions: list[int], code: ErrorCode) -> TopicResponse:
    return TopicResponse(
        name=topic.name,
        topic_id=topic.topic_id,
        partitions=[PartitionResponse(partition_index=number, error_code=code) for number in partitions],
    )


def _merged(
    failed: list[TopicResponse], response: messages.TxnOffsetCommitResponse, *, by_id: bool
) -> messages.TxnOffsetCommitResponse:
    """Merge the failed partitions into the response, ahead of the others and with one entry per topic."""
    merged: dict[bytes | str, TopicResponse] = {}
    for topic in (*failed, *response.topics):
        present = merged.setdefault(topic.topic_id if by_id else topic.name, topic)
        if present is not topic:
            present.partitions += topic.partitions
    return messages.TxnOffsetCommitResponse(topics=list(merged.values()))
