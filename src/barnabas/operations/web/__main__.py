"""The web process, started by `metrics_process`.

    python -m barnabas.operations.web BROKER_SOCKET BROKER_PID METRICS_OPTIONS [FD...]

Standard input is a pipe that closes when the broker exits. The inherited FDs select what is served.
METRICS_OPTIONS is JSON. It is no file like the others' options, because metrics must work on a full disk.
"""

import asyncio
import json
import logging
import os
import sys
import threading
from functools import partial
from typing import Any

from barnabas.operations.web.metrics_process import (
    CONSOLE_FD,
    LISTEN_FD,
    REGISTRY_FD,
    REGISTRY_TARGET_FD,
    TARGET_FD,
)
from barnabas.system.child_process import inherited_socket, lower_priority, read_inherited, take_input
from barnabas.system.journal import PriorityFormatter, log_to_stderr

_NICENESS = 5
"""Gives the broker priority when both compete for a CPU."""


def main() -> None:
    broker_socket, broker_pid = sys.argv[1], int(sys.argv[2])
    threading.Thread(target=_exit_with_broker, args=(take_input(),), daemon=True).start()
    lower_priority(_NICENESS)
    log_to_stderr(PriorityFormatter("%(levelname)s: %(message)s"), logging.WARNING)

    import uvicorn  # slow, so imported after the exit watcher has started

    from barnabas.operations.web.bounded_protocol import BoundedProtocol

    inherited = set(map(int, sys.argv[4:])) or {LISTEN_FD}
    apps = _make_apps(inherited, broker_socket, broker_pid, json.loads(sys.argv[3]))
    config = partial(
        uvicorn.Config,
        http=BoundedProtocol,
        ws="none",
        lifespan="off",
        loop="asyncio",
        access_log=False,
        server_header=False,
        log_config=None,
        log_level="error",  # at warning level it logs a line per malformed request
    )

    async def serve() -> None:
        await asyncio.gather(
            *(uvicorn.Server(config(**app)).serve([inherited_socket(fd)]) for fd, app in apps.items())
        )

    # The default loop of Windows binds a socket to itself for good, so a restarted process could not use it.
    with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
        runner.run(serve())


def _make_apps(
    inherited: set[int], broker_socket: str, broker_pid: int, metrics_options: dict[str, Any]
) -> dict[int, dict[str, Any]]:
    """Return uvicorn's settings for each listening socket. Only what is served is imported."""
    apps: dict[int, dict[str, Any]] = {}
    if inherited & {LISTEN_FD, CONSOLE_FD}:
        from barnabas.operations.diagnosis.statuses import GroupStatuses
        from barnabas.operations.web.app import CONCURRENT_REQUESTS_MAX, make_app

        statuses = GroupStatuses(broker_socket)
        limits = {"limit_concurrency": CONCURRENT_REQUESTS_MAX, "timeout_keep_alive": 30}
    if LISTEN_FD in inherited:
        from barnabas.operations.web.scrape import Scraper

        scraper = Scraper(broker_socket, broker_pid, statuses=statuses)
        apps[LISTEN_FD] = {"app": make_app(scraper, **metrics_options), **limits}
    store, parser = None, None
    if REGISTRY_FD in inherited:
        from barnabas.operations.registry.formats import Parser
        from barnabas.operations.registry.store import Store
        from barnabas.operations.web.console.access import Target
        from barnabas.operations.web.registry_app import CONNECTIONS_MAX, SWITCH_INTERVAL_S, RegistryApp

        sys.setswitchinterval(SWITCH_INTERVAL_S)
        options = json.loads(read_inherited(REGISTRY_TARGET_FD))
        store, parser = Store(options["replicas"], options["history"]), Parser()
        app = RegistryApp(
            Target(**options["target"]), store, parser, is_on_loopback=options["is_on_loopback"]
        )
        apps[REGISTRY_FD] = {"app": app, "limit_concurrency": CONNECTIONS_MAX, "timeout_keep_alive": 10}
    if CONSOLE_FD in inherited:
        from barnabas.operations.web.console.access import Target
        from barnabas.operations.web.console.app import make_console

        target = Target(**json.loads(read_inherited(TARGET_FD)))
        apps[CONSOLE_FD] = {"app": make_console(target, broker_socket, store, parser, statuses), **limits}
    return apps


def _exit_with_broker(pipe: int) -> None:
    os.read(pipe, 1)
    os._exit(0)


if __name__ == "__main__":
    main()
