"""Checks the metadata log's snapshots and its quorum-state file."""

import json
import os
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace

from barnabas.base.uuids import NULL_UUID, uuid_text
from barnabas.metadata.quorum_state import FILE_NAME as QUORUM_STATE_FILE
from barnabas.metadata.quorum_state import read_quorum_state
from barnabas.metadata.records import MetadataError
from barnabas.metadata.snapshots import SUFFIX, list_snapshots, read_snapshot, read_snapshot_file
from barnabas.operations.offline.doctor.batches import SegmentPlace, SegmentScan
from barnabas.operations.offline.doctor.findings import Finding, Fix, at_startup, damage
from barnabas.storage.indexes.index_file import read_entries
from barnabas.system.disk import Disk

_EVERYTHING = 2**63 - 1
_COMMON = {"leaderId", "leaderEpoch", "votedId", "data_version"}
_FIELDS = {
    0: _COMMON | {"clusterId", "appliedOffset", "currentVoters"},
    1: _COMMON | {"votedDirectoryId"},
}


def check_metadata_files(disk: Disk, path: str, last_epoch: int) -> Iterator[Finding]:
    """Check a metadata log's snapshots and quorum-state. `last_epoch` is its last leader epoch, or -1."""
    snapshots = [name for name in disk.list_dir(path) if name.endswith(SUFFIX)]
    for name in snapshots:
        yield from check_snapshot(disk, f"{path}/{name}", is_newest=name == snapshots[-1])
    yield from _check_quorum_state(disk, path, last_epoch)


def check_snapshot(disk: Disk, path: str, *, is_newest: bool) -> Iterator[Finding]:
    """Yield findings for a metadata snapshot that has corrupt batches or is incomplete."""
    with closing(disk.open_readonly(path)) as file:
        place = SegmentPlace(path=path, base_offset=0, limit=None, gaps=False, synced_to=_EVERYTHING)
        scan = SegmentScan(file, place, 0)
        for _ in scan:
            pass
    unusable = at_startup if is_newest else damage
    found = scan.findings
    for finding in found:
        if finding.fix is Fix.RESTORE:
            yield finding
        else:
            yield replace(unusable("metadata-snapshot", path, finding.cause), position=finding.position)
    if not found:
        try:
            directory, name = os.path.split(path)
            known = [one for one in list_snapshots(disk, directory) if one.file_name == name]
            read_snapshot(disk, directory, known[0]) if known else read_snapshot_file(disk, path)
        except MetadataError as error:
            yield unusable("metadata-snapshot", path, str(error))


def _check_quorum_state(disk: Disk, path: str, last_epoch: int) -> Iterator[Finding]:
    name = f"{path}/{QUORUM_STATE_FILE}"
    cause = None
    try:
        state = read_quorum_state(disk, path)
    except MetadataError as error:
        cause = str(error)
    else:
        if state is not None and not _is_as_written(disk, name):
            cause = "has unexpected fields or an invalid vote"
        elif state is not None and state.leader_epoch < last_epoch:
            cause = f"says that epoch {state.leader_epoch} is the latest; the log has epoch {last_epoch}"
    if cause is not None:
        yield at_startup("quorum-state", name, cause, Fix.SET_ASIDE)


def _is_as_written(disk: Disk, path: str) -> bool:
    """Return whether quorum-state has its version's fields, a consistent vote and no control characters."""
    content = bytes(read_entries(disk, path))
    fields = json.loads(content)
    if min(content) < ord(" "):
        return False
    if set(fields) != _FIELDS[fields["data_version"]] or fields["votedId"] < -1:
        return False
    voted = fields.get("votedDirectoryId")
    return voted is None or fields["votedId"] >= 0 or voted == uuid_text(NULL_UUID)
