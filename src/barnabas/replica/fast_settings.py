"""The fields of `LogConfig` and `ValidationRules` that the fast path knows. Python serves all others.

So a new topic setting or validation rule works as soon as the Python path uses it. Add it here only once the
extension implements it, or if it cannot change what a Produce or Fetch does.
"""

from dataclasses import fields
from typing import Final

from barnabas.storage.batch_validation import ValidationRules
from barnabas.storage.log_config import LogConfig

IMPLEMENTED: Final = frozenset((
    "cleanup_policy", "compression_type", "flush_messages", "index_interval_bytes", "max_compaction_lag_ms",
    "max_decompressed_message_bytes", "max_message_bytes", "message_timestamp_after_max_ms",
    "message_timestamp_before_max_ms", "message_timestamp_type", "min_insync_replicas", "segment_bytes",
    "segment_index_bytes", "segment_jitter_ms", "segment_ms",
))  # fmt: skip
"""The extension applies these, or the `Grant` leaves the requests that they would change to Python."""

WITHOUT_EFFECT: Final = frozenset((
    # Only Python compresses.
    "compression_gzip_level", "compression_lz4_level", "compression_zstd_level",
    # Background work uses these, and revokes the grant if it changes the log.
    "delete_retention_ms", "file_delete_delay_ms", "flush_ms", "min_cleanable_dirty_ratio",
    "min_compaction_lag_ms", "retention_bytes", "retention_counts_writes", "retention_ms",
    # Only Python creates segments and reads remote ones.
    "local_retention_bytes", "local_retention_ms", "preallocate", "remote_copy_lag_bytes",
    "remote_copy_lag_ms", "remote_log_copy_disable", "remote_log_delete_on_disable", "remote_storage_enable",
    # The controller uses this.
    "unclean_leader_election_enable",
))  # fmt: skip

KNOWN_RULES: Final = frozenset((
    "codec", "compression_level", "is_compacted", "max_decompressed_message_bytes", "max_message_bytes",
    "timestamp_after_max_ms", "timestamp_before_max_ms", "timestamp_type",
))  # fmt: skip
"""The `Grant` passes these to the extension, except the level: only Python compresses."""

_UNKNOWN: Final = [one for one in fields(LogConfig) if one.name not in IMPLEMENTED | WITHOUT_EFFECT]
_UNKNOWN_RULES: Final = [one for one in fields(ValidationRules) if one.name not in KNOWN_RULES]


def sets_unknown_setting(config: LogConfig) -> bool:
    """Return whether a setting that neither table lists differs from its default."""
    return any(getattr(config, one.name) != one.default for one in _UNKNOWN)


def has_unknown_rule(rules: ValidationRules) -> bool:
    """Return whether a rule that `KNOWN_RULES` does not list differs from its default."""
    return any(getattr(rules, one.name) != one.default for one in _UNKNOWN_RULES)
