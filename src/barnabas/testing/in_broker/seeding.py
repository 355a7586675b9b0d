"""Creates the initial topics, records, users and ACLs inside a standalone broker, before it serves clients.

That needs no listener and no login.

Only what is missing is added: topics and users that do not exist, ACLs that are not stored, and the records
of partitions that were never written to.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable

from barnabas.base.entropy import SystemEntropy
from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import NULL_UUID, random_uuid
from barnabas.controller.topic_changes import TopicCreation
from barnabas.handlers.services import BrokerServices
from barnabas.metadata.records import VersionedRecord
from barnabas.protocol import messages
from barnabas.protocol.record_batch_builder import BatchBuilder
from barnabas.replica.produce import AppendOutcome, AppendPartition
from barnabas.security.sasl.scram import ITERATIONS_MIN, SALT_BYTES, SCRAM
from barnabas.testing.seed import Record, Seed, Topic
from barnabas.timing.steps import StepRunner


def apply_seed(services: BrokerServices, seed: Seed, warn: Callable[[str], None]) -> None:
    """Add the seed's topics, records, ACLs and users that the broker lacks. Raises ValueError or ApiError."""
    for name, topic in seed.topics.items():
        is_new = name not in services.image.topics
        _create(services, name, topic, warn)
        _write(services, name, topic.records, is_new=is_new)
    stored = services.controller.image.security
    records: list[messages.Message] = [
        messages.AccessControlEntryRecord(id=random_uuid(SystemEntropy()), **acl._asdict())
        for acl in dict.fromkeys(seed.acls)
        if acl not in stored.acl_copies
    ]
    for user, password in seed.passwords.items():
        if all((scram.number, user) not in stored.scram_credentials for scram in SCRAM.values()):
            for scram in SCRAM.values():
                salt = secrets.token_bytes(SALT_BYTES)
                salted = scram.salted(password, salt, ITERATIONS_MIN)
                records.append(scram.record(user, salted, salt, ITERATIONS_MIN))
        elif not _has_password(services, user, password):
            warn(f"user {user} keeps an earlier SCRAM password; change it with `barnabas users create`")
    if records:
        services.own_controller.commit([VersionedRecord(record) for record in records])


def _has_password(services: BrokerServices, user: str, password: str) -> bool:
    for scram in SCRAM.values():
        stored = services.controller.image.security.scram_credentials.get((scram.number, user))
        if stored and not scram.accepts(stored, password):
            return False
    return True


def _create(services: BrokerServices, name: str, topic: Topic, warn: Callable[[str], None]) -> None:
    if existing := services.image.topics.get(name):
        if topic.partitions not in (-1, len(existing.partitions)):
            warn(f"topic {name} keeps its {len(existing.partitions)} partition(s)")
        return
    creation = TopicCreation(
        name=name,
        num_partitions=topic.partitions,
        replication_factor=topic.replication_factor,
        configs=topic.config,
    )
    result = services.controller.create_topics([creation])[0]
    if result.error:
        raise ValueError(f"topic {name!r}: {result.message}")


def _write(services: BrokerServices, name: str, records: list[Record], *, is_new: bool) -> None:
    if not records:
        return
    topic, hosted, now_ms = (
        services.image.topics[name],
        services.replicas.partitions,
        services.clock.wall_ms(),
    )
    for _ in hosted.open_waiting(topic.topic_id, until_ms=2**62):
        pass
    numbers = [record.partition_in(name, len(topic.partitions)) for record in records]
    unwritten = {number for number in numbers if not hosted.get(name, number).log.log_end_offset}
    is_empty = is_new and not any(
        hosted.get(name, number).log.log_end_offset for number in range(len(topic.partitions))
    )
    outcomes: list[AppendOutcome] = []
    for number, record in zip(numbers, records, strict=True):
        if number not in unwritten:
            continue
        batch = BatchBuilder()
        timestamp = now_ms if record.timestamp_ms is None else record.timestamp_ms
        batch.append(timestamp=timestamp, key=record.key, value=record.value, headers=record.headers)
        appended = AppendPartition(name, NULL_UUID, number, batch.build())
        services.replicas.append(acks=0, timeout_ms=0, partitions=[appended], respond=outcomes.append)
        if (result := outcomes.pop().results[0]).error_code:
            if is_empty:  # it holds only part of the seed, and the next startup would not add the rest
                StepRunner().run(services.own_controller.delete_topics_in_steps((), [topic.topic_id]))
            reason = f"{ErrorCode(result.error_code).name} {result.error_message or ''}"
            raise ValueError(f"a record of topic {name!r} was refused: {reason}".strip())
