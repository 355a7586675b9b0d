"""Record batches as a producer sends them."""

import time
from collections.abc import Iterable
from typing import Any

from barnabas.protocol.record_batch_builder import BatchBuilder

TIMESTAMP_MS = 1_700_000_000_000


def build_batch(
    values: Iterable[bytes | None],
    *,
    key: bytes | None = None,
    timestamp: int = TIMESTAMP_MS,
    step_ms: int = 0,
    **fields: Any,
) -> bytes:
    """Return a batch of `values`, with timestamps `step_ms` apart; `fields` go to BatchBuilder."""
    builder = BatchBuilder(**fields)
    for number, value in enumerate(values):
        builder.append(timestamp=timestamp + number * step_ms, key=key, value=value)
    return bytes(builder.build())


def current_batch(count: int, value_bytes: int) -> bytes:
    """Return a batch of `count` identical records, timestamped now so that retention keeps them."""
    return build_batch([b"v" * value_bytes] * count, timestamp=time.time_ns() // 1_000_000)
