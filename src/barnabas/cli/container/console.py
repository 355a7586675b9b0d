"""kafka-console-producer and kafka-console-consumer, on top of `barnabas produce` and `barnabas consume`."""

import math
import os
from collections.abc import Callable, Mapping
from typing import Any, Final

import click

from barnabas.cli import produce
from barnabas.cli.consume import Start, StartOffset, read_topic
from barnabas.cli.container.options import (
    TIMEOUT_S,
    Script,
    config_option,
    connect,
    known_properties,
    property_option,
    servers_option,
    single_option,
)
from barnabas.cli.options import Bootstrap, KeyValue
from barnabas.cli.output import print_notice, print_warning
from barnabas.cli.progress import Progress
from barnabas.cli.signals import termination_as_interrupt
from barnabas.client.cluster import is_retriable
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import ClientError

Pairs = tuple[tuple[str, str], ...]

_READER_PROPERTIES: Final = (
    "parse.key",
    "key.separator",
    "parse.headers",
    "headers.delimiter",
    "null.marker",
)
_PRODUCER_OPTIONS: Final = {
    "acks": "acks",
    "compression.type": "codec",
    "enable.idempotence": "idempotent",
    "linger.ms": "linger",
}
"""Producer property -> the parameter of `barnabas produce`."""

_ISOLATION: Final = click.Choice(["read_uncommitted", "read_committed"])
_FIELDS: Final = ("timestamp", "partition", "offset", "headers", "key", "value")
_FORMATTER_DEFAULTS: Final = {f"print.{field}": str(field == "value") for field in _FIELDS} | {
    "key.separator": "\t",
    "line.separator": "\n",
    "null.literal": "null",
}


def _is_true(properties: Mapping[str, str], name: str) -> bool:
    text = properties.get(name, "false").strip().lower()
    if text not in ("true", "false"):
        raise click.UsageError(f"the property {name} must be true or false")
    return text == "true"


def _separator(properties: Mapping[str, str], name: str, switch: str) -> bytes | None:
    if _is_true(properties, switch):
        return os.fsencode(properties.get(name, "\t"))
    if name in properties:
        print_warning(f"{name} has no effect without {switch}=true")
    return None


@click.command(cls=Script)
@servers_option("--bootstrap-server", "--broker-list")
@config_option("--command-config", "--producer.config")
@single_option("--topic", required=True)
@click.option("--reader-property", "--property", "pairs", type=KeyValue(), multiple=True)
@property_option("--producer-property", _PRODUCER_OPTIONS)
def producer(servers: Bootstrap, topic: str, pairs: Pairs, settings: Mapping[str, str]) -> None:
    """Write each line of standard input as a record."""
    properties = known_properties(pairs, _READER_PROPERTIES)
    click.get_current_context().invoke(
        produce.command,
        topic=topic,
        headers=(),
        key_separator=_separator(properties, "key.separator", "parse.key"),
        headers_separator=_separator(properties, "headers.delimiter", "parse.headers"),
        null=os.fsencode(properties["null.marker"]) if "null.marker" in properties else None,
        quiet=True,
        bootstrap_server=servers,
        timeout=TIMEOUT_S,
        **_producer_options(settings),
    )


def _producer_options(settings: Mapping[str, str]) -> dict[str, Any]:
    types = {parameter.name: parameter.type for parameter in produce.command.params}
    return {
        _PRODUCER_OPTIONS[key]: _converted(key, text, types[_PRODUCER_OPTIONS[key]])
        for key, text in settings.items()
    }


def _converted(key: str, text: str, kind: click.ParamType[Any]) -> Any:
    try:
        return kind.convert("all" if (key, text) == ("acks", "-1") else text.lower(), None, None)
    except click.BadParameter as error:
        raise click.UsageError(f"the property {key}: {error.message}") from None


@click.command(cls=Script)
@servers_option("--bootstrap-server")
@config_option("--command-config", "--consumer.config")
@single_option("--topic", required=True)
@single_option("--group")
@single_option("--partition", type=click.IntRange(0))
@single_option("--offset", type=StartOffset())
@click.option("--from-beginning", is_flag=True)
@single_option("--max-messages", type=click.IntRange(1))
@single_option("--timeout-ms", type=click.IntRange(0))
@single_option("--isolation-level", type=_ISOLATION)
@property_option("--consumer-property", ("group.id", "auto.offset.reset", "isolation.level"))
@click.option("--formatter-property", "--property", "pairs", type=KeyValue(), multiple=True)
def consumer(
    *,
    servers: Bootstrap,
    topic: str,
    group: str | None,
    partition: int | None,
    offset: str | int | None,
    from_beginning: bool,
    max_messages: int | None,
    timeout_ms: int | None,
    isolation_level: str | None,
    pairs: Pairs,
    settings: Mapping[str, str],
) -> None:
    """Write records to standard output."""
    if group is not None and settings.get("group.id", group) != group:
        raise click.UsageError("--group and the property group.id differ")
    group = settings.get("group.id", group)
    if "auto.offset.reset" in settings:
        ends = click.Choice(["earliest"] if from_beginning else ["earliest", "latest"])
        reset = _converted("auto.offset.reset", settings["auto.offset.reset"], ends)
        from_beginning = from_beginning or (reset == "earliest" and partition is None)
    if isolation_level is None and "isolation.level" in settings:
        isolation_level = _converted("isolation.level", settings["isolation.level"], _ISOLATION)
    if offset is not None and (partition is None or from_beginning):
        raise click.UsageError("--offset needs --partition, and excludes --from-beginning")
    if group is not None and partition is not None:
        raise click.UsageError("--group excludes --partition")
    if offset is None:
        offset = "earliest" if from_beginning else "latest"
    render = _formatter(_FORMATTER_DEFAULTS | known_properties(pairs, _FORMATTER_DEFAULTS))
    idle_s = math.inf if timeout_ms is None else timeout_ms / 1000
    timeout_s = max(idle_s, 1)
    progress = Progress("consumed", quiet=True)
    click.get_current_context().with_resource(termination_as_interrupt())
    try:
        with connect(servers, timeout_s) as cluster:
            cluster.topic(topic, create=True)  # or wait until another client creates it
        read_topic(
            lambda: connect(servers, timeout_s),
            topic,
            render,
            partitions=() if partition is None else (partition,),
            group=group,
            start=Start(offset=offset, time_ms=None),
            read_committed=isolation_level == "read_committed",
            records_max=max_messages,
            idle_s=idle_s,
            progress=progress,
        )
    except ClientError as error:
        if not is_retriable(error):
            raise
        print_notice(str(error))  # Kafka's consumer exits with 0 after --timeout-ms, whatever it waited for
    finally:
        click.echo(f"Processed a total of {progress.records} messages", err=True)


def _formatter(properties: Mapping[str, str]) -> Callable[[ConsumedRecord], bytes]:
    shown = [field for field in _FIELDS if _is_true(properties, f"print.{field}")]
    separator, ending, null = (
        os.fsencode(properties[name]) for name in ("key.separator", "line.separator", "null.literal")
    )

    def or_null(content: bytes | None) -> bytes:
        return null if content is None else content

    def render(record: ConsumedRecord) -> bytes:
        timestamp_type = b"LogAppendTime" if record.log_append_time else b"CreateTime"
        headers = [os.fsencode(name) + b":" + or_null(content) for name, content in record.headers]
        fields = {
            "timestamp": b"%b:%d" % (timestamp_type, record.timestamp_ms),
            "partition": b"Partition:%d" % record.partition,
            "offset": b"Offset:%d" % record.offset,
            "headers": b",".join(headers) or b"NO_HEADERS",
            "key": or_null(record.key),
            "value": or_null(record.value),
        }
        return separator.join(fields[field] for field in shown) + ending

    return render
