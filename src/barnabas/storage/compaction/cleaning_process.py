"""Runs compaction in a child process.

Compaction is Python work for every record. On a thread it would compete with requests for the GIL; a
low-priority process takes only spare CPU. Starting one costs many times what a small run does, so the process
of a small run is kept for the next.
"""

from contextlib import suppress

from barnabas.storage.compaction.cleaned_segment import remove_cleaned_files
from barnabas.storage.compaction.task import (
    CleaningFailure,
    CleaningProgress,
    CleaningResult,
    CleaningStatistics,
    CleaningTask,
    FailureKind,
)
from barnabas.storage.compaction.task_json import decode_reply, encode_task
from barnabas.system.child_process import ChildProcess
from barnabas.system.disk import Disk

MODULE = "barnabas.storage.compaction"


class ProcessCleaning:
    """A compaction run in a child process; see `task.Cleaning`.

    Args:
        disk: used to clean up after a killed process. The process itself uses the real file system.
        idle: processes kept for reuse. The run takes one, and puts it back after a small, successful task.
    """

    def __init__(self, task: CleaningTask, disk: Disk, idle: list[ChildProcess] | None = None) -> None:
        self._task = task
        self._disk = disk
        self._idle = idle
        self._child = idle.pop() if idle else ChildProcess(MODULE)
        # Whoever pops it first kills or keeps it, so that a late abort spares the process of the next run.
        self._unclaimed = [self._child]
        self._progress = CleaningProgress(0, task.size_bytes)
        self._is_aborted = False

    @property
    def progress(self) -> CleaningProgress:
        return self._progress

    @property
    def pid(self) -> int:
        """The process id, or 0 while there is no process."""
        return self._child.pid

    def abort(self) -> None:
        """Kill the process, or keep it from starting. Thread-safe."""
        self._is_aborted = True
        with suppress(IndexError):
            self._unclaimed.pop().kill()

    def run(self) -> CleaningResult:
        """Send the task to a new or reused compaction process, and wait for its result."""
        try:
            result = self._run_in_child()
        except OSError as error:
            return self._failed(FailureKind.CRASHED, f"the cleaning process cannot be started: {error}")
        if result is not None:
            return result
        if self._is_aborted:
            return self._failed(FailureKind.ABORTED, "aborted")
        return self._failed(FailureKind.CRASHED, "the cleaning process ended without a result")

    def _run_in_child(self) -> CleaningResult | None:
        try:
            for line in self._child.ask(encode_task(self._task)):
                report = decode_reply(line)
                if isinstance(report, CleaningResult):
                    if self._task.is_small and report.failure is None:
                        self._keep_child()
                    return report
                self._progress = report
            return None
        finally:
            self._child.close()

    def _keep_child(self) -> None:
        if self._idle is not None:
            with suppress(IndexError):
                self._idle.append(self._unclaimed.pop())
                self._child = ChildProcess(MODULE)

    def _failed(self, kind: FailureKind, message: str) -> CleaningResult:
        remove_cleaned_files(self._disk, self._task.path)
        return CleaningResult(
            cleaned_to_offset=self._task.first_dirty_offset,
            groups=(),
            statistics=CleaningStatistics(),
            failure=CleaningFailure(kind=kind, message=message),
        )
