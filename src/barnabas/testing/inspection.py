"""Reads the state of test brokers: records, group progress, and the report of a failed test."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client import admin, groups, share_groups
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord, Consumer, OffsetGoneError
from barnabas.client.errors import BrokerError, ClientError
from barnabas.net.local_client import NoBrokerError, socket_path
from barnabas.operations.diagnosis.collect import Collector
from barnabas.operations.diagnosis.findings import Diagnosis, Status
from barnabas.operations.diagnosis.live import LiveSource
from barnabas.operations.diagnosis.verdict import diagnose
from barnabas.testing.node import Node
from barnabas.testing.traffic import Used

_LINES_MAX: Final = 30
_PARTITIONS_MAX: Final = 8
"""The most partitions that a failure report shows for one topic, so that other topics have room too."""

_STRICT_ADVICE: Final = (
    "Barnabas was more lenient than Apache Kafka in these cases. If the test relies on Kafka's behaviour, "
    "start the broker with strict=True (--strict on the command line)."
)

Offsets = Mapping[tuple[str, int], int]
_Verdicts = dict[tuple[str | None, str | None, int | None], Diagnosis]
"""Maps a consumer's (client id, topic, partition) to the diagnosis of why its group is stuck or behind."""


def missing_topic(name: str, client: Cluster) -> str | None:
    """Return an error message if a topic does not exist."""
    return None if any(topic.name == name for topic in client.topics()) else f"there is no topic {name!r}"


def _bounds(client: Cluster, topic: str, *, read_committed: bool = False) -> dict[int, tuple[int, int]]:
    numbers = range(len(client.topic(topic).partitions))
    starts = admin.list_offsets(client, topic, numbers, admin.EARLIEST)
    ends = admin.list_offsets(client, topic, numbers, admin.LATEST, read_committed=read_committed)
    return {number: (starts[number], ends[number]) for number in numbers}


def read(
    client: Cluster, topic: str, offsets: Offsets, *, read_committed: bool = True
) -> Iterator[ConsumedRecord]:
    """Yield each partition's records, from its entry in `offsets` or its start up to its current end."""
    for number, (start, end) in _bounds(client, topic, read_committed=read_committed).items():
        position = max(start, offsets.get((topic, number), 0))
        consumer = Consumer(client, topic, {number: position}, read_committed=read_committed, max_wait_ms=50)
        while consumer.positions[number] < end:
            try:
                yield from consumer.poll()
            except OffsetGoneError:  # retention ran meanwhile
                start = _bounds(client, topic)[number][0]
                if start <= consumer.positions[number]:
                    raise
                consumer.positions[number] = start


def _share_offsets(client: Cluster, name: str) -> dict[tuple[str, int], int]:
    """Return the offset up to which a share group has consumed each partition.

    That is normally the share-partition start offset (SPSO). But the SPSO may not have advanced yet although
    the records are acknowledged. So if the group's lag in a partition is 0, the log end offset is returned
    instead.
    """
    topics = {topic for topic, _ in share_groups.share_offsets(client, name)}
    bounds = {topic: _bounds(client, topic) for topic in topics}  # before the lag, which must cover them
    return {
        (topic, number): bounds[topic][number][1] if one.lag == 0 else one.start_offset or 0
        for (topic, number), one in share_groups.share_offsets(client, name).items()
        if number in bounds.get(topic, ())
    }


def _group(client: Cluster, name: str) -> tuple[groups.GroupInfo, Offsets, list[str]]:
    group = groups.describe_group(client, name)
    if group.kind == "share":
        offsets = _share_offsets(client, name)
    else:
        offsets = groups.committed_offsets(client, name)
    assigned = (one for member in group.members for one in member.partitions or ())
    return group, offsets, sorted({topic for topic, _ in (*offsets, *assigned)}.union(group.input_topics))


def unconsumed(client: Cluster, group: str, topics: Collection[str]) -> str | None:
    """Describe why a group has not consumed all records, or return None if it has.

    This reads each partition from the group's offset onwards. Any record that it finds is unconsumed. The
    group's lag is not used, because lag also counts transaction markers and aborted records.
    """
    try:
        _, offsets, own_topics = _group(client, group)
        for topic in topics or own_topics:
            for one in read(client, topic, offsets):
                return f"group {group!r} has not consumed offset {one.offset} of {topic}-{one.partition}"
    except BrokerError as error:
        if error.code not in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
            raise
        return str(error)
    return None if topics or own_topics else f"group {group!r} has no partitions and no offsets"


def _collector(client: Cluster, nodes: Sequence[Node]) -> Collector:
    sockets = {node.node_id: socket_path(str(node.data_dir)) for node in nodes if node.is_running}
    return Collector(LiveSource(client, sockets))


def not_reading(client: Cluster, nodes: Sequence[Node], group: str, topics: Collection[str]) -> str | None:
    """Describe why a group might miss a record that is produced now, or return None if it is ready.

    Being assigned a partition is not enough. With auto.offset.reset=latest, a consumer skips the records that
    are produced before it has looked up its starting offset. So a partition is ready only if the consumer has
    fetched from it, or the group has a committed offset for it.
    """
    try:
        info = groups.describe_group(client, group)
        assigned = {partition for member in info.members for partition in member.partitions or ()}
        wanted = {
            (topic, number)
            for topic in topics or {name for name, _ in assigned}
            for number in _bounds(client, topic)
        }
    except BrokerError as error:
        if error.code not in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
            raise
        return str(error)
    if not assigned or info.state != "Stable":
        return f"group {group!r} is {info.state}, with {len(assigned)} assigned partition(s)"
    for topic, number in sorted(wanted - assigned):
        return f"group {group!r} is not assigned {topic}-{number}"
    if info.kind == "share":
        reading = set(share_groups.share_offsets(client, group))
    else:
        evidence = _collector(client, nodes).collect(group, topics=topics).partitions
        reading = {
            key
            for key, partition in evidence.items()
            if partition.committed is not None
            or any(reader.is_open and reader.is_of_group is not False for reader in partition.readers)
        }
    for topic, number in sorted(wanted - reading):
        return f"group {group!r} has not fetched {topic}-{number}"
    return None


def why_stuck(
    nodes: Sequence[Node], connect: Callable[[], Cluster], group: str, topics: Collection[str]
) -> list[str]:
    """Return the lines of a diagnosis of why a group is stuck or behind.

    There is no grace period, so even a problem that has only just begun is reported. The list is empty if the
    brokers cannot be reached.
    """
    try:
        with connect() as client:
            diagnosis = diagnose(_collector(client, nodes).collect(group, topics=topics), 0)
    except ClientError, RuntimeError:
        return []
    return [line if line.isprintable() else repr(line) for line in diagnosis.lines()]


def _finding_lines(
    nodes: Sequence[Node], connect: Callable[[], Cluster], used: Mapping[str, bool], verdicts: _Verdicts
) -> Iterator[str]:
    """Yield the failure report's lines that diagnose each consumer group that the test used.

    Each diagnosis is also stored in `verdicts` by client id, topic and partition, so that the report's
    section on fetches can refer to it.
    """
    diagnoses = []
    with connect() as client:
        collector = _collector(client, nodes)
        existing = {group.group_id for group in groups.list_groups(client)}
        names = {name for name in existing if f"group {name}" in used}
        for name in _ranked("group", names | (set(collector.sought_groups()) - existing), used)[:_LINES_MAX]:
            evidence = collector.collect(name)
            diagnosis = diagnose(evidence, 0)
            for key, partition in evidence.partitions.items():
                if len(partition.readers) == 1:  # a second one may have the same client id and no group
                    verdicts.setdefault((partition.readers[0].client_id, *key), diagnosis)
            for finding in diagnosis.findings:
                verdicts[finding.client_id, finding.topic, finding.partition] = diagnosis
            diagnoses.append(diagnosis)
    for diagnosis in sorted(diagnoses, key=lambda diagnosis: list(Status).index(diagnosis.status)):
        yield from diagnosis.lines()


def _ranked(kind: str, names: Iterable[str], used: Mapping[str, bool]) -> list[str]:
    """Sort topic or group names for a failure report, with the most relevant first.

    Names that only this test used come first, then those that earlier tests used too, and then the rest.
    Among names of equal rank, the most recently used comes first.
    """
    ranks = {key: (0 if is_new else 1, -number) for number, (key, is_new) in enumerate(used.items())}
    return sorted(names, key=lambda name: ranks.get(f"{kind} {name}", (2, 0)))


def _partition_lines(topic: str, lines: Mapping[str, bool]) -> Iterator[str]:
    """Yield the failure report's lines for up to `_PARTITIONS_MAX` partitions of a topic.

    If there are more partitions, a last line says how many were left out.

    Args:
        lines: maps each partition's line to whether it is notable, for example because the partition has lag.
            Notable lines are the last to be left out.
    """
    shown = set(sorted(lines, key=lambda line: not lines[line])[:_PARTITIONS_MAX])
    yield from (line for line in lines if line in shown)
    if left := len(lines) - len(shown):
        yield f"{topic}: {left} more partition(s)"


def _topic_lines(connect: Callable[[], Cluster], used: Mapping[str, bool]) -> Iterator[str]:
    with connect() as client:
        topics = {topic.name: topic.partitions for topic in client.topics() if not topic.internal}
        for name in _ranked("topic", topics, used):
            bounds = _bounds(client, name) if all(one.leader >= 0 for one in topics[name]) else {}
            lines = {}
            for one in topics[name]:
                start, end = bounds.get(one.partition, ("?", "?"))
                replicas = f"leader {one.leader}, ISR {list(one.isr)}"
                line = f"{name}-{one.partition}: start {start}, end {end}, {replicas}"
                lines[line] = start != end or one.leader < 0
            yield from _partition_lines(name, lines)


def _group_lines(connect: Callable[[], Cluster], used: Mapping[str, bool]) -> Iterator[str]:
    with connect() as client:
        existing = {topic.name for topic in client.topics()}
        for name in _ranked("group", (one.group_id for one in groups.list_groups(client)), used):
            group, offsets, topics = _group(client, name)
            yield f"{name!r}: {group.state}, {len(group.members)} member(s)"
            if group.missing_topics:
                yield f"  missing topics: {', '.join(group.missing_topics[:_PARTITIONS_MAX])}"
            for topic in _ranked("topic", filter(existing.__contains__, topics), used):
                lines = {}
                for number, (start, end) in _bounds(client, topic).items():
                    committed = offsets.get((topic, number), "nothing")
                    lag = end - offsets.get((topic, number), start)
                    lines[f"{topic}-{number}: committed {committed}, lag {lag}"] = lag != 0
                yield from (f"  {line}" for line in _partition_lines(topic, lines))


def _fetch_lines(
    node: Node,
    fetches: Sequence[Mapping[str, Any]],
    used: Mapping[str, bool],
    verdicts: _Verdicts,
) -> Iterator[str]:
    """Yield the lines of the failure report's section on fetches.

    Each line gives a consumer's offset in one partition, and explains why the consumer is at that offset.

    Args:
        verdicts: for each consumer, the diagnosis of why its group is stuck or behind. A line uses that
            diagnosis as its explanation, unless the consumer's last fetch failed or the topic was deleted.
    """
    by_topic: dict[str, list[Mapping[str, Any]]] = {}
    for fetch in reversed(fetches):
        by_topic.setdefault(fetch["query"]["topic"], []).append(fetch)
    for topic in _ranked("topic", by_topic, used):
        for fetch in by_topic[topic][:_PARTITIONS_MAX]:
            query = fetch["query"] | {"offset": fetch["position"]}
            diagnosis = verdicts.get((fetch["client_id"], topic, query["partition"]))
            if fetch["is_deleted"]:
                why = "the topic has been deleted since"
            elif diagnosis and not fetch["problem"]:
                why = "see Stuck groups" if diagnosis.findings else diagnosis.summary.removesuffix(".")
            elif node.is_running:
                why = _explain_position(fetch, node._admin_command("explain", fetch=query))
            else:
                why = fetch["problem"] or "the broker is not running"
            position = "offset {offset} of {topic}-{partition}".format_map(query)
            yield f"{fetch['client_id']!r} at {position}: {why} ({_received(fetch)})"
        if left := len(by_topic[topic][_PARTITIONS_MAX:]):
            yield f"{topic}: at least {left} more"


def _received(fetch: Mapping[str, Any]) -> str:
    ranges = [f"{start} to {end - 1}" if end - start > 1 else str(start) for start, end in fetch["received"]]
    ranges[:0] = ["..."] if fetch["has_earlier_ranges"] else []
    text = f"received offset(s) {', '.join(ranges)}" if ranges else "received no records"
    text += ", with aborted transactions that it skips" if fetch["has_aborted"] else ""
    return text if fetch["is_open"] else f"{text}; connection closed"


def _explain_position(fetch: Mapping[str, Any], explained: Mapping[str, Any]) -> str:
    """Explain a consumer's position in a partition, for a failure report.

    Return the error of the consumer's last fetch. If that fetch had no error, return a text such as "it has
    fetched every record".

    Args:
        fetch: what the broker recorded about the consumer's fetches of one partition.
        explained: the broker's dry run of a fetch at the consumer's position, from the `explain` admin
            command. The dry run ignores faults and ACLs.
    """
    position, outcome = fetch["position"], explained["answer"]
    steps: dict[str, str] = {step["step"]: step["text"] for step in explained["steps"]}
    error = f"{outcome['error']} {steps.get('range', '')}".strip() if outcome["error_code"] else None
    if problem := fetch["problem"]:
        return error if error and problem == outcome["error"] else str(problem)
    if error:
        return f"a fetch would now get {error}"
    if outcome["records"]:
        return steps["decision"] if outcome["answer"] == "park" else "records are available"
    if position < outcome["high_watermark"]:
        return f"an open transaction holds it back; {steps['bound']}"
    if outcome["log_start_offset"] == outcome["high_watermark"]:
        return "the partition is empty"
    if any(start <= outcome["log_start_offset"] and position <= end for start, end in fetch["received"]):
        return "it has fetched every record"
    if fetch["received"]:
        return "it is at the end of the partition"
    if fetch["first_offset"] != position:
        return f"it moved to the end from offset {fetch['first_offset']}; check auto.offset.reset"
    if fetch["continues"]:
        return "it started at the end, which an earlier connection with this client id had reached"
    return "it started after the last record; check auto.offset.reset and the committed offset"


def _error_lines(node: Node, errors: dict[str, int]) -> Iterator[str]:
    log = node._log_path.read_bytes()[node._reported_log_start :].decode(errors="replace")
    yield from re.findall(r"^\S+ \S+ ((?:WARNING|ERROR|CRITICAL) .{,300})", log, re.MULTILINE)[-10:]
    yield from (f"{line} ({count}x)" for line, count in reversed(errors.items()))


def describe_rule(rule: Mapping[str, Any]) -> str:
    """Format a fault rule as one line, without its id and hits."""
    hidden = {"after": 0, "probability": 1, "seed": 0, "is_removed": True, "is_kept": True}
    hidden |= {key: rule[key] for key in ("id", "hits", "action", "matched") if key in rule}
    return " ".join(
        [rule["action"], *(f"{key}={value}" for key, value in rule.items() if value != hidden.get(key))]
    )


def _rule_lines(node: Node) -> Iterator[str]:
    for rule in node._admin_command("faults")["rules"] if node.is_running else list(node._rules.values()):
        yield f"{describe_rule(rule)}: {rule['hits']} hit(s)"
    for rule in reversed(node._ended_rules.copy()):
        yield f"{describe_rule(rule)}: {rule['hits']} hit(s), ended"


def report(
    nodes: Sequence[Node],
    connect: Callable[[], Cluster],
    by_helpers: Used | None = None,
    token_errors: Sequence[str] = (),
) -> str:
    """Return a failed test's report: topics, groups, recent errors, faults, last fetches, and the cases in
    which the broker was more lenient than Apache Kafka.

    A section that cannot be read is marked unavailable.
    """
    traffic = {node: node._traffic() or {"errors": {}, "fetches": [], "used": {}} for node in nodes}
    used: dict[str, bool] = {}
    for names in (*(one["used"] for one in traffic.values()), dict(by_helpers.now) if by_helpers else {}):
        for key, is_new in names.items():
            used[key] = used.pop(key, True) and is_new
    sections = {"Topics": _topic_lines(connect, used), "Groups": _group_lines(connect, used)}
    verdicts: _Verdicts = {}
    sections["Stuck groups"] = _finding_lines(nodes, connect, used, verdicts)
    if logins := dict.fromkeys(line for recent in traffic.values() for line in recent.get("logins", ())):
        sections["Logins"] = reversed(logins)
    if token_errors:
        sections["Recent errors"] = iter(token_errors)
    for node, recent in traffic.items():
        suffix = f" on broker {node.node_id}" if len(nodes) > 1 else ""
        title = f"Recent errors{suffix}"
        sections[title] = chain(sections.get(title, ()), _error_lines(node, recent["errors"]))
        sections[f"Faults{suffix}"] = _rule_lines(node)
        sections[f"Last fetches{suffix}"] = _fetch_lines(node, recent["fetches"], used, verdicts)
    if met := dict.fromkeys(line for recent in traffic.values() for line in recent.get("leniencies", ())):
        sections["Leniencies"] = iter([_STRICT_ADVICE, *reversed(met)])
    text = [repr(node).strip("<>") for node in nodes]
    for title, source in sections.items():
        lines: list[str] = []
        try:
            lines += islice(source, _LINES_MAX)
            lines += ["..." for _ in islice(source, 1)]
        except (ClientError, NoBrokerError, RuntimeError, ValueError) as error:
            lines.append(f"unavailable: {error}")
        text += [f"{title}:" if lines else f"{title}: none", *(f"  {line}" for line in lines)]
    return "\n".join(line if line.isprintable() else repr(line) for line in text)
