"""The quorum-state file: both data versions, and corrupt content."""

from __future__ import annotations

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from barnabas.metadata.quorum_state import (
    FILE_NAME,
    QuorumState,
    read_quorum_state,
    write_quorum_state,
)
from barnabas.metadata.records import MetadataError
from harness.sim.disk import MemoryDisk

PIECES = st.sampled_from(
    ["{", "}", "[", "]", ",", ":", '"', "\\", " ", "-", "0", "1", "12", "007", "1.5", "1e3", "null", "true",
     '"a"', '"data_version"', '"\u00e9"', "\n", '"a":1', '{"a":1}', '"b":"c"'])  # fmt: skip


def test_quorum_state_versions_0_and_1_round_trip() -> None:
    disk = MemoryDisk()
    disk.make_dirs("/d")
    for version, voters in ((0, (1,)), (1, ())):
        state = QuorumState(leader_id=1, leader_epoch=7, data_version=version, voters=voters)
        write_quorum_state(disk, "/d", state, [1])
        assert read_quorum_state(disk, "/d") == state


@given(st.lists(PIECES, max_size=12).map("".join))
@example("")
@example("{")
@example("[]")
@example("1")
@example("[" * 100_000)
@example('{"data_version":1,"leaderId":Infinity}')
@example('{"leaderId":1}')
@example('{"data_version":7}')
@example('{"data_version":"x"}')
def test_a_corrupt_file_is_an_error(text: str) -> None:
    disk = MemoryDisk()
    disk.make_dirs("/d")
    disk.open(f"/d/{FILE_NAME}", create=True).write_at(0, [text.encode()])
    with pytest.raises(MetadataError, match="quorum-state"):
        read_quorum_state(disk, "/d")
