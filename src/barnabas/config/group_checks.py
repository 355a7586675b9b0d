"""Checks a group's configs (resource type GROUP) against their types and the broker's limits.

The limits are broker configs named after the group's: `consumer.session.timeout.ms` must be between
`group.consumer.min.session.timeout.ms` and `group.consumer.max.session.timeout.ms`. If the limits are
narrowed later, existing values are clamped to them. A config may have one limit, both or none.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.config.definitions import BROKER, GROUP, BrokerConfigs, ConfigError, group_limit_names
from barnabas.config.settings import Settings

_KINDS: Final = ("consumer", "share", "streams")
DEAD_LETTER_TOPIC: Final = "errors.deadletterqueue.topic.name"


def validate_group_configs(
    values: Mapping[str, str], brokers: BrokerConfigs, before: Mapping[str, str]
) -> None:
    """Check all configs of a group against their types and the broker's limits for groups.

    `before` are the stored configs. An assignor or repeated tags among them may stay: Apache Kafka can store
    the first, and releases without streams groups stored both.

    Raises:
        ApiError: INVALID_CONFIG.
    """
    for name in values:
        if name not in GROUP:
            raise _invalid(f"Unknown group config name: {name}")
    try:
        parsed = {name: GROUP.parse(name, text) for name, text in values.items()}
    except ConfigError as error:
        raise _invalid(str(error)) from error
    for name, value in parsed.items():
        if isinstance(value, int) and not isinstance(value, bool):
            _check_limits(name, value, brokers)
    for kind in _KINDS:
        _check_session(kind, parsed, brokers)
    changed = {name: text for name, text in values.items() if text != before.get(name)}
    if "streams.assignor.name" in changed and parsed["streams.assignor.name"] != "sticky":
        raise _invalid("streams.assignor.name must be sticky, the only task assignor of this broker")
    tags = [tag.strip() for tag in (changed.get("streams.rack.aware.assignment.tags") or "").split(",")]
    if len(set(tags)) < len(tags):
        raise _invalid("streams.rack.aware.assignment.tags names a tag twice")
    if str(parsed.get(DEAD_LETTER_TOPIC) or "").startswith("__"):
        raise _invalid(f"{DEAD_LETTER_TOPIC} cannot name a topic that begins with '__'")


def _invalid(message: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_CONFIG, message)


def _check_limits(name: str, value: int, brokers: BrokerConfigs) -> None:
    low, high = group_limits(name, brokers)
    if low is not None and high is not None:
        if not low <= value <= high:
            raise _invalid(f"{name} must be in the range {low} to {high} inclusive.")
    elif high is not None and value > high:
        raise _invalid(f"{name} must be less than or equal to {high}")
    elif low is not None and value < low:
        raise _invalid(f"{name} must be greater than or equal to {low}")


def _check_session(kind: str, parsed: Mapping[str, Any], brokers: BrokerConfigs) -> None:
    session, heartbeat = f"{kind}.session.timeout.ms", f"{kind}.heartbeat.interval.ms"
    if session not in parsed and heartbeat not in parsed:
        return
    values: list[Any] = [
        parsed[name] if name in parsed else brokers.value(f"group.{name}")[0] for name in (session, heartbeat)
    ]
    if values[0] <= values[1]:
        raise _invalid(f"{session} must be greater than {heartbeat}")


def group_limits(name: str, brokers: BrokerConfigs) -> tuple[int | None, int | None]:
    """Return the broker's lowest and highest value for a group config; None where there is no limit."""
    return _limits(name, lambda broker_name: brokers.value(broker_name)[0])


def within_limits(name: str, text: str, settings: Settings) -> Any:
    """Parse a stored group config, and clamp it to the limits, which may have changed since it was set."""
    value: Any = GROUP.parse(name, text)
    low, high = _limits(name, settings.value)
    if low is not None:
        value = max(value, low)
    return value if high is None else min(value, high)


def _limits(name: str, value_of: Callable[[str], object]) -> tuple[int | None, int | None]:
    limits: list[int | None] = []
    for broker_name in group_limit_names(name):
        value = value_of(broker_name) if broker_name in BROKER else None
        limits.append(value if isinstance(value, int) else None)
    return limits[0], limits[1]
