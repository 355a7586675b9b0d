"""Services whose right verdict depends on what they leave behind, or on whether they make progress.

The collection measures exploration, so never change a service or its test to get a verdict.
"""

import functools
import json
import os
import shutil
import sys
from pathlib import Path
from typing import NamedTuple

from harness import toolchain
from harness.postgres import create_database
from tests.bugs.programs import Exploration
from tests.support.user_commands import run_pytest

FOLDER = Path(__file__).parent
RUNTIME = FOLDER.parent / "databases/python"


class Case(NamedTuple):
    """A program, its test in ordinary.py, and a short exploration. A bug must get one of `causes` there.

    A twin has its `causes` by design. `role` is the option that settles an uncertain role.
    """

    program: str
    test: str
    kinds: str
    budget: int
    causes: str = ""
    role: str = ""


BUGS = {
    "commits_first": Case("stores.py", "test_ignores_an_empty_payment", "calls", 3, "early_commit"),
    "retries_statement": Case("stores.py", "test_credits", "calls", 10, "lost"),
    "stores_first_100": Case("stores.py", "test_stores", "backlog", 2, "lost"),
    "stale_lock": Case("stores.py", "test_stores", "crash", 1, "stuck"),
    "repeats_batch": Case("stores.py", "test_credits", "calls", 8, "duplicates"),
    "skips_one": Case("stores.py", "test_stores", "deploy", 3, "lost skipped"),
    "seeks_to_end": Case("stores.py", "test_stores", "deploy", 3, "lost skipped"),
    "drops_queue": Case("stores.py", "test_stores", "calls", 8, "lost early_commit"),
    "requeues_poison": Case("stores.py", "test_stores", "poison_progress", 1, "poison"),
    "dies_at_poison": Case("stores.py", "test_stores", "poison_progress", 1, "poison"),
    "only_partition_0": Case("stores.py", "test_stores", "partitions_progress", 1, "partitions"),
    "alerts_and_drops": Case("receipts.py", "test_sends_receipts", "refuse_output", 1, "lost"),
    "stops_at_refusal": Case("receipts.py", "test_sends_receipts", "refuse_output", 1, "stuck"),
    "assigns_and_commits": Case("receipts.py", "test_sends_prices", "hold_output", 2, "early_commit"),
    "redis_again": Case("others.py", "test_credits_in_redis", "crash", 1, "duplicates"),
    "sqlite_again": Case("others.py", "test_credits_in_sqlite", "crash", 1, "duplicates"),
    "longer_repeat": Case("others.py", "test_charges", "calls", 6, "duplicates"),
    "sends_without_row": Case("unseen.py", "test_sends_receipts_and_cleans_up", "calls", 1, "lost"),
    "keeps_buffer_full": Case("unseen.py", "test_stores", "backlog", 1, "multiplied"),
    "drops_rejected": Case("unseen.py", "test_stores", "backlog", 1, "lost"),
    "own_offsets": Case("unseen.py", "test_stores", "poison_progress", 1, "poison"),
    "each_replica_reads_all": Case("unseen.py", "test_charges", "traffic", 1, "multiplied"),
    "stores_then_sends": Case("unseen.py", "test_takes_payments_over_http", "refuse_output,crash", 3, "lost"),
    "resends_everything": Case("repeats.py", "test_sends_receipts", "deploy", 2, "replayed"),
    "credits_each_attempt": Case("repeats.py", "test_credits", "crash", 1, "duplicates"),
    "each_replica_books_all": Case("repeats.py", "test_credits", "traffic", 1, "multiplied"),
    "seeks_to_checkpoint": Case("repeats.py", "test_credits", "traffic", 1, "replayed"),
    "resumes_from_rare_commit": Case(
        "repeats.py", "test_sends_receipts_with_a_database", "deploy", 3, "replayed"
    ),
    "crashes_at_position": Case(
        "repeats.py", "test_sends_receipts_with_a_database", "poison_progress", 1, "poison"
    ),
    "marks_before_sending": Case("repeats.py", "test_relays_from_postgres", "crash", 2, "lost"),
    "notes_without_row": Case("designs.py", "test_stores", "calls", 1, "lost"),
    "reuses_row": Case("designs.py", "test_stores_one_at_a_time", "backlog,traffic", 2, "missing"),
    "restores_and_drops": Case("designs.py", "test_sends_receipts", "refuse_output", 1, "lost"),
    "offset_before_rows": Case("designs.py", "test_stores", "crash", 5, "lost skipped"),
}

TWINS = {
    "sends_receipts": Case("repeats.py", "test_sends_receipts", "crash", 1),
    "books_each_attempt": Case("repeats.py", "test_credits", "crash", 1, "duplicates"),
    "stores_position": Case(
        "repeats.py", "test_sends_receipts_with_a_database", "poison_progress,partitions_progress", 2
    ),
    "relays": Case("repeats.py", "test_relays_from_postgres", "crash", 2),
    "takes_keys_from_sequence": Case("repeats.py", "test_stores_with_a_new_sequence", "crash", 1),
    "audited": Case("stores.py", "test_stores", "crash,take_partitions", 2),
    "filters": Case(
        "stores.py", "test_ignores_an_empty_payment", "calls,poison_progress,partitions_progress", 5
    ),
    "random_ids": Case("stores.py", "test_stores_new_ids", "crash,deploy", 4),
    "whole_batches": Case("stores.py", "test_stores", "backlog,calls", 4),
    "serial_keys": Case("stores.py", "test_credits", "crash", 4),
    "inbox_worker": Case("stores.py", "test_credits", "calls,crash", 5),
    "second_group": Case("stores.py", "test_stores", "backlog,crash", 3),
    "error_table": Case("receipts.py", "test_sends_receipts_with_a_database", "refuse_output", 1),
    "wrapped_dead_letter": Case("receipts.py", "test_sends_receipts", "refuse_output", 1),
    "redis_once": Case("others.py", "test_credits_in_redis", "calls,crash", 4),
    "sqlite_once": Case("others.py", "test_credits_in_sqlite", "crash,deploy", 2),
    "same_repeat": Case("others.py", "test_charges", "calls,crash", 4),
    "idle_kafkajs": Case("node", "test_sends_receipts", "take_partitions,requests", 8),
    "only_produces": Case("none", "test_publishes", "default", 6, role="output=payments"),
    "notes_to_input": Case("designs.py", "test_stores", "backlog,traffic,deploy", 5),
    "restores_earlier_receipts": Case(
        "designs.py", "test_adds_to_earlier_receipts", "crash,deploy,traffic", 4
    ),
    "restores_from_topic": Case("designs.py", "test_sends_receipts", "crash,deploy,traffic", 4),
    "offset_with_rows": Case("designs.py", "test_stores", "crash,take_partitions", 4),
}

BUGS_OF_TWINS = {
    "sends_receipts": "resends_everything stops_at_refusal assigns_and_commits",
    "books_each_attempt": "credits_each_attempt each_replica_books_all seeks_to_checkpoint",
    "stores_position": "resumes_from_rare_commit crashes_at_position own_offsets",
    "relays": "marks_before_sending stores_then_sends",
    "audited": "skips_one seeks_to_end stale_lock",
    "filters": "commits_first requeues_poison dies_at_poison",
    "random_ids": "only_partition_0 drops_queue",
    "whole_batches": "stores_first_100 keeps_buffer_full drops_rejected",
    "serial_keys": "retries_statement repeats_batch",
    "error_table": "sends_without_row",
    "wrapped_dead_letter": "alerts_and_drops",
    "redis_once": "redis_again",
    "sqlite_once": "sqlite_again",
    "same_repeat": "longer_repeat each_replica_reads_all",
    "notes_to_input": "notes_without_row reuses_row",
    "restores_from_topic": "restores_and_drops",
    "offset_with_rows": "offset_before_rows",
}
"""A correct service -> the bugs of the services that are most like it."""

OTHERS = {
    "resends_for_ever": Case("receipts.py", "test_sends_receipts", "refuse_output", 2),
    "has_fixed_port": Case("unseen.py", "test_stores_with_a_port", "traffic,crash", 2),
}
"""Waiting at a permanent refusal may be a design, and so may a single instance."""

MISJUDGED = {
    "drops_transfer": Case("misjudged.py", "test_transfers_and_asserts_nothing", "calls", 2),
    "books_again": Case("misjudged.py", "test_books_payments_without_keys", "crash", 1),
    "alerts_at_gaps": Case("misjudged.py", "test_stores", "gaps", 1),
    "commits_past_poison": Case("misjudged.py", "test_stores", "poison_progress", 1),
    "loses_in_two_ways": Case("misjudged.py", "test_stores", "calls,backlog", 8),
    "empties_outbox": Case("misjudged.py", "test_relays", "refuse_output", 1),
    "commits_before_sqlite": Case("misjudged.py", "test_sells", "calls,crash", 1),
    "limited_stock": Case("misjudged.py", "test_sells", "backlog,traffic", 2),
    "dying_thread": Case(
        "none", "test_stores_on_a_thread", "poison_progress,hold_output,rebalance_mid_batch", 2
    ),
    "two_consumers": Case("none", "test_forwards_and_stores_on_two_threads", "calls", 3),
    "changes_sent_row": Case("designs.py", "test_charges", "calls", 1),
    "outbox_gives_up": Case("designs.py", "test_sends_receipts_with_a_database", "refuse_output", 2),
}
"""Services that are easy to pass or to blame wrongly."""

SERVICES = BUGS | TWINS | OTHERS | MISJUDGED

ACCEPTED = {
    "sends_receipts": ["repeated,topic=receipts"],
    "books_each_attempt": ["duplicates,table=bookings"],
    "stores_position": ["repeated,topic=receipts"],
    "relays": ["repeated,topic=receipts"],
    "audited": ["changed,table=payments,column=attempts"],
    "error_table": ["extra,table=errors", "repeated,topic=receipts"],
    "wrapped_dead_letter": ["extra,topic=dead-letters", "repeated,topic=receipts"],
    "sqlite_once": [
        "unjudged,kind=calls,target=wallets",
    ],
    "same_repeat": ["repeated,table=POST /charges"],
    "notes_to_input": ["repeated,topic=payments"],
    "second_group": ["unjudged,kind=crash,target=cache", "unjudged,kind=crash,target=accounts"],
    "idle_kafkajs": ["extra,topic=dead-letters", "repeated,topic=receipts"],
}
"""A twin -> the acceptances with which it passes strict mode, if it needs any."""


@functools.cache
def command(program):
    if program == "none":
        return []
    if program == "node":
        return ["node", str(toolchain.installed_node(FOLDER / "node", "kafkajs"))]
    return [sys.executable, str(FOLDER / "python" / program)]


def run_test(name, directory, server_url, *options, test=None, **variables):
    """Run a service's ordinary test with options of pytest, in a new database."""
    case = SERVICES[name]
    if "redis" in case.test:
        server = shutil.which("redis-server") or toolchain.conda_program("redis-server", "redis-server")
        variables["REDIS_SERVER"] = str(server)
    shutil.copy(FOLDER / "ordinary.py", directory / "test_payments.py")
    done = run_pytest(
        directory,
        f"test_payments.py::{test or case.test}",
        "-v",
        *options,
        *([f"--kafka-explore-role={case.role}"] if case.role else []),
        SERVICE_COMMAND=json.dumps([*command(case.program), name]),
        TEST_DATABASE_URL=create_database(server_url),
        PYTHONPATH=os.pathsep.join(filter(None, [str(RUNTIME), os.environ.get("PYTHONPATH")])),
        **variables,
    )
    return Exploration(done.returncode, done.stdout)
