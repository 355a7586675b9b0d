"""`explain group` and the console tell a slow link, a silent host and a client that does not read apart."""

import json
import signal
import time
from contextlib import ExitStack

import pytest

from barnabas.net.local_client import ask, socket_path
from harness import backlog
from harness.batches import current_batch
from harness.broker import BarnabasBroker
from harness.console import Visitor, console_broker
from harness.waiting import poll
from harness.wire import Wire
from tests.diagnosis.stage import explain

pytestmark = [pytest.mark.slow, pytest.mark.interop, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def java():
    return backlog.program("java")


def test_each_kind_of_late_response_is_named(java, network, tmp_path):
    address = f"{network.address}:9092"
    settings = {"listeners": f"PLAINTEXT://{address}", "fetch.link.limit.enable": "false"}
    with console_broker(tmp_path, settings) as broker, ExitStack() as running:
        with Wire(9092, host=network.address) as wire:
            wire.make_topic(backlog.TOPIC, backlog.PARTITIONS)
            backlog.fill(wire)
        consumers = {}
        for node, group in enumerate(("slow", "silent", "frozen"), 1):
            network.add(node)
            network.limit(node, 2)
            program, options = java, []
            if group != "slow":
                program, options = (
                    backlog.program("librdkafka"),
                    [f"client.id={group}", "session.timeout.ms=300000"],
                )
            consumers[group] = running.enter_context(
                backlog.Consumer(network.prefix(node) + program, address, tmp_path / group, *options)
            )

        def states():
            rows = ask(socket_path(str(broker.data_dir)), "fetches", timeout_s=60)["in_transit"]
            return {row["client_id"]: row["state"] for row in rows if row["size_bytes"] > 15_000_000}

        poll(states, lambda found: len(found) == 3, "three large responses", 120, pause_s=0.5)
        running.enter_context(network.unplugged(2))
        consumers["frozen"].process.send_signal(signal.SIGSTOP)
        expected = {"consumer-slow-1": "slow", "silent": "unacknowledged", "frozen": "not_read"}
        poll(states, expected.__eq__, "the states", pause_s=0.5)
        page = Visitor(broker.url)("/fetches")[1]
        assert "not acknowledged" in page
        assert "client does not read" in page

        def first_finding(group):
            return poll(
                lambda: explain(address, group, "--min-duration", "10")["findings"], bool, group, pause_s=1
            )[0]

        silent, frozen, slow = map(first_finding, ("silent", "frozen", "slow"))
        assert silent["cause"] == slow["cause"] == "network"
        assert "does not acknowledge" in silent["summary"]
        assert "request.timeout.ms" in slow["next_step"]
        assert frozen["cause"] != "network"
        assert "does not read" in json.dumps(frozen)

        def attempts():
            arguments = {
                "clients": [["consumer-slow-1", f"/{network.address[:-3]}1"]],
                "topics": [backlog.TOPIC],
            }
            return ask(socket_path(str(broker.data_dir)), "client_history", arguments, timeout_s=60)[
                "readers"
            ]

        readers = poll(
            attempts, lambda rows: len({row["connection"] for row in rows}) > 3, "retries", 180, pause_s=2
        )
        assert {row["sent_offset"] for row in readers} == {-1}
        result = explain(address, "slow")
        print(json.dumps(result, indent=1))
        assert (result["status"], result["findings"][0]["cause"]) == ("stuck", "network")
        assert "dead letter" not in json.dumps(result)
        assert consumers["slow"].count() == 0


def test_a_host_that_vanishes_while_it_waits_for_records_is_not_called_blocked(java, network, tmp_path):
    broker = BarnabasBroker(tmp_path)
    broker.host = network.address
    network.add(1)
    with broker, Wire(broker.port, host=broker.host) as wire:
        wire.make_topic(backlog.TOPIC)
        wire.append(backlog.TOPIC, current_batch(5, 100))
        address = f"{broker.host}:{broker.port}"
        command = network.prefix(1) + java
        with backlog.Consumer(command, address, tmp_path / "gone", "session.timeout.ms=20000") as consumer:
            poll(consumer.count, lambda count: count == 5, "the records", 120)
            with network.unplugged(1):
                time.sleep(2)  # the response to its last fetch has no records
                wire.append(backlog.TOPIC, current_batch(5, 100))

                def findings():
                    return explain(address, "gone", "--min-duration", "5")["findings"]

                for causes in ["network"], ["network", "no_members"]:
                    found = poll(
                        findings,
                        lambda found, causes=causes: [one["cause"] for one in found] == causes,
                        str(causes),
                        pause_s=1,
                    )
                    assert "blocked" not in json.dumps(found)
                    for finding in found:
                        assert "has not acknowledged" in finding["evidence"][-1]
                        assert finding["next_step"].startswith(f"Check that {network.address[:-3]}1 is up")
