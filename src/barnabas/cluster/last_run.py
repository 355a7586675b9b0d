"""`.barnabas-last-run`: the last broker registration and metadata offset that a log directory has seen.

Startup compares it with the controllers' metadata, to recognize a directory that was restored from a backup
and controllers that were reset or restored (R22). Apache Kafka ignores the file.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from typing import Final, NamedTuple

from barnabas.base import broker_files
from barnabas.base.uuids import uuid_text
from barnabas.storage.indexes.index_file import read_entries
from barnabas.storage.log_directory import LogDirectory
from barnabas.system.disk import write_file_durably
from barnabas.system.worker import RunBlocking, run_inline

FILE_NAME: Final = broker_files.LAST_RUN.name


class MetadataPosition(NamedTuple):
    """A metadata record's offset and timestamp (-1 if unknown), which identify it across a log reset."""

    offset: int = -1
    timestamp: int = -1


class ClockLead(NamedTuple):
    """By how much the broker's clock is ahead of the controller's, and since when by the controller's."""

    lead_ms: int
    since_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class LastRun:
    """The content of `.barnabas-last-run`.

    Attributes:
        incarnations: the incarnation ids for which the directory is current; two during a registration.
        broker_epoch: of the newest registration that the broker has seen.
        clock_lead: without it, frequent restarts could suspend retention for ever.
        may_tier: False shows `doctor` that every log of that run had all its offsets in local segments.
    """

    incarnations: Sequence[str] = ()
    broker_epoch: int = -1
    position: MetadataPosition = MetadataPosition()  # noqa: RUF009 - immutable
    clock_lead: ClockLead | None = None
    may_tier: bool = True


def read_last_run(directory: LogDirectory) -> LastRun:
    """Return the file's content, or an empty LastRun if it is missing or corrupt."""
    try:
        fields = json.loads(bytes(read_entries(directory.disk, f"{directory.path}/{FILE_NAME}")))
        return LastRun(
            incarnations=[str(one) for one in fields["incarnations"]],
            broker_epoch=int(fields["broker_epoch"]),
            position=MetadataPosition(*map(int, fields["position"])),
            clock_lead=ClockLead(*map(int, lead)) if (lead := fields.get("clock_lead")) else None,
            may_tier=fields.get("may_tier") is not False,
        )
    except OSError, ValueError, LookupError, TypeError, OverflowError, RecursionError:
        return LastRun()


class LastRunWriter:
    """Keeps `.barnabas-last-run` current in each log directory. A failed write takes the directory offline.

    Args:
        run_blocking: must run its work in order.
    """

    def __init__(
        self, directories: Sequence[LogDirectory], run_blocking: RunBlocking, *, may_tier: bool = True
    ) -> None:
        self._may_tier = may_tier
        self._directories = directories
        self._run_blocking = run_blocking
        self._content = b""
        self._queued: set[str] = set()

    def write(
        self,
        incarnations: Iterable[bytes],
        broker_epoch: int,
        position: MetadataPosition,
        *,
        lead: ClockLead | None = None,
        now_in: Iterable[LogDirectory] | None = None,
    ) -> None:
        """Write the file to all online directories asynchronously, or synchronously to only `now_in`."""
        run = LastRun(
            incarnations=list(map(uuid_text, incarnations)),
            broker_epoch=broker_epoch,
            position=position,
            clock_lead=lead,
            may_tier=self._may_tier,
        )
        self._content = json.dumps(asdict(run)).encode() + b"\n"
        for directory in self._directories if now_in is None else now_in:
            self._start(directory, self._run_blocking if now_in is None else run_inline)

    def _start(self, directory: LogDirectory, run: RunBlocking) -> None:
        if not directory.online or directory.path in self._queued:
            return
        content = self._content

        def done(error: OSError | None) -> None:
            self._queued.remove(directory.path)
            if error is not None:
                directory.failed(error, f"writing {FILE_NAME}")
            elif content != self._content:
                self._start(directory, run)

        self._queued.add(directory.path)
        run(partial(_write, directory, content), done)


def _write(directory: LogDirectory, content: bytes) -> None:
    directory.require_in_place()
    write_file_durably(directory.disk, f"{directory.path}/{FILE_NAME}", content)
