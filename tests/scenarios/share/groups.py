"""Membership, assignment, the admin APIs and the share coordinator's own APIs."""

from barnabas.base.uuids import uuid_text
from barnabas.protocol import messages as m
from harness import share
from tests.support.recording_client import UNKNOWN_ID


def membership(client):
    client.topic()
    a, b = client.member("a"), client.member("b")
    a.heartbeat([client.name], rack_id="r")
    client.describe()
    client.stored()
    a.heartbeat()
    a.heartbeat()
    a.heartbeat([client.name])
    b.join()
    a.heartbeat()
    for epoch in (a.member_epoch - 1, a.member_epoch - 2, 99):
        a.heartbeat(epoch=epoch)
    a.heartbeat([client.name], 0)
    a.heartbeat(rack_id="s")
    client.describe(include_authorized_operations=True)
    b.heartbeat(["missing"])
    b.heartbeat([])
    b.heartbeat(epoch=-1)
    client.describe()
    a.heartbeat(epoch=-1)
    client.describe()
    a.join()


def invalid_heartbeats(client):
    a = client.member("a")
    for fields in (
        {"group_id": ""},
        {"group_id": " "},
        {"member_id": ""},
        {"member_id": "m" * 37},
        {"rack_id": ""},
    ):
        a.heartbeat(["t"], 0, **fields)
    for topics, epoch in ((None, 0), ([], 0), (None, -2), (None, 1), (None, -1)):
        a.heartbeat(topics, epoch)
    for name in "bcdefg":
        client.member(name).heartbeat(["t"])
    client.members[1].heartbeat(epoch=-1)
    a.heartbeat(epoch=1)
    a.heartbeat(epoch=-1)
    client.describe("", "missing")


def session_expiry(client):
    client.configure(session_timeout_ms=1000, heartbeat_interval_ms=100)
    a = client.member("a")
    a.heartbeat(["t"])
    client.until_members(0)
    a.heartbeat()
    client.describe()


def assignment_interval(client):
    client.configure(assignment_interval_ms=15_000)
    a, b = client.queue()
    a.join()
    b.join()
    client.describe()


def topic_changes(client):
    a = client.member("a")
    a.join()
    grow = m.CreatePartitionsRequestCreatePartitionsTopic(name=client.name, count=3, assignments=None)
    for change in (
        client.topic,
        lambda: client.ask_unrecorded(m.CreatePartitionsRequest(topics=[grow], timeout_ms=10_000)),
        lambda: client.recorder.wire.delete_topic(client.name),
    ):
        change()
        client.settle(2)
        a.heartbeat()
        a.heartbeat()
        client.offsets()


def balance(client):
    """Which member gets which partition depends on Java's hash order, so only the counts are compared."""
    client.queue(partitions=3)
    members = [share.ShareRequests(client.name, name) for name in "abcde"]
    for count in range(1, 6):
        for member in members[:count] * 2:
            client.ask_unrecorded(member.heartbeat(0, [client.name]))
        group = client.ask_unrecorded(m.ShareGroupDescribeRequest(group_ids=[client.name])).groups[0]
        owned = [member.assignment.topic_partitions[0].partitions for member in group.members]
        client.keep("partitions per member", sorted(map(len, owned)))
        client.keep("members per partition", [sum(n in one for one in owned) for n in range(3)])


def other_group_types(client):
    a, _ = client.queue()
    partitions = [m.OffsetCommitRequestOffsetCommitRequestPartition(committed_offset=1)]
    topics = [m.OffsetCommitRequestOffsetCommitRequestTopic(name=client.name, partitions=partitions)]
    protocols = [m.JoinGroupRequestJoinGroupRequestProtocol(name="range")]
    ids = {"group_id": client.name}
    for _ in ("empty", "with a member"):
        client.ask(m.OffsetCommitRequest(topics=topics, **ids), version=9)
        client.ask(m.OffsetFetchRequest(topics=None, **ids), version=7)
        client.ask(m.OffsetDeleteRequest(**ids))
        client.ask(
            m.JoinGroupRequest(
                session_timeout_ms=10_000, protocol_type="consumer", protocols=protocols, **ids
            )
        )
        client.ask(m.SyncGroupRequest(member_id="a", **ids))
        client.ask(m.HeartbeatRequest(member_id="a", **ids))
        client.ask(m.LeaveGroupRequest(member_id="a", **ids), version=2)
        client.ask(
            m.ConsumerGroupHeartbeatRequest(
                member_id="a",
                rebalance_timeout_ms=1,
                subscribed_topic_names=["t"],
                topic_partitions=[],
                **ids,
            )
        )
        client.ask(m.DescribeGroupsRequest(groups=[client.name]))
        client.ask(m.ConsumerGroupDescribeRequest(group_ids=[client.name]))
        listed = client.ask_unrecorded(m.ListGroupsRequest(types_filter=["share"])).groups
        client.keep("listed", [group for group in listed if group.group_id == client.name])
        a.heartbeat([client.name])
    other = f"{client.name}-classic"
    client.ask(m.OffsetCommitRequest(group_id=other, topics=topics), version=9)
    a.heartbeat([client.name], 0, group_id=other)
    client.describe(other)
    client.offsets(group=other)
    client.ask(share.reset_request(other, {client.name: {0: 0}}))
    _delete_offsets(client, other, client.name)


def _delete_offsets(client, group, *topics):
    entries = [
        m.DeleteShareGroupOffsetsRequestDeleteShareGroupOffsetsRequestTopic(topic_name=t) for t in topics
    ]
    client.ask(m.DeleteShareGroupOffsetsRequest(group_id=group, topics=entries), f"{group} {topics}")


def offsets(client):
    name = client.name
    client.topic(2)
    client.produce(5, 5)
    for topics in (None, {}, {name: [0]}, {"missing": [0]}):
        client.offsets(topics)
    client.offsets(group="")
    _delete_offsets(client, name, name)
    _delete_offsets(client, "", name)
    client.ask(share.reset_request("", {name: {0: 0}}))
    for topics in ({}, {name: {0: 99}}, {name: {0: 3, 9: 0}, "missing": {0: 0}}):
        client.ask(share.reset_request(name, topics), f"{topics}")
        client.settle()
        client.describe()
        client.offsets()
    client.offsets({name: [0, 1]}, version=0)
    client.stored()
    a = client.member("a")
    a.join()
    a.fetch()
    client.ask(share.reset_request(name, {name: {0: 0}}))
    _delete_offsets(client, name, name)
    a.ack((3, 9, share.ACCEPT), epoch=-1)
    a.heartbeat(epoch=-1)
    a = a.restarted()
    client.ask(share.reset_request(name, {name: {0: 6}}))
    a.fetch()
    a.ack(epoch=-1)
    _delete_offsets(client, name)
    _delete_offsets(client, name, name, "missing")
    _delete_offsets(client, name, name)
    client.offsets()
    client.stored()
    a.join()


def deletion(client):
    a, _ = client.queue(2)
    a.join()
    a.fetch()
    a.ack((0, 1, share.ACCEPT), epoch=-1)
    delete = m.DeleteGroupsRequest(groups_names=[client.name])
    client.ask(delete)
    a.heartbeat(epoch=-1)
    a = a.restarted()
    client.ask(delete)
    client.describe()
    client.stored()
    a.join()
    a.fetch()


def coordinator(client):
    client.topic()
    key = f"a:b:{uuid_text(client.topic_id)}"
    for one in (f"{key}:0", f"{key}:x", "g", "g:?:0", f"{key[3:]}:0"):
        client.ask(m.FindCoordinatorRequest(key_type=2, coordinator_keys=[one]))
    for api in ("Read", "Write", "Summary", "Delete", "Initialize"):
        client.state(api)
        client.state(api, group="")
        client.state(api, partition=-1)
        client.state(api, partition=5)
        client.state(api, topic_id=UNKNOWN_ID)
    client.state("Initialize", state_epoch=3, start_offset=5)
    client.stored()
    client.state("Initialize", state_epoch=2)
    client.state("Initialize", state_epoch=-1, start_offset=5)
    client.state("Read", leader_epoch=-1)
    client.state("Read", leader_epoch=2)
    client.state("Read", leader_epoch=1)
    client.state("Write", state_epoch=3, leader_epoch=1)
    client.state("Write", state_epoch=2, leader_epoch=2)
    client.state("Write", state_epoch=-1, leader_epoch=2, start_offset=5)
    client.state("Write", state_epoch=3, leader_epoch=-1, start_offset=5)
    for start, complete, *batches in (
        (5, 0, (0, 20, 0, 1)),
        (-1, 3, (8, 10, 2, 1), (21, 22, 0, 1)),
        (9, 2, (9, 12, 0, 1), (15, 16, 0, 2)),
        (9, 1, (14, 17, 4, 1)),
        (7, 9, (30, 30, 2, 1)),
    ):
        client.state(
            "Write",
            *batches,
            state_epoch=4,
            leader_epoch=2,
            start_offset=start,
            delivery_complete_count=complete,
        )
        client.stored(2)
    client.state("Write", state_epoch=3, leader_epoch=3, start_offset=25, version=0)
    client.stored(2)
    client.state("Summary", version=0)
    client.state("Initialize", state_epoch=3, start_offset=1)
    client.stored()
    client.state("Read", leader_epoch=1)
    client.state("Delete")
    client.stored()
