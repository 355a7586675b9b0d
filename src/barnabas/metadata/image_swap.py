"""Replaces the content of the live image with a snapshot's, for a broker that fell far behind."""

from __future__ import annotations

from collections.abc import Mapping

from barnabas.metadata.image import MetadataDelta, MetadataImage


def swap_image(live: MetadataImage, loaded: MetadataImage) -> MetadataDelta:
    """Move the content of `loaded` into `live`, replacing its own; return the changes as a delta."""
    delta = MetadataDelta(
        features_changed=_changed(live.features, loaded.features),
        brokers_changed=_changed(live.brokers, loaded.brokers),
        controllers_changed=_changed(live.controllers, loaded.controllers),
        topics_deleted={key: old for key, old in live.topics_by_id.items() if key not in loaded.topics_by_id},
        is_snapshot=True,
    )
    for topic_id, topic in loaded.topics_by_id.items():
        old = live.topics_by_id.get(topic_id)
        if old is None:
            delta.topics_created[topic_id] = topic
        before = {} if old is None else old.partitions
        for number in sorted(_changed(before, topic.partitions)):
            delta.partitions_changed[topic_id, number] = before.get(number)
    for resource in sorted(_changed(live.configs, loaded.configs)):
        delta.configs_changed[resource] = _changed(live.config(*resource), loaded.config(*resource))
    loaded.brokers_version += live.brokers_version + 1
    loaded.topics_version += live.topics_version + 1
    delta.users_deleted = live.security.replace_with(loaded.security)
    loaded.security = live.security  # keep the object: other components refer to it
    for name in live.__slots__:
        setattr(live, name, getattr(loaded, name))
    return delta


def _changed[Key](before: Mapping[Key, object], after: Mapping[Key, object]) -> set[Key]:
    return {key for key in before.keys() | after.keys() if before.get(key) != after.get(key)}
