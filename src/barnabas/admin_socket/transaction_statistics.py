"""Transaction statistics: ids per state, the age of the oldest open transaction, and runtime counters.

There may be hundreds of thousands of ids, so they are counted over several event loop iterations.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from barnabas.handlers.services import BrokerServices


def transaction_statistics(services: BrokerServices) -> Iterator[bytes]:
    """Yield the transaction statistics as JSON, or null if the coordinator has not been used yet."""
    transactions = services.made_transactions
    if transactions is None:
        yield b"null"
        return
    from barnabas.coordinator.transactions.state import TransactionState, state_name  # noqa: PLC0415

    by_state: Counter[TransactionState] = Counter()
    open_ms = 0
    for one in list(transactions.transactions()):
        by_state[one.state] += 1
        if one.state is TransactionState.ONGOING:
            open_ms = max(open_ms, services.timeline.since_ms(one.start_ms))
        yield b""
    runtime = transactions.statistics()
    metrics = {
        "by_state": {state_name(state): by_state[state] for state in TransactionState},
        "oldest_open_ms": open_ms,
        "shards": runtime.shards,
        "loads": runtime.loads,
        "load_us": runtime.load_us,
        "appends": runtime.appends,
        "append_failures": runtime.append_failures,
    }
    yield json.dumps(metrics, separators=(",", ":")).encode()
