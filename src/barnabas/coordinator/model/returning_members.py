"""Keeps a member from before a restore from committing its old position as if it were no member.

aiokafka forgets its member id when that is refused, and commits once more before it rejoins. An empty group
accepts a commit without a member id. After a restore every group is empty, and that position would skip new
records. So a group whose unknown member has just been refused counts as occupied until it rejoins.
"""

from collections import OrderedDict
from typing import Final

from barnabas.base.limits import kept_key

_EXPECTED_MS: Final = 300_000
"""The default of max.poll.interval.ms, which an application may take to give up its partitions."""

_GROUPS_MAX: Final = 10_000


class ReturningMembers:
    """The groups that expect a member back. Times are monotonic."""

    __slots__ = ("_until_ms",)

    def __init__(self) -> None:
        self._until_ms: OrderedDict[str, int] = OrderedDict()

    def expect(self, group_id: str, now_ms: int) -> None:
        key = kept_key(group_id)
        self._until_ms[key] = now_ms + _EXPECTED_MS
        self._until_ms.move_to_end(key)
        if len(self._until_ms) > _GROUPS_MAX:
            self._until_ms.popitem(last=False)

    def has_returned(self, group_id: str) -> None:
        self._until_ms.pop(kept_key(group_id), None)

    def is_expected(self, group_id: str, now_ms: int) -> bool:
        return now_ms < self._until_ms.get(kept_key(group_id), now_ms)
