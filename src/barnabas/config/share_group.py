"""The `share.*` configs of one group, with the broker's `group.share.*` as defaults and limits."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any

from barnabas.config.definitions import BROKER, GROUP
from barnabas.config.group_checks import within_limits
from barnabas.config.settings import Settings

_UNIT_MS = {"D": 86_400_000, "H": 3_600_000, "M": 60_000, "S": 1000}
_DEAD_LETTER_FIELDS = {
    "errors.deadletterqueue.topic.name": "dead_letter_topic",
    "errors.deadletterqueue.copy.record.enable": "dead_letter_copies",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareGroupConfig:
    """A share group's effective configs, most named after their `share.*` or `group.share.*` keys."""

    assignment_interval_ms: int = 1000
    auto_offset_reset: str = "latest"
    delivery_count_limit: int = 5
    heartbeat_interval_ms: int = 5000
    isolation_level: str = "read_uncommitted"
    max_size: int = 200
    partition_max_record_locks: int = 2000
    record_lock_duration_ms: int = 30_000
    renew_acknowledge_enable: bool = True
    session_timeout_ms: int = 45_000
    is_strict: bool = False
    """`compatibility.strict`."""
    dead_letter_topic: str = ""
    dead_letter_copies: bool = False

    def reset_timestamp(self, now_ms: int) -> int:
        """Return the start timestamp under `by_duration:`: `now_ms` minus the duration, at least 0."""
        duration = self.auto_offset_reset.removeprefix("by_duration:")
        parts = re.findall(r"([0-9.]+)([DHMS])", duration.upper().replace(",", "."))
        return int(max(0, now_ms - sum(float(number) * _UNIT_MS[unit] for number, unit in parts)))


def share_group_config(settings: Settings, overrides: Mapping[str, str]) -> ShareGroupConfig:
    """Return a share group's config: the broker's defaults, with its overrides clamped to current limits."""
    values: dict[str, Any] = {
        field: GROUP.parse(key, overrides[key])
        for key, field in _DEAD_LETTER_FIELDS.items()
        if key in overrides
    }
    for field in fields(ShareGroupConfig):
        key = field.name.replace("_", ".")
        if f"share.{key}" in overrides:
            values[field.name] = within_limits(f"share.{key}", overrides[f"share.{key}"], settings)
        elif f"group.share.{key}" in BROKER:
            values[field.name] = settings.value(f"group.share.{key}")
    return ShareGroupConfig(**values, is_strict=settings.is_strict)
