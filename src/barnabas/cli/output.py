"""Tables and JSON on standard output.

A terminal gets a table drawn by rich, which is imported only then. A pipe gets aligned plain text, and
`--output json` gives one JSON document.
"""

import json
import logging
import re
import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import click

from barnabas.cli.escaping import visible
from barnabas.system.journal import with_priority

Cell = str | int | None

_UNSAFE_IN_JSON = re.compile(r"[\x7f-\x9f\ud800-\udfff]")
"""Control characters that `json` leaves unescaped, and the bytes of a path that is not UTF-8."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Column:
    """A table column, right-aligned if `number` is set."""

    heading: str
    number: bool = False
    style: str = ""


def print_line(text: str = "", *, bold: bool = False) -> None:
    """Write one line, with terminal control characters escaped."""
    click.echo(click.style(visible(text), bold=True) if bold else visible(text))


def print_notice(text: str, level: int = logging.INFO) -> None:
    """Write a warning or an error as one line on standard error."""
    click.echo(with_priority(f"barnabas: {visible(text)}", level), err=True)


def print_error(text: str) -> None:
    print_notice(text, logging.ERROR)


def print_warning(text: str) -> None:
    print_notice(f"warning: {text}", logging.WARNING)


def print_warnings(texts: Iterable[str]) -> None:
    for text in dict.fromkeys(texts):
        print_warning(text)


def warn_once() -> Callable[[str], None]:
    """Return a function that prints each distinct warning once, and no more than ten in all."""
    seen: set[str] = set()

    def warn(text: str) -> None:
        if text not in seen and len(seen) < 10:
            seen.add(text)
            print_warning(text)

    return warn


def print_json(document: Any, *, indent: int | None = 2) -> None:
    """Write one JSON document and a line end; without `indent`, on one line."""
    is_utf8 = (sys.stdout.encoding or "utf-8").lower() == "utf-8"
    text = json.dumps(document, ensure_ascii=not is_utf8, indent=indent)
    click.echo(_UNSAFE_IN_JSON.sub(lambda found: f"\\u{ord(found[0]):04x}", text))


def print_table(
    columns: Sequence[Column], rows: Sequence[Sequence[Cell]], *, title: str | None = None
) -> None:
    """Print a table: drawn by rich at a terminal, otherwise as aligned text."""
    if title:
        print_line(title)
    if sys.stdout.isatty():
        _print_rich(columns, rows)
    else:
        click.echo(plain_table(columns, rows), nl=False)


def plain_table(columns: Sequence[Column], rows: Sequence[Sequence[Cell]]) -> str:
    """Return a table as aligned text, with two spaces between columns and none trailing."""
    lines = [[column.heading for column in columns], *[[_cell_text(cell) for cell in row] for row in rows]]
    widths = [max(len(line[index]) for line in lines) for index in range(len(columns))]
    text = []
    for line in lines:
        cells = [
            cell.rjust(width) if column.number else cell.ljust(width)
            for cell, width, column in zip(line, widths, columns, strict=True)
        ]
        text.append("  ".join(cells).rstrip() + "\n")
    return "".join(text)


def _cell_text(cell: Cell) -> str:
    return "-" if cell is None else visible(str(cell))


def _print_rich(columns: Sequence[Column], rows: Sequence[Sequence[Cell]]) -> None:
    from rich import box
    from rich.console import Console
    from rich.table import Table

    table = Table(box=box.SIMPLE_HEAD)
    for column in columns:
        table.add_column(
            column.heading, justify="right" if column.number else "left", overflow="fold", style=column.style
        )
    for row in rows:
        table.add_row(*[_cell_text(cell) for cell in row])
    Console(markup=False, emoji=False, highlight=False).print(table)
