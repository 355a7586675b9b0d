"""Decides whether a static or dynamic config is applied, warned about or refused.

Apache Kafka ignores what it does not understand. This broker warns instead, and refuses only where ignoring
a key could admit clients or lose data that the user meant to protect.
"""

import re
from collections import defaultdict
from collections.abc import Mapping
from typing import Final

from barnabas.config.definitions import BROKER, LISTENER_PREFIX, broker_definition
from barnabas.config.listeners import client_protocols, listener_names, protocol_map
from barnabas.config.providers import provider_keys
from barnabas.config.status import (
    APPLIED,
    NO_SASL,
    NOT_IMPLEMENTED,
    ON_CONTROLLER,
    SINGLE_NODE,
    Effect,
    Status,
)
from barnabas.config.topic_table import TOPIC_SYNONYMS
from barnabas.config.value_types import ConfigDefinition

RECOVERY_PREFIX: Final = "barnabas.recovery."
"""The prefix of the dynamic configs that store recovery decisions after data loss."""

_REPLACED: Final = {
    "host.name": "listeners",
    "port": "listeners",
    "advertised.host.name": "advertised.listeners",
    "advertised.port": "advertised.listeners",
    "security.protocol": "listener.security.protocol.map",
    "log.message.timestamp.difference.max.ms": "log.message.timestamp.before.max.ms and .after.max.ms",
} | {name: synonyms[0][0] for name, synonyms in TOPIC_SYNONYMS.items()}
"""Removed, client and topic keys that turn up in broker files -> what to set instead."""

_PROTECTIVE: Final = (
    r"listeners|listener\.security\..*|ssl\.client\.auth|authorizer\..*|.*\.policy\.class\.name"
    r"|(metadata\.)?log\.dirs?|log\.retention\.(ms|minutes|hours)|log\.cleanup\.policy|log\.flush\.interval\..*"
)
"""A misspelling of these keys is refused: their default admits everyone, or could lose or misplace data."""

_TLS_RESTRICTION: Final = r"ssl\.(client\.auth|truststore|enabled\.protocols|cipher\.suites)"
_SASL_KEY: Final = r"sasl\.|connections\.max\.reauth|connection\.failed\.auth|java\.security"
_MECHANISM_SUFFIX: Final = r"\.(plain|scram-sha-\d+|oauthbearer|gssapi)$"
_NO_RESTRICTION: Final = {
    "ssl.engine.factory.class": r"org\.apache\.kafka\.common\.security\.ssl\.DefaultSslEngineFactory",
}
STANDARD_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
_CONTROLLER_KEYS: Final = (
    "broker.session.timeout.ms", "auto.leader.rebalance.enable", "leader.imbalance.check.interval.seconds",
    "unclean.leader.election.enable", "unclean.leader.election.interval.ms",
)  # fmt: skip
_UNKNOWN: Final = "not a broker config"
_NAME_CHARS_MAX: Final = 100
_TLS_KEY: Final = r"(?i)(kafka.)?(ssl\.|tls\.|listener.*ssl|.*client.auth$)"
_JAAS_KEY: Final = "sasl.jaas.config"


def nearest_key(name: str) -> str | None:
    """Return the broker key of which `name` looks like a misspelling, if any."""
    if name in _REPLACED or name.startswith(("zookeeper.", "confluent.")) or len(name) > _NAME_CHARS_MAX:
        return None
    from difflib import get_close_matches  # noqa: PLC0415 - slow to import

    spelled = re.sub("[_-]", ".", name.lower()).removeprefix("kafka.").removeprefix("cfg.")
    return next(iter(get_close_matches(spelled, BROKER.names(), n=1, cutoff=0.85)), None)


def intended_key(name: str) -> str | None:
    """Return the broker key that an unknown name stands for: it is misspelled, or is a topic config."""
    return _REPLACED[name] if name in TOPIC_SYNONYMS else nearest_key(name)


def is_meant_as_key(name: str) -> bool:
    """Whether a name is or resembles a broker key. Only then is it safe to print: others may be secrets."""
    return bool(
        name in BROKER
        or name in _REPLACED
        or name.startswith((LISTENER_PREFIX, "config.providers.", "zookeeper.", "confluent."))
        or re.match(_TLS_KEY, name)
        or nearest_key(name)
    )


def unknown_reason(name: str) -> str:
    """Return why a name that is not a broker key does nothing, with a hint if there is one."""
    if name.startswith("zookeeper."):
        return "ZooKeeper is not used"
    if name.startswith("confluent."):
        return "specific to Confluent Platform"
    if name == "cleanup.policy":  # no advice to set it, which could cost every topic its history
        return f"{_UNKNOWN}; set it on a topic, since {_REPLACED[name]} would apply to all"
    if name in _REPLACED:
        return f"{_UNKNOWN}; set {_REPLACED[name]}"
    near = nearest_key(name)
    return f"{_UNKNOWN}; is it {near}?" if near else _UNKNOWN


def value_status(definition: ConfigDefinition, text: str) -> Status:
    """Return the key's status, except that a refused key with an empty or default value is only ignored."""
    if definition.status.effect is Effect.REFUSED and (
        text.strip().lower() in ("", (definition.default_text or "").lower())
        or re.fullmatch(_NO_RESTRICTION.get(definition.name, ""), text.strip())
    ):
        return NOT_IMPLEMENTED
    return definition.status


def describe_ignored(statuses: Mapping[str, Status]) -> str:
    """Return the keys that are not applied as one line, grouped by reason; empty if there are none."""
    by_reason = defaultdict(list)
    for name, status in statuses.items():
        if status != APPLIED:
            by_reason[status.reason].append(name if name.isprintable() else repr(name))
    return "; ".join(f"{', '.join(names)} ({reason})" for reason, names in by_reason.items())


class BrokerPolicy:
    """Decides whether each broker config is applied, ignored with a warning, or refused.

    Args:
        static: the static settings, which define the listeners and config providers.
    """

    def __init__(self, static: Mapping[str, str]) -> None:
        self._is_clustered = static.get("process.roles", "").strip() == "broker"
        protocols = client_protocols(static)
        controllers = listener_names(static.get("controller.listener.names", ""))
        if self._is_clustered and controllers:  # its settings secure the connections to the controllers
            protocols[controllers[0]] = protocol_map(static)[controllers[0]]
        self._controllers = {name.lower() for name in controllers if name not in protocols}
        self._clients = {name.lower() for name in protocols}
        self._tls = {name.lower() for name, protocol in protocols.items() if protocol and protocol.has_tls}
        self._sasl = {name.lower() for name, protocol in protocols.items() if protocol and protocol.has_sasl}
        self._is_controller = static.get("process.roles", "").strip() == "controller"
        self._has_jaas_file = bool(static.get("java.security.auth.login.config", "").strip())
        self._provider_keys = provider_keys(static)
        self._has_authorizer = bool(static.get("authorizer.class.name", "").strip())

    def status(self, name: str, text: str) -> Status:
        """Return whether a static setting is applied, ignored or refused, and why."""
        if name in self._provider_keys or (self._is_controller and name in _CONTROLLER_KEYS):
            return APPLIED
        if name == "authorizer.class.name" and text.strip() not in ("", STANDARD_AUTHORIZER):
            return Status(Effect.REFUSED, f"this class is not supported; use {STANDARD_AUTHORIZER}")
        if name in ("super.users", "allow.everyone.if.no.acl.found") and not self._has_authorizer:
            return Status(Effect.NONE, "authorizer.class.name is not set, so every client is allowed")
        is_shared_module = name.endswith(_JAAS_KEY) and not re.search(
            _MECHANISM_SUFFIX, name.removesuffix(f".{_JAAS_KEY}")
        )
        if is_shared_module and self._has_jaas_file and self._sasl:
            return Status(Effect.NONE, "the JAAS file is used; prefix it with listener.name.NAME.MECHANISM.")
        if name in BROKER or name.startswith(LISTENER_PREFIX):
            return self._known_status(name, text)
        guards = re.fullmatch(_PROTECTIVE, nearest_key(name) or "") or self._looks_like_tls(name)
        return Status(Effect.REFUSED if guards else Effect.NONE, unknown_reason(name))

    def dynamic_status(self, name: str, text: str) -> Status:
        """Return whether a dynamic config is applied, ignored or refused, and why.

        It does not look for misspellings, because it runs on the event loop.
        """
        if self._is_clustered and name.startswith(RECOVERY_PREFIX):
            return APPLIED
        if name not in BROKER and not name.startswith(LISTENER_PREFIX):
            return Status(Effect.REFUSED if self._looks_like_tls(name) else Effect.NONE, _UNKNOWN)
        status, definition = self._known_status(name, text), broker_definition(name)
        if self._is_clustered and status == ON_CONTROLLER:
            return APPLIED  # dynamic configs reach the controllers too
        if status == APPLIED and definition and (not definition.dynamic or "startup" in definition.flags):
            return Status(Effect.NONE, "only the static value is used")
        return status

    def _looks_like_tls(self, name: str) -> bool:
        return bool(self._tls and re.match(_TLS_KEY, name))

    def _known_status(self, name: str, text: str) -> Status:
        if name not in BROKER:
            return self._listener_status(name, text)
        if name.startswith("ssl.") and not name.endswith(".class") and not self._tls:
            return Status(Effect.NONE, "no listener uses TLS, so clients are not authenticated")
        if name == "ssl.client.auth" and self._tls <= self._sasl:
            return Status(Effect.NONE, "a SASL_SSL listener needs listener.name.NAME.ssl.client.auth")
        if re.match(_SASL_KEY, name) and not self._sasl:
            return NO_SASL
        if self._is_clustered and (name.startswith("metadata.") or name == "partition.max.count"):
            return ON_CONTROLLER
        return self.for_this_node(value_status(BROKER.definition(name), text))

    def for_this_node(self, status: Status) -> Status:
        """Return `status`, changed to APPLIED on a clustered broker if the key only applies in a cluster."""
        return APPLIED if self._is_clustered and status == SINGLE_NODE else status

    def _listener_status(self, name: str, text: str) -> Status:
        definition = broker_definition(name)
        rest = name.removeprefix(LISTENER_PREFIX)
        if definition is None:
            listener = rest.partition(".")[0]
            harmless = listener in self._controllers | (self._clients - self._tls) or ".confluent." in rest
            return Status(Effect.REFUSED if self._tls and not harmless else Effect.NONE, _UNKNOWN)
        listener = rest.removesuffix(f".{definition.name}")
        if listener in self._controllers:
            return Status(Effect.NONE, "the controller listener is not opened")
        if re.match(_SASL_KEY, definition.name):
            listener = re.sub(_MECHANISM_SUFFIX, "", listener)
            if listener not in self._sasl:
                return Status(Effect.NONE, "names no SASL listener") if self._sasl else NO_SASL
        restricts = re.match(_TLS_RESTRICTION, definition.name) and text.strip() not in ("", "none")
        if listener not in self._clients:
            effect = Effect.REFUSED if restricts and self._tls else Effect.NONE
            return Status(effect, f"names none of the listeners: {', '.join(sorted(self._clients))}")
        if definition.name.startswith("ssl.") and listener not in self._tls:
            effect = Effect.REFUSED if restricts and definition.name == "ssl.client.auth" else Effect.NONE
            return Status(effect, "this listener does not use TLS")
        if definition.status == APPLIED and "listener" not in definition.flags:
            return Status(Effect.NONE, "cannot be set per listener")
        return self.for_this_node(value_status(definition, text))
