"""The table of the broker's files: which row a name belongs to, and the page that is generated from it."""

import pytest

from barnabas.base import broker_files
from barnabas.base.broker_files import KINDS, Place, kind_of
from harness.sim.clock import ManualClock
from harness.sim.disk import MemoryDisk
from tests.support.left_files import undeclared_files
from tools.generate.files import PAGE, page

EXAMPLES = {"<offset>": "0" * 19 + "7", "<epoch>": "0" * 10, "<n>": "3", "<id>": "a1" * 16, "<name>": "t.x"}


def test_no_row_is_hidden_by_an_earlier_one_or_matches_in_another_place():
    for kind in KINDS:
        name = kind.name
        for placeholder, example in EXAMPLES.items():
            name = name.replace(placeholder, example)
        for place in Place:
            assert (kind_of(name, place) is kind) == (place in kind.place), (name, place)


@pytest.mark.parametrize("name", ["a.log", "7.index", ".barnabas-reserve.x", "xlock", "meta.properties\n"])
def test_a_similar_name_has_no_kind(name):
    assert kind_of(name, Place.ANYWHERE) is None


def test_a_topic_that_is_named_like_a_file_still_has_partitions():
    for topic in ("barnabas-clock", ".barnabas-reserve.1", "a.tmp", "__cluster_metadata-0"):
        assert kind_of(f"{topic}-0", Place.ROOT) is broker_files.PARTITION_LOG


def test_the_check_for_undeclared_files_finds_new_names_also_under_a_known_suffix():
    disk = MemoryDisk(ManualClock(0))
    disk.make_dirs("/d/t-0")
    new = ["/d/.barnabas-new", "/d/new-1", "/d/new.tmp", "/d/t-0/.lock", "/d/t-0/new.1.quarantine"]
    for path in (*new, "/d/.lock", f"/d/t-0/{0:020d}.log.1.quarantine", "/d/t-0/partition.metadata.tmp"):
        disk.open(path, create=True).close()
    assert sorted(undeclared_files(disk, "/d")) == new


def test_the_page_is_up_to_date():
    assert PAGE.read_text() == page(), "run python -m tools.generate.files"
