"""Purging and deleting a topic. A form carries the previewed offsets, and the typed name."""

from barnabas.client import purge
from barnabas.client.selection import user_topic
from barnabas.operations.redrive.unsent_letters import count_unsent
from barnabas.operations.web.console.access import TIMEOUT_S
from barnabas.operations.web.console.offsets import plan_text, planned, selection
from barnabas.operations.web.console.previews import Fact, show, topic_fact
from barnabas.operations.web.console.visit import InputError, Row, Visit, url


def facts(visit: Visit) -> list[Fact]:
    return [topic_fact(user_topic(visit.cluster, visit.text("topic")))]


def preview_purge(visit: Visit) -> Row:
    show(visit, facts(visit))
    info = visit.cluster.topic(visit.text("topic"))
    if visit.text("from"):
        raise InputError("A purge always begins with the oldest record.")
    spans = {key: one for key, one in selection(visit).spans(visit.cluster, info.name).items() if one}
    if spans:
        purge.check_policy(visit.cluster, info.name)
    rows = [
        {"partition": key, "first": one[0], "last": one[-1], "count": len(one)} for key, one in spans.items()
    ]
    unsent = count_unsent(visit.cluster, info.name, spans, visit.text("group"), TIMEOUT_S) if spans else None
    return {
        "warnings": unsent.warnings() if unsent else [],
        "spans": visit.table("spans", rows, "partition"),
        "count": sum(map(len, spans.values())),
        "plan": plan_text(spans),
    }


def purge_records(visit: Visit) -> str:
    topic = visit.cluster.topic(visit.text("topic"))  # cached, so it has the id that was checked
    ends = {partition: span.stop for partition, span in planned(visit).items()}
    purge.purge(visit.cluster, topic.name, topic.topic_id, visit.form.get("confirm", ""), ends)
    return url("/topic", topic=topic.name, purged=1)


def preview_delete(visit: Visit) -> Row:
    show(visit, facts(visit))
    return {}


def delete(visit: Visit) -> str:
    topic = visit.cluster.topic(visit.text("topic"))
    purge.delete_topic(visit.cluster, topic.name, topic.topic_id, visit.form.get("confirm", ""))
    return "/topics"
