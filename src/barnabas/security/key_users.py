"""The names under which DescribeConfigs gives the users that a broker cannot do without.

They are no settings, and are returned only to a request that names them. `barnabas users delete` needs them,
because no request of Apache Kafka shows `super.users` or the user in a JAAS config.
"""

from collections.abc import Iterable
from typing import Final

SUPER_USERS_KEY: Final = "barnabas.super.users"
"""The principals in `super.users`; none without an authorizer."""

BROKER_USERS_KEY: Final = "barnabas.broker.scram.users"
"""The SCRAM users as whom the broker logs in to other nodes."""


def encode_names(names: Iterable[str]) -> str:
    """Put each name on a line, since a name can have commas and semicolons."""
    return "\n".join(sorted(filter(None, names)))


def decode_names(value: str) -> list[str]:
    return value.split("\n") if value else []
