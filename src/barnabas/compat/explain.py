"""Released names of `explain fetch`, expressed with the steps that a read notes."""

from typing import Any, NamedTuple

from barnabas.admin_socket.explain.log import LogStep, log_steps
from barnabas.admin_socket.explain.query import FetchQuery
from barnabas.admin_socket.explain.request import ExplainedBroker, explain
from barnabas.fetch.attempt import ReadAttempt
from barnabas.replica.fetch import FetchPartitionResult
from barnabas.storage import batch_scan, log_read  # noqa: F401 - released names
from barnabas.storage.log import Log
from barnabas.storage.offset_metadata import LogOffsetMetadata
from barnabas.storage.read_trace import LogTrace
from barnabas.system.cold_reads import ColdReadError


class ExplainError(AssertionError):
    """Never raised: an explanation cannot differ from its read."""


class LogRead(NamedTuple):
    offset: int
    bound: LogOffsetMetadata
    max_bytes: int
    min_one_message: bool
    limit_words: str
    include_aborted: bool


def explain_log_read(log: Log, read: LogRead, result: FetchPartitionResult) -> tuple[list[LogStep], bool]:
    trace = LogTrace()
    data = log.read(
        read.offset, read.bound, read.max_bytes, min_one_message=read.min_one_message, trace=trace
    )
    agrees = _place(None if data.first_entry_incomplete else data.records) == _place(result.records)
    if data.records is not None:
        data.records.release()
    return list(log_steps(log, trace, read.offset, read.bound, result, limit=read.limit_words)), agrees


def _place(records: Any) -> object:
    return None if records is None else (records.path, records.position, records.length)


def cold_pages(broker: ExplainedBroker, question: FetchQuery) -> ColdReadError | None:
    try:
        explain(broker, question, ReadAttempt(deferrals_left=1))
    except ColdReadError as cold:
        return cold
    return None
