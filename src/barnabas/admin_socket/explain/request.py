"""Explains how a whole Fetch request would be served. `partition.py` has the steps for one partition.

The decisions come from the Fetch handler's own functions, and a session is copied before it is changed. A
running broker and a data directory are explained by the same code, through `ExplainedBroker`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from barnabas.admin_socket.explain.client import authorization, slow_link, throttling
from barnabas.admin_socket.explain.partition import ExplainStep, FetchExplanation, explain_fetch
from barnabas.admin_socket.explain.query import FetchQuery
from barnabas.admin_socket.explain.transactions import HolderOf, held_back
from barnabas.base.errors import ErrorCode
from barnabas.base.uuids import NULL_UUID, uuid_text
from barnabas.fetch.client_limits import lower_limits
from barnabas.fetch.partitions import asked_partitions, sort_out
from barnabas.fetch.permissions import DENIED
from barnabas.fetch.request import FIRST_WITH_REPLICA_STATE, fetch_params
from barnabas.fetch.response import FIRST_WITH_TOPIC_IDS
from barnabas.fetch.session import FINAL_EPOCH, INITIAL_EPOCH, CachedPartition, FetchSession
from barnabas.fetch.session_cache import INVALID_SESSION_ID, FetchSessionCache
from barnabas.handlers.services import HandlerSettings
from barnabas.net.output import JOIN_BYTES_MAX
from barnabas.protocol import messages
from barnabas.quotas.entities import FETCH
from barnabas.replica.fetch import CONSUMER_REPLICA_ID, ClientMetadata, FetchParams, FetchPartition

if TYPE_CHECKING:
    from barnabas.fetch.attempt import ReadAttempt
    from barnabas.fetch.link_limits import ClientLimit
    from barnabas.fetch.reader import FetchReader
    from barnabas.metadata.image import MetadataImage
    from barnabas.quotas.clients import ClientQuotas
    from barnabas.replica.hosted_partitions import HostedPartitions
    from barnabas.security.authorizer import Authorizer


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenerSending:
    """How a listener sends the records of a fetch response (F41).

    Attributes:
        zero_copy: False for TLS, because the process must read the data to encrypt it.
        zero_copy_min_bytes: slices of at least this size are sent with sendfile.
    """

    name: str
    fetch_mode: str
    zero_copy: bool
    zero_copy_min_bytes: int

    def how_sent(self, length: int) -> str:
        """Return how records of this size are sent: "encrypt", "sendfile", "copy" or "stage" (in chunks)."""
        if not self.zero_copy:
            return "encrypt"
        if length >= self.zero_copy_min_bytes:
            return "sendfile"
        return "copy" if length <= JOIN_BYTES_MAX else "stage"


_HOW_SENT: Final = {
    "encrypt": "read and encrypted in chunks",
    "sendfile": "sendfile, from the page cache to the socket",
    "copy": "read once and sent together with the rest of the response",
    "stage": "read and sent in chunks",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class ExplainedBroker:
    """The broker state that a fetch explanation reads. `sessions` and `holder_of` are None offline."""

    image: MetadataImage
    settings: HandlerSettings
    partitions: HostedPartitions
    reader: FetchReader
    sessions: FetchSessionCache | None
    listeners: Sequence[ListenerSending]
    holder_of: HolderOf | None = None
    has_all_transactions: bool = True
    authorizer: Authorizer | None = None
    quotas: ClientQuotas | None = None
    link_limit: ClientLimit | None = None
    cut_off_notice: str | None = None


def explain(broker: ExplainedBroker, query: FetchQuery, attempt: ReadAttempt | None = None) -> dict[str, Any]:
    """Return how a Fetch would be served, as a JSON-serializable dict of `request`, `steps` and `answer`.

    Raises:
        ValueError: the parameters do not fit into a Fetch request.
        ColdReadError: `attempt` may not wait for the disk.
    """
    query.check()
    builder = _ExplanationBuilder(broker, query)
    if broker.cut_off_notice:
        builder.steps.append(ExplainStep(name="cut_off", rule="F12", text=broker.cut_off_notice))
    builder.run(attempt)
    return {
        "request": builder.described(),
        "steps": [
            {"step": step.name, "rule": step.rule, "text": step.text, "facts": step.facts}
            for step in builder.steps
        ],
        "answer": builder.outcome,
    }


class _ExplanationBuilder:
    def __init__(self, broker: ExplainedBroker, query: FetchQuery) -> None:
        self.broker = broker
        self.query = query
        self.steps: list[ExplainStep] = []
        self.outcome: dict[str, Any] = {}
        self.with_ids = query.version >= FIRST_WITH_TOPIC_IDS
        topic = broker.image.topics.get(query.topic)
        self.topic_id = topic.topic_id if topic is not None else NULL_UUID
        self.request = self._as_sent()

    def described(self) -> dict[str, Any]:
        query = self.query
        return {
            "topic": query.topic,
            "partition": query.partition,
            "offset": query.offset,
            "version": query.version,
            "isolation": "read_committed" if query.read_committed else "read_uncommitted",
            "max_bytes": query.max_bytes,
            "partition_max_bytes": query.partition_max_bytes,
            "min_bytes": query.min_bytes,
            "max_wait_ms": query.max_wait_ms,
            "leader_epoch": query.leader_epoch,
            "last_fetched_epoch": query.last_fetched_epoch,
            "replica_id": query.replica_id,
            "session": list(query.session),
        }

    def _as_sent(self) -> messages.FetchRequest:
        """Return the request after encoding and decoding it, which drops fields that its version lacks."""
        query = self.query
        partition = messages.FetchRequestFetchPartition(
            partition=query.partition,
            current_leader_epoch=query.leader_epoch,
            fetch_offset=query.offset,
            last_fetched_epoch=query.last_fetched_epoch,
            partition_max_bytes=query.partition_max_bytes,
        )
        topic = messages.FetchRequestFetchTopic(partitions=[partition])
        if self.with_ids:
            topic.topic_id = self.topic_id
        else:
            topic.topic = query.topic
        request = messages.FetchRequest(
            max_wait_ms=query.max_wait_ms,
            min_bytes=query.min_bytes,
            max_bytes=query.max_bytes,
            isolation_level=int(query.read_committed),
            session_id=query.session[0],
            session_epoch=query.session[1],
            topics=[topic],
        )
        if query.version >= FIRST_WITH_REPLICA_STATE:
            request.replica_state.replica_id = query.replica_id
        else:
            request.replica_id = query.replica_id
        return messages.FetchRequest.decode(request.encode(query.version), query.version)

    def step(self, name: str, rule: str, text: str, **facts: object) -> None:
        self.steps.append(ExplainStep(name=name, rule=rule, text=text, facts=facts))

    # The steps of a request

    def run(self, attempt: ReadAttempt | None) -> None:
        request, version = self.request, self.query.version
        listener = self.broker.listeners[0].name if self.broker.listeners else ""
        client = ClientMetadata(client_id="explain", listener_name=listener)
        quotas, bucket, permitted = self.broker.quotas, None, None
        if quotas is not None and self.query.replica_id < 0:
            bucket = quotas.of(self.query.principal, self.query.client_id).get(FETCH)
        quota_bytes = quotas.fetch_bytes_max(bucket) if quotas and bucket else None
        params = fetch_params(request, version, self.broker.settings.fetch_max_bytes, client, quota_bytes)
        self._explain_reader(params)
        session = self._session()
        if session is None and self.outcome:
            return
        self._explain_limits(params)
        if (link := self.broker.link_limit) is not None:
            lower_limits(params, link.limit_bytes)
            self.steps.append(slow_link(link))
        if self.broker.authorizer is not None:
            permitted, step = authorization(self.broker.authorizer, self.query)
            self.steps.append(step)
        if session is None:
            requested = asked_partitions(request.topics, FetchPartition, with_ids=self.with_ids)
            readable: Sequence[FetchPartition]
            readable, failed = sort_out(
                requested,
                self.broker.image,
                with_ids=self.with_ids,
                in_order=params.is_from_follower,
                permitted=permitted,
            )
            codes = [code for _, code in failed]
        else:
            missing = session.resolve(
                self.broker.image, in_order=params.is_from_follower, permitted=permitted
            )
            readable = list(session.reading)
            codes = [code for part, code in missing if self._is_requested(part)]
        self._explain_topic(codes)
        focus = next((at for at, part in enumerate(readable) if self._is_requested(part)), None)
        if focus is None:
            self._respond_missing(codes[0], params, readable)
            return
        explained = explain_fetch(
            self.broker.reader,
            self.broker.partitions,
            params,
            readable,
            focus,
            is_cut_off=bool(self.broker.cut_off_notice),
            attempt=attempt,
        )
        self.steps += explained.steps
        self._explain_transaction(readable[focus])
        if quotas and bucket:
            size_bytes = explained.slice_place[2] if explained.slice_place else 0
            self.steps.append(throttling(bucket, quotas.clock.monotonic_ms(), size_bytes))
            if wait_ms := self.steps[-1].facts["throttle_time_ms"]:
                self.outcome = {"answer": "now", "reason": "throttled", "error_code": 0, "error": "NONE",
                                "records": None, "throttle_time_ms": wait_ms}  # fmt: skip
                return
        self._respond(explained, session, readable[focus])

    def _is_requested(self, partition: FetchPartition) -> bool:
        name = self.topic_id if self.with_ids else self.query.topic
        theirs = partition.topic_id if self.with_ids else partition.topic
        return (theirs, partition.partition) == (name, self.query.partition)

    def _explain_reader(self, params: FetchParams) -> None:
        version, replica_id = self.query.version, params.replica_id
        if params.is_from_follower:
            who = f"the follower on node {replica_id}"
        else:
            who = (
                "a consumer"
                if replica_id == CONSUMER_REPLICA_ID
                else f"replica id {replica_id} (not a follower)"
            )
        named = "by id" if self.with_ids else "by name"
        where = "must go to the leader" if params.fetch_only_leader else "may read any replica"
        self.step(
            "request", "F1", f"Fetch v{version} from {who}: it names topics {named} and {where}",
            version=version, replica_id=replica_id, topic_ids=self.with_ids,
            only_leader=params.fetch_only_leader,
        )  # fmt: skip

    def _session(self) -> FetchSession | None:
        """Add the step about the fetch session; for a valid incremental fetch, return an updated copy."""
        request = self.request
        session_id, epoch = request.session_id, request.session_epoch
        facts = {"session_id": session_id, "session_epoch": epoch}
        if epoch in (INITIAL_EPOCH, FINAL_EPOCH):
            ends = f"closes session {session_id}, then is " if session_id != INVALID_SESSION_ID else ""
            full = (
                "a full fetch that opens a session"
                if epoch == INITIAL_EPOCH
                else "a full fetch without a session"
            )
            self.step("session", "F34", f"session ({session_id}, {epoch}): {ends}{full}", **facts)
            return None
        if self.broker.sessions is None:
            session, error = None, ErrorCode.FETCH_SESSION_ID_NOT_FOUND
        else:
            session, error = self.broker.sessions.resume(session_id, epoch, uses_topic_ids=self.with_ids)
        if session is None:
            self.step(
                "session", "F35", f"session ({session_id}, {epoch}): {error.name} ({int(error)}), no topics",
                **facts, error_code=int(error),
            )  # fmt: skip
            self.outcome = {"answer": "now", "reason": "session error", "error_code": int(error),
                            "error": error.name, "session_id": 0}  # fmt: skip
            return None
        copy = _copy_session(session)
        copy.update(request.topics, request.forgotten_topics_data)
        self.step(
            "session", "F35",
            f"session ({session_id}, {epoch}) continues with {len(copy.partitions)} partition(s), "
            "this one as requested; the next request must use the next epoch",
            **facts, partitions=len(copy.partitions),
        )  # fmt: skip
        return copy

    def _explain_limits(self, params: FetchParams) -> None:
        request, ours = self.request, self.broker.settings.fetch_max_bytes
        capped = " (fetch.max.bytes of the broker)" if request.max_bytes > ours else ""
        if params.max_bytes < min(request.max_bytes, ours):
            capped = " (the client's quota)"
        self.step(
            "limits", "F4",
            f"max.bytes {params.max_bytes}{capped}, min.bytes {params.min_bytes}, "
            f"max.wait {params.max_wait_ms} ms, this partition at most {self.query.partition_max_bytes}",
            max_bytes=params.max_bytes, min_bytes=params.min_bytes, max_wait_ms=params.max_wait_ms,
            partition_max_bytes=self.query.partition_max_bytes, broker_max_bytes=ours,
        )  # fmt: skip

    def _explain_topic(self, codes: Sequence[ErrorCode]) -> None:
        query = self.query
        facts: dict[str, object] = {"topic": query.topic, "topic_id": uuid_text(self.topic_id)}
        if codes:
            what = query.topic if self.topic_id == NULL_UUID else f"{query.topic}-{query.partition}"
            why = "not authorized" if codes[0] is DENIED else f"the metadata has no {what}"
            text = f"{why}: {codes[0].name} ({int(codes[0])})"
            facts["error_code"] = int(codes[0])
        elif self.with_ids:
            text = f"topic id {uuid_text(self.topic_id)} is {query.topic}"
        else:
            text = f"topic {query.topic} is in the metadata"
        self.step("topic", "F9", text, **facts)

    def _explain_transaction(self, requested: FetchPartition) -> None:
        broker = self.broker
        partition = broker.partitions.by_name.get((requested.topic, requested.partition))
        if self.query.read_committed and partition is not None:
            step = held_back(partition, broker.holder_of, has_all_transactions=broker.has_all_transactions)
            if step is not None:
                self.steps.append(step)

    # The response

    def _respond_missing(
        self, code: ErrorCode, params: FetchParams, readable: Sequence[FetchPartition]
    ) -> None:
        self.outcome = {
            "answer": "now",
            "reason": "nothing to read",
            "error_code": int(code),
            "error": code.name,
            "records": None,
        }
        text = "respond now: none of the partitions can be read"
        if readable:
            text = "listed last in the response, whose timing depends on the session's other partitions"
        elif params.max_wait_ms <= 0:
            text = "respond now: max.wait is 0"
        self.step("decision", "F15", text, answer="now")

    def _respond(
        self, explained: FetchExplanation, session: FetchSession | None, partition: FetchPartition
    ) -> None:
        result, byte_range = explained.result, explained.slice_place
        code = result.error_code
        aborted = result.aborted_transactions
        self.outcome = {
            "answer": "park" if explained.reason is None else "now",
            "reason": None if explained.reason is None else explained.reason.value,
            "error_code": int(code),
            "error": code.name,
            "high_watermark": result.high_watermark,
            "last_stable_offset": result.last_stable_offset,
            "log_start_offset": result.log_start_offset,
            "aborted_transactions": None if aborted is None else [
                {"producer_id": entry.producer_id, "first_offset": entry.first_offset} for entry in aborted
            ],
            "diverging_epoch": None if result.diverging_epoch is None else list(result.diverging_epoch),
            "preferred_read_replica": result.preferred_read_replica,
            "records": None if byte_range is None else
            {"file": byte_range[0], "position": byte_range[1], "length": byte_range[2]},
        }  # fmt: skip
        if session is not None:
            assert isinstance(partition, CachedPartition)
            self._explain_incremental(explained, partition)
        if explained.reason is not None and byte_range is not None:
            self._explain_sending(byte_range[2])

    def _explain_incremental(self, explained: FetchExplanation, partition: CachedPartition) -> None:
        """Add the step that says whether an incremental response includes the partition (F37)."""
        alone = FetchSession(
            1, {}, uses_topic_ids=self.with_ids, privileged=False, now_ms=0, client_id="", client_host=""
        )
        reported, _ = alone.select_changed([partition], [explained.result], [])
        self.outcome["in_response"] = bool(reported)
        if reported:
            text = "the partition changed, so it is in the response"
        else:
            text = "unchanged since the session's last response: the partition is omitted"
        self.step("news", "F37", text, in_response=bool(reported))

    def _explain_sending(self, length: int) -> None:
        for listener in self.broker.listeners:
            how = listener.how_sent(length)
            text = _HOW_SENT[how]
            self.step(
                "sending", "F41",
                f"{length} bytes on {listener.name} (fetch.mode={listener.fetch_mode}): {text}",
                listener=listener.name, fetch_mode=listener.fetch_mode, how=how, length=length,
            )  # fmt: skip


def _copy_session(session: FetchSession) -> FetchSession:
    partitions = {}
    for key, cached in session.partitions.items():
        copy = CachedPartition(
            cached.topic, cached.topic_id, cached.partition, cached.fetch_offset, cached.max_bytes,
            cached.current_leader_epoch, cached.last_fetched_epoch, cached.log_start_offset,
        )  # fmt: skip
        copy.mark_sent(cached.sent_high_watermark, cached.sent_log_start_offset)
        partitions[key] = copy
    return FetchSession(
        session.id, partitions, uses_topic_ids=session.uses_topic_ids, privileged=session.privileged,
        now_ms=session.created_ms, client_id=session.client_id, client_host=session.client_host,
    )  # fmt: skip
