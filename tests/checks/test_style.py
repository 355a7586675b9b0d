"""What no linter checks: every file says what it is for, and functions stay short."""

import re

import pytest

from tests.checks.outlines import ROOT, Outline, outline, relative

pytestmark = pytest.mark.xdist_group("outlines")

FOLDERS = ("src", "tests", "harness", "tools", "benchmarks")
FILES = sorted(path for folder in FOLDERS for path in (ROOT / folder).rglob("*.py"))

FUNCTION_LINES_MAX = 80

LONG_FUNCTIONS: dict[str, str] = {
    "src/barnabas/storage/batch_validation.py:validate_produced_records": "runs for every produced batch",
    "src/barnabas/storage/loading/segment_check.py:_scan": "one flat loop over all batches after a crash",
}
"""Path:function -> why it may be longer."""

EMPTY_NAMES = {"common", "helper", "helpers", "misc", "util", "utils"}


@pytest.fixture(scope="module")
def outlines() -> dict[str, Outline]:
    return {relative(path): outline(path) for path in FILES}


def test_every_python_file_has_a_module_docstring(outlines: dict[str, Outline]) -> None:
    silent = [name for name, one in outlines.items() if one.lacks_docstring]
    assert not silent, "no docstring at the top: " + ", ".join(silent)


def test_functions_are_not_long(outlines: dict[str, Outline]) -> None:
    lengths = {name: lines for one in outlines.values() for name, lines in one.function_lengths.items()}
    long = {name: lines for name, lines in lengths.items() if lines > FUNCTION_LINES_MAX}
    unexplained = {name: lines for name, lines in long.items() if name not in LONG_FUNCTIONS}
    assert not unexplained, f"more than {FUNCTION_LINES_MAX} lines: {unexplained}"


def test_every_listed_long_function_exists(outlines: dict[str, Outline]) -> None:
    assert set(LONG_FUNCTIONS) <= {name for one in outlines.values() for name in one.function_lengths}


def test_no_file_has_a_generic_name() -> None:
    assert [relative(path) for path in FILES if path.stem in EMPTY_NAMES] == []


def test_no_file_has_a_marker_for_unfinished_work() -> None:
    words = ("TO" + "DO", "FIX" + "ME", "HA" + "CK")  # in pieces, or this file would be found
    put_off = [
        f"{relative(path)}:{number}"
        for path in FILES
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if any(word in line for word in words)
    ]
    assert put_off == []


def test_only_the_extension_has_a_file_name_with_a_leading_underscore() -> None:
    private = [relative(path) for path in FILES if re.search("/_(?!_)", relative(path))]
    assert private == []


def test_no_module_of_the_package_imports_a_name_with_a_leading_underscore() -> None:
    imported = [
        f"{relative(path)}: {name}"
        for path in (ROOT / "src").rglob("*.py")
        for name in outline(path).imports
        if re.match(r"barnabas\..*\._(?!_|speedups)", name)
    ]
    assert imported == []
