"""Reads all of a file or pipe that a user names, up to a limit."""

from typing import IO, Final

_CHUNK_BYTES: Final = 1 << 20
"""One read of the whole limit would allocate all of it, even for a small file."""


def read_whole(file: IO[bytes], bytes_max: int) -> bytes:
    """Return the rest of a file, or raise ValueError if it exceeds `bytes_max`, a multiple of 1 MiB."""
    chunks, size_bytes = [], 0
    while chunk := file.read(_CHUNK_BYTES):
        size_bytes += len(chunk)
        if size_bytes > bytes_max:
            raise ValueError(f"larger than {bytes_max >> 20} MiB")
        chunks.append(chunk)
        if len(chunk) < _CHUNK_BYTES:  # the end; a terminal would wait for a second one
            break
    return b"".join(chunks)
