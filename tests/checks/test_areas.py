"""Every test that `--slow` runs is in exactly one area."""

import re

from harness.areas import AREA_OF_PATH, AREAS, TESTS, area_of


def test_every_test_file_is_in_an_area():
    files = [path for path in TESTS.rglob("test_*.py") if path.parent != TESTS / "checks"]
    assert [path for path in files if area_of(path) is None] == [], "add it to harness/areas.py"
    assert set(map(area_of, files)) == AREAS.keys()


def test_areas_list_existing_paths_once():
    assert [path for path in AREA_OF_PATH if not path.exists()] == []
    assert len(AREA_OF_PATH) == len(" ".join(AREAS.values()).split())


def test_no_area_has_the_name_of_a_path():
    """pytest would take it for the tests to run."""
    assert [area for area in AREAS if (TESTS.parent / area).exists()] == []


def test_the_testing_page_lists_every_area():
    page = (TESTS.parent / "docs/internals/testing.md").read_text()
    section = page.partition("## Slow tests")[2].partition("\n## ")[0]
    assert re.findall(r"(?m)^\| `(\w+)` \|", section) == list(AREAS)
