"""Released names of the repair and of `doctor`, expressed with today's. Only the alias table leads here.

The broker no longer empties a replica or deletes a quarantine by itself, so those functions keep the files.
"""

from collections.abc import Hashable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any, NamedTuple

from barnabas.base.errors import ApiError, ErrorCode
from barnabas.offline.doctor.findings import Finding, Severity
from barnabas.offline.doctor.indexes import index_finding
from barnabas.offline.doctor.losses import give_up, may_skip
from barnabas.offline.doctor.planning import is_older_copy
from barnabas.offline.doctor.restore import identify
from barnabas.offline.doctor.scope import UNLIMITED
from barnabas.offline.doctor.sources import stage_lost
from barnabas.protocol.checksum import crc32c
from barnabas.protocol.record_batch import ATTRIBUTES_POSITION, HEADER_BYTES
from barnabas.storage.batch_repair import header_at
from barnabas.storage.indexes.aborts_check import stored_aborts
from barnabas.storage.indexes.index_check import IndexCheck
from barnabas.storage.loading.recovery import repair_advice
from barnabas.storage.loading.verdict import Evidence
from barnabas.storage.repair.condition import Condition, State
from barnabas.storage.repair.quarantined import batches_only_in
from barnabas.storage.repair.replacement import base_offset_of, quarantined_segments, segments_in
from barnabas.storage.verifier import Fault, Verifier, epoch_at
from barnabas.system.disk import OsDisk
from barnabas.timing.steps import Steps, in_thread

COPIES_MAX = 0
Known = Enum("Known", {"ALL": "all", "END": "end", "MAYBE": "maybe"})


def DamagedLog(evidence: Evidence, scanned_from: int) -> Condition:  # noqa: N802
    return Condition(state=State.CLOSED, evidence=evidence, scanned_from=scanned_from)


vars(DamagedLog).update({name: vars(Condition)[name] for name in ("evidence", "scanned_from")})


class BatchFlaw(NamedTuple):
    fault: Fault
    what: str


@dataclass(slots=True, kw_only=True)
class Obstacle:
    path: str
    damage: Any
    reason: str
    holders: set[Hashable] = field(default_factory=set)
    is_unprovable: bool = False


class Damage:
    """What a range that is not repaired had as an Obstacle."""

    damage, holders, is_unprovable = property(lambda self: self), frozenset[Hashable](), False


class Remains(NamedTuple):
    size: int
    committed_end: int = 0
    leader_epoch: int = -1


def remains_of(disk: Any, path: str, high_watermark: int) -> Remains:
    found = Remains(sum(map(disk.size, segments := segments_in(disk, path))))
    for segment in segments:
        with closing(disk.open_readonly(segment)) as file:
            verifier = Verifier(file.read_at, file.size(), next_offset=base_offset_of(segment))
            for _, (_, _, epoch, *_), _ in verifier.batches():
                if verifier.next_offset <= high_watermark:
                    found = Remains(found.size, verifier.next_offset, epoch)
    return found


class Held(NamedTuple):
    segments: Sequence[str]
    expired_to: int = 0
    compacted_to: int = 0
    epochs: Sequence[Any] = ()


class Comparison(NamedTuple):
    batches: int
    lacking_records: int


def compare(disk: Any, path: str, held: Held) -> Comparison:
    lacking = sum(
        one.records_count
        for one in batches_only_in(disk, path, held.segments)
        if one.last_offset >= held.expired_to
        if one.last_offset >= held.compacted_to
        or epoch_at(held.epochs, one.base_offset)[0] != one.partition_leader_epoch
    )
    return Comparison(sum(1 for _ in batches_only_in(disk, path, ())), lacking)


def delete_redundant(known: Any, *, expired_to: int, compacted_to: int) -> Steps[int]:
    disk = known.directory.disk
    held = Held(segments_in(disk, known.path), expired_to, compacted_to, known.leader_epochs.entries)
    paths = quarantined_segments(disk, known.path)
    return in_thread(lambda: sum(compare(disk, path, held).lacking_records for path in paths))


class LoadedDirectory:
    """Views of `conditions`, also for a LogRegistry."""

    copying = property(lambda self: {key for key, one in self.conditions.items() if one.is_copy})
    damaged = property(
        lambda self: {k: one for k, one in self.conditions.items() if one.state is State.CLOSED}
    )
    unopened = property(lambda self: {k: one.reason for k, one in self.conditions.items() if not one.is_open})
    problems = property(
        lambda self: {key: one.reason for key, one in self.conditions.items() if one.is_open and one.reason}
    )


class LogRegistry:
    damaged_unopened = LoadedDirectory.damaged

    def begin_copy(self, damaged: Any) -> list[str]:
        return LogRegistry.empty_unopened(self, damaged.name)

    def empty_unopened(self, key: Any) -> list[str]:
        raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, f"{key} is not emptied; `set_aside` keeps its files")


class Replicas:
    def advice(self, root: str, key: Any) -> str:  # noqa: ARG002
        return repair_advice(root)

    def are_all_running(self: Any, key: Any) -> bool:
        state = self._image.partition(*key) if hasattr(self, "_image") else None
        return state is None or len(self.peers(key)) == len(state.replicas) - 1

    def leader_start(self, key: Any) -> Steps[None]:  # noqa: ARG002
        yield None


class UnopenedRepair:
    def delete_before(self, log_start: int) -> None:
        """Do nothing: retention deletes those segments once the log is open."""


class ReplicaFetchers:
    def suspend(self, partition: Any, is_suspended: bool) -> None:
        """Do nothing: no replica has to stay out of the ISR."""


class LossConsent:
    def covers_unopened(self: Any, topic: str, partition: int, leader_id: int, last_epoch: int) -> bool:
        key, config = (self._image.topics[topic].topic_id, partition), self._partitions.log_config_for(topic)
        return bool(self._accepts_any_loss(config, leader_id) or self._covering(key, last_epoch))


class TransactionIndexCheck:
    kind, entry_bytes = "transaction-index", 34

    def __init__(self, disk: Any, path: str, base_offset: int) -> None:  # noqa: ARG002
        self.path, self.exists, self._disk = path, disk.exists(path), disk
        self._faults: list[tuple[int, str]] = []

    def fault(self, position: int, cause: str) -> None:
        self._faults.append((position, cause))

    def finding(self, cause: str, position: int | None = None) -> Any:
        return index_finding(self.kind.removesuffix("-index"), self.path, position, cause)

    def findings(self) -> Iterator[Any]:
        return (self.finding(cause, position) for position, cause in self._faults[:1])

    def finish(self, expected: Any, *, may_lack: bool, may_keep: bool) -> None:
        stored, is_valid = stored_aborts(self._disk, self.path)
        ends, right = {one.last_offset for one in stored}, {one.last_offset for one, _ in expected}
        lacks = any(known is not Known.MAYBE and one.last_offset not in ends for one, known in expected)
        differs = any(
            known is Known.ALL and one.last_offset in ends and one not in stored for one, known in expected
        )
        if not is_valid or differs or (lacks and not may_lack) or (ends - right and not may_keep):
            self.fault(0, "it does not fit the batches")


class OffsetIndexCheck(TransactionIndexCheck):
    kind, entry_bytes, _sealed = "offset-index", 8, False

    def __init__(self, disk: Any, path: str, base_offset: int, *, clean: bool) -> None:
        super().__init__(disk, path, base_offset)
        self._check, self._clean = IndexCheck(disk, (path, path), base_offset, is_trimmed=clean), clean

    def batch(self, batch: Any) -> None:
        self._check.batch(batch.position, batch.header, batch.content)

    def finish(self) -> None:  # type: ignore[override]
        self._check.finish(is_closed=self.exists and (self._clean or self._sealed))
        index = self._check.times if self.kind == TimeIndexCheck.kind else self._check.offsets
        self._faults += filter(None, [index.fault])


class TimeIndexCheck(OffsetIndexCheck):
    kind, entry_bytes = "time-index", 12

    def __init__(self, disk: Any, path: str, base_offset: int, *, clean: bool, sealed: bool) -> None:
        super().__init__(disk, path, base_offset, clean=clean)
        self._sealed = sealed


class SegmentScan:
    def resync(self: Any, position: int, header: object) -> int:  # noqa: ARG002
        return int(self._survey.resync(position))


class PartitionReport:
    is_corrupt = property(lambda self: any(one.severity is Severity.DAMAGE for one in self.damage))


def crc_matches_at(file: Any, position: int, size: int) -> bool:
    batch = file.read_at(position, size)
    return (
        HEADER_BYTES <= size == len(batch) and crc32c(batch[ATTRIBUTES_POSITION:], 0) == header_at(batch).crc
    )


class EpochRuns:
    """Reports each batch whose leader epoch contradicts leader-epoch-checkpoint."""

    def __init__(self) -> None:
        self._batches: list[tuple[int, int, str, int]] = []

    def batch(self, epoch: int, base_offset: int, path: str, position: int) -> None:
        self._batches.append((epoch, base_offset, path, position))

    def first_offsets(self) -> list[tuple[int, int]]:
        return sorted({epoch: offset for epoch, offset, _, _ in reversed(self._batches)}.items())

    def findings(self, file: Any, may_lack_from: int | None) -> Iterator[Finding]:
        for epoch, offset, path, position in self._batches:
            right = max((one for one, start in file or () if start <= offset), default=epoch)
            if right != epoch and (may_lack_from is None or offset < may_lack_from):
                yield Finding(
                    severity=Severity.DAMAGE, kind="batch-leader-epoch", file=path, position=position,
                    offset=offset, cause=f"the batch has leader epoch {epoch}, not {right}",
                )  # fmt: skip


def batches_from(found: Any, copy: str) -> dict[str, Any]:
    """Find in a copy the batches that its partition has lost, for `repair`."""
    disk = OsDisk()
    name = str(identify(disk, found, copy))
    return {
        target.path: stage_lost(disk, found, target, report, copy)
        for target, report in found.partitions
        if target.name == name
    }


class NamedCopy:
    def take_rest(self: Any, mode: str, scope: Any, record: Any) -> None:
        partition = self._target, self._report
        if mode == "lossless" and is_older_copy(self._disk, *partition):
            mode = "drop-batches"
        self.take(lambda loss: may_skip(partition, mode, scope, loss))
        give_up(
            (self._target, replace(self._report, tier_doubt="")), mode, scope, self._batches, [self.objection]
        )
        for text in self.declined():
            record(self.name, text)


def require_remote_tier(disk: Any, found: Any, target: Any, report: Any, taken: Any) -> None:  # noqa: ARG001
    give_up((target, report), "drop-batches", UNLIMITED, taken, ())


class ProducerTracker:
    def abort(self: Any, entry: Any, leader_epoch: int) -> bytes | None:
        state = self._states.producers.get(entry.producer_id)
        if state is None or state.txn_first_offset is None or state.txn_first_offset < entry.first_offset:
            return None
        marker: bytes = self.abort_marker(entry, leader_epoch)
        return marker
