"""Reports to the controller which log directory holds each replica (KIP-858)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping
from itertools import islice
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.cluster.quorum import Quorum
from barnabas.controller.directory_changes import directory_of
from barnabas.metadata.image import DIRECTORY_LOST, MetadataImage
from barnabas.metadata.snapshot_records import DIRECTORIES_SINCE
from barnabas.protocol import messages as m

_PER_REQUEST_MAX: Final = 2000


class DirectoryAssignments:
    """Sends AssignReplicasToDirs requests, one at a time.

    If a report is outdated on arrival, the resulting metadata change triggers a new one.

    Attributes:
        is_offline: returns whether a local replica is offline. It is then reported as lost, so the
            controller takes it out of the ISR and elects another.
        is_busy: whether the controller has yet to confirm a report.
    """

    def __init__(
        self, quorum: Quorum, image: MetadataImage, node_id: int, broker_epoch: Callable[[], int]
    ) -> None:
        self._quorum = quorum
        self._image = image
        self._node_id = node_id
        self._broker_epoch = broker_epoch
        self._unsent: dict[tuple[bytes, int], bytes] = {}
        self.is_busy = False
        self._on_confirmed: list[Callable[[], None]] = []
        self.is_offline: Callable[[tuple[str, int]], bool] = lambda _: False

    def report(self, placed: Mapping[tuple[bytes, int], bytes]) -> None:
        """Report replicas' log directories to the controller, except where the metadata already has them.

        `placed` maps (topic id, partition) to a directory id.
        """
        for (topic_id, number), directory in placed.items():
            topic = self._image.topics_by_id[topic_id]
            partition = topic.partitions[number]
            assigned = directory_of(partition, self._node_id)
            if self.is_offline((topic.name, number)):
                is_known_offline = assigned not in (None, *self._image.brokers[self._node_id].log_dirs)
                directory = assigned if assigned and is_known_offline else DIRECTORY_LOST
            elif directory == DIRECTORY_LOST:
                continue  # it has no log yet
            if self._node_id in partition.replicas and directory != assigned:
                self._unsent[topic_id, number] = directory
        if not self.is_busy:
            self._send()

    def repeat(self, key: tuple[bytes, int]) -> None:
        """Report a replica's directory again, which makes the controller try an election."""
        partition = self._image.partition_by_id(*key)
        if directory := partition and directory_of(partition, self._node_id):
            self._unsent.setdefault(key, directory)
            self.report({})

    def when_confirmed(self, then: Callable[[], None]) -> None:
        """Call `then` once the controller has confirmed every report."""
        self._on_confirmed.append(then)
        if not self.is_busy:
            self._send()

    def _send(self) -> None:
        if self._image.metadata_version < DIRECTORIES_SINCE:
            self._unsent.clear()  # the controller would log an error; all are reported after an upgrade
        sent = {key: self._unsent.pop(key) for key in list(islice(self._unsent, _PER_REQUEST_MAX))}
        self.is_busy = bool(sent)
        if not sent:
            while self._on_confirmed:
                self._on_confirmed.pop()()
            return
        nested: dict[bytes, dict[bytes, list[Any]]] = defaultdict(lambda: defaultdict(list))
        for (topic_id, number), directory in sent.items():
            nested[directory][topic_id].append(
                m.AssignReplicasToDirsRequestPartitionData(partition_index=number)
            )
        request = m.AssignReplicasToDirsRequest(broker_id=self._node_id, broker_epoch=self._broker_epoch())
        for directory, by_topic in nested.items():
            topics = [
                m.AssignReplicasToDirsRequestTopicData(topic_id=t, partitions=p) for t, p in by_topic.items()
            ]
            request.directories.append(
                m.AssignReplicasToDirsRequestDirectoryData(id=directory, topics=topics)
            )

        def received(response: Any) -> None:
            if response is None or response.error_code not in (ErrorCode.NONE, ErrorCode.UNSUPPORTED_VERSION):
                self._unsent = sent | self._unsent
            self._quorum.retry(self._send)

        self._quorum.send("directories", request, received)
