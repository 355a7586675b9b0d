"""The overview page: brokers, throughput, disks and problems."""

from collections import Counter
from collections.abc import Iterator, Sequence

from barnabas.client.cluster import Retry
from barnabas.client.errors import ClientError
from barnabas.operations.diagnosis.watches import Survey
from barnabas.operations.upkeep.health import Health, Kind, judge
from barnabas.operations.upkeep.survey import survey
from barnabas.operations.web.console.formats import duration, size
from barnabas.operations.web.console.offsets import log_dirs
from barnabas.operations.web.console.visit import Row, Visit

_FREE_SHARE_MIN = 0.05
_LONG_TRANSACTION_MS = 60_000


def overview(visit: Visit) -> Row:
    with visit.cluster.impatient(retries=True) as cluster:
        facts = survey(cluster)
    health = Health.of(one for one in judge(facts).reasons if one.kind is not Kind.UNSEEN)
    leaders, problems = Counter(one.leader for one in facts.partitions), list[str]()
    disks = log_dirs(visit, facts.up)
    for disk in disks:
        where = f"Log directory {disk.path} on broker {disk.broker}"
        if disk.error:
            problems.append(f"{where} has failed. Repair the disk, then restart the broker.")
        elif 0 <= disk.usable_bytes < disk.total_bytes * _FREE_SHARE_MIN:
            problems.append(
                f"{where} has only {size(disk.usable_bytes)} free. It goes offline when it is full."
            )
    if visit.may_inspect:
        problems += _local_problems(visit)
    return {
        "cluster_id": visit.described.cluster_id,
        "topics": len({one.topic for one in facts.partitions}),
        "partitions": len(facts.partitions),
        "brokers": [{"broker": one, "leaders": leaders[one.id]} for one in facts.brokers],
        "disks": disks,
        "health": health,
        "problems": problems,
        "survey": _survey(visit, [one.state for one in facts.brokers]),
        "gaps": facts.gaps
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
