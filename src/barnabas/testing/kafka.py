"""`KafkaBroker` and `KafkaCluster`: temporary brokers, and helpers to seed and inspect them."""

from __future__ import annotations

import asyncio
import inspect
import os
import re
import threading
import warnings
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, suppress
from dataclasses import replace
from functools import cached_property, partial
from itertools import count as counter
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, Self, TypedDict, Unpack

from barnabas.base.errors import ErrorCode
from barnabas.client import admin, groups, security
from barnabas.client.address import PORT_MAX, address_text, parse_container_address
from barnabas.client.cluster import Cluster, Retry
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.producer import Producer
from barnabas.config.java_options import system_properties
from barnabas.config.sources import texts_of
from barnabas.protocol.releases import find_release
from barnabas.security.acls import AclFilter
from barnabas.system.file_calls import remove_tree
from barnabas.testing import arguments, clearing, inspection
from barnabas.testing.arguments import Data, Headers
from barnabas.testing.events import Event
from barnabas.testing.faults import Faults
from barnabas.testing.hooks import Hooks
from barnabas.testing.name_patterns import matches
from barnabas.testing.node import ControllerNode, Node, claim_port, no_effect_warnings, warn_of_ignored
from barnabas.testing.node_settings import (
    ALLOWED_URLS,
    DEFAULTS,
    HOST,
    INTERNAL_LISTENER,
    INTERNAL_USER,
    MECHANISMS,
    PASSWORD,
    RESERVED,
    RESERVED_PER_NODE,
    SERVICE_LISTENER,
    USERNAME,
    Login,
    Security,
    broker_settings,
    changed_settings,
    check_oauth_user,
)
from barnabas.testing.outcome.databases.reader import read_sqlite, reader_for
from barnabas.testing.outcome.observers import Observer
from barnabas.testing.processes import FORK_SERVER, TIMEOUT_S, in_thread, now_s, sleep, wait_while
from barnabas.testing.proxy import Proxy
from barnabas.testing.seed import Record, Topic, Topics, Users, load_seed
from barnabas.testing.service import Service
from barnabas.testing.stored_configs import MIN_ISR, StoredConfigs, stored_on
from barnabas.testing.traffic import Used

if TYPE_CHECKING:
    from barnabas.testing.identity_provider import IdentityProvider
    from barnabas.testing.realm import KerberosLogin
    from barnabas.testing.schemas import Schemas

_CONTROLLER_ID: Final = 1000
_BROKERS_MAX: Final = 32
_LOG_DIRS_MAX: Final = 32
_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


class Options(TypedDict, total=False):
    """The arguments of `KafkaBroker` and `KafkaCluster`.

    Attributes:
        topics: created at startup; names, or name -> partition count, or name -> a dict with
            `partitions`, `replication_factor`, `config` and `records`.
        users: name -> password, or name -> a dict with `password` and `acls`.
        seed: a TOML file with topics and users.
        config: broker settings by Kafka's names. `node.id` is the id of the first broker.
        broker_config: node id -> settings of that broker alone, such as `broker.rack`.
        controller_config: settings of a cluster's controller alone.
        log_dirs: how many log directories each broker has; 1 by default.
        port: of the first broker; the others count up. By default each gets a free one.
        ipv6: also listen on ::1, for clients that are given `localhost`. Kerberos turns it on.
        container_listener: HOST[:PORT] by which containers reach this machine. Adds a listener on all
            interfaces, which is open to the network.
        security: the protocol of the client listener; PLAINTEXT, or SASL_PLAINTEXT if there are users.
        sasl_mechanism: PLAIN by default.
        mutual_tls: require a client certificate, which the client settings then include. It makes
            `security` default to SSL, or to SASL_SSL if there are users.
        kerberos: start a Kerberos realm, and have clients log in with GSSAPI. It needs the `kerberos` extra
            and MIT's KDC. While the broker is open, this process has the default user's KRB5 variables.
        oauth: start an identity provider, and have clients log in with OAUTHBEARER. It needs the `oauth`
            extra.
        strict: use Apache Kafka's defaults, waits and errors where test brokers are more lenient.
        kafka_version: offer only the APIs, versions and features of this Kafka release, such as "3.6".
        console: serve the web console at `console_url`; needs the `web` extra.
        schema_registry: serve a schema registry at `schema_registry_url`; needs the `registry` extra.
    """

    topics: Topics
    users: Users
    seed: str | os.PathLike[str]
    config: Mapping[str, object]
    broker_config: Mapping[int, Mapping[str, object]]
    controller_config: Mapping[str, object]
    log_dirs: int
    port: int
    ipv6: bool
    container_listener: str
    security: Literal["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]
    sasl_mechanism: Literal["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]
    mutual_tls: bool
    kerberos: bool
    oauth: bool
    strict: bool
    kafka_version: str
    console: bool
    schema_registry: bool


class _OutageError(RuntimeError):
    """No broker is running."""


def _release_name(given: object) -> str:
    text = arguments.text("kafka_version", given)
    try:
        return find_release(text).name
    except ValueError as error:
        raise ValueError(f"kafka_version: {error}") from None


def _is_set(config: Mapping[str, object], key: str, text: str) -> bool:
    return str(config.get(key)).strip().lower() == text


class KafkaBase:
    """The base of `KafkaBroker` and `KafkaCluster`. Methods raise ClientError for broker errors."""

    _size = 1

    def __init__(self, **options: Unpack[Options]) -> None:
        if unknown := options.keys() - Options.__annotations__:
            raise TypeError(f"unknown argument {min(unknown)!r}; use {', '.join(Options.__annotations__)}")
        kerberos = arguments.flag("kerberos", options.get("kerberos"))
        oauth = arguments.flag("oauth", options.get("oauth"))
        self._seed = load_seed(
            options.get("seed"),
            options.get("topics", ()),
            options.get("users"),
            PASSWORD if kerberos or oauth else None,
        )
        self._config = broker_settings("config", options.get("config"), RESERVED)
        if arguments.flag("strict", options.get("strict")):
            self._config.setdefault("compatibility.strict", True)
        if (release := options.get("kafka_version")) is not None:
            self._config.setdefault("compatibility.kafka.version", _release_name(release))
        self._defaults = {} if _is_set(self._config, "compatibility.strict", "true") else DEFAULTS
        self._first_id = self._take_node_id()
        self._own_configs = self._read_own_configs(options.get("broker_config"))
        self._controller_config = broker_settings(
            "controller_config", options.get("controller_config"), RESERVED_PER_NODE
        )
        if self._controller_config and not isinstance(self, KafkaCluster):
            raise ValueError("controller_config needs a cluster; a standalone broker takes it all in config")
        self._log_dirs = arguments.integer("log_dirs", options.get("log_dirs", 1), 1, _LOG_DIRS_MAX)
        self._port = arguments.integer("port", options.get("port") or 0, 0, PORT_MAX + 1 - self._size)
        self._has_ipv6 = arguments.flag("ipv6", options.get("ipv6")) or kerberos
        self._container = None
        if (container := options.get("container_listener")) is not None:
            try:
                self._container = parse_container_address(arguments.text("HOST[:PORT]", container))
            except ValueError as error:
                raise type(error)(f"container_listener: {error}") from None
        mutual_tls = arguments.flag("mutual_tls", options.get("mutual_tls"))
        transport = "SSL" if mutual_tls else "PLAINTEXT"
        protocol = options.get(
            "security", f"SASL_{transport}" if self._seed.passwords or kerberos or oauth else transport
        )
        self._security = Security(
            protocol, options.get("sasl_mechanism"), mutual_tls=mutual_tls, kerberos=kerberos, oauth=oauth
        )
        # The manual's password would admit the whole network. OAuth uses it only on loopback.
        is_exposed = self._container is not None and self._security.mechanism in MECHANISMS
        self._passwords = {USERNAME: os.urandom(16).hex() if is_exposed else PASSWORD} | self._seed.passwords
        self._configure_access()
        self._has_console = arguments.flag("console", options.get("console"))
        self._has_registry = arguments.flag("schema_registry", options.get("schema_registry"))
        if mutual_tls and self._has_console:
            raise ValueError("console cannot be combined with mutual_tls, since it has no client certificate")
        if mutual_tls and self._has_registry and self._security.mechanism:
            raise ValueError("schema_registry cannot be combined with both mutual_tls and SASL")
        if kerberos and (self._has_console or self._has_registry or self._container):
            raise ValueError(
                "kerberos cannot be combined with console, schema_registry or container_listener"
            )
        self._kept_topics = ["_schemas"] if self._has_registry else []
        self._cleanup = ExitStack()
        self._lock = threading.Lock()
        self._nodes: list[Node] = []
        self._owner = 0
        self._warnings: list[str] = []
        self._used = Used()
        self._spread = counter()
        self.hooks = Hooks(self)
        self.faults = Faults(lambda: self.brokers, self.hooks.calls)

    def _take_node_id(self) -> int:
        given = str(self._config.pop("node.id", self._config.pop("broker.id", 1)))
        return arguments.integer("node.id", int(given) if given.isdecimal() else given)

    def _read_own_configs(self, given: object) -> dict[int, dict[str, Any]]:
        """Validate the `broker_config` argument, and return each broker's own settings by node id.

        A node id may be given as a string, because keys in JSON and TOML are always strings.
        """
        if not isinstance(given, Mapping | None):
            arguments.wrong_type("broker_config", "a dict of node ids and settings", given)
        ids = {str(one): one for one in range(self._first_id, self._first_id + self._size)}
        found = {}
        for key, config in (given or {}).items():
            if str(key) not in ids:
                raise ValueError(f"broker_config has the unknown node id {key!r}; use {', '.join(ids)}")
            found[ids[str(key)]] = broker_settings(f"broker_config[{key}]", config, RESERVED_PER_NODE)
        return found

    def _configure_access(self) -> None:
        if self._seed.passwords and not self._security.mechanism:
            raise ValueError("users need security='SASL_PLAINTEXT' or 'SASL_SSL'")
        for name in self._passwords if self._security.mechanism == "PLAIN" else ():
            if not re.fullmatch(r"[\w.-]+", name):
                raise ValueError(f"users: JAAS cannot declare {name!r} for PLAIN; use a SCRAM sasl_mechanism")
        if self._seed.acls and not self._config.get("authorizer.class.name"):
            self._config["authorizer.class.name"] = _AUTHORIZER
            if USERNAME not in self._seed.passwords:
                self._config.setdefault("super.users", f"User:{USERNAME}")
        if self._config.get("authorizer.class.name"):  # for the internal listener
            given = self._config.get("super.users", "")
            users = given if isinstance(given, list | tuple) else [given]
            self._config["super.users"] = ";".join(map(str, [*users, INTERNAL_USER])).lstrip(";")

    def start(self) -> Self:
        """Start the broker or cluster with no data from earlier runs, and return once it serves clients.

        Raises StartupError if it cannot start.
        """
        with self._lock, ExitStack() as cleanup:
            if self._nodes:
                raise RuntimeError("already started; use restart() after stop() or kill()")
            root = Path(FORK_SERVER.make_directory())
            cleanup.callback(remove_tree, str(root))
            cleanup.callback(self._nodes.clear)
            self._start_login_service(root, cleanup)
            self._owner, self._used = os.getpid(), Used()
            min_isr = (self._config | self._controller_config).get(MIN_ISR, 1)
            self._stored = StoredConfigs(self._nodes, self._client, min_isr)
            given = set(self._config).union(self._controller_config, *self._own_configs.values())
            ignored = self._start_nodes(root, cleanup)
            self._warnings = no_effect_warnings(ignored, given)
            if self._container:
                self._warnings.append("the container listener is open to the network")
            for text in self._warnings:
                warnings.warn(text, stacklevel=3)
            for trial in self.hooks.trials:
                cleanup.enter_context(trial(self))
            cleanup.callback(self.hooks.calls.clear_rules)
            cleanup.callback(self._end_services_and_proxies)
            cleanup.callback(self.settle)
            self._apply_seed()
            self._cleanup = cleanup.pop_all()
        return self

    def _start_login_service(self, root: Path, cleanup: ExitStack) -> None:
        if self._security.kerberos:
            from barnabas.testing.realm import SHARED_REALM  # noqa: PLC0415 - slow to import

            self._security.realm = cleanup.enter_context(SHARED_REALM.use(USERNAME))
        if self._security.oauth:
            from barnabas.testing.identity_provider import IdentityProvider  # noqa: PLC0415 - slow to import

            provider = self._security.provider = IdentityProvider(
                root, claim_port(cleanup), self._passwords, self._config
            )
            cleanup.callback(provider._close)
            provider.start()

    def _apply_seed(self) -> None:
        enabled = str(self._config.get("sasl.enabled.mechanisms", ""))
        for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
            if mechanism == self._security.mechanism:
                self._seed_scram(mechanism, self._passwords)
            elif mechanism in enabled and self._seed.passwords:
                self._seed_scram(mechanism, self._seed.passwords)
        if acls := self._seed.acls:
            with self._client() as client:
                security.create_acls(client, acls)
            self._wait_on_each(lambda each: set(acls).difference(security.list_acls(each, AclFilter())))
        for name, topic in self._seed.topics.items():
            wait_while(partial(self._recreate, name, topic))
            if topic.records:
                self._write(name, topic.records)

    def _seed_scram(self, mechanism: str, passwords: Mapping[str, str]) -> None:
        with self._client() as client:
            for name, password in passwords.items():
                security.set_password(client, name, mechanism, password)

        def lacking(each: Cluster) -> list[str]:
            users = security.list_users(each)
            return [name for name in passwords if mechanism not in users.get(name, ())]

        self._wait_on_each(lacking)

    def _recreate(self, name: str, topic: Topic) -> str | None:
        try:
            self._create(name, topic)
        except BrokerError as error:
            if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
                raise
            if name in self._kept_topics:
                return None
            self.delete_topic(name)
            return f"a client keeps creating {name!r} automatically"
        return None

    def reset(self) -> None:
        """Restore the topics, records and users that the broker or cluster was created with.

        Other users and other non-internal topics are removed. So are groups, open transactions, quotas,
        schemas and faults. Stopped brokers are restarted. Connections stay open, and the clock is not set
        back.
        """
        self.recover()
        if self._has_registry:  # its topic stays, so that no id that a client has cached changes its meaning
            self.schemas._clear()
        with self._client() as client:
            kept = self._kept_topics
            deleted = {one.topic_id for one in client.topics() if not one.internal and one.name not in kept}
            config, has_elr = self._config | self._controller_config, stored_on(self._nodes[0])["has_elr"]
            clearing.clear(client, self._passwords, config, kept, has_elr=has_elr)
        self._wait_until_gone(deleted)
        self._apply_seed()

    def recover(self) -> None:
        """Resume or restart every broker that is down or has changed settings, and remove the fault rules.

        The settings return to those that the broker was created with, and so does the identity provider. Data
        stays.
        """
        if self._security.provider is not None:
            self._security.provider._recover()
        for node in self.brokers:
            node.resume()
        self.faults.clear()
        for node in self.brokers:
            if not node.is_running:
                node._restart({})
        for node in self.brokers:  # after the others, so that replicas can take over
            if node._changes:
                node._restart({})
        self._stored.undo()

    def _start_nodes(self, root: Path, cleanup: ExitStack) -> dict[str, str]:
        """Start the broker and controller processes.

        Return a dict that maps each setting that has no effect to the reason why.
        """
        raise NotImplementedError

    def _start_brokers(
        self,
        root: Path,
        cleanup: ExitStack,
        defaults: Mapping[str, object],
        on_change: Callable[[Node], None],
    ) -> dict[str, str]:
        secured = self._security.prepare(root, self._passwords, *(self._container or ())[:1])
        shared = {**self._defaults, **defaults, **secured, **self._config}
        protocol = self._security.protocol
        shared["listener.security.protocol.map"] = (
            f"{INTERNAL_LISTENER}:PLAINTEXT,{SERVICE_LISTENER}:{protocol}"
        )
        for number in range(self._size):
            node_id, port = self._first_id + number, self._port and self._port + number
            node = Node(node_id, root, cleanup, on_change, port, has_ipv6=self._has_ipv6)
            self._nodes.append(node)
            node._make_way = partial(self._stored.make_way, [node])
            node.log_dirs += [root / f"{node.node_id}-{more + 1}" for more in range(1, self._log_dirs)]
            if self._container:
                host, port = self._container
                node._container = host, claim_port(cleanup, port and port + number, "0.0.0.0")
            internal = f"{INTERNAL_LISTENER}://{HOST}:{node._internal_port}"
            for_services = f"{SERVICE_LISTENER}://{HOST}:{node._service_port}"
            node._config = {
                **shared,
                **self._own_configs.get(node.node_id, {}),
                "listeners": f"{protocol}://{HOST}:{node.port},{internal},{for_services}",
            }
            if self._security.kerberos:
                own = (f"{protocol}://{HOST}:{node.port}", for_services)
                named = (one.replace(HOST, self._security.host) for one in own)
                node._config = {**node._config, "advertised.listeners": ",".join([internal, *named])}
            given = self._config | self._own_configs.get(node.node_id, {})
            node._test_defaults = self._defaults.keys() - given.keys()
            node._console_port = claim_port(cleanup) if self._has_console else 0
            node._registry_port = claim_port(cleanup) if self._has_registry else 0
            node._launch()
        return {key: why for node in self._nodes for key, why in node._wait_until_started().items()}

    def close(self) -> None:
        """Stop all processes of this broker or cluster, and delete their data.

        This does nothing in a child that was forked from the process that called `start`.
        """
        with self._lock:
            if self._owner == os.getpid():
                self._cleanup.close()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *raised: object) -> None:
        """Close the brokers. If an exception ended the block, first attach `report` to it as a note."""
        with closing(self), suppress(OSError):  # `shutdown` has removed its files
            for error in raised:
                if isinstance(error, Exception) and self._nodes and self._owner == os.getpid():
                    error.add_note(f"Barnabas report:\n{self.report()}")

    async def __aenter__(self) -> Self:
        starting = asyncio.get_running_loop().run_in_executor(None, self.start)
        try:
            return await asyncio.shield(starting)
        except asyncio.CancelledError:  # a thread cannot be cancelled
            starting.add_done_callback(lambda _: self.close())
            await asyncio.wait([starting])
            raise

    async def __aexit__(self, *raised: object) -> None:
        await asyncio.shield(asyncio.to_thread(self.__exit__, *raised))

    @property
    def brokers(self) -> list[Node]:
        """The brokers in the order of their ids, which start at 1 unless `node.id` is set."""
        if not self._nodes:
            raise RuntimeError("not started; use a `with` block or start()")
        return list(self._nodes)

    @property
    def bootstrap_servers(self) -> str:
        """`HOST:PORT` of each broker, separated by commas."""
        return ",".join(f"{self._security.host}:{node.port}" for node in self.brokers)

    @property
    def container_bootstrap_servers(self) -> str:
        """As `bootstrap_servers`, for applications in containers. Needs `container_listener`."""
        if self._container is None:
            raise RuntimeError("there is no listener for containers; pass container_listener='HOST[:PORT]'")
        return ",".join(address_text(*node._container) for node in self.brokers if node._container)

    @property
    def console_url(self) -> str:
        """The URL of the first running broker's web console. Needs `console=True`."""
        return self._running()[0].console_url

    @property
    def schema_registry_url(self) -> str:
        """The URL of the first running broker's schema registry. Needs `schema_registry=True`."""
        return self._running()[0].schema_registry_url

    @cached_property
    def schemas(self) -> Schemas:
        """A helper that registers schemas, and writes and reads records with them.

        It needs `schema_registry=True`.
        """
        from barnabas.testing.schemas import Schemas  # noqa: PLC0415 - slow to import

        if not self._has_registry:
            raise RuntimeError("the schema registry is off; pass schema_registry=True")
        return Schemas(self, min(3, self._size))

    def login(self, user: str = USERNAME) -> Login:
        """Return an object with the client settings, such as `confluent_config`, for logging in as `user`.

        The user is the default one, or one from the constructor's `users` argument. With Kerberos it can be
        any name, and gets a keytab. With OAuth it can be any name too.
        """
        if self._security.oauth:
            check_oauth_user(arguments.text("user", user))
            return Login(self.bootstrap_servers, self._security, user, self._passwords.get(user, PASSWORD))
        if self._security.kerberos:
            login = Login(self.bootstrap_servers, self._security, arguments.text("user", user), "")
            login.kerberos  # noqa: B018 - creates the user, or raises
            return login
        if arguments.text("user", user) not in self._passwords:
            raise ValueError(f"user must be one of {', '.join(self._passwords)}, not {user!r}")
        return Login(self.bootstrap_servers, self._security, user, self._passwords[user])

    @property
    def kerberos(self) -> KerberosLogin | None:
        """The default user's principal, keytab, krb5.conf and variables; None without Kerberos."""
        return self.login().kerberos

    @property
    def oauth(self) -> IdentityProvider:
        """The identity provider, which gives out tokens and can be stopped. It needs `oauth=True`."""
        self.brokers  # noqa: B018 - raises if not started
        if self._security.provider is None:
            raise RuntimeError("there is no identity provider; pass oauth=True")
        return self._security.provider

    @property
    def confluent_config(self) -> dict[str, Any]:
        """Address and credentials for confluent-kafka and other librdkafka clients."""
        return self.login().confluent_config

    @property
    def kafka_python_config(self) -> dict[str, Any]:
        """Keyword arguments for kafka-python."""
        return self.login().kafka_python_config

    @property
    def aiokafka_config(self) -> dict[str, Any]:
        """Keyword arguments for aiokafka."""
        return self.login().aiokafka_config

    @property
    def java_config(self) -> dict[str, str]:
        """Address and credentials for Apache Kafka's Java clients."""
        return self.login().java_config

    def _running(self) -> list[Node]:
        running = [node for node in self.brokers if node.is_running]
        if not running:
            raise _OutageError("no broker is running; call restart() or resume() first")
        return running

    def _client(
        self, node: Node | None = None, timeout_s: float = TIMEOUT_S, *, outlasts_outage: bool = True
    ) -> Cluster:
        def give_up_if_pointless(_: ClientError) -> None:
            if not (outlasts_outage and self._nodes):
                self._running()

        addresses = [(HOST, one._internal_port) for one in ([node] if node else self._running())]
        # Short requests, so that one sent to a paused broker is retried after the failover.
        client = Cluster(addresses, client_id="barnabas-testing", timeout_s=timeout_s / 3)
        client.retry = Retry(timeout_s, sleep=sleep, now_s=now_s, on_retry=give_up_if_pointless)
        return client

    def _wait(self, obstacle: Callable[[Cluster], object], timeout: float) -> None:
        """Call `obstacle` repeatedly until it returns a false value, or raise TimeoutError.

        The wait continues while no broker is running, because another thread may be restarting one.

        Args:
            obstacle: returns a description of what is still missing.
        """

        def attempt() -> object:
            if self.hooks.why_give_up and (reason := self.hooks.why_give_up()):
                raise TimeoutError(reason)
            try:
                with self._client(outlasts_outage=False) as client:
                    return obstacle(client)
            except _OutageError as error:
                return error
            except BrokerError as error:  # the leader does not know a new topic yet
                if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                    raise
                return error

        try:
            wait_while(attempt, arguments.seconds("timeout", timeout))
        except TimeoutError:
            self._running()
            raise

    def _wait_on_each(self, obstacle: Callable[[Cluster], object], timeout_s: float = TIMEOUT_S) -> None:
        for node in self._nodes:
            if node.is_running:
                with self._client(node) as client:
                    wait_while(partial(obstacle, client), timeout_s)

    def create_topic(
        self,
        name: str,
        partitions: int = -1,
        *,
        replication_factor: int = -1,
        config: Mapping[str, object] | None = None,
    ) -> None:
        """Create a topic and wait until every running broker knows it. -1 means the broker's default."""
        given = {"partitions": partitions, "replication_factor": replication_factor, "config": config}
        self._create(arguments.text("name", name), Topic.of(given))
        self._used.note("topic", name)

    def _create(self, name: str, topic: Topic) -> None:
        with self._client() as client:
            admin.create_topic(
                client,
                name,
                partitions=topic.partitions,
                replication_factor=topic.replication_factor,
                configs=topic.config,
            )
        self._wait_on_each(partial(inspection.missing_topic, name))

    def delete_topic(self, name: str) -> None:
        """Delete a topic and wait until no running broker knows it."""
        with self._client() as client:
            deleted = client.topic(arguments.topic_name("name", name)).topic_id
            admin.delete_topic(client, name)
        self._wait_until_gone({deleted})

    def _wait_until_gone(self, topic_ids: set[bytes]) -> None:
        self._wait_on_each(
            lambda each: [f"{one.name!r} remains" for one in each.topics() if one.topic_id in topic_ids]
        )

    def produce(
        self,
        topic: str,
        *values: Data,
        key: Data = None,
        headers: Headers | None = None,
        partition: int | None = None,
        timestamp_ms: int | None = None,
        partitioner: str = "java",
    ) -> None:
        """Write one record per value with acks=all. Text is encoded as UTF-8.

        Args:
            headers: a dict, or pairs of name and value as in `ConsumedRecord.headers`.
            partition: by default chosen from the key, and 0 without a key.
            timestamp_ms: by default the broker's time.
            partitioner: "java" or "librdkafka": choose the partition for a key as that client does.
        """
        fields = {"key": key, "headers": headers, "partition": partition, "timestamp_ms": timestamp_ms}
        shared = Record.of(fields | {"partitioner": partitioner})
        records = [replace(shared, value=arguments.data("each of values", value)) for value in values]
        self.hooks.calls.observers.before_input()
        self._write(self._use_topic("topic", topic), records)

    def _use_topic(self, argument: str, name: object) -> str:
        return self._used.note("topic", arguments.topic_name(argument, name))

    def _write(self, topic: str, records: list[Record]) -> None:
        state = self._running()[0]._admin_command("faults")
        now_ms = state["now_ms"]
        is_widened = any(
            rule["action"] == "add_partitions" and matches(rule["topic"], topic) for rule in state["rules"]
        )
        config = {**self._config, **self._running()[0]._changes}
        may_create = not _is_set(config, "auto.create.topics.enable", "false")
        with self._client() as client:
            known = client.topic(topic, create=may_create)
            self._wait_on_each(partial(inspection.missing_topic, topic))
            numbers = [
                next(self._spread) % len(known.partitions)
                if is_widened and one.key is None and one.partition is None
                else one.partition_in(topic, len(known.partitions))
                for one in records
            ]
            producer = Producer(client, known)
            for number, one in zip(numbers, records, strict=True):
                time_ms = now_ms if one.timestamp_ms is None else one.timestamp_ms
                producer.send(one.key, one.value, timestamp_ms=time_ms, headers=one.headers, partition=number)
            producer.flush()

    def records(
        self, topic: str, *, read_committed: bool = True, missing_ok: bool = False
    ) -> list[ConsumedRecord]:
        """Return the topic's records, ordered by partition and offset.

        A missing topic raises ClientError, unless `missing_ok`.
        """
        self._use_topic("topic", topic)
        read_committed = arguments.flag("read_committed", read_committed)
        self.hooks.note_look(topic)
        with self._client() as client:
            if arguments.flag("missing_ok", missing_ok) and inspection.missing_topic(topic, client):
                return []
            return list(inspection.read(client, topic, {}, read_committed=read_committed))

    def wait_for_records(
        self, topic: str, count: int = 1, *, timeout: float = TIMEOUT_S
    ) -> list[ConsumedRecord]:
        """Return the topic's committed records once there are at least `count`, or raise TimeoutError."""
        self._use_topic("topic", topic)
        arguments.integer("count", count)
        found: list[ConsumedRecord] = []

        def missing(client: Cluster) -> object:
            if absent := inspection.missing_topic(topic, client):
                return absent
            found[:] = inspection.read(client, topic, {})
            return len(found) < count and f"{topic!r} has {len(found)} of {count} records"

        try:
            self._wait(missing, timeout)
        finally:
            self.hooks.note_look(topic)
        self._read_early()
        return found

    def wait_until_consumed(self, group: str, *topics: str, timeout: float = TIMEOUT_S) -> None:
        """Wait until a group has committed or acknowledged all records, or raise TimeoutError.

        Args:
            topics: by default those that the group is assigned or has committed offsets for, and all
                source and repartition topics of a streams group.
        """
        self._used.note("group", arguments.text("group", group))
        for topic in topics:
            self._use_topic("each of topics", topic)
        try:
            self._wait(lambda client: inspection.unconsumed(client, group, topics), timeout)
        except TimeoutError as error:
            lines = inspection.why_stuck(self.brokers, lambda: self._client(timeout_s=6), group, topics)
            raise TimeoutError("\n".join([str(error), *lines])) from None
        self._read_early()

    def _read_early(self) -> None:
        """Let an exploration snapshot the service's database tables when a wait helper has succeeded.

        The end of the test may be too late, because some tests delete the rows once they have checked them.
        """
        if self.hooks.recording:
            self.hooks.recording.read_early()

    def wait_until_reading(self, group: str, *topics: str, timeout: float = TIMEOUT_S) -> None:
        """Wait until a consumer group is assigned all partitions of `topics`, and has a position in each.

        The group then gets every record that is produced later, even with `auto.offset.reset=latest`. Raises
        TimeoutError if `timeout` passes first.

        Args:
            topics: by default those that the group is assigned.
        """
        self._used.note("group", arguments.text("group", group))
        for topic in topics:
            self._use_topic("each of topics", topic)
        self._wait(lambda client: inspection.not_reading(client, self.brokers, group, topics), timeout)

    def committed_offsets(self, group: str) -> dict[str, dict[int, int]]:
        """Return a group's committed offsets by topic and partition; none for a group that does not exist."""
        self._used.note("group", arguments.text("group", group))
        found: dict[str, dict[int, int]] = {}
        with self._client() as client:
            for (topic, partition), offset in sorted(groups.committed_offsets(client, group).items()):
                found.setdefault(topic, {})[partition] = offset
        return found

    def wait_for_cleanup(self, *, timeout: float = TIMEOUT_S) -> None:
        """Run the retention and compaction that are due and wait for them, or raise TimeoutError."""
        wait_while(
            lambda: [
                line
                for node in self._running()
                for line in node._admin_command("faults", clean_logs=True)["pending"]
            ],
            arguments.seconds("timeout", timeout),
        )

    def metrics(self) -> dict[str, float]:
        """Return the metrics by series, such as `name{topic="a"}`, added up over the running brokers.

        Needs the `web` extra.
        """
        from barnabas.testing import metrics  # noqa: PLC0415 - needs an extra

        return metrics.by_series(one for node in self._running() for one in node._samples())

    def metric(self, name: str, labels: Mapping[str, object] | None = None) -> float:
        """Return the sum of a metric's series that have these labels, over the running brokers."""
        return sum(node.metric(name, labels) for node in self._running())

    async def wait_for_records_async(
        self, topic: str, count: int = 1, *, timeout: float = TIMEOUT_S
    ) -> list[ConsumedRecord]:
        """As `wait_for_records`, without blocking the event loop."""
        return await in_thread(partial(self.wait_for_records, topic, count, timeout=timeout))

    async def wait_until_consumed_async(self, group: str, *topics: str, timeout: float = TIMEOUT_S) -> None:
        """As `wait_until_consumed`, without blocking the event loop."""
        await in_thread(partial(self.wait_until_consumed, group, *topics, timeout=timeout))

    async def wait_until_reading_async(self, group: str, *topics: str, timeout: float = TIMEOUT_S) -> None:
        """As `wait_until_reading`, without blocking the event loop."""
        await in_thread(partial(self.wait_until_reading, group, *topics, timeout=timeout))

    def proxy(self, address: str, name: str | None = None) -> str:
        """Put a TCP proxy in front of a database or another server, and return the address to give the
        service.

        An exploration compares the HTTP requests that pass the proxy, or the tables of a PostgreSQL or MySQL
        URL. To read those tables, it logs in with the URL's credentials.

        Args:
            address: HOST:PORT, or a URL. The result is the same text with the proxy's host and port.
            name: for reports and the `target` filter of faults; proxy-1, proxy-2 and so on by default.
        """
        self.brokers  # noqa: B018 - raises if not started
        name = f"proxy-{len(self.hooks.proxies) + 1}" if name is None else arguments.text("name", name)
        self.hooks.proxies.append(proxy := Proxy(arguments.text("address", address), name, self.hooks.calls))
        if reader := reader_for(address):
            self.hooks.calls.observers.add(Observer(name, reader, "tables"))
        else:
            self.hooks.calls.observers.add(Observer(name, proxy.requests.read, "requests"))
        return proxy.address

    def observe(self, name: str, function: Callable[[], object] | str | os.PathLike[str]) -> None:
        """Tell exploration how to read the data that the service stores, so that runs can be compared.

        Call it before the input is sent.

        Args:
            name: shown in reports. If it is a proxy's name, `function` is called instead of reading that
                proxy's database or requests.
            function: returns a list of rows, or a dict in which each list is a table and each other entry is
                a row. It is called only while exploring, several times, and on other threads. Pass a path
                instead to read the tables of that SQLite file.
        """
        self.brokers  # noqa: B018 - raises if not started
        if not arguments.text("name", name):
            raise ValueError("name must not be empty")
        if isinstance(function, str | os.PathLike):
            if "://" in str(function):
                raise ValueError("observe takes the path of a SQLite file; give a server's URL to proxy")
            function = partial(read_sqlite, os.path.abspath(function))
        elif not callable(function) or inspect.iscoroutinefunction(function):
            arguments.wrong_type("function", "a function that is not async, or a SQLite file", function)
        self.hooks.calls.observers.add(Observer(name, function, "function"))

    def service(
        self,
        command: Sequence[str | os.PathLike[str]],
        env: Mapping[str, object] | None = None,
        cwd: str | os.PathLike[str] | None = None,
    ) -> Service:
        """Start the service under test as a process, which runs until the broker closes.

        The service connects through a listener of its own, whose address it gets in KAFKA_BOOTSTRAP_SERVERS.
        If the usual address (`bootstrap_servers`) appears in `command` or `env`, it is rewritten to that
        listener's address.

        Raises StartupError if the command cannot be run.
        """
        self.hooks.services.append(service := Service(self, command, env, cwd))
        return service

    def _end_services_and_proxies(self, chosen: Collection[object] | None = None) -> None:
        for service in self.hooks.services[::-1]:
            if chosen is None or service in chosen:
                self.hooks.services.remove(service)
                service.stop()
        for proxy in self.hooks.proxies[::-1]:
            if chosen is None or proxy in chosen:
                self.hooks.proxies.remove(proxy)
                proxy.close()
        for observer in self.hooks.calls.observers.all[::-1]:
            if chosen is None or observer in chosen:
                self.hooks.calls.observers.all.remove(observer)

    def _variables(self) -> dict[str, str]:
        """Return the environment variables with which a program finds the broker."""
        login = replace(self.login(), is_for_this_process=False)
        variables = {
            f"KAFKA_{key.upper().replace('.', '_')}": text for key, text in login.confluent_config.items()
        }
        for_java = ""
        if user := login.kerberos:
            variables |= user.environment
            for_java = f'"-Djava.security.krb5.conf={user.krb5_conf}"'
        elif self._security.oauth:
            allowed = texts_of(system_properties(os.environ)).get(ALLOWED_URLS)
            for_java = f'"-D{ALLOWED_URLS}={",".join(filter(None, [allowed, self.oauth.token_url]))}"'
        if for_java:
            variables["JAVA_TOOL_OPTIONS"] = f"{os.environ.get('JAVA_TOOL_OPTIONS', '')} {for_java}".lstrip()
        if self._has_registry:
            variables["SCHEMA_REGISTRY_URL"] = variables["BARNABAS_SCHEMA_REGISTRY"] = (
                self.schema_registry_url
            )
        return variables

    @property
    def is_explored(self) -> bool:
        """Whether an exploration is recording this broker."""
        return self.hooks.recording is not None

    def declare_service(self, groups: Sequence[str]) -> None:
        """Tell exploration that these consumer groups belong to the service under test.

        Use it for a service that runs in the test's own process and keeps running after the test's body.
        Exploration then waits for these groups to catch up before it checks the results.
        """
        names = [arguments.text("each of groups", group) for group in arguments.items("groups", groups)]
        for group in names or [""]:
            self.hooks.note(Event(kind="declared", group=group))

    def settle(self) -> None:
        """Mark the end of the test's body.

        During an exploration, wait for the service under test to catch up, and then read its tables.
        """
        if self.hooks.recording:
            self.hooks.recording.settle()

    def begin_call(self, target: str, request: str) -> dict[str, object]:
        """Report the start of a database or HTTP call that does not go through a proxy, so faults can hit it.

        Return a dict. Its `call` is the id to pass to `end_call`. Its `action` says what the caller must do:
        make the call (`pass`), raise an error instead (`fail`), or make the call and then raise an error as
        if the response were lost (`drop_response`).
        """
        data = arguments.text("request", request).encode(errors="replace")
        call = self.hooks.calls.begin(arguments.text("target", target), data, is_write=True)
        return {"call": call.id, "action": call.outcome}

    def is_down(self, target: str) -> bool:
        """Whether a fault is simulating an outage of the database or other server named `target`.

        Code that reports its calls with `begin_call` should fail new connections to that server meanwhile.
        """
        return self.hooks.calls.is_down(arguments.text("target", target))

    def end_call(self, call: int, has_succeeded: bool = True) -> None:
        """Report the end of the database or HTTP call that was reported with `begin_call`.

        Do not call this if `begin_call` returned the action `fail`.
        """
        self.hooks.calls.end(
            arguments.integer("call", call), has_succeeded=arguments.flag("has_succeeded", has_succeeded)
        )

    def report(self) -> str:
        """Describe topics, group lag, fault rules, recent errors and the latest fetches."""
        refusals = self._security.provider._error_lines() if self._security.provider else []
        text = inspection.report(self.brokers, lambda: self._client(timeout_s=6), self._used, refusals)
        text = "\n".join([text, *self.hooks.service_reports()])
        if self.hooks.on_report:
            self.hooks.on_report(text)
        return text

    def clear_report(self) -> None:
        """Start a fresh `report`. Call this between tests that share a broker.

        The next report omits earlier errors, and lists the topics that are used from now on before the
        others. With Kerberos, the cached tickets of earlier tests are deleted too.
        """
        self._used.clear()
        if self._security.realm is not None:
            self._security.realm.delete_tickets()
        if self._security.provider is not None:
            self._security.provider._clear_report()
        for node in self.brokers:
            node._clear_report()


class KafkaBroker(KafkaBase):
    """A standalone broker in its own process, on a loopback port. Use `with` or `async with`."""

    def _start_nodes(self, root: Path, cleanup: ExitStack) -> dict[str, str]:
        return self._start_brokers(root, cleanup, {}, lambda _: None)

    def kill(self) -> None:
        """Crash the broker with SIGKILL. Its data stays for `restart`."""
        self.brokers[0].kill()

    def stop(self) -> None:
        """Shut the broker down cleanly. Its data stays for `restart`."""
        self.brokers[0].stop()

    def restart(self, config: Mapping[str, object] | None = None) -> None:
        """Restart with the same port and data, and with changes to its settings. See `Node.restart`."""
        changes, (node,) = changed_settings(config), self.brokers
        ignored = node._restart({**node._changes, **changes})
        self._warnings = warn_of_ignored(ignored | self._stored.make_way([node], changes), changes)

    def pause(self) -> AbstractContextManager[object]:
        """Freeze the broker's process. Its connections stay open.

        It stays frozen until `resume` is called. If the result is used in a `with` statement, the broker
        resumes at the end of the block.
        """
        return self.brokers[0].pause()

    def resume(self) -> None:
        """Unfreeze a broker that `pause` has frozen."""
        self.brokers[0].resume()

    @property
    def log(self) -> str:
        """What the broker has logged, across restarts."""
        return self.brokers[0].log


class KafkaCluster(KafkaBase):
    """A temporary cluster for tests: brokers that replicate, and one controller, each in its own process.

    Start it with `with` or `async with`.
    """

    def __init__(self, brokers: int = 3, **options: Unpack[Options]) -> None:
        self._size = arguments.integer("brokers", brokers, 1, _BROKERS_MAX)
        super().__init__(**options)

    def _start_nodes(self, root: Path, cleanup: ExitStack) -> dict[str, str]:
        topics = ("default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
        shared: dict[str, object] = {f"{name}.replication.factor": min(3, self._size) for name in topics}
        shared |= {f"{name}.min.isr": 1 if self._defaults else min(2, self._size) for name in topics[2:]}
        controller_id = max(_CONTROLLER_ID, self._first_id + self._size)
        controller = self._controller = ControllerNode(controller_id, root, cleanup, lambda _: None)
        address = f"{HOST}:{controller.port}"
        role = {"process.roles": "controller", "listeners": f"CONTROLLER://{address}"}
        controller._config = {**self._defaults, **shared, **self._config, **self._controller_config, **role}
        controller._launch()
        not_applied = controller._wait_until_started()
        shared |= {
            "process.roles": "broker",
            "controller.quorum.bootstrap.servers": address,
            "inter.broker.listener.name": INTERNAL_LISTENER,
            "broker.heartbeat.interval.ms": 100,
            "replica.fetch.backoff.ms": 50,
            "controlled.shutdown.timeout.ms": self._config.get("broker.session.timeout.ms", 9000),
        }
        ignored = self._start_brokers(root, cleanup, shared, self._wait_for_metadata)
        self._wait_for_metadata(*self._nodes)
        unused = set(not_applied).union(*self._own_configs.values())
        found = {key: why for key, why in ignored.items() if key in unused}
        found |= {key: why for key, why in not_applied.items() if key in self._controller_config}
        for node in self._nodes:
            found |= stored_on(node)["hidden"]
        return found

    def restart(self, config: Mapping[str, object] | None = None) -> None:
        """Restart the brokers one at a time, and then the controller if there are settings to change."""
        changes = changed_settings(config)
        ignored: dict[str, str] = {}
        for node in sorted(self.brokers, key=attrgetter("is_running")):
            ignored |= node._restart({**node._changes, **changes})
            if all(one.is_running for one in self._nodes):
                self.wait_until_in_sync()
        unused = self._controller._restart({**self._controller._changes, **changes}) if changes else {}
        hidden = self._stored.make_way(self._nodes, changes)
        self._warnings = warn_of_ignored(ignored | hidden, changes.keys() & (unused | hidden).keys())

    def recover(self) -> None:
        """Recover as `KafkaBroker.recover` does, and also restore the controller's original settings."""
        super().recover()
        if self._controller._changes:
            self._controller._restart({})

    @property
    def controller_address(self) -> str:
        """`HOST:PORT` of the controller, for `bootstrap.controllers`. It is plaintext and has no faults."""
        self.brokers  # noqa: B018 - raises if not started
        return f"{HOST}:{self._controller.port}"

    @property
    def log(self) -> str:
        """What the brokers and the controller have logged, each under a heading."""
        logs = [(f"broker {node.node_id}", node.log) for node in self.brokers]
        logs.append((f"controller {self._controller.node_id}", self._controller.log))
        return "\n".join(f"--- {name} ---\n{text}" for name, text in logs)

    def _wait_for_metadata(self, *changed: Node) -> None:
        """Wait until every running broker knows that the given brokers have started or stopped.

        The controller is first told to fence each given broker that has stopped. Otherwise the wait would
        last until that broker's session expires.
        """
        assert self._controller._process is not None
        for node in changed:
            if not node.is_running:
                self._controller._process.send(node.node_id)  # fence it before its session expires

        def outdated(client: Cluster) -> list[str]:
            listed = client.broker_ids()
            return [
                f"no metadata yet for {one}" for one in changed if (one.node_id in listed) != one.is_running
            ]

        self._wait_on_each(outdated)

    def leader(self, topic: str, partition: int = 0) -> Node:
        """Return the leader of a partition, waiting for an election if it has none."""
        with self._client() as client:
            found = client.leader_of(
                arguments.topic_name("topic", topic), arguments.integer("partition", partition)
            )
        return self.brokers[found.leader - self._first_id]

    def wait_until_in_sync(self, *, timeout: float = TIMEOUT_S) -> None:
        """Wait until the ISR of every partition is its running replicas, or raise TimeoutError."""
        running = {node.node_id for node in self._running()}

        def under_replicated(client: Cluster) -> list[str]:
            partitions = (one for topic in client.topics() for one in topic.partitions)
            return [
                f"{one.topic}-{one.partition} has ISR {one.isr}"
                for one in partitions
                if set(one.isr) != running.intersection(one.replicas)
            ]

        self._wait_on_each(under_replicated, arguments.seconds("timeout", timeout))
