"""Reports to the log cleaner which replicas are out of sync (R28)."""

from barnabas.cluster.metadata_observer import MetadataObserver
from barnabas.storage.log_cleaner.replica_hold import IsrSource
from barnabas.storage.topic_partition import TopicPartition
from barnabas.timing.steps import Steps, wait_for


class ClusterIsrSource(IsrSource):
    """Reads the ISR from the metadata.

    A follower can learn of a high watermark before the ISR shrink that allowed it, so only metadata that the
    controller has just confirmed is proof.
    """

    def __init__(self, observer: MetadataObserver) -> None:
        self._observer = observer

    def out_of_sync(self, key: TopicPartition) -> list[int]:
        partition = self._observer.image.partition(*key)
        return sorted(set(partition.replicas) - set(partition.isr)) if partition else []

    def confirm_full_isr(self, key: TopicPartition) -> Steps[bool]:
        if self.out_of_sync(key) or self._observer.failures:
            return False
        is_current: bool = yield from wait_for(self._observer.catch_up)
        return is_current and not self.out_of_sync(key)
