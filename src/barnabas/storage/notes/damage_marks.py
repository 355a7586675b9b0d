"""The files that mark a log as suspect, as damaged or as an incomplete copy, for the next startup."""

import re
from collections.abc import Sequence
from contextlib import closing, suppress

from barnabas.base import broker_files
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.log_damage import WHOLE_LOG
from barnabas.storage.notes.note_files import read_note
from barnabas.system.disk import Disk, rewrite

SUSPECT_FILE = broker_files.SUSPECT.name
"""The log is damaged, or its derived files are being rebuilt, so startup must scan all of it."""
DAMAGED_FILE = broker_files.DAMAGED.name
"""The places of the findings that are not repaired yet, so that the next run looks there again."""
COPYING_FILE = broker_files.COPYING.name
"""The replica was emptied or has lost its end, and must not be elected before it has caught up."""
CLEAN, UNCOMPACTED, UNTIERED = "clean", "uncompacted", "untiered"
RESTORED = "restored"
"""A fact of SUSPECT_FILE: the segments came back from the quarantine, so no flaw in them is a torn end."""


def mark(disk: Disk, directory: str, name: str, facts: Sequence[str] = ()) -> None:
    """Durably create SUSPECT_FILE, DAMAGED_FILE or COPYING_FILE. Raises OSError.

    Args:
        facts: those of CLEAN, UNCOMPACTED and UNTIERED that hold. The next startup may not know the first,
            and `doctor` does not know the others for a broker in a cluster.
    """
    with closing(disk.open(f"{directory}/{name}", create=True)) as file:
        if facts:
            rewrite(file, " ".join(facts).encode())
            file.sync()
    disk.sync_dir(directory)


def suspect_facts(disk: Disk, directory: str) -> list[str]:
    """Return the facts in SUSPECT_FILE; none if it is missing. Raises OSError."""
    return read_note(disk, f"{directory}/{SUSPECT_FILE}").decode("ascii", "replace").split()


def write_findings(disk: Disk, directory: str, places: Sequence[tuple[int, int]]) -> None:
    """Durably replace DAMAGED_FILE, or delete it. Raises OSError."""
    if places:
        mark(disk, directory, DAMAGED_FILE, [f"{base_offset}:{position}" for base_offset, position in places])
    else:
        with suppress(FileNotFoundError):
            disk.unlink(f"{directory}/{DAMAGED_FILE}")


def read_findings(disk: Disk, directory: str) -> list[tuple[int, int]]:
    """Return the places in DAMAGED_FILE, and WHOLE_LOG if any cannot be read. Raises OSError."""
    try:
        words = bytes(read_entries(disk, f"{directory}/{DAMAGED_FILE}")).split()
    except FileNotFoundError:
        return []
    found = [re.fullmatch(rb"(-?[0-9]{1,19}):(-1|[0-9]{1,10})", word) for word in words]
    places = [(int(one[1]), int(one[2])) for one in found if one]
    return places if found and all(found) else [*places, WHOLE_LOG]
