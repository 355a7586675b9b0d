"""The settings that keep records longer, or keep clients out, compared with the defaults.

Starting without such a setting deletes or exposes data, and nobody has asked for that. So startup stops if
one that the directories last ran with is absent, or if a mistaken name was meant as one. Both cases ask the
same question: would the setting protect more than what is in force?
"""

import math
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final, NamedTuple

from barnabas.config.definitions import BROKER_SYNONYMS, BrokerConfigs, ConfigError, broker_definition
from barnabas.config.downgrades import secured_listener_count
from barnabas.config.sources import BUILT_IN, Values, texts_of
from barnabas.config.value_types import ConfigValue, value_text

AUTHORIZER: Final = "authorizer.class.name"

_NOTHING_SET: Final[Values] = {"listeners": ("", BUILT_IN)}


class _Protection(NamedTuple):
    """Settings that protect together.

    Attributes:
        keys: a pattern for their names.
        strength: higher protects more. It may raise ConfigError.
        loss: what happens without them.
        guards_access: they keep clients out, which matters on a temporary broker too.
    """

    keys: str
    strength: Callable[[Values], float]
    loss: str
    guards_access: bool = False

    def among(self, texts: Mapping[str, str]) -> dict[str, str]:
        return {name: text for name, text in texts.items() if re.fullmatch(self.keys, name)}

    def is_raised_by(self, added: Mapping[str, str], values: Values) -> bool:
        changed = values | {name: (text, BUILT_IN) for name, text in added.items()}
        return self.strength(changed) > self.strength(values)


def _value(values: Values, name: str) -> ConfigValue:
    return BrokerConfigs(broker={}, cluster={}, static=texts_of(values)).value(name)[0]


def _synonyms(name: str) -> list[str]:
    """Return the names of one setting in all its units, the strongest first."""
    lists = ([synonym for synonym, _ in synonyms] for synonyms in BROKER_SYNONYMS.values())
    return next((names for names in lists if name in names), [name])


def _limit(name: str, loss: str) -> _Protection:
    """Describe a limit that is safer the higher it is, and none if negative."""

    def strength(values: Values) -> float:
        value = _value(values, name)
        assert isinstance(value, int)
        return math.inf if value < 0 else value

    return _Protection("|".join(map(re.escape, _synonyms(name))), strength, loss)


def _deletes_nothing(values: Values) -> bool:
    policy = _value(values, "log.cleanup.policy")
    return isinstance(policy, tuple) and "delete" not in policy


_PROTECTIONS: Final = (
    _limit("log.retention.ms", "older records would be deleted"),
    _limit("log.retention.bytes", "older records would be deleted"),
    _Protection(r"log\.cleanup\.policy", _deletes_nothing, "older records would be deleted"),
    _limit("log.cleaner.min.compaction.lag.ms", "compaction would remove records sooner"),
    _limit("log.cleaner.delete.retention.ms", "compaction would remove tombstones sooner"),
    _limit("offsets.retention.minutes", "committed offsets would expire sooner"),
    _Protection(
        re.escape(AUTHORIZER),
        lambda values: bool(_value(values, AUTHORIZER)),
        "no ACL would be enforced",
        guards_access=True,
    ),
    _Protection(
        r"listeners|listener\.security\.protocol\.map|(listener\.name\..+\.)?ssl\.client\.auth",
        secured_listener_count,
        "clients would get in without a login",
        guards_access=True,
    ),
)


def protecting_settings(values: Values, named: Collection[str]) -> dict[str, str]:
    """Return the named settings that protect more than the defaults, for the directories to remember."""
    found: dict[str, str] = {}
    for protection in _PROTECTIONS:
        if protection.strength(values) > protection.strength(_NOTHING_SET):
            found |= protection.among({name: values[name][0] for name in named})
    return found


class LostProtection(NamedTuple):
    """Settings that are absent now.

    Attributes:
        former: their last values.
        waivers: the values in force. Setting them changes nothing, but counts as naming the settings.
    """

    former: dict[str, str]
    loss: str
    waivers: dict[str, str]


def lost_protections(
    remembered: Mapping[str, str], values: Values, named: Collection[str]
) -> Iterator[LostProtection]:
    """Yield the remembered settings that the user has not named, and that would protect more."""
    for protection in _PROTECTIONS:
        absent = {
            name: text
            for name, text in protection.among(remembered).items()
            if not any(synonym in named for synonym in _synonyms(name))
        }
        former, waivers = dict(absent), {}
        while absent and _would_protect(protection, absent, values):
            key = "listeners" if "listeners" in absent else _synonyms(next(iter(absent)))[0]
            waivers[key] = _text_in_force(key, values)
            absent = {name: text for name, text in absent.items() if name not in _synonyms(key)}
        if waivers:
            yield LostProtection(former, protection.loss, waivers)


def _would_protect(protection: _Protection, remembered: Mapping[str, str], values: Values) -> bool:
    try:
        return protection.is_raised_by(remembered, values)
    except ConfigError:
        return True  # the value is corrupt, but the name shows that it protected


def _text_in_force(name: str, values: Values) -> str:
    definition = broker_definition(name)
    assert definition is not None
    return value_text(_value(values, definition.name), definition.type) or ""


def loss_without(name: str, text: str, values: Values, *, is_temporary: bool) -> str | None:
    """Return what goes wrong if a setting is left out; None unless it protects more than `values`."""
    for protection in _PROTECTIONS:
        if re.fullmatch(protection.keys, name) and (protection.guards_access or not is_temporary):
            try:
                return protection.loss if protection.is_raised_by({name: text}, values) else None
            except ConfigError:
                return None  # no such value can have been meant for this setting
    return None
