"""What a log and its readers need of tiered storage (KIP-405); `barnabas.tiered` provides it.

A tiered log starts before its first local segment. No call here waits for the object store: one that needs a
download starts it and reports that it is pending, and the caller repeats the call later.
"""

from collections.abc import Callable
from typing import Any, Final, Protocol

from barnabas.storage.append_info import FetchDataInfo
from barnabas.storage.offset_lookup import TimestampOffset

REMOTE_SEGMENT: Final = -2
"""The `segment_base_offset` of a position in the remote tier."""


class RemotePendingError(Exception):
    """The call needs data that is still being downloaded; repeat it later."""


class RemoteTier(Protocol):
    """A log's interface to its segments in tiered storage."""

    def read(
        self,
        start_offset: int,
        end_offset: int,
        max_bytes: int,
        *,
        min_one_message: bool,
        include_aborted: bool,
        may_block: bool,
    ) -> FetchDataInfo:
        """Read from the remote tier, as `Log.read`. Returns no records while a download is pending.

        The end of the download wakes the partition's fetches.
        """

    def is_ready(self, offset: int) -> bool:
        """Return whether `read` would now give records or an error, and start the download if not."""

    def offset_for_timestamp(
        self, timestamp: int, search_local: Callable[[], TimestampOffset | None]
    ) -> TimestampOffset | None:
        """Return the first record at or after a timestamp in either tier. May raise RemotePendingError."""

    def retry_later(self, retry: Callable[[None], None]) -> None:
        """Call back when it is worth repeating a call that raised RemotePendingError."""

    def lookup_deadline(self, timeout_ms: int) -> Callable[[], bool]:
        """Return a function that is true once `timeout_ms` has passed; 0 uses the broker's timeout."""

    def expire_before(self, offset: int) -> None:
        """Request that the log start advance to `offset`.

        It moves only once the remote store has recorded that, so nothing expires during an outage.
        """

    def after_checkpoint(self, then: Callable[[], object]) -> None:
        """Checkpoint the log start offset, then call back unless the partition went offline."""

    def restore(self, done: Callable[[bool], None]) -> None:
        """Empty a follower's log and restart it after the last remote segment that has a producer snapshot.

        `done` gets whether it worked.
        """

    def describe(self, offset: int) -> dict[str, Any]:
        """Return an offset's remote object, whether it is cached, and any error. Downloads nothing."""

    def may_have(self, offsets: range) -> bool:
        """Return False only if the manifest has been read, and lists none of these offsets."""
