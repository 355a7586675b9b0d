"""Writes rejected and exhausted records to their group's dead letter queue (KIP-1191).

A record is first stored as ARCHIVING, then produced with acks=all, and only then stored as ARCHIVED. After a
crash in between it is produced again. Each share partition with such records has one task. What it does after
a failure depends on what could change the result:

    the queue refuses the batch       send fewer letters, and then one without its copy
    any other failure of the queue    retry for as long as the group names it
    the record cannot be read         retry for a minute, then send letters without their copies

Under `compatibility.strict`, records are archived without a letter unless the failure is a passing one.
"""

import logging
from collections import Counter, defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.retries import is_passing, next_backoff
from barnabas.config.definitions import TOPIC
from barnabas.config.group_checks import DEAD_LETTER_TOPIC
from barnabas.controller.source import MetadataSource
from barnabas.controller.topic_changes import TopicCreation
from barnabas.fetch.service import FetchService
from barnabas.fetch.share.dead_letter_batch import BATCH_BYTES, Letter, build_letters
from barnabas.fetch.share.partition import Send, SharePartition
from barnabas.metadata.image import ConfigResourceType
from barnabas.metadata.topic_names import DEAD_LETTER_PREFIX, dead_letter_name_problem
from barnabas.protocol import messages
from barnabas.replica.fetch import FetchIsolation, FetchParams, FetchPartition
from barnabas.replica.produce import AppendPartition
from barnabas.storage.remote_tier import REMOTE_SEGMENT
from barnabas.system.file_load import ColdReadError
from barnabas.timing.steps import Steps, in_thread, wait_for

_log = logging.getLogger(__name__)

_ENABLE: Final = "errors.deadletterqueue.group.enable"
_RECORDS_MAX: Final = 1000
_WRITES_PER_QUEUE_MAX: Final = 4
"""Limits memory, and leaves connections to the queue's leader free for other queues."""

_GRACE_MS: Final = 60_000
"""How long letters wait for the copies of records that cannot be read."""

_TIMEOUT_MS: Final = 15_000
_POLL_MS: Final = 50
_BACKOFF_MS_MAX: Final = 2000
_LOG_INTERVAL_MS: Final = 60_000
_BATCH_REFUSED: Final = (
    ErrorCode.MESSAGE_TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE,
    ErrorCode.INVALID_RECORD,
    ErrorCode.INVALID_TIMESTAMP,
    ErrorCode.CORRUPT_MESSAGE,
)


@dataclass(slots=True)
class _Turns:
    """The tasks that write to one queue. `count` includes those that are `waiting` for another to finish."""

    count: int = 0
    waiting: deque[Callable[[None], None]] = field(default_factory=deque)


@dataclass(slots=True)
class _Fit:
    """How to build letters after a refusal. The queue's leader may have other defaults than this broker.

    Attributes:
        bare_offset: the record whose copy the queue has refused.
        unreadable_ms: the time at which reading the source began to fail.
    """

    records_max: int = _RECORDS_MAX
    bare_offset: int = -1
    needs_keys: bool = False
    unreadable_ms: int | None = None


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
        self._prefix = str(brokers.value(DEAD_LETTER_PREFIX)[0] or "")
        self._may_create = bool(brokers.value("errors.deadletterqueue.auto.create.topics.enable")[0])
        self._logged_ms.clear()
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
                share.queue_error = str(error)
            except Exception:
                _log.exception(
                    "internal error while archiving dead letters of share group %r; please report this",
                    share.group_id,
                )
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
                backoff_ms = next_backoff(backoff_ms, _POLL_MS, _BACKOFF_MS_MAX)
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
                raise ApiError(ErrorCode.INVALID_CONFIG, refusal)
            self._give_up(share, letters, refusal)
            return
        is_bare = letters[0].offset == fit.bare_offset
        letters = letters[:1] if is_bare else letters
        source = b""
        if deleted := [one for one in letters if one.offset < share.partition.log.log_start_offset]:
            letters = deleted
        elif config.dead_letter_copies and not is_bare:
            source = yield from self._read_or_skip(share, letters[0].offset, fit)
        try:
            is_adapted = yield from self._write(share, topic, letters, source, fit)
        except Exception as raised:
            if isinstance(raised, ApiError):
                error = raised
            else:
                _log.exception(
                    "internal error while writing to a dead letter queue of share group %r; please report "
                    "this",
                    share.group_id,
                )
                error = ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
            if is_passing(error.code) or not config.is_strict:
                raise error from None
            self._give_up(share, letters, f"{topic} cannot be written ({error})")
            return
        if is_adapted:
            yield from self._advance(share, topic, fit)

    def _give_up(self, share: SharePartition, letters: list[Letter], why: str) -> None:
        if share.check():
            return
        where = f"offset {letters[0].offset} of {share.partition.topic}-{share.partition.partition}"
        self._report(
            share, f"{why}, so records are archived without a dead letter, from {where}", is_loss=True
        )
        self._counts[share.group_id]["dropped"] += len(letters)
        share.archive([letter.offset for letter in letters])

    def _refusal(self, topic: str) -> str | None:
        """Return why a topic may not be a dead letter queue, or None if it may."""
        if not topic:
            return f"{DEAD_LETTER_TOPIC} is no longer set"
        if refusal := dead_letter_name_problem(topic, self._prefix):
            return refusal
        if topic in self._image.topics:
            enabled = self._image.config(ConfigResourceType.TOPIC, topic).get(_ENABLE, "false")
            return None if TOPIC.parse(_ENABLE, enabled) else f"{topic} lacks {_ENABLE}=true"
        if not self._may_create:
            return f"{topic} does not exist; create it with {_ENABLE}=true"
        return None

    def _config(self, topic: str, name: str, broker_name: str) -> str:
        own = self._image.config(ConfigResourceType.TOPIC, topic).get(name)
        return own or str(self._controller.broker_configs().value(broker_name)[0])

    def _write(
        self, share: SharePartition, topic: str, letters: list[Letter], source: bytes, fit: _Fit
    ) -> Steps[bool]:
        """Produce one batch with the first of `letters` and archive them.

        Returns:
            True if the queue refused the batch, and `fit` is adapted for another attempt.
        Raises:
            ApiError: no other batch would do better.
        """
        if topic not in self._image.topics:
            configs = {_ENABLE: "true", "message.timestamp.type": "CreateTime"}
            (created,) = self._controller.create_topics([TopicCreation(name=topic, configs=configs)])
            if created.error:  # a remote controller's refusal looks like a creation that is under way
                why = created.message or "it is still being created"
                raise ApiError(ErrorCode.INVALID_CONFIG, f"{topic} does not exist: {why}")
        queue, partition = self._image.topics[topic], share.partition
        number = partition.partition % len(queue.partitions)
        leader = queue.partitions[number].leader
        if leader < 0:
            raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE)
        is_compacted = "compact" in self._config(topic, "cleanup.policy", "log.cleanup.policy")
        may_add_keys = not share.context.config_of(share.group_id).is_strict
        needs_keys = may_add_keys and (is_compacted or fit.needs_keys)
        batch, count = yield from in_thread(
            partial(
                build_letters,
                (partition.topic, partition.partition, share.group_id),
                letters,
                source,
                bytes_max=int(self._config(topic, "max.message.bytes", "message.max.bytes")),
                now_ms=share.context.clock.wall_ms(),
                needs_keys=needs_keys,
            )
        )
        if share.check():
            return False
        counts = self._counts[share.group_id]
        counts["requests"] += 1
        try:
            yield from self._produce(share, leader, AppendPartition(topic, queue.topic_id, number, batch))
        except ApiError as error:
            counts["failures"] += 1
            if error.code not in _BATCH_REFUSED:
                raise
            if error.code is ErrorCode.INVALID_RECORD and may_add_keys and not needs_keys:
                fit.needs_keys = True
            elif count > 1:
                fit.records_max = count // 2
            elif source:
                fit.bare_offset = letters[0].offset
            elif share.context.config_of(share.group_id).is_strict:
                self._give_up(share, letters[:1], f"{topic} refuses the letter ({error})")
                return False
            else:
                fit.bare_offset, fit.records_max = -1, _RECORDS_MAX  # a corrected queue may take it all
                raise ApiError(error.code, f"{topic} refuses the letter") from None
            return True
        counts["written"] += count
        share.archive([letter.offset for letter in letters[:count]])
        return False

    def _read_or_skip(self, share: SharePartition, offset: int, fit: _Fit) -> Steps[bytes]:
        """As `_read`, but return nothing once reading has failed for a minute."""
        try:
            source = yield from self._read(share, offset)
        except (ApiError, OSError) as error:
            now_ms = share.context.clock.monotonic_ms()
            if fit.unreadable_ms is None:
                fit.unreadable_ms = now_ms
            if now_ms >= fit.unreadable_ms + _GRACE_MS:
                self._report(share, f"letters go without their copies: {error}", is_loss=True)
                return b""
            if isinstance(error, ApiError):
                raise
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"cannot read the record: {error}") from error
        fit.unreadable_ms = None
        return source

    def _read(self, share: SharePartition, offset: int) -> Steps[bytes]:
        """Return the source's batches from `offset` on, from either tier; empty if there are none."""
        partition = share.partition
        params = FetchParams(0, 1, BATCH_BYTES, FetchIsolation.HIGH_WATERMARK)
        request = FetchPartition(
            partition.topic, partition.topic_id, partition.partition, offset, BATCH_BYTES
        )
        deadline_ms = share.context.clock.monotonic_ms() + _TIMEOUT_MS
        reader = self._fetches.reader
        attempt = reader.first_attempt()
        while True:
            try:
                (result,), _, _ = reader.read(
                    params, (request,), attempt=attempt, is_first=True, counted=False
                )
            except ColdReadError as cold:
                attempt.deferrals_left -= 1
                yield from share.context.replicas.disk_waits.wait(cold, None)
                continue
            if result.error_code not in (ErrorCode.NONE, ErrorCode.CORRUPT_MESSAGE):
                raise ApiError(result.error_code, "cannot read the record")
            if result.records is not None:
                try:
                    return (yield from share.context.replicas.disk_waits.read(result.records))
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
            replicas = share.context.replicas
            queue = replicas.partitions.by_name.get((batch.topic, batch.partition))
            if queue is not None and not queue.log.topic_id_durable:  # the append would sync it on the loop
                yield from wait_for(partial(replicas.logs.store_topic_id, queue.log))
            append = partial(replicas.append, acks=-1, timeout_ms=_TIMEOUT_MS, partitions=[batch])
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
