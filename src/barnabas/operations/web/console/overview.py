"""The overview page: brokers, throughput, disks and problems."""

from collections import Counter
from collections.abc import Iterator, Sequence

from barnabas.client.cluster import PartitionInfo, Retry
from barnabas.client.errors import ClientError
from barnabas.client.replication import cut_off_notice
from barnabas.client.visibility import Visibility
from barnabas.operations.diagnosis.watches import Survey
from barnabas.operations.web.console.formats import duration, size
from barnabas.operations.web.console.offsets import log_dirs
from barnabas.operations.web.console.visit import Row, Visit

_FREE_SHARE_MIN = 0.05
_LONG_TRANSACTION_MS = 60_000


def overview(visit: Visit) -> Row:
    topics = visit.cluster.topics()
    partitions = [one for topic in topics for one in topic.partitions]
    disks, problems, brokers = log_dirs(visit), [], []
    leaders = Counter(one.leader for one in partitions)
    for one in sorted(visit.described.brokers, key=lambda one: one.broker_id):
        is_silent = visit.may_inspect and all(disk.broker != one.broker_id for disk in disks)
        state = "fenced" if one.is_fenced else "unreachable" if is_silent else "active"
        if state != "active":
            problems.append(
                f"Broker {one.broker_id} is {state}. Check that it is running and can be reached."
            )
        elif visit.may_inspect and (notice := cut_off_notice(visit.cluster, one.broker_id)):
            state = "cut off"
            problems.append(f"{notice.capitalize()}. Check the controllers and the network to them.")
        brokers.append({"broker": one, "state": state, "leaders": leaders[one.broker_id]})
    for disk in disks:
        where = f"Log directory {disk.path} on broker {disk.broker}"
        if disk.error:
            problems.append(f"{where} has failed. Repair the disk, then restart the broker.")
        elif 0 <= disk.usable_bytes < disk.total_bytes * _FREE_SHARE_MIN:
            problems.append(
                f"{where} has only {size(disk.usable_bytes)} free. It goes offline when it is full."
            )
    problems += _partition_problems(partitions)
    if visit.may_inspect:
        problems += _local_problems(visit)
    return {
        "cluster_id": visit.described.cluster_id,
        "topics": len(topics),
        "partitions": len(partitions),
        "brokers": brokers,
        "disks": disks,
        "problems": problems,
        "survey": _survey(visit, [row["state"] for row in brokers]),
        "gaps": Visibility(visit.cluster).topics(with_names=False)
        if visit.may_inspect
        else ["disks, broker health and hidden topics are not checked without Describe on the cluster"],
        "activity": visit.activity() if visit.may_inspect else None,
    }


def _survey(visit: Visit, broker_states: Sequence[str]) -> Survey | None:
    """Return the stuck groups; None if they cannot be listed, since this page must work during an outage."""
    if "unreachable" in broker_states:
        return None
    retry, visit.cluster.retry = visit.cluster.retry, Retry(0)
    try:
        return visit.console.diagnoses.survey(visit.login, visit.cluster)
    except ClientError:
        return None
    finally:
        visit.cluster.retry = retry


def _partition_problems(partitions: Sequence[PartitionInfo]) -> Iterator[str]:
    for what, some in {
        "no leader and cannot be read or written": [one for one in partitions if one.leader < 0],
        "replicas out of sync": [
            one for one in partitions if one.leader >= 0 and len(one.isr) < len(one.replicas)
        ],
    }.items():
        if some:
            names = ", ".join(f"{one.topic}-{one.partition}" for one in some[:3])
            subject = "1 partition has" if len(some) == 1 else f"{len(some):,} partitions have"
            yield f"{subject} {what}: {names}{' and others' if len(some) > 3 else ''}."


def _local_problems(visit: Visit) -> Iterator[str]:
    for text in visit.ask("health")["problems"]:
        if not text.startswith("log directory"):  # reported for every broker already
            yield f"{text[0].upper()}{text[1:]}."
    found = visit.ask("statistics", partitions=False)
    if (open_ms := (found["transactions"] or {}).get("oldest_open_ms", 0)) > _LONG_TRANSACTION_MS:
        yield f"A transaction has been open for {duration(open_ms)} and blocks read_committed consumers."
    if kept := found["logs"].get("quarantined_bytes"):
        yield f"Recovery has removed {kept:,} bytes from logs. Inspect and delete the .quarantine files."
    if (tiered := found["tiered"]) and any(one.get("error") for one in (tiered, *tiered["partitions"])):
        yield "Tiered storage is failing, so local disks may fill up. The broker's log has the cause."
    if found["reactor"]["accept_failures"]:
        yield "Connections were refused for lack of file descriptors. Raise the limit and restart the broker."
