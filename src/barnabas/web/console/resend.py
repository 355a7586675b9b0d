"""The form that sends a record again. A field that is not edited keeps its exact bytes."""

import json
from urllib.parse import quote, unquote_to_bytes

from barnabas.client.consumer import ConsumedRecord
from barnabas.client.producer import Headers
from barnabas.redrive.resend import Copy, resend
from barnabas.redrive.run import mark_resent, prepare_letter
from barnabas.registry import editing
from barnabas.registry.errors import DataError
from barnabas.web.console.access import TIMEOUT_S
from barnabas.web.console.records import DETAIL_BYTES, chosen_record
from barnabas.web.console.schemas import RecordDecoder
from barnabas.web.console.visit import InputError, Row, Visit

_PARTS = ("key", "value")


def _editable(decoder: RecordDecoder, name: str, data: bytes | None) -> tuple[editing.Editable | None, str]:
    """Return a key or value for editing, or None if it is too large; and a note for the user."""
    if len(data or b"") > DETAIL_BYTES:
        return None, f"The {name} is too large to edit here. The command line can edit it."
    try:
        found = decoder.editable(name, data)
    except DataError as error:
        return editing.as_plain(data), f"The {name} is not decoded: {str(error).rstrip('.')}."
    return (
        editing.for_editor(found),
        f"The {name} is shown as JSON, and is encoded with its schema when it is sent."
        if found.form == "json"
        else "",
    )


def _escaped(data: bytes, reserved: str) -> str:
    text = data.decode(errors="surrogateescape")
    return "".join(
        one if one.isprintable() and one not in reserved else quote(one, "", errors="surrogateescape")
        for one in text
    )


def headers_text(headers: Headers) -> str:
    """Return a line `name=value` for each header, or `name` for null, with %XX for other bytes than text."""
    return "\n".join(
        _escaped(name.encode(errors="surrogateescape"), "%= ")
        + ("" if value is None else f"={_escaped(value, '%')}")
        for name, value in headers
    )


def parse_headers(text: str) -> Headers:
    lines = [line.partition("=") for line in text.split("\n") if line.strip()]
    return [
        (unquote_to_bytes(name).decode(errors="surrogateescape"), unquote_to_bytes(value) if equals else None)
        for name, equals, value in lines
    ]


def _source(visit: Visit) -> tuple[ConsumedRecord, Copy, str, list[str]]:
    """Return the chosen record, what the form starts from, its destination, and warnings."""
    record = chosen_record(visit)
    if not visit.text("home"):
        return record, Copy(record.key, record.value, record.headers), record.topic, []
    prefer = visit.choice("home", "origin", "letter")
    item, warnings = prepare_letter(
        visit.cluster, record, TIMEOUT_S, prefer=prefer, group=visit.text("group"), superseded=True
    )
    return record._replace(key=item.copy.key), item.stamped(), item.destination, warnings


def form(visit: Visit) -> Row:
    (_, source, to, warnings), decoder, notes = _source(visit), RecordDecoder(visit), list[str]()
    fields = {"to": to, "headers": headers_text(source.headers)}
    for name in _PARTS:
        old, note = _editable(decoder, name, getattr(source, name))
        fields |= {name: old.text if old else "", f"{name}_format": old.form if old else "unchanged"}
        notes += filter(None, [note])
    visit.form = fields
    return {"notes": notes, "warnings": warnings}


def _edited(visit: Visit, decoder: RecordDecoder, name: str, data: bytes | None) -> bytes | None:
    (old, note), text = _editable(decoder, name, data), visit.text(name)
    chosen = visit.choice(f"{name}_format", "unchanged", "text", "json", "hex", "null")
    if chosen in ("unchanged", "null"):
        if text not in ("", old and old.text):
            raise InputError(f"The {name} was edited, but its format is {chosen.title()}. Choose another.")
        return data if chosen == "unchanged" else None
    try:
        if old is not None and chosen == old.form:
            return old.edited(text)
        if chosen == "json":
            if note:
                raise InputError(f"{note} Choose Text to store JSON without a schema.")
            json.loads(text)
        return editing.from_hex(text) if chosen == "hex" else text.encode()
    except (ValueError, RecursionError) as error:
        raise InputError(f"The {name} is invalid: {error}") from None


def send(visit: Visit) -> str:
    (record, source, to, _), decoder = _source(visit), RecordDecoder(visit)
    to = visit.text("to", to).strip()
    key, value = (_edited(visit, decoder, name, getattr(source, name)) for name in _PARTS)
    unchanged = headers_text(source.headers)
    text = visit.form.get("headers", unchanged)
    copy = Copy(key, value, source.headers if text == unchanged else parse_headers(text))
    wanted = visit.number("to_partition") if visit.text("to_partition") else None
    partition, offset = resend(visit.cluster, record, copy, to, wanted, partitioner=visit.partitioner)
    is_unmarked = bool(mark_resent(visit.cluster, record, copy, to, visit.text("group")))
    return visit.link(at_topic=to, at_partition=partition, at_offset=offset, unmarked="1" * is_unmarked)
