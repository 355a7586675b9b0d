"""Supervised applications, each with one client at a time, and a ledger of what their clients report.

Everything happens on the test's thread, in `Applications.run_until`: events are taken, closed clients are
replaced, and steady producers take a step.
"""

import itertools
import queue
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field

from tests.backup.copier import Copier
from tests.backup.driven import LIBRARIES, Host
from tests.backup.payments import PAYMENTS

ORDERS = "orders"
PARTITIONS = {ORDERS: 2, PAYMENTS: 1}
STEP_S = 0.1

LIBRDKAFKA = {"metadata.recovery.strategy": "none"}
"""Its re-bootstrap can deadlock after any outage of a lone broker; see docs/reference/errors.md."""


@dataclass(slots=True, kw_only=True)
class Transaction:
    keys: list = field(default_factory=list)
    requested: str | None = None
    committed_at: float | None = None


@dataclass(slots=True, kw_only=True)
class Sent:
    """A record. The times of its producer tell in which history its schema was registered and cached."""

    topic: str
    partition: int
    application_added_at: float = 0.0
    client_started_at: float = 0.0
    transaction: Transaction | None = None
    acknowledged_at: float | None = None
    offset: int = -1

    def is_promised_since(self, moment):
        promised_at = self.transaction.committed_at if self.transaction else self.acknowledged_at
        return promised_at is not None and promised_at >= moment


@dataclass(slots=True)
class Ledger:
    """Attributes:
    sent: key -> record.
    read: group -> key -> the values that its members got.
    undecodable: group -> key -> the deserializer's error.
    errors: (time, application, event, message) of each error that an application saw.
    """

    sent: dict = field(default_factory=dict)
    transactions: list = field(default_factory=list)
    read: dict = field(default_factory=lambda: defaultdict(lambda: defaultdict(set)))
    undecodable: dict = field(default_factory=lambda: defaultdict(dict))
    errors: list = field(default_factory=list)


@dataclass(slots=True, kw_only=True, eq=False)
class Application:
    """Attributes:
    is_steady: whether a producer sends all the time, or only when the test says so.
    stops_on_errors: whether it exits, and is restarted, also after errors that its client survives.
    client: the name of its current client, whose `state` is starting, ready or stopping.
    in_flight: the keys without an outcome.
    outcomes: counts the events of all its clients.
    """

    name: str
    library: str
    role: str
    topic: str
    settings: dict
    is_steady: bool
    stops_on_errors: bool
    client: str = ""
    state: str = "starting"
    added_at: float = field(default_factory=time.monotonic)
    started_at: float = 0.0
    in_flight: set = field(default_factory=set)
    transaction: Transaction | None = None
    outcomes: Counter = field(default_factory=Counter)

    @property
    def group(self):
        return self.settings.get("group.id")

    @property
    def is_transactional(self):
        return "transactional.id" in self.settings

    @property
    def can_send(self):
        return self.state == "ready" and not (self.transaction and self.transaction.requested)

    @property
    def is_idle(self):
        return self.can_send and not self.in_flight

    @property
    def successes(self):
        return self.outcomes["committed" if self.is_transactional else "acknowledged"]


class Applications:
    """All applications of a run. Their commands and events are in events.log in `folder`."""

    def __init__(self, folder, bootstrap, rng, *, has_defaults=False):
        self._librdkafka = {} if has_defaults else LIBRDKAFKA
        self.ledger = Ledger()
        self.all = []
        self.is_producing = False
        self._folder, self._bootstrap, self._rng = folder, bootstrap, rng
        self._events = queue.SimpleQueue()
        self._by_client = {}
        self._numbers = itertools.count()
        self._next_step_at = 0.0
        self._log = (folder / "events.log").open("w", buffering=1)
        self.hosts = {library: Host(library, folder, self._events) for library in LIBRARIES}
        self.copiers = [Copier(library, bootstrap, ORDERS, folder) for library in LIBRARIES]

    def close(self):
        for program in (*self.hosts.values(), *self.copiers):
            program.kill()
        self._log.close()

    def note(self, *words):
        print(time.strftime("%T") + f".{time.time_ns() // 10**6 % 1000:03}", *words, file=self._log)

    def add(self, library, name, role, settings, *, topic=ORDERS, is_steady=False):
        application = Application(
            name=f"{library}.{name}",
            library=library,
            role=role,
            topic=topic,
            settings=settings | (self._librdkafka if library == "librdkafka" else {}),
            is_steady=is_steady,
            stops_on_errors=self._rng.random() < 0.5,
        )
        self.all.append(application)
        self._start(application)
        return application

    def _start(self, application):
        application.client = f"{application.name}.{next(self._numbers)}"
        application.state = "starting" if application.role == "producer" else "ready"
        application.started_at = time.monotonic()
        application.in_flight, application.transaction = set(), None
        self._by_client[application.client] = application
        settings = {"bootstrap.servers": self._bootstrap} | application.settings
        words = [f"{name}={value}" for name, value in settings.items()]
        self._command(application, "start", application.role, application.topic, *words)

    def _command(self, application, *words):
        self.note(">", application.client, *words)
        self.hosts[application.library].command(application.client, *words)

    def restart(self, application):
        if isinstance(application, Copier):
            self.note("killing", application.name)
            application.restart()
        elif application.state != "stopping":
            application.state = "stopping"
            self._command(application, "stop")

    def kill_and_restart(self, library):
        """Kill a library's process, and start all its applications in a new one."""
        self.note("killing", library)
        self._take_events()
        self.hosts[library].kill()
        self.hosts[library] = Host(library, self._folder, self._events)
        self._take_events()
        for application in self.all:
            if application.library == library and application.started_at < self.hosts[library].started_at:
                self._start(application)

    def send(self, producer, partition):
        """Send a record, in a transactional producer's open transaction or else in a new one."""
        if producer.is_transactional and not producer.transaction:
            producer.transaction = Transaction()
            self.ledger.transactions.append(producer.transaction)
            self._command(producer, "begin")
        key = f"{producer.client}:{next(self._numbers)}"
        self.ledger.sent[key] = Sent(
            topic=producer.topic,
            partition=partition,
            application_added_at=producer.added_at,
            client_started_at=producer.started_at,
            transaction=producer.transaction,
        )
        if producer.transaction:
            producer.transaction.keys.append(key)
        producer.in_flight.add(key)
        self._command(producer, "send", partition, key)

    def end_transaction(self, producer, request):
        """Request a commit or an abort, if a transaction is open."""
        if producer.transaction and producer.can_send:
            producer.transaction.requested = request
            self._command(producer, request)

    def run_until(self, holds, timeout_s, pause_s=0.02):
        """Keep the applications running until `holds()`. Return whether it did in time."""
        deadline = time.monotonic() + timeout_s
        while True:
            self._take_events()
            self._supervise_copiers()
            if holds():
                return True
            if time.monotonic() >= deadline:
                return False
            if self.is_producing and time.monotonic() >= self._next_step_at:
                self._next_step_at = time.monotonic() + STEP_S
                self._step()
            time.sleep(pause_s)

    def run_for(self, duration_s):
        self.run_until(lambda: False, duration_s)

    def _step(self):
        for producer in self.all:
            # More than five in flight would only queue in the client.
            if not (producer.is_steady and producer.can_send and len(producer.in_flight) < 5):
                continue
            if self._rng.random() < 0.5:
                continue
            if producer.transaction and self._rng.random() < 0.35:
                self.end_transaction(producer, "commit" if self._rng.random() < 0.8 else "abort")
            else:
                self.send(producer, self._rng.randrange(PARTITIONS[producer.topic]))

    def _supervise_copiers(self):
        for copier in self.copiers:
            if error := copier.restart_if_failed():
                self.note("<", copier.name, "failed", error)
                self.ledger.errors.append((time.monotonic(), copier, "failed", error))

    def _take_events(self):
        while not self._events.empty():
            event = self._events.get()
            self.note("<", event.client, event.kind, event.rest)
            application = self._by_client[event.client]
            application.outcomes[event.kind] += 1
            self._record(application, event)
            if event.client == application.client:
                self._supervise(application, event)

    def _record(self, application, event):
        key, _, detail = event.rest.partition(" ")
        if event.kind == "acknowledged":
            self.ledger.sent[key].acknowledged_at, self.ledger.sent[key].offset = event.at, int(detail)
        elif event.kind == "committed":
            application.transaction.committed_at = event.at
        elif event.kind == "read":
            self.ledger.read[application.group][key].add(detail)
        elif event.kind == "undecodable":
            self.ledger.undecodable[application.group][key] = detail
        if event.kind in ("acknowledged", "refused"):
            application.in_flight.discard(key)
        if event.kind in ("error", "failed"):
            self.ledger.errors.append((event.at, application, event.kind, event.rest))
        elif event.kind in ("refused", "undecodable") and not self._was_aborted_on_request(event.kind, key):
            self.ledger.errors.append((event.at, application, event.kind, detail))

    def _was_aborted_on_request(self, kind, key):
        transaction = self.ledger.sent[key].transaction
        return kind == "refused" and transaction is not None and transaction.requested == "abort"

    def _supervise(self, application, event):
        # A transactional application learns of refused records when it commits.
        is_error = event.kind == "error" or (event.kind == "refused" and not application.is_transactional)
        if event.kind == "ready" and application.state == "starting":
            application.state = "ready"
        elif event.kind in ("committed", "aborted"):
            application.transaction = None
        elif event.kind == "failed":
            application.state = "stopping"
        elif event.kind == "closed":
            self._start(application)
        elif is_error and application.stops_on_errors:
            self.restart(application)
