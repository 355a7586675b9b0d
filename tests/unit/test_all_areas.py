"""`./dev areas` resumes, and records a result only for the commit that earned it."""

import re
import shutil
import subprocess

import pytest

from tests import all_areas
from tests.areas import AREAS

pytestmark = pytest.mark.skipif(not shutil.which("git"), reason="needs git")
CHOSEN = ["backup", "repair", "server"]


def commit(root):
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    for command in (["init", "-q"], ["add", "."], ["commit", "-qm", "Change", "--allow-empty"]):
        subprocess.run([*git, *command], cwd=root, check=True)


@pytest.fixture
def root(tmp_path):
    (tmp_path / ".gitignore").write_text(".cache/")
    commit(tmp_path)
    return tmp_path


@pytest.fixture
def run(root, monkeypatch):
    def run(*arguments, outcome=lambda _: True):
        started = []
        monkeypatch.setattr(all_areas, "run_area", lambda _, area: started.append(area) or outcome(area))
        return all_areas.main(list(arguments), root), started

    return run


def test_a_second_run_repeats_only_what_has_not_passed_on_this_commit(root, run, capsys):
    assert run(*CHOSEN, outcome=lambda area: area != "repair") == (1, CHOSEN)
    assert run(*CHOSEN) == (0, ["repair"])
    assert run(*CHOSEN, "--again") == (0, CHOSEN)
    old = all_areas.clean_commit(root)
    commit(root)
    assert run("--list") == (0, [])
    assert f"repair       passed on {old[:8]}" in capsys.readouterr().out
    assert run(*CHOSEN) == (0, CHOSEN)


def test_an_interrupted_run_resumes_at_the_area_that_it_was_in(run):
    with pytest.raises(ZeroDivisionError):
        run(*CHOSEN, outcome=lambda area: 1 / (area != "repair"))
    assert run(*CHOSEN) == (0, ["repair", "server"])


def test_a_changed_work_tree_gets_no_record(root, run):
    assert run(*CHOSEN, outcome=lambda _: (root / "edited").write_text("x")) == (1, ["backup"])
    with pytest.raises(SystemExit):
        run(*CHOSEN)
    assert all_areas.read_record(root) == {}


def test_the_shards_of_the_workflow_have_each_area_once():
    workflow = (all_areas.ROOT / ".github/workflows/slow.yml").read_text()
    numbers = re.search(r"shard: \[(.*)\]", workflow)[1].split(", ")
    count = re.search(r'--shard "\$SHARD/(\d+)"', workflow)[1]
    assert sorted(area for number in numbers for area in all_areas.shard(f"{number}/{count}")) == sorted(
        AREAS
    )
