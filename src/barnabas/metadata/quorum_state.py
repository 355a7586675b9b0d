"""Reads and writes `quorum-state`, which stores the metadata quorum's leader and epoch.

A single node elects itself at each startup, with an epoch above those in the file and the log, so two runs
never append in the same epoch. File version 0 is for static voters (kraft.version 0), and version 1 for
voters that are stored in the log (KIP-853).
"""

from __future__ import annotations

import json
import os
from dataclasses import dataclass
from typing import Final

from barnabas.base import broker_files
from barnabas.base.uuids import NULL_UUID, uuid_text
from barnabas.metadata.records import MetadataError
from barnabas.system.disk import Disk, replace_file

FILE_NAME: Final = broker_files.QUORUM_STATE.name
FILE_BYTES_MAX: Final = 1024 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class QuorumState:
    """The fields of `quorum-state` that a single node needs. Only version 0 has `voters`."""

    leader_id: int = -1
    leader_epoch: int = 0
    data_version: int = 1
    voters: tuple[int, ...] = ()


def read_quorum_state(disk: Disk, directory: str) -> QuorumState | None:
    """Return the state; None when there is no file.

    Raises:
        MetadataError: the file is corrupt or has an unsupported version.
    """
    path = f"{directory}/{FILE_NAME}"
    if not disk.exists(path):
        return None
    file = disk.open_readonly(path)
    try:
        if file.size() > FILE_BYTES_MAX:
            raise MetadataError(
                f"{path} has {file.size()} bytes, which is not a valid size for a quorum state"
            )
        content = file.read_at(0, file.size())
    finally:
        file.close()
    advice = f"`barnabas doctor {os.path.dirname(directory)} --repair lossless` removes it"
    try:
        fields = json.loads(content.decode("utf-8"))
        version = fields["data_version"]
        state = QuorumState(
            leader_id=int(fields["leaderId"]),
            leader_epoch=int(fields["leaderEpoch"]),
            data_version=int(version),
            voters=tuple(int(voter["voterId"]) for voter in fields.get("currentVoters") or ()),
        )
    except (ValueError, KeyError, TypeError, OverflowError, RecursionError) as error:
        raise MetadataError(f"{path} is corrupt: {error}; {advice}") from error
    if state.data_version not in (0, 1) or state.leader_epoch < 0:
        raise MetadataError(
            f"{path} has data_version {version}; this broker reads versions 0 and 1; {advice}"
        )
    return state


def write_quorum_state(disk: Disk, directory: str, state: QuorumState, voters: list[int]) -> None:
    """Replace the file atomically; durable once the directory is synced. Only version 0 has `voters`."""
    head = f'"leaderId":{state.leader_id},"leaderEpoch":{state.leader_epoch},"votedId":-1'
    if state.data_version == 0:
        listed = ",".join(f'{{"voterId":{voter}}}' for voter in voters)
        text = f'{{"clusterId":"",{head},"appliedOffset":0,"currentVoters":[{listed}],"data_version":0}}'
    else:
        text = f'{{{head},"votedDirectoryId":"{uuid_text(NULL_UUID)}","data_version":1}}'
    replace_file(disk, f"{directory}/{FILE_NAME}", text.encode())
