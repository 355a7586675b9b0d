"""Decides whether a failure to send a file slice was a disk failure (F43).

The consumer's connection is already closed. sendfile reports socket errors and file errors with the same
codes, so a worker thread reads the range again. If that succeeds, the disk is fine and the consumer gets its
records after reconnecting. If it fails, the directory goes offline, and requests parked on its partitions
fail with KAFKA_STORAGE_ERROR (KAFKA-16304). Apache Kafka 4.4 treats every such error as a network error.

A batch that failed its check during the send (F48) reads without an error too. It is corrupt, or a
truncation has removed it.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Callable, Iterable

from barnabas.storage.log_directory import LogDirectory
from barnabas.system.region import FileSlice, LeasedFile

_log = logging.getLogger(__name__)

PIECE_BYTES = 128 * 1024

RunBlocking = Callable[[Callable[[], None], Callable[[OSError | None], None]], None]


class SliceErrors:
    """Rereads file ranges that could not be sent, and takes their log directory offline if that fails."""

    __slots__ = ("_directories", "_in_flight", "_run_blocking")

    def __init__(self, run_blocking: RunBlocking, directories: Callable[[], Iterable[LogDirectory]]) -> None:
        self._run_blocking = run_blocking
        self._directories = directories
        self._in_flight: set[tuple[str, int, int]] = set()

    def failed(self, failed: FileSlice, cause: OSError) -> None:
        """Start rereading a slice whose send failed. The caller may release it as soon as this returns."""
        directory = self._directory_of(failed.path)
        key = (failed.path, failed.position, failed.length)
        if directory is None or not directory.online or key in self._in_flight:
            return
        leased, position, length = failed.leased, failed.position, failed.length
        leased.acquire()
        self._in_flight.add(key)

        def done(error: OSError | None) -> None:
            self._in_flight.discard(key)
            leased.release()
            if error is None and cause.errno == errno.EBADMSG:
                _log.warning(
                    "%s failed its check, so a response was cut off: %s; if it is corrupt, the next fetch "
                    "starts the repair",
                    key[0],
                    cause.strerror,
                )
            elif error is None:
                _log.warning(
                    "%s is readable, although sending from it failed: %s; if this recurs, check the disk",
                    key[0],
                    cause,
                )
            else:
                directory.failed(error, f"reading {key[0]} for a fetch")

        self._run_blocking(lambda: _read(leased, position, length), done)

    def _directory_of(self, path: str) -> LogDirectory | None:
        return next((found for found in self._directories() if path.startswith(f"{found.path}/")), None)


def _read(leased: LeasedFile, position: int, length: int) -> None:
    """Read and discard a range, stopping at the end of the file."""
    piece = memoryview(bytearray(min(length, PIECE_BYTES)))
    end = position + length
    while position < end:
        got = leased.file.read_into(position, piece[: end - position])
        if got == 0:
            return
        position += got
