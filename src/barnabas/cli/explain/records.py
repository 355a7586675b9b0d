"""Shows the records of a diagnosis as `consume` would: decoded, or with a hint at the option for that."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from barnabas.cli.output import print_notice
from barnabas.cli.record_display import format_hint
from barnabas.cli.schema_options import PartDecoder
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import ClientError
from barnabas.client.key_formats import likely_formats
from barnabas.client.selection import read_record
from barnabas.diagnosis.findings import Diagnosis
from barnabas.diagnosis.waiting_records import KEPT_BYTES

_BUDGET_S: Final = 2.0


def with_decoded_records(
    diagnosis: Diagnosis, decoder: PartDecoder | None, connect: Callable[[], Cluster]
) -> Diagnosis:
    """Return the diagnosis with its records decoded, as far as time allows. Print hints for the others."""
    deadline_s, hints = time.monotonic() + _BUDGET_S, dict[str, None]()

    def shown(record: ConsumedRecord) -> ConsumedRecord:
        if decoder is None:
            for part, data in (("key", record.key), ("value", record.value)):
                hints.update((format_hint(part, guess, "read"), None) for guess in likely_formats(part, data))
            return record
        if time.monotonic() > deadline_s:
            return record
        if KEPT_BYTES in (len(record.key or b""), len(record.value or b"")):  # a diagnosis cuts them
            with suppress(ClientError), connect() as cluster:
                record = read_record(cluster, *record[:3])
        key, value = decoder.as_text(record)
        return record._replace(key=key and key[:KEPT_BYTES], value=value and value[:KEPT_BYTES])

    diagnosis = diagnosis.with_records(shown)
    for hint in hints:
        print_notice(hint)
    return diagnosis
