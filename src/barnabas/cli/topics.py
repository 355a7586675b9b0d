"""`barnabas topics`: list, create, describe, alter, purge and delete."""

import sys
from typing import Any

import click

from barnabas.base.errors import ErrorCode
from barnabas.base.quantities import counted
from barnabas.base.uuids import uuid_text
from barnabas.cli.options import (
    Bootstrap,
    ConfigEntry,
    TopicName,
    bootstrap_option,
    connect,
    output_option,
    selection_options,
)
from barnabas.cli.output import (
    Column,
    print_json,
    print_line,
    print_table,
    print_warning,
    print_warnings,
)
from barnabas.client import admin, configs, purge
from barnabas.client.cluster import Cluster, TopicInfo
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.selection import Selection, is_internal_name, user_topic
from barnabas.metadata.image_types import ConfigResourceType
from barnabas.operations.redrive.unsent_letters import count_unsent

_TYPE_THE_NAME = "This cannot be undone. Type the topic's name"


@click.group()
def command() -> None:
    """List, create, describe, alter, purge and delete topics."""


@command.command("list")
@click.option("--exclude-internal", is_flag=True, help="Leave out topics such as __consumer_offsets.")
@bootstrap_option
@output_option
def list_topics(exclude_internal: bool, bootstrap_server: Bootstrap, timeout: float, output: str) -> None:
    """List the names of all topics."""
    with connect(bootstrap_server, timeout) as cluster:
        topics = [topic for topic in cluster.topics() if not (exclude_internal and topic.internal)]
    if output == "json":
        print_json([_summary(topic) for topic in topics])
    else:
        for topic in topics:
            print_line(topic.name)


def _summary(topic: TopicInfo) -> dict[str, Any]:
    return {
        "name": topic.name,
        "topic_id": uuid_text(topic.topic_id),
        "internal": topic.internal,
        "partitions": len(topic.partitions),
    }


@command.command()
@click.argument("topic")
@click.option(
    "--partitions", "-p", type=click.IntRange(1), metavar="N", help="Default: the broker's num.partitions."
)
@click.option(
    "--replication-factor",
    type=click.IntRange(1, 32767),
    metavar="N",
    help="Default: the broker's default.replication.factor.",
)
@click.option("--config", "-c", "given", type=ConfigEntry(), multiple=True, help="A topic configuration.")
@click.option("--if-not-exists", is_flag=True, help="Succeed if the topic already exists.")
@click.option("--validate-only", is_flag=True, help="Validate the request without creating the topic.")
@bootstrap_option
@output_option
def create(
    *,
    topic: str,
    partitions: int | None,
    replication_factor: int | None,
    given: tuple[tuple[str, str], ...],
    if_not_exists: bool,
    validate_only: bool,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
) -> None:
    """Create TOPIC.

    \b
    Examples:
      barnabas topics create orders --partitions 6
      barnabas topics create audit -c retention.ms=-1 -c cleanup.policy=compact --if-not-exists
    """
    created = True
    with connect(bootstrap_server, timeout) as cluster:
        try:
            admin.create_topic(
                cluster,
                topic,
                partitions=partitions or -1,
                replication_factor=replication_factor or -1,
                configs=dict(given),
                validate_only=validate_only,
            )
        except BrokerError as error:
            if not (if_not_exists and error.code == ErrorCode.TOPIC_ALREADY_EXISTS):
                raise
            created = False
    if output == "json":
        print_json({"name": topic, "created": created and not validate_only})
    elif validate_only and created:
        print_line(f"{topic} could be created")
    else:
        print_line(f"created {topic}" if created else f"{topic} exists already")


@command.command()
@click.argument("topic", type=TopicName())
@click.option(
    "--partitions",
    "-p",
    type=click.IntRange(1),
    required=True,
    metavar="N",
    help="The new partition count.",
)
@click.option("--validate-only", is_flag=True, help="Validate the request without applying it.")
@bootstrap_option
@output_option
def alter(
    *,
    topic: str,
    partitions: int,
    validate_only: bool,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
) -> None:
    """Increase the partition count of TOPIC.

    Keyed records written from then on may go to other partitions than before. The configuration of a
    topic is altered by `barnabas configs alter topics`.

    \b
    Example:
      barnabas topics alter orders --partitions 12
    """
    with connect(bootstrap_server, timeout) as cluster:
        admin.create_partitions(cluster, topic, partitions, validate_only=validate_only)
    if output == "json":
        print_json({"name": topic, "partitions": partitions, "altered": not validate_only})
    elif validate_only:
        print_line(f"{topic} could be given {counted(partitions, 'partition')}")
    else:
        print_line(f"{topic} has {counted(partitions, 'partition')}")


@command.command()
@click.argument("topics", metavar="TOPIC...", nargs=-1, required=True, type=TopicName())
@click.option("--if-exists", is_flag=True, help="Ignore topics that do not exist.")
@click.option(
    "--confirm",
    "confirmed",
    metavar="TOPIC",
    multiple=True,
    help="Skip the prompt for an internal topic by giving its name again.",
)
@bootstrap_option
@output_option
def delete(
    *,
    topics: tuple[str, ...],
    if_exists: bool,
    confirmed: tuple[str, ...],
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
) -> None:
    """Delete topics and all their records.

    For an internal topic, such as _schemas or __consumer_offsets, it first asks for the topic's name.
    """
    for topic in topics:
        if is_internal_name(topic) and topic not in confirmed:
            _confirm_internal(topic, can_ask=output != "json" and sys.stdin.isatty())
    results = []
    with connect(bootstrap_server, timeout) as cluster:
        for topic in topics:
            try:
                admin.delete_topic(cluster, topic)
            except BrokerError as error:
                if not (if_exists and error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
                    raise
                results.append({"name": topic, "deleted": False})
                continue
            results.append({"name": topic, "deleted": True})
            if output == "plain":
                print_line(f"deleted {topic}")
    if output == "json":
        print_json(results)


def _confirm_internal(topic: str, *, can_ask: bool) -> None:
    loss = "the state that the broker or another service keeps there is lost"
    if topic == "_schemas":
        loss = "schema ids are used again, so stored records can be decoded with the wrong schema"
    if not can_ask:
        raise click.UsageError(f"{topic} is an internal topic: without it, {loss}. Add --confirm {topic}")
    print_warning(f"{topic} is an internal topic: without it, {loss}")
    purge.check_name(topic, click.prompt(_TYPE_THE_NAME, err=True))


@command.command("purge")
@click.argument("topic", type=TopicName())
@selection_options
@click.option("--confirm", metavar="TOPIC", help="Skip the prompt by giving the topic's name again.")
@click.option(
    "--group",
    "-g",
    metavar="ID",
    default="",
    help="The group with a redrive's progress, if it is not the default.",
)
@click.option("--dry-run", is_flag=True, help="Show what would be deleted.")
@bootstrap_option
@output_option
def purge_topic(
    *,
    topic: str,
    confirm: str | None,
    dry_run: bool,
    bootstrap_server: Bootstrap,
    timeout: float,
    output: str,
    group: str = "",
    **bounds: Any,
) -> None:
    """Delete the records of TOPIC, or those before an offset or time. The topic and its offsets stay.

    It shows the offsets, and asks for the topic's name. Records that arrive meanwhile are kept. For a dead
    letter topic, it warns of the letters that no redrive has sent.

    \b
    Examples:
      barnabas topics purge orders
      barnabas topics purge orders -p 0 --before-offset 1000 --confirm orders
      barnabas topics purge orders --before-time 2026-01-31T14:00 --dry-run
    """
    if confirm is None and not dry_run and (output == "json" or not sys.stdin.isatty()):
        raise click.UsageError("repeat the topic's name with --confirm, or give --dry-run")
    with connect(bootstrap_server, timeout) as cluster:
        topic_id = user_topic(cluster, topic).topic_id
        spans = {number: one for number, one in Selection(**bounds).spans(cluster, topic).items() if one}
        if spans:
            purge.check_policy(cluster, topic)
        if spans and output == "plain":
            headings = ("Partition", "First deleted", "Last deleted", "Offsets")
            rows = [(number, one[0], one[-1], len(one)) for number, one in spans.items()]
            print_table([Column(heading=text, number=True) for text in headings], rows)
        unsent = count_unsent(cluster, topic, spans, group) if spans else None
        if unsent is not None:
            print_warnings(unsent.warnings())
        if spans and not dry_run:
            if confirm is None:
                confirm = click.prompt(_TYPE_THE_NAME, err=True)
                cluster.close()  # the question may outlast an idle connection
            purge.purge(cluster, topic, topic_id, confirm, {key: one.stop for key, one in spans.items()})
    if output == "json":
        partitions = [
            {"partition": number, "first_offset": one[0], "last_offset": one[-1]}
            for number, one in spans.items()
        ]
        document = {"name": topic, "purged": not dry_run, "partitions": partitions}
        if unsent is not None:
            document["unsent_letters"] = None if unsent.obstacle else unsent.letters + unsent.unsure
        print_json(document)
    else:
        offsets = counted(sum(map(len, spans.values())), "offset")
        print_line(f"{'would purge' if dry_run else 'purged'} {offsets} of {topic}")


@command.command()
@click.argument("topics", metavar="[TOPIC...]", nargs=-1, type=TopicName())
@bootstrap_option
@output_option
def describe(topics: tuple[str, ...], bootstrap_server: Bootstrap, timeout: float, output: str) -> None:
    """Show partitions, leaders, offsets and configuration of the named topics or of all topics.

    \b
    Examples:
      barnabas topics describe orders
      barnabas topics describe --output json
    """
    with connect(bootstrap_server, timeout) as cluster:
        described = [_describe(cluster, topic) for topic in cluster.topics(list(topics) if topics else None)]
    if output == "json":
        print_json(described)
        return
    for topic in described:
        _print_description(topic)


def _describe(cluster: Cluster, topic: TopicInfo) -> dict[str, Any]:
    led = [partition.partition for partition in topic.partitions if partition.leader >= 0]
    starts = admin.list_offsets(cluster, topic.name, led, admin.EARLIEST)
    ends = admin.list_offsets(cluster, topic.name, led, admin.LATEST)
    topic_resource = configs.Resource(kind=ConfigResourceType.TOPIC, name=topic.name)
    found = configs.describe_if_possible(cluster, topic_resource)
    tiers: dict[str, dict[int, int]] = {}
    if any(config.name == "remote.storage.enable" and config.value == "true" for config in found or ()):
        for key, (timestamp, _) in _TIER_OFFSETS.items():
            try:
                tiers[key] = admin.list_offsets(cluster, topic.name, led, timestamp)
            except ClientError as error:  # an older broker, or one that cannot reach its store
                print_warning(f"the {key.replace('_', ' ')} is unknown: {error}")
                tiers[key] = {}
    return {
        "name": topic.name,
        "topic_id": uuid_text(topic.topic_id),
        "internal": topic.internal,
        "configs": None
        if found is None
        else {config.name: config.value for config in found if config.is_altered(topic_resource.kind)},
        "partitions": [
            {
                "partition": partition.partition,
                "leader": partition.leader,
                "leader_epoch": partition.leader_epoch,
                "replicas": list(partition.replicas),
                "isr": list(partition.isr),
                "offline": list(partition.offline),
                "start_offset": starts.get(partition.partition),
                "end_offset": ends.get(partition.partition),
                **{key: offsets.get(partition.partition) for key, offsets in tiers.items()},
            }
            for partition in topic.partitions
        ],
    }


_TIER_OFFSETS = {
    "local_start_offset": (admin.EARLIEST_LOCAL, Column(heading="Local start", number=True)),
    "last_tiered_offset": (admin.LATEST_TIERED, Column(heading="Last tiered", number=True)),
}
_DESCRIBE_COLUMNS = (
    Column(heading="Partition", number=True),
    Column(heading="Leader", number=True),
    Column(heading="Epoch", number=True),
    Column(heading="Replicas"),
    Column(heading="ISR"),
    Column(heading="Start", number=True),
    Column(heading="End", number=True),
)


def _print_description(topic: dict[str, Any]) -> None:
    altered = topic["configs"] or {}
    shown = " ".join(f"{name}={value}" for name, value in sorted(altered.items()))
    title = f"{topic['name']}  id {topic['topic_id']}" + (f"  {shown}" if shown else "")
    tiers = [key for key in _TIER_OFFSETS if any(key in partition for partition in topic["partitions"])]
    rows = [
        [
            partition["partition"],
            "none" if partition["leader"] < 0 else partition["leader"],
            partition["leader_epoch"],
            ",".join(map(str, partition["replicas"])),
            ",".join(map(str, partition["isr"])),
            partition["start_offset"],
            partition["end_offset"],
            *(partition[key] for key in tiers),
        ]
        for partition in topic["partitions"]
    ]
    print_table([*_DESCRIBE_COLUMNS, *(_TIER_OFFSETS[key][1] for key in tiers)], rows, title=title)
