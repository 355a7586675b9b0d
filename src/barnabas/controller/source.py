"""What a broker needs from its controller, whether that is in this process or a remote quorum."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from barnabas.config.definitions import BrokerConfigs
    from barnabas.controller.config_changes import ResourceAlteration, ResourceResult
    from barnabas.controller.topic_changes import TopicCreation, TopicCreationResult
    from barnabas.metadata.image import MetadataDelta, MetadataImage


class MetadataSource(Protocol):
    """The interface of a broker's controller, embedded or remote. `Controller` documents the members.

    With a remote quorum, a change reaches the image only after its call has returned. Config changes are
    then only validated, because `handlers/forwarding.py` forwards them.
    """

    image: MetadataImage
    check_listeners: Callable[[BrokerConfigs], None] | None

    @property
    def broker_epoch(self) -> int: ...

    @property
    def metadata_offset(self) -> int: ...

    @property
    def kraft_version(self) -> int: ...

    def broker_configs(self) -> BrokerConfigs: ...

    def subscribe(self, subscriber: Callable[[MetadataDelta, MetadataImage], None]) -> None: ...

    def default_partitions(self) -> int: ...

    def create_topics(self, creations: Sequence[TopicCreation]) -> list[TopicCreationResult]: ...

    def alter_configs(
        self, resources: Sequence[ResourceAlteration], *, validate_only: bool = False
    ) -> list[ResourceResult]: ...

    def incremental_alter_configs(
        self, resources: Sequence[ResourceAlteration], *, validate_only: bool = False
    ) -> list[ResourceResult]: ...

    def allocate_producer_ids(self) -> range: ...

    def assign_directories(self, placed: Mapping[tuple[bytes, int], bytes]) -> None: ...

    def cordon(self, log_dirs: Sequence[bytes]) -> None: ...

    def directories_offline(self, log_dirs: Sequence[bytes]) -> None: ...

    def stop(self) -> None: ...
