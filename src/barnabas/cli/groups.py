"""`barnabas groups`: list, describe with lag, and delete. `group_offsets.py` has the offset commands."""

from collections.abc import Collection
from typing import Any

import click

from barnabas.base.quantities import counted
from barnabas.cli import group_offsets
from barnabas.cli.group_status import check_option, exit_by, status_json, status_text, verdicts
from barnabas.cli.options import Bootstrap, GroupName, bootstrap_option, connect, filter_option, output_option
from barnabas.cli.output import Column, print_json, print_line, print_table, print_warnings
from barnabas.cli.root import CommandFailed
from barnabas.client import groups, share_groups
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, error_name
from barnabas.client.groups import GroupMember, TopicPartition
from barnabas.client.visibility import Visibility
from barnabas.operations.diagnosis.lag import PartitionLag, partition_lags
from barnabas.operations.diagnosis.waiting_records import lag_times_ms

STATES = (
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "Stable",
    "NotReady",
    "Dead",
)
"""The states of all group types. NotReady is a streams group whose topics are missing."""

TYPES = ("classic", "consumer", "share", "streams")


@click.group()
def command() -> None:
    """List, describe, reset and delete groups."""


command.add_command(group_offsets.reset_offsets)
command.add_command(group_offsets.delete_offsets)


@command.command("list")
@filter_option("--state", "states", STATES, "Only groups in this state")
@filter_option("--type", "kinds", TYPES, "Only groups of this type")
@check_option
@bootstrap_option
@output_option
def list_groups(
    *,
    states: tuple[str, ...],
    kinds: tuple[str, ...],
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
    check: bool = False,
) -> None:
    """List all groups, with their status.

    Without --check, only as many groups are checked as three seconds allow, those with members first.
    `barnabas explain group` checks all of them, and ranks them.

    \b
    Examples:
      barnabas groups list
      barnabas groups list --state empty --type consumer
    """
    with connect(bootstrap_server, timeout) as cluster:
        found = groups.list_groups(cluster, states, kinds)
        print_warnings(Visibility(cluster).groups())
        names = [group.group_id for group in sorted(found, key=lambda group: group.state == groups.EMPTY)]
        judged = verdicts(cluster, names, is_thorough=check)
    if output == "json":
        print_json(
            [
                {
                    "name": group.group_id,
                    "type": group.kind,
                    "protocol_type": group.protocol_type,
                    "state": group.state,
                    "coordinator": group.coordinator,
                }
                | status_json(judged.get(group.group_id))
                for group in found
            ]
        )
    else:
        columns = tuple(Column(heading=name) for name in ("Group", "Type", "Protocol", "State", "Status"))
        rows = [
            [
                one.group_id,
                one.kind,
                one.protocol_type or None,
                one.state,
                status_text(judged.get(one.group_id)),
            ]
            for one in found
        ]
        print_table(columns, rows)
    if check:
        exit_by(judged[name].status if name in judged else None for name in names)


@command.command()
@click.argument("names", metavar="[GROUP...]", nargs=-1, type=GroupName())
@click.option("--members", "show_members", is_flag=True, help="Show members instead of partitions.")
@check_option
@bootstrap_option
@output_option
def describe(
    *,
    names: tuple[str, ...],
    show_members: bool,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
    check: bool = False,
) -> None:
    """Show the status, the offsets and lag, or the members, of the named groups or of all groups.

    Lag is the number of offsets after the committed offset that the log still has. A partition without a
    commit has a lag if its records wait for the group. For a share group, the offset is its start offset
    and lag is the number of unfinished records. Behind is the lag as time: the age of the next record, by
    its timestamp. It needs Read on the topic.

    \b
    Examples:
      barnabas groups describe billing
      barnabas groups describe billing --members
      barnabas groups describe --output json
    """
    with connect(bootstrap_server, timeout) as cluster:
        wanted = names or [group.group_id for group in groups.list_groups(cluster)]
        judged = verdicts(cluster, wanted, is_thorough=check)
        described = [
            _describe(cluster, name, judged[name].unread if name in judged else ()) for name in wanted
        ]
        visibility = Visibility(cluster)
        print_warnings([] if names else visibility.groups())
        print_warnings(f"offsets and lag may be missing: {gap}" for gap in visibility.topics() if wanted)
    if output == "json":
        print_json([group | status_json(judged.get(group["name"])) for group in described])
    else:
        for number, group in enumerate(described):
            if number:
                print_line()
            shown = group | {"status": status_text(judged.get(group["name"]))}
            _print_members(shown) if show_members else _print_partitions(shown)
    if check:
        exit_by(judged[name].status if name in judged else None for name in wanted)


@command.command()
@click.argument("names", metavar="GROUP...", nargs=-1, required=True, type=GroupName())
@bootstrap_option
@output_option
def delete(names: tuple[str, ...], bootstrap_server: Bootstrap, timeout: float, output: str) -> None:
    """Delete empty groups and their committed offsets.

    If one group cannot be deleted, the others still are, and the exit code is 1.
    """
    errors: dict[str, BrokerError | None] = {}
    with connect(bootstrap_server, timeout) as cluster:
        for name in dict.fromkeys(names):
            try:
                groups.delete_group(cluster, name)
            except BrokerError as error:
                errors[name] = error
                continue
            errors[name] = None
            if output == "plain":
                print_line(f"deleted {name}")
    if output == "json":
        print_json(
            [
                {
                    "name": name,
                    "deleted": error is None,
                    "error": None if error is None else error_name(error.code),
                }
                for name, error in errors.items()
            ]
        )
    failed = [str(error) for error in errors.values() if error is not None]
    if failed:
        raise CommandFailed("; ".join(failed))


# Describing --------------------------------------------------------------------------------------------


def _describe(cluster: Cluster, name: str, unread: Collection[TopicPartition]) -> dict[str, Any]:
    info = groups.describe_group(cluster, name)
    shared = share_groups.share_offsets(cluster, name) if info.kind == "share" else {}
    committed = {key: one.start_offset for key, one in shared.items()} or groups.committed_offsets(
        cluster, name
    )
    owners = {
        partition: member for member in info.members for partition in member.partitions or () if not shared
    }
    keys = {*committed, *owners, *unread}
    existing = [
        one for topic in cluster.topics() for one in topic.partitions if (one.topic, one.partition) in keys
    ]
    lags = partition_lags(cluster, existing, committed, unread)
    rows = {
        partition: _partition(partition, committed.get(partition), lags.get(partition), owners.get(partition))
        | ({"lag": shared[partition].lag} if partition in shared else {})
        for partition in sorted(keys)
    }
    positions = {partition: lag.position for partition, lag in lags.items()}
    ages = lag_times_ms(cluster, positions, {partition: row["lag"] for partition, row in rows.items()})
    return {
        "name": name,
        "type": info.kind,
        "state": info.state,
        "protocol_type": info.protocol_type,
        "assignor": info.assignor,
        "epoch": info.epoch,
        "coordinator": info.coordinator,
        "partitions": [row | {"lag_ms": ages.get(partition)} for partition, row in rows.items()],
        "members": [_member(member) for member in info.members],
    } | ({"missing_topics": info.missing_topics} if info.kind == "streams" else {})


def _partition(
    partition: TopicPartition, committed: int | None, lag: PartitionLag | None, owner: GroupMember | None
) -> dict[str, Any]:
    return {
        "topic": partition[0],
        "partition": partition[1],
        "committed_offset": committed,
        "end_offset": lag and lag.end,
        "lag": lag and lag.lag,
        "member_id": None if owner is None else owner.member_id,
        "host": None if owner is None else owner.host,
        "client_id": None if owner is None else owner.client_id,
    }


def _member(member: GroupMember) -> dict[str, Any]:
    of_streams = ("process_id", "endpoint", "active_tasks", "standby_tasks")
    return {
        "member_id": member.member_id,
        "instance_id": member.instance_id,
        "client_id": member.client_id,
        "host": member.host,
        "epoch": member.epoch,
        "partitions": _texts(member.partitions),
        "target_partitions": _texts(member.target),
    } | {name: getattr(member, name) for name in of_streams if member.process_id is not None}


def _texts(partitions: tuple[TopicPartition, ...] | None) -> list[str] | None:
    return None if partitions is None else [f"{name}-{number}" for name, number in partitions]


def _title(group: dict[str, Any]) -> str:
    epoch = "" if group["epoch"] is None else f"  epoch {group['epoch']}"
    assignor = f"  {group['assignor']}" if group["assignor"] else ""
    members = counted(len(group["members"]), "member")
    missing = f"  missing topics: {', '.join(names)}" if (names := group.get("missing_topics")) else ""
    title = f"{group['name']}  {group['state']}  {group['type']}{assignor}{epoch}  {members}{missing}"
    return f"{title}  status: {group['status']}"


_PARTITION_COLUMNS = (
    Column(heading="Topic"),
    Column(heading="Partition", number=True),
    Column(heading="Committed", number=True),
    Column(heading="End", number=True),
    Column(heading="Lag", number=True),
    Column(heading="Client"),
    Column(heading="Host"),
    Column(heading="Member"),
)

_MEMBER_COLUMNS = (
    Column(heading="Member"),
    Column(heading="Instance"),
    Column(heading="Client"),
    Column(heading="Host"),
    Column(heading="Epoch", number=True),
    Column(heading="Partitions"),
)


def _print_partitions(group: dict[str, Any]) -> None:
    rows = [
        [
            one["topic"],
            one["partition"],
            one["committed_offset"],
            one["end_offset"],
            one["lag"],
            one["client_id"],
            one["host"],
            one["member_id"],
        ]
        for one in group["partitions"]
    ]
    columns = list(_PARTITION_COLUMNS)
    if group["type"] == "share":  # its partitions have no single owner
        columns[2:] = Column(heading="Start", number=True), *columns[3:5]
    ages = [_age(partition["lag_ms"]) for partition in group["partitions"]]
    rows = [[*row[: len(columns)], age] for row, age in zip(rows, ages, strict=True)]
    # Last, because scripts count the columns.
    print_table([*columns, Column(heading="Behind", number=True)], rows, title=_title(group))


def _age(ms: int | None) -> str | None:
    if ms is None:
        return None
    for unit, unit_ms in (("d", 86_400_000), ("h", 3_600_000), ("m", 60_000)):
        if ms >= 2 * unit_ms:
            return f"{ms // unit_ms}{unit}"
    return f"{ms // 1000}s"


def _print_members(group: dict[str, Any]) -> None:
    rows = [
        [
            one["member_id"],
            one["instance_id"],
            one["client_id"],
            one["host"],
            one["epoch"],
            "(opaque)" if one["partitions"] is None else " ".join(one["partitions"]) or None,
        ]
        for one in group["members"]
    ]
    columns = list(_MEMBER_COLUMNS)
    if group["type"] == "streams":
        columns[-1:] = (Column(heading=name) for name in ("Process", "Active tasks", "Standby tasks"))
        for row, one in zip(rows, group["members"], strict=True):
            row[-1:] = (
                one["process_id"],
                *(" ".join(one[f"{r}_tasks"]) or None for r in ("active", "standby")),
            )
    print_table(columns, rows, title=_title(group))
