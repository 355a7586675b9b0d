"""`barnabas resend`: write a record again, unchanged or edited."""

import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

import click

from barnabas.base.text import NotTextError, decode_text
from barnabas.cli.options import (
    Bootstrap,
    KeyValue,
    TopicName,
    bootstrap_option,
    connect,
    file_name,
    letter_options,
    output_option,
)
from barnabas.cli.output import print_json, print_line, print_warnings, warn_once
from barnabas.cli.record_text import RECORD_BYTES_MAX, InputError
from barnabas.cli.root import CommandFailed
from barnabas.cli.schema_options import (
    MapEntries,
    is_registry_implied,
    local_messages,
    proto_options,
    registry_client,
    registry_options,
)
from barnabas.cli.utf8_input import Utf8Input
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import ClientError
from barnabas.client.record_json import record_document
from barnabas.client.selection import read_record
from barnabas.operations.redrive.dead_letters import OwnHeaders
from barnabas.operations.redrive.decision import Item
from barnabas.operations.redrive.resend import Copy, require_committed, resend, with_edits_named
from barnabas.operations.redrive.run import mark_resent, prepare_letter
from barnabas.operations.registry import editing, serde
from barnabas.operations.registry.errors import DataError
from barnabas.operations.registry.formats import Parsed, Style
from barnabas.system.whole_file import read_whole

if TYPE_CHECKING:
    from barnabas.operations.registry.formats.protobuf_files import LocalMessage

_NUMBER = click.IntRange(0, 2**63 - 1)
_EXACT = "--raw keeps every byte"
_ERROR_LINE = "# Correct this, or quit without saving (lines count from the next): "


@click.command()
@click.argument("topic", type=TopicName())
@click.argument("partition", type=_NUMBER)
@click.argument("offset", type=_NUMBER)
@click.option("--to", type=TopicName(), help="The topic to write to.  [default: TOPIC]")
@click.option(
    "--to-origin", is_flag=True, help="Send a dead letter's record to its origin, as a redrive does."
)
@click.option(
    "--prefer",
    type=click.Choice(["origin", "letter"]),
    help="With --to-origin: whose version to start from if they differ.  [default: origin]",
)
@letter_options
@click.option(
    "--to-partition",
    type=_NUMBER,
    metavar="N",
    help="Default: the same one, or a letter's original one; by key if the key or topic is another.",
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
@click.option(
    "--isolation",
    type=click.Choice(["read_uncommitted", "read_committed"]),
    default="read_committed",
    show_default=True,
    help="read_uncommitted also sends a record of an open or aborted transaction. Its copy is committed.",
)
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
    to_origin: bool = False,
    prefer: str | None = None,
    superseded: bool = False,
    group: str = "",
    partitioner: str,
    topic_header: str,
    partition_header: str,
    isolation: str,
) -> None:
    """Write the record at OFFSET of a partition again, with its key and headers.

    If the old key or value has a schema id, or with --proto, the new one is JSON and is encoded like the old.

    \b
    Examples:
      barnabas resend orders 0 17 --to orders-test --header source=replay
      barnabas resend orders 0 17 --edit --schema-registry http://localhost:8081
      barnabas resend orders-dlt 0 3 --edit --to-origin
      barnabas resend orders 0 17 --value '{"id": 7}' --proto order.proto
    """
    _check_combinations(click.get_current_context().params)
    own = OwnHeaders(topic_header, partition_header)
    messages = local_messages(protos, key_message, value_message)
    find = registry_client(schema_registry, timeout).by_id if schema_registry and not raw else None
    with connect(bootstrap_server, timeout) as cluster:
        source: ConsumedRecord | Copy
        source = record = read_record(cluster, topic, partition, offset)
        if isolation == "read_committed":
            _require_committed(record)
        if partition_header and not to_origin and partition_header not in dict(record.headers):
            print_warnings([f"the record has no partition header {partition_header}"])
        if to_origin:
            options = {"prefer": prefer or "origin", "group": group, "superseded": superseded}
            item = _letter(cluster, record, own=own, **options)
            source, to, record = item.stamped(), item.destination, record._replace(key=item.copy.key)
    given = {"key": _bytes(key), "value": _read(value_file) if value_file else _bytes(value)}
    parts = {"key": None if null_key else source.key, "value": None if tombstone else source.value}
    style = Style(map_entries=map_entries, warn=warn_once())
    for name, new in given.items():
        if new is not None or (edit and name == "value"):
            with _changing(name, value_file if name == "value" else None):
                old = _editable(parts[name], messages.get(name), find, style, raw=raw)
                parts[name] = _changed(old, new, raw=raw)
    dropped = {*removed, *(name for name, _ in headers)}
    kept = [one for one in source.headers if one[0] not in dropped]
    copy = Copy(parts["key"], parts["value"], kept + [(name, _bytes(text)) for name, text in headers])
    to = to or topic
    with connect(bootstrap_server, timeout) as cluster:  # an editor may outlast an idle connection
        if dry_run:
            _print_copy(record, with_edits_named(cluster, record, copy, to, own), to)
            return
        partition, offset = resend(cluster, record, copy, to, to_partition, partitioner=partitioner, own=own)
        print_warnings(filter(None, [mark_resent(cluster, record, copy, to, group, own=own)]))
    _print_place(to, partition, offset, output)


def _print_place(topic: str, partition: int, offset: int, output: str) -> None:
    if output == "json":
        print_json({"topic": topic, "partition": partition, "offset": offset})
    else:
        print_line(f"written to {topic}-{partition} at offset {offset}")


def _check_combinations(given: dict[str, Any]) -> None:
    new_values = (
        given["value"] is not None,
        given["value_file"] is not None,
        given["edit"],
        given["tombstone"],
    )
    if sum(new_values) > 1:
        raise click.UsageError("give only one of --value, --value-file, --edit and --tombstone")
    if given["key"] is not None and given["null_key"]:
        raise click.UsageError("give only one of --key and --null-key")
    if given["raw"] and ((given["schema_registry"] and not is_registry_implied()) or given["protos"]):
        raise click.UsageError("--raw excludes --schema-registry and --proto")
    if given["to"] if given["to_origin"] else given["prefer"] or given["superseded"]:
        raise click.UsageError("--prefer and --superseded need --to-origin, which excludes --to")


def _require_committed(record: ConsumedRecord) -> None:
    try:
        require_committed(record)
    except ClientError as error:
        raise CommandFailed(f"{error}; --isolation read_uncommitted sends it anyway") from None


def _letter(cluster: Cluster, record: ConsumedRecord, **options: Any) -> Item:
    item, warnings = prepare_letter(cluster, record, **options)
    if not item.is_sent:
        raise CommandFailed(
            "its original topic is compacted, and has a newer record for the key; see --superseded"
        )
    print_warnings(warnings)
    return item


@contextmanager
def _changing(name: str, file: IO[bytes] | None) -> Iterator[None]:
    source = file_name(file) or f"the {name}"
    try:
        yield
    except NotTextError as error:
        raise CommandFailed(f"cannot read {source}: {error}") from None
    except InputError as error:
        raise CommandFailed(f"cannot read {source}: line 1: {error}") from None
    except (DataError, UnicodeError) as error:
        raise CommandFailed(f"cannot change the {name}: {error}") from None


def _print_copy(record: ConsumedRecord, copy: Copy, topic: str) -> None:
    fields: dict[str, Any] = copy._asdict()
    document = record_document(record._replace(**fields))
    print_json({"topic": topic} | {name: document[name] for name in fields}, indent=None)


def _bytes(text: str | None) -> bytes | None:
    return None if text is None else text.encode("utf-8", "surrogateescape")


def _read(file: IO[bytes]) -> bytes:
    try:
        return read_whole(file, RECORD_BYTES_MAX)
    except ValueError as error:
        raise CommandFailed(f"the new value is {error}") from None


def _changed(old: editing.Editable, new: bytes | None, *, raw: bool) -> bytes | None:
    """Return what replaces `old`: `new`, or for None what the user edits. Text replaces text as UTF-8."""
    if new is None:
        return _run_editor(old if raw else editing.for_editor(old))
    if old.form == "json":
        return old.edited(decode_text(new))
    if old.form != "text" or raw:
        return new
    converted = Utf8Input(_EXACT).convert(new, final=True)
    if converted != new:
        print_warnings([f"converting the text to UTF-8 without a byte order mark; {_EXACT}"])
    return converted


def _editable(
    data: bytes | None,
    message: LocalMessage | None,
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


def _run_editor(old: editing.Editable) -> bytes | None:
    """Return the edited data. An invalid edit is opened again, and kept in a file if the user gives up."""
    text, head, extension = old.text, "", ".json" if old.form == "json" else ".txt"
    while (saved := click.edit(f"{head}{text}\n", extension=extension)) is not None:
        before, text = text, saved.removesuffix("\n")  # editors add a line end
        if head and text.startswith(_ERROR_LINE):
            text = text.partition("\n")[2]
        try:
            return old.edited(text)
        except DataError as error:
            if head and text == before:
                break
            head = f"{_ERROR_LINE}{' '.join(str(error).split())}\n"
    if not head:
        raise CommandFailed("the editor saved nothing, so nothing was sent")
    with tempfile.NamedTemporaryFile(prefix="barnabas-edit-", suffix=extension, delete=False) as file:
        file.write(text.encode())
    raise DataError(f"{head.removeprefix(_ERROR_LINE).strip()}; your edit is in {file.name}")
