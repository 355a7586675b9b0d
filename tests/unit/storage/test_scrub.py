"""The scrub finds what a consumer would stumble over, within its budget, and nothing else."""

import errno
import os
from random import Random

import pytest

from barnabas.base.errors import ApiError
from barnabas.protocol.record_batch import parse_header
from barnabas.storage.log_manager_config import LogManagerConfig
from barnabas.storage.producer_state.states import AppendOrigin
from barnabas.storage.scrub import Scrub
from barnabas.system.disk import OsDisk, read_once
from barnabas.system.worker import run_inline
from tests.support.log_manager_setup import SIZE, LogManagerHarness
from tests.support.storage_setup import FIRST_TIMESTAMP, batch, marker


def started(batches=10, **config):
    machine = LogManagerHarness(index_interval_bytes=0, **config)
    manager = machine.start()
    log = machine.log(manager)
    for number in range(batches):
        log.append([batch(timestamp=FIRST_TIMESTAMP + number)], leader_epoch=0)
    return machine, manager, log


def whole_pass(scrub, budget=1 << 20):
    steps, passes = 0, scrub.passes
    scrub.begin()
    while scrub.passes == passes:
        scrub.step(budget)
        steps += 1
    return steps


@pytest.mark.quick(cases=12)
@pytest.mark.parametrize("seed", range(60))
def test_any_flipped_bit_is_found_and_outlasts_a_restart(seed):
    chance = Random(seed)
    machine, manager, log = started()
    segment = chance.choice(list(log.segments))
    position = chance.randrange(segment.size)
    file = segment.leased.file
    file.write_at(position, [bytes([file.read_at(position, 1)[0] ^ 1 << chance.randrange(8)])])
    whole_pass(manager.scrub)
    assert segment.path(".log") in manager.registry.damaged.reasons()["t", 0]
    assert manager.statistics()["damaged_logs"] == 1
    manager.shutdown()
    restarted = machine.start(config=LogManagerConfig(repairs=False)).registry
    assert list(restarted.damaged.reasons()) == [("t", 0)]
    assert restarted.damaged.unopened or restarted.get("t", 0).corruption


def test_a_sound_log_is_read_whole_and_nothing_is_written():
    machine, manager, log = started(segment_bytes=2_000_000)
    log.append([batch(value_bytes=900_000)], leader_epoch=0)
    log.roll()
    operations = set()
    machine.disk.on_operation = lambda what, _: operations.add(what)
    whole_pass(manager.scrub)
    assert (manager.scrub.checked_bytes, log.corruption, operations) == (log.size, None, {"read"})


@pytest.mark.extended
def test_small_batches_count_as_more_than_their_size():
    _, manager, _ = started(20_000, segment_bytes=1 << 30)
    assert whole_pass(manager.scrub, 8 << 20) > 3


def test_it_starts_after_the_initial_delay_and_a_rate_of_zero_turns_it_off():
    for rate, expected in ((0, 0), (1 << 20, 10 * SIZE)):
        machine, manager, _ = started()
        manager.registry.config = LogManagerConfig(scrub_bytes_per_second=rate)
        for second in range(1, 40):
            machine.clock.advance_ms(1000)
            manager.handle_timer(machine.clock.monotonic_ms())
            assert manager.statistics()["scrubbed_bytes"] == (expected if second >= 30 else 0)


@pytest.mark.parametrize("change", ["truncate", "expire", "delete"])
def test_a_segment_that_changes_while_it_is_read_is_no_finding(change):
    machine, manager, log = started()
    waiting = []
    scrub = Scrub(machine.disk, manager.registry.logs, lambda *job: waiting.append(job), lambda _: 0)
    scrub.begin()
    scrub.step(1 << 20)
    {
        "truncate": lambda: log.truncation.truncate_to(4),
        "expire": lambda: log.advance_log_start(6),
        "delete": lambda: manager.registry.delete("t", 0),
    }[change]()
    run_inline(*waiting.pop())
    assert log.corruption is None


@pytest.mark.parametrize("suffix", [".index", ".timeindex"])
def test_a_wrong_index_entry_is_rebuilt(suffix):
    machine, manager, log = started(segment_bytes=5 * SIZE)
    file = machine.disk.open(log.segments.first.path(suffix))
    right = file.read_at(0, 100)
    file.write_at(7, [bytes([right[7] ^ 1])])
    whole_pass(manager.scrub)
    assert (file.read_at(0, 100), log.corruption) == (right, None)


def with_transactions(chance):
    """Return a log in which three producers' transactions overlap each other and the segments."""
    machine, manager, log = started(0, segment_bytes=5 * SIZE)
    sequences, begun = dict.fromkeys((7, 8, 9), 0), set()
    for producer_id in (chance.choice((7, 8, 9)) for _ in range(60)):
        if producer_id in begun and chance.random() < 0.5:
            begun.remove(producer_id)
            ending = marker(producer_id, commit=chance.random() < 0.3)
            log.append([ending], leader_epoch=0, origin=AppendOrigin.COORDINATOR)
        else:
            fields = {"producer_epoch": 0, "base_sequence": sequences[producer_id], "is_transactional": True}
            log.append([batch(producer_id=producer_id, **fields)], leader_epoch=0)
            sequences[producer_id] += 1
            begun.add(producer_id)
    log.roll()
    return machine, manager, log


def hidden_offsets(log):
    """Return the offsets that a read_committed consumer skips, if it fetches one batch at a time."""
    hidden = set()
    for offset in range(log.log_start_offset, log.log_end_offset):
        data = log.read(offset, log.log_end_offset_metadata, 1, min_one_message=True, include_aborted=True)
        header = parse_header(data.records.read())
        data.records.release()
        aborted = (one for one in data.aborted_transactions if one.first_offset <= offset < one.last_offset)
        if not header.is_control and any(one.producer_id == header.producer_id for one in aborted):
            hidden.add(offset)
    return hidden


@pytest.mark.repeats(cases=11)
@pytest.mark.quick(cases=4)
@pytest.mark.parametrize("seed", range(60))
def test_no_fault_in_a_transaction_index_changes_what_consumers_skip(seed, caplog):
    chance = Random(seed)
    machine, manager, log = with_transactions(chance)
    log.advance_log_start(chance.choice([0, 0, 7]))
    expected = hidden_offsets(log)
    whole_pass(manager.scrub)
    assert not caplog.records
    # Of a transaction that began in a deleted segment, the batches do not show everything.
    segment = chance.choice([one for one in list(log.segments)[3:] if len(one.transaction_index)])
    file = machine.disk.open(segment.path(".txnindex"))
    at = chance.randrange(file.size())
    file.write_at(
        at, [bytes([file.read_at(at, 1)[0] ^ 1 << chance.randrange(8)])]
    ) if seed % 6 else file.truncate(at)
    segment.drop_indexes()
    whole_pass(manager.scrub)
    assert (hidden_offsets(log), log.corruption) == (expected, None)
    manager.shutdown()
    assert hidden_offsets(machine.start().registry.get("t", 0)) == expected


def test_a_later_epoch_in_the_last_batch_of_a_segment_is_a_finding():
    _, manager, log = started()
    log.append([batch()], leader_epoch=1)
    first = next(iter(log.segments))
    first.leased.file.write_at(first.size - SIZE + 12, [(1).to_bytes(4)])
    whole_pass(manager.scrub)
    assert (len(log.damage.findings), log.damage.epochs_fit) == (1, True)


def test_leader_epochs_that_only_the_cache_has_wrong_are_no_finding(caplog):
    _, manager, log = started()
    log.leader_epochs.assign(1, 4)
    whole_pass(manager.scrub)
    assert (log.damage.findings, log.damage.epochs_fit) == ({}, False)
    assert "leader epochs do not fit" in caplog.text


def test_an_unreadable_segment_is_reported_but_takes_no_directory_offline():
    machine, manager, log = started()

    def refuse(what, path):
        if what == "read" and path.endswith(f"{3:020d}.log"):
            raise OSError(errno.EIO, "Input/output error", path)

    machine.disk.on_operation = refuse
    whole_pass(manager.scrub)
    assert "Input/output error" in log.corruption
    assert manager.shutdown()
    assert machine.start().registry.get("t", 0) is not None


@pytest.mark.skipif(not hasattr(os, "posix_fadvise"), reason="the system cannot drop cached pages")
@pytest.mark.parametrize("is_cached", [False, True])
def test_reading_asks_to_drop_a_piece_unless_all_of_it_was_cached(is_cached, tmp_path, monkeypatch):
    file, piece, advice = OsDisk().open(str(tmp_path / "file"), create=True), 1 << 18, []
    file.write_at(0, [content := os.urandom(3 * piece)])
    monkeypatch.setattr(
        type(file), "try_read_at", lambda _, at, n: content[at : at + n] if is_cached else None
    )
    monkeypatch.setattr(os, "posix_fadvise", lambda _, *arguments: advice.append(arguments))
    assert read_once(file, piece + 1, piece) == content[piece + 1 : 2 * piece + 1]
    dropped = [range(at, at + length) for at, length, what in advice if what == os.POSIX_FADV_DONTNEED]
    assert [piece in one and 2 * piece in one for one in dropped] == ([] if is_cached else [True])


def test_a_fetch_that_finds_a_changed_transaction_index_fails_until_the_scrub_has_rebuilt_it():
    machine, manager, log = with_transactions(Random(1))
    expected = hidden_offsets(log)
    segment = next(one for one in log.segments if len(one.transaction_index))
    machine.disk.open(segment.path(".txnindex")).write_at(9, [b"\x55"])  # another producer id
    segment.drop_indexes()
    with pytest.raises(ApiError, match="has changed"):
        hidden_offsets(log)
    assert log.damage.has_corrupt_aborts
    manager.scrub.check_aborts_soon(log)
    manager.scrub.step(1 << 30)
    assert hidden_offsets(log) == expected
