"""Detects stalls of the whole machine, such as when a hypervisor takes the cores away.

    python benchmarks/stalls.py [--seconds N]

One real-time process per core repeatedly sleeps 0.5 ms and records wakeups that are more than 0.5 ms late.
Ordinary processes cannot delay it, except in uninterruptible kernel code, but the hypervisor can. Only the
hypervisor makes all cores late at once: it enforces the virtual machine's CPU quota, which includes the
threads that serve its disk.

The steal column of /proc/stat is printed only as a cross-check: it has a resolution of 10 ms and does not
count on idle cores. Each watcher uses about 2% of a core. Real-time scheduling needs root; without it,
nothing is measured.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import time
from bisect import bisect_left
from dataclasses import dataclass
from pathlib import Path

SLEEP_NS = 500_000
LATE_NS = 500_000

Interval = tuple[int, int]
"""Start and end, from time.monotonic_ns."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stalls:
    """The observed stalls.

    Attributes:
        any_core: sorted, disjoint intervals in which at least one core was late.
        all_cores: those in which all cores were late.
        stolen: the share of all CPU time that the hypervisor reports as stolen.
    """

    any_core: list[Interval]
    all_cores: list[Interval]
    stolen: float


class StallWatch:
    """Watches every core from `begin` to `end`."""

    def __init__(self) -> None:
        self._watchers: list[subprocess.Popen[str]] = []
        self._before = processor_times()

    def begin(self) -> StallWatch:
        self._before = processor_times()
        if os.geteuid() == 0:
            for core in sorted(os.sched_getaffinity(0)):
                command = [sys.executable, __file__, "--core", str(core)]
                pipe = subprocess.PIPE
                self._watchers.append(subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True))
        return self

    def end(self) -> Stalls:
        cores: list[list[Interval]] = []
        for watcher in self._watchers:
            told, _ = watcher.communicate("")
            cores.append([(begin, end) for begin, end in json.loads(told)])
        stolen = [now - before for before, now in zip(self._before, processor_times(), strict=True)]
        return Stalls(
            any_core=overlapping(cores, 1),
            all_cores=overlapping(cores, len(cores)) if cores else [],
            stolen=stolen[7] / max(1, sum(stolen)),
        )


def processor_times() -> list[int]:
    """Return the ticks of all cores: user, nice, system, idle, iowait, irq, softirq, steal."""
    return [int(ticks) for ticks in Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:9]]


def overlapping(cores: list[list[Interval]], least: int) -> list[Interval]:
    """Return the sorted, disjoint intervals in which at least `least` of the lists overlap."""
    edges = sorted((at, step) for core in cores for one in core for at, step in ((one[0], 1), (one[1], -1)))
    found: list[Interval] = []
    depth = begun = 0
    for at, step in edges:
        if step == 1:
            depth += 1
            if depth == least:
                begun = at
        else:
            if depth == least and at > begun:
                found.append((begun, at))
            depth -= 1
    return found


def touches(stalls: list[Interval], begin: int, end: int) -> bool:
    """Return whether an interval overlaps one of the sorted, disjoint `stalls`."""
    at = bisect_left(stalls, (end, end))
    return at > 0 and stalls[at - 1][1] > begin


def watch(core: int) -> None:
    """Record late wakeups until standard input closes, then print them."""
    os.sched_setaffinity(0, {core})
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(50))
    os.set_blocking(0, False)
    late: list[Interval] = []
    while True:
        before = time.monotonic_ns()
        time.sleep(SLEEP_NS / 1e9)
        after = time.monotonic_ns()
        if after - before - SLEEP_NS > LATE_NS:
            late.append((before + SLEEP_NS, after))
        try:
            if os.read(0, 1) == b"":
                break
        except BlockingIOError:
            pass
    print(json.dumps(late))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--seconds", type=float, default=5)
    parser.add_argument("--core", type=int, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.core is not None:
        watch(options.core)
        return
    stalls_watch = StallWatch().begin()
    time.sleep(options.seconds)
    stalls = stalls_watch.end()
    for name, found in (("some core", stalls.any_core), ("all cores", stalls.all_cores)):
        lengths_ms = [(end - begin) / 1e6 for begin, end in found]
        total_ms, longest_ms = sum(lengths_ms), max(lengths_ms, default=0)
        print(f"{name} stood still {len(found)} times, {total_ms:.0f} ms in all, {longest_ms:.1f} at most")
    print(f"stolen: {stalls.stolen:.1%}")


if __name__ == "__main__":
    main()
