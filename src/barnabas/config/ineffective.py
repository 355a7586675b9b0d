"""Stops startup if something that was set to protect would not work.

Each check refuses only where data would be lost or exposed. Elsewhere the setting gets a warning.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from barnabas.config.definitions import ConfigError, broker_definition
from barnabas.config.downgrades import has_login, open_listener_names
from barnabas.config.environment import PASSWORDS, Environment
from barnabas.config.policy import STANDARD_AUTHORIZER, intended_key
from barnabas.config.protections import (
    ALLOW_EVERYONE,
    ANY_TOPIC,
    AUTHORIZER,
    Protection,
    describe_losses,
    is_protecting,
    lost_protections,
    static_configs,
)
from barnabas.config.sources import ReadText, SettingsError, Values, from_file, texts_of
from barnabas.config.status import APPLIED

if TYPE_CHECKING:
    from barnabas.config.settings import Settings

_log = logging.getLogger(__name__)

_ZOOKEEPER_AUTHORIZERS: Final = (
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
)

_PLACEHOLDER: Final = r"\$\{[\w.-]+(:[^}]*)?\}|\$\([A-Z_][A-Z0-9_]*\)|\{\{ *[\w.]+ *\}\}"
"""Of a shell, of Kubernetes, or of a template. As only a part of a secret, it may be there by chance."""

_PROVIDER_REFERENCE: Final = r"\$\{[\w.-]+:[\w./:-]+\}"

HAS_PLACEHOLDER: Final = "has a placeholder that was not expanded, and anyone could log in with that text"

_PLAIN_PASSWORD: Final = r"""\buser_[^\s=]*\s*=\s*("(?:[^"\\]|\\.)*"|'[^']*'|\S+)"""


def _can_protect(key: str, text: str) -> bool:
    """Whether a setting takes part in a protection, and its value can be compared."""
    if not is_protecting(key):
        return False
    try:
        lost_protections(static_configs({}), static_configs({key: text}), ANY_TOPIC)
    except ConfigError:
        return False
    return True


def _lost_without(added: Mapping[str, str], settings: Settings) -> list[Protection]:
    """Return the protections that the settings would have with these values, and have not."""
    now = settings.static_values
    lost = lost_protections(static_configs(now), static_configs({**now, **added}), ANY_TOPIC)
    return [protection for protection in lost if protection.guards_access or not settings.is_temporary]


def check_mistaken_names(given: Values, settings: Settings) -> None:
    """Raise SettingsError if an unknown name was meant as a setting that would protect more."""
    for name, (text, source) in given.items():
        key = None if broker_definition(name) else intended_key(name)
        meant, advice = text, key
        if days := re.fullmatch(r"log\.retention\.days?=\s*([0-9]{1,7})\s*", f"{name}={text}"):
            key, meant = "log.retention.hours", str(24 * int(days[1]))  # no setting counts in days
            advice = f"{key}={meant}"
        if key and _can_protect(key, meant) and (lost := _lost_without({key: meant}, settings)):
            now = settings.static_values
            price = lost_protections(static_configs(now | {key: meant}), static_configs(now), ANY_TOPIC)
            raise SettingsError(
                f"{source.text}: {name!r} is not a broker config, so {describe_losses(lost)}; "
                f"set {advice} instead, or remove it"
                + (f". With {key}, {describe_losses(price)}" if price else "")
            )


def check_left_out_files(
    paths: Iterable[str], read_text: ReadText, stronger: Collection[str], settings: Settings
) -> None:
    """Raise SettingsError if a mounted file that is not read would protect more than settings and defaults.

    Args:
        stronger: the keys of variables and overrides, which would win over the file anyway.
    """
    for path in paths:
        texts = texts_of(from_file(path, read_text))
        if "advertised.listeners" in texts and "advertised.listeners" not in stronger:
            texts.setdefault("listeners", texts["advertised.listeners"])  # as the image derives them
        added = {key: text for key, text in texts.items() if key not in stronger and _can_protect(key, text)}
        lost = _lost_without(added, settings)
        if lost:  # an unused copy of Kafka's sample file keeps no more than the defaults
            chosen = lost_protections(
                static_configs({}), static_configs(settings.static_values | added), ANY_TOPIC
            )
            lost = [protection for protection in lost if protection.guards_access or protection in chosen]
        if lost:
            raise SettingsError(
                f"{path} is mounted, but another file is read instead, so {describe_losses(lost)}. To read "
                f"it, make `serve {path}` the container's command. Otherwise remove it"
            )


def is_placeholder(secret: str) -> bool:
    """Whether a secret, which may be in quotes, is a text that something should have replaced."""
    return bool(re.fullmatch(_PLACEHOLDER, secret.strip("\"'; ")) or re.search(_PROVIDER_REFERENCE, secret))


def check_placeholders(settings: Settings) -> None:
    """Raise SettingsError if a placeholder would let in whoever has seen or guessed it.

    A placeholder in another secret, such as a key store's password, fails by itself.
    """
    secrets = [(PASSWORDS, password) for password in settings.client_passwords.values()]
    values = settings.values
    for name, status in settings.statuses().items():
        text, source = values[name]
        if status == APPLIED and name.endswith("sasl.jaas.config"):
            secrets += [(f"{source.text}: {name}", found) for found in re.findall(_PLAIN_PASSWORD, text)]
        elif name == "delegation.token.secret.key":
            secrets.append((f"{source.text}: {name}", text))
    for where, secret in secrets:
        if is_placeholder(secret):
            remedy = "" if where == PASSWORDS else "declare its provider in config.providers, or "
            raise SettingsError(f"{where} {HAS_PLACEHOLDER}; {remedy}write the secret itself")


def replace_zookeeper_authorizer(values: Values) -> None:
    """Use StandardAuthorizer for ZooKeeper's. Raise SettingsError if only ACLs there kept users apart."""
    texts = texts_of(values)
    if texts.get(AUTHORIZER, "").strip() not in _ZOOKEEPER_AUTHORIZERS:
        return
    source = values[AUTHORIZER][1]
    if _allows_everyone(texts) and has_login(texts):
        raise SettingsError(
            f"{source.text}: the ACLs in ZooKeeper are not read, so with {ALLOW_EVERYONE}=true every user "
            f"could do everything. Set {AUTHORIZER}={STANDARD_AUTHORIZER}, and create the ACLs again"
        )
    _log.warning("%s: using StandardAuthorizer; the ACLs in ZooKeeper are not read", source.text)
    values[AUTHORIZER] = (STANDARD_AUTHORIZER, source)


def _allows_everyone(texts: Mapping[str, str]) -> bool:
    return texts.get(ALLOW_EVERYONE, "").strip().lower() == "true"


def check_authorizer(settings: Settings) -> None:
    """Raise SettingsError if users log in and are meant to have different rights, but have not."""
    texts = settings.static_values
    if settings.text(AUTHORIZER) or _allows_everyone(texts) or not has_login(texts):
        return
    for name in ("super.users", ALLOW_EVERYONE):
        if settings.is_set(name) and settings.text(name):
            raise SettingsError(
                f"{settings.source(name).text}: {name} has no effect without an authorizer, so every user "
                f"could do everything, such as replace another's password. Set {AUTHORIZER}="
                f"{STANDARD_AUTHORIZER} and give the other users ACLs, or remove {name}"
            )


def check_client_users(environment: Environment, settings: Settings) -> None:
    """Raise SettingsError if Bitnami's variables list users, but no listener asks anyone to log in."""
    variable = environment.unused_users_variable()
    if not variable or any(one.security_protocol.has_sasl for one in settings.listeners):
        return
    if names := open_listener_names(settings.static_values):
        key = "listener.security.protocol.map"
        where = (
            settings.source(key).text if settings.is_set(key) else "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP"
        )
        raise SettingsError(
            f"{variable} is set, but no listener uses SASL, so clients would get in without a login. Put "
            f"{names[0]}:SASL_PLAINTEXT into the protocol map in {where}, or remove the users and passwords"
        )
