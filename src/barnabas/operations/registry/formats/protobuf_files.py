"""Protobuf messages from local .proto files and descriptor sets, for records that name no schema."""

from collections.abc import Iterable, Sequence
from itertools import islice
from pathlib import Path
from typing import Any, Final

from google.protobuf import descriptor_pool
from google.protobuf.descriptor_pb2 import DescriptorProto, EnumDescriptorProto, FileDescriptorSet
from google.protobuf.message import Error as ProtobufError

from barnabas.operations.registry import serde
from barnabas.operations.registry.errors import DataError, RegistryError
from barnabas.operations.registry.formats import protoc
from barnabas.operations.registry.formats.protobuf_compatibility import messages_by_name
from barnabas.operations.registry.formats.protobuf_data import Codec, split_indexes
from barnabas.operations.registry.formats.protobuf_folders import Sources, is_source, sources_in

_FILES_MAX: Final = 1000
"""Each file is an argument of protoc."""

_FILE_BYTES_MAX: Final = 16 << 20
_NAMES_SHOWN: Final = 20
_LIBRARIES: Final = (
    "google.protobuf.",
    "google.type.",
    "google.rpc.",
    "google.api.",
    "google.longrunning.",
    "confluent.",
)


class LocalMessage:
    """One message type. Methods raise DataError."""

    def __init__(self, name: str, codec: Codec) -> None:
        self.name, self._codec = name, codec

    def _body(self, data: bytes) -> bytes:
        """Skip a registry's schema id and message indexes. No Protobuf message starts with a zero byte."""
        return split_indexes(data[serde.HEADER_BYTES :])[1] if serde.schema_id(data) else data

    def decode(self, data: bytes, *, zeros: bool = False) -> str:
        try:
            return self._codec.decode_message(self.name, self._body(data), zeros=zeros)
        except DataError as error:
            raise DataError(f"it is no {self.name}: {str(error)[:500]}") from None

    def encode(self, text: str, original: bytes) -> bytes:
        """Encode JSON text, after the schema id and indexes that `original` has."""
        prefix = original[: len(original) - len(self._body(original))]
        return prefix + self._codec.encode_message(self.name, text)


class LocalMessages:
    """The messages of .proto files, folders of them, and descriptor sets. Raises ValueError.

    Attributes:
        names: the full names, without those of Google's and Confluent's files.
        problems: the errors of the broken files in folders, which are skipped with their importers.
    """

    def __init__(self, paths: Sequence[Path]) -> None:
        self._paths, self._read_paths = paths, list[Path]()
        try:
            given = self._listed()
            sources = Sources([*filter(Path.is_dir, paths)], [*filter(is_source, given)], self._read)
            groups = list(sources.compiled())
            described = [file for one in given if not is_source(one) for file in self._descriptors(one)]
            self._stamps = self._stat(given)
        except (OSError, RegistryError) as error:
            raise ValueError(str(error)) from None
        if reason := next(filter(None, map(sources.error_of, paths)), None):
            raise ValueError(reason)
        self.problems, self._skipped = list(dict.fromkeys(sources.skipped.values())), sources.skipped_names()
        self._known: dict[str, list[tuple[str, Any, Codec]]] = {}
        own = set[str]()
        if described:  # a descriptor set may import a given .proto file
            first, shown = groups[0] if groups else ([], {})
            groups[:1] = [(first + described, shown)]
        for files, shown in groups:
            pool = _pool(files)
            codec = Codec(files, pool)
            for file in files:
                for name in (
                    x[1:] for x, one in messages_by_name([file]).items() if not one.options.map_entry
                ):
                    home = shown.get(file.name, file.name), pool.FindMessageTypeByName(name), codec
                    self._known.setdefault(name, []).append(home)
                    if not (name.startswith(_LIBRARIES) or file.name.startswith("google/protobuf/")):
                        own.add(name)
        self.names = sorted(own)
        if self.problems and not self.names:
            raise ValueError(self.problems[0])
        if not self.names:
            raise ValueError(f"there is no Protobuf message in {', '.join(map(str, paths))}")

    @property
    def is_current(self) -> bool:
        """Whether no file was added, changed or removed since loading."""
        try:
            return self._stat(self._listed()) == self._stamps
        except OSError, ValueError:
            return False

    def find(self, name: str | None) -> LocalMessage:
        """Return the message with a full name or a unique end of one; for None, the only outer message."""
        for skipped, reason in self._skipped.items():  # another file's message must not stand in for it
            if (
                name is None
                or f".{skipped}".endswith(f".{name.lstrip('.')}")
                or name.startswith(f"{skipped}.")
            ):
                raise ValueError(reason if name else f"name the message, because a file is skipped: {reason}")
        if name is None:
            fitting = [one for one in self.names if one.rpartition(".")[0] not in self._known]
        else:
            name = name.removeprefix(".")
            fitting = [name] if name in self._known else [x for x in self.names if x.endswith(f".{name}")]
        if len(fitting) != 1:
            choices = fitting or self.names
            problem = "name the message" if fitting else f"there is no message {name}"
            more = ", …" * (len(choices) > _NAMES_SHOWN)
            raise ValueError(f"{problem}; choose from {', '.join(choices[:_NAMES_SHOWN])}{more}")
        homes = self._known[fitting[0]]
        if len({_shape(descriptor) for _, descriptor, _ in homes}) > 1:
            files = " and ".join(dict.fromkeys(file for file, _, _ in homes))
            raise ValueError(
                f"{fitting[0]} has different definitions in {files}; give only one service's files"
            )
        return LocalMessage(fitting[0], homes[0][2])

    def _listed(self) -> list[Path]:
        found: list[Path] = []
        for path in self._paths:
            found += sorted(islice(sources_in(path), _FILES_MAX + 1)) if path.is_dir() else [path]
        return found

    def _stat(self, given: list[Path]) -> list[tuple[Path, int, int]]:
        return [(one, (at := one.stat()).st_mtime_ns, at.st_size) for one in given + self._read_paths]

    def _read(self, path: Path) -> bytes:
        self._read_paths.append(path)
        if len(self._read_paths) > _FILES_MAX:
            raise ValueError(f"there are more than {_FILES_MAX:,} files; use a descriptor set")
        with path.open("rb") as file:
            if len(data := file.read(_FILE_BYTES_MAX + 1)) > _FILE_BYTES_MAX:
                raise ValueError(f"{path} is larger than {_FILE_BYTES_MAX >> 20} MiB")
        return data

    def _descriptors(self, path: Path) -> list[Any]:
        try:
            files = list(FileDescriptorSet.FromString(self._read(path)).file)
        except ProtobufError:
            files = []
        if not files:
            raise ValueError(f"{path} is no descriptor set, and its name does not end in .proto")
        return files


def _shape(message: Any) -> frozenset[tuple[str, bytes]]:
    """Return the definitions of a message and of all types that it uses."""
    found, pending = dict[str, bytes](), [message]
    for one in pending:
        if one.full_name not in found:
            is_message = hasattr(one, "fields")
            one.CopyToProto(proto := DescriptorProto() if is_message else EnumDescriptorProto())
            found[one.full_name] = proto.SerializeToString(deterministic=True)
            pending += filter(None, (x.message_type or x.enum_type for x in getattr(one, "fields", ())))
    return frozenset(found.items())


def _pool(files: Iterable[Any]) -> Any:
    """Return a pool of files in any order. A descriptor set may leave out Google's files."""
    own = {one.name: one for one in files}
    available = {one.name: one for one in protoc.built_in_descriptors()} | own
    pool, added = descriptor_pool.DescriptorPool(), set[str]()

    def add(name: str) -> None:
        if name not in available:
            raise ValueError(f"the descriptor set lacks {name}; write it with protoc --include_imports")
        if name not in added:
            added.add(name)
            for needed in available[name].dependency:
                add(needed)
            pool.AddSerializedFile(available[name].SerializeToString())

    try:
        for name in own:
            add(name)
    except (TypeError, ProtobufError, RecursionError) as error:
        raise ValueError(str(error)) from None
    return pool
