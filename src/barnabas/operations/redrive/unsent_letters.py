"""Keeps a purge from deleting dead letters unnoticed.

Kafka deletes only a partition's oldest records, so one unsent letter keeps all the letters after it.
"""

import time
from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass
from itertools import islice

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.selection import Selection, read_offsets
from barnabas.operations.redrive.dead_letters import parse_letter
from barnabas.operations.redrive.own_letters import is_named_for_letters, likely_own_headers
from barnabas.operations.redrive.progress import PartitionProgress, ProgressStore, Ranges, default_group

_SAMPLED_PARTITIONS = 8


def _destinations(ranges: Ranges, record: ConsumedRecord, to: str = "") -> set[str]:
    """Return which of its origin and `to` a letter went to. A copy in another topic may have been a trial."""
    if not ranges.routes:
        return set()
    deliveries = ranges.deliveries(parse_letter(record), record.offset)
    return {destination for origin, destination in deliveries if destination in (origin, to)}


def _proven(store: ProgressStore, progress: PartitionProgress, sent_to: set[str], offset: int) -> set[str]:
    """Return the destinations that still have the topic id to which the letter at `offset` was sent."""
    return {
        name
        for name in sent_to
        if store.destinations.look_up(name) and offset >= progress.unproven_before[name]
    }


def _why_kept(store: ProgressStore, progress: PartitionProgress, sent_to: set[str], partition: int) -> str:
    if not sent_to:
        return "that one is unsent"
    name = min(sent_to)
    if store.destinations.look_up(name) is None:
        return f"that one was sent to {name}, which is missing or not authorized"
    return (
        f"the progress has no topic id to prove that {name} got that one; send such letters with --again "
        f"--purge, or check {name} and use `topics purge`, "
        f"either with -p {partition} --before-offset {progress.unproven_before[name]}"
    )


def sent_spans(
    cluster: Cluster,
    topic: str,
    spans: Mapping[int, range],
    *,
    group: str,
    to: str,
    done: Container[tuple[int, int]],
) -> tuple[dict[int, range], dict[int, str]]:
    """Return each partition's offsets before its first letter that must stay, and why that one must.

    Args:
        done: the partition and offset of the letters that this run has sent, or in a preview would send.
    """
    store = ProgressStore(cluster, topic, group or default_group(topic))
    found, reasons = {}, {}
    relied_on: set[str] = set()
    for partition, held in Selection(partitions=list(spans)).spans(cluster, topic).items():
        progress, span = store.load(partition), range(held.start, spans[partition].stop)
        for record in read_offsets(cluster, topic, partition, span, read_committed=True):
            if record[1:3] in done:
                continue
            sent_to = _destinations(progress.sent, record, to)
            proven = _proven(store, progress, sent_to, record.offset)
            if not proven:
                reasons[partition] = _why_kept(store, progress, sent_to, partition)
                span = range(span.start, record.offset)
                break
            relied_on |= proven
        found[partition] = span
    store.destinations.check_unchanged(relied_on)  # the scan may have taken long
    return found, reasons


@dataclass(slots=True)
class Unsent:
    """The dead letters that a purge would delete.

    Attributes:
        unsure: further letters, of which the progress does not prove that their origin got them.
        obstacle: why not all letters were counted.
    """

    letters: int = 0
    unsure: int = 0
    obstacle: str = ""

    def warnings(self) -> list[str]:
        counts = {"were not sent to their origin": self.letters, "may not have been sent": self.unsure}
        lines = [
            f"This deletes dead letters that {text}: {count:,}." for text, count in counts.items() if count
        ]
        if self.obstacle:
            lines.append(f"Not all unsent dead letters were counted: {self.obstacle}.")
        if lines:
            lines.append("`barnabas redrive --purge` deletes only the letters that were sent.")
        return lines


def count_unsent(
    cluster: Cluster, topic: str, spans: Mapping[int, range], group: str = "", timeout_s: float = float("inf")
) -> Unsent | None:
    """Count the unsent letters in `spans`; None if the user can see neither progress nor a first letter."""
    unsent, deadline_s = None, time.monotonic() + timeout_s
    try:
        if group or _begins_with_letters(cluster, topic, spans):
            unsent = Unsent()
        else:
            _require_offsets_topic(cluster)
        store = ProgressStore(cluster, topic, group or default_group(topic))
        if unsent is None and store.is_empty:
            return None
        unsent = Unsent()
        for partition, span in spans.items():
            progress = store.load(partition)
            for record in _unaborted(cluster, topic, partition, span):
                if time.monotonic() > deadline_s:
                    raise ClientError("counting them takes too long; use the command line")
                sent_to = _destinations(progress.sent, record)
                if _proven(store, progress, sent_to, record.offset):
                    continue
                if sent_to or _destinations(progress.unsure, record):
                    unsent.unsure += 1
                else:
                    unsent.letters += 1
    except ClientError as error:  # a purge itself needs only Delete on the topic
        if unsent is not None:
            unsent.obstacle = str(error)
    return unsent


def _begins_with_letters(cluster: Cluster, topic: str, spans: Mapping[int, range]) -> bool:
    """Whether a partition's first record is a known product's letter, or seems to be a service's own."""
    for partition, span in islice(spans.items(), _SAMPLED_PARTITIONS):
        try:
            first = next(read_offsets(cluster, topic, partition, span, read_committed=False), None)
        except ClientError:
            return False
        if first is None:
            continue
        if (
            parse_letter(first).topic
            or is_named_for_letters(topic)
            or likely_own_headers(cluster, first).topic
        ):
            return True
    return False


def _require_offsets_topic(cluster: Cluster) -> None:
    """Raise if no group exists. Asking for one would create the topic, which a full disk cannot do."""
    try:
        cluster.topic("__consumer_offsets")
    except BrokerError as error:
        if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise


def _unaborted(cluster: Cluster, topic: str, partition: int, span: range) -> Iterator[ConsumedRecord]:
    stable = Selection(partitions=[partition]).spans(cluster, topic, read_committed=True)[partition].stop
    before, after = range(span.start, min(span.stop, stable)), range(max(span.start, stable), span.stop)
    yield from read_offsets(cluster, topic, partition, before, read_committed=True)
    yield from read_offsets(cluster, topic, partition, after, read_committed=False)
