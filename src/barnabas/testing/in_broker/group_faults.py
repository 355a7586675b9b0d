"""Consumer group faults that span several requests: taking a member's partitions, and withholding records."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.errors import DecodeError, ErrorCode
from barnabas.coordinator.classic.group import ClassicGroup
from barnabas.coordinator.consumer.group import ConsumerGroup
from barnabas.coordinator.model.consumer_protocol import read_assignment
from barnabas.protocol.api_keys import ApiKey
from barnabas.protocol.record_batch import iter_batches, parse_records
from barnabas.testing.odd_batches import part_of
from barnabas.testing.traffic import groups_in, keep, topic_of, topics_in

if TYPE_CHECKING:
    from barnabas.metadata.image import MetadataImage
    from barnabas.net.contracts import ClientConnection
    from barnabas.testing.in_broker.injection import Incoming
    from barnabas.testing.rules import FaultRule

_ANY_GROUP: Final = ""
_MEMBERS_MAX: Final = 10_000
_WITHHELD_MS_MAX: Final = 10_000
"""The longest time for which a fault withholds records from a consumer while it waits for a rebalance.

The rebalance starts at a heartbeat, and the group may never send one. The limit is far above the default
heartbeat.interval.ms.
"""

_ELSEWHERE_WITHHELD_MS: Final = 4_000
"""How long a broker that is not the group's coordinator withholds records from a consumer.

The records should be withheld until the group has rebalanced. The rebalance starts at the consumer's next
heartbeat, which only the coordinator sees. Any other broker has to estimate when that heartbeat has been
sent. So this time is a little longer than the default heartbeat interval.
"""

_WORKING_MS: Final = 1_000
"""How long a fault waits for a consumer to commit the records it received, before interrupting it anyway.

The consumer is then interrupted at its next heartbeat, for example by losing its partitions.
"""

_KILLED_WORKING_MS: Final = 6_000
"""How long a fault that kills a consumer's process first waits for the consumer to commit its offsets.

The time exceeds the default auto.commit.interval.ms, so that an automatic commit comes first.
"""

_UNSEEN_WORKING_MS: Final = 7_000
"""How long a fault on a group's coordinator waits for a consumer's offset commit.

This applies if the coordinator has delivered no records itself. The consumer may be fetching from another
broker. The coordinator then learns only from a commit that the consumer has received records. If no commit
comes in time, the fault interrupts the consumer at its next heartbeat. This wait is longer than the default
auto.commit.interval.ms.
"""

_HEARTBEAT_MS_MAX: Final = 4_000
"""How long records wait for their consumer's next heartbeat. It exceeds the default heartbeat interval."""

_FETCH_MS_MAX: Final = 1_000
"""How long a heartbeat waits for its consumer to fetch the records that were waiting for it."""

_POLLING_MS: Final = 300
"""How long a heartbeat waits after that fetch, so that the client can hand the records to the application."""

_WITH_EPOCHS: Final = (ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.STREAMS_GROUP_HEARTBEAT)
HEARTBEATS: Final = (ApiKey.HEARTBEAT, *_WITH_EPOCHS)
COMMITS: Final = (ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT)


def is_joining_or_leaving(key: int, request: Any) -> bool:
    return key == ApiKey.JOIN_GROUP or (key in _WITH_EPOCHS and request.member_epoch <= 0)


class Replacements:
    """Tracks the group members that a fault has made lose their partitions.

    The broker fails their commits and heartbeats until they rejoin.

    Some faults also need the member to read its records again, which a rejoin does not guarantee. For
    example, franz-go rejoins after a refused commit, but keeps its position. With such a fault, the broker
    keeps failing the member's commits and heartbeats after the rejoin. It stops when the member fetches its
    committed offsets, or when the member rejoins after a failed heartbeat.
    """

    def __init__(self) -> None:
        self._members: dict[tuple[str, str], FaultRule] = {}
        self._has_epochs: dict[tuple[str, str], bool] = {}
        self._to_rewind: dict[tuple[str, str], bool] = {}
        """The members that must re-read their records, each with whether it has rejoined."""

    def add(self, request: Any, rule: FaultRule, *, must_rewind: bool = False) -> None:
        member = request.group_id, request.member_id
        if request.api_key not in COMMITS:
            self._to_rewind.pop(member, None)
        elif must_rewind and member not in self._members:
            keep(self._to_rewind, member, False, _MEMBERS_MAX)
        keep(self._members, member, rule, _MEMBERS_MAX)

    def rule_for(self, key: int, request: Any) -> FaultRule | None:
        """If a fault has taken the partitions of the member that sent a request, return the fault's rule.

        If the request completes the member's rejoin, stop tracking the member and return None.
        """
        if key == ApiKey.OFFSET_FETCH:
            for member, has_joined in list(self._to_rewind.items()):
                if has_joined and member[0] in groups_in(request):
                    del self._to_rewind[member]
                    self._members.pop(member, None)
        if key not in (*COMMITS, *HEARTBEATS, ApiKey.JOIN_GROUP):
            return None
        member = request.group_id, request.member_id
        if key not in COMMITS:
            keep(self._has_epochs, member, key in _WITH_EPOCHS, _MEMBERS_MAX)
        if key == ApiKey.JOIN_GROUP and member in self._to_rewind:
            self._to_rewind[member] = True
            return None
        if is_joining_or_leaving(key, request):
            self._members.pop(member, None)
        return self._members.get(member)

    def take_predecessors(self, key: int, request: Any) -> list[str]:
        """Return the ids of the members to evict when a new member joins their group, and stop tracking them.

        These are the members that lost their partitions to a fault and have not rejoined. Unless they are
        evicted, the join waits for their session timeout. The list is empty for any request but the first
        JoinGroup of a dynamic member.
        """
        if key != ApiKey.JOIN_GROUP or request.member_id or request.group_instance_id:
            return []
        replaced = [member for group, member in self._members if group == request.group_id]
        for member in replaced:
            del self._members[request.group_id, member]
        return replaced

    def error(self, key: int, request: Any) -> ErrorCode:
        if key in _WITH_EPOCHS:
            return ErrorCode.FENCED_MEMBER_EPOCH
        if key == ApiKey.OFFSET_COMMIT and self._has_epochs.get((request.group_id, request.member_id)):
            return ErrorCode.UNKNOWN_MEMBER_ID
        return ErrorCode.ILLEGAL_GENERATION


class ServiceMembers:
    """Tracks the group members of the service under test, to find those whose connection has closed."""

    def __init__(self) -> None:
        self._connections: dict[tuple[str, str], ClientConnection] = {}

    def note(self, incoming: Incoming) -> None:
        request = incoming.request
        if incoming.is_from_service and getattr(request, "member_id", None) and hasattr(request, "group_id"):
            keep(self._connections, (request.group_id, request.member_id), incoming.connection, _MEMBERS_MAX)

    def take_disconnected(self) -> list[tuple[str, str]]:
        gone = [member for member, connection in self._connections.items() if not connection.is_open]
        for member in gone:
            del self._connections[member]
        return gone


class Withholding:
    """Lets consumers fetch `rule.count` records of a topic, and removes the rest from Fetch responses.

    Attributes:
        is_over: the withholding has ended, so consumers get all records.
        limit_ms: the withholding ends by itself this long after the last allowed record was delivered.
        last_key: the key of the last record that was let through.
    """

    def __init__(self, rule: FaultRule, topic: str | None, limit_ms: int) -> None:
        self._rule, self._topic, self.limit_ms = rule, topic, limit_ms
        self._left = rule.count or 0
        self._cut_ms: int | None = None
        self.is_over = rule.hits > 0
        self.last_key: bytes | None = None

    def covers(self, topic: str) -> bool:
        return self._rule.passes(self._topic, topic)

    def cut(self, response: Any, image: MetadataImage, now_ms: int) -> bool:
        """Remove the withheld records from a Fetch response, and return whether there were any."""
        self.is_over |= self._cut_ms is not None and now_ms - self._cut_ms > self.limit_ms
        is_cut = False
        for topic in () if self.is_over else response.responses:
            if not self.covers(topic_of(topic, image)):
                continue
            for one in (one for one in topic.partitions if one.records):
                with suppress(DecodeError):
                    whole, one.records = one.records, self._allowed(one.records)
                    is_cut |= whole != one.records
                if not self._left and self._cut_ms is None:
                    self._cut_ms = now_ms
        return is_cut

    def _allowed(self, records: bytes) -> bytes:
        for position, header in iter_batches(records, allow_partial_tail=True):
            count = 0 if header.is_control else header.records_count
            if first := parse_records(records, position, header)[: self._left] if count else []:
                self.last_key = bytes(first[-1].key or b"")
            if count > self._left or not self._left:
                self._left = 0
                return bytes(records[:position]) + (part_of(header, first, is_stored=True) if first else b"")
            self._left -= count
        return records


class BatchCut(Withholding):
    """Delivers some records of a topic, and withholds the rest until a group has rebalanced.

    The fault triggers the rebalance by failing a heartbeat. A fast test could finish before its consumer
    sends any heartbeat. Withholding some records prevents that, because the test has to wait for them.
    """

    def __init__(self, rule: FaultRule) -> None:
        super().__init__(rule, rule.topic, _ELSEWHERE_WITHHELD_MS)
        self._readers: dict[str, None] = {}
        self._rebalanced: str | None = None
        self._is_coordinator = False

    @property
    def _has_delivered(self) -> bool:
        return self._cut_ms is not None

    def is_reader(self, group: str) -> bool:
        return self._rule.covers_group(group) and (not self._readers or group in self._readers)

    def applies_to(self, key: int, request: Any, image: MetadataImage, node_id: int) -> bool:
        """Return whether the fault must act on a request, and update the fault's state from that request.

        The fault acts on each Fetch for as long as it withholds records. It also fails one request that a
        member sends to its group coordinator, usually a heartbeat. That error triggers the rebalance.
        """
        if self.is_over or key == ApiKey.FETCH:
            return not self.is_over
        if key == ApiKey.OFFSET_FETCH:  # the only request in which every kind of group names its topics
            for group in request.groups or [request]:
                if any(map(self._rule.covers, topics_in(group, image))):
                    keep(self._readers, group.group_id, None)
            return False
        if not self.is_reader(request.group_id):
            return False
        self.limit_ms, self._is_coordinator = _WITHHELD_MS_MAX, True
        if is_joining_or_leaving(key, request):
            self.is_over = request.group_id == self._rebalanced
            return False
        topics = [topic for name, topic in image.topics.items() if self._rule.covers(name)]
        is_read_elsewhere = bool(topics) and not any(
            one.leader == node_id for topic in topics for one in topic.partitions.values()
        )
        if self._rebalanced is not None or not (self._has_delivered or is_read_elsewhere):
            return False
        self._rebalanced = request.group_id
        self._rule.hits += 1
        return True


def _record_count(records: bytes) -> int:
    with suppress(DecodeError):
        batches = iter_batches(records, allow_partial_tail=True)
        return sum(header.records_count for _, header in batches if not header.is_control)
    return 0


def _partitions_of_member(heartbeat: Incoming) -> set[tuple[str, int]] | None:
    """Return the partitions of the member that sent a heartbeat, or None if they are unknown."""
    request, services = heartbeat.request, heartbeat.services
    groups = (shard.groups.get(request.group_id) for shard in services.groups.active_shards())
    group = next((group for group in groups if group is not None), None)
    if isinstance(group, ClassicGroup) and (classic := group.members.get(request.member_id)):
        with suppress(DecodeError):
            topics = read_assignment(classic.assignment).assigned_partitions
            return {(topic.topic, number) for topic in topics for number in topic.partitions}
    if isinstance(group, ConsumerGroup) and (member := group.members.get(request.member_id)):
        return {
            (name, number)
            for name, topic in services.image.topics.items()
            for number in member.assigned.get(topic.topic_id, ())
        }
    return None


class CutAtHeartbeat(BatchCut):
    """Times the delivery, so that the rebalance reaches a consumer that has just received its records.

    A consumer learns of a rebalance only from a heartbeat, which may come seconds after it has finished
    its records. So the fetch that would complete the delivery waits for a heartbeat of a member that owns
    those records. That heartbeat in turn waits until the records are delivered, and is then failed. A fetch
    does not name its group, so each connection gets those last records.

    Some clients send no heartbeat while they fetch. They get the records after `_HEARTBEAT_MS_MAX`, when a
    heartbeat is overdue. Only the group's coordinator sees heartbeats, so other brokers deliver at once.

    Attributes:
        connection_id: that of the response which `cut` gets next.
    """

    def __init__(self, rule: FaultRule) -> None:
        super().__init__(rule)
        self.connection_id = ""
        self._due_ms: int | None = None
        self._interval_began_ms: int | None = None
        self._heartbeat_ms: int | None = None
        self._waiting: set[tuple[str, int]] = set()
        self._last_count = 0
        self._left_by_connection: dict[str, int] = {}

    @property
    def is_rebalance_pending(self) -> bool:
        """Whether records are ready or delivered, and the heartbeat that follows them is yet to be failed."""
        return self._due_ms is not None and self._rebalanced is None and not self.is_over

    def is_from_owner(self, heartbeat: Incoming) -> bool:
        if not self.is_reader(heartbeat.request.group_id):
            return False
        owned = _partitions_of_member(heartbeat)
        return owned is None or not owned.isdisjoint(self._waiting)

    def note_join(self, now_ms: int) -> None:
        self._interval_began_ms = now_ms

    def note_heartbeat(self, now_ms: int) -> None:
        self._heartbeat_ms = now_ms

    def end_heartbeat(self, now_ms: int) -> None:
        """Note that a heartbeat waits no longer. If it has blocked the fetch, that waits for the next one."""
        self._heartbeat_ms, self._interval_began_ms = None, now_ms

    def must_fetch_wait(self, now_ms: int) -> bool:
        if self._due_ms is None or self._heartbeat_ms is not None or self._has_delivered or self.is_over:
            return False
        if now_ms > self._due_ms + _WITHHELD_MS_MAX:
            return False
        if self._rule.group and self._interval_began_ms is None:  # the fetch may be another group's
            return True
        return now_ms < max(self._due_ms, self._interval_began_ms or 0) + _HEARTBEAT_MS_MAX

    def must_heartbeat_wait(self, now_ms: int) -> bool:
        if self._heartbeat_ms is None or not self.must_commit_wait(now_ms):
            return False
        if self._cut_ms is None:
            return now_ms < self._heartbeat_ms + _FETCH_MS_MAX
        return now_ms < self._cut_ms + _POLLING_MS

    def is_heartbeat_overdue(self, now_ms: int) -> bool:
        """Whether the records have just been delivered, although no heartbeat is waiting."""
        if self._cut_ms is None or self._heartbeat_ms is not None:
            return False
        return self.is_rebalance_pending and now_ms < self._cut_ms + _POLLING_MS

    def must_commit_wait(self, now_ms: int) -> bool:
        if self._heartbeat_ms is None or not self.is_rebalance_pending:
            return False
        return now_ms < self._heartbeat_ms + 2 * _FETCH_MS_MAX  # the heartbeat's client may be gone

    def cut(self, response: Any, image: MetadataImage, now_ms: int) -> bool:
        partitions = {
            (name, one.partition_index): one
            for topic in response.responses
            if self.covers(name := topic_of(topic, image))
            for one in topic.partitions
            if one.records
        }
        is_last = 0 < self._left <= sum(_record_count(one.records) for one in partitions.values())
        if is_last and self._due_ms is None and (self._is_coordinator or len(image.brokers) == 1):
            self._due_ms, self._last_count = now_ms, self._left
        if self.must_fetch_wait(now_ms):
            self._waiting.update(partitions)
            for one in partitions.values():
                one.records = b""
            return bool(partitions)
        if not self.is_rebalance_pending:
            return super().cut(response, image, now_ms)
        self._left = allowed = self._left_by_connection.get(self.connection_id, self._last_count)
        is_cut = super().cut(response, image, now_ms)
        if self._left < allowed:
            self._cut_ms = now_ms
            self._waiting.update(partitions)
            keep(self._left_by_connection, self.connection_id, self._left, _MEMBERS_MAX)
        self._left = 0
        return is_cut


class Replay(BatchCut):
    """Makes a consumer read some records twice, by interrupting it before it has committed them.

    The fault lets the consumer fetch the first few records of a topic, and withholds the rest. It then
    interrupts the consumer, for example by making it rejoin its group. That happens at the consumer's next
    offset commit, or at a heartbeat if no commit comes in time.

    On the group's coordinator, the withholding ends when a member has rejoined and fetches its committed
    offsets. Other brokers see neither the rejoin nor the OffsetFetch. They stop withholding when a consumer
    fetches the delivered records a second time.

    A consumer that uses `assign()` is no member, so only a signal can interrupt it. It never rejoins, and the
    withholding ends when its next process fetches the committed offsets.
    """

    def __init__(self, rule: FaultRule) -> None:
        super().__init__(rule)
        self.limit_ms = _WITHHELD_MS_MAX
        self._joined_ms: int | None = None
        self._rejoined: str | None = None
        self._has_member = False
        self._fetch_offsets: dict[tuple[str, int], int] = {}
        self._delivered_from: dict[tuple[str, int], int] = {}

    def cut(self, response: Any, image: MetadataImage, now_ms: int) -> bool:
        is_cut = super().cut(response, image, now_ms)
        for topic in response.responses:
            for partition in topic.partitions:
                place = topic_of(topic, image), partition.partition_index
                if partition.records and place in self._fetch_offsets:
                    self._delivered_from.setdefault(place, self._fetch_offsets[place])
        return is_cut

    def _follow_fetch(self, request: Any, image: MetadataImage) -> None:
        for topic in request.topics:
            name = topic_of(topic, image)
            for partition in topic.partitions if self.covers(name) else ():
                keep(self._fetch_offsets, (name, partition.partition), partition.fetch_offset, _MEMBERS_MAX)
                if partition.fetch_offset == self._delivered_from.get((name, partition.partition)):
                    self.is_over = True

    def applies_to(self, key: int, request: Any, image: MetadataImage, node_id: int) -> bool:
        if is_joining_or_leaving(key, request) and self._rebalanced in (request.group_id, _ANY_GROUP):
            self._rejoined = request.group_id
            return False
        if key == ApiKey.FETCH and self._joined_ms is None:
            self._follow_fetch(request, image)
        if key == ApiKey.OFFSET_FETCH and self._rejoined in groups_in(request):
            self.is_over = True
        if key == ApiKey.OFFSET_FETCH and self._rebalanced is not None and not self._has_member:
            self.is_over |= any(map(self.is_reader, groups_in(request)))
        return super().applies_to(key, request, image, node_id)

    @property
    def _has_delivered(self) -> bool:
        return self.last_key is not None or self._cut_ms is not None

    def is_too_early(self, incoming: Incoming) -> bool:
        key, request = incoming.key, incoming.request
        if key != ApiKey.FETCH and any(map(self._rule.covers_group, incoming.groups)):
            self._joined_ms = self._joined_ms or incoming.now_ms
            self._has_member |= key == ApiKey.JOIN_GROUP or bool(getattr(request, "member_id", ""))
        if key in COMMITS:  # a commit at assignment, as Spring makes, has no records to deliver again
            offsets = (one.committed_offset for topic in request.topics for one in topic.partitions)
            can_interrupt = request.member_id or (self._rule.kind.signal and incoming.is_from_service)
            is_own = can_interrupt and any(map(self._rule.covers, incoming.topics))
            return not (is_own and (self._has_delivered or any(offset > 0 for offset in offsets)))
        if key not in HEARTBEATS or is_joining_or_leaving(key, request):
            return False
        if self._cut_ms is not None:
            working_ms = _KILLED_WORKING_MS if self._rule.kind.signal == "SIGKILL" else _WORKING_MS
            return incoming.now_ms < self._cut_ms + working_ms
        return (
            self._has_delivered or incoming.now_ms < (self._joined_ms or incoming.now_ms) + _UNSEEN_WORKING_MS
        )

    def interrupts_output(self) -> bool:
        """Return whether to interrupt the service now. Call this for each Produce request from the service.

        The result is True at most once: for the first Produce request after the service has received records.
        A True result also adds one to the fault rule's `hits`.
        """
        if self.is_over or self._rebalanced is not None or not self._has_delivered:
            return False
        self._rebalanced = _ANY_GROUP
        self._rule.hits += 1
        return True
