"""Decides what may take the place of a corrupt range, for the running broker, startup and `doctor`. No I/O.

- A batch from anywhere is the lost one if it has the length and the CRC that the range still shows.
- Offsets and a leader epoch identify a batch only on a replica of the same log. A quarantine or a backup can
  have other records there. Replicas also compact independently, so the source must have every record.
- Without a source, a field that its CRC or its neighbours determine is proved, but a flipped bit is a guess.
"""

from collections.abc import Sequence
from typing import NamedTuple

from barnabas.protocol.record_batch import BatchHeader
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.repair.survey import BIT, Damage
from barnabas.storage.verifier import epoch_at

_GUESSED_BYTES_MAX = 64 * 1024
"""Other corruption in a batch of this size passes for one flipped bit once in 8,000 cases."""


class Lost(NamedTuple):
    """What is known about the rest of a range.

    Attributes:
        due, stop: its offsets. The first batch may begin as early as `lowest`.
        epochs: the log's leader epoch cache; empty if it is unknown.
        header: of its first batch, to prove that by its CRC. None proves batches by their offsets.
        is_intact: the CRC in `header` is valid, so its base offset may be what is wrong.
    """

    lowest: int
    due: int
    stop: int
    epochs: Sequence[EpochEntry]
    header: BatchHeader | None = None
    is_intact: bool = False


def proven(lost: Lost, offered: Sequence[BatchHeader], *, is_same_log: bool) -> range:
    """Return the indexes of a source's sound batches that provably begin the range.

    Args:
        is_same_log: the source is a replica of this log, or an operator has chosen it.
    """
    own, lowest, due = lost.header, lost.lowest, lost.due
    for number, other in enumerate(offered):
        fits = lowest <= other.base_offset and other.last_offset < lost.stop and has_epoch(other, lost.epochs)
        if own is not None:
            is_same = (other.batch_length, other.crc) == (own.batch_length, own.crc)
            if fits and is_same and (lost.is_intact or other.base_offset == own.base_offset):
                return range(number, number + 1)
        elif is_same_log and fits and other.base_offset <= due <= other.last_offset and is_whole(other):
            lowest = due = other.next_offset
        else:
            return range(number)
    return range(len(offered) if own is None else 0)


def may_guess(damage: Damage, *, can_ask: bool, has_gaps: bool) -> bool:
    """Whether a broker may apply patches that are not certain. `doctor` applies any, and gives the odds.

    Args:
        can_ask: a replica may have the range.
        has_gaps: the log may have gaps, in which a base offset can be anywhere.
    """
    is_likely = damage.end - damage.position <= _GUESSED_BYTES_MAX if damage.kind == BIT else not has_gaps
    return bool(damage.patches) and is_likely and not can_ask


def is_whole(header: BatchHeader) -> bool:
    """Whether compaction has left a batch all its records."""
    return header.records_count == header.last_offset_delta + 1


def has_epoch(header: BatchHeader, epochs: Sequence[EpochEntry]) -> bool:
    """Whether a batch has the leader epoch that the log's cache gives for its offset."""
    if epochs and header.base_offset < epochs[0].start_offset:
        return header.partition_leader_epoch <= epochs[0].epoch
    return not epochs or header.partition_leader_epoch == epoch_at(epochs, header.base_offset)[0]
