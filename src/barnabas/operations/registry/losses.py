"""Keeps the registry from issuing an id or a version that a lost record of `_schemas` may have held.

A record issues at most one id and one version, each the next in turn. After a loss of N offsets, the next N
ids are therefore skipped, and so are the next N versions of every subject, since the lost subjects are
unknown. The first write after a loss retires the id that follows the skipped ones, with the lost offsets in
place of a guid. That record keeps the ids from being skipped twice, makes earlier releases skip them too, and
outlasts Apache Kafka's compaction, which drops the empty batch that marks the loss.

A restore from a backup is a loss of unknown size at the end of the log. Its size is taken from the broker's
history number, so that two restores of one backup skip different amounts and issue different ids. A new
subject still begins at version 1 after a restore, because references to it name that version.
"""

import re
from typing import Final

from barnabas.operations.registry.limits import ID_MAX
from barnabas.operations.registry.model import Version
from barnabas.operations.registry.records import Retire

_LOST: Final = re.compile(r"lost offsets ([0-9]{1,19})-([0-9]{1,19})")
_RESTORE: Final = re.compile(r"history ([0-9]{1,10}) from offset ([0-9]{1,18})")

_SKIPPED_MIN: Final = 100_000
"""More schemas than a registry can hold."""

_SKIPPED_PER_SECOND: Final = 1000
_SKIPPED_RANGE: Final = 4_000_000
"""The ids last for about a thousand restores in a row."""


class Losses:
    """The lost ranges of `_schemas`. Writers replace its sets, so that readers need no lock.

    Args:
        history: the broker's history number; 0 if it was never restored.
    """

    def __init__(self, history: int = 0) -> None:
        self._unrecorded_history = history
        self._found: frozenset[range] = frozenset()
        self._recorded: frozenset[range] = frozenset()
        self._restores: frozenset[range] = frozenset()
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
        elif found := _RESTORE.fullmatch(retire.guid):
            lost = range(int(found[2]), int(found[2]) + _skipped_in(int(found[1])))
            self._restores |= {lost}
        else:
            return
        self._recorded |= {lost}
        self._found |= {lost}
        if found.re is _RESTORE and int(found[1]) == self._unrecorded_history:
            self._unrecorded_history = 0

    def stored(self, version: Version, offset: int) -> None:
        """Note the record of a subject's highest version. That of a soft deletion repeats an old number."""
        if not version.deleted:
            self._registered_at[version.subject] = version.version, offset

    def forget(self, subject: str) -> None:
        self._registered_at.pop(subject, None)

    def reservations(self, id_max: int, end_offset: int = 0) -> list[Retire]:
        """Return the changes, to be written at `end_offset`, that skip the ids of unrecorded losses."""
        changes = []
        for lost in sorted(self._found - self._recorded, key=lambda one: one.start):
            id_max = min(id_max + len(lost) + 1, ID_MAX)
            changes.append(Retire(id_max, f"lost offsets {lost.start}-{lost[-1]}"))
        if history := self._unrecorded_history:
            id_max = min(id_max + _skipped_in(history), ID_MAX)
            changes.append(Retire(id_max, f"history {history} from offset {end_offset}"))
        return changes

    def skipped_versions(self, subject: str, highest: int) -> int:
        """Return how many versions after `highest` may be lost: one per offset lost since it was stored."""
        if highest == 0:
            return sum(len(lost) for lost in self._found - self._restores)
        number, offset = self._registered_at.get(subject, (0, -1))
        skipped = sum(len(lost) for lost in self._found if number != highest or lost.start > offset)
        return skipped + _skipped_in(self._unrecorded_history)


def _skipped_in(history: int) -> int:
    """Return how many ids and versions the restore that began a history skips."""
    return _SKIPPED_MIN + history * _SKIPPED_PER_SECOND % _SKIPPED_RANGE if history else 0
