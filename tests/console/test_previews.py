"""Every page that writes checks what its form has shown, and a reset changes all of its offsets or none."""

import pytest

from barnabas.client import groups, offset_reset
from barnabas.client.errors import BrokerError, ClientError, ConnectionLostError
from barnabas.operations.web.console.app import PAGES
from barnabas.testing import KafkaBroker
from harness.console import Visitor
from tests.redrive.letters import client, form_of, redrive_in_console, text_headers, write

WRITING = sorted(path for path, page in PAGES.items() if page.submit and page.template != "login")
BEFORE = {("t", 0): (1, "kept"), ("t", 1): (0, "")}


@pytest.fixture(scope="module")
def kafka():
    with KafkaBroker(console=True, topics={"t": 3, "dlq": 1}) as running:
        write(running, "dlq", [(None, b"v", text_headers("t"))])
        redrive_in_console(Visitor(running.console_url), "dlq")
        write(running, "dlq", [(None, b"w", text_headers("t", offset=1))])
        yield running
        assert "Traceback" not in running.log


def commit_before(cluster, group):
    for key, (offset, metadata) in BEFORE.items():
        groups.commit_offsets(cluster, group, {key: offset}, metadata=metadata)


@pytest.mark.parametrize("path", WRITING)
def test_every_page_that_writes_refuses_a_form_that_showed_something_else(kafka, path):
    assert PAGES[path].facts is not None
    get, link = Visitor(kafka.console_url), f"{path}?topic=dlq&name=retention.ms"
    if path == "/reset":
        with client(kafka) as cluster:
            commit_before(cluster, "g")
        link = f"{path}?group=g&position=earliest"
    # Only a running redrive has a form to stop it.
    form = {"shown": "0"} if path == "/redrive-progress" else form_of(get, link)
    digests = form["shown"].split()
    assert digests
    for changed in range(len(digests)):
        others = " ".join("stale" if at == changed else one for at, one in enumerate(digests))
        status, text = get(link, form | {"shown": others})
        assert (status, "your form was not applied" in text) == (409, True)
    assert get(link, form | {"shown": ""})[0] == 409


def test_a_reset_that_the_broker_refuses_in_part_is_undone(kafka):
    with client(kafka) as cluster:
        commit_before(cluster, "partly")
        with pytest.raises(BrokerError, match="UNKNOWN_TOPIC_OR_PARTITION"):
            offset_reset.reset_offsets(
                cluster, "partly", {("t", 0): 0, ("t", 2): 0, ("t", 9): 0}, is_share=False
            )
        assert groups.committed_with_metadata(cluster, "partly") == BEFORE


def test_a_share_groups_reset_is_undone_too(kafka):
    with client(kafka) as cluster:
        offset_reset.reset_offsets(cluster, "workers", before := {("t", 0): 1}, is_share=True)
        with pytest.raises(BrokerError, match="UNKNOWN_TOPIC_OR_PARTITION"):
            offset_reset.reset_offsets(
                cluster, "workers", {("t", 0): 0, ("dlq", 0): 0, ("t", 9): 0}, is_share=True
            )
        assert offset_reset.current_offsets(cluster, "workers", is_share=True) == before


def test_a_reset_that_cannot_be_undone_names_its_partitions(kafka, monkeypatch):
    def lose_connection(*_):
        raise ConnectionLostError("gone")

    monkeypatch.setattr(groups, "delete_offsets", lose_connection)
    with client(kafka) as cluster, pytest.raises(ClientError, match="offsets of t-2, which may have changed"):
        offset_reset.reset_offsets(cluster, "half", {("t", 2): 0, ("t", 9): 0}, is_share=False)
