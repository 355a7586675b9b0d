"""The fixture that the tests of barnabas.testing and of exploration share."""

from tests.support.broker_fixtures import broker

__all__ = ["broker"]
