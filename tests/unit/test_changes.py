"""What `./dev test --changed` chooses, in a small checkout."""

import shutil
import subprocess
from pathlib import Path
from unittest import mock

import pytest

import barnabas
from harness.areas import AREAS, AREAS_OF_PACKAGE
from harness.rules import Break, Rule
from tests import run
from tests.changes import _TESTS_OF_PACKAGE, Checkout

pytestmark = pytest.mark.skipif(not shutil.which("git"), reason="needs git")

FILES = {
    "src/barnabas/storage/__init__.py": "",
    "src/barnabas/storage/log.py": "from barnabas.base import ids",
    "src/barnabas/storage/table.txt": "",
    "src/barnabas/base/ids.py": "",
    "harness/wire.py": "",
    "docs/guide.md": "",
    "docs/other.md": "",
    "tests/support/setup.py": "from harness.wire import Wire",
    "tests/unit/storage/test_mirrored.py": "",
    "tests/crash/conftest.py": "",
    "tests/crash/data/one.bin": "",
    "tests/crash/test_importer.py": "from barnabas.storage.log import Log\nmark.slow",
    "tests/server/test_indirect.py": 'from tests.support import setup\nPAGE = "docs/guide.md"',
}


@pytest.fixture
def root(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    for command in (["init", "-q"], ["add", "."], ["commit", "-qm", "Add all"]):
        subprocess.run([*git, *command], cwd=tmp_path, check=True)
    return tmp_path


@pytest.mark.parametrize(
    ("changed", "chosen"),
    [
        ("src/barnabas/storage/log.py", "importer mirrored"),
        ("src/barnabas/storage/table.txt", "importer mirrored"),
        ("src/barnabas/base/ids.py", "importer"),
        ("harness/wire.py", "indirect"),
        ("docs/guide.md", "indirect"),
        ("docs/other.md", ""),
        ("tests/crash/conftest.py", "importer"),
        ("tests/crash/data/one.bin", "importer"),
        ("tests/crash/test_importer.py", "importer"),
        ("tests/crash/test_deleted.py", ""),
        ("constraints.txt", "importer indirect mirrored"),
    ],
)
def test_a_changed_file_chooses_its_tests(root, changed, chosen):
    found = Checkout(root).tests_for(root / changed)
    assert sorted(path.stem.removeprefix("test_") for path in found) == chosen.split()


def test_a_mutated_file_chooses_the_tests_of_its_rule(root):
    source, test = "src/barnabas/base/ids.py", "tests/server/test_indirect.py"
    rule = Rule(
        name="R1",
        says="",
        breaks=(Break(what="", file=source, find="", replace=""),),
        tests=(f"{test}::test_r1",),
        rows=(),
    )
    assert root / test in Checkout(root, [rule]).tests_for(root / source)


@pytest.mark.parametrize(
    ("changed", "chosen"),
    [("storage/log.py", "differential mirrored"), ("base/ids.py", "importer")],
)
def test_the_quick_loop_has_the_mirrored_and_differential_tests_or_else_the_nearest(root, changed, chosen):
    (root / "tests/fast_path").mkdir()
    (root / "tests/fast_path/test_differential.py").touch()
    found = Checkout(root).closest_tests(root / "src/barnabas" / changed)
    assert sorted(path.stem.removeprefix("test_") for path in found) == chosen.split()


def test_only_files_with_slow_tests_name_an_area(root, monkeypatch):
    monkeypatch.setattr("tests.changes.area_of", lambda path: path.parent.name)
    assert Checkout(root).areas_for(root / "constraints.txt") == ["crash"]


def test_each_package_has_at_most_three_areas_and_so_has_each_change(root):
    package = Path(barnabas.__file__).parent
    folders = [*package.glob("[!_]*/"), *package.glob("operations/[!_]*/"), package / "cli" / "container"]
    assert set(AREAS_OF_PACKAGE) == {one.name for one in folders if one.is_dir()} - {"operations"}
    for areas in map(str.split, AREAS_OF_PACKAGE.values()):
        assert len(areas) <= 3
        assert set(areas) <= AREAS.keys()
    for name in "storage", "base", "web":
        (root / "src/barnabas" / name).mkdir(exist_ok=True)
        (root / "src/barnabas" / name / "__init__.py").write_text("pass")
    areas = run.affected(Checkout(root), is_quick=True)[1]
    assert (areas[0], len(areas)) == ("simulation", 3)


def test_new_edited_and_renamed_files_are_changes(root):
    (root / "new file.py").touch()
    (root / "docs/guide.md").write_text("edited")
    subprocess.run(["git", "mv", "harness/wire.py", "harness/cable.py"], cwd=root, check=True)
    names = sorted(path.name for path in Checkout(root).uncommitted())
    assert names == ["cable.py", "guide.md", "new file.py", "wire.py"]


def test_a_chosen_file_never_becomes_the_value_of_an_option(root, monkeypatch):
    (root / "tests/test_new.py").touch()
    monkeypatch.setattr(run, "Checkout", lambda *_: Checkout(root))
    with mock.patch.object(run, "run_pytest") as run_pytest:
        run.main(["--changed", "--debug"])
    assert run_pytest.call_args.args[0] == ["--tier=quick", str(root / "tests/test_new.py"), "--debug"]


@pytest.mark.parametrize("rest", [b"def (", b"\xff"])
def test_an_importer_that_cannot_be_parsed_is_chosen(root, rest):
    broken = root / "tests/test_broken.py"
    broken.write_bytes(b"import harness.wire\n" + rest)
    assert broken in Checkout(root).tests_for(root / "harness/wire.py")


def test_a_missing_git_is_a_usage_error(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert run.main(["--changed"]) == pytest.ExitCode.USAGE_ERROR
    assert "needs git" in capsys.readouterr().err


def test_a_source_that_a_conftest_imports_chooses_its_suite(root):
    (root / "tests/server/conftest.py").write_text("from barnabas.base import ids")
    found = Checkout(root).tests_for(root / "src/barnabas/base/ids.py")
    assert root / "tests/server/test_indirect.py" in found


@pytest.mark.extended
def test_each_packages_files_choose_that_packages_own_tests():
    project = Path(__file__).parents[2]
    checkout, tests = Checkout(project), project / "tests"
    for folder in sorted({path.parent for path in (project / "src/barnabas").glob("*/**/*.py")}):
        package = checkout._package_of(max(folder.glob("*.py")))
        parts = folder.relative_to(project / "src/barnabas").parts
        units = tests.joinpath("unit", *parts[: parts.index(package) + 1])
        own = set((tests / package).glob("test_*.py"))
        for pattern in _TESTS_OF_PACKAGE.get(package, ()):
            matches = {path for path in tests.glob(pattern) if path.name.startswith("test_")}
            assert matches, pattern
            own |= matches
        chosen = checkout.closest_tests(max(folder.glob("*.py")))
        has_unit_tests = any(path.is_relative_to(units) for path in chosen)
        assert own <= chosen, folder
        assert has_unit_tests == units.is_dir(), folder
        assert own or has_unit_tests or package == "base", f"list the tests of {package} in tests/changes.py"
