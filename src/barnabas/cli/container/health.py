"""The image's HEALTHCHECK. It asks over the admin socket, so it needs no address and no credentials.

An init container has the same image and so the same check. It passes, because nothing shows that it is to
run a broker: not the variables or command lines of its processes, nor, as a last resort, their scripts.
"""

import re
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from barnabas.cli.container.links import START_SCRIPTS
from barnabas.net.local_client import CommandError, NoBrokerError, ask
from barnabas.system.ready_marker import read_ready_marker

_SETS_LISTENERS: Final = r"(^|\0)KAFKA_(CFG_)?(ADVERTISED_)?LISTENERS=[^\0]*://"
_PROGRAM: Final = r"""(barnabas|libexec/entrypoint|\$\w+|[})`])["']?[\0\s]+["']?"""
"""Our program, or a variable or substitution that may stand for it, up to its first argument."""
_STARTS_BROKER: Final = "|".join(
    [rf"{_PROGRAM}serve\b", *(path.removeprefix("/usr/bin/") for path in START_SCRIPTS)]
)
_STARTS_CLUSTER: Final = rf"{_PROGRAM}cluster[\0\s]+up\b"
_STARTS_NOTHING: Final = (
    r"(?m)(^|[ \t])#.*"
    r"""|\b(echo|printf)\b("[^"\n]*"|'[^'\n]*'|[^;&|\n"'])*"""
    r"|\bserve\b[^;&|\n]*--(print-config|check|help)"
)
"""In a script: comments, messages, and a `serve` that only prints."""
_TIMEOUT_S: Final = 20.0
_SCRIPT_BYTES_MAX: Final = 64 * 1024
_SCRIPTS_MAX: Final = 50


def health_problem(processes: Path = Path("/proc")) -> str | None:
    """Return why the container is not healthy, or None."""
    # A local cluster's first broker is ready before the others, so its launcher speaks for them all.
    launchers = _matching(processes, _STARTS_CLUSTER)
    for process in launchers or processes.glob("[0-9]*"):
        with suppress(OSError):  # the process has ended
            if (socket_path := read_ready_marker(process)) is not None:
                return _broker_problem(socket_path) if socket_path else None
    if launchers or _matching(processes, _STARTS_BROKER):
        return "the broker has not finished its startup"
    if _matching(processes, _SETS_LISTENERS, "environ"):
        return "the container sets listeners, but has not started the broker"
    return "a script has not started the broker yet" if _has_wrapper(processes) else None


def _matching(processes: Path, pattern: str, file: str = "cmdline") -> list[Path]:
    found = []
    for process in processes.glob("[0-9]*"):
        with suppress(OSError):  # the process has ended
            if re.search(pattern.encode(), (process / file).read_bytes()):
                found.append(process)
    return found


def _has_wrapper(processes: Path) -> bool:
    """Whether a process runs, or is going to run, a script that starts a broker."""
    for process in processes.glob("[0-9]*"):
        with suppress(OSError):  # the process has ended
            if any(re.search(f"{_STARTS_BROKER}|{_STARTS_CLUSTER}", text) for text in _scripts_of(process)):
                return True
    return False


def _scripts_of(process: Path) -> Iterator[str]:
    """Yield the commands of the scripts that a process's command line names, and of those that they name."""
    arguments = (process / "cmdline").read_text("utf-8", "replace").split("\0")
    # Each text, with the arguments that "$@" stands for in a script that it names.
    pending = [(word, " ".join(arguments[number + 1 :])) for number, word in enumerate(arguments)]
    seen: set[Path] = set()
    while pending and len(seen) < _SCRIPTS_MAX:
        text, passed = pending.pop()
        # A whole argument or a quoted string may be a path with spaces.
        for word in {*re.findall(r"[\w./+-]+", text), *re.split("[\"'\0]", text)}:
            path = _script_path(process, word)
            if path is None or path in seen or not (script := _read_script(path)):
                continue
            seen.add(path)
            script = re.sub(_STARTS_NOTHING, "", script.replace("\\\n", ""))
            script = passed.join(re.split(r'"?\$\{?[@*]\}?"?', script))
            yield script
            pending.append((script, passed))


def _script_path(process: Path, word: str) -> Path | None:
    """Return the file that a word may name. Without a folder, only `NAME.sh` counts."""
    if "/" in word:
        return process / "cwd" / word  # an absolute path replaces the rest
    if not word.endswith(".sh"):
        return None
    return Path(shutil.which(word) or process / "cwd" / word)


def _read_script(path: Path) -> str:
    """Return the beginning of a shell script, or "" for any other file."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                text = file.read(_SCRIPT_BYTES_MAX).decode("utf-8", "replace")
            if path.suffix == ".sh" or re.match(r"#!.*sh\b", text):
                return text
    return ""


def _broker_problem(socket_path: str) -> str | None:
    """A full disk is no problem here: an orchestrator would kill the broker before a topic can be deleted."""
    try:
        state = ask(socket_path, "health", timeout_s=_TIMEOUT_S)["state"]
    except (NoBrokerError, CommandError) as error:
        return str(error)
    return None if state == "running" else f"the broker is {state}"
