"""Plans faults, such as a dropped response or a retriable error, for the Kafka requests that a test sent.

Kafka clients recover from these faults by retrying, so a correct application still passes its test.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from barnabas.exploration.planning.fault import Fault
from barnabas.testing.events import POLLING

Counts = Mapping[tuple[str, int | None], Mapping[str, int]]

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

_CONNECTING: Final = ("ApiVersions", "SaslHandshake", "SaslAuthenticate", "GetTelemetrySubscriptions")

_TO_ANY_BROKER: Final = ("InitProducerId", "FindCoordinator")


def unplanned(seen: Counts) -> list[str]:
    """Return the names of the APIs that clients used but that get no fault, for the summary.

    APIs that only set up a connection are left out. An API that clients call in a loop gets a fault only at
    its first request, and is listed as in "Fetch after the first".
    """
    return sorted(
        {
            f"{api} after the first" if api in _FAULTS else api
            for counts in seen.values()
            for api, count in counts.items()
            if (api in POLLING and count > 1) or api not in (*_FAULTS, *_CONNECTING)
        }
    )


def by_api(seen: Counts) -> list[Fault]:
    """Return the faults to try, given the request counts by API.

    They are ordered by API and then by type of fault, starting with those most likely to expose a bug.
    """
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
        for after in range(min(counts.get(api, 0), 1) if api in POLLING else counts.get(api, 0))
    ]
    return list(dict.fromkeys(faults))
