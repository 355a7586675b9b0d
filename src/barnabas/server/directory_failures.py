"""The broker-wide handling of a log directory failure (F43).

As in Apache Kafka, the failure is reported to the controller, which removes the partitions' leader. If the
metadata directory or all log directories fail, the broker stops with the exit code of an unclean shutdown.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence

from barnabas.base.errors import ApiError
from barnabas.controller.source import MetadataSource
from barnabas.metadata.formatting import LogDirsPlan, read_meta_properties
from barnabas.metadata.image import DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED, MetadataImage
from barnabas.metadata.records import MetadataError
from barnabas.storage.loading.directory_loading import LogManagerError
from barnabas.storage.log_directory import LogDirectory
from barnabas.storage.log_manager import LogManager
from barnabas.system.disk import Disk

_log = logging.getLogger(__name__)


class DirectoryFailures:
    """Reports failed log directories to the controller, or stops the broker if it cannot continue.

    Args:
        directory_ids: path -> id of each log directory that was online at startup.
        call_soon: defers a call to a later event loop iteration, since a failure can interrupt anything.

    Attributes:
        fatal: the reason for stopping the broker, or None.
    """

    __slots__ = ("_call_soon", "_controller", "_directory_ids", "_logs", "_metadata_dir", "_stop", "fatal")

    def __init__(
        self,
        *,
        metadata_dir: str,
        logs: LogManager,
        controller: Callable[[], MetadataSource],
        directory_ids: Callable[[], Mapping[str, bytes]],
        call_soon: Callable[[Callable[[], None]], None],
        stop: Callable[[], None],
    ) -> None:
        self._metadata_dir = metadata_dir
        self._logs = logs
        self._controller = controller
        self._directory_ids = directory_ids
        self._call_soon = call_soon
        self._stop = stop
        self.fatal: str | None = None

    def failed(self, directory: LogDirectory) -> None:
        """Stop the broker if the metadata directory or the last log directory failed; else report it."""
        if directory.path == self._metadata_dir:
            self._shut_down(f"the directory of the metadata log, {directory.path}, failed")
        elif not any(one.online for one in self._logs.directories):
            self._shut_down("all log directories have failed")
        else:
            self._call_soon(self._report_to_controller)

    def metadata_directory_failed(self, directory: LogDirectory, error: OSError) -> None:
        """Log the failure of a metadata.log.dir outside log.dirs, and stop the broker."""
        _log.error(
            "%s goes offline: %s: %s; check that disk, and then restart the broker",
            directory.path,
            directory.failed_while,
            error,
        )
        self.failed(directory)

    def _shut_down(self, why: str) -> None:
        if self.fatal is None:
            self.fatal = why
            _log.error("shutting down: %s", why)
            self._stop()

    def _report_to_controller(self) -> None:
        if self.fatal is not None:
            return
        ids = self._directory_ids()
        offline = [ids[one.path] for one in self._logs.directories if not one.online and one.path in ids]
        try:
            self._controller().directories_offline(offline)
        except ApiError as error:
            _log.error(
                "cannot record the offline log directories in the metadata: %s; "
                "check the metadata directory and the controller",
                error,
            )


def usable_directories(disk: Disk, directories: Sequence[LogDirectory], metadata_dir: str) -> list[str]:
    """Return the readable log directories, and take the others offline.

    Raises:
        LogManagerError: the metadata directory has failed.
    """
    for directory in directories:
        try:
            if directory.online:
                read_meta_properties(disk, directory.path)
        except OSError as error:
            directory.failed(error, f"reading {directory.path}")
        if directory.path == metadata_dir and directory.failure is not None:
            raise LogManagerError(
                f"{metadata_dir}, which holds the metadata log, has failed: {directory.failure}"
            )
    return [directory.path for directory in directories if directory.online]


def refuse_missing_directory(
    plan: LogDirsPlan, image: MetadataImage, log_dirs: Sequence[LogDirectory]
) -> None:
    """Raise MetadataError if an empty directory may be the unmounted disk of assigned partitions."""
    known = {*plan.log_dirs.directory_ids.values(), DIRECTORY_UNASSIGNED, DIRECTORY_MIGRATING}
    empty = [path for path in plan.log_dirs.formatted if path != plan.log_dirs.metadata_dir]
    if not empty or not all(directory.online for directory in log_dirs):
        return
    missing = [
        f"{topic.name}-{partition.partition}"
        for topic in image.topics.values()
        for partition in topic.partitions.values()
        for replica, directory in zip(partition.replicas, partition.directories, strict=True)
        if replica == plan.node_id and directory not in known
    ]
    if missing:
        raise MetadataError(
            f"{' and '.join(empty)} is empty, but {len(missing)} partitions, such as "
            f"{missing[0]}, are assigned to a missing log directory: is its disk mounted? If it "
            "is permanently lost, start without the empty directory; these partitions are then "
            "offline, and their topics can be deleted"
        )
