"""`barnabas resend`: write a record again, unchanged or edited."""

from collections.abc import Callable
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

import click

from barnabas.cli.options import Bootstrap, KeyValue, TopicName, bootstrap_option, connect, output_option
from barnabas.cli.output import print_json, print_line
from barnabas.cli.record_text import RECORD_BYTES_MAX, record_document
from barnabas.cli.root import CommandFailed
from barnabas.cli.schema_options import (
    MapEntries,
    local_messages,
    proto_options,
    registry_client,
    registry_options,
)
from barnabas.client.resend import Copy, resend
from barnabas.client.selection import read_record
from barnabas.registry import editing, serde
from barnabas.registry.errors import DataError
from barnabas.registry.formats import Parsed, Style

if TYPE_CHECKING:
    from barnabas.registry.formats.protobuf_files import LocalMessage

_NUMBER = click.IntRange(0, 2**63 - 1)


@click.command()
@click.argument("topic", type=TopicName())
@click.argument("partition", type=_NUMBER)
@click.argument("offset", type=_NUMBER)
@click.option("--to", type=TopicName(), help="The topic to write to.  [default: TOPIC]")
@click.option(
    "--to-partition",
    type=_NUMBER,
    metavar="N",
    help="Default: the same one, unless the topic or key changes.",
)
@click.option("--key", metavar="TEXT", help="A new key.")
@click.option("--null-key", is_flag=True, help="Send it without a key.")
@click.option("--value", metavar="TEXT", help="A new value.")
@click.option("--value-file", type=click.File("rb"), help="Read the new value from a file, or - for input.")
@click.option("--edit", is_flag=True, help="Open the value in $EDITOR.")
@click.option("--tombstone", is_flag=True, help="Send it with a null value.")
@click.option("--header", "-H", "headers", type=KeyValue(), multiple=True, help="Add or replace a header.")
@click.option("--remove-header", "removed", metavar="NAME", multiple=True, help="Leave out a header.")
@click.option("--raw", is_flag=True, help="Do not encode the new key or value, even if the old has a schema.")
@registry_options
@proto_options
@click.option("--dry-run", is_flag=True, help="Print the record as JSON instead of sending it.")
@bootstrap_option
@output_option
def command(
    *,
    topic: str,
    partition: int,
    offset: int,
    to: str | None,
    to_partition: int | None,
    key: str | None,
    null_key: bool,
    value: str | None,
    value_file: IO[bytes] | None,
    edit: bool,
    tombstone: bool,
    headers: tuple[tuple[str, str], ...],
    removed: tuple[str, ...],
    raw: bool,
    schema_registry: str | None,
    map_entries: MapEntries,
    protos: tuple[Path, ...],
    key_message: str | None,
    value_message: str | None,
    dry_run: bool,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
) -> None:
    """Write the record at OFFSET of a partition again, with its key and headers.

    If the old key or value has a schema id, or with --proto, the new one is JSON and is encoded like the old.

    \b
    Examples:
      barnabas resend orders 0 17
      barnabas resend orders 0 17 --to orders-test --header source=replay
      barnabas resend orders 0 17 --edit --schema-registry http://localhost:8081
      barnabas resend orders 0 17 --value '{"id": 7}' --proto order.proto
    """
    if sum((value is not None, value_file is not None, edit, tombstone)) > 1:
        raise click.UsageError("give only one of --value, --value-file, --edit and --tombstone")
    if key is not None and null_key:
        raise click.UsageError("give only one of --key and --null-key")
    if raw and (schema_registry or protos):
        raise click.UsageError("--raw excludes --schema-registry and --proto")
    messages = local_messages(protos, key_message, value_message)
    find = registry_client(schema_registry, timeout).by_id if schema_registry else None
    with connect(bootstrap_server, timeout) as cluster:
        record = read_record(cluster, topic, partition, offset)
    given = {"key": _bytes(key), "value": _read(value_file) if value_file else _bytes(value)}
    parts = {"key": None if null_key else record.key, "value": None if tombstone else record.value}
    for name, new in given.items():
        if new is None and not (edit and name == "value"):
            continue
        try:
            old = _editable(parts[name], messages.get(name), find, Style(map_entries=map_entries), raw=raw)
            if new is None:
                parts[name] = old.edited(_run_editor(old))
            else:
                parts[name] = old.edited(new.decode("utf-8-sig")) if old.form == "json" else new
        except (DataError, UnicodeError) as error:
            raise CommandFailed(f"cannot change the {name}: {error}") from None
    dropped = {*removed, *(name for name, _ in headers)}
    kept = [one for one in record.headers if one[0] not in dropped]
    copy = Copy(parts["key"], parts["value"], kept + [(name, _bytes(text)) for name, text in headers])
    if dry_run:
        fields: dict[str, Any] = copy._asdict()
        document = record_document(record._replace(**fields))
        print_json({"topic": to or topic} | {name: document[name] for name in fields}, indent=None)
        return
    with connect(bootstrap_server, timeout) as cluster:  # an editor may outlast an idle connection
        partition, offset = resend(cluster, record, copy, to or topic, to_partition)
    if output == "json":
        print_json({"topic": to or topic, "partition": partition, "offset": offset})
    else:
        print_line(f"written to {to or topic}-{partition} at offset {offset}")


def _bytes(text: str | None) -> bytes | None:
    return None if text is None else text.encode("utf-8", "surrogateescape")


def _read(file: IO[bytes]) -> bytes:
    if len(data := file.read(RECORD_BYTES_MAX + 1)) > RECORD_BYTES_MAX:
        raise CommandFailed(f"the new value is larger than {RECORD_BYTES_MAX >> 20} MiB")
    return data


def _editable(
    data: bytes | None,
    message: "LocalMessage | None",
    find: Callable[[int], Parsed] | None,
    style: Style,
    *,
    raw: bool,
) -> editing.Editable:
    if data is not None and serde.schema_id(data) and find is not None:
        return editing.with_schema(data, find, style)
    if message is not None:
        return editing.with_message(data or b"", message)
    if serde.schema_id(data) and not raw:
        raise DataError("it starts with a schema id; give --schema-registry, --proto or --raw")
    return editing.as_plain(data)


def _run_editor(old: editing.Editable) -> str:
    """Return the edited text, without the line end that editors add."""
    edited = click.edit(f"{old.text}\n", extension=".json" if old.form == "json" else ".txt")
    if edited is None:
        raise CommandFailed("the editor saved nothing, so nothing was sent")
    return edited.removesuffix("\n")
