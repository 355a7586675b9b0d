"""The services with output in Kafka: their bugs, what finds each, and their correct twins."""

from harness.bug_collection import KEYED

BUGS = {
    "Commits, then processes": ("plain commits_first", "hold_output", "early_commit"),
    "Auto-commits what a worker thread has not processed": (
        "worker auto_commits", "hold_output", "early_commit",
    ),
    "Commits while its output is still queued": ("plain output_queued", "hold_output", "early_commit"),
    "Flushes, but reads no delivery report": ("plain ignores_delivery", "refuse_output", "lost"),
    "Has a side effect that is not idempotent": ("plain charges_again", "take_partitions", "duplicates"),
    "Has a random transactional id, and commits outside the transaction": (
        "transactional offsets_outside", "hold_output", "bypassed_transaction",
    ),
    "Commits the last offset, not the next": ("plain last_offset", "hold_output", "last_offset"),
    "Keeps its batch when its partitions are revoked": (
        "transactional keeps_batch", "rebalance_mid_batch", "visible_twice",
    ),
    "Takes a gap in the offsets for lost data": ("plain fears_gaps", "gaps", "gaps"),
    "Processes aborted records": ("plain reads_aborted", "aborted", "read_uncommitted"),
    "Dies on a null value": ("plain dies_on_null", "tombstones", "tombstones"),
    "Dies on a value that it cannot decode": ("plain dies_on_poison", "poison", "poison"),
    "Takes an offset for a unique id": ("deduplicating offset_as_id", "partitions", "partitions"),
}  # fmt: skip
"""A row of the guide's table -> the Python service with that bug, and the kind and cause that report it."""

REPORTED = {
    "Each worker commits its own record": ("pool commits_own", "none", "commit_ahead"),
    "Any free worker takes a record, whatever its key": ("pool any_worker", "refuse_alone", "reordered"),
    "Takes its own timeout for a failure, and sends again": ("publishing resends", "late_response", "resent"),
    "Starts at the end where it has no committed offset": (
        "live starts_at_end", "rebalance_mid_batch", "skipped",
    ),
    "Takes the end of a session for a shutdown": (
        "serial ends_at_rebalance", "rebalance_mid_batch", "never_returns",
    ),
    "Notes an id as done before the work has succeeded": (
        "inbox notes_first", "refuse_output", "dropped_on_retry",
    ),
    "Commits although the dead letter was not stored": (
        "retrying drops_dead_letter", "refuse_output", "lost",
    ),
    "Commits only the partition of a batch's last record": (
        "batching last_partition", "partitions", "uncommitted",
    ),
    "Writes output without its key": ("serial without_key", "partitions", "split_key"),
}  # fmt: skip
"""The same for the bugs from public reports."""

FOUND_BY = {service.split()[1]: (kind, cause) for service, kind, cause in BUGS.values()}
FOUND_BY["skips_failures"] = ("refuse_output", "lost")
BY_A_SECOND_FAULT = ("auto_commits", "skips_failures")
"""These need the long hold and the lasting refusal."""

OTHER_BUGS = {
    "spring": ("output_queued", "skips_failures", "charges_again", "reads_aborted", "dies_on_poison"),
    "go": ("commits_first", "ignores_delivery", "charges_again", "reads_aborted", "dies_on_poison"),
    "node": ("output_queued", "ignores_delivery", "charges_again", "last_offset", "dies_on_null"),
}

OF_REPORTS = {
    **{("python", service): (kind, cause) for service, kind, cause in REPORTED.values()},
    ("sarama", "ends_at_rebalance"): ("rebalance_mid_batch", "never_returns"),
    ("sarama", "kafka_go_aborted"): ("aborted", "read_uncommitted"),
}

DESIGNS = (
    "plain",
    "worker",
    "transactional",
    "deduplicating",
    "filtering",
    "aggregating",
    "dead_lettering",
    "sink",
)
CORRECT = [
    *(("python", f"{design} correct") for design in DESIGNS),
    *(("python", f"{design} correct") for design in KEYED if design != "outbox"),
    ("go", "correct"),
    ("sarama", "correct"),
    ("node", "correct"),
]

CORRECT_JAVA = [
    ("spring", "correct"),
    ("spring", "stopping"),
    ("streams", "at_least_once"),
    ("streams", "exactly_once_v2"),
]
