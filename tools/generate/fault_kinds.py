"""Writes the table of kinds in the exploration's reference: `python -m tools.generate.fault_kinds`."""

import re

from barnabas.exploration.planning.placement import PLACEMENTS
from barnabas.exploration.planning.plan import DEFAULT_KINDS, KINDS
from barnabas.testing.kinds import ALL_KINDS
from tools.generate.output import ROOT, write_or_check

PAGE = ROOT / "docs/reference/exploration.md"
HEADING = "| Kind | Default | Fault | Where |\n|---|---|---|---|\n"


def render() -> str:
    """Return the page with its table up to date."""
    rows = []
    for kind in KINDS:
        methods: dict[str, list[str]] = {}
        for method, placement in PLACEMENTS.items():
            if ALL_KINDS[method].explored_as == kind:
                methods.setdefault(placement.description, []).append(f"`{method}`")
        default = "Yes" if kind in DEFAULT_KINDS else "No"
        rows += (
            f"| `{kind}` | {default} | {', '.join(names)} | {where} |\n" for where, names in methods.items()
        )
    return re.sub(re.escape(HEADING) + r"(\|.*\n)*", HEADING + "".join(rows), PAGE.read_text())


if __name__ == "__main__":
    write_or_check(PAGE, render())
