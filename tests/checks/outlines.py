"""What the style and import checks need to know of each Python file, from one parse."""

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]


class Outline(NamedTuple):
    lacks_docstring: bool
    function_lengths: dict[str, int]
    imports: list[str]


def relative(path: Path) -> str:
    return path.relative_to(ROOT).as_posix()


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield all statements, nested ones too. Expressions are most of a tree and cannot contain one."""
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        for child in getattr(node, field, ()):
            yield child
            yield from statements(child)


@cache
def outline(path: Path) -> Outline:
    tree = ast.parse(path.read_text())
    lengths, imports = [], []
    for node in statements(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            lengths.append(((node.end_lineno or 0) - node.lineno + 1, node.name))
        elif isinstance(node, ast.Import):
            imports += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            imports += [f"{node.module}.{alias.name}" for alias in node.names]
    longest = {f"{relative(path)}:{name}": lines for lines, name in sorted(lengths)}
    return Outline(bool(tree.body) and not ast.get_docstring(tree), longest, imports)
