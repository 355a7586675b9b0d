"""A repair needs room for its range above the threshold for a full disk, and no share of the volume."""

import pytest

from tests.damage.replicas import corrupt, damaged, filled, remove_segment, scrub, wait_until_healed

TOTAL_BYTES, FULL_BYTES = 1 << 40, 8 << 20


@pytest.mark.parametrize("fault", ["first segment", "middle segment", "bytes"])
def test_r26_a_repair_waits_only_for_the_room_that_it_needs(fault):
    with filled() as stage:
        stage.disks[2].space = lambda _: (TOTAL_BYTES, FULL_BYTES + 10)
        if fault == "bytes":
            corrupt(stage, 2, 12), scrub(stage, 2)
        else:
            stage.stop(2), remove_segment(stage, 2, 0 if fault == "first segment" else 10), stage.start(2)
        stage.run_for(1000)
        assert damaged(stage, 2)
        stage.disks[2].space = lambda _: (TOTAL_BYTES, FULL_BYTES + 1000)
        wait_until_healed(stage)


def test_segments_do_not_take_the_room_of_the_reserve_that_a_full_directory_has_given_up(caplog):
    with filled() as stage:
        directory = stage.replica(2).log.directory
        directory.is_full = True
        remove_segment(stage, 2, 10), scrub(stage, 2), stage.run_for(1000)
        assert "free some disk space" in caplog.text
        directory.is_full = False
        wait_until_healed(stage)
