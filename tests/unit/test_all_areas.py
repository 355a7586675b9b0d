"""`./dev areas` resumes, and a recorded pass holds only for the source that earned it."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from contextvars import copy_context

import pytest

from harness.area_results import RECORD, read_record, unproven_areas
from harness.areas import AREAS, AREAS_OF_PACKAGE, packages_near
from tests import all_areas
from tests.support import efforts
from tools.release.slow_areas import check_areas
from tools.release.workspace import ReleaseError

pytestmark = pytest.mark.skipif(not shutil.which("git"), reason="needs git")
CHOSEN = ["backup", "repair", "server"]


def commit(root):
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    for command in (["init", "-q"], ["add", "."], ["commit", "-qm", "Change", "--allow-empty"]):
        subprocess.run([*git, *command], cwd=root, check=True)


def edit(root, name, text="changed"):
    (path := root / "src/barnabas" / name).parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.fixture
def root(tmp_path):
    (tmp_path / ".gitignore").write_text(".cache/\n*.so")
    (tmp_path / "tests").mkdir()
    edit(tmp_path, "operations/backup/copying.py", "as it was")
    commit(tmp_path)
    return tmp_path


@pytest.fixture
def run(root, monkeypatch):
    def run(*arguments, outcome=lambda _: True):
        started = []
        monkeypatch.setattr(
            all_areas, "run_area", lambda _, area, seeds: started.append(area) or outcome(area)
        )
        return all_areas.main(list(arguments), root), started

    return run


def test_a_second_run_repeats_only_what_has_not_passed(root, run):
    assert run(*CHOSEN, outcome=lambda area: area != "repair") == (1, CHOSEN)
    assert run(*CHOSEN) == (0, ["repair"])
    assert run(*CHOSEN, "--again") == (0, CHOSEN)
    commit(root)
    assert run(*CHOSEN) == (0, [])


@pytest.mark.parametrize("change", ["edit", "add", "delete", "rename"])
def test_a_pass_is_stale_once_a_package_near_its_area_has_changed(root, run, capsys, change):
    run(*CHOSEN)
    old, file = all_areas.clean_commit(root), root / "src/barnabas/operations/backup/copying.py"
    match change:
        case "edit":
            file.write_text("changed")
        case "add":
            file.with_name("new.py").touch()
        case "delete":
            file.unlink()
        case "rename":
            file.rename(file.with_name("other.py"))
    assert run("--list") == (0, [])
    listed = capsys.readouterr().out
    assert f"backup       STALE: passed on {old[:8]} in 0 min, before changes in backup\n" in listed
    assert f"repair       passed on {old[:8]} in 0 min\n" in listed
    commit(root)
    assert run(*CHOSEN) == (0, ["backup"])


def test_a_pass_holds_after_a_build_a_new_version_and_in_a_clone_without_its_commit(
    root, run, tmp_path_factory
):
    run()
    edit(root, "native/_speedups.so")
    edit(root, "__init__.py")
    commit(root)
    assert unproven_areas(root) == {}
    clone = tmp_path_factory.mktemp("clone")
    subprocess.run(["git", "clone", "-q", "--depth=1", root.as_uri(), clone], check=True)
    assert unproven_areas(clone) == {}


def test_every_area_is_near_a_package_so_that_its_pass_can_become_stale():
    for area in AREAS:
        assert set() < set(packages_near(area)) <= AREAS_OF_PACKAGE.keys(), area


def test_each_run_has_new_seeds_except_after_a_failure(root, monkeypatch, capsys):
    used, outcomes = [], iter([False, True, True])
    monkeypatch.setattr(
        all_areas, "run_area", lambda _root, _area, seeds: used.append(seeds) or next(outcomes)
    )
    for _ in range(3):
        all_areas.main(["repair", "--again"], root)
    assert used[0] == used[1] != used[2]
    assert f"repeat it with ./dev test --area repair --fresh-seeds {used[0]}\n" in capsys.readouterr().out


def test_fresh_seeds_come_after_all_fixed_ones():
    def values(first):
        efforts.EFFORT.set(2)
        efforts.FIRST_FRESH_SEED.set(first)
        return [seed if isinstance(seed, int) else seed.values[0] for seed in efforts.seeds(2, 11, 12)]

    assert copy_context().run(values, None) == list(range(12))
    assert copy_context().run(values, 5000) == [*range(12), 5000, 5001]


@pytest.mark.extended
def test_a_failure_with_a_fresh_seed_prints_a_command_that_repeats_it(tmp_path):
    (tmp_path / "planted.py").write_text(
        "def pytest_runtest_setup(item):\n    assert item.callspec.params['seed'] != 7_000_001\n"
    )

    def run(*arguments):
        command = [sys.executable, "-m", "tests.run", "-p", "planted", *arguments]
        environment = os.environ | {"PYTHONPATH": str(tmp_path)}
        return subprocess.run(
            command, cwd=all_areas.ROOT, env=environment, capture_output=True, text=True, check=False
        ).stdout

    first = run(
        "--fresh-seeds",
        "7000000",
        "tests/unit/storage/test_log_model.py",
        "-k",
        "7000",
        "-n1",
        "--dist=loadgroup",
    )
    assert "2 passed" in first
    (repeat,) = re.findall(r"To repeat: ./dev test (.*)", first)
    assert re.search(r"^1 error in", run(*shlex.split(repeat)), re.MULTILINE)


@pytest.mark.parametrize("state", ["FAILED", "STALE", "has no record", "is not JSON"])
def test_a_release_names_unproven_areas_and_refuses_only_a_complete_final_version(root, run, capsys, state):
    run()
    check_areas(root, "1.0.0", is_complete=True)
    assert not capsys.readouterr().err
    match state:
        case "FAILED":
            run("backup", "--again", outcome=lambda _: False)
        case "STALE":
            edit(root, "operations/backup/copying.py")
        case "has no record":
            (root / RECORD).unlink()
        case "is not JSON":
            (root / RECORD).write_text("<<<<<<< HEAD")
    for version, is_complete in ("1.0.0.dev0", True), ("1.0.0", False):
        check_areas(root, version, is_complete=is_complete)
        assert state in capsys.readouterr().err
    with pytest.raises(ReleaseError, match="every area must have passed"):
        check_areas(root, "1.0.0", is_complete=True)


def test_an_interrupted_run_resumes_at_the_area_that_it_was_in(run):
    with pytest.raises(ZeroDivisionError):
        run(*CHOSEN, outcome=lambda area: 1 / (area != "repair"))
    assert run(*CHOSEN) == (0, ["repair", "server"])


def test_a_changed_work_tree_gets_no_record(root, run):
    assert run(*CHOSEN, outcome=lambda _: (root / "edited").write_text("x")) == (1, ["backup"])
    with pytest.raises(SystemExit):
        run(*CHOSEN)
    assert read_record(root) == {}


def test_the_shards_of_the_workflow_have_each_area_once():
    workflow = (all_areas.ROOT / ".github/workflows/slow.yml").read_text()
    numbers = re.search(r"shard: \[(.*)\]", workflow)[1].split(", ")
    count = re.search(r'--shard "\$SHARD/(\d+)"', workflow)[1]
    assert sorted(area for number in numbers for area in all_areas.shard(f"{number}/{count}")) == sorted(
        AREAS
    )
