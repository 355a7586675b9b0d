"""The log cleaner's broker configs. Topic configs are in `log_config.py`."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class CleanerConfig:
    """Kafka's `log.cleaner.*` configs. Sizes and rates are totals over all runs.

    Attributes:
        threads: concurrent runs; 0 disables compaction.
        backoff_ms: the pause when no log is dirty enough.
        dedupe_buffer_bytes: `dedupe.buffer.size`.
        dedupe_load_factor: `io.buffer.load.factor`.
        io_buffer_bytes: `io.buffer.size`.
        io_bytes_per_second_max: `io.max.bytes.per.second`, for reads and writes.
    """

    threads: int = 1
    backoff_ms: int = 15_000
    dedupe_buffer_bytes: int = 128 * 1024 * 1024
    dedupe_load_factor: float = 0.9
    io_buffer_bytes: int = 512 * 1024
    io_bytes_per_second_max: float = 1.7976931348623157e308

    def share_of(self, amount: int) -> int:
        """Return one cleaner thread's share of `amount`."""
        return amount // max(1, self.threads)
