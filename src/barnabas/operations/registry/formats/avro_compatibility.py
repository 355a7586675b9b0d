"""Avro's schema resolution rules: the library's checker, with messages that name the field."""

from collections.abc import Iterable
from itertools import islice
from typing import Any

from avro import compatibility
from avro.compatibility import SchemaCompatibilityResult as Result
from avro.compatibility import SchemaCompatibilityType as Verdict
from avro.compatibility import SchemaIncompatibilityType as Kind

from barnabas.operations.registry.formats import avro_data
from barnabas.operations.registry.formats.problem import Problem
from barnabas.operations.registry.limits import Budget

_MESSAGES_MAX = 20
_WORDING = {
    Kind.name_mismatch: "the name is {reader.fullname} in the reader and {writer.fullname} in the writer",
    Kind.fixed_size_mismatch: "the size is {reader.size} in the reader and {writer.size} in the writer",
    Kind.type_mismatch: "{writer.type} cannot be read as {reader.type}",
}


def problems(reader: Any, writer: Any) -> list[str]:
    return [problem.message("'") for problem in _Checker().problems(reader, writer)]


def _problem(kind: Kind, text: str) -> Problem:
    """Confluent reports the names of Avro's own kinds of incompatibility."""
    return Problem(text, (kind.name.upper(),))


def _mismatch(kind: Kind, reader: Any, writer: Any) -> Problem:
    return _problem(kind, _WORDING[kind].format(reader=reader, writer=writer))


def _result(messages: Iterable[Problem]) -> Result:
    # The library declares its messages as strings, but only stores them.
    found: set[Any] = {problem.shortened() for problem in islice(messages, _MESSAGES_MAX)}
    return Result(Verdict.incompatible if found else Verdict.compatible, messages=found)


class _Checker(compatibility.ReaderWriterCompatibilityChecker):
    def __init__(self) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._budget = Budget("comparing it")

    def problems(self, reader: Any, writer: Any) -> list[Problem]:
        self._budget.spend(3)
        found: set[Any] = self.get_compatibility(reader, writer).messages
        return sorted(found)

    def calculate_compatibility(self, reader: Any, writer: Any, location: list[str]) -> Result:
        """Compare two types. The library would drop the reasons inside unions, records, arrays and maps."""
        if writer.type == "union":
            return _result(problem for one in writer.schemas for problem in self.problems(reader, one))
        if reader.type == "union":
            # Avro's Java library reports this kind for every failure inside a reader's union.
            return _result(_problem(Kind.missing_union_branch, text) for text in self._union(reader, writer))
        if reader.type == writer.type == "record":
            if not compatibility.schema_name_equals(reader, writer):
                return _result([_mismatch(Kind.name_mismatch, reader, writer)])
            return _result(self._fields(reader, writer))
        if reader.type == writer.type and reader.type in ("array", "map"):
            child = "items" if reader.type == "array" else "values"
            return _result(self.problems(getattr(reader, child), getattr(writer, child)))
        self._budget.spend(
            len(getattr(reader, "symbols", ())) // 10 + len(getattr(writer, "symbols", ())) // 10
        )
        kinds = super().calculate_compatibility(reader, writer, location).incompatibilities
        messages = [_mismatch(kind, reader, writer) for kind in kinds if kind in _WORDING]
        if Kind.missing_enum_symbols in kinds:
            lost = ", ".join(sorted(set(writer.symbols) - set(reader.symbols)))
            text = f"the reader's enum {reader.name} has no default and lacks {lost}"
            messages.append(_problem(Kind.missing_enum_symbols, text))
        scales = avro_data.decimal_scale(reader), avro_data.decimal_scale(writer)
        if None not in scales and scales[0] != scales[1]:  # every value would silently change
            text = "the decimal scale is {} in the reader and {} in the writer".format(*scales)
            messages.append(Problem(text))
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
            return [problem.text for problem in self.problems(next(exact, same[0]), writer)]
        if not is_named and any(not self.problems(one, writer) for one in reader.schemas):
            return []
        return [f"the reader's union has no branch for {writer.fullname if is_named else writer.type}"]

    def _fields(self, reader: Any, writer: Any) -> Iterable[Problem]:
        no_default = Kind.reader_field_missing_default_value
        written = writer.fields_dict
        self._budget.spend(len(written) // 10)
        for field in reader.fields:
            names = (field.name, *(field.props.get("aliases") or ()))
            self._budget.spend(len(names))
            source = next((written[name] for name in names if name in written), None)
            where = f"field {reader.name[:200]}.{field.name[:200]}"
            if source is not None:
                for text, error_types in self.problems(field.type, source.type):
                    yield Problem(text if text.startswith("field ") else f"{where}: {text}", error_types)
            elif not field.has_default:
                yield _problem(no_default, f"{where}: the writer lacks it and the reader has no default")
            elif not avro_data.is_default(field.type, field.default, self._budget):
                text = f"{where}: the writer lacks it and the reader's default does not fit its type"
                yield _problem(no_default, text)
