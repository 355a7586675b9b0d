"""The initial content of a broker: topics, records, users and ACLs.

It comes from arguments, a TOML file or the environment variable KAFKA_CREATE_TOPICS.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_network
from typing import Any, Final

from barnabas.base.text import NotTextError, without_nul
from barnabas.base.toml_text import parse_toml
from barnabas.client.errors import InvalidArgumentError
from barnabas.client.partitioner import PARTITIONERS, partition_of
from barnabas.config.sources import SettingsError, read_file, read_text_file
from barnabas.security.acls import WILDCARD, Acl, Pattern, Permission
from barnabas.security.resources import CLUSTER_NAME, Operation, Resource
from barnabas.testing import arguments
from barnabas.testing.node_settings import config_texts

Topics = Mapping[str, int | Mapping[str, Any]] | Iterable[str]
Users = Mapping[str, str | Mapping[str, Any]]

_RESOURCES: Final = ("topic", "group", "transactional_id", "cluster")
_OPERATIONS: Final = {one.name.lower().replace("_", "-"): one for one in Operation}


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """A record to write. Without a timestamp it gets the broker's time."""

    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]]
    partition: int | None
    timestamp_ms: int | None
    partitioner: str = "java"

    @classmethod
    def of(cls, given: object, where: str = "") -> Record:
        """Parse a seed record from a plain value or a dict of fields. `where` prefixes
        field names in errors.
        """
        given = given if isinstance(given, Mapping) else {"value": given}
        get = arguments.fields(where.rstrip("."), given, cls.__slots__).get
        partition, time_ms = get("partition"), get("timestamp_ms")
        if (partitioner := get("partitioner") or "java") not in PARTITIONERS:
            raise InvalidArgumentError(f"{where}partitioner must be one of {', '.join(PARTITIONERS)}")
        return cls(
            key=arguments.data(f"{where}key", get("key")),
            value=arguments.data(f"{where}value", get("value")),
            headers=[
                (name, arguments.data(f"{where}headers[{name!r}]", value))
                for name, value in arguments.pairs(f"{where}headers", get("headers"))
            ],
            partition=None if partition is None else arguments.integer(f"{where}partition", partition),
            timestamp_ms=None
            if time_ms is None
            else arguments.integer(f"{where}timestamp_ms", time_ms, -1, 2**63 - 1),
            partitioner=partitioner,
        )

    def partition_in(self, topic: str, count: int) -> int:
        """Return the record's partition: the given one, else the one for its key, else 0."""
        if self.partition is None:
            return 0 if self.key is None else partition_of(self.key, count, self.partitioner)
        if self.partition >= count:
            raise InvalidArgumentError(
                f"topic {topic} has {count} partition(s), there is no {self.partition}"
            )
        return self.partition


@dataclass(frozen=True, slots=True, kw_only=True)
class Topic:
    """A topic to create. A `partitions` or `replication_factor` of -1 means the broker's default."""

    partitions: int
    replication_factor: int
    config: dict[str, str]
    records: list[Record]

    @classmethod
    def of(cls, given: object, where: str = "") -> Topic:
        """Parse a seed topic from a dict of fields. `where` prefixes field names in errors."""
        get = arguments.fields(where.rstrip("."), given, cls.__slots__).get
        records = arguments.items(f"{where}records", get("records", ()))
        return cls(
            partitions=arguments.integer(f"{where}partitions", get("partitions", -1), -1),
            replication_factor=arguments.integer(
                f"{where}replication_factor", get("replication_factor", -1), -1, 2**15 - 1
            ),
            config=config_texts(arguments.configs(f"{where}config", get("config"))),
            records=[Record.of(one, f"{where}records[{number}].") for number, one in enumerate(records)],
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Seed:
    topics: dict[str, Topic] = field(default_factory=dict)
    passwords: dict[str, str] = field(default_factory=dict)
    acls: list[Acl] = field(default_factory=list)


def load_seed(
    path: str | os.PathLike[str] | None,
    topics: Topics = (),
    users: Users | None = None,
    default_password: str | None = None,
) -> Seed:
    """Load the initial topics, records, users and ACLs from a TOML file, or raise ValueError.

    `topics` and `users` override the file.
    """
    stored = {} if path is None else _read(path)
    all_topics = _topic_fields(stored.get("topics", ()))
    for name, own in _topic_fields(topics).items():
        all_topics[name] = all_topics.get(name, {}) | own
    seed = Seed(topics={name: Topic.of(own, f"topics.{name}.") for name, own in all_topics.items()})
    for name, user in dict(
        arguments.pairs("users", stored.get("users")) + arguments.pairs("users", users)
    ).items():
        where = f"users.{name}"
        user = {"password": user} if isinstance(user, str) else user
        get = arguments.fields(where, user, ("password", "acls")).get
        if not (name and isinstance(password := get("password", default_password), str) and password):
            raise ValueError(f"{where} needs a name and a password, as strings")
        seed.passwords[name] = password
        for number, acl in enumerate(arguments.items(f"{where}.acls", get("acls", ()))):
            seed.acls.extend(_acls(name, acl, f"{where}.acls[{number}]"))
    return seed


def _read(path: object) -> dict[str, Any]:
    if not isinstance(path, str | os.PathLike):
        arguments.wrong_type("seed", "the path of a TOML file", path)
    try:
        table = parse_toml(read_file(os.fspath(path), read_text_file, without_nul))
    except SettingsError as error:
        raise ValueError(str(error)) from None
    except NotTextError as error:
        raise ValueError(f"cannot read {path}: {error}") from None
    except (ValueError, RecursionError) as error:
        raise ValueError(f"{path} is not valid TOML: {error}") from None
    return arguments.fields(str(path), table, ("topics", "users"))


def _topic_fields(topics: object) -> dict[str, dict[str, Any]]:
    if not isinstance(topics, Mapping):
        names = [topics] if isinstance(topics, str) else arguments.items("topics", topics)
        return {arguments.topic_name("each name in topics", name): {} for name in names}
    return {
        arguments.topic_name("topic", name): dict(one) if isinstance(one, Mapping) else {"partitions": one}
        for name, one in topics.items()
    }


def _acls(user: str, given: object, where: str) -> Iterator[Acl]:
    entry = arguments.fields(where, given, (*_RESOURCES, "operations", "prefixed", "deny", "host"))
    is_prefixed, is_denied, has_cluster = (
        arguments.flag(f"{where}.{key}", entry.pop(key, False)) for key in ("prefixed", "deny", "cluster")
    )
    resources = {
        Resource[key.upper()]: arguments.text(f"{where}.{key}", entry[key])
        for key in _RESOURCES
        if key in entry
    } | ({Resource.CLUSTER: CLUSTER_NAME} if has_cluster else {})
    words = arguments.items(f"{where}.operations", entry.get("operations", ()))
    if not (words and resources and all(resources.values())):
        raise ValueError(f"{where} needs operations, and one of {', '.join(_RESOURCES)}")
    if (host := arguments.text(f"{where}.host", entry.get("host", WILDCARD))) != WILDCARD:
        try:
            ip_network(host, strict=False)
        except ValueError:
            raise ValueError(f"{where}.host must be an IP address or range, not {host!r}") from None
    permission = Permission.DENY if is_denied else Permission.ALLOW
    for word in words:
        if (operation := _OPERATIONS.get(str(word).lower().replace("_", "-"))) is None:
            raise ValueError(f"{where}.operations has the unknown {word!r}; use {', '.join(_OPERATIONS)}")
        for kind, name in resources.items():
            pattern = Pattern.PREFIXED if is_prefixed and kind != Resource.CLUSTER else Pattern.LITERAL
            yield Acl(kind, name, pattern, f"User:{user}", host, operation, permission)


def command_topics(
    options: Mapping[str, int], environ: Mapping[str, str], brokers: int, warn: Callable[[str], None]
) -> dict[str, dict[str, Any]]:
    """Return the topics to create at startup, from KAFKA_CREATE_TOPICS and the `--topic` options.

    If both give a topic's partition count, `--topic` wins. A malformed entry in the variable is skipped with
    a warning, because applications use KAFKA_ variables too and it may be meant for one of them.
    """
    topics: dict[str, dict[str, Any]] = {}
    entries = environ.get("KAFKA_CREATE_TOPICS", "").strip().strip("\"'")
    separator = environ.get("KAFKA_CREATE_TOPICS_SEPARATOR", "").replace("$'\\n'", "\n") or ","
    # A comma within a cleanup policy is not a separator.
    for entry in re.split(
        rf"(?!(?<=:compact),delete\b|(?<=:delete),compact\b){re.escape(separator)}", entries
    ):
        count, policy = r"(?::([1-9][0-9]{,8}))?", r"(?::((?:compact|delete)(?:,(?:compact|delete))?)?)?"
        found = re.fullmatch(rf"([A-Za-z0-9._-]{{1,249}}){count}{count}{policy}", entry := entry.strip())
        if found is None or entry.lower() in ("true", "false") or found[1] in (".", ".."):
            if entry:
                warn(f"KAFKA_CREATE_TOPICS: {entry!r} is ignored: not NAME:PARTITIONS:REPLICAS[:POLICY]")
            continue
        if int(found[3] or 0) > brokers:
            warn(f"KAFKA_CREATE_TOPICS: {found[1]} gets {brokers} replica(s), one for each broker")
        own = {
            "partitions": found[2] and int(found[2]),
            "replication_factor": found[3] and min(int(found[3]), brokers),
            "config": found[4] and {"cleanup.policy": found[4]},
        }
        topics[found[1]] = {key: value for key, value in own.items() if value}
    for name, partitions in options.items():
        topics.setdefault(name, {}).update({"partitions": partitions} if partitions > 0 else {})
    return topics
