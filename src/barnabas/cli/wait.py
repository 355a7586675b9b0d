"""`barnabas wait`: a health check for scripts and compose files."""

import time

import click

from barnabas import __version__
from barnabas.base.errors import ErrorCode
from barnabas.cli.command_config import client_options
from barnabas.cli.options import Bootstrap, TopicName, bootstrap_option
from barnabas.cli.root import CommandFailed
from barnabas.client.cluster import Cluster, Retry, is_retriable
from barnabas.client.errors import BrokerError, ClientError

_PAUSE_S = 0.1


@click.command("wait")
@click.option("--topic", "topics", type=TopicName(), multiple=True, help="Wait for a topic. May be repeated.")
@click.option("--brokers", type=click.IntRange(min=1), default=1, show_default=True, help="Wait for so many.")
@bootstrap_option
def command(*, topics: tuple[str, ...], brokers: int, bootstrap_server: Bootstrap, timeout: float) -> None:
    """Wait until a cluster serves clients, and the named topics have leaders. Exits with 1 on timeout.

    \b
    Examples:
      barnabas serve --ephemeral --seed seed.toml & barnabas wait && npm test
      barnabas wait -b kafka:9092 --topic orders --timeout 60
    """
    deadline_s = time.monotonic() + timeout
    while True:
        left_s = max(deadline_s - time.monotonic(), 1)
        with Cluster(
            bootstrap_server, software_version=__version__, timeout_s=left_s, **client_options()
        ) as cluster:
            cluster.retry = Retry(0)
            obstacle = _obstacle(cluster, topics, brokers)
        if obstacle is None:
            return
        if time.monotonic() >= deadline_s:
            raise CommandFailed(f"not ready after {timeout:g} s: {obstacle}")
        time.sleep(_PAUSE_S)


def _obstacle(cluster: Cluster, topics: tuple[str, ...], brokers: int) -> str | None:
    try:
        if (count := len(cluster.broker_ids())) < brokers:
            return f"{count} of {brokers} brokers are up"
        return next(filter(None, (_topic_obstacle(cluster, name) for name in topics)), None)
    except ClientError as error:
        if not is_retriable(error):
            raise
        return str(error)


def _topic_obstacle(cluster: Cluster, name: str) -> str | None:
    try:
        partitions = cluster.topic(name).partitions  # by name, since a listing omits a hidden topic
    except BrokerError as error:
        if error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return f"there is no topic {name!r}"
        if error.code == ErrorCode.INVALID_TOPIC_EXCEPTION:
            raise
        return str(error)  # even an ACL may be about to be created
    return f"a partition of {name!r} has no leader" if any(one.leader < 0 for one in partitions) else None
