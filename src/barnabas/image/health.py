"""The image's HEALTHCHECK. It asks over the admin socket, so it needs no address and no credentials.

An init container has the same image and so the same check. It passes, because none of its processes has a
command line that starts a broker.
"""

import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from barnabas.image.links import START_SCRIPTS
from barnabas.net.local_client import CommandError, NoBrokerError, ask
from barnabas.system.ready_marker import read_ready_marker

_STARTS_BROKER: Final = "|".join(
    [
        r"(barnabas|libexec/entrypoint)[\0\s]+serve\b",
        *(path.removeprefix("/usr/bin/") for path in START_SCRIPTS),
    ]
)
_STARTS_CLUSTER: Final = r"(barnabas|libexec/entrypoint)[\0\s]+cluster[\0\s]+up\b"
_TIMEOUT_S: Final = 20.0


def health_problem(processes: Path = Path("/proc")) -> str | None:
    """Return why the container is not healthy, or None."""
    # A local cluster's first broker is ready before the others, so its launcher speaks for them all.
    starters = _matching(processes, _STARTS_CLUSTER) or _matching(processes, _STARTS_BROKER)
    for process in starters:
        with suppress(OSError):  # the process has ended
            if (socket_path := read_ready_marker(process)) is not None:
                return _broker_problem(socket_path) if socket_path else None
    return "the broker has not finished its startup" if starters else None


def _matching(processes: Path, pattern: str) -> list[Path]:
    found = []
    for process in processes.glob("[0-9]*"):
        with suppress(OSError):  # the process has ended
            if re.search(pattern.encode(), (process / "cmdline").read_bytes()):
                found.append(process)
    return found


def _broker_problem(socket_path: str) -> str | None:
    """A full disk is no problem here: an orchestrator would kill the broker before a topic can be deleted."""
    try:
        state = ask(socket_path, "health", timeout_s=_TIMEOUT_S)["state"]
    except (NoBrokerError, CommandError) as error:
        return str(error)
    return None if state == "running" else f"the broker is {state}"
