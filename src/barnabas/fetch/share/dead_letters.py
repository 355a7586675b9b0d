"""Writes rejected and exhausted records to their group's dead letter queue (KIP-1191).

A record is first stored as ARCHIVING, then produced with acks=all, and only then stored as ARCHIVED. After a
crash in between it is produced again. Each share partition with such records has one task, which retries for
as long as the queue is unavailable. A queue that fails Kafka's topic checks gets nothing, and if that lasts,
its records are archived.
"""

import logging
from collections import Counter, defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.config.definitions import TOPIC
from barnabas.controller.source import MetadataSource
from barnabas.controller.topic_changes import TopicCreation
from barnabas.fetch.service import FetchService
from barnabas.fetch.share.dead_letter_batch import BATCH_BYTES, Letter, build_letters
from barnabas.fetch.share.partition import Send, SharePartition
from barnabas.metadata.image import ConfigResourceType
from barnabas.metadata.topic_names import validate_topic_name
from barnabas.protocol import messages
from barnabas.replica.fetch import FetchIsolation, FetchParams, FetchPartition
from barnabas.replica.produce import AppendPartition
from barnabas.storage.remote_tier import REMOTE_SEGMENT
from barnabas.system.cold_reads import ColdReadError
from barnabas.timing.steps import Steps, in_thread, wait_for

_log = logging.getLogger(__name__)

_ENABLE: Final = "errors.deadletterqueue.group.enable"
_NAME: Final = "errors.deadletterqueue.topic.name"
_RECORDS_MAX: Final = 1000
_WRITES_PER_QUEUE_MAX: Final = 4
"""Limits memory, and leaves connections to the queue's leader free for other queues."""

_GRACE_MS: Final = 60_000
"""How long records wait for a queue that fails the checks: it may be on its way, or being made anew."""

_TIMEOUT_MS: Final = 15_000
_POLL_MS: Final = 50
_BACKOFF_MS_MAX: Final = 2000
_LOG_INTERVAL_MS: Final = 60_000
_TOO_LARGE: Final = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)


@dataclass(slots=True)
class _Turns:
    """The tasks that write to one queue. `count` includes those that are `waiting` for another to finish."""

    count: int = 0
    waiting: deque[Callable[[None], None]] = field(default_factory=deque)


@dataclass(slots=True)
class _Fit:
    """What a task has learned from a queue's leader, whose size limit may be lower than this broker's."""

    records_max: int = _RECORDS_MAX
    too_large_offset: int = -1


class DeadLetterQueues:
    """A broker's writer to dead letter queues."""

    def __init__(self, controller: MetadataSource, fetches: FetchService, node_id: int, send: Send) -> None:
        self._controller = controller
        self._image = controller.image
        self._fetches = fetches
        self._node_id = node_id
        self._send = send
        self._running: set[SharePartition] = set()
        self._turns: defaultdict[str, _Turns] = defaultdict(_Turns)
        self._logged_ms: dict[tuple[str, bool], int] = {}
        self._refused: dict[str, tuple[str, int]] = {}  # group -> its queue, and since when that is refused
        self._counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
        self.configs_changed()

    def wake(self, share: SharePartition) -> None:
        """Write a share partition's waiting records, unless that is under way."""
        if share not in self._running:
            self._running.add(share)
            share.context.replicas.steps.run(self._drain(share))

    def statistics(self) -> dict[str, Counter[str]]:
        """Return each group's `written`, `waiting` and `dropped` records, `requests` and `failures`."""
        found = {group_id: counts.copy() for group_id, counts in self._counts.items()}
        for share in self._running:
            if share.state is not None and not share.error:
                found.setdefault(share.group_id, Counter())["waiting"] += share.state.waiting_count
        return found

    def configs_changed(self) -> None:
        """Read the broker's configs, and forget the groups that have none any more."""
        brokers = self._controller.broker_configs()
        self._prefix = str(brokers.value("errors.deadletterqueue.topic.name.prefix")[0] or "")
        self._may_create = bool(brokers.value("errors.deadletterqueue.auto.create.topics.enable")[0])
        self._logged_ms.clear()
        for group_id, (topic, _) in list(self._refused.items()):
            named = self._image.config(ConfigResourceType.GROUP, group_id).get(_NAME, "")
            if named.strip() != topic or not self._refusal(topic):
                del self._refused[group_id]
        for group_id in list(self._counts):
            if not self._image.config(ConfigResourceType.GROUP, group_id):
                del self._counts[group_id]

    def _drain(self, share: SharePartition) -> Steps[None]:
        backoff_ms, fit = _POLL_MS, _Fit()
        while _next_letters(share, 1):
            topic = share.context.config_of(share.group_id).dead_letter_topic
            turns = self._turns[topic]
            turns.count += 1
            if turns.count > _WRITES_PER_QUEUE_MAX:
                yield from wait_for(turns.waiting.append)
            try:
                yield from self._advance(share, topic, fit)
                share.queue_error, backoff_ms = None, _POLL_MS
            except ApiError as error:
                share.queue_error = error.code.name + (f": {error.message}" if error.message else "")
            except OSError as error:
                share.queue_error = f"cannot read the record: {error}"
            except Exception:
                _log.exception("internal error while writing to a dead letter queue")
                share.queue_error = "internal error"
            turns.count -= 1
            if turns.waiting:
                turns.waiting.popleft()(None)
            elif not turns.count:
                del self._turns[topic]
            yield None
            if share.queue_error:
                if backoff_ms == _BACKOFF_MS_MAX:
                    self._report(share, f"records wait for {topic}: {share.queue_error}")
                yield from _sleep(share, backoff_ms)
                backoff_ms = min(2 * backoff_ms, _BACKOFF_MS_MAX)
        share.queue_error = None
        self._running.remove(share)

    def _advance(self, share: SharePartition, topic: str, fit: _Fit) -> Steps[None]:
        """Archive the next records. After a failure that is only one, so that retries cost little."""
        config = share.context.config_of(share.group_id)
        letters = _next_letters(share, 1 if share.queue_error else fit.records_max)
        if not letters or topic != config.dead_letter_topic:
            return
        if refusal := self._refusal(topic):
            if topic and not config.is_strict:
                now_ms = share.context.clock.monotonic_ms()
                if now_ms < self._refused.setdefault(share.group_id, (topic, now_ms))[1] + _GRACE_MS:
                    raise ApiError(ErrorCode.INVALID_CONFIG, refusal)
            self._report(share, f"{refusal}, so records are archived without a dead letter", is_loss=True)
            self._counts[share.group_id]["dropped"] += len(letters)
            share.archive([letter.offset for letter in letters])
        else:
            is_bare = letters[0].offset == fit.too_large_offset
            copies = config.dead_letter_copies and not is_bare
            yield from self._write(share, topic, letters[:1] if is_bare else letters, fit, copies)

    def _refusal(self, topic: str) -> str | None:
        """Return why a topic may not be a dead letter queue, or None if it may."""
        if not topic:
            return "errors.deadletterqueue.topic.name is no longer set"
        if topic.startswith("__") or not topic.startswith(self._prefix):
            return f"the name {topic} must begin with {self._prefix!r} and not with '__'"
        if topic in self._image.topics:
            enabled = self._image.config(ConfigResourceType.TOPIC, topic).get(_ENABLE, "false")
            return None if TOPIC.parse(_ENABLE, enabled) else f"{topic} lacks {_ENABLE}=true"
        if not self._may_create:
            return f"{topic} does not exist and errors.deadletterqueue.auto.create.topics.enable is false"
        try:
            validate_topic_name(topic)
        except ApiError:
            return f"{topic!r} is not a valid topic name"
        return None

    def _bytes_max(self, topic: str) -> int:
        own = self._image.config(ConfigResourceType.TOPIC, topic).get("max.message.bytes")
        return int(own or str(self._controller.broker_configs().value("message.max.bytes")[0]))

    def _write(
        self, share: SharePartition, topic: str, letters: list[Letter], fit: _Fit, copies: bool
    ) -> Steps[None]:
        """Produce one batch with the first of `letters` and archive them, or raise ApiError or OSError."""
        if topic not in self._image.topics:
            configs = {_ENABLE: "true", "message.timestamp.type": "CreateTime"}
            (created,) = self._controller.create_topics([TopicCreation(name=topic, configs=configs)])
            if created.error:
                raise ApiError(created.error, created.message)
        queue, partition = self._image.topics[topic], share.partition
        number = partition.partition % len(queue.partitions)
        leader = queue.partitions[number].leader
        if leader < 0:
            raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE)
        deleted = [letter for letter in letters if letter.offset < partition.log.log_start_offset]
        source = (yield from self._read(share, letters[0].offset)) if copies and not deleted else b""
        batch, count = yield from in_thread(
            partial(
                build_letters,
                (partition.topic, partition.partition, share.group_id),
                deleted or letters,
                source,
                bytes_max=self._bytes_max(topic),
                now_ms=share.context.clock.wall_ms(),
            )
        )
        if share.check():
            return
        counts = self._counts[share.group_id]
        counts["requests"] += 1
        try:
            yield from self._produce(share, leader, AppendPartition(topic, queue.topic_id, number, batch))
        except ApiError as error:
            counts["failures"] += 1
            if error.code in _TOO_LARGE and count > 1:
                fit.records_max = count // 2
            elif error.code in _TOO_LARGE:
                fit.too_large_offset = letters[0].offset
            raise
        counts["written"] += count
        share.archive([letter.offset for letter in letters[:count]])

    def _read(self, share: SharePartition, offset: int) -> Steps[bytes]:
        """Return the source's batches from `offset` on, from either tier; empty if there are none."""
        partition = share.partition
        params = FetchParams(0, 1, BATCH_BYTES, FetchIsolation.HIGH_WATERMARK)
        request = FetchPartition(
            partition.topic, partition.topic_id, partition.partition, offset, BATCH_BYTES
        )
        deadline_ms = share.context.clock.monotonic_ms() + _TIMEOUT_MS
        while True:
            try:
                result = self._fetches.reader.read(params, (request,), is_first=True, counted=False)[0][0]
            except ColdReadError as cold:
                params.cold_tries += 1
                yield from share.context.replicas.cold_lookups.wait(cold, None)
                continue
            if result.error_code not in (ErrorCode.NONE, ErrorCode.CORRUPT_MESSAGE):
                raise ApiError(result.error_code, "cannot read the record")
            if result.records is not None:
                try:
                    return (yield from in_thread(result.records.read))
                finally:
                    result.records.release()
            if result.offset_metadata.segment_base_offset != REMOTE_SEGMENT:
                if not result.error_code and offset >= partition.high_watermark:  # lags after an election
                    raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE, "cannot read the record")
                return b""
            if share.context.clock.monotonic_ms() >= deadline_ms:
                raise ApiError(ErrorCode.REQUEST_TIMED_OUT, "cannot read the record from the remote tier")
            yield from _sleep(share, _POLL_MS)

    def _produce(self, share: SharePartition, leader: int, batch: AppendPartition) -> Steps[None]:
        if leader == self._node_id:
            append = partial(
                share.context.replicas.append, acks=-1, timeout_ms=_TIMEOUT_MS, partitions=[batch]
            )
            result = (yield from wait_for(lambda done: append(respond=done))).results[0]
        else:
            entry = messages.ProduceRequestPartitionProduceData(index=batch.partition, records=batch.records)
            topic = messages.ProduceRequestTopicProduceData(
                name=batch.topic, topic_id=batch.topic_id, partition_data=[entry]
            )
            request = messages.ProduceRequest(acks=-1, timeout_ms=_TIMEOUT_MS, topic_data=[topic])
            response = yield from wait_for(partial(self._send, leader, request))
            if response is None:
                raise ApiError(ErrorCode.NETWORK_EXCEPTION, f"no response from broker {leader}")
            result = response.responses[0].partition_responses[0]
        if result.error_code:
            raise ApiError(ErrorCode(result.error_code), result.error_message)

    def _report(self, share: SharePartition, problem: str, *, is_loss: bool = False) -> None:
        now_ms, key = share.context.clock.monotonic_ms(), (share.group_id, is_loss)
        if now_ms >= self._logged_ms.get(key, now_ms - _LOG_INTERVAL_MS) + _LOG_INTERVAL_MS:
            self._logged_ms[key] = now_ms
            _log.error("dead letter queue of share group %r: %s", share.group_id, problem)


def _next_letters(share: SharePartition, count: int) -> list[Letter]:
    if share.check() or share.state is None:
        return []
    letters = (
        Letter(offset, one.delivery_count, one.is_rejected)
        for one in share.state.dead_letters
        if not one.origin.is_pending
        for offset in range(one.first, one.last + 1)
    )
    return list(islice(letters, count))


def _sleep(share: SharePartition, delay_ms: int) -> Steps[None]:
    due_ms = share.context.clock.monotonic_ms() + delay_ms
    yield from wait_for(lambda resume: share.context.wheel.add(due_ms, partial(resume, None)))
