"""Differences, gaps, their acceptances and the options, through the driver and on constructed histories."""

import io
import itertools
import json
import random
import re
from dataclasses import replace

import pytest

from barnabas.exploration.observing.history import History
from barnabas.exploration.options import COMMAND, parse_options
from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.planning.plan import Scope, choose
from barnabas.exploration.reporting import page
from barnabas.exploration.reporting.acceptances import Name, parse_acceptance
from barnabas.exploration.reporting.findings import Outcome, check_acceptance
from barnabas.exploration.running.search import search
from barnabas.testing.events import Event
from barnabas.testing.value_hashes import field_hashes, value_hash
from tests.support.histories import history
from tests.unit.exploration.constructed import BASE, START, A, B, correct_run, explored, with_work

OFFSETS = dict(zip("cdefghij", range(2, 10), strict=True))


def mutated(run, chance):
    """Lose, repeat or change one row of a run's last reading."""
    table, rows = chance.choice(list(run.readings.after.items()))
    old = chance.choice(sorted(rows))
    row = json.loads(old)
    column = chance.choice(list(row))
    new = json.dumps(row | {column: row[column] * 2 if chance.random() < 0.5 else None})
    added, removed = chance.choice([((), [old]), ([old], ()), ([new], [old])])
    change = {
        name: tuple((table[1], row) for row in rows)
        for name, rows in [("added", added), ("removed", removed)]
    }
    events = [*run.recorded, replace(run.recorded[-1], **change)]
    for trace in run.of("traced")[1:]:  # the marks are looked for in that same reading
        keys = [json.loads(row)["id"] for row in History(events).readings.after[table].elements()]
        events[trace.number] = replace(
            trace, offsets=tuple(sorted(OFFSETS[key] for key in keys if key in OFFSETS))
        )
    return History(events)


@pytest.mark.extended
@pytest.mark.parametrize("source", ["tables", "requests"])
def test_strict_mode_fails_for_any_row_or_request_that_is_lost_repeated_or_changed(source):
    def run_of(fault):
        run = history(correct_run(fault).replace("observe", f"observe source={source}"))
        faults.append(fault)
        return mutated(run, random.Random(seed)) if fault and fault == victim else run

    faults, victim = [], None
    kinds = ("take_partitions", "rebalance_mid_batch", "calls", "backlog", "gaps")
    summary, text = explored(run_of, kinds, is_strict=True)
    assert (summary.why_it_fails, set(summary.tally)) == ("", set(kinds)), text
    planned = summary.findings.safe
    for seed in range(60):
        victim = planned[seed % len(planned)]
        summary, text = explored(run_of, [victim.kind], is_strict=True)
        assert summary.findings.broken or summary.gate.differences, (seed, text)
        assert summary.why_it_fails, (seed, text)


CHANGED = with_work(f"{A}, {B}, update b1, commit 2, settled")
COLUMN = "changed,table=rows,column=amount"


@pytest.mark.parametrize(
    ("accepted", "passes"),
    [
        (COLUMN, True),
        ("differs,table=r*", True),
        ("changed,kind=calls", True),
        ("changed,table=rows,column=id", False),
        ("changed,topic=rows", False),
        ("repeated,table=rows", False),
        (f"{COLUMN},kind=crash", False),
        ("unjudged,kind=calls", False),
        ("duplicates", False),
        ("missing", False),
    ],
)
def test_a_difference_fails_strict_mode_unless_its_own_acceptance_is_given(accepted, passes):
    summary, text = explored(CHANGED, is_strict=True, accepted=[check_acceptance(accepted)])
    assert (not summary.why_it_fails, f"Accept: --explore-accept {COLUMN}\n" not in text) == (passes, passes)
    assert ("matched no finding" in text) != passes


def test_a_difference_is_shown_and_passes_without_strict_mode_and_the_table_adds_up():
    summary, text = explored(CHANGED, budget=2)
    assert (summary.failure(str), text.startswith("not strict")) == (None, True)
    assert "differs, by calls: rows: the row for b has amount 10 instead of 20" in text
    *counts, total = map(int, re.search(r"(?m)^total (.*)", text)[1].split())
    assert (counts[:4], sum(counts), total) == ([0, 2, 0, 0], total, len(summary.plan.faults))
    assert page.section_of("test", summary, str).html().count("<li>[") == 2


def test_an_accepted_finding_hides_no_other_difference_of_its_run():
    run_of = with_work(f"fail a, {A}, insert a1, insert x1 >alerts, {B}, commit 2, settled")
    summary, _ = explored(run_of, budget=1, is_strict=True, accepted=["duplicates"])
    assert [str(item.name) for item in summary.gate.differences] == ["extra,table=alerts"]
    assert summary.why_it_fails


def test_unusual_input_has_its_own_acceptance_and_an_exit_is_named():
    run_of = with_work(f"inserted, {A}, exited detail=code_1, {B}, insert x1 >alerts, commit 2, settled")
    _, text = explored(run_of, ["gaps"])
    assert "extra,table=alerts,kind=gaps" in text
    assert "the service exited by itself, with code_1, at: add_gaps" in text


@pytest.mark.parametrize(("is_strict", "fails"), [(False, False), (True, True)])
def test_a_kind_without_a_judged_run_is_a_gap_and_strict_mode_tries_again(is_strict, fails):
    def run_of(fault):
        return f"{START}, fault @, {A}" if fault and fault.kind != "calls" else correct_run(fault)

    kinds, gap = ("rebalance_mid_batch", "calls"), "unjudged,kind=rebalance_mid_batch,target=billing"
    summary, text = explored(run_of, kinds, budget=2, is_strict=is_strict)
    assert (bool(summary.why_it_fails), summary.findings.runs, gap in text) == (fails, 2 + is_strict, True)
    assert not explored(run_of, kinds, budget=2, is_strict=is_strict, accepted=[gap])[0].why_it_fails


def test_a_kind_beyond_the_budget_and_a_table_that_is_not_compared_are_gaps():
    sizes = iter(range(1, 99))

    def run_of(fault):
        return f"{correct_run(fault)}, insert {'p1 ' * next(sizes)} >polls"

    summary, _ = explored(run_of, ("calls", "backlog"), budget=1, is_strict=True)
    assert [str(gap.name) for gap in summary.gate.gaps] == [
        "unjudged,kind=backlog,target=orders",
        "unjudged,table=polls",
    ]


@pytest.mark.parametrize(("pattern", "gaps"), [("ordrs", ["ordrs"]), ("ord*", []), ("!other", [])])
def test_a_filter_that_matches_nothing_is_a_gap(pattern, gaps):
    base = History(
        [replace(one, topic="orders") if one.kind == "request" else one for one in history(BASE).recorded]
    )
    plan = choose({}, [base], Scope(topics=[pattern]))
    assert list(plan.gaps) == [(("target", name),) for name in gaps]


def test_a_topic_whose_values_are_new_in_each_run_is_a_gap():
    values = iter("123456789")
    summary, text = explored(
        lambda fault: correct_run(fault).replace(A, f"{A}, store a{next(values)}"), budget=1, is_strict=True
    )
    assert "unjudged,topic=invoices" in [str(gap.name) for gap in summary.gate.gaps]
    assert summary.run_lines[0].endswith(": partly safe: it could not compare the topic invoices")
    assert re.search(r"(?s)kind +safe +partly safe.*total +0 +1 .*0 safe, 1 partly safe", text)
    assert "held in" not in text


@pytest.mark.parametrize(
    ("accepted", "gaps"),
    [
        ("differs,topic=invoices", ["unjudged,kind=backlog,target=orders"]),
        (
            "differs,topic=invoices,kind=calls",
            ["unjudged,kind=backlog,target=orders", "unjudged,topic=invoices"],
        ),
        ("changed,topic=invoices", ["unjudged,kind=backlog,target=orders", "unjudged,topic=invoices"]),
        ("differs,kind=backlog", ["unjudged,kind=backlog,target=orders", "unjudged,topic=invoices"]),
    ],
)
def test_only_a_topic_that_may_differ_in_every_way_needs_no_comparison(accepted, gaps):
    values = iter("123456789")

    def run_of(fault):
        return correct_run(fault).replace(A, f"{A}, store a{next(values)}")

    summary, _ = explored(run_of, ("calls", "backlog"), budget=1, is_strict=True, accepted=[accepted])
    assert [str(gap.name) for gap in summary.gate.gaps if not gap.is_accepted] == gaps


@pytest.mark.parametrize(
    ("balances", "differences"),
    [([10, 30], []), ([10, 20], ["changed,topic=invoices"]), ([10, 10, 30], ["repeated,topic=invoices"])],
)
def test_json_values_are_compared_without_the_fields_that_are_new_in_each_run(balances, differences):
    ids = itertools.count()

    def run_of(fault):
        values = [
            {"account": {"balance": one, "version": next(ids)}} for one in (balances if fault else [10, 30])
        ]
        records = tuple(("m", value_hash(json.dumps(value).encode())) for value in values)
        run = history(correct_run(fault).replace(A, f"{A}, store {'m1 ' * len(records)}"))
        return History(
            [replace(one, records=records) if one.kind == "stored" else one for one in run.recorded]
        )

    summary, text = explored(run_of, budget=1, is_strict=True)
    assert [str(item.name) for item in summary.gate.differences] == differences
    assert ("unjudged,topic" in text, len(summary.findings.safe)) == (False, not differences)


@pytest.mark.parametrize(
    ("value", "names"),
    [
        (b' {"a b=": [1], "c": {"d": null}, "e": {}, "\\ud800": 1}', ["a%20b%3D.0", "c.d", "e", "%3F"]),
        (json.dumps(dict.fromkeys(range(200))).encode(), []),
        (b'{"a":' * 10_000, []),
        (b"{\xff", []),
        (b"{}", []),
        (b"[1]", []),
        (b"", []),
    ],
    ids=range(7),
)
def test_any_value_has_a_hash_and_a_json_object_one_for_each_field(value, names):
    assert list(field_hashes(value_hash(value))) == names
    assert value_hash(value) not in (value_hash(None), value_hash(value + b" "))


def test_an_exploration_that_judged_nothing_fails():
    assert explored(with_work(A))[0].why_it_fails == "it judged no run"


@pytest.mark.parametrize("is_strict", [False, True])
def test_nothing_can_accept_an_exploration_that_judged_nothing(is_strict):
    run_of = with_work(f"{A}, still_working")
    summary, text = explored(run_of, is_strict=is_strict)
    assert (summary.offered, summary.block, "Accept:" in text) == ([], "", False)
    pasted = [str(gap.name) for gap in summary.gate.gaps]
    summary, text = explored(run_of, is_strict=is_strict, accepted=pasted)
    assert (len(pasted), summary.why_it_fails) == (1, "it judged no run")
    assert "\ngap: Barnabas could not check" in summary.failure(str)


def test_an_accepted_finding_of_the_run_without_a_fault_is_no_judged_run():
    read = "declared, started, seed a1 b2, joined, read 0 2"

    def run_of(fault):
        if fault and fault.is_injected:
            return f"{read}, fault @, still_working"
        return f"{read}, commit 2, store a1 b2, test_ended, settled"

    options = {"kinds": ["hold_output", "take_partitions"], "is_strict": True}
    accepted = ["early_commit,topic=invoices"]
    gaps = [str(gap.name) for gap in explored(run_of, accepted=accepted, **options)[0].gate.gaps]
    summary, _ = explored(run_of, accepted=accepted + gaps, **options)
    assert (bool(gaps), summary.why_it_fails) == (True, "it judged no run")


@pytest.mark.parametrize(("failures", "why"), [(2, "it has 1 finding(s)"), (3, "it had to stop")])
def test_a_baseline_without_an_outcome_is_tried_three_times(failures, why):
    unread = History([*history(BASE).recorded, Event(kind="unobserved", target="db", error="too slow")])
    runs = [unread] * failures
    early = with_work(f"commit 2, hold a, held, {A}, {B}, settled")
    summary, _ = explored(lambda fault: runs.pop() if runs else early(fault), budget=2)
    assert (summary.why_it_fails, "too slow" in summary.failure(str)) == (why, failures == 3)


def test_one_cause_gets_a_line_for_each_kind_and_table():
    base = BASE.replace("insert a1", "insert a1, insert a1 >audit")

    def run_of(fault):
        return f"{START}, fault @, read 0 2, {B}, commit 2, settled" if fault else base

    _, text = explored(run_of, ("take_partitions", "calls"))
    lines = re.findall(r"broke, by (\w+): (\w+):", text)
    assert sorted(lines) == [
        (kind, table) for kind in ("calls", "take_partitions") for table in ("audit", "rows")
    ]


def test_a_terminal_gets_one_line_of_progress_and_only_verbose_mode_every_run(capsys):
    explored(terminal=(terminal := io.StringIO()), budget=3)
    assert (re.findall(r"\[\d/3]", terminal.getvalue()), terminal.getvalue().count("\n")) == (
        ["[1/3]", "[2/3]", "[3/3]"],
        1,
    )
    assert capsys.readouterr().out == ""
    explored(is_verbose=True, budget=3)
    assert len(capsys.readouterr().out.splitlines()) == 3


@pytest.mark.parametrize(("others", "budget", "counts"), [(0, 3, (6, 0)), (9, 14, (10, 9)), (2, 42, (20, 2))])
def test_faults_that_share_a_run_count_once_and_leave_room_for_other_kinds(others, budget, counts):
    texts = [
        f"drop_request:{api},after={after}" for api in ("Produce", "OffsetCommit") for after in range(30)
    ]
    faults = [*map(Fault.parse, [*texts, *(f"fail_call,after={after}" for after in range(others))])]
    base, tried = history(BASE), []

    def name(fault):
        tried.append(fault.kind)
        return ""

    search(faults, budget, run=lambda _: Outcome(False), name=name, replay=str, show=str, baselines=[base])
    assert (tried.count("requests"), tried.count("calls")) == counts


def test_any_name_survives_its_acceptance_and_any_text_is_read_or_refused():
    chance = random.Random(1)
    pieces = [
        "changed",
        "unjudged",
        "missing",
        ",",
        "=",
        "table",
        "kind",
        "%",
        "%2C",
        "*",
        " ",
        "é",
        "\n",
        "[",
    ]
    for _ in range(500):
        text = "".join(chance.choices(pieces, k=chance.randrange(1, 7)))
        name = Name.of("changed", table=text)
        assert parse_acceptance(str(name)) == name
        try:
            assert check_acceptance(text) == text
        except ValueError as error:
            assert re.search("needs one or more of|is not a fault", str(error))  # noqa: PT017


@pytest.mark.parametrize(
    ("file", "table"), [("barnabas.toml", "explore"), ("pyproject.toml", "tool.barnabas.explore")]
)
def test_options_stand_in_the_nearest_configuration_file(tmp_path, monkeypatch, file, table):
    (tmp_path / file).write_text(
        f'[{table}]\nstrict = true\nbudget = 7\naccept = ["lost"]\nreport = "r.html"\n'
        'kinds = ["crash", "gaps"]'
    )
    (tmp_path / "module").mkdir()
    (tmp_path / "module/pyproject.toml").write_text("[tool.other]")
    monkeypatch.chdir(tmp_path / "module")
    options = parse_options(COMMAND, budget=9, accept=[COLUMN], strict=None)
    assert (options.is_strict, options.budget, options.accepted) == (True, 9, ["lost", COLUMN])
    assert (options.report_path, options.scope.kinds) == (tmp_path / "r.html", ("crash", "gaps"))
    assert options.mode == f"strict mode; options from {tmp_path / file}"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("budgets = 1", "unknown key"),
        ('accept = "lost"', "must be a list"),
        ("strict = 'no'", "boolean"),
        ("[", "line 2|end of"),
        ('accept = ["unjudged,kind=trafic"]', "'trafic' is not a kind"),
        ('accept = ["changed,table=a,kind=x*"]', "is not a kind"),
        ("kinds = [1]", "each of kinds"),
        ("kinds = 1", "kinds must be"),
        ("kinds = []", "is not a kind"),
        (r'report = "a\u0000"', "report must be a path"),
    ],
)
def test_a_wrong_configuration_file_is_named(tmp_path, monkeypatch, text, message):
    (tmp_path / "barnabas.toml").write_text(f"[explore]\n{text}")
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ValueError, match=f"barnabas.toml: .*({message})"):
        parse_options(COMMAND)


@pytest.mark.parametrize("text", ["[explor]\nstrict = true", "strict = true", "[tool.barnabas.explore]"])
def test_options_outside_their_table_are_refused(tmp_path, monkeypatch, text):
    (tmp_path / "barnabas.toml").write_text(text)
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ValueError, match=r"barnabas\.toml: the file has the unknown key '\w+'; use explore"):
        parse_options(COMMAND)


def test_a_store_without_a_proxy_is_a_gap():
    def gaps(run_of):
        summary, _ = explored(run_of, ("calls", "take_partitions"), is_strict=True)
        return [str(gap.name) for gap in summary.gate.gaps], bool(summary.why_it_fails)

    for output in ("", r"store \g<1>1, "):
        without_calls = gaps(lambda fault, output=output: re.sub(r"call (\w), ", output, correct_run(fault)))
        assert without_calls == (["unjudged,kind=calls,target=db"], True)
    assert gaps(correct_run) == ([], False)


def test_a_fault_that_is_not_judged_is_a_gap_although_others_of_its_kind_are():
    def run_of(fault):
        return f"{START}, fault @, {A}" if fault and fault.method == "fail_call" else correct_run(fault)

    gap = "unjudged,kind=calls,target=db,fault=fail_call"
    summary, _ = explored(run_of, is_strict=True)
    assert ([str(item.name) for item in summary.gate.gaps], bool(summary.why_it_fails)) == ([gap], True)
    assert not explored(run_of, is_strict=True, accepted=[check_acceptance(gap)])[0].why_it_fails
    assert explored(with_work(A), is_strict=True, accepted=[gap])[0].why_it_fails


@pytest.mark.parametrize(
    ("method", "failure", "gaps"),
    [("fail_call", None, 0), ("fail_call", "assert 2 == 3", 1), ("hold_calls", None, 1)],
    ids=["others test the same", "the test fails", "no other tests the order of commits"],
)
def test_a_fault_that_meets_no_request_is_a_gap_only_if_it_leaves_a_doubt(method, failure, gaps):
    def run_of(fault):
        is_missed = fault and fault.method == method
        return Outcome(False, failure, histories=[history(BASE)]) if is_missed else correct_run(fault)

    assert len(explored(run_of, is_strict=True)[0].gate.gaps) == gaps


def test_what_the_copies_use_up_is_accepted_for_their_kind_alone():
    def run_of(fault):
        return correct_run(fault).replace("insert i1 j1", "insert i1 j0")

    summary, text = explored(run_of, ["backlog"], is_strict=True)
    assert [str(item.name) for item in summary.gate.differences] == [f"{COLUMN},kind=backlog"]
    assert ("raise that limit" in text, "changed,kind=backlog" in text) == (True, False)
    assert explored(CHANGED, is_strict=True, accepted=[f"{COLUMN},kind=backlog"])[0].why_it_fails


def test_a_table_that_is_written_without_input_too_is_a_gap():
    def run_of(fault):
        if fault and fault.is_lasting:
            return "observe, declared, started, seed a1 b2, fault @, insert n1 n2 >notes, test_ended, settled"
        notes = "n1" if fault and fault.method == "fail_calls" else "n1 n2"
        return correct_run(fault).replace(B, f"{B}, insert {notes} >notes")

    summary, text = explored(run_of, budget=1, is_strict=True)
    assert [str(gap.name) for gap in summary.gate.gaps] == ["unjudged,table=notes"], text
    assert not summary.findings.broken
