"""kafka-topics. Its output is compared with Apache Kafka's in tests/interop/test_image_scripts.py."""

from typing import Any, Final

import click

from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import uuid_text
from barnabas.cli.container.options import Script, config_option, connect, servers_option, single_option
from barnabas.cli.exit_codes import EXIT_FAILURE, EXIT_OK
from barnabas.cli.options import Bootstrap, KeyValue
from barnabas.cli.output import print_error, print_line
from barnabas.client import admin, configs
from barnabas.client.cluster import Cluster, PartitionInfo, TopicInfo
from barnabas.client.errors import BrokerError, ClientError
from barnabas.config.java_regex import compile_java
from barnabas.metadata.image_types import ConfigResourceType

_OPTIONS_OF_ACTION: Final = {
    "list": ("exclude_internal",),
    "describe": ("exclude_internal", "if_exists", "under_replicated_partitions", "unavailable_partitions"),
    "create": ("partitions", "replication_factor", "config", "if_not_exists"),
    "alter": ("exclude_internal", "if_exists", "partitions"),
    "delete": ("exclude_internal", "if_exists"),
}


@click.command(cls=Script)
@servers_option("--bootstrap-server")
@config_option("--command-config")
@click.option("--list", is_flag=True)
@click.option("--describe", is_flag=True)
@click.option("--create", is_flag=True)
@click.option("--alter", is_flag=True)
@click.option("--delete", is_flag=True)
@single_option("--topic", help="A name for --create, and otherwise a regular expression.")
@single_option("--partitions", type=click.IntRange(1))
@single_option("--replication-factor", type=click.IntRange(1))
@click.option("--config", type=KeyValue(), multiple=True)
@click.option("--if-not-exists", is_flag=True)
@click.option("--if-exists", is_flag=True)
@click.option("--exclude-internal", is_flag=True)
@click.option("--under-replicated-partitions", is_flag=True)
@click.option("--unavailable-partitions", is_flag=True)
def command(servers: Bootstrap, topic: str | None, **options: Any) -> int:
    """List, describe, create, alter or delete topics."""
    action = _action(topic, [name for name, value in options.items() if value])
    try:
        with connect(servers) as cluster:
            if action == "create":
                _create(cluster, str(topic), options)
            else:
                _apply(cluster, action, topic, options)
    except ClientError as error:
        message = error.message if isinstance(error, BrokerError) else None
        print_line(f"Error while executing topic command : {message or error}")
        print_error(f"TopicExistsException: {error}" if _is_duplicate(error) else str(error))
        return EXIT_FAILURE
    return EXIT_OK


def _action(topic: str | None, given: list[str]) -> str:
    actions = [name for name in given if name in _OPTIONS_OF_ACTION]
    if len(actions) != 1:
        raise click.UsageError(f"give exactly one of --{', --'.join(_OPTIONS_OF_ACTION)}")
    action = actions[0]
    for name in given:
        if name not in (action, *_OPTIONS_OF_ACTION[action]):
            hint = "; use `barnabas configs alter topics`" if name == "config" else ""
            raise click.UsageError(f"--{name.replace('_', '-')} does not go with --{action}{hint}")
    if not topic and action not in ("list", "describe"):
        raise click.UsageError(f"--{action} needs --topic")
    if action == "alter" and "partitions" not in given:
        raise click.UsageError("--alter needs --partitions")
    return action


def _is_duplicate(error: ClientError) -> bool:
    return isinstance(error, BrokerError) and error.code == ErrorCode.TOPIC_ALREADY_EXISTS


def _create(cluster: Cluster, name: str, options: dict[str, Any]) -> None:
    try:
        admin.create_topic(
            cluster,
            name,
            partitions=options["partitions"] or -1,
            replication_factor=options["replication_factor"] or -1,
            configs={key: value.strip() for key, value in options["config"]},
        )
    except BrokerError as error:
        if not (options["if_not_exists"] and _is_duplicate(error)):
            raise
    else:
        print_line(f"Created topic {name}.")


def _apply(cluster: Cluster, action: str, pattern: str | None, options: dict[str, Any]) -> None:
    """Apply an action to the topics that match the pattern, in which a comma separates alternatives."""
    text = ".*" if pattern is None else pattern.replace(",", "|").replace(" ", "").strip("\"'")
    try:
        wanted = compile_java(text)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--topic") from None
    topics = [topic for topic in cluster.topics() if wanted.fullmatch(topic.name)]
    if options["exclude_internal"]:
        topics = [topic for topic in topics if not topic.internal]
    if action == "list":
        click.echo("\n".join(topic.name for topic in topics))
        return
    if pattern and not topics and not options["if_exists"]:
        raise ClientError(f"Topic '{pattern}' does not exist as expected")
    for topic in topics:
        if options["under_replicated_partitions"] or options["unavailable_partitions"]:
            for partition in topic.partitions:
                if _is_reported(partition, options):
                    click.echo(_partition_line(partition))
        elif action == "describe":
            _describe(cluster, topic)
        elif action == "alter":
            admin.create_partitions(cluster, topic.name, options["partitions"])
        else:
            admin.delete_topic(cluster, topic.name)


def _is_reported(partition: PartitionInfo, options: dict[str, Any]) -> bool:
    if options["under_replicated_partitions"] and len(partition.isr) < len(partition.replicas):
        return True
    return bool(options["unavailable_partitions"]) and partition.leader < 0


def _partition_line(partition: PartitionInfo) -> str:
    leader = "none" if partition.leader < 0 else partition.leader
    return (
        f"\tTopic: {partition.topic}\tPartition: {partition.partition}\tLeader: {leader}"
        f"\tReplicas: {','.join(map(str, partition.replicas))}\tIsr: {','.join(map(str, partition.isr))}"
    )


def _describe(cluster: Cluster, topic: TopicInfo) -> None:
    found = configs.describe(cluster, configs.Resource(kind=ConfigResourceType.TOPIC, name=topic.name))
    changed = ",".join(f"{config.name}={config.value}" for config in found if config.source != "default")
    lines = [
        f"Topic: {topic.name}\tTopicId: {uuid_text(topic.topic_id)}\tPartitionCount: {len(topic.partitions)}"
        f"\tReplicationFactor: {len(topic.partitions[0].replicas)}\tConfigs: {changed}"
    ]
    lines += map(_partition_line, topic.partitions)
    click.echo("\n".join(lines))  # one write, because `grep -q` closes its pipe at the first match
