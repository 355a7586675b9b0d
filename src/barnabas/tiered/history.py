"""Which segments of a manifest belong to a replica's log, and which of them have expired. No I/O.

After an unclean election the store can hold records that the new leader never had. Two logs with the same
leader epoch at an offset are equal up to it, so one comparison decides for each segment.
"""

from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter

from barnabas.storage.leader_epochs import EpochEntry, LeaderEpochs
from barnabas.storage.log_config import LogConfig
from barnabas.storage.retention import RetentionRules
from barnabas.tiered.layout import Manifest, RemoteSegment

end_offset_of = attrgetter("end_offset")


class History:
    """A partition's remote segments, split by whether they match this replica's leader epoch history.

    Attributes:
        epochs: the replica's leader epochs, preceded by older ones from the manifest.
        segments: the matching ones, sorted by end offset.
        diverged: the others. They are not served, but stay until they expire.
    """

    def __init__(self, manifest: Manifest, epochs: Sequence[EpochEntry], log_end_offset: int) -> None:
        self.manifest = manifest
        self.epochs = joined_epochs(manifest, epochs, log_end_offset)
        self.segments: list[RemoteSegment] = []
        self.diverged: list[RemoteSegment] = []
        for segment in sorted(manifest.segments, key=end_offset_of):
            end = segment.end_offset
            matches = end <= log_end_offset and self.epochs.epoch_for(end - 1) == segment.leader_epoch
            (self.segments if matches else self.diverged).append(segment)
        self.size = sum(segment.size for segment in self.segments)

    def segment_at(self, offset: int) -> RemoteSegment | None:
        """Return the non-diverged remote segment that holds an offset, or None."""
        at = bisect_right(self.segments, offset, key=end_offset_of)
        found = at < len(self.segments) and self.segments[at].base_offset <= offset
        return self.segments[at] if found else None

    @property
    def uploaded_end(self) -> int:
        """The end offset of the last uploaded segment, even if retention has deleted it; 0 without any."""
        return self.segments[-1].end_offset if self.segments else self.manifest.uploaded_end_offset

    def last_with_snapshot(self) -> RemoteSegment | None:
        """Return the newest segment that has a producer snapshot, or None."""
        return next((s for s in reversed(self.segments) if s.snapshot_crc32c >= 0), None)

    def copied_end(self, offset: int) -> int:
        """Return the first offset from `offset` on that is in no remote segment."""
        while (segment := self.segment_at(offset)) is not None:
            offset = segment.end_offset
        return offset

    def log_start(self, local_start: int) -> int:
        """Return the manifest's log start offset; at most `local_start` if no non-diverged segment holds it.

        So a log start from a diverged history never deletes local records.
        """
        start = self.manifest.log_start_offset
        return start if self.segment_at(start) else min(start, local_start)

    def hidden(self, deleted_to: int, log_start: int) -> range:
        """Return the uploaded offsets that are below a log start offset, although they were not deleted."""
        below = [s for s in self.segments if s.end_offset > deleted_to and s.base_offset < log_start]
        if not below:
            return range(0)
        first = max(deleted_to, min(segment.base_offset for segment in below))
        return range(first, min(log_start, below[-1].end_offset))

    def retained_from(self, start: int, uncopied_bytes: int, config: LogConfig, rules: RetentionRules) -> int:
        """Return the new log start offset after expiring remote segments by age and both tiers' size."""
        excess = self.size + uncopied_bytes - config.retention_bytes
        for segment in self.segments if config.delete else ():
            too_large = config.retention_bytes >= 0 and excess >= segment.size
            if not (segment.end_offset <= start or too_large or is_expired(segment, config, rules)):
                break
            excess -= segment.size
            start = max(start, segment.end_offset)
        return start


def joined_epochs(manifest: Manifest, epochs: Sequence[EpochEntry], log_end_offset: int) -> LeaderEpochs:
    """Return a replica's leader epochs, preceded by the older ones of a manifest."""
    joined = LeaderEpochs("")
    older = [entry for entry in manifest.epochs if entry.start_offset < log_end_offset]
    if epochs:
        older = [entry for entry in older if entry.start_offset < epochs[0].start_offset]
    for entry in (*older, *epochs):
        joined.assign(*entry)
    return joined


def is_expired(segment: RemoteSegment, config: LogConfig, rules: RetentionRules) -> bool:
    """Return whether a segment exceeds its topic's retention.ms."""
    return is_old(segment, config.retention_ms, rules) and not rules.spares_write(config, segment.modified_ms)


def is_old(segment: RemoteSegment, retention_ms: int, rules: RetentionRules) -> bool:
    """Return whether a segment's max timestamp (if unusable, its mtime) is older than `retention_ms`."""
    timestamp = segment.max_timestamp
    if timestamp < 0 or (timestamp > rules.now_ms and not rules.trusts_future):
        timestamp = segment.modified_ms
    return 0 <= retention_ms < rules.age_ms(timestamp)
