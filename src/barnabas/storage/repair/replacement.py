"""Takes the batches of a corrupt range from other copies of the log, if they are provably the lost ones.

Replicas compact independently, so a source's batches for the same offsets could bring back a deleted key or
aborted records. There are two proofs. The source has every record of every offset, and the range either has
the same size or was never compacted. Or each batch has the length and CRC that the range still shows.

A source may be corrupt too, also outside its CRCs. So its batches must pass the verifier, fit between our
sound ones, and have the leader epochs of our own cache.
"""

from collections.abc import Callable, Hashable, Mapping, Sequence
from contextlib import closing
from functools import partial
from itertools import takewhile
from os.path import basename

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.protocol.record_batch import ATTRIBUTES_POSITION, CRC_POSITION, HEADER_BYTES
from barnabas.storage.batch_scan import BatchHead, parse_head
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.storage.quarantine import quarantined_in
from barnabas.storage.repair.survey import Damage, Survey
from barnabas.storage.segment import LOG_SUFFIX
from barnabas.storage.swap_files import OFFSET_DIGITS, is_offset
from barnabas.storage.verifier import Read, Verifier, epoch_at, is_sound, reader_of
from barnabas.system.disk import Disk
from barnabas.timing.steps import Steps, in_thread

Source = Callable[[int, int], Steps[bytes]]
"""Returns what a Fetch of (offset, max bytes) would. Raises ApiError or OSError."""

Batch = tuple[BatchHead, memoryview]
Sink = Callable[[Sequence[Batch]], Steps[None]]

PIECE_BYTES = 4 * 1024 * 1024


class Replacement:
    """Fetches one range. Each method passes batches to a sink, and returns whether they are the whole range.

    Args:
        log_start: no source has the offsets below it, so a replacement begins with the batch that holds it.
        may_be_gone: compaction may have removed the range, so a source with only later batches is sound.

    Attributes:
        holders: the sources with sound batches at the offset where the search failed, or all that were used.
        problems: why each other source was of no use there.
    """

    def __init__(
        self,
        damage: Damage,
        sources: Mapping[Hashable, Source],
        epochs: Sequence[EpochEntry],
        log_start: int = 0,
        *,
        may_be_gone: bool = False,
    ) -> None:
        self._may_be_gone = may_be_gone
        self._log_start = log_start
        self.holders: set[Hashable] = set()
        self.problems: dict[Hashable, str] = {}
        self._damage = damage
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
            if not (taken := (yield from self._take(due, wanted, partial(_complete_from, lowest, due)))):
                return False
            yield from sink(taken)
            lowest = due = taken[-1][0].last_offset + 1
            left -= sum(head.size for head, _ in taken)
        return (due == self._stop or self._log_start >= self._stop >= 0) and (may_resize or not left)

    def identical(self, sink: Sink, own: Read) -> Steps[bool]:
        """Take the batches whose lengths and CRCs the range still has. `own` reads its segment."""
        due, position, end = self._damage.first_offset, self._damage.position, self._damage.end
        while position < end:
            header = yield from in_thread(partial(own, position, HEADER_BYTES))
            head = parse_head(header, 0, position) if len(header) == HEADER_BYTES else None
            if head is None or head.size > end - position:
                return False
            is_intact = yield from in_thread(partial(is_sound, own, position, end))
            crc = bytes(header[CRC_POSITION:ATTRIBUTES_POSITION])
            offset = head.base_offset if due <= head.base_offset < self._stop else due
            if not (
                taken := (yield from self._take(offset, head.size, partial(_same, head, crc, is_intact)))
            ):
                return False
            if taken[0][0].base_offset < due:
                return False
            yield from sink(taken)
            due, position = taken[0][0].last_offset + 1, position + head.size
        return position > self._damage.position

    def _take(
        self, offset: int, wanted: int, choose: Callable[[list[Batch]], list[Batch]]
    ) -> Steps[list[Batch]]:
        """Return what `choose` accepts from the first source that has any, which then comes first."""
        holders, self.problems = set(), {}
        for name, source in list(self._sources.items()):
            try:
                batches = yield from fetch_sound(source, offset, wanted)
            except (ApiError, OSError) as error:
                self.problems[name] = str(error)
                continue
            if taken := choose(list(takewhile(self._fits, batches))):
                self._sources = {name: source} | self._sources
                self.holders.add(name)
                return taken
            if batches and batches[0][0].base_offset >= self._stop >= 0 and not self._may_be_gone:
                batches = []
            self.problems[name] = "its batches are not provably the same" if batches else "it has none there"
            holders |= {name} if batches else set()
        self.holders = holders
        return []

    def _fits(self, batch: Batch) -> bool:
        head, epochs = batch[0], self._epochs
        if head.last_offset >= self._stop:
            return False
        if epochs and head.base_offset < epochs[0].start_offset:
            return head.leader_epoch <= epochs[0].epoch
        return not epochs or head.leader_epoch == epoch_at(epochs, head.base_offset)[0]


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


def _complete_from(lowest: int, due: int, batches: list[Batch]) -> list[Batch]:
    """Return the leading batches that have every record from `due` on. The first may begin at `lowest`."""
    for number, (head, _) in enumerate(batches):
        is_next = lowest <= head.base_offset <= due <= head.last_offset
        if not is_next or head.record_count != head.last_offset - head.base_offset + 1:
            return batches[:number]
        lowest = due = head.last_offset + 1
    return batches


def _same(own: BatchHead, crc: bytes, is_intact: bool, batches: list[Batch]) -> list[Batch]:
    """Our base offset may be the wrong one only if the rest of the batch is intact."""
    return [
        (head, batch)
        for head, batch in batches
        if (head.size, bytes(batch[CRC_POSITION:ATTRIBUTES_POSITION])) == (own.size, crc)
        and (is_intact or head.base_offset == own.base_offset)
    ][:1]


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
            for _, header, batch in survey:
                if verifier.next_offset <= offset:
                    self._reached[path] = verifier.position, verifier.next_offset
                    continue
                is_next = header[0] == due if taken else header[0] <= offset
                if not is_next or (taken and len(taken) + len(batch) >= max_bytes):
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
