"""The broker's configuration: server.properties files, KAFKA_* variables and overrides in one table.

Later sources win: defaults, files in order, environment, overrides. Each value remembers its source, so that
the effective configuration can be printed. broker_table.py defines the keys, and policy.py decides what
happens to one that is not applied.
"""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from barnabas.config import derived, image, ineffective
from barnabas.config.broker_checks import connections_per_ip, static_problems, usable_configs
from barnabas.config.cluster import check_cluster
from barnabas.config.definitions import (
    BROKER,
    GROUP,
    KEEPS_RECORDS,
    LISTENER_PREFIX,
    TOPIC,
    BrokerConfigs,
    ConfigError,
    broker_definition,
    group_limit_names,
    is_secret,
    without_url_logins,
)
from barnabas.config.downgrades import downgrade_warnings
from barnabas.config.environment import Environment, sasl_defaults
from barnabas.config.image_volumes import ListDir, Volumes
from barnabas.config.listeners import (
    ListenerAddress,
    ListenersError,
    SecurityProtocol,
    check_advertised,
    client_protocols,
    parse_listeners,
    protocol_map,
)
from barnabas.config.policy import BrokerPolicy, describe_ignored, is_meant_as_key, nearest_key
from barnabas.config.sources import (
    BUILT_IN,
    OVERRIDE,
    SettingsError,
    SettingSource,
    Values,
    from_file,
    from_overrides,
    read_text_file,
    texts_of,
)
from barnabas.config.status import Effect, Status
from barnabas.config.syncing import FLUSH_MESSAGES, choose_flush_messages
from barnabas.config.tiered_checks import store_problem
from barnabas.config.value_types import ConfigValue, value_text

if TYPE_CHECKING:
    from barnabas.protocol.releases import KafkaRelease

_log = logging.getLogger(__name__)

SHIPPED: Final[Mapping[str, str]] = {
    "process.roles": "broker,controller",
    "node.id": "1",
    "controller.listener.names": "CONTROLLER",
    "listeners": "PLAINTEXT://localhost:9092",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    FLUSH_MESSAGES: "1",
}
"""The built-in settings: a single combined node, as in Kafka's own config/server.properties, that syncs."""

IN_MEMORY_PLUGIN: Final = "org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin"
_ASSIGNORS: Final = ("uniform", "range")
"""The consumer group assignors, as named in coordinator/assignors/assignor.py."""

_CODEC_MAX: Final = 4
"""The highest codec id (none, gzip, snappy, lz4, zstd), repeated here to avoid importing the codecs."""

_SOCKET_BUFFERS: Final = ("socket.send.buffer.bytes", "socket.receive.buffer.bytes")

DEFAULT: Final = SettingSource("default")
_DYNAMIC_DEFAULT: Final = SettingSource("dynamic, for all brokers")
_DYNAMIC: Final = SettingSource("dynamic, for this broker")


class SettingEntry(NamedTuple):
    """One effective setting, for printing; the value of a secret is None."""

    name: str
    value: str | None
    source: str


class Settings:
    """The broker's effective settings. Getters take Kafka's key and fall back to its default."""

    __slots__ = (
        "_data_dir",
        "_parsed",
        "_set",
        "accepts_unsigned_tokens",
        "client_passwords",
        "cluster_id",
        "given",
        "is_image",
        "is_temporary",
        "provided",
        "system_properties",
    )

    def __init__(
        self,
        values: Mapping[str, tuple[str, SettingSource]],
        *,
        data_dir: str | None = None,
        cluster_id: str | None = None,
        provided: frozenset[str] = frozenset(),
        system_properties: Mapping[str, str] | None = None,
        client_passwords: Mapping[str, str] | None = None,
        is_image: bool = False,
        is_temporary: bool = False,
        given: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        """Store settings, which are parsed on first use.

        Args:
            values: key -> text and source; texts are well-formed (see `load_settings`).
            data_dir: the only log directory, as a literal path.
            cluster_id: to format empty log directories with.
            provided: keys whose value came from a config provider.
            system_properties: Java's `-D` options, which may hold secrets.
            client_passwords: user -> password, from KAFKA_CLIENT_USERS.
            is_image: whether the broker runs in the container image.
            is_temporary: whether the data is discarded at the end.
            given: for each protecting key, the user's values in rising precedence.
        """
        self.is_image = is_image
        self.is_temporary = is_temporary
        self.given = given or {}
        self.accepts_unsigned_tokens = False
        """Set only by a test broker. No config key sets it, because such a token proves nothing."""
        self.client_passwords = client_passwords or {}
        self.system_properties = system_properties or {}
        self._data_dir = data_dir
        self.cluster_id = cluster_id
        self.provided = provided
        self._set = dict(values)
        self._parsed: dict[str, ConfigValue] = {}

    def value(self, name: str) -> ConfigValue:
        """Return the value of a key, parsed; its default when it is not set."""
        if name in self._parsed:
            return self._parsed[name]
        definition = BROKER.definition(name)
        given = self._set.get(name)
        parsed = self._parsed[name] = definition.default if given is None else definition.parse(given[0])
        return parsed

    def integer(self, name: str) -> int:
        value = self.value(name)
        assert isinstance(value, int), f"{name} is no integer"
        return value

    def optional_integer(self, name: str) -> int | None:
        return None if self.value(name) is None else self.integer(name)

    def number(self, name: str) -> float:
        value = self.value(name)
        assert isinstance(value, float), f"{name} is no number"
        return value

    def boolean(self, name: str) -> bool:
        value = self.value(name)
        assert isinstance(value, bool), f"{name} is no boolean"
        return value

    def text(self, name: str) -> str | None:
        """Return a STRING config's value; None if it is unset and has no default."""
        value = self.value(name)
        assert value is None or isinstance(value, str), f"{name} is no string"
        return value

    def strings(self, name: str) -> list[str]:
        """Return a LIST config's value; empty if it is null."""
        value = self.value(name)
        assert value is None or isinstance(value, (list, tuple)), f"{name} is no list"
        return [str(item) for item in value or ()]

    def is_set(self, name: str) -> bool:
        """Whether any source sets a key, including the built-in settings."""
        return name in self._set

    def source(self, name: str) -> SettingSource:
        return self._set[name][1] if name in self._set else DEFAULT

    @property
    def values(self) -> Values:
        return dict(self._set)

    @property
    def static_values(self) -> dict[str, str]:
        """The raw static values, which DescribeConfigs reports as STATIC_BROKER_CONFIG."""
        values = texts_of(self._set)
        # The old name of node.id, which tools still look for; Apache Kafka keeps the two equal, too.
        values["broker.id"] = values["node.id"]
        return values

    def with_dynamic(self, cluster: Mapping[str, str], broker: Mapping[str, str]) -> Settings:
        """Return the settings with the cluster-wide and then the per-broker dynamic configs applied.

        Malformed and harmful values, which another broker may have stored, are ignored.
        """
        values = dict(self._set)
        usable = usable_configs(BrokerConfigs(broker=broker, cluster=cluster, static=texts_of(values)))[0]
        for given, source in ((usable.cluster, _DYNAMIC_DEFAULT), (usable.broker, _DYNAMIC)):
            for name, text in given.items():
                definition = broker_definition(name)
                if definition is None or not definition.dynamic:
                    continue
                try:
                    definition.parse(text)
                except ConfigError as error:
                    if name in KEEPS_RECORDS:
                        _log.warning("keeping all records, because a dynamic config is malformed: %s", error)
                    else:
                        _log.warning("ignoring a dynamic config: %s", error)
                    continue
                values[name] = (text, source)
        return Settings(
            values,
            data_dir=self._data_dir,
            cluster_id=self.cluster_id,
            provided=self.provided,
            system_properties=self.system_properties,
            client_passwords=self.client_passwords,
            is_image=self.is_image,
            is_temporary=self.is_temporary,
            given=self.given,
        )

    def for_listener(self, listener: str, name: str) -> ConfigValue:
        """Return the value of `listener.name.<listener>.<name>`, or None if it is not set."""
        given = self._set.get(f"{LISTENER_PREFIX}{listener.lower()}.{name}")
        return None if given is None else BROKER.parse(name, given[0])

    @property
    def node_id(self) -> int:
        return self.integer("node.id")

    @property
    def is_controller_only(self) -> bool:
        """Whether this node is the embedded controller of a test cluster."""
        return self.strings("process.roles") == ["controller"]

    @property
    def is_clustered(self) -> bool:
        """Whether this node is only a broker, in a cluster with separate controllers."""
        return self.strings("process.roles") == ["broker"]

    @property
    def is_strict(self) -> bool:
        return self.boolean("compatibility.strict")

    @property
    def expires_as_kafka(self) -> bool:
        """Whether records and committed offsets expire by their timestamps alone."""
        return self.is_temporary or self.is_strict

    @property
    def kafka_release(self) -> KafkaRelease | None:
        """The release of `compatibility.kafka.version`, or None. Raises ValueError for an unknown one."""
        if (text := self.text("compatibility.kafka.version")) is None:
            return None
        from barnabas.protocol.releases import find_release  # noqa: PLC0415 - rarely needed

        return find_release(text)

    @property
    def log_dirs(self) -> list[str]:
        """The --data-dir path, else `log.dirs`, else `log.dir`, without duplicates."""
        if self._data_dir is not None:
            return [self._data_dir]
        return list(dict.fromkeys(self.strings("log.dirs") or self.strings("log.dir")))

    @property
    def listeners(self) -> tuple[ListenerAddress, ...]:
        """The client listeners: all but those in `controller.listener.names`."""
        controllers = {name.upper() for name in self.strings("controller.listener.names")}
        return tuple(listener for listener in self._all_listeners() if listener.name not in controllers)

    @property
    def controller_listener(self) -> ListenerAddress | None:
        """The controller's listener when `listeners` names one."""
        controllers = {name.upper() for name in self.strings("controller.listener.names")}
        return next((found for found in self._all_listeners() if found.name in controllers), None)

    @property
    def advertised_listeners(self) -> tuple[ListenerAddress, ...]:
        """The advertised client listeners; empty if `advertised.listeners` is not set."""
        controllers = {name.upper() for name in self.strings("controller.listener.names")}
        advertised = parse_listeners(
            self.strings("advertised.listeners"), self._protocols(), shared_ports=True
        )
        return tuple(address for address in advertised if address.name not in controllers)

    @property
    def is_loopback_intended(self) -> bool:
        """Whether an advertised loopback address is for a published port, or has a remote one beside it."""
        if not self.is_set("advertised.listeners") or self._set["advertised.listeners"][1] == image.IMAGE:
            return False
        return self.is_image or not all(address.is_loopback for address in self.advertised_listeners)

    def _all_listeners(self) -> tuple[ListenerAddress, ...]:
        return parse_listeners(self.strings("listeners"), self._protocols())

    def _protocols(self) -> dict[str, SecurityProtocol]:
        return protocol_map(texts_of(self._set))

    def is_secret(self, name: str) -> bool:
        """Whether a value must not be printed: a password, a provider's value, or that of an unknown key."""
        return is_secret(name, self.provided)

    def statuses(self) -> dict[str, Status]:
        """Return, for each key that the user set, whether it is applied, ignored or refused."""
        policy = BrokerPolicy(texts_of(self._set))
        return {
            name: policy.status(name, text)
            for name, (text, source) in self._set.items()
            if source != BUILT_IN
        }

    def entries(self) -> Iterator[SettingEntry]:
        """Yield each key's effective value and source, sorted by name; internal keys only if they are set."""
        for name in sorted({*BROKER.names(), *self._set}):
            text, source = self._set.get(name, (None, DEFAULT))
            if text is None:
                definition = BROKER.definition(name)
                if definition.internal:
                    continue
                text = value_text(definition.default, definition.type)
            text = text and without_url_logins(text)
            yield SettingEntry(name=name, value=None if self.is_secret(name) else text, source=source.text)


def load_settings(
    *,
    files: Sequence[str] = (),
    environ: Mapping[str, str] | None = None,
    overrides: Iterable[str] = (),
    read_text: Callable[[str], str] | None = None,
    list_dir: ListDir = os.listdir,
    listen: str | None = None,
    container: tuple[str, int] | None = None,
    data_dir: tuple[str, SettingSource] | None = None,
    is_temporary: bool = False,
    no_sync: bool = False,
) -> Settings:
    """Read all sources, check every key and value, and log what has no effect.

    Args:
        files: server.properties files; later ones win.
        overrides: "key=value" strings, which have the highest precedence.
        read_text: returns a file's text; None reads the file system.
        list_dir: returns the names in a directory.
        listen: HOST:PORT to move the client listener to.
        container: the advertised host and the port of an additional listener on all interfaces.
        data_dir: a literal path and its source. It wins over all but overrides; if BUILT_IN, over nothing.
        is_temporary: the data is discarded at the end. It is not synced, it expires as in Apache Kafka, and a
            harmful value only warns.
        no_sync: Kafka's default for `log.flush.interval.messages`, whatever files and variables set.

    Raises:
        SettingsError: a file cannot be read, a value is invalid, or a key is refused.
    """
    environ, read_text = environ or {}, read_text or read_text_file
    values: Values = {name: (text, BUILT_IN) for name, text in SHIPPED.items()}
    environment = Environment(environ, read_text)
    left_out, volumes = list[str](), None
    if environment.is_image:
        files, left_out = image.settings_files(files, environment.mounted_config_dir(), read_text)
        own = data_dir[0] if data_dir and data_dir[1] == BUILT_IN else image.DATA_DIR
        volumes = Volumes(own, read_text, list_dir)
    from_files = [from_file(one, read_text, is_meant_as_key, is_literal=derived.holds_data) for one in files]
    overridden = from_overrides(overrides)
    stronger = [*environment.layers(), overridden]
    for source in (*from_files, *stronger):
        values |= source
    if "log.dirs" in overridden:
        data_dir = None
    elif data_dir is not None and data_dir[1] == BUILT_IN:
        data_dir = _default_data_dir(data_dir[0], values, volumes)
    if data_dir is not None:
        values.pop("log.dirs", None)
    provided = derived.resolve_values(values, environ, read_text)
    directory = None if data_dir is None else derived.set_data_dir(values, *data_dir)
    stronger_keys = {name for source in stronger for name in source}
    try:
        _set_listeners(values, listen, container, environment)
        tls_values, passwords = _set_security(values, environment, stronger_keys)
    except ListenersError as error:
        raise _listeners_error(error, provided) from None
    choose_flush_messages(values, no_sync=no_sync, is_temporary=is_temporary)
    _complete_values(values, provided, directory)
    settings = Settings(
        values,
        data_dir=directory,
        cluster_id=environment.cluster_id(),
        provided=provided,
        system_properties=texts_of(environment.system_properties),
        client_passwords=passwords,
        is_image=environment.is_image,
        is_temporary=is_temporary,
        given=derived.given_texts([*from_files, tls_values, *stronger], texts_of(values), environ, read_text),
    )
    if volumes is not None:
        volumes.check_used(settings.log_dirs, settings.text("metadata.log.dir"), is_temporary=is_temporary)
        image.warn_unused_mounts(volumes.mounts, read_text)
    environment.warn_unused()
    _check_listeners(settings, provided)
    for warning in downgrade_warnings([*from_files, *stronger], values):
        _log.warning("%s", warning)
    ineffective.check_left_out_files(left_out, read_text, stronger_keys, settings)
    _check_settings(settings, environment)
    return settings


def _complete_values(values: Values, provided: frozenset[str], data_dir: str | None) -> None:
    """Replace Java's class names, check each value, and add those that follow from others."""
    _name_assignors(values)
    ineffective.replace_zookeeper_authorizer(values)
    _check_values(values, provided)
    _raise_internal_segment_bytes(values)
    draft = Settings(values, data_dir=data_dir)
    _adjust_defaults(values, draft)
    derived.derive_node_id(
        values, draft.integer("broker.id"), draft.text("metadata.log.dir") or draft.log_dirs[0]
    )


def _check_settings(settings: Settings, environment: Environment) -> None:
    _check_supported(settings)
    _check_groups(settings)
    _check_release(settings)
    _check_statuses(settings.statuses(), settings.values)
    ineffective.check_mistaken_names(environment.unknown_values() | settings.values, settings)
    ineffective.check_placeholders(settings)
    ineffective.check_client_users(environment, settings)
    ineffective.check_authorizer(settings)
    _check_problems(settings)


def _default_data_dir(path: str, values: Values, volumes: Volumes | None) -> tuple[str, SettingSource] | None:
    if values.keys() & {"log.dirs", "log.dir"}:
        return None
    return path if volumes is None else volumes.default_log_dir(), BUILT_IN


def _check_problems(settings: Settings) -> None:
    harmful = list(static_problems(settings.static_values, only_harmful=True))
    if harmful and not settings.is_temporary:
        raise SettingsError("; ".join(harmful))
    for problem in dict.fromkeys(static_problems(settings.static_values)):
        _log.warning("check the configuration: %s", problem)
    _warn_of_replication_factors(settings)


def _warn_of_replication_factors(settings: Settings) -> None:
    for name in ("default", "offsets.topic", "transaction.state.log"):
        if (
            settings.integer(key := f"{name}.replication.factor") > 1
            and len(settings.strings("process.roles")) > 1
        ):
            _log.warning("%s is above 1: a single node cannot create the topics that use it", key)


def _set_listeners(
    values: Values, listen: str | None, container: tuple[str, int] | None, environment: Environment
) -> None:
    if environment.is_image and listen is None:
        image.bind_legacy_port(values, environment)
        image.default_listeners(values)
    derived.derive_listeners(values)
    if listen is not None:
        derived.move_listener(values, listen)
    if environment.is_image:
        image.advertise_legacy_address(values, environment)
        image.default_advertised_listeners(values)
    if container is not None:
        derived.add_container_listener(values, *container)


def _set_security(
    values: Values, environment: Environment, stronger: set[str]
) -> tuple[Values, dict[str, str]]:
    """Apply the images' own TLS and SASL variables, except to `stronger` keys.

    Returns:
        What the TLS variables set, and user -> password.
    """
    protocols = client_protocols(texts_of(values))
    defaults: Values = {}
    tls_values: Values = {}
    if tls := [name for name, protocol in protocols.items() if protocol and protocol.has_tls]:
        tls_values = environment.tls_values(tls)
        values |= {name: given for name, given in tls_values.items() if name not in stronger}
        defaults |= environment.tls_defaults(values)
    sasl = [name for name, protocol in protocols.items() if protocol and protocol.has_sasl]
    passwords = environment.client_passwords() if sasl else {}
    if passwords:
        defaults |= sasl_defaults(passwords, sasl, values)
    for name, default in defaults.items():
        values.setdefault(name, default)
    return tls_values, passwords


def _adjust_defaults(values: Values, draft: Settings) -> None:
    if draft.is_strict:
        values.setdefault("connections.parked.fetch", ("mute", BUILT_IN))
        if values["group.initial.rebalance.delay.ms"][1] == BUILT_IN:
            del values["group.initial.rebalance.delay.ms"]
    if draft.is_clustered:
        for name in SHIPPED:
            if name.endswith(("replication.factor", "min.isr")) and values[name][1] == BUILT_IN:
                del values[name]  # Apache Kafka's defaults replicate the internal topics


def _raise_internal_segment_bytes(values: Values) -> None:
    """Raise a segment size with which an internal topic could not be created. Kafka 3 allowed any."""
    for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
        if given := values.get(key := f"{topic}.segment.bytes"):
            valid = TOPIC.definition("segment.bytes").nearest(given[0])
            if valid != BROKER.parse(key, given[0]):
                _log.warning("%s is below the minimum segment size; using %s", key, valid)
                values[key] = (str(valid), given[1])


def _name_assignors(values: Values) -> None:
    pattern = r"org\.apache\.kafka\.coordinator\.group\.(?:streams\.)?assignor\.(\w+?)(?:Task)?Assignor"
    for key in ("group.consumer.assignors", "group.streams.assignors"):
        if given := values.get(key):
            values[key] = (re.sub(pattern, lambda m: m[1].lower(), given[0]), given[1])


def _check_values(values: Values, provided: frozenset[str]) -> None:
    for name, (text, source) in values.items():
        definition = broker_definition(name)
        if definition is None:
            continue
        if "\0" in text:
            raise SettingsError(f"{source.text}: {name} contains a NUL character")
        try:
            value = definition.parse(text)
            if name == "max.connections.per.ip.overrides":
                connections_per_ip(text)
            if name == "broker.id" and value != -1:
                BROKER.parse("node.id", text)
            if name in _SOCKET_BUFFERS and isinstance(value, int) and (value == 0 or value < -1):
                raise ValueError(f"{name} must be at least 1, or -1 for the system's size")
        except (ConfigError, ValueError) as error:
            why = f"the config provider's value is not valid for {name}" if name in provided else error
            raise SettingsError(f"{source.text}: {why}") from None


def _check_statuses(statuses: Mapping[str, Status], values: Values) -> None:
    refused = []
    for name, status in statuses.items():
        source = values[name][1]
        # A file is shared with other Kafka versions and plugins; an override was typed for this command.
        is_typo = source == OVERRIDE and broker_definition(name) is None and nearest_key(name)
        if status.effect is Effect.REFUSED or is_typo:
            refused.append(f"{source.text}: {name!r}: {status.reason}")
    if refused:
        raise SettingsError("; ".join(refused))
    if ignored := describe_ignored(statuses):
        _log.warning("these settings have no effect: %s", ignored)


def _listeners_error(error: ListenersError, provided: frozenset[str]) -> SettingsError:
    """Convert a listener error to SettingsError, without its text if that could quote a provider's value."""
    keys = provided & {"listeners", "advertised.listeners", "listener.security.protocol.map"}
    hidden = f"the listeners are not valid; check the config provider's value for {', '.join(sorted(keys))}"
    return SettingsError(hidden if keys else str(error))


def _check_listeners(settings: Settings, provided: frozenset[str]) -> None:
    try:
        listeners = settings.listeners
        check_advertised(settings.advertised_listeners, listeners)
    except ListenersError as error:
        raise _listeners_error(error, provided) from None
    if not listeners and not (settings.is_controller_only and settings.controller_listener):
        raise SettingsError("listeners names no listener for clients")


def _check_supported(settings: Settings) -> None:
    """Raise SettingsError for unusable roles, voters, cluster, tiered storage or codec settings."""
    if not settings.strings("process.roles"):
        raise SettingsError("process.roles must be broker,controller (standalone) or broker (in a cluster)")
    voters = settings.strings("controller.quorum.voters")
    others = [voter for voter in voters if not re.match(f"0*{settings.node_id}@", voter)]
    if settings.is_clustered:
        check_cluster(settings)
    elif others:
        raise SettingsError(
            f"controller.quorum.voters names other nodes ({', '.join(others)}); only one node is supported "
            "in the controller role, so set process.roles=broker to join Apache Kafka's controllers"
        )
    store = [settings.text(f"remote.log.storage.{key}") for key in ("url", "endpoint", "region")]
    if not settings.boolean("remote.log.storage.system.enable"):
        if any(store):
            _log.warning("remote.log.storage.* has no effect without remote.log.storage.system.enable=true")
    elif problem := store_problem(*store):
        raise SettingsError(problem)
    for key in ("offsets.topic.compression.codec", "share.coordinator.state.topic.compression.codec"):
        if not 0 <= (codec := settings.integer(key)) <= _CODEC_MAX:
            raise SettingsError(f"{key} is {codec}, but the codecs are 0 to {_CODEC_MAX}")


def _check_release(settings: Settings) -> None:
    key = "compatibility.kafka.version"
    try:
        if settings.kafka_release is None:
            return
    except ValueError as error:
        raise SettingsError(f"{key}: {error}") from None
    if settings.is_controller_only:
        _log.warning("%s limits only brokers, not this controller's listener", key)
    elif settings.is_clustered and len(settings.listeners) == 1:
        raise SettingsError(
            f"{key} needs a listener for clients besides the inter-broker listener, which it cannot limit"
        )


def _check_groups(settings: Settings) -> None:
    unknown = [name for name in settings.strings("group.consumer.assignors") if name not in _ASSIGNORS]
    if unknown:
        raise SettingsError(
            f"group.consumer.assignors: {unknown[0]} is neither {' nor '.join(_ASSIGNORS)}; "
            "assignors that are Java classes cannot be loaded"
        )
    if problem := _group_range_problem(settings, "consumer"):
        raise SettingsError(problem)
    # Only warnings: streams groups work with these values, and releases without them started too.
    if problem := _group_range_problem(settings, "streams"):
        _log.warning("%s; Apache Kafka would refuse to start", problem)
    for key, known in (("assignors", "sticky"), ("topology.description.plugin.class", IN_MEMORY_PLUGIN)):
        value = settings.value(f"group.streams.{key}")
        if value not in (None, known, (known,)):
            _log.warning("group.streams.%s: Java classes cannot be loaded; only %s is built in", key, known)


def _group_range_problem(settings: Settings, kind: str) -> str | None:
    for name in (name for name in GROUP.names() if name.startswith(f"{kind}.")):
        key, (low, high) = f"group.{name}", group_limit_names(name)
        for less, more in ((low, high), (low, key), (key, high)):
            if less in BROKER and more in BROKER and settings.integer(less) > settings.integer(more):
                return f"{more} must be greater than or equal to {less}"
    session, heartbeat = f"group.{kind}.session.timeout.ms", f"group.{kind}.heartbeat.interval.ms"
    if settings.integer(heartbeat) >= settings.integer(session):
        return f"{heartbeat} must be less than {session}"
    return None
