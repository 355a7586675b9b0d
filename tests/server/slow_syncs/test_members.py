"""A member's timeouts do not run while its responses wait for the disk, and a dead member still expires."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.protocol import messages as m
from harness.cluster import eventually
from harness.share import ShareRequests
from harness.streams import VERSION, StreamsMember, subtopology, topology
from tests.server.slow_syncs.stage import OFFSETS_LOG, SESSION_S, TOPIC, commit_error, commit_request

GROUP = "billing"
STALL_S = 15


class Member:
    """`request` is the next heartbeat and its version, and `adopt` takes the response."""

    member_id, epoch = "a", 0

    def __init__(self, stage):
        stage.find_coordinator()
        self.wire = stage.client()

    def join(self):
        for _ in range(3):
            assert self.beat() == ErrorCode.NONE
        return self

    def beat(self):
        return self.adopt(self.wire.ask(*self.request()))

    def adopt(self, response):
        if not response.error_code:
            self.epoch = response.member_epoch
        return response.error_code

    def commit(self, offset=1):
        return commit_request(GROUP, offset, self.member_id, self.epoch), 9


class Classic(Member):
    member_id = ""

    def join_request(self):
        protocol = m.JoinGroupRequestJoinGroupRequestProtocol(name="any", metadata=b"")
        return m.JoinGroupRequest(
            group_id=GROUP,
            member_id=self.member_id,
            session_timeout_ms=SESSION_S * 1000,
            rebalance_timeout_ms=SESSION_S * 1000,
            protocol_type="any",
            protocols=[protocol],
        )

    def joined(self, response):
        assert response.error_code == ErrorCode.NONE
        self.member_id, self.epoch = response.member_id, response.generation_id

    def sync_request(self):
        return m.SyncGroupRequest(group_id=GROUP, member_id=self.member_id, generation_id=self.epoch)

    def join(self):
        self.joined(self.wire.ask(self.join_request(), 3))
        assert self.wire.ask(self.sync_request(), 3).error_code == ErrorCode.NONE
        return self

    def request(self):
        return m.HeartbeatRequest(group_id=GROUP, member_id=self.member_id, generation_id=self.epoch), 4

    def adopt(self, response):
        return response.error_code


class Consumer(Member):
    rebalance_timeout_ms = 300_000

    def request(self):
        request = m.ConsumerGroupHeartbeatRequest(
            group_id=GROUP, member_id=self.member_id, member_epoch=self.epoch
        )
        if not self.epoch:
            request.subscribed_topic_names, request.topic_partitions = [TOPIC], []
            request.rebalance_timeout_ms = self.rebalance_timeout_ms
        return request, 1


class Share(Member):
    def request(self):
        return ShareRequests(GROUP, self.member_id).heartbeat(self.epoch, None if self.epoch else ["none"]), 1


class Streams(Member):
    def __init__(self, stage):
        super().__init__(stage)
        self._thread = StreamsMember(GROUP, self.member_id, topology(subtopology("0", [TOPIC])))

    def request(self):
        return self._thread.request(), VERSION

    def adopt(self, response):
        self._thread.adopt(response)
        return super().adopt(response)


every_protocol = pytest.mark.parametrize("kind", [Classic, Consumer, Share, Streams])


def stall(stage):
    """Let another group's commit wait for the disk, and return that group's connection."""
    other = stage.client()
    assert commit_error(other.ask(commit_request("other"), 9)) == ErrorCode.NONE
    stage.disk.hold(OFFSETS_LOG)
    other.send(commit_request("other", 2), 9)
    stage.disk.wait_for_sync()
    return other


def end_stall(stage, other):
    assert not other.is_readable(0)
    stage.disk.release()
    assert commit_error(other.receive()) == ErrorCode.NONE


@every_protocol
def test_a_member_stays_while_the_commit_of_another_group_waits(stage, kind):
    member = kind(stage).join()
    other = stall(stage)
    member.wire.send(*member.request())
    stage.pass_s(STALL_S)
    end_stall(stage, other)
    assert member.adopt(member.wire.receive()) == ErrorCode.NONE
    stage.pass_s(5)
    assert member.beat() == ErrorCode.NONE


def test_a_classic_heartbeat_does_not_wait_for_the_disk(stage):
    member = Classic(stage).join()
    other = stall(stage)
    for _ in range(STALL_S // 3):
        member.wire.send(*member.request())
        eventually(lambda: member.wire.is_readable(0), "the response", 10)
        assert member.wire.receive().error_code == ErrorCode.NONE
        stage.pass_s(3)
    end_stall(stage, other)


@pytest.mark.parametrize("kind", [Consumer, Share, Streams])
def test_a_new_epoch_is_not_shown_before_it_is_synced(stage, kind):
    member = kind(stage)
    other = stall(stage)
    member.wire.send(*member.request())
    stage.pass_s(STALL_S)
    assert not member.wire.is_readable(0)
    end_stall(stage, other)
    assert member.adopt(member.wire.receive()) == ErrorCode.NONE
    assert member.beat() == ErrorCode.NONE


@pytest.mark.parametrize("kind", [Classic, Consumer, Streams])
def test_a_member_stays_while_its_heartbeat_is_queued_behind_its_own_slow_commits(stage, kind):
    member = kind(stage).join()
    assert commit_error(member.wire.ask(*member.commit())) == ErrorCode.NONE
    stage.disk.hold(OFFSETS_LOG)
    for offset in range(5):
        member.wire.send(*member.commit(offset))
    member.wire.send(*member.request())
    for _ in range(5):
        assert commit_error(stage.receive_slowly(member.wire, STALL_S)) == ErrorCode.NONE
    stage.disk.release()
    assert member.adopt(member.wire.receive()) == ErrorCode.NONE


def test_a_member_stays_while_a_request_without_its_id_blocks_its_connection(stage):
    member = Classic(stage).join()
    other = stall(stage)
    member.wire.send(m.OffsetFetchRequest(group_id=GROUP, topics=None), 7)
    member.wire.send(*member.request())
    stage.pass_s(STALL_S)
    end_stall(stage, other)
    assert [member.wire.receive().error_code for _ in range(2)] == [ErrorCode.NONE] * 2


def test_a_member_id_stays_valid_while_the_response_with_it_waits(stage):
    member = Classic(stage)
    other = stall(stage)
    member.wire.send(member.join_request(), 5)
    stage.pass_s(STALL_S)
    end_stall(stage, other)
    refusal = member.wire.receive()
    assert refusal.error_code == ErrorCode.MEMBER_ID_REQUIRED
    member.member_id = refusal.member_id
    assert member.wire.ask(member.join_request(), 5).error_code == ErrorCode.NONE


def test_a_rebalance_waits_for_a_member_whose_last_commit_waits_for_the_disk(stage):
    old, new = Classic(stage).join(), Classic(stage)
    new.wire.send(new.join_request(), 3)
    eventually(lambda: old.beat() == ErrorCode.REBALANCE_IN_PROGRESS, "the rebalance")
    stage.disk.hold(OFFSETS_LOG)
    old.wire.send(*old.commit())
    stage.disk.wait_for_sync()
    stage.pass_s(STALL_S)
    stage.disk.release()
    assert commit_error(old.wire.receive()) == ErrorCode.NONE
    old.joined(old.wire.ask(old.join_request(), 3))
    new.joined(new.wire.receive())
    assert old.epoch == new.epoch


def test_a_member_stays_while_its_assignment_waits_for_the_disk(stage):
    leader, follower = Classic(stage).join(), Classic(stage)
    follower.wire.send(follower.join_request(), 3)
    eventually(lambda: leader.beat() == ErrorCode.REBALANCE_IN_PROGRESS, "the rebalance")
    leader.joined(leader.wire.ask(leader.join_request(), 3))
    follower.joined(follower.wire.receive())
    stage.disk.hold(OFFSETS_LOG)
    leader.wire.send(leader.sync_request(), 3)
    stage.disk.wait_for_sync()
    follower.wire.send(follower.sync_request(), 3)
    stage.pass_s(STALL_S)
    assert not follower.wire.is_readable(0)
    stage.disk.release()
    for member in (leader, follower):
        assert member.wire.receive().error_code == ErrorCode.NONE
        assert member.beat() == ErrorCode.NONE


def test_a_member_may_revoke_late_if_the_response_that_asks_for_it_waits(stage):
    member = Consumer(stage)
    member.rebalance_timeout_ms = 3000
    member.join()
    stage.pass_s(2)  # the assignment interval
    other = stall(stage)
    request, version = member.request()
    request.subscribed_topic_names = []
    member.wire.send(request, version)
    stage.pass_s(5)
    end_stall(stage, other)
    assert member.wire.receive().assignment.topic_partitions == []
    request.topic_partitions = []
    assert member.wire.ask(request, version).error_code == ErrorCode.NONE


@every_protocol
def test_a_dead_member_expires_in_time_on_a_healthy_disk(stage, kind):
    member = kind(stage).join()
    stage.pass_s(SESSION_S + 1, syncs_end=True)
    assert member.beat() == ErrorCode.UNKNOWN_MEMBER_ID


@every_protocol
def test_a_dead_member_expires_although_the_disk_stays_slow(stage, kind):
    member = kind(stage).join()
    other = stall(stage)
    for offset in range(12):
        other.send(commit_request("other", offset), 9)
        stage.receive_slowly(other, 2)
    member.wire.send(*member.request())
    stage.settle()
    stage.disk.release()
    assert member.wire.receive().error_code == ErrorCode.UNKNOWN_MEMBER_ID
