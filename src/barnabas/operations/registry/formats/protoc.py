"""Compiles .proto text with protoc, in a child process that has limits and may crash.

protoc gets no include directory. Each file is mapped by its import name to a numbered file that is written
here, so an import can reach nothing else on the disk. A name that is not a plain relative path, such as
`./common.proto`, is replaced while protoc runs.
"""

import functools
import importlib
import os
import re
import subprocess
import tempfile
from collections.abc import Mapping
from importlib.resources import files
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor_pb2 import FileDescriptorSet

from barnabas.operations.registry.errors import Code, RegistryError
from barnabas.operations.registry.formats.protobuf_source import Leniency, Source, with_imports_renamed
from barnabas.system.interpreter import python_command

MAIN: Final = "barnabas_schema.proto"
_ALIAS: Final = r"barnabas_import_\d+\.proto"
_TIMEOUT_S: Final = 10
_BUILT_IN: Final = {
    "google.protobuf": "any source_context type api descriptor "
    "duration empty field_mask struct timestamp wrappers",
    "google.type": "calendar_period color date datetime dayofweek decimal expr fraction interval latlng "
    "localized_text money month phone_number postal_address quaternion timeofday",
}
_IMPORT_NAME: Final = re.compile(r"(?!.*(?:^|/)\.\.?(?:/|$))[\w.+@-]+(?:/[\w.+@-]+)*", re.ASCII)
_PROGRAM: Final = """
import sys
for name, size in ("RLIMIT_DATA", 1 << 29), ("RLIMIT_FSIZE", 1 << 24):
    try:
        import resource
        resource.setrlimit(getattr(resource, name), (size, size))
    except (ImportError, OSError, ValueError):
        pass
sys.path.append(sys.argv[1])
from grpc_tools import _protoc_compiler
sys.exit(_protoc_compiler.run_main([one.encode() for one in sys.argv[1:]]))
"""
"""Bounds protoc's memory and output. `grpc_tools.protoc` would first import much that is not needed."""


@functools.cache
def _built_in() -> tuple[bytes, dict[str, str]]:
    """Return Google's built-in .proto files as a descriptor set, and Confluent's as text by file name."""
    known = FileDescriptorSet()
    for package, names in _BUILT_IN.items():
        for name in names.split():
            known.file.add().ParseFromString(
                importlib.import_module(f"{package}.{name}_pb2").DESCRIPTOR.serialized_pb
            )
    parts = (files(__package__) / "confluent.proto").read_text("utf-8").split("\n// file: ")[1:]
    return known.SerializeToString(), dict(part.split("\n", 1) for part in parts)


def built_in_descriptors() -> list[Any]:
    return list(FileDescriptorSet.FromString(_built_in()[0]).file)


@functools.cache
def _defined_names() -> dict[str, str]:
    """Return built-in file name -> a regular expression for the names that it defines."""
    found = {
        file.name: "|".join(f"{file.package}.{one.name}" for one in (*file.message_type, *file.enum_type))
        for file in built_in_descriptors()
    }
    for name in _built_in()[1]:
        kind = Path(name).stem.title()
        found[name] = r"confluent\.\w+_meta" if kind == "Meta" else f"confluent.type.{kind}"
    return found


class Compiled(NamedTuple):
    """The result of `compile_text`.

    Attributes:
        files: the descriptors of all files that the text needs, in dependency order, and last its own.
        declared_entries: the full names of map entries declared as messages.
        omitted: the options of the text that its descriptor lacks.
    """

    files: list[Any]
    declared_entries: frozenset[str]
    omitted: list[str]


def compile_text(text: str, imports: Mapping[str, str]) -> Compiled:
    """Compile .proto text, retrying at each higher `Leniency`. Raises ValueError if all attempts fail."""
    for name in imports:
        if len(name) > 255 or name == MAIN or re.fullmatch(_ALIAS, name):
            raise ValueError(f"the reference name {name[:255]!r} is too long or reserved")
    aliases = {
        name: f"barnabas_import_{at}.proto"
        for at, name in enumerate(imports)
        if not _IMPORT_NAME.fullmatch(name)
    }
    names = {alias: name for name, alias in aliases.items()}
    try:
        compiled = _compile(
            with_imports_renamed(text, aliases),
            {aliases.get(name, name): with_imports_renamed(one, aliases) for name, one in imports.items()},
        )
    except ValueError as error:
        raise ValueError(re.sub(_ALIAS, lambda found: names.get(found[0], found[0]), str(error))) from None
    for file in compiled.files if names else ():
        file.name = names.get(file.name, file.name)
        file.dependency[:] = [names.get(one, one) for one in file.dependency]
    return compiled


def _compile(text: str, imports: Mapping[str, str]) -> Compiled:
    tried: dict[str, str] = {}
    reason = ""
    for leniency in Leniency:
        # A schema is stored as it was registered, so it may start with a byte order mark.
        sources = {
            name: Source(
                one.removeprefix("\ufeff"), leniency, _defined_names().keys() | imports, _defined_names()
            )
            for name, one in {**imports, MAIN: text}.items()
        }
        if tried == (tried := {name: one.text for name, one in sources.items()}):
            continue
        try:
            found = _run(tried)
        except ValueError as error:
            missing = (name for one in sources.values() for name in one.missing)
            reason = "".join(f"The import {name} was not found. " for name in missing)[:1000] + str(error)
            continue
        entries = {
            file.name: _mark_entries(file, sources[file.name]) for file in found if file.name in sources
        }
        return Compiled(found, entries[MAIN], sources[MAIN].omitted)
    raise ValueError(reason)


def _mark_entries(file: Any, source: Source) -> frozenset[str]:
    """Restore `map_entry` on the messages that had it and have an entry's shape; return their names."""
    found, declared = set(), set(source.map_entries)
    pending: list[tuple[tuple[str, ...], Any]] = (
        [((one.name,), one) for one in file.message_type] if declared else []
    )
    for path, message in pending:
        users = {one.type_name: one for one in message.field if one.label == one.LABEL_REPEATED}
        for entry in message.nested_type:
            pending.append((inner := (*path, entry.name), entry))
            user = users.get(name := "." + ".".join(filter(None, (file.package, *inner))))
            if inner in declared and user is not None and _is_entry_of(user, entry):
                entry.options.map_entry = True
                found.add(name)
    return frozenset(found)


def _is_entry_of(field: Any, entry: Any) -> bool:
    name = "".join(part[:1].upper() + part[1:] for part in field.name.split("_"))
    shape = [(one.name, one.number, one.label) for one in entry.field]
    return bool(
        entry.name == f"{name}Entry"
        and shape == [("key", 1, field.LABEL_OPTIONAL), ("value", 2, field.LABEL_OPTIONAL)]
        and not (entry.nested_type or entry.enum_type or entry.oneof_decl or entry.field[0].type_name)
    )


def _run(sources: Mapping[str, str]) -> list[Any]:
    descriptors, texts = _built_in()
    inputs = {**texts, **sources}
    spec = find_spec("grpc_tools")
    assert spec is not None
    command = [*python_command(), "-I", "-S", "-c", _PROGRAM, str(Path(spec.origin or "").parents[1])]
    try:
        with tempfile.TemporaryDirectory(prefix="barnabas-protoc-") as folder:
            for number, (name, content) in enumerate(inputs.items()):
                Path(folder, f"{number}.in").write_bytes(content.encode())
                command.append(f"--proto_path={name}={number}.in")
            Path(folder, "known").write_bytes(descriptors)
            command += ["--descriptor_set_in=known", "--include_imports", "--retain_options", "-oout", MAIN]
            with open(os.path.join(folder, "errors"), "w+b") as errors:
                done = subprocess.run(command, cwd=folder, stderr=errors, timeout=_TIMEOUT_S, check=False)
                errors.seek(0)
                if done.returncode:
                    raise ValueError(_reason(errors.read(10_000).decode(errors="replace"), list(inputs)))
            return list(FileDescriptorSet.FromString(Path(folder, "out").read_bytes()).file)
    except subprocess.TimeoutExpired:
        raise RegistryError(Code.TIMEOUT, f"The schema did not compile within {_TIMEOUT_S} s") from None
    except OSError as error:
        raise RegistryError(Code.INTERNAL, f"protoc cannot run: {error}") from None


def _reason(output: str, names: list[str]) -> str:
    output = re.sub(r"(?m)^(\d+)\.in(?=:)", lambda found: "".join(names[int(found[1]) :][:1]), output)
    lines = [
        line for line in output.splitlines() if "warning" not in line.lower() and not line.startswith("W0")
    ]
    return (
        " ".join(re.sub(rf"^{MAIN}:(?=\d)", "line ", line) for line in lines[:5]).replace(f"{MAIN}: ", "")
        or "it is too large to compile"
    )
