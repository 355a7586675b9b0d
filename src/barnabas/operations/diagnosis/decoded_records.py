"""Decodes the records that a diagnosis shows, for the commands and the console."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import ClientError
from barnabas.operations.diagnosis.findings import Diagnosis
from barnabas.operations.diagnosis.waiting_records import KEPT_BYTES

_BUDGET_S: Final = 2.0


def decoded_records(
    diagnosis: Diagnosis,
    decode: Callable[[ConsumedRecord], tuple[bytes | None, bytes | None]],
    read_whole: Callable[[ConsumedRecord], ConsumedRecord],
) -> Diagnosis:
    """Return the diagnosis with the keys and values that `decode` returns, as far as time allows.

    Args:
        read_whole: reads a record again, because a diagnosis cuts long ones. It may raise ClientError.
    """
    deadline_s = time.monotonic() + _BUDGET_S

    def shown(record: ConsumedRecord) -> ConsumedRecord:
        if time.monotonic() > deadline_s:
            return record
        if KEPT_BYTES in (len(record.key or b""), len(record.value or b"")):
            with suppress(ClientError):
                record = read_whole(record)
        key, value = decode(record)
        return record._replace(key=key and key[:KEPT_BYTES], value=value and value[:KEPT_BYTES])

    return diagnosis.with_records(shown)
