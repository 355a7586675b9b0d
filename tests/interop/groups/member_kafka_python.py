"""A kafka-python group member: `python -m tests.interop.groups.member_kafka_python name=value ...`."""

import sys
import time
from typing import Any

from kafka import ConsumerRebalanceListener, KafkaConsumer, TopicPartition
from kafka.errors import KafkaError
from kafka.structs import OffsetAndMetadata

from tests.interop.groups.member_protocol import (
    POLL_MS,
    Commands,
    Settings,
    report,
    report_committed,
    settings_of,
)


class Listener(ConsumerRebalanceListener):  # type: ignore[misc]
    def on_partitions_revoked(self, revoked: Any) -> None:
        if revoked:
            report("revoked", partitions=sorted(one.partition for one in revoked))

    def on_partitions_assigned(self, assigned: Any) -> None:
        report("assigned", partitions=sorted(one.partition for one in assigned))

    def on_partitions_lost(self, lost: Any) -> None:
        if lost:
            report("lost", partitions=sorted(one.partition for one in lost))


def consumer_of(settings: Settings) -> KafkaConsumer:
    return KafkaConsumer(
        bootstrap_servers=settings.bootstrap,
        group_id=settings.group,
        group_instance_id=settings.instance,
        session_timeout_ms=settings.session_ms,
        heartbeat_interval_ms=settings.heartbeat_ms,
        max_poll_interval_ms=settings.max_poll_ms,
        enable_auto_commit=False,
        auto_offset_reset="earliest",
        reconnect_backoff_max_ms=500,
        metadata_max_age_ms=1000,
    )


def commit(consumer: KafkaConsumer, topic: str, offsets: dict[int, int]) -> None:
    if not offsets:
        return
    asked = {
        TopicPartition(topic, partition): OffsetAndMetadata(offset, "", -1)
        for partition, offset in offsets.items()
    }
    try:
        consumer.commit(asked)
    except KafkaError as failed:
        report_committed(offsets, failed)
    else:
        report_committed(offsets)


def main(settings: Settings) -> None:
    commands = Commands()
    positions: dict[int, int] = {}
    consumer = consumer_of(settings)
    report("started")
    consumer.subscribe([settings.topic], listener=Listener())
    # A leader without metadata for the topic assigns nothing, and once never corrected that. If it fetches
    # the metadata before it subscribes, it sees a change later and joins a second time, which may never end,
    # also on Apache Kafka.
    consumer.partitions_for_topic(settings.topic)
    while True:
        match commands.next():
            case ["close"]:
                report("closing")
                consumer.close()
                report("closed")
                return
            case ["commit"]:
                commit(consumer, settings.topic, positions)
            case ["pause", seconds]:
                report("paused")
                time.sleep(float(seconds))
                report("resumed")
        batch: dict[int, int] = {}
        for messages in consumer.poll(timeout_ms=POLL_MS, max_records=500).values():
            for message in messages:
                report(
                    "record",
                    partition=message.partition,
                    offset=message.offset,
                    value=message.value.decode(),
                )
                batch[message.partition] = message.offset + 1
        positions.update(batch)
        commit(consumer, settings.topic, batch)


if __name__ == "__main__":
    main(settings_of(sys.argv[1:]))
