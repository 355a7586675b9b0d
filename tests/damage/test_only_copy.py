"""A repair cannot destroy the only copy of a record, which for a tiered topic is in the store."""

import shutil
from contextlib import ExitStack
from random import Random

import pytest

from barnabas.operations.offline.doctor import repair
from barnabas.storage.checkpoints.checkpoint_file import LOG_START_OFFSET_FILE, RECOVERY_POINT_FILE
from barnabas.tiered.store import DirectoryStore, StoreError
from tests.cluster import requests
from tests.damage.campaign.clients import EARLIEST, LATEST, Clients
from tests.damage.campaign.segments import digests, records_in
from tests.damage.campaign.site import PARTITION, TOPIC, Site

LOSSLESS, DROP, TRUNCATE = (("--repair", mode) for mode in ("lossless", "drop-batches", "truncate"))
HIDDEN = "are in the remote tier, but below the log start offset"


class Tiered:
    """A tiered partition, most of whose records are only in the store."""

    def __init__(self, site, *features):
        self.site, self.log, self.messages = site, site.log(1), []
        self.url = "--remote-url", site.store.as_uri()
        self.clients = Clients(site, Random(1), ("tiered", *features))
        site.on_message = lambda _, text: self.messages.append(text)
        self.clients.create(flush_messages="1")
        self.write(40)

    def write(self, batches):
        self.site.settle()
        self.clients.write(batches)
        self.site.run_for(3000)

    def served(self):
        self.site.settle()
        return self.clients.consume(self.clients.leader(), read_committed=False)

    def uploaded(self):
        return sorted(records_in(self.site.store))

    def objects(self):
        return {name: digest for name, digest in digests(self.site.store).items() if "/segments/" in name}

    def doctor(self, *options, node_id=1):
        self.site.stop(node_id)
        return self.site.command("doctor", self.site.data(node_id), "-j", "1", *options)

    def refuses(self, *options):
        self.site.stop(1)
        before = digests(self.site.data(1)), sorted(self.site.data(1).iterdir())
        result = self.doctor(*options)
        assert (digests(self.site.data(1)), sorted(self.site.data(1).iterdir())) == before
        return result.exit_code == 2 and result.stderr

    def copy(self):
        self.site.stop(1)
        return shutil.copytree(self.log, self.site.folder / "copy" / PARTITION)

    def set_log_start(self, offset, node_id=1):
        self.site.stop(node_id)
        (self.site.data(node_id) / LOG_START_OFFSET_FILE).write_text(f"0\n1\n{TOPIC} 0 {offset}\n")

    def purge(self, offset):
        response = self.site.ask(self.clients.leader(), requests.delete_records(TOPIC, offset))
        assert not requests.result(response).error_code

    def has_said(self, text):
        return any(text in one for one in self.messages)


@pytest.fixture
def tiered_of(tmp_path):
    with ExitStack() as stack:
        yield lambda *features, replicas=(1,): Tiered(
            stack.enter_context(Site(0, tmp_path, replicas, has_store=True)), *features
        )


@pytest.fixture
def tiered(tiered_of):
    return tiered_of()


@pytest.fixture
def outage(monkeypatch):
    """Return a function that makes the store fail, until `monkeypatch.undo`."""

    def fail(*_, **__):
        raise StoreError("the store is down")

    return lambda: monkeypatch.setattr(DirectoryStore, "children", fail)


# The store deletes only on proof


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("batches_between", [0, 40])
@pytest.mark.parametrize("too_high", ["at the end", "far past the end", "among the uploads"])
def test_a_broken_doctor_only_hides_records(tiered, monkeypatch, too_high, batches_between):
    uploaded, objects, end = tiered.uploaded(), tiered.objects(), tiered.clients.offset(LATEST)
    start = {"at the end": end, "far past the end": 10**6, "among the uploads": end // 2}[too_high]
    plan_repair = repair.plan_repair

    def broken(*arguments, **keywords):
        if (plan := plan_repair(*arguments, **keywords)) and plan.target.topic == TOPIC:
            plan.log_start = start
        return plan

    tiered.site.stop(1)
    max(tiered.log.glob("*.index")).write_bytes(b"corrupt")
    with monkeypatch.context() as patch:
        patch.setattr(repair, "plan_repair", broken)
        tiered.doctor(*LOSSLESS)
    tiered.write(batches_between)
    later = tiered.served()
    assert tiered.clients.offset(EARLIEST) == start
    assert objects.items() <= tiered.objects().items()
    assert tiered.has_said(HIDDEN)

    assert "hidden-records" in tiered.doctor(*tiered.url).output
    assert tiered.doctor(*LOSSLESS, *tiered.url).exit_code == 0
    assert {*uploaded, *later} <= set(tiered.served())
    tiered.write(40)
    assert {*uploaded, *later} <= set(tiered.served())
    assert tiered.doctor(*tiered.url).exit_code == 0


@pytest.mark.extended
def test_followers_take_no_proof_from_a_log_start_that_a_repair_gave_their_leader(tiered_of):
    tiered = tiered_of(replicas=(1, 2))
    site, records, objects = tiered.site, tiered.served(), tiered.objects()
    start = len(records) // 2
    tiered.set_log_start(start)
    for stopped in (2, 1, 2):  # each leads in turn
        site.settle()
        site.stop(stopped)
        site.run_for(3000)
        assert tiered.clients.offset(EARLIEST) == start, tiered.clients.leader()
    assert objects.items() <= tiered.objects().items()
    site.stop_all()
    assert [tiered.doctor(*LOSSLESS, *tiered.url, node_id=one).exit_code for one in (1, 2)] == [0, 0]
    assert tiered.served() == records


@pytest.mark.extended
@pytest.mark.parametrize("way", ["retention.ms", "retention.bytes", "purge", "tiering is turned off"])
def test_hidden_objects_are_deleted_on_proof(tiered, way):
    tiered.set_log_start(end := tiered.clients.offset(LATEST))
    tiered.write(5)
    hidden = set(tiered.uploaded())
    assert min(hidden).offset == 0
    if way == "purge":
        tiered.purge(end)
    elif way.startswith("retention"):
        tiered.clients.configure("local.retention.bytes", 1)
        tiered.clients.configure(way, 1)
    else:
        tiered.clients.configure("remote.log.delete.on.disable", "true")
        tiered.clients.configure("remote.storage.enable", "false")
    tiered.site.run_for(3000)
    assert not [one for one in tiered.uploaded() if one.offset < end - 30]


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("replicas", [(1,), (1, 2, 3)])
def test_a_purge_takes_effect_although_the_leader_dies_before_the_store_has_it(
    tiered_of, outage, monkeypatch, replicas
):
    tiered = tiered_of(replicas=replicas)
    records = tiered.served()
    outage()
    tiered.purge(start := len(records) // 2)
    tiered.site.kill(leader := tiered.clients.leader())
    monkeypatch.undo()
    assert tiered.uploaded()[0].offset == 0
    if len(replicas) == 1:
        assert tiered.doctor(*tiered.url).exit_code == 0
        tiered.site.start(leader)
    tiered.site.run_until(lambda: tiered.uploaded()[0].offset > start - 20)
    assert (tiered.served(), tiered.has_said(HIDDEN)) == (records[start:], False)


@pytest.mark.extended
@pytest.mark.parametrize("end", [Site.kill, Site.stop])
def test_a_follower_keeps_a_purge_that_it_has_confirmed(tiered_of, outage, monkeypatch, end):
    tiered = tiered_of(replicas=(1, 2))
    site, records, leader = tiered.site, tiered.served(), tiered.clients.leader()
    outage()
    tiered.purge(start := len(records) // 2)
    end(site, follower := 3 - leader)
    site.kill(leader)
    monkeypatch.undo()
    assert tiered.doctor(*tiered.url, node_id=follower).exit_code == 0
    site.start(follower)
    site.run_for(15_000)
    site.settle()
    site.run_until(lambda: tiered.uploaded()[0].offset > start - 20)
    assert (tiered.served(), tiered.has_said(HIDDEN)) == (records[start:], False)


@pytest.mark.extended
@pytest.mark.parametrize("has_copy", [False, True])
def test_a_loss_just_after_a_kill_hides_no_upload(tiered, has_copy):
    copy = tiered.copy()
    tiered.write(30)
    uploaded = tiered.uploaded()
    tiered.site.kill(1)
    shutil.rmtree(tiered.log)
    if has_copy:
        shutil.copytree(copy, tiered.log)
    points = (tiered.site.data(1) / RECOVERY_POINT_FILE).read_text()
    assert int(points.partition(f"{TOPIC} 0 ")[2].split()[0]) > uploaded[-1].offset
    assert tiered.doctor().exit_code == 1
    assert tiered.doctor(*DROP, *tiered.url).exit_code == 0
    assert set(uploaded) <= set(tiered.served())


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("batches", range(11, 19))
def test_an_uploaded_transaction_keeps_its_outcome_when_its_marker_is_lost(tiered_of, batches):
    tiered = tiered_of("transactional")
    tiered.write(batches)
    committed = set(tiered.clients.consume(1, read_committed=True)) & set(tiered.uploaded())
    tiered.site.stop(1)
    shutil.rmtree(tiered.log)
    assert tiered.doctor(*DROP, *tiered.url).exit_code == 0
    tiered.site.settle()
    assert set(tiered.clients.consume(1, read_committed=True)) == committed


@pytest.mark.extended
def test_a_purge_stays_in_effect_if_the_partition_is_lost_before_the_store_has_it(
    tiered, outage, monkeypatch
):
    uploaded = tiered.uploaded()
    outage()
    tiered.purge(start := len(uploaded) // 2)
    tiered.site.kill(1)
    monkeypatch.undo()
    shutil.rmtree(tiered.log)
    assert tiered.doctor(*DROP, *tiered.url).exit_code == 0
    assert tiered.served() == uploaded[start:]


@pytest.mark.extended
@pytest.mark.parametrize("content", [b"", b"0\n1\nx\n", b"0\n1\n! 0 5\n", b"\xff" * 50])
def test_a_corrupt_file_of_purges_deletes_nothing(tiered, content):
    records, objects = tiered.served(), tiered.objects()
    tiered.site.stop(1)
    (tiered.site.data(1) / "tiered-purges-checkpoint").write_bytes(content)
    assert (tiered.served(), tiered.objects()) == (records, objects)


def spoil(path, content):
    path.unlink() if content is None else path.write_bytes(content)


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("content", [None, b"", b"0\n1\nx\n"])
@pytest.mark.parametrize("then", ["nothing", "the partition is lost", "the broker replaces the file"])
def test_no_repair_undoes_a_purge_whose_record_is_lost(tiered, outage, monkeypatch, content, then):
    uploaded, path = tiered.uploaded(), tiered.site.data(1) / "tiered-purges-checkpoint"
    outage()
    tiered.purge(start := len(uploaded) // 2)
    tiered.site.kill(1)
    spoil(path, content)
    if then == "the partition is lost":
        shutil.rmtree(tiered.log)
    elif then == "the broker replaces the file":
        tiered.site.settle()
        tiered.purge(1)
        tiered.site.kill(1)
        assert path.read_bytes() != content
    monkeypatch.undo()
    result = tiered.doctor(*DROP, *tiered.url)
    assert tiered.served()[0] == uploaded[start]
    assert (result.exit_code, "repeat the purge" in " ".join(result.output.split())) == (1, True)

    tiered.purge(start)
    assert tiered.doctor(*LOSSLESS, *tiered.url).exit_code == 0
    assert tiered.served()[0] == uploaded[start]


@pytest.mark.parametrize("content", [None, b""])
def test_records_that_nobody_purged_return_once_the_operator_says_so(tiered, content):
    records, path = tiered.served(), tiered.site.data(1) / "tiered-purges-checkpoint"
    tiered.site.stop(1)
    spoil(path, content)
    max(tiered.log.glob("*.index")).write_bytes(b"corrupt")
    assert tiered.doctor(*LOSSLESS, *tiered.url).exit_code == 0
    tiered.set_log_start(len(records) // 2)
    assert tiered.doctor(*LOSSLESS, *tiered.url).exit_code == 1
    assert tiered.doctor(*LOSSLESS, *tiered.url, "--not-purged").exit_code == 0
    assert tiered.served() == records


def test_a_directory_that_never_had_the_file_of_purges_gets_one_without_an_alarm(tiered):
    records, path = tiered.served(), tiered.site.data(1) / "tiered-purges-checkpoint"
    tiered.site.stop(1)
    path.unlink()
    assert tiered.served() == records
    assert not tiered.has_said(path.name)
    tiered.set_log_start(len(records) // 2)
    assert tiered.doctor(*LOSSLESS, *tiered.url).exit_code == 0
    assert tiered.served() == records


def test_a_purge_outlasts_a_checkpoint_that_omits_the_log_start_as_apache_kafka_does(
    tiered, outage, monkeypatch
):
    uploaded = tiered.uploaded()
    outage()
    tiered.purge(start := len(uploaded) // 2)
    tiered.site.kill(1)
    monkeypatch.undo()
    (tiered.site.data(1) / LOG_START_OFFSET_FILE).write_text("0\n0\n")
    assert tiered.served()[0] == uploaded[start]
    tiered.site.run_for(3000)
    assert tiered.uploaded()[0] != uploaded[0]


# One path gives records up


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("has_stale_checkpoints", [False, True])
@pytest.mark.parametrize("lost", ["directory", "files"])
def test_the_uploads_of_a_lost_partition_are_served_again(tiered_of, lost, has_stale_checkpoints):
    tiered = tiered_of("transactional")
    uploaded, objects, end = tiered.uploaded(), tiered.objects(), tiered.clients.offset(LATEST)
    committed = set(tiered.clients.consume(1, read_committed=True))
    tiered.site.stop(1)
    shutil.rmtree(tiered.log)
    if lost == "files":
        tiered.log.mkdir()
    if has_stale_checkpoints:
        for name in (RECOVERY_POINT_FILE, "replication-offset-checkpoint"):
            path = tiered.site.data(1) / name
            path.write_text(path.read_text().replace(f"{TOPIC} 0 {end}", f"{TOPIC} 0 5"))
        end = uploaded[-1].offset + 1
    for mode in (DROP, TRUNCATE):
        assert "repeat this command with --remote-url" in tiered.refuses(*mode)
    assert tiered.doctor(*LOSSLESS).exit_code == 1
    assert tiered.log.exists() == (lost == "files")
    tiered.doctor(*LOSSLESS, *tiered.url)
    assert tiered.doctor(*DROP, *tiered.url).exit_code == 0
    assert tiered.served() == uploaded
    assert set(tiered.clients.consume(1, read_committed=True)) <= committed
    assert tiered.clients.produce()[0].offset >= end
    tiered.write(30)
    assert set(uploaded) < set(tiered.served())
    assert objects.items() <= tiered.objects().items()


@pytest.mark.extended
def test_truncating_a_lost_partition_keeps_its_uploads(tiered):
    uploaded = tiered.uploaded()
    tiered.site.stop(1)
    shutil.rmtree(tiered.log)
    assert tiered.doctor(*TRUNCATE, *tiered.url).exit_code == 0
    assert tiered.served() == uploaded
    assert tiered.clients.produce()[0].offset == len(uploaded)


@pytest.mark.extended
def test_a_copy_and_the_store_together_replace_a_lost_directory(tiered):
    records, copy = tiered.served(), tiered.copy()
    shutil.rmtree(tiered.log)
    assert tiered.doctor(*LOSSLESS, "--copy-from", copy, *tiered.url).exit_code == 0
    assert tiered.served() == records


@pytest.mark.extended
def test_uploads_that_were_given_up_by_their_offsets_can_be_served_again(tiered):
    uploaded = tiered.uploaded()
    tiered.site.stop(1)
    shutil.rmtree(tiered.log)
    assert tiered.doctor(*tiered.refuses(*DROP).split()[-6:]).exit_code == 0
    assert tiered.served() == []
    assert tiered.doctor(*LOSSLESS, *tiered.url).exit_code == 0
    assert tiered.served() == uploaded


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("has_new_epoch", [True, False])
@pytest.mark.parametrize("way", ["--restore", "by hand"])
def test_an_older_copy_hides_no_upload(tiered, way, has_new_epoch):
    copy = tiered.copy()
    tiered.write(20)
    if has_new_epoch:
        tiered.site.kill(1)
    tiered.write(40)
    uploaded, end = tiered.uploaded(), tiered.clients.offset(LATEST)
    options = ("--restore", copy)
    if way == "by hand":
        tiered.site.stop(1)
        shutil.rmtree(tiered.log)
        shutil.copytree(copy, tiered.log)
        options = LOSSLESS
    assert "repeat this command with --remote-url" in tiered.refuses(*options)
    assert tiered.doctor(*options, *tiered.url).exit_code == (1 if way == "by hand" else 0)
    assert tiered.doctor(*tiered.url).exit_code == 0
    assert tiered.served() == uploaded
    assert tiered.clients.produce()[0].offset == end
    tiered.write(30)
    assert set(uploaded) < set(tiered.served())


@pytest.mark.extended
def test_a_restore_that_would_download_too_much_changes_nothing_and_its_advice_works(tiered, monkeypatch):
    copy = tiered.copy()
    tiered.write(60)
    uploaded = tiered.uploaded()
    monkeypatch.setattr("barnabas.operations.offline.doctor.sources.SEGMENT_BYTES_MAX", 2000)
    assert "Move its directory away" in tiered.refuses("--restore", copy, *tiered.url)
    tiered.log.rename(tiered.site.folder / "away")
    assert tiered.doctor(*DROP, *tiered.url).exit_code == 0
    assert tiered.served() == uploaded


@pytest.mark.extended
def test_a_killed_replica_of_a_topic_that_was_tiered_once_is_sound(tiered_of):
    tiered = tiered_of(replicas=(1, 2))
    tiered.clients.configure("remote.log.delete.on.disable", "true")
    tiered.clients.configure("remote.storage.enable", "false")
    tiered.site.run_until(lambda: not tiered.uploaded())
    tiered.site.stop_all()
    tiered.site.settle()
    tiered.clients.configure("retention.bytes", 1000)
    tiered.write(40)
    tiered.site.kill(2)
    result = tiered.doctor(*tiered.url, node_id=2)
    assert result.exit_code == 0, result.output
