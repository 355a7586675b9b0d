"""The main program of a test broker's or controller's process, which `system/forking.py` starts."""

import json
import logging
import os
import pkgutil
import re
import socket
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import IO, Any, Final

from barnabas.config.settings import Settings, load_settings
from barnabas.config.sources import SettingsError, SettingSource
from barnabas.config.status import APPLIED
from barnabas.operations.web.metrics_process import MetricsError, MetricsProcess
from barnabas.operations.web.startup import start_web
from barnabas.protocol import messages
from barnabas.server import hidden_settings
from barnabas.server.broker import StartError
from barnabas.server.controller_node import ControllerServer
from barnabas.system import disk, file_calls
from barnabas.testing.in_broker.injection import FaultBroker, ShiftedClock
from barnabas.testing.node_settings import HOST, INTERNAL_LISTENER, INTERNAL_USER

_SETTING_VARIABLES: Final = "KAFKA_|CLUSTER_ID$|EXTRA_ARGS$|.*JAVA_.*OPTIONS$"
"""Matches the environment variables, such as `KAFKA_*`, that a test broker must not read as its settings.

They are meant for the application under test. Other variables stay visible, for config providers.
"""

_PRELOADED_PACKAGES: Final = ("handlers", "controller", "server", "coordinator", "cluster", "admin_socket")
_PRELOADED_APIS: Final = (18, 3, 19, 0, 1, 2, 22, 10, 11, 14, 12, 13, 8, 9, 68, 56, 58, 60, 62, 63, 67)


def preload() -> Iterator[object]:
    """Do the imports and setup that each node would otherwise repeat, yielding between steps."""
    root = import_module("barnabas").__path__[0]
    for package in _PRELOADED_PACKAGES:
        for module in pkgutil.walk_packages([f"{root}/{package}"], f"barnabas.{package}."):
            with suppress(ImportError):  # it needs an extra that is not installed
                yield import_module(module.name)
    for spec in map(messages.BY_KEY.__getitem__, _PRELOADED_APIS):
        for message in (spec.request, spec.response):
            for version in spec.valid_versions:
                yield message.decoder(version), message._encoders[version]


def _run_commands(channel: IO[str], current: Callable[[], Any], stopping: threading.Event) -> None:
    """Carry out the commands that the test process sends, and exit this process when the channel closes.

    Each command is one line of JSON. The string "stop" shuts this broker or controller down. A number is sent
    only to a controller, which then fences the broker with that id.
    """
    with suppress(OSError):
        for message in map(json.loads, channel):
            if message == "stop":
                stopping.set()
                current().stop()
            else:
                server = current()
                server.reactor.call_soon_threadsafe(
                    partial(server.node.services.members.end_session, message)
                )
    os._exit(1)


def _settings_of(order: Mapping[str, Any]) -> Settings:
    settings = load_settings(
        environ={key: text for key, text in os.environ.items() if not re.match(_SETTING_VARIABLES, key)},
        overrides=[f"{key}={value}" for key, value in order["config"].items()],
        container=order["container"],
        data_dir=(order["data_dir"], SettingSource("barnabas.testing")),
        is_temporary=True,
    )
    settings.accepts_unsigned_tokens = True
    return settings


def skip_syncs() -> None:
    """Make every sync of this process a no-op. The data is temporary, and the page cache survives kill -9."""
    vars(file_calls)["_sync_once"] = vars(disk)["sync_volume"] = lambda *_, **__: True


def _adopt_surroundings(order: Mapping[str, Any]) -> None:
    """Take the test's current directory and environment, and start logging."""
    os.chdir(order["cwd"])
    os.environ.clear()
    os.environ.update(order["environ"])
    sys.stderr = open(2, "w", 1, "utf-8", "backslashreplace", closefd=False)  # noqa: SIM115
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")


def run(channel: socket.socket) -> None:
    """Run a broker or controller in this process, and return when it has stopped.

    The test process sends the settings to use over `channel`.
    """
    skip_syncs()

    def send(**fields: object) -> None:
        channel.sendall(json.dumps(fields).encode() + b"\n")

    send(pid=os.getpid())
    reader = channel.makefile()
    if not (line := reader.readline()):
        return
    order = json.loads(line)
    with open(order["log"], "ab") as log:
        os.dup2(log.fileno(), 2)
    if program := order.get("program"):  # a KDC; the open channel shows that it is alive
        channel.set_inheritable(True)
        os.execve(program[0], program, order["environ"])
    if endpoint := order.get("token_endpoint"):
        from barnabas.testing.in_broker import token_endpoint  # noqa: PLC0415 - slow to import

        token_endpoint.serve(endpoint, reader, send)
        return
    _adopt_surroundings(order)
    # After a restart, the test process replaces the stored values, and warns of any that remain.
    logging.getLogger(hidden_settings.__name__).disabled = True

    def start() -> MetricsProcess | None:
        server.start()
        console, registry = ((HOST, port) if port else None for port in order["web_ports"])
        if not (console or registry) or isinstance(server, ControllerServer):
            return None
        return start_web(
            settings,
            server,
            metrics=None,
            console=console,
            registry=registry,
            registry_listener=INTERNAL_LISTENER,
        )

    stopping = threading.Event()
    try:
        settings = _settings_of(order)
        server = (
            ControllerServer(settings)
            if settings.is_controller_only
            else FaultBroker(settings, ShiftedClock(order["clock_shift_ms"]), may_restart=True)
        )
        if isinstance(server, ControllerServer):
            server.node.dispatcher.listener_principals = {"CONTROLLER": INTERNAL_USER}
        if isinstance(server, FaultBroker) and order["recent"]:
            server.recent.restore(order["recent"])
        if isinstance(server, FaultBroker):
            server.leniencies.test_defaults = order.get("test_defaults", ())
            server.ipv6_ports = order.get("ipv6_ports", ())
            server.resume_trial(order["rules"], order["requests"] or {}, order["history"])
        threading.Thread(target=_run_commands, args=(reader, lambda: server, stopping), daemon=True).start()
        web = start()
    except (SettingsError, StartError, MetricsError) as error:
        send(error=str(error))
        channel.shutdown(socket.SHUT_WR)  # on Windows, a reset by exiting would discard the message
        return
    send(ignored={key: status.reason for key, status in settings.statuses().items() if status != APPLIED})
    server.run()
    while isinstance(server, FaultBroker) and (successor := server.successor()):
        server = successor
        if web is not None:
            web.stop()
        if stopping.is_set():
            return
        web = start()
        server.run()
