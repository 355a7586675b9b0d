"""When a client tries again, and when it gives up."""

import pytest

from barnabas.base.errors import ErrorCode
from barnabas.client.cluster import Retry
from barnabas.client.errors import BrokerError, ClientError, ConnectionLostError


class Time:
    """A clock that advances only during sleep."""

    def __init__(self) -> None:
        self.now = 0.0
        self.pauses: list[float] = []

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        self.pauses.append(seconds)

    def retry(self, timeout_s: float) -> Retry:
        return Retry(timeout_s, sleep=self.sleep, now_s=lambda: self.now)


def failing(times: int, error: ClientError) -> list[ClientError | str]:
    return [error] * times + ["done"]


def attempt_of(script: list[ClientError | str]):
    def attempt() -> str:
        step = script.pop(0)
        if isinstance(step, ClientError):
            raise step
        return step

    return attempt


def test_backoff_doubles_up_to_one_second() -> None:
    time = Time()
    recovered: list[int] = []
    script = failing(7, ConnectionLostError("gone"))
    assert time.retry(30).run(attempt_of(script), lambda: recovered.append(1)) == "done"
    assert time.pauses == [0.05, 0.1, 0.2, 0.4, 0.8, 1.0, 1.0]
    assert len(recovered) == 7


def test_the_last_cause_is_raised_when_time_is_up() -> None:
    time = Time()
    with pytest.raises(BrokerError, match="orders-0: NOT_LEADER_OR_FOLLOWER"):
        time.retry(2).run(
            attempt_of(failing(99, BrokerError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "orders-0"))), lambda: None
        )
    assert time.now <= 2


@pytest.mark.parametrize(
    "code", [ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, 12345]
)
def test_authorization_unknown_topic_and_unrecognised_errors_are_not_retried(code: int) -> None:
    time = Time()
    with pytest.raises(BrokerError):
        time.retry(30).run(attempt_of(failing(1, BrokerError(code, "orders"))), lambda: None)
    assert time.pauses == []


def test_progress_resets_the_timeout_and_backoff() -> None:
    time = Time()
    backoff = time.retry(1).backoff()
    for _ in range(20):
        backoff.failed(ConnectionLostError("gone"))
        backoff.progress()
    assert time.pauses == [0.05] * 20


def test_nested_retries_share_one_timeout():
    time = Time()
    retry, attempt = time.retry(30), attempt_of([ConnectionLostError("gone") for _ in range(200)])
    with pytest.raises(ConnectionLostError):
        retry.run(lambda: retry.run(attempt, lambda: None), lambda: None)
    assert 29 <= time.now <= 30
