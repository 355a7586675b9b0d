"""Keeps a broker from using the node id of a current voter of the quorum.

The leader counts a metadata fetch under a voter's id as that voter's progress, although a broker stores none
of the records. So a broker fetches without an id until it knows the current voters. Old voter records and the
registrations of controllers do not show them: a node that has left the quorum can return as a broker.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable
from typing import Any

from barnabas.base.errors import ErrorCode
from barnabas.client.errors import error_name
from barnabas.client.replication import describe_quorum
from barnabas.cluster.quorum import Quorum
from barnabas.metadata.batches import LogRecord
from barnabas.metadata.image import MetadataImage
from barnabas.protocol import messages as m
from barnabas.protocol.control_records import ControlType

_log = logging.getLogger(__name__)


class VoterCheck:
    """Compares this broker's node id with the current voters.

    Args:
        fail: receives the reason if a voter has this broker's id.

    Attributes:
        is_checked: the broker may register.
        is_refused: a voter has this broker's id.
        may_use_id: metadata fetches may carry the id, so that DescribeQuorum lists the broker as an observer.
    """

    def __init__(
        self, quorum: Quorum, image: MetadataImage, node_id: int, fail: Callable[[str], None]
    ) -> None:
        self.is_checked = self.is_refused = self.may_use_id = False
        self._quorum = quorum
        self._image = image
        self._node_id = node_id
        self._fail = fail
        self._committed: set[int] | None = None  # a static quorum has no voter records
        self._has_asked = False

    def replay(self, record: m.VotersRecord) -> None:
        """Take the voters from a committed voter record."""
        self._committed = {voter.voter_id for voter in record.voters}

    def check(self, uncommitted: Iterable[LogRecord]) -> None:
        """Check the id. Call it whenever the image has reached the high watermark.

        Args:
            uncommitted: the records after the image. The leader applies a voter record before its commit.
        """
        if self._committed is not None:
            pending = (entry.message for entry in uncommitted if entry.control is ControlType.KRAFT_VOTERS)
            self._compare(self._committed.union(one.voter_id for record in pending for one in record.voters))
        elif not self._has_asked:
            self._has_asked = True
            self._ask_static_quorum()

    def _ask_static_quorum(self) -> None:
        self._quorum.send("requests", describe_quorum(), self._described)

    def _described(self, response: Any) -> None:
        if response is not None and response.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            _log.info(
                "the controller does not list its voters (%s), so DescribeQuorum will not show this broker; "
                "to change that, allow this broker's principal to describe the cluster",
                error_name(response.error_code),
            )
            self._compare(self._image.controllers)
            self.may_use_id = False  # a voter that has never run has no registration
        elif response is None or response.error_code or response.topics[0].partitions[0].error_code:
            self._quorum.retry(self._ask_static_quorum)
        else:
            self._compare({voter.replica_id for voter in response.topics[0].partitions[0].current_voters})

    def _compare(self, voter_ids: Collection[int]) -> None:
        self.is_refused = self._node_id in voter_ids
        self.is_checked = self.may_use_id = not self.is_refused
        if self.is_refused:
            self._fail(f"duplicate node id: {self._node_id} is a controller; set another node.id")
