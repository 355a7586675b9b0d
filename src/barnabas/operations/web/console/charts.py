"""Time series plots, and the layout of the log diagram."""

import math
import sys
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import Any

import pygal
from markupsafe import Markup

from barnabas.operations.web.console.formats import FILTERS
from barnabas.operations.web.console.history import Points
from barnabas.operations.web.console.visit import Row

# pygal installs an import hook for map plugins. It lacks find_spec, which breaks tools such as pytest.
sys.meta_path[:] = [finder for finder in sys.meta_path if type(finder).__module__ != "pygal"]


def plot(points: Points, unit: str, width: int = 400) -> Markup:
    """Return inline SVG for at least two points. It holds only numbers, never a user's text."""
    now_s, peak = points[-1][0], max(2, *(value for _, value in points))
    span_s = 60 * math.ceil((now_s - points[0][0]) / 60)
    step = 10 ** math.floor(math.log10(peak / 2))
    half = math.ceil(peak / 2 / step) * step
    chart = pygal.XY(
        width=width, height=150, margin=8, margin_right=16, margin_left=14, css=[], js=[],
        show_legend=False, show_dots=False, range=(0, 2 * half), xrange=(-span_s, 0), truncate_label=-1,
        x_labels=[{"value": -span_s, "label": f"{span_s // 60} min ago"}, {"value": 0, "label": "now"}],
        y_labels=[{"value": value, "label": FILTERS[unit](value)} for value in (0, half, 2 * half)],
        disable_xml_declaration=True,
    )  # fmt: skip
    chart.add("", [(at_s - now_s, value) for at_s, value in points])
    chart.add_xml_filter(_without_inline_code)
    return Markup(chart.render())


def _without_inline_code(root: Any) -> Any:
    """Remove pygal's styles, script and tooltips, which the content security policy forbids."""
    for parent in list(root.iter()):
        for child in list(parent):
            if child.tag in ("defs", "title") or "overlay" in (child.get("class") or ""):
                parent.remove(child)
    del root.attrib["id"]
    return root


def log_strip(
    segments: Sequence[Sequence[int]], end_offset: int, marks: Mapping[str, Sequence[int]], slice_bytes: int
) -> Row:
    """Lay out a log diagram's segments, marked offsets and fetched slice, in percent of the log's bytes.

    Args:
        segments: base offset and size of consecutive segments, which end at `end_offset`.
        marks: label -> (offset, segment base offset, position). An unknown position is interpolated.
    """
    bases = [base for base, _ in segments]
    starts = [0, *accumulate(size for _, size in segments)]
    scale = 100 / (starts[-1] or 1)
    placed = {}
    for label, (offset, segment, position) in marks.items():
        if segment in bases:
            placed[label] = (offset, (starts[bases.index(segment)] + position) * scale)
        elif bases[0] <= offset <= end_offset:
            index = bisect_right(bases, offset) - 1
            share = (offset - bases[index]) / max(1, [*bases, end_offset][index + 1] - bases[index])
            placed[label] = (offset, (starts[index] + share * segments[index][1]) * scale)
    # Of segments too narrow to distinguish, only the last is drawn.
    edges = {
        int(start * scale * 2): {"base": base, "size": size, "x": start * scale, "width": size * scale}
        for (base, size), start in zip(segments, starts, strict=False)
    }
    return {
        "segments": list(edges.values()),
        "count": len(bases),
        "size": starts[-1],
        "marks": placed,
        "slice": slice_bytes * scale,
    }
