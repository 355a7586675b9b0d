"""Builds generated Python source, tracking each line's field and the struct formats in use."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from barnabas.protocol.schema import FIXED_SIZES, FIXED_TYPES, FieldSpec, StructSpec


class SourceWriter:
    """Collects the source of one codec.

    `paths[i]` names the field of line i (`topics.partitions.index`), for error messages. `formats` has the
    struct formats, each named like S3 in the generated code's globals. Fixed-size values accumulate in a run
    until `take_run` combines them into one struct.
    """

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.paths: list[str] = []
        self.formats: dict[str, int] = {}
        self._depth = 0
        self._path: list[str] = []
        self._run: list[tuple[str, str, str]] = []
        self._names = 0

    def emit(self, *lines: str, path: str | None = None) -> None:
        """Add lines at the current indentation, attributed to `path` or else to the current field."""
        margin = "    " * self._depth
        if path is None:
            path = ".".join(self._path)
        for line in lines:
            self.lines.append(margin + line)
            self.paths.append(path)

    @contextmanager
    def block(self, text: str) -> Iterator[None]:
        """Add a line that opens a block, and indent the lines added in the context."""
        self.emit(text)
        self._depth += 1
        yield
        self._depth -= 1

    @contextmanager
    def field(self, name: str) -> Iterator[None]:
        """Attribute the lines added in the context to the nested field `name`."""
        self._path.append(name)
        yield
        self._path.pop()

    @contextmanager
    def sibling(self, name: str) -> Iterator[None]:
        """Attribute the lines added in the context to the field `name` instead of the current one."""
        present = self._path.pop()
        self._path.append(name)
        yield
        self._path[-1] = present

    def fresh(self, prefix: str) -> str:
        """Return an unused variable name."""
        self._names += 1
        return f"{prefix}{self._names}"

    def add_fixed(self, characters: str, expression: str) -> None:
        """Collect a fixed-size value of the current field, to share one struct with its neighbours."""
        self._run.append((".".join(self._path), characters, expression))

    def take_run(self) -> FixedRun | None:
        """Return the fixed-size values collected since the last call as one struct, or None."""
        run, self._run = self._run, []
        if not run:
            return None
        characters = [c for _, c, _ in run]
        first, last = run[0][0], run[-1][0]
        return FixedRun(
            struct_name=f"S{self.formats.setdefault('>' + ''.join(characters), len(self.formats))}",
            size=sum(FIXED_SIZES[c] for c in characters),
            expressions=[expression for _, _, expression in run],
            path=first if first == last else f"{first} to {last}",
        )

    def source(self) -> str:
        return "\n".join(self.lines) + "\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class FixedRun:
    """Adjacent values of constant size, read or written by one precompiled struct."""

    struct_name: str
    size: int
    expressions: list[str]
    path: str


def minimum_size(struct: StructSpec, version: int, flexible: bool) -> int:
    """Return a struct's minimum encoded size, at least 1. Decoders use it to reject impossible counts."""
    size = sum(_field_minimum(field, version, flexible) for field in untagged_fields(struct, version))
    return max(1, size + (1 if flexible else 0))


def element_minimum(field: FieldSpec, version: int, flexible: bool) -> int:
    """Return the minimum encoded size of one value of a field's element type."""
    if field.struct is not None:
        return minimum_size(field.struct, version, flexible)
    if field.type in FIXED_TYPES:
        return FIXED_SIZES[FIXED_TYPES[field.type]]
    if flexible and not field.never_compact:
        return 1
    return 2 if field.type == "string" else 4


def _field_minimum(field: FieldSpec, version: int, flexible: bool) -> int:
    if field.is_array:
        return 1 if flexible else 4
    if field.struct is not None and version in field.nullable:
        return 1
    return element_minimum(field, version, flexible)


def untagged_fields(struct: StructSpec, version: int) -> list[FieldSpec]:
    return [f for f in struct.fields if version in f.versions and version not in f.tagged]


def tagged_fields(struct: StructSpec, version: int) -> list[FieldSpec]:
    """Return the fields that are tagged in a version, sorted by tag."""
    found = [f for f in struct.fields if version in f.versions and version in f.tagged]
    return sorted(found, key=lambda f: f.tag or 0)


def absent_fields(struct: StructSpec, version: int) -> list[FieldSpec]:
    return [f for f in struct.fields if version not in f.versions]


def default_source(field: FieldSpec) -> str:
    """Return the expression for a field's default, which creates a new list or struct each time."""
    if field.default is None:
        return "None"
    if field.is_array:
        return "[]"
    if field.struct is not None:
        return f"default_{field.struct.class_name}()"
    return repr(field.default)
