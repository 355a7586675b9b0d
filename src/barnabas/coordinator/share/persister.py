"""Sends state requests (keys 83 to 87) to a share partition's coordinator, local or remote.

The five APIs have one shape (group, topics, partitions), so they are handled by one table.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from barnabas.base.clock import Clock
from barnabas.base.errors import ApiError, ErrorCode
from barnabas.base.retries import next_backoff
from barnabas.base.uuids import uuid_from_text, uuid_text
from barnabas.coordinator.runtime.internal_topic import InternalTopic
from barnabas.coordinator.runtime.outcome import Outcome
from barnabas.coordinator.runtime.runtime import CoordinatorRuntime
from barnabas.coordinator.share.state import ShareKey, StateShard
from barnabas.fetch.share.partition import Send
from barnabas.protocol import messages
from barnabas.protocol.api_keys import ApiKey
from barnabas.timing.timer_wheel import TimerWheel

Done = Callable[[Any], None]

_RETRY_MS: Final = 15_000
"""Outlasts the failover from a crashed broker, but not a client's request timeout."""

_BACKOFF_MS_MIN: Final = 25
_BACKOFF_MS_MAX: Final = 500
_RETRIABLE: Final = (
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
)


class StateApi:
    """The message classes of one share state API, and the shard operation that serves it."""

    def __init__(self, operation: Callable[..., Outcome[Any]], verb: str, suffix: str = "") -> None:
        def named(part: str) -> Any:
            return getattr(messages, f"{verb}ShareGroupState{suffix}{part}")

        self.operation = operation
        self.request, self.response = named("Request"), named("Response")
        self.topic, self.topic_result = (
            named(f"Request{verb}State{suffix}Data"),
            named(f"Response{verb}State{suffix}Result"),
        )
        self.entry, self.result = named("RequestPartitionData"), named("ResponsePartitionResult")

    def failed(self, partition: int, error: ApiError) -> Any:
        return self.result(partition=partition, error_code=error.code, error_message=error.message)


STATE_APIS: Final[dict[int, StateApi]] = {
    ApiKey.INITIALIZE_SHARE_GROUP_STATE: StateApi(StateShard.initialize, "Initialize"),
    ApiKey.READ_SHARE_GROUP_STATE: StateApi(StateShard.read, "Read"),
    ApiKey.WRITE_SHARE_GROUP_STATE: StateApi(StateShard.write, "Write"),
    ApiKey.DELETE_SHARE_GROUP_STATE: StateApi(StateShard.delete, "Delete"),
    ApiKey.READ_SHARE_GROUP_STATE_SUMMARY: StateApi(StateShard.summary, "Read", "Summary"),
}


def _parse_key(text: str) -> ShareKey:
    """Parse the `group:topic id:partition` of FindCoordinator, or raise INVALID_REQUEST."""
    try:
        group_id, topic_id, number = text.rsplit(":", 2)
        if group_id.strip():
            return group_id, uuid_from_text(topic_id), int(number)
    except ValueError:
        pass
    raise ApiError(ErrorCode.INVALID_REQUEST, "")


def _key_text(key: ShareKey) -> str:
    return f"{key[0]}:{uuid_text(key[1])}:{key[2]}"


class Persister:
    def __init__(
        self,
        runtime: CoordinatorRuntime[StateShard],
        topic: InternalTopic,
        *,
        node_id: int,
        send: Send,
        clock: Clock,
        wheel: TimerWheel,
    ) -> None:
        self._runtime = runtime
        self._topic = topic
        self._node_id = node_id
        self._send = send
        self._clock = clock
        self._wheel = wheel

    def find(self, text: str) -> int:
        """Return the id of the share coordinator for a FindCoordinator key, `group:topic id:partition`."""
        return self.leader_of(_parse_key(text))

    def leader_of(self, key: ShareKey) -> int:
        """Return the id of the broker that coordinates a share partition, or raise COORDINATOR_NOT_AVAILABLE.

        Creates `__share_group_state` if needed.
        """
        self._topic.ensure()
        return self._topic.leader_of(self._runtime.partition_of(_key_text(key)))

    def serve(self, api: StateApi, key: ShareKey, entry: Any, done: Done) -> None:
        """Run one partition's state operation on the local share coordinator; `done` gets its result."""
        self._runtime.write(
            _key_text(key),
            lambda shard, now_ms: api.operation(shard, key, entry, now_ms),
            done,
            lambda error: done(api.failed(key[2], error)),
        )
        if api.operation is StateShard.read:  # so that a first ShareFetch need not wait
            self._runtime.write_shared()

    def call(self, api_key: int, key: ShareKey, done: Done, **fields: Any) -> None:
        """Send a state request for one share partition to its coordinator, with retries.

        `fields` fill its partition entry. `done` gets the partition's result, possibly before this returns.
        """
        api = STATE_APIS[api_key]
        entry, deadline_ms = api.entry(partition=key[2], **fields), self._clock.monotonic_ms() + _RETRY_MS
        attempt = partial(self._attempt, api, key, entry)
        attempt(partial(self._retry_or_end, attempt, done, deadline_ms, 0))

    def _retry_or_end(
        self, attempt: Callable[[Done], None], done: Done, deadline_ms: int, backoff_ms: int, result: Any
    ) -> None:
        if result.error_code in _RETRIABLE and not self._runtime.is_stopped:
            backoff_ms = next_backoff(backoff_ms, _BACKOFF_MS_MIN, _BACKOFF_MS_MAX)
            if (due_ms := self._clock.monotonic_ms() + backoff_ms) < deadline_ms:
                ended = partial(self._retry_or_end, attempt, done, deadline_ms, backoff_ms)
                self._wheel.add(due_ms, partial(attempt, ended))
                return
        done(result)

    def _attempt(self, api: StateApi, key: ShareKey, entry: Any, ended: Done) -> None:
        def responded(response: Any) -> None:
            results = [one for topic in response.results for one in topic.partitions] if response else []
            ended(
                results[0] if results else api.failed(key[2], ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE))
            )

        try:
            leader = self.leader_of(key)
        except ApiError as error:
            ended(api.failed(key[2], error))
            return
        if leader == self._node_id:
            self.serve(api, key, entry, ended)
        else:
            self._send(
                leader,
                api.request(group_id=key[0], topics=[api.topic(topic_id=key[1], partitions=[entry])]),
                responded,
            )
