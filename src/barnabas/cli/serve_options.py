"""The options of `barnabas serve`, and a fast parser for them that avoids click.

The parser and the click command are both built from one table, so that they cannot drift apart.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True, slots=True, kw_only=True)
class ServeOptions:
    """The options of `barnabas serve`, not yet checked against the broker's configuration.

    Attributes:
        data_dir: log.dirs; None takes a directory under the user's data home.
        listen: HOST:PORT; None leaves `listeners` to the configuration; port 0 picks a free one.
        overrides: KEY=VALUE. They take precedence over the file, and later ones over earlier ones.
        metrics: HOST:PORT; None leaves `metrics.listener` to the configuration.
        console, schema_registry: the same for `console.listener` and `schema.registry.listener`.
        ephemeral: keep everything in a temporary directory that is removed at the end.
        no_sync: sets `log.flush.interval.messages` to Kafka's default.
        testing: allow fault injection and the embedded controller.
        topics: NAME[:PARTITIONS] to create at startup.
        seed: path of a TOML file with topics, records and users to create at startup.
        container_listener: HOST[:PORT] to advertise for an additional listener on all interfaces.
        strict: sets `compatibility.strict`.
        kafka_version: sets `compatibility.kafka.version`.
        accept_data_loss: sets `unsafe.accept.data.loss`.
        drop_protections: sets `unsafe.drop.protections`.
    """

    data_dir: str | None = None
    listen: str | None = None
    config: str | None = None
    metrics: str | None = None
    console: str | None = None
    overrides: tuple[str, ...] = field(default=())
    ephemeral: bool = False
    testing: bool = False
    topics: tuple[str, ...] = ()
    accept_data_loss: bool = False
    seed: str | None = None
    strict: bool = False
    container_listener: str | None = None
    schema_registry: str | None = None
    kafka_version: str | None = None
    no_sync: bool = False
    drop_protections: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class OptionSpec:
    flag: str
    field: str
    metavar: str | None
    help: str
    repeatable: bool = False

    @property
    def is_switch(self) -> bool:
        return self.metavar is None


SERVE_OPTIONS = (
    OptionSpec(
        flag="--data-dir",
        field="data_dir",
        metavar="DIR",
        help="The log directory, as a literal path. Default: barnabas under the user's data home.",
    ),
    OptionSpec(
        flag="--listen",
        field="listen",
        metavar="HOST:PORT",
        help="Address of the client listener, which keeps its configured security protocol. A port alone "
        "is on localhost; port 0 picks a free one.  [default: localhost:9092]",
    ),
    OptionSpec(
        flag="--config",
        field="config",
        metavar="FILE",
        help="A server.properties file with Kafka's configuration names.",
    ),
    OptionSpec(
        flag="--metrics",
        field="metrics",
        metavar="HOST:PORT",
        help="Address to serve /metrics and /health on, from a separate process (metrics.listener).",
    ),
    OptionSpec(
        flag="--console",
        field="console",
        metavar="HOST:PORT",
        help="Address to serve the web console on (console.listener). A port alone is on localhost.",
    ),
    OptionSpec(
        flag="--schema-registry",
        field="schema_registry",
        metavar="HOST:PORT",
        help="Address of the schema registry (schema.registry.listener). A port alone is on localhost.",
    ),
    OptionSpec(
        flag="--override",
        field="overrides",
        metavar="KEY=VALUE",
        help="Set one configuration key, overriding the file and the environment. May be repeated.",
        repeatable=True,
    ),
    OptionSpec(
        flag="--ephemeral",
        field="ephemeral",
        metavar=None,
        help="Keep everything in a temporary directory that is removed at the end. Records are acknowledged "
        "without a sync.",
    ),
    OptionSpec(
        flag="--no-sync",
        field="no_sync",
        metavar=None,
        help="Acknowledge records before they are on disk, as Apache Kafka does. This is faster, but a power "
        "failure can lose them (log.flush.interval.messages).",
    ),
    OptionSpec(
        flag="--testing",
        field="testing",
        metavar=None,
        help="Allow `barnabas faults` and process.roles=controller. Not for production.",
    ),
    OptionSpec(
        flag="--strict",
        field="strict",
        metavar=None,
        help="Use Kafka's waits, errors and expiry where Barnabas is more lenient (compatibility.strict).",
    ),
    OptionSpec(
        flag="--kafka-version",
        field="kafka_version",
        metavar="RELEASE",
        help="Offer clients only the APIs, versions and features of a Kafka release, such as 3.6 "
        "(compatibility.kafka.version).",
    ),
    OptionSpec(
        flag="--topic",
        field="topics",
        metavar="NAME[:PARTITIONS]",
        help="Create a topic at startup, unless it exists. May be repeated.",
        repeatable=True,
    ),
    OptionSpec(
        flag="--seed",
        field="seed",
        metavar="FILE",
        help="A TOML file with topics, records, users and ACLs to create at startup, unless they exist.",
    ),
    OptionSpec(
        flag="--container-listener",
        field="container_listener",
        metavar="HOST[:PORT]",
        help="Add a listener for containers, which reach this machine as HOST. It binds all interfaces, so "
        "it is open to the network.",
    ),
    OptionSpec(
        flag="--accept-data-loss",
        field="accept_data_loss",
        metavar=None,
        help="Join the cluster although this broker or the controllers have lost data. Other replicas then "
        "discard the records that this broker lacks. Use it for one startup only.",
    ),
    OptionSpec(
        flag="--drop-protection",
        field="drop_protections",
        metavar="NAME[,NAME]",
        help="Start without a protection of the last run: retention, compaction, offsets, authorizer or "
        "login, or with a list of them that is unreadable. Use it for one startup only.",
        repeatable=True,
    ),
)


def parse_topics(texts: Sequence[str]) -> dict[str, int]:
    """Return topic -> partition count (-1 for the default) from --topic values, or raise ValueError."""
    topics: dict[str, int] = {}
    for text in texts:
        found = re.fullmatch(r"([^:]+)(?::([1-9][0-9]{,8}))?", text)
        if found is None:
            raise ValueError(f"--topic {text!r} is not NAME[:PARTITIONS] with at least one partition")
        partitions = int(found[2] or -1)
        if topics.setdefault(found[1], partitions) != partitions:
            raise ValueError(f"--topic {found[1]} is given twice, with different numbers of partitions")
    return topics


def parse_serve_options(arguments: Sequence[str]) -> ServeOptions | None:
    """Parse the arguments of `barnabas serve` without click.

    Returns:
        The options, or None if click must handle the command line: help, an unknown or abbreviated option, a
        missing value, a positional argument, or two options that exclude each other.
    """
    by_flag = {spec.flag: spec for spec in SERVE_OPTIONS}
    given: dict[str, Any] = {}
    rest = list(arguments)
    while rest:
        flag, equals, value = rest.pop(0).partition("=")
        spec = by_flag.get(flag)
        if spec is None:
            return None
        if spec.is_switch:
            if equals:
                return None
            given[spec.field] = True
            continue
        if not equals:
            if not rest or rest[0].startswith("-"):
                return None
            value = rest.pop(0)
        if spec.repeatable:
            given[spec.field] = (*given.get(spec.field, ()), value)
        elif spec.field == "config" and "config" in given:
            return None
        else:
            given[spec.field] = value
    return None if "ephemeral" in given and "data_dir" in given else ServeOptions(**given)
