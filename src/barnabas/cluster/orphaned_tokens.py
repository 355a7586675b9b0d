"""Asks the controller to remove the delegation tokens of deleted users.

Apache Kafka's controllers keep such tokens. A broker refuses them as soon as it replays the deletion, but a
snapshot does not show that a user was deleted. So each broker expires them in their owner's name, and
the broker that forwarded the deletion reports success only once they are gone.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.base.retries import next_backoff
from barnabas.client.errors import error_name
from barnabas.cluster.envelope import body_of, envelope_of
from barnabas.cluster.quorum import Quorum
from barnabas.controller.topic_changes import Requester
from barnabas.metadata.security_records import SecurityRecords
from barnabas.protocol import frames
from barnabas.protocol import messages as m
from barnabas.protocol.api_keys import ApiKey
from barnabas.timing.steps import Steps, wait_for

_log = logging.getLogger(__name__)

_VERSION: Final = 2
"""Every KRaft controller with tokens has it."""

_BACKOFF_MS_MIN: Final = 250
"""Apache Kafka's controller looks for a token in a cache that lags, so it may not find one that is new."""

_BACKOFF_MS_MAX: Final = 30_000
_POLL_MS: Final = 50
_WAIT_MS: Final = 20_000
"""Below the request timeout of Java's admin client and of the `barnabas` commands."""


class OrphanedTokens:
    """Sends ExpireDelegationToken requests, one at a time, until the metadata has none of the tokens left.

    A round asks once for each token, so one that the controller refuses holds back no other.
    """

    def __init__(self, quorum: Quorum, records: SecurityRecords, secret_key: str) -> None:
        self._quorum = quorum
        self._records = records
        self._secret_key = secret_key
        self._asked: set[str] = set()  # in this round
        self._reported: set[str] = set()
        self._is_busy = False
        self._is_round_due = False
        self._backoff_ms = _BACKOFF_MS_MIN

    def expire(self) -> None:
        """Send the next request, unless one is in flight. Call it after each change of the metadata."""
        if self._is_busy or not self._secret_key:
            return
        orphaned = self._records.orphaned_tokens
        self._reported &= orphaned
        token_id = min(orphaned - self._asked, default=None)
        if token_id is None:
            self._end_round()
            return
        from barnabas.security.delegation import token_hmac  # noqa: PLC0415 - rarely needed

        mac = token_hmac(self._secret_key, token_id)
        request = m.ExpireDelegationTokenRequest(hmac=mac, expiry_time_period_ms=-1)
        header = frames.encode_request_header(ApiKey.EXPIRE_DELEGATION_TOKEN, _VERSION, 0, "")
        owner = Requester(principal=self._records.delegation_tokens[token_id].owner, host="127.0.0.1")
        self._is_busy = True
        envelope = envelope_of(owner, header + request.encode(_VERSION))
        self._quorum.send("requests", envelope, partial(self._received, token_id))

    def wait_for_removal(self, users: Iterable[str]) -> Steps[set[str]]:
        """Wait a limited time for the removal of deleted users' tokens. Return who still has any."""
        records, left = self._records, set(users) if self._secret_key else set()
        for _ in range(_WAIT_MS // _POLL_MS):
            left = {user for user in left if not records.orphaned_tokens.isdisjoint(records.tokens_of(user))}
            if not left:
                break
            yield from wait_for(
                lambda resume: self._quorum.connector.call_later(_POLL_MS, partial(resume, None))
            )
        return left

    def _end_round(self) -> None:
        if not self._records.orphaned_tokens:
            self._asked.clear()
            self._backoff_ms = _BACKOFF_MS_MIN
        elif not self._is_round_due:
            self._is_round_due = True
            self._quorum.connector.call_later(self._backoff_ms, self._begin_round)
            self._backoff_ms = next_backoff(self._backoff_ms, _BACKOFF_MS_MIN, _BACKOFF_MS_MAX)

    def _begin_round(self) -> None:
        self._is_round_due = False
        self._asked.clear()
        self.expire()

    def _received(self, token_id: str, response: Any) -> None:
        self._is_busy = False
        if response is not None:
            self._asked.add(token_id)
            code = _error_of(response)
            may_lag = code == ErrorCode.DELEGATION_TOKEN_NOT_FOUND and self._backoff_ms < _BACKOFF_MS_MAX
            if code and not may_lag and token_id in self._records.orphaned_tokens - self._reported:
                self._reported.add(token_id)
                _log.error(
                    "the controller refuses to remove the delegation token %s of a deleted user (%s), so "
                    "other brokers, or this one after a restart, may accept it in the meantime",
                    token_id,
                    error_name(code),
                )
        self.expire()


def _error_of(response: Any) -> int:
    if response.error_code:
        return int(response.error_code)
    body = body_of(response, ApiKey.EXPIRE_DELEGATION_TOKEN, _VERSION)
    return m.ExpireDelegationTokenResponse.decode(body, _VERSION).error_code
