"""Reads a running broker's request log and statistics."""

import json
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from barnabas.net.local_client import ask, socket_path
from tools.demo.timed_fetch import TimedResponse

LOG_TIMEOUT_S = 20.0


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerTimes:
    """A request's times as the broker logged them."""

    local_ms: float
    remote_ms: float


@dataclass(frozen=True, slots=True, kw_only=True)
class SentBytes:
    """The record bytes that the broker sent with sendfile and by copying."""

    zero_copy: int
    staged: int


class BrokerSide:
    """Reads the broker's own measurements. `data_dir` is its first log directory."""

    def __init__(self, data_dir: Path, request_log: Path, pid: int) -> None:
        self.data_dir = data_dir
        self.pid = pid
        self._request_log = request_log

    def statistics(self) -> dict[str, Any]:
        found: dict[str, Any] = ask(socket_path(str(self.data_dir)), "statistics", {"partitions": False})
        return found

    def delayed_fetches(self) -> int:
        return int(self.statistics()["waiting"]["fetch_purgatory"]["num_delayed_operations"])

    def sent_bytes(self) -> SentBytes:
        listeners = self.statistics()["reactor"]["listeners"]
        return SentBytes(
            zero_copy=sum(listener["zero_copy_bytes"] for listener in listeners),
            staged=sum(listener["staged_bytes"] for listener in listeners),
        )

    def times_of(self, response: TimedResponse) -> BrokerTimes | None:
        """Wait for a response's entry in the request log and return its times, or None on timeout."""
        deadline = time.monotonic() + LOG_TIMEOUT_S
        while time.monotonic() < deadline:
            text = self._request_log.read_text() if self._request_log.exists() else ""
            for line in text.split("\n")[:-1]:  # the last may still be being written
                entry = json.loads(line)
                header = entry["requestHeader"]
                if (header["clientId"], header["correlationId"]) == (
                    response.client_id,
                    response.correlation_id,
                ):
                    return BrokerTimes(local_ms=entry["localTimeMs"], remote_ms=entry["remoteTimeMs"])
            time.sleep(0.01)
        return None

    def log_file(self, topic: str) -> Path:
        """Return the only segment of a single-partition topic."""
        (found,) = (self.data_dir / f"{topic}-0").glob("*.log")
        return found
