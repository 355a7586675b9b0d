"""The errors and throttles that consumers received, and the groups that they asked for, for `explain group`.

A client that is refused, or whose topic is missing, may never join. Then only these requests show it.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from barnabas.base.errors import ErrorCode
from barnabas.base.limits import KEPT_NAME_CHARS_MAX, kept_key
from barnabas.protocol.api_keys import ApiKey

if TYPE_CHECKING:
    from barnabas.handlers.request import NodeContext

ENTRIES_MAX: Final = 2000
"""Of each table. An entry takes under 1 KiB with ordinary names, and 5 KiB with the longest."""

PER_REQUEST_MAX: Final = 64
THROTTLED: Final = "THROTTLED"

MEMBER_APIS: Final = frozenset(
    (
        ApiKey.OFFSET_COMMIT, ApiKey.OFFSET_FETCH, ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP,
        ApiKey.TXN_OFFSET_COMMIT, ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.STREAMS_GROUP_HEARTBEAT,
        ApiKey.SHARE_GROUP_HEARTBEAT, ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE,
    )
)  # fmt: skip
"""The APIs whose requests have a `group_id`, and whose responses are checked for errors."""

_PARTITIONS_MAX: Final = 16
_STREAK_GAP_MS: Final = 60_000


class Source(NamedTuple):
    """Who sent a request. `group` is empty if the request names none."""

    connection: str
    client_id: str
    host: str
    group: str


@dataclass(slots=True)
class Streak:
    """Repetitions without a long gap. Times are monotonic.

    Attributes:
        last_ms: for a throttle, when it ends.
        offsets: partition -> fetch offset or -1, of the first few partitions.
        has_more: whether further partitions had the error.
    """

    first_ms: int
    last_ms: int = -1
    count: int = 0
    offsets: dict[int, int] = field(default_factory=dict)
    has_more: bool = False


class Refusals:
    """The latest refusals and coordinator lookups of one broker.

    Attributes:
        errors: by source, API key, error name and topic.
    """

    def __init__(self) -> None:
        self.errors: OrderedDict[tuple[Source, int, str, str], Streak] = OrderedDict()
        self.lookups: OrderedDict[Source, Streak] = OrderedDict()

    def note_lookup(self, context: NodeContext, group_id: str) -> None:
        _extend(self.lookups, _source(context, group_id), context.received_us // 1000)

    def note_throttle(self, context: NodeContext, throttle_ms: int) -> None:
        if context.spec.key == ApiKey.FETCH or context.spec.key in MEMBER_APIS:
            key = (_source(context, getattr(context, "group_id", "")), context.spec.key, THROTTLED, "")
            _extend(self.errors, key, context.received_us // 1000).last_ms += throttle_ms

    def note(
        self,
        context: NodeContext,
        code: int,
        *,
        group_id: str | None = "",
        topic: str = "",
        partition: int = -1,
        offset: int = -1,
    ) -> None:
        """Note one error. The partitions of a request count once."""
        key = (
            _source(context, group_id),
            context.spec.key,
            ErrorCode(code).name,
            topic[:KEPT_NAME_CHARS_MAX],
        )
        streak = _extend(self.errors, key, context.received_us // 1000)
        if len(streak.offsets) == _PARTITIONS_MAX and partition not in streak.offsets:
            streak.has_more = True
        elif partition >= 0:
            streak.offsets[partition] = offset

    def note_response(self, context: NodeContext, response: Any) -> None:
        """Note the errors in a response of one of MEMBER_APIS, or of Fetch."""
        if context.served.is_commit:  # the most frequent by far
            for topic in response.topics:
                for partition in topic.partitions:
                    if partition.error_code:
                        self._note_errors(context, response)
                        return
        else:
            for result in getattr(response, "groups", ())[:1] or (response,):
                self._note_errors(context, result)

    def _note_errors(self, context: NodeContext, result: Any) -> None:
        group_id = getattr(result, "group_id", None) or getattr(context, "group_id", "")
        code = getattr(result, "error_code", 0)
        if code and code != ErrorCode.MEMBER_ID_REQUIRED:
            self.note(context, code, group_id=group_id)
        topics = getattr(result, "topics", None) or getattr(result, "responses", None)
        if code or not topics:
            return
        failed = (
            (topic, partition.partition_index, error)
            for topic in topics
            for partition in topic.partitions
            if (error := partition.error_code or getattr(partition, "acknowledge_error_code", 0))
        )
        for topic, number, code in islice(failed, PER_REQUEST_MAX):
            known = context.services.image.topics_by_id.get(getattr(topic, "topic_id", b""))
            name = known.name if known else getattr(topic, "name", "") or getattr(topic, "topic", "")
            self.note(context, code, group_id=group_id, topic=name, partition=number)


def _source(context: NodeContext, group_id: str | None) -> Source:
    connection = context.connection
    client_id = context.client_id[:KEPT_NAME_CHARS_MAX]
    return Source(connection.id, client_id, connection.peer_host, kept_key(group_id or ""))


def _extend(table: OrderedDict[Any, Streak], key: object, now_ms: int) -> Streak:
    streak = table.pop(key, None)
    if streak is None or now_ms - streak.last_ms > _STREAK_GAP_MS:
        streak = Streak(now_ms)
    if now_ms != streak.last_ms:
        streak.count += 1
    streak.last_ms = now_ms
    table[key] = streak
    if len(table) > ENTRIES_MAX:
        table.popitem(last=False)
    return streak
