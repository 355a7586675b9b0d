"""The fixtures that the tests of barnabas.testing and of exploration share."""

from tests.support.broker_fixtures import broker, no_helper_left

__all__ = ["broker", "no_helper_left"]
