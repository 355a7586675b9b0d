"""The recipes of docs/guides/testing-faults.md are the example's tests, and each fails because of its bug.

test_entry_points.py runs all examples, and so checks that each recipe passes with its fix.
"""

import re
from pathlib import Path

import pytest

from tests.support.user_commands import run_pytest

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples/test_recipes.py"

SYMPTOMS = {
    "test_an_order_survives_a_long_outage": ["AssertionError: the order is lost", "code=_MSG_TIMED_OUT"],
    "test_shipping_resumes_after_the_queue_was_full": [
        "AssertionError: the queue stays full",
        "logs-0: start 0, end 10",
    ],
    "test_billing_goes_on_after_a_timeout": [
        "TimeoutError: after 10 s: group 'billing' has not consumed offset 1 of orders-0",
        "Exception in thread",
        "Failed to get watermark offsets: Local: Timed out",
    ],
    "test_an_imported_order_is_kept": [
        "AssertionError: retention deleted the order",
        "orders-0: start 1, end 1",
    ],
    "test_the_gateway_blames_only_a_bad_order": [
        "AssertionError: the order is blamed for an outage",
        "assert 400 == 503",
    ],
}
"""What pytest must print when a recipe runs with its bug."""


def test_the_guides_blocks_are_the_tests_of_the_example():
    blocks = re.findall(r"(?s)```python\n(.*?)```", (ROOT / "docs/guides/testing-faults.md").read_text())
    tests = re.findall(r"(?m)^(?:@.*\n)*def test_.*\n(?:\n?    .*\n)+", EXAMPLE.read_text())
    assert blocks == tests
    assert re.findall(r"def (test_\w+)", "".join(blocks)) == list(SYMPTOMS)


@pytest.mark.extended
@pytest.mark.parametrize("recipe", SYMPTOMS)
def test_a_recipe_fails_with_the_symptoms_of_its_bug(recipe):
    done = run_pytest(ROOT, "-p", "pytest_timeout", "--runxfail", "--tb=short", f"{EXAMPLE}::{recipe}[bug]")
    for text in ("1 failed", *SYMPTOMS[recipe]):
        assert text in done.stdout, done.stdout
