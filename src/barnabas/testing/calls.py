"""Injects faults into a service's calls to its database or another server, and records those calls.

The calls are reported by a TCP proxy, or by a test library that wraps the service's `DataSource`. Only the
size and a short hash of each request are kept.

An exploration aims faults only at *work* calls, which the service makes to process its input. All others,
such as health checks, are *background* calls. To tell them apart, this module remembers the requests that the
service makes before it receives its first Kafka record. Any other request is *new*. If the service reads no
topic, each request is new the first time that it is made.

A call with a new request is work. So is the next call on the same connection. For example, a COMMIT after a
new INSERT is work, even if the service also sent a COMMIT at startup.

A call does not prove that anything was stored. Only reading the database does.
"""

from __future__ import annotations

import hashlib
import threading
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import TYPE_CHECKING, Any, Final

from barnabas.testing.events import Event, Kind
from barnabas.testing.kinds import CallFault
from barnabas.testing.outcome.observers import Observers
from barnabas.testing.processes import now_s, sleep
from barnabas.testing.traffic import keep

if TYPE_CHECKING:
    from barnabas.testing.journal import Journal

_KEPT_MAX: Final = 10_000
_LOGIN_CALLS_MAX: Final = 6
_KILL_WAIT_S: Final = 1
"""How long a proxied call stays open after a fault sends SIGKILL to the service.

The service must die before the connection closes, or it could react to the error.
"""


@dataclass(slots=True, kw_only=True)
class Call:
    """One request from the service under test to a database or another server.

    The call lasts until the first byte of the response.

    Attributes:
        connection: identifies the call's connection by the id of the first call that was made on it.
        number: the call's position, from 1, among the calls that the service made to this server to process
            its input. It is 0 for a background call, such as a health check.
        is_new: the request differs from all that the service made before it received its first Kafka record.
        opening: a fingerprint of the first few calls on this connection, used to recognise a login. The bytes
            of a login differ each time, because they include a random nonce. So the fingerprint hashes only
            the connection's first request, and holds just the size of each later one. It is empty for a call
            that is not among the first few.
        fault: the fault that hit this call.
    """

    id: int
    target: str
    connection: int = 0
    number: int = 0
    is_new: bool = False
    opening: tuple[object, ...] = ()
    size_bytes: int = 0
    fault: CallFault | None = None
    digest: hashlib.blake2b = field(default_factory=lambda: hashlib.blake2b(digest_size=4))

    @property
    def outcome(self) -> str:
        return self.fault.outcome if self.fault else "pass"

    def add(self, data: bytes) -> None:
        self.size_bytes += len(data)
        self.digest.update(data)


@dataclass(slots=True)
class _Installed:
    """An installed fault rule for database or HTTP calls.

    Attributes:
        state: the hit count and flags such as `is_removed`. The `faults.Rule` that the test holds reads and
            changes the same dict.
    """

    kind: CallFault
    state: dict[str, Any]
    end_s: float | None = None

    @property
    def is_lasting(self) -> bool:
        if self.end_s is None or "is_removed" in self.state:
            return False
        return now_s() < self.end_s or "is_prolonged" in self.state

    def fires(self, call: Call) -> bool:
        rule = self.kind.rule
        if rule.target not in (None, call.target):
            return False
        if self.end_s is not None:
            return self.is_lasting
        if rule.only not in (None, call.digest.hexdigest()):
            return False
        is_of_exploration = "is_kept" in self.state
        if (is_of_exploration and not call.number) or not rule.fires("", (), [rule.group or ""]):
            return False
        if self.kind.duration_ms or rule.seconds is not None:
            self.end_s = now_s() + self.kind.duration_ms / 1000
        return True


class Calls:
    """Tracks the calls that the services of one test broker or cluster make. Thread-safe.

    Attributes:
        journal: where the calls are recorded during an exploration.
        is_recording: False once the service has finished its work, so that its calls at shutdown are not
            recorded.
    """

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._rules: list[_Installed] = []
        self._ids = count(1)
        self._in_flight: dict[int, Call] = {}
        self._background: dict[tuple[object, ...], None] = {}
        self._work: Counter[str] = Counter()
        self.journal: Journal | None = None
        self.is_recording = False
        self.observers = Observers()

    def record(self, journal: Journal | None) -> None:
        """Record the database and HTTP calls in `journal` from now on. None stops the recording.

        The previous journal is closed.
        """
        with self._changed:
            if self.journal:
                self.journal.close()
            self.journal, self.is_recording = journal, journal is not None
            self._work.clear()
            if journal and not journal.has_input:
                self._background.clear()

    def add_rule(self, fields: Mapping[str, Any]) -> dict[str, Any]:
        from barnabas.testing.rules import FaultRule  # noqa: PLC0415 - it imports the broker's routes

        try:
            kind = FaultRule(**fields).kind
        except TypeError as error:
            raise ValueError(str(error).partition("() ")[2]) from None
        assert isinstance(kind, CallFault)
        with self._changed:
            self._rules.append(installed := _Installed(kind, {"hits": 0}))
        return installed.state

    def clear_rules(self) -> None:
        for installed in list(self._rules):
            if "is_kept" not in installed.state:
                installed.state["is_removed"] = True
        self._sync_rules()

    def _sync_rules(self) -> None:
        with self._changed:
            self._rules = [installed for installed in self._rules if "is_removed" not in installed.state]
            self._changed.notify_all()

    @property
    def is_holding(self) -> bool:
        return any(installed.is_lasting and installed.kind.outcome == "pass" for installed in self._rules)

    def is_down(self, target: str) -> bool:
        outages = (installed.kind for installed in self._rules if installed.is_lasting)
        return any(kind.outcome == "fail" and kind.rule.target in (None, target) for kind in outages)

    def begin(
        self, target: str, request: bytes, *, previous: Call | None = None, is_write: bool = False
    ) -> Call:
        """Register the start of a call to a database or another server, and block while a fault delays it.

        The caller must then call `end`, unless the call's outcome is `fail`.

        Args:
            previous: the preceding call on the same connection.
            is_write: the caller knows that the call is a write. Once the service has received a record, a
                write never counts as a background call, such as a health check. Other calls can count as
                background if the service made the same request before it received any record.
        """
        if self.is_recording:
            self.observers.before_call(target)
        with self._changed:
            call = Call(id=next(self._ids), target=target)
            call.connection = previous.connection if previous else call.id
            call.add(request)
            self._classify(call, previous, is_write)
            if hit := next((installed for installed in self._rules if installed.fires(call)), None):
                call.fault = hit.kind
                hit.state["hits"] += 1
                if hit.state["hits"] == 1 and call.outcome != "drop_response":
                    self._note_fault(call)
                if call.outcome == "fail":
                    self._note("call failed", call)
                    return call
                if hit.is_lasting:
                    self._note("call held", call)
                while hit.end_s and hit.is_lasting:
                    self._changed.wait(max(0.01, hit.end_s - now_s()))
            keep(self._in_flight, call.id, call, _KEPT_MAX)
            return call

    def _classify(self, call: Call, previous: Call | None, is_write: bool) -> None:
        if not (self.journal and self.is_recording):
            return
        request = call.target, call.digest.digest()
        if previous is None:
            call.opening = request
        elif previous.opening and len(previous.opening) <= _LOGIN_CALLS_MAX:
            call.opening = (*previous.opening, call.size_bytes)
        has_delivery = self.journal.has_input and self.journal.has_delivery()
        is_new = request not in self._background and call.opening not in self._background
        if not has_delivery:
            keep(self._background, request, None, _KEPT_MAX)
            keep(self._background, call.opening or request, None, _KEPT_MAX)
            if self.journal.has_input:
                return
        call.is_new = is_new
        may_commit = previous is not None and previous.is_new
        if call.is_new or may_commit or is_write:
            self._work[call.target] += 1
            call.number = self._work[call.target]

    def end(self, call_id: int, *, has_succeeded: bool) -> None:
        """Record the result of a call, before the service learns it."""
        with self._changed:
            if (call := self._in_flight.pop(call_id, None)) is None:
                raise ValueError(f"call {call_id} is unknown or has ended")
            if not has_succeeded:
                self._note("call failed", call)
                return
            if call.outcome == "drop_response":
                self._note_fault(call)
            self._note("call unanswered" if call.outcome == "drop_response" else "called", call)
        if call.fault and call.fault.signal == "SIGKILL":
            sleep(_KILL_WAIT_S)

    def forget(self, call: Call) -> None:
        """Stop tracking a database or HTTP call whose connection closed before any response came.

        An example is the last message of a database client, which only announces that it is disconnecting.
        """
        with self._changed:
            self._in_flight.pop(call.id, None)

    def note_unreachable(self, target: str) -> None:
        self._write(Event(kind="unreachable", target=target))

    def _note_fault(self, call: Call) -> None:
        self._write(Event(kind="fault", detail=f"a call to {call.target}"))

    def _note(self, kind: Kind, call: Call) -> None:
        digest = call.digest.hexdigest()
        self._write(
            Event(
                kind=kind,
                target=call.target,
                connection=call.connection,
                sequence=call.number,
                size_bytes=call.size_bytes,
                digest=digest,
            )
        )

    def _write(self, event: Event) -> None:
        if self.is_recording and (journal := self.journal):
            journal.write(event)
