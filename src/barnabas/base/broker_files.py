"""Declares every kind of file and directory that a broker or its tools keep in a log directory.

Formatting, backups, restores, moves between log directories and `doctor` ask this table what to do with a
name, and docs/reference/files.md is generated from it. It says nothing about formats: each file's module
reads and writes its own. A test fails if a run leaves a name that has no row.
"""

import re
from dataclasses import dataclass
from enum import Enum, Flag, auto
from functools import cache
from typing import Final


class Place(Flag):
    """The directory that holds a file."""

    ROOT = auto()
    """A log directory, or `metadata.log.dir`."""
    PARTITION = auto()
    METADATA_LOG = auto()
    """`__cluster_metadata-0`."""
    ANY_LOG = PARTITION | METADATA_LOG
    ANYWHERE = ROOT | ANY_LOG


class Backup(Enum):
    """How a file gets into a backup."""

    NEVER = auto()
    COPIED = auto()
    IF_STOPPED = auto()
    """A running broker has no use for the file, or refuses a backup while it has it."""
    FROM_MEMORY = auto()
    """A stopped broker's file is copied. A running broker gives the content for the backup's moment."""
    REWRITTEN = auto()
    """The backup writes a file of its own."""


class Move(Enum):
    """How a file gets into the copy of a log that moves to another log directory."""

    NEVER = auto()
    WITH_LOG = auto()
    """The move writes it from the open log."""
    COPIED = auto()
    """The move copies whatever file has such a name."""


_PLACEHOLDERS: Final = {
    "<offset>": "[0-9]{20}",
    "<epoch>": "[0-9]{10}",
    "<n>": "[0-9]+",
    "<id>": "[0-9a-f]+",
    "<name>": ".+",
}


@dataclass(frozen=True, slots=True)
class FileKind:
    """One kind of file or directory.

    Attributes:
        name: may have placeholders, such as `<offset>`.
        holds, if_missing, if_corrupt: sentences for the reference. The last two are empty if nothing follows.
        is_kafkas: Apache Kafka has it too.
        precedes_format: a directory with it, or with its `.tmp` file, still counts as empty.
        survives_restore: a restore leaves it in the directory whose contents it replaces.
        is_listed: a backup's mark has its checksum, so nobody may change it there.
    """

    name: str
    place: Place
    backup: Backup
    holds: str
    if_missing: str = ""
    if_corrupt: str = ""
    move: Move = Move.NEVER
    is_kafkas: bool = False
    precedes_format: bool = False
    survives_restore: bool = False
    is_listed: bool = True

    @property
    def suffix(self) -> str:
        """What follows the last placeholder; without one, the whole name."""
        return self.name.rpartition(">")[2]

    @property
    def has_fixed_name(self) -> bool:
        return self.suffix == self.name


_REBUILT: Final = "It is rebuilt."
_STOPS: Final = "Startup stops."
_COUNTS: Final = "It still counts."
_SAME: Final = "The same."

# A name belongs to the first row that matches it, so the general forms come last.
KINDS: Final = (
    # A log directory's identity and checkpoints
    META_PROPERTIES := FileKind(
        "meta.properties", Place.ROOT, Backup.COPIED, "The ids of the cluster, the node and the directory.",
        if_missing="An empty directory is formatted. Any other stops startup.", if_corrupt=_STOPS,
        is_kafkas=True, precedes_format=True,
    ),
    BOOTSTRAP_CHECKPOINT := FileKind(
        "bootstrap.checkpoint", Place.ROOT | Place.METADATA_LOG, Backup.COPIED,
        "The first metadata records, from Apache Kafka's storage tool.",
        if_missing="Startup stops if there is no metadata log either.", if_corrupt=_STOPS, is_kafkas=True,
    ),
    LOCK := FileKind(
        ".lock", Place.ROOT, Backup.FROM_MEMORY,
        "The directory's lock. Barnabas stores the last broker epoch and the cluster id in it.",
        if_missing="Startup assumes that another broker has run, and checks more.", if_corrupt=_SAME,
        is_kafkas=True, precedes_format=True, survives_restore=True,
    ),
    CLEAN_SHUTDOWN := FileKind(
        ".kafka_cleanshutdown", Place.ROOT, Backup.IF_STOPPED, "The broker epoch of a clean shutdown.",
        if_missing="The logs are recovered as after a crash.",
        if_corrupt="It still counts for recovery, but proves nothing to the controller.", is_kafkas=True,
    ),
    RECOVERY_POINTS := FileKind(
        "recovery-point-offset-checkpoint", Place.ROOT, Backup.REWRITTEN, "How far each log is synced.",
        if_missing="After a crash, each log is scanned from its first segment.", if_corrupt=_SAME,
        is_kafkas=True,
    ),
    LOG_START_OFFSETS := FileKind(
        "log-start-offset-checkpoint", Place.ROOT, Backup.REWRITTEN, "Where each log starts.",
        if_missing="The [other two copies](recovery.md#torn-or-damaged) of each offset count.",
        if_corrupt=_SAME, is_kafkas=True,
    ),
    HIGH_WATERMARKS := FileKind(
        "replication-offset-checkpoint", Place.ROOT, Backup.REWRITTEN, "Each log's high watermark.",
        if_missing="Replication finds the high watermarks again.", if_corrupt=_SAME, is_kafkas=True,
    ),
    CLEANER_OFFSETS := FileKind(
        "cleaner-offset-checkpoint", Place.ROOT, Backup.REWRITTEN, "How far each log is compacted.",
        if_missing="The logs are compacted from their start.", if_corrupt=_SAME, is_kafkas=True,
    ),
    # What a broker knows of its last run
    PROTECTIONS := FileKind(
        "barnabas-protections", Place.ROOT, Backup.COPIED,
        "The [protecting settings](../guides/configuration.md#a-protection-that-is-missing) of the last run.",
        if_missing="Startup goes by what the data shows.", if_corrupt=_STOPS,
        precedes_format=True, is_listed=False,
    ),
    CLOCK := FileKind(
        "barnabas-clock", Place.ROOT, Backup.NEVER, "When a standalone broker last ran.",
        if_missing="The time of the last metadata record stands in.",
        if_corrupt="Expiry is put [on hold](recovery.md#the-hold-on-expiry) for a day.",
        precedes_format=True,
    ),
    EXPIRY_HOLD := FileKind(
        "barnabas-expiry-hold", Place.ROOT, Backup.REWRITTEN,
        "A [hold on expiry](recovery.md#the-hold-on-expiry).",
        if_missing="There is no hold.", if_corrupt="A line that cannot be read holds the whole broker.",
        precedes_format=True, is_listed=False,
    ),
    LAST_RUN := FileKind(
        ".barnabas-last-run", Place.ROOT, Backup.IF_STOPPED,
        "In a cluster, the last registration and metadata offset that the directory has seen.",
        if_missing="Without a clean shutdown, the directory counts as restored from a backup.",
        if_corrupt=_SAME,
    ),
    UNCHECKED_TRANSACTIONS := FileKind(
        ".barnabas-unchecked-transactions", Place.ROOT, Backup.IF_STOPPED,
        "Startup must still look for lost transactions.", if_corrupt=_COUNTS,
    ),
    KERBEROS_PAUSE := FileKind(
        ".barnabas-kerberos-pause", Place.ROOT, Backup.IF_STOPPED,
        "When and how often the KDC has [rejected the broker's key](../guides/kerberos.md).",
        if_missing="The broker tries its key.",
        if_corrupt="The broker tries no key until an hour after the file's last change.",
        precedes_format=True,
    ),
    # Tiered storage
    TIERED_TOPICS := FileKind(
        "tiered-topics-checkpoint", Place.ROOT, Backup.COPIED,
        "The topics that may have [remote objects](remote-format.md#local-files).",
        if_missing="Objects of deleted topics may stay in the store.", if_corrupt=_SAME,
    ),
    TIERED_DELETIONS := FileKind(
        "tiered-deletions-checkpoint", Place.ROOT, Backup.COPIED,
        "The deleted topics whose objects are still to be deleted.",
        if_missing="Their objects stay in the store.", if_corrupt=_SAME,
    ),
    TIERED_PURGES := FileKind(
        "tiered-purges-checkpoint", Place.ROOT, Backup.COPIED,
        "The offsets below which tiered records were [purged](remote-format.md#local-files).",
        if_missing="No repair lowers a log start offset without `--not-purged`.",
        if_corrupt="As if it were missing.",
    ),
    CORRUPT_TIERED_PURGES := FileKind(
        "tiered-purges-checkpoint.corrupt", Place.ROOT, Backup.COPIED,
        "A corrupt or missing list of purges that the broker has replaced.", if_corrupt=_COUNTS,
    ),
    # A running broker's aids
    SOCKET := FileKind(
        ".barnabas.sock", Place.ROOT, Backup.NEVER, "The [admin socket](python-api.md).",
        if_missing="Commands that need the socket fail until the next startup.",
    ),
    RESERVE := FileKind(
        ".barnabas-reserve", Place.ROOT, Backup.NEVER,
        "Disk space that is [reserved](../guides/log-directories.md) for a full disk.",
        if_missing="It is created again.", precedes_format=True, survives_restore=True,
    ),
    FileKind(
        ".barnabas-reserve.<n>", Place.ROOT, Backup.NEVER, "A reserved inode.",
        if_missing="It is created again.", precedes_format=True, survives_restore=True,
    ),
    DISK_FULL := FileKind(
        ".barnabas-disk-full", Place.ROOT, Backup.NEVER, "The reserve is given up, because the disk is full.",
        if_corrupt=_COUNTS, precedes_format=True,
    ),
    UNLINKED := FileKind(
        ".barnabas-unlinked-<id>", Place.ROOT, Backup.NEVER, "On Windows, a deleted file that is still open.",
    ),
    # Backups and restores
    BACKUP_MARK := FileKind(
        ".barnabas-backup", Place.ROOT, Backup.REWRITTEN, "A backup's [mark](recovery.md#backups).",
        if_missing="The other copy counts.", if_corrupt=_COUNTS, is_listed=False,
    ),
    VISIBLE_BACKUP_MARK := FileKind(
        "barnabas-backup.json", Place.ROOT, Backup.REWRITTEN, "A second copy of the mark.",
        if_missing="The other copy counts.", if_corrupt=_COUNTS, is_listed=False,
    ),
    LAST_BACKUP := FileKind(
        ".barnabas-last-backup", Place.ROOT, Backup.NEVER, "The time of the last good backup.",
        if_missing="The broker reports no backup.", if_corrupt=_SAME,
    ),
    INCOMPLETE_BACKUP := FileKind(
        "INCOMPLETE_BACKUP", Place.ROOT, Backup.NEVER,
        "A directory that stops startup until a backup or a restore has finished.",
        if_corrupt=_COUNTS, survives_restore=True,
    ),
    FileKind(
        "__barnabas_restore-0.<id>-stray", Place.ROOT, Backup.NEVER, "The copy that a restore is writing.",
        survives_restore=True,
    ),
    FileKind(
        "__barnabas_replaced-0.<id>-stray", Place.ROOT, Backup.NEVER, "The contents that a restore replaced.",
        precedes_format=True, survives_restore=True,
    ),
    FileKind(
        "__barnabas_backup-0.<id>-delete", Place.ROOT, Backup.NEVER, "Hard links for a running backup.",
        if_missing="The backup fails.",
    ),
    PENDING_CONVERSION := FileKind(
        "conversion-pending", Place.ROOT, Backup.NEVER,
        "A directory with the `meta.properties` of a controller whose conversion has not finished.",
    ),
    # The directories of logs
    METADATA_LOG := FileKind(
        "__cluster_metadata-0", Place.ROOT, Backup.COPIED, "The metadata log's directory.",
        if_missing="Startup stops, unless the directory is new.", is_kafkas=True,
    ),
    FUTURE_LOG := FileKind(
        "<name>-<n>.<id>-future", Place.ROOT, Backup.NEVER,
        "The copy of a moving log. A backup takes it only once the original is gone.",
        if_missing="The move ends.", is_kafkas=True,
    ),
    DELETED_LOG := FileKind(
        "<name>.<id>-delete", Place.ROOT, Backup.NEVER, "A log that is being deleted.", is_kafkas=True,
    ),
    STRAY_LOG := FileKind(
        "<name>.<id>-stray", Place.ROOT, Backup.NEVER, "A log that is not in the metadata. Nothing reads it.",
        is_kafkas=True,
    ),
    PARTITION_LOG := FileKind(
        "<name>-<n>", Place.ROOT, Backup.COPIED, "A partition's directory.",
        if_missing="A log that had records is [lost](../guides/lost-data.md).", is_kafkas=True,
    ),
    # A log's files
    SEGMENT := FileKind(
        "<offset>.log", Place.ANY_LOG, Backup.COPIED, "A segment's record batches.",
        if_missing="The log is damaged.",
        if_corrupt="The log is [torn or damaged](recovery.md#torn-or-damaged).",
        move=Move.WITH_LOG, is_kafkas=True,
    ),
    OFFSET_INDEX := FileKind(
        "<offset>.index", Place.ANY_LOG, Backup.COPIED, "A segment's offset index.",
        if_missing=_REBUILT, if_corrupt=_SAME, move=Move.WITH_LOG, is_kafkas=True,
    ),
    TIME_INDEX := FileKind(
        "<offset>.timeindex", Place.ANY_LOG, Backup.COPIED, "A segment's time index.",
        if_missing=_REBUILT, if_corrupt=_SAME, move=Move.WITH_LOG, is_kafkas=True,
    ),
    TRANSACTION_INDEX := FileKind(
        "<offset>.txnindex", Place.ANY_LOG, Backup.COPIED, "A segment's aborted transactions.",
        if_missing=_REBUILT, if_corrupt=_SAME, move=Move.WITH_LOG, is_kafkas=True,
    ),
    PRODUCER_SNAPSHOT := FileKind(
        "<offset>.snapshot", Place.ANY_LOG, Backup.COPIED, "The producers' state at an offset.",
        if_missing=_REBUILT, if_corrupt=_SAME, move=Move.WITH_LOG, is_kafkas=True,
    ),
    PRODUCER_BATCHES := FileKind(
        "<offset>.batches", Place.ANY_LOG, Backup.COPIED,
        "The producers' recent batches that the snapshot has no room for.",
        if_missing="The snapshot's last batch of each producer counts.", if_corrupt=_SAME,
        move=Move.WITH_LOG,
    ),
    LEADER_EPOCHS := FileKind(
        "leader-epoch-checkpoint", Place.ANY_LOG, Backup.FROM_MEMORY, "Where each leader epoch starts.",
        if_missing=_REBUILT, if_corrupt=_SAME, move=Move.WITH_LOG, is_kafkas=True,
    ),
    PARTITION_METADATA := FileKind(
        "partition.metadata", Place.ANY_LOG, Backup.FROM_MEMORY, "The topic id.",
        if_missing="A standalone broker adopts the log. A replica in a cluster is not trusted.",
        if_corrupt="The log is damaged, unless it never had a record.", move=Move.WITH_LOG, is_kafkas=True,
    ),
    SYNCED := FileKind(
        ".barnabas-synced", Place.ANY_LOG, Backup.FROM_MEMORY, "The log start offset and the recovery point.",
        if_missing="The checkpoints count.", if_corrupt=_SAME,
    ),
    SEGMENT_NOTES := FileKind(
        ".barnabas-segments", Place.ANY_LOG, Backup.COPIED, "Each closed segment's size and successor.",
        if_missing="Startup reads more of the log, and writes the file again.", if_corrupt=_SAME,
    ),
    SUSPECT := FileKind(
        ".barnabas-suspect", Place.ANY_LOG, Backup.IF_STOPPED, "Startup must scan the whole log.",
        if_corrupt="It still counts, without the flags that cannot be read.", move=Move.COPIED,
    ),
    DAMAGED := FileKind(
        ".barnabas-damaged", Place.ANY_LOG, Backup.IF_STOPPED, "The corrupt ranges that await a repair.",
        if_missing="The scrub finds the ranges again.",
        if_corrupt="The log counts as damaged until all of it is read again.", move=Move.COPIED,
    ),
    MISSING_START := FileKind(
        ".barnabas-missing-start", Place.ANY_LOG, Backup.COPIED,
        "The offsets of [missing first segments](recovery.md#segments-before-the-log-start-offset).",
        if_missing="On a standalone broker, segments that are put back go to the quarantine.",
        if_corrupt=_SAME, move=Move.COPIED,
    ),
    COPYING := FileKind(
        ".barnabas-copying", Place.ANY_LOG, Backup.IF_STOPPED,
        "The replica must catch up before it is elected.", if_corrupt=_COUNTS, move=Move.COPIED,
    ),
    REBUILD_MARKER := FileKind(
        "rebuild.doctor", Place.ANY_LOG, Backup.IF_STOPPED, "An interrupted repair of release 0.4.0.",
        if_corrupt=_COUNTS,
    ),
    # The metadata log's own files
    QUORUM_STATE := FileKind(
        "quorum-state", Place.METADATA_LOG, Backup.COPIED, "The metadata log's leader epoch.",
        if_missing="The log's last epoch counts.", if_corrupt=_STOPS, is_kafkas=True,
    ),
    METADATA_SNAPSHOT := FileKind(
        "<offset>-<epoch>.checkpoint", Place.METADATA_LOG, Backup.COPIED, "A snapshot of the metadata.",
        if_missing="Startup stops, unless an older snapshot and the log can replace it.", if_corrupt=_SAME,
        is_kafkas=True,
    ),
    PARTIAL_SNAPSHOT := FileKind(
        "<offset>-<epoch>.checkpoint.part", Place.METADATA_LOG, Backup.IF_STOPPED,
        "A snapshot that is being written.", is_kafkas=True,
    ),
    DELETED_SNAPSHOT := FileKind(
        "<offset>-<epoch>.checkpoint.deleted", Place.METADATA_LOG, Backup.IF_STOPPED,
        "A snapshot that is being deleted.", is_kafkas=True,
    ),
    # Other files under a changed name
    QUARANTINED := FileKind(
        "<name>.<n>.quarantine", Place.ANYWHERE, Backup.NEVER,
        "Bytes that startup or a repair moved to the [quarantine](../guides/repair.md#the-quarantine).",
        move=Move.COPIED,
    ),
    DELETED := FileKind(
        "<name>.deleted", Place.ANY_LOG, Backup.IF_STOPPED,
        "A file that is being deleted, or the staged part of a repair.", is_kafkas=True,
    ),
    CLEANED := FileKind(
        "<name>.cleaned", Place.ANY_LOG, Backup.IF_STOPPED, "A file that compaction is writing.",
        is_kafkas=True,
    ),
    SWAP := FileKind(
        "<name>.swap", Place.ANY_LOG, Backup.IF_STOPPED, "A compacted file that is replacing others.",
        if_corrupt="Startup keeps the old segments, or changes nothing if one is gone.", is_kafkas=True,
    ),
    REWRITTEN := FileKind(
        "<name>.doctor", Place.ANY_LOG, Backup.IF_STOPPED, "A segment that `doctor` is rewriting.",
    ),
    TEMPORARY := FileKind(
        "<name>.tmp", Place.ANYWHERE, Backup.IF_STOPPED, "A file's next content, before it gets its name.",
        is_kafkas=True,
    ),
)  # fmt: skip

PROTECTIONS_FILE: Final = PROTECTIONS.name


def kinds_in(place: Place) -> list[FileKind]:
    return [kind for kind in KINDS if kind.place & place]


def copied_by_name(place: Place) -> list[str]:
    """Return the fixed names of the files that a running broker links for a backup, if they exist."""
    kinds = (kind for kind in kinds_in(place) if kind.backup is Backup.COPIED)
    return [kind.name for kind in kinds if kind.has_fixed_name and kind is not METADATA_LOG]


def kind_of(name: str, place: Place) -> FileKind | None:
    """Return the kind of a directory's entry, or None if no broker or tool gives that name there."""
    pattern, kinds = _matcher(place)
    found = pattern.fullmatch(name)
    return kinds[found.lastindex - 1] if found and found.lastindex else None


@cache
def _matcher(place: Place) -> tuple[re.Pattern[str], list[FileKind]]:
    """Return a pattern with one group for each kind of a place, and those kinds."""
    kinds = kinds_in(place)
    groups = (re.sub(r"<\w+>", lambda found: _PLACEHOLDERS[found[0]], re.escape(one.name)) for one in kinds)
    return re.compile("|".join(f"({group})" for group in groups)), kinds
