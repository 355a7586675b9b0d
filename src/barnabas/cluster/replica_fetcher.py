"""A follower's Fetch: copies partitions from one leader through one incremental session (R9-R12).

A request names only the partitions whose position changed, and a response only those with something new, so
idle partitions cost nothing. A partition that fails leaves the session for a while; the others go on.

Each partition's part of a response is handled on its own, so their waits for the disk or the leader overlap.
The next request waits briefly for them all, and for their syncs. Then it leaves out those that are not ready,
and each rejoins the session when it is.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, NamedTuple

from barnabas.base.errors import ApiError, DecodeError, ErrorCode
from barnabas.base.retries import next_backoff
from barnabas.client.errors import error_name
from barnabas.cluster.channel import Channel, OnResponse
from barnabas.cluster.gap_inquiry import require_real_gap
from barnabas.cluster.peers import Peers
from barnabas.cluster.range_inquiry import fetch_range, list_offset_request
from barnabas.cluster.throttles import ReplicationThrottle
from barnabas.config.settings import Settings
from barnabas.fetch.session import INITIAL_EPOCH, next_session_epoch
from barnabas.metadata.recovery_configs import AcceptedLoss
from barnabas.net.contracts import Timer
from barnabas.protocol import messages as m
from barnabas.protocol.lost_offsets import empty_batch, replaces_lost_records
from barnabas.protocol.record_batch import HEADER_BYTES, crc_matches, parse_header
from barnabas.replica.partition import Partition
from barnabas.replica.replica_manager import ReplicaManager
from barnabas.replica.truncation import restart, truncate
from barnabas.storage.batch_scan import parse_head
from barnabas.storage.log import Log
from barnabas.storage.offset_lookup import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from barnabas.storage.quarantine import quarantine
from barnabas.storage.repair.ranges import require_room
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.system.disk import Buffer
from barnabas.timing.steps import Steps, in_thread, wait_for

_log = logging.getLogger(__name__)

_READY_WAIT_MS: Final = 50
"""How long a request waits for partitions that are not ready. Most syncs end sooner, which saves the two
requests by which a partition leaves and rejoins the session."""

_FIRST_BACKOFF_MS: Final = 10

_METADATA_IN_TRANSIT: Final = (
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.FENCED_LEADER_EPOCH,
    ErrorCode.UNKNOWN_LEADER_EPOCH,
    ErrorCode.UNKNOWN_TOPIC_ID,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.INCONSISTENT_TOPIC_ID,
)
"""Expected while the two brokers are at different metadata offsets."""

Key = tuple[bytes, int]


@dataclass(slots=True, eq=False)
class Following:
    """A follower's fetch state for one partition during one leader epoch.

    Attributes:
        requested: the fetch offset that the leader's session has; -1 when it is not in the session.
        lag: how far the log end offset is below the leader's high watermark.
        awaited_until_ms: it had no lag lately, so until then the leader's high watermark may wait for it.
        is_paused: requests leave it out until `_resume`.
        has_prepared: its last records were dropped for `_prepare_write`, so the next are appended.
        is_restoring: the replica's state is being rebuilt from tiered storage.
        confirmed_gap: the base offset of a batch after a gap, which the leader has confirmed.
        problem: why it does not advance, if that needs an operator's attention.
        failing_since_ms: when the current series of failures began.
        reported_start: the log start offset that the leader's session has.
        is_storing_start: its log start offset is being checkpointed.
        leader_start: the leader's log start offset in its last response.
    """

    partition: Partition
    key: Key
    leader_epoch: int
    requested: int = -1
    lag: int = 0
    awaited_until_ms: int = -1
    backoff_ms: int = 0
    is_paused: bool = False
    has_prepared: bool = False
    is_restoring: bool = False
    has_fetched: bool = False
    problem: str | None = None
    failing_since_ms: int | None = None
    confirmed_gap: int = -1
    leader_start: int = -1
    reported_start: int = -1
    is_storing_start: bool = False


class _DoubtfulGapError(Exception):
    """The first fetched batch follows a gap, and nothing shows yet that the gap is real."""


class _Wakeup(NamedTuple):
    """A watcher of a log that resumes waiting steps."""

    resume: Callable[[None], None]

    def changed(self) -> None:
        self.resume(None)


class ReplicaFetcher:
    """Replicates partitions from one leader: fetches, appends, and truncates logs that diverge.

    Args:
        accepts_loss: whether any committed records of a partition may be truncated (R21).
        accepted_loss: if not, the specific loss that an operator has accepted, or None.

    Attributes:
        following: the fetch states, by topic id and partition.
        failure: why whole requests fail, once a retry has failed too.
    """

    def __init__(
        self,
        leader_id: int,
        peers: Peers,
        replicas: ReplicaManager,
        settings: Settings,
        *,
        broker_epoch: int,
        count_bytes: Callable[[Partition, int], None],
        throttle: ReplicationThrottle,
        accepts_loss: Callable[[Partition], bool] = lambda _: False,
        accepted_loss: Callable[[Partition], AcceptedLoss | None] = lambda _: None,
    ) -> None:
        self.following: dict[Key, Following] = {}
        self.failure: str | None = None
        self._leader_id = leader_id
        self._peers = peers
        self._throttle = throttle
        self._accepts_loss = accepts_loss
        self._accepted_loss = accepted_loss
        self._replicas = replicas
        self._settings = settings
        self._count_bytes = count_bytes
        self._call_later = peers.connector.call_later
        # Waiting for a slow response would keep the in-sync partitions beside a backlog from fetching for
        # longer than replica.lag.time.max.ms. After timeouts, the leader sends smaller ones instead (F47).
        connector = replace(peers.connector, waits_while_moving=False)
        self._channel = Channel(connector, f"broker-{replicas.local_id}-fetcher")
        self._request = m.FetchRequest(
            replica_state=m.FetchRequestReplicaState(
                replica_id=replicas.local_id, replica_epoch=broker_epoch
            ),
            min_bytes=settings.integer("replica.fetch.min.bytes"),
            max_bytes=settings.integer("replica.fetch.response.max.bytes"),
            session_epoch=INITIAL_EPOCH,
        )
        self._max_wait_ms = settings.integer("replica.fetch.wait.max.ms")
        self._partition_max_bytes = settings.integer("replica.fetch.max.bytes")
        self._timeout_ms = settings.integer("replica.socket.timeout.ms")
        self._lag_max_ms = settings.integer("replica.lag.time.max.ms")
        self._changed: dict[Key, None] = {}  # to be named or forgotten by the next request
        self._is_running = False
        self._backoff_ms = 0
        self._needs_full_fetch = False
        self._busy: set[Following] = set()  # their work waits for the disk or the leader
        self._ready_wait: Timer | None = None
        self._ready_deadline_ms = 0

    def add(self, partition: Partition) -> None:
        """Follow a partition in its current leader epoch."""
        key = partition.topic_id, partition.partition
        known = self.following.get(key)
        if known is None or known.leader_epoch != partition.leader_epoch:
            one = self.following[key] = Following(partition, key, partition.leader_epoch)
            partition.is_stuck = lambda: one.problem is not None
            self._resume(one)

    def remove(self, partition: Partition) -> None:
        """Stop following a partition; what is in flight for it is discarded."""
        key = partition.topic_id, partition.partition
        del self.following[key]
        partition.is_stuck = None
        self._changed[key] = None

    def close(self) -> None:
        self.following.clear()
        self._channel.close()

    def _resume(self, one: Following) -> None:
        one.is_paused = False
        self._changed[one.key] = None
        if not self._is_running:
            self._is_running = True
            self._call_later(0, self._fetch)
        else:
            self.changed()
            self._end_parked_fetch()

    def _end_parked_fetch(self) -> None:
        """Any request completes a fetch that is parked on a Barnabas leader (F33)."""
        if self._channel.in_flight == 1:
            self._send(m.MetadataRequest(topics=[]), lambda _: None)

    def _send(self, request: m.Message, on_response: OnResponse) -> None:
        address = self._peers.address(self._leader_id)
        if address is None:
            self._channel.failure = f"it has no listener {self._peers.connector.listener}"
            self._call_later(0, partial(on_response, None))
        else:
            self._channel.send(address, request, on_response, self._timeout_ms)

    # Requests

    def _fetch(self) -> None:
        request, following = self._request, self.following
        if self._needs_full_fetch:
            self._needs_full_fetch, request.session_epoch = False, INITIAL_EPOCH
        is_full = request.session_epoch == INITIAL_EPOCH
        if is_full:
            # Those that advanced go last, so that all get a share of the byte limit without a session too.
            for key in self._changed:
                if key in following:
                    following[key] = following.pop(key)
        named, forgotten, unstored = defaultdict(list), defaultdict(list), []
        for key in following if is_full else self._changed:
            one = following.get(key)
            if one is not None and not one.is_paused and not self._is_ready(one):
                if self._wait_until_ready(one):
                    return
                self._pause_until_ready(one)
            if one is None or one.is_paused or (one.lag and self._pause_if_throttled(one)):
                if not is_full:
                    forgotten[key[0]].append(key[1])
                continue
            log = one.partition.log
            one.requested, one.reported_start = log.log_end_offset, one.partition.stored_log_start()
            if one.reported_start < log.log_start_offset and not one.is_storing_start:
                unstored.append(one)
            named[key[0]].append(
                m.FetchRequestFetchPartition(
                    partition=key[1],
                    current_leader_epoch=one.leader_epoch,
                    fetch_offset=one.requested,
                    last_fetched_epoch=log.leader_epochs.latest_epoch,
                    log_start_offset=one.reported_start,
                    partition_max_bytes=self._partition_max_bytes,
                )
            )
        if all(one.is_paused for one in following.values()):
            self._is_running = False
            return
        self._changed = {}
        request.topics = [m.FetchRequestFetchTopic(topic_id=t, partitions=p) for t, p in named.items()]
        request.forgotten_topics_data = [
            m.FetchRequestForgottenTopic(topic_id=t, partitions=p) for t, p in forgotten.items()
        ]
        # Busy partitions' requests queue behind this one, and on a Kafka leader nothing ends it early.
        request.max_wait_ms = min(self._max_wait_ms, _READY_WAIT_MS) if self._busy else self._max_wait_ms
        self._send(request, self._received)
        if unstored:
            self._store_starts(unstored)

    def _store_starts(self, partitions: list[Following]) -> None:
        """Confirm a purge only once a crash cannot undo it, because this replica may lead next (R17)."""

        def done() -> None:
            for one in partitions:
                one.is_storing_start = False
                self._changed[one.key] = None
            self._end_parked_fetch()  # it has the old starts, and a purge waits for the new ones

        for one in partitions:
            one.is_storing_start = True
        self._replicas.store_log_starts([one.partition for one in partitions], done)

    def _is_ready(self, one: Following) -> bool:
        """Whether a request may name a partition: its fetch offset must acknowledge only synced records."""
        return one not in self._busy and one.partition.log.durability.held is None

    def _wait_until_ready(self, one: Following) -> bool:
        """Postpone the request for a partition that is not ready; return False if it has waited enough."""
        wait_ms = self._ready_deadline_ms - self._replicas.clock.monotonic_ms()
        if wait_ms <= 0:
            return False
        one.partition.log.watch.add(self)
        self._ready_wait = self._call_later(wait_ms, self.changed)
        return True

    def changed(self) -> None:
        """Try the request again, if it waits for a partition that is not ready."""
        if (timer := self._ready_wait) is not None:
            self._ready_wait = None
            timer.cancel()
            self._call_later(0, self._fetch)

    def _pause_until_ready(self, one: Following) -> None:
        one.is_paused = True
        if one not in self._busy:
            self._start(one, self._wait_for_sync(one))

    def _wait_for_sync(self, one: Following) -> Steps[None]:
        log = one.partition.log
        while log.durability.held is not None and self.following.get(one.key) is one:
            yield from wait_for(lambda resume: log.watch.add(_Wakeup(resume)))

    def _pause_if_throttled(self, one: Following) -> bool:
        wait_ms = self._throttle.wait_ms(one.partition, self._replicas.local_id)
        if wait_ms and self._replicas.clock.monotonic_ms() > one.awaited_until_ms:
            one.is_paused, one.requested = True, -1
            self._call_later(wait_ms, partial(self._resume, one))
        return one.is_paused

    def _next_backoff_ms(self, backoff_ms: int) -> int:
        return next_backoff(backoff_ms, _FIRST_BACKOFF_MS, self._settings.integer("replica.fetch.backoff.ms"))

    # Responses

    def _received(self, response: Any) -> None:
        request = self._request
        if response is None or response.error_code:
            why = self._channel.failure if response is None else error_name(response.error_code)
            if self._backoff_ms == _FIRST_BACKOFF_MS and self.following:  # when the first retry fails too
                _log.warning(
                    "cannot fetch from broker %d: %s; retrying; if this lasts, check that broker and its "
                    "advertised.listeners",
                    self._leader_id,
                    why,
                )
            self.failure = why if self._backoff_ms else None
            stuck = [one for one in self.following.values() if self._keeps_failing(one) and not one.problem]
            for one in stuck:
                one.problem = why
            if stuck:
                _log.error(
                    "%d partitions cannot be replicated from broker %d: %s; check that broker",
                    len(stuck),
                    self._leader_id,
                    why,
                )
            request.session_epoch = INITIAL_EPOCH
            self._backoff_ms = self._next_backoff_ms(self._backoff_ms)
            self._call_later(self._backoff_ms, self._fetch)
            return
        self._backoff_ms, self.failure = 0, None
        request.session_id = response.session_id
        request.session_epoch = (
            next_session_epoch(request.session_epoch) if response.session_id else INITIAL_EPOCH
        )
        self._replicas.steps.run(self._process(response))

    def _process(self, response: m.FetchResponse) -> Steps[None]:
        for topic in response.responses:
            for data in topic.partitions:
                one = self.following.get((topic.topic_id, data.partition_index))
                if one is None or one in self._busy:
                    continue
                if one.requested != one.partition.log.log_end_offset:
                    # The session would never repeat the high watermark that is discarded here.
                    self._needs_full_fetch = True
                    continue
                self._start(one, self._handle(one, data))
                yield None
        self._ready_deadline_ms = self._replicas.clock.monotonic_ms() + _READY_WAIT_MS
        self._fetch()

    def _start(self, one: Following, work: Steps[None]) -> None:
        """Run work on a partition without waiting for it. Most work ends before this returns."""
        self._busy.add(one)
        self._replicas.steps.run(self._run(one, work))
        if one in self._busy:
            self._changed[one.key] = None

    def _run(self, one: Following, work: Steps[None]) -> Steps[None]:
        try:
            yield from work
        except Exception as error:
            self._pause(one, error)
            self._call_later(one.backoff_ms, partial(self._resume, one))
        else:
            if one.is_paused:
                self._resume(one)
        finally:
            self._busy.remove(one)
        self.changed()

    def _handle(self, one: Following, data: Any) -> Steps[None]:
        """Act on one partition's part of a response."""
        log = one.partition.log
        if data.error_code:
            yield from self._recover(one, data.error_code)
        elif (diverging := data.diverging_epoch).end_offset >= 0:
            offset = one.partition.divergence(diverging.epoch, diverging.end_offset)
            yield from self._truncate(one, offset, diverging.end_offset)
        elif data.records and not (one.has_prepared or _is_writable(log)):
            # They are fetched again. Kept, they would add up over all partitions that wait for a slow disk.
            data.records = None
            yield from self._prepare_write(one)
            one.has_prepared = True  # if it has failed, the append reports why
            self._changed[one.key] = None
        else:
            one.has_prepared = False
            if (start := _earlier_start(one.partition, data.records)) is not None:
                data.records = bytes(data.records)  # a view would keep the whole response in memory
                yield from self._restart(one, start)
            data.records = _rest_of_dropped(log, data.records) or data.records
            try:
                self._apply(one, data)
            except _DoubtfulGapError:
                yield from self._confirm_gap(one, data)

    def _prepare_write(self, one: Following) -> Steps[None]:
        """Sync the topic id and any truncation, so that an append is quick.

        Raises:
            ApiError: NOT_LEADER_OR_FOLLOWER if the partition has changed meanwhile.
        """
        log, logs = one.partition.log, self._replicas.logs

        def is_wanted() -> bool:
            return self.following.get(one.key) is one

        if not log.topic_id_durable:
            yield from wait_for(partial(logs.store_topic_id, log))
        if log.durability.is_cut_unsynced and is_wanted():
            yield from wait_for(partial(logs.sync_cut, log))
        if not is_wanted() or log.log_end_offset != one.requested:
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def _apply(self, one: Following, data: Any) -> None:
        partition = one.partition
        log = partition.log
        if data.log_start_offset > one.leader_start:
            # A repair needs a stopped broker, so a rise within one leader epoch is a purge or retention.
            if one.leader_start >= 0:
                log.proven_start = max(log.proven_start, data.log_start_offset)
            one.leader_start = data.log_start_offset
        if log.directory.is_full:  # the append is refused, but retention must go on
            partition.follow_watermarks(data.high_watermark, data.log_start_offset)
        if data.records:
            size_bytes = self._replicas.grants.append_fetched(partition, data.records)
            if not (
                size_bytes := size_bytes or partition.append_as_follower(_without_doubt(one, data.records))
            ):
                raise ApiError(
                    ErrorCode.UNKNOWN_LEADER_EPOCH, "the next batch is partial or of a later epoch"
                )
            self._count_bytes(partition, size_bytes)
            self._changed[one.key] = None
        if partition.follow_watermarks(data.high_watermark, data.log_start_offset):
            self._replicas.bounds_moved(partition)
        if log.log_start_offset != one.reported_start:  # a purge waits for it
            self._changed[one.key] = None
        one.lag = max(0, data.high_watermark - log.log_end_offset)
        if not one.lag and self._throttle.is_set:
            one.awaited_until_ms = self._replicas.clock.monotonic_ms() + self._lag_max_ms
        one.backoff_ms, one.failing_since_ms, one.problem = 0, None, None
        one.has_fetched = True

    def _confirm_gap(self, one: Following, data: Any) -> Steps[None]:
        """Ask for a batch by the offset that it claims. If that is wrong, the leader returns another (R27).

        Without a clear response, as above the high watermark, the batch is taken as Apache Kafka would.
        Unless the topic is compacted, the leader must also show that it has skipped no batch.
        """
        data.records = claimed = bytes(data.records)
        offset, name = parse_header(claimed).base_offset, (one.partition.topic, one.key[1])
        fetch = partial(fetch_range, self._send, one.key[0], name)
        if not one.partition.log.config.compact:
            yield from require_real_gap(one.partition.log, offset, one.leader_start, fetch)
        try:
            found = yield from fetch(offset, 1)
            is_wrong = len(found) >= HEADER_BYTES and found[:HEADER_BYTES] != claimed[:HEADER_BYTES]
        except ApiError as error:
            is_wrong = error.code in (ErrorCode.OFFSET_OUT_OF_RANGE, ErrorCode.CORRUPT_MESSAGE)
        if is_wrong:
            raise ApiError(
                ErrorCode.CORRUPT_MESSAGE, f"the leader's next batch wrongly claims offset {offset}"
            )
        one.confirmed_gap = offset
        yield from self._prepare_write(one)
        self._apply(one, data)

    def _truncate(self, one: Following, offset: int, leader_end_offset: int) -> Steps[None]:
        """Truncate the log, unless that loses committed records without consent: then only raise (R21)."""
        partition, leader = one.partition, self._leader_id
        # Compaction can remove a whole epoch from the leader, which truncates more but loses nothing.
        lost_from = leader_end_offset if partition.log.config.compact else offset
        lost_from = max(lost_from, partition.log.log_start_offset)
        if _has_records(partition.log, lost_from, partition.high_watermark):
            lost = f"the committed offsets {lost_from} to {partition.high_watermark - 1}"
            if not (self._accepts_loss(partition) or (yield from self._is_accepted(one))):
                raise ApiError(
                    ErrorCode.OFFSET_OUT_OF_RANGE,
                    f"the leader lacks {lost}, so this replica keeps its log; run `barnabas cluster recover`",
                )
            _log.warning("%s: discarding %s, which broker %d lacks", partition.log.name, lost, leader)
        if (partition.topic, partition.partition) in self._replicas.logs.copying:
            yield from _quarantine_from(partition.log, offset)  # its high watermark protects nothing yet
        yield from truncate(
            partition, offset, self._replicas.logs, lambda: self.following.get(one.key) is one
        )
        self._truncated(one)

    def _is_accepted(self, one: Following) -> Steps[bool]:
        """Return whether an operator accepted this data loss, and the leader has lost nothing more since."""
        consent = self._accepted_loss(one.partition)
        if consent is None or consent.leader_epoch > one.leader_epoch:
            return False
        name, own = (one.partition.topic, one.key[1]), self._replicas.local_id
        request = epoch_end_request(name, consent.leader_epoch - 1, one.leader_epoch, own)
        return bool((yield from self._request_from_leader(one, request)).end_offset >= consent.end_offset)

    def _restart(self, one: Following, offset: int) -> Steps[None]:
        def is_wanted() -> bool:
            return self.following.get(one.key) is one

        yield from restart(one.partition, offset, self._replicas.logs, is_wanted)
        if not is_wanted():
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def _truncated(self, one: Following) -> None:
        log = one.partition.log
        if log.log_end_offset != one.requested:
            _log.info(
                "%s: log end offset moved from %d to %d to match broker %d",
                log.name, one.requested, log.log_end_offset, self._leader_id,
            )  # fmt: skip
        self._needs_full_fetch = True  # a full response brings the high watermark again
        self._replicas.bounds_moved(one.partition)

    def _recover(self, one: Following, code: int) -> Steps[None]:
        """Handle OFFSET_OUT_OF_RANGE by truncating or emptying the log, or start a tiered restore (R12).

        Raises:
            ApiError: the fetch must be retried later, also during a restore.
        """
        remote = one.partition.log.remote
        if code == ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE and remote is not None and not one.is_restoring:
            yield from self._prepare_write(one)
            one.is_restoring = True  # not awaited, so that a slow store holds back no other partition
            remote.restore(partial(self._restored, one))
        if code != ErrorCode.OFFSET_OUT_OF_RANGE:
            raise ApiError(ErrorCode(code))
        if (end := (yield from self._leader_offset(one, LATEST_TIMESTAMP))) < one.requested:
            yield from self._truncate(one, end, end)
        elif (start := (yield from self._leader_offset(one, EARLIEST_TIMESTAMP))) > one.requested:
            yield from self._prepare_write(one)
            yield from self._restart(one, start)
            self._truncated(one)
        else:
            raise ApiError(ErrorCode.OFFSET_OUT_OF_RANGE)

    def _restored(self, one: Following, succeeded: bool) -> None:
        one.is_restoring = False
        if succeeded:
            log = one.partition.log
            one.partition.follow_watermarks(log.log_end_offset, log.log_start_offset)

    def _leader_offset(self, one: Following, timestamp: int) -> Steps[int]:
        name, own = (one.partition.topic, one.key[1]), self._replicas.local_id
        request = list_offset_request(name, timestamp, one.leader_epoch, own)
        return int((yield from self._request_from_leader(one, request)).offset)

    def _request_from_leader(self, one: Following, request: m.Message) -> Steps[Any]:
        """Send the leader a request about one partition; return that partition's result or raise ApiError."""
        response = yield from wait_for(partial(self._send, request))
        if response is None or self.following.get(one.key) is not one:
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        found = response.topics[0].partitions[0]
        if found.error_code:
            raise ApiError(ErrorCode(found.error_code))
        return found

    def _keeps_failing(self, one: Following) -> bool:
        """Record a failure; return whether failures have lasted longer than `replica.lag.time.max.ms`."""
        now_ms = self._replicas.clock.monotonic_ms()
        if one.failing_since_ms is None:
            one.failing_since_ms = now_ms
        return now_ms - one.failing_since_ms > self._lag_max_ms

    def _pause(self, one: Following, error: Exception) -> None:
        one.is_paused, one.requested, one.backoff_ms = True, -1, self._next_backoff_ms(one.backoff_ms)
        self._changed[one.key] = None
        code = error.code if isinstance(error, ApiError) else None
        is_normal = code in _METADATA_IN_TRANSIT or one.is_restoring
        if self.following.get(one.key) is not one or (is_normal and not self._keeps_failing(one)):
            return
        if str(error) != one.problem:
            one.problem = str(error)
            _log.error(
                "%s cannot be replicated from broker %d: %s; if this lasts, check both brokers' logs",
                one.partition.log.name, self._leader_id, error,
                exc_info=not isinstance(error, ApiError | OSError),
            )  # fmt: skip


def epoch_end_request(name: tuple[str, int], epoch: int, current_epoch: int, replica_id: int) -> m.Message:
    """Return a follower's request for the offset at which `epoch` ends in its leader's log."""
    partition = m.OffsetForLeaderEpochRequestOffsetForLeaderPartition(
        partition=name[1], current_leader_epoch=current_epoch, leader_epoch=epoch
    )
    topic = m.OffsetForLeaderEpochRequestOffsetForLeaderTopic(topic=name[0], partitions=[partition])
    return m.OffsetForLeaderEpochRequest(replica_id=replica_id, topics=[topic])


def _is_writable(log: Log) -> bool:
    """Whether an append needs no sync first."""
    return log.topic_id_durable and not log.durability.is_cut_unsynced


def _without_doubt(one: Following, records: Buffer) -> Buffer:
    """Return fetched records up to a batch whose base offset, which no CRC covers, may have risen (R27).

    Raises:
        ApiError, _DoubtfulGapError: that is the first batch.
    """
    log, position = one.partition.log, 0
    due, view = log.log_end_offset, memoryview(records)
    while len(view) - position >= HEADER_BYTES and (head := parse_head(view, position, position)):
        end = position + head.size
        if head.base_offset > due and end <= len(view):
            following = int.from_bytes(view[end : end + 8]) if len(view) - end >= HEADER_BYTES else None
            is_wrong = following is not None and following <= head.last_offset
            may_be_skipped = not (position or log.config.compact)
            is_doubtful = (following is None or may_be_skipped) and head.base_offset != one.confirmed_gap
            if position and (is_wrong or is_doubtful):
                return view[:position]
            if is_wrong:
                raise ApiError(
                    ErrorCode.CORRUPT_MESSAGE, f"the batch at offset {head.base_offset} overlaps the next"
                )
            if is_doubtful:
                raise _DoubtfulGapError
        position, due = end, head.last_offset + 1
    return records


def _has_records(log: Log, start: int, end: int) -> bool:
    """Whether a log has batches from `start` up to `end`. Compaction may have left none."""
    if start >= end or not log.config.compact:
        return start < end
    return log.offset_metadata(start)[1:] != log.offset_metadata(end)[1:]


def _quarantine_from(log: Log, offset: int) -> Steps[None]:
    """Keep the records from `offset` on. Raises OSError if there is no room for them."""
    disk = log.directory.disk
    for segment in log.segments.from_floor(offset):
        if (found := segment.find(offset)) is not None:
            require_room(disk, log.path, segment.size - found[0])
            yield from in_thread(partial(quarantine, disk, segment.path(LOG_SUFFIX), found[0], segment.size))


def _earlier_start(partition: Partition, records: Any) -> int | None:
    """Return the first fetched batch's base offset if the local log is empty and starts after it (R12).

    The log must then restart at that offset. Otherwise return None.
    """
    log = partition.log
    if log.log_start_offset == log.log_end_offset and records and len(records) >= HEADER_BYTES:
        base_offset = parse_header(records).base_offset
        if 0 <= base_offset < log.log_start_offset:
            return base_offset
    return None


def _rest_of_dropped(log: Log, records: Any) -> bytes | None:
    """If a log ends within offsets that its leader has given up, return an empty batch for the rest (R10).

    The follower keeps the records that it has of them.
    """
    end = log.log_end_offset
    if not records or len(records) < HEADER_BYTES or int.from_bytes(records[:8]) >= end:
        return None
    try:
        header = parse_header(records)
    except DecodeError:
        return None  # the append refuses it as corrupt
    is_sound = header.size_bytes <= len(records) and crc_matches(records, 0, header)
    if not is_sound or not replaces_lost_records(header) or header.last_offset < end:
        return None
    _log.warning(
        "%s: the leader has given up offsets %d to %d; this replica keeps those below %d and skips the "
        "rest; a backup may still have them",
        log.name, header.base_offset, header.last_offset, end,
    )  # fmt: skip
    epoch = max(header.partition_leader_epoch, log.leader_epochs.latest_epoch)
    return empty_batch(end, header.last_offset, epoch)
