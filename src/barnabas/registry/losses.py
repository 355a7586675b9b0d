"""Keeps the registry from issuing an id or a version that a lost record of `_schemas` may have held.

A record issues at most one id and one version, each the next in turn. After a loss of N offsets, the next N
ids are therefore skipped, and so are the next N versions of every subject, since the lost subjects are
unknown. The first write after a loss retires the id that follows the skipped ones, with the lost offsets in
place of a guid. That record keeps the ids from being skipped twice, makes earlier releases skip them too, and
outlasts Apache Kafka's compaction, which drops the empty batch that marks the loss.
"""

import re
from typing import Final

from barnabas.registry.limits import ID_MAX
from barnabas.registry.model import Version
from barnabas.registry.records import Retire

_LOST: Final = re.compile(r"lost offsets ([0-9]{1,19})-([0-9]{1,19})")


class Losses:
    """The lost ranges of `_schemas`. Writers replace its sets, so that readers need no lock."""

    def __init__(self) -> None:
        self._found: frozenset[range] = frozenset()
        self._recorded: frozenset[range] = frozenset()
        self._registered_at: dict[str, tuple[int, int]] = {}  # a subject's highest version, and its offset

    def add(self, lost: range) -> bool:
        """Note offsets whose records are lost; return whether they are new."""
        is_new = lost not in self._found
        self._found |= {lost}
        return is_new

    def retired(self, retire: Retire) -> None:
        """Note a retired id, which may be the record of a loss."""
        if found := _LOST.fullmatch(retire.guid):
            lost = range(min(int(found[1]), 2**62), min(int(found[2]), 2**62) + 1)
            self._recorded |= {lost}
            self._found |= {lost}

    def stored(self, version: Version, offset: int) -> None:
        """Note the record of a subject's highest version. That of a soft deletion repeats an old number."""
        if not version.deleted:
            self._registered_at[version.subject] = version.version, offset

    def forget(self, subject: str) -> None:
        self._registered_at.pop(subject, None)

    def reservations(self, id_max: int) -> list[Retire]:
        """Return the changes that skip the ids of the losses that are not recorded yet."""
        changes = []
        for lost in sorted(self._found - self._recorded, key=lambda one: one.start):
            id_max = min(id_max + len(lost) + 1, ID_MAX)
            changes.append(Retire(id_max, f"lost offsets {lost.start}-{lost[-1]}"))
        return changes

    def skipped_versions(self, subject: str, highest: int) -> int:
        """Return how many versions after `highest` may be lost: one per offset lost since it was stored."""
        number, offset = self._registered_at.get(subject, (0, -1))
        return sum(len(lost) for lost in self._found if number != highest or lost.start > offset)
