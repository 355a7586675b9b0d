"""Decides what a redrive sends for one dead letter, or why it sends nothing. There is no I/O here.

A letter counts as sent only if the bytes that it stands for are in the destination. In doubt, it is sent as
it is, or reported. The caller collects the `Evidence`, and the preview, the command and the console all show
the `Item` that `decide` returns.
"""

import json
import re
from base64 import b64encode
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from barnabas.client.consumer import ConsumedRecord
from barnabas.operations.redrive.dead_letters import Letter
from barnabas.operations.redrive.progress import Filter, route_of
from barnabas.operations.redrive.resend import Copy
from barnabas.operations.redrive.twins import digest, identity

LETTER_HEADER: Final = "barnabas.redrive.letter"
"""Names the letter that a record was sent from, as TOPIC:PARTITION:OFFSET."""

RECORD_HEADER: Final = "barnabas.redrive.record"
"""Names the record that first failed in the same way."""

CLOCK_SKEW_MS: Final = 1000
AHEAD_MS_MAX: Final = 86_400_000
"""Covers a clock that is set to the wrong time zone."""

FACTS: Final = {
    "same_record": "Left out because another letter sends the same bytes for the same record",
    "replaced": "Left out because a correction in the dead letter topic replaces it",
    "superseded": "Left out because the compacted destination has since changed or deleted the key",
    "overwrites": "Replacing a newer value or reviving a deleted key in the compacted destination",
    "unchecked": "Not checked for a newer value, which needs Read and DescribeConfigs on the destination",
    "tombstone": "Sent as a tombstone, because the letter has a null value",
    "resembles_corrected": "Sent unchanged, although a letter with the same key and value was corrected",
    "unplaced": "Placed by its key, because it lacks the partition header or its partition does not exist",
    "edited": "Edited after it failed; the edit is used",
    "differs": "Different from the record in the origin; the letter's version is used",
    "restored": "Different from the record in the origin; the origin's version is used",
    "unverified": "Not restored, because no timestamp confirms the record at its offset",
    "unrestored": "Used in the letter's version, because the origin cannot supply the record",
    "contradicted": "Not restored, because the record at its offset has another key, time or value",
    "uncompared": "Not compared with the record, because the origin is unavailable",
    "newer_origin": "Read from a newer record; its producer's clock was ahead, or its topic was recreated",
    "sent_elsewhere": "Already sent to another topic",
    "recreated": "Bound for a topic that was recreated after an earlier redrive",
    "untracked": "Possibly a repeated record, because there are too many letters to compare",
}
"""What may surprise the user about a letter, by its key in JSON output."""

_DATE: Final = re.compile(r"\d{4}-\d\d-\d\d")


class Choices(NamedTuple):
    """What the user asked for. `Redrive` describes the fields."""

    to: str = ""
    filter: Filter = Filter()
    prefer: str = "letter"
    superseded: bool = False


@dataclass(slots=True)
class Evidence:
    """What is known about one letter.

    Attributes:
        obstacle: why nothing can be sent to its destination.
        at_offset: the committed record at the offset that it names, which may be another record.
        is_denied: the user may not read its origin.
        ahead_ms_max: how far ahead of the broker's clock its origin accepts a timestamp.
        newer_values: the `digest` of each value that its key has got since, in a compacted destination.
        failed_value: the `digest` of the value that it corrects.
        is_unsure: the progress does not say whether it was sent.
        has_arrived: it is unsure, and its copy was found in the destination.
        facts: keys of FACTS about the evidence itself.
        is_origin_recreated: the progress shows that its origin was recreated after it was written.
        is_replaced: its topic has a correction of it.
        corrected_twin_ms, sent_twin_ms: the timestamp of a twin that was corrected, or is recorded as sent.
    """

    record: ConsumedRecord
    letter: Letter
    obstacle: str = ""
    at_offset: ConsumedRecord | None = None
    is_denied: bool = False
    ahead_ms_max: int = AHEAD_MS_MAX
    newer_values: Collection[bytes] = ()
    failed_value: bytes | None = None
    is_unsure: bool = False
    has_arrived: bool = False
    facts: list[str] = field(default_factory=list)
    is_origin_recreated: bool = False
    is_replaced: bool = False
    corrected_twin_ms: int | None = None
    sent_twin_ms: int | None = None


@dataclass(slots=True)
class Item:
    """The decision about a letter: the `copy` to send if it `is_sent`, and otherwise why not.

    Attributes:
        original: the record that failed, if its origin still has it.
        facts: keys of FACTS.
        fingerprint: see `fingerprint`.
        has_arrived: an earlier redrive sent it, but did not record that.
    """

    record: ConsumedRecord
    letter: Letter
    route: str
    destination: str
    copy: Copy
    problem: str = ""
    is_from_origin: bool = False
    lost_headers: bool = False
    original: ConsumedRecord | None = None
    facts: list[str] = field(default_factory=list)
    fingerprint: bytes = b""
    has_arrived: bool = False

    @property
    def is_sent(self) -> bool:
        return self.is_done and not self.has_arrived and {"same_record", "replaced"}.isdisjoint(self.facts)

    @property
    def is_done(self) -> bool:
        """Whether its bytes are in the destination after this redrive, or a correction stands for it."""
        return not self.problem and "superseded" not in self.facts

    @property
    def report(self) -> str:
        """Why the user must be given this letter's offset, or ""."""
        if not self.is_done:
            return self.problem or "left out; its key has changed since"
        if "unverified" in self.facts:
            return "used as it is, because no timestamp confirms the record at its offset"
        if "contradicted" in self.facts:
            return "used as it is, because the record at its offset has another key, time or value"
        if "resembles_corrected" in self.facts:
            return "used as it is, because nothing proves that the corrected letter is about the same record"
        return ""

    def stamped(self) -> Copy:
        """Return the copy, with the headers that name the letter and the record."""
        (key, value, headers), stamps = self.copy, {}
        for name, place in ((LETTER_HEADER, self.record[:3]), (RECORD_HEADER, self.letter[:3])):
            if place[0] and None not in place:
                stamps[name] = stamp(place)
        first = dict(headers).get(RECORD_HEADER) or b""
        if first.startswith(f"{self.letter.topic}:".encode()):  # applications forward headers to other topics
            stamps[RECORD_HEADER] = first
        return Copy(key, value, [*(one for one in headers if one[0] not in stamps), *stamps.items()])


def stamp(place: tuple[object, ...]) -> bytes:
    return ":".join(map(str, place)).encode()


def fingerprint(place: tuple[object, ...], copy: Copy | ConsumedRecord) -> bytes:
    """Identify the bytes that are sent for the record at `place`; empty if that is not fully known."""
    if not place[0] or None in place:
        return b""
    headers = [header for header in copy.headers if header[0] not in (LETTER_HEADER, RECORD_HEADER)]
    return digest(place, copy.key, copy.value, headers)


def decide(evidence: Evidence, choices: Choices, sent: Mapping[bytes, int | None]) -> Item:
    """Return what to send for a letter, or why not.

    Args:
        sent: the `fingerprint` of each copy in the destination -> the record's timestamp in its letter.
    """
    letter = evidence.letter
    route = route_of(letter.topic, choices.to, choices.filter)
    item = Item(evidence.record, letter, route, choices.to or letter.topic, Copy(*letter[3:6]))
    if evidence.obstacle or evidence.has_arrived:
        item.problem, item.has_arrived = evidence.obstacle, evidence.has_arrived
        return item
    if evidence.is_replaced or _is_twin(evidence, evidence.corrected_twin_ms):
        item.facts.append("replaced")
        return item
    if _is_twin(evidence, evidence.sent_twin_ms):
        item.facts.append("same_record")
        return item
    item.facts += evidence.facts
    if letter.is_own and letter.value is None and not letter.edited:
        item.facts.append("tombstone")
    _choose_bytes(item, evidence, choices.prefer)
    if item.problem:
        return item
    if letter.is_own:
        item.fingerprint = identity(evidence.record, letter)
    else:
        item.fingerprint = fingerprint(letter[:3], item.copy)
    # After a topic was recreated, the same offset and bytes with another timestamp are another record.
    if item.fingerprint in sent and len({sent[item.fingerprint], letter.timestamp_ms} - {None}) <= 1:
        item.facts = ["same_record"]
    elif evidence.newer_values:
        harmless = {
            digest(item.copy.value),
            digest((item.original or item.copy).value),
            evidence.failed_value,
        }
        if not harmless.issuperset(evidence.newer_values):
            item.facts.append("overwrites" if choices.superseded else "superseded")
    return item


def _is_twin(evidence: Evidence, twin_ms: int | None) -> bool:
    """Letters without a value are equal for any record, so the record must fit both letters."""
    if twin_ms is None:
        return False
    if not evidence.letter.lacks_value:
        return True
    found = None if mismatch(evidence) else evidence.at_offset
    return found is not None and found.timestamp_ms <= twin_ms


def _choose_bytes(item: Item, evidence: Evidence, prefer: str) -> None:
    """Set the copy. A null value deletes a compacted key, so the origin must confirm a product's."""
    letter, original, lacks_value = item.letter, evidence.at_offset, item.letter.lacks_value
    if letter.edited:
        item.facts.append("edited")
    if (reason := mismatch(evidence)) or original is None:
        if lacks_value:
            item.problem = f"it has no value, and {reason}"
        elif prefer == "origin" and "value" not in letter.edited:
            item.facts.append("unrestored")
            if original is not None:
                item.facts.append("contradicted")
        item.lost_headers = letter.lacks_headers
        return
    item.original, item.is_from_origin = original, lacks_value
    restored = Copy(*(getattr(letter if part in letter.edited else original, part) for part in Copy._fields))
    if letter.lacks_headers and "headers" in letter.edited:
        restored = restored._replace(headers=(*original.headers, *letter.headers))
    elif letter.edited and letter.is_verbatim and not (letter.lacks_headers or lacks_value):
        restored = item.copy  # the edit has removed what could confirm the record, and nothing is missing
    item.copy = Copy(
        restored.key if lacks_value or letter.lacks_headers else letter.key,
        restored.value if lacks_value else letter.value,
        restored.headers if letter.lacks_headers else letter.headers,
    )
    is_ahead = original.timestamp_ms > item.record.timestamp_ms + CLOCK_SKEW_MS
    if lacks_value and letter.lacks_headers and is_ahead:
        item.facts.append("newer_origin")
    differs = item.copy[:2] != restored[:2] or set(item.copy.headers) != set(restored.headers)
    if prefer != "origin":
        outcome = "differs"
    elif reported_time_ms(evidence) == original.timestamp_ms:
        outcome, item.copy = "restored", restored
    else:  # it may be another record, and a purge would then delete the letter's only copy
        outcome = "unverified"
    if differs:
        item.facts.append(outcome)


def mismatch(evidence: Evidence) -> str:
    """Return why the record at a letter's offset is not the one that failed, or "".

    An offset names another record once its topic was recreated, or copied to another cluster.
    """
    letter, found = evidence.letter, evidence.at_offset
    if not letter.topic:
        return "no header names its origin"
    if found is None:
        if evidence.is_denied:
            return "reading its origin is not authorized"
        return "its origin has no committed record"
    if "key" not in letter.edited and not _is_same_key(letter, found.key):
        return "the record at its origin has another key"
    differs = letter.value not in (None, found.value) and "value" not in letter.edited
    if differs and (letter.is_verbatim or found.value is None or _fields_conflict(letter.value, found.value)):
        return "the record at its origin has another value"
    return _time_mismatch(evidence, found)


def _time_mismatch(evidence: Evidence, found: ConsumedRecord) -> str:
    letter, record = evidence.letter, evidence.record
    if letter.timestamp_ms is None and (letter.key, letter.value) == (found.key, found.value):
        return ""
    if (reported_ms := reported_time_ms(evidence)) is not None:
        return "" if reported_ms == found.timestamp_ms else "the record at its origin has another time"
    if evidence.is_origin_recreated:
        return "its origin was recreated"
    allowed_ms = CLOCK_SKEW_MS
    if letter.lacks_headers and letter.value is None and not found.log_append_time:
        allowed_ms += evidence.ahead_ms_max  # the letter has the broker's time, and the record a producer's
    if found.timestamp_ms - record.timestamp_ms > allowed_ms:
        return "the record at its origin is newer than the letter"
    return ""


def reported_time_ms(evidence: Evidence) -> int | None:
    """Return the timestamp of the record that failed, if its letter has it."""
    letter, record = evidence.letter, evidence.record
    if letter.keeps_timestamp and not record.log_append_time and not letter.edited:
        return record.timestamp_ms
    return letter.timestamp_ms


def _is_same_key(letter: Letter, key: bytes | None) -> bool:
    if letter.key == key or (letter.key is None and (letter.lacks_headers or letter.value is None)):
        return True
    if letter.is_verbatim or key is None:
        return False
    written, parsed = _json(letter.key), _json(key)  # by a JSON serializer, from any type
    if isinstance(written, dict) and isinstance(parsed, dict):
        return not _fields_conflict(letter.key, key)
    if isinstance(written, int):
        return written == int.from_bytes(key, signed=True)
    return written in (key.decode(errors="replace"), b64encode(key).decode())


def _fields_conflict(written: bytes | None, stored: bytes | None) -> bool:
    """Whether two JSON objects disagree on a whole number or a text, which parsing and writing would keep.

    A consumer's class may drop or add fields, and may change the format of dates and the case of enums.
    """
    pairs = [(_json(written), _json(stored))]
    if isinstance(pairs[0][0], str):  # a JSON serializer quotes what could not be parsed
        return False
    for left, right in pairs:
        if isinstance(left, dict) and isinstance(right, dict):
            pairs += [(left[name], right[name]) for name in left.keys() & right.keys()]
        elif isinstance(left, str) and isinstance(right, str):
            if left.casefold() != right.casefold() and not _DATE.match(left):
                return True
        elif isinstance(left, int) and isinstance(right, int) and left != right:
            return True
    return False


def _json(data: bytes | None) -> object:
    try:
        return json.loads(data or b"")
    except ValueError, RecursionError:
        return None
