"""Validates broker configs against other configs and against this broker's capabilities.

One table, `_CHECKS`, applies to a value wherever it comes from:

- A request that fails a check is refused. Only the keys that it changes are checked.
- A static value that fails one stops startup if it is harmful, and otherwise gets a warning.
- A stored value that fails one is ignored if it is harmful, and otherwise used.
"""

# Error messages worded as Apache Kafka's are compared with its recorded responses in tests/golden.

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import PARTITIONS_PER_REQUEST_MAX
from barnabas.config import group_delays
from barnabas.config.definitions import BROKER, LISTENER_PREFIX, BrokerConfigs, ConfigError, broker_definition

THREAD_COUNTS: Final = frozenset(
    {
        "background.threads",
        "num.io.threads",
        "num.network.threads",
        "num.recovery.threads.per.data.dir",
        "num.replica.fetchers",
        "remote.log.reader.threads",
    }
)
"""Apache Kafka allows at most doubling or halving these at a time.

They are validated the same way here, even where they have no effect, so that administration is the same.
"""

STARTUP_ONLY_KEYS: Final = frozenset({"listeners", "listener.security.protocol.map"})
"""Dynamic in Apache Kafka, but this broker opens its listeners only at startup."""

CLEANER_BUFFER_BYTES_MIN: Final = 1024 * 1024
ALL_LOG_DIRS: Final = "*"

_USABLE_CLEANER_BUFFER_BYTES_MIN: Final = 4096
"""Room for one key in the offset map, at the lowest load factor that the cleaner uses."""

_IDLE_MS_MIN: Final = 10
"""With a shorter idle timeout, a connection may be closed before its first request arrives."""

_USABLE_ASSIGNMENT_INTERVAL_MS_MAX: Final = 300_000
"""A new member may wait this long for partitions. Up to here, the interval may exceed its own maximum."""

_LISTENER_KEYS: Final = "listeners", "controller.listener.names"
_CONNECTION_LIMITS: Final = "max.connections", "max.connection.creation.rate"
_PER_IP: Final = "max.connections.per.ip"
_OVERRIDES: Final = "max.connections.per.ip.overrides"


class _Check(NamedTuple):
    """A condition on effective values.

    Attributes:
        keys: the configs that can break it, the likeliest cause first.
        problem: takes the configs and the name of one key, and returns an error message or None.
        is_harmful: whether the broker would then delete records, fail its clients or stop compacting.
    """

    keys: tuple[str, ...]
    problem: Callable[[BrokerConfigs, str], str | None]
    is_harmful: bool

    def keys_among(self, names: Collection[str]) -> Iterator[str]:
        """Yield those of `names` that this check covers, including a listener's own, in order of `keys`."""
        for key in self.keys:
            for name in names:
                definition = broker_definition(name) if name.endswith(key) else None
                if name == key or (definition and definition.name == key and "listener" in definition.flags):
                    yield name


def check_broker_configs(names: Iterable[str], before: BrokerConfigs, after: BrokerConfigs) -> None:
    """Validate a dynamic change of the named broker configs from `before` to `after`.

    Raises:
        ApiError: INVALID_REQUEST.
    """
    changed = list(names)
    for name in changed:
        if name in STARTUP_ONLY_KEYS:
            raise _refused(f"{name} cannot change while this broker runs; set it statically and restart")
        if name in THREAD_COUNTS:
            _check_thread_count(name, before, after)
        if name == "log.cleaner.threads":
            _check_cleaner_threads(before, after)
    usable = usable_configs(before)[0]
    after = BrokerConfigs(
        broker=_without_ignored(after.broker, before.broker, usable.broker),
        cluster=_without_ignored(after.cluster, before.cluster, usable.cluster),
        static=after.static,
    )
    # A new default also reaches the brokers that do not override it as this one does.
    defaults = [name for name in changed if after.cluster.get(name) not in (None, before.cluster.get(name))]
    after = replace(after, broker=_without(after.broker, defaults))
    for check in _CHECKS:
        for name in check.keys_among(changed):
            if problem := check.problem(after, name):
                raise _refused(problem)


def static_problems(static: Mapping[str, str], *, only_harmful: bool = False) -> Iterator[str]:
    """Yield an error message for each check that the static configs fail.

    A listener's own limits are not checked: as on Apache Kafka, a static 0 closes only that listener.
    """
    configs = BrokerConfigs(broker={}, cluster={}, static=static)
    for check in _CHECKS:
        name = next((key for key in check.keys if key in static), None)
        if name and (check.is_harmful or not only_harmful) and (problem := check.problem(configs, name)):
            yield problem if problem.startswith(name) else f"{name}: {problem}"


def usable_configs(stored: BrokerConfigs) -> tuple[BrokerConfigs, dict[str, str]]:
    """Return the configs without harmful dynamic values, and the reason for each key that was left out.

    An older release or another controller may have stored them.
    """
    usable, reasons = stored, {}
    for check in _CHECKS:
        if not check.is_harmful:
            continue
        for name in check.keys_among({**stored.cluster, **stored.broker}):
            if name in usable.broker and (problem := check.problem(usable, name)):
                usable, reasons[name] = replace(usable, broker=_without(usable.broker, [name])), problem
            default = replace(usable, broker=_without(usable.broker, [name]))
            if name in usable.cluster and (problem := check.problem(default, name)):
                usable, reasons[name] = replace(usable, cluster=_without(usable.cluster, [name])), problem
    return usable, reasons


def connections_per_ip(text: str) -> dict[str, int]:
    """Return max.connections.per.ip.overrides as address or name -> connections.

    Raises:
        ValueError: an entry is not HOST:COUNT.
    """
    found = {}
    for entry in text.split(","):
        if entry.strip():
            host, _, count = entry.strip().rpartition(":")
            if not host or not count.strip().isdecimal():
                raise ValueError(f"{entry.strip()!r} is not HOST:COUNT")
            found[host.strip().strip("[]")] = int(count)
    return found


def _without(values: Mapping[str, str], names: Collection[str]) -> dict[str, str]:
    return {name: text for name, text in values.items() if name not in names}


def _without_ignored(
    after: Mapping[str, str], before: Mapping[str, str], usable: Mapping[str, str]
) -> dict[str, str]:
    """Return `after` without the unchanged values that the broker ignores, so that they block nothing."""
    return {name: text for name, text in after.items() if name in usable or text != before.get(name)}


def _refused(why: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_REQUEST, why)


def _invalid(why: str) -> ApiError:
    exception = "org.apache.kafka.common.config.ConfigException"
    return _refused(f"Invalid value {exception}: {why} for configuration Invalid dynamic configuration")


def _integer(configs: BrokerConfigs, name: str) -> int | None:
    value = configs.value(name)[0]
    return value if isinstance(value, int) else None


def _check_thread_count(name: str, before: BrokerConfigs, after: BrokerConfigs) -> None:
    old, new = _integer(before, name), _integer(after, name)
    if old is None or new is None:
        return
    what = f"Dynamic thread count update validation failed for {name}={new}, value should "
    if new < old / 2:
        raise _invalid(f"{what}be at least half of {old}")
    if new > old * 2:
        raise _invalid(f"{what}not be greater than double the current value {old}")


def _check_cleaner_threads(before: BrokerConfigs, after: BrokerConfigs) -> None:
    old, new = _integer(before, "log.cleaner.threads"), _integer(after, "log.cleaner.threads")
    if old is None or new is None:
        return
    if new < old / 2:
        raise _invalid(f"log.cleaner.threads can at most be halved at a time, and is now {old}")
    if new > old * 2:
        raise _invalid(f"Log cleaner threads cannot be increased to more than double the current value {old}")


def _cleaner_buffer_problem(configs: BrokerConfigs, bytes_min: int) -> str | None:
    size = _integer(configs, "log.cleaner.dedupe.buffer.size")
    threads = _integer(configs, "log.cleaner.threads")
    if size is not None and threads and size / threads < bytes_min:
        return "requirement failed: log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread."
    return None


def _unusable_cleaner_buffer(configs: BrokerConfigs, _: str) -> str | None:
    if not configs.value("log.cleaner.enable")[0]:
        return None
    return _cleaner_buffer_problem(configs, _USABLE_CLEANER_BUFFER_BYTES_MIN)


def _small_cleaner_buffer(configs: BrokerConfigs, _: str) -> str | None:
    return _cleaner_buffer_problem(configs, CLEANER_BUFFER_BYTES_MIN + 1)


def _no_retention(configs: BrokerConfigs, _: str) -> str | None:
    if _integer(configs, "log.retention.ms") == 0:  # any negative value is unlimited
        return "requirement failed: log.retention.ms must be unlimited (-1) or, greater than or equal to 1"
    return None


def _no_roll_time(configs: BrokerConfigs, name: str) -> str | None:
    value = _integer(configs, name)
    if value is not None and value < 1:
        return f"requirement failed: {name} must be greater than or equal to 1"
    return None


def _no_idle_time(configs: BrokerConfigs, name: str) -> str | None:
    value = _integer(configs, name)
    if value is not None and 0 <= value < _IDLE_MS_MIN:
        return f"the idle timeout must be at least {_IDLE_MS_MIN} ms, or -1 for none"
    return None


def _too_many_partitions(configs: BrokerConfigs, name: str) -> str | None:
    value = _integer(configs, name)
    if value is not None and value > PARTITIONS_PER_REQUEST_MAX:
        return f"{name} must be at most {PARTITIONS_PER_REQUEST_MAX}, or the topic cannot be created"
    return None


def _late_heartbeats(configs: BrokerConfigs, name: str) -> str | None:
    kind = name.split(".")[1]
    heartbeat, session = f"group.{kind}.heartbeat.interval.ms", f"group.{kind}.session.timeout.ms"
    if (_integer(configs, heartbeat) or 0) >= (_integer(configs, session) or 0):
        return f"{heartbeat} must be less than {session}"
    return None


def _late_assignments(configs: BrokerConfigs, name: str) -> str | None:
    limit = name.replace(".assignment.", ".max.assignment.")
    if (_integer(configs, name) or 0) > max(
        _integer(configs, limit) or 0, _USABLE_ASSIGNMENT_INTERVAL_MS_MAX
    ):
        return f"{name} must be less than or equal to {limit}"
    return None


def _is_zero(configs: BrokerConfigs, name: str) -> bool:
    for _, values in configs.layers():  # `BrokerConfigs.value` does not take a listener's own key
        if name in values:
            with suppress(ConfigError):  # a malformed value leaves the next one in effect
                return BROKER.parse("max.connections", values[name]) == 0
    return False


def _has_open_listener(configs: BrokerConfigs) -> bool:
    listeners, of_controllers = (str(configs.static.get(key, "")).lower() for key in _LISTENER_KEYS)
    names = {one.partition("://")[0].strip() for one in listeners.split(",") if "://" in one}
    return any(
        not any(_is_zero(configs, f"{LISTENER_PREFIX}{name}.{limit}") for limit in _CONNECTION_LIMITS)
        for name in names - {"controller", *map(str.strip, of_controllers.split(","))}
    )


def _no_connections(configs: BrokerConfigs, name: str) -> str | None:
    """A listener's own 0 is a way to close it, as long as another one lets an operator undo that."""
    if not _is_zero(configs, name) or (name.startswith(LISTENER_PREFIX) and _has_open_listener(configs)):
        return None
    return f"{name}=0 would let no client connect; for no limit, leave it unset"


def _no_connections_per_ip(configs: BrokerConfigs, _: str) -> str | None:
    if _integer(configs, _PER_IP) == 0 and not str(configs.value(_OVERRIDES)[0]).strip(", "):
        return f"requirement failed: {_PER_IP} can be set to zero only if {_OVERRIDES} property is set."
    return None


def _malformed_overrides(configs: BrokerConfigs, name: str) -> str | None:
    try:
        connections_per_ip(str(configs.value(name)[0] or ""))
    except ValueError as error:
        return f"Error parsing configuration property '{name}': {error}"
    return None


def _malformed_delays(configs: BrokerConfigs, name: str) -> str | None:
    try:
        group_delays.check_delays(str(configs.value(name)[0] or ""))
    except ValueError as error:
        return f"{name}: {error}"
    return None


def _unknown_cordoned(configs: BrokerConfigs, name: str) -> str | None:
    cordoned = configs.value(name)[0]
    if not isinstance(cordoned, tuple) or cordoned == (ALL_LOG_DIRS,):
        return None
    known = configs.value("log.dirs")[0] or configs.value("log.dir")[0] or ()
    missing = sorted(set(cordoned) - set(known if isinstance(known, tuple) else str(known).split(",")))
    if missing:
        return (
            "requirement failed: All entries in cordoned.log.dirs must be present in log.dirs or log.dir. "
            f"Missing entries : {', '.join(missing)}"
        )
    return None


_CLEANER_KEYS: Final = ("log.cleaner.dedupe.buffer.size", "log.cleaner.threads")
_RETENTION_KEYS: Final = ("log.retention.ms", "log.retention.minutes", "log.retention.hours")
_SHARE_SESSION_KEYS: Final = ("group.share.session.timeout.ms", "group.share.heartbeat.interval.ms")
_STREAMS_SESSION_KEYS: Final = ("group.streams.session.timeout.ms", "group.streams.heartbeat.interval.ms")
_CHECKS: Final = (
    _Check(_RETENTION_KEYS, _no_retention, is_harmful=True),
    _Check(("log.roll.ms",), _no_roll_time, is_harmful=False),
    _Check(_CLEANER_KEYS, _unusable_cleaner_buffer, is_harmful=True),
    _Check(("connections.max.idle.ms",), _no_idle_time, is_harmful=True),
    _Check(("offsets.topic.num.partitions",), _too_many_partitions, is_harmful=True),
    _Check(("transaction.state.log.num.partitions",), _too_many_partitions, is_harmful=True),
    _Check(("share.coordinator.state.topic.num.partitions",), _too_many_partitions, is_harmful=True),
    _Check(_SHARE_SESSION_KEYS, _late_heartbeats, is_harmful=True),
    _Check(_STREAMS_SESSION_KEYS, _late_heartbeats, is_harmful=True),
    _Check(("group.consumer.assignment.interval.ms",), _late_assignments, is_harmful=True),
    _Check(("group.share.assignment.interval.ms",), _late_assignments, is_harmful=True),
    _Check(("group.streams.assignment.interval.ms",), _late_assignments, is_harmful=True),
    _Check(("max.connections",), _no_connections, is_harmful=True),
    _Check(("max.connection.creation.rate",), _no_connections, is_harmful=True),
    # Malformed overrides are dropped first, so that they do not excuse a limit of 0.
    _Check((_OVERRIDES,), _malformed_overrides, is_harmful=True),
    _Check((_PER_IP, _OVERRIDES), _no_connections_per_ip, is_harmful=True),
    _Check(_CLEANER_KEYS, _small_cleaner_buffer, is_harmful=False),
    _Check(("cordoned.log.dirs",), _unknown_cordoned, is_harmful=False),
    _Check((group_delays.SETTING,), _malformed_delays, is_harmful=False),
)
