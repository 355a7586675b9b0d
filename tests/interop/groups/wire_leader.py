"""A group leader that speaks the classic protocol itself, so a test decides when a rebalance ends."""

from barnabas.base.errors import ErrorCode
from barnabas.coordinator.model.consumer_protocol import write_assignment
from barnabas.protocol import messages as m
from harness.waiting import poll
from harness.wire import Wire

READY_TIMEOUT_S = 60


class WireLeader:
    """The first member of a group. It gives all partitions to the other members, and consumes nothing."""

    def __init__(self, wire: Wire, group: str, protocol: str) -> None:
        self._wire, self._group, self._protocol = wire, group, protocol
        self._member_id = ""
        wanted = ErrorCode.MEMBER_ID_REQUIRED
        first = poll(self._first_join, lambda one: one.error_code == wanted, group, READY_TIMEOUT_S)
        self._member_id = first.member_id
        self.join()

    def _first_join(self):
        self._wire.ask(m.FindCoordinatorRequest(key_type=0, coordinator_keys=[self._group]), 4)
        return self.join()

    def join(self):
        """Start or join a rebalance, and return once every member has joined."""
        request = m.JoinGroupRequest(
            group_id=self._group,
            session_timeout_ms=120_000,
            rebalance_timeout_ms=60_000,
            member_id=self._member_id,
            protocol_type="consumer",
            protocols=[m.JoinGroupRequestJoinGroupRequestProtocol(name=self._protocol, metadata=bytes(10))],
        )
        self._joined = self._wire.ask(request, 9)
        return self._joined

    def assign(self, topic: str, partitions: range) -> None:
        """End the rebalance."""
        assignment = write_assignment({topic: list(partitions)}, 0)
        request = m.SyncGroupRequest(
            group_id=self._group,
            generation_id=self._joined.generation_id,
            member_id=self._member_id,
            protocol_type="consumer",
            protocol_name=self._protocol,
            assignments=[
                m.SyncGroupRequestSyncGroupRequestAssignment(member_id=one.member_id, assignment=assignment)
                for one in self._joined.members
                if one.member_id != self._member_id
            ],
        )
        assert self._wire.ask(request, 5).error_code == 0

    def wait_for_rebalance(self) -> None:
        """Wait until a member has joined or expired."""
        request = m.HeartbeatRequest(
            group_id=self._group, generation_id=self._joined.generation_id, member_id=self._member_id
        )
        poll(
            lambda: self._wire.ask(request, 4).error_code,
            lambda code: code == ErrorCode.REBALANCE_IN_PROGRESS,
            "a rebalance",
            READY_TIMEOUT_S,
        )
