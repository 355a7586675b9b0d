"""Avro's schema resolution rules: the library's checker, with messages that name the field."""

from collections.abc import Iterable
from itertools import islice
from typing import Any

from avro import compatibility
from avro.compatibility import SchemaCompatibilityResult as Result
from avro.compatibility import SchemaCompatibilityType as Verdict
from avro.compatibility import SchemaIncompatibilityType as Kind

from barnabas.registry.formats import avro_data
from barnabas.registry.limits import Budget

_MESSAGES_MAX = 20
_WORDING = {
    Kind.name_mismatch: "the name is {reader.fullname} in the reader and {writer.fullname} in the writer",
    Kind.fixed_size_mismatch: "the size is {reader.size} in the reader and {writer.size} in the writer",
    Kind.type_mismatch: "{writer.type} cannot be read as {reader.type}",
}


def problems(reader: Any, writer: Any) -> list[str]:
    return sorted(_Checker().get_compatibility(reader, writer).messages)


def _result(messages: Iterable[str]) -> Result:
    found = {text[:500] for text in islice(messages, _MESSAGES_MAX)}
    return Result(Verdict.incompatible if found else Verdict.compatible, messages=found)


class _Checker(compatibility.ReaderWriterCompatibilityChecker):
    def __init__(self) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._budget = Budget("comparing it")

    def _messages(self, reader: Any, writer: Any) -> list[str]:
        self._budget.spend(3)
        return sorted(self.get_compatibility(reader, writer).messages)

    def calculate_compatibility(self, reader: Any, writer: Any, location: list[str]) -> Result:
        """Compare two types. The library would drop the reasons inside unions, records, arrays and maps."""
        if writer.type == "union":
            return _result(text for one in writer.schemas for text in self._messages(reader, one))
        if reader.type == "union":
            return _result(self._union(reader, writer))
        if reader.type == writer.type == "record":
            renamed = (
                [] if compatibility.schema_name_equals(reader, writer) else [_WORDING[Kind.name_mismatch]]
            )
            names = [text.format(reader=reader, writer=writer) for text in renamed]
            return _result(names or self._fields(reader, writer))
        if reader.type == writer.type and reader.type in ("array", "map"):
            child = "items" if reader.type == "array" else "values"
            return _result(self._messages(getattr(reader, child), getattr(writer, child)))
        self._budget.spend(
            len(getattr(reader, "symbols", ())) // 10 + len(getattr(writer, "symbols", ())) // 10
        )
        kinds = super().calculate_compatibility(reader, writer, location).incompatibilities
        messages = [_WORDING[kind].format(reader=reader, writer=writer) for kind in kinds if kind in _WORDING]
        if Kind.missing_enum_symbols in kinds:
            lost = ", ".join(sorted(set(writer.symbols) - set(reader.symbols)))
            messages.append(f"the reader's enum {reader.name} has no default and lacks {lost}")
        scales = avro_data.decimal_scale(reader), avro_data.decimal_scale(writer)
        if None not in scales and scales[0] != scales[1]:  # every value would silently change
            messages.append("the decimal scale is {} in the reader and {} in the writer".format(*scales))
        return _result(messages)

    def _union(self, reader: Any, writer: Any) -> Iterable[str]:
        self._budget.spend(len(reader.schemas) // 2)
        is_named = writer.type in avro_data.NAMED
        same = [
            one
            for one in reader.schemas
            if one.type == writer.type and (not is_named or compatibility.schema_name_equals(one, writer))
        ]
        if same:
            exact = (one for one in same if is_named and one.fullname == writer.fullname)
            return self._messages(next(exact, same[0]), writer)
        if not is_named and any(not self._messages(one, writer) for one in reader.schemas):
            return []
        return [f"the reader's union has no branch for {writer.fullname if is_named else writer.type}"]

    def _fields(self, reader: Any, writer: Any) -> Iterable[str]:
        written = writer.fields_dict
        self._budget.spend(len(written) // 10)
        for field in reader.fields:
            names = (field.name, *(field.props.get("aliases") or ()))
            self._budget.spend(len(names))
            source = next((written[name] for name in names if name in written), None)
            where = f"field {reader.name[:200]}.{field.name[:200]}"
            if source is not None:
                for text in self._messages(field.type, source.type):
                    yield text if text.startswith("field ") else f"{where}: {text}"
            elif not field.has_default:
                yield f"{where}: the writer lacks it and the reader has no default"
            elif not avro_data.is_default(field.type, field.default, self._budget):
                yield f"{where}: the writer lacks it and the reader's default does not fit its type"
