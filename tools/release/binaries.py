"""Checks binaries by reading them, since most cannot run on the machine that builds them.

Each must have the target's architecture, need no newer system than we document, and link only to the system
or to files in the same tree. For Apple Silicon it must have a signature that matches its content.
"""

import hashlib
import os
import re
import struct
from collections.abc import Iterator, Mapping
from pathlib import Path

import pefile
from elftools.elf.elffile import ELFFile
from macholib import mach_o
from macholib.MachO import MachO

from tools.release.targets import MACH_CPUS, Target
from tools.release.workspace import ReleaseError, files_in

_MAGIC = {b"\x7fELF": "ELF", b"\xcf\xfa\xed\xfe": "Mach-O", b"\xca\xfe\xba\xbe": "Mach-O", b"MZx\0": "PE",
          b"MZ\x90\0": "PE"}  # fmt: skip
_FORMATS = {"linux": "ELF", "musl": "ELF", "macos": "Mach-O", "windows": "PE"}
_ELF_MACHINES = {"x86_64": "EM_X86_64", "aarch64": "EM_AARCH64"}
_PE_X86_64 = 0x8664
_PE_IMPORTS = ("IMPORT", "DELAY_IMPORT")

_SYSTEM_LIBRARIES = {
    "linux": r"lib(c|m|dl|rt|pthread|resolv|util|gcc_s|stdc\+\+)\.so\.\d"  # as in manylinux
    r"|ld-linux-[\w-]+\.so\.\d",
    "musl": r"libc\.so",
    "macos": r"/usr/lib/.*|/System/Library/Frameworks/.*",
    "windows": r"(api-ms-win-[\w-]+|advapi32|bcrypt|bcryptprimitives|crypt32|dbghelp|iphlpapi|kernel32"
    r"|msvcrt|ntdll|ole32|oleaut32|rpcrt4|user32|version|ws2_32)\.dll",  # of Windows 10
}
_MACH_LINKS = (mach_o.LC_LOAD_DYLIB, mach_o.LC_LOAD_WEAK_DYLIB, mach_o.LC_REEXPORT_DYLIB)
_CODE_DIRECTORY_SLOT = 0
_PAGE_HASHES = {1: "sha1", 2: "sha256"}


def check(tree: Path, target: Target, oldest: Mapping[str, tuple[int, int]]) -> None:
    """Check every binary in a folder, which must have one. Raises ReleaseError.

    Args:
        oldest: the versions of glibc ("linux") and of macOS on which they must run.
    """
    found = {file: kind for file in files_in(tree) if (kind := _format_of(file))}
    faults = [] if found else ["there is no binary"]
    for file, kind in found.items():
        if kind != _FORMATS[target.os]:
            own = iter([f"is in {kind} format"])
        elif kind == "ELF":
            own = _elf_faults(file, tree, target, oldest["linux"])
        elif kind == "Mach-O":
            own = _mach_faults(file, tree, target, oldest["macos"])
        else:
            own = _pe_faults(file, tree, target)
        faults += [f"{file.relative_to(tree)} {fault}" for fault in own]
    if faults:
        raise ReleaseError("\n  ".join([f"wrong binaries for {target.name}:", *faults]))


def _format_of(file: Path) -> str | None:
    with file.open("rb") as content:
        return _MAGIC.get(content.read(4))


def _elf_faults(file: Path, tree: Path, target: Target, glibc_max: tuple[int, int]) -> Iterator[str]:
    with file.open("rb") as content:
        elf = ELFFile(content)
        if elf["e_machine"] != _ELF_MACHINES[target.arch]:
            yield f"is for {elf['e_machine']}"
        tags = [tag for segment in elf.iter_segments("PT_DYNAMIC") for tag in segment.iter_tags()]
        versions = [
            version.name
            for section in elf.iter_sections("SHT_GNU_verneed")
            for _, needed in section.iter_versions()
            for version in needed
        ]
    for name in versions:
        if (glibc := re.match(r"GLIBC_(\d+)\.(\d+)", name)) and (int(glibc[1]), int(glibc[2])) > glibc_max:
            yield f"needs {name}"
    search = ":".join(getattr(tag, "rpath", "") or getattr(tag, "runpath", "") for tag in tags).split(":")
    for name in (tag.needed for tag in tags if hasattr(tag, "needed")):
        places = [f"{folder}/{name}".replace("$ORIGIN", str(file.parent)) for folder in search]
        yield from _link_faults(name, places, tree, target)


def _mach_faults(file: Path, tree: Path, target: Target, macos_max: tuple[int, int]) -> Iterator[str]:
    slices = [one for one in MachO(str(file)).headers if one.header.cputype == MACH_CPUS[target.arch]]
    if not slices:
        yield f"has no code for {target.arch}"
        return
    commands = [(load.cmd, fields, data) for load, fields, data in slices[0].commands]
    search = [data.rstrip(b"\0").decode() for kind, _, data in commands if kind == mach_o.LC_RPATH]
    signature_at = None
    for kind, fields, data in commands:
        if kind in _MACH_LINKS:
            name = data.rstrip(b"\0").decode()
            places = [name.replace("@rpath", folder) for folder in search] or [name]
            places = [place.replace("@loader_path", str(file.parent)) for place in places]
            yield from _link_faults(name, places, tree, target)
        elif kind == mach_o.LC_BUILD_VERSION:
            if (needed := divmod(fields.minos >> 8, 256)) > macos_max:
                yield "needs macOS {}.{}".format(*needed)
        elif kind == mach_o.LC_CODE_SIGNATURE:
            signature_at = fields.dataoff
    if signature_at is not None:
        if not _signature_matches(file.read_bytes()[slices[0].offset :], signature_at):
            yield "was changed after it was signed"
    elif target.arch == "aarch64":  # Intel Macs need no signature
        yield "is not signed"


def _signature_matches(code: bytes, signature_at: int) -> bool:
    """Whether the signature's code directory has the hash of each page that precedes the signature."""
    (count,) = struct.unpack_from(">I", code, signature_at + 8)
    slots = dict(struct.iter_unpack(">II", code[signature_at + 12 : signature_at + 12 + 8 * count]))
    directory = signature_at + slots[_CODE_DIRECTORY_SLOT]
    hashes_at, limit, hash_type, page_bits = struct.unpack_from(">16xI12xIxBxB", code, directory)
    pages = (code[at : min(at + (1 << page_bits), limit)] for at in range(0, limit, 1 << page_bits))
    hashes = b"".join(hashlib.new(_PAGE_HASHES[hash_type], page).digest() for page in pages)
    return limit == signature_at and code.startswith(hashes, directory + hashes_at)


def _pe_faults(file: Path, tree: Path, target: Target) -> Iterator[str]:
    code = pefile.PE(data=file.read_bytes(), fast_load=True)
    if code.FILE_HEADER.Machine != _PE_X86_64:
        yield "is not for x86-64"
    tables = [pefile.DIRECTORY_ENTRY[f"IMAGE_DIRECTORY_ENTRY_{table}"] for table in _PE_IMPORTS]
    code.parse_data_directories(tables, import_dllnames_only=True)
    # Windows looks beside the file and beside the program. A wheel's program is the user's Python.
    beside_python = [] if file.name == Path(target.launcher).name else list(tree.glob("python/*.dll"))
    found = {one.name.lower() for one in (*file.parent.iterdir(), *beside_python)}
    if not (tree / "python").is_dir():
        found.add("python3.dll")
    for table in _PE_IMPORTS:
        for entry in getattr(code, f"DIRECTORY_ENTRY_{table}", ()):
            if (name := entry.dll.decode().lower()) not in found:
                yield from _link_faults(name, [], tree, target)


def _link_faults(name: str, places: list[str], tree: Path, target: Target) -> Iterator[str]:
    paths = (Path(os.path.normpath(place)) for place in places)
    is_bundled = any(path.is_relative_to(tree) and path.is_file() for path in paths)
    if not is_bundled and not re.fullmatch(_SYSTEM_LIBRARIES[target.os], name):
        yield f"links to {name}, which is neither bundled nor part of the system"
