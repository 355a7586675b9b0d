"""The generated fault methods of the libraries are up to date."""

import pytest

from barnabas.testing.kinds import METHODS
from tools.generate import fault_wrappers

JAVA, GO, NODE, TYPINGS = fault_wrappers.FILES


@pytest.mark.parametrize("path", fault_wrappers.FILES, ids=lambda path: path.name)
def test_the_wrappers_are_up_to_date(path):
    assert fault_wrappers.render(path) == path.read_text(), "run python -m tools.generate.fault_wrappers"


def test_every_library_can_set_every_filter():
    for name in {name for kind in METHODS.values() for name in kind.filters}:
        assert f'with("{name}"' in JAVA.read_text().partition(fault_wrappers.BEGIN)[0]
        assert f'p["{name}"]' in GO.read_text()
        assert f"  {fault_wrappers.camel_case(name)}?: " in TYPINGS.read_text()
