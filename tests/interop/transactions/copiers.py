"""The commands of the programs that copy a topic within transactions. copier_confluent.py describes them."""

import sys
from collections.abc import Callable

from harness import toolchain
from harness.jvm import java

INTEROP = toolchain.TESTS / "interop"


def _java() -> list[str]:
    command = java("Copier", classes=toolchain.compiled_java(INTEROP / "java"))
    return ["-Xmx128m" if word == "-Xmx512m" else word for word in command]


COPIERS: dict[str, Callable[[], list[str]]] = {
    "librdkafka": lambda: [sys.executable, "-m", "tests.interop.transactions.copier_confluent"],
    "java": _java,
    "franz-go": lambda: [str(toolchain.built_go(INTEROP / "go")), "franz-go", "copier"],
}
