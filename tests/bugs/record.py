"""Records histories of the collection for the tests of the verdicts: `python -m tests.bugs.record`.

The histories of `CASES` are not recorded again. They have no keys, like the history of a run with more
records than the recorder itemises, so they test the verdicts that rest on counts.
"""

import gzip
import json
import os
import sys
import tempfile
from pathlib import Path

from barnabas.exploration.planning.fault import Fault
from barnabas.exploration.running.trial import Trial
from barnabas.testing import KafkaBroker
from harness.bug_collection import FOLDER, command, python_files
from tests.support.user_commands import run

RECORDING = FOLDER / "histories.json.gz"
KEYED_RECORDING = FOLDER / "keyed_histories.json.gz"

HOLD, REFUSE = "hold_output:2,topic=invoices", "refuse_output,topic=invoices"
TAKE, REBALANCE = "take_partitions,group=billing", "rebalance_mid_batch:2,topic=orders,group=billing"
ABORTED, POISON = "add_aborted,topic=orders", "add_poison,topic=orders"
LASTING = f"{REFUSE},times=all"
ALONE, LATE = "refuse_alone:1,topic=invoices,input=orders", "late_response,topic=invoices"
WIDE_INPUT, WIDE_OUTPUT = "add_partitions,topic=orders", "add_partitions,topic=invoices"
NONE, DEAD_LETTER = "none,topic=invoices", "refuse_output,topic=dead-letters"
AT_START, HALFWAY = (f"rebalance_mid_batch:{count},topic=orders,group=ledger" for count in (0, 3))

CASES = {
    "python plain commits_first once": {HOLD: "early_commit", REFUSE: "early_commit", TAKE: ""},
    "python plain output_queued once": {HOLD: "early_commit"},
    "python plain ignores_delivery once": {HOLD: "", REFUSE: "lost"},
    "python plain charges_again restarted": {TAKE: "duplicates", REFUSE: ""},
    "python plain last_offset once": {HOLD: "last_offset"},
    "python plain reads_aborted once": {ABORTED: "read_uncommitted"},
    "python plain dies_on_poison once": {POISON: "poison"},
    "python plain correct once": {HOLD: "", REFUSE: "", TAKE: "", REBALANCE: "", ABORTED: ""},
    "python filtering correct once": {HOLD: "", REFUSE: ""},
    "python aggregating correct restarted": {HOLD: "", REFUSE: "", REBALANCE: ""},
    "python transactional offsets_outside once": {HOLD: "bypassed_transaction"},
    "python transactional keeps_batch once": {REBALANCE: "visible_twice"},
    "python transactional correct restarted": {REFUSE: "", TAKE: "", REBALANCE: ""},
    "spring skips_failures once": {REFUSE: "", LASTING: "lost"},
    "spring correct once": {LASTING: ""},
    "node correct once": {HOLD: ""},
    "streams at_least_once once": {HOLD: "", TAKE: ""},
    "streams exactly_once_v2 once": {HOLD: "", REFUSE: "", TAKE: ""},
}
"""Service -> fault -> the cause that its history must give; empty for none."""

KEYED_CASES = {
    "python pool commits_own once": {NONE: "commit_ahead"},
    "python pool any_worker once": {ALONE: "reordered"},
    "python pool correct once": {NONE: "", ALONE: "", REFUSE: "", HOLD: ""},
    "python batching last_partition once": {WIDE_INPUT: "uncommitted"},
    "python batching correct once": {WIDE_INPUT: ""},
    "python serial without_key once": {WIDE_OUTPUT: "split_key"},
    "python serial ends_at_rebalance once": {HALFWAY: "never_returns"},
    "python serial correct once": {WIDE_OUTPUT: "", HALFWAY: "", REFUSE: "", LATE: ""},
    "python publishing resends once": {LATE: "resent"},
    "python publishing correct once": {LATE: ""},
    "python live starts_at_end once": {AT_START: "skipped"},
    "python live correct once": {AT_START: ""},
    "python inbox notes_first once": {REFUSE: "dropped_on_retry"},
    "python inbox correct once": {REFUSE: "", ALONE: ""},
    "python retrying drops_dead_letter once": {DEAD_LETTER: "lost"},
    "python retrying correct restarted": {DEAD_LETTER: "", ALONE: "", NONE: ""},
    "python outbox correct once": {NONE: "early_commit", REFUSE: "early_commit", HALFWAY: ""},
    "sarama kafka_go_aborted once": {ABORTED: "read_uncommitted"},
}
"""The same for histories with keys."""


def has_passed(service, kafka, directory):
    language, *arguments = service.split()
    if language != "python":
        variables = {"KAFKA_BOOTSTRAP_SERVERS": kafka.bootstrap_servers}
        return not run(*command(language), *arguments, cwd=directory, **variables).returncode
    os.environ["SERVICE"] = " ".join(arguments)
    test = {}
    exec(python_files(os.environ["SERVICE"])[1].read_text(), test)
    try:
        test["test_billing"](kafka)
    except AssertionError:
        return False
    return True


def record(service, fault):
    topics = ["orders", "invoices", "latest", "dead-letters", "orders-retry"]
    with tempfile.TemporaryDirectory() as directory, KafkaBroker(topics=topics) as kafka:
        path = Path(directory, "history")
        trial = Trial("", kafka, Fault.parse(fault) if fault else None, path)
        has_failed = not has_passed(service, kafka, directory)
        trial.finish()
        return {"has_failed": has_failed, "seen": trial.seen["", None], "history": path.read_text()}


if __name__ == "__main__":
    sys.path.append(str(FOLDER / "python"))
    runs = {
        service: {fault: record(service, fault) for fault in ("", *faults)}
        for service, faults in KEYED_CASES.items()
    }
    KEYED_RECORDING.write_bytes(gzip.compress(json.dumps(runs).encode(), mtime=0))
