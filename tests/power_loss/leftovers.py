"""Checks that an idle broker's log directory holds no unneeded files."""

from __future__ import annotations

from typing import Any

from harness.sim.disk import MemoryDisk
from tests.power_loss.history import expect
from tests.power_loss.machine import ROOT
from tests.support.left_files import undeclared_files

_ROOT_FILES = {
    ".barnabas-unchecked-transactions",
    ".lock",
    "barnabas-clock",
    "barnabas-protections",
    "meta.properties",
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    "cleaner-offset-checkpoint",
}
_PARTITION_FILES = {"partition.metadata", "leader-epoch-checkpoint", ".barnabas-segments", ".barnabas-synced"}
_SEGMENT_SUFFIXES = (".log", ".index", ".timeindex", ".txnindex")
_SNAPSHOT_SUFFIX = ".snapshot"


def check_leftovers(disk: MemoryDisk, logs: Any) -> None:
    undeclared = undeclared_files(disk, ROOT)
    expect(not undeclared, f"base/broker_files.py has no row for {undeclared}")
    open_logs = {log.name: log for log in logs.registry.logs.values()}
    for name in disk.list_dir(ROOT):
        path = f"{ROOT}/{name}"
        # A temporary file left by a power loss is overwritten by the next write, so there is at most one.
        if not disk.is_dir(path):
            expect(name.removesuffix(".tmp") in _ROOT_FILES | {".kafka_cleanshutdown"}, f"{path} is left")
        elif name == "__cluster_metadata-0" or name.endswith("-stray"):
            continue
        else:
            expect(name in open_logs, f"{path} is left")
            _check_partition(disk, path, open_logs[name])


def _check_partition(disk: MemoryDisk, path: str, log: Any) -> None:
    bases = set(log.segments.base_offsets)
    snapshots = 0
    for name in disk.list_dir(path):
        if name.removesuffix(".tmp") in _PARTITION_FILES or name.endswith(".quarantine"):
            continue
        stem, dot, suffix = name.partition(".")
        is_segment = dot + suffix in _SEGMENT_SUFFIXES and stem.isdigit() and int(stem) in bases
        is_snapshot = dot + suffix == _SNAPSHOT_SUFFIX
        snapshots += is_snapshot
        is_snapshot |= suffix == "batches" and disk.exists(f"{path}/{stem}{_SNAPSHOT_SUFFIX}")
        expect(is_segment or is_snapshot, f"{path}/{name} is left")
    expect(snapshots <= len(bases) + 2, f"{path} has {snapshots} snapshots for {len(bases)} segments")
