"""Plans the faults to inject into the requests that a test sent. A correct application survives each."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from barnabas.testing.faults import Rule

_LOST: Final = ("drop_request", "drop_response")
_ALL: Final = (*_LOST, "error", "restart")

# API -> its retriable error and its faults. A lost JoinGroup response or LeaveGroup request is left out:
# on Kafka too, it stalls the group for a session timeout, which is longer than tests wait.
_FAULTS: Final = {
    "Produce": ("NOT_LEADER_OR_FOLLOWER", _ALL),
    "OffsetCommit": ("COORDINATOR_LOAD_IN_PROGRESS", _ALL),
    "EndTxn": ("COORDINATOR_LOAD_IN_PROGRESS", _ALL),
    "TxnOffsetCommit": ("COORDINATOR_LOAD_IN_PROGRESS", (*_LOST, "error")),
    "ShareAcknowledge": ("NOT_LEADER_OR_FOLLOWER", (*_LOST, "error")),
    "Fetch": ("NOT_LEADER_OR_FOLLOWER", _ALL),
    "ShareFetch": ("", _LOST),
    "Heartbeat": ("COORDINATOR_LOAD_IN_PROGRESS", ("rebalance", "drop_request", "error")),
    "ConsumerGroupHeartbeat": ("COORDINATOR_LOAD_IN_PROGRESS", ("rebalance", "drop_request", "error")),
    "StreamsGroupHeartbeat": ("COORDINATOR_LOAD_IN_PROGRESS", ("rebalance", "drop_request", "error")),
    "AddPartitionsToTxn": ("CONCURRENT_TRANSACTIONS", (*_LOST, "error")),
    "AddOffsetsToTxn": ("CONCURRENT_TRANSACTIONS", (*_LOST, "error")),
    "InitProducerId": ("COORDINATOR_LOAD_IN_PROGRESS", (*_LOST, "error")),
    "JoinGroup": ("COORDINATOR_LOAD_IN_PROGRESS", ("drop_request", "error")),
    "SyncGroup": ("REBALANCE_IN_PROGRESS", (*_LOST, "error")),
    "OffsetFetch": ("COORDINATOR_LOAD_IN_PROGRESS", ("drop_request", "error")),
    "ListOffsets": ("NOT_LEADER_OR_FOLLOWER", ("drop_request", "error")),
    "FindCoordinator": ("COORDINATOR_NOT_AVAILABLE", ("drop_request", "error")),
}
_POLLING: Final = (
    "Fetch",
    "ShareFetch",
    "Heartbeat",
    "ConsumerGroupHeartbeat",
    "StreamsGroupHeartbeat",
    "FindCoordinator",
)
"""How many of these a test sends depends on timing, so only the first gets faults."""

_CONNECTING: Final = ("ApiVersions", "SaslHandshake", "SaslAuthenticate", "GetTelemetrySubscriptions")

_TO_ANY_BROKER: Final = ("InitProducerId", "FindCoordinator")

_ARGUMENT_COUNTS: Final = {"drop_request": 1, "drop_response": 1, "restart": 1, "error": 2, "rebalance": 0}
_QUALIFIER: Final = re.compile(r"(after|broker)=[0-9]{1,9}|fixture=\w+")


@dataclass(frozen=True, slots=True)
class Fault:
    """A call of a `Faults` method that affects one request.

    Attributes:
        fixture: the pytest fixture to inject it into; all if empty.
        broker: an index into a cluster's `brokers`; all if None.
    """

    fixture: str
    broker: int | None
    method: str
    arguments: tuple[str, ...]
    after: int

    def __str__(self) -> str:
        """The line of Python that installs it."""
        target = self.fixture if self.broker is None else f"{self.fixture}.brokers[{self.broker}]"
        texts = [*(f'"{one}"' for one in self.arguments), *(f"{k}={v}" for k, v in self._match.items())]
        return f"{target}.faults.{self.method}({', '.join(texts)})"

    @property
    def option(self) -> str:
        """The text that `parse` reads, for `barnabas run --fault` and `pytest --kafka-fault`."""
        qualifiers = {"after": self.after or None, "broker": self.broker, "fixture": self.fixture or None}
        given = (f"{key}={value}" for key, value in qualifiers.items() if value is not None)
        return ",".join([":".join([self.method, *self.arguments]), *given])

    @classmethod
    def parse(cls, text: str) -> Fault:
        """Read METHOD[:API[:ERROR]][,after=N][,broker=N][,fixture=NAME], or raise ValueError."""
        from barnabas.testing.rules import FaultRule  # noqa: PLC0415 - it imports the broker's routes

        call, *qualifiers = text.split(",")
        method, *arguments = call.replace("-", "_").split(":")
        if len(arguments) != _ARGUMENT_COUNTS.get(method) or not all(map(_QUALIFIER.fullmatch, qualifiers)):
            raise ValueError(
                f"{text!r} is not a fault; use drop_request:API, drop_response:API, restart:API, "
                "error:API:ERROR or rebalance, and optionally ,after=N and ,broker=N"
            )
        get = dict(qualifier.split("=") for qualifier in qualifiers).get
        if method == "rebalance" and get("after"):
            raise ValueError("rebalance takes no after")
        FaultRule(action=method, **dict(zip(("api", "error"), arguments, strict=False)))  # type: ignore[arg-type]
        broker = None if get("broker") is None else int(get("broker", 0))
        return cls(get("fixture", ""), broker, method, tuple(arguments), int(get("after", 0)))

    def is_covered_by(self, accepted: str) -> bool:
        """Whether a checked acceptance names this fault, or, if it ends in `*`, its kind at any position."""
        other = Fault.parse(accepted.removesuffix("*"))
        if accepted.endswith("*"):
            other = replace(other, after=self.after, broker=self.broker)
        other = replace(other, fixture=other.fixture or self.fixture)
        return other.option.lower().replace("_", "") == self.option.lower().replace("_", "")

    @property
    def _match(self) -> dict[str, int]:
        return ({"after": self.after} if self.after else {}) | {"times": 1}

    def install(self, kafka: Any) -> Rule:
        target = kafka if self.broker is None else kafka.brokers[self.broker]
        rule: Rule = getattr(target.faults, self.method)(*self.arguments, **self._match)
        return rule


def check_acceptance(text: str) -> str:
    """Return the text of a known finding, FAULT or FAULT*, or raise ValueError."""
    fault = Fault.parse(text.removesuffix("*"))
    if text.endswith("*") and (fault.after or fault.broker is not None):
        raise ValueError(f"{text!r}: * stands for every after and broker, so give neither")
    return text


def unplanned(seen: Mapping[tuple[str, int | None], Mapping[str, int]]) -> list[str]:
    """Name the requests at which `plan` places no fault, apart from those that set up a connection."""
    return sorted(
        {
            f"{api} after the first" if api in _FAULTS else api
            for counts in seen.values()
            for api, count in counts.items()
            if (api in _POLLING and count > 1) or api not in (*_FAULTS, *_CONNECTING)
        }
    )


def plan(seen: Mapping[tuple[str, int | None], Mapping[str, int]]) -> list[Fault]:
    """Return the faults to try, given request counts: on each API's first request, then its second, etc."""
    faults = [
        Fault(
            fixture,
            None if api in _TO_ANY_BROKER else broker,
            method,
            {"rebalance": (), "error": (api, error)}.get(method, (api,)),
            after,
        )
        for api, (error, methods) in _FAULTS.items()
        for method in methods
        for (fixture, broker), counts in sorted(seen.items(), key=lambda one: (one[0][0], one[0][1] or 0))
        for after in range(min(counts.get(api, 0), 1) if api in _POLLING else counts.get(api, 0))
    ]
    return sorted(dict.fromkeys(faults), key=lambda fault: fault.after)
