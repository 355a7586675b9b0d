"""`barnabas transactions`: lists and describes transactions, and finds hanging ones, and aborts them."""

import time
from typing import Any

import click

from barnabas.base.commands import abort_command
from barnabas.base.quantities import counted
from barnabas.cli.options import (
    Bootstrap,
    Duration,
    TopicName,
    bootstrap_option,
    connect,
    filter_option,
    output_option,
)
from barnabas.cli.output import Column, print_json, print_line, print_table, print_warnings
from barnabas.cli.root import CommandFailed
from barnabas.client import transactions
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, error_name
from barnabas.client.transactions import OpenTransaction, TransactionInfo
from barnabas.client.visibility import Visibility

STATES = ("Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort")

MINUTE_MS = 60_000


@click.group()
def command() -> None:
    """List and describe transactions, find hanging ones and abort them."""


@command.command("list")
@filter_option("--state", "states", STATES, "Only transactional ids in this state")
@bootstrap_option
@output_option
def list_transactions(
    *, states: tuple[str, ...], bootstrap_server: Bootstrap, timeout: float, output: str
) -> None:
    """List all transactional ids.

    \b
    Examples:
      barnabas transactions list
      barnabas transactions list --state ongoing
    """
    with connect(bootstrap_server, timeout) as cluster:
        found = transactions.list_transactions(cluster, states)
        print_warnings(Visibility(cluster).transactions())
    if output == "json":
        print_json(
            [
                {
                    "id": one.transactional_id,
                    "state": one.state,
                    "producer_id": one.producer_id,
                    "coordinator": one.coordinator,
                }
                for one in found
            ]
        )
        return
    columns = (
        Column(heading="Transactional id"),
        Column(heading="State"),
        Column(heading="Producer id", number=True),
        Column(heading="Coordinator", number=True),
    )
    print_table(
        columns, [[one.transactional_id, one.state, one.producer_id, one.coordinator] for one in found]
    )


@command.command()
@click.argument("names", metavar="ID...", nargs=-1, required=True)
@bootstrap_option
@output_option
def describe(names: tuple[str, ...], bootstrap_server: Bootstrap, timeout: float, output: str) -> None:
    """Show the producer and the open transaction of each transactional id.

    \b
    Examples:
      barnabas transactions describe billing
      barnabas transactions describe billing --output json
    """
    with connect(bootstrap_server, timeout) as cluster:
        found = [_described(transactions.describe_transaction(cluster, name)) for name in names]
    if output == "json":
        print_json(found)
        return
    for number, one in enumerate(found):
        if number:
            print_line()
        open_ms = one["open_ms"]
        facts = [
            ("State", one["state"]),
            ("Producer id", one["producer_id"]),
            ("Producer epoch", one["producer_epoch"]),
            ("Timeout", f"{one['timeout_ms']} ms"),
            ("Open for", None if open_ms is None else f"{open_ms} ms"),
            ("Coordinator", one["coordinator"]),
            ("Partitions", ", ".join(one["partitions"]) or None),
        ]
        columns = (Column(heading="Transaction"), Column(heading=str(one["id"])))
        print_table(columns, facts)


@command.command("find-hanging")
@click.option("--topic", "topics", multiple=True, type=TopicName(), help="Only partitions of this topic.")
@click.option(
    "--longer-than",
    "minutes",
    metavar="MINUTES",
    type=Duration("m", click.IntRange(min=0)),
    default=15,
    show_default=True,
    help="Only transactions whose producer has been idle for this long.",
)
@bootstrap_option
@output_option
def find_hanging(
    *,
    topics: tuple[str, ...],
    minutes: float,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
) -> None:
    """Find transactions that are open in a partition and that no coordinator will ever end.

    They block read_committed consumers. Long-running transactions are not hanging: their
    coordinator aborts them when they time out. Exits with 1 if ACLs or an unavailable coordinator
    leave the result in doubt.

    \b
    Examples:
      barnabas transactions find-hanging
      barnabas transactions find-hanging --topic orders --longer-than 60
    """
    with connect(bootstrap_server, timeout) as cluster:
        partitions = [
            (topic.name, partition.partition)
            for topic in cluster.topics(list(topics) or None)
            for partition in topic.partitions
        ]
        found = transactions.hanging_transactions(cluster, partitions, round(minutes * MINUTE_MS))
        visibility = Visibility(cluster)
        if found and (doubts := visibility.transactions()):
            # Not listed, since aborting a transaction that is only slow would tear it apart.
            raise CommandFailed(
                f"cannot tell whether {counted(len(found), 'idle transaction')} will end: {'; '.join(doubts)}"
            )
        gaps = [] if topics else visibility.topics()
    _print_hanging(found, output)
    if gaps:
        raise CommandFailed(f"not every topic was examined: {'; '.join(gaps)}. Choose topics with --topic")


def _print_hanging(found: list[OpenTransaction], output: str) -> None:
    if output == "json":
        print_json([_open(one) for one in found])
        return
    columns = (
        Column(heading="Topic"),
        Column(heading="Partition", number=True),
        Column(heading="Producer id", number=True),
        Column(heading="Epoch", number=True),
        Column(heading="Start offset", number=True),
        Column(heading="Last batch", number=True),
    )
    now_ms = _now_ms()
    rows: list[list[str | int | None]] = [
        [
            one.topic,
            one.partition,
            one.producer_id,
            one.producer_epoch,
            one.start_offset,
            f"{(now_ms - one.last_ms) // 1000} s ago",
        ]
        for one in found
    ]
    print_table(columns, rows)


@command.command()
@click.argument("topic", type=TopicName(), required=False)
@click.argument("partition", type=click.IntRange(min=0), required=False)
@click.option("--start-offset", type=click.IntRange(min=0), help="A hanging transaction's first offset.")
@click.option("--transactional-id", metavar="ID", help="Abort this id's open transaction in all partitions.")
@bootstrap_option
def abort(
    *,
    topic: str | None,
    partition: int | None,
    start_offset: int | None,
    transactional_id: str | None,
    bootstrap_server: Bootstrap,
    timeout: float,
) -> None:
    """Abort a whole transaction and fence its producer, or abort a hanging one in one partition.

    A fenced producer fails at its next request, and has to be restarted. TOPIC, PARTITION and --start-offset
    take find-hanging's values, and are refused for a transaction that is not hanging.

    \b
    Examples:
      barnabas transactions abort --transactional-id billing
      barnabas transactions abort orders 3 --start-offset 1209
    """
    if transactional_id is not None and (topic, partition, start_offset) == (None, None, None):
        with connect(bootstrap_server, timeout) as cluster:
            _abort_whole(cluster, transactional_id)
    elif transactional_id is None and topic and partition is not None and start_offset is not None:
        with connect(bootstrap_server, timeout) as cluster:
            _abort_hanging(cluster, transactions.transaction_at(cluster, topic, partition, start_offset))
    else:
        raise click.UsageError("give either --transactional-id, or TOPIC PARTITION --start-offset N")


def _abort_whole(cluster: Cluster, name: str) -> None:
    found = transactions.describe_transaction(cluster, name)
    if found.state != "Ongoing":
        raise CommandFailed(f"{name} has no open transaction; its state is {found.state}")
    if not transactions.abort_and_fence(cluster, found):
        raise CommandFailed(
            f"the transaction of {name} ended just before the abort, and may be committed; "
            "its producer is fenced"
        )
    partitions = counted(len(found.partitions), "partition")
    print_line(f"aborted the transaction of {name} in {partitions}, and fenced its producer")


def _abort_hanging(cluster: Cluster, found: OpenTransaction) -> None:
    place = f"{found.topic}-{found.partition}"
    if (name := transactions.coordinated(cluster, [found]).get(found)) is not None:
        raise CommandFailed(
            f"that transaction is not hanging: {name} can still commit it, and would lose only its records "
            f"in {place}. To abort all of it, use {abort_command(name)}"
        )
    if doubts := Visibility(cluster).transactions():
        raise CommandFailed(f"cannot tell whether that transaction is hanging: {'; '.join(doubts)}")
    try:
        transactions.abort_transaction(cluster, found)
    except BrokerError as error:
        message = f"{place} rejected the abort marker for producer {found.producer_id}"
        raise CommandFailed(f"{message}: {error_name(error.code)}") from error
    print_line(f"aborted the transaction of producer {found.producer_id} in {place}")


def _described(info: TransactionInfo) -> dict[str, Any]:
    return {
        "id": info.transactional_id,
        "state": info.state,
        "producer_id": info.producer_id,
        "producer_epoch": info.producer_epoch,
        "timeout_ms": info.timeout_ms,
        "open_ms": _now_ms() - info.start_ms if info.state == "Ongoing" else None,
        "coordinator": info.coordinator,
        "partitions": [f"{topic}-{number}" for topic, number in info.partitions],
    }


def _open(one: OpenTransaction) -> dict[str, Any]:
    return {
        "topic": one.topic,
        "partition": one.partition,
        "producer_id": one.producer_id,
        "producer_epoch": one.producer_epoch,
        "coordinator_epoch": one.coordinator_epoch,
        "start_offset": one.start_offset,
        "last_ms": one.last_ms,
    }


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
