"""The transcript format: blocks of commands, each followed by its expected output.

    # The purpose of this scenario.

    a joins
    b joins
    ----
    a <- JoinGroup generation=1 leader=a

Commands go above `----` and their output below, up to the next empty line. Lines that begin with # are
comments, which a rewrite keeps. Transcripts are easier to review than assertions in Python, and their diff
shows every effect of a change in behaviour.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

RULE = "----"


class Block(NamedTuple):
    """Commands and what is expected of them.

    Args:
        line: number of the first command in the file.
        preamble: comments and empty lines in front of the commands.
    """

    line: int
    preamble: list[str]
    commands: list[str]
    expected: list[str]


def read(path: Path) -> list[Block]:
    """Return the blocks of a file.

    Raises:
        ValueError: commands are not followed by `----`.
    """
    return list(_blocks(path.name, path.read_text().splitlines()))


def _blocks(name: str, lines: list[str]) -> Iterator[Block]:
    place = 0
    while place < len(lines):
        preamble, commands, expected = [], [], []
        while place < len(lines) and (not lines[place].strip() or lines[place].startswith("#")):
            preamble.append(lines[place])
            place += 1
        if place == len(lines):
            return
        first = place + 1
        while place < len(lines) and lines[place] != RULE:
            if not lines[place].strip():
                raise ValueError(f"{name}:{first}: commands end with {RULE}")
            commands.append(lines[place])
            place += 1
        if place == len(lines):
            raise ValueError(f"{name}:{first}: commands end with {RULE}")
        place += 1
        while place < len(lines) and lines[place].strip():
            expected.append(lines[place])
            place += 1
        yield Block(first, preamble, commands, expected)


def write(path: Path, blocks: list[Block], outputs: list[list[str]]) -> None:
    """Rewrite a file with the actual output of its commands."""
    lines: list[str] = []
    for block, output in zip(blocks, outputs, strict=True):
        lines += [*block.preamble, *block.commands, RULE, *output]
    path.write_text("\n".join(lines) + "\n")


def differences(
    path: Path, blocks: list[Block], run: Callable[[str], list[str]]
) -> tuple[list[list[str]], str | None]:
    """Run all commands; return each block's output, and a description of the first mismatch."""
    outputs: list[list[str]] = []
    wrong = None
    for block in blocks:
        output: list[str] = []
        for command in block.commands:
            output += run(command)
        outputs.append(output)
        if wrong is None and output != block.expected:
            wrong = "\n".join(
                [
                    f"{path}:{block.line}: this comes of it otherwise:",
                    *(f"    {line}" for line in block.commands),
                    *_marked(block.expected, output),
                    "If it is right: pytest tests/transcripts --rewrite-transcripts, and review the diff.",
                ]
            )
    return outputs, wrong


def _marked(expected: list[str], output: list[str]) -> Iterator[str]:
    for line in expected:
        yield f"  {' ' if line in output else '-'} {line}"
    for line in output:
        if line not in expected:
            yield f"  + {line}"
