"""Finds the dead letters that a user has replaced, by resending an edited copy to the same topic.

A correction names its letter by a hash of the content. An offset would name another letter once the topic was
copied or recreated, and that letter would then never be sent.
"""

import hashlib
import json
from collections.abc import Iterator

from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.selection import Selection, read_offsets
from barnabas.redrive.dead_letters import REPLACES_HEADER


def first_version(record: ConsumedRecord) -> bytes:
    """Return the value of REPLACES_HEADER for a correction of this letter, which may itself be one."""
    if replaced := dict(record.headers).get(REPLACES_HEADER):
        return replaced
    parts = [record.key, record.value]
    for name, content in record.headers:
        parts += name.encode("utf-8", "surrogateescape"), content
    sizes = json.dumps([record.timestamp_ms, *(None if part is None else len(part) for part in parts)])
    return hashlib.sha256(b"".join([sizes.encode(), *filter(None, parts)])).hexdigest()[:32].encode()


class Corrections:
    """The corrections in one dead letter topic. Of several corrections of a letter, the last one counts."""

    def __init__(self) -> None:
        self._last: dict[bytes, tuple[int, int, int]] = {}  # by the letter's hash

    def scan(self, cluster: Cluster, topic: str) -> Iterator[None]:
        """Read the whole topic, and yield after each record that is decoded. Raises ClientError."""
        wanted = REPLACES_HEADER.encode()
        for partition, span in Selection().spans(cluster, topic, read_committed=True).items():
            for record in read_offsets(
                cluster, topic, partition, span, read_committed=True, containing=wanted
            ):
                if replaced := dict(record.headers).get(REPLACES_HEADER):
                    self._last[replaced] = max(_order(record), self._last.get(replaced, _order(record)))
                yield

    def is_replaced(self, record: ConsumedRecord) -> bool:
        last = self._last.get(first_version(record)) if self._last else None
        return last is not None and (REPLACES_HEADER not in dict(record.headers) or last > _order(record))


def _order(record: ConsumedRecord) -> tuple[int, int, int]:
    return record.timestamp_ms, record.partition, record.offset
