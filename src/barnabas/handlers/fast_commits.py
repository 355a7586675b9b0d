"""OffsetCommit on the fast path: Python accepts the member, and the extension does the work per partition.

The shard, the group and the authorizer are asked for every request, as on the ordinary path. No decision is
cached, so none can be stale. The records then join the ordinary path at the coordinator's appender, which
shares batches, waits for the high watermark and handles failures.
"""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING, Final

from barnabas.base.errors import ApiError
from barnabas.controller.history import history_of
from barnabas.handlers.request import UNCOUNTED_BYTES_MAX, RequestContext
from barnabas.protocol import messages
from barnabas.replica.grants import Decline
from barnabas.security.resources import Operation, Resource

if TYPE_CHECKING:
    from barnabas.native._speedups import Extension

_READ: Final = Operation.READ
_GROUP: Final = Resource.GROUP


class FastCommits:
    """Serves the commits that only move existing offsets.

    Attributes:
        paths: counts requests by their `Decline`; None is the fast path.
    """

    def __init__(self, native: Extension) -> None:
        self.paths: defaultdict[str | None, int] = defaultdict(int)
        self._native = native

    def serve(self, context: RequestContext, frame: memoryview, offset: int) -> str | None:
        """Serve a request whose body starts at `offset`, or change nothing and return a `Decline`."""
        services, connection, native = context.services, context.connection, self._native
        committer = native.decode_committer(frame, offset, context.api_version)
        if committer is None:
            return Decline.REQUEST
        group_id, member_id, instance_id, epoch, offset = committer

        readable = None
        if services.authorizer is not None:
            access = services.authorizer.access(connection.principal, connection.peer_host)
            if not access.allows(_READ, _GROUP, group_id):
                return Decline.ACL
            readable = access.readable

        coordinator = services.made_groups
        if coordinator is None or (hosted := coordinator.runtime.idle_shard(group_id)) is None:
            return Decline.GROUP
        offsets = hosted.shard.offsets
        group, topics = offsets.groups.get(group_id), offsets.committed.by_group.get(group_id)
        may_be_lost = epoch < 0 and history_of(services.image) > 0
        if group is None or topics is None or may_be_lost:
            return Decline.OFFSET
        try:
            check_per_partition = group.check_offset_commit(
                member_id, instance_id, epoch, is_transactional=False, api_version=context.api_version
            )
        except ApiError:
            return Decline.GROUP
        if check_per_partition is not None:
            return Decline.GROUP

        grants, now_ms = services.replicas.grants, services.clock.wall_ms()
        commit = native.encode_commit(grants, context, frame, offset, group_id, topics, readable, now_ms)
        if isinstance(commit, str):
            return commit
        response, names, stored, encoded, size_bytes, longest_metadata = commit
        if longest_metadata > coordinator.config_of(group_id).offset_metadata_max_bytes:
            return Decline.SIZE

        context.group_id = group_id
        if member_id:
            group.heartbeat_noted(member_id)
        offsets.commits += len(encoded)
        replay = partial(native.replay_commit, stored, encoded, now_ms)
        coordinator.runtime.overwrite(
            hosted, encoded, size_bytes, replay, partial(_respond, context, response, names)
        )
        if connection.requests_in_flight:
            context.parked_us = services.clock.monotonic_us()
            if len(frame) > UNCOUNTED_BYTES_MAX:
                context.hold(len(frame) + len(response))
        return None


def _respond(context: RequestContext, success: bytes, names: list[str], error: ApiError | None) -> None:
    if error is None:
        context.respond_parts((success,))
        return
    body_offset = len(context.served.pack_header(context.correlation_id))
    response = messages.OffsetCommitResponse.decode(success, context.api_version, body_offset)
    for topic, name in zip(response.topics, names, strict=True):
        topic.name = name  # for `explain group`: v10 has only the id, and the topic may be gone by now
        for partition in topic.partitions:
            partition.error_code = error.code
    context.respond(response)
