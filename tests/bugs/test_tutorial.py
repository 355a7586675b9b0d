"""The tutorial's service has the finding that it shows, and its fix has none."""

import re
from pathlib import Path

import pytest

from tests.support.user_commands import run_pytest

PAGE = (Path(__file__).parents[2] / "docs/guides/testing-exploration.md").read_text()
SERVICE, TEST, FIX = re.findall(r"(?s)```python\n(.*?)```", PAGE)
FINDING, SAFE, DIFFERENCE, ROLES = re.findall(r"(?s)```text\n(.*?)```", PAGE)
FIXED = re.sub(r"def send_invoice.*\n.*\n", FIX, SERVICE)

pytestmark = pytest.mark.timeout(900)


def explore(directory, service, *options, test=TEST):
    (directory / "billing.py").write_text(service)
    (directory / "test_billing.py").write_text(test)
    return run_pytest(directory, "--kafka-explore", "-v", *options)


def check_shown(text, output):
    for line in text.splitlines():
        assert re.sub(r"^ +[\d.]+ s |\.\.\.$", "", line).strip() in output, output


def test_the_bug_is_found(tmp_path):
    done = explore(tmp_path, SERVICE, "--kafka-explore-budget=2", "--kafka-explore-kinds=hold_output")
    check_shown(FINDING + ROLES + "With confluent-kafka, call `producer.flush()`", done.stdout)
    assert done.returncode == 1


@pytest.mark.extended
def test_the_fix_is_safe(tmp_path):
    done = explore(tmp_path, FIXED, "--kafka-explore-budget=1")
    check_shown(SAFE, done.stdout)
    assert done.returncode == 0, done.stdout


@pytest.mark.slow
def test_the_fix_passes_strict_mode_once_its_difference_is_accepted(tmp_path):
    done = explore(tmp_path, FIXED, "--kafka-explore-strict", "--kafka-explore-kinds=take_partitions,crash")
    check_shown(DIFFERENCE, done.stdout)
    assert done.returncode == 1
    (tmp_path / "barnabas.toml").write_text(re.search(r"(?s)```toml\n(.*?)```", PAGE)[1])
    done = explore(tmp_path, FIXED, "--explore-strict")
    assert done.returncode == 0, done.stdout
    rewind = "lambda _, parts: consumer.assign([type(one)(one.topic, one.partition, 0) for one in parts])"
    resends = FIXED.replace('["orders"])', f'["orders"], on_assign={rewind})')
    done = explore(tmp_path, resends, "--kafka-explore-kinds=deploy")
    assert (done.returncode, "replayed,topic=invoices,kind=deploy" in done.stdout) == (1, True), done.stdout


@pytest.mark.slow
def test_half_the_fix_loses_an_invoice(tmp_path):
    done = explore(tmp_path, FIXED.replace("if errors[0]", "if False"), "--kafka-explore-budget=2")
    assert "[lost]" in done.stdout, done.stdout


@pytest.mark.slow
def test_a_test_that_compares_lists_gets_duplicates_after_a_crash(tmp_path):
    done = explore(
        tmp_path, FIXED, "--kafka-explore-kinds=crash", test=TEST.replace("{", "[").replace("}", "]")
    )
    assert "[duplicates]" in done.stdout, done.stdout
