"""Dispatches the commands that local tools send to the admin socket in the data directory.

A request is a JSON frame, {"command": name, "arguments": {...}}, and the response is {"result": ...} or
{"error": text}. Each command is a function in its own file, imported on first use. A long command yields its
JSON in chunks and lets the event loop run in between, so that ten thousand partitions stall no client. The
broker's state may change between chunks, which is acceptable for statistics.

A custom API on the client listeners was rejected. The socket's access control is file ownership instead of
security settings, and it still works when the broker has run out of client connections.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from barnabas.base.errors import ApiError, ProtocolError
from barnabas.timing.steps import StepRunner, Steps, wait_for

if TYPE_CHECKING:
    from barnabas.admin_socket.local_backup import Hold
    from barnabas.admin_socket.progress import ProgressSampler
    from barnabas.handlers.dispatch import Dispatcher
    from barnabas.handlers.services import BrokerServices
    from barnabas.net.contracts import ClientConnection
    from barnabas.net.reactor import Reactor
    from barnabas.net.tls_context import ListenerTls
    from barnabas.system.cold_reads import ColdReads
    from barnabas.timing.timer_wheel import TimerWheel

_log = logging.getLogger(__name__)

COMMANDS: Final[Mapping[str, str]] = {
    "activity": "activity",
    "backup_begin": "backup",
    "backup_check": "backup",
    "client_history": "group_history",
    "cluster_facts": "cluster_facts",
    "explain": "explain",
    "explain_share": "explain_share",
    "faults": "faults",
    "fetch_sessions": "fetch_sessions",
    "fetches": "fetches",
    "group_history": "group_history",
    "health": "health",
    "sought_groups": "group_history",
    "statistics": "statistics",
    "survey_clients": "survey",
    "survey_groups": "survey",
    "survey_names": "survey",
    "survey_partitions": "survey",
    "survey_records": "survey",
}
"""Command -> NAME. The module `local_NAME` in this package has a function named after the command."""


WAITING: Final = b" "
WAIT_MS: Final = 1
"""A command that waits, for example for the disk, yields the chunk WAITING and is resumed after this long."""


@dataclass(slots=True, kw_only=True)
class LocalServices:
    """The broker components that commands can inspect."""

    services: BrokerServices
    reactor: Reactor
    timers: TimerWheel
    dispatcher: Dispatcher
    cold_reads: ColdReads | None
    tls: Mapping[str, ListenerTls] = field(default_factory=dict)
    disk_space: Callable[[], dict[str, dict[str, int]]] = dict
    progress: ProgressSampler | None = None
    batch_timestamps: dict[tuple[bytes, int, int], int] = field(default_factory=dict)
    """By topic id, partition and offset: what the last scrape read. At most one for each committed offset."""
    lag_measurements: int = 0
    """Those under way. One that waits for a disk outlasts its scrape."""
    caller: ClientConnection | None = None
    """The connection of the command that is being called; not valid after the command's first chunk."""
    backup: Hold | None = None
    login_problems: Callable[[], list[str]] = list


Command = Callable[[LocalServices, Mapping[str, Any]], "object | Iterator[bytes]"]
"""Handles one request: returns a JSON-serializable value, or yields the chunks of one JSON value.

Raises:
    ApiError, ValueError: invalid arguments. The message is shown to the user.
"""


class LocalCommands:
    """Handles the requests on the admin socket. `local` must be set before the first one."""

    __slots__ = ("_commands", "_steps", "answered", "failed", "local")

    local: LocalServices

    def __init__(self, steps: StepRunner) -> None:
        self._steps = steps
        self._commands: dict[str, Command] = {}
        self.answered = 0
        self.failed = 0

    def statistics(self) -> dict[str, int]:
        return {"answered": self.answered, "failed": self.failed}

    def connection_opened(self, connection: ClientConnection) -> None:
        """Do nothing: no state is kept per connection."""

    def connection_closed(self, connection: ClientConnection) -> None:
        """Do nothing: a command in progress stops when it sees that the connection is closed."""

    def request_waiting(self, connection: ClientConnection, frame: memoryview) -> None:
        """Do nothing: a connection's requests are handled one at a time."""

    def request_received(self, connection: ClientConnection, frame: memoryview) -> None:
        """Handle one request, immediately or over several event loop iterations.

        Raises:
            ProtocolError: the frame is not a valid request.
        """
        name, arguments = _parse(bytes(frame))
        self._steps.run(self._respond(connection, name, arguments))

    def _respond(self, connection: ClientConnection, name: str, arguments: Mapping[str, Any]) -> Steps[None]:
        chunks = [b'{"result":']
        try:
            command = self._command(name)
            self.local.caller = connection
            result = command(self.local, arguments)
            if not isinstance(result, Iterator):
                chunks.append(_encoded(result))
            for chunk in result if isinstance(result, Iterator) else ():
                if chunk is WAITING:
                    yield from wait_for(lambda go: self.local.reactor.call_later(WAIT_MS, partial(go, None)))
                else:
                    chunks.append(chunk)
                    yield None
                if not connection.is_open:
                    return
        except Exception as error:
            self._respond_error(connection, name, error)
        else:
            self.answered += 1
            connection.respond([b"".join((*chunks, b"}"))])

    def _command(self, name: str) -> Command:
        found = self._commands.get(name)
        if found is None:
            if name not in COMMANDS:
                raise ValueError(f"there is no command {name!r}, only {', '.join(sorted(COMMANDS))}")
            module = import_module(f"barnabas.admin_socket.local_{COMMANDS[name]}")
            found = self._commands[name] = getattr(module, name)
        return found

    def _respond_error(self, connection: ClientConnection, name: str, error: Exception) -> None:
        self.failed += 1
        if not isinstance(error, ApiError | ValueError):
            _log.exception("internal error in the command %s; please report this", name)
        connection.respond([b'{"error":', _encoded(str(error) or type(error).__name__), b"}"])


def _encoded(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def _parse(frame: bytes) -> tuple[str, Mapping[str, Any]]:
    try:
        request = json.loads(frame)
    except (ValueError, RecursionError) as error:  # RecursionError: deeply nested JSON
        raise ProtocolError(f"the request is not JSON: {error}") from None
    if not isinstance(request, dict):
        raise ProtocolError("the request is not a JSON object")
    name, arguments = request.get("command"), request.get("arguments", {})
    if not isinstance(name, str) or not isinstance(arguments, dict):
        raise ProtocolError("the request has no command, or its arguments are not an object")
    return name, arguments
