"""`barnabas_group_status` has the verdict of `explain group`, and the shipped alerts follow it."""

import json
import os
import subprocess
import sys
import threading
import time
from contextlib import ExitStack
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from barnabas.client import groups
from barnabas.client.cluster import Cluster
from barnabas.net.local_client import CommandError, ask, socket_path
from barnabas.operations.diagnosis import statuses as group_statuses
from barnabas.operations.diagnosis.collect import Collector
from barnabas.operations.diagnosis.live import LiveSource
from barnabas.operations.diagnosis.overview import verdict_of
from barnabas.operations.diagnosis.verdict import diagnose
from barnabas.operations.web.console.visit import url
from barnabas.operations.web.scrape import Scraper
from barnabas.testing import KafkaBroker, KafkaCluster
from harness import broker as barnabas_broker
from harness.console import Visitor, prometheus
from harness.ports import reserved_port
from harness.security import AUTHORIZER, PASSWORD, sasl_listener
from harness.share import ShareRequests
from harness.streams import StreamsMember, subtopology, topology
from harness.threaded_broker import ThreadedBroker
from harness.waiting import poll
from harness.wire import Wire
from tests.diagnosis.healthy import healthy_groups
from tests.diagnosis.lagging import BEHIND, DELAYS, WITHIN_DELAY, LaggingGroups
from tests.diagnosis.stage import SETTINGS, explain, run

RULES = Path(__file__).parents[2] / "deploy/prometheus-alerts.yml"
WAITING, NOT_CHECKED = ("unknown", "records_waiting"), ("unknown", "not_checked")


def scraper_of(node):
    return Scraper(socket_path(str(node.data_dir)), os.getpid(), status_wait_s=60)


def statuses(*scrapers):
    families = [family for scraper in scrapers for family in scraper.collect()]
    samples = [
        sample for family in families if family.name == "barnabas_group_status" for sample in family.samples
    ]
    found = {labels["consumergroup"]: (labels["status"], labels["cause"]) for _, labels, *_ in samples}
    assert [sample.value for sample in samples] == [1] * len(found)
    return found


def member(config, group, topic="orders", commits=0):
    """Return a consumer that has committed some records one by one, and is blocked at the next."""
    manual = {"auto.offset.reset": "earliest", "enable.auto.commit": False, "max.poll.interval.ms": 3_600_000}
    consumer = Consumer(config | manual | {"group.id": group, "client.id": group})
    consumer.subscribe([topic])
    for _ in range(commits):
        consumer.commit(consumer.poll(60), asynchronous=False)
        time.sleep(1)
    assert consumer.poll(60).offset() == commits
    return consumer


def commit(config, group, offset, topic="orders"):
    with Consumer(config | {"group.id": group}) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)


@pytest.fixture
def broker(monkeypatch):
    monkeypatch.setattr(group_statuses, "_PAUSE_S_MAX", 0)
    with KafkaBroker(topics="orders") as broker:
        broker.produce("orders", *"abcde")
        commit(broker.confluent_config, "done", 5)
        yield broker


@pytest.mark.extended
def test_each_kind_of_group_has_the_verdict_of_the_command(broker, monkeypatch):
    at_once = partial(diagnose, min_duration_ms=0)
    monkeypatch.setattr(group_statuses, "diagnose", at_once)
    config, node = broker.confluent_config, broker.brokers[0]
    commit(config, "left", 2)
    commit(config, "beyond", 50)
    with (
        member(config, "classic", commits=2),
        member(config | {"group.protocol": "consumer"}, "hung"),
        Consumer(config | {"group.id": "misspelt"}) as misspelt,
        Wire(node.port, 60) as wire,
        Cluster([("127.0.0.1", node.port)], client_id="barnabas-test") as cluster,
    ):
        misspelt.subscribe(["ordres"])
        assert not wire.ask(ShareRequests("share", "m").heartbeat(0, ["orders"]), 1).error_code
        streams = StreamsMember("streams", "m", topology(subtopology("0", ["orders"])))
        assert not wire.ask(streams.request(), 0).error_code
        names = ("done", "left", "beyond", "classic", "hung", "misspelt", "share", "streams")
        collector = Collector(LiveSource(cluster))

        def both():
            collected = {name: collector.collect(name) for name in names}
            explained = {name: verdict_of(one, at_once(one))[:2] for name, one in collected.items()}
            return statuses(scraper_of(node)), explained

        found, _ = poll(both, lambda pair: pair[0] == pair[1], "the same verdicts", pause_s=0.5)
    assert found["classic"] == ("stuck", "stalled")
    assert found["misspelt"] == ("stuck", "unknown_topic")
    assert found["done"] == ("healthy", "none")


def test_a_check_sends_no_kafka_request_and_counts_as_no_fetch(broker):
    def counters():
        found = ask(socket_path(str(broker.brokers[0].data_dir)), "statistics")
        return found["requests"], found["partitions"]

    commit(broker.confluent_config, "left", 2)
    before = counters()
    assert statuses(scraper_of(broker.brokers[0]))["left"] != NOT_CHECKED
    assert counters() == before


def test_while_checks_fail_new_groups_and_old_results_are_unknown_and_deleted_groups_vanish(
    broker, monkeypatch
):
    def fail(*_):
        raise CommandError("failed")

    scraper = scraper_of(broker.brokers[0])
    commit(broker.confluent_config, "deleted", 5)
    assert statuses(scraper).keys() == {"done", "deleted"}
    monkeypatch.setattr(group_statuses, "Survey", fail)
    commit(broker.confluent_config, "new", 5)
    with Cluster([("127.0.0.1", broker.brokers[0].port)]) as cluster:
        groups.delete_group(cluster, "deleted")
    assert statuses(scraper) == {"done": ("healthy", "none"), "new": NOT_CHECKED}
    monkeypatch.setattr(group_statuses, "VALID_S", 0)
    assert statuses(scraper) == {"done": NOT_CHECKED, "new": NOT_CHECKED}


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_coordinator_finds_a_blocked_member_wherever_its_partition_is():
    """Each scraper knows only its own broker's socket, as on separate machines."""
    with KafkaCluster(config={"offsets.topic.num.partitions": "1"}) as cluster, ExitStack() as stack:
        config, expected = cluster.confluent_config, {}
        admin = AdminClient(config)
        nodes = [node.node_id for node in cluster.brokers]
        # The coordinator leads one of these, follows one, and lacks the third.
        for index, leader in enumerate(nodes):
            topic = f"on-{leader}"
            admin.create_topics([NewTopic(topic, 1, replica_assignment=[[leader, nodes[index - 1]]])])[
                topic
            ].result()
            cluster.produce(topic, *"x" * 20)
            stack.enter_context(member(config, f"blocked-{topic}", topic, commits=8))
            stack.enter_context(member(config, f"hung-{topic}", topic))
            commit(config, f"done-{topic}", 20, topic)
            expected[f"blocked-{topic}"] = "stuck", "stalled"
            expected[f"hung-{topic}"] = WAITING
            expected[f"done-{topic}"] = "healthy", "none"
        scrapers = list(map(scraper_of, cluster.brokers))
        assert poll(lambda: statuses(*scrapers), expected.__eq__, "the verdicts", 60, pause_s=2)


@pytest.mark.extended
def test_it_needs_no_credentials(tmp_path):
    settings = AUTHORIZER | sasl_listener("SASL_PLAINTEXT", "bob")
    settings |= {"listeners": "SASL_PLAINTEXT://127.0.0.1:0", "super.users": "User:bob"}
    with ThreadedBroker(tmp_path / "data", *map("=".join, settings.items())) as running:
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "bob"}
        login |= {"sasl.password": PASSWORD, "bootstrap.servers": f"127.0.0.1:{running.port}"}
        fill(login)
        commit(login, "done", 20)
        scraper = Scraper(running.broker.local_socket_path, os.getpid(), status_wait_s=60)
        assert statuses(scraper) == {"done": ("healthy", "none")}


def fill(config):
    admin = AdminClient(config)
    admin.create_topics([NewTopic("orders", 1)])["orders"].result()
    producer = Producer(config)
    for _ in range(20):
        producer.produce("orders", "x", partition=0)
    assert producer.flush(60) == 0


def start_prometheus(stack, directory, metrics):
    """Run Prometheus with the shipped rules; return a function that gives a label of a query's results."""
    config = {
        "global": {"scrape_interval": "5s", "evaluation_interval": "5s"},
        "rule_files": [str(RULES)],
        "scrape_configs": [{"job_name": "barnabas", "static_configs": [{"targets": [metrics]}]}],
    }
    (directory / "prometheus.yml").write_text(json.dumps(config))
    address = f"127.0.0.1:{stack.enter_context(reserved_port())}"
    command = [
        prometheus(),
        f"--web.listen-address={address}",
        "--storage.tsdb.path=tsdb",
        "--log.level=warn",
    ]
    stack.callback(stack.enter_context(subprocess.Popen(command, cwd=directory)).kill)

    def query(expression, label="consumergroup"):
        status, body = Visitor(address)(url("/api/v1/query", query=expression))
        assert status == 200, body
        return {result["metric"][label] for result in json.loads(body)["data"]["result"]}

    return query


@pytest.mark.slow
@pytest.mark.interop
@pytest.mark.timeout(1800)
def test_in_prometheus_only_blocked_consumers_get_alerts(tmp_path):
    """The rules are unchanged, and it runs until the alerts for both stuck groups fire.

    No healthy group may have a problem in any scrape, so no `for` hides one. It does not last the 30 minutes
    of BarnabasConsumerUnknown. It shows only that this alert was reset in the last three minutes.
    """
    with ExitStack() as stack:
        metrics = f"127.0.0.1:{stack.enter_context(reserved_port())}"
        broker = stack.enter_context(
            barnabas_broker.running(tmp_path, SETTINGS | {"metrics.listener": metrics})
        )
        query = start_prometheus(stack, tmp_path, metrics)
        config = {"bootstrap.servers": broker.bootstrap}
        fill(config)
        stack.enter_context(member(config, "hung"))
        stack.enter_context(member(config, "blocked", commits=8))
        healthy = stack.enter_context(healthy_groups(broker.bootstrap, tmp_path))
        time.sleep(360)  # a consumer that never commits is known as such after its max.poll.interval.ms
        firing = 'max_over_time(ALERTS{alertstate="firing",consumergroup!=""}[1h])'
        poll(partial(query, firing), {"blocked", "hung"}.issubset, "the alerts", 600, pause_s=5)
        problems = 'max_over_time(barnabas_group_status{status=~"stuck|behind"}[1h])'
        pending = 'time() - ALERTS_FOR_STATE{alertname="BarnabasConsumerUnknown"} > 180'
        print(
            *(line for line in Visitor(metrics)("/metrics")[1].splitlines() if "group_status" in line),
            sep="\n",
        )
        assert query('barnabas_group_status{cause!="not_checked"}') >= set(healthy)
        assert query(firing, "alertname") == {"BarnabasConsumerStalled"}
        assert query(firing) == query(problems) == {"blocked", "hung"}
        assert not query(pending)
    assert "Traceback" not in broker.log_path.read_text()


def unreliable(stack, metrics):
    """Return the address of a proxy of /metrics that fails one scrape in twenty."""
    numbers = count(1)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            try:
                status, body = Visitor(metrics)("/metrics") if next(numbers) % 20 else (503, "")
            except OSError:
                status, body = 503, ""
            self.send_response(status)
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_):
            pass

    server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever).start()
    stack.callback(server.shutdown)
    return f"127.0.0.1:{server.server_port}"


@pytest.mark.slow
@pytest.mark.interop
@pytest.mark.timeout(2400)
def test_in_prometheus_lagging_groups_page_through_failed_scrapes_and_a_restart(tmp_path):
    with ExitStack() as stack:
        metrics = f"127.0.0.1:{stack.enter_context(reserved_port())}"
        broker = stack.enter_context(barnabas_broker.running(tmp_path, {"metrics.listener": metrics}))
        run(
            "configs",
            "alter",
            "brokers",
            "--default",
            "--set",
            f"group.max.delay={DELAYS}",
            "-b",
            broker.bootstrap,
        )
        query = start_prometheus(stack, tmp_path, unreliable(stack, metrics))
        config = {"bootstrap.servers": broker.bootstrap}
        fill(config)
        stack.enter_context(member(config, "blocked", commits=8))
        stack.enter_context(LaggingGroups(broker.bootstrap))
        pages = 'ALERTS{alertstate="firing",severity="warning",consumergroup!=""}'
        poll(partial(query, pages), {"blocked"}.issubset, "the first page", 600, pause_s=5)
        paged_s = time.monotonic()
        time.sleep(30)
        broker.restart()
        poll(partial(query, pages), set(BEHIND).issubset, "the other pages", 900, pause_s=5)
        assert query(f"max_over_time({pages}[1h])") == {"blocked", *BEHIND}
        since = f"[{round(time.monotonic() - paged_s)}s:5s]"
        assert not query(f'absent(ALERTS{{alertstate="firing",consumergroup="blocked"}}){since}')
        problems = query('max_over_time(barnabas_group_status{status=~"stuck|behind"}[1h])')
        assert problems.isdisjoint({*WITHIN_DELAY, "look"})
        found = {
            name: explain(broker.bootstrap, name) for name in (*BEHIND, *WITHIN_DELAY, "gaining", "look")
        }
        assert {found[name]["status"] for name in BEHIND} == {"behind"}
        assert {found[name]["status"] for name in (*WITHIN_DELAY, "gaining")} == {"healthy"}
        assert "is catching up" in found["gaining"]["summary"]
        assert [finding["severity"] for finding in found["look"]["findings"]] == ["note"]
    assert "Traceback" not in broker.log_path.read_text()


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_killed_member_is_told_from_a_blocked_one(broker, protocol):
    config = broker.confluent_config | {"group.protocol": protocol}
    script = f"from {__name__} import *; kept = member({config}, 'killed', commits=2); print(); input()"
    command = [sys.executable, "-u", "-c", script]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=RULES.parents[1], **pipes) as process:
        assert process.stdout.readline()
        process.kill()

    def advice():
        found = explain(broker.bootstrap_servers, "killed", "--min-duration", "0")["findings"]
        return [finding["next_step"] for finding in found]

    assert poll(advice, lambda steps: "session.timeout.ms" in "".join(steps), "the advice", 40, pause_s=1)
