"""Finds .proto files and their imports, and compiles them without an include path.

A folder may hold several services, whose files or messages share names. Files are therefore compiled in
groups, each of which is free of conflicts, as if protoc had been run for each service.
"""

import os
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final, NamedTuple

from barnabas.base.text import NotTextError, check_parsed, decode_escaped, explain_syntax_error, marked_text
from barnabas.operations.registry.formats import protoc
from barnabas.operations.registry.formats.protobuf_source import declared_names, imports_of
from barnabas.operations.registry.formats.protobuf_text import quoted

_BUILD_FOLDERS: Final = frozenset({"target", "build", "bin", "obj", "out", "dist"})
_BROKEN_MAX: Final = 20
"""Each broken file costs further runs of protoc."""

_LINE_OF_MAIN: Final = re.compile(r' ?line \d+:\d+: Import "[^"]*" was not found or had errors\.')


def is_source(path: Path) -> bool:
    return path.suffix.lower() == ".proto"


def sources_in(folder: Path) -> Iterator[Path]:
    """Yield a folder's .proto files. Hidden names, which include a Mac's `._` files, are left out."""
    seen = set(folder.resolve().parents)  # a link may point upwards, or to a folder that was listed
    for parent, folders, names in os.walk(folder, followlinks=True):
        if (real := Path(parent).resolve()) in seen:
            folders.clear()
            continue
        seen.add(real)
        folders[:] = sorted(one for one in folders if one[0] != "." and one != "node_modules")
        paths = (Path(parent, name) for name in names if name[0] != ".")
        yield from (path for path in paths if is_source(path) and path.is_file())


class _File(NamedTuple):
    path: Path
    text: str
    declared: frozenset[str]
    imports: list[str]
    error: str | None
    """Why the file is not text. It is then skipped, like one that does not compile."""


@dataclass(slots=True)
class _Group:
    """Files by their import names, and the import name that declares each Protobuf name."""

    files: dict[str, _File] = field(default_factory=dict)
    homes: dict[str, str] = field(default_factory=dict)

    def take(self, files: dict[str, _File]) -> bool:
        """Add the files, unless they conflict with the group's."""
        homes = {declared: name for name, one in files.items() for declared in one.declared}
        if any(self.files.get(name, one).text != one.text for name, one in files.items()) or any(
            self.homes.get(declared, name) != name for declared, name in homes.items()
        ):
            return False
        self.files, self.homes = files | self.files, homes | self.homes
        return True


class Sources:
    """The .proto files `given`, some of which are in the folders `roots`. Raises OSError or ValueError.

    Attributes:
        skipped: after `compiled`, each broken file or importer of one -> the error.
    """

    def __init__(self, roots: Sequence[Path], given: Sequence[Path], read: Callable[[Path], bytes]) -> None:
        self._roots, self._read = [Path(os.path.abspath(root)) for root in roots], read
        self._listed_as = {path.resolve(): Path(os.path.abspath(path)) for path in reversed(given)}
        self._given = sorted(dict.fromkeys(map(self._canonical, given)), key=self._is_built)
        self.skipped: dict[Path, str] = {}
        self._files: dict[Path, _File] = {}
        self._found: dict[tuple[Path, str], Path | None] = {}
        self._built_in = {
            one.name for one in protoc.built_in_descriptors() if one.package == "google.protobuf"
        }

    def _canonical(self, path: Path) -> Path:
        """Return one path for each file. A given file keeps the links in its path, which imports may name."""
        real = path.resolve()
        return self._listed_as.get(real, real)

    def error_of(self, path: Path) -> str | None:
        return self.skipped.get(self._canonical(path))

    def skipped_names(self) -> dict[str, str]:
        """Return the Protobuf names that the skipped files declare, each with the error."""
        return {name: error for path, error in self.skipped.items() for name in self._file(path).declared}

    def _shown(self, path: Path) -> Path:
        root = next((one for one in self._roots if one in path.parents), None)
        return path.relative_to(root) if root else Path(path.name)

    def _is_built(self, path: Path) -> bool:
        return not _BUILD_FOLDERS.isdisjoint(self._shown(path).parts)

    def _file(self, path: Path) -> _File:
        if path not in self._files:
            text, error = "", None
            try:
                text = decode_escaped(self._read(path))
                text = marked_text(text)
            except NotTextError as not_text:
                error = f"{self._shown(path).as_posix()}: {not_text}"
            text = re.sub(r"\r\n?", "\n", text).encode(errors="replace").decode()
            self._files[path] = _File(path, text, declared_names(text), imports_of(text), error)
        return self._files[path]

    def _places(self, importer: Path, name: str) -> Iterator[Path]:
        """Yield where an import of a file may be, the most likely first."""
        above = [*importer.parents, *importer.resolve().parents]
        yield from (
            one / name for one in (*(one for one in self._roots if one in above), *above, *self._roots)
        )
        ends = (one for one in self._given if one.as_posix().lower().endswith(f"/{name.lower()}"))
        yield from sorted(ends, key=lambda one: (self._is_built(one), -len({*one.parents} & {*above})))
        if (spec := find_spec("grpc_tools")) and spec.origin:  # has the features of Go, Java and C++
            yield Path(spec.origin).with_name("_proto") / name
        is_common = name.startswith("google/") and not name.startswith("google/type/")  # those are built in
        if is_common and (spec := find_spec("google.rpc.status_pb2")) and spec.origin:
            path = Path(spec.origin).parents[2] / name  # in googleapis-common-protos
            yield from (path, path.with_stem(f"{path.stem}_proto"))  # its name for operations.proto

    def _imported(self, path: Path) -> dict[str, _File]:
        """Return what a file imports, directly or not."""
        found, pending = dict[str, _File](), [self._file(path)]
        for file in pending:
            for name in (one for one in file.imports if one not in found and one not in self._built_in):
                if (key := (file.path, name)) not in self._found:
                    place = next(filter(Path.is_file, self._places(*key)), None)
                    self._found[key] = place and self._canonical(place)
                if place := self._found[key]:
                    found[name] = self._file(place)
                    pending.append(found[name])
        return found

    def _groups(self) -> list[_Group]:
        imports = {path: self._imported(path) for path in self._given}
        groups, covered, declared = list[_Group](), set[Path](), set[tuple[str, str]]()
        # Importers come first, so that a file gets the name by which it is imported.
        for path in sorted(imports, key=lambda one: (self._is_built(one), -len(imports[one]))):
            file, files = self._file(path), imports[path]
            is_vendored = any(one.startswith("google.protobuf.") for one in file.declared)
            is_copy = self._is_built(path) and any((path.name, one) in declared for one in file.declared)
            if path in covered or is_vendored or is_copy:
                continue
            name = self._shown(path).as_posix()
            files[path.as_posix() if name in files else name] = file
            covered.update(one.path for one in files.values())
            declared.update((one.path.name, x) for one in files.values() for x in one.declared)
            if not any(one.take(files) for one in groups):
                groups.append(_Group(files, {x: name for name, one in files.items() for x in one.declared}))
        return groups

    def compiled(self) -> Iterator[tuple[list[Any], dict[str, str]]]:
        """Yield each group's descriptors, and for each import name the file as the user knows it."""
        pending = self._groups()
        for group in pending:
            for name, file in list(group.files.items()):
                if file.error and name in group.files:
                    self._skip(group, name, file.error)
            if not group.files:
                continue
            shown = {name: self._shown(one.path).as_posix() for name, one in group.files.items()}
            main = 'syntax = "proto3";' + "".join(f"import {quoted(name)};" for name in shown)
            try:
                files = protoc.compile_text(main, {name: one.text for name, one in group.files.items()}).files
            except ValueError as error:
                words = [one.partition(":") for one in _LINE_OF_MAIN.sub("", str(error)).split(" ")]
                reason = " ".join(shown.get(a, a) + b + c for a, b, c in words)
                blamed = re.search(rf"(?:^| )({'|'.join(map(re.escape, shown))}):", str(error))
                if blamed is None or len(set(self.skipped.values())) == _BROKEN_MAX:
                    raise ValueError(reason) from None
                self._skip(group, blamed[1], explain_syntax_error(reason, group.files[blamed[1]].text))
                pending.append(group)
            else:
                if self._skip_undecoded(group, files[:-1]):
                    pending.append(group)
                else:
                    yield files[:-1], shown

    def _skip_undecoded(self, group: _Group, files: Sequence[Any]) -> bool:
        """Skip the files that have other bytes than UTF-8 outside comments. Return whether there are any."""
        count = len(group.files)
        for one in files:
            try:
                check_parsed(one.SerializeToString())
            except NotTextError as error:
                if file := group.files.get(one.name):
                    self._skip(group, one.name, f"{self._shown(file.path).as_posix()}: {error}")
        return len(group.files) < count

    def _skip(self, group: _Group, name: str, reason: str) -> None:
        """Take a broken file out of its group, with the files that import it."""
        broken = {name}
        while broken:
            self.skipped |= {group.files.pop(name).path: reason for name in broken}
            broken = {name for name, file in group.files.items() if not broken.isdisjoint(file.imports)}
