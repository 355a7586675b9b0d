"""Sends a multi-group request to each group's shard and gathers the results."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeVar

from barnabas.base.errors import ApiError

Part = TypeVar("Part")

Ask = Callable[[str, Callable[[Part], None], Callable[[ApiError], None]], None]
"""Queries a group's shard: (group id, on result, on error). Exactly one callback is called, once."""

GROUP_OPERATIONS: Final = sum(1 << operation for operation in (3, 6, 8, 10, 11))
"""READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS (KIP-430), before filtering by ACLs."""


def ask_all(
    group_ids: Sequence[str],
    ask: Ask[Part],
    failed: Callable[[str, ApiError], Part],
    done: Callable[[list[Part]], None],
) -> None:
    """Call `ask` for each group id, then `done` with the results in that order, perhaps synchronously.

    `failed` builds a failed group's result.
    """
    parts: list[Part | None] = [None] * len(group_ids)
    left = len(group_ids)

    def on_part(number: int, part: Part) -> None:
        nonlocal left
        assert parts[number] is None, f"{group_ids[number]} is answered twice"
        parts[number] = part
        left -= 1
        if left == 0:
            done([part for part in parts if part is not None])

    if not group_ids:
        done([])
    for number, group_id in enumerate(group_ids):
        ask(
            group_id,
            lambda part, number=number: on_part(number, part),  # type: ignore[misc]
            lambda error, number=number, group_id=group_id: on_part(number, failed(group_id, error)),  # type: ignore[misc]
        )
