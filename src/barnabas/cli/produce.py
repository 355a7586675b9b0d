"""`barnabas produce`: records from standard input or a file into a topic.

Batches fill while input keeps arriving. When it pauses, the pending records are flushed, so that records from
a keyboard or a slow pipe are delivered immediately.
"""

import time
from dataclasses import dataclass, field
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
    output_option,
    partitioner_option,
)
from barnabas.cli.output import print_json, print_warning
from barnabas.cli.produce_input import RecordInput
from barnabas.cli.progress import Progress
from barnabas.cli.record_encoder import Encoder
from barnabas.cli.record_text import LineFormat, unescape_bytes
from barnabas.cli.root import CommandFailed
from barnabas.cli.schema_options import encoding_options
from barnabas.cli.topic_limits import TopicLimits
from barnabas.client import configs
from barnabas.client.producer import DEFAULT_BATCH_BYTES, Producer
from barnabas.protocol.compression import Codec

_ACKS = {"0": 0, "1": 1, "all": -1, "-1": -1}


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
    help="Uncompressed size at which a batch is sent. The topic's max.message.bytes can lower it.",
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
    progress = Progress("produced", quiet=quiet or output == "json")
    delivered, encoder = Delivered(), Encoder(topic, timeout, schema_options)
    with connect(bootstrap_server, timeout) as cluster:
        info, compression = cluster.topic(topic, create=create), Codec[codec.upper()]
        limits = TopicLimits(configs.topic_values(cluster, topic), compression)
        producer = Producer(
            cluster,
            info,
            acks=_ACKS[acks],
            codec=compression,
            idempotent=idempotent,
            batch_bytes=min(batch_bytes, limits.batch_bytes_max),
            on_delivered=delivered.add,
            partitioner=partitioner,
        )
        _check_partition(partition, producer.partitions)
        source = RecordInput(
            file=file,
            input_format=input_format,
            delimiter=delimiter,
            line_format=line_format,
            encoder=encoder,
            key=key,
            headers=tuple((name, text.encode("utf-8", "surrogateescape")) for name, text in headers),
            partitions=None if repartition or partition is not None else producer.partitions,
            limits=limits,
            linger_ms=linger,
        )
        source.check_file()
        with source.naming_what_was_sent(producer):
            _produce(producer, source, partition, progress)
    if output == "json":
        print_json(_summary(topic, progress, delivered))


def _summary(topic: str, progress: Progress, delivered: Delivered) -> dict[str, Any]:
    return {
        "topic": topic,
        "records": progress.records,
        "bytes": progress.bytes,
        "seconds": round(progress.seconds, 3),
        "partitions": {str(number): found for number, found in sorted(delivered.partitions.items())},
    }


def _produce(producer: Producer, source: RecordInput, partition: int | None, progress: Progress) -> None:
    try:
        for record in source.records():
            if record is None:
                producer.flush()
                continue
            producer.send(
                record.key,
                record.value,
                timestamp_ms=time.time_ns() // 1_000_000
                if record.timestamp_ms is None
                else record.timestamp_ms,
                headers=record.headers,
                partition=record.partition if partition is None else partition,
                tag=source.number,
            )
            progress.add(len(record.key or b"") + len(record.value or b""))
    finally:
        try:
            # Records that were already read are sent even after invalid input or an interrupt.
            producer.flush()
        finally:
            progress.finish()


def _check_partition(partition: int | None, partitions: int) -> None:
    if partition is not None and partition >= partitions:
        raise CommandFailed(f"there is no partition {partition}; the topic has {partitions}")


def _check_separators(input_format: str, given: dict[str, bytes | None]) -> None:
    for option, text in given.items():
        if text is not None and input_format != "lines":
            print_warning(f"{option} has no effect with --input {input_format}")
        elif text == b"" and option != "--null":
            raise click.UsageError(f"{option} must not be empty")
