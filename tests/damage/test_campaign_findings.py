"""One short case of each fault that test_operator_campaign.py has found."""

import shutil
from contextlib import ExitStack
from random import Random

import pytest

from tests.damage.campaign.accidents import move_back
from tests.damage.campaign.clients import Clients
from tests.damage.campaign.site import PARTITION, Site


class Scene:
    """A partition with several segments, whose broker 1 is stopped or killed, and a copy of that replica."""

    def __init__(self, site, features, *, is_killed, **configs):
        self.site, self.log, self.copy = site, site.log(1), site.folder / PARTITION
        self.clients = clients = Clients(site, Random(1), features)
        self.messages = []
        site.on_message = lambda _, text: self.messages.append(text)
        clients.create(flush_messages="1", **configs)
        clients.write(45)
        site.run_for(3000)
        self.records = self.served()
        site.kill(1) if is_killed else site.stop(1)
        shutil.copytree(self.log, self.copy)
        self.segments = sorted(self.log.glob("*.log"))

    def served(self):
        self.site.settle()
        return self.clients.consume(1, read_committed=True)

    def doctor(self, *options):
        self.site.stop(1)
        return self.site.command("doctor", self.site.data(1), "-j", "1", *options)

    def move_away(self, *segments):
        """Move segments with their other files out of the log, and return their folder."""
        (away := self.site.folder / "away").mkdir(exist_ok=True)
        for path in [path for one in segments for path in self.log.glob(f"{one.stem}.*")]:
            path.rename(away / path.name)
        return away


@pytest.fixture
def scene_of(tmp_path):
    with ExitStack() as stack:

        def make(*features, replicas=(1,), is_killed=False, **configs):
            site = stack.enter_context(Site(0, tmp_path, replicas, has_store="tiered" in features))
            return Scene(site, features, is_killed=is_killed, **configs)

        yield make


def test_a_copy_brings_back_first_segments_that_were_lost_at_two_times(scene_of):
    scene = scene_of()
    scene.move_away(scene.segments[0])
    scene.served()
    scene.site.stop(1)
    scene.segments[1].unlink()
    assert scene.doctor("--repair", "lossless", "--copy-from", scene.copy).exit_code == 0
    assert scene.served() == scene.records


def test_first_segments_come_back_although_a_kill_left_no_leader_epochs(scene_of):
    scene = scene_of(is_killed=True)
    (scene.log / "leader-epoch-checkpoint").unlink(missing_ok=True)
    away = scene.move_away(*scene.segments[:2])
    assert scene.served() != scene.records
    scene.site.stop(1)
    move_back(scene.log, away)
    assert scene.served() == scene.records


def test_a_compacted_segment_that_is_gone_with_its_indexes_is_reported_and_taken(scene_of):
    scene = scene_of("compacted", min_compaction_lag_ms="1000000")
    scene.move_away(scene.segments[1])
    assert scene.served() != scene.records
    assert [text for text in scene.messages if "are gone" in text]
    assert "gone-segment" in scene.doctor().output
    assert scene.doctor("--repair", "lossless", "--copy-from", scene.copy).exit_code == 0
    assert scene.served() == scene.records
    assert "gone-segment" not in scene.doctor().output


def test_a_rebuild_by_doctor_does_not_hide_a_replicas_gone_segment_from_its_broker(scene_of):
    scene = scene_of(replicas=(1, 2))
    scene.move_away(scene.segments[1])
    scene.segments[0].with_suffix(".index").unlink()
    assert scene.doctor("--repair", "lossless").exit_code == 0
    assert scene.served() == scene.records
