"""The Python path is the specification: the fast path gives the same responses, state and files."""

from collections import Counter

import pytest

from harness.sim.disk import MemoryDisk
from tests.fast_path.reference import without_extension
from tests.fast_path.traffic import CONFIGS, compare
from tests.fast_path.versions import play_versions
from tests.support.efforts import seeds


@pytest.mark.extended
@pytest.mark.parametrize("seed", seeds(4, 32, 200))
def test_the_fast_path_and_the_python_path_give_the_same_results_for_random_requests(seed, tmp_path):
    paths = compare(seed, 1500, tmp_path if seed % 4 < 2 else None)
    assert paths["Produce"][""] > 10
    assert paths["Fetch"][""] > 50


@pytest.mark.extended
@pytest.mark.parametrize("seed", seeds(2, 20, 60))
def test_both_paths_agree_with_flush_messages_and_postponed_decompression(seed, tmp_path):
    paths = compare(seed, 1500, tmp_path if seed % 2 else None, is_durable=True, quotas_from=1001)
    assert paths["Produce"][""] > 10
    assert paths["postponed"] > 5


@pytest.mark.quick(cases=1)
@pytest.mark.parametrize("seed", seeds(8, 20, 60))
def test_both_paths_agree_with_flush_messages_and_early_quotas(seed, tmp_path):
    paths = compare(seed, 1500, tmp_path if seed % 2 else None, is_durable=True)
    assert paths["Produce"][""] > 10


@pytest.mark.extended
@pytest.mark.parametrize("seed", seeds(1, 20, 60))
def test_r14_both_paths_redirect_alike_while_racks_and_the_isr_change(seed):
    paths = compare(seed, 1500, has_racks=True)
    assert paths["redirects"] > 0
    assert paths["Fetch"][""] > 50
    assert "config" not in paths["Fetch"]


QUOTAS = (
    ("producer-0", "producer_byte_rate", 5000.0),
    ("producer-1", "producer_byte_rate", 1e9),
    ("producer-2", "request_percentage", 50.0),
    ("reader-0", "consumer_byte_rate", 2000.0),
    ("reader-1", "consumer_byte_rate", 1e9),
    ("reader-3", "consumer_byte_rate", 2000.0),
)


@pytest.mark.extended
@pytest.mark.parametrize("seed", seeds(2, 20, 60))
def test_both_paths_throttle_alike_when_clients_with_and_without_quotas_arrive_together(seed):
    paths = compare(seed, 1500, quotas=QUOTAS, is_durable=bool(seed % 2))
    assert paths["Produce"][""] > 10
    assert paths["throttled"].keys() == {"producer_byte_rate", "consumer_byte_rate"}


@pytest.mark.extended
@pytest.mark.parametrize("seed", seeds(8, 8, 24))
def test_the_fast_path_changes_no_result_while_cold_reads_are_pending(seed, monkeypatch):
    """The C extension cannot read simulated files, so only the Python path misses the page cache here."""
    operations = Counter()
    monkeypatch.setattr(MemoryDisk, "operation", lambda _disk, what, _path: operations.update([what]))
    paths = compare(seed, 1500, cold_steps=range(0, 1500, 3))
    assert paths["Fetch"][""] > 50
    assert operations["refuse"], "no nonblocking read missed the page cache"


@pytest.mark.extended
@pytest.mark.parametrize("name", CONFIGS)
def test_both_paths_agree_under_each_topic_setting(name, slow):
    values = CONFIGS[name]
    for seed, value in enumerate(values if slow else [values[len(values) // 2]]):
        assert compare(seed, 200, setting=(name, value))["Fetch"][""] > 5


@pytest.mark.extended
def test_each_version_of_each_request_takes_the_fast_path_and_gets_pythons_response():
    found, declined = play_versions(is_fast=True)
    assert declined == {}
    assert found == without_extension(play_versions, is_fast=False).result()[0]
    assert {api for api, *_ in found} == {"Produce", "Fetch", "OffsetCommit"}
