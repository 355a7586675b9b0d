"""docs/reference/clients.md names every client of the interop suite, in the version the suite pins."""

import json
import re
from pathlib import Path
from xml.etree.ElementTree import Element

from tools.generate.clients import groups_of

ROOT = Path(__file__).resolve().parents[2]
INTEROP = ROOT / "tests" / "interop"
PAGE = (ROOT / "docs/reference/clients.md").read_text()

TITLES = {
    "librdkafka": "confluent-kafka",
    "java": "kafka-clients",
    "kafka-go": "segmentio kafka-go",
    "confluent-js": "@confluentinc/kafka-javascript",
}
"""Name in the suite -> on the page, where they differ."""


def test_every_client_of_the_interop_suite_has_a_row_on_the_clients_page() -> None:
    suite = re.search(r"^CLIENTS = \(([^)]*)\)", (INTEROP / "matrix.py").read_text(), re.MULTILINE)
    assert suite is not None
    names = [*re.findall(r'"([^"]+)"', suite[1]), "kafkajs", "kcat"]
    missing = [name for name in names if f"\n| {TITLES.get(name, name)} " not in PAGE]
    assert missing == [], "run python -m tools.generate.clients"


def test_the_clients_page_names_the_pinned_client_versions() -> None:
    pinned = re.findall(r"^\tgithub\.com/(?:IBM|segmentio|twmb)/([\w-]+) v(\S+)$",
                        (INTEROP / "go" / "go.mod").read_text(), re.MULTILINE)  # fmt: skip
    for package in (INTEROP / "node").glob("*.package.json"):
        found = json.loads(package.read_text())["dependencies"]
        pinned += [(name, version) for name, version in found.items() if name != "kafkajs-snappy"]
    python = r"^(aiokafka|confluent-kafka|kafka-python)==(\S+)"
    pinned += re.findall(python, (ROOT / "constraints.txt").read_text(), re.MULTILINE)
    java = re.findall(r"<kafka\.version>([^<]+)", (ROOT / "harness/java/pom.xml").read_text())
    pinned += [("kafka-clients", version) for version in java]
    assert len(pinned) == 9
    missing = [f"{name} {version}" for name, version in pinned if f"{name} {version} " not in PAGE]
    assert missing == [], "run python -m tools.generate.clients"


def test_the_clients_page_lists_kafkas_tools_and_redpanda_console() -> None:
    files = [INTEROP / "test_kafka_tools.py", INTEROP / "test_group_tools.py"]
    tools = re.findall(r"^def (test_\w+)", "".join(file.read_text() for file in files), re.MULTILINE)
    writer = (ROOT / "tools/generate/clients.py").read_text()
    assert [name for name in tools if f'"{name}": (' not in writer] == [], "TOOLS says what each test runs"
    for tool in ("kafka-topics", "kafka-console-producer", "kafka-log-dirs", "kafka-consumer-groups"):
        assert tool in PAGE, "run python -m tools.generate.clients"
    assert "Redpanda Console" in PAGE


def test_the_groups_table_takes_its_four_columns_from_the_group_tests_and_ignores_the_others() -> None:
    names = re.findall(r"^def (test_\w+)", (INTEROP / "test_groups.py").read_text(), re.MULTILINE)
    cases = [f"{name}[{'consumer' if 'java' in name else 'sarama'}]" for name in names]
    named = {"java": "Java", "sarama": "sarama"}
    table = groups_of([("test_groups", Element("testcase", name=name)) for name in cases], named)
    assert "| sarama | classic | yes | yes | yes | yes |" in table
    assert "| Java | consumer (KIP-848) | - | - | - | yes |" in table


def test_every_client_row_except_kcats_mentions_admin() -> None:
    table = PAGE.split("\n## ", 1)[0]
    rows = [line for line in table.splitlines() if line.startswith("| ")][1:]
    assert len(rows) >= 10
    assert [row for row in rows if "admin" not in row and not row.startswith("| kcat ")] == []


def test_the_kafka_go_row_says_that_it_has_no_idempotent_producer() -> None:
    table = PAGE.split("\n## ", 1)[0]
    (row,) = [line for line in table.splitlines() if line.startswith("| segmentio kafka-go ")]
    assert "no idempotent producer" in row
