"""A topic setting that is added as CONTRIBUTING.md says works at once, beside the unchanged C extension."""

import re

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.net.local_client import ask, socket_path
from barnabas.replica.fast_settings import IMPLEMENTED, KNOWN_RULES, WITHOUT_EFFECT
from barnabas.storage.batch_validation import ValidationRules
from barnabas.storage.log_config import LogConfig
from harness import toolchain
from harness.batches import current_batch
from harness.broker import BarnabasBroker
from harness.wire import Wire
from tests.fast_path.package_copy import copy_package, insert, python_of, served_in_c

BATCH = current_batch(1, 200)

APPEND_SETTING = (
    '("append.cap.bytes", INT, "2147483647", MEDIUM, "1..", "internal", APPLIED, "A limit."),',
    "append_cap_bytes: int = 2147483647",
    "if len(records) > self.log.config.append_cap_bytes: raise ApiError(ErrorCode.POLICY_VIOLATION)",
)


def documented_setting():
    text = (toolchain.TESTS.parent / "CONTRIBUTING.md").read_text()
    recipe = text.partition("## Adding a topic setting")[2].partition("\n## ")[0]
    return [block.strip() for block in re.findall(r"```\w+(.*?)```", recipe, re.DOTALL)]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("new_setting")
    copy = copy_package(folder)
    for (row, field, use), first_line in (
        (documented_setting(), "error = self.access_error(request.current_leader_epoch, params."),
        (APPEND_SETTING, "if acks == -1 and self.is_under_min_isr:"),
    ):
        insert(copy / "config" / "topic_table.py", '("cleanup.policy", LIST', row)
        insert(copy / "storage" / "log_config.py", "file_delete_delay_ms: int", field)
        insert(copy / "replica" / "partition.py", first_line, use)
    with BarnabasBroker(folder, program=[*python_of(copy), "-m", "barnabas"]) as broker:
        yield broker


def test_a_new_read_setting_applies_and_is_explained(broker):
    with Wire(broker.port) as wire:
        for topic, configs in ("plain", {}), ("capped", {"fetch.cap.bytes": "1000"}):
            wire.make_topic(topic, **configs)
            for _ in range(50):
                wire.append(topic, BATCH)
        before = served_in_c(broker, "Fetch")
        assert [len(wire.fetch("capped", 0).records) for _ in range(3)] == [1000] * 3
        assert [len(wire.fetch("plain", 0).records) for _ in range(3)] == [50 * len(BATCH)] * 3
        assert served_in_c(broker, "Fetch") == before + 3
    query = {"fetch": {"topic": "capped", "partition": 0, "offset": 0}}
    explained = ask(socket_path(str(broker.data_dir)), "explain", query)
    cut = next(step for step in explained["steps"] if step["step"] == "cut")
    assert f"limit of 1000 bytes cuts {50 * len(BATCH)} bytes to 1000" in cut["text"]
    assert cut["facts"]["max_bytes"] == explained["answer"]["records"]["length"] == 1000


def test_a_new_append_setting_applies_to_a_partition_in_steady_state(broker):
    with Wire(broker.port) as wire:
        for topic, configs, error in (
            ("any-size", {}, ErrorCode.NONE),
            ("small", {"append.cap.bytes": "1000"}, ErrorCode.POLICY_VIOLATION),
        ):
            wire.make_topic(topic, **configs)
            for _ in range(5):
                wire.append(topic, BATCH)
            before = served_in_c(broker, "Produce")
            assert wire.produce(topic, current_batch(1, 2000)).error_code == error
            assert served_in_c(broker, "Produce") == before + (not error)


def test_each_listed_setting_exists_and_is_listed_once():
    assert IMPLEMENTED.isdisjoint(WITHOUT_EFFECT)
    assert set(LogConfig.__slots__) >= IMPLEMENTED | WITHOUT_EFFECT
    assert set(ValidationRules.__slots__) >= KNOWN_RULES
