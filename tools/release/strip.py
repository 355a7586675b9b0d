"""Removes from binaries what a bundle never runs."""

from pathlib import Path

from elftools.elf.elffile import ELFFile
from macholib.MachO import MachO

from tools.release.targets import MACH_CPUS, Target


def strip_other_architectures(file: Path, target: Target) -> None:
    """Reduce a universal Mach-O file to the target's part, which has a signature of its own."""
    for part in MachO(str(file)).headers:
        if part.header.cputype == MACH_CPUS[target.arch]:
            file.write_bytes(file.read_bytes()[part.offset : part.offset + part.size])
            return


def strip_debug(file: Path) -> None:
    """Remove an ELF file's debug information, which is a third of a bundle. Symbols stay, for profilers.

    Binutils' strip handles only its own architecture, and zig has none. This one leaves every byte that is
    loaded where it is, and rewrites only what follows the last segment.
    """
    original = file.read_bytes()
    with file.open("rb") as content:
        elf = ELFFile(content)
        loaded_end = max(segment["p_offset"] + segment["p_filesz"] for segment in elf.iter_segments())
        sections = [(section.name, section.header.copy()) for section in elf.iter_sections()]
    stripped = bytearray(original[:loaded_end])
    for name, header in sections:
        start, end = header.sh_offset, header.sh_offset + header.sh_size
        if name.startswith(".debug_"):
            header.sh_type, header.sh_flags, header.sh_offset, header.sh_size = "SHT_NULL", 0, 0, 0
        elif end > loaded_end and header.sh_type != "SHT_NOBITS":
            header.sh_offset = _append(stripped, original[start:end])
    table = b"".join(elf.structs.Elf_Shdr.build(header) for _, header in sections)
    elf.header.e_shoff = _append(stripped, table)
    stripped[: elf.header.e_ehsize] = elf.structs.Elf_Ehdr.build(elf.header)
    file.write_bytes(stripped)


def _append(output: bytearray, data: bytes) -> int:
    """Append at an aligned position, and return that."""
    output += bytes(-len(output) % 8) + data
    return len(output) - len(data)
