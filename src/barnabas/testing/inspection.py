"""Reads the state of test brokers: records, group progress, and the report of a failed test."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.client import admin, groups, share_groups
from barnabas.client.cluster import Cluster
from barnabas.client.consumer import ConsumedRecord, Consumer, OffsetGoneError
from barnabas.client.errors import BrokerError, ClientError
from barnabas.net.local_client import NoBrokerError
from barnabas.testing.node import Node

_LINES_MAX: Final = 30

Offsets = Mapping[tuple[str, int], int]


def missing_topic(name: str, client: Cluster) -> str | None:
    """Say so if a topic does not exist."""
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
    """The start offset trails by one acknowledgement, so only the lag shows that a partition is finished."""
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
    return group, offsets, sorted({topic for topic, _ in (*offsets, *assigned)})


def unconsumed(client: Cluster, group: str, topics: Collection[str]) -> str | None:
    """Say what a group has yet to commit. Lag would also count transaction markers and aborted records."""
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


def _topic_lines(connect: Callable[[], Cluster]) -> Iterator[str]:
    with connect() as client:
        for topic in (topic for topic in client.topics() if not topic.internal):
            bounds = _bounds(client, topic.name) if all(one.leader >= 0 for one in topic.partitions) else {}
            for one in topic.partitions:
                start, end = bounds.get(one.partition, ("?", "?"))
                replicas = f"leader {one.leader}, ISR {list(one.isr)}"
                yield f"{one.topic}-{one.partition}: start {start}, end {end}, {replicas}"


def _group_lines(connect: Callable[[], Cluster]) -> Iterator[str]:
    with connect() as client:
        for listed in groups.list_groups(client):
            group, offsets, topics = _group(client, listed.group_id)
            yield f"{group.group_id!r}: {group.state}, {len(group.members)} member(s)"
            for topic in topics:
                for number, (start, end) in _bounds(client, topic).items():
                    committed = offsets.get((topic, number), "nothing")
                    lag = end - offsets.get((topic, number), start)
                    yield f"  {topic}-{number}: committed {committed}, lag {lag}"


def _fetch_lines(node: Node) -> Iterator[str]:
    for fetch in reversed(node._ask("faults")["fetches"]):
        why = _why(fetch, node._ask("explain", fetch=fetch["query"]))
        position = "offset {offset} of {topic}-{partition}".format_map(fetch["query"])
        yield f"{fetch['client_id']!r} at {position}: {why}"


def _why(fetch: Mapping[str, Any], explained: Mapping[str, Any]) -> str:
    query, outcome = fetch["query"], explained["answer"]
    steps: dict[str, str] = {step["step"]: step["text"] for step in explained["steps"]}
    if outcome["error_code"]:
        return f"{outcome['error']} {steps.get('range', '')}".strip()
    if outcome["records"]:
        return steps["decision"] if outcome["answer"] == "park" else "records are available"
    if query["offset"] < outcome["high_watermark"]:
        return f"an open transaction holds it back; {steps['bound']}"
    if outcome["log_start_offset"] == outcome["high_watermark"]:
        return "the partition is empty"
    if fetch["first_offset"] == query["offset"]:
        return "it started after the last record; check auto.offset.reset and the committed offset"
    return "it has fetched every record"


def _error_lines(node: Node) -> Iterator[str]:
    yield from re.findall(r"^\S+ \S+ ((?:WARNING|ERROR|CRITICAL) .{,300})", node.log, re.MULTILINE)[-10:]
    if node.is_running:
        yield from (f"{line} ({count}x)" for line, count in reversed(node._ask("faults")["errors"].items()))


def describe_rule(rule: Mapping[str, Any]) -> str:
    """Return a rule of the `faults` command as one line, without its id and hits."""
    hidden = {"after": 0, "probability": 1, "seed": 0} | {key: rule[key] for key in ("id", "hits", "action")}
    return " ".join(
        [rule["action"], *(f"{key}={value}" for key, value in rule.items() if value != hidden.get(key))]
    )


def _rule_lines(node: Node) -> Iterator[str]:
    for rule in node._ask("faults")["rules"]:
        yield f"{describe_rule(rule)}: {rule['hits']} hit(s)"


def report(nodes: Sequence[Node], connect: Callable[[], Cluster]) -> str:
    """Return the report. A section that cannot be read says so, because the brokers may be in any state."""
    sections = {"Topics": _topic_lines(connect), "Groups": _group_lines(connect)}
    for node in nodes:
        suffix = f" on broker {node.node_id}" if len(nodes) > 1 else ""
        sections[f"Recent errors{suffix}"] = _error_lines(node)
        if node.is_running:
            sections |= {f"Faults{suffix}": _rule_lines(node), f"Last fetches{suffix}": _fetch_lines(node)}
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
