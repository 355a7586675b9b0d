"""What is known to be wrong with an open log.

A log gets this record with its first damage, so the read and append paths of any other log test one slot for
None. The record stays after a repair, because failed work compares `repairs` to know when to try again.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

WHOLE_LOG = -1, 0
"""The place of a finding that has none."""
HOLE = -1
"""The position of a finding that an empty first segment stands for missing ones."""

FINDINGS_MAX = 1000
"""The scrub finds any further ones again."""


@dataclass(slots=True, kw_only=True)
class LogDamage:
    """The damage of one log. With its defaults it describes a sound log.

    Attributes:
        findings: what is or may be corrupt, by (segment's base offset, position); see WHOLE_LOG and HOLE.
            Change it with `Log.set_findings`.
        corruption: one of the findings about its bytes, or None. Its batches are then verified when read.
        repairs: rises with each repair, after which what failed on the log may try again.
        missing_start: the offsets of first segments that were gone without a deletion, as stored.
        hole_is_final: no replica has what a HOLE lacks, so followers may copy the gap.
        lost_offsets: the ranges of which the last repair found no intact batch.
        hands_over: this replica has handed over, and will again if it is elected. Consumers wait for that.
        epochs_fit: False once the batches contradict the leader epoch cache. It then judges none of them.
        has_corrupt_aborts: a fetch could not load a transaction index, and the repair has not yet reacted.
    """

    findings: Mapping[tuple[int, int], str] = field(default_factory=dict)
    corruption: str | None = None
    repairs: int = 0
    missing_start: range = range(0)
    hole_is_final: bool = False
    lost_offsets: Sequence[range] = ()
    hands_over: bool = False
    epochs_fit: bool = True
    has_corrupt_aborts: bool = False

    @property
    def may_refuse_reads(self) -> bool:
        """Whether a fetch may have to be refused, so that the fast path must not serve the log."""
        return self.corruption is not None or (bool(self.findings) and not self.hole_is_final)

    def hole_end(self) -> int:
        """Return the offset after those that a replica lacks at its start, or 0."""
        return self.missing_start.stop if any(position == HOLE for _, position in self.findings) else 0
