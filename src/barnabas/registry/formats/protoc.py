"""Compiles .proto text with protoc, in a child process that has limits and may crash.

protoc gets no include directory. Each file is mapped by its import name to a numbered file that is written
here, so an import can reach nothing else on the disk.
"""

import functools
import importlib
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from importlib.resources import files
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

from google.protobuf.descriptor_pb2 import FileDescriptorSet

from barnabas.registry.errors import Code, RegistryError

MAIN: Final = "barnabas_schema.proto"
_TIMEOUT_S: Final = 10
_BUILT_IN: Final = {
    "google.protobuf": "any source_context type api descriptor "
    "duration empty field_mask struct timestamp wrappers",
    "google.type": "calendar_period color date datetime dayofweek decimal expr fraction interval latlng "
    "localized_text money month phone_number postal_address quaternion timeofday",
}
_IMPORT_NAME: Final = re.compile(r"(?!.*(?:^|/)\.\.?(?:/|$))[\w.+@-]+(?:/[\w.+@-]+)*", re.ASCII)
_PROGRAM: Final = """
import resource, sys
for limit, size in (resource.RLIMIT_DATA, 1 << 29), (resource.RLIMIT_FSIZE, 1 << 24):
    try:
        resource.setrlimit(limit, (size, size))
    except (OSError, ValueError):
        pass
sys.path.append(sys.argv[1])
from grpc_tools import _protoc_compiler
sys.exit(_protoc_compiler.run_main([one.encode() for one in sys.argv[1:]]))
"""
"""Bounds protoc's memory and output. `grpc_tools.protoc` would first import much that is not needed."""


@functools.cache
def _built_in() -> tuple[bytes, dict[str, str]]:
    """Return Google's files as a descriptor set, and Confluent's as text."""
    known = FileDescriptorSet()
    for package, names in _BUILT_IN.items():
        for name in names.split():
            known.file.add().ParseFromString(
                importlib.import_module(f"{package}.{name}_pb2").DESCRIPTOR.serialized_pb
            )
    parts = (files(__package__) / "confluent.proto").read_text().split("\n// file: ")[1:]
    return known.SerializeToString(), dict(part.split("\n", 1) for part in parts)


def compile_text(text: str, imports: Mapping[str, str]) -> list[Any]:
    """Return the descriptors of all files that a text needs, in dependency order, and last its own.

    Raises:
        ValueError: it does not compile.
    """
    for name in imports:
        if len(name) > 255 or name == MAIN or not _IMPORT_NAME.fullmatch(name):
            raise ValueError(f"the reference name {name[:255]!r} is not a plain relative path")
    descriptors, texts = _built_in()
    spec = find_spec("grpc_tools")
    assert spec is not None
    command = [sys.executable, "-I", "-S", "-c", _PROGRAM, str(Path(spec.origin or "").parents[1])]
    try:
        with tempfile.TemporaryDirectory(prefix="barnabas-protoc-") as folder:
            for number, (name, content) in enumerate({**texts, **imports, MAIN: text}.items()):
                Path(folder, f"{number}.in").write_bytes(content.encode())
                command.append(f"--proto_path={name}={number}.in")
            Path(folder, "known").write_bytes(descriptors)
            command += ["--descriptor_set_in=known", "--include_imports", "--retain_options", "-oout", MAIN]
            with open(os.path.join(folder, "errors"), "w+b") as errors:
                done = subprocess.run(command, cwd=folder, stderr=errors, timeout=_TIMEOUT_S, check=False)
                errors.seek(0)
                if done.returncode:
                    raise ValueError(_reason(errors.read(10_000).decode(errors="replace")))
            return list(FileDescriptorSet.FromString(Path(folder, "out").read_bytes()).file)
    except subprocess.TimeoutExpired:
        raise RegistryError(Code.TIMEOUT, f"The schema did not compile within {_TIMEOUT_S} s") from None
    except OSError as error:
        raise RegistryError(Code.INTERNAL, f"protoc cannot run: {error}") from None


def _reason(output: str) -> str:
    lines = [
        line for line in output.splitlines() if "warning" not in line.lower() and not line.startswith("W0")
    ]
    return (
        " ".join(re.sub(rf"^(?:{MAIN}|\d+\.in):(?=\d)", "line ", line) for line in lines[:5])
        or "it is too large to compile"
    )
