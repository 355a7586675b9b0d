"""Reads the records of `barnabas produce` from a file or a pipe.

A regular file is read twice, so that none of it is sent unless all of it is valid.
"""

import os
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import IO

from barnabas.cli.delivery_report import delivery_report
from barnabas.cli.options import file_name
from barnabas.cli.output import print_notice, warn_once
from barnabas.cli.record_encoder import Encoder
from barnabas.cli.record_text import (
    RECORD_BYTES_MAX,
    DelimitedReader,
    Headers,
    InputError,
    InputRecord,
    LineFormat,
    record_from_json,
)
from barnabas.cli.root import CommandFailed
from barnabas.cli.text_lines import TextLines
from barnabas.cli.topic_limits import TopicLimits
from barnabas.client.errors import ClientError
from barnabas.client.producer import Producer
from barnabas.system.file_calls import has_input
from barnabas.system.whole_file import read_whole

_CHUNK_BYTES = 256 * 1024
_NOTHING_SENT = "Nothing was sent"
_PAUSE = None
"""Marks a pause in the input, in the stream of records."""


@dataclass(slots=True, kw_only=True)
class RecordInput:
    """The input, and the options for reading it.

    Attributes:
        input_format: "lines", "json" or "whole".
        key: the key of every record, or None to take keys from the input.
        headers: added to every record.
        partitions: the topic's partition count; None ignores the partitions that the input names.
        number: that of the line or record that is being read.
    """

    file: IO[bytes]
    input_format: str
    delimiter: bytes | None
    line_format: LineFormat
    encoder: Encoder
    key: bytes | None
    headers: Headers
    partitions: int | None
    limits: TopicLimits
    linger_ms: float
    number: int = 1
    _last_number: int = 0  # of the last record that was yielded
    _warn: Callable[[str], None] = field(default_factory=warn_once)

    def records(self) -> Iterator[InputRecord | None]:
        """Yield the records, and None where the input pauses. Raises InputError."""
        encoder, is_json = self.encoder, self.input_format == "json"
        line_format = self.line_format if self.input_format == "lines" else LineFormat()
        self.number, self._last_number = 1, 0
        for piece in self._pieces():
            if piece is None:
                yield _PAUSE
                continue
            if is_json:
                if piece.strip():
                    record = record_from_json(piece, self._warn, encoder.parts)
                    yield self._completed(_with_partition(record, self.partitions))
            elif not line_format.is_blank(piece) and (piece.strip() or not encoder.parts):
                yield self._completed(line_format.parse(piece))
            self.number += 1

    def _completed(self, record: InputRecord) -> InputRecord:
        record = self.encoder.encode(_with_key(record, self.key))
        if self.headers:
            record = replace(record, headers=record.headers + self.headers)
        self.limits.check(record)
        self._last_number = self.number
        return record

    def check_file(self) -> None:
        """Raise CommandFailed if the input is a regular file that cannot be sent whole."""
        if self.input_format == "whole" or not _is_regular_file(self.file):
            return
        start = os.lseek(self.file.fileno(), 0, os.SEEK_CUR)
        try:
            for _ in self.records():
                pass
        except InputError as error:
            raise self._failure(error, _NOTHING_SENT) from error
        os.lseek(self.file.fileno(), start, os.SEEK_SET)

    @contextmanager
    def naming_what_was_sent(self, producer: Producer) -> Iterator[None]:
        """Add to an error where the input can be resumed.

        The block must tag each record with its `number`, and send all records before an InputError.
        """
        unit = self._unit
        try:
            yield
        except InputError as error:
            number = self.number
            before = f"{unit} 1 was" if number == 2 else f"{unit}s 1 to {number - 1} were"
            sent = f"{before.capitalize()} sent, so continue with {unit} {number}"
            raise self._failure(error, _NOTHING_SENT if number == 1 else sent) from error
        except ClientError:
            if tags := producer.refused_tags:
                batch = "the batch that starts with " if len(tags) > 1 else ""
                print_notice(f"the broker refused {batch}{unit} {tags[0]}")
            for text in delivery_report(
                producer.abandon(), self._last_number, unit, has_acks=producer.acks != 0
            ):
                print_notice(text)
            raise

    @property
    def _has_lines(self) -> bool:
        return self.input_format == "json" or (self.input_format == "lines" and self.delimiter is None)

    @property
    def _unit(self) -> str:
        return "line" if self._has_lines else "record"

    def _failure(self, error: InputError, sent: str) -> CommandFailed:
        source = f"{path}: " if (path := file_name(self.file)) else ""
        return CommandFailed(f"{source}{self._unit} {self.number}: {str(error).rstrip('.')}. {sent}")

    def _pieces(self) -> Iterator[bytes | None]:
        """Yield lines of text, or the exact bytes between delimiters, and _PAUSE when the input pauses."""
        if self.input_format == "whole":
            try:
                whole = read_whole(self.file, RECORD_BYTES_MAX)
            except ValueError as error:
                raise InputError(f"it is {error}") from None
            yield whole
            return
        reader = TextLines(self._warn) if self._has_lines else DelimitedReader(self.delimiter or b"")
        for chunk in _chunks(self.file, self.linger_ms / 1000):
            yield from [_PAUSE] if chunk is None else reader.feed(chunk)
        if isinstance(reader, TextLines):
            yield from reader.feed(b"")
        elif rest := reader.finish():
            yield rest


def _is_regular_file(file: IO[bytes]) -> bool:
    try:
        return stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    except OSError:
        return False


def _with_key(record: InputRecord, key: bytes | None) -> InputRecord:
    if key is None:
        return record
    if record.key is not None:
        raise InputError("the record has a key of its own; remove that, or leave out --key")
    return replace(record, key=key)


def _with_partition(record: InputRecord, partitions: int | None) -> InputRecord:
    if partitions is None:
        return replace(record, partition=None)
    if record.partition is not None and not 0 <= record.partition < partitions:
        raise InputError(
            f"there is no partition {record.partition}; the topic has {partitions}. Use --repartition to "
            "partition by key, or add partitions with `barnabas topics alter`"
        )
    return record


def _chunks(file: IO[bytes], linger_s: float) -> Iterator[bytes | None]:
    """Yield input as soon as it is available, and _PAUSE when none arrives within the linger time."""
    try:
        descriptor = file.fileno()
    except OSError:
        while chunk := file.read(_CHUNK_BYTES):
            yield chunk
        return
    while True:
        if not has_input(descriptor, linger_s):
            yield _PAUSE
        chunk = os.read(descriptor, _CHUNK_BYTES)
        if not chunk:
            return
        yield chunk
