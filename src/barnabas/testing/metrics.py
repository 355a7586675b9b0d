"""Reads the metrics of test brokers through their admin sockets, so that they need no HTTP listener."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterable, Mapping
from difflib import get_close_matches

from barnabas.system.extras import install_hint
from barnabas.testing import arguments

try:
    from prometheus_client.samples import Sample
except ImportError:
    raise ImportError(f"metrics need {install_hint('web')}") from None

from barnabas.operations.web.metrics.broker import METRICS
from barnabas.operations.web.scrape import Scraper


def read(admin_socket: str, pid: int) -> list[Sample]:
    """Return a broker's metric samples, without NaN values such as the quantiles of an empty summary."""
    families = Scraper(admin_socket, pid, status_wait_s=30).collect()
    return [one for family in families for one in family.samples if not math.isnan(one.value)]


def by_series(samples: Iterable[Sample]) -> dict[str, float]:
    """Return the values by `name{label="value",...}`, with those of several brokers added up."""
    found: dict[str, float] = {}
    for one in samples:
        pairs = (f"{key}={json.dumps(text, ensure_ascii=False)}" for key, text in sorted(one.labels.items()))
        series = f"{one.name}{{{','.join(pairs)}}}" if one.labels else one.name
        found[series] = found.get(series, 0.0) + one.value
    return found


def total(samples: list[Sample], name: str, labels: Mapping[str, object] | None) -> float:
    """Add up a metric's samples that have these labels. Raises ValueError for an unknown name or label."""
    wanted = {key: str(value) for key, value in arguments.pairs("labels", labels)}
    named = [one for one in samples if one.name == arguments.text("name", name)]
    if not named:
        _check_name(name)
    known = {key for one in named for key in one.labels}
    if known and (unknown := wanted.keys() - known):
        raise ValueError(f"{name} has no label {min(unknown)!r}; use {', '.join(sorted(known))}")
    matching = [one for one in named if wanted.items() <= one.labels.items()]
    # Some metrics have a sample for their total next to its parts.
    return float(sum(one.value for one in [one for one in matching if one.labels == wanted] or matching))


def _check_name(name: str) -> None:
    known = [info.shown_name for info in METRICS.values()]
    if name not in known and re.sub(r"_(count|sum|bucket)$", "", name) not in known:
        hints = (f"; did you mean {near}?" for near in get_close_matches(name[:200], known, 1))
        raise ValueError(f"there is no metric {name!r}{''.join(hints)}")
