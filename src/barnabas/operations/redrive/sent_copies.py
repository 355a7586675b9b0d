"""Which copies of dead letters are in their destinations: those just sent, and those read back.

The progress says which letters were sent, but not in which version, and nothing about an unsure letter. A
destination is read only when that matters. A copy that is not found is sent again.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.selection import Selection, read_offsets
from barnabas.operations.redrive.dead_letters import Letter
from barnabas.operations.redrive.decision import LETTER_HEADER, Item, fingerprint, stamp
from barnabas.operations.redrive.resend import Copy
from barnabas.operations.redrive.twins import digest, identity

_LETTERS_MAX: Final = 500_000
_CLOCKS_APART_MS: Final = 3_600_000
"""A letter has its writer's time, and its copy a redrive's."""


class _Earlier(NamedTuple):
    """A letter that an earlier redrive may have sent, not before `since_ms`.

    Attributes:
        required: the fingerprint that its copy must have, or empty for any.
    """

    destination: str
    place: tuple[str, int | None, int | None]
    timestamp_ms: int | None
    since_ms: int
    required: bytes


class SentCopies:
    """The known copies of the letters of one topic.

    Attributes:
        fingerprints: of the copies -> the record's timestamp in the letter that was sent.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.fingerprints: dict[bytes, int | None] = {}
        self._earlier: dict[bytes, _Earlier] = {}
        self._since_ms: dict[tuple[object, ...], int] = {}
        self._arrived: set[bytes] = set()
        self._read_from: dict[tuple[str, int], int] = {}
        self._first_content: dict[bytes, bytes] = {}
        self._sent_ms: dict[tuple[str, bytes], int] = {}

    @property
    def is_full(self) -> bool:
        return max(len(self.fingerprints), len(self._earlier)) >= _LETTERS_MAX

    def add(self, item: Item) -> None:
        """Remember a copy that its destination has acknowledged."""
        self._add(item.fingerprint, item.letter.timestamp_ms)

    def _add(self, found: bytes, timestamp_ms: int | None) -> None:
        if found and len(self.fingerprints) < _LETTERS_MAX:
            self.fingerprints[found] = timestamp_ms

    def add_recorded(self, record: ConsumedRecord, letter: Letter, destination: str) -> None:
        """Remember a letter of which the progress proves that it was sent, as it is or edited."""
        if len(self._sent_ms) < _LETTERS_MAX and (found := identity(record, letter)):
            self._sent_ms[destination, found] = record.timestamp_ms

    def sent_twin_ms(self, record: ConsumedRecord, letter: Letter, destination: str) -> int | None:
        """Return the timestamp of a twin that `add_recorded` was given, or None."""
        return self._sent_ms.get((destination, identity(record, letter))) if self._sent_ms else None

    def expect(self, record: ConsumedRecord, letter: Letter, destination: str, since_ms: int | None) -> None:
        """Note a letter that was sent, or an unsure one, whose copy counts only from `since_ms` on."""
        if len(self._earlier) < _LETTERS_MAX:
            place = letter[:3]
            if since_ms is not None or None not in place:
                start_ms = record.timestamp_ms - _CLOCKS_APART_MS if since_ms is None else since_ms
                required = b""
                if letter.timestamp_ms is None and letter.value is not None and not letter.is_verbatim:
                    # Release 0.8.0 may have sent an unconfirmed record under this letter's name.
                    required = fingerprint(place, Copy(letter.key, letter.value, letter.headers))
                earlier = _Earlier(destination, place, letter.timestamp_ms, start_ms, required)
                self._earlier[stamp(record[:3])] = earlier
                self._since_ms[place] = min(start_ms, self._since_ms.get(place, start_ms))

    def expected_since_ms(self, letter: Letter) -> int | None:
        """Return from when a copy of a letter's record may be in the destination, or None if none is."""
        return self._since_ms.get(letter[:3])

    def read_back(self, destination: str, since_ms: int) -> Iterator[None]:
        """Look for the expected copies, and yield after each record. Raises ClientError."""
        for partition, span in Selection(from_time_ms=since_ms).spans(self._cluster, destination).items():
            unread = range(span.start, self._read_from.get((destination, partition), span.stop))
            # A copy is in no transaction, but may follow an open one.
            for copy in read_offsets(self._cluster, destination, partition, unread, read_committed=False):
                name = dict(copy.headers).get(LETTER_HEADER) or b""
                earlier = self._earlier.get(name)
                if earlier and earlier.destination == destination and copy.timestamp_ms >= earlier.since_ms:
                    found = fingerprint(earlier.place, copy)
                    if earlier.required in (b"", found):
                        self._arrived.add(name)
                    self._add(found, earlier.timestamp_ms)
                yield
            self._read_from[destination, partition] = min(unread.start, unread.stop)

    def has_arrived(self, record: ConsumedRecord) -> bool:
        return stamp(record[:3]) in self._arrived

    def with_revision(self, letter: Letter) -> Letter:
        """Return a letter as edited if its group has reported the same record with other content before.

        Only `resend` marks its edits, but any producer can write a corrected letter.
        """
        if letter.edited or not letter.group or letter.timestamp_ms is None or letter.value is None:
            return letter
        report, content = digest(letter[:3], letter.timestamp_ms, letter.group), digest(*letter[3:5])
        if len(self._first_content) < _LETTERS_MAX:
            self._first_content.setdefault(report, content)
        if self._first_content.get(report, content) == content:
            return letter
        return letter._replace(edited=frozenset({"value"}))
