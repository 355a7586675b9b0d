"""How metrics are declared and turned into Prometheus metric families."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from prometheus_client.metrics_core import Metric


class MetricInfo(NamedTuple):
    """A metric's declaration.

    Attributes:
        kind: the Prometheus type; "unknown" for a counter whose Kafka name does not end in `total`.
        bean: Kafka's MBean name, if any.
    """

    name: str
    kind: str
    help: str
    bean: str = ""

    @property
    def shown_name(self) -> str:
        """The name as it is scraped."""
        return f"{self.name}_total" if self.kind == "counter" else self.name


def beans(prefix: str, *rows: tuple[str, str, str]) -> Iterator[MetricInfo]:
    """Declare metrics that Kafka has too, each as (rest of the MBean name, kind, help).

    They are named as by the JMX exporter's examples/kafka-kraft-3_0_0.yml, so Kafka dashboards find them.
    """
    for attribute, kind, text in rows:
        stem = re.sub(r"type=|name=|PerSec.*|-total$", "", prefix + attribute)
        suffix = "_info" if attribute == "current-state" else ""  # the exporter's rule for this string value
        yield MetricInfo(re.sub(r"\W", "_", stem).lower() + suffix, kind, text, prefix + attribute)


class Catalogue(dict[str, MetricInfo]):
    @classmethod
    def of(cls, rows: Iterable[MetricInfo]) -> Catalogue:
        return cls((info.name, info) for info in rows)

    def family(self, name: str) -> Metric:
        return Metric(name, self[name].help, self[name].kind)

    def single(self, name: str, value: float, labels: Mapping[str, str] | None = None) -> Metric:
        labels = labels or {}
        return self.labelled(name, {tuple(labels.values()): value}, *labels)

    def labelled(self, name: str, values: Mapping[Any, float], *label_names: str) -> Metric:
        """Return a family with one sample per key of `values`, a tuple of label values."""
        made, shown = self.family(name), self[name].shown_name
        for labels, value in values.items():
            made.add_sample(shown, dict(zip(label_names, labels, strict=True)), value)
        return made
