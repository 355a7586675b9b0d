"""The released config rows and description tables, derived from the definitions, and related names."""

import os
from functools import partial

from barnabas.cli.serve import bind_address
from barnabas.cli.serve_options import ServeOptions
from barnabas.client.address import address_text
from barnabas.config import broker_table, topic_table
from barnabas.config.definitions import BROKER, CLIENT_METRICS, GROUP, TOPIC, documentation
from barnabas.config.status import Effect, Status

_TABLES = (BROKER, TOPIC, GROUP, CLIENT_METRICS)

BROKER_ROWS, OWN_ROWS, TOPIC_ROWS, GROUP_ROWS, CLIENT_METRICS_ROWS = (
    tuple(row[:6] for row in rows)
    for rows in (
        broker_table.KAFKA_KEYS,
        broker_table.OWN_KEYS,
        topic_table.TOPIC_KEYS,
        topic_table.GROUP_KEYS,
        topic_table.CLIENT_METRICS_KEYS,
    )
)
BROKER_DOCS, TOPIC_DOCS, GROUP_DOCS, CLIENT_METRICS_DOCS = (
    {name: documentation(table, name) for name in table.names()} for table in _TABLES
)
broker_documentation, topic_documentation, group_documentation, client_metrics_documentation = (
    partial(documentation, table) for table in _TABLES
)
LOCAL_RETENTION_UNSET = TOPIC.definition("local.retention.ms").default_text


def own_overrides(options: ServeOptions, scratch: str | None) -> list[str]:
    """Return the options as KEY=VALUE overrides, the user's own last."""
    directory = options.data_dir if scratch is None else scratch
    lines = [] if directory is None else [f"log.dirs={os.path.abspath(directory)}"]
    if options.listen is not None:
        lines.append(f"listeners=PLAINTEXT://{address_text(*bind_address('--listen', options.listen))}")
    if options.metrics is not None:
        lines.append(f"metrics.listener={options.metrics}")
    return [*lines, *options.overrides]


NO_TOKENS = Status(Effect.NONE, "delegation tokens are not supported; use SCRAM or OAUTHBEARER")
NO_DELEGATION_TOKENS = "delegation tokens are not supported; use SCRAM users or OAUTHBEARER"
