"""Records histories of the collection for the tests of the verdicts: `python -m tests.bugs.record`."""

import gzip
import json
import os
import sys
import tempfile
from pathlib import Path

from barnabas.testing import KafkaBroker
from barnabas.testing.exploration.fault import Fault
from barnabas.testing.exploration.trial import Trial
from tests.bugs.programs import FOLDER, command
from tests.support.user_commands import run

RECORDING = FOLDER / "histories.json.gz"

HOLD, REFUSE = "hold_output:2,topic=invoices", "refuse_output,topic=invoices"
TAKE, REBALANCE = "take_partitions,group=billing", "rebalance_mid_batch:2,topic=orders,group=billing"
ABORTED, POISON = "add_aborted,topic=orders", "add_poison,topic=orders"
LASTING = f"{REFUSE},times=all"

CASES = {
    "python plain commits_first once": {HOLD: "early_commit", REFUSE: "early_commit", TAKE: ""},
    "python plain output_queued once": {HOLD: "early_commit"},
    "python plain ignores_delivery once": {HOLD: "", REFUSE: "lost"},
    "python plain charges_again restarted": {TAKE: "duplicates", REFUSE: "redelivery"},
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


def has_passed(service, kafka, directory):
    language, *arguments = service.split()
    if language != "python":
        variables = {"KAFKA_BOOTSTRAP_SERVERS": kafka.bootstrap_servers}
        return not run(*command(language), *arguments, cwd=directory, **variables).returncode
    os.environ["SERVICE"] = " ".join(arguments)
    test = {}
    exec((FOLDER / "python/happy_path.py").read_text(), test)
    try:
        test["test_billing"](kafka)
    except AssertionError:
        return False
    return True


def record(service, fault):
    topics = ["orders", "invoices", "latest", "dead-letters"]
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
        for service, faults in CASES.items()
    }
    RECORDING.write_bytes(gzip.compress(json.dumps(runs).encode(), mtime=0))
