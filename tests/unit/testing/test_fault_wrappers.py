"""The generated fault methods of the libraries are up to date, and keep their released signatures."""

import re

import pytest

from barnabas.testing.kinds import METHODS
from tools.generate import fault_wrappers

JAVA, GO, NODE, TYPINGS = fault_wrappers.FILES

RELEASED = {
    "dropRequest dropResponse restart": ("String", "string ...Filter", "api, options"),
    "error": ("String String", "string string ...Filter", "api, error, options"),
    "delay throttle": ("String Duration", "string time.Duration ...Filter", "api, ms, options"),
    "diskFull refuseOutput takePartitions": ("", "...Filter", "options"),
    "rebalance": ("String", "string", "group, options"),
    "holdOutput lateResponse": ("Duration", "time.Duration ...Filter", "ms, options"),
    "refuseAlone": ("String String int", "string string int", "topic, input, options"),
    "rebalanceMidBatch": ("String int", "string int ...Filter", "topic, options"),
    "addGaps addAborted addTombstones addPoison": ("String", "string ...Filter", "topic, options"),
    "addPartitions": ("String int", "string int", "topic, count"),
}
"""Methods of 0.7.0 -> their parameters in Java, Go and Node.js."""


def words_of_parameters(path, opening):
    return re.search(re.escape(opening) + r"(.*?)\)", path.read_text())[1].replace(",", "").split()


@pytest.mark.parametrize("path", fault_wrappers.FILES, ids=lambda path: path.name)
def test_the_wrappers_are_up_to_date(path):
    assert fault_wrappers.render(path) == path.read_text(), "run python -m tools.generate.fault_wrappers"


def test_released_methods_keep_their_signatures():
    for names, (java, go, node) in RELEASED.items():
        for name in names.split():
            assert words_of_parameters(JAVA, f"public Rule {name}(")[::2] == java.split(), name
            opening = f"(f Faults) {name[0].upper()}{name[1:]}(t testing.TB"
            assert words_of_parameters(GO, opening)[1::2] == go.split(), name
            assert f" {name}: ({node}) => addRule(" in NODE.read_text()


def test_every_library_can_set_every_filter():
    for name in {name for kind in METHODS.values() for name in kind.filters}:
        assert f'with("{name}"' in JAVA.read_text().partition(fault_wrappers.BEGIN)[0]
        assert f'p["{name}"]' in GO.read_text()
        assert f"  {fault_wrappers.camel_case(name)}?: " in TYPINGS.read_text()
