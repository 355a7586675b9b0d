"""Controls processes that are not this package's worker children: test brokers and the user's commands."""

import os
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:  # slow to import
    from subprocess import Popen

if sys.platform == "win32":
    from barnabas.system import windows

_CREATE_NEW_PROCESS_GROUP: Final = 0x200

OWN_GROUP: Final[dict[str, Any]] = (
    {"creationflags": _CREATE_NEW_PROCESS_GROUP} if sys.platform == "win32" else {"start_new_session": True}
)
"""The arguments of `Popen` for a process that Ctrl-C in the terminal does not reach."""


def elapsed_s() -> float:
    """Return monotonic seconds from a clock that freezegun leaves running."""
    if sys.platform == "win32":
        return windows.monotonic_s()
    return os.times().elapsed


def exists(pid: int) -> bool:
    """Return whether a process may still hold its locks and ports."""
    with suppress(ProcessLookupError):
        if sys.platform == "win32":
            return windows.is_running(pid)
        os.kill(pid, 0)
        return True
    return False


def kill(pid: int) -> None:
    with suppress(ProcessLookupError):
        if sys.platform == "win32":
            windows.kill(pid)
        else:
            os.kill(pid, signal.SIGKILL)


def set_paused(pid: int, is_paused: bool) -> None:
    """Freeze a running process, or continue a frozen one."""
    with suppress(ProcessLookupError):
        if sys.platform == "win32":
            windows.set_paused(pid, is_paused)
        else:
            os.kill(pid, signal.SIGSTOP if is_paused else signal.SIGCONT)


def after_fork(in_child: Callable[[], None]) -> None:
    if sys.platform != "win32":
        os.register_at_fork(after_in_child=in_child)


def leave_group() -> None:
    """Leave the processes that `killed_with_descendants` kills. On Windows that is impossible."""
    if sys.platform != "win32":
        with suppress(PermissionError):  # it leads a group of its own already
            os.setsid()


def split_command(text: str) -> list[str]:
    """Split a command at unquoted spaces, or raise ValueError. On Windows a backslash is part of a path."""
    import shlex  # noqa: PLC0415

    return shlex.split(text.replace("\\", "\\\\") if sys.platform == "win32" else text)


def resolved(arguments: Sequence[str]) -> list[str]:
    """Return a command as a shell would find it. Windows by itself finds `npm.exe`, but not `npm.cmd`."""
    import shutil  # noqa: PLC0415

    return [(sys.platform == "win32" and shutil.which(arguments[0])) or arguments[0], *arguments[1:]]


def ask_to_stop(process: Popen[bytes]) -> None:
    """Ask a process of OWN_GROUP to shut down cleanly. On Windows that takes a shared console."""
    try:
        process.send_signal(getattr(signal, "CTRL_BREAK_EVENT", signal.SIGTERM))
    except OSError:
        process.kill()


def stop_group(process: Popen[bytes], *, is_kill: bool) -> None:
    """Send SIGTERM or SIGKILL to a process of OWN_GROUP and its descendants; on Windows, to it alone."""
    if sys.platform != "win32":
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL if is_kill else signal.SIGTERM)
    elif is_kill:
        process.kill()
    else:
        ask_to_stop(process)


def forward_signal(process: Popen[bytes], number: int) -> None:
    """Pass a signal on to a child in this process's group, unless the terminal has sent it to both."""
    if sys.platform == "win32":
        return
    if number == signal.SIGINT:
        with suppress(OSError), open(os.ctermid(), "rb", buffering=0) as terminal:
            if os.tcgetpgrp(terminal.fileno()) == os.getpgrp():
                return
    process.send_signal(number)


@contextmanager
def killed_with_descendants(process: Popen[bytes]) -> Iterator[None]:
    """Kill a process of OWN_GROUP and its descendants if it outlives the block or this process."""
    if sys.platform == "win32":
        job = windows.Job(process.pid)
        try:
            yield
        finally:
            job.end(kills=process.returncode is None)
            process.wait()
        return
    import subprocess  # noqa: PLC0415

    command = ["/bin/sh", "-c", f"read -r _; kill -s KILL -- -{process.pid}"]
    try:
        with ExitStack() as guarding:
            with suppress(FileNotFoundError):  # without a shell, they outlive only a kill of this process
                guard = guarding.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, **OWN_GROUP))
                guarding.callback(guard.kill)
            yield
    finally:
        if process.returncode is None:
            with suppress(PermissionError):  # from macOS, if all have just exited
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
