"""The client matrix (producer, consumer, codec and result), printed when the tests end.

It is not part of this folder's conftest.py, since with several workers the process that prints loads only the
root conftest.py.
"""

import pytest


def write(terminalreporter: pytest.TerminalReporter) -> None:
    cells: dict[tuple[str, str], dict[str, str]] = {}
    for outcome in ("passed", "failed"):
        for report in terminalreporter.getreports(outcome):
            properties = dict(report.user_properties)
            if "matrix_producer" not in properties:
                continue
            consumers = str(properties["matrix_consumers"]).split(",")
            mark = "ok" if outcome == "passed" else "FAILED"
            for consumer in consumers:
                row = cells.setdefault((str(properties["matrix_producer"]), consumer), {})
                row[str(properties["matrix_codec"])] = mark
    if not cells:
        return
    codecs = sorted({codec for row in cells.values() for codec in row})
    terminalreporter.write_sep("=", "interop matrix: every field of every record compared")
    terminalreporter.write_line(f"{'producer':<14}{'consumer':<14}" + "".join(f"{c:<10}" for c in codecs))
    for (producer, consumer), row in sorted(cells.items()):
        terminalreporter.write_line(
            f"{producer:<14}{consumer:<14}" + "".join(f"{row.get(c, ''):<10}" for c in codecs)
        )


CLIENTS = ("librdkafka", "java", "kafka-python", "aiokafka", "franz-go", "sarama", "kafka-go", "confluent-js")


def marks_for(*clients: str) -> list[pytest.MarkDecorator]:
    """Confluent's client for Node.js wraps librdkafka, as that for Python does, but has to compile it."""
    return [pytest.mark.slow] if "confluent-js" in clients else []


EACH_CLIENT = [pytest.param(name, marks=marks_for(name)) for name in CLIENTS]
