"""Resets a group's offsets in all of the chosen partitions, or in none.

A broker accepts or refuses each partition of a commit on its own. So the permissions are checked first, and
if a partition is refused all the same, the others get their old offsets back.
"""

from collections.abc import Mapping, Sequence

from barnabas.base.errors import ErrorCode
from barnabas.client import admin, groups, share_groups
from barnabas.client.cluster import Cluster
from barnabas.client.errors import BrokerError, ClientError
from barnabas.client.groups import TopicPartition
from barnabas.security.resources import Operation

_NAMED_MAX = 5

_Commits = dict[TopicPartition, tuple[int, str]]
"""Each partition's offset and its metadata."""


def current_offsets(cluster: Cluster, group_id: str, *, is_share: bool) -> dict[TopicPartition, int | None]:
    """Return the committed offsets, or a share group's start offsets, which are None until they are set."""
    if is_share:
        return {key: one.start_offset for key, one in share_groups.share_offsets(cluster, group_id).items()}
    return dict(groups.committed_offsets(cluster, group_id))


def reset_offsets(
    cluster: Cluster, group_id: str, offsets: Mapping[TopicPartition, int], *, is_share: bool
) -> None:
    """Set the offsets of a group that has no members.

    Raises:
        ClientError: nothing was changed, unless the message names partitions that may have been.
    """
    topics = {topic for topic, _ in offsets}
    if topics and (denied := topics - admin.permitted_topics(cluster, topics, Operation.READ)):
        cluster.topics(sorted(denied))  # raises for a topic that is gone
        raise BrokerError(
            ErrorCode.TOPIC_AUTHORIZATION_FAILED,
            f"topic {min(denied)}",
            "a reset needs Read on each of its topics; no offset was changed",
        )
    before = _commits(cluster, group_id, is_share=is_share)
    try:
        _store(cluster, group_id, {key: (offset, "") for key, offset in offsets.items()}, is_share=is_share)
    except ClientError as error:
        if left := _undo(cluster, group_id, offsets, before, is_share=is_share):
            raise ClientError(
                f"{error}; check the offsets of {_names(left)}, which may have changed"
            ) from None
        raise
    if not is_share:  # a share group reports its start offsets with a delay
        stored = groups.committed_offsets(cluster, group_id)
        others = [key for key in sorted(offsets) if stored.get(key) != offsets[key]]
        if others and not groups.describe_group(cluster, group_id).is_active:  # or a new member has read on
            raise ClientError(
                f"the offsets were reset, but another client has since changed {_names(others)}"
            )


def _names(partitions: Sequence[TopicPartition]) -> str:
    names = ", ".join(f"{topic}-{partition}" for topic, partition in partitions[:_NAMED_MAX])
    return f"{names} and {len(partitions) - _NAMED_MAX:,} more" if partitions[_NAMED_MAX:] else names


def _commits(cluster: Cluster, group_id: str, *, is_share: bool) -> _Commits:
    if not is_share:
        return groups.committed_with_metadata(cluster, group_id)
    starts = current_offsets(cluster, group_id, is_share=True)
    return {key: (offset, "") for key, offset in starts.items() if offset is not None}


def _store(cluster: Cluster, group_id: str, commits: _Commits, *, is_share: bool) -> None:
    by_metadata: dict[str, dict[TopicPartition, int]] = {}
    for key, (offset, metadata) in commits.items():
        by_metadata.setdefault(metadata, {})[key] = offset
    for metadata, offsets in by_metadata.items():
        if is_share:
            share_groups.reset_share_offsets(cluster, group_id, offsets)
        else:
            groups.commit_offsets(cluster, group_id, offsets, metadata=metadata)


def _undo(
    cluster: Cluster,
    group_id: str,
    offsets: Mapping[TopicPartition, int],
    before: _Commits,
    *,
    is_share: bool,
) -> list[TopicPartition]:
    """Restore the partitions that a failed reset has changed. Return those that may still be changed."""

    def read_changed() -> list[TopicPartition]:
        now = _commits(cluster, group_id, is_share=is_share)
        return [key for key in sorted(offsets) if now.get(key) == (offsets[key], "") != before.get(key)]

    changed = sorted(offsets)
    try:
        changed = read_changed()
        _store(cluster, group_id, {key: before[key] for key in changed if key in before}, is_share=is_share)
        added = [key for key in changed if key not in before]
        if added and is_share:  # its offsets can only be deleted for a whole topic
            new_topics = {topic for topic, _ in added} - {topic for topic, _ in before}
            share_groups.delete_share_offsets(cluster, group_id, new_topics)
        elif added:
            groups.delete_offsets(cluster, group_id, added)
        return read_changed()
    except ClientError:
        return changed
