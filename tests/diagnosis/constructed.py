"""Builds the evidence of a group without a broker."""

from dataclasses import replace

from barnabas.client.consumer import ConsumedRecord
from barnabas.client.groups import GroupInfo, GroupMember
from barnabas.operations.diagnosis.evidence import Change, Evidence, PartitionEvidence, Reader, Refusal

NOW = 10**12
CLIENT = {"client_id": "app", "host": "/10.0.0.1"}


def ago(seconds):
    return NOW - seconds * 1000


def member(name="m", partitions=(("t", 0),), topics=("t",)):
    return GroupMember(
        member_id=name,
        instance_id=None,
        epoch=None,
        partitions=partitions,
        target=None,
        topics=topics,
        **CLIENT,
    )


def change(seconds, kind, name="m", **fields):
    return Change(at_ms=ago(seconds), kind=kind, member_id=name, **CLIENT, **fields)


def refusal(error, first_s, last_s, api="Fetch"):
    return Refusal(
        connection="c", first_ms=ago(first_s), last_ms=ago(last_s), count=9, api=api, error=error, **CLIENT
    )


def record(offset, seconds=300):
    return ConsumedRecord("t", 0, offset, ago(seconds), False, None, b"\xff", ())


def restarts(period_s, kind="left"):
    return [
        change(at_s - delay_s, what)
        for at_s in range(10 * period_s, 0, -period_s)
        for delay_s, what in ((0, kind), (1, "joined"))
    ]


AT_END = Reader(
    connection="c", first_offset=50, first_ms=ago(300), offset=50, last_ms=NOW, any_fetch_ms=NOW, **CLIENT
)
READ_ALL = replace(
    AT_END, first_offset=0, has_records=True, first_sent_offset=0, first_sent_ms=ago(300), sent_offset=0,
    sent_high_watermark=50, sent_ms=ago(300),
)  # fmt: skip
REPEATING = replace(READ_ALL, connection="d", repeats=30, repeated_offset=20, repeated_ms=NOW)
MOVING = {"commits": [(ago(2), 20)], "record": record(20, 2)}
CAUGHT_UP = {"committed": 50, "commits": [(ago(295), 50)], "first_commit_ms": ago(295), "record": None}
NO_COMMIT = {"committed": None, "commits": [], "record": record(0)}
REVOKING = {"state": "Reconciling", "awaited": ["m"]}
OUT_OF_RANGE = {
    "start": 10,
    "refusals": [replace(refusal("OFFSET_OUT_OF_RANGE", 100, 100), topic="t", offsets=[(0, 5)])],
}


def evidence(members=None, state="Stable", **given):
    """By default, a member that has been blocked at offset 20 of 50 for five minutes."""
    members = (member(),) if members is None else members
    group = GroupInfo(
        group_id="g",
        kind="classic",
        state=state,
        protocol_type="consumer",
        assignor="",
        epoch=None,
        coordinator=1,
        members=members,
    )
    partition = PartitionEvidence(
        topic="t", partition=0, leader=1, start=0, stable=50, end=50, committed=20, commits=[(ago(300), 20)],
        ends=[(NOW, 50)], record=record(20), sees_fetches=True, readers=[READ_ALL],
    )  # fmt: skip
    made = Evidence(
        group_id="g", group=group, now_ms=NOW, watched_since_ms=NOW, sees_coordinator=True, topics={"t"},
        changes=[change(301, "joined")], partitions={("t", 0): partition},
    )  # fmt: skip
    for name, value in given.items():
        setattr(partition if hasattr(partition, name) else made, name, value)
    return made


def flow(end_at, committed_at):
    """A minute of samples of two functions of seconds."""
    ends, commits = (
        [(ago(60 - at_s), offset(at_s)) for at_s in range(0, 61, 5)] for offset in (end_at, committed_at)
    )
    end, committed = end_at(60), committed_at(60)
    return {
        "ends": ends,
        "commits": commits,
        "end": end,
        "stable": end,
        "committed": committed,
        "record": record(committed),
    }
