"""`KafkaBroker` and `KafkaCluster`: the methods that a test calls on its temporary brokers.

They check their arguments and delegate. `broker_spec.py` reads the options, `node.py` runs the processes,
`seed_requests.py` seeds them, `internal_client.py` and `inspection.py` send the requests, and `hooks.py`
serves exploration. `control.py` offers every public method to the libraries in other languages.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import threading
import warnings
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, suppress
from dataclasses import replace
from functools import cached_property, partial
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self, Unpack

from barnabas.client import groups
from barnabas.client.address import address_text
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.config.java_options import system_properties
from barnabas.config.sources import texts_of
from barnabas.system.file_calls import remove_tree
from barnabas.testing import arguments, clearing, inspection
from barnabas.testing.arguments import Data, Headers
from barnabas.testing.broker_spec import Options, read_options
from barnabas.testing.events import Event
from barnabas.testing.faults import Faults
from barnabas.testing.hooks import Hooks
from barnabas.testing.internal_client import InternalClient
from barnabas.testing.node import (
    ControllerNode,
    Node,
    claim_port,
    no_effect_warnings,
    start_brokers,
    warn_of_ignored,
)
from barnabas.testing.node_settings import (
    ALLOWED_URLS,
    HOST,
    PASSWORD,
    USERNAME,
    Login,
    changed_settings,
    check_oauth_user,
)
from barnabas.testing.outcome.databases.reader import read_sqlite, reader_for
from barnabas.testing.outcome.observers import Observer
from barnabas.testing.processes import FORK_SERVER, TIMEOUT_S, in_thread, wait_while
from barnabas.testing.proxy import Proxy
from barnabas.testing.seed import Record, Topic
from barnabas.testing.seed_requests import send_seed
from barnabas.testing.service import Service
from barnabas.testing.stored_configs import MIN_ISR, StoredConfigs, stored_on
from barnabas.testing.traffic import Used

if TYPE_CHECKING:
    from barnabas.testing.identity_provider import IdentityProvider
    from barnabas.testing.realm import KerberosLogin
    from barnabas.testing.schemas import Schemas

_BROKERS_MAX: Final = 32


class KafkaBase:
    """The base of `KafkaBroker` and `KafkaCluster`. Methods raise ClientError for broker errors."""

    _size = 1

    def __init__(self, **options: Unpack[Options]) -> None:
        self._spec = read_options(options, size=self._size, is_cluster=isinstance(self, KafkaCluster))
        self._internal = InternalClient(self._spec.config)
        self._cleanup = ExitStack()
        self._lock = threading.Lock()
        self._owner = 0
        self._warnings: list[str] = []
        self._used = Used()
        self.hooks = Hooks(self)
        self.faults = Faults(lambda: self.brokers, self.hooks.calls)

    def start(self) -> Self:
        """Start the broker or cluster with no data from earlier runs, and return once it serves clients.

        Raises StartupError if it cannot start.
        """
        with self._lock, ExitStack() as cleanup:
            if self._internal.nodes:
                raise RuntimeError("already started; use restart() after stop() or kill()")
            root = Path(FORK_SERVER.make_directory())
            cleanup.callback(remove_tree, str(root))
            cleanup.callback(self._internal.nodes.clear)
            self._start_login_service(root, cleanup)
            self._owner, self._used = os.getpid(), Used()
            min_isr = self._spec.cluster_config.get(MIN_ISR, 1)
            self._stored = StoredConfigs(self._internal.nodes, self._internal.connect, min_isr)
            ignored = self._start_nodes(root, cleanup)
            self._warnings = no_effect_warnings(ignored, self._spec.given_keys)
            if self._spec.container:
                self._warnings.append("the container listener is open to the network")
            for text in self._warnings:
                warnings.warn(text, stacklevel=3)
            for trial in self.hooks.trials:
                cleanup.enter_context(trial(self))
            cleanup.callback(self.hooks.calls.clear_rules)
            cleanup.callback(self.hooks.end_services_and_proxies)
            cleanup.callback(self.settle)
            send_seed(self._internal, self._spec)
            self._cleanup = cleanup.pop_all()
        return self

    def _start_login_service(self, root: Path, cleanup: ExitStack) -> None:
        if self._spec.security.kerberos:
            from barnabas.testing.realm import SHARED_REALM  # noqa: PLC0415 - slow to import

            self._spec.security.realm = cleanup.enter_context(SHARED_REALM.use(USERNAME))
        if self._spec.security.oauth:
            from barnabas.testing.identity_provider import IdentityProvider  # noqa: PLC0415 - slow to import

            provider = self._spec.security.provider = IdentityProvider(
                root, claim_port(cleanup), self._spec.passwords, self._spec.config
            )
            cleanup.callback(provider._close)
            provider.start()

    def reset(self) -> None:
        """Restore the topics, records and users that the broker or cluster was created with.

        Other users and other non-internal topics are removed. So are groups, open transactions, quotas,
        schemas and faults. Stopped brokers are restarted. Connections stay open, and the clock is not set
        back.
        """
        self.recover()
        if (
            self._spec.has_registry
        ):  # its topic stays, so that no id that a client has cached changes its meaning
            self.schemas._clear()
        with self._internal.connect() as client:
            kept = self._spec.kept_topics
            deleted = {one.topic_id for one in client.topics() if not one.internal and one.name not in kept}
            config, has_elr = self._spec.cluster_config, stored_on(self._internal.nodes[0])["has_elr"]
            clearing.clear(client, self._spec.passwords, config, kept, has_elr=has_elr)
        self._internal.wait_until_gone(deleted)
        send_seed(self._internal, self._spec)

    def recover(self) -> None:
        """Resume or restart every broker that is down or has changed settings, and remove the fault rules.

        The settings return to those that the broker was created with, and so does the identity provider. Data
        stays.
        """
        if self._spec.security.provider is not None:
            self._spec.security.provider._recover()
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
        role_settings: Mapping[str, object],
        on_change: Callable[[Node], None],
    ) -> dict[str, str]:
        return start_brokers(
            self._spec,
            self._internal.nodes,
            root,
            cleanup,
            role_settings=role_settings,
            on_change=on_change,
            make_way=self._stored.make_way,
        )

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
                if isinstance(error, Exception) and self._internal.nodes and self._owner == os.getpid():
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
        return self._internal.started()

    @property
    def bootstrap_servers(self) -> str:
        """`HOST:PORT` of each broker, separated by commas."""
        return ",".join(f"{self._spec.security.host}:{node.port}" for node in self.brokers)

    @property
    def container_bootstrap_servers(self) -> str:
        """As `bootstrap_servers`, for applications in containers. Needs `container_listener`."""
        if self._spec.container is None:
            raise RuntimeError("there is no listener for containers; pass container_listener='HOST[:PORT]'")
        return ",".join(address_text(*node._container) for node in self.brokers if node._container)

    @property
    def console_url(self) -> str:
        """The URL of the first running broker's web console. Needs `console=True`."""
        return self._internal.running()[0].console_url

    @property
    def schema_registry_url(self) -> str:
        """The URL of the first running broker's schema registry. Needs `schema_registry=True`."""
        return self._internal.running()[0].schema_registry_url

    @cached_property
    def schemas(self) -> Schemas:
        """A helper that registers schemas, and writes and reads records with them.

        It needs `schema_registry=True`.
        """
        from barnabas.testing.schemas import Schemas  # noqa: PLC0415 - slow to import

        if not self._spec.has_registry:
            raise RuntimeError("the schema registry is off; pass schema_registry=True")
        return Schemas(self, min(3, self._size))

    def login(self, user: str = USERNAME) -> Login:
        """Return an object with the client settings, such as `confluent_config`, for logging in as `user`.

        The user is the default one, or one from the constructor's `users` argument. With Kerberos it can be
        any name, and gets a keytab. With OAuth it can be any name too.
        """
        if self._spec.security.oauth:
            check_oauth_user(arguments.text("user", user))
            return Login(
                self.bootstrap_servers, self._spec.security, user, self._spec.passwords.get(user, PASSWORD)
            )
        if self._spec.security.kerberos:
            login = Login(self.bootstrap_servers, self._spec.security, arguments.text("user", user), "")
            login.kerberos  # noqa: B018 - creates the user, or raises
            return login
        if arguments.text("user", user) not in self._spec.passwords:
            raise ValueError(f"user must be one of {', '.join(self._spec.passwords)}, not {user!r}")
        return Login(self.bootstrap_servers, self._spec.security, user, self._spec.passwords[user])

    @property
    def kerberos(self) -> KerberosLogin | None:
        """The default user's principal, keytab, krb5.conf and variables; None without Kerberos."""
        return self.login().kerberos

    @property
    def oauth(self) -> IdentityProvider:
        """The identity provider, which gives out tokens and can be stopped. It needs `oauth=True`."""
        self.brokers  # noqa: B018 - raises if not started
        if self._spec.security.provider is None:
            raise RuntimeError("there is no identity provider; pass oauth=True")
        return self._spec.security.provider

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
        self._internal.create_topic(arguments.text("name", name), Topic.of(given))
        self._used.note("topic", name)

    def delete_topic(self, name: str) -> None:
        """Delete a topic and wait until no running broker knows it."""
        self._internal.delete_topic(name)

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
        self._internal.write(self._use_topic("topic", topic), records)

    def _use_topic(self, argument: str, name: object) -> str:
        return self._used.note("topic", arguments.topic_name(argument, name))

    def records(
        self, topic: str, *, read_committed: bool = True, missing_ok: bool = False
    ) -> list[ConsumedRecord]:
        """Return the topic's records, ordered by partition and offset.

        A missing topic raises ClientError, unless `missing_ok`.
        """
        self._use_topic("topic", topic)
        read_committed = arguments.flag("read_committed", read_committed)
        self.hooks.note_look(topic)
        with self._internal.connect() as client:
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
            self._internal.wait(missing, timeout, self.hooks.reason_to_give_up)
        finally:
            self.hooks.note_look(topic)
        self.hooks.read_early()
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
            self._internal.wait(
                lambda client: inspection.unconsumed(client, group, topics),
                timeout,
                self.hooks.reason_to_give_up,
            )
        except TimeoutError as error:
            lines = inspection.why_stuck(
                self.brokers, lambda: self._internal.connect(timeout_s=6), group, topics
            )
            raise TimeoutError("\n".join([str(error), *lines])) from None
        self.hooks.read_early()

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
        self._internal.wait(
            lambda client: inspection.not_reading(client, self.brokers, group, topics),
            timeout,
            self.hooks.reason_to_give_up,
        )

    def committed_offsets(self, group: str) -> dict[str, dict[int, int]]:
        """Return a group's committed offsets by topic and partition; none for a group that does not exist."""
        self._used.note("group", arguments.text("group", group))
        found: dict[str, dict[int, int]] = {}
        with self._internal.connect() as client:
            for (topic, partition), offset in sorted(groups.committed_offsets(client, group).items()):
                found.setdefault(topic, {})[partition] = offset
        return found

    def wait_for_cleanup(self, *, timeout: float = TIMEOUT_S) -> None:
        """Run the retention and compaction that are due and wait for them, or raise TimeoutError."""
        wait_while(
            lambda: [
                line
                for node in self._internal.running()
                for line in node._admin_command("faults", clean_logs=True)["pending"]
            ],
            arguments.seconds("timeout", timeout),
        )

    def metrics(self) -> dict[str, float]:
        """Return the metrics by series, such as `name{topic="a"}`, added up over the running brokers.

        Needs the `web` extra.
        """
        from barnabas.testing import metrics  # noqa: PLC0415 - needs an extra

        return metrics.by_series(one for node in self._internal.running() for one in node._samples())

    def metric(self, name: str, labels: Mapping[str, object] | None = None) -> float:
        """Return the sum of a metric's series that have these labels, over the running brokers."""
        return sum(node.metric(name, labels) for node in self._internal.running())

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
        elif self._spec.security.oauth:
            allowed = texts_of(system_properties(os.environ)).get(ALLOWED_URLS)
            for_java = f'"-D{ALLOWED_URLS}={",".join(filter(None, [allowed, self.oauth.token_url]))}"'
        if for_java:
            variables["JAVA_TOOL_OPTIONS"] = f"{os.environ.get('JAVA_TOOL_OPTIONS', '')} {for_java}".lstrip()
        if self._spec.has_registry:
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
        refusals = self._spec.security.provider._error_lines() if self._spec.security.provider else []
        text = inspection.report(
            self.brokers, lambda: self._internal.connect(timeout_s=6), self._used, refusals
        )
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
        if self._spec.security.realm is not None:
            self._spec.security.realm.delete_tickets()
        if self._spec.security.provider is not None:
            self._spec.security.provider._clear_report()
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
        spec = self._spec
        self._controller = ControllerNode(spec.controller_id, root, cleanup, lambda _: None)
        not_applied = self._controller.start(spec)
        role_settings = spec.member_settings(self._controller.port)
        ignored = self._start_brokers(root, cleanup, role_settings, self._wait_for_metadata)
        self._wait_for_metadata(*self._internal.nodes)
        unused = set(not_applied).union(*self._spec.own_configs.values())
        found = {key: why for key, why in ignored.items() if key in unused}
        found |= {key: why for key, why in not_applied.items() if key in self._spec.controller_config}
        for node in self._internal.nodes:
            found |= stored_on(node)["hidden"]
        return found

    def restart(self, config: Mapping[str, object] | None = None) -> None:
        """Restart the brokers one at a time, and then the controller if there are settings to change."""
        changes = changed_settings(config)
        ignored: dict[str, str] = {}
        for node in sorted(self.brokers, key=attrgetter("is_running")):
            ignored |= node._restart({**node._changes, **changes})
            if all(one.is_running for one in self._internal.nodes):
                self.wait_until_in_sync()
        unused = self._controller._restart({**self._controller._changes, **changes}) if changes else {}
        hidden = self._stored.make_way(self._internal.nodes, changes)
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
        for node in changed:
            if not node.is_running:
                self._controller.fence(node.node_id)

        def outdated(client: Cluster) -> list[str]:
            listed = client.broker_ids()
            return [
                f"no metadata yet for {one}" for one in changed if (one.node_id in listed) != one.is_running
            ]

        self._internal.wait_on_each(outdated)

    def leader(self, topic: str, partition: int = 0) -> Node:
        """Return the leader of a partition, waiting for an election if it has none."""
        with self._internal.connect() as client:
            found = client.leader_of(
                arguments.topic_name("topic", topic), arguments.integer("partition", partition)
            )
        return self.brokers[found.leader - self._spec.first_id]

    def wait_until_in_sync(self, *, timeout: float = TIMEOUT_S) -> None:
        """Wait until the ISR of every partition is its running replicas, or raise TimeoutError."""
        running = {node.node_id for node in self._internal.running()}

        def under_replicated(client: Cluster) -> list[str]:
            partitions = (one for topic in client.topics() for one in topic.partitions)
            return [
                f"{one.topic}-{one.partition} has ISR {one.isr}"
                for one in partitions
                if set(one.isr) != running.intersection(one.replicas)
            ]

        self._internal.wait_on_each(under_replicated, arguments.seconds("timeout", timeout))
