"""The C code reads and writes some messages by hand, so a change of the catalogue must be made there too."""

import pytest

from barnabas.protocol import schema

IN_C = {
    "FetchRequest": ("fetch_request.c", 18, """
        ReplicaId ReplicaState(ReplicaId ReplicaEpoch) MaxWaitMs MinBytes MaxBytes IsolationLevel SessionId
        SessionEpoch Topics(Topic TopicId Partitions(Partition CurrentLeaderEpoch FetchOffset LastFetchedEpoch
        LogStartOffset PartitionMaxBytes)) ForgottenTopicsData(Topic TopicId Partitions) RackId
    """),
    "FetchResponse": ("fetch_response.c and responses.c", 18, """
        ThrottleTimeMs ErrorCode SessionId Responses(Topic TopicId Partitions(PartitionIndex ErrorCode
        HighWatermark LastStableOffset LogStartOffset AbortedTransactions(ProducerId FirstOffset)
        PreferredReadReplica Records))
    """),
    "ListOffsetsResponse": ("offsets.c", 11, """
        ThrottleTimeMs Topics(Name Partitions(PartitionIndex ErrorCode Timestamp Offset LeaderEpoch))
    """),
    "OffsetCommitKey": ("commits.c and steady_commits.c", 0, "group topic partition"),
    "OffsetCommitRequest": ("steady_commits.c", 10, """
        GroupId GenerationIdOrMemberEpoch MemberId GroupInstanceId RetentionTimeMs Topics(Name TopicId
        Partitions(PartitionIndex CommittedOffset CommittedLeaderEpoch CommittedMetadata))
    """),
    "OffsetCommitResponse": ("steady_commits.c", 10, """
        ThrottleTimeMs Topics(Name TopicId Partitions(PartitionIndex ErrorCode))
    """),
    "OffsetCommitValue": ("commits.c and steady_commits.c", 4, """
        offset leaderEpoch metadata commitTimestamp topicId
    """),
    "ProduceRequest": ("produce.c", 13, """
        TransactionalId Acks TimeoutMs TopicData(Name TopicId PartitionData(Index Records))
    """),
    "ProduceResponse": ("produce.c and responses.c", 13, """
        Responses(Name TopicId PartitionResponses(Index ErrorCode BaseOffset LogAppendTimeMs LogStartOffset
        RecordErrors(BatchIndex BatchIndexErrorMessage) ErrorMessage)) ThrottleTimeMs
    """),
}  # fmt: skip
"""Message -> its C files, the last version that they know, and the fields that they read or write."""

LEFT_TO_PYTHON = {
    "FetchRequest": {"ClusterId", "ReplicaDirectoryId", "HighWatermark"},
    "FetchResponse": {"DivergingEpoch", "CurrentLeader", "SnapshotId", "NodeEndpoints"},
    "OffsetCommitValue": {"expireTimestamp"},
    "ProduceResponse": {"CurrentLeader", "NodeEndpoints"},
}
"""The C code declines a message that has one of these fields, or would need it."""


def outline(struct, omitted):
    return " ".join(
        f"{field.name}({outline(field.struct, omitted)})" if field.struct else field.name
        for field in struct.fields
        if field.name not in omitted
    )


@pytest.mark.parametrize("name", IN_C)
def test_the_c_code_knows_each_field_and_version_of_the_catalogue(name):
    files, last_version, fields = IN_C[name]
    message = schema.load(name)
    found = message.head.versions[-1], outline(message.root, LEFT_TO_PYTHON.get(name, ())).split()
    assert found == (last_version, fields.split()), (
        f"{name} has changed in the catalogue, but the C extension codes it by hand in {files}. Handle the "
        "change there and in IN_C, or decline such messages there and add the field to LEFT_TO_PYTHON."
    )
