"""The `faults` command of the admin socket, which only the dispatcher of a test broker implements."""

from collections.abc import Mapping
from typing import Any

from barnabas.admin_socket.local_commands import LocalServices


def faults(local: LocalServices, arguments: Mapping[str, Any]) -> object:
    """Run a fault injection command and return its result; raise ValueError without --testing."""
    command = getattr(local.dispatcher, "faults_command", None)
    if command is None:
        raise ValueError("faults need a broker that was started with --testing")
    return command(local.reactor, arguments)
