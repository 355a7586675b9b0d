"""Follows `__cluster_metadata` as an observer of the quorum and keeps the image current (KIP-595, KIP-630).

No copy is stored: a startup reads the latest snapshot and the log after it. An observer also receives records
that are not committed yet. They are held back until the high watermark passes them.
"""

from __future__ import annotations

import logging
import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from barnabas.base.errors import ErrorCode
from barnabas.base.retries import next_backoff
from barnabas.base.uuids import METADATA_TOPIC_ID, NULL_UUID
from barnabas.client.address import address_text
from barnabas.client.errors import error_name
from barnabas.cluster.channel import Address
from barnabas.cluster.last_run import MetadataPosition
from barnabas.cluster.quorum import METADATA, Quorum
from barnabas.cluster.unclean_elections import UncleanElections
from barnabas.cluster.voter_check import VoterCheck
from barnabas.config.settings import Settings
from barnabas.metadata.batches import LogRecord, read_records
from barnabas.metadata.image import MetadataDelta, MetadataImage
from barnabas.metadata.image_swap import swap_image
from barnabas.metadata.metadata_log import TOPIC
from barnabas.metadata.records import MetadataError
from barnabas.protocol import messages as m
from barnabas.protocol.control_records import ControlType

_log = logging.getLogger(__name__)

_WAIT_MS: Final = 500
_BACKOFF_MS_MAX: Final = 500
TOO_OLD: Final = (
    "its metadata.version is too old to report the cluster id; "
    "raise it to 3.7 or later with kafka-features upgrade"
)
_CONTROLLER_ENDPOINTS: Final = 2
_REFUSALS_MAX: Final = 20
"""About two seconds of one request's retries."""


@dataclass(slots=True)
class _Download:
    """A snapshot that is being fetched.

    Each controller writes its own snapshots, so only the leader of `leader_epoch` can continue this one.
    """

    leader_epoch: int
    end_offset: int
    epoch: int
    content: bytearray = field(default_factory=bytearray)


class MetadataObserver:
    """Fetches the metadata log from the active controller into the image, and follows a failover.

    Args:
        publish: called after each change of the image.
        fail: receives the reason if this broker cannot be in this cluster; fetching then stops.

    Attributes:
        directory_id: of the metadata log directory. With the node id, it identifies an observer (KIP-853).
        end_offset: everything below it is in the image.
        position: the last record in the image.
        expected: the last record applied before the restart; see `has_expected`.
        unclean_elections: those seen in the log; a snapshot shows none.
        voters: decides whether fetches may carry this broker's node id.
        is_caught_up: whether the image has reached the high watermark at least once.
        failures: why each controller did not serve metadata; empty while one does.
    """

    def __init__(
        self,
        quorum: Quorum,
        settings: Settings,
        *,
        publish: Callable[[MetadataDelta], None],
        fail: Callable[[str], None],
    ) -> None:
        self.image = MetadataImage()
        self.directory_id = NULL_UUID
        self.kraft_version = 0
        self.end_offset = 0
        self.position = self.expected = MetadataPosition()
        self.unclean_elections = UncleanElections()
        self._has_diverged = False
        self.voters = VoterCheck(quorum, self.image, settings.node_id, fail)
        self.is_caught_up = False
        self.failures: dict[str, str] = {}
        self._quorum = quorum
        self._channel = quorum.channel(METADATA)
        self._settings = settings
        self._timeout_ms = settings.integer("controller.quorum.request.timeout.ms")
        self._publish = publish
        self._fail = fail
        self._last_epoch = 0
        self._high_watermark = -1
        self._uncommitted: deque[LogRecord] = deque()
        self._backoff_ms = 0
        self._download: _Download | None = None
        self._served_epoch: int | None = None  # of the last leader that served metadata
        self._outdated: set[Address] = set()  # the controllers that have since reported an older one
        self._wrong_addresses: set[Address] = set()
        self._offered_ids: dict[Address, str] = {}
        self._progress_ms = -math.inf
        self._furthest_piece = 0, 0  # a snapshot's end offset, and the most bytes downloaded of it
        self._waiting: dict[Callable[[], None], int] = {}

    @property
    def cluster_id(self) -> str | None:
        return self._quorum.cluster_id

    @cluster_id.setter
    def cluster_id(self, cluster_id: str | None) -> None:
        self._quorum.cluster_id = cluster_id

    @property
    def leader_epoch(self) -> int:
        return self._quorum.epoch

    @leader_epoch.setter
    def leader_epoch(self, epoch: int) -> None:
        self._quorum.epoch = epoch

    @property
    def has_expected(self) -> bool:
        """Whether the image includes the last record that this broker applied before its restart.

        Inside a snapshot only its offset can be checked.
        """
        return self.end_offset > self.expected.offset and not self._has_diverged

    def since_progress_ms(self) -> float:
        """Return the time since the observer last got further in a backlog of metadata.

        The records that a caught-up observer receives do not count: Apache Kafka writes some all the time.
        A controller that has failed may repeat bytes, so its response counts only once it is complete.
        """
        since_ms = self._quorum.clock.monotonic_ms() - self._progress_ms
        if address_text(*self._quorum.address) in self.failures:
            return since_ms
        return min(since_ms, self._channel.since_progress_ms())

    def _note_progress(self) -> None:
        self._progress_ms = self._quorum.clock.monotonic_ms()

    def _note_success(self) -> None:
        if self.failures:
            _log.info("the active controller is %s", address_text(*self._quorum.address))
        self.failures, self._backoff_ms = {}, 0

    def start(self, cluster_id: str | None) -> None:
        """Start fetching the metadata of the cluster with this id; with None, adopt the controllers' id."""
        self.cluster_id = cluster_id
        self._send(_cluster_id_request(), self._identified, partial(self.start, cluster_id))

    def when_current(self, then: Callable[[], None]) -> None:
        """Call `then` once the image reaches the controller's high watermark, or on failure or timeout."""
        self.catch_up(lambda _: then())

    def catch_up(self, then: Callable[[bool], None]) -> None:
        """Call `then` with True once the image has all that is committed now, or with False on failure.

        The Fetch for the high watermark has no replica id. The controller tracks a replica's offset, so only
        one Fetch under this broker's id may be in flight, and that one may be parked for half a second.
        """

        def release() -> None:
            committed = self._waiting.pop(release, None)
            if committed is not None:
                then(committed <= self.end_offset)

        def received(response: Any) -> None:
            data = response.responses[0].partitions[0] if response and response.responses else None
            if data is None or data.error_code or data.high_watermark < 0:
                then(False)
            elif data.high_watermark <= self.end_offset:
                then(True)
            else:
                self._waiting[release] = data.high_watermark
                self._quorum.connector.call_later(self._timeout_ms, release)

        request = self._fetch_request(0, 1, is_anonymous=True)
        self._quorum.send("high-watermark", request, received, self._timeout_ms)

    def _send(self, request: m.Message, handle: Callable[[Any], None], again: Callable[[], None]) -> None:
        def received(response: Any) -> None:
            if response is None:
                self._try_another(self._channel.failure, again)
                return
            try:
                handle(response)
            except MetadataError as error:
                self._fail(str(error))
            except Exception as error:
                _log.exception("internal error while applying metadata; please report this")
                self._fail(f"the metadata could not be applied: {error!r}")

        self._channel.send(self._quorum.address, request, received, _WAIT_MS + self._timeout_ms)

    def _try_another(self, why: str, again: Callable[[], None], *, is_standby: bool = False) -> None:
        if not is_standby:
            self._quorum.note_silence()
        controller = address_text(*self._quorum.address)
        if self.failures.get(controller) != why:
            self.failures[controller] = why
            _log.warning(
                "controller %s: %s; retrying; if this lasts, check that controller and the quorum's "
                "addresses in this broker's settings",
                controller,
                why,
            )
        self._quorum.rotate()
        least_ms = self._settings.integer("controller.quorum.retry.backoff.ms")
        self._backoff_ms = max(next_backoff(self._backoff_ms, 1, _BACKOFF_MS_MAX), least_ms)
        self._quorum.connector.call_later(self._backoff_ms, again)

    def _identified(self, response: m.DescribeClusterResponse) -> None:
        again = partial(self.start, self.cluster_id)
        if response.error_code == ErrorCode.MISMATCHED_ENDPOINT_TYPE:
            where = address_text(*self._quorum.address)
            self._wrong_address(f"{where} is a broker listener, not a controller listener", again)
            return
        if response.error_code and self.cluster_id is None:
            why = f"{error_name(response.error_code)} instead of its cluster id (CLUSTER_ID can supply it)"
            # A controller that is still loading its metadata returns this error too.
            if response.error_code == ErrorCode.UNSUPPORTED_VERSION:
                why = TOO_OLD
            self._try_another(why, again)
            return
        if not response.error_code and self.cluster_id not in (None, response.cluster_id):
            self._other_cluster(response.cluster_id, again)
            return
        if self.cluster_id is None and (unasked := self._compare_cluster_ids(response.cluster_id)):
            self._quorum.switch_to(unasked[0])
            again()
            return
        for node in response.brokers:
            self._quorum.voters.setdefault(node.broker_id, (node.host, node.port))
        if self.cluster_id is None and (silent := self._silent_addresses()):
            _log.warning(
                "joining the cluster %s, although %s did not report a cluster id; "
                "set CLUSTER_ID so that a wrong address cannot lead a new broker into another cluster",
                response.cluster_id, ", ".join(silent),
            )  # fmt: skip
        self.cluster_id = self.cluster_id or response.cluster_id
        self._fetch()

    def _compare_cluster_ids(self, their_id: str) -> list[Address]:
        """Note an id that a new broker could adopt, and return the addresses that have not been tried.

        Raises:
            MetadataError: another address has reported another id.
        """
        self._offered_ids[self._quorum.address] = their_id
        if len(set(self._offered_ids.values())) > 1:
            found = ", ".join(f"{address_text(*at)} has {one}" for at, one in self._offered_ids.items())
            raise MetadataError(
                f"the controllers belong to different clusters ({found}); correct their addresses, "
                "or set CLUSTER_ID"
            )
        return [
            address
            for address in self._quorum.known_addresses()
            if address not in self._offered_ids and address_text(*address) not in self.failures
        ]

    def _silent_addresses(self) -> list[str]:
        return sorted(self.failures.keys() - {address_text(*address) for address in self._offered_ids})

    def _name_other_cluster(self, response: m.DescribeClusterResponse) -> None:
        """Report a controller that has refused this broker's cluster id, with its own id if it gives that."""
        if response.error_code:
            self._other_cluster("another", self._fetch)
        elif response.cluster_id != self.cluster_id:
            self._other_cluster(response.cluster_id, self._fetch)
        else:  # the address has changed hands again
            self._try_another(error_name(ErrorCode.INCONSISTENT_CLUSTER_ID), self._fetch)

    def _other_cluster(self, their_id: str, again: Callable[[], None]) -> None:
        if self._served_epoch is not None:
            advice = "the address is wrong or was reused, or the controllers were reset"
        elif self._is_last_candidate():
            advice = (
                "correct the address, or move the directory away to start empty, "
                "or use `barnabas cluster convert` for a standalone one"
            )
        else:
            advice = "correct the address"
        self._wrong_address(
            f"wrong cluster id: this broker has {self.cluster_id}, but the controller at "
            f"{address_text(*self._quorum.address)} has {their_id}; {advice}",
            again,
        )

    def _wrong_address(self, why: str, again: Callable[[], None]) -> None:
        """Skip an address that has no controller of this cluster. Startup fails if every address is wrong."""
        if self._served_epoch is None:
            if self._is_last_candidate():
                raise MetadataError(why)
            self._wrong_addresses.add(self._quorum.address)
        self._try_another(why, again)

    def _is_last_candidate(self) -> bool:
        return {*self._wrong_addresses, self._quorum.address}.issuperset(self._quorum.known_addresses())

    def _fetch(self) -> None:
        if self.voters.is_refused:
            return
        request = self._fetch_request(
            _WAIT_MS if self.is_caught_up else 0,
            self._settings.integer("controller.quorum.fetch.max.bytes"),
            is_anonymous=not self.voters.may_use_id,
        )
        self._send(request, self._fetched, self._fetch)

    def _fetch_request(self, wait_ms: int, max_bytes: int, *, is_anonymous: bool) -> m.FetchRequest:
        last = self._uncommitted[-1] if self._uncommitted else None
        partition = m.FetchRequestFetchPartition(
            current_leader_epoch=self.leader_epoch,
            fetch_offset=last.offset + 1 if last else self.end_offset,
            last_fetched_epoch=last.epoch if last else self._last_epoch,
            partition_max_bytes=max_bytes,
            high_watermark=self._high_watermark,
            replica_directory_id=NULL_UUID if is_anonymous else self.directory_id,
        )
        replica_id = -1 if is_anonymous else self._settings.node_id
        return m.FetchRequest(
            cluster_id=self.cluster_id,
            replica_state=m.FetchRequestReplicaState(replica_id=replica_id),
            max_wait_ms=wait_ms,
            max_bytes=max_bytes,
            topics=[
                m.FetchRequestFetchTopic(topic=TOPIC, topic_id=METADATA_TOPIC_ID, partitions=[partition])
            ],
        )

    def _fetched(self, response: m.FetchResponse) -> None:
        if response.error_code == ErrorCode.INCONSISTENT_CLUSTER_ID:
            self._send(_cluster_id_request(), self._name_other_cluster, self._fetch)
            return
        if response.error_code:
            self._try_another(error_name(response.error_code), self._fetch)
            return
        if not response.responses:  # a broker's listener can respond so
            self._try_another("not a controller", self._fetch)
            return
        quorum, data = self._quorum, response.responses[0].partitions[0]
        if data.current_leader.leader_epoch >= quorum.epoch:
            quorum.voters |= {node.node_id: (node.host, node.port) for node in response.node_endpoints}
        quorum.note_response(is_leader=not data.error_code and quorum.refusals < _REFUSALS_MAX)
        if data.error_code:
            self._redirected(data)
            return
        if quorum.refusals >= _REFUSALS_MAX:
            why = "new connections to this address do not reach the active controller"
            quorum.refusals = 0
            self._channel.reset(why)
            self._try_another(why, self._fetch)
            return
        self._served_epoch = quorum.epoch
        self._outdated.clear()
        if data.snapshot_id.end_offset >= 0:
            if self._download is None or self._download.leader_epoch != quorum.epoch:
                self._download = _Download(quorum.epoch, data.snapshot_id.end_offset, data.snapshot_id.epoch)
            self._fetch_snapshot(self._download)
            return
        self._download = None
        self._note_success()
        if data.diverging_epoch.end_offset < 0:
            self._apply_fetched(data)
        elif self._uncommitted:
            self._uncommitted.clear()
        else:
            raise self._lost_metadata()
        self._fetch()

    def _redirected(self, data: m.FetchResponsePartitionData) -> None:
        leader = data.current_leader
        self._quorum.note_epoch(leader.leader_epoch)
        address = self._quorum.address_of(leader.leader_id) or self._quorum.address
        if data.error_code == ErrorCode.FENCED_LEADER_EPOCH:
            self._fetch()
        elif data.error_code == ErrorCode.UNKNOWN_LEADER_EPOCH and leader.leader_id >= 0:
            self._leader_of_older_epoch(leader.leader_epoch)
        elif address != self._quorum.address and leader.leader_epoch == self.leader_epoch:
            self._quorum.rotate(address)
            self._quorum.connector.call_later(self._backoff_ms, self._fetch)
        else:
            self._try_another("not the active controller", self._fetch, is_standby=True)

    def _leader_of_older_epoch(self, epoch: int) -> None:
        """Skip a controller that has missed an election, or raise if the quorum has gone back in time.

        A majority of the voters elected the last leader, and stored its epoch. So if a majority is in an
        older epoch, it has lost its data. Fewer prove nothing: the others can still elect a leader.
        """
        if self._served_epoch is not None and epoch < self._served_epoch:
            self._outdated.add(self._quorum.address)
            if self._quorum.is_majority(self._outdated):
                raise MetadataError(
                    f"the controllers were reset or restored: the quorum has had a leader in epoch "
                    f"{self._served_epoch}, but most of its voters are now in an older one, such as the "
                    f"controller at {address_text(*self._quorum.address)} in epoch {epoch}"
                )
        self._try_another(
            f"it is in epoch {epoch}, but this broker has seen epoch {self.leader_epoch}, "
            "so it has missed an election, or was reset or restored",
            self._fetch,
        )

    def _apply_fetched(self, data: Any) -> None:
        uncommitted = self._uncommitted
        start = uncommitted[-1].offset + 1 if uncommitted else self.end_offset
        uncommitted += read_records(data.records or b"", where=TOPIC, from_offset=start, is_fetched=True)
        self._high_watermark = data.high_watermark
        self.unclean_elections.prepare(uncommitted)
        delta = MetadataDelta()
        while uncommitted and uncommitted[0].offset < data.high_watermark:
            entry = uncommitted.popleft()
            self._replay(entry, self.image, delta)
            self.end_offset, self._last_epoch = entry.offset + 1, entry.epoch
            self.position = MetadataPosition(entry.offset, entry.timestamp)
            if entry.offset == self.expected.offset:
                self._has_diverged = self.expected.timestamp not in (-1, entry.timestamp)
        if delta.record_count:
            self._publish(delta)
        if self.end_offset < data.high_watermark and data.records:
            self._note_progress()
        if self.end_offset >= data.high_watermark > 0 and self.image.features:
            self.is_caught_up = True
            self.voters.check(uncommitted)
        for release in [one for one, offset in self._waiting.items() if offset <= self.end_offset]:
            release()

    def _replay(self, entry: LogRecord, image: MetadataImage, delta: MetadataDelta) -> None:
        if entry.record is not None:
            self.unclean_elections.note(entry, image)
            if entry.record.type_name != "NoOpRecord":  # two a second on an idle cluster
                image.replay(entry.record, delta)
        elif entry.control is ControlType.KRAFT_VERSION:
            self.kraft_version = entry.message.kraft_version
        elif entry.control is ControlType.KRAFT_VOTERS:
            self.voters.replay(entry.message)
            self._quorum.voters = {
                voter.voter_id: (endpoint.host, endpoint.port)
                for voter in entry.message.voters
                for endpoint in voter.endpoints
                if endpoint.name == self._quorum.connector.listener
            }

    def _check_continues(self, loaded: MetadataImage, end_offset: int) -> None:
        """Raise if a snapshot is behind this broker's metadata: the controllers were reset or restored."""
        own, now = (image.brokers.get(self._settings.node_id) for image in (self.image, loaded))
        if end_offset < self.end_offset or (own and (now is None or now.broker_epoch < own.broker_epoch)):
            raise self._lost_metadata()

    def _lost_metadata(self) -> MetadataError:
        return MetadataError(f"the controllers have lost committed metadata below offset {self.end_offset}")

    def _fetch_snapshot(self, download: _Download) -> None:
        end_offset, epoch, content = download.end_offset, download.epoch, download.content

        def received(response: Any) -> None:
            if response.error_code or response.topics[0].partitions[0].error_code:
                self._download = None
                self._quorum.retry(self._fetch)  # a newer snapshot or another leader
                return
            piece = response.topics[0].partitions[0]
            content.extend(piece.unaligned_records)
            if (end_offset, len(content)) > self._furthest_piece:
                self._furthest_piece = end_offset, len(content)
                self._note_success()
                self._note_progress()
            if len(content) < piece.size:
                self._fetch_snapshot(download)
                return
            self._download = None
            loaded, ignored = MetadataImage(), MetadataDelta()
            for entry in read_records(content, where="the metadata snapshot"):
                self._replay(entry, loaded, ignored)
            self._check_continues(loaded, end_offset)
            self._uncommitted.clear()
            self.unclean_elections.latest.clear()  # the skipped records may have ended them
            self.end_offset, self._last_epoch = end_offset, epoch
            self.position = MetadataPosition(end_offset - 1)
            self._publish(swap_image(self.image, loaded))
            self._fetch()

        partition = m.FetchSnapshotRequestPartitionSnapshot(
            current_leader_epoch=self.leader_epoch,
            snapshot_id=m.FetchSnapshotRequestSnapshotId(end_offset=end_offset, epoch=epoch),
            position=len(content),
        )
        request = m.FetchSnapshotRequest(
            cluster_id=self.cluster_id,
            max_bytes=self._settings.integer("controller.quorum.fetch.snapshot.max.bytes"),
            topics=[m.FetchSnapshotRequestTopicSnapshot(name=TOPIC, partitions=[partition])],
        )
        self._send(request, received, self._fetch)


def _cluster_id_request() -> m.DescribeClusterRequest:
    return m.DescribeClusterRequest(endpoint_type=_CONTROLLER_ENDPOINTS)
