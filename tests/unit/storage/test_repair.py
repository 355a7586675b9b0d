"""The repair of one log from its own bytes and from other copies, with faults in those and in the repair."""

import errno
from itertools import pairwise
from random import Random

import pytest

from barnabas.base.errors import ApiError
from barnabas.base.errors import ErrorCode as E
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.lost_offsets import empty_batch
from barnabas.protocol.record_batch import HEADER_BYTES, iter_batches
from barnabas.storage.repair.replacement import fetch_sound, segments_in
from barnabas.storage.repair.survey import Survey
from barnabas.storage.verifier import Verifier, reader_of
from barnabas.timing.steps import StepRunner, in_thread
from harness.batches import build_batch
from tests.support.log_manager_setup import LogManagerHarness
from tests.support.repair_setup import PATH, content, repair
from tests.support.storage_setup import FIRST_TIMESTAMP, batch


def filled(chance=None, batches=30, first_epoch=0, **config):
    machine = LogManagerHarness(segment_bytes=1500, index_interval_bytes=150, **config)
    manager = machine.start()
    log, chance = machine.log(manager), chance or Random(0)
    for number in range(batches):
        records = batch(
            chance.randint(1, 3), value_bytes=chance.randrange(40), timestamp=FIRST_TIMESTAMP + number
        )
        log.append([records], leader_epoch=first_epoch + number // 12)
    log.flush()
    return machine, manager, log


def flip(machine, chance):
    file = machine.disk.open(chance.choice(segments_in(machine.disk, PATH)))
    at = chance.randrange(file.size())
    file.write_at(at, [bytes([file.read_at(at, 1)[0] ^ 1 << chance.randrange(8)])])
    return at


def overwrite(machine, chance):
    file = machine.disk.open(chance.choice(segments_in(machine.disk, PATH)))
    at = chance.randrange(file.size())
    size = min(chance.choice([2, 30, 400, 2000]), file.size() - at)
    file.write_at(at, [chance.choice([bytes(size), chance.randbytes(size)])])
    file.sync()


def without_epochs(content):
    return [(header[:2], header[3:]) for _, header, _ in Verifier(reader_of(content), len(content)).batches()]


@pytest.mark.repeats(cases=37)
@pytest.mark.quick(cases=12)
@pytest.mark.parametrize("is_open", [True, False], ids=["running", "at startup"])
@pytest.mark.parametrize("seed", range(100))
def test_any_flipped_bit_is_restored_without_another_copy(seed, is_open):
    chance = Random(seed)
    machine, manager, _ = filled(chance)
    sound = content(machine)
    if not is_open:
        manager.shutdown()
        machine.disk.unlink(f"{PATH}/{0:020d}.index")
    flip(machine, chance)
    manager = manager if is_open else machine.start()
    assert (repair(machine, manager), list(manager.registry.logs)) == ({}, [("t", 0)])
    # At the start of an epoch, its neighbours cannot say which one a batch had.
    assert without_epochs(content(machine)) == without_epochs(sound)


@pytest.mark.repeats(cases=33)
@pytest.mark.quick(cases=4)
@pytest.mark.parametrize("seed", range(150))
def test_a_corrupt_copy_makes_no_sound_batch_wrong_and_a_sound_one_repairs_all(seed):
    machine, manager, _ = filled(Random(seed))
    (sound_copy, *_), (corrupt_copy, *_), chance = filled(Random(seed)), filled(Random(seed)), Random(seed)
    for _ in range(3):
        overwrite(machine, chance)
        overwrite(corrupt_copy, chance), flip(corrupt_copy, chance)
    before, sound = content(machine), content(sound_copy)
    repair(machine, manager, corrupt_copy)
    assert all(new in (old, right) for new, old, right in zip(content(machine), before, sound, strict=True))
    assert repair(machine, manager, corrupt_copy, sound_copy) == {}
    assert without_epochs(content(machine)) == without_epochs(sound)


def with_large_batch(size):
    """Return a stopped machine whose second batch has this many random bytes, and their position."""
    machine = LogManagerHarness(segment_bytes=1 << 22)
    log = machine.log(manager := machine.start(), batches=1)
    position = log.size + 100
    log.append([build_batch([Random(0).randbytes(size)], timestamp=FIRST_TIMESTAMP)], leader_epoch=0)
    log.append([batch()], leader_epoch=0)
    manager.shutdown()
    machine.disk.unlink(f"{PATH}/{0:020d}.index")
    return machine, machine.disk.open(f"{PATH}/{0:020d}.log"), position


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize(
    ("size", "source", "is_repaired"),
    [
        (60_000, None, True),
        (70_000, None, False),
        (70_000, "sound", True),
        (60_000, E.KAFKA_STORAGE_ERROR, True),
        (60_000, E.OFFSET_OUT_OF_RANGE, True),
        (60_000, E.NETWORK_EXCEPTION, False),
        (60_000, E.TOPIC_AUTHORIZATION_FAILED, False),
    ],
)
def test_a_bit_is_guessed_only_in_a_small_batch_and_if_no_replica_can_be_asked(size, source, is_repaired):
    (machine, file, position), (other, *_) = with_large_batch(size), with_large_batch(size)
    file.write_at(position, [bytes([file.read_at(position, 1)[0] ^ 4])])
    before = content(machine)

    def refuse(*_):
        raise ApiError(source)

    copies = [other if source == "sound" else refuse] if source else []
    assert (not repair(machine, machine.start(), *copies)) is is_repaired
    assert content(machine) == (content(other) if is_repaired else before)


def test_a_blank_sector_that_passes_for_a_flipped_bit_is_not_guessed():
    machine, file, position = with_large_batch(60_000)
    file.write_at(position + 1000, [bytes(512)])
    start, size = position - 100, 12 + int.from_bytes(file.read_at(position - 92, 4))
    covered = bytearray(file.read_at(start + 21, size - 21))
    covered[200] ^= 1
    file.write_at(start + 17, [crc32c(covered, 0).to_bytes(4)])
    before = content(machine)
    assert (list(repair(machine, machine.start())), content(machine)) == ([("t", 0)], before)


@pytest.mark.parametrize(("has_crc", "is_same"), [(True, True), (True, False), (False, True), (False, False)])
def test_a_quarantine_is_a_source_only_for_a_batch_whose_crc_survives(has_crc, is_same):
    machine, manager, _ = filled(batches=8)
    path, sound = segments_in(machine.disk, PATH)[0], content(machine)
    position, header = list(iter_batches(sound))[3]
    kept = bytearray(sound)
    if not is_same:  # another record with the same offset, size and leader epoch
        kept[position + 30] ^= 1
        kept[position + 17 : position + 21] = crc32c(
            kept[position + 21 : position + header.size_bytes], 0
        ).to_bytes(4)
    machine.disk.open(f"{path}.1.quarantine", create=True).write_at(0, [kept])
    machine.disk.open(path).write_at(position + (40 if has_crc else 0), [b"\xff\x0f" * 11])
    before = content(machine)
    assert (not repair(machine, manager)) is (has_crc and is_same)
    assert content(machine) == (sound if has_crc and is_same else before)


def test_the_same_offsets_of_another_leader_are_no_replacement():
    (machine, manager, _), (other, *_) = filled(), filled(first_epoch=1)
    machine.disk.open(segments_in(machine.disk, PATH)[0]).write_at(200, [bytes(100)])
    before = content(machine)
    assert (list(repair(machine, manager, other)), content(machine)) == ([("t", 0)], before)


@pytest.mark.parametrize("compacted", ["the log", "the source"])
def test_a_lost_segment_is_not_taken_across_a_compaction(compacted):
    policy = frozenset(["compact" if compacted == "the log" else "delete"])
    (machine, manager, log), (other, *_) = filled(cleanup_policy=policy), filled()
    _, first, following, *_ = log.segments.base_offsets
    manager.shutdown()
    machine.disk.unlink(path := f"{PATH}/{first:020d}.log")
    if compacted == "the source":
        other.disk.open(path).truncate(0)
        epoch = log.leader_epochs.epoch_for(first)
        other.disk.open(path).write_at(0, [empty_batch(first, following - 1, epoch)])
    manager = machine.start()
    assert (list(repair(machine, manager, other)), machine.disk.exists(path)) == ([("t", 0)], False)


def test_a_log_that_is_truncated_and_written_again_during_its_repair_keeps_the_new_records():
    (machine, manager, log), (other, *_), later = filled(batches=8), filled(batches=8), []
    machine.disk.open(segments_in(machine.disk, PATH)[0]).write_at(200, [bytes(100)])

    def change(what, path):
        if what == "sync" and path.endswith(".repair.deleted") and not later:
            later.append(None)
            log.truncation.truncate_to(0)
            for _ in range(8):
                log.append([batch(value_bytes=50)], leader_epoch=5)
            later[0] = content(machine)

    machine.disk.on_operation = change
    repair(machine, manager, other)
    assert [content(machine)] == later


@pytest.mark.repeats(cases=2)
@pytest.mark.extended
@pytest.mark.parametrize("lost", ["bytes", "segment", "two segments", "first segment", "end"])
@pytest.mark.parametrize("how", ["power", "error"])
def test_a_repair_that_is_interrupted_at_any_step_is_finished_by_the_next(lost, how):
    copy, *_ = filled(batches=50)
    for step in range(1000):
        machine, manager, _ = filled(batches=50)
        manager.shutdown()
        paths = segments_in(machine.disk, PATH)
        if lost == "bytes":
            machine.disk.open(paths[1]).write_at(100, [bytes(300)])
            machine.disk.unlink(paths[1].replace(".log", ".index"))
        gone = {
            "segment": paths[1:2],
            "two segments": paths[1:3],
            "first segment": paths[:1],
            "end": paths[-2:],
        }
        for path in gone.get(lost, ()):
            machine.disk.unlink(path)
        machine.disk.keep_all()
        manager, left = machine.start(), [step]

        def interrupt(what, path, left=left):
            left[0] -= what != "read"
            if left[0] == -1 or (left[0] < 0 and how == "power"):
                raise OSError(errno.EIO, "Input/output error", path)

        machine.disk.on_operation = interrupt
        repair(machine, manager, copy)
        machine.disk.on_operation = None
        machine.disk.crash(Random(step), keep_all=how == "error")
        manager = machine.start()
        assert (repair(machine, manager, copy), content(machine)) == ({}, content(copy)), step
        if left[0] >= 0:
            break
    assert step > 10


@pytest.mark.repeats(cases=20)
@pytest.mark.quick(cases=20)
@pytest.mark.parametrize("seed", range(100))
def test_a_survey_of_any_bytes_ends_and_accounts_for_all_of_them(seed):
    chance = Random(seed)
    machine, *_ = filled(chance, batches=10)
    data = bytearray(content(machine))
    for _ in range(chance.randrange(1, 8)):
        at, size = chance.randrange(len(data)), chance.choice([1, 1, 8, 100])
        data[at : at + chance.choice([size, size, 0])] = chance.choice(
            [chance.randbytes(size), b"\2" * size, data[:size]]
        )
    survey = Survey(
        Verifier(reader_of(data), len(data)), end_offset=None, has_gaps=seed % 2, is_deep=seed % 3
    )
    batches = [(position, position + len(found), header[0], header[6]) for position, header, found in survey]
    spans = sorted(
        [one[:2] for one in batches] + [(d.position, d.end) for d in survey.damage if not d.patches]
    )
    assert [start for start, _ in spans] + [len(data)] == [0] + [end for _, end in spans]
    assert all(one[2] + one[3] < other[2] for one, other in pairwise(batches))


@pytest.mark.parametrize("wanted", [1, 70, 1000])
def test_r27_a_fetched_batch_counts_only_if_the_header_after_it_agrees(wanted):
    def fetched(*offsets):
        records, found = b"".join(batch(base_offset=offset) for offset in offsets), []
        size = len(records) // len(offsets)

        def steps():
            source = lambda _, max_bytes: in_thread(lambda: records[: max(size, max_bytes)])  # noqa: E731
            found.extend((yield from fetch_sound(source, 5, wanted)))

        StepRunner().run(steps())
        assert size > HEADER_BYTES
        return [head.base_offset for head, _ in found][:1]

    assert (fetched(5, 6), fetched(5), fetched(5, 5), fetched(5, 2)) == ([5], [5], [], [])
    assert fetched(5, 0) == []  # the verifier alone would blame only the second


@pytest.mark.parametrize("mistake", ["stray", "renamed"])
def test_a_wrong_segment_name_costs_no_intact_batch(mistake):
    machine, manager, log = filled(batches=60)
    sound, bases = content(machine), list(log.segments.base_offsets)
    manager.shutdown()
    wrong = f"{PATH}/{bases[1] - 6:020d}.log"
    if mistake == "stray":
        machine.disk.open(wrong, create=True)
    else:
        machine.disk.rename(f"{PATH}/{bases[1]:020d}.log", wrong)
    manager = machine.start()
    assert (list(repair(machine, manager)), content(machine)) == ([("t", 0)], sound)
