"""How a member's program talks to the test: settings from its arguments, commands by stdin, events to stdout.

The programs in other languages (go/member.go, java/GroupMember.java, node/kafkajs-member.js) speak the same.

Settings are `name=value` words: bootstrap, group, topic, session_ms, heartbeat_ms, max_poll_ms, instance
(group.instance.id, may be empty), protocol (classic or consumer), strategy (may be empty: the client's own).

Commands, a line each: `commit`, `pause SECONDS` (does not poll meanwhile), `close`.

An event is a line of JSON with its name and its time (seconds since the epoch): started, assigned, revoked
and lost (partitions), record (partition, offset, value), committed and commit-failed (offsets: the next one
of each partition), commit-sent (the same, where the library does not report a commit's result), paused,
resumed, closing, closed, failed (message). A member commits what it got after each batch, before it polls
again. `revoked` is printed before the client replies to the broker, `assigned` after the response, so that
the times of two members can be compared. After `closing`, a member takes no record.
"""

import json
import os
import queue
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from typing import NamedTuple

POLL_MS = 100


class Settings(NamedTuple):
    bootstrap: str
    group: str
    topic: str
    session_ms: int
    heartbeat_ms: int
    max_poll_ms: int
    instance: str | None
    protocol: str
    strategy: str | None


def settings_of(arguments: Sequence[str]) -> Settings:
    given = dict(word.split("=", 1) for word in arguments)
    return Settings(
        bootstrap=given["bootstrap"],
        group=given["group"],
        topic=given["topic"],
        session_ms=int(given["session_ms"]),
        heartbeat_ms=int(given["heartbeat_ms"]),
        max_poll_ms=int(given["max_poll_ms"]),
        instance=given["instance"] or None,
        protocol=given["protocol"],
        strategy=given["strategy"] or None,
    )


def report(event: str, **fields: object) -> None:
    sys.stdout.write(json.dumps({"event": event, "at": time.time(), **fields}) + "\n")
    sys.stdout.flush()


def report_committed(offsets: Mapping[int, int], error: object = None) -> None:
    told = {str(partition): offset for partition, offset in offsets.items()}
    if error is None:
        report("committed", offsets=told)
    else:
        report("commit-failed", offsets=told, error=str(error))


class Commands:
    """Reads commands from standard input in a thread, and exits when that closes because the test died."""

    def __init__(self) -> None:
        self._lines: queue.SimpleQueue[str] = queue.SimpleQueue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        for line in sys.stdin:
            self._lines.put(line.strip())
        os._exit(3)

    def next(self) -> list[str]:
        try:
            return self._lines.get_nowait().split()
        except queue.Empty:
            return []
