"""Generates the encoder of one message in one version.

The encoder appends byte strings to one list that is joined at the end. Records and other large values are not
copied; `cuts` has their indexes in the list. A run of adjacent fixed-size fields is packed by one precompiled
Struct. A tagged field is written after a placeholder, which is replaced by its tag and size once these are
known.

Names in generated code: o0 o1 .. structs and elements, v1 v2 .. values, a1 a2 .. lists,
n length, and for tagged fields u1 .. unknown ones, k1 .. how many of them are written, c1 .. count,
i1 .. index of a placeholder.
"""

from barnabas.protocol.schema import FIXED_TYPES, FieldSpec, MessageSpec, StructSpec
from barnabas.protocol.source_writer import SourceWriter, absent_fields, tagged_fields, untagged_fields


class EncoderSource:
    def __init__(self, message: MessageSpec, version: int) -> None:
        self.message = message
        self.version = version
        self.flexible = version in message.head.flexible
        self.writer = writer = SourceWriter()
        with writer.block("def encode(o0):"):
            writer.emit("parts = []", "cuts = []")
            with writer.block("try:"):
                self._struct(message.root, "o0")
                self._flush()
                writer.emit("return parts, cuts")
            writer.emit("except FAULTS as fault:", "    raise fail(fault) from fault")

    def _flush(self) -> None:
        """Emit one struct pack for the fixed-size fields collected so far."""
        run = self.writer.take_run()
        if run is not None:
            self.writer.emit(
                f"parts.append({run.struct_name}_pack({', '.join(run.expressions)}))", path=run.path
            )

    def _struct(self, struct: StructSpec, source: str) -> None:
        writer = self.writer
        for field in absent_fields(struct, self.version):
            if not field.ignorable:
                with writer.field(field.attribute):
                    self._flush()
                    writer.emit(f"if {self._is_set(field, source)}:", "    not_in_version()")
        for field in untagged_fields(struct, self.version):
            with writer.field(field.attribute):
                self._value(field, f"{source}.{field.attribute}")
        if self.flexible:
            self._flush()
            self._tags(tagged_fields(struct, self.version), source)
        else:
            self._flush()
            writer.emit(f"if {source}.unknown_tags:", "    no_tags()")

    def _is_set(self, field: FieldSpec, source: str) -> str:
        """Return an expression for whether a field differs from its default, without creating a lazy one."""
        if slot := self.message.lazy_slot(field):
            return f"({source}.{slot} is not UNSET and {differs(field, f'{source}.{slot}')})"
        return differs(field, f"{source}.{field.attribute}")

    def _value(self, field: FieldSpec, source: str) -> None:
        """Emit the code that writes one field. A fixed-size one is only collected, for `_flush`."""
        nullable = self.version in field.nullable
        compact = self.flexible and not field.never_compact
        if field.is_array:
            self._array(field, source, nullable, compact)
        elif field.struct is not None:
            # Kafka encodes a null struct as -1, but as the varint 0 inside a tagged field.
            null = b"\0" if self.version in field.tagged else b"\xff"
            self._single_struct(field.struct, source, null if nullable else None)
        elif field.type == "uuid":
            self._uuid(source)
        elif field.type in FIXED_TYPES:
            self.writer.add_fixed(FIXED_TYPES[field.type], source)
        else:
            self._blob(field.type, source, nullable, compact)

    def _uuid(self, source: str) -> None:
        # Struct would silently truncate or pad a value of the wrong length.
        value = self.writer.fresh("v")
        self.writer.emit(f"{value} = {source}", f"if len({value}) != 16:", "    bad_uuid()")
        self.writer.add_fixed("16s", value)

    def _count(self, compact: bool, characters: str) -> None:
        """Emit the code that writes the length or count `n`, after the fixed-size fields collected so far."""
        if compact:
            self._flush()
            self.writer.emit("parts.append(VARINTS[n + 1] if n < 127 else write_varint(n + 1))")
        else:
            self.writer.add_fixed(characters, "n")
            self._flush()

    def _blob(self, type_name: str, source: str, nullable: bool, compact: bool) -> None:
        writer = self.writer
        value = writer.fresh("v")
        writer.emit(f"{value} = {source}")
        if nullable:
            self._flush()
            null = b"\0" if compact else b"\xff" * (2 if type_name == "string" else 4)
            writer.emit(f"if {value} is None:", f"    parts.append({null!r})")
            with writer.block("else:"):
                self._present_blob(type_name, value, compact)
        else:
            self._present_blob(type_name, value, compact)

    def _present_blob(self, type_name: str, value: str, compact: bool) -> None:
        writer = self.writer
        if type_name == "string":
            writer.emit(f"{value} = {value}.encode()", f"n = len({value})")
            writer.emit("if n > 32767:", f"    long_string({value})")
            self._count(compact, "h")
        else:
            writer.emit(f"n = len({value})")
            self._count(compact, "i")
            writer.emit(
                f"if n >= PART_BYTES_MIN or type({value}) is FileSlice:", "    cuts.append(len(parts))"
            )
        writer.emit(f"parts.append({value})")

    def _single_struct(self, struct: StructSpec, source: str, null: bytes | None) -> None:
        writer = self.writer
        inner = writer.fresh("o")
        writer.emit(f"{inner} = {source}")
        if null is not None:
            self._flush()
            writer.emit(f"if {inner} is None:", f"    parts.append({null!r})")
            with writer.block("else:"):
                writer.add_fixed("b", "1")
                self._struct(struct, inner)
                self._flush()
        else:
            self._struct(struct, inner)

    def _array(self, field: FieldSpec, source: str, nullable: bool, compact: bool) -> None:
        writer = self.writer
        items = writer.fresh("a")
        writer.emit(f"{items} = {source}")
        if nullable:
            self._flush()
            null = b"\0" if compact else b"\xff" * 4
            writer.emit(f"if {items} is None:", f"    parts.append({null!r})")
            with writer.block("else:"):
                self._elements(field, items, compact)
        else:
            self._elements(field, items, compact)

    def _elements(self, field: FieldSpec, items: str, compact: bool) -> None:
        writer = self.writer
        writer.emit(f"n = len({items})")
        self._count(compact, "i")
        if field.type in FIXED_TYPES and field.type != "uuid":
            writer.emit(f'parts.append(pack(f">{{n}}{FIXED_TYPES[field.type]}", *{items}))')
            return
        item = writer.fresh("o")
        with writer.block(f"for {item} in {items}:"):
            if field.struct is not None:
                self._struct(field.struct, item)
            elif field.type == "uuid":
                self._uuid(item)
            else:
                self._blob(field.type, item, False, compact)
            self._flush()

    def _tags(self, known: list[FieldSpec], source: str) -> None:
        writer = self.writer
        tags = f"{source}.unknown_tags"
        if not known:
            with writer.field("tagged fields"):
                writer.emit(
                    f"if {tags}:",
                    f"    write_only_tags(parts.append, {tags})",
                    "else:",
                    "    parts.append(b'\\0')",
                )
            return
        conditions = [self._is_set(field, source) for field in known]
        with writer.block(f"if {' or '.join([tags, *conditions])}:"):
            unknown, written, count, head = (writer.fresh(name) for name in "ukci")
            writer.emit(
                f"{unknown} = sorted_tags({tags})",
                f"{written} = 0",
                f"{count} = len({unknown})",
                f"{head} = len(parts)",
                "parts.append(b'')",
            )
            for field, condition in zip(known, conditions, strict=True):
                with writer.field(field.attribute), writer.block(f"if {condition}:"):
                    index = writer.fresh("i")
                    writer.emit(
                        f"{written} = write_unknown_tags(parts.append, {unknown}, {written}, {field.tag})",
                        f"{count} += 1",
                        f"{index} = len(parts)",
                        "parts.append(b'')",
                    )
                    self._value(field, f"{source}.{field.attribute}")
                    self._flush()
                    writer.emit(f"parts[{index}] = tag_head({field.tag}, parts, {index})")
            writer.emit(
                f"write_unknown_tags(parts.append, {unknown}, {written}, NO_TAG)",
                f"parts[{head}] = write_varint({count})",
            )
        writer.emit("else:", "    parts.append(b'\\0')")


def differs(field: FieldSpec, source: str) -> str:
    """Return an expression that is true if a field differs from its default."""
    if field.default is None:
        return f"{source} is not None"
    if field.is_array or field.type in ("bytes", "records"):
        return f"({source} is None or len({source}))" if field.nullable else f"len({source})"
    if field.struct is not None:
        # Compare member by member. Calling __eq__ for three such fields per partition would dominate the
        # encoding of a large fetch response.
        members = [differs(member, f"{source}.{member.attribute}") for member in field.struct.fields]
        null = [f"{source} is None"] if field.nullable else []
        return f"({' or '.join([*null, f'{source}.unknown_tags', *members])})"
    if field.type == "bool":
        return source if field.default is False else f"not {source}"
    if field.type in ("float64", "string", "uuid") or field.default:
        return f"{source} != {field.default!r}"
    return source
