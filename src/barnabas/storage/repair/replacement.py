"""Reads the batches of a corrupt range from other copies of the log, and takes those that `proof.py` accepts.

A source may be corrupt too, also outside its CRCs, so its batches must first pass the verifier.
"""

from collections.abc import Callable, Hashable, Mapping, Sequence
from contextlib import closing
from functools import partial
from os.path import basename

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.storage.batch_repair import header_at
from barnabas.storage.batch_scan import BatchHead, parse_head
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.quarantine import quarantined_in
from barnabas.storage.repair.proof import Lost, proven
from barnabas.storage.repair.survey import Damage, Survey
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.swap_files import OFFSET_DIGITS, is_offset
from barnabas.storage.verifier import Read, Verifier, is_sound, reader_of
from barnabas.system.disk import Disk
from barnabas.timing.steps import Steps, in_thread

Source = Callable[[int, int], Steps[bytes]]
"""Returns what a Fetch of (offset, max bytes) would. Raises ApiError or OSError."""

Batch = tuple[BatchHead, memoryview]
Sink = Callable[[Sequence[Batch]], Steps[None]]

PIECE_BYTES = 4 * 1024 * 1024
QUARANTINE = "the quarantine"
"""The name of the one source that is neither a replica nor an operator's choice."""

_LACKING = (
    ErrorCode.OFFSET_OUT_OF_RANGE, ErrorCode.OFFSET_NOT_AVAILABLE, ErrorCode.CORRUPT_MESSAGE,
    ErrorCode.KAFKA_STORAGE_ERROR,
)  # fmt: skip
"""The errors with which a replica says that it cannot serve an offset."""


class Replacement:
    """Fetches one range. Each method passes batches to a sink, and returns whether they are the whole range.

    Args:
        log_start: no source has the offsets below it, so a replacement begins with the batch that holds it.

    Attributes:
        holders: the sources that were used.
        problems: why each source was of no use where the search failed.
        can_ask: a replica has batches there, or has not said that it lacks them.
    """

    def __init__(
        self,
        damage: Damage,
        sources: Mapping[Hashable, Source],
        epochs: Sequence[EpochEntry],
        log_start: int = 0,
    ) -> None:
        self.holders: set[Hashable] = set()
        self.problems: dict[Hashable, str] = {}
        self.can_ask = False
        self._damage = damage
        self._log_start = log_start
        self._stop = -1 if damage.next_offset is None else damage.next_offset
        self._sources = dict(sources)
        self._epochs = epochs

    def complete(self, sink: Sink, *, may_resize: bool) -> Steps[bool]:
        """Take every record of every offset. `may_resize` says that no compaction has touched the range."""
        damage = self._damage
        due, left = max(damage.first_offset, self._log_start), damage.end - damage.position
        lowest = 0 if due == self._log_start and not damage.end else damage.first_offset
        while due < self._stop and (may_resize or left >= 0):
            wanted = PIECE_BYTES if left <= 0 and may_resize else min(left, PIECE_BYTES)
            if not (
                taken := (yield from self._take(due, wanted, Lost(lowest, due, self._stop, self._epochs)))
            ):
                return False
            yield from sink(taken)
            lowest = due = taken[-1][0].last_offset + 1
            left -= sum(head.size for head, _ in taken)
        return (due == self._stop or self._log_start >= self._stop >= 0) and (may_resize or not left)

    def identical(self, sink: Sink, own: Read) -> Steps[bool]:
        """Take the batches whose lengths and CRCs the range still has. `own` reads its segment."""
        due, position, end = self._damage.first_offset, self._damage.position, self._damage.end
        while position < end:
            content = yield from in_thread(partial(own, position, HEADER_BYTES))
            head = parse_head(content, 0, position) if len(content) == HEADER_BYTES else None
            if head is None or head.size > end - position:
                return False
            is_intact = yield from in_thread(partial(is_sound, own, position, end))
            lost = Lost(due, due, self._stop, self._epochs, header_at(content), is_intact)
            offset = head.base_offset if due <= head.base_offset < self._stop else due
            if not (taken := (yield from self._take(offset, head.size, lost))):
                return False
            yield from sink(taken)
            due, position = taken[0][0].last_offset + 1, position + head.size
        return position > self._damage.position

    def _take(self, offset: int, wanted: int, lost: Lost) -> Steps[list[Batch]]:
        """Return the proven batches of the first source that has any, which then comes first."""
        for name, source in list(self._sources.items()):
            try:
                batches = yield from fetch_sound(source, offset, wanted)
            except (ApiError, OSError) as error:
                self.problems[name] = str(error)
                self.can_ask |= isinstance(error, ApiError) and error.code not in _LACKING
                continue
            taken = proven(lost, [header_at(batch) for _, batch in batches], is_same_log=name != QUARANTINE)
            if taken:
                self._sources = {name: source} | self._sources
                self.holders.add(name)
                return batches[taken.start : taken.stop]
            has_any = bool(batches) and batches[0][0].base_offset < self._stop
            self.problems[name] = "its batches are not provably the same" if has_any else "it has none there"
            self.can_ask |= has_any and name != QUARANTINE
        return []


def fetch_sound(source: Source, offset: int, wanted: int) -> Steps[list[Batch]]:
    """Return a source's sound batches from `offset`, about `wanted` bytes of them. Raises as the source.

    A batch whose base offset has risen looks like the one that was asked for. Only the header after it shows
    that, so a batch counts only with that header, or at the end of the source's segment.
    """
    for _ in range(2):
        records = yield from source(offset, wanted + HEADER_BYTES)
        verifier = Verifier(reader_of(records), len(records))
        batches = [(head, batch) for at, _, batch in verifier.batches() if (head := parse_head(batch, 0, at))]
        following = verifier.head_at(verifier.position)
        is_cut = len(records) >= wanted + HEADER_BYTES and len(records) - verifier.position < HEADER_BYTES
        if is_cut and len(batches) == 1:
            wanted = batches[0][0].size
            continue
        is_contradicted = following is not None and following.base_offset < verifier.next_offset
        return batches[:-1] if is_cut or is_contradicted else batches
    return []


def lacks_range(source: Source, start: int, stop: int) -> Steps[bool]:
    """Whether a source says that its log ends before `stop`, or has no batch from `start` up to there."""
    try:
        yield from source(stop, 1)
        records = yield from source(start, 1)
    except (ApiError, OSError) as error:
        return isinstance(error, ApiError) and error.code is ErrorCode.OFFSET_OUT_OF_RANGE
    return len(records) >= HEADER_BYTES and int.from_bytes(records[:8]) >= stop


class FileSource:
    """A source that reads segments or quarantine files, which may be corrupt themselves."""

    def __init__(self, disk: Disk, paths: Sequence[str]) -> None:
        self._disk = disk
        self._paths = sorted(paths, reverse=True)
        self._reached: dict[str, tuple[int, int]] = {}  # position and offset, so that a file is read once

    def __call__(self, offset: int, max_bytes: int) -> Steps[bytes]:
        return in_thread(partial(self.read, offset, max_bytes))

    def read(self, offset: int, max_bytes: int) -> bytes:
        """Return whole batches from the one with `offset`, if a file has it. Raises OSError."""
        found = (
            self._read(path, offset, max_bytes) for path in self._paths if base_offset_of(path) <= offset
        )
        return next(filter(None, found), b"")

    def _read(self, path: str, offset: int, max_bytes: int) -> bytes:
        position, due = self._reached.get(path, (0, offset + 1))
        position, due = (position, due) if due <= offset else (0, base_offset_of(path))
        taken = bytearray()
        with closing(self._disk.open_readonly(path)) as file:
            verifier = Verifier(file.read_at, file.size(), position=position, next_offset=due)
            survey = Survey(verifier, end_offset=None, has_gaps=True)
            for position, header, batch in survey:
                if verifier.next_offset <= offset:
                    self._reached[path] = verifier.position, verifier.next_offset
                    continue
                is_next = header.base_offset == due if taken else header.base_offset <= offset
                is_guessed = any(
                    one.position == position and not one.is_certain for one in survey.damage[-1:]
                )
                if is_guessed or not is_next or (taken and len(taken) + len(batch) >= max_bytes):
                    break
                taken += batch
                due = verifier.next_offset
        return bytes(taken)


def base_offset_of(segment: str) -> int:
    """Return the offset in the name of a segment's file, or of a quarantine file."""
    return int(basename(segment)[:OFFSET_DIGITS])


def segments_in(disk: Disk, path: str) -> list[str]:
    """Return the paths of a partition's segments in offset order. Raises OSError."""
    names = (name for name in disk.list_dir(path) if name.endswith(LOG_SUFFIX))
    return [f"{path}/{name}" for name in names if is_offset(name.removesuffix(LOG_SUFFIX))]


def quarantined_segments(disk: Disk, path: str) -> list[str]:
    """Return the paths of a partition's quarantine files that were segments, or parts of them."""
    named = ((one, *basename(one).split(".")[:2]) for one in quarantined_in(disk, path))
    return [one for one, stem, suffix in named if is_offset(stem) and f".{suffix}" == LOG_SUFFIX]
