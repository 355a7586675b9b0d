"""Writes the table of kinds in the exploration guide: `python -m tools.generate.fault_kinds`."""

import re

from barnabas.testing.exploration.planning import DEFAULT_KINDS, KINDS
from barnabas.testing.kinds import ACTIONS
from tools.generate.output import ROOT, write_or_check

PAGE = ROOT / "docs/guides/testing-exploration.md"
HEADING = "| Kind | Default | Faults |\n|---|---|---|\n"


def render() -> str:
    """Return the guide with its table up to date."""
    planned = {kind.explored_as: kind.planned for kind in ACTIONS.values()}
    rows = (f"| `{one}` | {'Yes' if one in DEFAULT_KINDS else 'No'} | {planned[one]} |\n" for one in KINDS)
    return re.sub(re.escape(HEADING) + r"(\|.*\n)*", HEADING + "".join(rows), PAGE.read_text())


if __name__ == "__main__":
    write_or_check(PAGE, render())
