"""The protecting settings of a broker's last run: their stored form, and what a startup may change.

A startup may protect less only through a value that is new since the last run and not empty. An accident
produces neither: a missing file or variable uncovers a default, an empty value, or a line that was there
before and overridden. So the overridden values are stored too.

The stored form has a checksum line, a KEY=VALUE line for each setting in force, and a `given KEY=VALUE` line
for each value of the user's. Release 0.15.0 wrote only the second kind, and reads nothing else.
"""

import re
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from barnabas.config.definitions import BROKER, BrokerConfigs, ConfigError
from barnabas.config.downgrades import has_login
from barnabas.config.policy import STANDARD_AUTHORIZER
from barnabas.config.protections import (
    ALLOW_EVERYONE,
    ANY_TOPIC,
    AUTHORIZER,
    DROP_KEY,
    LOGIN_KEYS,
    Protection,
    TopicConfigs,
    is_protecting,
    lost_protections,
    static_configs,
    synonyms,
)
from barnabas.config.settings import SHIPPED, Settings

_GIVEN: Final = "given "
_CONTROLLERS: Final = "controller.listener.names"
_ADVERTISED: Final = "advertised.listeners"


@dataclass(frozen=True, slots=True, kw_only=True)
class RunSettings:
    """The static settings of one run that decide what is kept, and who gets in.

    Attributes:
        in_force: after defaults, options and precedence.
        given: each value that a file, a variable or an override has for a key, the strongest last.
        is_complete: False for a file of 0.15.0, where `given` and unprotecting settings had to be assumed.
    """

    in_force: Mapping[str, str]
    given: Mapping[str, Sequence[str]]
    is_complete: bool = True

    @classmethod
    def of(cls, settings: Settings) -> RunSettings:
        def is_stored(key: str) -> bool:
            return key.isprintable() and is_protecting(key)

        in_force = {key: _plain(text) for key, text in settings.static_values.items() if is_stored(key)}
        if dropped := settings.strings(DROP_KEY):
            in_force[DROP_KEY] = ",".join(dropped)
        return cls(
            in_force=in_force,
            given={key: list(map(_plain, texts)) for key, texts in settings.given.items() if is_stored(key)},
        )

    @property
    def dropped(self) -> set[str]:
        """The names that `--drop-protection` has."""
        return set(filter(None, self.in_force.get(DROP_KEY, "").split(",")))

    def encode(self) -> bytes:
        lines = [f"{key}={text}\n" for key, text in sorted(self.in_force.items())]
        lines += [f"{_GIVEN}{key}={text}\n" for key, texts in sorted(self.given.items()) for text in texts]
        body = "".join(lines).encode()
        return _checksum_line(body) + b"\n" + body

    def lost_by(self, now: RunSettings, dynamic: BrokerConfigs, topics: TopicConfigs) -> list[Protection]:
        """Return the protections of this run that `now` lacks, beyond what its new values ask for.

        Args:
            dynamic: its dynamic configs apply to both runs, because whoever changed them has decided so.
        """
        if now.in_force == self.in_force:
            return []
        present = replace(dynamic, static=now.in_force)
        lost = lost_protections(present, replace(dynamic, static=self.in_force), topics)
        if not lost:
            return []
        unasked = lost_protections(present, replace(dynamic, static=self._with_new_values(now)), topics)
        return [protection for protection in lost if protection in unasked]

    def _with_new_values(self, now: RunSettings) -> dict[str, str]:
        decided = dict(self.in_force)
        for key, texts in now.given.items():
            strongest = next(name for name in synonyms(key) if name in now.given)
            if key != strongest or not texts[-1] or texts[-1] in self.given.get(key, ()):
                continue
            if key == _ADVERTISED and "listeners" not in now.given:
                decided["listeners"] = now.in_force["listeners"]  # they may be derived from it
            elif key in now.in_force:
                decided = {name: text for name, text in decided.items() if name not in synonyms(key)}
                decided[key] = now.in_force[key]
        return decided


def decode_run(content: bytes, now: RunSettings) -> RunSettings | None:
    """Return the settings in a file, or None if it is corrupt.

    Args:
        now: the present settings, which stand in for what a file of 0.15.0 does not say.
    """
    first, _, body = content.partition(b"\n")
    if first != _checksum_line(body):
        return _decode_without_checksum(content, now)
    in_force: dict[str, str] = {}
    given: dict[str, list[str]] = {}
    for line in body.decode(errors="replace").splitlines():
        key, _, text = line.partition("=")
        if key.startswith(_GIVEN):
            given.setdefault(key.removeprefix(_GIVEN), []).append(text)
        else:
            in_force[key] = text
    return RunSettings(in_force=in_force, given=given)


def _decode_without_checksum(content: bytes, now: RunSettings) -> RunSettings | None:
    """Read a file of 0.15.0. It lists only what protects more than the defaults, so all else is corrupt."""
    text = content.decode(errors="replace")
    if not (re.fullmatch(r"([^\s=]+=[^\s=\ufffd]*\n)*", text) and text.replace("\n", "").isprintable()):
        return None
    stored = dict(re.findall(r"(.+)=(.*)", text))
    in_force, given = dict(now.in_force), dict(now.given)
    for key in stored:
        is_login = bool(re.fullmatch(LOGIN_KEYS, key))
        names = synonyms(key)
        if is_login:
            names = [name for name in {*stored, *in_force} - {_CONTROLLERS} if re.fullmatch(LOGIN_KEYS, name)]
        group = {name: stored[name] for name in names if name in stored}
        if is_login:
            group.setdefault("listeners", SHIPPED["listeners"])
        if not _protects(key, group):
            return None
        in_force = {name: in_force[name] for name in in_force if name not in names} | group
        # Any present value of a stored key may have been there, overridden. The other keys were not set.
        given = {name: given[name] for name in given if name not in names or name in (*stored, _ADVERTISED)}
    in_force.pop(DROP_KEY, None)
    given = {key: [*given.get(key, ()), text] for key, text in stored.items()} | given
    return RunSettings(in_force=in_force, given=given, is_complete=False)


def _protects(key: str, group: Mapping[str, str]) -> bool:
    if not is_protecting(key) or key in (ALLOW_EVERYONE, _CONTROLLERS, _ADVERTISED):
        return False
    if "listeners" in group:
        return has_login(group)
    if key == AUTHORIZER:
        return group[key] == STANDARD_AUTHORIZER
    try:
        BROKER.parse(key, group[key])
        return bool(lost_protections(static_configs({}), static_configs(group), ANY_TOPIC))
    except ConfigError:
        return False


def _checksum_line(body: bytes) -> bytes:
    return b"crc32=%08x" % zlib.crc32(body)


def _plain(text: str) -> str:
    """Return a value as it reads back from its line."""
    return "".join(text.split()).encode(errors="replace").decode()
