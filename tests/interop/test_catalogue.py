"""Our message catalogue matches the JSON definitions in Apache Kafka's jars."""

import os
from pathlib import Path

import pytest

from harness import toolchain
from tests.oracle import catalogue

pytestmark = [pytest.mark.interop, pytest.mark.java]


@pytest.fixture(scope="module")
def jars() -> Path:
    """A folder of Apache Kafka's jars: BARNABAS_KAFKA_LIBS, or what the oracle runs from."""
    chosen = os.environ.get("BARNABAS_KAFKA_LIBS")
    if chosen:
        return Path(chosen)
    return toolchain.kafka_jars()


def test_the_catalogue_matches_kafkas_definitions(jars: Path) -> None:
    assert catalogue.differences(jars) == []


def test_the_comparison_detects_a_changed_field_default(jars: Path) -> None:
    definition = catalogue.definitions(jars)["FetchRequest"]
    definition["fields"][1]["default"] = "-2"
    facts = catalogue.message_facts(definition)
    unchanged = catalogue.message_facts(catalogue.definitions(jars)["FetchRequest"])
    assert len(list(catalogue._differences("", facts, unchanged))) == 1


def test_a_folder_without_definitions_is_reported_as_a_difference(tmp_path: Path) -> None:
    assert catalogue.differences(tmp_path) == [f"there are no definitions in {tmp_path}"]
