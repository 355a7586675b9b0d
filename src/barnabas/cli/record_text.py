"""Records as text: templates, JSON lines, delimited input. All of it works on bytes, so nothing is lost.

A JSON line holds one record. Valid UTF-8 is written as a string, other bytes as {"base64": "..."}, and null
as null. `produce --input json` reads the output of `consume --output json` back into the same records.
"""

import base64
import binascii
import json
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from types import MappingProxyType
from typing import Any

from barnabas.base.time_text import parse_time_ms
from barnabas.cli.record_origin import Origin, read_stored_note
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.key_formats import KEY_FORMATS
from barnabas.client.number_formats import NUMBER_FORMATS

RECORD_BYTES_MAX = 256 * 1024 * 1024
"""The most input buffered without a delimiter, which bounds memory."""

Headers = tuple[tuple[str, bytes | None], ...]

_JSON_FIELDS = {"topic", "partition", "offset", "timestamp_ms", "timestamp_type", "key", "value", "headers"}
_NOTES = ("schema_id", "schema_fingerprint", "stored", "error", "message", "encoded_null", "format")
_NOTE_FIELDS = {f"{part}_{note}" for part in ("key", "value") for note in _NOTES}
_JSON_FIELDS |= {"key_window"} | _NOTE_FIELDS
_SECONDS = range(10**9, 10**10)
"""As seconds these are the years 2001 to 2286, and as milliseconds the first months of 1970."""

_WHOLE_LINES = "use --input lines to store each whole line as the value"
_ONE_PER_LINE = "each line must hold one object (convert with jq -c . or, for an array, jq -c '.[]')"
_decode_at = json.JSONDecoder().raw_decode

_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "0": "\0", "\\": "\\"}
_TEMPLATE_FIELDS: dict[str, Callable[[ConsumedRecord, bytes], bytes]] = {
    "topic": lambda record, _: record.topic.encode(),
    "partition": lambda record, _: b"%d" % record.partition,
    "offset": lambda record, _: b"%d" % record.offset,
    "timestamp": lambda record, _: timestamp_text(record.timestamp_ms).encode(),
    "timestamp_ms": lambda record, _: b"%d" % record.timestamp_ms,
    "key": lambda record, null: null if record.key is None else record.key,
    "value": lambda record, null: null if record.value is None else record.value,
    "headers": lambda record, null: b",".join(
        name.encode("utf-8", "surrogateescape") + b"=" + (null if content is None else content)
        for name, content in record.headers
    ),
    "transaction": lambda record, _: record.transaction.encode(),
}
TEMPLATE_FIELDS = tuple(_TEMPLATE_FIELDS)


@dataclass(frozen=True, slots=True, kw_only=True)
class InputRecord:
    """A record to produce; None leaves partition or timestamp to the producer."""

    key: bytes | None
    value: bytes | None
    headers: Headers = ()
    partition: int | None = None
    timestamp_ms: int | None = None
    key_message: str | None = None
    """The Protobuf message to encode the key as."""

    value_message: str | None = None
    key_window: bytes = b""
    """The window of Kafka Streams to append to the key, once that is encoded."""

    origins: Mapping[str, Origin] = MappingProxyType({})
    """For the "key" and "value" that `consume` wrote, if they could be decoded or encoded."""


class InputError(ValueError):
    """Input that is not a valid record."""


def unescape(text: str) -> str:
    r"""Return the text with \n, \t, \r, \0, \\ and \xHH replaced.

    Raises:
        ValueError: another escape.
    """
    out = []
    position = 0
    while position < len(text):
        char = text[position]
        position += 1
        if char != "\\":
            out.append(char)
            continue
        escape = text[position : position + 1]
        position += 1
        if escape == "x":
            digits = text[position : position + 2]
            position += 2
            try:
                # Surrogates stand for single bytes, so that \xff becomes one byte and not two.
                out.append(bytes.fromhex(digits).decode("utf-8", "surrogateescape"))
            except ValueError:
                raise ValueError(
                    f"\\x{digits} is not an escape sequence; write two hexadecimal digits"
                ) from None
        elif escape in _ESCAPES:
            out.append(_ESCAPES[escape])
        else:
            raise ValueError(f"\\{escape} is not an escape sequence; use \\n \\t \\r \\0 \\\\ and \\xHH")
    return "".join(out)


def unescape_bytes(text: str) -> bytes:
    """Return text as UTF-8, with its backslash escapes replaced."""
    return unescape(text).encode("utf-8", "surrogateescape")


def timestamp_text(timestamp_ms: int) -> str:
    """Return ISO 8601 in UTC with milliseconds; the raw number if out of range; "-" for -1."""
    if timestamp_ms == -1:
        return "-"
    try:
        moment = datetime.fromtimestamp(timestamp_ms / 1000, UTC)
    except ValueError, OverflowError, OSError:
        return str(timestamp_ms)
    return moment.strftime("%Y-%m-%dT%H:%M:%S.") + f"{timestamp_ms % 1000:03d}Z"


def parse_time(text: str, warn: Callable[[str], None] = lambda _: None) -> int:
    """Return what `parse_time_ms` gives at present."""
    return parse_time_ms(text, time.time_ns() // 1_000_000, warn)


def compile_template(template: str, null: bytes) -> Callable[[ConsumedRecord], bytes]:
    """Return a function that formats a record with a template.

    Args:
        template: text with {field}s and escapes; {{ and }} stand for braces.
        null: what a null key, value or header value looks like.
    Raises:
        ValueError: an unknown field or a lone brace.
    """
    parts: list[bytes | Callable[[ConsumedRecord, bytes], bytes]] = []
    for literal, field in _template_parts(template):
        if literal:
            parts.append(unescape_bytes(literal))
        if field is not None:
            if field not in _TEMPLATE_FIELDS:
                raise ValueError(f"{{{field}}} is not a field; use {', '.join(TEMPLATE_FIELDS)}")
            parts.append(_TEMPLATE_FIELDS[field])

    def render(record: ConsumedRecord) -> bytes:
        return b"".join([part if isinstance(part, bytes) else part(record, null) for part in parts])

    return render


def _template_parts(template: str) -> Iterator[tuple[str, str | None]]:
    from string import Formatter

    for literal, field, spec, conversion in Formatter().parse(template):
        if spec or conversion:
            raise ValueError(f"{{{field}}} takes no format")
        yield literal, field


def bytes_from_json(content: Any) -> bytes | None:
    """Return the bytes of a JSON string or {"base64": ...}, or None for null.

    Raises:
        ValueError: anything else.
    """
    if content is None:
        return None
    if isinstance(content, str):
        return content.encode("utf-8", "surrogateescape")
    if isinstance(content, dict) and list(content) == ["base64"] and isinstance(content["base64"], str):
        try:
            return base64.b64decode(content["base64"], validate=True)
        except binascii.Error:
            raise ValueError("malformed base64") from None
    raise ValueError('a header name or value, or binary content, must be a string, null or {"base64": "..."}')


def record_from_json(
    line: bytes, warn: Callable[[str], None] | None = None, as_json: Sequence[str] = ()
) -> InputRecord:
    """Parse a JSON line into a record. `value` is required.

    A key or value that is an object, array, number or boolean is stored as its JSON text.

    Args:
        warn: called for unknown fields.
        as_json: the fields ("key", "value") to store as JSON text even if they are strings.
    Raises:
        InputError: not such a line.
    """
    try:
        text = line.decode()
        document, texts = json.loads(text), _FieldTexts(text)
        if not isinstance(document, dict) or "value" not in document:
            hint = _ONE_PER_LINE if isinstance(document, list) else _WHOLE_LINES
            raise InputError(f'expected an object with a "value" field; {hint}')
        if (state := document.get("transaction")) in ("aborted", "open"):
            raise InputError(
                f"the record is from an {state} transaction, and storing it would commit it; "
                'consume without --isolation read_uncommitted, or remove the field "transaction"'
            )
        if warn is not None and (unknown := document.keys() - _JSON_FIELDS):
            warn(f"ignoring the fields {', '.join(sorted(unknown))}; {_WHOLE_LINES}")
        origins = {}
        if as_json or not _NOTE_FIELDS.isdisjoint(document):
            found = {name: _origin(document, name, texts) for name in ("key", "value")}
            origins = {name: origin for name, origin in found.items() if origin is not None}
            as_json = (*as_json, *(name for name, origin in origins.items() if origin.is_decoded))
        return InputRecord(
            key=_content(document, "key", texts, as_json),
            value=_content(document, "value", texts, as_json),
            headers=_headers_from_json(document.get("headers") or []),
            partition=_integer(document, "partition"),
            timestamp_ms=_timestamp(document),
            key_message=str(document.get("key_message") or "") or None,
            value_message=str(document.get("value_message") or "") or None,
            key_window=_key_window(document),
            origins=origins,
        )
    except json.JSONDecodeError as error:
        hint = f"; {_ONE_PER_LINE}" if error.pos >= len(error.doc) or error.msg == "Extra data" else ""
        raise InputError(f"invalid JSON at character {error.pos + 1}: {error.msg}{hint}") from None
    except UnicodeDecodeError as error:
        raise InputError(f"invalid UTF-8 at byte {error.start + 1}; save the input as UTF-8") from None
    except RecursionError:
        raise InputError("the JSON is nested too deeply") from None
    except ValueError as error:
        raise InputError(str(error)) from None


def _origin(document: dict[str, Any], name: str, texts: _FieldTexts) -> Origin | None:
    """Return what the line says about its "key" or "value", or None unless `consume` wrote that."""
    schema_id, stored, is_edited = _integer(document, f"{name}_schema_id"), None, False
    is_decoded = schema_id is not None or document.get(f"{name}_stored") is not None
    has_error = f"{name}_error" in document
    is_consumed = has_error or "offset" in document or f"{name}_schema_fingerprint" in document
    if name not in document:
        return None
    if is_decoded:
        stored, is_edited = read_stored_note(name, texts.of(name), document)
    elif is_consumed and (_is_bytes(document[name]) or f"{name}_format" in document):
        stored = _content(document, name, texts, ())
    else:
        return None
    return Origin(
        topic=str(document.get("topic") or "") or None,
        stored=stored,
        is_decoded=is_decoded,
        is_edited=is_edited,
        has_error=has_error,
        schema_id=schema_id,
        fingerprint=str(document.get(f"{name}_schema_fingerprint") or "") or None,
    )


def _is_bytes(content: Any) -> bool:
    return isinstance(content, str) or (isinstance(content, dict) and list(content) == ["base64"])


def _timestamp(document: dict[str, Any]) -> int | None:
    timestamp_ms = _integer(document, "timestamp_ms")
    if timestamp_ms is not None and timestamp_ms in _SECONDS and "timestamp_type" not in document:
        raise InputError(
            f'"timestamp_ms" is {timestamp_text(timestamp_ms)}, so it looks like seconds; multiply it by '
            '1000, or add "timestamp_type": "CreateTime" to store that time'
        )
    return timestamp_ms


def _content(document: dict[str, Any], name: str, texts: _FieldTexts, as_json: Sequence[str]) -> bytes | None:
    content = document.get(name)
    if content is not None and name not in as_json and f"{name}_format" in document:
        known = KEY_FORMATS if name == "key" else NUMBER_FORMATS
        if (format_name := str(document[f"{name}_format"])) not in known:
            raise InputError(f'"{name}_format" must be one of {", ".join(known)}')
        if (number := KEY_FORMATS[format_name].number) is not None:
            return number.encode(texts.of(name))
    if content is None and name in as_json and document.get(f"{name}_encoded_null") is True:
        return b"null"  # an encoded null, which is no tombstone
    if content is None or (_is_bytes(content) and name not in as_json):
        return bytes_from_json(content)
    # Encoding it again would round numbers and reformat the user's text.
    return texts.of(name).encode()


def _key_window(document: dict[str, Any]) -> bytes:
    chosen = KEY_FORMATS.get(str(document.get("key_format")))
    if chosen is None or chosen.window is None:
        if document.get("key_window") is not None:
            raise InputError('"key_window" needs a "key_format" such as time-window or session-window')
        return b""
    try:
        return b"" if document.get("key") is None else chosen.window.from_times(document.get("key_window"))
    except ValueError as error:
        raise InputError(f'"key_window": {error}') from None


class _FieldTexts:
    """The source text of each field of a valid JSON object, which is found only if any is needed."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._found: dict[str, str] = {}

    def of(self, name: str) -> str:
        if not self._found:
            self._found = dict(self._fields(self._text))
        return self._found[name]

    @staticmethod
    def _fields(text: str) -> Iterator[tuple[str, str]]:
        end = 0
        while (start := text.find('"', end)) >= 0:
            name, start = _decode_at(text, start)
            while text[start] in ": \t\r\n":
                start += 1
            _, end = _decode_at(text, start)
            yield name, text[start:end]


def _integer(document: dict[str, Any], name: str) -> int | None:
    found = document.get(name)
    if isinstance(found, float) and found.is_integer():  # as pandas writes a column with missing values
        found = int(found)
    if found is not None and (type(found) is not int or not -(2**63) <= found < 2**63):
        raise InputError(f'"{name}" must be a 64-bit integer')
    return found


def _headers_from_json(headers: Any) -> Headers:
    pairs = list(headers.items()) if isinstance(headers, dict) else headers
    found = []
    for pair in pairs if isinstance(pairs, list) else [None]:
        if not isinstance(pair, list | tuple) or len(pair) != 2:
            raise InputError('"headers" must be a list of [name, value] pairs, or an object')
        name = bytes_from_json(pair[0])
        if name is None:
            raise InputError("a header needs a name")
        found.append((name.decode("utf-8", "surrogateescape"), bytes_from_json(pair[1])))
    return tuple(found)


def _shown(separator: bytes) -> str:
    return repr(separator)[1:]


@dataclass(frozen=True, slots=True, kw_only=True)
class LineFormat:
    """How a line holds a record: [headers SEP] [key SEP] value.

    Args:
        key_separator: None for lines that are values only.
        headers_separator: None for lines without headers; they are written NAME:VALUE,NAME:VALUE.
        null: the text that stands for null; None when there is none.
    """

    key_separator: bytes | None = None
    headers_separator: bytes | None = None
    null: bytes | None = None

    def is_blank(self, line: bytes) -> bool:
        """Whether to skip a line: it is only whitespace, and lacks a required separator."""
        separator = self.headers_separator or self.key_separator
        return separator is not None and not line.strip() and separator not in line

    def parse(self, line: bytes) -> InputRecord:
        """Parse a line into a record. Raises InputError for a missing separator."""
        headers: Headers = ()
        key: bytes | None = None
        rest = line
        if self.headers_separator is not None:
            text, found, rest = rest.partition(self.headers_separator)
            if not found:
                raise InputError(f"no headers separator {_shown(self.headers_separator)}")
            headers = self._headers(text)
        if self.key_separator is not None:
            key, found, rest = rest.partition(self.key_separator)
            if not found:
                raise InputError(f"no key separator {_shown(self.key_separator)}")
        return InputRecord(key=self._or_null(key), value=self._or_null(rest), headers=headers)

    def _or_null(self, content: bytes | None) -> bytes | None:
        return None if content is None or content == self.null else content

    def _headers(self, text: bytes) -> Headers:
        if not text:
            return ()
        found = []
        for pair in text.split(b","):
            name, colon, content = pair.partition(b":")
            if not colon:
                raise InputError(f"header {pair!r} is not NAME:VALUE")
            found.append((name.decode("utf-8", "surrogateescape"), self._or_null(content)))
        return tuple(found)


class DelimitedReader:
    """Splits a stream of chunks into records at a delimiter, without I/O."""

    def __init__(self, delimiter: bytes) -> None:
        if not delimiter:
            raise ValueError("the delimiter must not be empty")
        self._delimiter = delimiter
        self._rest = bytearray()

    def feed(self, chunk: bytes) -> Sequence[bytes]:
        """Return the records that the chunk completes.

        Raises:
            InputError: a record above RECORD_BYTES_MAX.
        """
        # The delimiter may straddle two chunks, so the search starts a little before the new one.
        start = max(0, len(self._rest) - len(self._delimiter) + 1)
        self._rest += chunk
        if self._rest.find(self._delimiter, start) < 0:
            pieces = []
        else:
            pieces = bytes(self._rest).split(self._delimiter)
            self._rest = bytearray(pieces.pop())
        if len(self._rest) > RECORD_BYTES_MAX:
            raise InputError(f"no delimiter within {RECORD_BYTES_MAX} bytes")
        return pieces

    def finish(self) -> bytes | None:
        """Return the input after the last delimiter as a final record; None if there is none."""
        rest = bytes(self._rest)
        self._rest.clear()
        return rest or None
