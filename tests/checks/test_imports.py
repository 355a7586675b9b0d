"""Import rules for the code outside the package, which the import contracts do not cover."""

import re

import pytest

from tests.checks.outlines import ROOT, outline

pytestmark = pytest.mark.xdist_group("outlines")

SUBJECTS = {
    "tests/net/test_load_generator.py": "benchmarks",
    "tests/unit/benchmarks/test_comparison.py": "benchmarks",
    "tests/release/test_binaries.py": "tools.release",
    "tests/release/test_cache.py": "tools.release",
    "tests/release/test_one_dependency.py": "tools.release",
    "tests/release/test_optional_calls.py": "tools.release",
    "tests/release/test_wine.py": "tools.release",
    "tests/unit/test_all_areas.py": "tools.release",
    "tests/unit/test_example_versions.py": "tools.release",
    "tests/server/test_experiments.py": "tools.demo",
    "tests/checks/test_compatibility_page.py": "tools.generate",
    "tests/unit/test_broker_files.py": "tools.generate",
    "tests/unit/cli/test_commands.py": "tools.generate",
    "tests/unit/config/test_configs.py": "tools.generate",
    "tests/unit/testing/test_fault_wrappers.py": "tools.generate",
    "tests/unit/testing/test_kinds.py": "tools.generate",
    "tests/unit/test_rules.py": "tools.generate",
    "tests/unit/operations/web/test_families.py": "tools.generate",
}
"""Test file -> the otherwise forbidden package that it tests."""


@pytest.mark.parametrize("folder", ["tests", "tools", "benchmarks", "harness"])
def test_no_file_imports_another_top_level_folder_or_a_test_module(folder):
    paths = {"tests", "tools", "benchmarks"} - {folder}
    forbidden = re.compile(rf"({'|'.join(map(re.escape, paths))}|tests\b.*\.(test_\w+|conftest))\b")
    wrong = [
        f"{path.relative_to(ROOT)}: {name}"
        for path in (ROOT / folder).rglob("*.py")
        for name in outline(path).imports
        if forbidden.match(name) and not name.startswith(SUBJECTS.get(path.relative_to(ROOT).as_posix(), ()))
    ]
    assert not wrong, "\n".join(wrong)
