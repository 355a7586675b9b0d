"""Play every scenario and compare its output with its file.

`pytest tests/transcripts --rewrite-transcripts` regenerates the files; review the diff.
"""

from pathlib import Path

import pytest

from tests.transcripts.player import Player
from tests.transcripts.transcript import differences, read, write

FOLDER = Path(__file__).parent
SCENARIOS = sorted(path.relative_to(FOLDER).as_posix() for path in FOLDER.rglob("*.txt"))
SCENARIOS_MIN = 40


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_scenarios_responses_and_records_match_its_transcript(name: str, rewrite: bool) -> None:
    path = FOLDER / name
    blocks = read(path)
    outputs, wrong = differences(path, blocks, Player().run)
    if rewrite:
        write(path, blocks, outputs)
    else:
        assert wrong is None, wrong


def test_a_mismatch_is_shown_as_a_line_diff(tmp_path: Path) -> None:
    path = tmp_path / "wrong.txt"
    path.write_text("# Nobody is there.\n\na beats member=nobody\n----\na <- Heartbeat ok\n")
    _, wrong = differences(path, read(path), Player().run)
    assert wrong is not None
    assert f"{path}:3:" in wrong
    assert "  - a <- Heartbeat ok" in wrong
    assert "  + a <- Heartbeat UNKNOWN_MEMBER_ID" in wrong


def test_at_least_the_minimum_number_of_scenario_files_is_found() -> None:
    assert len(SCENARIOS) >= SCENARIOS_MIN


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_scenario_begins_with_a_comment(name: str) -> None:
    assert (FOLDER / name).read_text().startswith("# ")
