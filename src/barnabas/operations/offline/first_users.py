"""Adds SCRAM users to a data directory before its first start, as `kafka-storage format --add-scram` does."""

import os
from collections.abc import Sequence
from contextlib import closing

from barnabas.base import broker_files
from barnabas.base.clock import SystemClock
from barnabas.base.entropy import SystemEntropy
from barnabas.config.settings import Settings
from barnabas.metadata.formatting import BOOTSTRAP_CHECKPOINT, open_log_dirs
from barnabas.metadata.metadata_log import DIRECTORY_NAME
from barnabas.metadata.records import MetadataError, VersionedRecord
from barnabas.metadata.snapshots import (
    BOOTSTRAP_ID,
    Quorum,
    encode_snapshot,
    read_snapshot,
    write_snapshot_file,
)
from barnabas.protocol import messages
from barnabas.protocol.control_records import ControlType
from barnabas.server.component_configs import controller_endpoint
from barnabas.system.disk import OsDisk


def add_first_user(settings: Settings, credentials: Sequence[messages.UserScramCredentialRecord]) -> str:
    """Add a SCRAM user to the bootstrap snapshot; return the metadata directory, formatted first if needed.

    Raises:
        MetadataError, OSError: a broker has already run on the directory, or it is unusable.
    """
    if settings.is_clustered:
        raise MetadataError("a cluster's users are stored by its controllers; add the first one there")
    disk, now_ms = OsDisk(), SystemClock().wall_ms()
    root = os.path.abspath(settings.text("metadata.log.dir") or settings.log_dirs[0])
    path = f"{root}/{DIRECTORY_NAME}"
    if disk.exists(path) and any(name.endswith(".log") for name in disk.list_dir(path)):
        raise MetadataError(f"a broker has already run on {root}; start it and use --bootstrap-server")
    if disk.exists(f"{root}/{BOOTSTRAP_CHECKPOINT}"):
        raise MetadataError(f"{root} was formatted by kafka-storage; use its --add-scram option")
    open_log_dirs(
        disk=disk,
        log_dirs=[root],
        metadata_dir=root,
        node_id=settings.node_id,
        controller_endpoint=controller_endpoint(settings),
        entropy=SystemEntropy(),
        now_ms=now_ms,
        cluster_id=settings.cluster_id,
    )
    lock = disk.lock(f"{root}/{broker_files.LOCK.name}")
    if lock is None:
        raise MetadataError(f"{root} is in use by another process; stop its broker first")
    with closing(lock):
        entries = read_snapshot(disk, path, BOOTSTRAP_ID)
        voters = next((one.message for one in entries if one.control is ControlType.KRAFT_VOTERS), None)
        kept = [
            record
            for one in entries
            if (record := one.record)
            and (
                record.type_name != "UserScramCredentialRecord" or record.message.name != credentials[0].name
            )
        ]
        batches = encode_snapshot(
            [*kept, *map(VersionedRecord, credentials)],
            quorum=Quorum(kraft_version=int(voters is not None), voters=voters),
            epoch=0,
            last_timestamp=now_ms,
            timestamp=now_ms,
        )
        write_snapshot_file(disk, path, BOOTSTRAP_ID, batches)
    return root
