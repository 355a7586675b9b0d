"""Short cases of the faults that test_operator_campaign.py has found."""

import shutil
from contextlib import ExitStack
from random import Random

import pytest

from barnabas.storage.notes.synced_note import SYNCED_FILE
from tests.cluster import requests
from tests.damage.campaign.accidents import move_back
from tests.damage.campaign.clients import Clients
from tests.damage.campaign.segments import records_in
from tests.damage.campaign.site import PARTITION, TOPIC, Site

pytestmark = pytest.mark.extended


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


@pytest.mark.parametrize("with_doctor", [False, True])
def test_a_replica_that_was_never_flushed_fetches_its_first_segments_again(scene_of, with_doctor):
    scene = scene_of(replicas=(1, 2), is_killed=True)
    for name in ("leader-epoch-checkpoint", SYNCED_FILE):
        (scene.log / name).unlink(missing_ok=True)
    if with_doctor:
        scene.segments[0].unlink()
        scene.doctor("--repair", "lossless")
    else:
        scene.move_away(scene.segments[0])
    assert scene.served() == scene.records


def _with_store(scene):
    return "--remote-url", scene.site.store.as_uri()


@pytest.mark.parametrize("lost", [slice(1, 2), slice(None)], ids=["a middle segment", "all segments"])
def test_doctor_takes_from_the_remote_tier_what_it_would_drop(scene_of, lost):
    scene = scene_of("tiered", "transactional")
    uploaded = [one for one in scene.records if one.offset < int(scene.segments[-1].stem)]
    scene.move_away(*scene.segments[lost])
    refusal = scene.doctor("--repair", "drop-batches")
    assert (refusal.exit_code, "--remote-url" in refusal.stderr) == (2, True)
    assert scene.doctor("--repair", "drop-batches", *_with_store(scene)).exit_code == 0
    scene.served()
    assert set(uploaded) <= set(scene.clients.consume(1, read_committed=False))
    assert scene.clients.produce()[0].offset > scene.records[-1].offset


def test_doctor_drops_nothing_from_a_tiered_log_with_the_url_of_another_store(scene_of, tmp_path):
    scene = scene_of("tiered")
    scene.move_away(scene.segments[1])
    (empty := tmp_path / "empty").mkdir()
    refusal = scene.doctor("--repair", "drop-batches", "--remote-url", empty.as_uri())
    assert (refusal.exit_code, "check the URL" in refusal.stderr) == (2, True)
    assert scene.doctor("--repair", "drop-batches", *refusal.stderr.split()[-4:]).exit_code == 0


@pytest.mark.parametrize("mode", ["lossless", "drop-batches", "truncate"])
def test_offsets_that_are_in_neither_tier_can_be_repaired(scene_of, mode):
    scene = scene_of("tiered")
    scene.served()
    scene.clients.configure("remote.copy.lag.ms", 10**7)
    scene.clients.write(30)
    records = scene.served()
    scene.site.stop(1)
    shutil.copytree(scene.log, scene.copy, dirs_exist_ok=True)
    scene.move_away(*sorted(scene.log.glob("*.log"))[:-2])
    intact = records_in(scene.log) | records_in(scene.site.store)
    assert "in neither tier" in scene.doctor(*_with_store(scene)).output
    copy = ("--copy-from", scene.copy) if mode == "lossless" else ()
    assert scene.doctor("--repair", mode, *copy, *_with_store(scene)).exit_code == 0
    assert scene.served() == [one for one in records if copy or one in intact]


def test_a_gap_after_segments_that_return_to_a_tiered_log_is_noticed(scene_of):
    scene = scene_of("tiered")
    scene.segments[1].unlink()
    away = scene.move_away(scene.segments[0])
    scene.served()
    scene.site.stop(1)
    move_back(scene.log, away)
    assert scene.doctor().exit_code == 1
    assert scene.doctor("--repair", "lossless", *_with_store(scene)).exit_code == 0
    assert scene.served() == scene.records


def test_remote_segments_are_served_if_a_kill_lost_the_start_of_their_leader_epoch(scene_of):
    scene = scene_of("tiered", is_killed=True)
    outdated = (scene.log / "leader-epoch-checkpoint").read_bytes()
    scene.served()
    scene.clients.write(45)
    records = scene.served()
    scene.site.kill(1)
    (scene.log / "leader-epoch-checkpoint").write_bytes(outdated)
    assert "in neither tier" not in scene.doctor(*_with_store(scene)).output
    assert scene.served() == records


@pytest.mark.parametrize("features", [(), ("tiered",)])
def test_a_purge_past_the_recovery_point_outlasts_the_loss_of_all_files(scene_of, features):
    scene = scene_of(*features)
    scene.site.settle()
    scene.clients.write(2)
    end = scene.served()[-1].offset + 1
    scene.site.ask(1, requests.delete_records(TOPIC, end))
    scene.site.kill(1)
    shutil.rmtree(scene.log)
    scene.log.mkdir()
    url = ("--remote-url", scene.site.store.as_uri()) if features else ()
    scene.doctor("--repair", "lossless")
    assert scene.doctor("--repair", "drop-batches", "--copy-from", scene.copy, *url).exit_code == 0
    assert scene.served() == []
    assert scene.clients.produce()[0].offset == end


def test_a_copy_that_has_only_deleted_records_is_not_said_to_be_taken(scene_of):
    scene = scene_of()
    scene.site.settle()
    scene.clients.write(10)
    scene.site.ask(1, requests.delete_records(TOPIC, scene.records[-1].offset + 2))
    scene.site.stop(1)
    shutil.rmtree(scene.log)
    result = scene.doctor("--repair", "drop-batches", "--copy-from", scene.copy)
    assert (result.exit_code, "taken from the copy" in result.output) == (0, False)
