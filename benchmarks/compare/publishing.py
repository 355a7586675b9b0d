"""Merges a report into the published page, so that a run replaces only the sections that it measured.

Each section names its run, and the page ends with the setup of every run that a section still names.
"""

import re
from collections.abc import Sequence

_RUN = re.compile(r"(?<=\[run )\d+(?=\])|(?<=#run-)\d+|(?<=^## Run )\d+$", re.MULTILINE)


def merged(published: str, report: str, titles: Sequence[str]) -> str:
    """Return the page with the sections of `report`, in the order of `titles`."""
    number = 1 + max(map(int, _RUN.findall(published)), default=0)
    introduction, new = _split(_RUN.sub(str(number), report))
    sections = _split(published)[1] | new
    kept = [sections[title] for title in titles if title in sections]
    runs = sorted({int(found) for section in kept for found in _RUN.findall(section)})
    return "\n\n".join([introduction, *kept, *(sections[f"Run {run}"] for run in runs)]) + "\n"


def _split(page: str) -> tuple[str, dict[str, str]]:
    introduction, *sections = re.split(r"\n\n(?=## )", page.strip())
    return introduction, {section.partition("\n")[0].removeprefix("## "): section for section in sections}
