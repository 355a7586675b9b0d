"""The hooks through which exploration records a test broker's events and controls the service under test.

The test server offers every public method of `KafkaBroker` to test libraries in other languages. The hooks
are internal to exploration, so they are kept out of that public API.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from typing import TYPE_CHECKING, Any, Literal, Protocol

from barnabas.client.cluster import Cluster
from barnabas.net.local_client import NoBrokerError
from barnabas.testing.calls import Calls
from barnabas.testing.events import Event
from barnabas.testing.faults import Faults, Rule
from barnabas.testing.node import Node
from barnabas.testing.plugin import TRIAL_VARIABLE, load_plugin
from barnabas.testing.proxy import Proxy
from barnabas.testing.seed import Record
from barnabas.testing.service import Service

if TYPE_CHECKING:
    from barnabas.testing.kafka import KafkaBase


class Recording(Protocol):
    """The callbacks through which a test broker notifies an exploration of the test's progress.

    `read_early` is called when `wait_for_records` or `wait_until_consumed` succeeds, to snapshot the
    service's tables. `settle` is called when the test's body ends, to wait for the service to finish.
    """

    def read_early(self) -> None: ...
    def settle(self) -> None: ...


def _join_enclosing_run(kafka: KafkaBase) -> AbstractContextManager[object]:
    return load_plugin().join_run(kafka) if os.environ.get(TRIAL_VARIABLE) else nullcontext()


class Hooks:
    """The access that exploration has to one test broker or cluster, beyond the public API for tests.

    Attributes:
        trials: functions that set up one run of an exploration, for example by installing its fault. Each is
            called with the broker or cluster at startup, and returns a context manager. The context manager
            is entered before the initial topics and records are created, so its fault can change those
            records. It is exited when the brokers close.
        on_report: called with the text of each failure report that `KafkaBase.report` builds.
        why_give_up: polled by helpers such as `wait_for_records`. If it returns a reason, the helper raises
            TimeoutError with that reason at once.
    """

    def __init__(self, kafka: KafkaBase) -> None:
        self._kafka = kafka
        self.trials: list[Callable[[KafkaBase], AbstractContextManager[object]]] = [_join_enclosing_run]
        self.on_report: Callable[[str], None] | None = None
        self.why_give_up: Callable[[], object] | None = None
        self.recording: Recording | None = None
        self.calls = Calls()
        self.proxies: list[Proxy] = []
        self.services: list[Service] = []

    @property
    def nodes(self) -> list[Node]:
        """One `Node` for each broker.

        The list is empty once the `KafkaBroker` or `KafkaCluster` has been closed.
        """
        return list(self._kafka._internal.nodes)

    def client(self) -> Cluster:
        """Return a Kafka client whose requests are exempt from faults.

        While no broker is running, the client raises an error at once instead of waiting for a broker.
        """
        return self._kafka._internal.connect(outlasts_outage=False)

    def write(self, topic: str, records: list[Record]) -> None:
        self._kafka._internal.write(topic, records)

    def variables(self) -> dict[str, str]:
        return self._kafka._variables()

    def note(self, event: Event) -> None:
        """Add an event to the history, if one is being recorded."""
        if journal := self.calls.journal:
            journal.write(event)

    def note_look(self, topic: str) -> None:
        """Record that the test has read a topic. That matters only for a service without Kafka input."""
        if (journal := self.calls.journal) and not journal.has_input:
            journal.write(Event(kind="looked", topic=topic))

    def reason_to_give_up(self) -> object:
        return self.why_give_up and self.why_give_up()

    def read_early(self) -> None:
        """Let an exploration snapshot the service's database tables when a wait helper has succeeded.

        The end of the test may be too late, because some tests delete the rows once they have checked them.
        """
        if self.recording:
            self.recording.read_early()

    def end_services_and_proxies(self, chosen: Collection[object] | None = None) -> None:
        for service in self.services[::-1]:
            if chosen is None or service in chosen:
                self.services.remove(service)
                service.stop()
        for proxy in self.proxies[::-1]:
            if chosen is None or proxy in chosen:
                self.proxies.remove(proxy)
                proxy.close()
        for observer in self.calls.observers.all[::-1]:
            if chosen is None or observer in chosen:
                self.calls.observers.all.remove(observer)

    def running_services(self) -> list[Service]:
        """Return the services that the test started with `service` and has not stopped."""
        return [service for service in self.services if not service._is_stopped.is_set()]

    def signal_services(self, *, is_kill: bool) -> None:
        """Send SIGKILL (if `is_kill`) or SIGTERM to each service under test. Each is then started again."""
        for service in list(self.services):
            service._interrupt(is_kill=is_kill)

    def replicate_services(self) -> list[Service]:
        return [service._replicate() for service in self.running_services()]

    def service_reports(self) -> list[str]:
        return [service._report() for service in self.services]


def add_rule(faults: Faults, action: str, /, **fields: Any) -> Rule:
    """Install a fault of any kind, including those for which `Faults` has no method."""
    return faults._add(action, **fields)


def combined(rules: Iterable[Rule]) -> Rule:
    return Rule([installed for rule in rules for installed in rule._installed])


def mark_rule(rule: Rule, flag: Literal["is_kept", "is_prolonged"]) -> None:
    """Extend the life of an installed fault rule.

    Args:
        flag: `is_kept` makes the rule survive `faults.clear` and broker restarts. `is_prolonged` makes a
            delay or outage of database or HTTP calls last until the rule is removed, whatever its `seconds`.
    """
    for _, state in rule._installed:
        state[flag] = True


def end_rule(rule: Rule) -> bool:
    """Remove a rule, even if a broker has died, and return whether it hit a request."""
    for owner, state in rule._installed:
        state["is_removed"] = True
        with suppress(NoBrokerError):
            owner._sync_rules()
    return any(state["hits"] for _, state in rule._installed)


def count_requests(node: Node) -> dict[str, int]:
    """Start counting a broker's requests by API, and return the dict that will hold the counts.

    The dict is complete only after `end_count`.
    """
    return node._count_requests()


def end_count(node: Node) -> None:
    with suppress(NoBrokerError):
        node._sync_rules()
    node._requests = None


def record_history(node: Node, recorder: Mapping[str, object] | None) -> None:
    """Make a broker record its clients' activity to a history file, also across restarts.

    Pass the arguments of a `Recorder`, or None to stop recording.
    """
    node._record(recorder)
