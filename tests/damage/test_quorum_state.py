"""`doctor` reports a quorum-state that is behind the metadata log only if that epoch was synced."""

import shutil

import pytest

from barnabas.protocol.record_batch import iter_batches
from tests.damage.files_on_disk import findings, serving

METADATA = "__cluster_metadata-0"
SEGMENT = f"{METADATA}/{0:020d}.log"


@pytest.fixture
def runs(tmp_path):
    """A data directory after its first and after its second run. Both were shut down cleanly."""
    first, second = tmp_path / "first", tmp_path / "second"
    with serving(second):
        pass
    shutil.copytree(second, first)
    with serving(second):
        pass
    return first, second


def test_a_leader_change_that_outlasts_its_quorum_state_in_a_power_failure_is_no_finding(runs):
    first, second = runs
    content, size = (second / SEGMENT).read_bytes(), (first / SEGMENT).stat().st_size
    leader_change = dict(iter_batches(content))[size]
    (first / SEGMENT).write_bytes(content[: size + leader_change.size_bytes])
    assert [one["what"] for one in findings(first) if one["severity"] != "note"] == []


def test_the_quorum_state_of_an_earlier_run_is_a_finding(runs):
    first, second = runs
    shutil.copy(first / METADATA / "quorum-state", second / METADATA)
    assert [one["what"] for one in findings(second)] == ["quorum-state"]
