"""The pages that show this broker's live fetches, and `explain` as a diagram."""

from pathlib import PurePath

from barnabas.base.errors import ErrorCode
from barnabas.client.errors import BrokerError
from barnabas.operations.web.console.charts import log_strip
from barnabas.operations.web.console.visit import PAGE_ROWS, Row, Table, Visit, config_value, integer
from barnabas.protocol.api_keys import ApiKey
from barnabas.replica.fetch import FetchReason
from barnabas.security.resources import Operation

REASONS = {reason.name: reason.value.rpartition(": ")[2].capitalize() for reason in FetchReason} | {
    "NO_WAIT": "Asked not to wait",
    "ENOUGH_BYTES": "Enough bytes at once",
    "CASE_G_ENOUGH_BYTES": "Enough bytes arrived",
    "CASE_F_OTHER_SEGMENT": "Segment rolled or truncated",
    "NEXT_REQUEST": "Another request arrived",
    "TIMEOUT": "Wait expired",
}
_LIMITS = ("min_bytes", "max_bytes", "partition_max_bytes", "max_wait_ms", "replica_id")


def _require(visit: Visit, topic: str, operation: Operation) -> None:
    if not visit.permitted_topics([topic], operation):
        raise BrokerError(
            ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"This needs {operation.name.title()} on {topic}"
        )


def fetches(visit: Visit) -> Row:
    if topic := visit.text("topic"):
        _require(visit, topic, Operation.DESCRIBE)
    skip, sessions_skip = visit.number("parked_skip"), visit.number("sessions_skip")
    found = visit.ask(
        "fetches",
        skip=skip,
        sessions_skip=sessions_skip,
        limit=PAGE_ROWS,
        client=visit.text("client"),
        topic=topic,
    )
    found["parked"].sort(key=lambda row: row["client"])  # so that rows stay in place between refreshes
    placed = [row for row in found["parked"] if row["place"]]
    visible = visit.permitted_topics((row["place"]["topic"] for row in placed), Operation.DESCRIBE)
    for row in placed:
        if row["place"]["topic"] not in visible:
            row["place"] = None
    activity = visit.activity()
    growth = activity.growth()
    return {
        "total": found["total"],
        "parked": Table("parked", found["parked"], found["matches"], skip),
        "in_transit": found["in_transit"],
        "sessions": Table("sessions", found["sessions"], found["session_count"], sessions_skip),
        "completed": [row | {"reason": REASONS[row["reason"]]} for row in found["completed"]],
        "reasons": {REASONS[name]: count for name, count in growth.most_common() if name in REASONS},
        "paths": {name: growth[name] for name in ("sendfile", "heap", "TLS", "remote")},
        "phases": {phase: times for (key, phase), times in activity.times.items() if key == ApiKey.FETCH},
    }


def _limit(visit: Visit, name: str) -> int:
    text = config_value(name.replace("_", "."), visit.text(name))
    return integer(text, name.replace("_", " ").capitalize(), low=-3)


def explain(visit: Visit) -> Row:
    _require(visit, visit.text("topic"), Operation.READ)
    offset = visit.number("offset", bits=64)
    fetch = {
        "topic": visit.text("topic"),
        "partition": visit.number("partition"),
        "offset": offset,
        "read_committed": visit.choice("read_committed", "0", "1") == "1",
        **{name: _limit(visit, name) for name in _LIMITS if visit.text(name)},
    }
    # Transactional ids have ACLs of their own, which the Transactions page applies.
    found: Row = visit.ask("explain", fetch=fetch, layout=True, transactional_ids=visit.credentials is None)
    found["strips"] = {}
    if layout := found["layout"]:
        segments, records = layout["segments"], found["answer"].get("records")
        is_local = records and not any(step["step"] == "remote" for step in found["steps"])
        base, position, length = (
            (int(PurePath(records["file"]).stem), records["position"], records["length"])
            if is_local
            else (-1, -1, 0)
        )
        marks = {
            "Log start": (layout["log_start"], -1, -1),
            "Last stable offset": layout["last_stable"],
            "High watermark": layout["high_watermark"],
            "Log end": layout["log_end"],
        }
        same = [mark for mark in marks.values() if mark[0] == offset and not is_local]
        marks["Fetch offset"] = same[-1] if same else (offset, base, position)
        ends = [*(start for start, _ in segments[1:]), layout["log_end"][0]]
        found["strips"]["Local log"] = log_strip(segments, ends[-1], marks, length)
        reached = [
            pair for pair in zip(segments, ends, strict=True) if pair[0][0] <= max(offset, base) <= pair[1]
        ]
        if reached and len(segments) > 1:
            segment, end = reached[-1]
            found["strips"]["The segment being read"] = log_strip([segment], end, marks, length)
    return found
