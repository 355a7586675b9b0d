"""Generates the source of a message's classes and codecs."""

from barnabas.protocol.decoder_source import DecoderSource
from barnabas.protocol.encoder_source import EncoderSource
from barnabas.protocol.schema import FieldSpec, MessageSpec, StructSpec
from barnabas.protocol.source_writer import SourceWriter, default_source


def _class_lines(message: MessageSpec, struct_spec: StructSpec) -> list[str]:
    """Return the source lines of a struct's class.

    Keyword-only parameters are slower, so the constructor's are keyword-only in the type stub alone.
    """
    slots, parameters, assignments, lazy = [], [], [], []
    for field in struct_spec.fields:
        name = value = field.attribute
        slot = message.lazy_slot(field)
        fresh = _needs_fresh_default(field)
        if slot:
            lazy.append(f"    {name} = lazy_field({slot!r}, lambda: {default_source(field)})")
        elif fresh:
            value = f"{default_source(field)} if {name} is UNSET else {name}"
        slots.append(slot or name)
        parameters.append(f"{name}={'UNSET' if fresh else default_source(field)}")
        assignments.append(f"        self.{slot or name} = {value}")
    return [
        f"class {struct_spec.class_name}({'Message' if struct_spec is message.root else 'Struct'}):",
        f"    __slots__ = {(*slots, 'unknown_tags')!r}",
        *lazy,
        f"    def __init__(self, {', '.join([*parameters, 'unknown_tags=None'])}):",
        *assignments,
        "        self.unknown_tags = unknown_tags",
    ]


def _default_lines(struct_spec: StructSpec) -> list[str]:
    """Return the source of a function that makes a default struct three times as fast as the constructor."""
    lines = [f"def default_{struct_spec.class_name}():", f"    made = new({struct_spec.class_name})"]
    lines += [f"    made.{field.attribute} = {default_source(field)}" for field in struct_spec.fields]
    return [*lines, "    made.unknown_tags = None", "    return made", ""]


def _needs_fresh_default(field: FieldSpec) -> bool:
    return field.default is not None and (field.is_array or field.struct is not None)


def class_source(message: MessageSpec) -> list[str]:
    """Return the source lines of a function that defines a message's classes and returns them in a dict."""
    lines: list[str] = []
    for spec in message.structs:
        lines += [*_class_lines(message, spec), ""]
    # Only structs that are single fields have defaults made for them.
    singles = [f.struct for s in message.structs for f in s.fields if f.struct is not None and not f.is_array]
    for spec in {single.class_name: single for single in singles}.values():
        lines += _default_lines(spec)
    return as_function(f"classes_{message.head.name}", lines)


def codec_source(message: MessageSpec, version: int, *, decoding: bool) -> tuple[list[str], SourceWriter]:
    """Return the source lines of a function that defines a codec, and the SourceWriter that wrote it."""
    writer = (DecoderSource if decoding else EncoderSource)(message, version).writer
    verb = "decode" if decoding else "encode"
    return as_function(f"{verb}_{message.head.name}_{version}", writer.lines), writer


def as_function(name: str, lines: list[str]) -> list[str]:
    """Wrap source lines in a function that returns its locals; line n becomes line n + 1."""
    return [f"def {name}():", *(f"    {line}" if line else "" for line in lines), "    return locals()"]
