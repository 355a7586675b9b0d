"""`barnabas produce`: records from standard input or a file into a topic.

Batches fill while input keeps arriving. When it pauses, the pending records are flushed, so that records from
a keyboard or a slow pipe are delivered immediately. A regular file is read twice, so that none of it is sent
unless all of it is valid.
"""

import os
import stat
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import IO, Any

import click

from barnabas.cli.options import (
    Bootstrap,
    Duration,
    KeyValue,
    ParamType,
    TopicName,
    bootstrap_option,
    connect,
    file_name,
    output_option,
    partitioner_option,
)
from barnabas.cli.output import print_json, print_notice, print_warning, warn_once
from barnabas.cli.progress import Progress
from barnabas.cli.record_text import (
    DelimitedReader,
    InputError,
    InputRecord,
    LineFormat,
    record_from_json,
    unescape_bytes,
)
from barnabas.cli.root import CommandFailed
from barnabas.cli.schema_options import Encoder, encoding_options
from barnabas.cli.text_lines import TextLines
from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.client.errors import ClientError
from barnabas.client.producer import DEFAULT_BATCH_BYTES, Producer
from barnabas.protocol.compression import Codec
from barnabas.protocol.record_batch import HEADER_BYTES
from barnabas.system.file_calls import has_input

_CHUNK_BYTES = 256 * 1024
_ACKS = {"0": 0, "1": 1, "all": -1, "-1": -1}
_NOTHING_SENT = "Nothing was sent"
_PAUSE = None
"""Marks a pause in the input, in the stream of records."""


class _InvalidPieceError(Exception):
    """The line or record with this number, counted from 1, is not valid input."""

    def __init__(self, number: int, reason: str) -> None:
        super().__init__(reason)
        self.number = number


class Escaped(ParamType):
    """An option type that converts text with backslash escapes to bytes."""

    name = "text"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> bytes:
        if isinstance(value, bytes):
            return value
        try:
            return unescape_bytes(value)
        except ValueError as error:
            self.fail(str(error), param, ctx)


@dataclass(slots=True, kw_only=True)
class Delivered:
    """The count and offset range of the acknowledged records per partition, for the summary."""

    partitions: dict[int, dict[str, int]] = field(default_factory=dict)

    def add(self, partition: int, base_offset: int, count: int) -> None:
        found = self.partitions.setdefault(
            partition, {"records": 0, "first_offset": base_offset, "last_offset": -1}
        )
        found["records"] += count
        if base_offset >= 0:
            found["first_offset"] = min(found["first_offset"], base_offset)
            found["last_offset"] = max(found["last_offset"], base_offset + count - 1)


@click.command()
@click.argument("topic", type=TopicName())
@click.argument("file", type=click.File("rb"), default="-")
@click.option(
    "--input",
    "input_format",
    type=click.Choice(["lines", "json", "whole"]),
    default="lines",
    show_default=True,
    help="One record per line; JSON lines as from `consume --output json`; or all input as one record.",
)
@click.option(
    "--delimiter",
    type=Escaped(),
    help="Split at exactly these bytes and change nothing else. Default: lines of text.",
)
@click.option(
    "--key",
    type=Escaped(),
    metavar="TEXT",
    help="A key for every record, with escapes such as \\xff. The input must then have no keys.",
)
@click.option("--key-separator", "-k", type=Escaped(), help="Lines are KEY SEPARATOR VALUE.")
@click.option(
    "--headers-separator", type=Escaped(), help="Lines start with NAME:VALUE,NAME:VALUE and this separator."
)
@click.option("--header", "-H", "headers", type=KeyValue(), multiple=True, help="A header for every record.")
@click.option("--null", type=Escaped(), metavar="TEXT", help="A key or value that stands for null.")
@click.option("--partition", "-p", type=click.IntRange(0), metavar="N", help="Default: by key.")
@partitioner_option
@click.option("--repartition", is_flag=True, help="Ignore the partitions in JSON input.")
@click.option(
    "--acks",
    type=click.Choice(list(_ACKS)),
    default="all",
    show_default=True,
    help="Required acknowledgments.",
)
@click.option(
    "--codec",
    "-z",
    type=click.Choice([codec.name.lower() for codec in Codec]),
    default="none",
    show_default=True,
    help="Compression.",
)
@click.option(
    "--idempotent/--no-idempotent",
    default=None,
    help="No duplicates when requests are retried.  [default: with --acks all]",
)
@click.option(
    "--batch-bytes",
    type=click.IntRange(1, 512 * 1024 * 1024),
    default=DEFAULT_BATCH_BYTES,
    show_default=True,
    metavar="N",
    help="Uncompressed size at which a batch is sent.",
)
@click.option(
    "--linger",
    type=Duration("ms", click.FloatRange(0)),
    default=5.0,
    show_default=True,
    metavar="MS",
    help="How long the input must pause before a batch that is not full is sent.",
)
@click.option("--create/--no-create", default=True, help="Allow automatic topic creation.")
@encoding_options
@click.option("--quiet", "-q", is_flag=True, help="No progress and no summary on standard error.")
@bootstrap_option
@output_option
def command(
    *,
    topic: str,
    file: IO[bytes],
    input_format: str,
    delimiter: bytes | None,
    key_separator: bytes | None,
    headers_separator: bytes | None,
    headers: tuple[tuple[str, str], ...],
    null: bytes | None,
    partition: int | None,
    acks: str,
    codec: str,
    idempotent: bool | None,
    batch_bytes: int,
    linger: float,
    create: bool,
    quiet: bool,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
    repartition: bool = False,
    partitioner: str = "java",
    key: bytes | None = None,
    **schema_options: Any,
) -> None:
    """Write records to TOPIC, from FILE or standard input.

    \b
    Examples:
      echo hello | barnabas produce greetings
      echo tea | barnabas produce orders --key ann
      echo ann,3 | barnabas produce counts --key-separator , --value-format long
      barnabas produce orders orders.csv --key-separator , --codec zstd
      barnabas produce images photo.jpg --input whole -H content-type=image/jpeg
      barnabas consume a --from-beginning --exit-at-end -o json |
        barnabas produce b --input json --repartition
      barnabas produce orders orders.jsonl --schema-registry localhost:8081 --value-schema order.avsc
      barnabas produce orders orders.jsonl --proto protos/ --value-message shop.Order
    """
    if idempotent and _ACKS[acks] != -1:
        raise click.UsageError("--idempotent needs --acks all")
    if key is not None and key_separator is not None:
        raise click.UsageError("--key gives every record the same key, so it excludes --key-separator")
    separators = {"--key-separator": key_separator, "--headers-separator": headers_separator}
    _check_separators(input_format, {"--delimiter": delimiter, "--null": null, **separators})
    line_format = LineFormat(key_separator=key_separator, headers_separator=headers_separator, null=null)
    fixed_headers = tuple((name, content.encode("utf-8", "surrogateescape")) for name, content in headers)
    progress = Progress("produced", quiet=quiet or output == "json")
    delivered, encoder = Delivered(), Encoder(topic, timeout, schema_options)
    with connect(bootstrap_server, timeout) as cluster, _reporting_delivery(delivered):
        producer = Producer(
            cluster,
            cluster.topic(topic, create=create),
            acks=_ACKS[acks],
            codec=Codec[codec.upper()],
            idempotent=idempotent,
            batch_bytes=batch_bytes,
            on_delivered=delivered.add,
            partitioner=partitioner,
        )
        _check_partition(partition, producer.partitions)
        source = f"{path}: " if (path := file_name(file)) else ""
        has_lines = input_format == "json" or (input_format == "lines" and delimiter is None)
        unit = "line" if has_lines else "record"
        count = None if repartition or partition is not None else producer.partitions
        warn = warn_once()

        def read() -> Iterator[InputRecord | None]:
            if input_format == "json":
                return _records(_pieces(file, None, linger, warn), None, count, encoder, key=key, warn=warn)
            if input_format == "lines":
                pieces = _pieces(file, delimiter, linger, warn)
                return _records(pieces, line_format, None, encoder, key=key, warn=warn)
            return _records(iter([file.read()]), LineFormat(), None, encoder, key=key, warn=warn)

        if input_format != "whole" and _is_regular_file(file):
            limit = partial(_record_bytes_max, cluster, topic) if codec == "none" else lambda: None
            _check_file(file, read, limit, source + unit)
        try:
            try:
                _produce(producer, read(), partition, fixed_headers, progress)
            finally:
                # Records that were already read are sent even after invalid input or an interrupt.
                producer.flush()
                progress.finish()
        except _InvalidPieceError as error:
            sent = _sent_before(error.number, unit)
            raise CommandFailed(f"{source}{unit} {error.number}: {error}. {sent}") from error
    if output == "json":
        print_json(_summary(topic, progress, delivered))


def _is_regular_file(file: IO[bytes]) -> bool:
    try:
        return stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    except OSError:
        return False


def _check_file(
    file: IO[bytes],
    read: Callable[[], Iterator[InputRecord | None]],
    record_bytes_max: Callable[[], int | None],
    unit: str,
) -> None:
    """Raise CommandFailed unless the whole file is valid input, and then go back to where it was."""
    start, largest_bytes = os.lseek(file.fileno(), 0, os.SEEK_CUR), 0
    try:
        for record in filter(None, read()):
            largest_bytes = max(largest_bytes, len(record.key or b"") + len(record.value or b""))
    except _InvalidPieceError as error:
        raise CommandFailed(f"{unit} {error.number}: {error}. {_NOTHING_SENT}") from error
    if (limit := record_bytes_max()) is not None and largest_bytes + HEADER_BYTES > limit:
        raise CommandFailed(
            f"the file has a record of {largest_bytes:,} bytes, too large for the topic's max.message.bytes "
            f"of {limit:,}; raise that, or compress with --codec. {_NOTHING_SENT}"
        )
    os.lseek(file.fileno(), start, os.SEEK_SET)


def _record_bytes_max(cluster: Cluster, topic: str) -> int | None:
    text = configs.topic_values(cluster, topic).get("max.message.bytes")
    return None if text is None else int(text)


def _sent_before(number: int, unit: str) -> str:
    if number == 1:
        return _NOTHING_SENT
    sent = f"{unit} 1 was" if number == 2 else f"{unit}s 1 to {number - 1} were"
    return f"{sent.capitalize()} sent, so continue with {unit} {number}"


@contextmanager
def _reporting_delivery(delivered: Delivered) -> Iterator[None]:
    """On a client error in the block, print how many records were acknowledged, and re-raise.

    Batches are pipelined, so the error cannot be traced to a line of the input.
    """
    try:
        yield
    except ClientError:
        if count := sum(partition["records"] for partition in delivered.partitions.values()):
            print_notice(f"records acknowledged despite the error: {count}")
        raise


def _summary(topic: str, progress: Progress, delivered: Delivered) -> dict[str, Any]:
    return {
        "topic": topic,
        "records": progress.records,
        "bytes": progress.bytes,
        "seconds": round(progress.seconds, 3),
        "partitions": {str(number): found for number, found in sorted(delivered.partitions.items())},
    }


def _produce(
    producer: Producer,
    records: Iterator[InputRecord | None],
    partition: int | None,
    fixed_headers: tuple[tuple[str, bytes | None], ...],
    progress: Progress,
) -> None:
    for record in records:
        if record is None:
            producer.flush()
            continue
        producer.send(
            record.key,
            record.value,
            timestamp_ms=time.time_ns() // 1_000_000 if record.timestamp_ms is None else record.timestamp_ms,
            headers=record.headers + fixed_headers,
            partition=record.partition if partition is None else partition,
        )
        progress.add(len(record.key or b"") + len(record.value or b""))


def _check_partition(partition: int | None, partitions: int) -> None:
    if partition is not None and partition >= partitions:
        raise CommandFailed(f"there is no partition {partition}; the topic has {partitions}")


def _pieces(
    file: IO[bytes], delimiter: bytes | None, linger_ms: float, warn: Callable[[str], None]
) -> Iterator[bytes | None]:
    """Yield lines of text, or the exact bytes between delimiters, and _PAUSE when the input pauses."""
    reader = TextLines(warn) if delimiter is None else DelimitedReader(delimiter)
    for chunk in _chunks(file, linger_ms / 1000):
        yield from [_PAUSE] if chunk is None else reader.feed(chunk)
    if isinstance(reader, TextLines):
        yield from reader.feed(b"")
    elif rest := reader.finish():
        yield rest


def _records(
    pieces: Iterator[bytes | None],
    line_format: LineFormat | None,
    partitions: int | None,
    encoder: Encoder,
    *,
    key: bytes | None,
    warn: Callable[[str], None],
) -> Iterator[InputRecord | None]:
    """Parse pieces of input into records and yield them, and _PAUSE where the input pauses.

    Args:
        line_format: None for JSON lines.
        partitions: the topic's partition count; None ignores the partitions that the input names.
        key: the key of every record, or None to take keys from the input.
    """
    number = 1
    try:
        for piece in pieces:
            if piece is None:
                yield _PAUSE
                continue
            if line_format is None and piece.strip():
                record = _with_partition(record_from_json(piece, warn, encoder.parts), partitions)
                yield encoder.encode(_with_key(record, key))
            elif (
                line_format is not None
                and not line_format.is_blank(piece)
                and (piece.strip() or not encoder.parts)
            ):
                yield encoder.encode(_with_key(line_format.parse(piece), key))
            number += 1
    except InputError as error:
        raise _InvalidPieceError(number, str(error).rstrip(".")) from error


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


def _check_separators(input_format: str, given: dict[str, bytes | None]) -> None:
    for option, text in given.items():
        if text is not None and input_format != "lines":
            print_warning(f"{option} has no effect with --input {input_format}")
        elif text == b"" and option != "--null":
            raise click.UsageError(f"{option} must not be empty")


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
