"""Says which lines of its input `produce` has stored, after the broker refused one or went away. No I/O."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby

from barnabas.client.producer import PendingBatch


def delivery_report(
    unacknowledged: Sequence[PendingBatch], last_number: int, unit: str, *, has_acks: bool = True
) -> Iterator[str]:
    """Yield sentences that together give the outcome of every line.

    Batches of several partitions are in flight at once, so later lines can be stored although one is not.

    Args:
        unacknowledged: the batches that are left, tagged with the numbers of their lines.
        last_number: the last line that was given to the producer.
        unit: "line" or "record".
        has_acks: False with `--acks 0`, where no line is known to be stored.
    """
    left = {tag: batch.may_be_stored for batch in unacknowledged for tag in batch.tags}
    outcome = "were stored" if has_acks else "were sent, but not acknowledged"
    read = range(min(left, default=last_number + 1), last_number + 1)
    stored = [(1, read.start - 1)] if read.start > 1 else []
    stored += _runs(number for number in read if number not in left)
    yield f"{unit}s that {outcome}: {_text(stored) or 'none'}"
    if unknown := _runs(number for number in read if left.get(number)):
        yield f"{unit}s that may have been stored: {_text(unknown)}"
    yield f"no other {unit} was stored"


def _runs(numbers: Iterable[int]) -> list[tuple[int, int]]:
    """Return the first and the last of each run of consecutive numbers."""
    runs = (list(run) for _, run in groupby(enumerate(numbers), lambda pair: pair[1] - pair[0]))
    return [(run[0][1], run[-1][1]) for run in runs]


def _text(runs: Sequence[tuple[int, int]]) -> str:
    return ", ".join(str(first) if first == last else f"{first}-{last}" for first, last in runs)
