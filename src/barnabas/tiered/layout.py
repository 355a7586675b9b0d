"""Version 1 of the remote format, specified in docs/reference/remote-format.md. No I/O."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Final, NamedTuple, Self

from barnabas.base.uuids import uuid_text
from barnabas.protocol.checksum import crc32c
from barnabas.storage.indexes.transaction_index import AbortedTransaction
from barnabas.storage.leader_epochs import EpochEntry
from barnabas.system.disk import Buffer
from barnabas.tiered.store import CorruptObjectError

VERSION: Final = 1
MANIFEST_NAME: Final = re.compile(r"([0-9]{20})\.json")
SEGMENT_NAME: Final = re.compile(r"[0-9]{20}-([0-9]{1,20})-[0-9a-f]{16}/")
INDEX_NAME: Final = "index.json"
SNAPSHOT_NAME: Final = "producers.snapshot"
BATCHES_NAME: Final = "producers.batches"


def topic_prefix(cluster_id: str, topic_id: bytes) -> str:
    return f"{re.sub('[^A-Za-z0-9_-]', '_', cluster_id)}/{uuid_text(topic_id)}/"


class Chunk(NamedTuple):
    """A part of a remote segment: one object of whole record batches. `end_offset` is exclusive."""

    base_offset: int
    end_offset: int
    size: int
    crc32c: int
    max_timestamp: int

    @property
    def name(self) -> str:
        return f"{self.base_offset:020d}.log"


class RemoteSegment(NamedTuple):
    """A segment in the remote store, with the offsets [`base_offset`, `end_offset`).

    Attributes:
        sequence: the number of the only manifest that may add it.
        nonce: distinguishes upload attempts.
        leader_epoch: of its last offset; with that offset it identifies the history up to there.
        modified_ms: of the local file.
        snapshot_crc32c: -1 if there is no producer snapshot.
    """

    base_offset: int
    end_offset: int
    sequence: int
    nonce: int
    leader_epoch: int
    modified_ms: int
    size: int = 0
    max_timestamp: int = -1
    index_size: int = 0
    index_crc32c: int = 0
    snapshot_crc32c: int = -1

    @property
    def name(self) -> str:
        return f"{self.base_offset:020d}-{self.sequence}-{self.nonce:016x}"

    def disowned(self) -> Self:
        """Return a copy marked diverged by an impossible leader epoch: never served or counted as copied."""
        return self._replace(leader_epoch=2**31 - 1)


@dataclass(frozen=True, slots=True)
class SegmentIndex:
    """The chunks of a segment, and every aborted transaction that overlaps it.

    Attributes:
        last_batch_crc32c: from the last batch's header; -1 if unknown.
    """

    chunks: tuple[Chunk, ...]
    aborted: tuple[AbortedTransaction, ...]
    last_batch_crc32c: int = -1

    def encode(self) -> bytes:
        optional = {"last_batch_crc32c": self.last_batch_crc32c} if self.last_batch_crc32c >= 0 else {}
        return _encode_with_checksum({"chunks": self.chunks, "aborted": self.aborted, **optional})

    @classmethod
    def decode(cls, content: Buffer, key: str) -> Self:
        with _decode_verified(content, key) as body:
            chunks = tuple(Chunk._make(_integers(row)) for row in body["chunks"])
            if any(first.end_offset > second.base_offset for first, second in pairwise(chunks)):
                raise ValueError("chunks overlap")
            aborted = tuple(AbortedTransaction._make(_integers(row)) for row in body["aborted"])
            return cls(chunks, aborted, *_integers([body.get("last_batch_crc32c", -1)]))


@dataclass(frozen=True, slots=True)
class Manifest:
    """The list of a partition's remote segments, with its log start. Sequence 0 stands for no manifest.

    Attributes:
        leader_epoch, epochs: the current epoch and the epoch history of the leader that wrote it.
        topic: the name; informational.
        uploaded_end_offset: once all segments are deleted, the end offset of the last one; else 0.
    """

    sequence: int = 0
    leader_epoch: int = -1
    log_start_offset: int = 0
    epochs: tuple[EpochEntry, ...] = ()
    segments: tuple[RemoteSegment, ...] = ()
    topic: str = ""
    uploaded_end_offset: int = 0

    def encode(self) -> bytes:
        body = {name: getattr(self, name) for name in self.__dataclass_fields__}
        if not self.uploaded_end_offset:
            del body["uploaded_end_offset"]
        return _encode_with_checksum(body)

    @classmethod
    def decode(cls, content: Buffer, key: str) -> Self:
        with _decode_verified(content, key) as body:
            sequence, epoch, start = _integers(
                [body["sequence"], body["leader_epoch"], body["log_start_offset"]]
            )
            epochs = tuple(EpochEntry._make(_integers(row, 0)) for row in body["epochs"])
            segments = tuple(RemoteSegment._make(_integers(row)) for row in body["segments"])
            if not all(0 <= segment.base_offset < segment.end_offset for segment in segments):
                raise ValueError("a segment has no offsets")
            (uploaded_end,) = _integers([body.get("uploaded_end_offset", 0)], 0)
            return cls(sequence, epoch, start, epochs, segments, str(body["topic"]), uploaded_end)


def _encode_with_checksum(body: dict[str, Any]) -> bytes:
    line = json.dumps(body, separators=(",", ":")).encode() + b"\n"
    return b'{"version":%d,"crc32c":%d}\n%b' % (VERSION, crc32c(line, 0), line)


@contextmanager
def _decode_verified(content: Buffer, key: str) -> Iterator[Any]:
    first, _, line = bytes(content).partition(b"\n")
    try:
        header = json.loads(first)
        if header["version"] != VERSION:
            raise CorruptObjectError(
                f"{key} has format version {header['version']!r}; this broker reads version {VERSION}"
            )
        if header["crc32c"] != crc32c(line, 0):
            raise ValueError("checksum mismatch")
        yield json.loads(line)
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise CorruptObjectError(f"{key} is corrupt: {error}") from None


def _integers(row: list[Any], lowest: int = -1) -> list[int]:
    if not all(type(value) is int and lowest <= value < 2**63 for value in row):
        raise ValueError("a field is not an integer in range")
    return row
