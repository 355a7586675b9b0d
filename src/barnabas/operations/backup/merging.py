"""Turns several log directories into one data directory, which keeps the id of the metadata directory."""

from barnabas.base.clock import SystemClock
from barnabas.base.entropy import SystemEntropy
from barnabas.base.timeline import Timeline
from barnabas.controller.directory_changes import assignment_records
from barnabas.metadata.formatting import read_bootstrap_checkpoint, read_meta_properties
from barnabas.metadata.image import MetadataImage
from barnabas.metadata.metadata_log import MetadataLog, MetadataLogConfig
from barnabas.operations.backup.source import BackupError, Directory, Source
from barnabas.storage.checkpoints.checkpoint_file import RECOVERY_POINT_FILE
from barnabas.storage.checkpoints.directory_checkpoints import CLEAN_SHUTDOWN_FILE
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.partition_directory import parse_future_name
from barnabas.system.disk import Disk


def merged(source: Source) -> Directory:
    """Return one directory with the logs of all. Raises BackupError."""
    result = Directory(path=source.metadata.path)
    owners: dict[str, Directory] = {}
    for directory in source.directories:
        result.files |= directory.files
        logs = {str(parse_future_name(name) or name): files for name, files in directory.logs.items()}
        for name in logs.keys() & result.logs.keys():
            raise BackupError(f"{name} is in two log directories; start the broker once to finish its move")
        result.logs |= logs
        result.checksums |= directory.checksums
        owners |= dict.fromkeys(logs, directory)
    for directory in source.directories:
        for name, offsets in directory.checkpoints.items():
            for key, offset in offsets.items():
                if owners.get(str(key), directory) is directory:  # without an owner, it shows a lost log
                    result.checkpoints[name][key] = offset
    result.files |= source.metadata.files
    if source.has_crashed:
        # A compacted log that had just moved has no recovery point, so its gaps would look like a torn end.
        # Without the file, startup scans every log, and knows its synced end from the log's own note.
        result.checkpoints.pop(RECOVERY_POINT_FILE, None)
        result.files.pop(CLEAN_SHUTDOWN_FILE, None)
    return result


def assign_all_partitions(disk: Disk, root: str) -> None:
    """Record in the metadata of a merged directory that it holds every partition (KIP-858).

    Raises:
        BackupError, MetadataError, ApiError, OSError: the metadata log cannot be read or written.
    """
    properties, image = read_meta_properties(disk, root), MetadataImage()
    if properties is None or properties.directory_id is None:
        return
    log = MetadataLog(
        directory=LogDirectory(disk, root),
        node_id=properties.node_id,
        clock=Timeline(SystemClock()),
        entropy=SystemEntropy(),
        config=MetadataLogConfig(),
    )
    log.load(image, read_bootstrap_checkpoint(disk, root))
    if image.in_transaction:  # startup would abort the new records with it
        raise BackupError("the metadata log ends inside a transaction; start the broker, or use --separate")
    partitions = ((topic.topic_id, number) for topic in image.topics.values() for number in topic.partitions)
    if records := assignment_records(
        image, properties.node_id, dict.fromkeys(partitions, properties.directory_id)
    ):
        try:
            log.open()
            log.become_leader()
            log.append(records)
        finally:
            log.close()
