"""Collects the records at the offsets that dead letters name, and newer values in their destinations."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

from barnabas.base.errors import ErrorCode
from barnabas.client import configs
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.selection import Selection, read_offsets
from barnabas.operations.redrive.corrections import first_position
from barnabas.operations.redrive.dead_letters import Letter
from barnabas.operations.redrive.decision import AHEAD_MS_MAX, Evidence, mismatch, reported_time_ms
from barnabas.operations.redrive.destination_ids import NOT_AVAILABLE
from barnabas.operations.redrive.newest_values import Lineage, NewestValues, Version
from barnabas.operations.redrive.twins import digest

PAUSE_RECORDS: Final = 5000
"""A long scan yields this often, so that its caller can stop it."""


def pauses(steps: Iterable[object]) -> Iterator[None]:
    """Run a scan that yields after each record, and yield only now and then."""
    for count, _ in enumerate(steps, 1):
        if count % PAUSE_RECORDS == 0:
            yield


class Origins:
    """Reads origin topics. What is missing or not authorized reads as empty.

    Attributes:
        denied: the topics that the user is not authorized to read.
        unavailable: the partitions that failed, and that no letter has needed since.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._configs: dict[str, Mapping[str, str]] = {}
        self._removed: set[tuple[str, int | None, int | None]] = set()
        self._newest = NewestValues(cluster)
        self.denied: set[str] = set()
        self.unavailable: set[tuple[str, int]] = set()

    def config(self, topic: str) -> Mapping[str, str]:
        if topic not in self._configs:
            self._configs[topic] = configs.topic_values(self._cluster, topic)
        return self._configs[topic]

    def _held(self, topic: str, partition: int) -> range:
        if partition >= len(self._cluster.topic(topic).partitions):
            return range(0)
        return Selection(partitions=[partition]).spans(self._cluster, topic, read_committed=True)[partition]

    @contextmanager
    def _if_allowed(self, topic: str) -> Iterator[None]:
        try:
            yield
        except BrokerError as error:
            if error.code not in NOT_AVAILABLE:
                raise
            if error.code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                self.denied.add(topic)

    def records(self, letters: Iterable[Letter], needy: Iterable[Letter]) -> Iterator[ConsumedRecord]:
        """Yield the committed records at the letters' offsets. Only failures for the `needy` are raised."""
        needed = _by_partition(needy)
        self._removed.clear()
        self.unavailable.difference_update(needed)
        for place, offsets in _by_partition(letters).items():
            try:
                if place not in self.unavailable:
                    yield from self._read(*place, offsets, is_needed=place in needed)
            except ClientError:
                if place in needed:
                    raise
                self.unavailable.add(place)

    def _read(
        self, topic: str, partition: int, offsets: list[int], *, is_needed: bool
    ) -> Iterator[ConsumedRecord]:
        with self._if_allowed(topic):
            found = self._cluster.topic(topic).partitions[partition : partition + 1]
            if found and found[0].leader < 0 and not is_needed:  # do not wait for an election
                raise BrokerError(ErrorCode.LEADER_NOT_AVAILABLE, topic)
            held = self._held(topic, partition)
            left = {one for one in offsets if one in held}
            for record in read_offsets(self._cluster, topic, partition, sorted(left), read_committed=True):
                left.remove(record.offset)
                yield record
            self._removed.update((topic, partition, one) for one in left)

    def attach(self, evidence: Evidence, at_offset: ConsumedRecord | None) -> None:
        """Add what `records` found at a letter's offset."""
        letter = evidence.letter
        evidence.at_offset, evidence.is_denied = at_offset, letter.topic in self.denied
        if letter[:2] in self.unavailable:
            evidence.facts.append("uncompared")
        if at_offset is not None and letter.lacks_headers and letter.value is None:
            allowed_ms = self.config(letter.topic).get("message.timestamp.after.max.ms", AHEAD_MS_MAX)
            evidence.ahead_ms_max = min(int(allowed_ms), AHEAD_MS_MAX)

    def find_newer_values(self, topic: str, chunk: Sequence[Evidence]) -> Iterator[None]:
        """After `attach`, add newer values to letters that go to `topic`. Yields after each record."""
        policy = self.config(topic).get("cleanup.policy")
        if policy is not None and "compact" not in policy:
            return
        versions = ((evidence, _version(evidence, topic)) for evidence in chunk)
        keyed = [(evidence, version) for evidence, version in versions if version.key is not None]
        if keyed and policy is not None:
            with self._if_allowed(topic):
                yield from self._newest.scan(topic, [version for _, version in keyed])
        earlier: dict[bytes | None, tuple[Lineage, bytes]] = {}  # each key's newest letter in this chunk
        for evidence, version in keyed:
            if policy is None or topic in self.denied:
                evidence.facts.append("unchecked")
                continue
            evidence.newer_values = newer = self._newer_values(version)
            if version.lineage is None or evidence.is_replaced:
                continue
            if version.key in earlier and earlier[version.key][0].follows(version.lineage):
                newer.add(earlier[version.key][1])
            else:
                earlier[version.key] = version.lineage, digest(evidence.letter.value)

    def _newer_values(self, version: Version) -> set[bytes]:
        found = self._newest.after(version)
        if not found and (version.topic, version.partition, version.offset) in self._removed:
            return {digest(None)}  # compaction may have removed both the record and its tombstone
        return found


def _version(evidence: Evidence, destination: str) -> Version:
    letter, original = evidence.letter, None if mismatch(evidence) else evidence.at_offset
    timestamp_ms = reported_time_ms(evidence) if original is None else original.timestamp_ms
    key = letter.key if "key" in letter.edited else (original or letter).key
    if destination != letter.topic:
        topic, partition, offset = letter[:3]
        position = None if partition is None or offset is None else (topic, partition, offset)
        lineage = Lineage(position, first_position(evidence.record))
        return Version(destination, key, None, None, timestamp_ms, is_found=False, lineage=lineage)
    if "key" in letter.edited:
        return Version(letter.topic, key, None, None, timestamp_ms, is_found=False)
    return Version(letter.topic, key, letter.partition, letter.offset, timestamp_ms, original is not None)


def _by_partition(letters: Iterable[Letter]) -> dict[tuple[str, int], list[int]]:
    found: dict[tuple[str, int], list[int]] = {}
    for letter in letters:
        if letter.topic and letter.partition is not None and letter.offset is not None:
            found.setdefault((letter.topic, letter.partition), []).append(letter.offset)
    return found
