"""Resend, redrive, purge and delete act with the user's ACLs, and not at all in a read-only console."""

import pytest

from barnabas.operations.web.console.app import PAGES
from barnabas.testing import KafkaBroker
from harness import security
from harness.console import Visitor, console_broker
from harness.waiting import wait_until
from harness.wire import Wire
from tests.redrive.letters import form_of, text_headers, write


@pytest.mark.extended
def test_each_action_needs_its_acl(tmp_path):
    settings = security.AUTHORIZER | security.sasl_listener("SASL_PLAINTEXT", "ann")
    settings["listeners"] = "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"
    with console_broker(tmp_path, settings) as broker, Wire(broker.port, 60) as wire:
        broker.bootstrap_servers = broker.bootstrap
        for name in ("dlq", "open", "payroll"):
            wire.make_topic(name)
        write(broker, "payroll", [(None, b"secret", [])])
        letters = [(b"v", "open"), (b"v", "payroll"), (None, "payroll")]
        write(broker, "dlq", [(value, value, text_headers(origin)) for value, origin in letters])
        security.add_acls(wire, "ann allow read topic dlq")
        ann, admin = Visitor(broker.url), Visitor(broker.url)
        for visitor, user in ((ann, "ann"), (admin, "admin")):
            assert visitor("/login", {"user": user, "password": security.PASSWORD})[0] == 303
        for path in ("/resend?topic=dlq", "/purge?topic=dlq", "/delete?topic=dlq"):
            assert ann(path, form_of(ann, path) | {"confirm": "dlq"})[0] == 403
        assert ann("/resend?topic=payroll")[0] == 403
        status, text = ann("/redrive?topic=dlq")
        assert (status, "needs Read on it" in text) == (403, True)

        security.add_acls(wire, "ann allow read group barnabas-redrive-dlq", "ann allow write topic open")
        assert "needs Read and DescribeConfigs" in ann("/redrive?topic=dlq")[1]
        assert "not authorized to write to payroll" in ann("/redrive?topic=dlq&superseded=1")[1]
        for path, expected in (
            ("/redrive?topic=dlq&superseded=1", "1 sent, 2 not"),
            ("/redrive?topic=dlq&to=open&again=1&superseded=1", "2 sent, 1 not"),
        ):
            assert ann(path, form_of(ann, path))[0] == 303
            wait_until(lambda: ">finished<" in ann("/redrive-progress?topic=dlq")[1], "the redrive")
            assert expected in ann("/redrive-progress?topic=dlq")[1]
        assert "reading its origin is not authorized" in ann("/redrive-progress?topic=dlq")[1]
        assert admin("/redrive-progress?topic=dlq")[0] == 400
        assert "secret" not in admin("/records?topic=open")[1]
        assert [admin(f"/record?topic={one}")[0] for one in ("dlq&offset=0", "payroll&offset=1")] == [
            200,
            400,
        ]


@pytest.fixture(scope="module")
def read_only():
    with KafkaBroker(console=True, topics=["t"], config={"console.read.only": True}) as kafka:
        kafka.produce("t", "v")
        yield Visitor(kafka.console_url)


def test_a_read_only_console_refuses_and_hides_every_form(read_only):
    shown = "".join(
        read_only(f"/{page}?topic=t&group=g")[1] for page in ("topics", "topic", "configs", "record", "group")
    )
    assert "Download" in shown
    for path in (path for path, page in PAGES.items() if page.submit and page.template != "login"):
        assert [read_only(f"{path}?topic=t", form)[0] for form in (None, {})] == [403, 403]
        assert f'href="{path}' not in shown
