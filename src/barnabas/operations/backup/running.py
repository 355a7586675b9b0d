"""Describes the moment that a running broker holds, as the directories that a kill at that moment leaves.

Unlike those, the checkpoints say that every log is synced up to its end. Startup and `doctor` therefore take
a backup that was cut short for a damaged one, and not for the result of a power failure.
"""

import os
import shutil
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import pairwise
from typing import Any, Final

from barnabas.metadata.metadata_log import TOPIC as METADATA_TOPIC
from barnabas.net.local_client import CommandError, LocalConnection, NoBrokerError
from barnabas.operations.backup.source import BackupError, Directory, Files, FileStart, Source
from barnabas.storage import partition_metadata
from barnabas.storage.checkpoints import checkpoint_file
from barnabas.storage.loading.last_use import use_note
from barnabas.storage.log_manager import LOCK_FILE
from barnabas.storage.notes import segment_notes, synced_note
from barnabas.storage.segment import INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX
from barnabas.storage.topic_partition import TopicPartition

_KEEP_ALIVE_S: Final = 0.5


@contextmanager
def held_by(broker: LocalConnection) -> Iterator[Source]:
    """Have the broker hold its files. Closing the connection releases them. Raises BackupError, OSError."""
    folders: list[str] = []
    due_s = 0.0

    def ask(command: str) -> Any:
        try:
            return broker.ask(command)
        except CommandError as error:
            if str(error).startswith("there is no command"):
                raise BackupError(
                    "this broker is too old for a backup while it runs; stop it first"
                ) from error
            raise BackupError(str(error)) from error
        except NoBrokerError as error:
            for folder in folders:  # or they would stay until its next startup
                shutil.rmtree(folder, ignore_errors=True)
            raise BackupError(f"the broker has stopped or does not respond: {error}") from error

    def keep_alive() -> None:
        nonlocal due_s
        if time.monotonic() >= due_s:
            ask("backup_check")
            due_s = time.monotonic() + _KEEP_ALIVE_S

    moment = ask("backup_begin")
    if not all(map(os.path.isdir, moment["link_folders"])):
        ask("backup_check")
        raise BackupError(f"run this where the broker's paths are valid: {', '.join(moment['roots'])}")
    folders += moment["link_folders"]
    try:
        directories = _directories(moment)
        yield Source(
            directories=list(directories.values()),
            metadata=directories[moment["logs"][0]["root"]],
            time_s=moment["time_s"],
            keep_alive=keep_alive,
        )
    except FileNotFoundError:
        ask("backup_check")  # it knows why the links are gone
        raise
    ask("backup_check")


def _directories(moment: Mapping[str, Any]) -> dict[str, Directory]:
    directories = {path: Directory(path=path, files=_whole(links)) for path, links in moment["roots"].items()}
    for directory in directories.values():
        directory.files[LOCK_FILE] = use_note(moment["broker_epoch"], moment["cluster_id"])
    for log in moment["logs"]:
        directory, key = directories[log["root"]], TopicPartition(log["topic"], log["partition"])
        if key.topic == METADATA_TOPIC:
            directory.logs[str(key)] = _log_files(log, moment["metadata_epoch"])
            continue
        directory.logs[str(key)] = _log_files(log, moment["broker_epoch"])
        directory.checkpoints[checkpoint_file.RECOVERY_POINT_FILE][key] = log["end"]
        directory.checkpoints[checkpoint_file.HIGH_WATERMARK_FILE][key] = log["end"]
        if log["start"]:
            directory.checkpoints[checkpoint_file.LOG_START_OFFSET_FILE][key] = log["start"]
        if log["cleaned"] is not None and log["cleaned"] <= log["end"]:
            directory.checkpoints[checkpoint_file.CLEANER_OFFSET_FILE][key] = log["cleaned"]
    return directories


def _whole(links: Mapping[str, str]) -> Files:
    return {name: FileStart(path, os.path.getsize(path)) for name, path in links.items()}


def _log_files(log: Mapping[str, Any], run: int) -> Files:
    links, segments = log["files"], log["segments"]
    files = _whole(links)
    for base_offset, size in segments:
        name = f"{base_offset:020d}{LOG_SUFFIX}"
        files[name] = FileStart(links[name], size) if size else b""
    for suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX):
        files[f"{segments[-1][0]:020d}{suffix}"] = b""
    if log["topic_id"] is not None:
        topic_id = bytes.fromhex(log["topic_id"])
        files[partition_metadata.FILE_NAME] = partition_metadata.topic_id_content(topic_id)
    if log["end"]:
        epochs = (f"{epoch} {offset}" for epoch, offset in log["epochs"])
        files[checkpoint_file.LEADER_EPOCH_FILE] = checkpoint_file.content_of(epochs)
        files[synced_note.SYNCED_FILE] = synced_note.encode_synced(run, log["start"], log["end"])
    if segment_notes.SEGMENTS_FILE in links:  # it has gained the notes of later segments
        sealed = {(base_offset, size, following[0]) for (base_offset, size), following in pairwise(segments)}
        with open(links[segment_notes.SEGMENTS_FILE], "rb") as file:
            notes = segment_notes.decode_segments(file.read())
        files[segment_notes.SEGMENTS_FILE] = segment_notes.encode_segments(
            one for one in notes if one[:3] in sealed
        )
    return files
