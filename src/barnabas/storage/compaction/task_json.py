"""Encodes tasks and results as JSON lines, for the pipe to the compaction process."""

import json
from dataclasses import fields
from typing import Any

from barnabas.storage.compaction.task import (
    ActiveProducer,
    CleanedGroup,
    CleaningFailure,
    CleaningProgress,
    CleaningResult,
    CleaningStatistics,
    CleaningTask,
    FailureKind,
    SegmentToClean,
)
from barnabas.storage.indexes.transaction_index import AbortedTransaction


def encode_task(task: CleaningTask) -> bytes:
    return _line(_values(task))


def decode_task(line: bytes) -> CleaningTask:
    values = json.loads(line)
    values["segments"] = tuple(SegmentToClean(*item) for item in values["segments"])
    values["active_producers"] = tuple(ActiveProducer(*item) for item in values["active_producers"])
    values["aborted_beyond"] = tuple(AbortedTransaction(*item) for item in values["aborted_beyond"])
    return CleaningTask(**values)


def encode_progress(progress: CleaningProgress) -> bytes:
    return _line({"progress": progress})


def encode_result(result: CleaningResult) -> bytes:
    values = _values(result) | {"statistics": _values(result.statistics)}
    if result.failure is not None:
        values["failure"] = _values(result.failure) | {"kind": result.failure.kind.value}
    return _line({"result": values})


def decode_reply(line: bytes) -> CleaningProgress | CleaningResult:
    message = json.loads(line)
    if "progress" in message:
        return CleaningProgress(*message["progress"])
    values = message["result"]
    failure = values["failure"]
    return CleaningResult(
        cleaned_to_offset=values["cleaned_to_offset"],
        groups=tuple(
            CleanedGroup(*item)._replace(replaced=tuple(CleanedGroup(*item).replaced))
            for item in values["groups"]
        ),
        statistics=CleaningStatistics(**values["statistics"]),
        failure=None
        if failure is None
        else CleaningFailure(**(failure | {"kind": FailureKind(failure["kind"])})),
    )


def _values(instance: Any) -> dict[str, Any]:
    return {item.name: getattr(instance, item.name) for item in fields(instance)}


def _line(values: dict[str, Any]) -> bytes:
    # Unlike `json.dumps`, this lets the event loop have the GIL during a long list of producers.
    return "".join(json.JSONEncoder(separators=(",", ":")).iterencode(values)).encode()
