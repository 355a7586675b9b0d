"""`barnabas groups reset-offsets` and `delete-offsets`.

A reset is a dry run unless --execute is given. As in Kafka's own tool, a new offset is clamped to the
partition's start and end offsets.
"""

import re
import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import click

from barnabas.base.errors import ErrorCode
from barnabas.cli.options import (
    Bootstrap,
    Duration,
    GroupName,
    Moment,
    ParamType,
    bootstrap_option,
    connect,
    output_option,
    warn_of_illegal_topic,
)
from barnabas.cli.output import Column, print_json, print_line, print_table
from barnabas.cli.root import CommandFailed
from barnabas.client import admin, groups, offset_reset, share_groups
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, error_name
from barnabas.client.groups import TopicPartition
from barnabas.operations.diagnosis.overview import topics_read_by
from barnabas.operations.diagnosis.sessions import session_notice


class TopicPartitions(ParamType):
    """An option type: TOPIC, or TOPIC:0,1 for some of its partitions."""

    name = "TOPIC[:N,...]"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> tuple[str, tuple[int, ...] | None]:
        if isinstance(value, tuple):
            return value
        name, colon, numbers = value.partition(":")
        if not colon:
            return name, None
        if not name or not re.fullmatch(r"\d+(,\d+)*", numbers):
            self.fail(f"{value!r} is not TOPIC or TOPIC:0,1", param, ctx)
        return name, tuple(int(number) for number in numbers.split(","))


@dataclass(frozen=True, slots=True, kw_only=True)
class PartitionOffsets:
    """A partition's start and end offsets, and the group's committed offset."""

    start: int
    end: int
    committed: int | None


_topic_option = click.option(
    "--topic", "topics", type=TopicPartitions(), multiple=True, help="A topic, or some partitions of it."
)


@click.command("reset-offsets")
@click.argument("group", type=GroupName())
@_topic_option
@click.option("--all-topics", is_flag=True, help="All topics that the group has read or committed.")
@click.option("--to-earliest", is_flag=True, help="To the log start offset.")
@click.option("--to-latest", is_flag=True, help="To the latest offset.")
@click.option("--to-current", is_flag=True, help="To the committed offset, or else the latest.")
@click.option("--to-offset", type=click.IntRange(0), metavar="N", help="To this offset.")
@click.option("--shift-by", type=int, metavar="N", help="Add N to the committed offset; may be negative.")
@click.option(
    "--to-datetime",
    type=Moment(is_strict=True),
    metavar="TIME",
    help="To the first record at or after TIME, by default in UTC.",
)
@click.option(
    "--by-duration", type=Duration(), metavar="DURATION", help="To this long before now, such as 1h or PT1H."
)
@click.option("--share", is_flag=True, help="If GROUP does not exist, create it as a share group.")
@click.option("--execute", is_flag=True, help="Commit the offsets. The default is a dry run.")
@bootstrap_option
@output_option
def reset_offsets(
    *,
    group: str,
    topics: tuple[tuple[str, tuple[int, ...] | None], ...],
    all_topics: bool,
    execute: bool,
    share: bool = False,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
    **how: Any,
) -> None:
    """Reset the committed offsets of GROUP; a dry run unless --execute is given.

    The group must have no members: their next commit would overwrite the new offsets. A share group
    receives every record from its new start offsets on again.

    \b
    Examples:
      barnabas groups reset-offsets billing --topic orders --to-earliest
      barnabas groups reset-offsets billing --topic orders:0,3 --shift-by -100 --execute
      barnabas groups reset-offsets billing --all-topics --to-datetime 2026-11-30T08:00 --execute
      barnabas groups reset-offsets billing --all-topics --by-duration PT1H --execute
    """
    given = {name: value for name, value in how.items() if value is not None and value is not False}
    if len(given) != 1:
        names = ", ".join("--" + name.replace("_", "-") for name in how)
        raise click.UsageError(f"exactly one of {names} is needed")
    if bool(topics) == all_topics:
        raise click.UsageError("either --topic or --all-topics is needed")
    ((strategy, value),) = given.items()
    with connect(bootstrap_server, timeout) as cluster:
        info = _find(cluster, group)
        share = share or (info is not None and info.kind == "share")
        committed = offset_reset.current_offsets(cluster, group, is_share=share)
        wanted = list(committed) if all_topics else _partitions_of(cluster, topics)
        if all_topics and info is not None and strategy not in ("shift_by", "to_current"):
            read = tuple((name, None) for name in topics_read_by(cluster, group))
            wanted = sorted({*wanted, *_partitions_of(cluster, read)})
        changes = _changes(cluster, wanted, committed, strategy, value)
        if execute:
            if info is not None and info.is_active:
                notice = session_notice(cluster, info)
                raise CommandFailed(
                    f"group {group} is {info.state}: it has members, stop them first. {notice}"
                )
            offsets = {partition: new for partition, (_, new) in changes.items()}
            offset_reset.reset_offsets(cluster, group, offsets, is_share=share)
    _print_changes(group, changes, is_done=execute, output=output)


def _find(cluster: Cluster, group: str) -> groups.GroupInfo | None:
    try:
        return groups.describe_group(cluster, group)
    except BrokerError as error:
        if error.code != ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        return None


def _partitions_of(
    cluster: Cluster, topics: tuple[tuple[str, tuple[int, ...] | None], ...]
) -> list[TopicPartition]:
    found: list[TopicPartition] = []
    for name, numbers in topics:
        (topic,) = cluster.topics([name])
        there = [partition.partition for partition in topic.partitions]
        missing = sorted(set(numbers or ()) - set(there))
        if missing:
            raise CommandFailed(f"topic {name} has {len(there)} partition(s), there is no {missing[0]}")
        found += [(name, number) for number in (there if numbers is None else numbers)]
    return sorted(set(found))


def _changes(
    cluster: Cluster,
    wanted: list[TopicPartition],
    committed: Mapping[TopicPartition, int | None],
    strategy: str,
    value: Any,
) -> dict[TopicPartition, tuple[int | None, int]]:
    """Return (committed offset, new offset) for each partition."""
    by_topic: dict[str, list[int]] = {}
    for name, number in wanted:
        by_topic.setdefault(name, []).append(number)
    changes: dict[TopicPartition, tuple[int | None, int]] = {}
    for name, numbers in by_topic.items():
        starts = admin.list_offsets(cluster, name, numbers, admin.EARLIEST)
        ends = admin.list_offsets(cluster, name, numbers, admin.LATEST)
        since: dict[int, int] = {}
        if strategy in ("to_datetime", "by_duration"):
            moment = value if strategy == "to_datetime" else max(0, int(time.time() * 1000) - value)
            since = admin.list_offsets(cluster, name, numbers, moment)
        for number in numbers:
            held = PartitionOffsets(
                start=starts[number], end=ends[number], committed=committed.get((name, number))
            )
            new = new_offset(strategy, value, held, since.get(number, -1))
            changes[name, number] = held.committed, new
    return changes


def new_offset(strategy: str, value: Any, held: PartitionOffsets, since: int) -> int:
    """Return the new offset for a reset strategy, clamped to the partition's range.

    Args:
        strategy, value: the reset option's name, such as "shift_by", and its value.
        since: the first offset at or after the requested time; -1 if there is none.
    Raises:
        CommandFailed: --shift-by without a committed offset.
    """
    match strategy:
        case "to_earliest":
            wanted = held.start
        case "to_latest":
            wanted = held.end
        case "to_current":
            wanted = held.end if held.committed is None else held.committed
        case "to_offset":
            wanted = value
        case "shift_by":
            if held.committed is None:
                raise CommandFailed("a partition without a committed offset cannot be shifted")
            wanted = held.committed + value
        case _:
            wanted = held.end if since < 0 else since
    return int(min(max(wanted, held.start), held.end))


_COLUMNS = (
    Column(heading="Topic"),
    Column(heading="Partition", number=True),
    Column(heading="Committed", number=True),
    Column(heading="New", number=True),
)


def _print_changes(
    group: str, changes: Mapping[TopicPartition, tuple[int | None, int]], *, is_done: bool, output: str
) -> None:
    if output == "json":
        print_json(
            {
                "name": group,
                "executed": is_done,
                "partitions": [
                    {"topic": name, "partition": number, "committed_offset": before, "new_offset": new}
                    for (name, number), (before, new) in changes.items()
                ],
            }
        )
        return
    title = f"{group}: offsets were set" if is_done else f"{group}: nothing is changed without --execute"
    rows = [[name, number, before, new] for (name, number), (before, new) in changes.items()]
    print_table(_COLUMNS, rows, title=title)


@click.command("delete-offsets")
@click.argument("group", type=GroupName())
@_topic_option
@bootstrap_option
@output_option
def delete_offsets(
    *,
    group: str,
    topics: tuple[tuple[str, tuple[int, ...] | None], ...],
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
) -> None:
    """Delete the committed offsets of GROUP for topics that it does not subscribe to.

    \b
    Example:
      barnabas groups delete-offsets billing --topic orders
    """
    if not topics:
        raise click.UsageError("--topic is needed")
    for name, _ in topics:
        warn_of_illegal_topic(name)
    with connect(bootstrap_server, timeout) as cluster:
        is_share = (info := _find(cluster, group)) is not None and info.kind == "share"
        if is_share and any(numbers for _, numbers in topics):
            raise click.UsageError("the offsets of a share group are deleted for whole topics only")
        committed = offset_reset.current_offsets(cluster, group, is_share=is_share)
        wanted = [
            (name, number)
            for name, numbers in topics
            for number in ([n for t, n in committed if t == name] if numbers is None else numbers)
        ]
        if is_share:
            codes = share_groups.delete_share_offsets(cluster, group, {name for name, _ in wanted})
            results = {key: codes[key[0]] for key in wanted}
        else:
            results = groups.delete_offsets(cluster, group, wanted)
    if not wanted:
        raise CommandFailed(
            f"group {group} has no committed offsets for {', '.join(name for name, _ in topics)}"
        )
    failed = {partition: code for partition, code in results.items() if code}
    if output == "json":
        print_json(
            [
                {"topic": name, "partition": number, "error": error_name(code) if code else None}
                for (name, number), code in sorted(results.items())
            ]
        )
    else:
        for name, number in sorted(set(results) - set(failed)):
            print_line(f"deleted the offset of {name}-{number}")
    if failed:
        (name, number), code = min(failed.items())
        raise CommandFailed(f"{name}-{number}: {error_name(code)}")
