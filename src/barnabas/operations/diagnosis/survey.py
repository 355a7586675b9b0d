"""The source of evidence about all groups of one coordinator, from its admin socket alone.

Everything is read in bulk first. Commits are read before log ends and fetches, so the delay cannot make a
consumer look idle or ahead of its log.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from barnabas.admin_socket.progress import LONG_INTERVAL_MS, LongTrails, Trails
from barnabas.base.limits import kept_key
from barnabas.base.timeline import shifted
from barnabas.client import groups
from barnabas.client.cluster import PartitionInfo
from barnabas.client.consumer import ConsumedRecord
from barnabas.client.groups import GroupInfo, TopicPartition
from barnabas.net.local_client import ask
from barnabas.operations.diagnosis.case import client_of
from barnabas.operations.diagnosis.collect import topics_of
from barnabas.operations.diagnosis.evidence import Client, Trail
from barnabas.operations.diagnosis.source import Bounds, Histories, Progress, Topics
from barnabas.operations.diagnosis.waiting_records import Waiting
from barnabas.operations.upkeep.health import Reason
from barnabas.protocol import messages as m

_PAGE: Final = 500
_SAMPLE_INTERVAL_MS: Final = 4000
_TIMEOUT_S: Final = 60.0
_CONNECTIONS_MAX: Final = 32
"""For one client id, host and partition. Without a limit, groups that share an id take quadratic time."""

_RESPONSES: Final[Mapping[str, Any]] = {
    "classic": m.DescribeGroupsResponse,
    "consumer": m.ConsumerGroupDescribeResponse,
    "share": m.ShareGroupDescribeResponse,
    "streams": m.StreamsGroupDescribeResponse,
}

Row = dict[str, Any]
Batches = dict[tuple[str, int, int], tuple[int, int, bool] | None]
"""By topic id, partition and offset: the result of `survey_records`."""


class RemoteEnds:
    """The log ends that surveys saw on other brokers, sampled as a leader samples its own."""

    def __init__(self) -> None:
        self._trails = {_SAMPLE_INTERVAL_MS: Trails(), LONG_INTERVAL_MS: LongTrails(has_plateaus=True)}
        self._sampled_ms = dict.fromkeys(self._trails, 0)

    def add(self, now_ms: int, rows: Sequence[Row]) -> None:
        for interval_ms, trails in self._trails.items():
            if abs(now_ms - self._sampled_ms[interval_ms]) >= interval_ms:
                self._sampled_ms[interval_ms] = now_ms
                list(trails.update(((row["id"], row["partition"]), now_ms, row["end"]) for row in rows))

    def of(self, row: Row) -> list[Trail]:
        """Return the recent trail and the long one."""
        return [trails.of((row["id"], row["partition"])) for trails in self._trails.values()]


class Survey:
    """A `Source` with one reading of a broker. Creating it raises NoBrokerError or CommandError.

    Args:
        ends: this survey adds a sample to them.
        known: the `batches` of the last survey.
    """

    def __init__(self, broker_socket: str, ends: RemoteEnds, known: Batches) -> None:
        self._socket, self._ends = broker_socket, ends
        listed = self._command("names")
        self._node_id, self._now_ms = listed["node_id"], listed["now_ms"]
        self._to_wall_ms: int = listed["to_wall_ms"]
        self._max_delays: str = listed["max_delays"]
        self._histories = {
            row["group"]: row
            for page in _pages(listed["groups"])
            for row in self._command("groups", groups=page)
        }
        self._sought = sorted(set(listed["sought"]).difference(listed["groups"]))
        self.names: list[str] = [*self._histories, *self._sought]
        self._partitions: dict[str, dict[int, Row]] = {}
        self._groups = {name: self._decode(row) for name, row in self._histories.items()}
        self._topics = {
            name: topics_of(
                group, [*self._histories[name]["topics"], *(key[0] for key in self.offsets(group))]
            )
            for name, group in self._groups.items()
        }
        self._read_offsets()
        self._read_clients()
        self.batches: Batches = {}
        self._read_batches(known)

    def _command(self, name: str, **arguments: object) -> Any:
        return ask(self._socket, f"survey_{name}", arguments, timeout_s=_TIMEOUT_S)

    def _decode(self, row: Row) -> GroupInfo:
        kind, response = row["kind"], _RESPONSES[row["kind"]]
        found = response.decode(bytes.fromhex(row.pop("described")), response.valid_versions[-1]).groups[0]
        if kind == "classic":
            return groups.classic_info(found, self._node_id)
        if kind != "streams":
            return groups.assigned_info(found, kind, self._node_id)
        topics = groups.streams_info(found, self._node_id, {}).missing_topics
        self._read_partitions(set(topics) - self._partitions.keys())
        sizes = {topic: len(self._partitions[topic]) for topic in topics if self._partitions[topic]}
        return groups.streams_info(found, self._node_id, sizes)

    def _read_partitions(self, topics: set[str], *, from_leaders: bool = False) -> None:
        self._partitions.update((topic, {}) for topic in topics)
        for page in _pages(sorted(topics)):
            result = self._command("partitions", topics=page, from_leaders=from_leaders)
            self._now_ms, self._to_wall_ms = result["now_ms"], result["to_wall_ms"]
            for row in result["partitions"]:
                self._partitions[row["topic"]][row["partition"]] = row

    def _rows(self, topics: Iterable[str]) -> Iterator[Row]:
        return (row for topic in topics for row in self._partitions.get(topic, {}).values())

    def _commits(self) -> Iterator[tuple[Row, int]]:
        """Yield each partition of each group whose offsets are known, with its committed offset or 0."""
        for name, group in self._groups.items():
            offsets = self.offsets(group)
            for row in self._rows(self._topics[name]):
                progress = offsets.get((row["topic"], row["partition"]), Progress())
                if "start" in row and "end" in row and progress.unfinished != 0:
                    yield row, progress.offset or 0

    def _read_offsets(self) -> None:
        self._read_partitions(set().union(*self._topics.values()) - self._partitions.keys())
        # A follower learns the high watermark late, so only the leader can say that a commit is beyond it.
        ahead = {row["topic"] for row, offset in self._commits() if offset > row["end"] and "ends" not in row}
        self._read_partitions(ahead, from_leaders=True)
        remote = [row for row in self._rows(self._partitions) if "end" in row and "ends" not in row]
        self._ends.add(self._now_ms - self._to_wall_ms, remote)

    def _read_clients(self) -> None:
        self._subscribers = Counter[tuple[str, str, str]]()
        clients: set[Client] = set()
        for name, group in self._groups.items():
            self._subscribers.update(self._subscriptions(name))
            clients.update(map(client_of, group.members))
            clients.update(map(_client, self._histories[name]["changes"]))
        seen = self._command("clients", clients=sorted(clients), topics=list(self._partitions))
        self._is_complete = seen["is_complete"]
        self._lookups: dict[str, list[Row]] = defaultdict(list)
        self._asked_for: dict[str | Client, set[str]] = defaultdict(set)
        for group_key, row in seen["lookups"]:
            self._lookups[group_key].append(row)
            self._asked_for[row["connection"]].add(group_key)
            self._asked_for[_client(row)].add(group_key)
        self._refusals: dict[str | Client, list[Row]] = defaultdict(list)
        for group_key, row in seen["refusals"]:
            self._refusals[group_key or _client(row)].append(row)
        self._read_partitions({row["topic"] for _, row in seen["refusals"]} - {"", *self._partitions})
        self._readers: dict[tuple[Client, str], list[Row]] = defaultdict(list)
        self._crowded: set[tuple[Client, str]] = set()
        counts = Counter[tuple[Client, str, int]]()
        for row in sorted(seen["readers"], key=lambda row: (row["is_open"], row["last_ms"]), reverse=True):
            key = _client(row), row["topic"]
            counts[*key, row["partition"]] += 1
            if counts[*key, row["partition"]] <= _CONNECTIONS_MAX:
                self._readers[key].append(row)
            elif row["is_open"]:
                self._crowded.add(key)

    def _subscriptions(self, name: str) -> set[tuple[str, str, str]]:
        group = self._groups.get(name)
        if group is None or group.kind == "share":
            return set()
        return {
            (*client, topic) for client in set(map(client_of, group.members)) for topic in self._topics[name]
        }

    def _read_batches(self, known: Batches) -> None:
        wanted = set()
        for row, committed in self._commits():
            if (position := max(committed, row["start"])) < row["end"]:
                key = row["id"], row["partition"], position
                if (batch := known.get(key)) and not batch[2]:  # a transaction may have been aborted since
                    self.batches[key] = batch
                else:
                    wanted.add((row["topic"], row["partition"], position))
        for page in _pages(sorted(wanted)):
            for topic, number, position, batch in self._command("records", positions=page):
                self.batches[self._partitions[topic][number]["id"], number, position] = batch

    # The source

    def sought_groups(self) -> list[str]:
        return self._sought

    def describe(self, group_id: str) -> GroupInfo | None:
        return self._groups.get(group_id)

    def offsets(self, group: GroupInfo) -> Mapping[TopicPartition, Progress]:
        history = self._histories[group.group_id]
        offsets = {
            (row["topic"], row["partition"]): Progress(offset)
            for row in history.get("commits", ())
            if (offset := row["trail"][-1][1]) >= 0
        }
        for topic, number, start_offset, lag, _ in history.get("shares", ()):
            if start_offset >= 0:
                offsets[topic, number] = Progress(start_offset, lag if lag >= 0 else None)
        return offsets

    def commit_metadata(self, group_id: str) -> list[str]:
        return list(self._histories[group_id].get("metadata", ()))

    def group_history(self, group: str) -> Histories:
        common = {"now_ms": self._now_ms, "advertised": [], "lookups": self._lookups.get(kept_key(group), [])}
        return {self._node_id: common | self._histories.get(group, {})}

    def client_history(self, group: str, clients: Sequence[Client], topics: Sequence[str]) -> Histories:
        group_key, own = kept_key(group), self._subscriptions(group)

        def attributed(row: Row) -> Row:
            asked = self._asked_for.get(row["connection"])
            return row | {"is_of_group": group_key in asked if asked else None}

        pairs = [(client, topic) for client in clients for topic in topics]
        is_crowded = not self._crowded.isdisjoint(pairs)
        readers = [] if is_crowded else [row for pair in pairs for row in self._readers.get(pair, ())]
        refusals = [row | {"is_of_group": True} for row in self._refusals.get(group_key, ())]
        for client in clients:
            refusals += map(attributed, self._refusals.get(client, [])[-_CONNECTIONS_MAX:])
        shares = {(row[0], row[1]): row[-1] for row in self._histories.get(group, {}).get("shares", ())}
        subscriptions = [(*client, topic) for client, topic in pairs]
        history = {
            "is_complete": self._is_complete and not is_crowded,
            "shared_clients": [client for client in clients if not self._asked_for[client] <= {group_key}],
            "namesakes": [(*key, self._subscribers[key] - (key in own)) for key in subscriptions],
            "readers": list(map(attributed, readers)),
            "refusals": refusals,
            "partitions": [
                row | {"share": shares.get((row["topic"], row["partition"]))}
                for row in self._rows(topics)
                if "ends" in row
            ],
        }
        return {self._node_id: history}

    def outage(self, group_id: str) -> list[Reason]:
        """Return nothing: the cluster has its own metric, which would otherwise alert once for each group."""
        del group_id
        return []

    def max_delays(self, node_id: int) -> str:
        del node_id
        return self._max_delays

    def topics(self, names: Sequence[str]) -> Topics:
        partitions = [
            PartitionInfo(
                topic=row["topic"], topic_id=b"", partition=row["partition"], leader=row["leader"],
                leader_epoch=-1, replicas=(), isr=(), offline=(),
            )
            for row in self._rows(names)
        ]  # fmt: skip
        return Topics(set(), {name: None for name in names if not self._partitions.get(name)}, partitions)

    def bounds(self, partitions: Sequence[PartitionInfo]) -> dict[TopicPartition, Bounds]:
        rows = (self._partitions[info.topic][info.partition] for info in partitions)
        return {
            (row["topic"], row["partition"]): Bounds(
                row["start"],
                row["stable"],
                row["end"],
                *(shifted(trail, self._to_wall_ms) for trail in self._ends.of(row)),
            )
            for row in rows
            if row.keys() >= {"start", "stable", "end"}
        }

    def offsets_at(self, partitions: Sequence[PartitionInfo], at_ms: int) -> dict[TopicPartition, int]:
        """Return nothing: the samples of the log ends say how old a record is."""
        del partitions, at_ms
        return {}

    def waiting_records(self, offsets: Mapping[TopicPartition, int], budget_s: float) -> Waiting:
        del budget_s
        found: Waiting = {}
        for (topic, number), offset in offsets.items():
            key = self._partitions[topic][number]["id"], number, offset
            if batch := self.batches.get(key):
                base_offset, timestamp_ms, _ = batch
                found[topic, number] = ConsumedRecord(
                    topic, number, max(offset, base_offset), timestamp_ms, False, None, None, ()
                )
            elif key in self.batches:
                found[topic, number] = None
        return found

    def oldest_transaction(self, key: TopicPartition) -> None:
        """Return None: the last stable offset shows an open transaction, and a status does not name it."""


def _client(row: Row) -> Client:
    return row["client_id"], row["host"]


def _pages(entries: Sequence[object]) -> Iterator[Sequence[object]]:
    return (entries[start : start + _PAGE] for start in range(0, len(entries), _PAGE))
