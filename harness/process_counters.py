"""Reads the kernel's counters for another process: I/O bytes, threads, CPU time and strace output.

In `/proc/PID/io`, `rchar` counts read(2) and similar calls, `wchar` counts write(2) and similar calls, and
both count sendfile. Neither counts recv(2) or send(2). A broker's own file reads are therefore `rchar` minus
`wchar`, and bytes sent by copying are missing from `wchar`. Neither alone gives the bytes sent, because cold
pages are loaded by sendfile to /dev/null.
"""

import os
import re
import shutil
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType

STRACE_TIMEOUT_S = 20
TRACED = "pread64,preadv,preadv2,read,sendfile,sendto,sendmsg,recvfrom"
_NOWHERE = "</dev/null"
_CALL = re.compile(r"(\w+)\(.* = (\d+)")
_UNFINISHED = " <unfinished ...>"
_RESUMED = re.compile(r"<\.\.\. \w+ resumed>")


@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessCounters:
    """One reading of a process's counters.

    Attributes:
        read_bytes, written_bytes: `rchar` and `wchar`; both include sendfile.
        cpu_s: user and system time.
    """

    read_bytes: int
    written_bytes: int
    cpu_s: float
    threads: int

    def since(self, before: ProcessCounters) -> ProcessCounters:
        """Return the difference to an earlier reading, with the current thread count."""
        return ProcessCounters(
            read_bytes=self.read_bytes - before.read_bytes,
            written_bytes=self.written_bytes - before.written_bytes,
            cpu_s=self.cpu_s - before.cpu_s,
            threads=self.threads,
        )


def read_counters(pid: int) -> ProcessCounters:
    """Read the counters of a process, which must run as the same user."""
    io = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    # Only the process name, in parentheses, can contain spaces.
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    ticks = int(fields[11]) + int(fields[12])
    return ProcessCounters(
        read_bytes=int(io["rchar"]),
        written_bytes=int(io["wchar"]),
        cpu_s=ticks / os.sysconf("SC_CLK_TCK"),
        threads=len(list(Path(f"/proc/{pid}/task").iterdir())),
    )


class Strace:
    """A context manager that counts a running process's bytes by system call.

    sendfile to /dev/null, which only loads pages, is not counted.

    Attributes:
        available: whether strace attached; if so, `bytes_by_call` is set on exit.
    """

    def __init__(self, pid: int, output: Path) -> None:
        self._pid = pid
        self._output = output
        self._process: subprocess.Popen[str] | None = None
        self.available = False
        self.bytes_by_call: Counter[str] = Counter()

    def __enter__(self) -> Strace:
        program = shutil.which("strace")
        if program is None:
            return self
        line = [program, "-f", "-y", "-qq", "-s", "0", "-e", f"trace={TRACED}"]
        self._process = subprocess.Popen(
            [*line, "-e", "signal=none", "-o", str(self._output), "-p", str(self._pid)],
            stderr=subprocess.PIPE,
            text=True,
        )
        self.available = self._is_attached()
        return self

    def _is_attached(self) -> bool:
        """Wait until /proc shows that the process is traced; return False on failure."""
        deadline = time.monotonic() + STRACE_TIMEOUT_S
        assert self._process is not None
        while time.monotonic() < deadline and self._process.poll() is None:
            status = Path(f"/proc/{self._pid}/status").read_text()
            if f"TracerPid:\t{self._process.pid}" in status:
                return True
            time.sleep(0.01)
        return False

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._process is None:
            return
        if self._process.poll() is None:
            self._process.send_signal(signal.SIGINT)
        self._process.communicate(timeout=STRACE_TIMEOUT_S)
        if self.available:
            self.bytes_by_call = count_calls(self._output.read_text(errors="replace").splitlines())


def count_calls(lines: Iterable[str]) -> Counter[str]:
    """Return the bytes transferred per system call in the output of `strace -f -y -o`."""
    counted: Counter[str] = Counter()
    begun: dict[str, str] = {}
    for line in lines:
        thread, _, text = line.partition(" ")
        text = text.strip()
        if text.endswith(_UNFINISHED):
            begun[thread] = text.removesuffix(_UNFINISHED)
            continue
        resumed = _RESUMED.match(text)
        if resumed is not None:
            text = begun.pop(thread, "") + text[resumed.end() :]
        found = _CALL.match(text)
        if found is not None and _NOWHERE not in text:
            counted[found[1]] += int(found[2])
    return counted
