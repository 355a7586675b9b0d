"""Writes the index of the message catalogue: `python -m tools.generate.catalogue_index`."""

from pathlib import Path

from barnabas.protocol.schema import CATALOGUE
from tools.generate.output import write_or_check

INDEX = Path(CATALOGUE, "index.txt")


def render() -> str:
    """Return the name of each catalogue file, followed by the first line of each of its messages."""
    lines = []
    for file in sorted(set(INDEX.parent.glob("*.txt")) - {INDEX}):
        lines.append(file.stem)
        for line in file.read_text(encoding="utf-8").splitlines():
            if line and not line.startswith((" ", "#")):
                lines.append(f"  {line}")
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    write_or_check(INDEX, render())
