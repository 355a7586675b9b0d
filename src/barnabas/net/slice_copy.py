"""Copies the slices of a small response into one buffer, and names the ways in which a slice can fail."""

from collections.abc import Iterable

from barnabas.net.contracts import Part
from barnabas.system.cold_reads import ColdReads
from barnabas.system.disk import Buffer
from barnabas.system.region import FileSlice


class SliceError(Exception):
    """A slice's file could not be read. This is a storage error, not a network error (F43)."""

    def __init__(self, failed: FileSlice, cause: OSError) -> None:
        super().__init__(f"cannot read {failed.path}: {cause}")
        self.failed = failed
        self.cause = cause


class SliceCutError(Exception):
    """A slice's file was truncated after the response was built."""


def copy_head(
    parts: Iterable[Part], staging: memoryview, zero_copy_min_bytes: int, cold_reads: ColdReads | None
) -> tuple[list[Buffer], list[FileSlice], int]:
    """Read the slices among the leading parts into `staging`, so that one call can send them all.

    Stops before a part that does not fit, a slice for sendfile, or one that is not cached or not verified.

    Returns:
        The bytes of each leading part, the slices among them (not released), and the size of those slices.

    Raises:
        SliceError, SliceCutError: as `OutputQueue.send`.
    """
    pieces: list[Buffer] = []
    slices = []
    start, room = 0, len(staging)
    for part in parts:
        if part.__class__ is FileSlice:
            length = part.length
            end = start + length
            if end > room or length >= zero_copy_min_bytes:
                break
            piece = staging[start:end]
            try:
                got = part.try_read_into(0, piece)
            except OSError as error:
                raise SliceError(part, error) from error
            if got != length:
                if got is None:
                    break
                raise cut_error(part, got)
            pieces.append(piece)
            slices.append(part)
            start = end
        else:
            room -= len(part)
            if room < start:
                break
            pieces.append(part)  # type: ignore[arg-type]
    if slices and cold_reads is not None:
        cold_reads.hits += len(slices)
        for part in slices:
            cold_reads.read_ahead(part)
    return pieces, slices, start


def cut_error(part: FileSlice, offset: int) -> SliceCutError:
    return SliceCutError(
        f"{part.path} ends {part.length - offset} bytes before the slice"
        f" of {part.length} bytes at {part.position} that was to be sent"
    )
