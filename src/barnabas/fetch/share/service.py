"""The share sessions of this broker and the share partitions that they use.

A session ends with its connection, which releases the member's records. A group's share partitions are
unloaded with its last session, so that an offset reset or a deletion of the group takes effect. One with
records that wait for the dead letter queue is drained first; a new session loads its own instead.
"""

from collections.abc import Hashable
from dataclasses import dataclass, field
from functools import partial
from sys import intern
from typing import Final

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.limits import SHARE_SESSION_PARTITIONS_MAX
from barnabas.fetch.share.partition import Done, ShareContext, SharePartition
from barnabas.metadata.image import MetadataImage
from barnabas.replica.fetch import NO_LEADER_EPOCH
from barnabas.replica.partition import Partition
from barnabas.timing.steps import Steps, gather

OPEN_EPOCH: Final = 0
CLOSE_EPOCH: Final = -1
_EPOCH_MAX: Final = 2**31 - 1

PartitionKey = tuple[bytes, int]


@dataclass(slots=True, eq=False)
class ShareSession:
    """The share session of one member of a share group.

    Attributes:
        partitions: with the name of their topic, empty if the id was never known.
        unreported: partitions that the next response lists even if they have no records.
        errors: the partition errors in the previous response. Repeating one does not end a fetch's wait.
    """

    group_id: str
    member: str
    connection: Hashable
    next_epoch: int = 1
    is_open: bool = True
    partitions: dict[PartitionKey, str] = field(default_factory=dict)
    unreported: set[PartitionKey] = field(default_factory=set)
    errors: dict[PartitionKey, int] = field(default_factory=dict)


class ShareService:
    """A broker's share sessions and share partitions. All calls come from the event loop.

    Attributes:
        partitions: the loaded share partitions by group id.
    """

    def __init__(self, context: ShareContext, image: MetadataImage, sessions_max: int) -> None:
        self.context = context
        self._image = image
        self._sessions_max = sessions_max
        self.session_count = 0
        self._sessions: dict[str, dict[str, ShareSession]] = {}
        self._by_connection: dict[Hashable, dict[ShareSession, None]] = {}
        self.partitions: dict[str, dict[PartitionKey, SharePartition]] = {}

    def session(self, group_id: str, member: str, epoch: int, connection: Hashable) -> ShareSession:
        """Open or continue a session. Opening one again keeps the member's locks.

        Raises:
            ApiError: SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH, SHARE_SESSION_LIMIT_REACHED.
        """
        session = self._sessions.get(group_id, {}).get(member)
        if epoch == OPEN_EPOCH:
            if session is not None:
                self._remove(session)
            if self.session_count >= self._sessions_max:
                raise ApiError(ErrorCode.SHARE_SESSION_LIMIT_REACHED)
            session = ShareSession(intern(group_id), member, connection)
            self._sessions.setdefault(group_id, {})[member] = session
            self._by_connection.setdefault(connection, {})[session] = None
            self.session_count += 1
        elif session is None:
            raise ApiError(ErrorCode.SHARE_SESSION_NOT_FOUND)
        elif epoch == session.next_epoch:
            session.next_epoch = epoch % _EPOCH_MAX + 1
        elif epoch != CLOSE_EPOCH:
            raise ApiError(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
        return session

    def has_room(self, count: int) -> bool:
        """Return whether `count` more partitions fit the broker's limit for share sessions."""
        count += sum([len(one.partitions) for group in self._sessions.values() for one in group.values()])
        return count + sum(map(len, self.partitions.values())) <= SHARE_SESSION_PARTITIONS_MAX

    def close(self, session: ShareSession) -> Steps[None]:
        """End a share session, release the member's record locks, and wait until that is stored.

        Until then the records are not delivered, so a fetch after the response to a close would skip them.
        """
        if not session.is_open:
            return
        self._remove(session)

        def release(share: SharePartition, done: Done) -> None:
            if session.member in self._sessions.get(session.group_id, ()):
                done(None)  # it has opened a new session meanwhile, which keeps its locks
            else:
                self._release(share, session.member, done)

        yield from gather(list(self.partitions.get(session.group_id, {}).values()), release)

    def connection_gone(self, connection: Hashable) -> None:
        for session in list(self._by_connection.get(connection, ())):
            self.context.replicas.steps.run(self.close(session))

    def _remove(self, session: ShareSession) -> None:
        session.is_open = False
        self.session_count -= 1
        del self._sessions[session.group_id][session.member], self._by_connection[session.connection][session]
        if not self._sessions[session.group_id]:
            del self._sessions[session.group_id]
        if not self._by_connection[session.connection]:
            del self._by_connection[session.connection]

    def _release(self, share: SharePartition, member: str, done: Done) -> None:
        def released(error: ApiError | None) -> None:
            unload_if_unused()
            done(error)

        def unload_if_unused() -> None:
            if share.group_id in self._sessions:
                return
            if share.is_writing and share.state is not None:
                # Loading it again now could miss an acceptance that is about to be confirmed.
                self.context.wheel.add(self.context.clock.monotonic_ms() + 10, unload_if_unused)
            else:
                share.drain(partial(self._unload, share))

        share.release(lambda one: one.member == member, released)

    def _unload(self, share: SharePartition) -> None:
        share.close(share.error or ErrorCode.NOT_LEADER_OR_FOLLOWER)
        loaded = self.partitions.get(share.group_id, {})
        if loaded.get(share.key) is share:
            del loaded[share.key]
            if not loaded:
                del self.partitions[share.group_id]

    def loaded(self, group_id: str, key: PartitionKey, *, or_draining: bool = False) -> SharePartition | None:
        """Return a share partition that is loaded or loading; None if there is none or it has failed."""
        share = self.partitions.get(group_id, {}).get(key)
        return None if share is None or share.check() or (share.when_drained and not or_draining) else share

    def drain(self, group_id: str, key: PartitionKey) -> None:
        """Load a share partition only to write its dead letters, unless it is loaded. Raises as `led`."""
        if self.loaded(group_id, key, or_draining=True) is None:
            share = self.load(group_id, key)
            share.drain(partial(self._unload, share))

    def load(self, group_id: str, key: PartitionKey) -> SharePartition:
        """Create a share partition, begin to load its state, and return it. Raises as `led`."""
        if (previous := self.partitions.get(group_id, {}).get(key)) is not None:
            self._unload(previous)
        share = SharePartition(self.context, group_id, self.led(key))
        self.partitions.setdefault(group_id, {})[key] = share
        return share

    def led(self, key: PartitionKey) -> Partition:
        """Return the partition for (topic id, number); raise ApiError unless this broker leads it."""
        topic = self._image.topics_by_id.get(key[0])
        if topic is None:
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        partitions = self.context.replicas.partitions
        partition = partitions.by_name.get((topic.name, key[1]))
        if partition is None or partition.topic_id != topic.topic_id:
            raise ApiError(partitions.missing_error(topic.name, key[1]))
        if error := partition.access_error(NO_LEADER_EPOCH, only_leader=True):
            raise ApiError(error)
        return partition

    def leader_of(self, key: PartitionKey) -> int:
        """Return the leader of (topic id, number); -1 if there is none."""
        topic = self._image.topics_by_id.get(key[0])
        return topic.partitions[key[1]].leader if topic and key[1] in topic.partitions else -1

    def partitions_changed(self) -> None:
        """Unload the share partitions that have failed, or whose leader or leader epoch has changed."""
        # `check` can end a drain, which unloads that share partition.
        for share in [one for group in self.partitions.values() for one in group.values()]:
            if share.check():
                self._unload(share)
