"""Recognises twins: dead letters with the same bytes for the same record.

Two groups that fail at one record write twins, and so does a consumer that restarts before its commit. Equal
bytes alone prove nothing, because two records can be equal.
"""

import marshal
from hashlib import blake2b

from barnabas.client.consumer import ConsumedRecord
from barnabas.operations.redrive.dead_letters import Letter


def digest(*parts: object) -> bytes:
    """Hash plain values. Later versions of marshal's format depend on which objects are shared."""
    return blake2b(marshal.dumps(parts, 2), digest_size=16).digest()  # type: ignore[arg-type]


def identity(record: ConsumedRecord, letter: Letter) -> bytes:
    """Return what a letter shares with its twins; empty if it does not say which record failed."""
    content = letter.key, letter.value, bool(letter.edited)
    if letter.is_own:
        place = _own_place(letter)
        return digest(letter.topic, place, content) if place else b""
    if not letter.topic or None in letter[:3]:
        return b""
    has_records_time = letter.keeps_timestamp and not record.log_append_time
    timestamp_ms = record.timestamp_ms if has_records_time else letter.timestamp_ms
    return digest(letter[:3], timestamp_ms, content, letter.headers)


def _own_place(letter: Letter) -> list[tuple[str, bytes | None]]:
    """Return the headers in which a service seems to report the record's position, or none."""
    headers = dict(letter.all_headers)

    def ending_in(word: str) -> list[tuple[str, bytes | None]]:
        return [(name, data) for name, data in headers.items() if data and name.lower().endswith(word)]

    partitions, offsets = ending_in("partition"), ending_in("offset")
    return [*ending_in("topic"), *partitions, *offsets] if partitions and offsets else []
