"""The machine and its processes, read from /proc."""

import contextlib
import os
import platform
import re
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BUSY_SHARE_MAX = 0.15


def describe(directory: Path) -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    congestion = Path("/proc/sys/net/ipv4/tcp_congestion_control").read_text().strip()
    return (
        f"{os.cpu_count()} x {model[1] if model else platform.machine()}, {memory / 2**30:.0f} GiB,"
        f" Linux {platform.release().partition('-')[0]}, {file_system(directory)}, TCP {congestion}"
    )


def file_system(directory: Path) -> str:
    return subprocess.check_output(["df", "-PT", directory], text=True).splitlines()[1].split()[1]


def busy_share() -> float:
    """Return the share of all CPUs that is in use while this process sleeps for a second."""

    def busy_s() -> float:
        user, nice, system, _, _, irq, softirq, steal = map(int, Path("/proc/stat").read_text().split()[1:9])
        return (user + nice + system + irq + softirq + steal) / os.sysconf("SC_CLK_TCK")

    before = busy_s()
    time.sleep(1)
    return (busy_s() - before) / (os.cpu_count() or 1)


def jit_cpu_s(pid: int) -> float:
    """Return the CPU time of a JVM's compiler threads."""
    ticks = 0
    for task in Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            name, _, fields = (task / "stat").read_text().rpartition(")")
            if "CompilerThre" in name:
                ticks += sum(map(int, fields.split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


def children(pid: int) -> list[int]:
    found = []
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if stat.read_text().rpartition(")")[2].split()[1] == str(pid):
                found.append(int(stat.parent.name))
    return found


def cpu_s(pid: int) -> float:
    """Return the CPU time of a process, and of its running and finished children."""
    while True:
        total = time.clock_gettime(~pid << 3 | 2)  # the clock id of clock_getcpuclockid(3)
        reaped_s = _reaped_cpu_s(pid)
        for child in children(pid):
            with contextlib.suppress(OSError):
                total += cpu_s(child)
        if _reaped_cpu_s(pid) == reaped_s:  # or a child ended meanwhile, and may be in neither sum
            return total + reaped_s


def _reaped_cpu_s(pid: int) -> float:
    ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def work_cpu_s(pid: int) -> float:
    """Return `cpu_s` without a JVM's compiler threads, which a long-running broker no longer needs."""
    return cpu_s(pid) - jit_cpu_s(pid)


def disk_read_bytes(pid: int) -> int:
    """Return how much a process has read from the disk, as opposed to the page cache."""
    counters = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(counters["read_bytes"])


def evict(paths: Iterable[Path]) -> None:
    """Drop the files' clean pages from the page cache."""
    for path in paths:
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def resident_mb(pid: int) -> float:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6
