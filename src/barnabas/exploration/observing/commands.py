"""Runs the command of `barnabas run --observe`, which prints the data that the service under test stored."""

from __future__ import annotations

import json
import subprocess
import tempfile
from collections.abc import Mapping, Sequence

from barnabas.system.processes import OWN_GROUP, killed_with_descendants, resolved
from barnabas.testing.outcome.observers import READ_TIMEOUT_S
from barnabas.testing.outcome.rows import BYTES_MAX


def read_command(words: Sequence[str], variables: Mapping[str, str]) -> object:
    """Run a command and return the rows that it prints.

    Errors omit its arguments, which may contain a password.
    """
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        child = subprocess.Popen(
            resolved(words),
            env=variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=errors,
            **OWN_GROUP,
        )
        with killed_with_descendants(child):
            try:
                code = child.wait(READ_TIMEOUT_S - 1)
            except subprocess.TimeoutExpired:
                raise TimeoutError(f"{words[0]} did not finish within {READ_TIMEOUT_S - 1} s") from None
        output.seek(0)
        errors.seek(0)
        if code:
            last_lines = errors.read(BYTES_MAX).decode(errors="replace").strip().splitlines()[-1:]
            raise RuntimeError(": ".join([f"{words[0]} exited with code {code}", *last_lines]))
        data = output.read(BYTES_MAX + 1)
    if len(data) > BYTES_MAX:
        raise ValueError(f"{words[0]} printed more than {BYTES_MAX >> 20} MB")
    return parse_output(data.decode(errors="replace"))


def parse_output(text: str) -> object:
    """Parse a command's output into rows: a JSON array, a JSON object of such arrays, or one row per line."""
    whole = _json_or_text(text)
    if isinstance(whole, dict):
        return whole if all(isinstance(rows, list) for rows in whole.values()) else [whole]
    if isinstance(whole, list):
        return whole
    rows = []
    for line in filter(str.strip, text.splitlines()):
        row = _json_or_text(line)
        if isinstance(row, str):  # as psql, sqlite3 and mysql separate columns
            row = [_json_or_text(cell) for cell in row.replace("\t", "|").split("|")]
        rows.append(row)
    return rows


def _json_or_text(text: str) -> object:
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        return text.strip()
