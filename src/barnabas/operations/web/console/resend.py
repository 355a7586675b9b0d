"""The form that sends a record again. A field that is not edited keeps its exact bytes."""

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import ClientError
from barnabas.client.key_formats import KEY_FORMATS, KeyFormat
from barnabas.operations.redrive.dead_letters import OwnHeaders, parse_letter
from barnabas.operations.redrive.key_placement import AUTO
from barnabas.operations.redrive.own_letters import may_be_named_for_letters
from barnabas.operations.redrive.resend import Copy, require_committed, resend
from barnabas.operations.redrive.run import MAYBE_SENT_BEFORE, SENT_BEFORE, mark_resent, prepare_letter
from barnabas.operations.registry import editing
from barnabas.operations.registry.errors import DataError
from barnabas.operations.web.console.access import TIMEOUT_S
from barnabas.operations.web.console.formats import moment
from barnabas.operations.web.console.header_lines import headers_text, parse_headers
from barnabas.operations.web.console.letters import headers_of, letter_status, own_headers
from barnabas.operations.web.console.previews import Fact, PreviewNeededError, show, topic_fact, was_shown
from barnabas.operations.web.console.records import DETAIL_BYTES, chosen_record
from barnabas.operations.web.console.resent import Place
from barnabas.operations.web.console.schemas import RecordDecoder, format_names
from barnabas.operations.web.console.visit import InputError, Row, Visit

_PARTS = ("key", "value")
_CONFIRMATIONS = ("again", "uncommitted")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Source:
    """What the form starts from.

    Attributes:
        own: the headers that name its origin, by the user or by a guess.
        earlier_copies: a sentence for each sign that the record was sent before.
    """

    record: ConsumedRecord
    copy: Copy
    destination: str
    own: OwnHeaders
    warnings: list[str]
    earlier_copies: list[str]

    @property
    def content(self) -> Fact:
        return Fact("The record to send has changed", (self.copy, self.destination))


def _place(visit: Visit, record: ConsumedRecord) -> Place:
    return bytes(visit.cluster.topic(record.topic).topic_id), record.partition, record.offset


def _read_source(visit: Visit) -> _Source:
    record, earlier = chosen_record(visit), []
    own = headers_of(visit, record)
    copy, destination, warnings = Copy(record.key, record.value, record.headers), record.topic, list[str]()
    if (resent_ms := visit.console.resent.last_ms(_place(visit, record))) is not None:
        earlier.append(f"This console has already resent this record, at {moment(resent_ms)} UTC.")
    if visit.text("home"):
        require_committed(record)
        options = {"prefer": visit.choice("home", "origin", "letter"), "group": visit.text("group")}
        item, found = prepare_letter(visit.cluster, record, TIMEOUT_S, own, superseded=True, **options)
        earlier += [text for text in found if text in (SENT_BEFORE, MAYBE_SENT_BEFORE)]
        warnings = [text for text in found if text not in earlier]
        record, copy, destination = record._replace(key=item.copy.key), item.stamped(), item.destination
    elif (letter := parse_letter(record, own)).topic or may_be_named_for_letters(record.topic):
        status = letter_status(visit, record, letter, own)
        if status.may_be_sent:
            earlier.append(f"This letter's status is: {status.text}.")
    return _Source(
        record=record, copy=copy, destination=destination, own=own, warnings=warnings, earlier_copies=earlier
    )


def _source(visit: Visit) -> _Source:
    """Read it once for a request, so that what is sent is what was checked."""
    return visit.cached(_read_source)


def facts(visit: Visit) -> Iterator[Fact]:
    yield topic_fact(visit.cluster.topic(visit.text("topic")))
    source = _source(visit)
    yield Fact("The record was sent", source.earlier_copies)
    yield source.content
    yield topic_fact(visit.cluster.topic(source.destination))
    yield Fact("The record's transaction has ended", source.record.transaction)
    yield Fact("The warnings about this letter have changed", source.warnings)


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


def _format_text(chosen: KeyFormat, data: bytes) -> str | None:
    """Return a key or value as one line in a number or window format, or None if it does not fit."""
    with suppress(ValueError):
        inner, window = chosen.window.split(data) if chosen.window else (data, b"")
        text = chosen.number.decode(inner) if chosen.number else inner.decode()
        if text.isprintable():
            return text + (chosen.window.to_text(window).decode() if chosen.window else "")
    return None


def _as_viewed(visit: Visit, name: str, data: bytes | None) -> tuple[str, str] | None:
    """Return the text and format of a key or value, if the user came with a chosen format that fits it."""
    if data is None or len(data) > DETAIL_BYTES:
        return None
    if visit.query.get("format") == "hex":
        return data.hex(" "), "hex"
    chosen = visit.query.get(f"{name}_format", "")
    if chosen in format_names(name) and (text := _format_text(KEY_FORMATS[chosen], data)) is not None:
        return text, chosen
    return None


def form(visit: Visit) -> Row:
    if visit.text("at_offset"):
        return {}
    source, decoder, notes = _source(visit), RecordDecoder(visit), list[str]()
    show(visit, facts(visit))
    fields = {"to": source.destination, "headers": headers_text(source.copy.headers)}
    for name in _PARTS:
        data = getattr(source.copy, name)
        old, note = _editable(decoder, name, data)
        viewed = _as_viewed(visit, name, data)
        fields[name], fields[f"{name}_format"] = viewed or (
            (old.text, old.form) if old else ("", "unchanged")
        )
        if note and not viewed:
            notes.append(note)
    if was_shown(visit, source.content):  # a new preview of the same record keeps the user's edits
        fields |= {name: text for name, text in visit.form.items() if name not in _CONFIRMATIONS}
    visit.form = fields
    return {
        "notes": notes,
        "warnings": source.warnings,
        "earlier_copies": source.earlier_copies,
        "transaction": source.record.transaction,
        "is_letter": bool(parse_letter(source.record, source.own).topic),
    }


def _edited(visit: Visit, decoder: RecordDecoder, name: str, data: bytes | None) -> bytes | None:
    (old, note), text = _editable(decoder, name, data), visit.text(name)
    chosen = visit.choice(f"{name}_format", "unchanged", "text", "json", "hex", "null", *format_names(name))
    viewed = _as_viewed(visit, name, data)
    if (text, chosen) == viewed:
        return data
    if chosen in ("unchanged", "null"):
        if text not in ("", old and old.text, viewed and viewed[0]):
            raise InputError(f"The {name} was edited, but its format is {chosen.title()}. Choose another.")
        return data if chosen == "unchanged" else None
    try:
        if chosen in format_names(name):
            return KEY_FORMATS[chosen].encode(text.strip().encode())
        if old is not None and chosen == old.form:
            return old.edited(text)
        if chosen == "json":
            if note:
                raise InputError(f"{note} Choose Text to store JSON without a schema.")
            if (decoded := decoder.as_json(name, data)).form == "json":  # the page did not decode it
                return decoded.edited(text)
            json.loads(text)
        return editing.from_hex(text) if chosen == "hex" else text.encode()
    except (ValueError, RecursionError) as error:
        raise InputError(f"The {name} is invalid: {error}") from None


def _require_confirmations(visit: Visit, source: _Source) -> None:
    if source.earlier_copies and not visit.form.get("again"):
        raise PreviewNeededError("Nothing was sent. To send the record again, check “Send another copy”.")
    if not visit.form.get("uncommitted"):
        try:
            require_committed(source.record)
        except ClientError as error:
            raise PreviewNeededError(
                f"Nothing was sent: {error}. To send it anyway, check “Commit a copy of it”."
            ) from None


def send(visit: Visit) -> str:
    source, decoder = _source(visit), RecordDecoder(visit)
    _require_confirmations(visit, source)
    cluster, record, to = visit.cluster, source.record, visit.text("to", source.destination).strip()
    # A guessed partition header says nothing about another topic than the origin.
    own = source.own if to == parse_letter(record, source.own).topic else own_headers(visit)
    key, value = (_edited(visit, decoder, name, getattr(source.copy, name)) for name in _PARTS)
    headers = source.copy.headers
    if "headers" in visit.form:
        headers = parse_headers(visit.form["headers"], headers)
    copy, place = Copy(key, value, headers), _place(visit, record)
    wanted = visit.number("to_partition") if visit.text("to_partition") else None
    partition, offset = resend(
        cluster, record, copy, to, wanted, partitioner=visit.partitioner(AUTO), own=own
    )
    visit.console.resent.add(place)
    is_unmarked = bool(mark_resent(cluster, record, copy, to, visit.text("group"), own=own))
    return visit.link(at_topic=to, at_partition=partition, at_offset=offset, unmarked="1" * is_unmarked)
