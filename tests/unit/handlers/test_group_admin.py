"""ListGroups, DescribeGroups and DeleteGroups: filters, several shards, shards that still load."""

import pytest

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.coordinator.groups.admin import list_groups
from barnabas.coordinator.model.config import GroupConfig
from barnabas.protocol import messages as m
from tests.support.group_host import GroupHost, HostConnection

OPERATIONS = 3400


class Host(GroupHost):
    """A group host that can simulate loading shards and delayed operations.

    Attributes:
        loading: ids of groups whose shard is still loading.
        held: operations that wait to be run by the test; None runs them at once.
    """

    def __init__(self):
        super().__init__({"six": 6}, GroupConfig(group_initial_rebalance_delay_ms=0))
        self.loading = set()
        self.held = None

    def read(self, group_id, operation, reply, failed):
        self._through(group_id, failed, lambda: GroupHost.read(self, group_id, operation, reply, failed))

    def write(self, group_id, operation, reply, failed):
        self._through(group_id, failed, lambda: GroupHost.write(self, group_id, operation, reply, failed))

    def _through(self, group_id, failed, go):
        if group_id in self.loading:
            failed(ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS))
        elif self.held is None:
            go()
        else:
            self.held.append(go)


@pytest.fixture
def host():
    return Host()


def ask(host, request, version):
    connection = HostConnection("admin")
    host.send(connection, request, version)
    host.advance_ms(0)
    return connection.answers.popleft()[1] if connection.answers else connection


def commit(host, group_id):
    partition = m.OffsetCommitRequestOffsetCommitRequestPartition(
        partition_index=0, committed_offset=5, committed_metadata=""
    )
    topic = m.OffsetCommitRequestOffsetCommitRequestTopic(name="six", partitions=[partition])
    ask(host, m.OffsetCommitRequest(group_id=group_id, topics=[topic]), 9)


def join(host, group_id):
    protocol = m.JoinGroupRequestJoinGroupRequestProtocol(name="range", metadata=b"")
    request = m.JoinGroupRequest(
        group_id=group_id,
        session_timeout_ms=10_000,
        rebalance_timeout_ms=10_000,
        protocol_type="consumer",
        protocols=[protocol],
    )
    return ask(host, request, 3)


def described(host, *group_ids, version=6, operations=False):
    request = m.DescribeGroupsRequest(groups=list(group_ids))
    request.include_authorized_operations = operations
    return ask(host, request, version).groups


def test_describe_groups_returns_load_in_progress_only_for_groups_that_are_loading(host):
    commit(host, "known")
    host.loading.add("loading")
    found = described(host, "loading", "known", "unknown")
    assert [group.group_id for group in found] == ["loading", "known", "unknown"]
    assert [group.error_code for group in found] == [
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.NONE,
        ErrorCode.GROUP_ID_NOT_FOUND,
    ]


def test_a_duplicate_group_id_is_described_twice(host):
    commit(host, "known")
    names = ["known", "unknown", "known"]
    assert [group.group_id for group in described(host, *names)] == names
    request = m.ConsumerGroupDescribeRequest(group_ids=["a", "b", "a"])
    assert [group.group_id for group in ask(host, request, 1).groups] == ["a", "b", "a"]


def test_descriptions_beyond_the_response_size_limit_get_invalid_request(host, monkeypatch):
    commit(host, "known")
    monkeypatch.setattr("barnabas.base.limits.RESPONSE_BYTES_MAX", 200)
    found = described(host, *["known"] * 100, "unknown")
    codes = [group.error_code for group in found]
    assert codes[0] == 0
    assert 2 < codes.count(0) < 10
    assert codes.count(ErrorCode.INVALID_REQUEST) == 101 - codes.count(0)
    assert len(described(host, "known", "unknown")) == 2
    request = m.ConsumerGroupDescribeRequest(group_ids=["a"] * 100)
    codes = [group.error_code for group in ask(host, request, 1).groups]
    assert ErrorCode.INVALID_REQUEST in codes
    assert codes[0] == ErrorCode.GROUP_ID_NOT_FOUND


def test_descriptions_are_sent_together_in_request_order(host):
    for name in "abc":
        commit(host, name)
    host.held = []
    connection = HostConnection("admin")
    host.send(connection, m.DescribeGroupsRequest(groups=["c", "a", "b"]), 6)
    later = list(reversed(host.held))
    for go in later[:-1]:
        go()
    assert not connection.answers
    later[-1]()
    ((_, answer),) = connection.answers
    assert [group.group_id for group in answer.groups] == ["c", "a", "b"]


@pytest.mark.parametrize("version", [3, 5, 6])
def test_authorized_operations_are_returned_on_request(host, version):
    commit(host, "g")
    assert described(host, "g", version=version, operations=True)[0].authorized_operations == OPERATIONS
    assert described(host, "g", version=version)[0].authorized_operations == -(2**31)


def test_a_missing_group_is_described_as_dead_with_group_id_not_found_from_version_6(host):
    (old,) = described(host, "nobody", version=5)
    assert (old.error_code, old.group_state) == (ErrorCode.NONE, "Dead")
    (new,) = described(host, "nobody")
    assert (new.error_code, new.group_state) == (ErrorCode.GROUP_ID_NOT_FOUND, "Dead")


def test_list_groups_filters_by_state_and_type_case_insensitively(host):
    commit(host, "offsets")
    join(host, "members")

    def names(states=(), types=()):
        request = m.ListGroupsRequest(states_filter=list(states), types_filter=list(types))
        return [group.group_id for group in ask(host, request, 5).groups]

    assert names() == ["offsets", "members"]
    assert names(["empty"]) == ["offsets"]
    assert names(["COMPLETINGREBALANCE", "nonsense"]) == ["members"]
    assert names([], ["Classic"]) == ["offsets", "members"]
    assert names([], ["consumer"]) == []
    assert names(["Empty"], ["classic"]) == ["offsets"]


def test_list_groups_pauses_within_a_shard_and_leaves_out_a_group_deleted_meanwhile(host):
    for name in ("a", "b", "c"):
        commit(host, name)
    (shard,) = host.active_shards()
    steps = list_groups(shard, (), ())
    next(steps)
    assert not ask(host, m.DeleteGroupsRequest(groups_names=["b"]), 2).results[0].error_code
    commit(host, "d")

    def rest():
        yield [group.group_id for group in (yield from steps)]

    assert list(rest())[-1] == ["a", "c"]


def test_list_groups_fails_while_a_shard_is_loading(host):
    commit(host, "g")
    host.is_loading = True
    answer = ask(host, m.ListGroupsRequest(), 5)
    assert (answer.error_code, answer.groups) == (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, [])


def test_a_broker_without_groups_lists_none(host):
    host.dispatcher.services.made_groups = None
    answer = ask(host, m.ListGroupsRequest(), 5)
    assert (answer.error_code, answer.groups) == (ErrorCode.NONE, [])


def test_delete_groups_returns_a_result_per_group_and_deletes_only_the_empty_one(host):
    commit(host, "empty")
    join(host, "members")
    host.loading.add("loading")
    request = m.DeleteGroupsRequest(groups_names=["empty", "members", "nobody", "loading", "empty"])
    results = ask(host, request, 2).results
    assert [(one.group_id, ErrorCode(one.error_code).name) for one in results] == [
        ("empty", "NONE"),
        ("members", "NON_EMPTY_GROUP"),
        ("nobody", "GROUP_ID_NOT_FOUND"),
        ("loading", "COORDINATOR_LOAD_IN_PROGRESS"),
    ]
    assert "empty" not in host.shard.groups
    assert "empty" not in host.shard.offsets.committed.by_group
    host.restart(compacted=True)
    assert list(host.shard.groups) == ["members"]


def test_a_deletion_that_cannot_be_written_deletes_nothing(host):
    commit(host, "g")
    host.append_error = ErrorCode.COORDINATOR_NOT_AVAILABLE
    (result,) = ask(host, m.DeleteGroupsRequest(groups_names=["g"]), 2).results
    assert result.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert "g" in host.shard.groups
    assert "g" in host.shard.offsets.committed.by_group


def test_empty_requests_get_empty_responses(host):
    assert described(host) == []
    assert ask(host, m.DeleteGroupsRequest(groups_names=[]), 2).results == []
