"""Stand-ins for the removed ways to divide work, which now do it at once. Only the alias table leads here.

The functions that take `self`, and the properties, are removed members that the import hook adds back.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import chain
from threading import Lock
from typing import Any

from barnabas.base.errors import ApiError
from barnabas.base.limits import INLINE_ENTRIES_MAX, STEP_US
from barnabas.coordinator.consumer import subscriptions
from barnabas.coordinator.consumer.description import describe_in_steps
from barnabas.coordinator.offsets.fetches import fetch_offsets
from barnabas.coordinator.runtime.outcome import CoordinatorRecord
from barnabas.coordinator.share.group import ShareMember
from barnabas.coordinator.streams.topology import entry_count
from barnabas.protocol import messages
from barnabas.storage.producer_state.entry import pack_producers
from barnabas.timing.steps import StepRunner, Steps

RUN_SIZE, THREAD_SIZE, REPEATS_MAX, PROMPT_TOPICS_MAX = 10_000, 60_000, 8, 15_000
TOPIC_SIZE, ENTRY_SIZE, INLINE_LOGS_MAX, SENDER_THREADS, TURN_MS, LOGS_PER_TURN = 4, 3, 5000, 2, 15, 256
OPENED_PER_TURN, DELETED_PER_TURN, MARKED_PER_TURN, NAMES_PER_STEP, RECORDS_PER_STEP = 64, 256, 256, 2000, 32
LOGS_PER_PIECE, LOGS_PASSED_PER_PIECE, PRODUCER_STEPS_PER_PIECE = 64, 5000, 32
IDS_PER_PIECE, IMAGE_PARTITIONS_PER_PIECE, PARTITIONS_PER_PIECE, SESSIONS_PER_PIECE = 2000, 2000, 100, 100
CALCULATING = Lock()


def _nothing(*_: Any, **__: Any) -> bool:
    return False


def _result(steps: Steps[Any]) -> Any:
    results = []

    def keep() -> Steps[None]:
        results.append((yield from steps))

    StepRunner().run(keep())
    return results[0]


def _done(result: Any) -> Steps[Any]:
    yield from ()
    return result


may_lag = delays = finish = forget = reserve = is_slow_roll_due = _nothing
changes = rechecks = reopened = stale_entries = checkpoint_failures = property(_nothing, lambda *_: None)
has_large_snapshot = property(_nothing)
inline_entries_max = property(lambda _: INLINE_ENTRIES_MAX)
topic_count = property(lambda self: len(self.by_name) + len(self.by_regex))
subscribed = property(lambda self: topics_after(self, "", frozenset()))


def no_steps(*_: Any, **__: Any) -> Steps[None]:
    return _done(None)


def topology_size(message: Any) -> int:
    return ENTRY_SIZE * sum(map(entry_count, message.subtopologies))


def sorted_in_parts(items: Iterable[Any], key: Any = None) -> list[Any]:
    return sorted(items, key=key)


def run_slice(steps: Any, now_us: Any, slice_us: int = STEP_US, steps_max: int | None = None) -> bool:
    until_us = now_us() + slice_us
    return all(count != steps_max and now_us() < until_us for count, _ in enumerate(steps, 1))


def run_in_slices(steps: Any, call_soon: Any, *, now_us: Any = lambda: 0, **limits: Any) -> None:
    if not run_slice(steps, now_us, **limits):
        call_soon(lambda: run_in_slices(steps, call_soon, now_us=now_us, **limits))


class Pacer:
    """Never abandons an operation."""

    size, skips_assignment = 0, False
    finish = write_first = would_stall = _nothing
    catch_up = no_steps

    def run(self, operation: Any, *arguments: Any) -> Any:
        return operation(*arguments)

    def once(self, name: Any, size: int, inputs: Any, calculate: Any) -> Any:  # noqa: ARG002
        return calculate()

    def record(self, name: Any, size: int, make: Any, *inputs: Any) -> Any:  # noqa: ARG002
        return make(*inputs)


@dataclass(slots=True, kw_only=True)
class EncodedRecord(CoordinatorRecord):
    encoded: bytes
    entries: int


def encoded_ahead(record: CoordinatorRecord) -> CoordinatorRecord:
    return record


class SnapshotDraft:
    __slots__ = ("_producers", "changed")
    encode_in_steps = no_steps

    def __init__(self, producers: Any) -> None:
        self._producers, self.changed = producers, set[int]()

    def finish(self) -> tuple[list[bytes], list[bytes]]:
        entries, batches = pack_producers([self._producers[one] for one in sorted(self._producers)])
        return [entries], [batches]


def write_paced(context: Any, request: Any, operation: Any, reply: Any, failed: Any) -> None:
    context.services.groups.write(request.group_id, lambda *at: operation(*at, Pacer()), reply, failed)


def fetch_all_in_steps(offsets: Any, request: Any, **options: Any) -> Steps[Any]:
    return _done(fetch_offsets(offsets, request, **options))


def describe(core: Any, group_ids: Iterable[str]) -> list[Any]:
    def one(group_id: str) -> Any:
        try:
            return _result(describe_in_steps(core, group_id))
        except ApiError as error:
            return messages.ConsumerGroupDescribeResponseDescribedGroup(
                group_id=group_id, error_code=error.code, error_message=error.message
            )

    return list(map(one, group_ids))


def describe_groups(self: Any, group_ids: Iterable[str]) -> list[Any]:
    return describe(self._core, group_ids)


def recheck(self: Any) -> Any:
    if hasattr(self, "is_settled"):
        self.is_settled = False
    else:
        self.checked_at_epoch = None
    return self.metadata_hash


def has_any(self: Any, names: Iterable[str]) -> bool:
    return any(name in self for name in names)


def topics_after(self: Any, member_id: str, topics: frozenset[str]) -> Any:
    others = [member.subscription.topics for name, member in self.members.items() if name != member_id]
    return subscriptions.Counts(Counter(chain(topics, *others)))


def subscribe(self: Any, member_id: str, subscription: Any) -> None:
    self.members.setdefault(member_id, ShareMember()).subscription = subscription


def step(self: Any) -> bool:
    return run_slice(self.steps, lambda: 0, steps_max=NAMES_PER_STEP)


def run_step(self: Any) -> None:
    StepRunner().run(self.expire())


def delete_topics(self: Any, *, names: Any = (), ids: Any = ()) -> Any:
    return _result(self.delete_topics_in_steps(names, ids))


def when_rewritten(self: Any, then: Callable[[], None]) -> None:  # noqa: ARG001
    then()


def newest(self: Any, directory: Any, name: str) -> Any:
    return self._file(directory, name).content[0]
