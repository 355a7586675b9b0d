"""The kinds of file and of fault, and how to find the records that survive one."""

import re
from random import Random

import pytest

from barnabas.protocol.record_batch import HEADER_BYTES, crc_matches
from barnabas.protocol.record_batch import parse_header as parse_batch_header
from barnabas.storage.batch_scan import parse_head
from tests.damage.world import ROOT, files_of

STOPS = ("clean", "killed")
FAULTS = ("missing", "empty", "zeroed", "flipped", "cut", "stale")
PLACES = 2
"""How many places of a file are tried for a flipped bit and for a cut."""
METADATA = "__cluster_metadata"
SCRUB = {
    "log.initial.task.delay.ms": "0",
    "log.retention.ms": "-1",
    "log.scrub.interval.ms": "500",
    "log.scrub.bytes.per.second": str(1 << 30),
    "log.retention.check.interval.ms": "300",
    "log.cleaner.backoff.ms": "300",
}
"""Settings with which a real broker finds a fault within a second."""

_OF_SEGMENT = ("log", "index", "timeindex", "txnindex", "snapshot", "batches")
_OF_PARTITION = ("leader-epoch-checkpoint", "partition.metadata")
_NOTES = (".barnabas-segments", ".barnabas-synced")
FILES = (
    *(f"orders {place} {suffix}" for place in ("first", "middle", "last") for suffix in _OF_SEGMENT),
    *(f"orders {place} segment" for place in ("first", "middle", "last")),
    *(f"orders {name}" for name in (*_OF_PARTITION, *_NOTES, "directory")),
    *(f"table {place} {suffix}" for place in ("first", "middle", "last") for suffix in _OF_SEGMENT[:3]),
    *(f"{topic} last log" for topic in ("__consumer_offsets", "__transaction_state")),
    *(f"{METADATA} last {suffix}" for suffix in ("log", "index", "timeindex", "snapshot", "checkpoint")),
    *(f"{METADATA} {name}" for name in ("first checkpoint", "quorum-state", *_OF_PARTITION, _NOTES[1])),
    *(f"{name}-offset-checkpoint" for name in ("recovery-point", "log-start", "replication", "cleaner")),
    *("meta.properties", ".kafka_cleanshutdown", ".lock", ".barnabas-last-run"),
)
"""Each is `topic place suffix`, `topic name`, or a name in the log directory."""


def campaign(kinds, sample):
    """Return every (stop, kind of file, fault, seed) as a parameter; all but a seeded sample are slow."""
    every = [
        (stop, kind, fault, seed)
        for stop in STOPS
        for kind in kinds
        for fault in FAULTS
        for seed in range(PLACES if fault in ("flipped", "cut") else 1)
    ]
    quick = set(Random(1).sample(every, sample))
    return [pytest.param(case, marks=[] if case in quick else [pytest.mark.slow]) for case in every]


def name_of(case):
    return " ".join(map(str, case))


def paths_of(kind, files):
    """Return the paths that a kind of file stands for; none if there is no such file."""
    *owner, name = kind.split()
    if not owner:
        return [f"{ROOT}/{name}"]
    folder = f"{ROOT}/{owner[0]}-0/"
    inside = sorted(path for path in files if path.startswith(folder))
    if len(owner) == 1:
        return inside if name == "directory" else [folder + name]
    found = [path for path in inside if path.endswith(".log" if name == "segment" else f".{name}")]
    chosen = found and found[{"first": 0, "middle": len(found) // 2, "last": -1}[owner[1]]]
    if name == "segment":
        return [path for path in inside if path.startswith(chosen.removesuffix("log"))]
    return [chosen] if chosen else []


def damaged(files, earlier, kind, fault, chance: Random):
    """Return the files after a fault; None if it cannot happen to that kind or changes nothing."""
    paths = paths_of(kind, files)
    if fault == "missing":
        after = {path: content for path, content in files.items() if path not in paths}
    elif fault == "stale":
        if kind.endswith("directory"):
            paths = paths_of(kind, earlier)
            files = {path: content for path, content in files.items() if path not in paths_of(kind, files)}
        after = files | {path: earlier[path] for path in paths if path in earlier}
    elif len(paths) != 1 or not (content := files.get(paths[0])):
        return None
    else:
        at = chance.randrange(len(content))
        flipped = content[:at] + bytes([content[at] ^ 1 << chance.randrange(8)]) + content[at + 1 :]
        new = {"empty": b"", "zeroed": bytes(len(content)), "flipped": flipped, "cut": content[:at]}[fault]
        after = files | {paths[0]: new}
    return None if after == files else after


def intact_batches(files, topic, log_start=0):
    """Return what the checksum covers of each valid batch that the topic's directories have, anywhere."""
    found = set()
    for path, content in files.items():
        if path.startswith(f"{ROOT}/{topic}-0") and re.search(r"\.log($|\.\d+\.quarantine)", path):
            for magic in re.finditer(b"\x02", content):
                at = magic.start() - 16
                head = parse_head(content, at, 0) if 0 <= at <= len(content) - HEADER_BYTES else None
                is_whole = (
                    head is not None and at + head.size <= len(content) and head.last_offset >= log_start
                )
                if is_whole and crc_matches(content, at, parse_batch_header(content, at)):
                    found.add(content[at + 17 : at + head.size])
    return found


def batches_in_logs(world, topic, log_start=0):
    """Return the intact batches with records that any replica's log has. A quarantine or stray is no log."""
    found = set()
    for disk in world.disks.values():
        segments = {
            path: content
            for path, content in files_of(disk).items()
            if path.startswith(f"{ROOT}/{topic}-0/") and path.endswith(".log")
        }
        found |= intact_batches(segments, topic, log_start)
    return {batch for batch in found if any(batch[HEADER_BYTES - 21 : HEADER_BYTES - 17])}
