"""Why a partition's commit does not move, judged by its member's fetches.

The causes are `stalled`, `rereading`, `not_fetching`, `open_transaction` and `started_at_end`. Each
connection that may be the member's is judged alone. If they disagree, the finding names the other causes too.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from barnabas.base.commands import abort_command
from barnabas.base.quantities import counted
from barnabas.client.groups import GroupMember
from barnabas.net.client_information import is_librdkafka
from barnabas.operations.diagnosis import thresholds as limits
from barnabas.operations.diagnosis.case import Case, about, at, client_of, name_of
from barnabas.operations.diagnosis.evidence import Change, PartitionEvidence, Reader
from barnabas.operations.diagnosis.findings import Cause, Finding, Severity, duration, some
from barnabas.operations.diagnosis.rules.judgement import Doubt, Judgement

_LOOKS_THE_SAME: Final = "A consumer that never commits, or commits this rarely, looks the same."
_SHARED_ID: Final = (
    "Several consumers on that host have the client id {}, and a fetch names no group, so these "
    "fetches may be another one's. Give each its own client.id."
)


def why_stuck(
    case: Case, partition: PartitionEvidence, owner: GroupMember, *, is_overdue: bool = True
) -> Finding | Doubt | None:
    """Return why a partition that has a member makes no progress, if that is so.

    Args:
        is_overdue: whether the member is known to commit sooner than this.
    """
    joined_ms = case.joined_ms(owner)
    stuck_ms = case.stuck_ms(partition)
    if joined_ms is not None and case.evidence.sees_coordinator:
        # A new member gets a moment to do better than the last one.
        if case.since(joined_ms) < case.min_duration_ms:
            if case.lasted(stuck_ms) and partition.committed is not None:
                return Doubt("Records wait, but the member has only just joined", partition.name)
            return None
        if partition.committed is None:
            stuck_ms = min(stuck_ms, case.since(joined_ms))
    if not case.lasted(stuck_ms):
        return None
    stall = _Stall(case, partition, owner, stuck_ms, is_overdue=is_overdue)
    if not partition.sees_fetches:
        return stall.without_fetches()
    if case.evidence.is_share:
        return stall.of_share_partition()
    return _by_fetches(case, partition, owner, stall)


def _by_fetches(
    case: Case, partition: PartitionEvidence, owner: GroupMember, stall: _Stall
) -> Finding | None:
    readers = case.readers(partition, owner)
    if not readers:
        # A member that is older than the history may have been sent the record before that began.
        return stall.not_fetching(None, also_fits=[Cause.STALLED] if case.joined_ms(owner) is None else [])
    candidates = [reader for reader in readers if reader.is_open] or [
        max(readers, key=lambda reader: reader.last_ms)
    ]
    results = [stall.judge(reader, readers) for reader in candidates]
    findings = sorted(filter(None, results), key=lambda finding: list(Cause).index(finding.cause))
    namesakes = 0 if candidates[0].is_of_group else case.namesakes(partition.topic, owner)
    if not findings or (len(candidates) == 1 and not namesakes):
        return next(iter(findings), None)
    if None in results and partition.committed is None and case.has_commits:
        return None
    causes = {cause for finding in findings for cause in (finding.cause, *finding.also_fits)}
    if None in results and partition.committed is None:
        causes.add(Cause.STARTED_AT_END)
    if (
        sum(reader.is_open and client_of(reader) == client_of(owner) for reader in partition.readers)
        <= namesakes
    ):
        causes.add(Cause.NOT_FETCHING)
    if len(causes) == 1:
        return findings[0]
    # `stalled` claims the least: that the commit does not move.
    chosen = next((finding for finding in findings if finding.cause is Cause.STALLED), findings[0])
    return replace(
        chosen,
        summary=f"{stall.opening()} It is unclear which fetches are those of member {name_of(owner)}.",
        evidence=[*chosen.evidence, _SHARED_ID.format(name_of(owner))],
        also_fits=sorted(causes - {chosen.cause}),
    )


def rereading(case: Case, partition: PartitionEvidence, *, members_change: bool) -> Finding | None:
    """Report one offset that is fetched on connection after connection, or after it was committed."""
    owner = case.owners.get(partition.key)
    member = owner or next(reversed(case.evidence.changes), None)
    if member is None or not case.lasted(case.idle_ms(partition)):
        return None
    if not case.is_stuck(partition):
        readers = [reader for reader in case.readers(partition, member) if reader.is_open]
        if (
            owner
            and len(readers) == 1
            and readers[0].repeats >= limits.LOOP_REPEATS_MIN
            and readers[0].repeated_offset < partition.position
            and case.since(readers[0].repeated_ms) <= limits.RECENT_MS
        ):
            stall = _Stall(
                case, partition, owner, min(case.idle_ms(partition), case.since(readers[0].first_ms))
            )
            return stall.rereading(readers[0].repeated_offset, readers[0].repeats + 1)
        return None
    stuck_ms = case.stuck_ms(partition)
    readers = [
        reader
        for reader in partition.readers
        if partition.position <= reader.first_sent_offset <= partition.next_offset
        and case.since(reader.first_sent_ms) <= stuck_ms
        and reader.is_of_group is not False
    ]
    began_ms = max((reader.first_ms for reader in readers), default=0)
    has_lasting_reader = any(reader.is_open and reader.first_ms < began_ms for reader in partition.readers)
    reconnects = owner is not None and not has_lasting_reader and case.since(began_ms) <= limits.RETRY_GAP_MS
    count = sum(not reader.is_open for reader in readers)
    if members_change:
        count += sum(
            reader.repeats + 1
            for reader in partition.readers
            if reader.is_open and reader.repeated_offset == partition.position
        )
    if count >= limits.REPEATS_MIN and (members_change or reconnects):
        return _Stall(case, partition, member, stuck_ms).rereading(partition.next_offset, count)
    return None


def skipped_at_start(case: Case) -> Judgement:
    """Report the records that a new group skipped, for as long as it has received no others."""
    judgement, skipped = Judgement(), []
    for partition in case.partitions:
        member = case.owners.get(partition.key) or next(reversed(case.evidence.changes), None)
        if member is None or not partition.sees_fetches:
            if partition.committed is not None:
                return judgement
            continue
        offset = _unused_start(case, partition, member)
        if offset is None and partition.committed:
            return judgement
        readers = case.readers(partition, member)
        if readers and all(reader.has_records for reader in readers):
            return judgement
        is_empty = partition.committed is None and partition.is_drained
        if offset is not None and offset > partition.start and not is_empty:
            skipped.append((partition, member, offset))
    setting = "the group config share.auto.offset.reset" if case.evidence.is_share else "auto.offset.reset"
    for partition, member, offset in skipped:
        judgement.explained.add(partition.key)
        if offset >= partition.stable:
            judgement.finished.add(partition.key)
        finding = Finding(
            cause=Cause.STARTED_AT_END,
            severity=Severity.PROBLEM if case.is_immediate else Severity.NOTE,
            summary=f"{case.name} had no committed offset, so it began at the end of {partition.name}, at "
            f"offset {offset}, and has received nothing.",
            evidence=[
                f"It skipped offsets {partition.start} to {offset - 1}. That is intended if it should "
                "read only new records."
            ],
            next_step=f"Set {setting}=earliest for new groups. To rewind this one, stop it and run "
            f"{case.reset_command(partition.topic, '--to-earliest')}. That discards its position, so "
            "it processes every record that the topic has.",
            **at(partition, offset),
            **about(member),
        )
        judgement.findings.append(finding)
    return judgement


def _unused_start(case: Case, partition: PartitionEvidence, member: GroupMember | Change) -> int | None:
    """Return the offset at which a member began without a commit, if it has been sent nothing since."""
    joined_ms = case.joined_ms(member)
    if case.evidence.is_share:
        share = partition.share
        return share.start_offset if share and share.is_at_reset and case.lasted(case.settled_ms) else None
    readers = case.readers(partition, member)
    if not readers or any(reader.has_records for reader in readers):
        return None
    first = min(readers, key=lambda reader: reader.first_ms)
    if not case.lasted(case.since(first.first_ms)) or (first.is_open and first.offset < partition.stable):
        return None
    if partition.committed is None:
        return first.offset
    # Java commits the position at which it began. But so does a member that read everything before this one.
    commit_ms = partition.first_commit_ms
    if commit_ms is None or joined_ms is None or partition.commits[-1] != (commit_ms, first.offset):
        return None
    former = {client_of(change) for change in case.evidence.changes if change.member_id != member.member_id}
    was_read = any(reader.has_records and client_of(reader) in former for reader in partition.readers)
    return (
        first.offset
        if joined_ms <= commit_ms and first.first_ms <= commit_ms + limits.AUTO_COMMIT_MS and not was_read
        else None
    )


class _Stall:
    """Words the findings for one partition whose commit has not moved for `stuck_ms`."""

    def __init__(
        self,
        case: Case,
        partition: PartitionEvidence,
        member: GroupMember | Change,
        stuck_ms: float,
        *,
        is_overdue: bool = True,
    ) -> None:
        self._case = case
        self._partition = partition
        self._member = member
        self._stuck_ms = stuck_ms
        self._is_overdue = is_overdue
        self._who = f"Member {name_of(member)}"
        self._is_behind_transaction = partition.stable <= partition.next_offset < partition.end

    def opening(self, offset: int | None = None) -> str:
        place = f"{self._partition.name} offset {self._partition.next_offset if offset is None else offset}"
        if self._case.knows_commits:
            return f"{self._case.name} has been stuck at {place} for {duration(self._stuck_ms)}."
        return f"{self._case.name} is stuck at {place}, which has waited for {duration(self._stuck_ms)}."

    def _finding(
        self,
        cause: Cause,
        reason: str,
        evidence: Sequence[str],
        *,
        next_step: str = "",
        also_fits: Sequence[Cause] = (),
        offset: int | None = None,
    ) -> Finding:
        return Finding(
            cause=cause,
            summary=f"{self.opening(offset)} {reason}",
            evidence=[self._case.progress(self._partition), *evidence],
            next_step=next_step
            or "Look in that consumer's log or thread dump for what it does with this record, or with a "
            "later one of the same poll.",
            also_fits=also_fits,
            **at(self._partition, offset),
            **about(self._member),
        )

    def judge(self, reader: Reader, readers: Sequence[Reader]) -> Finding | None:
        """Return the finding if this connection is the member's. `readers` includes its earlier ones."""
        case, partition = self._case, self._partition
        offset = partition.next_offset
        repeats_min = limits.REPEATS_MIN if self._is_overdue else limits.LOOP_REPEATS_MIN
        if reader.repeats + 1 >= repeats_min and case.since(reader.repeated_ms) <= limits.RETRY_GAP_MS:
            is_next = partition.position <= reader.repeated_offset <= offset
            return self.rereading(offset if is_next else reader.repeated_offset, reader.repeats + 1)
        if reader.read_committed and self._is_behind_transaction:
            return self._open_transaction()
        if partition.committed is None and reader.first_offset > offset:
            if reader.first_sent_offset < 0 and reader.offset == reader.first_offset:
                if not any(other.first_sent_offset >= 0 and not other.is_open for other in readers):
                    return self._after_skipped_records(reader)
            elif reader.first_sent_ms > reader.first_ms:
                offset = reader.first_offset
                self._stuck_ms = min(self._stuck_ms, case.since(reader.first_sent_ms))
        in_last_response = 0 <= reader.sent_offset <= offset < reader.sent_high_watermark
        if not case.lasted(self._stuck_ms) or (
            in_last_response and not reader.repeats and case.since(reader.sent_ms) < case.grace_ms
        ):
            return None
        if reader.offset > offset or in_last_response:
            return self._after_delivery(reader, offset)
        if not case.is_fetching(reader):
            return self.not_fetching(reader)
        return self._finding(
            Cause.STALLED,
            f"{self._who} fetches from offset {reader.offset}, and has not been sent that record yet.",
            [f"Its fetches wait up to {reader.max_wait_ms} ms for {counted(reader.min_bytes, 'byte')}."],
            next_step=f"Run `barnabas explain fetch {partition.topic} {partition.partition} {reader.offset} "
            f"--min-bytes {reader.min_bytes}`.",
        )

    def _after_skipped_records(self, reader: Reader) -> Finding | None:
        """Judge a member that began after the existing records, and was sent none of this partition."""
        partition = self._partition
        rest = replace(partition, start=reader.offset, record=None)
        if not self._case.is_stuck(rest):
            return None
        stall = _Stall(self._case, rest, self._member, self._case.stuck_ms(rest), is_overdue=self._is_overdue)
        return stall.judge(reader, ())

    def _after_delivery(self, reader: Reader, offset: int) -> Finding | None:
        case = self._case
        reason = f"{self._who} is alive and was sent that record, but commits nothing."
        if not reader.has_records:
            reason = f"{self._who} is alive and fetches after that record, but commits nothing."
        elif reader.offset <= offset and reader.sent_offset < self._partition.position:
            reason = (
                f"{self._who} is alive and was sent records from offset {reader.sent_offset} on, but "
                "commits no more."
            )
        also_fits = []
        if case.is_fetching(reader):
            evidence = [f"It still fetches, from offset {reader.offset}, because clients read ahead."]
        elif self._seems_paused(reader, offset):
            return self.not_fetching(reader, also_fits=[Cause.STALLED])
        else:
            evidence = [
                f"It last fetched {case.ago(reader.last_ms)}. Blocked and paused consumers both stop."
            ]
            also_fits = [Cause.NOT_FETCHING]
        if case.is_immediate or not self._is_overdue:
            evidence.append(_LOOKS_THE_SAME)
        if self._stuck_ms <= limits.AUTO_COMMIT_MS:
            evidence.append("An automatic commit may still come: auto.commit.interval.ms is 5000 by default.")
        if is_librdkafka(reader.software) and self._partition.committed:
            evidence.append(
                f"With automatic commits, it may be blocked at offset {self._partition.committed - 1}: "
                "librdkafka does not wait until a record is processed."
            )
        return self._finding(Cause.STALLED, reason, evidence, also_fits=also_fits, offset=offset)

    def _seems_paused(self, reader: Reader, offset: int) -> bool:
        """Return whether a consumer that was sent records has stopped fetching as a blocked one would not."""
        if self._case.is_rebalancing or not self._is_overdue:
            return False
        fetches_others = reader.any_fetch_ms - reader.last_ms > max(
            limits.SAME_MOMENT_MS, self._case.settle_ms
        )
        has_room = reader.offset - offset < limits.FEW_RECORDS or reader.sent_offset <= offset
        return fetches_others or (is_librdkafka(reader.software) and has_room)

    def rereading(self, offset: int, count: int) -> Finding:
        return self._finding(
            Cause.REREADING,
            f"{self._who} fetches that offset again and again.",
            [
                f"It was sent at least {count} times. The record that fails may be a later one of the "
                "same poll."
            ],
            next_step="Look in that consumer's log for the error, and add a dead letter topic. Only "
            "limiting its retries loses the record.",
            offset=offset,
        )

    def not_fetching(self, reader: Reader | None, also_fits: Sequence[Cause] = ()) -> Finding | None:
        case, leader = self._case, self._partition.leader
        if case.is_rebalancing or case.settled_ms < case.settle_ms:
            return None  # it may be giving up the partition, or have got it only now
        address = (
            f"the address that broker {leader} advertises: "
            f"{some(case.evidence.advertised.get(leader, ['unknown']))}"
        )
        if reader is None:
            evidence = f"The leader, broker {leader}, knows of no fetch of this partition by that client."
            next_step = f"Check whether it has paused the partition, and that it can reach {address}."
        elif reader.is_open:
            evidence = (
                f"It last asked {case.ago(reader.last_ms)}, from offset {reader.offset}, and is "
                "still connected to the leader."
            )
            next_step = (
                "Check whether it has paused the partition and not resumed it, or has stopped polling."
            )
        else:
            evidence = f"It last asked {case.ago(reader.last_ms)}, and that connection has closed."
            next_step = (
                f"Check that it is still running, has not paused the partition, and can reach {address}."
            )
        reason = f"{self._who} has that partition, but does not fetch it."
        return self._finding(Cause.NOT_FETCHING, reason, [evidence], next_step=next_step, also_fits=also_fits)

    def _open_transaction(self, also_fits: Sequence[Cause] = ()) -> Finding | None:
        transaction = self._partition.transaction
        evidence = [f"With read_committed, it cannot pass the last stable offset, {self._partition.stable}."]
        name = (
            f"an open transaction of producer {transaction.producer_id}"
            if transaction
            else "an open transaction"
        )
        next_step = (
            "Find its producer with `barnabas transactions list`, or else run `barnabas "
            "transactions find-hanging`."
        )
        if transaction and transaction.transactional_id is not None:
            name = f"the open transaction {transaction.transactional_id}"
            next_step = (
                "Make that producer commit or abort. Restarting it aborts the transaction, and so "
                f"do the timeout and {abort_command(transaction.transactional_id)}. "
                "An abort discards its records."
            )
            if transaction.start_ms and transaction.timeout_ms:
                # Its start is by a clock that may have stepped back since. Samples show its first record.
                seen = (at_ms for at_ms, end in self._partition.all_ends if end > self._partition.stable)
                began_ms = min([transaction.start_ms, *seen])
                if self._case.since(began_ms) < self._case.grace_ms:
                    return None
                evidence.append(
                    f"The transaction began {self._case.ago(began_ms)}, with a timeout of "
                    f"{duration(transaction.timeout_ms)}."
                )
        finding = self._finding(
            Cause.OPEN_TRANSACTION,
            f"It waits for {name}.",
            evidence,
            next_step=next_step,
            also_fits=also_fits,
        )
        return replace(finding, record=None)

    def without_fetches(self) -> Finding | Doubt | None:
        case, partition = self._case, self._partition
        if self._is_behind_transaction:
            return self._open_transaction(also_fits=[Cause.STALLED])
        also_fits = [Cause.REREADING, Cause.NOT_FETCHING, Cause.REFUSED]
        if not case.evidence.sees_coordinator:
            also_fits.append(Cause.REBALANCING)
        if partition.committed is None:
            if case.has_commits:
                text = "Nothing is committed, which is normal if the group began after the records"
                return Doubt(text, partition.name)
            also_fits.insert(0, Cause.STARTED_AT_END)
        reason = f"{self._who} has that partition, but commits nothing, and its fetches could not be seen."
        return self._finding(Cause.STALLED, reason, [_LOOKS_THE_SAME], also_fits=also_fits)

    def of_share_partition(self) -> Finding | None:
        share = self._partition.share
        if share is None or not share.delivery_count:
            if share is not None and self._is_behind_transaction:
                return self._open_transaction(also_fits=[Cause.NOT_FETCHING])
            return self.not_fetching(None)
        holder = next((member for member in self._case.members if member.member_id == share.holder), None)
        deliveries = f"That record was delivered {counted(share.delivery_count, 'time')}"
        finding = self._finding(
            Cause.REREADING if share.delivery_count >= limits.REPEATS_MIN else Cause.STALLED,
            f"{deliveries}, and member {name_of(holder)} holds it."
            if holder
            else f"{deliveries}, but is not finished.",
            [],
            next_step="See its state with `barnabas explain share`, and check why it is not accepted or "
            "rejected.",
        )
        return replace(finding, **about(holder)) if holder else replace(finding, member=None, client_id=None)
