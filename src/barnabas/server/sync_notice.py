"""Logs whether the broker syncs records before it acknowledges them, at startup and when that changes."""

import logging
from collections.abc import Sequence

from barnabas.base.quantities import counted
from barnabas.config.definitions import BrokerConfigs, ConfigSource
from barnabas.config.settings import Settings
from barnabas.config.sources import BUILT_IN
from barnabas.config.syncing import FLUSH_MESSAGES, NEVER
from barnabas.metadata.image import ConfigResourceType, MetadataImage
from barnabas.storage.log_directory import LogDirectory

_log = logging.getLogger(__name__)


def log_syncing(
    settings: Settings, configs: BrokerConfigs, image: MetadataImage, directories: Sequence[LogDirectory]
) -> None:
    """Log the value in force, the topics that differ, and any `flush.ms` that the default makes pointless."""
    now = settings.with_dynamic(configs.cluster, configs.broker)
    topics = {name: own for (kind, name), own in image.configs.items() if kind is ConfigResourceType.TOPIC}
    in_force = str(now.integer(FLUSH_MESSAGES))
    line = _describe(now, directories)
    if differing := [name for name, own in topics.items() if own.get("flush.messages", in_force) != in_force]:
        line += f"; flush.messages differs for {_some(differing)}"
    _log.info("%s", line)
    if now.source(FLUSH_MESSAGES) != BUILT_IN:
        return
    if configs.value("log.flush.interval.ms")[1] is not ConfigSource.DEFAULT_CONFIG:
        _log.warning(
            "flush.ms is set for this broker, but every record is still synced before it is acknowledged; "
            "to sync only by time, also use --no-sync or %s=%d",
            FLUSH_MESSAGES, NEVER,
        )  # fmt: skip
    if timed := [name for name, own in topics.items() if "flush.ms" in own and "flush.messages" not in own]:
        _log.info(
            "flush.ms is set for %s, but every record is still synced before it is acknowledged; "
            "to sync only by time, also set the topic config flush.messages=%d",
            _some(timed), NEVER,
        )  # fmt: skip


def log_change(before: Settings, now: Settings, directories: Sequence[LogDirectory]) -> None:
    """Log the value in force if a dynamic config has changed it."""
    if before.integer(FLUSH_MESSAGES) != now.integer(FLUSH_MESSAGES):
        _log.info("%s", _describe(now, directories))


def _describe(settings: Settings, directories: Sequence[LogDirectory]) -> str:
    in_memory = [one.path for one in directories if one.disk.is_in_memory(one.path)]
    if not in_memory:
        return _describe_setting(settings)
    line = f"records in {', '.join(in_memory)} are only in memory (tmpfs or ramfs), so a reboot loses them"
    if len(in_memory) < len(directories):
        line += f"; in the other log directories, {_describe_setting(settings)}"
    return line


def _describe_setting(settings: Settings) -> str:
    count = settings.integer(FLUSH_MESSAGES)
    setting = f"{FLUSH_MESSAGES}={count}, {settings.source(FLUSH_MESSAGES).text}"
    if count == 1:
        return f"records are synced to disk before they are acknowledged ({setting})"
    if count == NEVER:
        cause = setting if settings.is_set(FLUSH_MESSAGES) else "the data is temporary"
        return f"records are acknowledged without a sync, so a power failure can lose them ({cause})"
    return (
        f"records are synced to disk every {count} records, so a power failure can lose {count - 1} "
        f"of each partition ({setting})"
    )


def _some(topics: list[str]) -> str:
    if len(topics) == 1:
        return f"the topic {topics[0]}"
    return f"{counted(len(topics), 'topic')}, such as {min(topics)}"
