"""Describes each kind of fault for a developer who does not know its name."""

from __future__ import annotations

from typing import Final, NamedTuple

from barnabas.exploration.planning.fault import Fault


class FaultText(NamedTuple):
    """The two phrases with which a report describes a kind of fault.

    `occasion` is the situation in production, such as "when a send is slow". `action` is what Barnabas did to
    imitate it, such as "delayed the service's send for a few seconds".
    """

    occasion: str
    action: str


_ADDED: Final = "copies of the test's first record, each with its own id"
_MALFORMED: Final = FaultText("with malformed input", "added an input record that cannot be decoded")
_WIDER: Final = FaultText("with more partitions", "gave the topic two more partitions")

_BY_KIND: Final = {
    "hold_output": FaultText("when a send is slow", "delayed the service's send for a few seconds"),
    "refuse_output": FaultText("when a send is refused", "refused records that the service sent"),
    "take_partitions": FaultText(
        "when it loses its partitions",
        "refused a commit and removed the consumer from its group, as after a session timeout",
    ),
    "rebalance_mid_batch": FaultText("at a rebalance", "rebalanced the group while it had input left"),
    "refuse_alone": FaultText(
        "when one send is refused", "refused the output of one record, and then delivered the later records"
    ),
    "late_response": FaultText(
        "when an acknowledgement is late", "stored a record, and acknowledged it several seconds late"
    ),
    "calls": FaultText(
        "when a database or HTTP call is slow or fails",
        "delayed a call to a database or HTTP server, made it fail, or dropped its response",
    ),
    "crash": FaultText("after a crash", "killed the service during its work, and started it again"),
    "deploy": FaultText(
        "at a deploy",
        "stopped the service with SIGTERM and started it again. Some runs add records meanwhile, which are "
        + _ADDED,
    ),
    "backlog": FaultText("with a backlog", f"added a backlog after the test. Its records are {_ADDED}"),
    "traffic": FaultText(
        "when a second instance runs",
        f"started a second instance of the service after the test, and added records. They are {_ADDED}",
    ),
    "requests": FaultText(
        "when a Kafka request fails",
        "made a Kafka request fail in a way that clients normally retry, as when a broker restarts",
    ),
    "aborted": FaultText("with aborted input", "added copies of the input in an aborted transaction"),
    "gaps": FaultText("with gaps in the offsets", "left gaps between the offsets of the input"),
    "tombstones": FaultText("with a null value in the input", "added input records with a null value"),
    "poison": _MALFORMED,
    "poison_progress": _MALFORMED,
    "partitions": _WIDER,
    "partitions_progress": _WIDER,
}


def text_of(kind: str) -> FaultText:
    """Return the description of a kind of fault, or a generic one if `kind` is unknown or a pattern."""
    return _BY_KIND.get(kind, FaultText("after a failure", f"injected the fault {kind}"))


def action_of(fault: Fault) -> str:
    """Return a sentence that describes the injected fault, for a report."""
    if not fault.is_injected:
        return "None. The service does this in an ordinary run."
    return f"Barnabas {text_of(fault.kind).action}."
