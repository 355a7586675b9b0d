"""Routes import their handlers by name, so mypy cannot see which of them a controller serves."""

import pytest

from barnabas.handlers.controller.dispatch import CONTROLLER_ROUTES
from barnabas.handlers.request import NodeContext


@pytest.mark.parametrize("key", CONTROLLER_ROUTES)
def test_a_handler_that_a_controller_serves_asks_only_for_what_every_node_has(key):
    assert CONTROLLER_ROUTES[key].handle.__annotations__["context"] in (NodeContext, "NodeContext")
