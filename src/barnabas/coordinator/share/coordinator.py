"""The share group components' interface to the rest of the broker."""

from dataclasses import dataclass
from typing import Final

from barnabas.base.errors import ApiError
from barnabas.coordinator.runtime.internal_topic import InternalTopic
from barnabas.coordinator.runtime.runtime import CoordinatorRuntime
from barnabas.coordinator.share.lifecycle import StateLifecycle
from barnabas.coordinator.share.persister import Persister
from barnabas.coordinator.share.state import ShareKey, StateShard
from barnabas.fetch.share.dead_letters import DeadLetterQueues
from barnabas.fetch.share.partition import Send
from barnabas.fetch.share.service import CLOSE_EPOCH, ShareService
from barnabas.metadata.image import MetadataDelta
from barnabas.protocol import messages

_REMINDER: Final = "dead-letter-reminder-A"
"""A member id, which Apache Kafka parses as a UUID."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareGroups:
    """The parts of one broker that serve share groups. `runtime` runs its share coordinator on `topic`."""

    topic: InternalTopic
    runtime: CoordinatorRuntime[StateShard]
    persister: Persister
    lifecycle: StateLifecycle
    service: ShareService
    send: Send
    dead_letters: DeadLetterQueues | None = None

    def remind(self, share: ShareKey) -> None:
        """Make a share partition's leader load it, and so write its dead letters. Failures are ignored.

        Another broker does that for a share session that asks for no records.
        """
        group_id, topic_id, number = share
        try:
            self.service.drain(group_id, (topic_id, number))
        except ApiError:
            leader = self.service.leader_of((topic_id, number))
            if leader < 0:
                return
            partitions = [messages.ShareFetchRequestFetchPartition(partition_index=number)]
            topics = [messages.ShareFetchRequestFetchTopic(topic_id=topic_id, partitions=partitions)]
            close = messages.ShareFetchRequest(
                group_id=group_id, member_id=_REMINDER, share_session_epoch=CLOSE_EPOCH
            )
            self.send(
                leader,
                messages.ShareFetchRequest(group_id=group_id, member_id=_REMINDER, topics=topics),
                lambda _: self.send(leader, close, lambda _: None),
            )

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Load or unload share state after leadership changes, and drop the state of deleted topics."""
        if delta.partitions_changed or delta.topics_deleted:
            self.partitions_changed()
        if delta.configs_changed and self.dead_letters is not None:
            self.dead_letters.configs_changed()
        if delta.topics_deleted:
            for shard in self.runtime.active_shards():
                shard.topics_deleted()

    def partitions_changed(self) -> None:
        """Load the state that this broker coordinates, and unload what it no longer leads."""
        if (topic := self.topic.image) is not None:
            self.runtime.set_topic(topic.topic_id, len(topic.partitions))
        self.runtime.partitions_changed()
        self.runtime.load_all()
        self.service.partitions_changed()
