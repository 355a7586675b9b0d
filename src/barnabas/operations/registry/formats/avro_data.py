"""Avro's binary encoding to and from plain JSON, on the library's decoder and encoder of primitives.

A union's value is wrapped only if it would otherwise be written to another branch. Bytes are ISO 8859-1
strings as in Avro's own JSON, and decimals, dates and times are readable strings. The library's datum reader
is not used because nothing bounds its work.

Avro's own JSON writes a decimal's bytes as characters, so there "2" is 0.50 at scale 2. The spellings that
are likely to come from it are refused: a string without digits around a point, and one wrapped in its
type's name.

Confluent's serializers write a value whose whole schema is `bytes` without its length.
"""

import io
import json
import math
import re
import struct
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from typing import Any, Final

from avro.errors import AvroException
from avro.io import BinaryDecoder, BinaryEncoder

from barnabas.operations.registry.errors import DataError, RegistryError
from barnabas.operations.registry.limits import Budget
from barnabas.protocol.varint import encode_varint

LOGICAL: Final = "barnabas.logical"
"""The property that holds a type's logicalType, scale and precision."""

NAMED: Final = ("record", "enum", "fixed")
_EPOCH: Final = datetime(1970, 1, 1)
_UNITS_US: Final = {"date": 86_400_000_000} | {
    f"{kind}-{unit}": us
    for kind in ("time", "timestamp", "local-timestamp")
    for unit, us in (("millis", 1000), ("micros", 1))
}
_BITS: Final = {"int": 31, "long": 63}
_LATE_BRANCHES: Final = {int: ("double", "float")} | dict.fromkeys((float, Decimal), ("float", "int", "long"))
"""Number type -> the union branches that could lose precision, and so are tried last."""

_DIGITS_MAX: Final = 1000
_TEXT_CHARS_PER_STEP: Final = 20
_READERS: Final[dict[str, Callable[[BinaryDecoder], Any]]] = {
    "null": BinaryDecoder.read_null,
    "boolean": BinaryDecoder.read_boolean,
    "string": BinaryDecoder.read_utf8,
    "float": BinaryDecoder.read_float,
    "double": BinaryDecoder.read_double,
}


def _logical(schema: Any) -> tuple[Any, Any, Any]:
    found: tuple[Any, Any, Any] = schema.props.get(LOGICAL, (None, 0, None))
    return found


def decimal_scale(schema: Any) -> int | None:
    name, scale, _ = _logical(schema)
    is_decimal = name == "decimal" and schema.type in ("bytes", "fixed")
    return scale if is_decimal and type(scale) is int and 0 <= scale <= _DIGITS_MAX else None


def read(schema: Any, payload: bytes, *, is_exact: bool = False) -> Any:
    """Decode Avro binary data into JSON values, or raise DataError.

    With `is_exact`, a union's value is wrapped if `write` would choose another branch for it.
    """
    if schema.type == "bytes":
        payload = encode_varint(len(payload)) + payload
    source, budget = io.BytesIO(payload), Budget("decoding the record", 10_000 + 8 * len(payload))
    writer = _Writer(Budget("decoding the record", 100_000 + 1000 * len(payload))) if is_exact else None
    try:
        value = _read(schema, BinaryDecoder(source), budget, writer)
    except (AvroException, RegistryError, ValueError, TypeError, OverflowError, RecursionError) as error:
        is_short = source.tell() >= len(payload) and isinstance(error, AvroException)
        raise DataError("it ends too early" if is_short else str(error)) from None
    if source.tell() != len(payload):
        raise DataError(f"{len(payload) - source.tell()} bytes are left over")
    return value


def _read(schema: Any, decoder: BinaryDecoder, budget: Budget, writer: _Writer | None) -> Any:
    budget.spend()
    kind = schema.type
    if kind in _READERS:
        value = _READERS[kind](decoder)
        return _float(value, kind) if isinstance(value, float) else value
    if kind in _BITS:
        return _format_time(decoder.read_long(), _logical(schema)[0])
    if kind == "record":
        budget.spend(sum(len(field.name) for field in schema.fields) // _TEXT_CHARS_PER_STEP)
        return {field.name: _read(field.type, decoder, budget, writer) for field in schema.fields}
    if kind in ("union", "enum"):
        choices, index = schema.schemas if kind == "union" else schema.symbols, decoder.read_long()
        if not 0 <= index < len(choices):
            raise DataError(f"the {kind} has no index {index}")
        budget.spend(len(choices[index]) // _TEXT_CHARS_PER_STEP if kind == "enum" else 0)
        if kind == "enum":
            return choices[index]
        value = _read(choices[index], decoder, budget, writer)
        return value if writer is None else writer.union_json(schema, index, value)
    if kind in ("bytes", "fixed"):
        data, scale = (
            decoder.read_bytes() if kind == "bytes" else decoder.read(schema.size),
            decimal_scale(schema),
        )
        if scale is None:
            return data.decode("latin-1")
        budget.spend(scale // _TEXT_CHARS_PER_STEP)
        return format(Decimal(f"{int.from_bytes(data, signed=True)}e-{scale}"), "f")
    items = []
    while count := decoder.read_long():
        if count < 0:
            decoder.read_long()  # the size of the block
        for _ in range(abs(count)):
            key = decoder.read_utf8() if kind == "map" else None
            items.append(
                (key, _read(schema.values if kind == "map" else schema.items, decoder, budget, writer))
            )
    return dict(items) if kind == "map" else [value for _, value in items]


def _float(value: float, kind: str) -> float | str:
    """Return a float for JSON: NaN and infinities as strings, a 32-bit 0.1 as 0.1, not 0.10000000149."""
    if not math.isfinite(value):
        return json.dumps(value)
    if kind == "float" and abs(value) < 3.4e38:
        shorter = (float(f"{value:.{digits}g}") for digits in range(6, 10))
        return next(one for one in shorter if struct.pack("f", one) == struct.pack("f", value))
    return value


def _format_time(number: int, name: object) -> int | str:
    """Format a date or time as ISO 8601. Return other numbers and out-of-range values unchanged."""
    if not isinstance(name, str) or name not in _UNITS_US:
        return number
    try:
        moment = _EPOCH + timedelta(microseconds=number * _UNITS_US[name])
    except OverflowError:
        return number
    if name == "date":
        return moment.date().isoformat()
    text = moment.isoformat(timespec="milliseconds" if name.endswith("millis") else "microseconds")
    if name.startswith("time-"):
        return text[11:] if moment.date() == _EPOCH.date() else number
    return text if name.startswith("local") else f"{text}Z"


def _parse_time(text: str, name: str, warn: Callable[[str], None]) -> int:
    if name.startswith("time-"):
        moment = datetime.combine(date(1970, 1, 1), time.fromisoformat(text))
    else:
        moment = datetime.fromisoformat(text)
    if moment.tzinfo is not None:
        moment = moment.astimezone(UTC).replace(tzinfo=None)
    elif name.startswith("timestamp-"):
        warn("a timestamp without a zone is read as UTC")
    number, rest = divmod((moment - _EPOCH) // timedelta(microseconds=1), _UNITS_US[name])
    if rest:
        raise ValueError(f"it is more precise than {name}")
    return number


def write(schema: Any, text: str, warn: Callable[[str], None] = lambda _: None) -> bytes:
    try:
        value = json.loads(text, parse_float=Decimal)
        budget = Budget("encoding the record", 100_000 + 100 * len(text))
        data = _Writer(budget, warn=warn).encoded(schema, value, "$")
        return BinaryDecoder(io.BytesIO(data)).read_bytes() if schema.type == "bytes" else data
    except json.JSONDecodeError as error:
        raise DataError(f"it is not JSON: {error}") from None
    except (RegistryError, ValueError, ArithmeticError, RecursionError) as error:
        raise DataError(str(error)) from None


def is_default(schema: Any, value: object, budget: Budget) -> bool:
    try:
        _Writer(budget, is_default=True).encoded(schema, value, "$")
    except DataError:
        return False
    return True


class _Writer:
    """Encodes JSON values as Avro. In field defaults, logical types are raw and unions are not wrapped."""

    def __init__(
        self, budget: Budget, *, is_default: bool = False, warn: Callable[[str], None] = lambda _: None
    ) -> None:
        self._budget, self._is_default, self._warn = budget, is_default, warn

    def encoded(self, schema: Any, value: Any, path: str) -> bytes:
        self._budget.spend(2)
        encoder = BinaryEncoder(out := io.BytesIO())
        try:
            fits = self._container(schema, value, path, encoder) or self._scalar(schema, value, encoder)
        except DataError:
            raise
        except (ValueError, ArithmeticError) as error:
            raise DataError(f"{path}: {error}") from None
        if not fits:
            shown = (
                "an object" if isinstance(value, dict) else "an array" if isinstance(value, list) else None
            )
            wanted = " or ".join(map(_name, schema.schemas)) if schema.type == "union" else _name(schema)
            raise DataError(
                f"{path}: expected {wanted}, not {shown or json.dumps(value, default=float)[:80]}"
            )
        return out.getvalue()

    def _container(self, schema: Any, value: Any, path: str, encoder: BinaryEncoder) -> bool:
        kind = schema.type
        if kind == "union":
            return self._union(schema, value, path, encoder)
        if kind == "record" and isinstance(value, dict):
            if not self._is_default and (unknown := value.keys() - schema.fields_dict.keys()):
                raise DataError(f"{path}: {schema.name} has no field {min(unknown)}")
            for field in schema.fields:
                if field.name in value:
                    encoder.write(self.encoded(field.type, value[field.name], f"{path}.{field.name}"))
                elif field.has_default:
                    defaults = _Writer(self._budget, is_default=True)
                    encoder.write(defaults.encoded(field.type, field.default, f"{path}.{field.name}"))
                else:
                    raise DataError(f"{path}: the field {field.name} is missing")
            return True
        if (kind, type(value)) not in (("array", list), ("map", dict)):
            return False
        if value:
            encoder.write_long(len(value))
        for key, item in value.items() if kind == "map" else enumerate(value):
            if kind == "map":
                encoder.write_utf8(str(key))
            encoder.write(
                self.encoded(schema.values if kind == "map" else schema.items, item, f"{path}[{key!r}]")
            )
        encoder.write_long(0)
        return True

    def _branches_to_try(self, schema: Any, value: Any) -> list[tuple[int, Any]]:
        """Return the (union branch index, content) pairs to try for a JSON value, in order.

        {"@type name": value} is tried first, then the plain value, then Avro's own {"type name": value}.
        """
        branches = schema.schemas
        late = _LATE_BRANCHES.get(type(value), ())
        tries = [(at, value) for at, one in enumerate(branches) if one.type != "null" or value is None]
        tries.sort(key=lambda one: late.index(kind) + 1 if (kind := branches[one[0]].type) in late else 0)
        if not isinstance(value, dict) or len(value) != 1 or self._is_default:
            return tries
        ((key, content),) = value.items()
        forced, named = (
            [(at, content) for at, one in enumerate(branches) if prefix + _branch_name(one) == key]
            for prefix in ("@", "")
        )
        return forced + tries + named

    def union_json(self, schema: Any, index: int, value: Any) -> Any:
        """Return a union's value, wrapped in its type name only if `encoded` would pick another branch."""
        branch = schema.schemas[index]
        name = _branch_name(branch)
        with suppress(RegistryError, ValueError):  # the budget is spent, or the decimal cannot be written
            if decimal_scale(branch) is not None and any(one.type == "string" for one in schema.schemas):
                _unscaled(branch, value)
            for spelling in (value, {name: value}) if decimal_scale(branch) is None else (value,):
                for at, content in self._branches_to_try(schema, spelling):
                    if at == index and content is value:
                        return spelling
                    with suppress(DataError):
                        self.encoded(schema.schemas[at], content, "$")
                        break
        return {f"@{name}": value}

    def _union(self, schema: Any, value: Any, path: str, encoder: BinaryEncoder) -> bool:
        inner: DataError | None = None
        for index, content in self._branches_to_try(schema, value):
            is_named = content is not value and _branch_name(schema.schemas[index]) in value
            if is_named and isinstance(content, str) and decimal_scale(schema.schemas[index]) is not None:
                raise _ambiguous_decimal(content)
            try:
                data = self.encoded(schema.schemas[index], content, path)
            except DataError as error:
                inner = inner if str(error).startswith(f"{path}: expected") else error
                continue
            encoder.write_long(index)
            encoder.write(data)
            return True
        if inner is not None:
            raise inner
        return False

    def _scalar(self, schema: Any, value: Any, encoder: BinaryEncoder) -> bool:
        kind, logical = schema.type, None if self._is_default else _logical(schema)[0]
        is_number = type(value) in (int, float, Decimal)
        if kind in _BITS and isinstance(value, str) and isinstance(logical, str) and logical in _UNITS_US:
            value = _parse_time(value, logical, self._warn)
        if kind in _BITS and type(value) in (float, Decimal) and not self._is_default:
            number = Decimal(str(value))  # as pandas writes a column with missing values
            value = int(number) if number.adjusted() < 20 and number == int(number) else value
        if kind in _BITS and type(value) is int and -(1 << _BITS[kind]) <= value < 1 << _BITS[kind]:
            encoder.write_long(value)
        elif kind in ("float", "double") and (is_number or value in ("NaN", "Infinity", "-Infinity")):
            (encoder.write_float if kind == "float" else encoder.write_double)(float(value))
        elif kind == "boolean" and isinstance(value, bool):
            encoder.write_boolean(value)
        elif kind == "string" and isinstance(value, str):
            encoder.write_utf8(value)
        elif kind == "enum" and value in schema.symbols:
            encoder.write_long(schema.symbols.index(value))
        elif kind in ("bytes", "fixed"):
            if logical and decimal_scale(schema) is not None and (is_number or isinstance(value, str)):
                data = _unscaled(schema, value)
            elif isinstance(value, str) and (kind == "bytes" or len(value) == schema.size):
                data = value.encode("latin-1")
            else:
                return False
            (encoder.write_bytes if kind == "bytes" else encoder.write)(data)
        else:
            return kind == "null" and value is None
        return True


def _ambiguous_decimal(text: str) -> ValueError:
    return ValueError(
        f"the decimal {json.dumps(text[:80])} is ambiguous, because Avro's own JSON encoding means the bytes "
        'of those characters; write the amount as a number, or as a plain string with a point, like "12.50"'
    )


def _unscaled(schema: Any, value: Any) -> bytes:
    _, scale, precision = _logical(schema)
    try:
        number = Decimal(str(value))
    except ArithmeticError:
        raise ValueError(f"{value[:80]!r} is not a decimal number") from None
    unscaled = Fraction(number) * 10**scale if abs(number.adjusted()) <= _DIGITS_MAX else Fraction(1, 2)
    if unscaled.denominator != 1 or (type(precision) is int and len(str(abs(unscaled))) > precision):
        raise ValueError(f"{number} does not fit precision {precision} and scale {scale}")
    if scale and isinstance(value, str) and not re.search(r"\d\.\d", value):
        raise _ambiguous_decimal(value)
    size = schema.size if schema.type == "fixed" else unscaled.numerator.bit_length() // 8 + 1
    return int(unscaled).to_bytes(min(size, 1 << 20), signed=True)


def _branch_name(schema: Any) -> str:
    return str(schema.fullname if schema.type in NAMED else schema.type)


def _name(schema: Any) -> str:
    return f"{schema.type} {schema.name}" if schema.type in NAMED else str(schema.type)
