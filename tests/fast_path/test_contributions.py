"""An ordinary change of the Python path either works beside the C extension, or a quick test stops it."""

import subprocess

import pytest

from barnabas.base.errors import ErrorCode
from harness.batches import build_batch
from harness.broker import BarnabasBroker
from harness.wire import Wire
from tests.fast_path.package_copy import copy_package, insert, python_of, served_in_c


def add_settings(copy):
    """Add two broker settings: one extends a rule that the extension knows, and one brings a new rule."""
    for name in ("need.keys", "need.single.records"):
        row = f'("{name}", BOOLEAN, "false", LOW, "", "own", APPLIED, "A rule."),'
        insert(copy / "config" / "broker_table.py", '("fetch.verify.crc", BOOLEAN', row)
    insert(
        copy / "server" / "broker.py",
        "self._given_clock = ",
        "from barnabas.replica import validation_rules; validation_rules.SETTINGS = settings",
    )
    rules = copy / "replica" / "validation_rules.py"
    rules.write_text(
        rules.read_text().replace("=config.compact,", '=config.compact or SETTINGS.boolean("need.keys"),')
    )
    insert(rules, "codec=codec,", 'is_single=SETTINGS.boolean("need.single.records"),')
    validation = copy / "storage" / "batch_validation.py"
    insert(validation, "is_compacted: bool", "is_single: bool = False")
    insert(
        validation,
        "if is_mistimed or (rules.is_compacted",
        "if rules.is_single and count > 1: raise ApiError(ErrorCode.INVALID_RECORD)",
    )


def add_tagged_field(copy):
    insert(copy / "protocol" / "catalogue" / "01_fetch.txt", "PreferredReadReplica", "Lag  int64  12+  tag=9")
    insert(copy / "fetch" / "response.py", "data.aborted_transactions = None", "data.lag = 1")


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    made = copy_package(tmp_path_factory.mktemp("contributions"))
    add_settings(made)
    add_tagged_field(made)
    return made


def failure_of(copy, statement):
    done = subprocess.run([*python_of(copy), "-c", statement], capture_output=True, text=True, check=False)
    assert "AssertionError" in done.stderr, done
    return done.stderr


@pytest.mark.parametrize(
    ("setting", "refused", "is_in_c"),
    [
        ("need.keys", build_batch([b"a"]), True),
        ("need.single.records", build_batch([b"a"] * 2, key=b"k"), False),
    ],
    ids=["known rule", "new rule"],
)
def test_a_broker_setting_in_the_validation_rules_applies_in_steady_state(
    copy, tmp_path, setting, refused, is_in_c
):
    program = [*python_of(copy), "-m", "barnabas"]
    with (
        BarnabasBroker(tmp_path, program=program, overrides={setting: "true"}) as broker,
        Wire(broker.port) as wire,
    ):
        wire.make_topic("t")
        for _ in range(5):
            wire.append("t", build_batch([b"a"], key=b"k"))
        assert (served_in_c(broker, "Produce") > 0) == is_in_c
        assert wire.produce("t", refused).error_code == ErrorCode.INVALID_RECORD


def test_a_quick_test_asks_to_classify_a_new_broker_setting(copy):
    message = failure_of(
        copy,
        "import tests.fast_path.test_broker_settings as t; t.test_each_broker_setting_is_classified_once()",
    )
    assert "AssertionError: ['need.keys', 'need.single.records']" in message


def test_a_quick_test_names_the_c_files_that_lack_a_new_field(copy):
    test = "test_the_c_code_knows_each_field_and_version_of_the_catalogue"
    message = failure_of(copy, f"import tests.fast_path.test_catalogue as t; t.{test}('FetchResponse')")
    assert "by hand in fetch_response.c" in message


@pytest.mark.extended
def test_the_differential_test_notices_a_field_that_only_python_encodes(copy):
    message = failure_of(copy, "from tests.fast_path.traffic import compare; compare(0, 200)")
    assert "AssertionError: seed 0, step" in message
