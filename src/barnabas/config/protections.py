"""Compares two configurations by what would happen to the data: which one keeps more, or lets fewer in.

Every guard of startup asks that one question, about the last run, a mistaken name or a file that is left
out. Values are compared as they take effect, for each topic, and never by whether a setting is named.
"""

import math
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, NamedTuple

from barnabas.config.definitions import BROKER_SYNONYMS, BrokerConfigs, topic_value
from barnabas.config.downgrades import opens_listener

AUTHORIZER: Final = "authorizer.class.name"
ALLOW_EVERYONE: Final = "allow.everyone.if.no.acl.found"
DROP_KEY: Final = "unsafe.drop.protections"
LOGIN_KEYS: Final = (
    r"(advertised\.)?listeners|listener\.security\.protocol\.map|controller\.listener\.names"
    r"|(listener\.name\..+\.)?ssl\.client\.auth"
)

TopicConfigs = Collection[Mapping[str, str]]
"""The overrides of each kind of topic."""

ANY_TOPIC: Final[TopicConfigs] = ({}, {"cleanup.policy": "delete"})
"""Stands in for the topics while the metadata is not read yet."""


class Protection(NamedTuple):
    """Settings that protect together.

    Attributes:
        name: what `--drop-protection` takes. Several rows may share it.
        keys: a pattern for the settings' names.
        is_weaker: whether the first configs protect a topic with these overrides less than the second.
        loss: what happens without the protection.
        guards_access: it keeps clients out, which matters on a temporary broker too.
    """

    name: str
    keys: str
    is_weaker: Callable[[BrokerConfigs, BrokerConfigs, Mapping[str, str]], bool]
    loss: str
    guards_access: bool = False


def _has_policy(policy: str, configs: BrokerConfigs, topic: Mapping[str, str]) -> bool:
    policies = topic_value("cleanup.policy", topic, configs)[0]
    return isinstance(policies, tuple) and policy in policies


def _limit(value: object) -> float:
    assert isinstance(value, int)
    return math.inf if value < 0 else value


def _retains_less(now: BrokerConfigs, other: BrokerConfigs, topic: Mapping[str, str]) -> bool:
    def retained(configs: BrokerConfigs, name: str) -> float:
        deletes = _has_policy("delete", configs, topic)
        return _limit(topic_value(name, topic, configs)[0]) if deletes else math.inf

    return any(retained(now, name) < retained(other, name) for name in ("retention.ms", "retention.bytes"))


def _begins_to_compact(now: BrokerConfigs, other: BrokerConfigs, topic: Mapping[str, str]) -> bool:
    return _has_policy("compact", now, topic) and not _has_policy("compact", other, topic)


def _lower_limit(name: str, key: str, loss: str) -> Protection:
    return Protection(
        name,
        re.escape(key),
        lambda now, other, _: _limit(now.value(key)[0]) < _limit(other.value(key)[0]),
        loss,
    )


def _has_authorizer(configs: BrokerConfigs) -> bool:
    return bool(configs.value(AUTHORIZER)[0])


def _denies_by_default(configs: BrokerConfigs) -> bool:
    return str(configs.value(ALLOW_EVERYONE)[0]).lower() != "true"


def _allows_everyone(now: BrokerConfigs, other: BrokerConfigs, _: Mapping[str, str]) -> bool:
    have_authorizers = _has_authorizer(now) and _has_authorizer(other)
    return have_authorizers and _denies_by_default(other) and not _denies_by_default(now)


def _drops_login(now: BrokerConfigs, other: BrokerConfigs, _: Mapping[str, str]) -> bool:
    def texts(configs: BrokerConfigs) -> dict[str, str]:
        dynamic = {**configs.cluster, **configs.broker}
        return {**configs.static, **{key: dynamic[key] for key in dynamic if key.endswith(".client.auth")}}

    return opens_listener(texts(now), texts(other))


RETENTION: Final = Protection(
    "retention",
    r"log\.retention\.(ms|minutes|hours|bytes)|log\.cleanup\.policy",
    _retains_less,
    "older records would be deleted",
)
ACLS: Final = Protection(
    "authorizer",
    re.escape(AUTHORIZER),
    lambda now, other, _: _has_authorizer(other) and not _has_authorizer(now),
    "no ACL would be enforced",
    guards_access=True,
)
LOGIN: Final = Protection(
    "login", LOGIN_KEYS, _drops_login, "clients would get in without a login", guards_access=True
)
_PROTECTIONS: Final = (
    RETENTION,
    Protection(
        "compaction",
        r"log\.cleanup\.policy",
        _begins_to_compact,
        "compaction would remove all but the last record of each key",
    ),
    _lower_limit("compaction", "log.cleaner.min.compaction.lag.ms", "compaction would remove records sooner"),
    _lower_limit(
        "compaction", "log.cleaner.delete.retention.ms", "compaction would remove tombstones sooner"
    ),
    _lower_limit("offsets", "offsets.retention.minutes", "committed offsets would expire sooner"),
    ACLS,
    Protection(
        "authorizer",
        re.escape(ALLOW_EVERYONE),
        _allows_everyone,
        "everyone could use what has no ACL",
        guards_access=True,
    ),
    LOGIN,
)


def is_protecting(key: str) -> bool:
    """Whether a setting takes part in a protection."""
    return any(re.fullmatch(protection.keys, key) for protection in _PROTECTIONS)


def synonyms(key: str) -> list[str]:
    """Return the names of one setting in all its units, the strongest first."""
    lists = ([synonym for synonym, _ in found] for found in BROKER_SYNONYMS.values())
    return next((names for names in lists if key in names), [key])


def static_configs(texts: Mapping[str, str]) -> BrokerConfigs:
    return BrokerConfigs(broker={}, cluster={}, static=texts)


def lost_protections(now: BrokerConfigs, other: BrokerConfigs, topics: TopicConfigs) -> list[Protection]:
    """Return the protections that `other` gives to one of the topics, and `now` does not.

    Raises:
        ConfigError: a static value is malformed.
    """
    return [one for one in _PROTECTIONS if any(one.is_weaker(now, other, topic) for topic in topics)]


def describe_losses(lost: Iterable[Protection]) -> str:
    return ", and ".join(dict.fromkeys(protection.loss for protection in lost))
