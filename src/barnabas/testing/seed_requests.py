"""Gives running test brokers their initial users, ACLs, topics and records, through Kafka requests.

`barnabas serve` has no client for this, and uses `in_broker/seeding.py`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import partial

from barnabas.base.errors import ErrorCode
from barnabas.client import security
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError
from barnabas.security.acls import AclFilter
from barnabas.testing.broker_spec import BrokerSpec
from barnabas.testing.internal_client import InternalClient
from barnabas.testing.processes import wait_while
from barnabas.testing.seed import Topic


def send_seed(internal: InternalClient, spec: BrokerSpec) -> None:
    """Apply the seed, replacing topics of the same names, and wait until every running broker has it."""
    enabled = str(spec.config.get("sasl.enabled.mechanisms", ""))
    for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
        if mechanism == spec.security.mechanism:
            _seed_scram(internal, mechanism, spec.passwords)
        elif mechanism in enabled and spec.seed.passwords:
            _seed_scram(internal, mechanism, spec.seed.passwords)
    if acls := spec.seed.acls:
        with internal.connect() as client:
            security.create_acls(client, acls)
        internal.wait_on_each(lambda each: set(acls).difference(security.list_acls(each, AclFilter())))
    for name, topic in spec.seed.topics.items():
        wait_while(partial(_recreate, internal, name, topic, spec.kept_topics))
        if topic.records:
            internal.write(name, topic.records)


def _seed_scram(internal: InternalClient, mechanism: str, passwords: Mapping[str, str]) -> None:
    with internal.connect() as client:
        for name, password in passwords.items():
            security.set_password(client, name, mechanism, password)

    def lacking(each: Cluster) -> list[str]:
        users = security.list_users(each)
        return [name for name in passwords if mechanism not in users.get(name, ())]

    internal.wait_on_each(lacking)


def _recreate(internal: InternalClient, name: str, topic: Topic, kept: Collection[str]) -> str | None:
    try:
        internal.create_topic(name, topic)
    except BrokerError as error:
        if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
            raise
        if name in kept:
            return None
        internal.delete_topic(name)
        return f"a client keeps creating {name!r} automatically"
    return None
