"""The scripts that health checks call: kafka-broker-api-versions, kafka-cluster and `cub kafka-ready`."""

from typing import Any

import click

from barnabas import __version__
from barnabas.cli import wait
from barnabas.cli.container.options import Script, config_option, connect, servers_option
from barnabas.cli.options import Bootstrap
from barnabas.cli.output import print_line
from barnabas.client.cluster import Cluster, Retry
from barnabas.client.connection import Connection
from barnabas.client.errors import ConnectionLostError, UnsupportedByBrokerError
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey


def _metadata(cluster: Cluster) -> Any:
    return cluster.request_any(ApiKey.METADATA, messages.MetadataRequest(topics=[]))


@click.command(cls=Script)
@servers_option("--bootstrap-server")
@config_option("--command-config")
def api_versions(servers: Bootstrap) -> None:
    """List the API versions of each broker."""
    request = messages.ApiVersionsRequest(
        client_software_name="barnabas", client_software_version=__version__
    )
    with connect(servers) as cluster:
        cluster.retry = Retry(0)  # Kafka's tool does not wait for a broker either
        for broker in _metadata(cluster).brokers:
            rack = broker.rack or "null"
            node = f"{broker.host}:{broker.port} (id: {broker.node_id} rack: {rack} isFenced: false)"
            try:
                connection = cluster.connection(broker.node_id)
                offered = connection.request(ApiKey.API_VERSIONS, request).api_keys
            except ConnectionLostError as error:
                # Kafka's tool succeeds too. Health checks rely on that when a published port is advertised.
                print_line(f"{node} -> ERROR: {error}")
                continue
            lines = [_api_line(connection, api) for api in sorted(offered, key=lambda api: api.api_key)]
            click.echo(f"{node} -> (\n\t" + ",\n\t".join(lines) + "\n)")


def _api_line(connection: Connection, api: Any) -> str:
    versions = " to ".join(map(str, sorted({api.min_version, api.max_version})))
    if api.api_key not in messages.BY_KEY:
        return f"UNKNOWN({api.api_key}): {versions}"
    try:
        usable = f"usable: {connection.version_of(api.api_key)}"
    except UnsupportedByBrokerError:
        usable = "unusable"
    return f"{messages.BY_KEY[api.api_key].name}({api.api_key}): {versions} [{usable}]"


@click.group(no_args_is_help=False)
def cluster_tool() -> None:
    """Describe the cluster."""


@cluster_tool.command("cluster-id")
@servers_option("--bootstrap-server", "-b")
@config_option("--command-config", "--config", "-c")
def cluster_id(servers: Bootstrap) -> None:
    """Print the cluster id."""
    with connect(servers) as cluster:
        print_line(f"Cluster ID: {_metadata(cluster).cluster_id}")


@click.group(no_args_is_help=False)
def cub() -> None:
    """Wait for a service."""


@cub.command("kafka-ready")
@click.argument("brokers", type=click.IntRange(0))
@click.argument("seconds", type=click.IntRange(0))
@servers_option("--bootstrap_broker_list", "-b")
@config_option("--config", "-c")
def kafka_ready(brokers: int, seconds: int, servers: Bootstrap) -> None:
    """Wait up to SECONDS until so many BROKERS are up."""
    context = click.get_current_context()
    context.invoke(wait.command, topics=(), brokers=brokers, bootstrap_server=servers, timeout=seconds)
