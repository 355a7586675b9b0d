"""A Kafka Streams application for tests, against one shard without a broker."""

from barnabas.config.streams_group import StreamsGroupConfig
from barnabas.coordinator.model.config import GroupConfig
from barnabas.protocol import messages as m
from harness.streams import StreamsMember, describe, round_is_quiet, subtopology, topology
from tests.support.group_host import GroupHost, HostConnection

TABLE = topology(subtopology("0", ["in"], changelogs=["log"]))


class Application:
    def __init__(self, **config):
        config = {"initial_rebalance_delay_ms": 0, "assignment_interval_ms": 0} | config
        streams = StreamsGroupConfig(**config)
        self.host = GroupHost(
            {"in": 4, "log": 4}, GroupConfig(group_initial_rebalance_delay_ms=0, streams=streams)
        )

    def ask(self, request, version):
        connection = HostConnection("c")
        self.host.send(connection, request, version)
        self.host.advance_ms(0)
        return connection.answers.pop()[1]

    def join(self, name, graph=TABLE, **fields):
        member = StreamsMember("app", name, graph, **fields)
        member.first = member.beat(self.ask)
        return member

    def settle(self, *members):
        assert any(round_is_quiet(self.ask, members) for _ in range(10))

    def commit(self, member, epoch, partition, topic="in", version=9):
        one = m.OffsetCommitRequestOffsetCommitRequestPartition(partition_index=partition, committed_offset=7)
        request = m.OffsetCommitRequest(
            group_id="app",
            member_id=member,
            generation_id_or_member_epoch=epoch,
            topics=[m.OffsetCommitRequestOffsetCommitRequestTopic(name=topic, partitions=[one])],
        )
        return self.ask(request, version).topics[0].partitions[0].error_code

    def described(self, **fields):
        return describe(self.ask, "app", **fields)


def offsets(*numbers, name="0"):
    return [
        m.StreamsGroupHeartbeatRequestTaskOffset(subtopology_id=name, partition=n, offset=9) for n in numbers
    ]
