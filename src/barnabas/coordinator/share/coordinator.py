"""The share group components' interface to the rest of the broker."""

from dataclasses import dataclass

from barnabas.coordinator.runtime.internal_topic import InternalTopic
from barnabas.coordinator.runtime.runtime import CoordinatorRuntime
from barnabas.coordinator.share.lifecycle import StateLifecycle
from barnabas.coordinator.share.persister import Persister, Send
from barnabas.coordinator.share.state import StateShard
from barnabas.fetch.share.service import ShareService
from barnabas.metadata.image import MetadataDelta


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareGroups:
    """The parts of one broker that serve share groups. `runtime` runs its share coordinator on `topic`."""

    topic: InternalTopic
    runtime: CoordinatorRuntime[StateShard]
    persister: Persister
    lifecycle: StateLifecycle
    service: ShareService
    send: Send

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Load or unload share state after leadership changes, and drop the state of deleted topics."""
        if delta.partitions_changed or delta.topics_deleted:
            self.partitions_changed()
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
