"""One bit flips in any file of a partition, and every reader gets the true records or an error (F48)."""

import os
import random
from contextlib import closing

import pytest

from barnabas.system.verified_bytes import VERIFIED_FOR_MS, VerifiedBytes
from harness.threaded_broker import ThreadedBroker
from tests.damage.flipped_bits import SETTINGS, TARGETS, Readers, SkippingClock, choose_flip, evict, fill
from tests.support.efforts import seeds

pytestmark = pytest.mark.skipif(not hasattr(os, "posix_fadvise"), reason="evicts files from the page cache")

MOMENTS = "stopped", "evicted", "loaded by another program"


def run_campaign(data, seed: int, partitions: int) -> Readers:
    """Give each partition one flip. `fill` creates that many partitions for each of two topics."""
    source, clock = random.Random(seed), SkippingClock()
    truths = fill(data, partitions, source)
    keys = [(topic, number) for topic in truths for number in range(partitions)]
    targets = source.sample(TARGETS * (len(keys) // len(TARGETS) + 1), len(keys))
    cases = [(*key, target, source.choice(MOMENTS)) for key, target in zip(keys, targets, strict=True)]
    flips = {}

    def flip_all(now: str) -> None:
        for topic, number, target, moment in cases:
            if moment == now:
                flips[topic, number] = choose_flip(
                    data / f"{topic}-{number}", target, truths[topic], source, is_stopped=now == "stopped"
                )
                flips[topic, number].apply()

    def read_all(now: str) -> None:
        for topic, number, _, moment in cases:
            if moment == now:
                try:
                    readers.read_in_every_way(topic, number, truths[topic], source)
                except AssertionError as error:
                    error.add_note(f"seed {seed}, {moment}: {flips[topic, number]}")
                    raise

    flip_all("stopped")
    with ThreadedBroker(data, *SETTINGS, clock=clock) as running, closing(Readers(running.port)) as readers:
        read_all("stopped")
        for topic, number, _, moment in cases:  # so that the broker trusts them when their bit flips
            if moment != "stopped" and source.random() < 0.5:
                assert readers.read(topic, number, truths[topic], 0) == "true"
        flip_all("evicted")
        for topic, number, _, moment in cases:
            if moment == "evicted":
                evict(data / f"{topic}-{number}")
        read_all("evicted")
        flip_all("loaded by another program")
        clock.skipped_ms += VERIFIED_FOR_MS
        read_all("loaded by another program")
    return readers


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", seeds(3, 60, 600))
def test_f48_every_reader_gets_the_true_records_or_an_error(tmp_path, seed):
    outcomes = run_campaign(tmp_path, seed, 16).outcomes
    assert outcomes["true"] > outcomes["error"] > 0


@pytest.mark.extended
def test_f48_a_wrong_epoch_in_the_last_batch_of_a_segment_is_not_served(tmp_path):
    """This seed gives such a batch an epoch that the log has later."""
    assert run_campaign(tmp_path, 609531513, 16).outcomes["error"] > 0


@pytest.mark.extended
def test_the_campaign_notices_a_broker_that_trusts_everything(tmp_path, monkeypatch):
    monkeypatch.setattr(VerifiedBytes, "covers", lambda *_: True)
    with pytest.raises(AssertionError, match=r"wrong batch|cut batch is wrong"):
        run_campaign(tmp_path, 0, 16)
