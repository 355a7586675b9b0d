"""The topics for which this broker may have written objects, so that their deletion survives a crash.

Objects are deleted only after the metadata record that deletes their topic, which is noted on the local disk
first. A topic that is merely unknown proves nothing: the controller may have been reset or restored.
"""

import logging
from functools import partial

from barnabas.base import broker_files
from barnabas.base.uuids import uuid_from_text, uuid_text
from barnabas.storage.checkpoints.checkpoint_file import CheckpointError, read_lines, write_lines
from barnabas.system.disk import Disk
from barnabas.tiered.layout import topic_prefix
from barnabas.tiered.objects import check_store
from barnabas.tiered.store import ObjectStore, StoreError
from barnabas.timing.steps import Steps, in_thread

_log = logging.getLogger(__name__)

FILE_NAME = broker_files.TIERED_TOPICS.name
DELETIONS_FILE_NAME = broker_files.TIERED_DELETIONS.name


class TieredTopics:
    """Records which topics have remote data, and deletes the objects of deleted ones.

    Attributes:
        recorded: the topic ids in the file.
        deleted: those whose deletion was seen, and whose objects may still be in the store.
    """

    def __init__(self, disk: Disk, directory: str, store: ObjectStore, cluster_id: str) -> None:
        self._disk = disk
        self._path = f"{directory}/{FILE_NAME}"
        self._store = store
        self._cluster_id = cluster_id
        self.store_is_checked = False
        self.error: str | None = None
        self._last_tried = b""
        self._deletions_path = f"{directory}/{DELETIONS_FILE_NAME}"
        self.recorded = self._read(self._path)
        self.deleted = self._read(self._deletions_path)

    def _read(self, path: str) -> set[bytes]:
        try:
            return set(map(uuid_from_text, read_lines(self._disk, path) or ()))
        except (CheckpointError, ValueError) as error:
            _log.warning(
                "%s is corrupt; objects of deleted topics may stay in the store: %s; they only take space "
                "there",
                path,
                error,
            )
            return set()

    def note_deleted(self, topic_ids: set[bytes]) -> None:
        """Write deleted topic ids to disk at once, because the next metadata snapshot will not show them."""
        if topic_ids - self.deleted:
            self._store_deleted(self.deleted | topic_ids)

    def _store_deleted(self, topic_ids: set[bytes]) -> None:
        self.deleted = topic_ids
        try:
            write_lines(self._disk, self._deletions_path, sorted(map(uuid_text, topic_ids)))
        except OSError as error:
            _log.error(
                "objects of deleted topics may stay in the store after a restart: %s; check %s",
                error,
                self._deletions_path,
            )

    def update(self, added: set[bytes], deleted: set[bytes]) -> Steps[None]:
        """Record `added` topics on disk, and delete one `deleted` topic's remote objects. Not concurrent."""
        try:
            if added:
                yield from self._record(self.recorded | added)
            if not self.store_is_checked:
                yield from in_thread(partial(check_store, self._store))
                self.store_is_checked = True
            if deleted:
                # In turn, so that objects which the store will not delete hold back no other topic's.
                topic_id = self._last_tried = min(deleted, key=lambda one: (one <= self._last_tried, one))
                yield from in_thread(partial(self._store.delete, topic_prefix(self._cluster_id, topic_id)))
                yield from self._record(self.recorded - {topic_id})
                self._store_deleted(self.deleted - {topic_id})
        except (StoreError, OSError) as error:
            if self.error is None:
                _log.error(
                    "tiered storage is unavailable and will be retried: %s; check the store at "
                    "remote.log.storage.url, or the file that the error names",
                    error,
                )
            self.error = str(error)
        else:
            self.error = None

    def _record(self, topic_ids: set[bytes]) -> Steps[None]:
        yield from in_thread(partial(write_lines, self._disk, self._path, sorted(map(uuid_text, topic_ids))))
        self.recorded = topic_ids
