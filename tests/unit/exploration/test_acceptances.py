"""What a printed acceptance covers, and what must stay red beside it, on constructed histories."""

import tomllib
from dataclasses import replace

import pytest

from barnabas.exploration.judging.verdicts import assess
from barnabas.exploration.options import COMMAND, options_of_command, parse_options
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.reporting.acceptances import covers_difference, difference_name
from barnabas.exploration.reporting.advice import fix
from barnabas.exploration.reporting.findings import Outcome, covering
from barnabas.exploration.reporting.offers import block
from tests.support.histories import assessment, baseline, ending, history, verdicts
from tests.unit.exploration.constructed import START, A, B, explored, with_work

READ = START.removeprefix("observe, ")
SENDS = f"{READ}, store a1, commit 1, store b2, commit 2, test_ended, settled"
CRASH = "crash:1,topic=orders,group=billing"


@pytest.mark.parametrize(
    ("again", "expected"),
    [
        ("read 1 2, store b2", "repeated,topic=invoices"),
        ("read 0 2, store b2", "repeated,topic=invoices"),
        ("read 1 2, store b2, commit 2, exited, read 0 2", "repeated,topic=invoices"),
        ("read 0 2, store a1 b2", "replayed,topic=invoices,kind=crash"),
        ("store a1, read 1 2, store b2", "replayed,topic=invoices,kind=crash"),
        ("read 1 2, commit 2, exited, read 1 2, store b2", "replayed,topic=invoices,kind=crash"),
    ],
    ids=[
        "resumes",
        "only rebuilds its state",
        "rebuilds it later",
        "resends everything",
        "from its store",
        "at a second start",
    ],
)
def test_repeated_covers_only_input_that_the_fault_left_unfinished(again, expected):
    run = f"{READ}, store a1, commit 1, store b2, fault, exited, {again}, commit 2, settled"
    fault, (difference,) = Fault.parse(CRASH), assessment(CRASH, run, SENDS).clearance.differences
    assert str(difference_name(fault, difference)) == expected
    for text in ("repeated,topic=invoices", "duplicates,topic=invoices"):
        assert covers_difference(text, fault, difference) == expected.startswith("repeated")
    assert covers_difference("duplicates", fault, difference)


@pytest.mark.parametrize("race", ["commit 2, store a1", "store a1, commit 2"])
def test_what_an_outbox_sends_again_after_its_commit_was_unfinished(race):
    base = f"{READ}, commit 2, store a1 b2, test_ended, settled"
    run = f"{READ}, {race}, fault, exited, store a1 b2, settled"
    assert [found.how for found in assessment(CRASH, run, base).clearance.differences] == ["repeated"]


def test_a_kind_that_the_budget_left_out_gets_no_acceptance():
    run_of, kinds = with_work(f"{A}, {B}, commit 2, settled"), ["take_partitions", "gaps"]
    summary, text = explored(run_of, kinds, budget=1, is_strict=True)
    assert "To close it: Raise the budget" in text
    assert (bool(summary.why_it_fails), "unjudged,kind=gaps" in text) == (True, False)


def test_pasting_the_block_does_not_accept_a_replay_of_finished_work():
    repeated, replayed = "repeated,topic=invoices", "replayed,topic=invoices,kind=deploy"
    for present in ([], [replayed]):
        text = block([repeated, replayed], None, present).partition("\n")[2]
        assert replayed in text
        assert tomllib.loads(text)["explore"]["accept"] == [*present, repeated]


def audited(balance):
    work = f"{A}, insert a1 >audit, {B}, insert b2 >audit"
    again = f"fault @, read 0 2, insert a1 >audit, update b{balance}, "
    return lambda fault: f"{START}, {work}, {again if fault else ''}commit 2, settled"


def test_the_acceptance_of_one_table_leaves_another_red_and_a_wide_one_gets_a_note():
    twin, _ = explored(audited(2), budget=1, is_strict=True)
    accepted = tomllib.loads(twin.block.partition("\n")[2])["explore"]["accept"]
    assert accepted == ["duplicates,table=audit"]
    twin, text = explored(audited(2), budget=1, is_strict=True, accepted=accepted)
    assert (twin.why_it_fails, "can hide" in text) == ("", False)
    bug, _ = explored(audited(4), budget=1, accepted=accepted)
    assert "rows: the row for b has amount 40 instead of 20. [duplicates]" in bug.failure(str)
    wide, text = explored(audited(4), budget=1, is_strict=True, accepted=["duplicates"])
    assert not wide.why_it_fails
    assert 'this test needs only "duplicates,table=rows", "duplicates,table=audit"' in text


@pytest.mark.parametrize(("sent", "is_covered"), [("a1 b2", True), ("a1", False)])
def test_the_early_commit_of_an_outbox_does_not_cover_its_loss(sent, is_covered):
    fault, start = "refuse_output,topic=invoices", f"{READ}, commit 2"
    run, base = (
        f"{start}, fault @, refuse a1, exited, store {sent}, settled",
        f"{start}, store a1 b2, settled",
    )
    (found,) = verdicts(fault, run, base, has_failed=not is_covered)
    assert bool(covering(["early_commit,topic=invoices"], Fault.parse(fault), found)) == is_covered


def test_errors_that_are_accepted_after_a_failure_are_not_accepted_for_valid_input():
    run_of = with_work(f"inserted, {A}, {B}, insert x1 >errors, commit 2, settled")
    summary, _ = explored(run_of, ["gaps"], is_strict=True, accepted=["extra,table=errors"])
    assert summary.offered == ["extra,table=errors,kind=gaps"]


def test_missing_data_is_offered_as_a_loss_and_not_at_all_if_the_test_failed(tmp_path):
    def run_of(fault):
        sent = "fault @, exited, looked @, test_ended" if fault else "store a1 b2 is_service=1"
        return Outcome(bool(fault), fault and failure, histories=[history(f"declared @, {sent}, settled")])

    failure = None
    summary, _ = explored(run_of, ["crash"], is_strict=True)
    block = replace(summary, file=tmp_path / "pyproject.toml", accepted_in_file=["stuck"]).block
    assert ("# This accepts a LOSS" in block, '# "missing,topic=invoices",' in block) == (True, True)
    assert tomllib.loads(block.partition("\n")[2]) == {
        "tool": {"barnabas": {"explore": {"accept": ["stuck"]}}}
    }
    failure = "timed out"
    summary, text = explored(run_of, ["crash"], accepted=["missing,topic=invoices"])
    assert (summary.why_it_fails, summary.offered, "[lost]" in text) == ("it has 1 finding(s)", [], True)


def test_a_gap_is_a_sentence_with_advice_and_a_lasting_refusal_runs_once():
    def run_of(fault):
        faults.append(fault)
        return f"{READ}, fault @, refuse a1" if fault else SENDS.removesuffix(", test_ended, settled")

    faults = []
    _, text = explored(run_of, ["refuse_output"], is_strict=True)
    subject = "what the service does when a send is refused (refuse_output at invoices)"
    assert f"gap: Barnabas could not check {subject}, because the run ended before" in text
    assert "  To close it: Start the service with" in text
    assert [fault.is_lasting for fault in faults if fault] == [False, False, True]


@pytest.mark.parametrize(
    ("updates", "expected"), [("t2", "safe"), ("t1 t1 t3 t2", "safe"), ("t2 t1", "differs")]
)
def test_a_topic_that_is_a_table_is_compared_by_its_last_values(updates, expected):
    base, run = (
        f"{READ}, {work}, commit 2, settled" for work in ("store t1 t2", f"fault, read 0 2, store {updates}")
    )
    assert ending(CRASH, run, base, roles=["table_topic=invoices"]).startswith(expected)


@pytest.mark.parametrize(("position", "began_at_end"), [(2, True), (1, False)])
def test_only_a_consumer_that_began_at_the_end_is_advised_to_begin_earlier(position, began_at_end):
    start = "seed a1 b2, joined, fault, request api=ListOffsets"
    run = f"{start}, sought {position}, seed c3, read {position} 3, store c3, commit 3"
    found = verdicts("drop_request:Fetch", run, "seed a1 b2 c3, joined, read 0 3, store a1 b2 c3, commit 3")
    assert (found[0].cause, "auto.offset.reset" in fix(found[0])) == ("skipped", began_at_end)


def test_an_idle_broker_is_no_baseline():
    bases = [history("no_input, ended"), baseline("no_input, store a1, store b2")]
    run = history("no_input, fault, refuse a1, store b2")
    found = assess(Fault.parse("refuse_output,topic=invoices"), [run], bases, has_failed=True)
    assert [verdict.cause for verdict in found.verdicts] == ["lost"]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_beside_the_tests_is_read_or_named(tmp_path, monkeypatch, encoding):
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/barnabas.toml").write_text("[explore]\r\nstrict = true", encoding)
    monkeypatch.chdir(tmp_path)
    assert parse_options(COMMAND, tmp_path / "tests/unit").is_strict
    assert options_of_command(COMMAND, ["go", "test", "./tests/..."]).is_strict
    assert "NOT READ" in options_of_command(COMMAND, ["make", "check"]).mode


@pytest.mark.parametrize(
    "table", ["tool.barnabas.exploration", "tool.barnabus.explore", "explore", "tool.barnabas"]
)
def test_a_misspelt_table_of_pyproject_is_refused(tmp_path, table):
    (tmp_path / "pyproject.toml").write_text(f"[{table}]\nstrict = true")
    with pytest.raises(ValueError, match=r"pyproject\.toml: .*; use .*explore"):
        parse_options(COMMAND, tmp_path)
