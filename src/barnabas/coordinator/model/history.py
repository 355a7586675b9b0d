"""Who joined and left each group lately, and why, as evidence for `explain group`. It is not stored."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, Literal, NamedTuple

from barnabas.base.limits import KEPT_NAME_CHARS_MAX, kept_key

BYTES_MAX: Final = 16 * 1024 * 1024
"""Of all groups. Those without a change for the longest time are forgotten first."""

CHANGES_MAX: Final = 64
_TOPICS_MAX: Final = 16
_ENTRY_BYTES: Final = 400

Kind = Literal["joined", "rejoined", "left", "removed"]


class MemberChange(NamedTuple):
    """`reason` is the broker's, and `client_reason` the client's own (KIP-800). `at_ms` is steady time."""

    at_ms: int
    kind: Kind
    member_id: str
    client_id: str
    host: str
    rebalance_timeout_ms: int
    reason: str
    client_reason: str


@dataclass(slots=True)
class GroupChanges:
    """A group's last changes, and some topics of its last subscription, which an empty group lacks."""

    changes: list[MemberChange] = field(default_factory=list)
    topics: tuple[str, ...] = ()
    size_bytes: int = 0


class MemberHistory:
    """The membership changes of the groups that one broker coordinates."""

    def __init__(self) -> None:
        self._groups: OrderedDict[str, GroupChanges] = OrderedDict()
        self.size_bytes = 0

    def of(self, group_id: str) -> GroupChanges:
        return self._groups.get(kept_key(group_id)) or GroupChanges()

    def note(self, group_id: str, change: MemberChange, topics: Iterable[str]) -> None:
        key = kept_key(group_id)
        group = self._groups.pop(key, None) or GroupChanges()
        self._groups[key] = group
        change = change._replace(
            member_id=change.member_id[:KEPT_NAME_CHARS_MAX],
            client_id=change.client_id[:KEPT_NAME_CHARS_MAX],
            client_reason=change.client_reason[:KEPT_NAME_CHARS_MAX],
        )
        added = _change_bytes(change) + (0 if group.changes else _ENTRY_BYTES + _text_bytes([key]))
        group.changes.append(change)
        if len(group.changes) > CHANGES_MAX:
            added -= _change_bytes(group.changes.pop(0))
        if names := tuple(name[:KEPT_NAME_CHARS_MAX] for name in islice(topics, _TOPICS_MAX)):
            added += _text_bytes(names) - _text_bytes(group.topics)
            group.topics = names
        group.size_bytes += added
        self.size_bytes += added
        while self.size_bytes > BYTES_MAX:
            self.size_bytes -= self._groups.popitem(last=False)[1].size_bytes


def _text_bytes(texts: Iterable[str]) -> int:
    return sum(64 + len(text) * (1 if text.isascii() else 4) for text in texts)


def _change_bytes(change: MemberChange) -> int:
    return _ENTRY_BYTES + _text_bytes((change.member_id, change.client_id, change.client_reason))
