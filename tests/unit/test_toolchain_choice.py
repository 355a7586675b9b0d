"""`./dev test PATHS` prepares only what those tests need."""

import pytest

from harness.toolchain import TESTS
from tests import run


def prepared_for(*arguments):
    return [one.name for one in run.toolchains_for(run.chosen_paths(list(arguments)))]


@pytest.mark.parametrize(
    ("path", "names"),
    [
        ("unit", []),
        ("unit/storage", []),
        ("tiered/test_kills.py::test_one", ["MinIO"]),
        ("console", ["Prometheus", "Chromium and axe-core"]),
        ("kerberos", ["MIT Kerberos and python-gssapi", "kcat"]),
    ],
)
def test_a_test_path_prepares_only_the_toolchains_that_it_needs(path, names):
    assert prepared_for(f"{TESTS}/{path}", "-k", "x" * 5000) == names


@pytest.mark.parametrize(
    ("arguments", "names"),
    [(["--area", "machine"], []), (["--area=machine", "--area=stuck"], ["Kafka Streams", "kafkajs"])],
)
def test_an_area_prepares_only_the_toolchains_of_its_tests(arguments, names):
    paths = run.paths_of_areas(arguments)
    assert paths
    assert [one.name for one in run.toolchains_for(paths)] == names


def test_the_whole_suite_gets_every_toolchain():
    assert prepared_for("-x") == prepared_for(str(TESTS)) == [one.name for one in run.TOOLCHAINS]


def test_toolchains_name_existing_test_paths_and_need_exactly_the_listed_debian_packages():
    assert [user for one in run.TOOLCHAINS for user in one.users if not (TESTS / user).exists()] == []
    assert {name for one in run.TOOLCHAINS for name in one.needs} == run.DEBIAN_PACKAGES.keys()


@pytest.mark.parametrize("option", ["-k", "--ignore", "--basetemp"])
def test_the_value_of_an_option_chooses_no_path(option):
    assert run.chosen_paths([option, str(TESTS)]) == []
