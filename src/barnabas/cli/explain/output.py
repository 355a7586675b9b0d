"""Prints an explanation as a table of steps with their rule ids, followed by the response."""

from typing import Any

from barnabas.cli.output import Column, print_line, print_table

_COLUMNS = (
    Column(heading="Rule", style="cyan"),
    Column(heading="Step", style="bold"),
    Column(heading="What happens"),
)


def print_explanation(explanation: dict[str, Any]) -> None:
    print_line(_title(explanation), bold=True)
    for note in explanation["notes"]:
        print_line(f"({note})")
    print_line()
    print_table(_COLUMNS, _rows(explanation))
    print_line()
    for number, line in enumerate(response_lines(explanation["answer"])):
        print_line(line, bold=number == 0)


def _title(explanation: dict[str, Any]) -> str:
    request, source = explanation["request"], explanation["source"]
    where = (
        f"the broker on {source['path']}" if source["kind"] == "broker" else f"the files in {source['path']}"
    )
    what = f"{request['topic']}-{request['partition']} at offset {request['offset']}"
    return f"Fetch v{request['version']} of {what}, {request['isolation']}, from {where}"


def _rows(explanation: dict[str, Any]) -> list[list[str | int | None]]:
    return [[step["rule"], step["step"].replace("_", " "), step["text"]] for step in explanation["steps"]]


def response_lines(answer: dict[str, Any]) -> list[str]:
    """Summarize the Fetch response of an explanation in a few lines."""
    lines = []
    if answer["answer"] == "park":
        lines.append("Response: delayed; unless something changes, at the timeout with:")
    else:
        lines.append(f"Response: now ({answer['reason']}), with:")
    if answer["error_code"]:
        lines.append(f"  error    {answer['error']} ({answer['error_code']})")
    if answer.get("high_watermark", -1) >= 0:
        stable, start = answer["last_stable_offset"], answer["log_start_offset"]
        lines.append(
            f"  offsets  high watermark {answer['high_watermark']}, last stable {stable}, log start {start}"
        )
    records = answer.get("records")
    if records is not None:
        lines.append(
            f"  records  {records['length']} bytes from byte {records['position']} of {records['file']}"
        )
    elif not answer["error_code"]:
        lines.append("  records  none")
    if answer.get("aborted_transactions"):
        summary = ", ".join(
            f"producer {entry['producer_id']} from {entry['first_offset']}"
            for entry in answer["aborted_transactions"]
        )
        lines.append(f"  aborted  {summary}")
    if answer.get("diverging_epoch"):
        epoch, end = answer["diverging_epoch"]
        lines.append(f"  diverges at the end of epoch {epoch}, offset {end}")
    if answer.get("in_response") is False:
        lines.append("  the partition itself is omitted from the response: it is unchanged")
    return lines
