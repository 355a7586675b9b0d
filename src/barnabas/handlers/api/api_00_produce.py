"""Produce (key 0), v3-13; 0-13 are advertised, since older librdkafka gives up compression otherwise.

Appends one record batch per partition.

Behaviour
- acks=0 gets no response, so an error is reported by closing the connection (P1).
- Records go to the log without a copy; large or compressed batches are validated first,
  in steps or on a worker thread.
- Transactional records need a transactional id, and the partition must be in that transaction. Otherwise no
  marker would end it, and read_committed consumers would block forever. See transactional_produce.py.
- An unknown topic gets UNKNOWN_TOPIC_OR_PARTITION, or UNKNOWN_TOPIC_ID if it is given by id.
- A new producer's batch never overtakes one that this connection will retry (R29).
Versions
- 5 log start offset; 7 zstd (KIP-110); 8 record errors (KIP-467); 10 leader and endpoints on errors
  (KIP-951); 12 implicit add to a transaction (KIP-890); 13 topic ids (KIP-516)
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.uuids import NULL_UUID
from barnabas.handlers.api.new_partitions import is_opened_by_produce
from barnabas.handlers.brokers import NamedLeaders
from barnabas.handlers.pipeline import pipeline_produce
from barnabas.handlers.request import RequestContext
from barnabas.native import extension
from barnabas.protocol import messages
from barnabas.protocol.record_batch import ATTRIBUTES_POSITION, CODEC_MASK, HEADER_BYTES, TRANSACTIONAL_BIT
from barnabas.replica.produce import AppendOutcome, AppendPartition, AppendPartitionResult
from barnabas.security.resources import Operation, Resource
from barnabas.storage.batch_validation import QUICK_BYTES_MAX, SlowValidationError, validate_produced_records
from barnabas.system.disk import Buffer
from barnabas.timing.steps import Steps, gather, in_thread

if TYPE_CHECKING:
    from barnabas.handlers.api.transactional_produce import Admission

NATIVE_VERSIONS = frozenset(range(9, 14))
"""The versions whose response the C extension can encode."""

FIRST_WITH_TOPIC_IDS = 13
_LOW_ATTRIBUTES_POSITION = ATTRIBUTES_POSITION + 1
_PRODUCER_ID_POSITION = 43
_FIRST_WITH_CURRENT_LEADER = 10


def handle(context: RequestContext, request: messages.ProduceRequest) -> messages.ProduceResponse | None:
    """Append the records, and respond once `acks` is met.

    Raises:
        ApiError: TRANSACTIONAL_ID_AUTHORIZATION_FAILED; INVALID_PRODUCER_ID_MAPPING: transactional batches
            come from several producers.
    """
    pending = _PendingProduce(context, request)
    if _is_quick(pending):
        _admit(pending)
    else:
        context.run(request, _validate_first(pending, _admit))
    return None


def resume(context: RequestContext, request: messages.ProduceRequest, admission: Admission) -> None:
    """Finish a transactional Produce that the fast path declined after the coordinator's check.

    It is authorized already, and `admission` holds the check's results.
    """

    def append(pending: _PendingProduce) -> None:
        pending.append(admission.apply(pending.known, pending.transactional))

    context.run(request, _validate_first(_PendingProduce(context, request), append))


def _is_quick(pending: _PendingProduce) -> bool:
    """Return whether a Produce can run inline: it is small and uncompressed, and its logs are ready.

    A log is not ready if it must first be created, or sync its topic id.
    """
    hosted = pending.context.services.replicas.partitions.by_name
    size_bytes = 0
    for one in pending.known:
        partition, records = hosted.get((one.topic, one.partition)), one.records
        if partition is None and is_opened_by_produce(pending.context, one.topic, one.partition):
            return False
        if partition is None or records is None or len(records) < HEADER_BYTES:
            continue
        log = partition.log
        size_bytes += len(records)
        if (
            records[_LOW_ATTRIBUTES_POSITION] & CODEC_MASK
            or log.config.compression_type != "producer"
            or not log.topic_id_durable
        ):
            return False
    return size_bytes <= QUICK_BYTES_MAX


def _validate_first(pending: _PendingProduce, then: Callable[[_PendingProduce], None]) -> Steps[None]:
    """Validate each partition's batches, yielding in between, then call `then` to append them.

    Validating first keeps other requests from running between the transaction check and the append.
    """
    context = pending.context
    services = context.services
    hosted, new_logs = services.replicas.partitions, []
    for one in pending.known:
        if is_opened_by_produce(context, one.topic, one.partition):
            hosted.open_if_waiting(one.topic, one.partition)
            yield None
        partition = hosted.by_name.get((one.topic, one.partition))
        if partition is not None and not partition.log.topic_id_durable:
            new_logs.append(partition.log)
    yield from gather(new_logs, services.replicas.logs.store_topic_id)
    for one in pending.known:
        partition = hosted.by_name.get((one.topic, one.partition))
        if partition is None:
            continue
        records, rules = one.records, partition.validation_rules()
        version, now_ms = context.api_version, services.clock.wall_ms()
        try:
            try:
                one.validated = validate_produced_records(
                    records, rules, api_version=version, now_ms=now_ms, quickly=True
                )
            except SlowValidationError:
                one.validated = yield from in_thread(
                    partial(validate_produced_records, records, rules, api_version=version, now_ms=now_ms)
                )
        except ApiError as error:
            # Its tracebacks would keep the decompressed records in memory.
            error.__context__ = None
            one.validated = error.with_traceback(None)
        yield None
    then(pending)


def _admit(pending: _PendingProduce) -> None:
    if not pending.transactional:
        pending.append()
        return
    context, request = pending.context, pending.request
    if request.transactional_id is None:
        raise ApiError(
            ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "transactional records need a transactional id"
        )
    # Imported on first use, because most brokers never see a transaction.
    from barnabas.handlers.api.transactional_produce import admit  # noqa: PLC0415

    admit(context, request.transactional_id, pending.known, pending.transactional, pending.append)


def note_refusal(
    context: RequestContext, topic: messages.ProduceRequestTopicProduceData, code: ErrorCode
) -> None:
    """Record that none of a topic's batches were stored, so that no later batch overtakes them (R29)."""
    services = context.services
    by_id = services.image.topics_by_id.get(topic.topic_id)
    name = by_id.name if by_id else topic.name
    for partition in topic.partition_data:
        records: Buffer | None = partition.records  # type: ignore[assignment] # no FileSlice: of a frame
        batch = AppendPartition(name, topic.topic_id, partition.index, records)
        services.replicas.appends.refused_batches.note(context.connection, batch, code)


def _has_producer_id(records: Buffer | None) -> bool:
    return records is not None and len(records) >= HEADER_BYTES and records[_PRODUCER_ID_POSITION] < 0x80


def error_response(
    request: messages.ProduceRequest, error: ApiError, version: int
) -> messages.ProduceResponse | None:
    """Return the same error for every partition, or no response for acks=0 (P1)."""
    if request.acks == 0:
        return None
    return messages.ProduceResponse(
        responses=[
            messages.ProduceResponseTopicProduceResponse(
                name=topic.name,
                topic_id=topic.topic_id,
                partition_responses=[
                    _failed(partition.index, error.code, error.message) for partition in topic.partition_data
                ],
            )
            for topic in request.topic_data
        ]
    )


class _PendingProduce:
    __slots__ = ("acks", "context", "is_complete", "known", "refused", "request", "transactional", "unknown")

    def __init__(self, context: RequestContext, request: messages.ProduceRequest) -> None:
        self.context = context
        self.request = request
        self.acks = request.acks
        self.is_complete = False
        self.known: list[AppendPartition] = []
        self.unknown: dict[int, ErrorCode] = {}
        """The errors of unknown or denied topics, by their index in the request."""
        self.transactional: list[int] = []
        """The indexes in `known` of the transactional batches."""
        self.refused: Mapping[int, AppendPartitionResult] = {}
        """The results of batches that failed the transaction check, by their index in `known`."""
        image, known = context.services.image, self.known
        with_ids = context.api_version >= FIRST_WITH_TOPIC_IDS
        for position, topic_data in enumerate(request.topic_data):
            if with_ids:
                topic = image.topics_by_id.get(topic_data.topic_id)
                if topic is None:
                    self.unknown[position] = ErrorCode.UNKNOWN_TOPIC_ID
                    continue
                name, topic_id = topic.name, topic_data.topic_id
            else:
                name, topic_id = topic_data.name, NULL_UUID
            if context.services.authorizer is not None and not context.allows(
                Operation.WRITE, Resource.TOPIC, name
            ):
                self.unknown[position] = ErrorCode.TOPIC_AUTHORIZATION_FAILED
                continue
            if not with_ids and name not in image.topics:
                self.unknown[position] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                continue
            for partition in topic_data.partition_data:
                records: Buffer | None = partition.records  # type: ignore[assignment] # no FileSlice: of a frame
                if (
                    records is not None
                    and len(records) >= HEADER_BYTES
                    and records[_LOW_ATTRIBUTES_POSITION] & TRANSACTIONAL_BIT
                ):
                    self.transactional.append(len(known))
                known.append(AppendPartition(name, topic_id, partition.index, records))

    def append(self, refused: Mapping[int, AppendPartitionResult] | None = None) -> None:
        """Append the records of all partitions except those in `refused`; `respond` gets the outcome."""
        context, partitions = self.context, self.known
        for position, code in self.unknown.items():
            note_refusal(context, self.request.topic_data[position], code)
        if refused:
            self.refused = refused
            refused_batches = context.services.replicas.appends.refused_batches
            for position, result in refused.items():
                refused_batches.note(context.connection, partitions[position], result.error_code)
            partitions = [one for position, one in enumerate(partitions) if position not in refused]
        context.services.replicas.append(
            acks=self.acks,
            timeout_ms=self.request.timeout_ms,
            partitions=partitions,
            respond=self.respond,
            owner=context.connection,
            request_version=context.api_version,
        )
        if self.is_complete:
            return
        if self.transactional:  # it may have waited for the coordinator
            context.drop_if_disconnected()
        pipeline_produce(context, [one for one in partitions if _has_producer_id(one.records)])

    def respond(self, outcome: AppendOutcome) -> None:
        """Send the response. With acks=0 send none, and close the connection if a partition failed (P1)."""
        context, results = self.context, outcome.results
        self.is_complete = True
        if self.refused:
            appended = iter(results)
            outcome.results = results = [
                self.refused[position] if position in self.refused else next(appended)
                for position in range(len(self.known))
            ]
        if self.acks == 0:
            if outcome.has_error or self.unknown:
                context.hang_up(f"produce with acks=0 failed: {self._first_error(outcome)}")
            else:
                context.respond_nothing()
            return
        version = context.api_version
        if (
            extension
            and version in NATIVE_VERSIONS
            and context.is_whole
            and not (self.unknown or context.log_entry)
        ):
            header = context.served.pack_header(context.correlation_id)
            encoded = extension.encode_produce_response(version, header, self.request.topic_data, results)
            if encoded is not None:  # otherwise an error has details
                context.respond_parts((encoded,))
                return
        context.respond(self._response(outcome))

    def _first_error(self, outcome: AppendOutcome) -> str:
        for partition, result in zip(self.known, outcome.results, strict=True):
            if result.error_code != ErrorCode.NONE:
                return f"{partition.topic}-{partition.partition} {ErrorCode(result.error_code).name}"
        return next(iter(self.unknown.values())).name

    def _response(self, outcome: AppendOutcome) -> messages.ProduceResponse:
        response = messages.ProduceResponse()
        results = iter(outcome.results)
        for position, topic_data in enumerate(self.request.topic_data):
            topic = messages.ProduceResponseTopicProduceResponse()
            topic.name, topic.topic_id = topic_data.name, topic_data.topic_id
            error = self.unknown.get(position)
            for part in topic_data.partition_data:
                topic.partition_responses.append(
                    _failed(part.index, error)
                    if error
                    else self._partition_response(part.index, next(results))
                )
            response.responses.append(topic)
        for result in outcome.results:
            if result.leader_id >= 0 and self.context.api_version >= _FIRST_WITH_CURRENT_LEADER:
                response.node_endpoints = self._leader_endpoints(outcome)
                break
        return response

    def _leader_endpoints(self, outcome: AppendOutcome) -> list[messages.ProduceResponseNodeEndpoint]:
        leaders = NamedLeaders(self.context)
        for result in outcome.results:
            if result.leader_id >= 0:
                leaders.add(result.leader_id)
        return [
            messages.ProduceResponseNodeEndpoint(node_id=at.node_id, host=at.host, port=at.port, rack=at.rack)
            for at in leaders.endpoints()
        ]

    def _partition_response(
        self, index: int, result: AppendPartitionResult
    ) -> messages.ProduceResponsePartitionProduceResponse:
        data = messages.ProduceResponsePartitionProduceResponse()
        data.index = index
        data.error_code = result.error_code
        data.base_offset = result.base_offset
        data.log_append_time_ms = result.log_append_time_ms
        data.log_start_offset = result.log_start_offset
        data.error_message = result.error_message
        if result.record_errors:
            data.record_errors = [
                messages.ProduceResponseBatchIndexAndErrorMessage(
                    batch_index=error.batch_index, batch_index_error_message=error.message
                )
                for error in result.record_errors
            ]
        if result.leader_id >= 0 and self.context.api_version >= _FIRST_WITH_CURRENT_LEADER:
            data.current_leader = messages.ProduceResponseLeaderIdAndEpoch(
                leader_id=result.leader_id, leader_epoch=result.leader_epoch
            )
        return data


def _failed(
    index: int, code: ErrorCode, message: str | None = None
) -> messages.ProduceResponsePartitionProduceResponse:
    return messages.ProduceResponsePartitionProduceResponse(
        index=index, error_code=code, base_offset=-1, error_message=message
    )
