"""Shared code of the transaction handlers."""

from __future__ import annotations

from typing import Final

from barnabas.base.errors import ErrorCode

TRANSACTIONS_KIP_890: Final = 2
"""The transaction.version implied by request versions that were added in KIP-890."""


def client_error(code: ErrorCode, *, is_fencing_known: bool) -> ErrorCode:
    """Return `code`; PRODUCER_FENCED becomes INVALID_PRODUCER_EPOCH for clients before KIP-588."""
    if code is ErrorCode.PRODUCER_FENCED and not is_fencing_known:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    return code
