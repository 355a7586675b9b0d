"""The released search for the logins of a pool that opens at the first record. Only aliases lead here.

Such a pool goes on to open spare connections, which log in and do nothing more. A connection that worked on
one record can look alike, so a login must leave a call of its own for each record, and never recur later.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence

from barnabas.testing.events import Event


def _by_connection(calls: Iterable[Event]) -> list[list[Event]]:
    connections = defaultdict(list)
    for call in calls:
        connections[call.connection].append(call)
    return list(connections.values())


def _begins_with(login: Sequence[Event], calls: Sequence[Event]) -> bool:
    """Only the first request must be equal, because the others may have a random nonce."""
    pairs = zip(login, calls, strict=False)
    return calls[0].detail == login[0].detail and all(known.count == call.count for known, call in pairs)


def find_login(calls: Sequence[Event], input_count: int) -> Sequence[Event]:
    """Return the calls of a spare connection, or none, given those to one target without a fault."""
    connections = _by_connection(calls)
    by_length = {len(connection): connection for connection in connections}
    # The end of the run may have interrupted a login, so the longest that fits is the whole.
    for length, login in sorted(by_length.items(), reverse=True):
        if not all(_begins_with(login, connection) for connection in connections):
            continue
        rest = [call for connection in connections for call in connection[length:]]
        unique = list(Counter(call.detail for call in rest).values()).count(1)
        if unique >= max(input_count, 1) and {call.count for call in login}.isdisjoint(
            call.count for call in rest
        ):
            return login
    return ()


def without_logins(calls: Sequence[Event], login: Sequence[Event]) -> Sequence[Event]:
    if not login:
        return calls
    numbers = set[int]()
    for connection in _by_connection(calls):
        if _begins_with(login, connection):
            numbers.update(call.number for call in connection[: len(login)])
    return [call for call in calls if call.number not in numbers]
