"""Work that makes a range of a file readable without blocking, and the error that asks for it (F44)."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.system.region import LeasedFile


class FileLoad:
    """Brings a range into the page cache. For a file of batches, a subclass verifies it instead (F48).

    Attributes:
        is_shared: a request for the same position may wait for this load, instead of starting its own.
        loaded_bytes: what `run` has read.
    """

    __slots__ = ("is_shared", "leased", "length", "loaded_bytes", "position")

    def __init__(self, leased: LeasedFile, position: int, length: int, *, is_shared: bool = False) -> None:
        self.leased = leased
        self.position = position
        self.length = length
        self.is_shared = is_shared
        self.loaded_bytes = 0

    def run(self) -> None:
        """Read the range. Runs on any thread that holds a lease, and touches no broker state.

        Raises:
            OSError: an I/O error, or EBADMSG if the range of a slice is corrupt.
        """
        self.loaded_bytes = self.leased.file.bring_in(self.position, self.length)

    def finish(self, *, on_worker: bool) -> None:
        """Record the result on the event loop, after `run` has succeeded."""

    def run_now(self) -> None:
        """Load the range on the event loop, which waits for the disk. Raises as `run`."""
        self.run()
        self.finish(on_worker=False)


class ColdReadError(Exception):
    """Not a failure: the operation would wait for the disk. Run `loads` on worker threads, then retry it.

    It holds their files open, so the code that catches it must call `release`.
    """

    def __init__(self, load: FileLoad) -> None:
        super().__init__(f"{load.leased.file.path} at {load.position}: {load.length} bytes must be loaded")
        load.leased.acquire()
        self.loads = [load]

    def joined(self, other: ColdReadError) -> ColdReadError:
        """Move another error's loads into this one, and return this one."""
        self.loads += other.loads
        other.loads = []
        return self

    def release(self) -> None:
        """Release the file leases. Calling it twice is harmless."""
        loads, self.loads = self.loads, []
        for load in loads:
            load.leased.release()
