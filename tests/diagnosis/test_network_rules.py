"""Which late responses are the network's fault."""

from dataclasses import replace

import pytest

from barnabas.net.transfer import Transfer
from barnabas.operations.diagnosis.verdict import diagnose
from barnabas.system.tcp_state import TcpState
from tests.diagnosis.constructed import AT_END, READ_ALL, ago, evidence, member

TCP = TcpState(
    unacknowledged_bytes=90_000,
    packets_in_flight=9,
    timeouts=0,
    sent_ago_ms=0,
    acknowledged_ago_ms=0,
    round_trip_us=50_000,
    retransmissions=2,
)
SLOW = Transfer(
    client_id="app",
    size_bytes=50_000_000,
    delivered_bytes=2_500_000,
    began_ms=ago(20),
    age_ms=20_000,
    moving_ms=20_000,
    tcp=TCP,
)
SILENT = replace(SLOW, tcp=replace(TCP, timeouts=6))
NOT_READ = replace(SLOW, moving_ms=100, tcp=replace(TCP, packets_in_flight=0))
WAITING = replace(AT_END, first_offset=20, offset=20, last_ms=ago(20), has_records=True, transfer=SLOW)
JUST_BEGUN = replace(WAITING, last_ms=ago(1), transfer=replace(SLOW, began_ms=ago(1), age_ms=1000))

CASES = {
    "slow": ([WAITING], "network", "1.0 Mbit/s. The round trip is 50.0 ms, and the connection has had 2 ret"),
    "Java": ([replace(WAITING, software="apache-kafka-java")], "network", "receive.buffer.bytes"),
    "without TCP_INFO": ([replace(WAITING, transfer=replace(SLOW, tcp=None))], "network", "too slow"),
    "has just asked again": ([replace(WAITING, is_open=False), JUST_BEGUN], "network", "connection closed"),
    "silent": ([replace(WAITING, transfer=SILENT)], "network", "does not acknowledge"),
    "silent after a response without records": (
        [replace(READ_ALL, unanswered_retransmissions=9)],
        "network",
        "has not acknowledged 9 retransmissions",
    ),
    "a namesake is silent": (
        [READ_ALL, replace(READ_ALL, unanswered_retransmissions=9)],
        "stalled",
        "is blocked",
    ),
    "does not read": ([replace(WAITING, transfer=NOT_READ)], "not_fetching", "does not read"),
    "blocked, and reads ahead slowly": (
        [replace(READ_ALL, offset=40, transfer=SLOW)],
        "stalled",
        "fits: network",
    ),
    "a namesake is slow": ([READ_ALL, WAITING], "stalled", "client.id"),
}


@pytest.mark.parametrize(("readers", "cause", "text"), CASES.values(), ids=CASES)
def test_the_cause_of_a_late_response(readers, cause, text):
    diagnosis = diagnose(evidence(readers=readers))
    assert [finding.cause for finding in diagnosis.findings] == [cause]
    assert text in "\n".join(diagnosis.lines())


def test_a_host_that_falls_silent_is_not_judged_by_an_earlier_connection_for_another_partition():
    abandoned = replace(WAITING, is_open=False, last_ms=ago(40), transfer=replace(SLOW, began_ms=ago(40)))
    made = evidence([member(partitions=(("t", 0), ("t", 1)))], readers=[abandoned])
    silent = replace(WAITING, transfer=SILENT)
    made.partitions["t", 1] = replace(made.partitions["t", 0], partition=1, readers=[silent])
    (finding,) = diagnose(made).findings
    assert "does not acknowledge" in finding.summary
